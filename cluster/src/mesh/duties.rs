//! Carries out what is decided about duties: tells the parts of the node which ones they hold, and gives sinks the
//! records of lost nodes.

use std::sync::Arc;

use millpond_actors::journal::feed::{Cursors, Feed, Ready, SiteFeeds};
use millpond_api::duties::{self as api, DutyApi};
use millpond_core::{
    duty::Duty,
    ids::{Origin, Seq},
    record::Track,
    time::{Mono, Span, Timestamp},
};
use millpond_macros::boxed_async;
use millpond_mesh::{
    forwarding::{Backlog, Cursor, Sink},
    promises::Promise,
    replication::JournalId,
};
use millpond_query::ApiError;
use millpond_store::{RowKind, Rows};

use super::{
    Mesh, MeshApi,
    actor::Core,
    journal_writer::{Job, JournalQueues},
};

/// The cursors of other nodes' sinks.
pub(super) const CURSORS: Rows<Vec<Cursor>> = Rows::new(RowKind::SinkCursors);
/// After a restart, the peers that are up report newer ones.
const SAVE_EVERY: Span = Span::from_secs(10);
const POLL: Span = Span::from_millis(50);

/// When the cursors of the sinks were last saved.
pub(super) struct SavedCursors(Mono);

impl SavedCursors {
    pub fn new(now: Mono) -> SavedCursors {
        SavedCursors(now)
    }

    fn save_if_due(&mut self, now: Mono, core: &mut Core, journal: &JournalQueues) {
        let is_due = now.since(self.0) >= SAVE_EVERY || core.forwarding().must_be_saved();
        if is_due && let Some(cursors) = core.forwarding().take_unsaved() {
            self.0 = now;
            journal.attempt(Job::put(CURSORS.put(b"", &core.cursors_with_epochs(cursors))));
        }
    }
}

impl Mesh {
    pub(super) fn review_duties(&mut self) {
        let (time, board, mut effects) = (self.context.time(), self.context.node.duties.clone(), Vec::new());
        self.core.review_duties(time, board.take_offers(), &mut effects);
        self.carry_out(effects);
        if !self.context.node.progress.is_alone() {
            let mut held = self.core.duties().held();
            // A clone or a removed node takes the peers that refuse it for dead, and would do their work a second time.
            if self.context.transport.is_refused_as_clone() || self.context.node.health.is_removed() {
                held.retain(|duty, _| duty.is_of_box);
            }
            board.assign(held);
        }
        self.cursors.save_if_due(time.now, &mut self.core, &self.journal);
    }

    /// The peer that holds a duty, unless this node does.
    pub(crate) fn other_holder(&self, duty: &Duty) -> Option<Origin> {
        let holders = self.core.duties().all(&self.core.live_peers()).remove(duty)?.holders;
        holders.first().copied().filter(|holder| *holder != self.context.me.origin)
    }

    fn duties(&self) -> api::Duties {
        let (names, mut duties) =
            (|nodes: &[Origin]| nodes.iter().map(|node| self.core.name_of(*node)).collect::<Vec<_>>(), Vec::new());
        for (Duty { kind, mut name, is_of_box, .. }, assignment) in self.core.duties().all(&self.core.live_peers()) {
            if let Some((sink, node)) =
                name.split_once('/').and_then(|(sink, node)| Some((sink, Origin::from_hex(node)?)))
            {
                name = format!("{sink} for {}", self.core.name_of(node));
            }
            let each_box = assignment.candidates.chunks(if is_of_box { 1 } else { usize::MAX });
            duties.extend(each_box.map(|candidates| {
                let holder = assignment.holders.iter().find(|holder| candidates.contains(holder));
                let (holder, mut candidates) = (holder.map(|holder| self.core.name_of(*holder)), names(candidates));
                candidates.sort();
                api::Duty { kind: kind.clone(), name: name.clone(), holder, candidates }
            }));
        }
        api::Duties { duties, outdated: Vec::new() }
    }

    /// The own journal with what peers have forwarded of it, and the backlogs of others. `None` while peers are awaited.
    fn journals_for(&mut self, sink: &str, mut own: Ready) -> Option<Vec<Ready>> {
        self.core.has_heard_peers().then_some(())?;
        own.done = self.core.forwarding().done(sink, self.context.me).unwrap_or_default();
        let backlogs = self.core.backlogs_to_forward(sink);
        let of_peer = |(journal_id, Backlog { done, ends: [results, raw] }): (JournalId, Backlog)| {
            let JournalId { origin, incarnation } = self.alias_for_sinks(journal_id);
            let reader = self.replicas.reader(journal_id)?.clone();
            let reported = self.core.forwarding().done(sink, journal_id).unwrap_or(done);
            let gone = done.iter().zip(reported).map(|(done, reported)| done.0.saturating_sub(reported.0)).max()?;
            Some(Ready { origin, incarnation, reader, results, raw, done, gone, ..own.clone() })
        };
        Some(backlogs.into_iter().filter_map(of_peer).chain([own.clone()]).collect())
    }

    /// A sink may have a cursor in a peer's journal from before a restore. So it gets that journal under a name for each epoch.
    fn alias_for_sinks(&self, journal_id: JournalId) -> JournalId {
        let family = self.core.timelines().family(journal_id);
        match &family[..] {
            [trunk, _, ..] if journal_id != self.context.me => {
                JournalId { incarnation: trunk.incarnation.branch(trunk.epochs.tip().0), ..journal_id }
            }
            _ => journal_id,
        }
    }

    /// `None` for an alias that is out of date.
    fn journal_with_alias(&self, alias: JournalId) -> Option<JournalId> {
        let plain = Some(alias).filter(|alias| !alias.incarnation.is_branch());
        plain
            .into_iter()
            .chain(self.core.replication().replicated())
            .find(|journal_id| self.alias_for_sinks(*journal_id) == alias)
    }

    /// See [`FirmwareLinks::may_continue`](crate::sites::FirmwareLinks::may_continue).
    pub(crate) fn may_continue(&self, owner: Origin) -> Option<bool> {
        let is_own_of_two = owner == self.context.me.origin && self.core.members().count() < 2;
        self.credentials.authority.known.members.contains_key(&owner).then(|| is_own_of_two || self.core.has_majority())
    }
}

#[boxed_async]
impl DutyApi for MeshApi {
    async fn duties(&self) -> Result<api::Duties, ApiError> {
        self.call(|mesh, reply| {
            // A node that is alone ticks rarely.
            mesh.review_duties();
            let _ = reply.send(Ok(mesh.duties()));
        })
        .await
    }

    async fn begin_write(
        &self,
        source: &str,
        command: &str,
        attempt: u64,
        deadline: Timestamp,
    ) -> Result<(), ApiError> {
        let promise = Promise { command: command.to_owned(), source: source.to_owned(), attempt, deadline };
        self.collect_promises(source, promise).await
    }
}

impl SiteFeeds for MeshApi {
    fn feed(&self, sink: &str, tracks: [bool; 2], is_of_site: bool) -> Arc<dyn Feed> {
        let name = sink.to_owned();
        self.cast(move |mesh| _ = mesh.core.forwarding().sinks.insert(name, Sink { tracks, is_of_site }));
        let site = self.node.settings.now().membership.as_ref().map(|membership| membership.site.clone());
        Arc::new(SinkFeed { mesh: self.clone(), own: self.node.feed(&site.unwrap_or_default()), sink: sink.to_owned() })
    }
}

/// While it exists, the node offers to forward the records of lost nodes to its sink.
struct SinkFeed {
    mesh: MeshApi,
    own: Arc<dyn Feed>,
    sink: String,
}

#[boxed_async]
impl Feed for SinkFeed {
    async fn journals(&self) -> Vec<Ready> {
        loop {
            let own = self.own.journals().await;
            let Some(first) = own.first().cloned().filter(|_| !self.mesh.node.progress.is_alone()) else { return own };
            let sink = self.sink.clone();
            match self.mesh.call(move |mesh, reply| drop(reply.send(Ok(mesh.journals_for(&sink, first))))).await {
                Ok(Some(all)) => return all,
                Ok(None) => self.mesh.env.sleep(POLL).await,
                Err(_) => return own,
            }
        }
    }

    fn saved(&self, cursors: &Cursors) {
        let (sink, mut cursors) = (self.sink.clone(), cursors.clone());
        // A restart forgets how far events were final. Those that a sink has must stay so.
        let opened = &self.mesh.node.opened;
        if let Some(done) = cursors.get(&(opened.origin, opened.incarnation)) {
            self.mesh.node.progress.settle(done[Track::Raw as usize].min(Seq(opened.next_seq.0 - 1)));
        }
        self.mesh.cast(move |mesh| {
            // Peers learn from this that the node has the sink.
            cursors.entry((mesh.context.me.origin, mesh.context.me.incarnation)).or_default();
            for ((origin, incarnation), done) in cursors {
                if let Some(journal_id) = mesh.journal_with_alias(JournalId { origin, incarnation }) {
                    mesh.core.forwarding().delivered(Cursor { sink: sink.clone(), journal_id, done, epoch: None });
                }
            }
        });
    }
}

impl Drop for SinkFeed {
    fn drop(&mut self) {
        let sink = std::mem::take(&mut self.sink);
        self.mesh.cast(move |mesh| _ = mesh.core.forwarding().sinks.remove(&sink));
    }
}
