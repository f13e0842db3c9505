//! Exchanges [corrections](millpond_proto::sites::earlier::corrections) with a cloud of version 0.4.

use std::collections::BTreeSet;

use millpond_core::record::{self, Class};
use millpond_proto::{
    sites::{
        Answer, Question,
        earlier::corrections::{Request, Response, Sender, digest},
        policy::{ByDevice, Filter},
        rows::{FETCHED_MAX, Row},
    },
    uplink::budget::Lane,
};

use crate::link::{
    Line, SLOW,
    rows::{Failure, store_returned},
};

pub(crate) async fn send(line: &Line, sender: &mut Sender) -> Result<(), Failure> {
    let filter = Filter::new(&line.trusted.terms, &Class::ALL, ByDevice::default());
    let shared = filter.corrections(line.sites.own.node.site.rows.corrections().own());
    while let Some(request) = sender.next(&shared) {
        let response = ask(line, &request).await?;
        sender.responded(&shared, &request, response).map_err(Failure::Refused)?;
    }
    Ok(())
}

/// Gets back the entries that the site has lost.
pub(crate) async fn fetch(line: &Line) -> Result<(), Failure> {
    let rows = &line.sites.own.node.site.rows;
    let own = BTreeSet::from_iter(rows.corrections().own().entries().map(|entry| entry.fingerprint()));
    let Response::Differs(theirs) = ask(line, &Request::Compare(digest(own.iter().copied()))).await? else {
        return Ok(());
    };
    let mut lacking = &BTreeSet::from_iter(theirs) - &own;
    while !lacking.is_empty() {
        let request = Request::Fetch(lacking.iter().copied().take(FETCHED_MAX).collect());
        let Response::Entries(mut entries) = ask(line, &request).await? else { break };
        entries.retain(|entry| lacking.remove(&entry.fingerprint()));
        if entries.is_empty() {
            break;
        }
        line.sites.afford(&line.trusted, Lane::Backlog, record::encode(&entries).len()).await;
        store_returned(line, entries.into_iter().map(Row::Correction).collect()).await?;
    }
    Ok(())
}

async fn ask(line: &Line, request: &Request) -> Result<Response, Failure> {
    match line.ask(&Question::Corrections(record::encode(request).into()), SLOW).await? {
        Answer::Corrections(response) => Ok(response),
        Answer::Unknown => Err(Failure::EarlierVersion),
        _ => Err(Failure::NoResponse),
    }
}
