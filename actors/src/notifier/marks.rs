//! Marks of notifications that have left the outbox. With them no other node of the site sends one again, and a receiver
//! that was not told the beginning of an alert is not told its end.

use std::ops::ControlFlow;

use bytes::Bytes;
use millpond_core::{
    alert::{Alert, AlertState},
    record,
    time::{Span, Timestamp},
};
use millpond_store::{Put, ReadError, Reader, Table};
use serde::{Deserialize, Serialize};

/// Prefix of the rows in [`Table::Meta`]. The id of the notification, a slash and the queue follow.
pub const PREFIX: &str = "told/";
/// Earlier versions marked only beginnings that were not told. The queue, a slash and the id of the alert follow.
const UNTOLD_PREFIX: &str = "untold/";
/// A mark stays this long, and while its alert fires.
const KEEP: Span = Span::from_secs(3 * 86_400);

/// Of two marks the greater one counts.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Mark {
    /// The node sent it, or abandoned it after attempts. Otherwise the receiver did not need it.
    pub is_told: bool,
    pub at: Timestamp,
    /// The key that the notification had in the outbox.
    pub outbox_key: Bytes,
}

impl Mark {
    /// An unreadable row counts as missing.
    pub fn read(reader: &Reader, queue: &str, notification: &str) -> Option<Mark> {
        record::decode(&reader.get(Table::Meta, &key(queue, notification)).ok()??).ok()
    }

    pub fn put(&self, queue: &str, notification: &str) -> Put {
        Put { table: Table::Meta, key: key(queue, notification), value: Some(record::encode(self).into()) }
    }

    /// `key` is that of its row.
    pub fn is_outlived(&self, reader: &Reader, key: &[u8], now: Timestamp) -> bool {
        let fires = || {
            let key = String::from_utf8_lossy(key.get(PREFIX.len()..)?);
            alert(reader, key.split_once("-firing/")?.0).filter(|alert| alert.state == AlertState::Firing)
        };
        now.since(self.at) > KEEP && fires().is_none()
    }
}

pub fn key(queue: &str, notification: &str) -> Vec<u8> {
    format!("{PREFIX}{notification}/{queue}").into_bytes()
}

/// The id of the notification about the beginning of an alert.
pub fn beginning(alert: &str) -> String {
    format!("{alert}-firing")
}

/// The id of the notification about its end.
pub fn end(alert: &str) -> String {
    format!("{alert}-resolved")
}

pub fn alert(reader: &Reader, id: &str) -> Option<Alert> {
    record::decode(&reader.get(Table::Alerts, id.as_bytes()).ok()??).ok()
}

/// Whether the beginning of an alert has left the outbox without being sent.
pub fn is_untold(reader: &Reader, queue: &str, alert: &str) -> bool {
    let earlier = || matches!(reader.get(Table::Meta, &earlier_removal(queue, alert).key), Ok(Some(_)));
    Mark::read(reader, queue, &beginning(alert)).map_or_else(earlier, |mark| !mark.is_told)
}

/// Removes the mark that an earlier version has made.
pub fn earlier_removal(queue: &str, alert: &str) -> Put {
    Put { table: Table::Meta, key: format!("{UNTOLD_PREFIX}{queue}/{alert}").into_bytes(), value: None }
}

/// The queues in which a notification has a mark.
pub fn queues(reader: &Reader, notification: &str) -> Result<Vec<String>, ReadError> {
    let mut queues = Vec::new();
    let prefix = key("", notification);
    each(reader, &prefix, |key, _| queues.push(String::from_utf8_lossy(&key[prefix.len()..]).into_owned()))?;
    Ok(queues)
}

/// Removes the marks that are no longer needed.
pub fn removals(reader: &Reader, now: Timestamp) -> Result<Vec<Put>, ReadError> {
    let mut old = Vec::new();
    each(reader, PREFIX.as_bytes(), |key, mark| old.extend((now.since(mark.at) > KEEP).then(|| (key.to_vec(), mark))))?;
    let outlived = old.into_iter().filter(|(key, mark)| mark.is_outlived(reader, key, now));
    Ok(outlived.map(|(key, _)| Put { table: Table::Meta, key, value: None }).collect())
}

fn each(reader: &Reader, prefix: &[u8], mut take: impl FnMut(&[u8], Mark)) -> Result<(), ReadError> {
    reader.range(Table::Meta, prefix, |key, value| {
        if !key.starts_with(prefix) {
            return ControlFlow::Break(());
        }
        take(key, record::decode(&value).unwrap_or_default());
        ControlFlow::Continue(())
    })
}
