//! The last values of a device that sends only changes. It has no I/O.
//!
//! Unchanged values are repeated, and those that the device has lost are repeated once as bad. These readings follow the
//! device's clock, so that its next change comes after them. Times that cannot be right are replaced.

use std::{collections::BTreeMap, ops::RangeInclusive, sync::Arc};

use millpond_actors::settings::Settings;
use millpond_core::{
    batch::UNTIMED,
    expr::Expr,
    rule::Condition,
    time::{Mono, Span, Timestamp},
    value::{EXACT_MAX, Quality},
};
use millpond_payload::{Datum, Reading};

use super::stored::{Newest, TICK, number};
use crate::Node;

const REPEAT: Span = Span::from_secs(60);
const SECOND: Span = Span::from_secs(1);
/// A change may be under way for so long while its old value is repeated.
const IN_TRANSIT: Span = Span::from_secs(5);
/// Longer texts are documents rather than states.
const TEXT_BYTES_MAX: usize = 1024;
const METRICS_MAX: usize = 100_000;
/// Each element of an array is a metric.
pub const ELEMENTS_MAX: usize = 10_000;

pub struct Now {
    pub mono: Mono,
    pub wall: Timestamp,
    /// The times that the node accepts.
    pub usable: RangeInclusive<Timestamp>,
}

impl Now {
    pub fn of(node: &Node) -> Now {
        let (wall, settings) = (node.env.wall(), node.definitions.now());
        Now {
            mono: node.env.now(),
            wall,
            usable: settings.ingest.earliest..=wall.saturating_add(settings.ingest.future_limit),
        }
    }

    pub fn accepts(&self, time: Timestamp) -> bool {
        time != UNTIMED && self.usable.contains(&time)
    }
}

/// How often metrics are repeated. Those for which a rule waits come in time for its `for`.
pub struct Intervals {
    every: Span,
    of_rules: BTreeMap<String, Span>,
    settings: Option<Arc<Settings>>,
}

impl Intervals {
    pub fn new(every: Option<Span>) -> Intervals {
        Intervals { every: every.unwrap_or(REPEAT), of_rules: BTreeMap::new(), settings: None }
    }

    pub fn follow(&mut self, settings: Arc<Settings>) {
        if self.settings.replace(settings.clone()).is_some_and(|known| Arc::ptr_eq(&known, &settings)) {
            return;
        }
        self.of_rules.clear();
        for rule in settings.rules.iter().filter(|rule| rule.hold > Span::ZERO) {
            let metrics = match &rule.when {
                Condition::Threshold { metric, .. } => vec![metric.clone()],
                Condition::Expression { expr } => {
                    Expr::compile(expr).iter().flat_map(Expr::metrics).map(Into::into).collect()
                }
                _ => Vec::new(),
            };
            for metric in metrics {
                let every = self.of_rules.entry(metric).or_insert(self.every);
                *every = Span(rule.hold.0.saturating_add(SECOND.0)).min(*every);
            }
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// The present value, which may have changed long ago and may be stored already.
    First,
    Change,
    /// From the device's history, in order.
    Past,
}

#[derive(Default)]
pub struct Changes {
    last: BTreeMap<String, Last>,
    /// How far the clock in the device's messages is behind.
    lag: Span,
    pub deadband: f64,
    /// How far that clock, or a value's time, was ahead when it was last wrong, and when that was.
    wrong_clock: Option<(Span, Mono)>,
}

struct Last {
    stored: Reading,
    /// The time that the device gave.
    own: Timestamp,
    /// When it was stored, and how old it was then. `None` until the device has sent it on this connection.
    live: Option<(Mono, Span)>,
    /// How far the metric's own clock is behind, once a change has shown that.
    lag: Option<Span>,
}

impl Changes {
    pub fn new(stored: Newest) -> Changes {
        let last = |(name, stored): (String, Reading)| (name, Last { own: UNTIMED, stored, live: None, lag: None });
        Changes { last: stored.into_iter().map(last).collect(), ..Changes::default() }
    }

    /// The device has sent a message at this time of its own.
    pub fn clock(&mut self, sent: Timestamp, now: &Now) {
        self.lag = if now.accepts(sent) { now.wall.since(sent) } else { Span::ZERO };
        if self.lag > Span::from_secs(300) {
            self.wrong_clock = Some((sent.since(now.wall), now.mono));
        }
    }

    pub fn clock_problem(&self, now: &Now) -> Option<String> {
        let (ahead, _) = self.wrong_clock.filter(|(_, at)| now.mono.since(*at) < REPEAT)?;
        let by = Span::from_secs((ahead.as_secs_f64().abs() / 60.0).round() as i64 * 60);
        Some(match ahead > Span::ZERO {
            true => format!("it is {by} ahead, so values get the time of receipt"),
            false => format!("it is {by} behind, and so are the times of the values"),
        })
    }

    /// A metric, and its members or elements.
    fn family(&self, name: &str) -> impl Iterator<Item = &Last> {
        let members = self.last.range(format!("{name}.")..format!("{name}/")).map(|(_, last)| last);
        self.last.get(&*Reading::metric(name)).into_iter().chain(members)
    }

    pub fn stored_until(&self, name: &str) -> Option<Timestamp> {
        self.family(name).map(|last| last.stored.time).max()
    }

    /// Adds what should be stored of a reading.
    pub fn take(&mut self, mut reading: Reading, arrival: Arrival, now: &Now, out: &mut Vec<Reading>) {
        if matches!(reading.value, Datum::Float(x) if !x.is_finite()) {
            return self.lose(&reading.name, reading.time, now, out);
        }
        let (own, name) = (reading.time, Reading::metric(&reading.name).into_owned());
        if own != UNTIMED && own > *now.usable.end() {
            self.wrong_clock = Some((own.since(now.wall), now.mono));
        }
        let (present, last) = (now.wall.saturating_sub(self.lag), self.last.get_mut(&name));
        reading.time = if now.accepts(own) { own } else { present };
        reading.is_repeat = false;
        reading.sent_time = Some(own).filter(|own| *own != UNTIMED && !now.accepts(*own));
        if let Some(last) = last {
            let is_old = arrival == Arrival::First && own <= last.stored.time || own != UNTIMED && own == last.own;
            let is_same =
                reading.quality == last.stored.quality && is_within(&reading.value, &last.stored.value, self.deadband);
            if is_same && (is_old || self.deadband > 0.0) {
                last.live.get_or_insert((now.mono, present.since(last.stored.time)));
                return last.own = own;
            }
            // After an outage or a rebirth the value is known again, but was not measured again.
            let is_known = is_old || arrival == Arrival::First;
            reading.is_repeat = is_known && reading.quality != Quality::Bad && reading.value == last.stored.value;
            let after = last.stored.time.saturating_add(TICK);
            if is_old || !now.accepts(own) {
                reading.time = present.max(after).min(*now.usable.end());
            } else if own < after && own > last.own && after.since(own) < IN_TRANSIT {
                reading.time = after;
            }
        }
        let is_state = match &reading.value {
            Datum::Bytes(_) => false,
            Datum::Text(text) => text.len() <= TEXT_BYTES_MAX,
            _ => true,
        };
        self.last.remove(&name);
        if is_state && self.last.len() < METRICS_MAX {
            let lag = (arrival == Arrival::Change).then(|| now.wall.since(reading.time));
            let age = if lag.is_some() { Span::ZERO } else { present.since(reading.time) };
            self.last.insert(name, Last { stored: reading.clone(), own, live: Some((now.mono, age)), lag });
        }
        out.push(reading);
    }

    /// A metric has no value from `time` on.
    pub fn lose(&mut self, name: &str, time: Timestamp, now: &Now, out: &mut Vec<Reading>) {
        for member in self.with_values(name) {
            self.end(&member, time, now, out);
        }
    }

    /// The names of a metric and of its members that have a value.
    pub fn with_values(&self, name: &str) -> Vec<String> {
        let known = self.family(name).filter(|last| last.stored.quality != Quality::Bad);
        known.map(|last| last.stored.name.clone()).collect()
    }

    /// Like [`lose`](Self::lose), without the members of the metric.
    pub fn end(&mut self, name: &str, time: Timestamp, now: &Now, out: &mut Vec<Reading>) {
        let known = self.last.get(&*Reading::metric(name)).filter(|last| last.stored.quality != Quality::Bad);
        if let Some(stored) = known.map(|last| last.stored.clone()) {
            self.take(Reading { time, quality: Quality::Bad, ..stored }, Arrival::First, now, out);
        }
    }

    /// Until the device sends each metric again. Returns those that it had sent on this connection.
    pub fn stop_repeating(&mut self) -> Vec<String> {
        let live = self.last.values_mut().filter_map(|last| last.live.take().map(|_| last.stored.name.clone()));
        live.collect()
    }

    /// Call it only while the device is alive. The times are whole seconds, so that many values share an event.
    pub fn repeat(&mut self, intervals: &Intervals, now: &Now, out: &mut Vec<Reading>) {
        for (name, last) in self.last.iter_mut().filter(|_| intervals.every > Span::ZERO) {
            let every = intervals.of_rules.get(name).unwrap_or(&intervals.every);
            let is_due = last.live.is_some_and(|(at, age)| now.mono.since(at).0.saturating_add(age.0) >= every.0);
            if is_due && last.stored.quality != Quality::Bad {
                let time = now.wall.saturating_sub(last.lag.unwrap_or(self.lag)).0;
                last.stored.time =
                    Timestamp(time - time % SECOND.0).max(last.stored.time.saturating_add(TICK)).min(*now.usable.end());
                last.live = Some((now.mono, Span::ZERO));
                out.push(Reading { is_repeat: true, sent_time: None, ..last.stored.clone() });
            }
        }
    }
}

fn is_within(a: &Datum, b: &Datum, deadband: f64) -> bool {
    a == b || number(a).zip(number(b)).is_some_and(|(a, b)| (a - b).abs() <= deadband && a.abs() < EXACT_MAX as f64)
}

#[cfg(test)]
mod tests {
    use super::{Arrival::*, *};
    use crate::sources::stored::as_stale;

    fn at(s: i64) -> Timestamp {
        Timestamp(s * SECOND.0)
    }

    fn reading(s: i64, value: f64) -> Reading {
        Reading { time: at(s), ..Reading::new("a", Datum::Float(value)) }
    }

    /// Each step is the node's time, with what arrives then. Returns the seconds and values that are stored.
    fn stored(mut changes: Changes, steps: &[(i64, Option<(Arrival, Reading)>)]) -> Vec<(i64, f64)> {
        let mut out = Vec::new();
        for (s, arrives) in steps.iter().cloned() {
            let now = Now { mono: Mono(0).after(Span::from_secs(s)), wall: at(s), usable: at(1)..=at(s + 300) };
            arrives.into_iter().for_each(|(arrival, reading)| changes.take(reading, arrival, &now, &mut out));
            changes.repeat(&Intervals::new(None), &now, &mut out);
        }
        assert!(out.is_sorted_by(|a, b| a.time < b.time), "{out:?}");
        out.iter().map(|of| (of.time.0 / SECOND.0, number(&of.value).unwrap())).collect()
    }

    #[test]
    fn repeats_follow_the_clock_of_the_device_and_precede_its_next_change() {
        let change = |s, value| Some((Change, reading(s, value)));
        let steps = [(5000, change(1000, 1.0)), (5059, None), (5060, None), (5061, change(1059, 2.0))];
        assert_eq!(stored(Changes::default(), &steps), [(1000, 1.0), (1060, 1.0), (1060, 2.0)]);
    }

    #[test]
    fn a_value_that_was_not_measured_again_is_marked_and_a_replaced_time_is_kept() {
        let now = |s| Now { mono: Mono(0).after(Span::from_secs(s)), wall: at(s), usable: at(1)..=at(s + 300) };
        let mut changes = Changes::default();
        let mut out = Vec::new();
        changes.take(reading(10, 500.0), Change, &now(10), &mut out);
        changes.repeat(&Intervals::new(None), &now(70), &mut out);
        changes.take(reading(80, 500.0), First, &now(80), &mut out);
        changes.take(reading(4000, 500.0), Change, &now(90), &mut out);
        let marks = Vec::from_iter(out.iter().map(|of| (of.is_repeat, of.sent_time)));
        assert_eq!(marks, [(false, None), (true, None), (true, None), (false, Some(at(4000)))]);
    }

    #[test]
    fn frozen_and_future_times_are_replaced_and_small_changes_skipped() {
        let change = |s, value| Some((Change, reading(s, value)));
        let steps = [(10, change(10, 1.0)), (11, change(11, 1.4)), (12, change(11, 1.8)), (13, change(3613, 3.0))];
        assert_eq!(stored(Changes { deadband: 0.5, ..Changes::default() }, &steps), [(10, 1.0), (12, 1.8), (13, 3.0)]);
    }

    #[test]
    fn a_value_that_has_ended_is_marked_once_and_not_repeated() {
        let now = |s| Now { mono: Mono(0).after(Span::from_secs(s)), wall: at(s), usable: at(1)..=at(s + 300) };
        let mut changes = Changes::default();
        let mut out = Vec::new();
        changes.take(reading(10, 1.0), Change, &now(10), &mut out);
        changes.end("a", at(11), &now(11), &mut out);
        changes.end("a", at(12), &now(12), &mut out);
        changes.repeat(&Intervals::new(None), &now(200), &mut out);
        assert_eq!(
            Vec::from_iter(out.iter().map(|of| (of.time, of.quality))),
            [(at(10), Quality::Good), (at(11), Quality::Bad)]
        );
    }

    #[test]
    fn after_a_reconnect_an_unchanged_value_is_stored_only_if_it_was_stale() {
        let (newest, steps) =
            (|reading| Newest::from([("a".to_owned(), reading)]), [(20, Some((First, reading(10, 1.0))))]);
        assert_eq!(stored(Changes::new(newest(reading(10, 1.0))), &steps), []);
        let stale = as_stale(newest(reading(10, 1.0)), |_| true).remove(0);
        assert_eq!(stored(Changes::new(newest(stale)), &steps), [(20, 1.0)]);
    }
}
