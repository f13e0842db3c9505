//! Forgotten devices. A site stores a [`Tombstone`] among its [corrections](crate::correction), and each node that has
//! records of the site erases what it covers.
//!
//! An erased event stays in its record as a *blank*: a row with a time, but without a device or values. So the other
//! events keep their positions, which sinks and exclusions name.

#[cfg(test)]
mod tests;
mod tombstone;

use std::{collections::BTreeMap, sync::Arc};

pub use self::tombstone::{Groups, Position, Tombstone};
use crate::{
    alert::Alert, batch::Batch, correction::Correction, epoch::Timeline, ids::Seq, rule::Signal, time::Timestamp,
    window::Pane,
};

/// The device of a blank. No other can have this name.
pub const BLANK: &str = "#";

/// The tombstones of a site, merged into one for each device.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Forgotten(BTreeMap<Arc<str>, Tombstone>);

/// Decides what the tombstones cover: in one record of a journal, or outside of journals.
#[derive(Clone, Copy, Debug)]
pub struct Coverage<'a> {
    forgotten: &'a Forgotten,
    record: Option<(&'a Timeline, Seq)>,
}

impl Forgotten {
    pub fn add(&mut self, stone: Tombstone) {
        match self.0.get_mut(&*stone.device) {
            Some(known) => known.merge(stone),
            None => _ = self.0.insert(stone.device.as_str().into(), stone),
        }
    }

    pub fn get(&self, device: &str) -> Option<&Tombstone> {
        self.0.get(device)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Tombstone> {
        self.0.values()
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn names(&self) -> Vec<String> {
        self.iter().map(|stone| stone.device.clone()).collect()
    }

    /// For what is in no record, or in one whose number is unknown.
    pub fn by_time(&self) -> Coverage<'_> {
        Coverage { forgotten: self, record: None }
    }

    /// `timeline` is that of the journal or the replica with the record.
    pub fn in_record<'a>(&'a self, timeline: Option<&'a Timeline>, seq: Seq) -> Coverage<'a> {
        Coverage { forgotten: self, record: timeline.map(|timeline| (timeline, seq)) }
    }
}

impl FromIterator<Tombstone> for Forgotten {
    fn from_iter<I: IntoIterator<Item = Tombstone>>(stones: I) -> Forgotten {
        let mut forgotten = Forgotten::default();
        stones.into_iter().for_each(|stone| forgotten.add(stone));
        forgotten
    }
}

impl Coverage<'_> {
    /// The time up to which all of a device is covered. `None` for a device that is not forgotten.
    pub fn until(&self, device: &str) -> Option<Timestamp> {
        let stone = self.forgotten.get(device)?;
        let was_stored = self.record.is_some_and(|(timeline, seq)| seq <= stone.last_record(timeline));
        Some(if was_stored { Timestamp::MAX } else { stone.until })
    }

    /// For an event, and for all else that only a device can have.
    pub fn covers(&self, device: &str, time: Timestamp) -> bool {
        self.until(device).is_some_and(|until| time <= until)
    }

    pub fn covers_pane(&self, pane: &Pane) -> bool {
        let Some(stone) = self.forgotten.get(&pane.key) else { return false };
        let has_events_ahead = stone.ahead.iter().any(|(first, last)| *first < pane.end && pane.start <= *last);
        !stone.groups.windows.contains(&pane.window) && (has_events_ahead || self.covers(&pane.key, pane.start))
    }

    /// An alert that has begun by the clock of its device has also changed by that of its node.
    pub fn covers_alert(&self, alert: &Alert) -> bool {
        self.covers_result_of_rule(&alert.rule, &alert.key, alert.since.min(alert.changed))
    }

    pub fn covers_signal(&self, signal: &Signal) -> bool {
        self.covers_result_of_rule(&signal.rule, &signal.key, signal.since)
    }

    fn covers_result_of_rule(&self, rule: &str, key: &str, time: Timestamp) -> bool {
        self.forgotten.get(key).is_some_and(|stone| !stone.groups.rules.contains(rule)) && self.covers(key, time)
    }

    /// Corrections have values and names too. A later device of the same name may be renamed with all its past.
    pub fn covers_correction(&self, made: &Correction) -> bool {
        made.targets.iter().any(|target| {
            let time = if made.new_name().is_some() { Timestamp(target.end.0 - 1) } else { made.start };
            self.covers(&target.device, time.min(Timestamp::from_millis(made.made.at)))
        })
    }

    /// The row of a revision has the name of its device.
    pub fn covers_revision(&self, row: &crate::correction::revised::Revised) -> bool {
        self.covers(&row.device, row.version)
    }

    /// The batch with blanks for the covered events. `None` if it has no such event.
    pub fn blanked(&self, batch: &Batch) -> Option<Batch> {
        let mut runs = batch.runs().iter();
        runs.any(|run| self.covers(batch.device(run), batch.times_of(run).0)).then_some(())?;
        let mut blanked = Batch::empty(batch.shape.clone());
        for run in batch.runs() {
            let device = batch.device(run);
            let until = self.until(device);
            for row in run.rows() {
                if Some(batch.times[row]) <= until {
                    blanked.push_empty_row(BLANK, batch.times[row]);
                } else {
                    blanked.push_row_of(batch, device, row);
                }
            }
        }
        Some(blanked)
    }
}

pub fn without_blanks(batch: Batch) -> Batch {
    if batch.runs().iter().all(|run| batch.device(run) != BLANK) {
        return batch;
    }
    let mut others = Batch::empty(batch.shape.clone());
    for run in batch.runs().iter().filter(|run| batch.device(run) != BLANK) {
        run.rows().for_each(|row| others.push_row_of(&batch, batch.device(run), row));
    }
    others
}
