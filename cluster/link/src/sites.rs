//! The protocol between nodes of different sites.
//!
//! Each site has its own authority, and trusts the nodes of another site only if an operator has entered that site's
//! authority. Such a connection uses the protocol [`ALPN`] and carries only the messages of this module. It is not part
//! of the mesh. A *sender* gives a *receiver* what its sharing [policy](millpond_mesh::sharing::policy) permits. The receiver is a cloud, or a site that has
//! sent an [`invitation`]. The connection carries three things:
//!
//! - [journals](crate::uplink). A record keeps its identity, so it is stored once, however often it arrives and from
//!   whichever node.
//! - joined [`rows`].
//! - calls, each with a name, a request and a response.
//!
//! Frames and versions are as in [`wire`](millpond_mesh::wire), which also defines the runs.

pub mod contact;
pub mod invitation;
pub mod rows;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use millpond_core::{
    ids::{Incarnation, Origin, Seq},
    record::Track,
    window::WindowSpec,
};
use millpond_mesh::{lineage::Stamp, replication::JournalId, timelines::cloud::Kept, wire::Run};
use serde::{Deserialize, Serialize};

use self::invitation::{Invitation, Report};
use crate::uplink::{Brought, Lane, nodes::CloudNodes};

/// The ALPN protocol of a connection between nodes of two sites.
pub const ALPN: &[u8] = b"millpond-site/1";
/// Version 2 added deliveries to a cloud ([`uplink`](crate::uplink)). A node responds to unknown requests with
/// [`Answer::Unknown`].
pub const VERSION: u16 = 2;
/// Maximum number of bytes in a request.
pub const QUESTION_BYTES_MAX: usize = 256 << 10;
/// Maximum number of window definitions in a response.
pub const WINDOWS_MAX: usize = 1024;

/// A request on a bidirectional stream.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Question {
    /// The responses are frames of [`Answer::Report`].
    Invite(Invitation),
    /// The other site may send its own invitations over this connection. The response is [`Answer::Taken`].
    Reverse,
    /// The response is [`Answer::Called`].
    Call { what: String, body: Bytes },
    /// Requests what the receiver has of the requesting site. The response is [`Answer::Ledger`].
    Ledger {
        version: u16,
        /// The digest of the cloud's nodes that the requesting node has got. If they differ now, the response is
        /// [`Answer::Nodes`] instead.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        nodes: Option<u64>,
        /// By this the cloud finds [clones](millpond_mesh::links::clones).
        #[serde(default, skip_serializing_if = "Option::is_none")]
        boot: Option<u64>,
    },
    /// A frame with an [`Offer`](millpond_mesh::timelines::cloud::Offer) follows. The response is [`Answer::Timelines`].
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
    /// [`Order`](millpond_mesh::definitions::order::Order) as long as the stream is open, and the node sends frames of
    /// [`Outcome`](crate::uplink::cloud_definitions::Outcome).
    Obey { version: u16, node: String },
    /// For each number, requests the newest record up to it that the cloud has of a journal. See
    /// [`lineage`](millpond_mesh::lineage). The response is [`Answer::Stamps`].
    Stamps { origin: Origin, incarnation: Incarnation, at: Vec<Seq> },

    // These four calls were released with requests and responses of their own.
    /// The response is [`Answer::Firmware`].
    Firmware(Bytes),
    /// The response is [`Answer::Audit`].
    Audit(Bytes),
    /// The response is [`Answer::Instructions`].
    Instructions(Bytes),
    /// The response is [`Answer::Taken`].
    Diagnostics(Bytes),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    Report(Box<Report>),
    Called {
        status: u16,
        body: Bytes,
    },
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
    Taken,
    /// `None` when the cloud needs the site's timelines whole.
    Timelines(Option<Vec<Kept>>),
    /// The cloud does not have the next records up to this one as the site had them.
    Lacks(Seq),
}
