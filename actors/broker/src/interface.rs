//! What a [`Broker`](crate::Broker) is told, and what it asks for.

use std::{collections::BTreeSet, sync::Arc};

use millpond_core::{
    ids::Origin,
    time::{Mono, Span, Timestamp},
};

use crate::{
    fact::{Client, Message, Options},
    peers::Sync,
    replica::Write,
};

#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// [`Site::copies`] never shrinks because a peer is down.
    pub always_waits: bool,
    /// A session with so many waiting messages gets no further ones.
    pub session_messages_max: usize,
    /// So long after its expiry, a session is deleted even if a member has not been heard.
    pub session_expiry_max: Span,
    /// The size of the messages that are kept only because a member may have a subscription for them.
    pub spare_bytes_max: usize,
    /// The number of retractions and receipts that are kept for members. One that has missed more gets the whole state.
    pub spare_facts_max: usize,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Time {
    pub now: Mono,
    pub wall: Timestamp,
}

/// The other nodes, as the mesh sees them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Site {
    pub members: BTreeSet<Origin>,
    pub up: BTreeSet<Origin>,
    /// How many of them must have a fact before it is safe.
    pub copies: usize,
}

/// Never used twice within one start of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionId(pub u64);

#[derive(Clone, Debug)]
pub enum Input {
    Connect(ConnectionId, Connect),
    /// The caller has checked its topics and permissions, and limits how many are unanswered.
    Packet(ConnectionId, FromClient),
    /// Without DISCONNECT.
    Closed(ConnectionId),
    /// These may be lost, repeated or reordered.
    Peer(PeerMessage),
    Site(Site),
    /// The last [`Effect::Write`] is on disk.
    Written,
    /// It has failed. The caller tries it again until it succeeds.
    WriteFailed,
    /// Expected every 100 ms.
    Tick,
}

#[derive(Clone, Debug)]
pub struct Connect {
    pub client: Client,
    pub clean: bool,
    /// How long the session outlives the connection.
    pub expiry: Span,
    pub keep_alive: Span,
    pub receive_max: u16,
    pub will: Option<Message>,
}

#[derive(Clone, Debug)]
pub enum FromClient {
    Publish(Publish),
    PubAck(u16),
    PubRec(u16),
    PubRel(u16),
    PubComp(u16),
    Subscribe { id: u16, filter: Arc<str>, options: Options },
    Unsubscribe { id: u16, filter: Arc<str> },
    Disconnect,
}

#[derive(Clone, Debug)]
pub struct Publish {
    pub id: u16,
    pub is_resent: bool,
    pub message: Message,
    /// A hash of topic and payload.
    pub fingerprint: u64,
    /// The journal stores it as an event.
    pub is_telemetry: bool,
}

#[derive(Clone, Debug)]
pub enum Effect {
    /// In one transaction. There is only one at a time.
    Write(Write),
    Send(ConnectionId, ToClient),
    Close(ConnectionId, Closing),
    Tell(Origin, PeerMessage),
    /// The client misses a message because its session is full.
    Dropped(Client, Message),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToClient {
    ConnAck {
        is_present: bool,
    },
    /// `retain` is set for a retained message that the client may have had before.
    Publish {
        id: u16,
        is_resent: bool,
        message: Message,
    },
    PubAck(u16),
    PubRec(u16),
    PubRel(u16),
    PubComp(u16),
    SubAck(u16),
    UnsubAck(u16),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Closing {
    /// The client has a later connection.
    TakenOver,
    /// A peer took this node for down, and has ended the connection.
    EndedByPeer,
    /// The session was ended elsewhere. The next CONNACK says so.
    SessionEnded,
    /// A node that may have the session is up, but does not answer.
    Unavailable,
    CannotStore,
}

#[derive(Clone, Debug)]
pub enum PeerMessage {
    Sync(Sync),
    /// A message that is no fact, for clients that are connected to the peer.
    Forward(Message, Vec<Client>),
}
