//! Selects few points of a series so that a chart of them looks like one of all.
//!
//! Where there are many values, or only summaries, it selects from the minimum and the maximum of round steps.

use std::{collections::BTreeMap, sync::Arc};

use millpond_core::{
    downsample,
    limits::QUERY_POINTS_MAX,
    time::{Span, Timestamp},
    value::{EXACT_MAX, Quality},
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Source, cursor::Cursor};
use crate::{
    Aggregation, ApiError, Form, Query, QueryAggregate,
    budget::{Meter, bytes_of},
    historian::{Grid, ms_of, round_step, time_of, unmark},
};

/// The memory of a point while the points are selected, and what a value that is not a plain number takes in addition.
const POINT_BYTES: usize = 20;
const OTHER_BYTES: usize = 80;
/// Maximum number of single values that are read for a chart.
const VALUES_MAX: usize = 10_000;
/// Number of steps in which values are counted, to find the part of the range that has any.
const SURVEY_STEPS: usize = 32;

pub struct Chart {
    pub count: usize,
    pub how: Downsample,
    /// Otherwise the chart has the single values up to the query's limit.
    pub may_aggregate: bool,
}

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

impl Chart {
    /// The chart shows the time from `start` on. The query begins earlier when it includes the previous value.
    pub async fn read(&self, source: &Arc<dyn Source>, query: Query, start: Timestamp) -> Result<Cursor, ApiError> {
        let mut series = match self.may_aggregate {
            true => self.of_whole_range(source, &query, start).await?,
            false => Cursor::open(source, query.clone()).await?,
        };
        thin(&mut series, self.count, self.how, &query.meter.part()).await?;
        query.meter.add(series.points.iter().map(|point| size_of_val(point) + bytes_of(&point.1)).sum())?;
        // A chart cannot be resumed.
        series.position = None;
        Ok(series)
    }

    async fn of_whole_range(
        &self,
        source: &Arc<dyn Source>,
        query: &Query,
        start: Timestamp,
    ) -> Result<Cursor, ApiError> {
        let Some((from, to)) = crowded_part(source, Query { start, ..query.clone() }).await? else {
            // Text and bad readings were not counted.
            return Cursor::open(source, Query { limit: QUERY_POINTS_MAX, ..query.clone() }).await;
        };
        let count = match self.how {
            Downsample::Lttb => self.count,
            Downsample::MinMax => self.count / 2,
        };
        // The range need not begin with a step, so it touches one more.
        let step = round_step(from, to, count - 1);
        let mut series = Cursor::of(query.device().to_owned(), Vec::new());
        let mut extremes = Vec::new();
        for aggregate in [QueryAggregate::Min, QueryAggregate::Max] {
            extremes.extend(aggregated(source, query, aggregate, step, &mut series).await?);
        }
        extremes.sort_by_key(|(begin, _)| *begin);
        let mut last = f64::MIN;
        for pair in extremes.chunk_by(|a, b| a.0 == b.0) {
            let ((begin, min), (_, max)) = (pair[0], pair[pair.len() - 1]);
            // Their times are unknown. The nearer one comes first, so that a falling line only falls.
            let (first, second) = if last > min.midpoint(max) { (max, min) } else { (min, max) };
            let end = Grid::of_epoch(step).around(begin).1.min(query.end);
            series.points.push_back((ms_of(begin), json!(first)));
            series.points.extend((min != max).then(|| (ms_of(Timestamp(begin.0.midpoint(end.0))), json!(second))));
            last = second;
        }
        series.step = Some(step);
        Ok(series)
    }
}

/// Roughly the part of the range that has values; `None` when they are few, and none is from a summary.
async fn crowded_part(source: &Arc<dyn Source>, mut query: Query) -> Result<Option<(Timestamp, Timestamp)>, ApiError> {
    loop {
        let (step, mut notes) = (round_step(query.start, query.end, SURVEY_STEPS), Cursor::default());
        let counts = aggregated(source, &query, QueryAggregate::Count, step, &mut notes).await?;
        if notes.summarized.is_empty() && counts.iter().map(|(_, count)| count).sum::<f64>() <= VALUES_MAX as f64 {
            return Ok(None);
        }
        let counted = counts.iter().map(|(begin, _)| (*begin, begin.saturating_add(step)));
        let summarized =
            notes.summarized.iter().map(|range| (time_of(range.start as f64), time_of(range.end as f64 + 1.0)));
        let part = counted.chain(summarized).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)));
        let (from, to) = part.map_or((query.start, query.end), |(from, to)| (from.max(query.start), to.min(query.end)));
        if from >= to || to.0.abs_diff(from.0) >= query.end.0.abs_diff(query.start.0) / 4 {
            return Ok(Some((from, to)));
        }
        (query.start, query.end) = (from, to);
    }
}

/// The value of each step. `notes` gets what they lack.
async fn aggregated(
    source: &Arc<dyn Source>,
    query: &Query,
    aggregate: QueryAggregate,
    step: Span,
    notes: &mut Cursor,
) -> Result<Vec<(Timestamp, f64)>, ApiError> {
    let aggregation = Aggregation { counts_repeats: true, ..Aggregation::of(aggregate, Some(step)) };
    let mut steps = Cursor::all(source, Query { form: Form::Steps(aggregation), ..query.clone() }).await?;
    steps.load(&query.meter).await?;
    query.meter.add(steps.points.len() * OTHER_BYTES)?;
    notes.note(steps.warnings, steps.summarized);
    Ok(steps.points.iter().filter_map(|(ms, value)| Some((time_of(*ms), value.as_f64()?))).collect())
}

/// Reads all pages, and leaves at most `count` points in the cursor.
async fn thin(series: &mut Cursor, count: usize, how: Downsample, meter: &Meter) -> Result<(), ApiError> {
    let (mut plain, mut kinds, mut others) = (Vec::new(), Vec::new(), BTreeMap::new());
    while !series.points.is_empty() {
        meter.add(series.points.len() * POINT_BYTES)?;
        for (ms, mut value) in series.points.drain(..) {
            let quality = unmark(&mut value);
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
            kinds.push((kind, quality));
        }
        series.fill().await?;
    }
    let kept = match how {
        Downsample::Lttb => downsample::lttb(&plain, count),
        Downsample::MinMax => downsample::min_max(&plain, count),
    };
    let point = |at: usize| {
        let ((ms, number), (kind, quality)) = (plain[at], kinds[at]);
        let value = others.remove(&at).unwrap_or_else(|| match kind {
            Kind::Float => json!(number),
            Kind::Integer => json!(number as i64),
            Kind::Bool => json!(number != 0.0),
        });
        (ms, if quality == Quality::Good { value } else { json!({ "value": value, "quality": quality }) })
    };
    series.points = kept.into_iter().map(point).collect();
    Ok(())
}
