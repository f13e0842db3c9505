//! What a part of a counter keeps of its readings, such as the slice of a window or an hour of a rollup.
//!
//! Totals of parts cannot be added, because a glitch can straddle their border. So a part keeps its first and its last
//! levels, and only the steps between those are replaced by their total. Parts merge by union, and the rules run afterwards.

use super::{
    CONTEXT_LEVELS, Counter, Doubt, KNOWN_MIN, Meaning, Reason, Remains, Sample, Shortfall, Step, Total,
    judge::SUSPICIOUS,
};
use crate::window::ExactSum;

/// With more samples, a total replaces the middle.
const SAMPLES_MAX: usize = 128;
/// So many stay before the end then, because readings arrive late.
const NEWEST_KEPT: usize = SAMPLES_MAX / 2;

/// Takes the readings of one counter in any order.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Outline {
    /// Good numbers in order of time, and no two of the same time. Their only remains are totals.
    samples: Vec<Sample>,
}

impl Outline {
    /// Of samples in order of time. It keeps only what a merge with the parts before and after it needs.
    pub fn closed(samples: impl IntoIterator<Item = Sample>) -> Outline {
        let mut outline = Outline::of(samples);
        outline.reduce(0);
        outline
    }

    /// Keeps all samples.
    pub fn of(samples: impl IntoIterator<Item = Sample>) -> Outline {
        let mut outline = Outline::default();
        samples.into_iter().for_each(|sample| outline.insert(sample));
        outline
    }

    pub fn samples(&self) -> &[Sample] {
        &self.samples
    }

    pub fn into_samples(self) -> Vec<Sample> {
        self.samples
    }

    pub fn add(&mut self, sample: Sample) {
        self.insert(sample);
        self.limit();
    }

    /// The times of the two may overlap.
    pub fn merge(&mut self, other: &Outline) {
        other.samples.iter().for_each(|sample| self.insert(sample.clone()));
        self.limit();
    }

    /// The steps from its first sample to its last one.
    pub fn steps(&self, meaning: Meaning) -> Vec<Step> {
        let mut counter = Counter::new(meaning);
        let mut steps = Vec::new();
        self.samples.iter().for_each(|sample| counter.add(sample, &mut steps));
        counter.finish(&mut steps);
        steps
    }

    fn limit(&mut self) {
        if self.samples.len() > SAMPLES_MAX {
            self.reduce(NEWEST_KEPT);
        }
    }

    fn insert(&mut self, sample: Sample) {
        let Some(value) = sample.count() else { return };
        let remains = sample.remains.filter(|remains| matches!(**remains, Remains::Total(_)));
        let sample = Sample { unit: sample.unit, remains, ..Sample::of_number(sample.time, value) };
        if self.samples.last().is_none_or(|last| last.time < sample.time) {
            return self.samples.push(sample);
        }
        let at = self.samples.partition_point(|known| known.time < sample.time);
        let next = &mut self.samples[at];
        if next.time == sample.time {
            if next.count() < Some(value) {
                next.value = sample.value;
            }
            next.remains = next.remains.take().or(sample.remains);
        } else if let Some(Remains::Total(total)) = next.remains.as_deref_mut()
            && total.since < sample.time
            && !total.has_only_risen
        {
            // The total knows more than the two samples would.
            total.doubts.add(Doubt::new(Reason::Late, sample.time, sample.time, None));
        } else {
            self.samples.insert(at, sample);
        }
    }

    /// Replaces the middle by its total. At least the `newest` samples stay.
    fn reduce(&mut self, newest: usize) {
        let repeats = |earlier: &Sample, later: &Sample| {
            later.remains.is_none() && later.value == earlier.value && later.unit == earlier.unit
        };
        let mut is_needed = vec![true; self.samples.len()];
        for (at, three) in self.samples.windows(3).enumerate() {
            is_needed[at + 1] = !repeats(&three[0], &three[1]) || !repeats(&three[1], &three[2]);
        }
        let mut is_needed = is_needed.into_iter();
        self.samples.retain(|_| is_needed.next().unwrap_or(true));

        let samples = &self.samples;
        let mut changes = (1..samples.len()).filter(|at| !repeats(&samples[at - 1], &samples[*at]));
        let Some(head) = changes.clone().nth(CONTEXT_LEVELS) else { return };
        let Some(tail) = changes.nth_back(CONTEXT_LEVELS) else { return };
        let tail = tail.min(samples.len().saturating_sub(newest.max(1)));
        if tail <= head + 1 {
            return;
        }
        let Some((total, end)) = self.steady_total(head, tail).or_else(|| self.total(head, tail)) else { return };
        let start = self.samples.partition_point(|sample| sample.time <= total.since);
        self.samples[end].remains = Some(Box::new(Remains::Total(total)));
        self.samples.drain(start..end);
    }

    /// The total between two samples and the index of its end, if no rule can apply anywhere. That is usual, and quick.
    fn steady_total(&self, head: usize, tail: usize) -> Option<(Total, usize)> {
        let mut least = f64::MAX;
        let mut greatest: f64 = 0.0;
        for pair in self.samples.windows(2) {
            let rise = pair[1].count()? - pair[0].count()?;
            let is_steady = match pair[1].total() {
                Some(total) => total.has_only_risen && !total.has_gap && total.since == pair[0].time,
                None => rise == 0.0 || rise > 0.0 && pair[1].time.since(pair[0].time) <= KNOWN_MIN,
            };
            if !is_steady || pair[0].unit != pair[1].unit {
                return None;
            }
            if rise > 0.0 && pair[1].remains.is_none() {
                least = least.min(rise);
                greatest = greatest.max(rise);
            }
        }
        let amount = self.samples[tail].count()? - self.samples[head].count()?;
        let total = Total { since: self.samples[head].time, amount, has_only_risen: true, ..Total::default() };
        (greatest <= SUSPICIOUS * least).then_some((total, tail))
    }

    /// The same by the rules. The total begins and ends with a rise if it can, and so divides no glitch and no dip.
    fn total(&self, head: usize, tail: usize) -> Option<(Total, usize)> {
        let steps = self.steps(Meaning::default());
        let middle = self.samples[head].time..=self.samples[tail].time;
        let ends = |needs_rise: bool| {
            let is_border = |step: &Step| middle.contains(&step.end) && (step.amount > 0.0 || !needs_rise);
            let first = steps.iter().position(is_border)?;
            let last = steps.iter().rposition(is_border)?;
            // A counter that has fallen for long must shrink too.
            (last - first > (tail - head) / 4).then_some((first, last))
        };
        let (first, last) = ends(true).or_else(|| ends(false))?;
        let mut total = Total { since: steps[first].end, ..Total::default() };
        let mut amount = ExactSum::default();
        let mut shortfall = Shortfall::default();
        for step in &steps[first + 1..=last] {
            shortfall.add(step.shortfall());
            amount.add(step.amount);
            total.has_gap |= step.is_gap;
            total.doubts.add_all(&step.doubts);
        }
        total.amount = amount.value();
        total.doubts.extend(shortfall.doubt_of(total.amount));
        let [start, end] = [first, last].map(|at| self.samples.partition_point(|sample| sample.time < steps[at].end));
        let rise = self.samples[end].count()? - self.samples[start].count()?;
        total.has_only_risen = total.doubts.is_empty() && is_close(total.amount, rise);
        Some((total, end))
    }
}

/// A sum of differences has rounding errors.
fn is_close(a: f64, b: f64) -> bool {
    (a - b).abs() <= 1e-9 * a.abs().max(b.abs())
}
