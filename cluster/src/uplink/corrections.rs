//! Sends the site's [corrections](millpond_proto::uplink::corrections) to a cloud, as long as the connection lasts.

use std::{collections::BTreeSet, sync::Arc};

use millpond_core::{
    correction::{Entry, Row},
    record::{self, Class},
    time::Span,
};
use millpond_proto::{
    joined::Kind,
    sites::{
        Answer, Question,
        policy::{ByDevice, Filter},
    },
    uplink::{
        budget::Lane,
        corrections::{Request, Response, Sender, digest},
    },
    wire,
};

use super::bandwidth;
use crate::{identity::Trusted, sites::Inner, transport::SiteLink};

const TIMEOUT: Span = Span::from_secs(120);
const RETRY: Span = Span::from_secs(5);
/// The corrections of an import travel together.
const PAUSE: Span = Span::from_millis(200);

const FETCHED_MAX: usize = 500;

enum Failure {
    NoResponse,
    Refused(String),
}

pub(super) async fn deliver(sites: Arc<Inner>, trusted: Arc<Trusted>, link: Arc<SiteLink>) {
    let rows = &sites.own.node.site.rows;
    let mut sender = Sender::default();
    let mut delivered = 0;
    loop {
        let changed = rows.changed();
        let version = rows.corrections().own().version();
        if version == delivered {
            changed.await;
            continue;
        }
        let outcome = send_all(&sites, &trusted, &link, &mut sender).await;
        let pause = if outcome.is_ok() { PAUSE } else { RETRY };
        match outcome {
            Ok(()) => {
                delivered = version;
                rows.set_refusal(&trusted.site, Kind::Correction, None);
            }
            Err(Failure::NoResponse) => {}
            Err(Failure::Refused(why)) => {
                let problem = format!("shows values without their corrections: {why}");
                rows.set_refusal(&trusted.site, Kind::Correction, Some(problem));
            }
        }
        sites.env.sleep(bandwidth::unhurried(&trusted, pause)).await;
    }
}

async fn send_all(sites: &Inner, trusted: &Trusted, link: &SiteLink, sender: &mut Sender) -> Result<(), Failure> {
    let filter = Filter::new(&trusted.terms, &Class::ALL, ByDevice::default());
    let shared = filter.corrections(sites.own.node.site.rows.corrections().own());
    while let Some(request) = sender.next(&shared) {
        let response = ask(sites, trusted, link, &request).await?;
        sender.responded(&shared, &request, response).map_err(Failure::Refused)?;
    }
    Ok(())
}

/// Gets back the entries that the site has lost. `None` when that must be repeated.
pub(super) async fn fetch(sites: &Inner, trusted: &Trusted, link: &SiteLink) -> Option<()> {
    if !trusted.terms.masks.is_empty() {
        return Some(());
    }
    let node = &sites.own.node;
    let own = BTreeSet::from_iter(node.site.rows.corrections().own().entries().map(|entry| entry.fingerprint()));
    let compared = ask(sites, trusted, link, &Request::Compare(digest(own.iter().copied()))).await.ok()?;
    let Response::Differs(theirs) = compared else { return Some(()) };
    let mut lacking = &BTreeSet::from_iter(theirs) - &own;
    while !lacking.is_empty() {
        let request = Request::Fetch(lacking.iter().copied().take(FETCHED_MAX).collect());
        let Response::Entries(mut entries) = ask(sites, trusted, link, &request).await.ok()? else { break };
        entries.retain(|entry| lacking.remove(&entry.fingerprint()));
        if entries.is_empty() {
            break;
        }
        sites.afford(trusted, Lane::Backlog, record::encode(&entries).len()).await;
        // The cloud's version of a known one was masked or erased.
        entries.retain(|entry| {
            entry.problem().is_none()
                && match entry {
                    Entry::Made(made) => node.site.rows.corrections().own().find(&made.id).is_none(),
                    Entry::Undone { .. } => true,
                    Entry::Erased { .. } => false,
                }
        });
        node.store_corrections(entries.into_iter().map(|entry| Row { site: String::new(), entry }).collect())
            .await
            .ok()?;
    }
    Some(())
}

async fn ask(sites: &Inner, trusted: &Trusted, link: &SiteLink, request: &Request) -> Result<Response, Failure> {
    let body = record::encode(request);
    sites.afford(trusted, Lane::State, body.len()).await;
    let question = wire::encode(&Question::Corrections(body.into()));
    let answer = async { wire::decode(&link.ask(question).await.ok()?.next().await.ok()??).ok() };
    match sites.env.timeout(TIMEOUT, answer).await {
        Ok(Some(Answer::Corrections(response))) => Ok(response),
        Ok(Some(Answer::Unknown)) => Err(Failure::Refused("it runs an earlier version".to_owned())),
        _ => Err(Failure::NoResponse),
    }
}
