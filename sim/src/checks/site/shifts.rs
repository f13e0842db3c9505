//! Each finished shift is stored once, has the figures of its events, and is the same at all nodes of a site and its cloud.

use std::collections::BTreeSet;

use millpond_core::record::Class;
use millpond_query::warnings::Warnings;
use serde_json::Value;

use super::{Site, converges};
use crate::{
    checks::tally::{Findings, Tally},
    witness::ShiftLook,
};

const FIGURES: [&str; 7] = ["running_s", "idle_s", "setup_s", "fault_s", "pieces", "scrap", "oee"];

pub fn check(site: &Site<'_>, said: &mut Findings) {
    let is_of_site = |look: &&ShiftLook| {
        let operator = site.evidence.scenario.operators.iter().find(|spec| spec.name == look.operator);
        operator.is_some_and(|spec| site.has(&spec.nodes[0]))
    };
    let is_settled = |look: &&ShiftLook| {
        let member = site.members.iter().find(|member| member.node.name == look.node);
        member.map_or(!site.has(&look.node), |member| converges::is_settled(site, member))
    };
    // A stored shift outlives its events.
    let has_deleted = site.books().flat_map(|(_, book)| &book.receipts).any(|receipt| receipt.class == Class::Raw);
    let [mut failed, mut unstored, mut wrong, mut different] = <[Tally; 4]>::default();
    let mut complete: Vec<(&ShiftLook, &Value)> = Vec::new();
    for look in site.evidence.witness.shift_looks.iter().filter(is_of_site).filter(is_settled) {
        match &look.report {
            Ok(report) if is_complete(report) => complete.push((look, report)),
            Ok(_) => {}
            Err(why) => failed.add(|| format!("{}: {why}", look.node)),
        }
    }
    let of_site = Vec::from_iter(complete.iter().filter(|(look, _)| site.has(&look.node)));
    for (look, report) in &of_site {
        let mut labels = BTreeSet::new();
        for (period, computed) in periods(report).iter().zip(&look.computed) {
            said.compared(1);
            let name = || format!("{} at {}", period["label"], look.node);
            if period["is_stored"] != true || !labels.insert(period["label"].as_str()) {
                unstored.add(name);
            }
            let computed = computed.as_ref().filter(|computed| is_complete(computed) && !has_deleted);
            if let Some(why) = computed.and_then(|computed| difference(period, computed)) {
                wrong.add(|| format!("{}: {why}", name()));
            }
        }
    }
    for ((first, expected), (look, report)) in
        of_site.first().iter().flat_map(|first| complete.iter().map(move |of| (first, of)))
    {
        for period in periods(expected).iter().filter(|period| period["is_stored"] == true && has_readings(period)) {
            said.compared(1);
            let found = periods(report).iter().find(|found| found["label"] == period["label"]).unwrap_or(&Value::Null);
            let revisions = || format!("revision {} and {}", period["revision"], found["revision"]);
            let why = difference(period, found).or_else(|| (found["revision"] != period["revision"]).then(revisions));
            if let Some(why) = why {
                different.add(|| format!("{} at {} and {}: {why}", period["label"], first.node, look.node));
            }
        }
    }
    said.tell(&failed, "nodes returned no report");
    said.tell(&unstored, "finished shifts are not stored once");
    said.tell(&wrong, "stored shifts do not have the figures of their events");
    said.tell(&different, "stored shifts differ between nodes");
}

fn is_complete(report: &Value) -> bool {
    Warnings::in_json(report).iter().all(|warning| warning.doubt.is_some())
}

fn periods(report: &Value) -> &[Value] {
    report["periods"].as_array().map_or(&[], Vec::as_slice)
}

fn has_readings(period: &Value) -> bool {
    !period["rows"][0]["pieces"].is_null()
}

fn difference(one: &Value, other: &Value) -> Option<String> {
    FIGURES.into_iter().find_map(|figure| {
        let [a, b] = [one, other].map(|period| period["rows"][0][figure].as_f64());
        let is_same = a.zip(b).map_or(a == b, |(a, b)| (a - b).abs() <= 1e-5 * a.abs().max(1.0));
        (!is_same).then(|| format!("`{figure}` is {a:?} and {b:?}"))
    })
}
