//! A node that was cut off may send the beginning of an alert after its peers have sent the end. When it learns that, it
//! sends the end again. Otherwise the receiver's incident would stay open.

use std::collections::BTreeMap;

use millpond_core::{
    alert::{AlertState, Notification, NotificationKind},
    time::{Mono, Span, Timestamp},
};
use millpond_store::Reader;

use super::marks::{self, Mark};

/// A beginning that is sent later than this may have been overtaken.
const LATE_AFTER: Span = Span::from_secs(2);
const LOOK_EVERY: Span = Span::from_secs(2);
const ALERTS_MAX: usize = 1000;

#[derive(Default)]
pub struct LateBeginnings {
    /// When each was sent, by the id of its alert.
    sent: BTreeMap<String, Timestamp>,
    next_look: Mono,
    /// The alert whose end is being sent.
    ending: Option<String>,
}

impl LateBeginnings {
    /// An attempt to send a notification begins.
    pub fn sending(&mut self, notification: &Notification, wall: Timestamp, is_outnumbered: bool) {
        let is_late = is_outnumbered || wall.since(notification.at) > LATE_AFTER;
        let alert = notification.alerts.first().filter(|_| is_late && notification.kind == NotificationKind::Firing);
        self.sent.extend(alert.map(|alert| (alert.id.clone(), wall)));
        if self.sent.len() > ALERTS_MAX {
            self.sent.pop_first();
        }
    }

    /// An end to send again. Call [`tried`](Self::tried) after the attempt.
    pub fn next(&mut self, reader: &Reader, queue: &str, (now, wall): (Mono, Timestamp)) -> Option<Notification> {
        if now < self.next_look {
            return None;
        }
        let mut overtaken = None;
        self.sent.retain(|id, sent| {
            let Some(end) = Mark::read(reader, queue, &marks::end(id)) else {
                return marks::alert(reader, id).is_some();
            };
            let is_overtaken = end.is_told && end.at < *sent;
            if is_overtaken && overtaken.is_none() {
                overtaken = marks::alert(reader, id).filter(|alert| alert.state == AlertState::Resolved);
            }
            is_overtaken
        });
        self.next_look = if overtaken.is_some() { now } else { now.after(LOOK_EVERY) };
        self.ending = overtaken.as_ref().map(|alert| alert.id.clone());
        Some(Notification::of(NotificationKind::Resolved, wall, &overtaken?))
    }

    /// `is_final`: the receiver has accepted or refused the last notification.
    pub fn tried(&mut self, is_final: bool) {
        self.ending.take().filter(|_| is_final).and_then(|id| self.sent.remove(&id));
    }
}
