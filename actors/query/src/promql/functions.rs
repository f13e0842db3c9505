//! Functions of the values at one time.

use jiff::{civil::DateTime, tz::Offset};
use promql_parser::label::{MatchOp, Matcher};

use super::{
    eval::{TimeSeries, Value, distinct, grouped, seconds},
    times::Times,
    tree::{Call, Labels},
    window::ABSENT,
};

/// Maximum size of the labels of a series to which a function has added one.
const LABELS_BYTES_MAX: usize = 2048;
/// The upper bound of a histogram's bucket.
const BOUND: &str = "le";

type Math = fn(f64) -> f64;
type Each = fn(f64, [f64; 2]) -> Option<f64>;

pub(super) const MATH: [(&str, Math); 23] = [
    ("abs", f64::abs),
    ("ceil", f64::ceil),
    ("floor", f64::floor),
    ("sqrt", f64::sqrt),
    ("exp", f64::exp),
    ("ln", f64::ln),
    ("log2", f64::log2),
    ("log10", f64::log10),
    ("sgn", |value| if value == 0.0 { value } else { value.signum() }),
    ("sin", f64::sin),
    ("cos", f64::cos),
    ("tan", f64::tan),
    ("asin", f64::asin),
    ("acos", f64::acos),
    ("atan", f64::atan),
    ("sinh", f64::sinh),
    ("cosh", f64::cosh),
    ("tanh", f64::tanh),
    ("asinh", f64::asinh),
    ("acosh", f64::acosh),
    ("atanh", f64::atanh),
    ("deg", f64::to_degrees),
    ("rad", f64::to_radians),
];

/// Of epoch seconds, in UTC.
pub(super) const OF_DATES: [(&str, Math); 8] = [
    ("year", |at| of_date(at, |date| date.year())),
    ("month", |at| of_date(at, |date| date.month().into())),
    ("days_in_month", |at| of_date(at, |date| date.days_in_month().into())),
    ("day_of_year", |at| of_date(at, DateTime::day_of_year)),
    ("day_of_month", |at| of_date(at, |date| date.day().into())),
    ("day_of_week", |at| of_date(at, |date| date.weekday().to_sunday_zero_offset().into())),
    ("hour", |at| of_date(at, |date| date.hour().into())),
    ("minute", |at| of_date(at, |date| date.minute().into())),
];

/// A number that is left out is 1.
pub(super) const EACH: [(&str, Each); 4] = [
    // Halves are rounded up.
    ("round", |value, [multiple, _]| Some((value * multiple.recip() + 0.5).floor() / multiple.recip())),
    ("clamp", |value, [low, high]| if high < low { None } else { Some(clamp(value, low, high)) }),
    ("clamp_min", |value, [low, _]| Some(clamp(value, low, f64::INFINITY))),
    ("clamp_max", |value, [high, _]| Some(clamp(value, f64::NEG_INFINITY, high))),
];

fn of_date(at: f64, part: impl Fn(DateTime) -> i16) -> f64 {
    let at = jiff::Timestamp::from_second(at as i64).ok().filter(|_| !at.is_nan());
    at.map_or(f64::NAN, |at| part(Offset::UTC.to_datetime(at)).into())
}

fn clamp(value: f64, low: f64, high: f64) -> f64 {
    if low <= high { value.clamp(low, high) } else { f64::NAN }
}

impl Call {
    pub(super) fn of(&self, args: Vec<Value>, times: Times) -> Result<Value, String> {
        let mut args = args.into_iter();
        let mut next = || args.next().unwrap_or_else(|| Value::Scalar(vec![1.0; times.count]));
        let each = |of: Value, f: &dyn Fn(usize, f64) -> Option<f64>| {
            Ok::<_, String>(of.series()?.into_iter().map(|line| line.map(f).without_name()).collect())
        };
        Ok(Value::Vector(match (self, next()) {
            (Call::Math(of), Value::Scalar(numbers)) => {
                return Ok(Value::Scalar(numbers.into_iter().map(of).collect()));
            }
            (Call::Math(of), first) => each(first, &|_, value| Some(of(value)))?,
            (Call::Each(of), first) => {
                let (second, third) = (next().numbers()?, next().numbers()?);
                each(first, &|at, value| of(value, [second[at], third[at]]))?
            }
            (Call::Timestamp, first) => each(first, &|at, _| Some(seconds(times.at(at).0)))?,
            (Call::Vector, first) => vec![TimeSeries { values: first.numbers()?, ..TimeSeries::default() }],
            (Call::Scalar, first) => {
                let lines = first.series()?;
                let only = |at: usize| {
                    let mut values = lines.iter().filter(|line| line.has(at)).map(|line| line.values[at]);
                    values.next().filter(|_| values.next().is_none()).unwrap_or(f64::NAN)
                };
                return Ok(Value::Scalar((0..times.count).map(only).collect()));
            }
            (Call::Absent(labels), first) => {
                let lines = first.series()?;
                let value = |at: usize| if lines.iter().any(|line| line.has(at)) { ABSENT } else { 1.0 };
                vec![TimeSeries { labels: labels.clone(), values: (0..times.count).map(value).collect() }]
            }
            (Call::Sort(_), first) => first.series()?,
            (Call::Replace { label, replacement, source }, first) => {
                labelled(first.series()?, label, |line| replaced(source, line.label(&source.name), replacement))?
            }
            (Call::Join { label, separator, sources }, first) => labelled(first.series()?, label, |line| {
                Some(sources.iter().map(|source| line.label(source)).collect::<Vec<_>>().join(separator))
            })?,
            (Call::HistogramQuantile, first) => histogram_quantiles(&first.numbers()?, next().series()?),
        }))
    }
}

fn replaced(source: &Matcher, value: &str, replacement: &str) -> Option<String> {
    let (MatchOp::Re(regex), mut replaced) = (&source.op, String::new()) else { return None };
    regex.captures(value)?.expand(replacement, &mut replaced);
    Some(replaced)
}

fn labelled(
    mut lines: Vec<TimeSeries>,
    label: &str,
    value: impl Fn(&TimeSeries) -> Option<String>,
) -> Result<Vec<TimeSeries>, String> {
    for line in &mut lines {
        let Some(value) = value(line) else { continue };
        line.set_label(label, value);
        if line.labels.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>() > LABELS_BYTES_MAX {
            return Err(format!("the labels of a series would have more than {LABELS_BYTES_MAX} bytes"));
        }
    }
    distinct(lines)
}

fn histogram_quantiles(shares: &[f64], mut lines: Vec<TimeSeries>) -> Vec<TimeSeries> {
    let bound = |line: &TimeSeries| line.label(BOUND).parse::<f64>().ok();
    lines.retain(|line| bound(line).is_some());
    let others = Labels::Without(vec![BOUND.to_owned()]);
    let of_group = |(labels, lines): (_, Vec<TimeSeries>)| {
        let mut buckets: Vec<_> = lines.iter().filter_map(|line| Some((bound(line)?, line))).collect();
        buckets.sort_by(|one, other| one.0.total_cmp(&other.0));
        let value = |(at, share): (usize, &f64)| {
            let present = buckets.iter().filter(|(_, line)| line.has(at));
            histogram_quantile(*share, present.map(|(bound, line)| (*bound, line.values[at])).collect())
        };
        TimeSeries { labels, values: shares.iter().enumerate().map(value).collect() }
    };
    grouped(lines, |line| line.chosen(&others)).into_iter().map(of_group).collect()
}

/// Interpolates within the bucket that has the rank. `buckets` are ascending bounds, each with the count up to it.
fn histogram_quantile(share: f64, mut buckets: Vec<(f64, f64)>) -> f64 {
    (1..buckets.len()).for_each(|at| buckets[at].1 = buckets[at].1.max(buckets[at - 1].1));
    let Some((&(top, all), finite)) = buckets.split_last() else { return ABSENT };
    if !(0.0..=1.0).contains(&share) {
        return share * f64::INFINITY;
    }
    let Some(&(highest, _)) = finite.last().filter(|_| top == f64::INFINITY && all != 0.0) else { return f64::NAN };
    let Some(at) = finite.iter().position(|(_, count)| *count >= share * all) else { return highest };
    let ((low, below), (high, count)) = (at.checked_sub(1).map_or((0.0, 0.0), |before| finite[before]), finite[at]);
    if at == 0 && high <= 0.0 { high } else { low + (high - low) * (share * all - below) / (count - below) }
}
