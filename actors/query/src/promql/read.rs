//! Reads the values that a selector needs.

use millpond_core::{
    correction::Adjustments,
    readings::NameRange,
    signal::{Counter, Doubts, Kind, Meaning, Sample},
    time::{Span, Timestamp},
};

use super::{times::Times, tree::Leaf, window::Function};
use crate::{
    Aggregation, ApiError, Form, Query, QueryAggregate,
    read::Source,
    scope::DeviceId,
    series::{By, Selection, SeriesQuery},
    warnings::{Listed, Missing, Warning},
};

/// Maximum number of values that are read at once.
pub const VALUES_MAX: usize = 4 << 20;
/// Maximum number of parts of one series in one response of the node.
const PARTS_MAX: i64 = 100_000;
const LOOKBACK: Span = Span::from_secs(300);
/// Times of single values are this exact.
const INSTANT: Span = Span(1000);
const TICK: Span = Span(1);

/// Times in ns, with their values.
pub type Points = Vec<(i64, f64)>;

/// The devices to read: those in a range that are named, or without names all in it.
#[derive(Clone, Copy)]
pub struct Named<'a> {
    pub names: &'a [String],
    pub among: &'a NameRange,
}

/// The node is queried for parts of the range before each time, which are combined afterwards.
pub struct Window {
    function: Function,
    first: Timestamp,
    last: Timestamp,
    pub range: Span,
    /// A common divisor of the times, the step and the range, or [`INSTANT`] for single values. `None`: one part that
    /// covers the range.
    part: Option<Span>,
}

impl Window {
    /// For a `part` of the times `all`.
    pub fn of(leaf: &Leaf, all: Times, part: Times) -> Window {
        let function = leaf.function;
        let is_single = all.step == Span::ZERO;
        let range = leaf.range.unwrap_or(if leaf.is_in_subquery { LOOKBACK } else { LOOKBACK.max(all.step) });
        let divisor = common(common(range, all.step), Span(all.first.0.rem_euclid(all.step.0.max(1))));
        let is_long = all.at(all.count).since(all.first).0.saturating_add(range.0) / divisor.0 <= PARTS_MAX;
        let length = match is_single {
            _ if function.needs_values() => Some(INSTANT),
            true => None,
            false if is_long => Some(divisor),
            false => Some(INSTANT),
        };
        Window { function, first: part.first, last: part.last(), range, part: length }
    }

    /// Whether each point is the result for the range before it.
    pub fn has_results(&self) -> bool {
        self.function == Function::Avg && self.part.is_none_or(|part| part == self.range)
    }

    /// For each device that has values, by name: its points of each aggregate that the function needs. `like` has the scope, the metric and the meter.
    ///
    /// # Errors
    /// When a query fails, or there are more values than `values_max`.
    pub async fn read(
        &self,
        source: &dyn Source,
        like: &Query,
        devices: Named<'_>,
        values_max: usize,
    ) -> Result<Listed<(DeviceId, Vec<Points>)>, ApiError> {
        let mut all = Listed::<(DeviceId, Vec<Points>)>::complete(Vec::new());
        let aggregates = if self.has_results() { &[QueryAggregate::Mean] } else { self.function.parts() };
        for (number, aggregate) in aggregates.iter().enumerate() {
            let found = self.points(source, self.query(like, *aggregate), devices, values_max).await?;
            for (device, points) in found.noting(&mut all.warnings) {
                if number == 0 {
                    all.items.push((device, vec![points]));
                } else if let Ok(at) = all.items.binary_search_by(|(known, _)| known.cmp(&device)) {
                    all.items[at].1.push(points);
                }
            }
        }
        if matches!(self.function, Function::Increase | Function::Rate | Function::LastRate) {
            let devices = Vec::from_iter(all.items.iter().map(|(device, _)| device.clone()));
            let descriptions = source.descriptions(&like.scope, &devices).await?;
            let query = self.query(like, QueryAggregate::Last);
            for ((device, parts), description) in all.items.iter_mut().zip(descriptions) {
                let adjustments = source.adjustments(&device.name, &device.query(&query));
                let meaning = description.meaning(like.metric());
                let doubts = as_counted(&mut parts[0], meaning, &adjustments);
                all.warnings.add_doubts(&device.to_string(), like.metric(), &doubts);
                let may_fall =
                    meaning.kind == Some(Kind::NetCounter) || adjustments.added.iter().any(|added| added.amount < 0.0);
                if may_fall && !parts[0].is_sorted_by(|a, b| a.1 <= b.1) {
                    let message = format!(
                        "`{}` of {device} counts backward, which PromQL takes for a restart: aggregate=increase of \
                         /v1/query counts otherwise",
                        like.metric()
                    );
                    all.warnings.add([Warning::new(String::new(), Missing::Events, message)]);
                }
            }
        }
        Ok(all)
    }

    fn query(&self, like: &Query, aggregate: QueryAggregate) -> Query {
        let counts_repeats = matches!(self.function, Function::Avg | Function::Present);
        Query {
            start: self.first.saturating_sub(self.range).saturating_add(TICK),
            end: self.last.saturating_add(TICK),
            form: Form::Steps(Aggregation { aggregate, step: self.part, includes_end: true, counts_repeats }),
            limit: VALUES_MAX,
            meter: like.meter.part(),
            ..like.clone()
        }
    }

    /// The points of each device that has any, by name.
    async fn points(
        &self,
        source: &dyn Source,
        query: Query,
        Named { names, among }: Named<'_>,
        values_max: usize,
    ) -> Result<Listed<(DeviceId, Points)>, ApiError> {
        // A star in a name also selects other devices.
        let has_stars = names.iter().any(|name| name.contains('*'));
        let selection =
            Selection { devices: names.to_vec(), by: By::Device, among: among.clone(), ..Selection::default() };
        let site = query.scope.site.clone();
        let asked = SeriesQuery { selection, query, series_max: usize::MAX, values_max };
        let mut found = Vec::new();
        let all = source.series(asked).await?;
        for mut series in all
            .items
            .into_iter()
            .filter(|series| among.contains(&series.name) && (!has_stars || names.contains(&series.name)))
        {
            if series.truncated {
                return Err(self.too_many());
            }
            // Only the first part can begin later than a multiple of its length.
            let length = self.part.map_or(0, |part| part.0);
            for (number, (at, _)) in series.points.iter_mut().enumerate() {
                *at = if number == 0 { self.end_of(*at) } else { at.saturating_add(length).min(self.last.0) };
            }
            found.push((DeviceId { name: series.name, site: series.site.or_else(|| site.clone()) }, series.points));
        }
        Ok(Listed { items: found, warnings: all.warnings })
    }

    /// The end of the part that begins at a time.
    fn end_of(&self, at: i64) -> i64 {
        self.part.map_or(self.last.0, |part| (at.div_euclid(part.0) + 1).saturating_mul(part.0).min(self.last.0))
    }

    fn too_many(&self) -> ApiError {
        let range = self.range;
        ApiError::Invalid(format!(
            "there are too many single values: choose fewer devices, or a shorter range than {range}"
        ))
    }
}

/// Where the rules of Prometheus would count otherwise than the node, replaces the readings by the running total of what the
/// node counts. Returns the doubts of that total.
fn as_counted(points: &mut [(i64, f64)], meaning: Meaning, adjustments: &Adjustments) -> Doubts {
    let mut doubts = Doubts::default();
    let is_counter = meaning.kind.is_none_or(|kind| !kind.is_amount() && kind != Kind::DownCounter);
    let is_plain = is_counter && adjustments.added.is_empty() && points.is_sorted_by(|a, b| a.1 <= b.1);
    let Some(&(first_time, first)) = points.first().filter(|_| !is_plain) else { return doubts };
    let mut counter = Counter::new(meaning).adjusted(adjustments);
    let mut steps = Vec::new();
    for (time, value) in &*points {
        counter.add(&Sample::of_number(Timestamp(*time), *value), &mut steps);
    }
    counter.finish(&mut steps);
    let mut amounts = Vec::from_iter(steps.iter().map(|step| (step.end.0, step.amount)));
    amounts.extend(adjustments.added.iter().map(|added| (added.counts_at().0, added.amount)));
    amounts.sort_by_key(|(time, _)| *time);
    let mut later = amounts.into_iter().filter(|(time, _)| *time > first_time).peekable();
    let mut total = first;
    let mut totals = Vec::new();
    for (time, _) in &*points {
        while let Some((_, amount)) = later.next_if(|(counted, _)| counted <= time) {
            total += amount;
        }
        totals.push(total);
    }
    let rise = |pair: &[(i64, f64)]| if pair[1].1 < pair[0].1 { pair[1].1 } else { pair[1].1 - pair[0].1 };
    let of_prometheus: f64 = points.windows(2).map(rise).sum();
    if (total - first - of_prometheus).abs() > 1e-6 * of_prometheus.abs() {
        points.iter_mut().zip(totals).for_each(|((_, value), total)| *value = total);
        steps.iter().for_each(|step| doubts.add_all(&step.doubts));
    }
    doubts
}

/// The greatest common divisor.
fn common(a: Span, b: Span) -> Span {
    let mut a = a.0;
    let mut b = b.0;
    while b != 0 {
        (a, b) = (b, a % b);
    }
    Span(a.max(1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::promql::plan;

    fn window(text: &str, first: i64, step: i64, count: usize) -> Window {
        let plan = plan::parse(text).expect("an expression");
        let all = Times { first: Timestamp::from_millis(first), step: Span::from_millis(step), count };
        let times = plan.times(all, all).expect("no subquery")[0];
        Window::of(&plan.leaves[0], times, times)
    }

    #[test]
    fn a_glitch_is_smoothed_and_a_restart_stays() {
        let counted = |values: &[f64]| {
            let mut points = Vec::from_iter((0..).zip(values.iter().copied()));
            as_counted(&mut points, Meaning::default(), &Adjustments::default());
            Vec::from_iter(points.into_iter().map(|(_, value)| value))
        };
        assert_eq!(counted(&[482_000.0, 482_001.0, 0.0, 482_003.0]), [482_000.0, 482_001.0, 482_001.0, 482_003.0]);
        assert_eq!(counted(&[98.0, 99.0, 100.0, 1.0, 2.0]), [98.0, 99.0, 100.0, 1.0, 2.0]);
    }

    #[test]
    fn the_node_is_queried_for_parts_that_divide_all_times() {
        let check = |text: &str, (first, step, count), start: i64, end: i64, part: Option<i64>| {
            let window = window(text, first, step, count);
            let found = (window.first.saturating_sub(window.range).as_millis(), window.last.as_millis());
            assert_eq!((found, window.part), ((start, end), part.map(Span::from_millis)), "{text}");
        };
        check("avg_over_time(t[2m])", (600_000, 60_000, 3), 480_000, 720_000, Some(60_000));
        check("avg_over_time(t[90s])", (600_000, 60_000, 3), 510_000, 720_000, Some(30_000));
        check("avg_over_time(t[2m])", (600_500, 60_000, 2), 480_500, 660_500, Some(500));
        check("t", (600_000, 60_000, 3), 300_000, 720_000, Some(60_000));
        check("t", (600_000, 420_000, 1), 180_000, 600_000, Some(60_000));
        check("t offset 1m", (600_000, 60_000, 1), 240_000, 540_000, Some(60_000));
        check("t", (600_000, 0, 1), 300_000, 600_000, None);
        assert_eq!(window("rate(t[2m])", 600_000, 60_000, 3).part, Some(INSTANT));
    }
}
