//! Decides which records of a journal are delivered next.
//!
//! The lanes share the account of what is acknowledged and in flight, so that none sends what another one has sent.
//! Records that are newer than the feed belong to the live lane, older ones to the backlog lane.
//!
//! The acknowledged ranges of a feed only grow. When the receiver loses records, the feed [is outdated](Feed::is_outdated),
//! and a new one starts from the receiver's ledger.

use millpond_core::{ids::Seq, ranges::RangeSet, record::Track};

use super::{Brought, Lane, UNCONFIRMED_BYTES_MAX};

/// Maximum number of sequence numbers in one delivery. Usually a run reaches its limit of bytes long before.
const NUMBERS_MAX: u64 = 65_536;

#[derive(Debug)]
pub struct Feed {
    /// Acknowledged ranges, by track.
    held: [RangeSet; 2],
    sent: [RangeSet; 2],
    lanes: [Flight; 3],
    /// The first number of the live lane.
    live: Seq,
    /// [`Brought::last_loss`] of the ledger from which the feed has started.
    last_loss: Option<u64>,
}

/// The unacknowledged deliveries of a lane.
#[derive(Debug, Default)]
struct Flight {
    bytes: usize,
    deliveries: std::collections::VecDeque<(u64, u64, usize)>,
}

/// What is left to deliver.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Records on this node without an acknowledgement, by track.
    pub left: [u64; 2],
    pub unconfirmed_bytes: usize,
}

impl Feed {
    /// Starts with the ranges that the cloud has, by track, and the journal's last record.
    pub fn new(held: [RangeSet; 2], head: Seq) -> Feed {
        Feed { held, sent: Default::default(), lanes: Default::default(), live: head.next(), last_loss: None }
    }

    /// Starts with the journal's row of the receiver's ledger, if there is one.
    pub fn from_ledger(brought: Option<&Brought>, head: Seq) -> Feed {
        let Some(brought) = brought else { return Feed::new(Default::default(), head) };
        let held = Track::ALL.map(|track| brought.held(track));
        Feed { last_loss: brought.last_loss, ..Feed::new(held, head) }
    }

    /// Whether the receiver has lost records since the start of the feed.
    pub fn is_outdated(&self, brought: &Brought) -> bool {
        brought.last_loss != self.last_loss
    }

    /// The next range of a lane, out of the ranges on this node. The range then counts as in flight. Call
    /// [`Feed::sent`] or [`Feed::unsent`] for it.
    pub fn next(&mut self, lane: Lane, here: &RangeSet) -> Option<(Seq, Seq)> {
        self.next_within(lane, here, UNCONFIRMED_BYTES_MAX)
    }

    /// Like [`Feed::next`], as long as the lane has fewer unacknowledged bytes than `window`.
    pub fn next_within(&mut self, lane: Lane, here: &RangeSet, window: usize) -> Option<(Seq, Seq)> {
        if self.lanes[lane as usize].bytes >= window.min(UNCONFIRMED_BYTES_MAX) {
            return None;
        }
        let (from, to) = match lane {
            Lane::Results => (1, u64::MAX - 1),
            Lane::Live => (self.live.0, u64::MAX - 1),
            Lane::Backlog => (1, self.live.0 - 1),
        };
        let track = lane.track() as usize;
        let (first, last) = here.iter().find_map(|(first, last)| {
            let (first, last) = (first.max(from), last.min(to));
            self.gap(track, first, last)
        })?;
        let last = last.min(first.saturating_add(NUMBERS_MAX - 1));
        self.sent[track].insert(first, last);
        Some((Seq(first), Seq(last)))
    }

    /// The first numbers of a range that are neither acknowledged nor in flight.
    fn gap(&self, track: usize, mut first: u64, last: u64) -> Option<(u64, u64)> {
        while first <= last {
            if let Some((_, end)) = self.held[track].range_of(first).or_else(|| self.sent[track].range_of(first)) {
                first = end.saturating_add(1);
                continue;
            }
            let next = |set: &RangeSet| set.gaps(first, last).first().map_or(first, |gap| gap.1);
            return Some((first, next(&self.held[track]).min(next(&self.sent[track]))));
        }
        None
    }

    /// The part `first..=last` of a range from [`Feed::next`] was sent. The rest of the range, up to `end`, is no
    /// longer in flight.
    pub fn sent(&mut self, lane: Lane, (first, last): (Seq, Seq), end: Seq, bytes: usize) {
        let track = lane.track() as usize;
        if last < end {
            self.sent[track].remove(last.0 + 1, end.0);
        }
        let flight = &mut self.lanes[lane as usize];
        flight.bytes += bytes;
        flight.deliveries.push_back((first.0, last.0, bytes));
    }

    /// The range could not be read or sent.
    pub fn unsent(&mut self, lane: Lane, (first, last): (Seq, Seq)) {
        self.sent[lane.track() as usize].remove(first.0, last.0);
    }

    /// The cloud has acknowledged a delivery. Acknowledgements of other ranges are ignored.
    pub fn stored(&mut self, lane: Lane, (first, last): (Seq, Seq)) {
        let track = lane.track() as usize;
        let flight = &mut self.lanes[lane as usize];
        let Some(at) = flight.deliveries.iter().position(|(from, to, _)| (*from, *to) == (first.0, last.0)) else {
            return;
        };
        let (_, _, bytes) = flight.deliveries.remove(at).unwrap_or_default();
        flight.bytes -= bytes;
        self.sent[track].remove(first.0, last.0);
        self.held[track].insert(first.0, last.0);
    }

    /// Ranges that the cloud also has, possibly from other nodes.
    pub fn has(&mut self, track: Track, ranges: &RangeSet) {
        self.held[track as usize].merge(ranges);
    }

    /// The ranges that the cloud has acknowledged, by track.
    pub fn held(&self, track: Track) -> &RangeSet {
        &self.held[track as usize]
    }

    pub fn progress(&self, here: &[RangeSet; 2]) -> Progress {
        let left = |track: usize| here[track].count() - here[track].intersection(&self.held[track]).count();
        Progress { left: [left(0), left(1)], unconfirmed_bytes: self.lanes.iter().map(|flight| flight.bytes).sum() }
    }
}
