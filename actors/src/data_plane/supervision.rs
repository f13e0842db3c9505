//! The supervision tree.
//!
//! ```text
//! root
//! ├─ journal               fails → the node ends: without it nothing can be acknowledged
//! └─ pipeline              one actor fails → all are rebuilt from the checkpoint and the journal
//!     ├─ alerts
//!     ├─ window …          one per definition
//!     └─ shard …           one per `node.shards`
//!
//! supervisor               a child fails → only it restarts, after a pause
//! ├─ directory
//! │   └─ device …          on demand, passivated when idle; fails → restarts when needed
//! ├─ notifier              continues from the outbox
//! ├─ peer …                one per peer; its link is opened again
//! ├─ uplink …              one per cloud, and per invitation of another site; continues with what that lacks
//! ├─ site …                one per site that is invited to deliver
//! ├─ intake …              the windows of those that deliver, and the copies from each peer
//! ├─ cloud …               one per subject of a cloud
//! ├─ firmware …            its rollouts, exchanges and downloads
//! └─ source …, sink …      also restart when the other system fails
//!
//! mesh                     fails → the node ends: only a start reads the state of the mesh from disk
//! ```
//!
//! `millpond actors` shows this [`Tree`]. When the node stops, shards stop first and the journal last.

mod actor;
mod outages;
mod subject;
mod supervisor;
mod tree;

use millpond_core::time::Span;
use millpond_env::Mono;

pub(crate) use self::outages::Outages;
pub use self::{
    actor::{Actor, Address, Handled, Stopped, spawn},
    subject::{Inbox, Mailbox, Owner, Published, Subject, View},
    supervisor::{Child, Run, Scope, Supervisor, Work},
    tree::{Tree, Vitals},
};

/// The node ends after more failures of the pipeline than this within the time, because further rebuilds would not help.
const REBUILDS_MAX: usize = 8;
const REBUILDS_WITHIN: Span = Span::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Branch {
    Journal,
    Pipeline,
    Directory,
    Notifier,
    Peer,
    Uplink,
    Site,
    Firmware,
    Source,
    Sink,
    Intake,
    Cloud,
}

impl Branch {
    /// In the order of the variants.
    pub const NAMES: [&str; 12] = [
        "journal",
        "pipeline",
        "directory",
        "notifier",
        "peer",
        "uplink",
        "site",
        "firmware",
        "source",
        "sink",
        "intake",
        "cloud",
    ];

    pub fn name(self) -> &'static str {
        Branch::NAMES[self as usize]
    }
}

/// Recent failures of the pipeline.
#[derive(Debug, Default)]
pub(crate) struct Rebuilds(Vec<Mono>);

impl Rebuilds {
    /// Notes a failure, and returns whether the pipeline is rebuilt.
    pub fn allow(&mut self, now: Mono) -> bool {
        self.0.retain(|at| now.since(*at) < REBUILDS_WITHIN);
        self.0.push(now);
        self.0.len() <= REBUILDS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pipeline_that_fails_too_often_ends_the_node() {
        let mut rebuilds = Rebuilds::default();
        assert!((0..8).all(|n| rebuilds.allow(Mono(n))));
        assert!(!rebuilds.allow(Mono(9)));
        assert!(rebuilds.allow(Mono(0).after(Span::from_secs(120))));
    }
}
