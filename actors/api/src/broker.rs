//! The broker of a node as the other parts see it: those that publish, and the mesh, which connects it with the brokers
//! of the site's other nodes.

use std::{collections::BTreeSet, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use millpond_core::{ids::Origin, time::Span};

/// Which subscribers get a message of the node itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Those at all nodes.
    Site,
    /// Those at this node.
    Node,
    /// Those at this node, because each node publishes the same. A shared subscription gets it from one of them.
    EachNode,
}

/// Where the node's parts send messages for MQTT clients.
pub trait Publisher: Send + Sync {
    /// Retained messages are only in the memory of this node. Wildcards in `topic`, which may come from the name of a
    /// device, become `_`.
    fn publish(&self, reach: Reach, topic: &str, payload: Bytes, qos: u8, retain: bool);

    /// Whether a subscription matches `topic`. Very cheap when there are no subscriptions.
    fn wanted(&self, topic: &str) -> bool;

    /// Whether a subscription covers topics below `topic`.
    fn wanted_below(&self, topic: &str) -> bool;
}

/// The way to the broker of a peer.
#[async_trait]
pub trait BrokerLink: Send + Sync {
    /// Calls [`SiteBroker::answer`] there. `None` when no answer came in time.
    async fn ask(&self, request: Bytes, patience: Span) -> Option<Bytes>;

    fn is_closed(&self) -> bool;
}

/// The other nodes, as the mesh sees them now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokerPeers {
    /// Those that have a link and are not down.
    pub reachable: BTreeSet<Origin>,
    /// All others are down. `None` while this node cannot tell.
    pub live: Option<BTreeSet<Origin>>,
    /// How many of them keep a copy of this node's sessions.
    pub replicas: usize,
    /// How many must have a message before it is acknowledged.
    pub copies: usize,
    /// A message waits for them only a few seconds.
    pub continues_alone: bool,
}

/// The broker as one of those of a site.
#[async_trait]
pub trait SiteBroker: Send + Sync {
    /// Whether it works with the brokers of other nodes at all.
    fn is_shared(&self) -> bool;

    /// A peer whose broker is shared has a new link.
    fn linked(self: Arc<Self>, peer: Origin, link: Arc<dyn BrokerLink>);

    /// Call it several times a second.
    fn review(self: Arc<Self>, peers: BrokerPeers);

    /// `None` when the request is malformed, or cannot be done now.
    async fn answer(self: Arc<Self>, peer: Origin, request: Bytes) -> Option<Bytes>;
}
