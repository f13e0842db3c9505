//! Aggregations over series.

use std::collections::BTreeMap;

use super::{
    eval::{TimeSeries, distinct, grouped, text_of},
    tree::{Across, Aggregate},
    window::{ABSENT, is_absent, quantile, variance},
};

/// Maximum of series × times that `count_values` returns.
const COUNTED_MAX: usize = 1 << 20;

/// What is known of the values of one group at one time. The sum is compensated.
#[derive(Clone, Copy, Default)]
struct Total {
    count: f64,
    sum: f64,
    lost: f64,
}

impl Total {
    fn add(&mut self, value: f64) {
        let sum = self.sum + value;
        let lost = if self.sum.abs() >= value.abs() { (self.sum - sum) + value } else { (value - sum) + self.sum };
        *self = Total { count: self.count + 1.0, sum, lost: self.lost + lost };
    }

    fn sum(&self) -> f64 {
        // The rounding error of an infinite sum is NaN.
        if self.sum.is_finite() { self.sum + self.lost } else { self.sum }
    }
}

impl Aggregate {
    pub(super) fn of(&self, lines: Vec<TimeSeries>, times: usize) -> Result<Vec<TimeSeries>, String> {
        let mut found = Vec::new();
        for (labels, lines) in grouped(lines, |line| line.chosen(&self.by)) {
            match &self.across {
                Across::Top(count) => found.extend(selected(lines, times, *count, |a, b| b.total_cmp(&a))),
                Across::Bottom(count) => found.extend(selected(lines, times, *count, |a, b| a.total_cmp(&b))),
                Across::CountValues(label) => {
                    for (value, values) in counted(&lines, times, found.len())? {
                        found.push(TimeSeries { labels: labels.clone(), values });
                        found.last_mut().into_iter().for_each(|line| line.set_label(label, value.clone()));
                    }
                }
                across => found.push(TimeSeries { labels, values: across.of(&lines, times) }),
            }
        }
        if matches!(self.across, Across::CountValues(_)) { distinct(found) } else { Ok(found) }
    }
}

/// How often each value occurs at each time. `others` is the number of series that other groups have.
fn counted(lines: &[TimeSeries], times: usize, others: usize) -> Result<BTreeMap<String, Vec<f64>>, String> {
    let mut counts: BTreeMap<String, Vec<f64>> = BTreeMap::new();
    for (at, value) in
        lines.iter().flat_map(|line| line.values.iter().enumerate()).filter(|(_, value)| !is_absent(**value))
    {
        let count = &mut counts.entry(text_of(*value)).or_insert_with(|| vec![ABSENT; times])[at];
        *count = if is_absent(*count) { 1.0 } else { *count + 1.0 };
        if (counts.len() + others) * times > COUNTED_MAX {
            return Err("count_values finds too many different values: round them first".to_owned());
        }
    }
    Ok(counts)
}

impl Across {
    fn of(&self, lines: &[TimeSeries], times: usize) -> Vec<f64> {
        match self {
            Across::Min => fold(lines, times, f64::min),
            Across::Max => fold(lines, times, f64::max),
            Across::Sum | Across::Avg | Across::Count | Across::Group => {
                let mut totals = vec![Total::default(); times];
                for line in lines {
                    let values = totals.iter_mut().zip(&line.values).filter(|(_, value)| !is_absent(**value));
                    values.for_each(|(total, value)| total.add(*value));
                }
                let value = |total: &Total| match self {
                    _ if total.count == 0.0 => ABSENT,
                    Across::Sum => total.sum(),
                    Across::Avg => total.sum() / total.count,
                    Across::Count => total.count,
                    _ => 1.0,
                };
                totals.iter().map(value).collect()
            }
            _ => (0..times).map(|at| self.of_all(lines, at)).collect(),
        }
    }

    /// For those that need all values at the same time.
    fn of_all(&self, lines: &[TimeSeries], at: usize) -> f64 {
        let mut values: Vec<f64> =
            lines.iter().map(|line| line.values[at]).filter(|value| !is_absent(*value)).collect();
        match self {
            _ if values.is_empty() => ABSENT,
            Across::Quantile(share) => quantile(*share, &mut values),
            Across::Stdvar => variance(values.into_iter()),
            _ => variance(values.into_iter()).sqrt(),
        }
    }
}

fn fold(lines: &[TimeSeries], times: usize, f: impl Fn(f64, f64) -> f64) -> Vec<f64> {
    let mut all = vec![ABSENT; times];
    for line in lines {
        for (held, value) in all.iter_mut().zip(&line.values) {
            if is_absent(*value) {
                continue;
            }
            *held = if is_absent(*held) { *value } else { f(*held, *value) };
        }
    }
    all
}

/// Keeps the first `count` values of each time, in this order; NaN is last. Of equal ones, those of earlier series win.
fn selected(
    mut lines: Vec<TimeSeries>,
    times: usize,
    count: usize,
    order: impl Fn(f64, f64) -> std::cmp::Ordering,
) -> Vec<TimeSeries> {
    let mut places: Vec<(f64, usize)> = Vec::with_capacity(lines.len());
    for at in 0..times {
        places.clear();
        places.extend(lines.iter().map(|line| line.values[at]).zip(0..).filter(|(value, _)| !is_absent(*value)));
        if places.len() > count {
            places.select_nth_unstable_by(count, |(a, of_a), (b, of_b)| {
                a.is_nan().cmp(&b.is_nan()).then_with(|| order(*a, *b)).then(of_a.cmp(of_b))
            });
            places[count..].iter().for_each(|(_, line)| lines[*line].values[at] = ABSENT);
        }
    }
    lines.retain(|line| !line.is_empty());
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sum_does_not_lose_small_values() {
        let mut total = Total::default();
        [1e16, 1.0, -1e16].into_iter().for_each(|value| total.add(value));
        assert_eq!(total.sum(), 1.0);
    }
}
