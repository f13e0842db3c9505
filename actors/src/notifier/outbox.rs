//! The rows of the outbox: one for each notification and receiver.

use std::{collections::BTreeMap, ops::ControlFlow};

use millpond_core::{
    alert::{Alert, Notification, NotificationKind},
    site::SiteView,
    time::Timestamp,
};
use millpond_store::{Put, Reader, RowKind, Rows, Table};

use super::{RECEIVER_DOWN, marks, receiver::Receiver};
use crate::Settings;

pub const OUTBOX: Rows<Notification> = Rows::new(RowKind::Notification);

/// Keys sort by receiver, then by age.
pub fn key(queue: &str, Timestamp(at): Timestamp, notification: &str) -> Vec<u8> {
    [queue.as_bytes(), b"/", &at.to_be_bytes(), notification.as_bytes()].concat()
}

/// The key of the notification about the beginning of an alert, if there was one.
pub fn key_of_beginning(queue: &str, alert: &Alert) -> Option<Vec<u8>> {
    Some(key(queue, alert.notified?, &marks::beginning(&alert.id)))
}

/// The rows of a new notification. `stamp` is the age time.
pub fn puts(reader: &Reader, settings: &Settings, site: &SiteView, stamp: Timestamp, new: Notification) -> Vec<Put> {
    let mut senders = BTreeMap::new();
    // The file of the node that raised an alert may have other receivers. Those that got the beginning get the end.
    let ended =
        new.alerts.first().filter(|alert| new.kind == NotificationKind::Resolved && !site.is_own(alert.origin()));
    if let Some(alert) = ended {
        senders.extend(told_queues(reader, alert).into_iter().map(|queue| (queue, alert.origin())));
    }
    let is_about = |receiver: &Receiver| {
        *new.rule == *RECEIVER_DOWN && new.alerts.iter().all(|alert| *alert.key == receiver.queue)
    };
    let own = settings.webhooks.iter().filter(|receiver| receiver.wants(&new, settings) && !is_about(receiver));
    let own: Vec<_> = own.filter(|receiver| senders.is_empty() || senders.contains_key(&receiver.queue)).collect();
    senders.extend(own.into_iter().map(|receiver| (receiver.queue.clone(), site.has_peers.then_some(site.me))));
    let put = |(queue, sender): (String, _)| {
        OUTBOX.put(&key(&queue, new.at, &new.id), &Notification { stamp: Some(stamp), sender, ..new.clone() })
    };
    senders.into_iter().map(put).collect()
}

/// The queues that have or had the beginning of an alert, as far as they can be read.
fn told_queues(reader: &Reader, alert: &Alert) -> Vec<String> {
    let mut queues = marks::queues(reader, &marks::beginning(&alert.id)).unwrap_or_default();
    let Some(end) = key_of_beginning("", alert) else { return queues };
    let _ = reader.range(Table::Outbox, b"", |key, _| {
        queues.extend(key.strip_suffix(&end[..]).map(|queue| String::from_utf8_lossy(queue).into_owned()));
        ControlFlow::Continue(())
    });
    queues
}
