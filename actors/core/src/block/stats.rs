//! Statistics at the start of a column, so that an aggregate over a whole block needs no decoding.

use std::ops::Range;

use crate::batch::{Column, ColumnValues};

/// Statistics of the values of one column that are present and are numbers other than NaN. Booleans count as 0 and 1.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ColumnStats {
    pub count: u64,
    /// Infinite, and greater than `max`, when `count` is 0.
    pub min: f64,
    pub max: f64,
    /// The sum is computed in [`LANES`] lanes, so it may differ from a sequential sum in the last bits.
    pub sum: f64,
}

const LANES: usize = 8;
/// In a block with fewer rows, statistics would cost more than they save.
const ROWS_MIN: usize = 64;

/// `None` for columns that are not numbers, and for too few rows.
pub(super) fn of(column: &Column, rows: Range<usize>, present: Option<&[bool]>) -> Option<ColumnStats> {
    if rows.len() < ROWS_MIN {
        return None;
    }
    match &column.values {
        ColumnValues::F64(values) => Some(of_numbers(&values[rows], present, |value| value)),
        ColumnValues::I64(values) => Some(of_numbers(&values[rows], present, |value| value as f64)),
        ColumnValues::Bool(values) => Some(of_numbers(&values[rows], present, |value| f64::from(u8::from(value)))),
        ColumnValues::Text(_) | ColumnValues::Bytes(_) => None,
    }
}

fn of_numbers<T: Copy>(values: &[T], present: Option<&[bool]>, number: impl Fn(T) -> f64) -> ColumnStats {
    let (mut min, mut max, mut sum) = ([f64::INFINITY; LANES], [f64::NEG_INFINITY; LANES], [0.0; LANES]);
    let mut count = [0; LANES];
    // No comparison with NaN holds.
    let mut add = |lane: usize, value: f64| {
        count[lane] += u64::from(!value.is_nan());
        sum[lane] += if value.is_nan() { 0.0 } else { value };
        min[lane] = if value < min[lane] { value } else { min[lane] };
        max[lane] = if value > max[lane] { value } else { max[lane] };
    };
    match present {
        None => {
            let (chunks, rest) = values.as_chunks::<LANES>();
            rest.iter().enumerate().for_each(|(lane, &value)| add(lane, number(value)));
            for chunk in chunks {
                (0..LANES).for_each(|lane| add(lane, number(chunk[lane])));
            }
        }
        Some(present) => {
            for (row, (&value, &present)) in values.iter().zip(present).enumerate() {
                add(row % LANES, if present { number(value) } else { f64::NAN });
            }
        }
    }
    let lane = |at: usize| ColumnStats { count: count[at], min: min[at], max: max[at], sum: sum[at] };
    (1..LANES).map(lane).fold(lane(0), ColumnStats::join)
}

impl ColumnStats {
    fn join(self, other: ColumnStats) -> ColumnStats {
        ColumnStats {
            count: self.count + other.count,
            min: self.min.min(other.min),
            max: self.max.max(other.max),
            sum: self.sum + other.sum,
        }
    }
}
