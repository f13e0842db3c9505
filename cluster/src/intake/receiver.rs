//! What a cloud does beyond storing: it archives, applies results, and lets sinks read.

use std::sync::Arc;

use millpond_actors::journal::feed::Forgotten;
use millpond_core::{
    epoch::Timeline,
    ids::{Origin, Seq},
    ranges::RangeSet,
    record::Class,
    time::Span,
};
use millpond_link::uplink::account::{Account, Balance};
use millpond_macros::boxed_async;
use millpond_mesh::{lineage::Stamp, replication::JournalId, wire::Record};
use millpond_store::{ReadError, Reader, Retention};
use tokio::sync::OwnedSemaphorePermit;

use super::{Intake, Place, SinksOfPeer};

/// The defaults are those of a site, whose replicas are all that it keeps.
#[boxed_async]
pub trait Receiver: Send + Sync + 'static {
    /// Records may be bound to it, so only peers of the same region copy from each other.
    fn region(&self) -> &str {
        ""
    }

    /// The classes of a site's records that must not be stored here.
    fn kept_out(&self, _site: &str) -> Vec<Class> {
        Vec::new()
    }

    /// `None` when the replicas follow their own retention.
    fn ageing(&self) -> Option<Ageing> {
        None
    }

    fn note(&self, _site: &str, _: Happened<'_>) {}

    /// Whether a site may begin to deliver now.
    async fn is_ready_for(&self, _: &Intake, _site: &str) -> bool {
        true
    }

    /// Gets the results of each journal in order. After a restart it may get the same ones again.
    async fn apply(&self, _site: &str, _: JournalId, _: &[Record]) {}

    /// Those of the journals of which the archive has more than this node, with how far it has them.
    async fn archived_timelines(&self, _: &Intake, _site: &str) -> Result<Vec<Timeline>, String> {
        Ok(Vec::new())
    }

    /// For each number, the newest record up to it that is known of a replica. Blocks.
    ///
    /// # Errors
    /// When the replica cannot be read.
    fn stamps(&self, replica: &Reader, at: &[Seq]) -> Result<Vec<Option<Stamp>>, ReadError> {
        crate::lineage::stamps(replica, at)
    }

    /// Gets what the archive has [asked for](Intake::want).
    fn take_resent(&self, _site: &str, _: JournalId, _: Class, _: Resent) {}

    /// The number of records that the archive has lost for good.
    fn lost(&self, _site: &str, _: JournalId, _: Class) -> u64 {
        0
    }

    fn forgotten(&self, _site: &str) -> Forgotten {
        Forgotten::default()
    }

    /// No sink waits for the events of a journal up to this record.
    fn forwarded(&self, _: JournalId) -> Seq {
        Seq(u64::MAX)
    }

    /// How far the sinks of a peer of version 0.5 are.
    fn merge_sinks(&self, _: SinksOfPeer) {}

    /// Called before a run of a peer is stored that may lack deleted results.
    async fn inherit(&self, _peer: Origin, _: &Place) -> Result<(), String> {
        Ok(())
    }
}

/// The receiver of a node that is not a cloud's.
pub struct OfSite;

impl Receiver for OfSite {}

/// How long the replicas keep what the archive has, and the summaries.
#[derive(Clone, Copy)]
pub struct Ageing {
    pub archived: Retention,
    pub summaries: Span,
}

pub enum Happened<'a> {
    /// The site's actor has started, for the first time or again.
    Started,
    Failed,
    /// A node has got the ledger, or has begun a lane. If it is delivering, its heads of this time are about to arrive.
    Heard {
        node: Origin,
        is_delivering: bool,
    },
    Malformed,
    Committed {
        records: u64,
        events: u64,
        is_repeated: bool,
    },
    Measured(&'a [JournalBalance]),
}

/// The state of a journal of a site.
#[derive(Clone, Debug)]
pub struct JournalBalance {
    pub journal_id: JournalId,
    pub account: Account,
    pub line: Balance,
    /// The node that delivers it now.
    pub by: Option<Origin>,
    /// Results up to this number have been applied.
    pub applied: u64,
}

/// A journal of a site, with what the archive needs to know.
pub struct Archivable {
    pub journal_id: JournalId,
    pub reader: Reader,
    /// Records that are stored here and final.
    pub sure: RangeSet,
    pub is_delivered_here: bool,
}

/// What a site has sent of the records that it was asked for.
pub struct Resent {
    pub numbers: RangeSet,
    pub records: Vec<Record>,
    /// The site's stream is not read further while too much waits.
    pub(super) _credit: Arc<Option<OwnedSemaphorePermit>>,
}
