//! Decides whether a key whose values look like times is the clock of its device, from one message to the next.
//!
//! | value | gives the time |
//! |---|---|
//! | any number | after it has kept pace with the node's clock, until it stands still |
//! | a number of ms or finer, which no counter reaches | also as soon as it is the present, unless it has ever stood still |
//! | a date | unless it has stood still, and not kept pace since |

use millpond_core::time::{Span, Timestamp};

/// A device's clock may be wrong by so much.
const NEAR: Span = Span::from_secs(300);
/// Whole seconds, and the delay of the network.
const JITTER: Span = Span::from_millis(1500);
/// The messages of one reading arrive within this time.
const AT_ONCE: Span = Span::from_millis(500);
const STEPS_MIN: u8 = 2;
const TRIAL_MIN: Span = Span::from_millis(1800);
/// Rare messages may be late by this part of their interval.
const DRIFT_PARTS: u64 = 50;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    Seconds,
    /// Milliseconds, or finer.
    Fine,
    Date,
}

/// A value, and when it arrived.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sighting {
    pub value: Timestamp,
    pub received: Timestamp,
}

impl Sighting {
    fn ahead(self) -> i64 {
        self.value.0.saturating_sub(self.received.0)
    }

    pub fn is_present(self) -> bool {
        self.ahead().unsigned_abs() <= NEAR.0.unsigned_abs()
    }

    /// Older values are those of events from the device's buffer. A date may be a local time.
    pub fn is_possible(self, form: Form) -> bool {
        form == Form::Date || self.ahead() <= NEAR.0
    }

    fn since(self, earlier: Sighting) -> Span {
        Span(self.received.0.saturating_sub(earlier.received.0))
    }
}

/// What the messages so far have shown of a key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    /// The last value, with its first arrival.
    last: Sighting,
    /// Since then the values have advanced with the clock, in so many steps.
    start: Sighting,
    steps: u8,
    has_kept_pace: bool,
    has_stood_still: bool,
    was_present: bool,
}

impl Pace {
    /// `is_time` is what the site has guessed before.
    pub fn new(first: Sighting, is_time: Option<bool>) -> Pace {
        let has_kept_pace = is_time == Some(true);
        let has_stood_still = is_time == Some(false);
        Pace { last: first, start: first, steps: 0, has_kept_pace, has_stood_still, was_present: false }
    }

    /// Whether this value is the time of its event. Of the values that arrive together, only the first one is compared
    /// with the clock. So decoding a message again changes nothing.
    pub fn gives_time(&mut self, seen: Sighting, form: Form) -> bool {
        self.was_present |= seen.is_present();
        if seen.received != self.last.received {
            if seen.value == self.last.value { self.repeat(seen, form) } else { self.advance(seen, form) }
        }
        seen.is_possible(form) && self.is_clock(form)
    }

    pub fn is_clock(&self, form: Form) -> bool {
        match form {
            _ if self.has_kept_pace => true,
            Form::Seconds => false,
            Form::Fine => self.was_present && !self.has_stood_still,
            Form::Date => !self.has_stood_still,
        }
    }

    fn repeat(&mut self, seen: Sighting, form: Form) {
        let is_running = match form {
            Form::Date => false,
            _ if self.has_kept_pace => seen.since(self.last) <= JITTER,
            Form::Fine => seen.ahead().unsigned_abs() <= AT_ONCE.0.unsigned_abs(),
            Form::Seconds => false,
        };
        if !is_running {
            self.has_stood_still = true;
            self.has_kept_pace = false;
            self.restart(seen);
        }
    }

    fn advance(&mut self, seen: Sighting, form: Form) {
        let tried = seen.since(self.start);
        let drift_max = JITTER.0.unsigned_abs() + tried.0.unsigned_abs() / DRIFT_PARTS;
        let is_in_step = seen.value > self.last.value && seen.ahead().abs_diff(self.start.ahead()) <= drift_max;
        self.last = seen;
        if is_in_step && (seen.is_present() || form == Form::Date) {
            self.steps = self.steps.saturating_add(1);
            self.has_kept_pace |= self.steps >= STEPS_MIN && tried >= TRIAL_MIN;
        } else {
            self.restart(seen);
        }
    }

    fn restart(&mut self, seen: Sighting) {
        self.start = seen;
        self.steps = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `t` for each message whose value gives the time. A message is its arrival and its value, in ms.
    fn judged(form: Form, messages: impl IntoIterator<Item = (i64, i64)>) -> String {
        let mut pace = None;
        let judge = |(received, value)| {
            let seen = Sighting { value: Timestamp::from_millis(value), received: Timestamp::from_millis(received) };
            let pace = pace.get_or_insert(Pace::new(seen, None));
            let gives_time = pace.gives_time(seen, form);
            assert_eq!(pace.gives_time(seen, form), gives_time, "the same message again");
            if gives_time { 't' } else { '-' }
        };
        messages.into_iter().map(judge).collect()
    }

    #[test]
    fn a_clock_gives_the_time_from_its_third_message_on() {
        for every in [1000, 60_000, 3_600_000] {
            assert_eq!(judged(Form::Seconds, (0..5).map(|n| (n * every + n % 2 * 300, n * every - 40_000))), "--ttt");
        }
    }

    #[test]
    fn the_time_of_a_change_is_no_clock() {
        let messages = [(0, -200_000), (1000, -200_000), (2000, 2000), (3000, 2000), (4000, 4000), (5000, 4000)];
        assert_eq!(judged(Form::Seconds, messages), "------");
        assert_eq!(judged(Form::Fine, messages), "t-----");
        assert_eq!(judged(Form::Date, messages), "t-----");
    }

    #[test]
    fn a_counter_that_passes_the_present_is_no_clock() {
        for (every, step) in [(100, 100_000), (1000, 5000), (10, 1000), (60_000, 1000)] {
            assert!(!judged(Form::Seconds, (-50..50).map(|n| (n * every, n * step))).contains('t'), "{every}");
        }
    }

    #[test]
    fn whole_seconds_do_not_date_faster_events() {
        assert!(!judged(Form::Seconds, (0..100).map(|n| (n * 250, n / 4 * 1000))).contains('t'));
    }

    #[test]
    fn a_clock_that_stops_or_runs_ahead_gives_no_time() {
        let running = [(0, 0), (5000, 5000), (10_000, 10_000)];
        assert_eq!(judged(Form::Seconds, running.into_iter().chain([(10_900, 10_000), (15_000, 10_000)])), "--tt-");
        assert_eq!(judged(Form::Fine, running.into_iter().chain([(15_000, 900_000)])), "ttt-");
    }

    #[test]
    fn the_messages_of_one_reading_share_its_milliseconds() {
        assert_eq!(judged(Form::Fine, [(10, 0), (14, 0), (1010, 1000), (1013, 1000)]), "tttt");
    }
}
