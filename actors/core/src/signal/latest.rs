//! The last values of one device, for what reads several metrics that may arrive in separate events.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::time::{Span, Timestamp};

/// After so many times in a row that all inputs have shared, they are expected to share the next one.
const SHARED_TIMES: u8 = 3;

/// By metric. A bad reading has a time and no value.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Latest<V>(BTreeMap<Box<str>, (Timestamp, Option<V>)>);

/// Notices inputs that have the same time, but arrive one by one. A result from the first of them and the outdated
/// others would be a value that never existed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Turn {
    time: Timestamp,
    is_complete: bool,
    shared_times: u8,
}

impl<V> Default for Latest<V> {
    fn default() -> Latest<V> {
        Latest(BTreeMap::new())
    }
}

impl<V> Latest<V> {
    /// A reading from a backlog does not replace a later one.
    pub fn set(&mut self, metric: &str, time: Timestamp, value: Option<V>, is_backlog: bool) {
        match self.0.get_mut(metric) {
            Some((since, _)) if is_backlog && *since > time => {}
            Some(known) => *known = (time, value),
            None => drop(self.0.insert(metric.into(), (time, value))),
        }
    }

    /// Takes the readings that are not older than its own.
    pub fn join(&mut self, other: Latest<V>) {
        for (metric, (time, value)) in other.0 {
            self.set(&metric, time, value, true);
        }
    }

    /// The last value, unless `gap_max` has ended it before `time`.
    pub fn last(&self, metric: &str, time: Timestamp, gap_max: Option<Span>) -> Option<&V> {
        let (since, value) = self.0.get(metric)?;
        value.as_ref().filter(|_| gap_max.is_none_or(|gap| time.since(*since) <= gap))
    }

    /// The same, unless it is from a later time.
    pub fn at(&self, metric: &str, time: Timestamp, gap_max: Option<Span>) -> Option<&V> {
        self.last(metric, time, gap_max).filter(|_| self.time_of(metric) <= Some(time))
    }

    pub fn time_of(&self, metric: &str) -> Option<Timestamp> {
        self.0.get(metric).map(|(time, _)| *time)
    }
}

impl Turn {
    /// An event has brought some of the inputs. `is_complete`: all have its time now. Returns whether others are still due.
    pub fn waits(&mut self, time: Timestamp, is_complete: bool) -> bool {
        if time < self.time {
            return false;
        }
        if time > self.time {
            let shared_times = if self.is_complete { self.shared_times } else { 0 };
            *self = Turn { time, is_complete: false, shared_times };
        }
        if is_complete && !self.is_complete {
            self.is_complete = true;
            self.shared_times = self.shared_times.saturating_add(1);
        }
        !self.is_complete && self.shared_times >= SHARED_TIMES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_ends_with_its_gap_and_does_not_hold_before_its_time() {
        let mut latest = Latest::default();
        latest.set("v", Timestamp(10), Some(1), true);
        latest.set("v", Timestamp(5), Some(2), true);
        let at = |time| latest.at("v", Timestamp(time), Some(Span(5))).copied();
        assert_eq!([9, 10, 15, 16].map(at), [None, Some(1), Some(1), None]);
    }

    #[test]
    fn one_result_is_skipped_for_an_input_that_has_shared_three_times() {
        let mut turn = Turn::default();
        for time in 1..=3 {
            assert!(!turn.waits(Timestamp(time), false) && !turn.waits(Timestamp(time), true));
        }
        assert!(turn.waits(Timestamp(4), false) && !turn.waits(Timestamp(4), true));
        assert!(turn.waits(Timestamp(5), false));
        assert!(!turn.waits(Timestamp(6), false));
    }
}
