//! The alerts that other nodes of the site have raised or changed.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Alert, AlertEffect, AlertState, Alerts, Raiser, Subject, id, id_of, subject};
use crate::{
    ids::Origin,
    limits::ALERTS_OPEN_MAX,
    rule::{Phase, Signal},
    site::SiteView,
    time::{Span, Timestamp},
};

/// Maximum number of pending alerts that peers show.
const PENDING_MAX: usize = 1000;
/// How long after its end another node may still judge the events of an alert.
const JUDGED_AGAIN_WITHIN: Span = Span::from_secs(600);

/// Each so many glimpses have all values, for the peers that have started or missed one.
const ALL_VALUES_EVERY: u64 = 10;

/// What changes too often to be stored.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Glimpse {
    pub pending: Vec<Alert>,
    /// Id, value and peak of the firing alerts for which the sender has just judged a reading. They count whatever their time,
    /// because the clock of a device can be set back.
    pub values: Vec<(String, f64, f64)>,
    /// The same after the time of the reading, also those that the sender has from a peer. The later reading counts, so all
    /// nodes agree when the one that has judged it is gone.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dated: Vec<(Timestamp, (String, f64, f64))>,
}

impl Alerts {
    pub fn set_site(&mut self, site: Arc<SiteView>) {
        self.pending_at.retain(|peer, _| site.live.as_ref().is_some_and(|live| live.contains(peer)));
        self.site = site;
    }

    /// Joins a peer's version of an alert with this node's.
    pub fn merge(&mut self, now: Timestamp, theirs: Alert, out: &mut Vec<AlertEffect>) {
        let subject = subject(&theirs);
        let known = self.stored(&theirs.id).filter(|alert| alert.state != AlertState::Pending).cloned();
        let alert = match &known {
            _ if !is_sound(&theirs) => return,
            Some(known) => known.joined(&theirs),
            None if self.has_no_room(now, &theirs) => return,
            None => theirs,
        };
        // Values change without being stored.
        let is_same = |known: &Alert| {
            let without_values = |alert: &Alert| Alert { value: 0.0, peak: 0.0, ..alert.clone() };
            without_values(known) == without_values(&alert)
        };
        if known.as_ref().is_some_and(is_same) {
            return;
        }
        if let Some(told) = alert.notified.filter(|told| self.voice.told_at(&subject) < Some(*told)) {
            let is_restless = self.quiet_until(told, &subject).is_some();
            self.voice.remember(&subject, told, is_restless);
            self.voice.count_in_storm(&subject.0, told, self.settings.storm_count);
        }
        if self.open_ids.contains_key(&alert.id) {
            self.take_open(&subject);
            self.voice.leave(&subject);
        }
        out.push(AlertEffect::Merged(alert.clone()));
        if alert.state == AlertState::Resolved {
            return self.file(subject, alert, out);
        }
        self.withdraw(now, &subject, now, out);
        let Some(rival) = self.take_open(&subject) else { return self.reopen(subject, alert) };
        // Two nodes have raised one condition without knowing of each other. The later alert takes over.
        let (earlier, later) =
            if (rival.since, &rival.id) < (alert.since, &alert.id) { (rival, alert) } else { (alert, rival) };
        let (end, end_due) = (Some(later.since), earlier.is_told().then_some(now));
        let earlier =
            Alert { state: AlertState::Resolved, resolved: end, cleared: end, end_due, changed: now, ..earlier };
        out.extend([AlertEffect::Changed(earlier.clone()), AlertEffect::Merged(later.clone())]);
        self.file(subject.clone(), earlier, out);
        self.reopen(subject, later);
    }

    /// The site has ended this alert and forgotten it, while this node was away or since its backup was made. The
    /// receivers know of the end, so they are told nothing. A peer that still has the true end replaces this one.
    pub fn ended_earlier(&mut self, now: Timestamp, id: &str, out: &mut Vec<AlertEffect>) {
        let Ok(alert) = self.firing(id) else { return };
        let alert = alert.ended_by(now);
        let subject = subject(&alert);
        self.take_open(&subject);
        self.voice.leave(&subject);
        out.push(AlertEffect::Merged(alert.clone()));
        self.file(subject, alert, out);
    }

    /// The pending alerts of this node, and the values that have changed since the last call.
    pub fn glimpse(&mut self) -> Glimpse {
        self.glimpses += 1;
        let has_all = self.glimpses.is_multiple_of(ALL_VALUES_EVERY);
        if has_all {
            self.valued_at.retain(|subject, _| self.open.contains_key(subject));
        }
        let revalued = std::mem::take(&mut self.revalued);
        let values =
            |subject: &Subject| self.open.get(subject).map(|alert| (alert.id.clone(), alert.value, alert.peak));
        let dated = self.valued_at.iter().filter(|(subject, _)| has_all || revalued.contains(subject));
        let pending = self.open.values().filter(|alert| alert.state == AlertState::Pending);
        Glimpse {
            pending: pending.take(PENDING_MAX).cloned().collect(),
            values: revalued.iter().filter_map(values).collect(),
            dated: dated.filter_map(|(subject, at)| Some((*at, values(subject)?))).collect(),
        }
    }

    pub fn show(&mut self, peer: Origin, Glimpse { mut pending, values, dated }: Glimpse) {
        pending.retain(|alert| alert.state == AlertState::Pending);
        pending.truncate(PENDING_MAX);
        self.pending_at.insert(peer, pending);
        for (id, value, peak) in values {
            if let Ok(alert) = self.firing(&id) {
                (alert.value, alert.peak) = (value, peak);
                let subject = subject(alert);
                self.valued_at.remove(&subject);
            }
        }
        for (at, (id, value, peak)) in dated {
            if let Ok(subject) = self.firing(&id).map(|alert| subject(alert)) {
                self.revalue(subject, at, value, peak);
            }
        }
    }

    /// Takes the value of an open alert, unless it has that of a later reading.
    pub(super) fn revalue(&mut self, subject: Subject, at: Timestamp, value: f64, peak: f64) {
        let is_later = self.valued_at.get(&subject).is_none_or(|known| *known < at);
        let Some(alert) = self.open.get_mut(&subject).filter(|_| is_later) else { return };
        (alert.value, alert.peak) = (value, peak);
        if self.site.has_peers {
            self.valued_at.insert(subject, at);
        }
    }

    /// Ends the pending alerts of devices that another node judges now.
    pub fn leave(&mut self, now: Timestamp, is_away: impl Fn(&str) -> bool, out: &mut Vec<AlertEffect>) {
        let left = self.open.values().filter(|alert| alert.state == AlertState::Pending && is_away(&alert.key));
        for subject in left.map(subject).collect::<Vec<_>>() {
            self.withdraw(now, &subject, now, out);
        }
    }

    /// When the occurrence ended of which a signal says that it holds, if the site knows that.
    pub fn end_of(&self, signal: &Signal) -> Option<Timestamp> {
        let holds = self.site.has_peers && matches!(signal.phase, Phase::Pending | Phase::Firing);
        let subject = holds.then(|| self.subject_of(signal))?;
        let alert = self.last_before(&subject, signal.since)?;
        alert.cleared.filter(|_| alert.since == signal.since && !self.is_continued(&subject, &alert.id))
    }

    /// Has the next glimpse tell the value of an alert.
    pub(super) fn note_value(&mut self, subject: Subject, at: Timestamp) {
        if self.site.has_peers {
            self.valued_at.insert(subject.clone(), at);
            self.revalued.insert(subject);
        }
    }

    pub(super) fn raiser(&self) -> Option<Raiser> {
        self.site.has_peers.then(|| Raiser { origin: self.site.me, name: self.site.name.clone() })
    }

    pub(super) fn pending_elsewhere(&self) -> impl Iterator<Item = &Alert> {
        let is_unknown =
            |alert: &&Alert| !self.open.contains_key(&subject(alert)) && !self.resolved.contains_key(&alert.id);
        self.pending_at.values().flatten().filter(is_unknown)
    }

    /// Whether an occurrence begins within one that has just ended: a node has judged events that were sent again,
    /// without the ones before.
    pub(super) fn is_covered(&self, now: Timestamp, subject: &Subject, since: Timestamp) -> bool {
        self.last_before(subject, since).is_some_and(|alert| {
            alert.cleared.is_some_and(|end| since < end) && now.since(alert.changed) < JUDGED_AGAIN_WITHIN
        })
    }

    /// The rule still fires here, and has no alert: another node, which knew less, has ended it, or it was refused.
    pub(super) fn raise_again(
        &mut self,
        now: Timestamp,
        subject: Subject,
        signal: &Signal,
        out: &mut Vec<AlertEffect>,
    ) {
        let all = (subject.clone(), Timestamp::MIN)..=(subject.clone(), Timestamp::MAX);
        if self.episodes.range(all).next().is_none() && self.open.len() < ALERTS_OPEN_MAX {
            return self.raise(now, subject, signal, AlertState::Firing, out);
        }
        let end = self.last_before(&subject, signal.at).and_then(|alert| alert.cleared);
        if end.is_some_and(|end| signal.since <= end && end < signal.at) {
            self.raise(now, subject, &Signal { since: signal.at, ..signal.clone() }, AlertState::Firing, out);
        }
    }

    /// The last resolved alert that began until then, if the site has other nodes.
    fn last_before(&self, subject: &Subject, at: Timestamp) -> Option<&Alert> {
        let earlier = self.site.has_peers.then(|| (subject.clone(), Timestamp::MIN)..=(subject.clone(), at))?;
        self.resolved.get(self.episodes.range(earlier).next_back()?.1)
    }

    /// Whether an alert would be refused, or forgotten at once.
    fn has_no_room(&self, now: Timestamp, alert: &Alert) -> bool {
        if self.open_ids.contains_key(&alert.id) {
            return false;
        }
        if alert.state != AlertState::Resolved {
            return self.open.len() >= ALERTS_OPEN_MAX;
        }
        if alert.is_out_of_service() && self.rules.contains_key(&alert.rule) {
            return false;
        }
        let is_full = self.resolved_order.len() >= self.settings.keep_resolved_max as usize;
        let oldest = self.resolved_order.front().and_then(|id| self.resolved.get(id));
        alert.changed < now.saturating_sub(self.settings.keep_resolved)
            || is_full && oldest.is_some_and(|oldest| alert.changed <= oldest.changed)
    }

    fn reopen(&mut self, subject: Subject, alert: Alert) {
        match alert.notified {
            None => self.voice.wait(&subject, Timestamp::MIN),
            Some(_) => self.voice.leave(&subject),
        }
        self.put_open(subject, alert);
    }

    fn file(&mut self, subject: Subject, alert: Alert, out: &mut Vec<AlertEffect>) {
        if !self.resolved.contains_key(&alert.id) {
            let is_earlier = |id: &String| self.resolved.get(id).is_none_or(|other| other.changed <= alert.changed);
            let at = self.resolved_order.partition_point(is_earlier);
            self.resolved_order.insert(at, alert.id.clone());
        }
        self.voice.ended(&subject, &alert);
        self.put_resolved(subject, alert);
        self.make_room(out);
    }
}

fn is_sound(alert @ Alert { id, rule, key, since, state, fired, .. }: &Alert) -> bool {
    let is_named_rightly = *id == id_of(&subject(alert), key, *since) || *id == id::of_reported(rule, key, *since);
    is_named_rightly && fired.is_some() && *state != AlertState::Pending
}
