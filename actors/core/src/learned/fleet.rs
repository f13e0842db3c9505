//! Compares the devices of one type with each other.
//!
//! The comparison runs in rounds. Each device contributes its mean, and the median and the median absolute deviation
//! of the means describe the fleet. A round ends when one device has reported for its length, so the clocks of the
//! devices need not agree.
//!
//! A shard has some of the devices. It adds the [parts](FleetPart) that the other shards of the site have reported last,
//! if their events are of about the same time.

use serde::{Deserialize, Serialize};

use super::{
    Against, Finding, LearnedSpec, Reading, entry, episodes::Episodes, finding::Baseline, range::Range,
    regression::Regression, sampling::Sampler,
};
use crate::{
    erased::Erased,
    time::{Span, Timestamp},
};

/// Fewer devices have no reliable majority.
const DEVICES_MIN: usize = 5;
/// A round lasts a minute by default.
const ROUNDS_PER_LEARN: i64 = 1440;
/// Rounds over which the spread is averaged, and before which nothing is unusual.
const ROUNDS_MIN: u32 = 16;
/// Rounds in a row in which a device must differ. A change of the whole fleet reaches some devices a round earlier.
const STREAK: u8 = 3;
/// The margin in median absolute deviations, about 5 standard deviations.
const MARGIN: f64 = 7.5;
/// The margin doubles with this many devices, because their spread is uncertain.
const SMALL_FLEET: f64 = 8.0;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Fleet {
    /// By index of the device.
    members: Vec<Option<Box<Member>>>,
    /// The devices that have reported in this round.
    reported: Vec<u32>,
    /// Of all devices together.
    regression: Regression,
    rounds: u32,
    /// The number of this shard's devices in the last round.
    size: u32,
    median: f64,
    spread: f64,
    /// Their means in that round, unless it is long ago.
    #[serde(default)]
    means: Vec<f64>,
    /// The time of the last reading.
    #[serde(default)]
    heard: Timestamp,
    /// The time and the means of each other part.
    #[serde(default)]
    others: Vec<(Timestamp, Vec<f64>)>,
    /// The regression of all parts together, if there are others.
    #[serde(default)]
    pooled: Option<Regression>,
}

/// What the devices of one shard contribute to a fleet.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FleetPart {
    pub(super) rule: u64,
    pub(super) device_type: String,
    heard: Timestamp,
    means: Vec<f64>,
    rounds: u32,
    spread: f64,
    regression: Regression,
}

impl LearnedSpec {
    /// The length of a round, if the condition is against the fleet.
    pub fn fleet_round(&self) -> Option<Span> {
        (self.against == Against::Fleet).then_some(Span(self.learn.0 / ROUNDS_PER_LEARN))
    }

    fn are_close(&self, one: Timestamp, other: Timestamp) -> bool {
        one.since(other).0.saturating_abs() <= self.pause().0
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Member {
    sampler: Sampler,
    sum: f64,
    count: f64,
    /// Nanoseconds since its first sample of this round.
    waited: i64,
    rounding: f64,
    /// From the median, in its last round.
    deviation: f64,
    streak: u8,
    /// Deviations that an operator has declared normal.
    accepted: Range,
    episodes: Episodes<Range>,
}

impl Fleet {
    pub fn observe(&mut self, spec: &LearnedSpec, reading: &Reading<'_>) -> Option<Finding> {
        let member = entry(&mut self.members, reading.index);
        let sample = member.sampler.sample(spec, reading)?;
        let given = spec.given.len();
        self.heard = reading.at;
        if !self.others.is_empty() && self.others.iter().all(|(heard, _)| !spec.are_close(*heard, reading.at)) {
            (self.others, self.pooled) = (Vec::new(), None);
        }
        let regression = self.pooled.as_ref().unwrap_or(&self.regression);
        let predicted = if given == 0 { Some(0.0) } else { regression.predict(given, &sample) };
        if given > 0 && (member.streak == 0 || predicted.is_none()) {
            let weight = sample.elapsed.0 as f64 / spec.memory.0 as f64 / f64::from(self.size.max(1));
            self.regression.learn(given, &sample, weight);
        }
        let predicted = predicted?;
        member.waited = if member.count > 0.0 { member.waited.saturating_add(sample.elapsed.0) } else { 0 };
        let elsewhere = || self.others.iter().map(|(_, means)| means.len()).sum::<usize>();
        if member.waited >= spec.learn.0 / ROUNDS_PER_LEARN && self.reported.len() + elsewhere() >= DEVICES_MIN {
            self.end_round(spec);
        }
        let member = entry(&mut self.members, reading.index);
        if member.count == 0.0 {
            self.reported.push(reading.index);
        }
        if member.waited > spec.pause().0 {
            // Too few devices report for a comparison.
            member.streak = 0;
            self.means.clear();
        }
        member.sum += sample.value - predicted;
        member.count += 1.0;
        member.rounding = sample.rounding;
        member.episodes.advance(sample.elapsed);
        if member.streak >= STREAK {
            member.episodes.extend(spec, reading.at).add(member.deviation);
        }
        while let Some(deviations) = member.episodes.take_normal(spec, reading.device) {
            member.accepted.merge(deviations);
            member.streak = 0;
        }
        Some(Finding {
            verdict: member.episodes.verdict(member.streak >= STREAK),
            deviation: member.deviation,
            expected: predicted + self.median,
            baseline: Baseline::Fleet,
            over: Span::ZERO,
        })
    }

    pub fn forget(&mut self, index: u32) {
        if self.members.get_mut(index as usize).and_then(Option::take).is_some() {
            self.reported.retain(|reported| *reported != index);
        }
    }

    pub fn hand_over(&self, index: u32) -> Option<Vec<u8>> {
        rmp_serde::to_vec(self.members.get(index as usize)?.as_ref()?).ok()
    }

    /// The device begins its round anew.
    pub fn take_over(&mut self, index: u32, state: &[u8]) {
        let Ok(Erased(member)) = rmp_serde::from_slice::<Erased<Member>>(state) else { return };
        self.forget(index);
        *entry(&mut self.members, index) = Member { sum: 0.0, count: 0.0, waited: 0, ..member };
    }

    pub fn part(&self, rule: u64, device_type: &str) -> FleetPart {
        FleetPart {
            rule,
            device_type: device_type.to_owned(),
            heard: self.heard,
            means: if self.means.is_empty() { self.means_so_far() } else { self.means.clone() },
            rounds: self.rounds,
            spread: self.spread,
            regression: self.regression.clone(),
        }
    }

    pub fn join<'a>(&mut self, spec: &LearnedSpec, others: impl Iterator<Item = &'a FleetPart>) {
        let others: Vec<_> = others.filter(|part| spec.are_close(part.heard, self.heard)).collect();
        self.others = others.iter().map(|part| (part.heard, part.means.clone())).collect();
        // A shard that gets its first devices need not learn the spread again.
        if let Some(elder) = others.iter().find(|part| part.rounds == ROUNDS_MIN && self.rounds < ROUNDS_MIN) {
            (self.rounds, self.spread) = (elder.rounds, elder.spread);
        }
        let own = (&self.regression, self.reported.len().max(self.means.len()));
        let parts: Vec<_> = others.iter().map(|part| (&part.regression, part.means.len())).chain([own]).collect();
        self.pooled = if others.is_empty() { None } else { Regression::pooled(spec.given.len(), &parts) };
    }

    fn means_so_far(&self) -> Vec<f64> {
        let members = self.reported.iter().filter_map(|index| self.members.get(*index as usize)?.as_ref());
        members.map(|member| member.sum / member.count).collect()
    }

    fn end_round(&mut self, spec: &LearnedSpec) {
        self.means = self.means_so_far();
        let mut values: Vec<f64> =
            self.others.iter().flat_map(|(_, means)| means).chain(&self.means).copied().collect();
        self.median = median(&mut values);
        values.iter_mut().for_each(|value| *value = (*value - self.median).abs());
        let spread = median(&mut values);
        (self.rounds, self.size) = (self.rounds.saturating_add(1).min(ROUNDS_MIN), self.means.len() as u32);
        self.spread += (spread - self.spread) / f64::from(self.rounds);
        let margin = spec.tolerance * MARGIN * (1.0 + SMALL_FLEET / values.len() as f64) * spread.max(self.spread);
        for index in self.reported.drain(..) {
            let Some(Some(member)) = self.members.get_mut(index as usize) else { continue };
            member.deviation = member.sum / member.count - self.median;
            let mut normal = member.accepted;
            normal.add(0.0);
            let differs = normal.limit(member.deviation, margin.max(member.rounding)) != member.deviation;
            member.streak = if differs && self.rounds == ROUNDS_MIN { member.streak.saturating_add(1) } else { 0 };
            (member.sum, member.count, member.waited) = (0.0, 0.0, 0);
        }
    }
}

fn median(values: &mut [f64]) -> f64 {
    if values.is_empty() { 0.0 } else { *values.select_nth_unstable_by(values.len() / 2, f64::total_cmp).1 }
}
