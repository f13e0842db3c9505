//! What is wrong at a node, in one form.
//!
//! A notice with a topic is in the node's health, and raises the alert of that topic. One that affects some kinds of answers
//! is a warning in each answer that it [concerns](Notice::concerns): at the node, at its peers, at the sites that fetch its
//! records, and in its cloud. A notice can be both.

pub mod cautions;
mod topic;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::topic::Topic;
use crate::{
    clock::datings::{Datings, Period},
    losses::{LossKind, Losses},
    schema::Pattern,
    time::{Span, Timestamp},
};

/// All times.
pub const ALWAYS: [Timestamp; 2] = [Timestamp::MIN, Timestamp::MAX];
/// The kinds of answers that are wrong when events are.
pub const OF_EVENTS: [Missing; 3] = [Missing::Events, Missing::Panes, Missing::Alerts];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Notice {
    pub code: Code,
    pub text: String,
    /// `None` if no person needs to act. Only the node itself knows it.
    #[serde(skip)]
    pub topic: Option<Topic>,
    /// The kinds of answers that it can concern.
    pub affects: Vec<Missing>,
    /// The node that has accepted the events. Empty when it is about no node.
    pub node: String,
    /// The site of the records, unless that is the node's own.
    pub site: Option<String>,
    /// The only device that it is about, or a pattern of them.
    pub device: Option<String>,
    /// The only window that it is about.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub window: Option<String>,
    /// The first and the last time that the affected events can have.
    pub times: [Timestamp; 2],
    /// The events were accepted between these times, in epoch milliseconds.
    pub after: Option<i64>,
    pub before: Option<i64>,
    /// For a lost journal whose end is unknown: when its node accepted the last events that are known. No waiting ends it.
    #[serde(skip)]
    pub known_until: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Code {
    /// A clock may have dated readings wrongly.
    Misdated,
    /// A clone of the node has accepted events that its site has refused.
    Cloned,
    /// The results of a stream are not up to date. No events are missing.
    Revising,
    #[serde(other)]
    Other,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Missing {
    Events,
    Panes,
    /// Devices, and their state.
    Devices,
    /// Only the state of devices, such as the time of their last event.
    DeviceState,
    /// Records of the audit trail.
    Audit,
    /// What only that node has: dead letters, clients, topics, its budget, or the entries of its file.
    NodeState,
    Alerts,
    /// Changes of the state that applications share.
    SharedState,
}

/// What an answer is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject {
    pub missing: Missing,
    pub times: [Timestamp; 2],
    /// `None` for an answer about any number of devices.
    pub device: Option<String>,
    /// `None` unless the answer has the panes of one window.
    pub window: Option<String>,
}

impl Notice {
    /// A notice about answers of all times.
    pub fn affecting(kinds: &[Missing], node: &str, text: impl Into<String>) -> Notice {
        Notice { affects: kinds.to_vec(), node: node.to_owned(), text: text.into(), ..Notice::default() }
    }

    /// It concerns only events with these times.
    #[must_use]
    pub fn between(self, first: Timestamp, last: Timestamp) -> Notice {
        let before = Some(last).filter(|last| *last < Timestamp::MAX).map(Timestamp::as_millis);
        Notice { times: [first, last], after: Some(first.as_millis()), before, ..self }
    }

    /// It concerns events that were accepted before a time. These can have any earlier time, or one up to `ahead` later.
    #[must_use]
    pub fn accepted_before(self, before: Option<i64>, ahead: Span) -> Notice {
        let last =
            before.map_or(Timestamp::MAX, |ms| Timestamp::from_millis(ms.saturating_add(1)).saturating_add(ahead));
        Notice { times: [Timestamp::MIN, last], before, ..self }
    }

    #[must_use]
    pub fn of_site(self, site: &str) -> Notice {
        Notice { site: Some(site.to_owned()), ..self }
    }

    pub fn concerns(&self, subject: &Subject) -> bool {
        let is_of_another_device = self
            .device
            .as_ref()
            .zip(subject.device.as_ref())
            .is_some_and(|(own, asked)| !Pattern::new(own).matches(asked));
        let overlaps = self.times[0] <= subject.times[1] && subject.times[0] <= self.times[1];
        let is_of_another_window = self.window.is_some() && self.window != subject.window;
        self.affects.contains(&subject.missing) && overlaps && !is_of_another_device && !is_of_another_window
    }

    /// The notices of a node's clock and of its clones, the latest first.
    pub fn of_node(node: &str, datings: &Datings, losses: &Losses) -> Vec<Notice> {
        let clones = losses.open().filter(|entry| entry.cause.what == LossKind::Clones);
        let mut notices = Vec::from_iter(clones.map(|entry| Notice::of_clone(&entry.cause.whose)));
        notices.extend(datings.doubted().into_iter().rev().map(|period| Notice::of_clock(node, period)));
        notices
    }

    pub fn of_clock(node: &str, Period { first, last }: Period) -> Notice {
        let when = if last < Timestamp::MAX { format!("between {first} and {last}") } else { format!("since {first}") };
        let text =
            format!("readings without a time of their own are doubted {when}: the clock of {node} may have been wrong");
        Notice { code: Code::Misdated, ..Notice::affecting(&[Missing::Events, Missing::Panes], node, text) }
            .between(first, last)
    }

    fn of_clone(node: &str) -> Notice {
        let text = format!("events of {node} may be missing or count twice: a clone of it has run (MP0408)");
        Notice { code: Code::Cloned, ..Notice::affecting(&OF_EVENTS, node, text) }
    }
}

impl Default for Notice {
    fn default() -> Notice {
        Notice {
            code: Code::Other,
            text: String::new(),
            topic: None,
            affects: Vec::new(),
            node: String::new(),
            site: None,
            device: None,
            window: None,
            times: ALWAYS,
            after: None,
            before: None,
            known_until: None,
        }
    }
}

impl Missing {
    /// The subject of a warning's message.
    pub fn noun(self) -> &'static str {
        match self {
            Missing::NodeState | Missing::SharedState => "state",
            Missing::Alerts => "alerts",
            Missing::Events => "events",
            Missing::Panes => "results",
            Missing::Devices | Missing::DeviceState => "devices",
            Missing::Audit => "records of the audit trail",
        }
    }
}

impl Subject {
    pub fn of(missing: Missing, times: [Timestamp; 2]) -> Subject {
        Subject { missing, times, device: None, window: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn concerns(notice: &Notice, start_ms: i64, end_ms: i64) -> bool {
        notice.concerns(&Subject::of(Missing::Events, [start_ms, end_ms].map(Timestamp::from_millis)))
    }

    #[test]
    fn lost_events_can_have_any_earlier_time_and_one_a_little_ahead() {
        let lost = Notice::affecting(&OF_EVENTS, "north", "lost").accepted_before(Some(5000), Span::from_secs(1));
        assert_eq!([0, 6000, 6002].map(|start| concerns(&lost, start, start + 10)), [true, true, false]);
    }

    #[test]
    fn a_notice_about_a_device_concerns_no_other_one() {
        let notice = Notice { device: Some("oven".into()), ..Notice::affecting(&[Missing::Panes], "north", "skipped") };
        let about =
            |device: Option<&str>| Subject { device: device.map(Into::into), ..Subject::of(Missing::Panes, ALWAYS) };
        assert_eq!(
            [None, Some("oven"), Some("press")].map(|device| notice.concerns(&about(device))),
            [true, true, false]
        );
        assert!(!concerns(&notice, 0, 1));
    }
}
