//! The one rule by which two versions of an alert become one: at the nodes of a site, in a cloud, and at other sites.
//!
//! Each field takes the greater or the lesser of two values in a fixed order. So the order of versions does not matter,
//! and joining a version again changes nothing.

use std::{cmp::Reverse, collections::BTreeMap};

use super::{Alert, AlertState};
use crate::time::Timestamp;

impl Alert {
    /// Adds this version to alerts by id. Returns whether that has changed them.
    pub fn join_into(self, all: &mut BTreeMap<String, Alert>) -> bool {
        let Some(known) = all.get_mut(&self.id) else { return all.insert(self.id.clone(), self).is_none() };
        let joined = known.joined(&self);
        let has_changed = joined != known.joined(known);
        *known = joined;
        has_changed
    }

    #[must_use]
    pub fn joined(&self, other: &Alert) -> Alert {
        let further = if progress(other) > progress(self) { other } else { self };
        let raised = if origin(other) < origin(self) { other } else { self };
        let both = [self, other];
        let earliest = |time: fn(&Alert) -> Option<Timestamp>| both.into_iter().filter_map(time).min();
        let is_told = both.iter().any(|alert| alert.is_told());
        let notified = both.iter().filter(|alert| alert.is_told() == is_told).filter_map(|alert| alert.notified).min();
        let is_end_told =
            |alert: &&Alert| alert.state == AlertState::Resolved && alert.is_told() && alert.end_due.is_none();
        let is_end_due = is_told && !both.iter().any(is_end_told);
        let acknowledged = match (&self.acknowledged, &other.acknowledged) {
            (Some(one), Some(other)) => Some(one.joined(other)),
            (one, other) => one.clone().or_else(|| other.clone()),
        };
        Alert {
            fired: earliest(|alert| alert.fired),
            cleared: earliest(|alert| alert.cleared),
            acknowledged,
            repeats: self.repeats.max(other.repeats),
            notified,
            digested: notified.is_some() && !is_told,
            end_due: earliest(end_due).filter(|_| is_end_due),
            changed: further.changed,
            state: further.state,
            resolved: further.resolved,
            resolved_by: further.resolved_by.clone(),
            value: further.value,
            peak: further.peak,
            is_of_device: self.is_of_device || other.is_of_device,
            ..raised.clone()
        }
    }
}

/// The state never goes back, and the earliest end counts.
fn progress(alert: &Alert) -> impl Ord {
    let end = Reverse((alert.resolved, &alert.resolved_by));
    (alert.state, end, alert.changed, alert.value.to_bits(), alert.peak.to_bits())
}

/// What the node that raised the alert has filled in.
fn origin(alert: &Alert) -> impl Ord {
    (&alert.node, &alert.message, alert.severity, &alert.metric, &alert.facts)
}

/// A node may have ended the alert without knowing that another one has reported its beginning. Then the end is due at once.
fn end_due(alert: &Alert) -> Option<Timestamp> {
    if alert.is_told() { alert.end_due } else { alert.resolved }
}
