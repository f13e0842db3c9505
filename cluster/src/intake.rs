//! Stores the journals that other sites deliver, once and in order. A cloud and a site that receives have the same intake.
//!
//! ```text
//!   streams of a site's nodes ──► site actor ──► replicas and account (sites/NAME/ORIGIN-INCARNATION.redb), one commit
//!   copies from the peers ──────►     │               ├──► acknowledgements, after the commit
//!                                     │               └──► board: what is on disk, for peers and readers
//!                                     └──► applier ──► receiver: results in causal order
//! ```
//!
//! Invariants
//! 1. An acknowledgement leaves after the commit that holds its records.
//! 2. One actor owns the ledger of a site. A record that is already stored changes nothing.
//! 3. Results of an origin are applied in the order of their sequence numbers. Results that a node published on behalf
//!    of another node are applied after the records of that node from which they were computed.

mod board;
mod causal_order;
mod copies;
mod receiver;
mod root;
mod shortfall;
mod site;
mod streams;
mod summaries;
mod threads;
mod windows;

use std::sync::Arc;

use millpond_actors::DataPlaneHandle;
use millpond_actors::supervision::Address;
use millpond_api::calls::Handlers;
use millpond_core::{
    ids::{Origin, Seq},
    packing::Reach,
    ranges::RangeSet,
    record::{Class, Track},
    time::Span,
};
use millpond_env::{Env, Mono};
use millpond_link::uplink::{Brought, beat};
use millpond_mesh::replication::JournalId;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

pub use self::{
    board::{Board, Place, Row},
    copies::{COPIES, SinkKey, SinkProgress, SinksOfPeer, TIMEOUT},
    receiver::{Ageing, Archivable, Happened, JournalBalance, OfSite, Receiver, Resent},
    site::{ACCOUNT, account_of},
    threads::Threads,
};
use self::{root::RootMsg, site::SiteMsg};
use crate::sites::{CloudLinks, SiteReplicas};

/// A site commits the records of so long together, which spares its disk.
const PAUSE_OF_SITE_MS: u32 = 200;

#[derive(Clone)]
pub struct Intake {
    shared: Arc<Shared>,
    root: Address<RootMsg>,
}

/// What an intake gets from the rest of its node.
pub struct Parts {
    pub plane: DataPlaneHandle,
    pub replicas: Arc<SiteReplicas>,
    pub threads: Arc<Threads>,
    pub links: CloudLinks,
    pub receiver: Arc<dyn Receiver>,
}

/// What the actors of an intake have in common.
struct Shared {
    env: Env,
    plane: DataPlaneHandle,
    replicas: Arc<SiteReplicas>,
    threads: Arc<Threads>,
    links: CloudLinks,
    receiver: Arc<dyn Receiver>,
    me: Origin,
    /// Differs from one start to the next.
    run: i64,
    started: Mono,
    /// Each site actor writes its own rows.
    board: Mutex<Board>,
    /// Each follower does the same.
    following: Mutex<copies::Following>,
    windows: windows::Announcer,
    stop: CancellationToken,
}

impl Intake {
    /// Starts the actors of the sites that have replicas here. They apply what was delivered before.
    ///
    /// # Errors
    /// When the supervisor of these actors cannot start.
    pub async fn start(Parts { plane, replicas, threads, links, receiver }: Parts) -> Result<Intake, String> {
        let env = plane.env.clone();
        let stop = CancellationToken::new();
        let shared = Arc::new(Shared {
            me: plane.opened.origin,
            run: env.wall().0,
            started: env.now(),
            board: Mutex::default(),
            following: Mutex::default(),
            windows: windows::Announcer::start(&plane, &replicas, &threads, &stop),
            env,
            plane,
            replicas,
            threads,
            links,
            receiver,
            stop,
        });
        let place = shared.plane.supervisor.tree.place(&[root::NAME]);
        let root = millpond_actors::supervision::spawn(place, None, root::Root, shared.clone())
            .await
            .map_err(|error| error.to_string())?;
        let intake = Intake { shared, root };
        for site in intake.shared.replicas.sites() {
            intake.site(&site).await;
        }
        Ok(intake)
    }

    /// Acknowledged records are on disk.
    pub async fn stop(&self) {
        self.shared.stop.cancel();
        let _ = self.root.stop_and_wait(None, None).await;
    }

    /// The reasons for health.
    pub fn problems(&self) -> Vec<String> {
        let mut problems = self.shared.replicas.problems();
        problems.extend(self.conflict());
        let too_old = Vec::from_iter(self.board().too_old.iter().cloned()).join(", ");
        if !too_old.is_empty() {
            let cure = "upgrade them, or confirm their upgrade to 0.5 (MP0409)";
            problems.push(format!("these sites work below format level 5: {too_old}; {cure}"));
        }
        problems
    }

    /// Names a site in health until it reports its epochs.
    pub(crate) fn note_too_old(&self, site: &str) {
        self.board().too_old.insert(site.to_owned());
    }

    /// For health and answers.
    pub fn conflict(&self) -> Option<String> {
        let (site, _) = self.board().conflicts.first().cloned()?;
        self.conflict_of(&site)
    }

    pub(crate) fn conflict_of(&self, site: &str) -> Option<String> {
        self.board().conflicts.iter().find(|(of, _)| of == site)?;
        let whose = if self.shared.replicas.is_of_cloud() { "the cloud" } else { "this site" };
        Some(format!(
            "events of {site} may be missing: a node of it was restored or cloned while the nodes of {whose} were apart. \
             Stop the one that has got its records last, and delete its folder sites/{site}"
        ))
    }

    /// What a cloud lacks of the journals of its sites.
    pub fn shortfalls(&self, future_limit: Span) -> Vec<millpond_core::notice::Notice> {
        let now = self.shared.env.now();
        let board = self.board();
        board.shortfalls.iter().flat_map(|((site, _), lacking)| lacking.notices(site, now, future_limit)).collect()
    }

    pub fn board(&self) -> MutexGuard<'_, Board> {
        self.shared.board.lock()
    }

    /// The pause between deliveries for which this node asks.
    pub fn pause(&self) -> Span {
        Span::from_millis(self.shared.pause_ms().unwrap_or(0).into())
    }

    /// The ledger of a site, one line per journal. `None` when this node has nothing of the site.
    pub async fn lines(&self, site: &str) -> Option<Vec<JournalBalance>> {
        self.shared.replicas.copies(site)?;
        self.ask(site, SiteMsg::Lines).await
    }

    /// `None` when the node is stopping.
    pub async fn archivable(&self, site: &str, track: Track) -> Option<Vec<Archivable>> {
        self.ask(site, |reply| SiteMsg::ToArchive(track, reply)).await
    }

    /// The archive has all events of a journal up to this record.
    pub async fn archived(&self, site: &str, journal_id: JournalId, through: Seq) {
        self.tell(site, SiteMsg::Archived(journal_id, through)).await;
    }

    /// The archive needs these records again, and the replica has deleted them.
    pub async fn want(&self, site: &str, journal_id: JournalId, class: Class, numbers: RangeSet) {
        self.tell(site, SiteMsg::Wanted(journal_id, class, numbers)).await;
    }

    /// Deletes a device from the summaries of a site, and all archived events from its replicas. Events for which a sink
    /// waits are deleted later.
    ///
    /// # Errors
    /// When a summary cannot be written.
    pub async fn purge(&self, site: &str, device: &str) -> Result<(), String> {
        let (failures, mut failed) = mpsc::unbounded_channel();
        self.tell(site, SiteMsg::Purge(device.to_owned(), failures)).await;
        // The sender is dropped when all replicas are done.
        failed.recv().await.map_or(Ok(()), Err)
    }

    pub(crate) fn receiver(&self) -> &dyn Receiver {
        &*self.shared.receiver
    }

    /// What this node has of a site.
    pub(crate) async fn ledger(&self, site: &str) -> Option<Vec<Brought>> {
        self.ask(site, SiteMsg::Ledger).await
    }

    async fn site(&self, site: &str) -> Option<Address<SiteMsg>> {
        let (reply, answer) = oneshot::channel();
        self.root.cast(RootMsg::Site { site: site.to_owned(), reply }).ok()?;
        answer.await.ok()?
    }

    /// Returns whether the site's actor runs.
    async fn tell(&self, site: &str, message: SiteMsg) -> bool {
        self.site(site).await.is_some_and(|actor| actor.cast(message).is_ok())
    }

    async fn ask<T>(&self, site: &str, message: impl FnOnce(oneshot::Sender<T>) -> SiteMsg) -> Option<T> {
        let (reply, answer) = oneshot::channel();
        self.tell(site, message(reply)).await;
        answer.await.ok()
    }
}

impl Shared {
    fn pause_ms(&self) -> Option<u32> {
        let least = if self.replicas.is_of_cloud() { 0 } else { PAUSE_OF_SITE_MS };
        Some(beat::pause_ms(self.board.lock().rows().len()).max(least)).filter(|ms| *ms > 0)
    }

    fn unpacks(&self) -> Option<Reach> {
        beat::reach(self.board.lock().rows().len())
    }
}

/// The calls by which the nodes of a receiver copy from each other.
pub(crate) fn handlers() -> Handlers<Intake> {
    copies::handlers().and(windows::handlers())
}

#[cfg(test)]
mod tests {
    use millpond_api::calls::golden::Golden;

    use super::*;

    #[test]
    fn every_call_has_its_released_bytes() {
        let mut golden = Golden::new(include_str!("../../tests/golden/calls/cloud.tsv"));
        golden.check(copies::CHANGES);
        golden.check(copies::TIMELINE);
        golden.check(copies::READ);
        golden.check(windows::WINDOWS);
        assert_eq!(golden.problems(&handlers().names()), [""; 0]);
    }
}
