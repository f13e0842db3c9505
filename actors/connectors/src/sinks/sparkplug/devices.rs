//! What a host is told about the devices of an edge node. It has no I/O.
//!
//! Invariants
//! 1. Data follows a birth of its device that declares its metrics.
//! 2. A value that is older than the last one of its metric, or than [`LIVE_FOR`], is historical. No birth has it.
//! 3. A device dies when all its values are stale, when its source says so, or when it is silent for long.

use std::collections::BTreeMap;

use millpond_core::{
    time::{Mono, Span},
    value::Quality,
};

use crate::sparkplug::{Metric, ONLINE, Value};

const LIVE_FOR: Span = Span::from_secs(300);
/// A device dies after this silence, or after three times the longest one that it has had before.
const SILENCE_MIN: Span = Span::from_secs(600);
/// A device that was born only for its history dies when there is no more of that.
const HISTORY_PAUSE: Span = Span::from_secs(5);

#[derive(Debug, PartialEq)]
pub enum Message {
    Birth(Vec<Metric>),
    Data(Vec<Metric>),
    Death,
}

#[derive(Default)]
pub struct Devices(BTreeMap<String, Device>);

#[derive(Default)]
struct Device {
    /// The newest value of each metric. It is null if it was historical.
    metrics: BTreeMap<String, Metric>,
    /// `None` while it is dead.
    dies_at: Option<Mono>,
    last_live: Option<Mono>,
    longest_silence: Span,
}

impl Devices {
    /// The messages for an event. `wall_ms` is the present.
    pub fn report(&mut self, name: &str, mut metrics: Vec<Metric>, now: Mono, wall_ms: u64) -> Vec<Message> {
        let device = self.0.entry(name.to_owned()).or_default();
        let mut needs_birth = device.dies_at.is_none();
        let mut has_ended = false;
        for metric in &mut metrics {
            let known = device.metrics.get(&metric.name);
            let is_newest = known.is_none_or(|known| known.timestamp <= metric.timestamp);
            let is_recent = wall_ms.saturating_sub(metric.timestamp.unwrap_or(wall_ms)) <= LIVE_FOR.as_millis() as u64;
            metric.is_historical = !is_newest || !is_recent;
            let has_other_type = known.is_none_or(|known| known.datatype != metric.datatype);
            needs_birth |= has_other_type;
            if is_newest || has_other_type {
                has_ended |= is_newest && metric.name == ONLINE && metric.value == Some(Value::Bool(false));
                device.metrics.insert(metric.name.clone(), present(metric));
            }
        }
        has_ended |= device.metrics.values().all(|metric| metric.quality() == Quality::Bad);
        let is_live = metrics.iter().any(|metric| !metric.is_historical);
        device.dies_at = Some(match (has_ended, is_live) {
            (true, _) => now,
            (false, true) => device.heard(now),
            (false, false) => now.after(HISTORY_PAUSE).max(device.dies_at.unwrap_or(now)),
        });

        let mut messages = Vec::new();
        if needs_birth {
            messages.push(device.birth());
            // The birth has the others.
            metrics.retain(|metric| metric.is_historical);
        }
        if !metrics.is_empty() {
            messages.push(Message::Data(metrics));
        }
        messages
    }

    /// The devices that die now.
    pub fn deaths(&mut self, now: Mono) -> Vec<String> {
        let dying =
            self.0.iter_mut().filter_map(|(name, device)| device.dies_at.take_if(|at| *at <= now).map(|_| name));
        dying.cloned().collect()
    }

    /// For a new session: those of the devices that are alive.
    pub fn births(&self) -> Vec<(String, Message)> {
        let alive = self.0.iter().filter(|(_, device)| device.dies_at.is_some());
        alive.map(|(name, device)| (name.clone(), device.birth())).collect()
    }

    /// Its next event is its birth.
    pub fn forget(&mut self, name: &str) {
        self.0.remove(name);
    }
}

impl Device {
    /// Returns when it dies unless it is heard again.
    fn heard(&mut self, now: Mono) -> Mono {
        if let Some(last) = self.last_live.replace(now) {
            self.longest_silence = self.longest_silence.max(now.since(last));
        }
        now.after(SILENCE_MIN.max(Span(self.longest_silence.0.saturating_mul(3))))
    }

    fn birth(&self) -> Message {
        Message::Birth(self.metrics.values().cloned().collect())
    }
}

/// A metric as a birth has it.
fn present(metric: &Metric) -> Metric {
    match metric.is_historical {
        true => Metric { is_historical: false, is_null: true, value: None, ..metric.clone() },
        false => metric.clone(),
    }
}

#[cfg(test)]
mod tests {
    use millpond_payload::Datum;

    use super::*;

    const NOW_MS: u64 = 100_000_000;

    fn force(value: f64, age_s: u64) -> Metric {
        Metric::new("force", Datum::Float(value), NOW_MS - 1000 * age_s)
    }

    fn historical(metric: Metric) -> Message {
        Message::Data(vec![Metric { is_historical: true, ..metric }])
    }

    fn at(seconds: i64) -> Mono {
        Mono(0).after(Span::from_secs(seconds))
    }

    fn born() -> Devices {
        let mut devices = Devices::default();
        assert_eq!(devices.report("press", vec![force(7.5, 0)], at(0), NOW_MS), [Message::Birth(vec![force(7.5, 0)])]);
        devices
    }

    #[test]
    fn an_older_value_is_historical_and_no_birth_has_it() {
        let mut devices = born();
        assert_eq!(devices.report("press", vec![force(99.5, 1)], at(1), NOW_MS), [historical(force(99.5, 1))]);
        assert_eq!(devices.births(), [("press".to_owned(), Message::Birth(vec![force(7.5, 0)]))]);
    }

    #[test]
    fn a_device_with_only_history_is_born_without_values_and_dies_after_it() {
        let mut devices = Devices::default();
        let null = Metric { is_null: true, value: None, ..force(99.5, 7200) };
        let messages = devices.report("press", vec![force(99.5, 7200)], at(0), NOW_MS);
        assert_eq!(messages, [Message::Birth(vec![null]), historical(force(99.5, 7200))]);
        assert_eq!([4, 5].map(|seconds| devices.deaths(at(seconds)).len()), [0, 1]);
    }

    #[test]
    fn a_device_dies_once_with_its_last_value_and_is_born_with_the_next() {
        let mut devices = born();
        devices.report("press", vec![force(7.5, 0).described("", Quality::Bad)], at(1), NOW_MS);
        assert_eq!([1, 2].map(|seconds| devices.deaths(at(seconds)).len()), [1, 0]);
        assert_eq!(devices.births(), []);
        assert_eq!(devices.report("press", vec![force(8.0, 0)], at(3), NOW_MS), [Message::Birth(vec![force(8.0, 0)])]);
    }

    #[test]
    fn a_device_that_reports_rarely_may_be_silent_for_longer() {
        let mut devices = born();
        assert_eq!([599, 600].map(|seconds| devices.deaths(at(seconds)).len()), [0, 1]);
        devices.report("press", vec![force(8.0, 0)], at(3600), NOW_MS);
        assert_eq!([3 * 3600, 4 * 3600].map(|seconds| devices.deaths(at(seconds)).len()), [0, 1]);
    }
}
