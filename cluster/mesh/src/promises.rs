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
    /// Earlier versions name none. Such a promise holds for the identifier at every source.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub source: String,
    /// A random number. An attempt that got no majority asks again with the same one.
    pub attempt: u64,
    pub deadline: Timestamp,
}

impl Promise {
    pub fn key(&self) -> String {
        if self.source.is_empty() { self.command.clone() } else { format!("{}/{}", self.command, self.source) }
    }
}

/// The promises of this node, by [key](Promise::key).
#[derive(Clone, Debug, Default)]
pub struct Promises {
    given: BTreeMap<String, Promise>,
    refused: BTreeSet<String>,
}

impl Promises {
    /// Returns whether this node can give the promise. It must be on disk before anyone relies on it.
    pub fn give(&mut self, promise: &Promise) -> bool {
        let key = promise.key();
        // An identifier has no slash, so the keys with a source are in this range.
        let with_source = format!("{}/", promise.command)..format!("{}0", promise.command);
        let mut rivals = vec![&promise.command, &key];
        if promise.source.is_empty() {
            rivals.extend(self.given.range(with_source.clone()).map(|(key, _)| key));
            rivals.extend(self.refused.range(with_source));
        }
        let is_taken = |key: &String| {
            self.refused.contains(key) || self.given.get(key).is_some_and(|given| given.attempt != promise.attempt)
        };
        if rivals.into_iter().any(is_taken) {
            return false;
        }
        self.given.entry(key).or_insert_with(|| promise.clone());
        true
    }

    /// The saved promise for a command cannot be read. It may be for any attempt, so none gets one.
    pub fn refuse(&mut self, key: String) {
        self.refused.insert(key);
    }

    /// Removes the promises that are no longer needed, and returns their keys.
    pub fn expire(&mut self, wall: Timestamp) -> Vec<String> {
        let over = self.given.values().filter(|promise| promise.deadline.saturating_add(KEPT) < wall);
        let over: Vec<String> = over.map(Promise::key).collect();
        over.iter().for_each(|key| drop(self.given.remove(key)));
        over
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn promise_at(source: &str, attempt: u64) -> Promise {
        Promise { command: "open".into(), source: source.into(), attempt, deadline: Timestamp(0) }
    }

    #[test]
    fn an_identifier_is_promised_at_each_source() {
        let mut promises = Promises::default();
        assert!(promises.give(&promise_at("boiler", 1)));
        assert!(promises.give(&promise_at("tank", 2)));
        assert!(!promises.give(&promise_at("tank", 3)));
    }

    #[test]
    fn a_promise_without_a_source_conflicts_with_those_of_all_sources() {
        for sources in [["", "tank"], ["tank", ""]] {
            let mut promises = Promises::default();
            assert!(promises.give(&promise_at(sources[0], 1)));
            assert!(!promises.give(&promise_at(sources[1], 2)));
        }
    }

    #[test]
    fn a_command_is_promised_to_one_attempt_until_long_after_its_deadline() {
        let promise = |attempt| promise_at("tank", attempt);
        let mut promises = Promises::default();
        assert!(promises.give(&promise(1)));
        assert_eq!([1, 2].map(|attempt| promises.give(&promise(attempt))), [true, false]);
        assert_eq!(promises.expire(Timestamp(KEPT.0)), [""; 0]);
        assert_eq!(promises.expire(Timestamp(KEPT.0 + 1)), ["open/tank"]);
    }

    #[test]
    fn a_command_whose_promise_is_unreadable_gets_none() {
        let mut promises = Promises::default();
        promises.refuse("open".into());
        assert!(!promises.give(&promise_at("tank", 1)));
    }
}
