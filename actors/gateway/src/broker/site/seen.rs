//! Which messages a session has had.
//!
//! The messages of one run of a node reach a session in the order of their numbers, so a range stands for all that
//! lie in it. Only a failover leaves gaps: what the old node had and its copy had not may come later. So a range grows
//! only while the session stays in one run of one node.

use serde::{Deserialize, Serialize};

/// The runs of nodes that a session remembers, and the ranges of each.
const RUNS_MAX: usize = 64;
const RANGES_MAX: usize = 8;

/// The run of the node at which a message was published, and its number there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageId(pub(super) u64, pub(super) u64);

/// The run that was used last is at the end.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::broker) struct Seen(Vec<OfRun>);

#[derive(Clone, Debug, Serialize, Deserialize)]
struct OfRun {
    run: u64,
    /// First and last numbers, ascending.
    ranges: Vec<(u64, u64)>,
    /// The last range has begun here.
    #[serde(skip)]
    is_open: bool,
}

impl Seen {
    /// `false` when the session has had the message.
    pub fn add(&mut self, MessageId(run, number): MessageId) -> bool {
        match self.0.iter().rposition(|known| known.run == run) {
            Some(at) => self.0[at..].rotate_left(1),
            None => {
                self.0.drain(..self.0.len().saturating_sub(RUNS_MAX - 1));
                self.0.push(OfRun { run, ranges: Vec::new(), is_open: false });
            }
        }
        let Some(OfRun { ranges, is_open, .. }) = self.0.last_mut() else { return true };
        let after = ranges.partition_point(|(first, _)| *first <= number);
        let is_last = after == ranges.len();
        match after.checked_sub(1).map(|at| &mut ranges[at].1) {
            Some(last) if number <= *last => return false,
            Some(last) if *is_open || !is_last => *last = number,
            _ => ranges.insert(after, (number, number)),
        }
        *is_open |= is_last;
        if ranges.len() > RANGES_MAX {
            ranges[0].1 = ranges.remove(1).1;
        }
        true
    }

    /// The session continues at another node.
    pub fn close(&mut self) {
        self.0.iter_mut().for_each(|known| known.is_open = false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn new_ones(seen: &mut Seen, run: u64, numbers: &[u64]) -> Vec<u64> {
        numbers.iter().copied().filter(|number| seen.add(MessageId(run, *number))).collect()
    }

    #[test]
    fn a_repetition_is_known_and_runs_are_apart() {
        let seen = &mut Seen::default();
        assert_eq!(new_ones(seen, 1, &[3, 5, 9, 3, 5, 9, 10]), [3, 5, 9, 10]);
        assert_eq!(new_ones(seen, 2, &[5, 5]), [5]);
        assert_eq!(new_ones(seen, 1, &[10, 11]), [11]);
    }

    #[test]
    fn what_stayed_behind_in_a_failover_is_taken_once_later() {
        let seen = &mut Seen::default();
        new_ones(seen, 1, &[3, 5]);
        seen.close();
        assert_eq!(new_ones(seen, 1, &[20, 22]), [20, 22]);
        assert_eq!(new_ones(seen, 1, &[3, 5, 7, 9, 20, 7, 9]), [7, 9]);
    }

    #[test]
    fn the_memory_is_bounded() {
        let seen = &mut Seen::default();
        for number in 0..1000 {
            seen.close();
            assert!(seen.add(MessageId(0, 2 * number)) && seen.add(MessageId(number + 1, 1)));
        }
        assert!(seen.0.len() == RUNS_MAX && seen.0.iter().all(|known| known.ranges.len() <= RANGES_MAX));
        assert_eq!(new_ones(seen, 0, &[0, 1000, 1998]), [0; 0]);
    }
}
