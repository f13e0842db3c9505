//! Exchanges [timelines](millpond_mesh::timelines) with peers, and has the replicas follow them.

use millpond_api::calls::{Call, Handlers};
use millpond_core::{
    epoch::Timeline,
    forgotten::Position,
    ids::{Incarnation, Origin},
    time::Span,
};
use millpond_mesh::{
    mesh::{InCloud, Refill, Refilled},
    replication::JournalId,
    timelines::{Extent, Teller, Told},
    wire::Run,
};
use millpond_query::ApiError;
use serde::{Deserialize, Serialize};

use super::{Mesh, MeshApi, calls, replicas::Open};
use crate::transport::Link;

/// The response is `None` when the peer needs them whole.
pub(super) const TIMELINES: Call<Telling, Option<Telling>> = Call::message_pack("timelines").within(Span::from_secs(5));

#[derive(Serialize, Deserialize)]
pub(super) struct Telling {
    /// The journal to which the sender writes.
    incarnation: Incarnation,
    timelines: Vec<Told>,
    extent: Extent,
    /// In a response: the term of the caller's journal, once its replica has only records of its timeline.
    term: Option<u64>,
}

pub(super) fn handlers() -> Handlers<MeshApi> {
    Handlers::<MeshApi>::default().on(TIMELINES, async |api, from, telling| {
        api.change(move |mesh| {
            let caller = JournalId { origin: from, incarnation: telling.incarnation };
            mesh.hear(from, &telling)?;
            let timeline = mesh.core.timelines().get(caller).filter(|_| !mesh.core.is_moving(caller));
            let term = timeline.map(|timeline| timeline.term);
            Some(Telling { term, ..mesh.telling(telling.extent) })
        })
        .await
    })
}

impl MeshApi {
    /// Where the journals of other nodes end, and the branches of this one's, as far as this node knows.
    ///
    /// # Errors
    /// When the node is stopping.
    pub async fn positions(&self) -> Result<Vec<Position>, ApiError> {
        let timelines = self.change(Mesh::timelines).await?;
        Ok(timelines.iter().filter_map(|timeline| Position::new(timeline, timeline.last())).collect())
    }

    /// Returns the term that the peer has for this node's journal. `None` when the exchange has to be repeated.
    pub(super) async fn exchange_timelines(&self, link: &Link) -> Option<u64> {
        let peer = link.peer();
        for extent in [Extent::Recent, Extent::Whole] {
            let telling = self.change(move |mesh| mesh.telling(extent)).await.ok()?;
            let Some(response) = calls::ask(&self.env, link, TIMELINES, &telling).await.ok()? else { continue };
            let term = response.term;
            if let Ok(Some(())) = self.change(move |mesh| mesh.hear(peer, &response)).await {
                return term;
            }
        }
        None
    }
}

impl Mesh {
    /// Call it at the start, when the replicas are open.
    pub(super) fn load_timelines(&mut self) {
        let JournalId { origin, incarnation } = self.context.me;
        let own = self.context.node.reader.timeline().unwrap_or_else(|| Timeline::new(origin, incarnation));
        let files = self.replicas.readers().filter_map(|(_, reader)| reader.timeline()).collect();
        let mut effects = Vec::new();
        self.core.load_timelines(self.context.time(), own, files, &mut effects);
        self.carry_out(effects);
    }

    pub(crate) fn timelines(&mut self) -> Vec<Timeline> {
        self.core.timelines_to_tell()
    }

    fn telling(&mut self, extent: Extent) -> Telling {
        let timelines = Told::all(&self.timelines(), extent);
        Telling { incarnation: self.context.me.incarnation, timelines, extent, term: None }
    }

    /// `None` when it needs them whole, or cannot read a replica at the moment.
    fn hear(&mut self, from: Origin, telling: &Telling) -> Option<()> {
        let told = Told::complete_all(&telling.timelines, self.core.timelines().iter())?;
        for timeline in &told {
            let journal_id = JournalId::of(timeline);
            let is_in_doubt =
                self.core.timelines().get(journal_id).is_some_and(|known| known.differs_at_witness_of(timeline));
            if let Some(reader) = self.replicas.reader(journal_id).filter(|_| is_in_doubt)
                && reader.has_witness_of(timeline).ok()?
            {
                self.relabel(timeline);
            }
        }
        let teller = Teller::Writer(JournalId { origin: from, incarnation: telling.incarnation });
        let mut effects = Vec::new();
        self.core.learn_timelines(self.context.time(), told, teller, &mut effects);
        self.carry_out(effects);
        Some(())
    }

    fn relabel(&mut self, timeline: &Timeline) {
        let mut effects = Vec::new();
        self.core.relabel(JournalId::of(timeline), timeline, &mut effects);
        self.carry_out(effects);
    }

    /// This node has given its last records a new epoch. All peers compare again.
    pub(crate) fn epoch_declared(&mut self, own: &Timeline) {
        self.relabel(own);
        self.connections.close_all("the node has begun a new epoch");
    }

    pub(super) fn tell_timelines(&self, to: Origin) {
        let Some(link) = self.connections.link(to).cloned() else { return };
        let api = self.context.api.clone();
        self.context.env.spawn(async move { _ = api.exchange_timelines(&link).await });
    }

    pub(super) fn rearranged(&mut self, trunk: JournalId, files: Vec<(JournalId, Open)>) {
        let copied = Vec::from_iter(files.iter().flat_map(|(_, open)| open.copied.clone()));
        let mut effects = Vec::new();
        let is_done = self.core.rearranged(self.context.time(), trunk, &copied, &mut effects);
        for (journal_id, open) in files.into_iter().filter(|_| is_done) {
            self.replica_found(journal_id, open);
        }
        self.carry_out(effects);
        self.share_replicas();
    }

    /// Returns what to request from a cloud or another site that has these journals.
    pub(crate) fn compare_with_cloud(&mut self, cloud: &str, theirs: Vec<InCloud>) -> Vec<Refill> {
        let mut effects = Vec::new();
        let wanted = self.core.compare_with_cloud(self.context.time(), cloud, theirs, &mut effects);
        self.carry_out(effects);
        wanted
    }

    pub(crate) fn keeps_recalled(&self) -> bool {
        self.core.keeps_recalled()
    }

    pub(crate) fn cloud_lost(&mut self, cloud: &str) {
        self.core.cloud_lost(cloud);
    }

    pub(crate) fn refilled(&mut self, run: Run) -> Refilled {
        let mut effects = Vec::new();
        let outcome = self.core.refilled(run, &mut effects);
        self.carry_out(effects);
        outcome
    }
}
