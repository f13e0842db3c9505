//! What a fold remembers of one step.

use std::collections::BTreeMap;

use millpond_core::time::Timestamp;
use serde_json::json;

use super::{Point, Statistic, Total, number_of};
use crate::{ApiError, Json, QueryAggregate, budget::bytes_of};

/// Maximum number of different states in a step.
pub const STATES_MAX: usize = 1000;
/// The memory of a state without its name, and that of the first node of their tree.
const STATE_BYTES: usize = 100;
const STATES_BYTES: usize = 500;

pub(super) enum Cell {
    Texts(u64),
    First(Option<Point>),
    Last(Option<Point>),
    Changes(u64),
    Increase(Total),
    /// Welford's method, which keeps small differences between large values.
    Stddev {
        count: f64,
        mean: f64,
        squares: f64,
    },
    Quantile(f64, Vec<f64>),
    Integral(Total),
    TimeMean {
        integral: Total,
        ns: u128,
        min: f64,
        max: f64,
    },
    States {
        ns: BTreeMap<String, u128>,
        bytes: usize,
    },
}

impl Cell {
    pub fn new(statistic: Statistic) -> Cell {
        match statistic {
            Statistic::Plain(QueryAggregate::First) | Statistic::AtStart => Cell::First(None),
            Statistic::Plain(QueryAggregate::Last) => Cell::Last(None),
            Statistic::Plain(_) => Cell::Texts(0),
            Statistic::Changes => Cell::Changes(0),
            Statistic::Increase => Cell::Increase(Total::default()),
            Statistic::Stddev => Cell::Stddev { count: 0.0, mean: 0.0, squares: 0.0 },
            Statistic::Quantile(part) => Cell::Quantile(part, Vec::new()),
            Statistic::Integral => Cell::Integral(Total::default()),
            Statistic::TimeMean => Cell::TimeMean { integral: Total::default(), ns: 0, min: f64::MAX, max: f64::MIN },
            Statistic::TimeInState => Cell::States { ns: BTreeMap::new(), bytes: STATES_BYTES },
        }
    }

    /// Adds a usable value, which has followed the one `before` and holds for `held_ns` within the step.
    pub fn add(&mut self, time: Timestamp, value: &Json, before: Option<&Json>, held_ns: u64) -> Result<(), ApiError> {
        let (number, held_ns) = (number_of(value).unwrap_or_default(), u128::from(held_ns));
        match self {
            Cell::Texts(count) => *count += 1,
            Cell::First(Some((first, _))) if *first <= time => {}
            Cell::Last(Some((last, _))) if *last > time => {}
            Cell::First(point) | Cell::Last(point) => *point = Some((time, value.clone())),
            Cell::Changes(count) => *count += u64::from(before.is_some_and(|before| !is_same(before, value))),
            Cell::Increase(sum) => {
                if let Some(before) = before.and_then(number_of) {
                    sum.add(number);
                    // A counter that falls has restarted at 0.
                    sum.add(if number < before { 0.0 } else { -before });
                }
            }
            Cell::Stddev { count, mean, squares } => {
                let distance = number - *mean;
                *count += 1.0;
                *mean += distance / *count;
                *squares += distance * (number - *mean);
            }
            Cell::Quantile(_, values) => values.push(number),
            Cell::Integral(integral) => integral.add(number * seconds(held_ns)),
            Cell::TimeMean { integral, ns, min, max } => {
                integral.add(number * seconds(held_ns));
                (*ns, *min, *max) = (*ns + held_ns, min.min(number), max.max(number));
            }
            Cell::States { ns, bytes } => {
                *ns.entry(state_of(value)).or_insert_with_key(|state| {
                    *bytes += STATE_BYTES + state.len();
                    0
                }) += held_ns;
                if ns.len() > STATES_MAX {
                    return Err(ApiError::Invalid(format!(
                        "a step has more than {STATES_MAX} different values: `time_in_state` needs a metric with few"
                    )));
                }
            }
        }
        Ok(())
    }

    /// The memory of the cell in a tree that is half full.
    pub fn bytes(&self) -> usize {
        let allocated = match self {
            Cell::First(Some((_, value))) | Cell::Last(Some((_, value))) => bytes_of(value),
            Cell::Quantile(_, values) => values.capacity() * size_of::<f64>(),
            Cell::States { bytes, .. } => *bytes,
            Cell::Increase(sum) | Cell::Integral(sum) | Cell::TimeMean { integral: sum, .. } => sum.allocated_bytes(),
            _ => 0,
        };
        2 * size_of::<(Timestamp, Cell)>() + allocated
    }

    /// The result, after at least one value.
    pub fn value(self) -> Json {
        match self {
            Cell::Texts(count) | Cell::Changes(count) => json!(count as f64),
            Cell::First(point) | Cell::Last(point) => point.map_or(Json::Null, |(_, value)| value),
            Cell::Increase(sum) | Cell::Integral(sum) => json!(sum.value()),
            // That of a single value is NaN, which becomes null.
            Cell::Stddev { count, squares, .. } => json!((squares / (count - 1.0)).sqrt()),
            Cell::Quantile(part, mut values) => {
                let rank = part * (values.len() - 1) as f64;
                let (_, low, higher) = values.select_nth_unstable_by(rank as usize, f64::total_cmp);
                let high = higher.iter().copied().reduce(f64::min).unwrap_or(*low);
                json!(*low + (high - *low) * rank.fract())
            }
            Cell::TimeMean { integral, ns, min, max } => {
                // Rounding must not change a constant value.
                let mean = integral.value() / seconds(ns);
                json!(mean.is_finite().then(|| mean.clamp(min, max)))
            }
            Cell::States { ns, .. } => ns.into_iter().map(|(state, ns)| (state, seconds(ns))).collect(),
        }
    }
}

fn seconds(ns: u128) -> f64 {
    ns as f64 / 1e9
}

/// 1 and 1.0 are the same value.
fn is_same(a: &Json, b: &Json) -> bool {
    a == b || a.is_f64() != b.is_f64() && a.as_f64() == b.as_f64()
}

fn state_of(value: &Json) -> String {
    match value.as_f64() {
        Some(number) if value.is_f64() => (number + 0.0).to_string(),
        _ => value.as_str().map_or_else(|| value.to_string(), str::to_owned),
    }
}
