//! Alerts that an operator resolves while their rule still fires.
//!
//! That takes the alert *out of service*, which is meant for a dismantled device. It stays in the list until its
//! condition ends. The next reading that meets the condition opens a successor.

use super::{ActionError, Alert, AlertEffect, AlertState, Alerts, Subject, id, subject};
use crate::{
    limits::ALERTS_OPEN_MAX,
    planted::{self, Bug},
    rule::Signal,
    time::{Span, Timestamp},
};

/// A successor begins so long after the alert that it follows. So it has an id of its own, which is the same at all
/// nodes, and still shows since when the condition holds.
const STEP: Span = Span(1_000);
/// So many successors in a row are recognized by their beginning.
const SUCCESSORS_MAX: i64 = 1000;

impl Alerts {
    /// Resolves a firing alert on behalf of the operator `by`.
    ///
    /// # Errors
    /// When the alert does not exist or is not firing.
    pub fn resolve(
        &mut self,
        now: Timestamp,
        id: &str,
        by: &str,
        out: &mut Vec<AlertEffect>,
    ) -> Result<(), ActionError> {
        let alert = self.firing(id)?;
        let subject = subject(alert);
        if id::is_reported(id) {
            // No rule will say that the condition has ended.
            alert.cleared = Some(now);
        } else {
            self.by_hand.insert(subject.clone(), id.to_owned());
        }
        self.close(now, &subject, now, Some(by.to_owned()), out);
        Ok(())
    }

    /// A reading has met the condition of an alert that is out of service.
    pub(super) fn return_to_service(
        &mut self,
        now: Timestamp,
        subject: Subject,
        signal: &Signal,
        out: &mut Vec<AlertEffect>,
    ) {
        if self.open.len() >= ALERTS_OPEN_MAX || planted::is(Bug::StayOutOfService) {
            return;
        }
        let Some(closed) = self.by_hand.remove(&subject).and_then(|id| self.resolved.get_mut(&id)) else { return };
        let since = closed.since.saturating_add(STEP);
        closed.cleared = Some(since);
        closed.changed = now;
        out.push(AlertEffect::Changed(closed.clone()));
        let facts = Vec::from_iter(closed.facts.clone());
        self.raise(now, subject, &Signal { since, facts, ..signal.clone() }, AlertState::Firing, out);
    }

    /// Whether a rule that has lost its state fires anew by a reading, while its alert is out of service.
    pub(super) fn fires_anew(&self, subject: &Subject, signal: &Signal) -> bool {
        let Some(closed) = self.by_hand.get(subject).and_then(|id| self.resolved.get(id)) else { return false };
        let needs_reading = self.rules.get(&subject.0).is_some_and(|rule| !rule.is_of_silence);
        needs_reading && signal.since > closed.since
    }

    /// Whether an alert continues one that was resolved by hand, and so is of the same episode.
    pub fn is_successor(&self, alert: &Alert) -> bool {
        let before = self.episodes.get(&(subject(alert), alert.since.saturating_sub(STEP)));
        before.is_some_and(|id| self.succeeds(alert, id))
    }

    /// Whether an alert continues the one with this id.
    pub(super) fn succeeds(&self, alert: &Alert, id: &str) -> bool {
        let has_successor = |first: &&Alert| first.cleared == Some(first.since.saturating_add(STEP));
        self.resolved.get(id).filter(has_successor).is_some_and(|first| may_succeed(alert, first.since))
    }

    /// Whether a successor of the alert with this id is open or out of service.
    pub(super) fn is_continued(&self, subject: &Subject, id: &str) -> bool {
        let unfinished = self.open.get(subject).or_else(|| self.resolved.get(self.by_hand.get(subject)?));
        unfinished.is_some_and(|alert| self.succeeds(alert, id))
    }

    pub(super) fn is_by_hand(&self, id: &str) -> bool {
        self.resolved.get(id).is_some_and(|alert| self.by_hand.get(&subject(alert)).is_some_and(|of| of == id))
    }

    /// Ends the alerts of removed rules. Those that are no longer out of service can expire again.
    pub(super) fn tidy_by_hand(&mut self, now: Timestamp, out: &mut Vec<AlertEffect>) {
        let orphans = if self.site.lacks_definitions { Vec::new() } else { std::mem::take(&mut self.orphans_by_hand) };
        for id in orphans {
            // A peer may have the rule in its file.
            let is_own = |alert: &&mut Alert| alert.is_out_of_service() && self.site.is_own(alert.origin());
            if let Some(alert) = self.resolved.get_mut(&id).filter(is_own) {
                alert.cleared = Some(now);
                out.push(AlertEffect::Changed(alert.clone()));
            }
        }
        let ended = Vec::from_iter(self.spared.iter().filter(|id| !self.is_by_hand(id)).cloned());
        for id in ended {
            self.spared.remove(&id);
            if self.resolved.contains_key(&id) {
                self.resolved_order.push_back(id);
            }
        }
        self.make_room(out);
    }
}

/// Whether an alert has the beginning of a successor of one that began at `since`.
pub(super) fn may_succeed(alert: &Alert, since: Timestamp) -> bool {
    let later = alert.since.since(since).0;
    later % STEP.0 == 0 && (1..=SUCCESSORS_MAX).contains(&(later / STEP.0))
}
