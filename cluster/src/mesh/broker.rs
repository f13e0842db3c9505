//! Connects the broker of this node with those of its peers. What they say to each other is their own matter.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use millpond_api::{
    broker::{BrokerLink, BrokerPeers},
    calls::{Call, Codec, Handlers},
};
use millpond_core::{ids::Origin, site::SiteView, time::Span};
use millpond_env::Env;
use millpond_query::ApiError;

use super::{Mesh, MeshApi, calls};
use crate::transport::Link;

pub(super) const BROKER: Call<Bytes, Bytes> = Call::new("broker", Codec::RAW, Codec::MESSAGE_PACK);

pub(super) fn handlers() -> Handlers<MeshApi> {
    Handlers::<MeshApi>::default()
        .on(BROKER, async |api, from, request| api.broker.answer(from, request).await.ok_or(ApiError::Unavailable))
}

struct ToPeer(Env, Link);

#[async_trait]
impl BrokerLink for ToPeer {
    async fn ask(&self, request: Bytes, patience: Span) -> Option<Bytes> {
        calls::ask(&self.0, &self.1, BROKER.within(patience), &request).await.ok()
    }

    fn is_closed(&self) -> bool {
        self.1.is_closed()
    }
}

impl Mesh {
    fn shares_broker(&self, peer: Origin) -> bool {
        self.core.links().hello_of(peer).is_some_and(|hello| hello.shares_broker)
    }

    /// A peer has introduced itself.
    pub(super) fn link_broker(&self, peer: Origin) {
        if let Some(link) = self.connections.link(peer).filter(|_| self.shares_broker(peer)) {
            self.context.broker.clone().linked(peer, Arc::new(ToPeer(self.context.env.clone(), link.clone())));
        }
    }

    pub(super) fn review_broker(&self, view: &SiteView) {
        let (sharing, separate): (Vec<Origin>, Vec<Origin>) =
            self.reachable().iter().map(Link::peer).partition(|peer| self.shares_broker(*peer));
        let copies = if view.has_peers { self.core.copies_of_commands() } else { 0 };
        self.context.broker.clone().review(BrokerPeers {
            live: view.trusts_absence().then(|| view.live.clone().unwrap_or_default()),
            replicas: self.context.config.replicas as usize,
            // Separate brokers, such as those of earlier versions, keep no copies.
            copies: if separate.is_empty() { copies } else { copies.min(sharing.len()) },
            continues_alone: self.core.replication().possible_peers().is_some(),
            reachable: sharing.into_iter().collect(),
        });
    }
}
