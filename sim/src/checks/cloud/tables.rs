//! The tables of results have each pane, alert and report of the records in their ledgers, once and unchanged.

use std::{collections::BTreeMap, ops::ControlFlow};

use millpond_core::{
    alert::Alert,
    ids::Seq,
    record::{self, Class, RecordKind},
    window::{Pane, decode_panes},
};
use millpond_lake::{Filter, Lakes, Row, results::noun};
use millpond_mesh::twins::REPORTS;
use millpond_store::RecordRef;

use super::Delivered;
use crate::{
    checks::{
        site::short,
        tally::{Findings, Tally},
    },
    evidence::JournalId,
    world::bucket::at_once,
};

/// The results of a record with their positions. Those of twins have no bytes.
type Results = Vec<(u64, Vec<u8>)>;

pub struct Tables(BTreeMap<(Class, String), BTreeMap<(JournalId, u64), Results>>);

impl Tables {
    pub fn read(lakes: &Lakes) -> Result<Tables, String> {
        let mut tables = Tables(BTreeMap::new());
        for class in Class::RESULTS {
            let mut add = |row: &Row<'_>| {
                let Some(encoded) = row.encoded().or((class == Class::State).then_some(&[])) else { return };
                let of_site = tables.0.entry((class, row.source.site.to_string())).or_default();
                let results = of_site.entry(((row.source.origin, row.source.incarnation), row.record)).or_default();
                results.push((row.seq.unwrap_or(u64::MAX), encoded.to_vec()));
            };
            let lake = lakes.of(class);
            let scanned = at_once(lake.scan(&lake.newest(), &Filter::default(), &mut add));
            scanned.map_err(|error| format!("the table of {} cannot be read: {error}", noun(class)))?;
        }
        tables.0.values_mut().flat_map(BTreeMap::values_mut).for_each(|results| results.sort());
        Ok(tables)
    }

    /// The last pane of a record comes first.
    pub fn panes(&self, site: &str) -> Vec<(JournalId, Seq, Pane)> {
        let mut panes = Vec::new();
        for ((journal_id, seq), results) in self.0.get(&(Class::Pane, site.to_owned())).into_iter().flatten() {
            let decoded = results.iter().rev().filter_map(|(_, encoded)| record::decode(encoded).ok());
            panes.extend(decoded.map(|pane| (*journal_id, Seq(*seq), pane)));
        }
        panes
    }
}

pub fn check(delivered: &Delivered<'_>, said: &mut Findings) {
    let Some(lake) = &delivered.lake else { return };
    let mut wrong = Tally::default();
    for member in &delivered.site.members {
        let Ok(journal) = member.node.reader() else { continue };
        let journal_id = member.node.journal_id;
        for class in Class::RESULTS {
            let mut ledgers = BTreeMap::new();
            let table = lake.results.0.get(&(class, delivered.name.to_owned()));
            // A journal that cannot be read is reported elsewhere.
            let _ = journal.scan(class, Seq(1), |row| {
                let Some(there) = delivered.in_cloud(journal_id, row.seq.0) else { return ControlFlow::Continue(()) };
                let ledger =
                    ledgers.entry(there).or_insert_with(|| delivered.cloud.archived(class, delivered.name, there));
                let expected = if ledger.contains(row.seq.0) { results_in(&row) } else { Results::new() };
                let found = table.and_then(|table| table.get(&(there, row.seq.0))).map_or(&[][..], Vec::as_slice);
                said.compared(expected.len() as u64);
                if found != expected && row.incarnation == journal_id.1 {
                    let record = format!("record {} of {}", row.seq.0, short(journal_id));
                    wrong.add(|| format!("{} {} for the {} in {record}", found.len(), noun(class), expected.len()));
                }
                ControlFlow::Continue(())
            });
        }
    }
    said.tell(&wrong, &format!("results of {} are not in their table as its ledger says", delivered.name));
}

fn results_in(row: &RecordRef<'_>) -> Results {
    let encoded: Vec<Vec<u8>> = match row.kind {
        RecordKind::Panes => decode_panes(row.payload).unwrap_or_default().iter().map(record::encode).collect(),
        RecordKind::Alerts => {
            record::decode::<Vec<Alert>>(row.payload).unwrap_or_default().iter().map(record::encode).collect()
        }
        kind => REPORTS
            .of_checked(kind, row.payload)
            .iter()
            .flat_map(|(_, reported)| reported.leaves())
            .map(|_| Vec::new())
            .collect(),
    };
    (0..).zip(encoded).collect()
}
