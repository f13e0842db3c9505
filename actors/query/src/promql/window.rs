//! Functions over the values of one device in a range before each of several times.

use millpond_core::time::Span;

use crate::QueryAggregate;

/// Marks a time without a value. It is a NaN that no calculation returns, as in Prometheus.
pub const ABSENT: f64 = f64::from_bits(0x7ff0_0000_0000_0002);

pub fn is_absent(value: f64) -> bool {
    value.to_bits() == ABSENT.to_bits()
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Function {
    Avg,
    Min,
    Max,
    Sum,
    Count,
    Last,
    Present,
    Stddev,
    Stdvar,
    Quantile(f64),
    /// The increase of a counter, which may reset.
    Increase,
    /// The same per second.
    Rate,
    /// The difference between the last and the first value of a gauge.
    Delta,
}

/// The functions without parameters, by name.
pub const FUNCTIONS: [(&str, Function); 12] = [
    ("increase", Function::Increase),
    ("rate", Function::Rate),
    ("delta", Function::Delta),
    ("avg_over_time", Function::Avg),
    ("min_over_time", Function::Min),
    ("max_over_time", Function::Max),
    ("sum_over_time", Function::Sum),
    ("count_over_time", Function::Count),
    ("last_over_time", Function::Last),
    ("present_over_time", Function::Present),
    ("stddev_over_time", Function::Stddev),
    ("stdvar_over_time", Function::Stdvar),
];

impl Function {
    /// The aggregates from which the function is computed.
    pub fn parts(self) -> &'static [QueryAggregate] {
        match self {
            Function::Avg => &[QueryAggregate::Sum, QueryAggregate::Count],
            Function::Min => &[QueryAggregate::Min],
            Function::Max => &[QueryAggregate::Max],
            Function::Sum => &[QueryAggregate::Sum],
            Function::Count | Function::Present => &[QueryAggregate::Count],
            _ => &[QueryAggregate::Last],
        }
    }

    /// Whether the function needs the single values in order.
    pub fn needs_values(self) -> bool {
        use Function::{Delta, Increase, Quantile, Rate, Stddev, Stdvar};
        matches!(self, Increase | Rate | Delta | Stddev | Stdvar | Quantile(_))
    }

    /// The value of each of `count` times, from [`ABSENT`] on. Each of `parts` has (time in ns, value) in order, for one
    /// of the aggregates. A value counts for `range` after its time.
    pub fn over(self, parts: &[Vec<(i64, f64)>], range: Span, first: i64, step: Span, count: usize) -> Vec<f64> {
        let mut within = vec![0..0; parts.len()];
        let times = (0..count as i64).map(|number| first + number * step.0);
        let value = |end: i64| {
            let start = end.saturating_sub(range.0);
            for (within, part) in within.iter_mut().zip(parts) {
                within.start += part[within.start..].iter().take_while(|(time, _)| *time < start).count();
                within.end = within.end.max(within.start);
                within.end += part[within.end..].iter().take_while(|(time, _)| *time < end).count();
            }
            let values = |at: usize| parts.get(at).map_or(&[][..], |part| &part[within[at].clone()]);
            self.value(values(0), values(1), range, end).unwrap_or(ABSENT)
        };
        times.map(value).collect()
    }

    /// `counts` only has values for a mean.
    fn value(self, values: &[(i64, f64)], counts: &[(i64, f64)], range: Span, end: i64) -> Option<f64> {
        let numbers = || values.iter().map(|(_, value)| *value);
        let last = values.last()?.1;
        Some(match self {
            Function::Avg => numbers().sum::<f64>() / counts.iter().map(|(_, count)| count).sum::<f64>(),
            Function::Min => numbers().fold(last, f64::min),
            Function::Max => numbers().fold(last, f64::max),
            Function::Sum | Function::Count => numbers().sum(),
            Function::Last => last,
            Function::Present => 1.0,
            Function::Stddev => variance(numbers()).sqrt(),
            Function::Stdvar => variance(numbers()),
            Function::Quantile(share) => quantile(share, &mut numbers().collect::<Vec<_>>()),
            Function::Increase => extrapolated(values, range, end, true)?,
            Function::Rate => extrapolated(values, range, end, true)? / range.as_secs_f64(),
            Function::Delta => extrapolated(values, range, end, false)?,
        })
    }
}

/// The variance of all values, by Welford's method.
pub fn variance(values: impl Iterator<Item = f64>) -> f64 {
    let (mut count, mut mean, mut squares) = (0.0, 0.0, 0.0);
    for value in values {
        count += 1.0;
        let difference = value - mean;
        mean += difference / count;
        squares += difference * (value - mean);
    }
    squares / count
}

/// The quantile between the two nearest values, as in Prometheus. Sorts the values.
pub fn quantile(share: f64, values: &mut [f64]) -> f64 {
    if values.is_empty() || share.is_nan() {
        return f64::NAN;
    }
    if !(0.0..=1.0).contains(&share) {
        return if share < 0.0 { f64::NEG_INFINITY } else { f64::INFINITY };
    }
    values.sort_by(f64::total_cmp);
    let rank = share * (values.len() - 1) as f64;
    let (low, weight) = (rank.floor() as usize, rank.fract());
    let high = (low + 1).min(values.len() - 1);
    values[low] * (1.0 - weight) + values[high] * weight
}

/// The difference between the values at both ends of the `range` before `end`. For a counter, a value that is lower than
/// the one before means that it has restarted at 0. As in Prometheus, the difference is extrapolated to both ends of the
/// range, but by at most half the average gap where the values seem to have started or ended within the range.
fn extrapolated(values: &[(i64, f64)], range: Span, end: i64, is_counter: bool) -> Option<f64> {
    let (&(first, least), &(last, newest)) = (values.first()?, values.last()?);
    let gaps = values.len() - 1;
    if gaps == 0 || last == first {
        return None;
    }
    let change = |pair: &[(i64, f64)]| if pair[1].1 < pair[0].1 { pair[1].1 } else { pair[1].1 - pair[0].1 };
    let risen: f64 = if is_counter { values.windows(2).map(change).sum() } else { newest - least };
    let seen = (last - first) as f64;
    let gap = seen / gaps as f64;
    let beyond = |missing: i64| if missing as f64 >= 1.1 * gap { gap / 2.0 } else { missing as f64 };
    let mut before = beyond(first - end.saturating_sub(range.0));
    if is_counter && risen > 0.0 && least >= 0.0 {
        // Not further back than the time at which the counter would have been 0.
        before = before.min(seen * least / risen);
    }
    Some(risen * (seen + before + beyond(end - last)) / seen)
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: i64 = 1_000_000_000;

    fn points(values: &[(i64, f64)]) -> Vec<(i64, f64)> {
        values.iter().map(|(at, value)| (at * S, *value)).collect()
    }

    #[test]
    fn a_counter_that_restarts_continues_to_rise() {
        let check = |function: Function, values: &[(i64, f64)], expected: f64| {
            let found = function.over(&[points(values)], Span::from_secs(60), 60 * S, Span::from_secs(1), 1);
            assert!(found[0].to_bits() == expected.to_bits(), "{values:?}: {found:?}");
        };
        check(Function::Increase, &[(0, 100.0), (15, 115.0), (30, 5.0), (45, 20.0)], 35.0 * 60.0 / 45.0);
        check(Function::Rate, &[(0, 100.0), (15, 115.0), (30, 5.0), (45, 20.0)], 35.0 * 60.0 / 45.0 / 60.0);
        // The counter started at 25.
        check(Function::Increase, &[(30, 5.0), (45, 20.0)], 15.0 * 35.0 / 15.0);
        check(Function::Delta, &[(0, 20.0), (30, 5.0)], -15.0 * 60.0 / 30.0);
        check(Function::Increase, &[(30, 5.0)], ABSENT);
        check(Function::Increase, &[], ABSENT);
    }

    #[test]
    fn a_range_includes_its_start_and_excludes_its_end() {
        let values = points(&[(0, 100.0), (2, 3.0), (4, 5.0), (6, 100.0)]);
        let counts = points(&[(0, 9.0), (2, 1.0), (4, 3.0)]);
        let check = |function: Function, parts: &[Vec<(i64, f64)>], expected: &[f64]| {
            let found = function.over(parts, Span::from_secs(4), 6 * S, Span::from_secs(10), 2);
            assert_eq!(found[0], expected[0], "{function:?}");
            assert!(is_absent(found[1]), "{function:?}");
        };
        check(Function::Avg, &[values.clone(), counts], &[2.0]);
        for (function, expected) in [
            (Function::Min, 3.0),
            (Function::Max, 5.0),
            (Function::Sum, 8.0),
            (Function::Last, 5.0),
            (Function::Present, 1.0),
            (Function::Stdvar, 1.0),
            (Function::Quantile(0.25), 3.5),
        ] {
            check(function, std::slice::from_ref(&values), &[expected]);
        }
    }

    #[test]
    fn consecutive_ranges_overlap() {
        let values = points(&[(0, 1.0), (1, 2.0), (2, 4.0), (3, 8.0)]);
        let found = Function::Sum.over(&[values], Span::from_secs(2), S, Span::from_secs(1), 4);
        assert_eq!(found, [1.0, 3.0, 6.0, 12.0]);
    }
}
