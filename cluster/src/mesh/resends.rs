//! Looks up events that a device may have sent to another node before.

use millpond_actors::journal::{resends, search::Journal};
use millpond_api::calls::{Call, Handlers};
use millpond_core::{admission::Doubts, ranges::RangeSet, time::Span};

use super::{actor::Mesh, api::MeshApi, calls, peer_requests::concurrently};

/// Those of these events that a peer's journal or replicas have. A later response is not waited for: the events are then
/// stored again, and [excluded afterwards](millpond_mesh::dedup).
pub(super) const STORED: Call<Doubts, Vec<u64>> = Call::message_pack("stored").within(Span::from_secs(2));

pub(super) fn handlers() -> Handlers<MeshApi> {
    Handlers::<MeshApi>::default().on(STORED, async |api, _, doubts| {
        // The other node acknowledges what is found, so it must not lack the copies that this one waits for.
        let before_start = api.node.opened.next_seq.0 - 1;
        let waiting = api.node.acks.released().map(|released| (released.0.max(before_start) + 1, u64::MAX));
        let own = Journal { reader: api.node.reader.clone(), without: RangeSet::from_iter(waiting) };
        Ok(api.find_here(Some(own), doubts).await)
    })
}

impl MeshApi {
    /// Searches the replicas on this node, and all peers.
    pub(super) async fn find_in_site(&self, doubts: &Doubts) -> Vec<u64> {
        let links = self.read(Mesh::reachable).await.unwrap_or_default();
        let there = concurrently(&self.env, links, |link| calls::ask(&self.env, &link, STORED, doubts)).await;
        // Last, because records arrive while the node waits for a peer.
        let mut found = self.find_here(None, doubts.clone()).await;
        found.extend(there.into_iter().flatten().flatten());
        found
    }

    async fn find_here(&self, own: Option<Journal>, doubts: Doubts) -> Vec<u64> {
        let journals =
            Vec::from_iter(self.copies().into_iter().map(|replica| Journal::whole(replica.reader)).chain(own));
        let plant = self.node.settings.now().plant.now();
        self.env.unblock(move || resends::find_in(&journals, &doubts, &plant)).await.unwrap_or_default()
    }
}
