//! What a receiver said last. It is a row of the store, so that it survives a restart.

use bytes::Bytes;
use millpond_core::{record, time::Timestamp};
use millpond_store::{Put, Reader, Table};
use serde::{Deserialize, Serialize};

/// Prefix of the rows in [`Table::Meta`]. The queue of the receiver follows.
pub const PREFIX: &str = "receiver/";

/// Times are by the node's clock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    pub delivered: Option<Timestamp>,
    pub failed: Option<Timestamp>,
    pub error: Option<String>,
}

impl Status {
    /// An unreadable row counts as missing.
    pub fn read(reader: &Reader, queue: &str) -> Status {
        let row = reader.get(Table::Meta, &key(queue)).ok().flatten();
        row.and_then(|row| record::decode(&row).ok()).unwrap_or_default()
    }

    /// The last success and the last failure of both.
    pub fn joined(self, other: Status) -> Status {
        let (failed, error) = (self.failed, self.error).max((other.failed, other.error));
        Status { delivered: self.delivered.max(other.delivered), failed, error }
    }

    pub fn put(&self, queue: &str) -> Put {
        Put { table: Table::Meta, key: key(queue), value: Some(Bytes::from(record::encode(self))) }
    }
}

fn key(queue: &str) -> Vec<u8> {
    format!("{PREFIX}{queue}").into_bytes()
}
