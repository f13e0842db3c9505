//! Selects few points of a series so that a chart of them looks like one of all.

use std::collections::BTreeMap;

use millpond_core::{downsample, value::EXACT_MAX};
use millpond_query::{
    ApiError,
    budget::{Meter, bytes_of},
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::cursor::Cursor;

/// The memory of a point while the points are selected, and what a value that is not a plain number takes in addition.
const POINT_BYTES: usize = 20;
const OTHER_BYTES: usize = 80;

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Downsample {
    #[default]
    Lttb,
    MinMax,
}

/// What a number stands for.
#[derive(Clone, Copy)]
enum Kind {
    Float,
    Integer,
    Bool,
}

/// Reads all pages, and leaves at most `count` points in the cursor.
pub async fn thin(series: &mut Cursor, count: usize, how: Downsample, meter: &Meter) -> Result<(), ApiError> {
    let (mut plain, mut kinds, mut others) = (Vec::new(), Vec::new(), BTreeMap::new());
    while !series.points.is_empty() {
        meter.add(series.points.len() * POINT_BYTES)?;
        for (ms, value) in series.points.drain(..) {
            // Booleans are 0 and 1, as in windows; text is not drawn in a chart.
            let (number, kind) = match &value {
                Value::Bool(on) => (f64::from(u8::from(*on)), Kind::Bool),
                value => (value.as_f64().unwrap_or(f64::NAN), if value.is_i64() { Kind::Integer } else { Kind::Float }),
            };
            if value.is_string() || value.as_i64().is_some_and(|n| n.unsigned_abs() > EXACT_MAX) {
                meter.add(OTHER_BYTES + bytes_of(&value))?;
                others.insert(plain.len(), value);
            }
            plain.push((ms, number));
            kinds.push(kind);
        }
        series.fill().await?;
    }
    let kept = match how {
        Downsample::Lttb => downsample::lttb(&plain, count),
        Downsample::MinMax => downsample::min_max(&plain, count),
    };
    let point = |at: usize| {
        let (ms, number) = plain[at];
        let value = others.remove(&at).unwrap_or_else(|| match kinds[at] {
            Kind::Float => json!(number),
            Kind::Integer => json!(number as i64),
            Kind::Bool => json!(number != 0.0),
        });
        (ms, value)
    };
    series.points = kept.into_iter().map(point).collect();
    Ok(())
}
