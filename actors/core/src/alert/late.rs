//! Episodes that a run has found in history. People may have acted on the known alerts, so these never change.

use super::{Alert, AlertEffect, AlertState, Alerts};
use crate::{rule::Occurrence, time::Timestamp};

impl Alerts {
    /// Whether an alert that has fired holds at some time of an episode.
    pub fn knows(&self, episode: &Occurrence) -> bool {
        let subject = self.subject_of(&episode.fired);
        let since = episode.fired.since;
        let overlaps = |alert: &Alert| {
            let end = if alert.is_unfinished() { None } else { alert.cleared.or(alert.resolved) };
            alert.since == since || alert.since < episode.end() && end.is_none_or(|end| since < end)
        };
        let earlier = self.episodes.range((subject.clone(), Timestamp::MIN)..=(subject.clone(), episode.end()));
        let mut ended = earlier.rev().filter_map(|(_, id)| self.resolved.get(id));
        let open = self.open.get(&subject).filter(|alert| alert.fired.is_some());
        // The alerts of one subject follow each other, so only the last two can reach the episode.
        open.is_some_and(overlaps) || ended.by_ref().take(2).any(overlaps)
    }

    /// Adds an episode as an alert that has ended and waits to be seen, unless it has not ended or is known. It is
    /// over, so nobody is notified.
    pub fn add_ended(&mut self, now: Timestamp, episode: &Occurrence, out: &mut Vec<AlertEffect>) {
        let subject = self.subject_of(&episode.fired);
        let is_new = self.rules.contains_key(&subject.0) && !self.knows(episode);
        let Some(cleared) = episode.cleared.as_ref().filter(|_| is_new) else { return };
        let alert = Alert {
            resolved: Some(cleared.at),
            cleared: Some(cleared.at),
            value: cleared.value,
            peak: episode.peak,
            ..self.new_alert(now, &subject, &episode.fired, AlertState::Resolved)
        };
        out.push(AlertEffect::Changed(alert.clone()));
        self.resolved_order.push_back(alert.id.clone());
        self.put_resolved(subject, alert);
        self.make_room(out);
    }
}
