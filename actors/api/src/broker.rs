//! The broker of a node as the other parts see it: those that publish, and the mesh, which connects it with the brokers
//! of the site's other nodes.

use std::{collections::BTreeSet, net::SocketAddr, sync::Arc};

use bytes::Bytes;
use millpond_core::{ids::Origin, time::Span};
use millpond_macros::boxed_async;
use millpond_query::warnings::Warnings;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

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

/// An MQTT client that is connected, or whose session waits for it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Client {
    /// The client identifier.
    pub client: String,
    /// The node that has its session.
    pub node: String,
    /// Empty for clients without a login.
    pub user: String,
    pub connected: bool,
    /// Address and port of the connection.
    #[schemars(with = "Option<String>")]
    pub address: Option<SocketAddr>,
    /// The client must send something in this time. 0 means that it has no limit.
    pub keep_alive_s: u16,
    /// Topic filters.
    pub subscriptions: Vec<Box<str>>,
    /// Messages that the client has not acknowledged, and their size.
    pub waiting_messages: u64,
    pub waiting_bytes: u64,
    /// Messages that exceeded a limit: its open losses at all nodes, and at least those at its node since the start.
    pub dropped_messages: u64,
    /// When the session of a disconnected client expires.
    pub expires_in_s: Option<i64>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Disconnected {
    pub connections: usize,
    pub sessions: usize,
    #[serde(default, skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

/// The way to the broker of a peer.
#[boxed_async]
pub trait BrokerLink: Send + Sync {
    /// Calls [`SiteBroker::receive`] there. Returns `false` when that has refused the frame, or no answer came in time.
    async fn send(&self, frame: Bytes, patience: Span) -> bool;
}

/// The other nodes, as the mesh sees them now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokerPeers {
    /// All but those whose broker is separate on purpose.
    pub members: BTreeSet<Origin>,
    /// Those of them that can be reached, or may be in a moment.
    pub up: BTreeSet<Origin>,
    /// How many must have a message before it is acknowledged.
    pub copies: usize,
    /// Otherwise a message waits for them only a few seconds.
    pub always_waits: bool,
    /// Former members, and those that are down. This node takes over its copy of their sessions from version 0.3.
    pub absent: BTreeSet<Origin>,
}

/// The broker as one of those of a site.
pub trait SiteBroker: Send + Sync {
    /// Whether it works with the brokers of other nodes at all.
    fn is_shared(&self) -> bool;

    /// A peer whose broker is shared has a new link.
    fn linked(&self, peer: Origin, link: Arc<dyn BrokerLink>);

    /// Call it several times a second.
    fn review(&self, peers: BrokerPeers);

    /// Returns `false` when the frame is malformed, or cannot be taken now.
    fn receive(&self, peer: Origin, frame: &Bytes) -> bool;
}
