//! Exchanges [stored shifts](millpond_proto::sites::earlier::shifts) with a cloud of version 0.4.

use millpond_core::record::{self, Class};
use millpond_proto::{
    sites::{
        Answer, Question,
        earlier::shifts::{Request, Response, Sender, compare, wanted},
        policy::{ByDevice, Filter},
        rows::{Kind, Row},
    },
    uplink::budget::Lane,
};

use crate::link::{
    Line, SLOW,
    rows::{Failure, store_returned},
    shelves::Rows,
};

pub(crate) async fn send(line: &Line, sender: &mut Sender) -> Result<(), Failure> {
    let plane = &line.sites.own.node;
    let filter = Filter::new(&line.trusted.terms, &Class::ALL, ByDevice::default());
    loop {
        let blocks = sender.offer(plane.site.rows.ledger().stamps(""), |machine| filter.permits_shifts(machine));
        if blocks.is_empty() {
            return Ok(());
        }
        let Response::Differs(differing) = ask(line, &Request::Offer(blocks.clone())).await? else {
            return Err(Failure::Refused("the response does not fit".to_owned()));
        };
        let wanted = wanted(plane.site.rows.ledger().stamps(""), &blocks, &differing);
        let keys = wanted.into_iter().map(|(machine, date)| (machine, date.0)).collect();
        let mut batches = Rows { plane, kind: Kind::Shifts, site: "", policy: None }.batches(keys);
        loop {
            let rows = batches.next().await.map_err(|error| Failure::Refused(error.to_string()))?;
            if rows.is_empty() {
                break;
            }
            ask(line, &Request::Store(rows.into_iter().filter_map(Row::into_day).collect())).await?;
        }
        sender.delivered(blocks);
    }
}

/// Gets back the days that the site has lost.
pub(crate) async fn fetch(line: &Line) -> Result<(), Failure> {
    // The cloud completes the days that were stored from less.
    send(line, &mut Sender::default()).await?;
    let rows = &line.sites.own.node.site.rows;
    let mut after = None;
    while let Response::Blocks(blocks) = ask(line, &Request::List(after)).await?
        && !blocks.is_empty()
    {
        let mut requested = Vec::new();
        loop {
            let Response::Differs(differing) = compare(rows.ledger().stamps(""), &blocks) else { break };
            // What still differs is newer here.
            if differing.is_empty() || differing == requested {
                break;
            }
            requested.clone_from(&differing);
            let Response::Days(days) = ask(line, &Request::Fetch(blocks.clone(), differing)).await? else { break };
            line.sites.afford(&line.trusted, Lane::Backlog, days.iter().map(|day| day.bytes.len()).sum()).await;
            store_returned(line, days.into_iter().map(Row::Day).collect()).await?;
        }
        after = blocks.last().cloned();
    }
    Ok(())
}

async fn ask(line: &Line, request: &Request) -> Result<Response, Failure> {
    match line.ask(&Question::Shifts(record::encode(request).into()), SLOW).await? {
        Answer::Shifts(Response::Refused(why)) => Err(Failure::Refused(why)),
        Answer::Shifts(response) => Ok(response),
        Answer::Unknown => Err(Failure::EarlierVersion),
        _ => Err(Failure::NoResponse),
    }
}
