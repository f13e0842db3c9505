//! Sends the site's [stored shifts](millpond_proto::uplink::shifts) to a cloud, as long as the connection lasts.

use std::sync::Arc;

use millpond_core::{
    plant::ledger::{Packed, Row},
    record::{self, Class},
    time::Span,
};
use millpond_proto::{
    joined::Kind,
    sites::{
        Answer, QUESTION_BYTES_MAX, Question,
        policy::{ByDevice, Filter},
    },
    uplink::{
        budget::Lane,
        shifts::{BYTES_MAX, Request, Response, Sender, compare, wanted},
    },
    wire,
};
use millpond_query::budget::Meter;

use super::bandwidth;
use crate::{identity::Trusted, sites::Inner, transport::SiteLink};

const TIMEOUT: Span = Span::from_secs(120);
const RETRY: Span = Span::from_secs(10);
/// The shifts of all machines travel together.
const PAUSE: Span = Span::from_secs(2);

enum Failure {
    NoResponse,
    /// It gets the shifts over the first connection after its upgrade.
    EarlierVersion,
    Refused(String),
}

pub(super) async fn deliver(sites: Arc<Inner>, trusted: Arc<Trusted>, link: Arc<SiteLink>) {
    let rows = &sites.own.node.site.rows;
    let mut sender = Sender::default();
    let mut delivered = 0;
    loop {
        let changed = rows.changed();
        let stored = rows.ledger().stored;
        if stored == delivered {
            changed.await;
            continue;
        }
        let outcome = send_all(&sites, &trusted, &link, &mut sender).await;
        let pause = if outcome.is_ok() { PAUSE } else { RETRY };
        match outcome {
            Ok(()) => {
                delivered = stored;
                rows.set_refusal(&trusted.site, Kind::Plant, None);
            }
            Err(Failure::NoResponse) => {}
            Err(Failure::EarlierVersion) => return,
            Err(Failure::Refused(why)) => {
                rows.set_refusal(&trusted.site, Kind::Plant, Some(format!("lacks stored shifts: {why}")));
            }
        }
        sites.env.sleep(bandwidth::unhurried(&trusted, pause)).await;
    }
}

async fn send_all(sites: &Inner, trusted: &Trusted, link: &SiteLink, sender: &mut Sender) -> Result<(), Failure> {
    let node = &sites.own.node;
    let filter = Filter::new(&trusted.terms, &Class::ALL, ByDevice::default());
    loop {
        let blocks = sender.offer(node.site.rows.ledger().stamps(""), |machine| filter.permits_shifts(machine));
        if blocks.is_empty() {
            return Ok(());
        }
        let Response::Differs(differing) = ask(sites, trusted, link, &Request::Offer(blocks.clone())).await? else {
            return Err(Failure::Refused("the response does not fit".to_owned()));
        };
        let wanted = wanted(node.site.rows.ledger().stamps(""), &blocks, &differing);
        let mut batch = Vec::new();
        let mut bytes = 0;
        for (machine, date) in wanted {
            let days = node.days("", &machine, date..=date, Meter::default()).await;
            for day in days.map_err(|error| Failure::Refused(error.to_string()))? {
                bytes += day.bytes.len();
                if bytes > BYTES_MAX && !batch.is_empty() {
                    ask(sites, trusted, link, &Request::Store(std::mem::take(&mut batch))).await?;
                    bytes = day.bytes.len();
                }
                batch.push(day);
            }
        }
        if !batch.is_empty() {
            ask(sites, trusted, link, &Request::Store(batch)).await?;
        }
        sender.delivered(blocks);
    }
}

/// Gets back the days that the site has lost. `None` when that must be repeated.
pub(super) async fn fetch(sites: &Inner, trusted: &Trusted, link: &SiteLink) -> Option<()> {
    // A cloud that refuses them says so in health, and must not hold up the events.
    (!matches!(fetch_all(sites, trusted, link).await, Err(Failure::NoResponse))).then_some(())
}

async fn fetch_all(sites: &Inner, trusted: &Trusted, link: &SiteLink) -> Result<(), Failure> {
    // The cloud completes the days that were stored from less.
    send_all(sites, trusted, link, &mut Sender::default()).await?;
    let node = &sites.own.node;
    let mut after = None;
    while let Response::Blocks(blocks) = ask(sites, trusted, link, &Request::List(after)).await?
        && !blocks.is_empty()
    {
        loop {
            let Response::Differs(differing) = compare(node.site.rows.ledger().stamps(""), &blocks) else { break };
            if differing.is_empty() {
                break;
            }
            let Response::Days(days) = ask(sites, trusted, link, &Request::Fetch(blocks.clone(), differing)).await?
            else {
                break;
            };
            sites.afford(trusted, Lane::Backlog, days.iter().map(|day| day.bytes.len()).sum()).await;
            let returned = |day: Packed| {
                let marks = node.site.rows.ledger().marks(&day.machine);
                day.returned(&marks).map(Row::Day)
            };
            let rows = Vec::from_iter(days.into_iter().filter_map(returned));
            if rows.is_empty() {
                break;
            }
            node.store_plant(rows).await.map_err(|_| Failure::NoResponse)?;
        }
        after = blocks.last().cloned();
    }
    Ok(())
}

async fn ask(sites: &Inner, trusted: &Trusted, link: &SiteLink, request: &Request) -> Result<Response, Failure> {
    let question = wire::encode(&Question::Shifts(record::encode(request).into()));
    if question.len() > QUESTION_BYTES_MAX {
        return Err(Failure::Refused("a day has too many shifts for one message".to_owned()));
    }
    sites.afford(trusted, Lane::State, question.len()).await;
    let answer = async { wire::decode(&link.ask(question).await.ok()?.next().await.ok()??).ok() };
    match sites.env.timeout(TIMEOUT, answer).await {
        Ok(Some(Answer::Shifts(Response::Refused(why)))) => Err(Failure::Refused(why)),
        Ok(Some(Answer::Shifts(response))) => Ok(response),
        Ok(Some(Answer::Unknown)) => Err(Failure::EarlierVersion),
        _ => Err(Failure::NoResponse),
    }
}
