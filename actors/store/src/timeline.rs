//! The [`Timeline`] of a file, and how a replica hands the records of another timeline over to their journal.

use std::ops::ControlFlow;

use millpond_core::{
    epoch::{EpochId, Timeline},
    ids::Seq,
    ranges::RangeSet,
    record::{self, Class, Track},
};

use crate::{
    Put, ReadError, Reader, ReplicaCommit, ReplicaRun, ReplicaStore, RetentionRule, RowKind, Rows, SuccessionError,
    history::{Copying, Source},
    succession::append_of,
};

pub const TIMELINE: Rows<Timeline> = Rows::new(RowKind::Timeline);
/// About so much is handed over in one commit.
const BYTES_AT_ONCE: usize = 4 << 20;
/// Records that are handed over together were written within this time.
const HOUR_MS: i64 = 3_600_000;

impl Reader {
    /// `None` for a replica that has not been told one.
    pub fn timeline(&self) -> Option<Timeline> {
        self.shared.timeline.lock().clone()
    }

    pub fn epoch_of(&self, seq: Seq) -> Option<EpochId> {
        self.shared.timeline.lock().as_ref()?.epoch_of(seq)
    }

    /// Whether the file has a record that shows this timeline to be its own.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn has_witness_of(&self, timeline: &Timeline) -> Result<bool, ReadError> {
        for witness in &timeline.witnesses {
            for class in Class::ALL {
                if self.stamp_from(class, witness.0)? == Some(*witness) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Unlike other rows it must not count as missing: all records would then pass for those of another epoch.
    pub(crate) fn load_timeline(&self) -> Result<(), ReadError> {
        let decoded = TIMELINE.kind.get(self, b"")?.map(|row| record::decode(&row)).transpose();
        *self.shared.timeline.lock() =
            decoded.map_err(|error| ReadError::Corrupt { detail: format!("its epochs: {error}") })?;
        Ok(())
    }

    /// Call it for the rows of each commit.
    pub(crate) fn note_timeline(&self, puts: &[Put]) {
        for put in puts.iter().filter(|put| TIMELINE.kind.key_in(put.table, &put.key).is_some()) {
            *self.shared.timeline.lock() = put.value.as_ref().and_then(|row| record::decode(row).ok());
        }
    }
}

impl ReplicaRun {
    /// Those with which a branch covers the numbers before its records.
    pub fn before(timeline: &Timeline) -> Vec<ReplicaRun> {
        if timeline.after == Seq(0) {
            return Vec::new();
        }
        let run = |track| ReplicaRun { track, first: Seq(1), last: timeline.after, records: Vec::new(), age_ms: 0 };
        Track::ALL.map(run).into()
    }
}

impl ReplicaStore {
    /// Copies what another replica has from `first` to `last`: records, deletions and rollups. It can be repeated.
    ///
    /// # Errors
    /// When one of them cannot be read or written.
    pub fn take_from(&mut self, from: &ReplicaStore, first: Seq, last: Seq) -> Result<(), SuccessionError> {
        let wanted = RangeSet::from_iter([(first.0, last.0)]);
        for track in Track::ALL {
            let mut due = from.held().track(track).intersection(&wanted).without(self.held().track(track));
            while let Some(range) = due.first().and_then(|first| due.range_of(first)) {
                let commit = next_commit(&from.reader(), track, Seq(range.0), Seq(range.1))?;
                // First, so that deleted records are never offered as covered.
                self.inherit_floors(from, first, last)?;
                self.commit(&commit)?;
                due = due.without(self.held().track(track));
            }
        }
        let mut deleted = from.reader().exclusions_before(from.held().class_floor(Class::State).min(last).next())?;
        deleted.retain(|(record, _)| *record >= first);
        if !deleted.is_empty() {
            self.copy(&Copying::exclusions(deleted))?;
        }
        self.take_rollups(&from.reader(), first, last)
    }

    fn inherit_floors(&mut self, from: &ReplicaStore, first: Seq, last: Seq) -> Result<(), SuccessionError> {
        let floors = Class::ALL.map(|class| match from.held().class_floor(class) {
            floor if floor < first => Seq(0),
            floor => floor.min(last),
        });
        if Class::ALL.into_iter().any(|class| self.held().class_floor(class) < floors[class as usize]) {
            self.inherit(floors, &[])?;
        }
        Ok(())
    }

    fn take_rollups(&mut self, from: &Reader, first: Seq, last: Seq) -> Result<(), SuccessionError> {
        let listing = from.listing(i64::saturating_neg)?.within(first, last);
        let steps: Vec<Copying> = self.reader().wanted(&listing, Source::Replica, RetentionRule::default(), 0)?.rollups;
        for mut step in steps {
            while let Some((id, offset)) = step.next_part() {
                if !step.add_part(&from.rollup_part(id, offset)?) {
                    return Err(ReadError::Corrupt { detail: format!("the rollup {id} is incomplete") }.into());
                }
            }
            self.copy(&step)?;
        }
        Ok(())
    }
}

/// The first records of a range, as old as they are.
fn next_commit(from: &Reader, track: Track, first: Seq, mut last: Seq) -> Result<ReplicaCommit, ReadError> {
    let mut found = Vec::new();
    for class in Class::ALL.into_iter().filter(|class| class.track() == track) {
        let mut bytes = 0;
        let mut since_ms = None;
        from.scan(class, first, |row| {
            let is_later = row.written_ms.saturating_sub(*since_ms.get_or_insert(row.written_ms)) > HOUR_MS;
            if row.seq > last || bytes >= BYTES_AT_ONCE || is_later {
                last = last.min(Seq(row.seq.0 - 1));
                return ControlFlow::Break(());
            }
            bytes += row.payload.len();
            found.push((row.seq, append_of(&row), row.written_ms));
            ControlFlow::Continue(())
        })?;
    }
    found.retain(|(seq, ..)| *seq <= last);
    found.sort_by_key(|(seq, ..)| *seq);
    let now_ms = found.iter().map(|(.., written_ms)| *written_ms).max().unwrap_or(0);
    let records = found.into_iter().map(|(seq, append, _)| (seq, append)).collect();
    let runs = vec![ReplicaRun { track, first, last, records, age_ms: 0 }];
    Ok(ReplicaCommit { runs, now_ms, ..ReplicaCommit::default() })
}
