//! What a fold remembers of one step.

use std::collections::BTreeMap;

use millpond_core::{signal::Datum, time::Timestamp};
use serde_json::json;

use super::{Point, Statistic, Total};
use crate::{ApiError, Json, QueryAggregate, budget::bytes_of, json_of_datum};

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

    /// Adds a value that holds for `held_ns` within the step. That of an increase is an amount, and that of changes says
    /// whether there was one.
    pub fn add(&mut self, time: Timestamp, value: &Datum, held_ns: u64) -> Result<(), ApiError> {
        let number = value.number().unwrap_or_default();
        let held_ns = u128::from(held_ns);
        match self {
            Cell::Texts(count) => *count += 1,
            Cell::First(Some((first, _))) if *first <= time => {}
            Cell::Last(Some((last, _))) if *last > time => {}
            Cell::First(point) | Cell::Last(point) => *point = Some((time, json_of_datum(value))),
            Cell::Changes(count) => *count += number as u64,
            Cell::Increase(sum) => sum.add(number),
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
                let state = value.word();
                if let Some(known) = ns.get_mut(&*state) {
                    *known += held_ns;
                } else {
                    *bytes += STATE_BYTES + state.len();
                    ns.insert(state.into_owned(), held_ns);
                }
                if ns.len() > STATES_MAX {
                    return Err(ApiError::Invalid(format!(
                        "a step has more than {STATES_MAX} different values: `time_in_state` needs a metric with few"
                    )));
                }
            }
        }
        Ok(())
    }

    pub fn allocated_bytes(&self) -> usize {
        match self {
            Cell::First(Some((_, value))) | Cell::Last(Some((_, value))) => bytes_of(value),
            Cell::Quantile(_, values) => values.capacity() * size_of::<f64>(),
            Cell::States { bytes, .. } => *bytes,
            Cell::Increase(sum) | Cell::Integral(sum) | Cell::TimeMean { integral: sum, .. } => sum.allocated_bytes(),
            _ => 0,
        }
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
