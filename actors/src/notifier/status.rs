//! What a receiver said last. It is a row of the store, so that it survives a restart.

use millpond_core::time::Timestamp;
use millpond_mesh::joined::Join;
use millpond_store::{Put, Reader, RowKind, Rows};
use serde::{Deserialize, Serialize};

/// By the queue of the receiver.
pub const RECEIVERS: Rows<Status> = Rows::new(RowKind::Receiver);

/// Times are by the node's clock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    pub delivered: Option<Timestamp>,
    pub failed: Option<Timestamp>,
    pub error: Option<String>,
}

/// The last success and the last failure of both.
impl Join for Status {
    fn join(&self, other: &Status) -> Status {
        let (failed, error) = (self.failed, &self.error).max((other.failed, &other.error));
        Status { delivered: self.delivered.max(other.delivered), failed, error: error.clone() }
    }
}

impl Status {
    /// An unreadable row counts as missing.
    pub fn read(reader: &Reader, queue: &str) -> Status {
        RECEIVERS.get(reader, queue.as_bytes()).ok().flatten().unwrap_or_default()
    }

    pub fn put(&self, queue: &str) -> Put {
        RECEIVERS.put(queue.as_bytes(), self)
    }
}
