//! Detects that this node was restored from an earlier state of its disk: a backup, a snapshot, or a disk that lost
//! confirmed writes.
//!
//! The journal of such a node reuses sequence numbers for which its peers have other records. So before a peer gets records,
//! the two exchange their [timelines](super::timelines), and compare the newest record of the replica. An uplink does the same
//! with a cloud. If its store was repaired since that state, the node restarts with a new incarnation ([`Succession`]).

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, Ordering},
};

use millpond_core::{
    backoff::Backoff,
    ids::{Incarnation, Seq},
    planted::{self, Bug},
    record::Track,
    time::Span,
};
use millpond_mesh::{
    mesh::Input,
    replication::{Coverage, JournalId},
    wire::{Reply, Request},
};

use super::{MeshApi, actor::Mesh, calls, peer_requests::ask as request, survey::HOLDINGS};
use crate::{
    lineage::{self, Covered},
    succession::Succession,
    transport::Link,
};

const TIMEOUT: Span = Span::from_secs(5);

/// Compares the peer's replica of this node's journal with the journal, and retries until the peer responds or the link
/// closes.
pub(super) async fn compare(api: MeshApi, me: JournalId, link: Link, report: impl Fn(Input)) {
    let MeshApi { env, node, .. } = &api;
    let JournalId { origin, incarnation } = me;
    // What a replica covers shows nothing about its records while they cannot be read.
    let is_unread = AtomicBool::new(false);
    let ask = async |at: Vec<Seq>| {
        let count = at.len();
        match request(env, &link, TIMEOUT, &Request::Stamps { origin, incarnation, at }).await? {
            Reply::Stamps(stamps) => Some(stamps),
            // The replica is not open or cannot be read.
            _ => {
                is_unread.store(true, Ordering::Relaxed);
                Some(vec![None; count])
            }
        }
    };
    let covered = async || match calls::ask(env, &link, HOLDINGS, &BTreeSet::new()).await {
        Ok(_) if is_unread.swap(false, Ordering::Relaxed) => Some(Covered::default()),
        Ok(holdings) => {
            let coverage = holdings.journals.into_iter().find(|coverage| coverage.journal_id == me);
            let coverage = coverage.unwrap_or_else(|| Coverage::new(me));
            let mut covered = Covered::default();
            for track in Track::ALL {
                covered[track as usize] = coverage.ranges(track).iter().copied().collect();
            }
            Some(covered)
        }
        Err(_) => None,
    };
    let attempt = async || {
        let term = api.exchange_timelines(&link).await?;
        let found = lineage::compare(node, ask, covered).await?;
        let Some(difference) = found.filter(|_| !planted::is(Bug::NumbersAgainAfterRestore)) else { return Some(()) };
        // A clone may have written to the replica meanwhile.
        if api.exchange_timelines(&link).await == Some(term) {
            lineage::declare_epoch(node, &api.actor, difference, None).await?;
        }
        None
    };
    let mut retries = env.retries(Backoff::QUICK);
    while !link.is_closed() {
        if attempt().await.is_some() {
            node.progress.begin_sharing();
            return report(Input::Compared { with: link.peer(), link: link.id() });
        }
        retries.pause().await;
    }
}

/// Whether the node is stopping, to continue with a new incarnation.
#[derive(Default)]
pub(super) struct Restart {
    pub has_begun: bool,
}

impl Mesh {
    /// `newest` is the newest incarnation that other nodes know.
    pub(crate) fn succeed(&mut self, newest: Incarnation) {
        if std::mem::replace(&mut self.restart.has_begun, true) {
            return;
        }
        let common = self.context.node.progress.head();
        tracing::error!(
            head = common.0,
            "this node was restored from an earlier state of its disk; restarting with a new incarnation"
        );
        let JournalId { origin, incarnation } = self.context.me;
        let succession = Succession { origin, incarnation, common, newest, missing: Vec::new(), successor: None };
        let (env, node) = (self.context.env.clone(), self.context.node.clone());
        self.context.env.spawn(async move {
            let disk = env.disk.clone();
            if let Some(Err(error)) = env.unblock(move || succession.begin(disk.as_ref())).await {
                tracing::error!(%error, "the new incarnation could not be prepared; retrying at the next start");
            }
            node.end("it was restored from an earlier state of its disk");
        });
    }
}
