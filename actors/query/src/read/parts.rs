//! Steps of a calendar or a local clock. Journals only have steps from the epoch, which are combined here.

use std::collections::BTreeMap;

use millpond_core::{limits::QUERY_POINTS_MAX, time::Timestamp};
use serde_json::json;

use super::{
    Plan,
    cursor::Cursor,
    devices::{Devices, SERIES_MAX},
};
use crate::{
    Aggregation, ApiError, Form, Query, QueryAggregate,
    budget::Gauge,
    historian::{POINT_BYTES, Steps, Total, time_of},
    warnings::Listed,
};

/// Number of parts of all series that are read at once.
const PAGE_PARTS: usize = QUERY_POINTS_MAX / 2;

/// The steps of one series so far.
struct Joined<'a> {
    steps: &'a Steps,
    aggregate: QueryAggregate,
    limit: usize,
    values: Vec<(Timestamp, f64)>,
    /// The end of the last step, and the sum of its parts.
    end: Timestamp,
    sum: Total,
    last_part: Option<Timestamp>,
    truncated: bool,
    gauge: Gauge,
}

/// The first `query.limit` steps of each series.
pub async fn read(
    plan: &Plan,
    steps: &Steps,
    devices: &Devices,
    aggregate: QueryAggregate,
    query: Query,
) -> Result<Listed<Cursor>, ApiError> {
    let (mut notes, mut items) = (Cursor::default(), Vec::new());
    let part = steps.grid.part(steps.start, steps.end);
    let counts_repeats = aggregate == QueryAggregate::Mean;
    let of = |aggregate| Aggregation { counts_repeats, ..Aggregation::of(aggregate, Some(part)) };
    let (aggregate, counts) = match aggregate {
        QueryAggregate::Mean => (
            QueryAggregate::Sum,
            Some(joined(plan, steps, devices, &query, of(QueryAggregate::Count), &mut notes).await?),
        ),
        aggregate => (aggregate, None),
    };
    // A day begins at a whole millisecond, also when the range starts between two.
    let first = Timestamp::from_millis(steps.start.as_millis()).max(steps.grid.around(steps.start).0);
    let shown = |begin| if begin == steps.start && plan.fill.is_none() { first } else { begin };
    for (name, found) in joined(plan, steps, devices, &query, of(aggregate), &mut notes).await? {
        let count = |begin: Timestamp| {
            let Some(counts) = &counts else { return Some(1.0) };
            let counts = &counts.get(&name)?.values;
            Some(counts[counts.binary_search_by_key(&begin, |(begin, _)| *begin).ok()?].1)
        };
        let points =
            found.values.into_iter().filter_map(|(begin, value)| Some((shown(begin), json!(value / count(begin)?))));
        let mut series = Cursor::of(devices.series_name(&name), Vec::new());
        series.set_steps(points.collect(), found.truncated);
        series.summarized.clone_from(&notes.summarized);
        items.push(series);
    }
    Ok(Listed { items, warnings: notes.warnings })
}

/// One aggregate of all series. `notes` gets what they lack.
async fn joined<'a>(
    plan: &Plan,
    steps: &'a Steps,
    devices: &Devices,
    query: &Query,
    aggregation: Aggregation,
    notes: &mut Cursor,
) -> Result<BTreeMap<String, Joined<'a>>, ApiError> {
    let part = steps.grid.part(steps.start, steps.end);
    let aggregate = aggregation.aggregate;
    let parts = Query { form: Form::Steps(aggregation), ..query.clone() };
    let selection = match devices {
        Devices::Many(selection) => selection,
        Devices::One(device) => {
            let mut parts = Cursor::all(&plan.source, parts.with_device(device)).await?;
            let mut joined = Joined::new(steps, aggregate, query);
            while !joined.truncated
                && let Some((ms, value)) = parts.next().await?
            {
                joined.add(time_of(ms), value.as_f64().unwrap_or(f64::NAN))?;
            }
            notes.note(parts.warnings, parts.summarized);
            return Ok(BTreeMap::from([(device.clone(), joined)]));
        }
    };
    let (mut all, mut next, mut count) = (BTreeMap::new(), Some(steps.start), SERIES_MAX);
    while let Some(start) = next.take() {
        let page = Query { start, limit: PAGE_PARTS / count, meter: query.meter.part(), ..parts.clone() };
        for series in plan.series(selection, &page).await?.noting(&mut notes.warnings) {
            let joined = all.entry(series.key()).or_insert_with(|| Joined::new(steps, aggregate, query));
            for (time, value) in series.points {
                // The next page begins where the series with the most parts has ended, and repeats parts of the others.
                if joined.last_part < Some(Timestamp(time)) {
                    joined.add(Timestamp(time), value)?;
                }
            }
            if let Some(last) = joined.last_part.filter(|_| series.truncated && !joined.truncated) {
                let rest = Timestamp((last.0.div_euclid(part.0) + 1).saturating_mul(part.0)).min(steps.end);
                next = Some(next.map_or(rest, |next| next.min(rest)));
            }
        }
        if next.is_some_and(|next| next <= start) {
            return Err(ApiError::Failed("a node has returned a page that ends before it begins".into()));
        }
        count = all.len();
    }
    Ok(all)
}

impl<'a> Joined<'a> {
    fn new(steps: &'a Steps, aggregate: QueryAggregate, query: &Query) -> Joined<'a> {
        let (limit, gauge, sum) = (query.limit, query.meter.gauge(), Total::default());
        Joined {
            steps,
            aggregate,
            limit,
            values: Vec::new(),
            end: steps.start,
            sum,
            last_part: None,
            truncated: false,
            gauge,
        }
    }

    /// Adds the next part.
    fn add(&mut self, time: Timestamp, value: f64) -> Result<(), ApiError> {
        self.last_part = Some(time);
        if let Some((_, held)) = self.values.last_mut().filter(|_| time < self.end) {
            self.sum.add(value);
            *held = match self.aggregate {
                QueryAggregate::Sum => self.sum.value(),
                aggregate => aggregate.join(*held, value),
            };
        } else if self.values.len() == self.limit {
            self.truncated = true;
        } else {
            let (begin, end) = self.steps.around(time);
            (self.end, self.sum) = (end, Total::default());
            self.sum.add(value);
            self.values.push((begin, value));
        }
        Ok(self.gauge.reach(self.values.len() * POINT_BYTES)?)
    }
}
