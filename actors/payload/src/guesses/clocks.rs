//! Whether a value that only looks like a time is that of its event.
//!
//! The [pace](crate::time::pace) of the values is evidence, which each node gathers for itself. It acts only by changing
//! the stored guess, and a change holds from the arrival of its message on. So an earlier message that is read again gets
//! the time that it had.

use millpond_core::{
    description::rows::ClockGuess,
    map::FixedMap,
    time::{Span, Timestamp},
};

use super::{GUESSES_MAX, hash};
use crate::time::pace::{Form, Pace, Sighting};

/// A guess that begins further ahead was made by a wrong clock, and holds for all messages.
const AHEAD_MAX: Span = Span::from_secs(60);

/// By hashes of device and path.
#[derive(Debug, Default)]
pub(super) struct Clocks {
    guesses: FixedMap<u64, Stored>,
    paces: FixedMap<u64, Pace>,
}

/// A [`ClockGuess`] without its names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stored {
    is_time: bool,
    since_ms: i64,
    version: u64,
}

impl Clocks {
    /// Returns whether the value gives the time, and the guess if it has changed.
    pub fn judge(
        &mut self,
        device: &str,
        path: &str,
        seen: Sighting,
        form: Form,
        now: Timestamp,
    ) -> (bool, Option<ClockGuess>) {
        let key = hash(device, path);
        let stored = self.guesses.get(&key).copied();
        let arrived_ms = seen.received.as_millis();
        let is_earlier =
            |of: &Stored| arrived_ms < of.since_ms && of.since_ms <= now.saturating_add(AHEAD_MAX).as_millis();
        if let Some(stored) = stored.filter(is_earlier) {
            return (!stored.is_time && seen.is_possible(form), None);
        }
        let mut pace = self.paces.get(&key).copied().unwrap_or_else(|| Pace::new(seen, stored.map(|of| of.is_time)));
        let gives_time = pace.gives_time(seen, form);
        if self.paces.len() >= GUESSES_MAX && !self.paces.contains_key(&key) {
            return (gives_time, None);
        }
        self.paces.insert(key, pace);
        let is_time = pace.is_clock(form);
        if is_time == stored.map_or(form == Form::Date, |of| of.is_time) {
            return (gives_time, None);
        }
        let version = stored.map_or(1, |of| of.version.saturating_add(1));
        self.guesses.insert(key, Stored { is_time, since_ms: arrived_ms, version });
        let guess =
            ClockGuess { device: device.to_owned(), path: path.to_owned(), is_time, since: arrived_ms, version };
        (gives_time, Some(guess))
    }

    /// Merges a guess that is on disk.
    pub fn saved(&mut self, guess: &ClockGuess) {
        let key = hash(&guess.device, &guess.path);
        let saved = Stored { is_time: guess.is_time, since_ms: guess.since, version: guess.version };
        if self.guesses.get(&key).is_none_or(|known| known.version <= saved.version && *known != saved) {
            self.guesses.insert(key, saved);
            self.paces.remove(&key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `t` for each message whose value gives the time. A message is its arrival and its value, in seconds.
    fn judged(clocks: &mut Clocks, form: Form, messages: &[(i64, i64)], stored: &mut Vec<ClockGuess>) -> String {
        let at = |second: i64| Timestamp::from_millis(second * 1000);
        let judge = |(received, value): &(i64, i64)| {
            let seen = Sighting { value: at(*value), received: at(*received) };
            let (gives_time, changed) = clocks.judge("press", "sent", seen, form, at(10_000));
            stored.extend(changed);
            if gives_time { 't' } else { '-' }
        };
        messages.iter().map(judge).collect()
    }

    #[test]
    fn after_a_start_a_buffer_has_its_times_and_earlier_messages_have_what_they_had() {
        let first = [(5000, 5000), (5001, 5001), (5002, 5002), (5003, 5003)];
        let mut stored = Vec::new();
        assert_eq!(judged(&mut Clocks::default(), Form::Seconds, &first, &mut stored), "--tt");

        let mut restarted = Clocks::default();
        restarted.saved(&stored.remove(0));
        assert_eq!(judged(&mut restarted, Form::Seconds, &first, &mut stored), "--tt");
        assert_eq!(judged(&mut restarted, Form::Seconds, &[(9000, 4000), (9000, 4001)], &mut stored), "tt");
        assert_eq!(stored, []);
    }

    #[test]
    fn a_date_that_has_stood_still_counts_again_when_it_keeps_pace() {
        let messages = [(10, 7210), (20, 7210), (30, 7230), (40, 7240), (50, 7250)];
        let mut stored = Vec::new();
        assert_eq!(judged(&mut Clocks::default(), Form::Date, &messages, &mut stored), "t---t");
        assert_eq!(Vec::from_iter(stored.iter().map(|guess| (guess.is_time, guess.version))), [(false, 1), (true, 2)]);
    }
}
