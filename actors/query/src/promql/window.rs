//! Functions over the values of one device in a range before each of several times.

use millpond_core::time::Span;

use super::{eval::seconds, times::Times, tree::Shift};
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
    /// The same two of the last two values.
    LastRate,
    LastDelta,
    Changes,
    Resets,
    /// The slope of the regression line, per second.
    Slope,
    /// Its value so many seconds after the end of the range.
    Predict(f64),
    /// With the factors for level and trend.
    Smooth(f64, f64),
    First,
    /// The median distance from the median.
    Mad,
    /// The time of the last value.
    Timestamp,
}

/// The functions without parameters, by name.
pub const FUNCTIONS: [(&str, Function); 19] = [
    ("irate", Function::LastRate),
    ("idelta", Function::LastDelta),
    ("changes", Function::Changes),
    ("resets", Function::Resets),
    ("deriv", Function::Slope),
    ("first_over_time", Function::First),
    ("mad_over_time", Function::Mad),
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
            Function::First => &[QueryAggregate::First],
            _ => &[QueryAggregate::Last],
        }
    }

    /// Whether the function needs the single values in order.
    pub fn needs_values(self) -> bool {
        use Function::{Avg, Count, First, Last, Max, Min, Present, Sum};
        !matches!(self, Avg | Count | First | Last | Max | Min | Present | Sum)
    }

    /// The result of other functions is another metric.
    pub fn keeps_name(self) -> bool {
        matches!(self, Function::First | Function::Last)
    }

    /// A prediction counts from the time of the point, wherever its range lies.
    pub(super) fn shifted(self, shift: Shift) -> Result<Function, String> {
        match self {
            Function::Predict(_) if shift.at.is_some() => Err("predict_linear with `@` is not supported".to_owned()),
            Function::Predict(ahead) => Ok(Function::Predict(ahead + shift.offset.as_secs_f64())),
            other => Ok(other),
        }
    }

    /// As [`over`](Self::over), of single values.
    pub(super) fn over_values(self, values: Vec<(i64, f64)>, range: Span, times: Times) -> Vec<f64> {
        let part = |aggregate: &QueryAggregate| match aggregate {
            QueryAggregate::Count => values.iter().map(|(at, _)| (*at, 1.0)).collect(),
            _ => values.clone(),
        };
        self.over(&self.parts().iter().map(part).collect::<Vec<_>>(), range, times)
    }

    /// The value at each time, or [`ABSENT`]. Each of `parts` has (time in ns, value) in order, for one of the aggregates.
    /// A range includes its end, and not its start.
    pub fn over(self, parts: &[Vec<(i64, f64)>], range: Span, times: Times) -> Vec<f64> {
        if let (Function::Last, [part]) = (self, parts) {
            let mut next = 0;
            let newest = |end: i64| {
                next += part[next..].iter().take_while(|(time, _)| *time <= end).count();
                part[..next]
                    .last()
                    .filter(|(time, _)| *time > end.saturating_sub(range.0))
                    .map_or(ABSENT, |last| last.1)
            };
            return times.iter().map(|at| at.0).map(newest).collect();
        }
        let mut within = vec![0..0; parts.len()];

        let mut value = |end: i64| {
            let start = end.saturating_sub(range.0);
            for (within, part) in within.iter_mut().zip(parts) {
                within.start += part[within.start..].iter().take_while(|(time, _)| *time <= start).count();
                within.end = within.end.max(within.start);
                within.end += part[within.end..].iter().take_while(|(time, _)| *time <= end).count();
            }
            let values = |at: usize| parts.get(at).map_or(&[][..], |part| &part[within[at].clone()]);
            self.value(values(0), values(1), range, end).unwrap_or(ABSENT)
        };
        times.iter().map(|at| value(at.0)).collect()
    }

    /// `counts` only has values for a mean.
    fn value(self, values: &[(i64, f64)], counts: &[(i64, f64)], range: Span, end: i64) -> Option<f64> {
        let numbers = || values.iter().map(|(_, value)| *value);
        let (newest, last) = *values.last()?;
        let pairs =
            |counts: fn(f64, f64) -> bool| values.windows(2).filter(|pair| counts(pair[0].1, pair[1].1)).count() as f64;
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
            Function::LastRate => {
                let [(at, before), _] = *values.last_chunk()?;
                (if last < before { last } else { last - before }) / Span(newest - at).as_secs_f64()
            }
            Function::LastDelta => last - values.last_chunk::<2>()?[0].1,
            Function::Changes => pairs(|before, after| before != after && !(before.is_nan() && after.is_nan())),
            Function::Resets => pairs(|before, after| after < before),
            Function::Slope => regression(values, end)?.0,
            Function::Predict(ahead) => regression(values, end).map(|(slope, now)| now + slope * ahead)?,
            Function::Smooth(of_level, of_trend) => {
                let [(_, first), (_, second)] = *values.first_chunk()?;
                let next = |(level, trend): (f64, f64), value: f64| {
                    let next = of_level * value + (1.0 - of_level) * (level + trend);
                    (next, of_trend * (next - level) + (1.0 - of_trend) * trend)
                };
                numbers().skip(1).fold((first, second - first), next).0
            }
            Function::First => values[0].1,
            Function::Mad => {
                let median = quantile(0.5, &mut numbers().collect::<Vec<_>>());
                quantile(0.5, &mut numbers().map(|value| (value - median).abs()).collect::<Vec<_>>())
            }
            Function::Timestamp => seconds(newest),
        })
    }
}

/// The line of least squares: its slope per second, and its value at `end`.
fn regression(values: &[(i64, f64)], end: i64) -> Option<(f64, f64)> {
    let [(_, first), _] = *values.first_chunk()?;
    let points = || values.iter().map(|(at, value)| (Span(at - end).as_secs_f64(), value - first));
    let (x, y) = points().fold((0.0, 0.0), |(xs, ys), (x, y)| (xs + x, ys + y));
    let (mean_x, mean_y) = (x / values.len() as f64, y / values.len() as f64);
    let slope = points().map(|(x, y)| (x - mean_x) * (y - mean_y)).sum::<f64>()
        / points().map(|(x, _)| (x - mean_x).powi(2)).sum::<f64>();
    Some((slope, first + mean_y - slope * mean_x))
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
    values.sort_by(|a, b| b.is_nan().cmp(&a.is_nan()).then(a.total_cmp(b)));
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

    fn times(first: i64, step: i64, count: usize) -> Times {
        Times { first: millpond_core::time::Timestamp(first * S), step: Span(step * S), count }
    }

    fn points(values: &[(i64, f64)]) -> Vec<(i64, f64)> {
        values.iter().map(|(at, value)| (at * S, *value)).collect()
    }

    #[test]
    fn a_counter_that_restarts_continues_to_rise() {
        let check = |function: Function, values: &[(i64, f64)], expected: f64| {
            let found = function.over(&[points(values)], Span::from_secs(60), times(59, 1, 1));
            assert!(found[0].to_bits() == expected.to_bits(), "{values:?}: {found:?}");
        };
        check(Function::Increase, &[(0, 100.0), (15, 115.0), (30, 5.0), (45, 20.0)], 35.0 * 60.0 / 45.0);
        check(Function::Rate, &[(0, 100.0), (15, 115.0), (30, 5.0), (45, 20.0)], 35.0 * 60.0 / 45.0 / 60.0);
        // The counter started at 25.
        check(Function::Increase, &[(30, 5.0), (45, 20.0)], 15.0 * 34.0 / 15.0);
        check(Function::Delta, &[(0, 20.0), (30, 5.0)], -15.0 * 60.0 / 30.0);
        check(Function::Increase, &[(30, 5.0)], ABSENT);
        check(Function::Increase, &[], ABSENT);
    }

    #[test]
    fn a_range_includes_its_end_and_excludes_its_start() {
        let values = points(&[(0, 100.0), (2, 3.0), (4, 5.0), (6, 100.0)]);
        let counts = points(&[(0, 9.0), (2, 1.0), (4, 3.0)]);
        let check = |function: Function, parts: &[Vec<(i64, f64)>], expected: &[f64]| {
            let found = function.over(parts, Span::from_secs(4), times(4, 10, 2));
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
        let found = Function::Sum.over(&[values], Span::from_secs(2), times(0, 1, 4));
        assert_eq!(found, [1.0, 3.0, 6.0, 12.0]);
    }
}
