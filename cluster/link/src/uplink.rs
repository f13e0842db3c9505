//! The journals that a site delivers, and what else passes between a site and its cloud.
//!
//! A node of a site connects to a node of the cloud, over a connection between sites ([`sites`](crate::sites)), and
//! opens streams on it. The cloud never connects to a site. Another site gets the same deliveries when it
//! [invites](crate::sites::invitation) them, and counts as a cloud here. The first frame of each stream is a
//! [`Question`](crate::sites::Question):
//!
//! - *Ledger*: requests which records the cloud has on disk, and which node is delivering the others. The requesting
//!   node then delivers what is missing.
//! - *Timelines*: both sides tell their [epochs](millpond_mesh::timelines::cloud), before any record.
//! - *Refill*: requests records that the site has lost.
//! - *Deliver*: a [`Lane`] of a journal follows as [`Delivery`] frames, and the cloud acknowledges each one when it is
//!   on disk. Several lanes of a journal run concurrently, so that a backlog does not delay new records.
//! - *Obey*: the cloud sends the definitions for the site, and the node reports the result of applying them
//!   ([`cloud_definitions`]).
//!
//! Delivery is at least once. Records without an acknowledgement are sent again by the next node that connects, which
//! can be the same one or another one with a replica. The cloud drops records that it already has, by their identity.
//! So each record has its effect once.
//!
//! Invariants
//! 1. Only records on disk are delivered, and only records on disk are acknowledged.
//! 2. A delivered range contains every record of it that the sharing policy permits, and lists the others.

pub mod account;
pub mod bandwidth;
pub mod beat;
pub mod budget;
pub mod causal_order;
pub mod cloud_definitions;
pub mod feed;
pub mod holdback;
pub mod intake;
pub mod nodes;
pub mod offline_time;
pub mod pace;
pub mod progress;
pub mod reports;
pub mod rollout;
pub mod takeover;
#[cfg(test)]
mod tests;
pub mod wishes;

use bytes::Bytes;
use millpond_core::{
    clock::judge::ClockReading,
    epoch::EpochId,
    ids::{Incarnation, Origin, Seq},
    level::Level,
    packing::Reach,
    ranges::RangeSet,
    record::{Track, Undecodable},
    summary::Summary,
    trace::TraceContext,
};
use millpond_mesh::{
    replication::JournalId,
    wire,
    wire::{FRAME_BYTES_MAX, Run, Stored},
};
use serde::{Deserialize, Serialize};

/// Maximum number of ranges of one track in a [`Brought`]. If there are more, the lowest are omitted, and delivered
/// again.
pub const RANGES_MAX: usize = 4096;
/// Maximum number of journals of one site that the cloud stores.
pub const JOURNALS_MAX: usize = 256;
/// Maximum number of bytes in unacknowledged deliveries of one lane.
pub const UNCONFIRMED_BYTES_MAX: usize = 8 << 20;

/// Streams that deliver a journal concurrently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[repr(u8)]
pub enum Lane {
    /// Alerts, state and panes, in the order of their sequence numbers.
    Results = 0,
    /// Events since the node connected.
    Live = 1,
    /// Events from before, the oldest first.
    Backlog = 2,
}

impl Lane {
    pub const ALL: [Lane; 3] = [Lane::Results, Lane::Live, Lane::Backlog];

    pub fn name(self) -> &'static str {
        ["results", "live", "backlog"][self as usize]
    }

    pub fn track(self) -> Track {
        if self == Lane::Results { Track::Results } else { Track::Raw }
    }
}

/// A frame from the node on a lane.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Delivery {
    Sent(Sent),
    /// A compressed delivery: MessagePack of a [`Sent`], deflated. Panes and alerts repeat their field names many
    /// times.
    Packed(Bytes),
    /// The state of the journal at its site.
    Head(Head),
}

/// A run, filtered by the sharing policy.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sent {
    pub run: Run,
    /// The ranges of records in the run's range that the sharing policy keeps at the site, in ascending order.
    #[serde(default)]
    pub passed: Vec<(u64, u64)>,
    /// The spans of this delivery, one for each traced input among its records.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub traces: Vec<TraceContext>,
    /// What remains of the run's events, if all of them are deleted. Earlier versions ignore it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<Box<Summary>>,
    /// Between the nodes of a cloud: the sender may have deleted results of this run, and has saved their state.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_partial: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// The last record.
    pub head: Seq,
    /// Events up to here are final: none of them will be excluded any more.
    pub settled: Seq,
    /// The node's wall clock, in ms since 1970. Another site gets 0, so that an idle journal causes no commits there.
    pub wall_ms: i64,
    /// By track, whether the sharing policy omits or changes events or panes. The site cannot get these back.
    #[serde(default, skip_serializing_if = "is_none_of")]
    pub is_filtered: [bool; 2],
}

fn is_none_of(flags: &[bool; 2]) -> bool {
    *flags == [false; 2]
}

/// What the cloud has of a journal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Brought {
    pub origin: Origin,
    pub incarnation: Incarnation,
    /// The ranges on disk, by track; first and last are inclusive.
    pub ranges: [Vec<(u64, u64)>; 2],
    /// The node that delivers it now.
    #[serde(default)]
    pub by: Option<Origin>,
    /// For how many ms nothing of it has been delivered.
    #[serde(default)]
    pub idle_ms: u64,
    /// The [`beat`] for which the cloud asks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pause_ms: Option<u32>,
    /// The receiver reads packed frames that refer so far back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unpacks: Option<Reach>,
    /// The last epoch of its [timeline](millpond_mesh::timelines::cloud).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tip: Option<EpochId>,
    /// That of the cloud, in the first entry of a ledger.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock: Option<ClockReading>,
    /// The format level of the receiver, in the same entry. Version 0.5 does not tell it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level: Option<Level>,
    /// Changes whenever the receiver loses records of the journal, which voids its earlier acknowledgements. Version 0.5
    /// neither sends nor reads it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_loss: Option<u64>,
}

impl Brought {
    pub fn journal_id(&self) -> JournalId {
        JournalId { origin: self.origin, incarnation: self.incarnation }
    }

    /// The sequence numbers of a track. Malformed ranges are ignored.
    pub fn held(&self, track: Track) -> RangeSet {
        let sound = |(first, last): &(u64, u64)| 1 <= *first && first <= last && *last < u64::MAX;
        self.ranges[track as usize].iter().take(RANGES_MAX).copied().filter(sound).collect()
    }
}

/// A frame from the cloud on a lane.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Receipt {
    /// The records are on disk.
    Stored(Stored),
    /// Another node delivers this journal. Retry after this delay.
    Taken { retry_ms: u32 },
    /// The cloud accepts nothing of it, for this reason.
    Refused { why: String },
}

/// Maximum size of an unpacked [`Delivery::Packed`].
const UNPACKED_MAX: usize = FRAME_BYTES_MAX;
/// Smaller deliveries are not compressed.
const PACK_FROM: usize = 256;

impl Sent {
    /// The size of its records and its summary.
    pub fn bytes(&self) -> usize {
        let layers = self.summary.iter().flat_map(|summary| summary.layers.as_flattened());
        self.run.bytes() + layers.map(|layer| layer.bytes() as usize).sum::<usize>()
    }

    /// The delivery for this run. Results are compressed, blocks of events are not, because they are already dense.
    pub fn into_delivery(self) -> Delivery {
        if self.run.track == Track::Raw || self.run.bytes() < PACK_FROM {
            return Delivery::Sent(self);
        }
        Delivery::Packed(miniz_oxide::deflate::compress_to_vec(&wire::encode(&self), 6).into())
    }

    /// Decodes what [`into_delivery`](Self::into_delivery) has packed.
    ///
    /// # Errors
    /// When the bytes are too many, or are not a `Sent`.
    pub fn unpack(packed: &[u8]) -> Result<Sent, Undecodable> {
        let bytes = miniz_oxide::inflate::decompress_to_vec_with_limit(packed, UNPACKED_MAX);
        wire::decode(&bytes.map_err(|error| Undecodable::new(format!("not deflated: {error}")))?)
    }

    /// Whether the delivery is valid: the run is valid, and no record is both sent and listed as kept at the site.
    pub fn is_sound(&self) -> bool {
        let inside =
            |(first, last): &(u64, u64)| self.run.first.0 <= *first && first <= last && *last <= self.run.last.0;
        let passed: RangeSet = self.passed.iter().copied().filter(inside).collect();
        self.run.is_sound()
            && (self.summary.is_none()
                || self.run.track == Track::Raw && self.run.records.is_empty() && passed.is_empty())
            && self.passed.iter().all(inside)
            && !self.run.records.iter().any(|record| passed.contains(record.seq.0))
    }
}
