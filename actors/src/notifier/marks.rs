//! Marks of notifications that have left the outbox. With them no other node of the site sends one again, and a receiver
//! that was not told the beginning of an alert is not told its end.

use std::ops::ControlFlow;

use bytes::Bytes;
use millpond_core::{
    alert::{Alert, AlertState},
    time::{Span, Timestamp},
};
use millpond_mesh::joined::Join;
use millpond_store::{Put, ReadError, Reader, RowKind, Rows};
use serde::{Deserialize, Serialize};

use crate::pipeline::alert::ALERTS;

/// By the id of the notification, a slash and the queue.
pub const MARKS: Rows<Mark> = Rows::new(RowKind::Mark);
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

impl Join for Mark {
    fn join(&self, other: &Mark) -> Mark {
        self.max(other).clone()
    }
}

impl Mark {
    /// An unreadable row counts as missing.
    pub fn read(reader: &Reader, queue: &str, notification: &str) -> Option<Mark> {
        MARKS.get(reader, &key(queue, notification)).ok()?
    }

    pub fn put(&self, queue: &str, notification: &str) -> Put {
        MARKS.put(&key(queue, notification), self)
    }

    /// `key` is that of its row.
    pub fn is_outlived(&self, reader: &Reader, key: &[u8], now: Timestamp) -> bool {
        let fires = || {
            let key = String::from_utf8_lossy(key);
            alert(reader, key.split_once("-firing/")?.0).filter(|alert| alert.state == AlertState::Firing)
        };
        now.since(self.at) > KEEP && fires().is_none()
    }
}

pub fn key(queue: &str, notification: &str) -> Vec<u8> {
    format!("{notification}/{queue}").into_bytes()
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
    ALERTS.get(reader, id.as_bytes()).ok()?
}

/// Whether the beginning of an alert has left the outbox without being sent.
pub fn is_untold(reader: &Reader, queue: &str, alert: &str) -> bool {
    let earlier = || matches!(RowKind::Untold.get(reader, &earlier_key(queue, alert)), Ok(Some(_)));
    Mark::read(reader, queue, &beginning(alert)).map_or_else(earlier, |mark| !mark.is_told)
}

/// Removes the mark that an earlier version has made.
pub fn earlier_removal(queue: &str, alert: &str) -> Put {
    RowKind::Untold.delete(&earlier_key(queue, alert))
}

/// Earlier versions marked only beginnings that were not told.
fn earlier_key(queue: &str, alert: &str) -> Vec<u8> {
    format!("{queue}/{alert}").into_bytes()
}

/// The queues in which a notification has a mark.
pub fn queues(reader: &Reader, notification: &str) -> Result<Vec<String>, ReadError> {
    let mut queues = Vec::new();
    let prefix = key("", notification);
    RowKind::Mark.range(reader, &prefix, |key, _| {
        let Some(queue) = key.strip_prefix(&prefix[..]) else { return ControlFlow::Break(()) };
        queues.push(String::from_utf8_lossy(queue).into_owned());
        ControlFlow::Continue(())
    })?;
    Ok(queues)
}

/// Removes the marks that are no longer needed.
pub fn removals(reader: &Reader, now: Timestamp) -> Result<Vec<Put>, ReadError> {
    let mut old = Vec::new();
    MARKS.range(reader, b"", |key, mark| {
        if now.since(mark.at) > KEEP {
            old.push((key.to_vec(), mark));
        }
        ControlFlow::Continue(())
    })?;
    let outlived = old.into_iter().filter(|(key, mark)| mark.is_outlived(reader, key, now));
    Ok(outlived.map(|(key, _)| MARKS.delete(&key)).collect())
}
