//! Alertmanager forgets its alerts when it restarts, so its API requires clients to repeat those that fire.

use std::{collections::VecDeque, ops::ControlFlow};

use millpond_core::{
    alert::{Alert, AlertState, Notification, NotificationKind},
    site::SiteView,
    time::{Mono, Span, Timestamp},
};
use millpond_store::{Reader, Table};

use super::{
    RECEIVER_DOWN,
    marks::{self, Mark},
    outbox,
    receiver::Receiver,
};
use crate::{Settings, pipeline::alert::ALERTS};

const EVERY: Span = Span::from_secs(30);
/// Ends the id of a repetition.
pub const SUFFIX: &str = "-again";

pub struct Repeats {
    next_round: Mono,
    /// The ids of the alerts that are left in this round.
    left: VecDeque<String>,
}

impl Repeats {
    pub fn new(now: Mono) -> Repeats {
        Repeats { next_round: now.after(EVERY), left: VecDeque::new() }
    }

    /// The next alert that the receiver was told, as it is now.
    pub fn next(
        &mut self,
        reader: &Reader,
        (settings, site): (&Settings, &SiteView),
        receiver: &Receiver,
        (now, wall): (Mono, Timestamp),
    ) -> Option<Notification> {
        let fires = |alert: &Alert| alert.state == AlertState::Firing && alert.is_told();
        if self.left.is_empty() && now >= self.next_round {
            self.next_round = now.after(EVERY);
            // What cannot be read is repeated in the next round.
            let _ = ALERTS.range(reader, b"", |_, alert| {
                if fires(&alert) {
                    self.left.push_back(alert.id);
                }
                ControlFlow::Continue(())
            });
        }
        std::iter::from_fn(|| self.left.pop_front()).find_map(|id| {
            let alert = marks::alert(reader, &id).filter(fires)?;
            let waits =
                !matches!(reader.get(Table::Outbox, &outbox::key_of_beginning(&receiver.queue, &alert)?), Ok(None));
            let is_about_it = *alert.rule == *RECEIVER_DOWN && *alert.key == receiver.queue;
            let first = Notification::of(NotificationKind::Firing, wall, &alert);
            // The node that raised it may not have this receiver.
            let was_sent = site.is_own(alert.origin()) || Mark::read(reader, &receiver.queue, &first.id).is_some();
            let is_wanted =
                was_sent && receiver.wants(&first, settings) && !marks::is_untold(reader, &receiver.queue, &id);
            (is_wanted && !waits && !is_about_it)
                .then(|| Notification { id: format!("{id}-{}{SUFFIX}", wall.as_millis()), ..first })
        })
    }
}
