//! Events on their way from a listener or a source to the journal.

use std::sync::{Arc, Weak};

use millpond_core::{admission::Sender, dead_letter, time::Timestamp, trace::TraceContext};
use millpond_macros::boxed_async;
use millpond_payload::{Conventions, Inbound, names::Undecided};
use serde::Serialize;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

/// Input from one read of a connection, or from one request, on its way to the journal.
#[derive(Debug)]
pub struct Submission {
    /// Decoded events, one batch per shape. Event times are those of the device; rows without one are `UNTIMED`.
    pub batches: Vec<Inbound>,
    /// Input that could not be decoded. It is stored before anything is acknowledged.
    pub dead_letters: Vec<dead_letter::DeadLetter>,
    pub source: Source,
    pub received: Timestamp,
    /// Byte credit of the submission. It is released after the commit, when the windows have the events.
    pub credit: Option<OwnedSemaphorePermit>,
    /// Gets one message: after the commit that contains all of the above, or when the submission was refused.
    pub receipt: oneshot::Sender<Receipt>,
    /// The sender, if it resends all of the above until it is acknowledged. `None` when part of it would not be resent
    /// (QoS 0).
    pub keeper: Option<Keeper>,
    /// The node has polled all of the above, so it acknowledges it to no one. The receipt does not wait for copies.
    pub is_polled: bool,
    /// The spans that caused the input.
    pub traces: Vec<TraceContext>,
}

impl Submission {
    /// Whether the sender has disconnected without an acknowledgement and will resend everything, to this or to another
    /// node.
    pub fn comes_again(&self) -> bool {
        self.keeper.as_ref().is_some_and(Keeper::is_gone)
    }
}

/// A sender that keeps its events until they are acknowledged. It can receive the acknowledgement as long as its
/// [`ConnectionGuard`] exists.
#[derive(Clone, Debug)]
pub struct Keeper(Weak<()>);

impl Keeper {
    pub fn is_gone(&self) -> bool {
        self.0.strong_count() == 0
    }
}

/// The listener's end of a connection or request.
#[derive(Debug, Default)]
pub struct ConnectionGuard(Arc<()>);

impl ConnectionGuard {
    pub fn keeper(&self) -> Keeper {
        Keeper(Arc::downgrade(&self.0))
    }
}

/// The login that sent the input, and the listener that received it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    pub login: Arc<str>,
    /// `mqtt`, `http`, …
    pub listener: &'static str,
    /// The connection; `None` when any of the input may have been stored before.
    pub sender: Option<Sender>,
}

/// A sender with at most so many bytes per second is preferred to others.
pub const QUIET_BYTES: usize = 16 << 10;

/// Who wants credit.
#[derive(Clone, Copy, Debug)]
pub struct Claimant<'a> {
    pub tenant: Option<&'a str>,
    /// The MQTT client identifier, or the login.
    pub client: &'a str,
    /// The device of the first event, if it is known before decoding.
    pub device: Option<&'a str>,
}

/// The outcome of a submission. Only `Stored` may be acknowledged to a device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Receipt {
    /// On disk: accepted events as records, rejected ones as dead letters. Duplicates were on disk before.
    Stored { accepted: u64, duplicates: u64, rejected: u64 },
    /// Nothing was stored. The sender must keep the events and retry later.
    Refused(Refusal),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Refusal {
    /// The disk is full for this class.
    Full,
    /// The disk reports errors.
    DiskFailed,
    /// The node is stopping.
    Stopping,
    /// The shard failed while it held the submission.
    Failed,
    /// See [`IngestApi::has_lost_its_site`].
    NoSite,
}

/// The response of `POST /v1/telemetry`. An error for a request without accepted events has these fields too.
#[derive(Clone, Copy, Debug, serde::Serialize, serde::Deserialize)]
pub struct EventCounts {
    pub accepted: u64,
    pub duplicates: u64,
    pub rejected: u64,
}

/// Where listeners and sources bring events.
#[boxed_async]
pub trait IngestApi: Send + Sync {
    /// Waits until the node has capacity for `bytes` more in flight. Listeners take credit before they read on: this is
    /// the back-pressure.
    async fn credit(&self, bytes: usize) -> Option<OwnedSemaphorePermit>;

    /// The same for a known sender, which gets its fair share when the capacity is short.
    async fn credit_for(&self, claimant: Claimant<'_>, bytes: usize) -> Option<OwnedSemaphorePermit>;

    fn is_critical(&self, device: &str) -> bool;

    /// Whether the node is configured as a member of a site, but has no identity in it or was removed. It then accepts nothing.
    fn has_lost_its_site(&self) -> bool {
        false
    }

    /// How the node's devices write names, times and numbers, for the decoders.
    fn conventions(&self) -> Arc<Conventions>;

    /// Decides on the names that a decoder has reported as undecided. Returns when that is on disk.
    ///
    /// # Errors
    /// When it is not. The payloads that need the names must then be refused.
    async fn decide_names(&self, _undecided: &[Undecided]) -> Result<(), Refusal> {
        Ok(())
    }

    /// Submits input without blocking. The outcome, also a refusal, arrives through its `receipt`.
    fn submit(&self, submission: Submission);

    /// A connection of a device began, or its last one ended.
    fn presence(&self, device: &str, connected: bool);

    /// A client subscribed to, or unsubscribed from, the topics on which the node sends messages to this device.
    fn listens(&self, device: &str, on: bool);
}
