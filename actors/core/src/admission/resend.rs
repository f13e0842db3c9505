//! Whether a sender may have resent an event that is already stored. For devices without sequence numbers this is the
//! only way to detect duplicates correctly: three pieces that pass within one second of a coarse clock look like one
//! event that was sent three times.

use std::sync::{
    Arc, Mutex, MutexGuard, PoisonError,
    atomic::{AtomicBool, Ordering},
};

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};

use super::rhythm::Rhythm;
use crate::time::Mono;

/// When the node treats an event that looks like an earlier one of its device as a duplicate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Dedup {
    /// If the sender may have missed the acknowledgement of the earlier one.
    #[default]
    Resent,
    /// Always. For devices that send each event over two gateways.
    Always,
    Never,
}

/// One of the names. Also `true` and `false` for `resent` and `never`, as in earlier versions.
#[derive(Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected `resent`, `always` or `never`")]
#[schemars(inline)]
pub(super) enum Given {
    Named(Dedup),
    Switch(bool),
}

impl Dedup {
    pub(super) fn read<'de, D: Deserializer<'de>>(input: D) -> Result<Dedup, D::Error> {
        Ok(match Given::deserialize(input)? {
            Given::Switch(true) => Dedup::Resent,
            Given::Switch(false) => Dedup::Never,
            Given::Named(dedup) => dedup,
        })
    }
}

/// The connection from which a batch came. Its events may be resent over another connection, unless
/// [`settle`](Self::settle) was called at its end.
#[derive(Clone, Debug, Default)]
pub struct Sender(Arc<SenderState>);

#[derive(Debug, Default)]
struct SenderState {
    is_settled: AtomicBool,
    rhythm: Mutex<Rhythm>,
}

impl Sender {
    /// Reports that the client has received every acknowledgement that it waited for.
    pub fn settle(&self) {
        self.0.is_settled.store(true, Ordering::Release);
    }

    pub(super) fn is_settled(&self) -> bool {
        self.0.is_settled.load(Ordering::Acquire)
    }

    /// Reports a submission. Returns whether the sender would be held up if its commit waited for other events.
    pub fn sends(&self, now: Mono) -> bool {
        self.rhythm().sends(now)
    }

    /// Reports the outcome of a submission.
    pub fn answered(&self, now: Mono) {
        self.rhythm().answered(now);
    }

    /// Whether it is known to wait for its acknowledgements.
    pub fn is_held_up(&self, now: Mono) -> bool {
        self.rhythm().is_leased(now)
    }

    fn rhythm(&self) -> MutexGuard<'_, Rhythm> {
        self.0.rhythm.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl PartialEq for Sender {
    fn eq(&self, other: &Sender) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Sender {}
