//! Alerts: turns the signals of rules into alerts, and decides about notifications.
//!
//! ```text
//!          Pending            Firing                 Cleared, or resolved by an operator
//! (none) ─────────► pending ─────────► firing ───────────────────────────────────► resolved ──► (forgotten)
//!                      │ Withdrawn
//!                      ▼
//!                   resolved, never fired
//! ```
//!
//! An acknowledgement is a mark, which a firing alert and a resolved one can get. [`Status`] combines both.
//!
//! An alert is one occurrence of a rule's condition for one key (a device, or the key of a pane). Its id is computed
//! from rule, key and `since`, so that signals that are repeated after a recovery find the alert that they created
//! before.
//!
//! Invariants
//! 1. For each (rule, key) at most one alert is open, that is pending or firing.
//! 2. A signal that was processed before changes nothing and causes no notification.
//! 3. Every alert that fired and whose condition cleared is resolved once.
//! 4. While a rule's condition holds, its alert is open or [out of service](by_hand).
//! 5. Within a rule's `quiet` at most two notifications report that a (rule, key) fires. The second one is sent when
//!    the alert fires again after its resolution was reported; the resolution of that one is reported when `quiet`
//!    ends. Alerts in between are stored and counted, and reported then if they still fire. So the last notification is
//!    correct, at the latest when `quiet` ends.
//! 6. A resolution is reported only when the firing was reported in a notification of its own.
//! 7. For each rule at most `storm_count` notifications of firing alerts are sent within `storm_window`. Further alerts
//!    wait for a digest; at most one is sent per `digest_every`. Alerts that are resolved while they wait are counted
//!    in it.
//!
//! In a site every node has all alerts that have fired. [`Alerts::merge`] joins those of peers, in any order. Whichever
//! node judges a device changes its alerts. Delayed notifications come from the node that raised the alert.
//!
//! Clocks: `since`, `fired` and `resolved` are event times from the signals. Quiet periods, storms and retention use
//! the node's wall clock `now`. When it is set back, a quiet period lasts at most twice as long.
//!
//! Limits: [`ALERTS_OPEN_MAX`] open alerts (more are refused), `keep_resolved_max` resolved ones, and the notification
//! times of [`ALERT_KEYS_MAX`](crate::limits::ALERT_KEYS_MAX) pairs of rule and key. [`AlertCounters`] counts how often
//! each limit applied.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    forgotten::Forgotten,
    ids::Origin,
    limits::ALERTS_OPEN_MAX,
    planted::{self, Bug},
    rule::{Condition, Phase, RuleSpec, Severity, Signal},
    site::SiteView,
    time::{Span, Timestamp},
    window::{GroupBy, NODE_KEY, WindowSpec},
};

mod acknowledged;
mod audience;
mod by_hand;
mod cause;
mod details;
mod hours;
mod id;
mod join;
mod late;
mod local_time;
mod message;
mod model;
mod notify;
mod peers;
mod reported;
mod status;

pub use acknowledged::Acknowledged;
pub use audience::{Audience, Standing, Step, is_open};
pub use cause::Cause;
pub use details::Details;
pub use hours::{BadHours, Hours};
pub use local_time::LocalTime;
pub(crate) use message::placeholders;
pub use message::{limit, number};
pub use model::{Alert, AlertEffect, AlertFilter, AlertState, Notification, NotificationKind, Raiser};
use notify::Voice;
pub use peers::Glimpse;
pub use reported::{ReportError, Reported};
pub use status::{BY_NODE, Status, is_about_node};

/// How the node reports and retains alerts.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AlertSettings {
    /// Maximum number of notifications of one rule within `storm_window`, from 1 to 10000. Further ones become a
    /// digest. Default: 20.
    pub storm_count: u32,
    /// Period for `storm_count`. At least 1s. Default: 60s.
    pub storm_window: Span,
    /// How often the node sends a digest while a storm lasts. At least 1s. Default: 60s.
    pub digest_every: Span,
    /// How long resolved alerts stay in the list, where they can be acknowledged. The journal of alerts has them for
    /// `retention.alert`. At least 1s. Default: 400d.
    pub keep_resolved: Span,
    /// Maximum number of resolved alerts in that list, from 100 to 1000000. Default: 10000.
    pub keep_resolved_max: u32,
}

impl Default for AlertSettings {
    fn default() -> AlertSettings {
        AlertSettings {
            storm_count: 20,
            storm_window: Span::from_secs(60),
            digest_every: Span::from_secs(60),
            keep_resolved: Span::from_secs(400 * 86_400),
            keep_resolved_max: 10_000,
        }
    }
}

impl AlertSettings {
    /// The problems of the settings, by keys of `alerts`.
    pub fn problems(&self) -> Vec<crate::problem::SpecProblem> {
        let count = |key: &str, value: u32, range: std::ops::RangeInclusive<u32>| {
            let message = format!("must be from {} to {}", range.start(), range.end());
            (!range.contains(&value)).then(|| crate::problem::SpecProblem::new(format!("alerts.{key}"), message))
        };
        let span = |key: &str, value: Span| {
            let short = value < Span::from_secs(1);
            short.then(|| crate::problem::SpecProblem::new(format!("alerts.{key}"), "must be at least 1s"))
        };
        [
            count("storm_count", self.storm_count, 1..=10_000),
            count("keep_resolved_max", self.keep_resolved_max, 100..=1_000_000),
            span("storm_window", self.storm_window),
            span("digest_every", self.digest_every),
            span("keep_resolved", self.keep_resolved),
        ]
        .into_iter()
        .flatten()
        .collect()
    }
}

/// The life cycles of all alerts of a site.
#[derive(Debug)]
pub struct Alerts {
    settings: AlertSettings,
    rules: BTreeMap<Arc<str>, Rule>,
    open: BTreeMap<Subject, Alert>,
    /// The subject of the open alert with an id.
    open_ids: BTreeMap<String, Subject>,
    resolved: BTreeMap<String, Alert>,
    /// Ids of `resolved`, in the order of their resolution.
    resolved_order: VecDeque<String>,
    /// Ids of `resolved`, by their subject and beginning.
    episodes: BTreeMap<(Subject, Timestamp), String>,
    /// Alerts that an operator resolved while their condition still holds.
    by_hand: BTreeMap<Subject, String>,
    /// Those of them that are too old for `resolved_order`. They stay until their condition has ended.
    spared: BTreeSet<String>,
    /// The same for rules that no longer exist.
    orphans_by_hand: Vec<String>,
    voice: Voice,
    /// Open alerts of rules that no longer exist.
    orphans: Vec<Subject>,
    counters: AlertCounters,
    site: Arc<SiteView>,
    /// Ended alerts are forgotten by this time, if it is before the clock.
    proven: Timestamp,
    /// The pending alerts of each peer, which are only shown.
    pending_at: BTreeMap<Origin, Vec<Alert>>,
    /// Firing alerts whose values have changed since the last [`Glimpse`].
    revalued: BTreeSet<Subject>,
    /// The times of the readings whose values the open alerts show. Only for a node with peers.
    valued_at: BTreeMap<Subject, Timestamp>,
    glimpses: u64,
}

/// Stands in `resolved_by` instead of an operator.
const REMOVED_RULE: &str = "removed rule";
/// The same for an alert whose end the site has forgotten.
const ENDED_EARLIER: &str = "ended earlier";

/// How often a node looks whether it must report what another one has delayed.
const LOOK_AGAIN: Span = Span::from_secs(1);

/// Rule and key.
type Subject = (Arc<str>, Arc<str>);

/// The properties of a rule that alerts need.
#[derive(Clone, Debug)]
struct Rule {
    severity: Severity,
    quiet: Span,
    template: String,
    is_on_window: bool,
    is_of_device: bool,
    is_of_silence: bool,
}

/// Events that are not visible in the alerts themselves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlertCounters {
    /// Alerts that were not opened because too many are open.
    pub refused: u64,
    /// Resolved alerts that were forgotten early because of the limit.
    pub forgotten_early: u64,
    /// Signals without new information.
    pub repeated: u64,
    /// Alerts that started to fire within the quiet period of a notification.
    pub quieted: u64,
    /// Firing alerts that went into a digest.
    pub digested: u64,
}

/// Why an alert cannot be acknowledged or resolved.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ActionError {
    #[error("there is no alert `{0}`")]
    Unknown(String),
    #[error("the alert is not firing")]
    NotFiring,
}

impl Alerts {
    /// The rules should have no problems; otherwise these only affect the text of messages.
    pub fn new(rules: &[RuleSpec], windows: &[WindowSpec], settings: AlertSettings) -> Alerts {
        let rule = |spec: &RuleSpec| {
            let template = spec.message.clone().unwrap_or_else(|| message::default_text(spec));
            let is_on_window = matches!(spec.when, Condition::Window { .. });
            let is_of_device = match &spec.when {
                Condition::Window { window, .. } => {
                    windows.iter().any(|of| of.name == *window && of.by == GroupBy::Device)
                }
                _ => true,
            };
            let is_of_silence = matches!(spec.when, Condition::Silence { .. });
            let rule = Rule {
                severity: spec.severity,
                quiet: spec.quiet,
                template,
                is_on_window,
                is_of_device,
                is_of_silence,
            };
            (spec.name.as_str().into(), rule)
        };
        Alerts {
            settings,
            // Shadow rules raise no alerts.
            rules: rules.iter().filter(|spec| !spec.shadow).map(rule).collect(),
            open: BTreeMap::new(),
            open_ids: BTreeMap::new(),
            resolved: BTreeMap::new(),
            resolved_order: VecDeque::new(),
            by_hand: BTreeMap::new(),
            spared: BTreeSet::new(),
            orphans_by_hand: Vec::new(),
            voice: Voice::new(rules.iter().map(|rule| rule.quiet).max().unwrap_or(Span::ZERO)),
            orphans: Vec::new(),
            counters: AlertCounters::default(),
            episodes: BTreeMap::new(),
            site: Arc::default(),
            proven: Timestamp::MAX,
            pending_at: BTreeMap::new(),
            revalued: BTreeSet::new(),
            valued_at: BTreeMap::new(),
            glimpses: 0,
        }
    }

    pub fn set_proven(&mut self, proven: Timestamp) {
        self.proven = proven;
    }

    /// Restores the alerts from the store, in any order. Call it before the first signal.
    pub fn load(&mut self, mut alerts: Vec<Alert>) {
        alerts.sort_by(|a, b| (a.changed, &a.id).cmp(&(b.changed, &b.id)));
        for alert in alerts {
            let subject = subject(&alert);
            match alert.notified {
                Some(told) => {
                    let is_restless = self.quiet_until(told, &subject).is_some();
                    self.voice.remember(&subject, told, is_restless);
                    self.voice.ended(&subject, &alert);
                }
                None => self.voice.repeated(&subject, alert.repeats),
            }
            if alert.state != AlertState::Resolved {
                if !self.rules.contains_key(&subject.0) && !id::is_reported(&alert.id) {
                    self.orphans.push(subject.clone());
                } else if alert.state == AlertState::Firing && alert.notified.is_none() {
                    self.voice.wait(&subject, Timestamp::MIN);
                }
                self.put_open(subject, alert);
                continue;
            }
            if alert.is_out_of_service() && !self.rules.contains_key(&subject.0) {
                self.orphans_by_hand.push(alert.id.clone());
            }
            self.resolved_order.push_back(alert.id.clone());
            self.put_resolved(subject, alert);
        }
    }

    /// Processes a signal. `now` is the node's wall clock.
    pub fn handle(&mut self, now: Timestamp, signal: Signal, out: &mut Vec<AlertEffect>) {
        let subject = self.subject_of(&signal);
        if !self.rules.contains_key(&subject.0) {
            self.counters.repeated += 1;
            return;
        }
        match signal.phase {
            Phase::Pending => self.raise(now, subject, &signal, AlertState::Pending, out),
            Phase::Firing if self.fires_anew(&subject, &signal) => self.return_to_service(now, subject, &signal, out),
            Phase::Firing => self.raise(now, subject, &signal, AlertState::Firing, out),
            Phase::Cleared => self.clear(now, &subject, &signal, out),
            Phase::Standing => self.stand(now, subject, &signal, out),
            Phase::Restated => self.restate(subject, &signal),
            Phase::Withdrawn => {
                let id = id_of(&subject, &signal.key, signal.since);
                // The rules that a recovery has rebuilt do not know that the clock has fired it.
                let has_fired = |alert: &Alert| alert.id == id && alert.fired.is_some();
                if self.open.get(&subject).is_some_and(has_fired) || self.by_hand.get(&subject) == Some(&id) {
                    self.clear(now, &subject, &signal, out);
                } else if self.open.get(&subject).is_some_and(|alert| alert.id == id || alert.since >= signal.since) {
                    self.withdraw(now, &subject, signal.at, out);
                } else {
                    self.counters.repeated += 1;
                }
            }
        }
    }

    /// Sends notifications whose quiet period has ended and digests that are due, and forgets old alerts. Returns the
    /// time of the next call; [`Timestamp::MAX`] when nothing is scheduled.
    pub fn tick(&mut self, now: Timestamp, out: &mut Vec<AlertEffect>) -> Timestamp {
        let orphans = if self.site.lacks_definitions { Vec::new() } else { std::mem::take(&mut self.orphans) };
        for subject in orphans {
            // A peer may have the rule in its file.
            if self.open.get(&subject).is_some_and(|alert| self.site.is_own(alert.origin())) {
                self.close(now, &subject, now, Some(REMOVED_RULE.into()), out);
            }
        }
        self.tidy_by_hand(now, out);
        for id in self.voice.ends_due(now) {
            let Some(alert) = self.resolved.get_mut(&id).filter(|alert| alert.end_due.is_some()) else { continue };
            if !self.site.continues(alert.origin()) {
                self.voice.end_later(now.saturating_add(LOOK_AGAIN), id);
                continue;
            }
            (alert.end_due, alert.changed) = (None, now);
            let subject = subject(alert);
            out.push(AlertEffect::Changed(alert.clone()));
            out.push(AlertEffect::Notify(Notification::of(NotificationKind::Resolved, now, alert)));
            self.voice.ended(&subject, alert);
        }
        for subject in self.voice.due(now) {
            if let Some(until) = self.quiet_until(now, &subject) {
                self.voice.wait(&subject, until);
            } else if self.open.get(&subject).is_some_and(|alert| !self.site.continues(alert.origin())) {
                self.voice.wait(&subject, now.saturating_add(LOOK_AGAIN));
            } else if let Some(notification) = self.tell(now, &subject) {
                out.extend(self.open.get(&subject).cloned().map(AlertEffect::Changed));
                out.push(AlertEffect::Notify(notification));
            }
        }
        for (rule, digest) in self.voice.digests(now, self.settings.digest_every) {
            self.send_digest(now, &rule, digest, out);
        }
        let forget_before = now.min(self.proven).saturating_sub(self.settings.keep_resolved);
        let mut next = self.voice.next_due();
        while let Some(oldest) = self.resolved_order.front().and_then(|id| self.resolved.get(id)) {
            if oldest.changed >= forget_before {
                next = next.min(oldest.changed.saturating_add(self.settings.keep_resolved).saturating_add(Span(1)));
                break;
            }
            self.forget_oldest(out);
        }
        next
    }

    /// Marks an alert as seen by `by`, whether it still fires or not. Repeated calls change nothing.
    ///
    /// # Errors
    /// When the alert does not exist or is pending.
    pub fn acknowledge(
        &mut self,
        now: Timestamp,
        id: &str,
        by: &str,
        out: &mut Vec<AlertEffect>,
    ) -> Result<(), ActionError> {
        if self.stored(id).is_some_and(|alert| alert.acknowledged.is_some()) {
            return Ok(());
        }
        let alert = self.touch(now, id)?;
        alert.acknowledged = Some(Acknowledged::new(by, now));
        out.push(AlertEffect::Changed(alert.clone()));
        Ok(())
    }

    /// Takes back an ended alert that was forgotten, so that it can be acknowledged.
    pub fn recall(&mut self, alert: Alert) {
        if alert.state == AlertState::Resolved && self.stored(&alert.id).is_none() {
            self.resolved_order.push_back(alert.id.clone());
            self.episodes.insert((subject(&alert), alert.since), alert.id.clone());
            self.resolved.insert(alert.id.clone(), alert);
        }
    }

    /// Dates a change of an alert that has fired, and returns the alert.
    fn touch(&mut self, now: Timestamp, id: &str) -> Result<&mut Alert, ActionError> {
        if let Some(place) = self.resolved.get(id).and_then(|_| self.resolved_order.iter().rposition(|of| of == id)) {
            self.resolved_order.remove(place);
            self.resolved_order.push_back(id.to_owned());
        }
        let alert = if self.resolved.contains_key(id) {
            self.resolved.get_mut(id).ok_or(ActionError::NotFiring)?
        } else {
            self.firing(id)?
        };
        alert.changed = now;
        Ok(alert)
    }

    /// Deletes the alerts of forgotten devices, and sends no notification.
    pub fn erase(&mut self, forgotten: &Forgotten, out: &mut Vec<AlertEffect>) {
        let is_covered = |alert: &&Alert| forgotten.by_time().covers_alert(alert);
        let covered = Vec::from_iter(self.open.values().chain(self.resolved.values()).filter(is_covered).cloned());
        for alert in covered {
            let subject = subject(&alert);
            if self.open_ids.contains_key(&alert.id) {
                self.take_open(&subject);
                self.voice.leave(&subject);
            }
            self.forget(alert.id, out);
        }
        self.resolved_order.retain(|id| self.resolved.contains_key(id));
    }

    pub fn get(&self, id: &str) -> Option<&Alert> {
        self.stored(id).or_else(|| self.pending_elsewhere().find(|alert| alert.id == id))
    }

    fn stored(&self, id: &str) -> Option<&Alert> {
        self.open_ids.get(id).and_then(|subject| self.open.get(subject)).or_else(|| self.resolved.get(id))
    }

    /// All alerts, in no particular order.
    pub fn all(&self) -> impl Iterator<Item = &Alert> {
        self.open.values().chain(self.resolved.values()).chain(self.pending_elsewhere())
    }

    /// Alerts that match the filter, the newest first.
    pub fn list(&self, filter: &AlertFilter) -> Vec<&Alert> {
        let mut found: Vec<&Alert> = self.all().filter(|alert| filter.passes(alert)).collect();
        found.sort_by(|a, b| (b.since, &b.id).cmp(&(a.since, &a.id)));
        found.truncate(filter.limit);
        found
    }

    /// While the list of resolved alerts is full: it lacks those that have ended before this time.
    pub fn complete_since(&self) -> Option<Timestamp> {
        let is_full = self.resolved_order.len() >= self.settings.keep_resolved_max as usize;
        let oldest = self.resolved_order.front().and_then(|id| self.resolved.get(id));
        oldest.filter(|_| is_full).map(|alert| alert.changed)
    }

    /// Open alerts: pending and firing.
    pub fn open(&self) -> impl Iterator<Item = &Alert> {
        self.open.values()
    }

    /// Each node of a site has its own alerts about a window by node. One from before it had peers keeps its id.
    fn subject_of(&self, signal: &Signal) -> Subject {
        let subject = (signal.rule.clone(), signal.key.clone());
        let is_of_node = self.site.has_peers
            && *signal.key == *NODE_KEY
            && self.rules.get(&signal.rule).is_some_and(|rule| rule.is_on_window);
        let earlier = || self.open.get(&subject).or_else(|| self.resolved.get(self.by_hand.get(&subject)?));
        if is_of_node && !earlier().is_some_and(|alert| self.site.is_own(alert.origin())) {
            return (subject.0, node_key(self.site.me));
        }
        subject
    }

    /// Processes a signal that the condition holds.
    fn raise(
        &mut self,
        now: Timestamp,
        subject: Subject,
        signal: &Signal,
        state: AlertState,
        out: &mut Vec<AlertEffect>,
    ) {
        let id = id_of(&subject, &signal.key, signal.since);
        if self.resolved.contains_key(&id)
            || self.by_hand.contains_key(&subject)
            || self.is_covered(now, &subject, signal.since)
        {
            self.counters.repeated += 1;
            return;
        }
        if let Some(open) = self.open.get(&subject) {
            let known = open.state == AlertState::Firing || open.id == id && open.state == state;
            if known {
                self.counters.repeated += 1;
                // A node that has taken over a device can have the last reading of a peer's alert.
                if self.site.has_peers && state == AlertState::Firing && signal.since > open.since {
                    let peak = open.peak;
                    self.revalue(subject, signal.at, signal.value, peak);
                }
                return;
            }
            if open.id != id {
                self.withdraw(now, &subject, signal.at, out);
            }
        } else if self.open.len() >= ALERTS_OPEN_MAX {
            self.counters.refused += 1;
            return;
        }
        let alert = self.new_alert(now, &subject, signal, state);
        self.put_open(subject.clone(), alert);
        let notification = if state == AlertState::Firing { self.tell_or_wait(now, &subject) } else { None };
        out.extend(self.open.get(&subject).cloned().map(AlertEffect::Changed));
        out.extend(notification.map(AlertEffect::Notify));
    }

    fn new_alert(&self, now: Timestamp, subject: &Subject, signal: &Signal, state: AlertState) -> Alert {
        let rule = &self.rules[&subject.0];
        Alert {
            id: id_of(subject, &signal.key, signal.since),
            rule: subject.0.clone(),
            key: signal.key.clone(),
            severity: rule.severity,
            state,
            since: signal.since,
            fired: (state != AlertState::Pending).then_some(signal.at),
            resolved: None,
            resolved_by: None,
            cleared: None,
            acknowledged: None,
            metric: signal.metric.clone(),
            value: signal.value,
            peak: signal.peak,
            message: message::fill(&rule.template, signal),
            facts: signal.facts.iter().cloned().collect(),
            repeats: 0,
            notified: None,
            digested: false,
            end_due: None,
            is_of_device: rule.is_of_device,
            node: self.raiser(),
            changed: now,
        }
    }

    /// Takes the last value of an alert that still fires.
    fn restate(&mut self, subject: Subject, signal: &Signal) {
        if self.open.get(&subject).is_some_and(|alert| alert.since == signal.since) {
            self.revalue(subject, signal.at, signal.value, signal.peak);
        }
    }

    /// Processes a signal that the rule still fires.
    fn stand(&mut self, now: Timestamp, subject: Subject, signal: &Signal, out: &mut Vec<AlertEffect>) {
        let Some(alert) = self.open.get_mut(&subject).filter(|alert| alert.state == AlertState::Firing) else {
            if self.by_hand.contains_key(&subject) {
                return self.return_to_service(now, subject, signal, out);
            }
            return self.raise_again(now, subject, signal, out);
        };
        if alert.since == signal.since || by_hand::may_succeed(alert, signal.since) {
            (alert.value, alert.peak) = (signal.value, signal.peak);
        } else if self.site.has_peers && signal.at >= alert.since {
            alert.value = signal.value;
        }
        self.note_value(subject, signal.at);
    }

    /// Processes a signal that the condition no longer holds, after the alert fired.
    fn clear(&mut self, now: Timestamp, subject: &Subject, signal: &Signal, out: &mut Vec<AlertEffect>) {
        let id = id_of(subject, &signal.key, signal.since);
        // In a site, the occurrence may have been raised again after another node ended it.
        let is_over = |alert: &Alert| !self.site.has_peers || alert.cleared.is_none_or(|at| at >= signal.at);
        let has_ended = self.resolved.get(&id).is_some_and(is_over);
        if let Some(closed) = self.by_hand.get(subject)
            && (*closed == id
                || self.resolved.get(closed).is_some_and(|closed| self.succeeds(closed, &id))
                || !has_ended && self.follows(closed, signal))
            && let Some(closed) = self.by_hand.remove(subject)
        {
            if let Some(alert) = self.resolved.get_mut(&closed) {
                alert.cleared = Some(signal.at);
                alert.changed = now;
                alert.peak = signal.peak;
                out.push(AlertEffect::Changed(alert.clone()));
            }
            return;
        }
        let is_successor = self.open.get(subject).is_some_and(|open| self.succeeds(open, &id));
        let Some(open) = self.open.get_mut(subject) else {
            self.counters.repeated += 1;
            return;
        };
        let is_same = open.id == id || is_successor;
        // Either the repeated end of an earlier alert, or the end of an occurrence that was lost with the rules' state.
        // The latter ends this alert.
        let is_lost = planted::is(Bug::LoseAlertInHandover) && !self.site.is_own(open.origin());
        if is_lost || !is_same && (has_ended || signal.at < open.since) {
            self.counters.repeated += 1;
            return;
        }
        open.value = signal.value;
        if is_same {
            open.peak = signal.peak;
        }
        open.cleared = Some(signal.at);
        self.close(now, subject, signal.at, None, out);
    }

    fn follows(&self, closed: &str, signal: &Signal) -> bool {
        self.resolved.get(closed).is_none_or(|alert| signal.at >= alert.since)
    }

    /// Resolves the open alert.
    fn close(
        &mut self,
        now: Timestamp,
        subject: &Subject,
        at: Timestamp,
        by: Option<String>,
        out: &mut Vec<AlertEffect>,
    ) {
        let Some(mut alert) = self.take_open(subject) else { return };
        self.voice.leave(subject);
        alert.state = AlertState::Resolved;
        alert.resolved = Some(at);
        alert.resolved_by = by;
        alert.changed = now;
        let is_told = alert.is_told();
        if is_told && alert.resolved_by.is_none() {
            alert.end_due = self.restless_until(now, subject);
        }
        out.push(AlertEffect::Changed(alert.clone()));
        if alert.fired.is_none() {
            out.push(AlertEffect::Forget(alert.id));
            return;
        }
        if is_told {
            if alert.end_due.is_none() {
                out.push(AlertEffect::Notify(Notification::of(NotificationKind::Resolved, now, &alert)));
            }
            self.voice.ended(subject, &alert);
        }
        self.resolved_order.push_back(alert.id.clone());
        self.put_resolved(subject.clone(), alert);
        self.make_room(out);
    }

    fn make_room(&mut self, out: &mut Vec<AlertEffect>) {
        while self.resolved_order.len() > self.settings.keep_resolved_max as usize {
            self.counters.forgotten_early += 1;
            self.forget_oldest(out);
        }
    }

    /// The caller enters it into `resolved_order`.
    fn put_resolved(&mut self, subject: Subject, alert: Alert) {
        if alert.is_unfinished() && self.rules.contains_key(&subject.0) {
            self.by_hand.insert(subject.clone(), alert.id.clone());
        } else if self.by_hand.get(&subject) == Some(&alert.id) {
            self.by_hand.remove(&subject);
        }
        self.episodes.insert((subject, alert.since), alert.id.clone());
        self.resolved.insert(alert.id.clone(), alert);
    }

    /// Ends an open alert that did not fire.
    fn withdraw(&mut self, now: Timestamp, subject: &Subject, at: Timestamp, out: &mut Vec<AlertEffect>) {
        if self.open.get(subject).is_some_and(|alert| alert.state == AlertState::Pending) {
            self.close(now, subject, at, None, out);
        }
    }

    fn forget_oldest(&mut self, out: &mut Vec<AlertEffect>) {
        let Some(id) = self.resolved_order.pop_front() else { return };
        if self.is_by_hand(&id) {
            self.spared.insert(id);
        } else {
            self.forget(id, out);
        }
    }

    fn forget(&mut self, id: String, out: &mut Vec<AlertEffect>) {
        if let Some(alert) = self.resolved.remove(&id) {
            let subject = subject(&alert);
            if self.by_hand.get(&subject) == Some(&id) {
                self.by_hand.remove(&subject);
            }
            self.episodes.remove(&(subject, alert.since));
        }
        out.push(AlertEffect::Forget(id));
    }

    fn firing(&mut self, id: &str) -> Result<&mut Alert, ActionError> {
        if self.resolved.contains_key(id) {
            return Err(ActionError::NotFiring);
        }
        let open = self.open_ids.get(id).and_then(|subject| self.open.get_mut(subject));
        let alert = open.ok_or_else(|| ActionError::Unknown(id.to_owned()))?;
        if alert.state == AlertState::Firing { Ok(alert) } else { Err(ActionError::NotFiring) }
    }

    fn put_open(&mut self, subject: Subject, alert: Alert) {
        self.open_ids.insert(alert.id.clone(), subject.clone());
        self.open.insert(subject, alert);
    }

    fn take_open(&mut self, subject: &Subject) -> Option<Alert> {
        let alert = self.open.remove(subject)?;
        self.open_ids.remove(&alert.id);
        Some(alert)
    }
}

fn subject(alert: &Alert) -> Subject {
    let node = alert.origin().filter(|_| id::is_of_node(&alert.id));
    (alert.rule.clone(), node.map_or_else(|| alert.key.clone(), node_key))
}

fn node_key(node: Origin) -> Arc<str> {
    format!("{NODE_KEY}/{node}").into()
}

/// `key` is the one that the alert shows.
fn id_of((rule, own_key): &Subject, key: &str, since: Timestamp) -> String {
    if **own_key == *key { id::of(rule, key, since) } else { id::of_node(rule, own_key, since) }
}

#[cfg(test)]
mod tests;
