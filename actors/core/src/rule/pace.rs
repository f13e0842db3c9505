//! Tracks the newest event time of a device, to distinguish a backlog from live events.

use serde::{Deserialize, Serialize};

use super::RATE_DISORDER;
use crate::time::Timestamp;

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Pace {
    /// The device's newest event time, but not later than the node's clock.
    newest: Timestamp,
    /// The time since which the device has sent only older events.
    behind_since: Option<Timestamp>,
}

impl Default for Pace {
    fn default() -> Pace {
        Pace { newest: Timestamp::MIN, behind_since: None }
    }
}

impl Pace {
    /// Processes events up to `high`. Returns the time from which they must be evaluated.
    pub fn take(&mut self, high: Timestamp, received: Timestamp) -> Timestamp {
        self.newest = self.newest.min(received);
        let since = self.newest;
        if high >= since {
            *self = Pace { newest: high.min(received), behind_since: None };
            return since;
        }
        let behind_since = received.min(self.behind_since.unwrap_or(received));
        if received.since(behind_since) < RATE_DISORDER {
            self.behind_since = Some(behind_since);
            return since;
        }
        *self = Pace { newest: high, behind_since: None };
        Timestamp::MIN
    }

    pub fn newest(&self) -> Timestamp {
        self.newest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backlog_is_passed_over_and_a_clock_that_was_set_back_is_believed() {
        let at = |s: i64| Timestamp::from_millis(s * 1000);
        let mut pace = Pace::default();
        assert_eq!(pace.take(at(1000), at(1000)), Timestamp::MIN);
        // A backlog, and then live events.
        assert_eq!(pace.take(at(400), at(1001)), at(1000));
        assert_eq!(pace.take(at(1002), at(1002)), at(1000));
        // After one time in the future, later events still count as live.
        assert_eq!(pace.take(at(1240), at(1003)), at(1002));
        assert_eq!(pace.take(at(1004), at(1004)), at(1003));
        // The clock is set back by an hour.
        assert_eq!(pace.take(at(-2595), at(1005)), at(1004));
        assert_eq!(pace.take(at(-2536), at(1064)), at(1004));
        assert_eq!(pace.take(at(-2535), at(1065)), Timestamp::MIN);
        assert_eq!(pace.take(at(-2534), at(1066)), at(-2535));
        // The node's clock was ahead.
        assert_eq!(pace.take(at(5000), at(5000)), at(-2534));
        assert_eq!(pace.take(at(1070), at(1070)), at(1070));
    }
}
