//! Rules: conditions on events, on silence and on windows.
//!
//! A rule is evaluated separately for each *key*: a device, or the key of a pane. [`RuleBook`] evaluates the rules on
//! events and on silence in a shard, and [`PaneRules`] those on a window, next to its panes. Both only report changes,
//! as [`Signal`]s, which [`crate::alert`] turns into alerts.
//!
//! For each rule and key there are three stages:
//!
//! ```text
//!            holds                      holds at since + `for`
//! inactive ─────────► pending since t ─────────────────────────► firing
//!     ▲                    │ Withdrawn                             │ Cleared
//!     └────────────────────┴───────────── does not hold ───────────┘
//! ```
//!
//! Invariants
//! 1. Signals of one rule and key alternate: `Pending`? `Firing` `Standing`* `Cleared`, or `Pending` `Withdrawn`. After
//!    a recovery some of them may be repeated, each with its original `since`.
//! 2. Two occurrences of one rule and key have different `since`.
//! 3. Signals depend only on the events and their order, not on the time of evaluation. Silence and the `for`
//!    of a [value that holds](held) are the exceptions, because they depend on the time of receipt.
//!
//! Clocks: silence uses the node's clock, everything else event time. A backlog neither raises an alert that is over
//! nor ends one that is still true: events older than the device's newest one with the rule's metrics are not
//! evaluated. They are [marked](crate::revision), so that a [`Trial`] finds their episodes. When a device
//! has sent only older events for [`RATE_DISORDER`], its clock was set back, and its events are evaluated again. The
//! rate also restarts at events that are further behind. NaN counts as a missing value.
//!
//! Many devices send only changes. So an expression sees the last value of each metric, and the `for` of a
//! threshold, an expression or a state runs on while the value holds. Both end with a bad reading, which makes its metrics stale.
//!
//! Limits: the state grows with the devices of the shard (56 bytes for each rule that was ever raised for a device, 16
//! more for a rate, 24 for a z-score, a few kilobytes for a [learned](crate::learned) condition). Rules on windows have
//! at most [`RULE_KEYS_MAX`](crate::limits::RULE_KEYS_MAX) keys each.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::time::{Span, Timestamp};

mod book;
mod check;

mod command;
mod foresight;
mod held;
mod judge;
mod orphans;
mod pace;
mod pane;
mod phase;
mod sequence;
pub mod spec;
mod strokes;
pub mod tally;
mod trial;
mod watch;

pub use book::{LoadError, RuleBook};
pub use check::problems;
pub use command::{CommandSpec, Order, Unsent};
pub use orphans::{Orphans, Remains};
pub use pane::PaneRules;
pub use spec::{Condition, Operator, RuleSpec, Severity};
pub use tally::{Compared, SHADOW, Tally};
pub use trial::{Occurrence, Trial};
pub use watch::RuleCounters;

/// How far an event's time may be behind the previous one and still count as an event that was overtaken during
/// transport.
pub const RATE_DISORDER: Span = Span::from_secs(60);

/// An alert that has fired, and whose condition has not been seen to end.
#[derive(Clone, Debug, PartialEq)]
pub struct Unfinished {
    pub rule: Arc<str>,
    pub since: Timestamp,
    pub peak: f64,
}

/// A rule's condition changed for one key.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Signal {
    pub rule: Arc<str>,
    /// The device, or the key of the pane.
    pub key: Arc<str>,
    pub phase: Phase,
    /// Time of the event that caused the change; for silence, the time of receipt; for a window, the end of the pane.
    pub at: Timestamp,
    /// When the condition began to hold. Together with rule and key it identifies the occurrence permanently.
    pub since: Timestamp,
    /// The metric of `value`. For an expression, its first metric that is a number.
    pub metric: Arc<str>,
    /// The evaluated value: the metric, its rate per second, its z-score, the aggregate, the seconds of silence, or for
    /// an expression its first metric that is a number (or 1 and 0 if it has none). For a learned condition, the
    /// difference from the expected value.
    pub value: f64,
    /// The worst value since `since`.
    pub peak: f64,
    /// The results of the rule's enrichment. Only set when firing. A learned condition adds its reason, also when
    /// pending.
    pub facts: Vec<(String, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    /// The condition holds, but not yet for the rule's `for`.
    Pending,
    Firing,
    /// The rule had fired, and the condition no longer holds.
    Cleared,
    /// The rule was pending, and the condition no longer holds.
    Withdrawn,
    /// The rule still fires, with another value.
    Standing,
    /// The last value of a rule that fires, once more after a start or a move. It raises no alert.
    Restated,
}

#[cfg(test)]
mod tests;
