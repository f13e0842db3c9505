//! The reports of a site's nodes, and the state of the site that follows from them.

use std::collections::{BTreeMap, BTreeSet};

use millpond_mesh::definitions::order::Knowledge;
use serde::{Deserialize, Serialize};

use super::NODES_MAX;
use crate::uplink::cloud_definitions::{OWN_MAX, Outcome, PROBLEMS_MAX, Shadow, State};

/// The state of a site.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Site {
    pub tenant: String,
    /// The nodes by origin.
    pub nodes: BTreeMap<String, Node>,
    #[serde(default, skip_serializing_if = "Floor::is_zero")]
    pub(super) floor: Floor,
    /// Counts the changes of its tenant.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(super) moves: u64,
}

/// What the site may have heard of rollouts that are forgotten, or that belong to its earlier tenant. It would take a node
/// that knows less for an outdated one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Floor {
    pub as_of: i64,
    pub begun_ms: i64,
}

impl Floor {
    pub fn is_zero(&self) -> bool {
        *self == Floor::default()
    }

    pub fn raise(&mut self, other: Floor) {
        self.as_of = self.as_of.max(other.as_of);
        self.begun_ms = self.begun_ms.max(other.begun_ms);
    }
}

impl From<Knowledge> for Floor {
    fn from(knowledge: Knowledge) -> Floor {
        Floor { as_of: knowledge.as_of, begun_ms: knowledge.latest_begun.unwrap_or(0) }
    }
}

/// The last report of a node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Node {
    /// The number of open streams.
    #[serde(skip)]
    pub connected: u32,
    /// It has one at another node of the cloud.
    #[serde(skip)]
    pub is_elsewhere: bool,
    pub number: u64,
    pub head: String,
    /// `None` before the first report.
    pub state: Option<State>,
    pub problems: Vec<String>,
    pub replaced: Vec<String>,
    pub shadow: Vec<Shadow>,
    pub heard_ms: i64,
    /// Since when it has been in this state with this order.
    pub since_ms: i64,
    /// When it first reported on this order.
    #[serde(default)]
    pub told_ms: i64,
    /// The number of starts, and of new alerts, since then.
    pub starts: u64,
    pub alerts: u64,
    /// The last definition set that it has applied, and since when.
    pub runs: String,
    pub runs_since_ms: i64,
    pub(super) boot: u64,
    /// The number of alerts under these definitions that were counted, or must not be counted.
    pub(super) counted: u64,
    #[serde(default)]
    pub(super) definitions: u64,
    /// Counts the reports that have changed something. Of two versions, the one with more counts.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(super) revision: u64,
    /// See [`Outcome::own`]. `None` for a node that does not report them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub own: Option<BTreeSet<u32>>,
}

/// The state of a site in one rollout.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct At {
    /// The number of connected nodes.
    pub connected: usize,
    /// `None` before the first report of any of its nodes.
    pub state: Option<State>,
    pub since_ms: i64,
    pub heard_ms: i64,
    /// When its first node received the order; 0 if none has.
    pub told_ms: i64,
    pub problems: Vec<String>,
    pub replaced: Vec<String>,
    pub shadow: Vec<Shadow>,
    /// The highest number of starts of any of its nodes.
    pub starts: u64,
    pub alerts: u64,
}

impl Node {
    pub(super) fn is_connected(&self) -> bool {
        self.connected > 0 || self.is_elsewhere
    }

    /// Applies a report. Returns whether the change must be saved.
    pub(super) fn said(&mut self, now_ms: i64, outcome: Outcome) -> bool {
        let is_other = self.state.is_none() || (self.number, &self.head) != (outcome.number, &outcome.head);
        let (state, problems) = (Some(outcome.state), cut(outcome.problems));
        let own = outcome.own.map(|own| own.into_iter().take(OWN_MAX).collect());
        let has_other_own = own.is_some() && own != self.own;
        if has_other_own {
            self.own = own;
        }
        let news = is_other
            || has_other_own
            || self.state != state
            || self.problems != problems
            || (self.boot, self.definitions) != (outcome.boot, outcome.definitions);
        // The definitions may arrive from another node before the order does, and a rule that always fires does so
        // before the node can report that it has applied them. So all alerts under new definitions count, whenever they
        // started.
        if self.state.is_some() && self.definitions < outcome.definitions {
            self.counted = 0;
        } else if is_other || outcome.definitions < self.definitions {
            self.counted = outcome.alerts;
        }
        self.definitions = outcome.definitions;
        if is_other {
            (self.number, self.head, self.starts, self.alerts) = (outcome.number, outcome.head, 0, 0);
            (self.boot, self.told_ms) = (outcome.boot, now_ms);
            self.replaced.clear();
        } else if self.boot != outcome.boot {
            self.starts += 1;
            self.boot = outcome.boot;
        }
        self.alerts = self.alerts.saturating_add(outcome.alerts.saturating_sub(self.counted));
        self.counted = self.counted.max(outcome.alerts);
        if is_other || self.state != state {
            self.since_ms = now_ms;
        }
        if !outcome.replaced.is_empty() {
            self.replaced = cut(outcome.replaced);
        }
        if outcome.state == State::Applied && self.runs != self.head {
            (self.runs, self.runs_since_ms) = (self.head.clone(), now_ms);
        }
        (self.state, self.problems, self.heard_ms) = (state, problems, now_ms);
        self.shadow = outcome.shadow.into_iter().take(PROBLEMS_MAX).collect();
        self.revision = self.revision.saturating_add(news.into());
        news
    }

    /// The line for the rollout's history.
    pub(super) fn told(&self, site: &str, state: Option<State>) -> String {
        match state {
            Some(State::Applied) if !self.replaced.is_empty() => {
                format!("{site} has applied it, covering its own {}", self.replaced.join(", "))
            }
            Some(State::Applied) => format!("{site} has applied it"),
            Some(State::Rejected) => format!("{site} rejected {}", self.problems.join("; ")),
            Some(State::Received) | None => format!("{site} has received it"),
        }
    }
}

impl Site {
    /// Adds the node if it is new. At the limit it replaces the one that has been silent for longest.
    pub(super) fn node(&mut self, name: &str) -> Option<&mut Node> {
        if !self.nodes.contains_key(name) && self.nodes.len() >= NODES_MAX {
            let away = self.nodes.iter().filter(|(_, node)| !node.is_connected());
            let longest = away.min_by_key(|(_, node)| node.heard_ms)?.0.clone();
            self.nodes.remove(&longest);
        }
        Some(self.nodes.entry(name.to_owned()).or_default())
    }

    /// A site has applied a rollout when all of its connected nodes have, and has rejected it when one of its nodes
    /// has.
    pub(super) fn at(&self, number: u64) -> At {
        let told = self.nodes.values().filter(|node| node.number == number && node.state.is_some());
        let mut at = At { connected: self.connected(), ..At::default() };
        for node in told {
            at.since_ms = at.since_ms.max(node.since_ms);
            at.heard_ms = at.heard_ms.max(node.heard_ms);
            at.told_ms = if at.told_ms == 0 { node.told_ms } else { at.told_ms.min(node.told_ms) };
            at.starts = at.starts.max(node.starts);
            at.alerts = at.alerts.saturating_add(node.alerts);
            at.problems
                .extend(node.problems.iter().filter(|one| !at.problems.contains(one)).cloned().collect::<Vec<_>>());
            at.replaced.extend(node.replaced.iter().cloned());
            node.shadow.iter().for_each(|shadow| at.add(shadow));
        }
        // The site has got another order, or this one again, since the last report of such a node.
        let last_order_ms = self.last_order_ms();
        let is_current = |node: &Node| node.number == number && (node.is_connected() || node.heard_ms >= last_order_ms);
        let has_rejected = |node: &&Node| is_current(node) && node.state == Some(State::Rejected);
        // Disconnected nodes are not waited for, unless all are disconnected.
        let mut counted =
            self.nodes.values().filter(|node| node.is_connected() || (at.connected == 0 && is_current(node)));
        at.state = match self.nodes.values().find(has_rejected) {
            Some(_) => Some(State::Rejected),
            None if counted.clone().any(|node| node.number == number && node.state.is_some()) => {
                let works = counted.all(|node| node.number == number && node.state == Some(State::Applied));
                Some(if works { State::Applied } else { State::Received })
            }
            None => None,
        };
        at
    }

    /// When a node last reported on a new order.
    pub(super) fn last_order_ms(&self) -> i64 {
        self.nodes.values().map(|node| node.told_ms).max().unwrap_or(0)
    }

    pub fn connected(&self) -> usize {
        self.nodes.values().filter(|node| node.is_connected()).count()
    }

    /// The last report of the site, preferably from a connected node.
    pub fn newest(&self) -> Option<&Node> {
        let said = self.nodes.values().filter(|node| node.state.is_some());
        said.max_by_key(|node| (node.is_connected(), node.heard_ms))
    }
}

impl At {
    fn add(&mut self, more: &Shadow) {
        match self.shadow.iter_mut().find(|known| known.rule == more.rule && known.is_stream == more.is_stream) {
            Some(known) => {
                known.fired_old = known.fired_old.saturating_add(more.fired_old);
                known.fired_new = known.fired_new.saturating_add(more.fired_new);
                known.only_old = known.only_old.saturating_add(more.only_old);
                known.only_new = known.only_new.saturating_add(more.only_new);
            }
            None => self.shadow.push(more.clone()),
        }
    }
}

/// Limits the length of text from a site.
fn cut(mut lines: Vec<String>) -> Vec<String> {
    const BYTES_MAX: usize = 512;
    lines.truncate(PROBLEMS_MAX);
    for line in &mut lines {
        let end = (0..=BYTES_MAX.min(line.len())).rev().find(|end| line.is_char_boundary(*end));
        line.truncate(end.unwrap_or(0));
    }
    lines
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}
