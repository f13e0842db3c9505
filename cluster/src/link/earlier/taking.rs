//! Responds to the requests about rows that a site of version 0.4 sends its cloud.

use std::collections::BTreeMap;

use millpond_core::{plant::ledger::Packed, record};
use millpond_proto::sites::{
    Answer,
    earlier::{corrections, shifts, wishes},
    rows::{Key, Kind, Row, ShelfId},
};
use millpond_query::ApiError;

use crate::link::{BUSY, Caller, Receiving, shelves::Rows};

const UNREADABLE: &str = "it cannot read them";
const LISTED_AT_ONCE: usize = 1000;

pub(crate) async fn corrections(cloud: &Receiving, caller: &Caller, request: &[u8]) -> Answer {
    use corrections::{Request, Response, compare, first_batch};
    let books = || cloud.plane().site.rows.corrections();
    let response = match record::decode(request) {
        Err(_) => Ok(Response::Refused(UNREADABLE.to_owned())),
        Ok(Request::Compare(theirs)) => Ok(compare(books().of(&caller.site).entries(), theirs)),
        Ok(Request::Fetch(wanted)) => Ok(Response::Entries(first_batch(
            books().of(&caller.site).entries().filter(|entry| wanted.contains(&entry.fingerprint())),
        ))),
        Ok(Request::Store(entries)) => {
            let rows = entries.into_iter().map(Row::Correction).collect();
            cloud.store(caller, &ShelfId::own(Kind::Corrections), rows).await.map(|()| Response::Has)
        }
    };
    or_refusal(response, Response::Refused).map_or(BUSY, Answer::Corrections)
}

pub(crate) async fn shifts(cloud: &Receiving, caller: &Caller, request: &[u8]) -> Answer {
    use shifts::{BLOCKS_MAX, Request, Response, compare, list, wanted};
    let id = ShelfId::own(Kind::Shifts);
    let Ok(Some(site)) = cloud.site_of(caller, &id) else { return Answer::Shifts(Response::Differs(Vec::new())) };
    let ledger = || cloud.plane().site.rows.ledger();
    let response = match record::decode(request) {
        Err(_) => Ok(Response::Refused(UNREADABLE.to_owned())),
        Ok(Request::Offer(blocks)) => Ok(compare(ledger().stamps(&site), &blocks)),
        Ok(Request::List(after)) => Ok(list(ledger().stamps(&site), after.as_ref())),
        Ok(Request::Fetch(blocks, mut differing)) => {
            differing.truncate(BLOCKS_MAX);
            let wanted = wanted(ledger().stamps(&site), &blocks, &differing);
            let keys = wanted.into_iter().map(|(machine, date)| (machine, date.0)).collect();
            first_days(Rows { plane: cloud.plane(), kind: Kind::Shifts, site: &site, policy: None }, keys)
                .await
                .map(Response::Days)
        }
        Ok(Request::Store(days)) => {
            cloud.store(caller, &id, days.into_iter().map(Row::Day).collect()).await.map(|()| Response::Stored)
        }
    };
    or_refusal(response, Response::Refused).map_or(BUSY, Answer::Shifts)
}

pub(crate) async fn wishes(cloud: &Receiving, caller: &Caller, request: &[u8]) -> Answer {
    use wishes::{Request, Response};
    let response = match (record::decode(request), &cloud.cloud) {
        (Err(_), _) | (_, None) => return Answer::Unknown,
        (Ok(Request::List { after }), _) => {
            let book = cloud.plane().site.rows.wishes();
            let page = book.after(&caller.site, after.as_deref()).take(LISTED_AT_ONCE);
            let by_device = BTreeMap::from_iter(page.map(|(device, of)| (device.clone(), of.hash(device))));
            Ok(Response::Hashes { has_more: by_device.len() == LISTED_AT_ONCE, by_device })
        }
        (Ok(Request::Fetch { device }), Some(part)) => part.wishes(&caller.site, &device).await.map(Response::Wishes),
        (Ok(Request::Store { device, wishes }), _) => {
            let rows = vec![Row::Wishes(device, wishes)];
            cloud.store(caller, &ShelfId::own(Kind::Wishes), rows).await.map(|()| Response::Stored)
        }
    };
    or_refusal(response, Response::Refused).map_or(BUSY, Answer::Wishes)
}

/// The site takes a response without days for the last one, so erased days are skipped.
async fn first_days(rows: Rows<'_>, keys: Vec<Key>) -> Result<Vec<Packed>, ApiError> {
    let mut batches = rows.batches(keys);
    loop {
        let batch = batches.next().await?;
        let is_last = batch.is_empty();
        let days = Vec::from_iter(batch.into_iter().filter_map(Row::into_day).filter(|day| !day.bytes.is_empty()));
        if is_last || !days.is_empty() {
            return Ok(days);
        }
    }
}

/// `None` when the site is to ask again.
fn or_refusal<Response>(outcome: Result<Response, ApiError>, refusal: fn(String) -> Response) -> Option<Response> {
    match outcome {
        Ok(response) => Some(response),
        Err(ApiError::Invalid(why) | ApiError::TooLarge(why)) => Some(refusal(why)),
        Err(_) => None,
    }
}
