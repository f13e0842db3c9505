//! The node's own records on their way to the disk.
//!
//! All but [`Share::Changes`] are folded. The first of its kind in a [`PERIOD`] is a record at once. Its repetitions are counted, and become
//! one record when the period ends. Beyond [`KINDS_MAX`] kinds they are counted by address, and beyond
//! [`ADDRESSES_MAX`] addresses together. So a flood causes a limited number of records and commits.

use std::collections::{BTreeMap, VecDeque};

use millpond_api::audit::{AuditOutcome, AuditRecord, Author};
use millpond_core::time::{Span, Timestamp};
use millpond_env::{Mono, StdRng};
use rand::RngExt;
use serde_json::json;

use super::{Share, StreamId, streams::MQTT};

pub(super) const PERIOD: Span = Span::from_secs(60);
pub(super) const KINDS_MAX: usize = 100;
pub(super) const ADDRESSES_MAX: usize = 20;
/// Maximum size of the waiting records of a share.
pub(super) const WAITING_BYTES_MAX: usize = 4 << 20;
/// A clock that is set back by more begins a new stream.
const SET_BACK_MAX: Span = Span::from_secs(1);
/// Stands for the different values of the attempts in a record.
const SEVERAL: &str = "*";

/// A write that waits.
#[derive(Clone, Debug)]
pub(super) enum Write {
    /// A record as JSON, with its position.
    Add(StreamId, i64, Vec<u8>),
    /// A change that had begun has ended.
    End(u64),
}

#[derive(Debug)]
pub(super) struct Pending {
    rng: StdRng,
    /// By share: the number of its stream, and the last position.
    streams: [Option<(u64, i64)>; 3],
    waiting: VecDeque<Write>,
    waiting_bytes: [usize; 3],
    stored: u64,
    period_ends: Option<Mono>,
    /// By share. MQTT messages have the first, so that they cannot displace the others.
    folds: [Folds; 3],
}

/// The repetitions in this period. `None` while there is none.
#[derive(Debug, Default)]
struct Folds {
    kinds: BTreeMap<(Author, [String; 3], [u8; 32]), Option<AuditRecord>>,
    addresses: BTreeMap<String, Option<AuditRecord>>,
}

impl Pending {
    pub fn new(rng: StdRng) -> Pending {
        let (waiting, folds) = Default::default();
        Pending { rng, streams: [None; 3], waiting, waiting_bytes: [0; 3], stored: 0, period_ends: None, folds }
    }

    /// The number of a change that begins.
    pub fn begin(&mut self) -> u64 {
        self.rng.random()
    }

    /// Adds the changes that the node had begun before it started.
    pub fn recover(&mut self, mut begun: Vec<(u64, AuditRecord)>) {
        begun.sort_by_key(|(_, record)| record.time);
        for (number, record) in begun {
            let reason = "the node stopped during the operation".to_owned();
            let time = Timestamp::from_millis(record.time);
            self.push(Share::Changes, time, AuditRecord { outcome: AuditOutcome::Unknown, reason, ..record });
            self.waiting.push_back(Write::End(number));
        }
    }

    /// Returns the record when too many are waiting.
    pub fn add(&mut self, now: Mono, wall: Timestamp, record: AuditRecord, begun: Option<u64>) -> Option<AuditRecord> {
        self.tick(now, wall);
        let share = Share::of(&record);
        let first = if share == Share::Changes {
            Some(record)
        } else {
            self.period_ends.get_or_insert(now.after(PERIOD));
            self.folds[if record.author.via == MQTT { 0 } else { share as usize }].fold(wall, record)
        };
        if let Some(record) = first {
            if self.waiting_bytes[share as usize] > WAITING_BYTES_MAX {
                return Some(record);
            }
            self.push(share, wall, record);
        }
        self.waiting.extend(begun.map(Write::End));
        None
    }

    pub fn period_ends(&self) -> Option<Mono> {
        self.period_ends
    }

    pub fn tick(&mut self, now: Mono, wall: Timestamp) {
        if self.period_ends.is_some_and(|end| end <= now) {
            self.end_period(wall);
        }
    }

    pub fn end_period(&mut self, wall: Timestamp) {
        self.period_ends = None;
        self.count(wall);
        self.folds = Default::default();
    }

    /// Turns the repetitions so far into records.
    pub fn count(&mut self, wall: Timestamp) {
        for (at, share) in [Share::Attempts, Share::Attempts, Share::Logins].into_iter().enumerate() {
            // Otherwise they would pile up while the disk fails.
            if self.waiting_bytes[share as usize] <= 2 * WAITING_BYTES_MAX {
                let Folds { kinds, addresses } = &mut self.folds[at];
                let counted: Vec<_> =
                    kinds.values_mut().chain(addresses.values_mut()).filter_map(Option::take).collect();
                counted.into_iter().for_each(|record| self.push(share, wall, record));
            }
        }
    }

    pub fn writes(&self, stream: &StreamId) -> bool {
        stream.site.is_empty() && self.streams[stream.share as usize].is_some_and(|(number, _)| number == stream.number)
    }

    /// The number of writes so far.
    pub fn added(&self) -> u64 {
        self.stored + self.waiting.len() as u64
    }

    /// The number of those that are on disk.
    pub fn stored(&self) -> u64 {
        self.stored
    }

    pub fn waiting(&self) -> Vec<Write> {
        self.waiting.iter().cloned().collect()
    }

    /// The first `count` writes are on disk.
    pub fn committed(&mut self, count: usize) {
        for write in self.waiting.drain(..count) {
            if let Write::Add(stream, _, json) = write {
                self.waiting_bytes[stream.share as usize] -= json.len();
            }
        }
        self.stored += count as u64;
    }

    fn push(&mut self, share: Share, wall: Timestamp, record: AuditRecord) {
        let current = self.streams[share as usize].filter(|(_, last)| last.saturating_sub(wall.0) <= SET_BACK_MAX.0);
        let (number, last) = current.unwrap_or_else(|| (self.rng.random(), 0));
        let position = wall.0.max(last + 1);
        self.streams[share as usize] = Some((number, position));
        let json = json!(AuditRecord { time: wall.as_millis(), ..record }).to_string().into_bytes();
        self.waiting_bytes[share as usize] += json.len();
        self.waiting.push_back(Write::Add(StreamId { site: String::new(), share, number }, position, json));
    }
}

impl Folds {
    /// Returns the record if it is the first of its kind.
    fn fold(&mut self, wall: Timestamp, record: AuditRecord) -> Option<AuditRecord> {
        let request = blake3::hash(record.request.to_string().as_bytes()).into();
        let kind =
            (record.author.clone(), [&record.operation, &record.object, &record.reason].map(String::clone), request);
        let counted = if self.kinds.len() < KINDS_MAX && !self.kinds.contains_key(&kind) {
            self.kinds.insert(kind, None);
            return Some(record);
        } else if let Some(counted) = self.kinds.get_mut(&kind) {
            counted
        } else if record.is_unauthenticated && record.outcome == AuditOutcome::Done && !record.author.login.is_empty() {
            // A whole fleet may claim its tokens in one period.
            return Some(record);
        } else {
            let address = &record.author.address;
            let has_place = self.addresses.len() < ADDRESSES_MAX || self.addresses.contains_key(address);
            self.addresses.entry(if has_place { address } else { SEVERAL }.to_owned()).or_default()
        };
        match counted {
            Some(counted) => merge(counted, &record),
            None => *counted = Some(AuditRecord { since: Some(wall.as_millis()), ..record }),
        }
        None
    }
}

/// Keeps only what both have in common.
fn merge(counted: &mut AuditRecord, record: &AuditRecord) {
    counted.count += 1;
    if counted.outcome != record.outcome {
        counted.outcome = AuditOutcome::Unknown;
    }
    let (own, other) = (&mut counted.author, &record.author);
    for (own, other) in [
        (&mut own.login, &other.login),
        (&mut own.kind, &other.kind),
        (&mut own.address, &other.address),
        (&mut own.via, &other.via),
        (&mut counted.operation, &record.operation),
        (&mut counted.object, &record.object),
        (&mut counted.reason, &record.reason),
    ] {
        if own != other {
            SEVERAL.clone_into(own);
        }
    }
    own.tenant.take_if(|tenant| other.tenant.as_ref() != Some(tenant));
    for (own, other) in [
        (&mut counted.request, &record.request),
        (&mut counted.before, &record.before),
        (&mut counted.after, &record.after),
    ] {
        if own != other {
            *own = SEVERAL.into();
        }
    }
}
