//! Decides what to fetch next from a site of version 0.4 or earlier.
//!
//! A site is reached at the addresses of its nodes. Each node offers its own records and its
//! replicas of its peers' records. One node may have everything. If not, the rest comes from the next one. This state
//! machine regularly queries each node for its offers, and in between requests one range at a time that is offered and
//! missing here: results before events, and all journals in turn, so that none waits for the backlog of another one.
//! Only one request runs at a time, because the bandwidth between sites may be low, and the other site pays for it too.
//!
//! Invariants
//! 1. Nothing is requested that is already stored. The caller reports what is on disk, at the start and by
//!    [`stored`](Pull::stored). So after a crash, pulling continues at the exact record.
//! 2. An address that fails is not used for a pause, which doubles up to a minute. This does not delay the other ones.
//! 3. A range that brings no records is not requested again from that address before its next offer.
//!
//! The clock is the caller's and must not go back. The limits are the number of journals ([`JOURNALS_MAX`]) and the ranges
//! per offer. The caller limits the number of addresses.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{
    backoff::Backoff,
    ids::Seq,
    record::Track,
    time::{Mono, Span},
};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{JOURNALS_MAX, Offer};
use crate::{
    RangeSet,
    replication::{FetchEnd, JournalId, RunKey},
};

/// How often an address is queried for its offers.
pub const LOOK_EVERY: Span = Span::from_millis(5_000);
/// Pause after a failure of an address.
pub const RETRY: Backoff = Backoff { first: Span::from_secs(1), max: Span::from_secs(60) };
/// Pause of all requests after a run could not be stored.
pub const DISK_PAUSE: Span = Span::from_millis(5_000);

const _: () = assert!(LOOK_EVERY.0 < RETRY.max.0);

/// The next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Query the offers. Then call [`Pull::offered`] or [`Pull::failed`].
    Look { address: usize },
    /// Request a range. Call [`Pull::stored`] for each run that is on disk, and [`Pull::ended`] at the end.
    Fetch { address: usize, wanted: RunKey },
    /// There is nothing to do before this time.
    Wait { until: Mono },
}

/// One track of a journal.
type Lane = (Track, JournalId);

#[derive(Debug, Default)]
struct Address {
    /// The ranges that can be requested.
    offers: BTreeMap<Lane, RangeSet>,
    /// The last offer, which is kept after a failure.
    heard: BTreeMap<Lane, RangeSet>,
    look_at: Mono,
    /// The address is not used before this time.
    again_at: Mono,
    failures: u32,
    /// There is no connection.
    is_closed: bool,
}

#[derive(Debug)]
pub struct Pull {
    held: BTreeMap<Lane, RangeSet>,
    addresses: Vec<Address>,
    /// The lane of the last request.
    last: Option<Lane>,
    paused_until: Mono,
    progress: bool,
    jitter: StdRng,
}

impl Pull {
    /// Starts with the ranges that are on disk. `seed` is for the jitter of retries.
    pub fn new(addresses: usize, held: impl IntoIterator<Item = (JournalId, Track, RangeSet)>, seed: u64) -> Pull {
        Pull {
            held: held.into_iter().map(|(journal_id, track, ranges)| ((track, journal_id), ranges)).collect(),
            addresses: (0..addresses).map(|_| Address::default()).collect(),
            last: None,
            paused_until: Mono(0),
            progress: false,
            jitter: StdRng::seed_from_u64(seed),
        }
    }

    pub fn step(&mut self, now: Mono) -> Step {
        if now < self.paused_until {
            return Step::Wait { until: self.paused_until };
        }
        let awake = |address: &&(usize, &Address)| !address.1.is_closed && address.1.again_at <= now;
        if let Some((address, _)) =
            self.addresses.iter().enumerate().filter(|d| awake(&d)).find(|(_, d)| d.look_at <= now)
        {
            return Step::Look { address };
        }
        match self.next_fetch(now) {
            Some((address, wanted)) => {
                (self.last, self.progress) = (Some((wanted.track, wanted.journal_id)), false);
                Step::Fetch { address, wanted }
            }
            None => {
                let next = self
                    .addresses
                    .iter()
                    .filter(|address| !address.is_closed)
                    .map(|address| address.look_at.max(address.again_at))
                    .min();
                Step::Wait { until: next.unwrap_or(now.after(RETRY.max)) }
            }
        }
    }

    /// An address has a new connection, and is queried at once. A new address has the next number.
    pub fn open(&mut self, address: usize) {
        if address == self.addresses.len() {
            self.addresses.push(Address::default());
        }
        let known = &mut self.addresses[address];
        *known = Address { heard: std::mem::take(&mut known.heard), ..Address::default() };
    }

    /// It is not used until it is opened again.
    pub fn close(&mut self, address: usize) {
        self.addresses[address].is_closed = true;
        self.addresses[address].offers.clear();
    }

    /// Applies the offers of an address.
    pub fn offered(&mut self, address: usize, now: Mono, offers: &[Offer]) {
        let mut journal_ids: BTreeSet<JournalId> = self.held.keys().map(|(_, journal_id)| *journal_id).collect();
        let mut taken: BTreeMap<Lane, RangeSet> = BTreeMap::new();
        for offer in offers {
            let journal_id = offer.journal_id();
            if !journal_ids.contains(&journal_id) && journal_ids.len() >= JOURNALS_MAX {
                continue;
            }
            journal_ids.insert(journal_id);
            taken.entry((offer.track, journal_id)).or_default().merge(&offer.numbers());
        }
        for lane in taken.keys() {
            self.held.entry(*lane).or_default();
        }
        let Some(address) = self.addresses.get_mut(address) else { return };
        address.heard.clone_from(&taken);
        address.offers = taken;
        address.look_at = now.after(LOOK_EVERY);
        address.failures = 0;
    }

    /// A run is on disk.
    pub fn stored(&mut self, run: RunKey) {
        self.progress = true;
        self.held.entry((run.track, run.journal_id)).or_default().insert(run.first.0, run.last.0);
    }

    /// A run could not be stored.
    pub fn not_stored(&mut self, now: Mono) {
        self.paused_until = now.after(DISK_PAUSE);
    }

    /// The request of the last step has ended.
    pub fn ended(&mut self, address: usize, now: Mono, how: FetchEnd) {
        let (progress, lane) = (self.progress, self.last);
        let Some(at) = self.addresses.get_mut(address) else { return };
        match how {
            FetchEnd::Done if progress => at.failures = 0,
            FetchEnd::Done | FetchEnd::Unknown => {
                if let Some(lane) = lane {
                    at.offers.remove(&lane);
                }
            }
            FetchEnd::Busy { retry_ms } => {
                at.again_at = now.after(Span::from_millis(retry_ms.max(1).into()).min(RETRY.max))
            }
            FetchEnd::Failed => self.failed(address, now),
        }
    }

    /// An address cannot be reached, or its response was invalid.
    pub fn failed(&mut self, address: usize, now: Mono) {
        let Some(address) = self.addresses.get_mut(address) else { return };
        let pause = RETRY.pause(address.failures, self.jitter.random());
        address.failures = address.failures.saturating_add(1);
        // When it is back, it may belong to another node, or have fewer records.
        address.offers.clear();
        (address.again_at, address.look_at) = (now.after(pause), now);
    }

    /// For each known journal and track: the ranges stored here, and the last number that is offered.
    pub fn lanes(&self) -> impl Iterator<Item = (JournalId, Track, &RangeSet, u64)> {
        self.held.iter().map(|(lane, held)| {
            let offers = self.addresses.iter().filter_map(|address| address.heard.get(lane));
            (lane.1, lane.0, held, offers.map(RangeSet::last).max().unwrap_or(0).max(held.last()))
        })
    }

    /// The number of records that were offered last and are not stored here.
    pub fn missing(&self) -> u64 {
        let mut offered: BTreeMap<Lane, RangeSet> = BTreeMap::new();
        for (lane, ranges) in self.addresses.iter().flat_map(|address| &address.heard) {
            offered.entry(*lane).or_default().merge(ranges);
        }
        let gaps = offered.iter().flat_map(|(lane, ranges)| ranges.iter().flat_map(|range| self.gaps(*lane, range)));
        gaps.map(|(first, last)| (last - first).saturating_add(1)).fold(0, u64::saturating_add)
    }

    fn gaps(&self, lane: Lane, (first, last): (u64, u64)) -> Vec<(u64, u64)> {
        self.held.get(&lane).map_or_else(|| vec![(first, last)], |held| held.gaps(first, last))
    }

    fn next_fetch(&self, now: Mono) -> Option<(usize, RunKey)> {
        let awake = || self.addresses.iter().enumerate().filter(|(_, address)| address.again_at <= now);
        let lanes: BTreeSet<Lane> = awake().flat_map(|(_, address)| address.offers.keys().copied()).collect();
        let wanted = |lane: Lane| {
            let first_gap = |ranges: &RangeSet| ranges.iter().find_map(|range| self.gaps(lane, range).first().copied());
            awake().find_map(|(at, address)| Some((at, first_gap(address.offers.get(&lane)?)?)))
        };
        for track in Track::ALL {
            let of_track = || lanes.iter().copied().filter(move |lane| lane.0 == track);
            let behind = of_track().filter(|lane| Some(*lane) > self.last);
            let before = of_track().filter(|lane| Some(*lane) <= self.last);
            for lane in behind.chain(before) {
                if let Some((address, (first, last))) = wanted(lane) {
                    return Some((address, RunKey { journal_id: lane.1, track, first: Seq(first), last: Seq(last) }));
                }
            }
        }
        None
    }
}
