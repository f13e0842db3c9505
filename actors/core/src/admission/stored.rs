//! The gate remembers only the last events of a device. Whether an earlier one is stored, only the journals can tell: the
//! gate names its doubts, the caller looks them up, and the gate then checks the batch again.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Admitted, content};
use crate::{
    batch::{Batch, UNTIMED},
    ids::device_hash,
    readings::Event,
    time::Timestamp,
};

/// Times that are further apart are searched separately.
const NEAR_NS: u64 = 3_600_000_000_000;
const SEARCHES_MAX: usize = 64;

/// The events to look up: their times, by device.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Doubts(BTreeMap<String, BTreeSet<Timestamp>>);

/// What the journals have of the events in doubt.
#[derive(Clone, Debug, Default)]
pub struct Stored {
    asked: Doubts,
    identities: BTreeSet<u64>,
    /// Devices whose former home node has not reported their events. Any of them may be stored, also a new one.
    unverified: BTreeSet<String>,
    /// The site may have lost earlier events, although the gate remembers them.
    kept_since: Option<Timestamp>,
    /// The node has polled the events, so their numbers may be [slots](super::is_slot).
    pub are_polled: bool,
}

impl Doubts {
    /// Adds the events of some devices that have a time.
    pub fn add(&mut self, batch: &Batch, is_doubted: impl Fn(&str) -> bool) {
        for run in batch.runs().iter().filter(|run| is_doubted(batch.device(run))) {
            let times = batch.times[run.rows()].iter().filter(|time| **time != UNTIMED);
            self.0.entry(batch.device(run).to_owned()).or_default().extend(times);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn has(&self, device: &str, time: Timestamp) -> bool {
        self.0.get(device).is_some_and(|times| times.contains(&time))
    }

    /// Sorted.
    pub fn devices(&self) -> Vec<String> {
        self.0.keys().cloned().collect()
    }

    /// The first and the last time of each range that must be searched.
    pub fn ranges(&self) -> Vec<(Timestamp, Timestamp)> {
        let all: BTreeSet<Timestamp> = self.0.values().flatten().copied().collect();
        let all = Vec::from_iter(all);
        let ends = |some: &[Timestamp]| Some((*some.first()?, *some.last()?));
        let near: Vec<_> = all.chunk_by(|a, b| a.0.abs_diff(b.0) <= NEAR_NS).filter_map(ends).collect();
        if near.len() <= SEARCHES_MAX { near } else { Vec::from_iter(ends(&all)) }
    }
}

impl Stored {
    pub fn new(asked: Doubts) -> Stored {
        Stored { asked, ..Stored::default() }
    }

    pub fn with_unverified(self, unverified: BTreeSet<String>) -> Stored {
        Stored { unverified, ..self }
    }

    pub fn set_kept_since(&mut self, time: Option<Timestamp>) {
        self.kept_since = time;
    }

    pub(super) fn may_be_lost(&self, time: Timestamp) -> bool {
        self.kept_since.is_some_and(|since| time < since)
    }

    pub(super) fn is_unverified(&self, device: &str) -> bool {
        self.unverified.contains(device)
    }

    pub fn asked(&self) -> &Doubts {
        &self.asked
    }

    /// Adds events that a search has found, by their [`identity`].
    pub fn add(&mut self, identities: impl IntoIterator<Item = u64>) {
        self.identities.extend(identities);
    }

    /// Adds the accepted events of a batch that no journal has yet.
    pub fn add_admitted(&mut self, batch: &Batch, admitted: &Admitted) {
        let mut hashes = Vec::new();
        for run in batch.runs() {
            let device = batch.device(run);
            for row in run.rows().filter(|row| admitted.is_accepted(*row) && self.asked.has(device, batch.times[*row]))
            {
                if hashes.is_empty() {
                    content::hashes(batch, &mut hashes);
                }
                self.identities.insert(identity_of(device, batch.times[row], batch.seq(row), hashes[row]));
            }
        }
    }

    /// Whether an event is stored. `None` when it was not looked up.
    pub(super) fn has(&self, device: &str, time: Timestamp, seq: Option<u64>, content: u64) -> Option<bool> {
        self.asked.has(device, time).then(|| self.identities.contains(&identity_of(device, time, seq, content)))
    }
}

/// A hash that is equal for a stored event and for its resend. `is_sent` is false for metrics that the node has added.
pub fn identity(event: &Event<'_>, is_sent: impl Fn(&str) -> bool) -> u64 {
    let content = content::of_cells(event.cells().filter(|(metric, _)| is_sent(metric)), event.marks.quality());
    identity_of(event.device, event.time, event.seq, content)
}

pub(super) fn identity_of(device: &str, time: Timestamp, seq: Option<u64>, content: u64) -> u64 {
    let timed = content::with_time(content.wrapping_add(device_hash(device)), time.0);
    seq.map_or(timed, |seq| content::with_seq(timed, seq))
}
