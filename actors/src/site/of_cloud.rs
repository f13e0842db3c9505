//! The shared rows of a cloud about its sites and sinks. Those about rollouts are in [`millpond_link::uplink::rollout`].

use bytes::Bytes;
use millpond_core::ids::{Incarnation, Origin, Seq};
use millpond_mesh::joined::Join;
use serde::{Deserialize, Serialize};

/// The last report of a site. Its key is the name of the site. The order of the fields decides which of two counts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ReportRow {
    /// When it arrived, in ms since 1970, but later than the report that it replaces.
    pub arrived_ms: i64,
    pub json: Bytes,
}

/// The key of a [`SinkRow`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SinkPlace {
    /// Nodes of other regions have other records.
    pub region: String,
    pub sink: String,
    /// That of the sink's duty.
    pub variant: u64,
    pub journal: (Origin, Incarnation),
}

/// How far a sink is in one journal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SinkRow {
    /// By track, where another node continues.
    pub saved: [Seq; 2],
    /// The sink waits for no event up to this one.
    pub forwarded: Seq,
}

impl Join for ReportRow {
    fn join(&self, other: &ReportRow) -> ReportRow {
        self.max(other).clone()
    }
}

impl Join for SinkRow {
    fn join(&self, other: &SinkRow) -> SinkRow {
        let saved = [0, 1].map(|track| self.saved[track].max(other.saved[track]));
        SinkRow { saved, forwarded: self.forwarded.max(other.forwarded) }
    }
}
