//! A pane over all sites equals the merge of the sites' panes, each as a node of its site computes it.
//!
//! Counts are compared, and sums within the error of adding in another order. Not compared: records that may be in flight,
//! and sites of several tenants.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::window::{Pane, WindowSpec, of_site};

use super::{Delivered, agree};
use crate::{
    checks::{
        panes::{Panes, Row},
        site::{Doubts, Name, describe, with_totals},
        tally::{Findings, Tally},
    },
    evidence::{Evidence, NodeEvidence},
    excuse::Excused,
};

/// By metric: how many values, and their sum.
type Sums = BTreeMap<String, (u64, f64)>;

/// Adding in another order changes a sum by less than this fraction.
const TOLERANCE: f64 = 1e-9;

/// The sites' results for one window.
#[derive(Default)]
struct Expected {
    panes: BTreeMap<Name, Sums>,
    /// Panes that are not checked.
    open: BTreeSet<Name>,
    excused: BTreeMap<Name, Excused>,
}

/// Returns how many panes were compared.
pub fn check(cloud: &NodeEvidence, sites: &[Delivered<'_>], evidence: &Evidence, said: &mut Findings) -> u64 {
    let Ok(reader) = cloud.reader() else { return 0 };
    let windows = cloud.config.windows.iter().zip(0u32..).filter(|(spec, _)| of_site(spec));
    if sites.is_empty() || !cloud.config.cloud.sites.is_empty() {
        return 0;
    }
    let panes = match Panes::read(&reader, &cloud.config, evidence) {
        Ok(panes) => panes,
        Err(why) => {
            said.say(format!("the panes over all sites cannot be read: {why}"));
            return 0;
        }
    };
    let (mut different, mut missing, mut compared) = (Tally::default(), Tally::default(), 0);
    for (spec, number) in windows {
        let Some(expected) = expected(spec, sites) else { continue };
        let told: BTreeMap<Name, &Row> = panes
            .merged
            .iter()
            .filter(|((window, ..), _)| *window == number)
            .map(|((_, key, start, end), row)| ((panes.names.name(*key).to_owned(), *start, *end), row))
            .collect();
        for (name, wanted) in expected.panes.iter().filter(|(name, _)| !expected.open.contains(*name)) {
            let excused = expected.excused.get(name).copied();
            compared += 1;
            match told.get(name).map(|row| sums_of(row, &panes)) {
                Some(sums) if is_same(&sums, wanted) => {}
                Some(sums) => different.add_unless(excused, || {
                    let counts = |sums: &Sums| sums.values().map(|(count, _)| count).sum::<u64>();
                    format!("{}: {} values, {} at the sites", describe(spec, name), counts(&sums), counts(wanted))
                }),
                None if wanted.values().all(|(count, _)| *count == 0) => {}
                None => missing.add_unless(excused, || describe(spec, name)),
            }
        }
    }
    said.compared(compared);
    said.tell(&different, "panes over all sites are not what those of the sites come to");
    said.tell(&missing, "panes over all sites were not said");
    compared
}

/// `None` if one of the sites has no node that can be queried.
fn expected(spec: &WindowSpec, sites: &[Delivered<'_>]) -> Option<Expected> {
    let mut all = Expected::default();
    for delivered in sites {
        let member = agree::asked(delivered)?;
        // A site computes a window by its own definition of it.
        let Some(own) = member.node.config.windows.iter().find(|own| own.name == spec.name) else { continue };
        let doubts = Doubts::of(&delivered.site);
        for (name, pane) in with_totals(member, own) {
            if let Some(excused) = doubts.about_figures(&delivered.cloud.name, None, own, &name) {
                all.excused.insert(name.clone(), excused);
            }
            let is_late = name.2 / 1_000_000 >= delivered.until;
            if pane.open || is_late {
                all.open.insert(name.clone());
            }
            add(all.panes.entry(name).or_default(), &pane);
        }
    }
    Some(all)
}

fn add(sums: &mut Sums, pane: &Pane) {
    for metric in &pane.metrics {
        let held = sums.entry(metric.name.clone()).or_default();
        held.0 += metric.count;
        held.1 += metric.sum.unwrap_or_default();
    }
}

fn sums_of(row: &Row, panes: &Panes) -> Sums {
    let metrics = row.metrics.iter();
    metrics
        .map(|metric| (panes.names.name(metric.name).to_owned(), (metric.count, metric.sum.unwrap_or_default())))
        .collect()
}

fn is_same(told: &Sums, wanted: &Sums) -> bool {
    let of = |sums: &Sums, name: &String| sums.get(name).copied().unwrap_or_default();
    told.keys().chain(wanted.keys()).all(|name| {
        let (told, wanted) = (of(told, name), of(wanted, name));
        told.0 == wanted.0 && (told.1 - wanted.1).abs() <= TOLERANCE * told.1.abs().max(wanted.1.abs()).max(1.0)
    })
}
