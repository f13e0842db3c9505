//! Holds back the commands that a node finds on its disk, until it meets a peer. While it was down, a peer may have got the
//! device's answer. A peer that stays away must not stop them for ever, so the wait is limited.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::time::{Mono, Span, Timestamp};

use super::Entry;

const WAIT_MAX: Span = Span::from_secs(45);
/// A device must have this long to answer.
const BEFORE_DEADLINE: Span = Span::from_secs(10);

pub struct Holding {
    until: Mono,
    /// By device, the first deadline of its unfinished commands from before the start.
    deadlines: BTreeMap<String, Timestamp>,
    /// Those of them that have subscribed.
    waiting: BTreeSet<String>,
}

impl Holding {
    pub fn new(now: Mono, saved: &[Entry]) -> Holding {
        let mut deadlines = BTreeMap::new();
        for Entry { command, .. } in saved.iter().filter(|entry| !entry.status.is_final()) {
            let first = deadlines.entry(command.device.clone()).or_insert(command.deadline);
            *first = command.deadline.min(*first);
        }
        Holding { until: now.after(WAIT_MAX), deadlines, waiting: BTreeSet::new() }
    }

    /// Whether the commands of a device that has subscribed must wait.
    pub fn holds(&mut self, device: &str) -> bool {
        let holds = self.deadlines.contains_key(device);
        if holds {
            self.waiting.insert(device.to_owned());
        }
        holds
    }

    /// Returns the devices that have waited, and need not any more.
    pub fn release(&mut self, now: Mono, wall: Timestamp, is_informed: bool) -> Vec<String> {
        let is_over = is_informed || now >= self.until;
        self.deadlines.retain(|_, deadline| !is_over && deadline.since(wall) > BEFORE_DEADLINE);
        let released = Vec::from_iter(self.waiting.iter().filter(|of| !self.deadlines.contains_key(*of)).cloned());
        self.waiting.retain(|device| self.deadlines.contains_key(device));
        released
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::record::Hlc;

    use super::*;
    use crate::commands::{Command, CommandId, Status};

    /// Whether a press whose command has this deadline is released at this second.
    fn is_released(deadline_s: i64, second: i64, is_informed: bool) -> bool {
        let command = Command {
            id: CommandId("1".to_owned()),
            device: "press".to_owned(),
            name: "start".to_owned(),
            body: serde_json::Value::Null,
            deadline: Timestamp::from_millis(deadline_s * 1000),
            created: Hlc(1),
        };
        let mut holding = Holding::new(Mono(0), &[Entry { command, status: Status::Sent }]);
        assert!(holding.holds("press") && !holding.holds("oven"));
        let now = Mono(0).after(Span::from_secs(second));
        let released = holding.release(now, Timestamp::from_millis(second * 1000), is_informed);
        assert_eq!(holding.holds("press"), released.is_empty());
        released == ["press"]
    }

    #[test]
    fn an_old_command_waits_for_a_peer_but_not_for_long_and_not_until_it_expires() {
        assert!(!is_released(3600, 44, false));
        assert!(is_released(3600, 1, true));
        assert!(is_released(3600, 45, false));
        assert!(!is_released(30, 19, false));
        assert!(is_released(30, 20, false));
    }
}
