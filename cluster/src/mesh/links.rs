//! Connections to peers, and the addresses at which they are.

use std::{collections::BTreeMap, net::SocketAddr};

use bytes::Bytes;
use millpond_actors::supervision::Address;
use millpond_actors::supervision::Branch;
use millpond_core::{ids::Origin, record::Class, time::Span};
use millpond_env::{Marks, catalog::Register};
use millpond_mesh::{
    mesh::Input,
    paths::Paths,
    wire::{self, Message, Reply},
};
use tokio_util::sync::CancellationToken;

use super::{
    MeshMsg,
    actor::{Context, Mesh},
    metrics,
    peer::{PeerActor, PeerMsg},
};
use crate::{
    settings::SiteSettings,
    transport::{Link, LinkId, Network},
};

/// Timeout of a request that only tests how a peer responds to unknown requests.
const TIMEOUT: Span = Span::from_secs(5);

/// The open links and the actors of the peers. An actor starts with its peer's first link, and ends with the mesh.
#[derive(Default)]
pub(super) struct Connections {
    links: BTreeMap<Origin, Link>,
    actors: BTreeMap<Origin, Address<PeerMsg>>,
    ended: CancellationToken,
}

impl Drop for Connections {
    fn drop(&mut self) {
        self.ended.cancel();
    }
}

impl Connections {
    pub fn link(&self, peer: Origin) -> Option<&Link> {
        self.links.get(&peer)
    }

    /// The links to those of the peers that are connected.
    pub fn links_to(&self, peers: &[Origin]) -> Vec<Link> {
        peers.iter().filter_map(|peer| self.link(*peer).cloned()).collect()
    }

    pub fn all(&self) -> impl Iterator<Item = &Link> {
        self.links.values()
    }

    pub fn addresses(&self) -> Vec<(Origin, SocketAddr)> {
        self.all().map(|link| (link.peer(), link.remote())).collect()
    }

    pub fn send(&self, to: Origin, class: Class, message: &Message) {
        if let Some(link) = self.link(to) {
            link.send(class, wire::encode(message));
        }
    }

    pub fn datagram(&self, to: Origin, bytes: Bytes) {
        if let Some(link) = self.link(to) {
            link.datagram(bytes);
        }
    }

    pub fn cast(&self, to: Origin, message: PeerMsg) {
        if let Some(actor) = self.actors.get(&to) {
            let _ = actor.cast(message);
        }
    }

    fn open(&mut self, context: &Context, link: Link) {
        let peer = link.peer();
        let actor = self.actors.entry(peer).or_insert_with(|| {
            context.node.supervisor.spawn(Branch::Peer, &peer.short(), &self.ended, PeerActor::new(context, peer))
        });
        let _ = actor.cast(PeerMsg::Link(Some(link.clone())));
        self.links.insert(peer, link);
    }

    pub fn close(&self, peer: Origin, why: &str) {
        if let Some(link) = self.link(peer) {
            link.close(why);
        }
    }

    pub fn close_all(&self, why: &str) {
        self.all().for_each(|link| link.close(why));
    }
}

impl Mesh {
    pub(super) fn connected(&mut self, link: Link) {
        let (peer, addr) = (link.peer(), link.remote());
        if self.core.links().is_replaced(peer, link.id()) {
            return;
        }
        tracing::info!(peer = %peer.short(), remote = %addr, "linked");
        self.learn_of_peer(&link);
        let id = link.id();
        self.connections.open(&self.context, link);
        self.input(Input::Opened { peer, link: id, addr });
        self.context.metrics.links.set(self.connections.links.len() as i64);
    }

    pub(super) fn closed(&mut self, peer: Origin, link: LinkId, why: &str) {
        if self.connections.link(peer).is_none_or(|known| known.id() != link) {
            return;
        }
        tracing::info!(peer = %peer.short(), why, "link closed");
        self.connections.links.remove(&peer);
        self.connections.cast(peer, PeerMsg::Link(None));
        self.input(Input::Closed { peer, link });
        self.context.metrics.links.set(self.connections.links.len() as i64);
    }

    pub(super) fn ping(&self) {
        let ping = Message::Ping { sent_ns: self.context.env.now().0 };
        self.connections.links.keys().for_each(|peer| self.connections.send(*peer, Class::Alert, &ping));
        self.send_unknown();
    }

    /// Sends each peer what only a later version would send: a message, a document message and a request. See
    /// [`crate::transport::Dialect`].
    fn send_unknown(&self) {
        let Some(unknown) = self.context.options.dialect.unknown() else { return };
        for link in self.connections.all() {
            link.send(Class::State, unknown.clone());
            link.send(Class::State, wire::encode(&Message::Document(unknown.clone())));
            let (env, link, unknown) = (self.context.env.clone(), link.clone(), unknown.clone());
            self.context.env.spawn(async move {
                let answer = async { link.request(Class::State, unknown).await.ok()?.next().await.ok()? };
                let answer = env.timeout(TIMEOUT, answer).await.ok().flatten();
                let known = answer
                    .is_some_and(|frame| wire::decode::<Reply>(&frame).is_ok_and(|reply| reply == Reply::Unknown));
                tracing::debug!(peer = %link.peer().short(), known, "a peer responded to a request of a later version");
            });
        }
    }

    pub(super) fn resolve_seeds(&self) {
        let (env, actor) = (self.context.env.clone(), self.context.actor.clone());
        let seeds = [self.context.config.seeds.clone(), self.names_of_peers()].concat();
        self.context.env.spawn(async move {
            let (mut addrs, mut failed) = (Vec::new(), false);
            for seed in seeds.into_iter().filter(|seed| seed != SiteSettings::MDNS) {
                match crate::transport::resolve(&env, &seed).await {
                    Ok(found) => addrs.extend(found),
                    Err(error) => {
                        failed = true;
                        tracing::warn!(seed, %error, "a seed could not be resolved");
                    }
                }
            }
            let _ = actor.cast(MeshMsg::Input(Input::Resolved { addrs, failed }));
        });
    }
}

/// The redundant networks and the marks of a configuration that was checked.
pub(super) fn network(config: &SiteSettings, registry: &dyn Register) -> prometheus::Result<Network> {
    Ok(Network {
        paths: Paths::parse(&config.paths).unwrap_or_default(),
        received: Some(metrics::path_datagrams(registry)?),
        alert_marks: Marks { dscp: config.alert_dscp, priority: config.alert_priority },
        silences: Default::default(),
    })
}

/// The IP address at which other nodes reach this one.
pub(super) fn advertised(config: &SiteSettings, local: SocketAddr) -> SocketAddr {
    config.advertise.as_deref().and_then(|addr| addr.parse().ok()).unwrap_or(local)
}
