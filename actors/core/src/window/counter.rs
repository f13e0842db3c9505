//! The increase of a counter within a window, by the rules of [`signal`](crate::signal).

use serde::{Deserialize, Serialize};

use super::exact::ExactSum;
use crate::{
    signal::{CONTEXT_LEVELS, Doubts, Meaning, Outline, Remains, Sample, Shortfall, Total},
    time::Timestamp,
};

/// Event time and value.
type Reading = (i64, f64);

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "Saved", into = "Saved")]
pub struct Counter {
    outline: Outline,
    /// Earlier readings are only there to judge the first steps.
    start: Option<i64>,
    /// It is set when a pane is made, and travels with a partial pane.
    meaning: Option<Box<Meaning>>,
}

/// The last levels of a counter, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "SavedTail")]
pub struct Tail(Vec<Reading>);

/// What a counter has counted.
pub struct Increase {
    pub amount: f64,
    /// Per second; `None` with a single reading.
    pub rate: Option<f64>,
    pub doubts: Doubts,
}

/// The form in checkpoints and partial panes. Version 0.3 reads the first three fields, and takes each fall for a restart.
#[derive(Serialize, Deserialize)]
struct Saved {
    /// Only from version 0.3: the first reading, if it is not in `readings`.
    first: Option<Reading>,
    /// What was counted beyond the rises and restarts that `readings` show.
    lost: ExactSum,
    readings: Vec<Reading>,
    /// With the time of the reading at which each ends.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    totals: Vec<(i64, Total)>,
    /// The readings before the last one before `start`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    context: Vec<Reading>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    start: Option<i64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    meaning: Option<Box<Meaning>>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum SavedTail {
    /// Of version 0.3.
    Last(Reading),
    Levels(Vec<Reading>),
}

impl Counter {
    pub fn add(&mut self, time: i64, value: f64) {
        self.outline.add(sample_of((time, value)));
    }

    /// Merges the data of another part of the same counter. The times may overlap.
    pub fn merge(&mut self, other: &Counter) {
        self.outline.merge(&other.outline);
        self.start = self.start.max(other.start);
        if self.meaning.is_none() {
            self.meaning.clone_from(&other.meaning);
        }
    }

    pub fn declare(&mut self, meaning: Meaning) {
        self.meaning = Some(Box::new(meaning));
    }

    pub fn tail(&self) -> Tail {
        let samples = self.outline.samples();
        let after_totals = samples.iter().rposition(|sample| sample.remains.is_some()).unwrap_or(0);
        Tail::of(samples[after_totals..].iter().filter_map(reading_of))
    }

    /// Makes the increase of a window that begins at `start` continue from earlier readings.
    pub fn follow(&mut self, before: &Tail, start: i64) {
        let earlier = before.0.iter().filter(|(time, _)| *time < start).copied().map(sample_of);
        self.outline = Outline::of(earlier.chain(self.outline.samples().iter().cloned()));
        self.start = Some(start);
    }

    pub fn weight(&self) -> usize {
        size_of_val(self.outline.samples())
    }

    pub fn is_empty(&self) -> bool {
        self.outline.samples().is_empty()
    }

    /// A step counts in the window of its later reading. `readings` is the sum of those in the window.
    pub fn increase(&self, readings: f64) -> Option<Increase> {
        let samples = self.outline.samples();
        let length = samples.last()?.time.since(samples[self.context_length()].time);
        let start = Timestamp(self.start.unwrap_or(i64::MIN));
        let per_second = |amount: f64| (length.0 > 0).then(|| amount / length.as_secs_f64());
        let meaning = self.meaning.as_deref().copied().unwrap_or_default();
        let first = samples.iter().find(|sample| sample.time >= start).unwrap_or(&samples[0]);
        if meaning.is_amount_at(first.time) && meaning.is_amount_at(samples.last()?.time) {
            // Without an earlier reading, the time of the first amount is unknown.
            let untimed = if samples[0].time >= start { first.count().unwrap_or(0.0) } else { 0.0 };
            return Some(Increase {
                amount: readings,
                rate: per_second(readings - untimed),
                doubts: Doubts::default(),
            });
        }
        let mut sum = ExactSum::default();
        let mut doubts = Doubts::default();
        let mut shortfall = Shortfall::default();
        for step in self.outline.steps(meaning).iter().filter(|step| step.end >= start) {
            // Readings that are close to the largest number have no finite difference.
            sum.add(step.amount.clamp(f64::MIN, f64::MAX));
            shortfall.add(step.shortfall());
            doubts.add_all(&step.doubts);
        }
        let amount = sum.value();
        doubts.extend(shortfall.doubt_of(amount));
        Some(Increase { amount, rate: per_second(amount), doubts })
    }

    fn context_length(&self) -> usize {
        self.outline.samples().partition_point(|sample| Some(sample.time.0) < self.start).saturating_sub(1)
    }
}

impl Tail {
    /// Of readings in order of time.
    fn of(readings: impl DoubleEndedIterator<Item = Reading>) -> Tail {
        let mut levels: Vec<Reading> = Vec::new();
        for reading in readings.rev() {
            if levels.last().is_none_or(|later| later.1 != reading.1 && later.0 != reading.0) {
                levels.push(reading);
            }
            if levels.len() > CONTEXT_LEVELS {
                break;
            }
        }
        levels.reverse();
        Tail(levels)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn is_full(&self) -> bool {
        self.0.len() > CONTEXT_LEVELS
    }

    pub fn merge(&mut self, other: &Tail) {
        let mut all = [&self.0[..], &other.0].concat();
        // Of two readings at the same time the higher one counts.
        all.sort_by(|a, b| a.0.cmp(&b.0).then(a.1.total_cmp(&b.1)));
        *self = Tail::of(all.into_iter());
    }
}

fn sample_of((time, value): Reading) -> Sample {
    Sample::of_number(Timestamp(time), value)
}

fn reading_of(sample: &Sample) -> Option<Reading> {
    Some((sample.time.0, sample.count()?))
}

/// What version 0.3 counts between two readings.
fn plain_rise(from: f64, to: f64) -> f64 {
    if to < from { to } else { to - from }
}

impl From<Counter> for Saved {
    fn from(counter: Counter) -> Saved {
        let samples = counter.outline.samples();
        let mut lost = ExactSum::default();
        for pair in samples.windows(2) {
            if let Some((total, (from, to))) = pair[1].total().zip(pair[0].count().zip(pair[1].count())) {
                let difference = total.amount - plain_rise(from, to);
                lost.add(if difference.is_finite() { difference } else { 0.0 });
            }
        }
        let totals = samples.iter().filter_map(|sample| Some((sample.time.0, sample.total()?.clone()))).collect();
        let mut context = Vec::from_iter(samples.iter().filter_map(reading_of));
        let readings = context.split_off(counter.context_length());
        Saved { first: None, lost, readings, totals, context, start: counter.start, meaning: counter.meaning }
    }
}

impl From<Saved> for Counter {
    fn from(Saved { first, lost, readings, mut totals, context, start, meaning }: Saved) -> Counter {
        if let Some((first, next)) = first.zip(readings.first()) {
            let has_only_risen = lost.value() == 0.0;
            let total = Total {
                since: Timestamp(first.0),
                amount: lost.value() + next.1 - first.1,
                has_only_risen,
                ..Total::default()
            };
            totals.push((next.0, total));
        }
        let sample = |reading: Reading| match totals.iter().find(|(end, _)| *end == reading.0) {
            Some((_, total)) => sample_of(reading).with(Remains::Total(total.clone())),
            None => sample_of(reading),
        };
        Counter { outline: Outline::of(context.into_iter().chain(first).chain(readings).map(sample)), start, meaning }
    }
}

impl From<SavedTail> for Tail {
    fn from(saved: SavedTail) -> Tail {
        match saved {
            SavedTail::Last(reading) => Tail(vec![reading]),
            SavedTail::Levels(levels) => Tail(levels),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{record, signal::Reason};

    const SECOND: i64 = 1_000_000_000;

    fn of(readings: &[Reading]) -> Counter {
        let mut counter = Counter::default();
        readings.iter().for_each(|(time, value)| counter.add(*time, *value));
        counter
    }

    fn amount(counter: &Counter) -> Option<f64> {
        counter.increase(0.0).map(|increase| increase.amount)
    }

    /// A piece each second, in orders of this size.
    fn orders(size: u32, count: u32) -> Vec<Reading> {
        (0..count).map(|at| (i64::from(at) * SECOND, f64::from(at % size + 1))).collect()
    }

    #[test]
    fn a_counter_that_wraps_continues_to_rise() {
        let increase =
            of(&[(0, 65_500.0), (SECOND, 65_530.0), (2 * SECOND, 14.0), (4 * SECOND, 20.0)]).increase(0.0).unwrap();
        assert_eq!((increase.amount, increase.rate), (56.0, Some(14.0)));
        assert_eq!((amount(&of(&[(0, 7.0)])), amount(&of(&[]))), (Some(0.0), None));
    }

    #[test]
    fn a_glitch_at_the_end_of_a_window_counts_nothing_in_the_next_one() {
        let reading = |at: i64| (at * SECOND, if at == 19 { 0.0 } else { (482_000 + at) as f64 });
        let before = of(&Vec::from_iter((0..20).map(reading)));
        let mut after = of(&Vec::from_iter((20..40).map(reading)));
        after.follow(&before.tail(), 20 * SECOND);
        assert_eq!((amount(&before), amount(&after)), (Some(18.0), Some(21.0)));
        assert_eq!(record::decode::<Counter>(&record::encode(&after)).unwrap(), after);
    }

    #[test]
    fn a_replaced_counter_is_doubted() {
        let counter = of(&[(0, 500_000.0), (SECOND, 500_001.0), (2 * SECOND, 121_000.0), (3 * SECOND, 121_001.0)]);
        let increase = counter.increase(0.0).unwrap();
        assert_eq!((increase.amount, increase.doubts.reasons()), (2.0, vec![Reason::Replacement]));
    }

    #[derive(Serialize, Deserialize)]
    struct OfVersion3 {
        first: Option<Reading>,
        lost: ExactSum,
        readings: Vec<Reading>,
    }

    #[test]
    fn the_form_of_version_0_3_is_read_and_written() {
        let earlier = OfVersion3 {
            first: Some((0, 10.0)),
            lost: ExactSum::of_pair(100.0, 0.0),
            readings: vec![(90, 4.0), (91, 5.0)],
        };
        assert_eq!(amount(&record::decode(&record::encode(&earlier)).unwrap()), Some(95.0));
        assert_eq!(record::decode::<Tail>(&record::encode(&(7i64, 2.5))).unwrap(), Tail(vec![(7, 2.5)]));

        let read: OfVersion3 = record::decode(&record::encode(&of(&orders(40, 500)))).unwrap();
        let rises = read.readings.windows(2).map(|pair| plain_rise(pair[0].1, pair[1].1));
        assert_eq!(read.lost.value() + rises.sum::<f64>(), 499.0);
    }

    proptest! {
        #[test]
        fn neither_order_nor_parts_show(
            values in proptest::collection::vec(0u16..500, 1..100),
            order: u64,
            cut: prop::sample::Index,
        ) {
            let readings: Vec<Reading> = (0..).zip(values.into_iter().map(|value| f64::from(value) / 4.0)).collect();
            let mut shuffled = readings.clone();
            shuffled.sort_by_key(|(time, _)| (*time as u64 ^ order).wrapping_mul(0x9e37_79b9_7f4a_7c15));
            prop_assert_eq!(&of(&shuffled), &of(&readings));
            let (left, right) = shuffled.split_at(cut.index(shuffled.len()));
            let mut merged = of(left);
            merged.merge(&of(right));
            prop_assert_eq!(&merged, &of(&readings));
        }

        #[test]
        fn long_parts_that_follow_each_other_add_up(
            size in 5u32..2000,
            count in 300u32..900,
            cut: prop::sample::Index,
            overlap in 0usize..8,
        ) {
            let readings = orders(size, count);
            let cut = cut.index(readings.len() - 50);
            // Both parts have the readings around the cut, as when a device resends events.
            let parts = [of(&readings[..cut + overlap]), of(&readings[cut..])];
            for (mut merged, other) in parts.clone().into_iter().zip(parts.iter().rev()) {
                merged.merge(other);
                prop_assert_eq!(amount(&merged), Some(f64::from(count - 1)));
            }
        }

        #[test]
        fn any_numbers_take_limited_memory(values in proptest::collection::vec(-1e6..1e6f64, 300..600), is_falling: bool) {
            let mut values = values;
            if is_falling {
                values.sort_by(|a, b| b.total_cmp(a));
            }
            prop_assert!(of(&Vec::from_iter((0..).zip(values))).outline.samples().len() <= 200);
        }
    }
}
