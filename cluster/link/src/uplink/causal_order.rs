//! Decides which results a cloud can apply. The results of each journal are applied in the order of their sequence
//! numbers. Results that a node published on behalf of another node are applied after the records of that node from which
//! they were computed.

use std::collections::BTreeMap;

use millpond_core::{
    content,
    epoch::Timeline,
    ids::Seq,
    planted::{self, Bug},
    record::{DropRange, RecordKind},
    window::Whose,
};
use millpond_mesh::{replication::JournalId, wire::Record};

/// What applying some results changes in the account of their journal.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Applied {
    /// The last number. It is before the first record when that one has to wait.
    pub through: Seq,
    pub dropped: Vec<DropRange>,
    /// Number of records that cannot be decoded.
    pub unreadable: u64,
}

/// How far the cloud has come with the journals of a site.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    /// The last applied number of each.
    pub applied: BTreeMap<JournalId, Seq>,
    pub timelines: Vec<Timeline>,
}

/// Sorts the results of a journal, and removes those that have to wait. They must be complete up to `through`.
pub fn select(records: &mut Vec<Record>, through: Seq, progress: &Progress) -> Applied {
    records.sort_by_key(|record| record.seq);
    let waits = records.iter().find(|record| has_to_wait(record, progress));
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
fn has_to_wait(record: &Record, progress: &Progress) -> bool {
    if record.kind != RecordKind::Panes || planted::is(Bug::ApplyBeforeAfter) {
        return false;
    }
    let panes = content::PANES.of_checked(record.kind, &record.payload);
    panes.iter().filter_map(|pane| pane.of.as_ref()).any(|of| !of.has_branches && !progress.has_applied(of))
}

impl Progress {
    fn has_applied(&self, of: &Whose) -> bool {
        let keeper = keeper_of(of, &self.timelines);
        let may_have = |other: &JournalId| {
            let is_its_branch =
                other.incarnation.is_branch() && other.incarnation.founding() == of.incarnation.founding();
            let is_akin = other.origin == of.origin && (other.incarnation == of.incarnation || is_its_branch);
            keeper.map_or(is_akin, |keeper| keeper == *other)
        };
        self.applied.iter().any(|(journal_id, applied)| may_have(journal_id) && *applied >= of.through)
    }
}

/// The journal in which the cloud keeps the record that a pane names. After a restore it can be a branch. `None` if the
/// epochs do not tell.
fn keeper_of(of: &Whose, timelines: &[Timeline]) -> Option<JournalId> {
    let epoch = of.epoch?;
    let has_it = |timeline: &&Timeline| {
        let is_akin = timeline.origin == of.origin && timeline.trunk.founding() == of.incarnation.founding();
        is_akin && timeline.after < of.through && timeline.epoch_of(of.through) == Some(epoch)
    };
    timelines.iter().filter(has_it).max_by_key(|timeline| (timeline.after, timeline.trunk)).map(JournalId::of)
}

#[cfg(test)]
mod tests {
    use millpond_core::{
        epoch::{EpochId, Epochs},
        ids::{Incarnation, Origin},
        record::Hlc,
        time::Timestamp,
        window::{Pane, encode_panes},
    };
    use millpond_mesh::timelines::cloud::admit;

    use super::*;

    const TRUNK: JournalId = JournalId { origin: Origin([2; 16]), incarnation: Incarnation(0x1_0001) };

    fn record_40(epoch: Option<EpochId>) -> Whose {
        Whose { origin: TRUNK.origin, incarnation: TRUNK.incarnation, through: Seq(40), epoch, has_branches: false }
    }

    #[test]
    fn after_a_restore_a_pane_waits_for_the_path_that_it_was_computed_from() {
        let lost = Epochs::default().begin(EpochId(1), Seq(0));
        let path = |epochs| Timeline { epochs, ends: [Seq(50); 2], ..Timeline::new(TRUNK.origin, TRUNK.incarnation) };
        let mut timelines = vec![path(lost.clone())];
        admit(&mut timelines, &path(lost.begin(EpochId(2), Seq(30))), Seq(50));
        let branch = JournalId::of(&timelines[1]);
        let has_applied = |of_trunk, of_branch| {
            let applied = [(TRUNK, Seq(of_trunk)), (branch, Seq(of_branch))].into();
            let progress = Progress { applied, timelines: timelines.clone() };
            [1, 2].map(|epoch| progress.has_applied(&record_40(Some(EpochId(epoch)))))
        };
        assert_eq!(has_applied(40, 39), [true, false]);
        assert_eq!(has_applied(39, 40), [false, true]);
    }

    #[test]
    fn a_pane_for_a_failed_node_waits_for_the_records_of_that_node() {
        let time = Timestamp(0);
        let pane = Pane {
            window: "minute".to_owned(),
            key: "press".to_owned(),
            start: time,
            end: time,
            revision: 0,
            open: false,
            metrics: Vec::new(),
            share: None,
            of: Some(record_40(None)),
            merged: false,
            version: Vec::new(),
            basis: Default::default(),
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
            let progress = Progress { applied: [(TRUNK, Seq(applied))].into(), timelines: Vec::new() };
            let selected = select(&mut records, Seq(9), &progress);
            (records.iter().map(|record| record.seq.0).collect::<Vec<_>>(), selected.through.0, selected.unreadable)
        };
        assert_eq!(check(39), (vec![2], 4, 0));
        assert_eq!(check(40), (vec![2, 5, 7], 9, 1));
    }
}
