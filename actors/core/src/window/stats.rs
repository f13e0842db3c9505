//! Mergeable aggregates of one metric.

use serde::{Deserialize, Serialize};

use super::{
    Aggregate, PaneMetric, WindowSpec,
    counter::Counter,
    exact::{self, ExactSum},
    sketch::Sketch,
    squares::Squares,
    wide::Wide,
};
use crate::time::Timestamp;

/// Optional aggregates, besides count, sum, min and max.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wants {
    pub squares: bool,
    pub order: bool,
    pub sketch: bool,
    #[serde(default)]
    pub counter: bool,
}

impl Wants {
    pub fn of(spec: &WindowSpec) -> Wants {
        Wants {
            squares: spec.aggregates.contains(&Aggregate::Stddev),
            order: spec.aggregates.contains(&Aggregate::First) || spec.aggregates.contains(&Aggregate::Last),
            sketch: !spec.quantiles.is_empty(),
            counter: spec.aggregates.contains(&Aggregate::Increase) || spec.aggregates.contains(&Aggregate::Rate),
        }
    }

    pub fn any(self) -> bool {
        self.squares || self.order || self.sketch || self.counter
    }

    pub fn beyond_squares(self) -> Wants {
        Wants { squares: false, ..self }
    }
}

/// Partial aggregates of one metric. Merging is commutative and associative down to the last bit.
///
/// NaN and infinities are excluded from aggregates and counted in `skipped`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Stats {
    pub count: u64,
    pub skipped: u64,
    pub sum: ExactSum,
    pub min: f64,
    pub max: f64,
    pub extra: Option<Box<Extra>>,
    /// Integers among the values that are too large for an `f64`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub large: Option<Box<Large>>,
    /// The repeats among the values, which the reported count and sum leave out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repeats: Option<Box<Repeats>>,
}

/// See [`Marks::is_repeat`](crate::marks::Marks::is_repeat).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Repeats {
    count: u64,
    /// Negated, so that merging subtracts it.
    less: ExactSum,
}

/// Minimum, maximum, first and last of the integers beyond [`EXACT_MAX`](crate::value::EXACT_MAX), with full precision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Large {
    min: i64,
    max: i64,
    /// Event time and value.
    first: (i64, i64),
    last: (i64, i64),
}

/// Aggregates that are only computed when the definition needs them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Extra {
    pub squares: Wide,
    pub first: Mark,
    pub last: Mark,
    pub sketch: Sketch,
    #[serde(default, skip_serializing_if = "Counter::is_empty")]
    pub counter: Counter,
}

/// Event time, and the value's bits in a total order: of two values at the same time the lower one is the first.
type Mark = (i64, i64);

impl Default for Stats {
    fn default() -> Stats {
        Stats {
            count: 0,
            skipped: 0,
            sum: ExactSum::default(),
            min: f64::INFINITY,
            max: f64::NEG_INFINITY,
            extra: None,
            large: None,
            repeats: None,
        }
    }
}

impl Default for Extra {
    fn default() -> Extra {
        Extra {
            squares: Wide::default(),
            first: (i64::MAX, i64::MAX),
            last: (i64::MIN, i64::MIN),
            sketch: Sketch::default(),
            counter: Counter::default(),
        }
    }
}

impl Stats {
    pub fn add(&mut self, time: Timestamp, value: f64, wants: Wants) {
        if !value.is_finite() {
            self.skipped += 1;
            return;
        }
        self.count += 1;
        self.sum.add(value);
        self.min = self.min.min(value);
        self.max = self.max.max(value);
        if wants.any() {
            self.extra.get_or_insert_default().add(time, value, wants);
        }
    }

    /// Adds an integer beyond [`EXACT_MAX`](crate::value::EXACT_MAX).
    pub fn add_large(&mut self, time: Timestamp, value: i64, wants: Wants) {
        let near = value as f64;
        self.add(time, near, wants);
        self.sum.add((i128::from(value) - near as i128) as f64);
        let at = (time.0, value);
        self.merge_large(Large { min: value, max: value, first: at, last: at });
    }

    /// Notes that a value, which is added separately, is a repeat.
    pub fn note_repeat(&mut self, value: f64) {
        let repeats = self.repeats.get_or_insert_default();
        repeats.count += 1;
        repeats.less.add(-value);
    }

    /// The number of values that are no repeats.
    pub fn measured_count(&self) -> u64 {
        self.count.saturating_sub(self.repeats.as_ref().map_or(0, |repeats| repeats.count))
    }

    pub fn measured_sum(&self) -> f64 {
        let Some(repeats) = &self.repeats else { return self.sum.value() };
        let mut sum = self.sum.clone();
        sum.merge(&repeats.less);
        sum.value()
    }

    fn merge_large(&mut self, more: Large) {
        match &mut self.large {
            Some(large) => {
                **large = Large {
                    min: large.min.min(more.min),
                    max: large.max.max(more.max),
                    first: large.first.min(more.first),
                    last: large.last.max(more.last),
                };
            }
            None => self.large = Some(Box::new(more)),
        }
    }

    pub fn merge(&mut self, other: &Stats) {
        self.count = self.count.saturating_add(other.count);
        self.skipped = self.skipped.saturating_add(other.skipped);
        self.sum.merge(&other.sum);
        self.min = self.min.min(other.min);
        self.max = self.max.max(other.max);
        if let Some(more) = &other.extra {
            self.extra.get_or_insert_default().merge(more);
        }
        if let Some(more) = &other.large {
            self.merge_large(**more);
        }
        if let Some(more) = &other.repeats {
            let repeats = self.repeats.get_or_insert_default();
            repeats.count = repeats.count.saturating_add(more.count);
            repeats.less.merge(&more.less);
        }
    }

    /// Approximate additional memory in bytes.
    pub fn weight(&self) -> usize {
        self.extra.as_deref().map_or(0, |extra| size_of::<Extra>() + extra.weight())
    }

    /// Whether there is neither a value nor a skipped one.
    pub fn is_empty(&self) -> bool {
        self.count == 0 && self.skipped == 0 && self.repeats.is_none()
    }

    /// The aggregates that `spec` requests.
    pub fn report(&self, name: &str, spec: &WindowSpec) -> PaneMetric {
        let mut metric = PaneMetric {
            name: name.to_owned(),
            count: self.measured_count(),
            skipped: self.skipped,
            ..PaneMetric::default()
        };
        if self.count == 0 {
            return metric;
        }
        let sum = self.measured_sum();
        let increase = self.extra.as_ref().and_then(|extra| extra.counter.increase(sum));
        metric.doubts = increase.iter().flat_map(|increase| increase.doubts.reasons()).collect();
        for aggregate in &spec.aggregates {
            match aggregate {
                Aggregate::Count => {}
                Aggregate::Sum => metric.sum = Some(unsigned_zero(sum)),
                Aggregate::Min => metric.min = Some(unsigned_zero(self.min)),
                Aggregate::Max => metric.max = Some(unsigned_zero(self.max)),
                Aggregate::Mean => metric.mean = Some(unsigned_zero(self.sum.value() / self.count as f64)),
                Aggregate::Stddev => metric.stddev = self.stddev(),
                Aggregate::First => metric.first = self.extra.as_ref().map(|extra| value_of_order(extra.first.1)),
                Aggregate::Last => metric.last = self.extra.as_ref().map(|extra| value_of_order(extra.last.1)),
                Aggregate::Increase => metric.increase = increase.as_ref().map(|increase| increase.amount),
                Aggregate::Rate => metric.rate = increase.as_ref().and_then(|increase| increase.rate),
            }
        }
        if let Some(extra) = &self.extra {
            let quantile = |q: &f64| extra.sketch.quantile(*q).map(|value| (*q, value.max(self.min).min(self.max)));
            metric.quantiles = spec.quantiles.iter().filter_map(quantile).collect();
        }
        if let Some(large) = &self.large {
            let integer = |aggregate: &Aggregate| Some((*aggregate, self.integer(large, *aggregate)?));
            metric.integers = spec.aggregates.iter().filter_map(integer).collect();
        }
        metric
    }

    /// An aggregate with full precision, if it is an integer that may be too large for an `f64`.
    fn integer(&self, large: &Large, aggregate: Aggregate) -> Option<i64> {
        let value = |value: i64, reported: f64| (value as f64 == reported).then_some(value);
        let marked =
            |(time, value): (i64, i64), mark: Mark| (mark == (time, order_of_value(value as f64))).then_some(value);
        match aggregate {
            Aggregate::Min => value(large.min, self.min),
            Aggregate::Max => value(large.max, self.max),
            Aggregate::First => marked(large.first, self.extra.as_ref()?.first),
            Aggregate::Last => marked(large.last, self.extra.as_ref()?.last),
            Aggregate::Sum if self.repeats.is_some() => None,
            Aggregate::Sum => {
                let (high, low) = self.sum.pair();
                let is_whole = high.fract() == 0.0 && low.fract() == 0.0 && high.abs() < 1e30;
                is_whole.then(|| high as i128 + low as i128)?.try_into().ok()
            }
            Aggregate::Count | Aggregate::Mean | Aggregate::Stddev | Aggregate::Increase | Aggregate::Rate => None,
        }
    }

    fn stddev(&self) -> Option<f64> {
        exact::variance(self.count, self.sum.pair(), self.extra.as_ref()?.squares.pair()).map(f64::sqrt)
    }
}

impl Extra {
    /// Adds finite values, each with its event time. `times` may be empty when the order of events is not needed.
    pub fn add_all(&mut self, times: &[Timestamp], values: &[f64], mut wants: Wants) {
        if wants.squares
            && let Some(squares) = Squares::of(values)
        {
            squares.add_to(&mut self.squares);
            wants.squares = false;
        }
        if wants.any() {
            for (row, value) in values.iter().enumerate() {
                self.add(times.get(row).copied().unwrap_or_default(), *value, wants);
            }
        }
    }

    pub fn add(&mut self, time: Timestamp, value: f64, wants: Wants) {
        if wants.squares {
            let (square, rest) = exact::two_square(value);
            self.squares.add(square);
            self.squares.add(rest);
        }
        if wants.order {
            let mark = (time.0, order_of_value(value));
            self.first = self.first.min(mark);
            self.last = self.last.max(mark);
        }
        if wants.sketch {
            self.sketch.add(value);
        }
        if wants.counter {
            self.counter.add(time.0, value);
        }
    }

    /// Approximate additional memory in bytes.
    pub fn weight(&self) -> usize {
        self.squares.weight() + self.sketch.weight() + self.counter.weight()
    }

    pub fn merge(&mut self, other: &Extra) {
        self.squares.merge(&other.squares);
        self.first = self.first.min(other.first);
        self.last = self.last.max(other.last);
        self.sketch.merge(&other.sketch);
        self.counter.merge(&other.counter);
    }
}

/// Whether 0 or −0 is the minimum depends on their order, so both are reported as 0.
pub(super) fn unsigned_zero(value: f64) -> f64 {
    if value == 0.0 { 0.0 } else { value }
}

/// The bits of a value as an integer with the same order as [`f64::total_cmp`].
fn order_of_value(value: f64) -> i64 {
    let bits = value.to_bits() as i64;
    bits ^ (((bits >> 63) as u64) >> 1) as i64
}

fn value_of_order(order: i64) -> f64 {
    f64::from_bits((order ^ (((order >> 63) as u64) >> 1) as i64) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::EXACT_MAX;

    #[test]
    fn whole_numbers_keep_all_their_digits() {
        let aggregates = vec![Aggregate::Min, Aggregate::Max, Aggregate::First, Aggregate::Last, Aggregate::Sum];
        let spec = WindowSpec { aggregates, ..crate::window::testing::tumbling(10) };
        let wants = Wants::of(&spec);
        let near = EXACT_MAX as i64;
        let (mut early, mut late) = (Stats::default(), Stats::default());
        early.add_large(Timestamp(1), near + 3, wants);
        early.add(Timestamp(2), 0.0, wants);
        late.add_large(Timestamp(3), near + 1, wants);
        early.merge(&late);
        let metric = early.report("wh", &spec);
        let expected = [(Aggregate::Max, near + 3), (Aggregate::First, near + 3), (Aggregate::Last, near + 1)];
        // The minimum is not one of the large values.
        assert_eq!(metric.integers, [&expected[..], &[(Aggregate::Sum, 2 * near + 4)]].concat());
        assert_eq!((metric.count, metric.min), (3, Some(0.0)));
    }
}
