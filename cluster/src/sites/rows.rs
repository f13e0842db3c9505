//! The corrections and stored shifts of a site, for another site. It requests them as a restored site requests its own from the
//! cloud. They are compared after the sharing policy is applied, and become shared rows under the name of their site.

use std::collections::BTreeSet;

use millpond_core::{
    correction::Row,
    ids::device_hash,
    record::{self, Class},
};
use millpond_proto::{
    sites::{
        Answer, Question, RowVersions,
        policy::{ByDevice, Filter},
    },
    uplink::{corrections, shifts},
};

use super::{
    Inner,
    days::{first_days, store_days},
    links::ask,
};
use crate::{identity::Trusted, transport::SiteLink};

const FETCHED_MAX: usize = 500;
const UNFIT: &str = "the node is busy, or its response does not fit";

pub(super) fn versions(sites: &Inner, trusted: &Trusted) -> RowVersions {
    let rows = &sites.own.node.site.rows;
    let terms = &trusted.terms;
    let policy = device_hash(&hex::encode(record::encode(&(&terms.devices, &terms.masks.masks))));
    let version = |changes: u64| if changes > 0 && terms.has(Class::Raw) { changes ^ policy } else { 0 };
    let corrections = version(rows.corrections().own().version());
    RowVersions { corrections, shifts: version(rows.ledger().stored) }
}

fn filter_for(trusted: &Trusted) -> Filter {
    Filter::new(&trusted.terms, &Class::ALL, ByDevice::default())
}

pub(super) fn serve_corrections(sites: &Inner, trusted: &Trusted, request: corrections::Request) -> Answer {
    use corrections::{Request, Response, compare, first_batch};
    let shared = filter_for(trusted).corrections(sites.own.node.site.rows.corrections().own()).into_iter();
    Answer::Corrections(match request {
        Request::Compare(theirs) => compare(shared, theirs),
        Request::Fetch(wanted) => {
            Response::Entries(first_batch(shared.filter(|entry| wanted.contains(&entry.fingerprint()))))
        }
        Request::Store(_) => return Answer::Unknown,
    })
}

pub(super) async fn serve_shifts(sites: &Inner, trusted: &Trusted, request: shifts::Request) -> Answer {
    use shifts::{BLOCKS_MAX, Request, Response, list, wanted};
    let node = &sites.own.node;
    let filter = filter_for(trusted);
    match request {
        Request::List(after) => Answer::Shifts(list(node.site.rows.ledger().stamps(""), after.as_ref(), |machine| {
            filter.permits_shifts(machine)
        })),
        Request::Fetch(blocks, mut differing) => {
            differing.truncate(BLOCKS_MAX);
            let mut wanted = wanted(node.site.rows.ledger().stamps(""), &blocks, &differing);
            wanted.retain(|(machine, _)| filter.permits_shifts(machine));
            first_days(node, "", wanted).await.map_or(Answer::Unknown, |days| Answer::Shifts(Response::Days(days)))
        }
        Request::Offer(_) | Request::Store(_) => Answer::Unknown,
    }
}

pub(super) async fn fetch_corrections(sites: &Inner, site: &str, link: &SiteLink) -> Result<(), String> {
    use corrections::{Request, Response, digest, problem_of};
    let node = &sites.own.node;
    let ask = |request| async move { ask(&sites.env, link, &Question::SharedCorrections(request)).await };
    let here = BTreeSet::from_iter(node.site.rows.corrections().of(site).entries().map(|entry| entry.fingerprint()));
    // In the order of the site, which lists undoings first.
    let mut lacking = match ask(Request::Compare(digest(here.iter().copied()))).await? {
        Answer::Corrections(Response::Has) => return Ok(()),
        Answer::Corrections(Response::Differs(theirs)) => theirs,
        _ => return Err(UNFIT.to_owned()),
    };
    lacking.retain(|fingerprint| !here.contains(fingerprint));
    for some in lacking.chunks(FETCHED_MAX) {
        let mut wanted = BTreeSet::from_iter(some.iter().copied());
        while !wanted.is_empty() {
            let Answer::Corrections(Response::Entries(mut entries)) = ask(Request::Fetch(wanted.clone())).await? else {
                return Err(UNFIT.to_owned());
            };
            entries.retain(|entry| wanted.remove(&entry.fingerprint()));
            if entries.is_empty() {
                return Err("they have changed meanwhile".to_owned());
            }
            if let Some(problem) = problem_of(node.site.rows.corrections().of(site), &entries) {
                return Err(problem);
            }
            let rows = entries.into_iter().map(|entry| Row { site: site.to_owned(), entry }).collect();
            node.store_corrections(rows).await.map_err(|error| error.to_string())?;
        }
    }
    Ok(())
}

pub(super) async fn fetch_shifts(sites: &Inner, site: &str, link: &SiteLink) -> Result<(), String> {
    use shifts::{Request, Response, compare};
    let node = &sites.own.node;
    let ask = |request| async move { ask(&sites.env, link, &Question::SharedShifts(request)).await };
    let mut after = None;
    loop {
        let Answer::Shifts(Response::Blocks(blocks)) = ask(Request::List(after)).await? else {
            return Err(UNFIT.to_owned());
        };
        if blocks.is_empty() {
            return Ok(());
        }
        let mut requested = Vec::new();
        loop {
            let Response::Differs(differing) = compare(node.site.rows.ledger().stamps(site), &blocks) else { break };
            // What still differs is newer here.
            if differing.is_empty() || differing == requested {
                break;
            }
            requested.clone_from(&differing);
            let Answer::Shifts(Response::Days(days)) = ask(Request::Fetch(blocks.clone(), differing)).await? else {
                return Err(UNFIT.to_owned());
            };
            if !days.is_empty() {
                store_days(node, site, days, &|_| None).await.map_err(|error| error.to_string())?;
            }
        }
        after = blocks.last().cloned();
    }
}
