//! Lets the response to an edit wait for as many copies as that to an event.
//!
//! It never waits for a peer that is down, because a node takes edits while it is alone.

use futures_util::{StreamExt, stream::FuturesUnordered};
use millpond_actors::site::COPIES_TIMEOUT;
use millpond_api::calls::{Call, Handlers};
use millpond_core::{
    ids::Origin,
    time::{Mono, Span},
};
use millpond_mesh::documents::Mark;
use millpond_query::ApiError;

use super::{Mesh, MeshApi, calls};

const PAUSE_MIN: Span = Span::from_millis(2);
const PAUSE_MAX: Span = Span::from_millis(200);

/// Whether the peer has all of these on its disk.
pub(super) const HAS_EDITS: Call<Vec<Mark>, bool> = Call::json("has_edits").within(COPIES_TIMEOUT);

pub(super) fn handlers() -> Handlers<MeshApi> {
    Handlers::<MeshApi>::default().on(HAS_EDITS, async |api, _, marks| {
        api.read(move |mesh| marks.iter().all(|mark| mesh.core.documents().has_on_disk(mark))).await
    })
}

impl Mesh {
    fn copies_of_edits(&self) -> usize {
        self.core.replication().awaited_peers().min(self.core.live_peers().len())
    }
}

impl MeshApi {
    /// Waits for the copies of all shared rows, and of the documents that were edited here since a time. Returns `false`
    /// when the time for that is over.
    pub async fn until_edits_have_copies(&self, since: Mono) -> bool {
        if self.node.progress.is_alone() {
            return true;
        }
        let documents = self.env.timeout(COPIES_TIMEOUT, self.until_documents_have_copies(since));
        matches!(tokio::join!(biased; self.node.site.until_rows_have_copies(), documents), (true, Ok(Ok(()))))
    }

    async fn until_documents_have_copies(&self, since: Mono) -> Result<(), ApiError> {
        let marks = self.read(move |mesh| mesh.edits.marks_since(since, mesh.core.documents())).await?;
        if marks.is_empty() {
            return Ok(());
        }
        let mut needed = self.read(Mesh::copies_of_edits).await?;
        let peers = self.read(|mesh| mesh.core.live_peers()).await?;
        let mut asked = FuturesUnordered::new();
        for peer in peers {
            asked.push(self.until_peer_has(peer, marks.clone()));
        }
        while needed > 0
            && let Some(has_them) = asked.next().await
        {
            needed -= usize::from(has_them?);
        }
        Ok(())
    }

    /// Returns `false` when the peer is down.
    async fn until_peer_has(&self, peer: Origin, mut marks: Vec<Mark>) -> Result<bool, ApiError> {
        let mut pause = PAUSE_MIN;
        while !self.read(move |mesh| mesh.core.is_down(peer)).await? {
            if let Some(link) = self.read(move |mesh| mesh.connections.link(peer).cloned()).await?
                && calls::ask(&self.env, &link, HAS_EDITS, &marks).await == Ok(true)
            {
                return Ok(true);
            }
            self.env.sleep(pause).await;
            pause = PAUSE_MAX.min(pause + pause);
            marks =
                self.read(|mesh| marks.into_iter().map(|mark| mesh.core.documents().renewed(mark)).collect()).await?;
        }
        Ok(false)
    }
}
