//! Which messages a session has had.
//!
//! The numbers between two messages of a session belong to other sessions, so a message stands for all numbers since the
//! one before it. These ranges join to one, except where a message is missing: after a failover or a partition it may
//! come later, on another way.

use serde::{Deserialize, Serialize};

/// The runs of nodes that a session remembers, and the ranges of each.
const RUNS_MAX: usize = 64;
const RANGES_MAX: usize = 32;

/// The run of the node at which a message was published, its number there, and that of the message before it for the
/// same session. Where that is not known, it is the number before its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageId(pub(super) u64, pub(super) u64, u64);

impl MessageId {
    pub(super) fn new(run: u64, number: u64) -> MessageId {
        MessageId(run, number, number.saturating_sub(1))
    }

    /// The identifier for a session whose `last` message this one becomes.
    pub(in crate::broker) fn after(self, last: &mut Option<u64>) -> MessageId {
        MessageId(self.0, self.1, last.replace(self.1).unwrap_or(self.2))
    }
}

/// The run that was used last is at the end.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::broker) struct Seen(Vec<OfRun>);

#[derive(Clone, Debug, Serialize, Deserialize)]
struct OfRun {
    run: u64,
    /// First and last numbers, ascending.
    ranges: Vec<(u64, u64)>,
}

impl Seen {
    /// `false` when the session has had the message.
    pub fn add(&mut self, MessageId(run, number, before): MessageId) -> bool {
        match self.0.iter().rposition(|known| known.run == run) {
            Some(at) => self.0[at..].rotate_left(1),
            None => {
                self.0.drain(..self.0.len().saturating_sub(RUNS_MAX - 1));
                self.0.push(OfRun { run, ranges: Vec::new() });
            }
        }
        let Some(OfRun { ranges, .. }) = self.0.last_mut() else { return true };
        let at = ranges.partition_point(|(_, last)| *last < number);
        if ranges.get(at).is_some_and(|(first, _)| *first <= number) {
            return false;
        }
        let from = ranges[..at].partition_point(|(_, last)| *last < before);
        let until = at + usize::from(ranges.get(at).is_some_and(|(first, _)| *first - 1 == number));
        let own = (before.saturating_add(1).min(number), number);
        let joined = ranges.drain(from..until).fold(own, |all, one| (all.0.min(one.0), all.1.max(one.1)));
        ranges.insert(from, joined);
        if ranges.len() > RANGES_MAX {
            ranges[0].1 = ranges.remove(1).1;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Of a session that gets every third number.
    fn new_ones(seen: &mut Seen, run: u64, numbers: &[u64]) -> Vec<u64> {
        numbers.iter().copied().filter(|number| seen.add(MessageId(run, *number, number - 3))).collect()
    }

    #[test]
    fn a_repetition_is_known_and_runs_are_apart() {
        let seen = &mut Seen::default();
        assert_eq!(new_ones(seen, 1, &[3, 6, 9, 3, 6, 9, 12]), [3, 6, 9, 12]);
        assert_eq!(new_ones(seen, 2, &[6, 6]), [6]);
        assert_eq!(new_ones(seen, 1, &[12, 15]), [15]);
    }

    #[test]
    fn a_message_that_was_overtaken_is_taken_once_later() {
        let seen = &mut Seen::default();
        assert_eq!(new_ones(seen, 1, &[3, 6, 18, 21]), [3, 6, 18, 21]);
        assert_eq!(new_ones(seen, 1, &[3, 12, 15, 9, 18, 12, 9]), [12, 15, 9]);
        assert_eq!(seen.0[0].ranges, [(1, 21)]);
    }

    #[test]
    fn the_memory_is_bounded() {
        let seen = &mut Seen::default();
        for number in 0..1000 {
            assert!(seen.add(MessageId::new(0, 6 + 2 * number)) && seen.add(MessageId::new(number + 1, 1)));
        }
        assert!(seen.0.len() == RUNS_MAX && seen.0.iter().all(|known| known.ranges.len() <= RANGES_MAX));
        assert_eq!(new_ones(seen, 0, &[6, 1000, 1998]), [0; 0]);
    }
}
