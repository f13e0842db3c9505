//! The protocol between nodes of different sites.
//!
//! Each site has its own authority, and trusts the nodes of another site only if an operator has entered that site's
//! authority. Such a connection uses the protocol [`ALPN`] and carries only the messages of this module. It is not part
//! of the mesh. The site that wants records requests them ([`pull`]). The other one responds with what its sharing
//! [`policy`] permits. Nothing is sent without a request.
//!
//! A record keeps its identity (origin, incarnation, sequence number), so it is stored once, however often it arrives
//! and from whichever node. A [`Run`] means here: *everything in `first..=last` that you may have*. It also covers the
//! records that the policy excludes, so they are not requested again when the policy permits more later.
//!
//! Frames and versions are as in [`wire`](crate::wire), which also defines the runs.

pub mod contact;
pub mod mask;
pub mod policy;
pub mod pull;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use bytes::Bytes;
use millpond_core::{
    caution::Cautions,
    ids::{Incarnation, Origin, Seq, device_hash},
    record::{self, Class, Track},
    window::WindowSpec,
};
use serde::{Deserialize, Serialize};

use crate::{
    RangeSet,
    lineage::Stamp,
    replication::JournalId,
    timelines::{Extent, Told, cloud::Kept},
    uplink::{Brought, Lane, nodes::CloudNodes},
    wire::Run,
};

/// The ALPN protocol of a connection between nodes of two sites.
pub const ALPN: &[u8] = b"millpond-site/1";
/// Version 2 added deliveries to a cloud ([`uplink`](crate::uplink)). A node responds to unknown requests with
/// [`Answer::Unknown`].
pub const VERSION: u16 = 2;
/// Maximum number of bytes in a request.
pub const QUESTION_BYTES_MAX: usize = 256 << 10;
/// Maximum number of journals replicated from one site. Further ones are ignored.
pub const JOURNALS_MAX: usize = 64;
/// Maximum number of ranges in one [`Offer`]. If there are more, the lowest are omitted.
pub const RANGES_MAX: usize = 64;
/// Maximum number of window definitions in a response.
pub const WINDOWS_MAX: usize = 1024;

/// A request on a bidirectional stream.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Question {
    /// Requests a list of available records. The response is [`Answer::Offers`].
    Offers {
        version: u16,
        /// Nodes that the requesting site's authority has revoked, with its signature. Empty if there are none.
        #[serde(default)]
        revoked: Bytes,
        /// How much of their timelines, if the requesting site has epochs.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        timelines: Option<Extent>,
        /// Journals of the other site that it has not listed, and so may have lost.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        branches: Option<Vec<Told>>,
        /// The numbers of deleted events are left out, so that the requesting site knows its gaps.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        only_stored: bool,
    },
    /// Waits for records beyond the offers with this [`digest`], for a few seconds. The response is [`Answer::News`].
    News { seen: u64 },
    /// The other site may send its own requests over this connection. The response is [`Answer::Taken`].
    Reverse,
    /// A request for the corrections that the responding site shares. The response is [`Answer::Corrections`].
    SharedCorrections(crate::uplink::corrections::Request),
    /// The same for its stored shifts. The response is [`Answer::Shifts`].
    SharedShifts(crate::uplink::shifts::Request),
    /// Requests records. The response consists of runs from `first` on, without gaps among the offered records, and the
    /// end of the stream. They may end long before `last`. Records of other classes are omitted.
    Range {
        origin: Origin,
        incarnation: Incarnation,
        track: Track,
        first: Seq,
        last: Seq,
        classes: Vec<Class>,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        only_stored: bool,
    },
    /// Requests what the cloud has of the requesting site. The response is [`Answer::Ledger`].
    Ledger {
        version: u16,
        /// The digest of the cloud's nodes that the requesting node has got. If they differ now, the response is
        /// [`Answer::Nodes`] instead.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        nodes: Option<u64>,
        /// By this the cloud finds [clones](crate::links::clones).
        #[serde(default, skip_serializing_if = "Option::is_none")]
        boot: Option<u64>,
    },
    /// A frame with an [`Offer`](crate::timelines::cloud::Offer) follows. The response is [`Answer::Timelines`].
    Timelines,
    /// Requests records that the site has delivered, except for those older than `max_age_ms`. Each further frame has a number
    /// of bytes, and gets one [`Answer::Run`] of about that size or one [`Answer::Lacks`].
    Refill { journal_id: JournalId, track: Track, first: Seq, last: Seq, max_age_ms: i64 },
    /// Delivers a lane of a journal: frames of [`Delivery`](crate::uplink::Delivery) follow, and the responses are
    /// frames of [`Receipt`](crate::uplink::Receipt).
    Deliver {
        origin: Origin,
        incarnation: Incarnation,
        lane: Lane,
        /// The display name of the journal's node.
        #[serde(default)]
        name: String,
        /// The definitions of the windows whose panes are delivered.
        #[serde(default)]
        windows: Vec<WindowSpec>,
    },
    /// Requests the definitions for the requesting site. The cloud sends frames of
    /// [`Order`](crate::uplink::cloud_definitions::Order) as long as the stream is open, and the node sends frames of
    /// [`Outcome`](crate::uplink::cloud_definitions::Outcome).
    Obey { version: u16, node: String },
    /// For each number, requests the newest record up to it that the cloud has of a journal. See
    /// [`lineage`](crate::lineage). The response is [`Answer::Stamps`].
    Stamps { origin: Origin, incarnation: Incarnation, at: Vec<Seq> },
    /// A request to the cloud about firmware. The response is [`Answer::Firmware`].
    Firmware(Bytes),
    /// Records of the audit trail, for the cloud. The response is [`Answer::Audit`].
    Audit(Bytes),
    /// A request for what the cloud's users have asked of the site. The response is [`Answer::Instructions`].
    Instructions(Bytes),
    /// A [`Request`](crate::uplink::corrections::Request). The response is [`Answer::Corrections`].
    Corrections(Bytes),
    /// A [`Request`](crate::uplink::shifts::Request). The response is [`Answer::Shifts`].
    Shifts(Bytes),
    /// A [`Request`](crate::uplink::wishes::Request). The response is [`Answer::Wishes`].
    Wishes(Bytes),
    /// A piece of the diagnostics that the cloud has asked for. The response is [`Answer::Taken`].
    Diagnostics(Bytes),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    Offers(Offers),
    News(Vec<Offer>),
    Run(Run),
    /// Too many concurrent requests. Retry after this delay.
    Busy {
        retry_ms: u32,
    },
    /// The node does not have the range, the requesting site may not have it, or the request is unknown.
    Unknown,
    Ledger(Vec<Brought>),
    /// In the order of the request.
    Stamps(Vec<Option<Stamp>>),
    Firmware(Bytes),
    Audit(Bytes),
    Instructions(Bytes),
    Nodes(CloudNodes),
    Corrections(crate::uplink::corrections::Response),
    Shifts(crate::uplink::shifts::Response),
    Wishes(crate::uplink::wishes::Response),
    Taken,
    /// `None` when the cloud needs the site's timelines whole.
    Timelines(Option<Vec<Kept>>),
    /// The cloud does not have the next records up to this one as the site had them.
    Lacks(Seq),
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Offers {
    pub offers: Vec<Offer>,
    /// The definitions of the windows whose panes are available. They are needed to merge the panes of several nodes.
    #[serde(default)]
    pub windows: Vec<WindowSpec>,
    /// As in [`Question::Offers`], for the responding site.
    #[serde(default)]
    pub revoked: Bytes,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub timelines: Vec<Told>,
    /// By node. `None` when the responding node could not ask its peers in time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cautions: Option<BTreeMap<String, Cautions>>,
    /// `None` from a node of version 0.4 or earlier, which knows only offers and ranges.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rows: Option<RowVersions>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nodes: Option<CloudNodes>,
}

/// Each changes when the responding node shares other rows of its kind. 0 stands for none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowVersions {
    pub corrections: u64,
    pub shifts: u64,
}

/// The available records of one track of a journal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    pub origin: Origin,
    pub incarnation: Incarnation,
    /// The display name of the origin's node.
    #[serde(default)]
    pub name: String,
    pub track: Track,
    /// First and last record of each range, both inclusive.
    pub ranges: Vec<(u64, u64)>,
}

impl Offer {
    /// `None` without ranges.
    pub fn of(journal_id: JournalId, name: &str, track: Track, ranges: &RangeSet) -> Option<Offer> {
        let JournalId { origin, incarnation } = journal_id;
        let ranges = Vec::from_iter(ranges.iter().skip(ranges.len().saturating_sub(RANGES_MAX)));
        (!ranges.is_empty()).then(|| Offer { origin, incarnation, name: name.to_owned(), track, ranges })
    }

    pub fn journal_id(&self) -> JournalId {
        JournalId { origin: self.origin, incarnation: self.incarnation }
    }

    /// The sequence numbers of the ranges. Malformed ranges are ignored.
    pub fn numbers(&self) -> RangeSet {
        let sound = |(first, last): &(u64, u64)| 1 <= *first && first <= last && *last < u64::MAX;
        self.ranges.iter().take(RANGES_MAX).copied().filter(sound).collect()
    }
}

pub fn digest(offers: &[Offer]) -> u64 {
    device_hash(&hex::encode(record::encode(&offers)))
}
