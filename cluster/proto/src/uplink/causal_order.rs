//! Decides which results a cloud can apply. The results of each journal are applied in the order of their sequence
//! numbers. Results that a node published on behalf of another node are applied after the records of that node from which
//! they were computed.

use std::collections::BTreeMap;

use millpond_core::{
    content,
    ids::Seq,
    planted::{self, Bug},
    record::{DropRange, RecordKind},
};

use crate::{replication::JournalId, wire::Record};

/// What applying some results changes in the account of their journal.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Applied {
    /// The last number. It is before the first record when that one has to wait.
    pub through: Seq,
    pub dropped: Vec<DropRange>,
    /// Number of records that cannot be decoded.
    pub unreadable: u64,
}

/// Sorts the results of a journal, and removes those that have to wait. They must be complete up to `through`. `applied`
/// has the last applied number of each journal of the site.
pub fn select(records: &mut Vec<Record>, through: Seq, applied: &BTreeMap<JournalId, Seq>) -> Applied {
    records.sort_by_key(|record| record.seq);
    let waits = records.iter().find(|record| has_to_wait(record, applied));
    let through = waits.map_or(through, |record| through.min(Seq(record.seq.0 - 1)));
    records.retain(|record| record.seq <= through);
    let mut selected = Applied { through, ..Applied::default() };
    for record in records.iter().filter(|record| record.kind == RecordKind::DropRange) {
        match DropRange::decode(&record.payload) {
            Ok(range) if !planted::is(Bug::ForgetDropRanges) => selected.dropped.push(range),
            Ok(_) => {}
            Err(_) => selected.unreadable += 1,
        }
    }
    selected
}

/// A pane that was published on behalf of another node names the last record of that node that was known.
fn has_to_wait(record: &Record, applied: &BTreeMap<JournalId, Seq>) -> bool {
    if record.kind != RecordKind::Panes || planted::is(Bug::ApplyBeforeAfter) {
        return false;
    }
    let panes = content::PANES.of_checked(record.kind, &record.payload);
    panes.iter().filter_map(|pane| pane.of.as_ref()).any(|of| {
        // After a restore, the cloud can have that record in a branch.
        let may_have = |other: &JournalId| {
            let is_its_branch =
                other.incarnation.is_branch() && other.incarnation.founding() == of.incarnation.founding();
            other.origin == of.origin && (other.incarnation == of.incarnation || is_its_branch)
        };
        !of.has_branches && !applied.iter().any(|(journal_id, applied)| may_have(journal_id) && *applied >= of.through)
    })
}

#[cfg(test)]
mod tests {
    use millpond_core::{
        ids::{Incarnation, Origin},
        record::Hlc,
        time::Timestamp,
        window::{Pane, Whose, encode_panes},
    };

    use super::*;

    #[test]
    fn a_pane_for_a_failed_node_waits_for_the_records_of_that_node() {
        let (origin, incarnation, time) = (Origin([2; 16]), Incarnation(1), Timestamp(0));
        let pane = Pane {
            window: "minute".to_owned(),
            key: "press".to_owned(),
            start: time,
            end: time,
            revision: 0,
            open: false,
            metrics: Vec::new(),
            share: None,
            of: Some(Whose { origin, incarnation, through: Seq(40), has_branches: false }),
            merged: false,
            version: Vec::new(),
        };
        let record = |seq, kind, payload: Vec<u8>| {
            let (seq, hlc, payload) = (Seq(seq), Hlc(0), payload.into());
            Record { seq, kind, hlc, rows: 0, min_time: time, max_time: time, payload }
        };
        let check = |applied: u64| {
            let mut records = vec![
                record(7, RecordKind::DropRange, Vec::new()),
                record(2, RecordKind::Alerts, Vec::new()),
                record(5, RecordKind::Panes, encode_panes(std::slice::from_ref(&pane))),
            ];
            let selected = select(&mut records, Seq(9), &[(JournalId { origin, incarnation }, Seq(applied))].into());
            (records.iter().map(|record| record.seq.0).collect::<Vec<_>>(), selected.through.0, selected.unreadable)
        };
        assert_eq!(check(39), (vec![2], 4, 0));
        assert_eq!(check(40), (vec![2, 5, 7], 9, 1));
    }
}
