//! What brokers ask each other. Times are those of the sender's store, whose clock comes with them.

use std::sync::Arc;

use bytes::Bytes;
use millpond_core::ids::Origin;
use serde::{Deserialize, Serialize};

use super::{MessageId, Stamp, Tenure};
use crate::broker::{
    Rival,
    sessions::ClientKey,
    store::{SavedMessage, Subscription},
};

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Request {
    /// The answer is a hash of the retained messages.
    Digest,
    /// The answer is [`Retains`] that are on their way to the sender.
    News(News),
    /// The answer is a [`Taken`] for each run.
    Carry(Load),
    Copy(Change),
    /// The answer is [`Released`], or nothing when the session is not there.
    Claim(Claim),
    /// The answer is [`Rows`] of a session, from a key on.
    Rows {
        number: u64,
        from: Bytes,
    },
    /// This node does not answer. Whoever has the copy of its sessions takes them over, and answers `true`.
    Recover(Origin),
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct News {
    /// All sessions follow, in this request and further ones.
    pub begins: bool,
    /// Nothing is missing any more.
    pub completes: bool,
    /// The sender has forgotten sessions of the receiver.
    pub wants_all: bool,
    pub sessions: Vec<Entry>,
    pub ended: Vec<ClientKey>,
    pub retains: Retains,
}

/// A session as other nodes know it.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Entry {
    pub key: ClientKey,
    pub tenure: Tenure,
    pub connected: Option<Rival>,
    pub expiry_s: u32,
    pub filters: Vec<(Box<str>, Subscription)>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Retains {
    pub clock_ms: i64,
    pub messages: Vec<SavedMessage>,
    #[serde(skip)]
    pub bytes: usize,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Load {
    pub clock_ms: i64,
    /// Each once, however many sessions get it.
    pub messages: Vec<SavedMessage>,
    pub runs: Vec<Run>,
}

/// The messages for one session.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Run {
    pub key: ClientKey,
    /// The last connection of the client that the sender knows of.
    pub connected: Stamp,
    pub items: Vec<Item>,
}

/// The index of the message, and how the session gets it: QoS, retain flag, subscription identifiers, group and name.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Item(pub usize, pub u8, pub bool, pub Vec<u32>, pub Option<Arc<str>>, pub Option<MessageId>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Taken {
    Yes,
    /// The session is moving.
    Later,
    /// The session has ended.
    Never,
}

/// Keys with their values; a key without one is deleted.
pub(super) type Changes = Vec<(Bytes, Option<Bytes>)>;

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Change {
    /// A new copy begins. The earlier one counts until it is complete.
    Begin {
        generation: u64,
    },
    Rows {
        generation: u64,
        clock_ms: i64,
        rows: Changes,
        completes: bool,
    },
    /// Other nodes keep the copy.
    Drop,
}

/// A client has connected to the sender.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Claim {
    pub key: ClientKey,
    pub clean: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Released {
    /// The connection that was closed.
    pub rival: Option<Rival>,
    /// The number of the session's rows, if it continues.
    pub number: Option<u64>,
    /// Messages before this position may have been sent.
    pub sent: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Rows {
    pub clock_ms: i64,
    /// None at the end.
    pub rows: Vec<(Bytes, Bytes)>,
}
