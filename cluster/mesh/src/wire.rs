//! The messages between the nodes of a site.
//!
//! A frame on a stream is its length (u32, little-endian, at most [`FRAME_BYTES_MAX`]) and the MessagePack of a
//! [`Message`], [`Request`] or [`Reply`] with named fields. The kind of stream determines which one: unidirectional
//! streams carry messages, bidirectional ones a request and its replies. Datagrams carry only membership.
//!
//! Versions. An added field has a default, an unknown field is ignored, and an unknown message is counted and ignored.
//! Any other change increases [`VERSION`]. Two nodes use the highest version that both support.
//!
//! Everything here may come from an untrusted node until a certificate was checked, and from a faulty peer afterwards.
//! Decoding has limits and never panics.

mod dialect;

use core::net::SocketAddr;

use bytes::Bytes;
use millpond_core::{
    clock::judge::ClockBasis,
    epoch::EpochId,
    ids::{Incarnation, Origin, Seq},
    limits::RECORD_BYTES_MAX,
    record::{self, Hlc, Home, RecordKind, Track, Undecodable},
    time::Timestamp,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

pub use self::dialect::Dialect;
use crate::{
    duties, forwarding,
    identity::Known,
    lineage::Stamp,
    replication::{JournalId, history::Described},
    roster::Listed,
    shared::sealing::Secret,
};

/// The ALPN protocol of a connection between members of a site.
pub const ALPN: &[u8] = b"millpond/1";
/// The newest version that this program uses, and the oldest that it supports.
pub const VERSION: u16 = 2;
pub const OLDEST: u16 = 1;

/// Maximum number of bytes in a frame, without its length.
pub const FRAME_BYTES_MAX: usize = 32 << 20;
/// Maximum number of bytes of records in a run. A run of one record may exceed it.
pub const RUN_BYTES_MAX: usize = 1 << 20;
/// Maximum number of ranges in a [`Held`].
pub const HELD_RANGES_MAX: usize = 64;

/// Messages on unidirectional streams, which have no reply.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Message {
    /// The first message on every connection, from both sides.
    Hello(Hello),
    /// The records that the sender has on disk, by journal. Sent at the start, after changes, and after a fetch.
    Held(Vec<Held>),
    /// Records as they are committed, sent by their origin.
    Run(Run),
    /// The sender now has these records on disk.
    Stored(Vec<Stored>),
    /// The state of the origin's windows, alerts and devices at a cursor, sent by the origin.
    Checkpoint(Checkpoint),
    /// A message about documents, see `documents`.
    Document(Bytes),
    /// A clock reading. The reply is [`Message::Pong`].
    Ping { sent_ns: u64 },
    Pong {
        sent_ns: u64,
        wall_ms: i64,
        #[serde(default, skip_serializing_if = "ClockBasis::is_free")]
        basis: ClockBasis,
    },
    /// The addresses at which the sender reaches other nodes.
    Peers(Vec<(Origin, SocketAddr)>),
    /// Revoked nodes, signed by the site's authority. Every node passes the list on.
    Revoked(Bytes),
    /// What the sender knows about the credentials of the site.
    Known {
        known: Known,
        /// The sender has the key of the authority.
        has_authority: bool,
    },
    /// The key of the site's authority.
    Authority(Secret),
    /// The duties of the sender, or of a node that it has a link to.
    Duties(duties::Report),
    /// How far sinks have come.
    Cursors(Vec<forwarding::Cursor>),
    /// What the sender knows of journals besides their records.
    Journals(Vec<Described>),
    /// The sender has given its sinks the events of the receiver up to this record, while it took the receiver for down.
    Forwarded { incarnation: Incarnation, through: Seq },
    /// The sender shuts down.
    Bye,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    pub version: u16,
    pub oldest: u16,
    pub incarnation: Incarnation,
    /// The node's display name.
    pub name: String,
    pub wall_ms: i64,
    /// The other members of the site that it knows, also those that are down.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<Listed>,
    /// How many other nodes have an event before this one acknowledges it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copies: Option<u8>,
    /// Always true, like the next three. Version 0.5 takes a node without them for an older one.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub has_duties: bool,
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub reads_columns: bool,
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub has_births: bool,
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub keeps_history: bool,
    /// Its broker shares facts with those of its peers.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub shares_facts: bool,
    /// The site has reached a format level with epochs. A node of version 0.5 begins to use them when it reads this.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub has_epochs: bool,
    /// The sender uses epochs, but does not know yet whether its whole site does.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub awaits_level: bool,
    /// The sender reads packed frames, as all do from version 0.5 on.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub unpacks: bool,
}

/// The records of one track of a journal that a node has, as ranges of sequence numbers, ascending, with gaps between
/// them. Within them the node has every record of the track that its origin still had when it was replicated. If there
/// are more than [`HELD_RANGES_MAX`], the lowest are omitted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Held {
    pub origin: Origin,
    pub incarnation: Incarnation,
    pub track: Track,
    pub ranges: Vec<(u64, u64)>,
    /// Records up to here may have been deleted since, so they cannot be fetched.
    #[serde(default)]
    pub floor: u64,
    /// That of the last number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<EpochId>,
}

impl Held {
    pub fn journal_id(&self) -> JournalId {
        JournalId { origin: self.origin, incarnation: self.incarnation }
    }

    pub fn last(&self) -> Seq {
        Seq(self.ranges.last().map_or(0, |(_, last)| *last))
    }
}

/// All records of a track from `first` to `last`, both inclusive, that their origin still has. A record is never split.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Run {
    pub origin: Origin,
    pub incarnation: Incarnation,
    pub track: Track,
    pub first: Seq,
    pub last: Seq,
    /// In the order of their sequence numbers.
    pub records: Vec<Record>,
    /// In a response to a peer: how many hours old the records are at least, so that a new copy is deleted with the others.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub age_h: u32,
    /// That of `last`, if the sender knows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<EpochId>,
}

fn is_zero(number: &u32) -> bool {
    *number == 0
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Record {
    pub seq: Seq,
    pub kind: RecordKind,
    pub hlc: Hlc,
    /// The number of events in the payload.
    pub rows: u32,
    pub min_time: Timestamp,
    pub max_time: Timestamp,
    pub payload: Bytes,
}

/// A range that the sender has on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stored {
    pub origin: Origin,
    pub incarnation: Incarnation,
    pub track: Track,
    pub first: Seq,
    pub last: Seq,
}

/// Rows of the origin's state tables as of `cursor`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    pub origin: Origin,
    pub incarnation: Incarnation,
    pub cursor: Seq,
    /// (table, key, value)
    pub rows: Vec<(u8, Bytes, Bytes)>,
}

/// A request on a bidirectional stream.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// Requests records. The replies are runs within the range, oldest first, of about `bytes_max` in total, and the
    /// end of the stream.
    Repair { origin: Origin, incarnation: Incarnation, track: Track, first: Seq, last: Seq, bytes_max: u64 },
    /// A request in JSON that an operator has sent to another node.
    Ask { what: String, body: Bytes },
    /// Which events of these devices the receiver knows: its own, or those of the origin whose replica it has.
    Seen { origin: Origin, devices: Vec<String> },
    /// Nodes of version 1 send this to learn which events they should exclude. The reply is empty, because this node
    /// excludes duplicates itself.
    Accepted { devices: Vec<Home> },
    /// Which devices have published to the receiver, according to records of its journal after this one.
    Homes { after: Seq },
    /// Which of these events the receiver also knows.
    Known { claims: Vec<Claim> },
    /// Which of these events of a device are also in the receiver's journal and count there.
    Doubles { device: String, events: Vec<Claimed> },
    /// The same for events without sequence numbers. Only sent to a node whose [`Claim`] had times.
    Equal { device: String, events: Vec<Timed> },
    /// One of the two requests above, for the receiver's replicas of these journals.
    InReplicas { journals: Vec<JournalId>, request: Box<Request> },
    /// One of the three requests before that, for a journal that has ended and so keeps all its events. The reply is
    /// [`Reply::Unknown`] if another node speaks for it, and [`Reply::Busy`] until the receiver has read its replica.
    InEnded { journal_id: JournalId, request: Box<Request> },
    /// For each number, the newest record up to it that the receiver has of a journal. See [`lineage`](crate::lineage).
    Stamps { origin: Origin, incarnation: Incarnation, at: Vec<Seq> },
}

/// Events of a device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    pub device: String,
    /// Ranges of their sequence numbers, ascending.
    pub seqs: Vec<(u64, u64)>,
    /// The first and the last time of those without a number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub times: Option<(Timestamp, Timestamp)>,
}

/// Identifies an event of a device that has no sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Timed {
    pub time: Timestamp,
    /// The hash from `millpond_core::admission::content::hashes`.
    pub content: u64,
}

/// Events in the journal of the replying node that equal one of the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Equal {
    pub event: Timed,
    /// How many it has stored, and how many of those it has excluded.
    pub stored: u32,
    pub excluded: u32,
    /// As in [`Double`], of the last one.
    pub moves: u64,
    pub settled: bool,
    pub provisional: bool,
}

/// Distinguishes an event from another one with the same sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claimed {
    pub seq: u64,
    pub time: Timestamp,
    /// The hash from `millpond_core::admission::content::values`.
    pub values: u64,
}

/// An event that is also in the journal of the replying node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Double {
    pub seq: u64,
    /// How many times its device had moved when that node accepted it. The node with more moves keeps the event, ...
    pub moves: u64,
    /// ... unless it is already final at one of them.
    pub settled: bool,
    /// It became final without having been compared with the requesting node.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub provisional: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reply {
    Run(Run),
    /// Too many concurrent requests. Retry after this delay.
    Busy {
        retry_ms: u32,
    },
    /// The replying node does not have the range or the journal.
    Unknown,
    Answer {
        status: u16,
        body: Bytes,
    },
    /// What is known of each device, in the order of the request.
    Seen(Vec<Bytes>),
    /// In the order of the journal, from the requested record to `through`. If that is less than `head`, there are
    /// more.
    Homes {
        homes: Vec<Home>,
        through: Seq,
        head: Seq,
    },
    /// The known ones, in the order of the request.
    Known(Vec<Claim>),
    Doubles(Vec<Double>),
    Equal(Vec<Equal>),
    /// In the order of the request.
    Stamps(Vec<Option<Stamp>>),
}

/// Encodes the content of a frame.
///
/// # Panics
/// Never for the types of this module.
pub fn encode<T: Serialize>(message: &T) -> Bytes {
    record::encode(message).into()
}

/// # Errors
/// When the bytes are too many, or are not a `T`.
pub fn decode<T: DeserializeOwned>(frame: &[u8]) -> Result<T, Undecodable> {
    if frame.len() > FRAME_BYTES_MAX {
        return Err(Undecodable::new("longer than the maximum size of a frame"));
    }
    record::decode(frame)
}

impl Run {
    /// The number of bytes in its records' payloads.
    pub fn bytes(&self) -> usize {
        self.records.iter().map(|record| record.payload.len()).sum()
    }

    /// Whether the run is valid and can be stored: a non-empty range with another number after it, and records within
    /// the range, ascending, of its track, and no longer than a journal accepts. An invalid record would make the
    /// commit fail together with the others.
    pub fn is_sound(&self) -> bool {
        let inside = |record: &Record| self.first <= record.seq && record.seq <= self.last;
        let fits = |record: &Record| record.payload.len() <= RECORD_BYTES_MAX;
        self.first.0 >= 1
            && self.first <= self.last
            && self.last.0 < u64::MAX
            && self.records.iter().all(|record| inside(record) && fits(record))
            && self.records.iter().all(|record| record.kind.class().track() == self.track)
            && self.records.windows(2).all(|pair| pair[0].seq < pair[1].seq)
    }
}

#[cfg(test)]
mod golden;
#[cfg(test)]
mod tests;
