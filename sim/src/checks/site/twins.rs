//! At the end, every node has each acknowledged change in its tables, unless a later one replaced that key.
//!
//! Each change has a unique value, so the stored value identifies it. An unacknowledged change may or may not take
//! effect. The stored value is wrong if an acknowledged change was certainly later: it was requested after the other
//! completed, either at the same node or later by more than the difference between the nodes' clocks. A node that loses
//! its disk may lose the changes that it had not passed on yet.

use std::{collections::BTreeMap, ops::ControlFlow};

use millpond_core::record;
use millpond_mesh::{
    documents::{Documents, Kind},
    twins::Reported,
};
use millpond_store::Table;
use serde_json::Value as Json;

use super::{Member, Site, converges};
use crate::{
    checks::{
        faults,
        tally::{Findings, Tally, at},
    },
    floor::read_rule,
    scenario::{Fault, What},
    witness::{Change, Sent, Witness},
};

/// The error of a timestamp beyond that of the clock: the time that a node needs to read the clock.
const LOOKS_NS: u64 = 1_000_000_000;

type Key<'a> = (What, &'a str, &'a str);

/// Returns the latest epoch of a document.
pub fn check(site: &Site<'_>, said: &mut Findings) -> u32 {
    let changes = &site.evidence.witness.changes;
    let mut keys: BTreeMap<Key<'_>, Vec<usize>> = BTreeMap::new();
    for (value, change) in changes.iter().enumerate().filter(|(_, change)| site.has(&change.node)) {
        keys.entry((change.what, &change.name, &change.key)).or_default().push(value);
    }
    let apart = clocks_apart(site);
    let settled = site.members.iter().filter(|member| converges::is_settled(site, member));
    let tables: Vec<Tables<'_>> = settled.map(Tables::read).collect();
    let (mut lost, mut alien, mut differing) = (Tally::default(), Tally::default(), Tally::default());
    for (key, values) in &keys {
        let found: Vec<Option<usize>> =
            tables.iter().map(|tables| tables.value(*key, &site.evidence.witness)).collect();
        for (tables, found) in tables.iter().zip(&found) {
            let holds = found.and_then(|value| changes.get(value));
            if found.is_some_and(|found| !values.contains(&found)) {
                alien.add(|| format!("{} is {found:?} at {}", words(*key), tables.member.node.name));
                continue;
            }
            let user = (tables.member.node.name.clone(), key.1.to_owned());
            let is_merged = key.0 == What::Users && site.evidence.witness.merged_users.contains(&user);
            if is_merged && may_be_concurrent(site, values) {
                said.compared(1);
                continue;
            }
            let later = values.iter().filter(|value| Some(**value) != *found).map(|value| (value, &changes[*value]));
            let later = later.filter(|(_, change)| is_later(change, holds, apart));
            let later = later.map(|(value, change)| {
                (faults::edit_lost_with_disk(site.evidence, &change.node, change.acked), value, change)
            });
            said.compared(1);
            // One without an excuse comes first.
            if let Some((excused, value, change)) = later.rev().min_by_key(|(excused, ..)| excused.is_some()) {
                lost.add_unless(excused, || {
                    let (name, done) = (&tables.member.node.name, at(change.acked));
                    let instead = found.map_or("nothing".to_owned(), |found| found.to_string());
                    format!("{} = {value}, by {} at {done}: {name} has {instead}", words(*key), change.node)
                });
            }
        }
        if let Some(at) = found.iter().position(|value| *value != found[0]) {
            let name = |at: usize| &tables[at].member.node.name;
            differing.add(|| {
                format!("{} is {:?} at {} and {:?} at {}", words(*key), found[0], name(0), found[at], name(at))
            });
        }
    }
    said.tell(&lost, "changes that were acknowledged are gone");
    said.tell(&alien, "things are what nobody said");
    said.tell(&differing, "things are told differently by two nodes");
    tables.iter().map(|tables| tables.documents.size().epoch).max().unwrap_or_default()
}

/// Whether the changes were made at several nodes, or on several disks of one.
fn may_be_concurrent(site: &Site<'_>, values: &[usize]) -> bool {
    let changes = &site.evidence.witness.changes;
    let first = &changes[values[0]];
    let last = &changes[values[values.len() - 1]];
    let is_wipe = |fault: &Fault| matches!(fault, Fault::Wipe { node, .. } if *node == first.node);
    values.iter().any(|value| changes[*value].node != first.node)
        || faults::during(site.evidence, (first.asked, last.asked), is_wipe).is_some()
}

/// Whether an acknowledged change is later than the stored one, despite any clock error.
fn is_later(change: &Change, holds: Option<&Change>, apart: u64) -> bool {
    let Some(holds) = holds else { return change.acked != Sent::NEVER };
    let slack = if change.node == holds.node { 0 } else { apart };
    change.acked != Sent::NEVER && holds.acked.0.saturating_add(slack) < change.asked.0
}

/// The greatest difference between simultaneous timestamps of two nodes, in ns.
fn clocks_apart(site: &Site<'_>) -> u64 {
    let evidence = site.evidence;
    let errors = site.members.iter().flat_map(|member| &member.node.clock_errors).map(|(_, error)| *error);
    let (least, most) = errors.fold((0_i64, 0_i64), |(least, most), error| (least.min(error), most.max(error)));
    let jumps = most.abs_diff(least);
    let always = evidence.scenario.nodes.iter().map(|node| node.clock.drift_ppm.abs());
    let sometimes = evidence.injections.iter().filter_map(|injection| match &injection.fault {
        Fault::ClockDrift { ppm, .. } => Some(ppm.abs()),
        _ => None,
    });
    let ppm = always.chain(sometimes).fold(0.0, f64::max);
    jumps + (2.0 * ppm * evidence.ended.1.0 as f64 / 1e6) as u64 + LOOKS_NS
}

fn words((what, name, key): Key<'_>) -> String {
    format!("{} {name} {key}", what.name())
}

/// The tables on a node's disk.
struct Tables<'a> {
    member: &'a Member<'a>,
    documents: Documents,
    reported: BTreeMap<String, Json>,
}

impl<'a> Tables<'a> {
    fn read(member: &'a Member<'a>) -> Tables<'a> {
        let rows = |table| {
            let mut rows = Vec::new();
            let read = member.reader.range(table, b"", |key, value| {
                rows.push((key.to_vec(), value.to_vec()));
                ControlFlow::Continue(())
            });
            // Unreadable rows count as missing.
            read.map(|()| rows).unwrap_or_default()
        };
        let documents = Documents::new(member.node.journal_id.0, 0, rows(Table::Documents));
        let reported = rows(Table::Twins).into_iter().filter_map(|(device, row)| {
            Some((String::from_utf8(device).ok()?, record::decode::<Reported>(&row).ok()?.value()))
        });
        Tables { member, documents, reported: reported.collect() }
    }

    fn value(&self, (what, name, key): Key<'_>, witness: &Witness) -> Option<usize> {
        let number = |json: &Json| json.as_u64().and_then(|number| usize::try_from(number).ok());
        match what {
            What::Desired => number(&self.documents.desired(name)[key]),
            What::Reported => number(&self.reported.get(name)?[key]),
            What::Registry => number(&self.documents.device(name)?["place"]),
            What::Rules => read_rule(&self.documents.text(Kind::Rules, name)?),
            // Entries are encrypted on disk.
            What::Users | What::Places => {
                witness.entries.get(&(self.member.node.name.clone(), what, name.to_owned())).copied()
            }
        }
    }
}
