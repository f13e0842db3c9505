//! Lets a command to equipment be carried out at most once.
//!
//! Before a node writes to equipment, a majority of the site promises the command's identifier to that attempt, on disk.
//! Two majorities have a node in common, so no other attempt gets one: not at another holder of the duty, and not at the
//! same node after a crash. If the attempt is interrupted, no node knows whether the equipment has the value, and the
//! command fails with that message.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};

/// How long a promise outlasts the deadline of its command. The clocks of the nodes may differ by this much.
const KEPT: Span = Span::from_secs(3600);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promise {
    pub command: String,
    /// A random number. An attempt that got no majority asks again with the same one.
    pub attempt: u64,
    pub deadline: Timestamp,
}

/// The promises of this node, by command.
#[derive(Clone, Debug, Default)]
pub struct Promises {
    given: BTreeMap<String, Promise>,
    refused: BTreeSet<String>,
}

impl Promises {
    /// Returns whether this node can give the promise. It must be on disk before anyone relies on it.
    pub fn give(&mut self, promise: &Promise) -> bool {
        if self.refused.contains(&promise.command) {
            return false;
        }
        self.given.entry(promise.command.clone()).or_insert_with(|| promise.clone()).attempt == promise.attempt
    }

    /// The saved promise for a command cannot be read. It may be for any attempt, so none gets one.
    pub fn refuse(&mut self, command: String) {
        self.refused.insert(command);
    }

    /// Removes the promises that are no longer needed, and returns their commands.
    pub fn expire(&mut self, wall: Timestamp) -> Vec<String> {
        let over = self.given.values().filter(|promise| promise.deadline.saturating_add(KEPT) < wall);
        let over: Vec<String> = over.map(|promise| promise.command.clone()).collect();
        over.iter().for_each(|command| drop(self.given.remove(command)));
        over
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_promised_to_one_attempt_until_long_after_its_deadline() {
        let promise = |attempt| Promise { command: "open-valve".into(), attempt, deadline: Timestamp(0) };
        let mut promises = Promises::default();
        assert!(promises.give(&promise(1)));
        assert_eq!([1, 2].map(|attempt| promises.give(&promise(attempt))), [true, false]);
        assert_eq!(promises.expire(Timestamp(KEPT.0)), [""; 0]);
        assert_eq!(promises.expire(Timestamp(KEPT.0 + 1)), ["open-valve"]);
    }

    #[test]
    fn a_command_whose_promise_is_unreadable_gets_none() {
        let mut promises = Promises::default();
        promises.refuse("open".into());
        assert!(!promises.give(&Promise { command: "open".into(), attempt: 1, deadline: Timestamp(0) }));
    }
}
