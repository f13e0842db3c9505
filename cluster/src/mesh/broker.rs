//! Connects the broker of this node with those of its peers. What they say to each other is their own matter.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use millpond_api::{
    broker::{BrokerLink, BrokerPeers},
    calls::{Call, Codec, Handlers},
};
use millpond_core::{ids::Origin, packing::Reach, site::SiteView, time::Span};
use millpond_macros::boxed_async;
use millpond_query::ApiError;

use super::{Mesh, MeshApi, calls::Series};
use crate::transport::Link;

pub(super) const BROKER: Call<Bytes, ()> = Call::new("broker_facts", Codec::RAW, Codec::MESSAGE_PACK);

pub(super) fn handlers() -> Handlers<MeshApi> {
    Handlers::<MeshApi>::default().on(BROKER, async |api, from, frame| {
        api.broker.receive(from, &frame).then_some(()).ok_or(ApiError::Unavailable)
    })
}

/// With more peers, the memory for a long reach to each would be too much for a small box.
const LONG_REACH_PEERS_MAX: usize = 4;

struct ToPeer(Series);

#[boxed_async]
impl BrokerLink for ToPeer {
    async fn send(&self, frame: Bytes, patience: Span) -> bool {
        self.0.ask(BROKER.within(patience), &frame).await.is_ok()
    }
}

impl Mesh {
    /// A peer has introduced itself.
    pub(super) fn link_broker(&mut self, peer: Origin) {
        let Some(hello) = self.core.links().hello_of(peer) else { return };
        if hello.shares_facts {
            self.separate_brokers.remove(&peer);
        } else {
            self.separate_brokers.insert(peer);
        }
        if let Some(link) = self.connections.link(peer).filter(|_| hello.shares_facts) {
            let reach =
                if self.core.members_of_site().count() <= LONG_REACH_PEERS_MAX { Reach::Long } else { Reach::Short };
            let series = Series::new(self.context.env.clone(), link.clone(), reach);
            self.context.broker.linked(peer, Arc::new(ToPeer(series)));
        }
    }

    pub(super) fn review_broker(&self, view: &SiteView) {
        let shares_facts = |peer: &Origin| self.core.links().hello_of(*peer).map(|hello| hello.shares_facts);
        let listed = self.core.members_of_site().filter(|_| view.has_peers);
        let mut members = BTreeSet::from_iter(listed.filter(|peer| !self.separate_brokers.contains(peer)));
        let reachable = BTreeSet::from_iter(self.reachable().iter().map(Link::peer));
        let now = self.context.env.now();
        // After a start or a stall, a peer is not down only because it has no link yet. Neither is one behind a poor
        // link, whose clients would else continue here without what it has got from them. A new link shows that a peer
        // is back, before gossip does.
        let is_up = |peer: &Origin| match shares_facts(peer) {
            Some(shares_facts) if self.connections.link(*peer).is_some() => shares_facts,
            _ => !view.is_current() || self.core.is_expected_back(now, *peer),
        };
        let up = BTreeSet::from_iter(members.iter().copied().filter(is_up));
        let down = members.iter().copied().filter(|peer| !up.contains(peer) && !reachable.contains(peer));
        let absent = self.core.removed().map(|member| member.origin).chain(down).collect();
        // A lone broker would drop the messages for sessions that only its peers know.
        members.extend(self.core.unmet_peer());
        let copies = if view.has_peers { self.core.replication().awaited_peers() } else { 0 };
        // Separate brokers keep no copies.
        let has_separate =
            !self.separate_brokers.is_empty() || reachable.iter().any(|peer| shares_facts(peer) == Some(false));
        self.context.broker.review(BrokerPeers {
            copies: if has_separate { copies.min(up.len()) } else { copies },
            always_waits: copies > 0 && !has_separate && self.core.replication().possible_peers().is_none(),
            absent,
            members,
            up,
        });
    }
}
