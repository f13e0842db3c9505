//! Steps that are days or weeks of a time zone. The node only returns steps of fixed length, which are combined here.

use std::collections::BTreeMap;

use millpond_core::{
    calendar::Calendar,
    limits::QUERY_POINTS_MAX,
    time::{Span, Timestamp},
};
use millpond_query::{
    ApiError, Query, QueryAggregate, QueryAnswer,
    series::{Series, SeriesQuery},
    warnings::{Listed, Warnings},
};
use serde_json::json;

use crate::{Server, problem::Problem};

/// The days of every time zone begin at a multiple of this.
const PART: Span = Span::from_secs(900);

pub async fn ask(server: &Server, query: Query, calendar: &Calendar) -> Result<QueryAnswer, Problem> {
    let aggregate = query.aggregate.unwrap_or(QueryAggregate::Count);
    let (mut truncated, mut found, mut summarized) = (false, Vec::new(), Vec::new());
    let mut warnings = Warnings::default();
    for aggregate in parts_of(aggregate) {
        let answer = server.node.queries.query(in_parts(&query, *aggregate)).await?;
        (truncated, summarized) = (truncated || answer.truncated, answer.summarized);
        warnings.add(answer.warnings);
        let points = answer.points.iter().filter_map(|(ms, value)| Some((*ms, value.as_f64()?)));
        found.push(joined(points, *aggregate, calendar));
    }
    let points: Vec<(i64, f64)> = combined(&found, query.start).collect();
    truncated |= points.len() > query.limit;
    let points = points.into_iter().take(query.limit);
    let points = points.map(|(at, value)| (Timestamp(at).as_millis() as f64, json!(value))).collect();
    Ok(QueryAnswer {
        device_id: query.device_id,
        metric: query.metric,
        points,
        truncated,
        next: None,
        summarized,
        warnings,
    })
}

/// The same for many devices.
pub async fn series(server: &Server, asked: SeriesQuery, calendar: &Calendar) -> Result<Listed<Series>, ApiError> {
    let aggregate = asked.query.aggregate.unwrap_or(QueryAggregate::Count);
    let mut found: BTreeMap<String, (bool, Vec<BTreeMap<i64, f64>>)> = BTreeMap::new();
    let mut warnings = Warnings::default();
    for aggregate in parts_of(aggregate) {
        let parts = SeriesQuery { query: in_parts(&asked.query, *aggregate), ..asked.clone() };
        for series in server.node.queries.series(parts).await?.noting(&mut warnings) {
            let points = series.points.iter().map(|(at, value)| (*at as f64 / 1e6, *value));
            let (truncated, parts) = found.entry(series.name).or_default();
            *truncated |= series.truncated;
            parts.push(joined(points, *aggregate, calendar));
        }
    }
    let series = found.into_iter().map(|(name, (truncated, parts))| {
        let points: Vec<(i64, f64)> = combined(&parts, asked.query.start).collect();
        Series { name, truncated, points }
    });
    Ok(Listed { items: series.collect(), warnings })
}

/// The aggregates from which another one is computed.
fn parts_of(aggregate: QueryAggregate) -> &'static [QueryAggregate] {
    match aggregate {
        QueryAggregate::Count => &[QueryAggregate::Count],
        QueryAggregate::Sum => &[QueryAggregate::Sum],
        QueryAggregate::Min => &[QueryAggregate::Min],
        QueryAggregate::Max => &[QueryAggregate::Max],
        QueryAggregate::Mean => &[QueryAggregate::Sum, QueryAggregate::Count],
        QueryAggregate::First => &[QueryAggregate::First],
        QueryAggregate::Last => &[QueryAggregate::Last],
    }
}

fn in_parts(query: &Query, aggregate: QueryAggregate) -> Query {
    Query {
        aggregate: Some(aggregate),
        step: Some(PART),
        limit: QUERY_POINTS_MAX,
        meter: query.meter.part(),
        ..query.clone()
    }
}

/// The values by start of the day or week. With two parts, the second one has the counts of a mean.
fn combined(parts: &[BTreeMap<i64, f64>], start: Timestamp) -> impl Iterator<Item = (i64, f64)> {
    parts.iter().take(1).flatten().map(move |(begin, value)| {
        let value = parts.get(1).and_then(|counts| counts.get(begin)).map_or(*value, |count| value / count);
        // Whole milliseconds, also when the range starts between two.
        (Timestamp(*begin).max(start).as_millis() * 1_000_000, value)
    })
}

/// Combines parts, which are in order, by the start of their day or week.
fn joined(
    parts: impl Iterator<Item = (f64, f64)>,
    aggregate: QueryAggregate,
    calendar: &Calendar,
) -> BTreeMap<i64, f64> {
    let mut all = BTreeMap::new();
    for (ms, value) in parts {
        let (begin, _) = calendar.period((ms * 1e6) as i64);
        all.entry(begin).and_modify(|held| *held = aggregate.join(*held, value)).or_insert(value);
    }
    all
}

#[cfg(test)]
mod tests {
    use millpond_core::calendar::Period;

    use super::*;

    #[test]
    fn the_day_on_which_summer_time_begins_has_23_hours() {
        let ms = |text: &str| text.parse::<Timestamp>().expect("a time").as_millis() as f64;
        let calendar = Calendar::new(Period::Day, Some("Europe/Berlin")).expect("a time zone");
        let hours = (0..72).map(|hour| (ms("2024-03-29T23:00:00Z") + f64::from(hour) * 3.6e6, 1.0));
        let days = joined(hours, QueryAggregate::Sum, &calendar);
        assert_eq!(days.into_values().collect::<Vec<_>>(), [24.0, 23.0, 24.0, 1.0]);
    }
}
