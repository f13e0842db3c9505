//! Reads the values of selectors from the node.

use std::collections::BTreeMap;

use millpond_api::alerts::{Alert, AlertOrder, AlertQuery};
use millpond_core::{
    limits::LIST_LINES_MAX,
    time::{Span, Timestamp},
};
use millpond_query::{
    Query, QueryAggregate,
    budget::Meter,
    promql::{
        eval::{LabelSet, TimeSeries},
        times::Times,
        tree::{ALERT_NAME, ALERT_STATE, ALERTS, Leaf, NAME, Plan, SEVERITY, Selector},
        window::{ABSENT, Function},
    },
    series::{By, Selection, SeriesQuery},
};
use serde_json::json;

use super::{
    Asking, Refused, bad,
    devices::{Chosen, Devices, Sought},
};

/// Maximum number of parts of one series in one response of the node.
const PARTS_MAX: i64 = 100_000;
/// How many values are read at once for many devices, and the maximum.
pub const VALUES: usize = 1 << 18;
pub const VALUES_MAX: usize = 4 << 20;
/// Number of times in the first part of a query over many devices, whose number is not known yet.
pub const FIRST: usize = 10;
/// The memory of a series without its values: its labels.
pub const LINE_BYTES: usize = 640;
const LOOKBACK: Span = Span::from_secs(300);
/// Times of single values are this exact.
const INSTANT: Span = Span(1000);

const TICK: Span = Span(1);

/// How many times are evaluated first.
pub fn first_count(plan: &Plan, sought: &[Sought], all: usize) -> usize {
    let has_few = |sought: &Sought| matches!(sought.devices, Chosen::Few(_) | Chosen::Combined(_));
    let needs_little = |leaf: &Leaf| !leaf.function.needs_values() && !leaf.is_in_subquery;
    if sought.iter().all(has_few) && plan.leaves.iter().all(needs_little) { all } else { FIRST }
}

/// How many times are evaluated next, when each had so many values. Later there may be more devices, so the
/// number only grows step by step.
pub fn next_count(values: usize, before: usize) -> usize {
    (VALUES / values.max(1)).clamp(FIRST, before.saturating_mul(4).max(FIRST))
}

/// Times in ns, with their values.
type Points = Vec<(i64, f64)>;

/// The values of a selector.
#[derive(Default)]
pub struct Values {
    /// Metric, device, and one list of points for each aggregate that the function needs.
    devices: Vec<(String, String, Vec<Points>)>,
    alerts: Vec<Alert>,
    combined: Vec<TimeSeries>,
    /// The length of the range before each time.
    range: Span,
    /// Each point is the result for the range before it.
    are_results: bool,
    part: Times,
}

impl Values {
    /// The number of values for each of `count` times of the query.
    pub fn per_time(&self, count: usize) -> usize {
        (self.devices.len() * self.part.count).max(self.points()) / count.max(1)
    }

    pub fn points(&self) -> usize {
        self.devices.iter().flat_map(|(.., parts)| parts).map(Vec::len).sum()
    }

    /// The memory until the expression is evaluated.
    fn bytes(&self) -> usize {
        let lines = self.devices.len() + self.alerts.len() + self.combined.len();
        self.points() * size_of::<(i64, f64)>() + lines * (LINE_BYTES + self.part.count * size_of::<f64>())
    }

    /// Applies the function of the leaf. Returns the metric, the device and the values of each series.
    pub fn applied(&mut self, function: Function) -> impl Iterator<Item = (String, String, Vec<f64>)> {
        let (function, range, part) = (if self.are_results { Function::Last } else { function }, self.range, self.part);
        self.devices.drain(..).map(move |(metric, device, parts)| (metric, device, function.over(&parts, range, part)))
    }

    pub fn lines(mut self, leaf: &Leaf, devices: &Devices) -> Vec<TimeSeries> {
        let line = |(metric, device, values): (String, String, _)| {
            let mut labels = devices.labels(&metric, &device);
            if !leaf.function.keeps_name() {
                labels.remove(NAME);
            }
            TimeSeries { labels, values }
        };
        let (alerts, combined) =
            (alert_lines(&self.alerts, &leaf.selector, devices, self.part), std::mem::take(&mut self.combined));
        self.applied(leaf.function).map(line).chain(alerts).chain(combined).collect()
    }
}

/// One series for each rule, device and state, which is 1 while there is such an alert.
fn alert_lines(alerts: &[Alert], selector: &Selector, devices: &Devices, part: Times) -> Vec<TimeSeries> {
    let mut lines: BTreeMap<LabelSet, Vec<f64>> = BTreeMap::new();
    for alert in alerts {
        let end = alert.resolved.unwrap_or(i64::MAX);
        let fired = alert.fired.unwrap_or(end);
        for (state, from, until) in [("pending", alert.since, fired), ("firing", fired, end)] {
            let mut labels = devices.labels(ALERTS, &alert.key);
            labels.insert(ALERT_NAME.into(), alert.rule.clone());
            labels.insert(ALERT_STATE.into(), state.to_owned());
            labels.insert(SEVERITY.into(), json!(alert.severity).as_str().unwrap_or_default().to_owned());
            let label = |name: &str| labels.get(name).map_or("", String::as_str);
            if !selector.matchers.iter().all(|matcher| matcher.is_match(label(&matcher.name))) {
                continue;
            }
            let values = lines.entry(labels).or_insert_with(|| vec![ABSENT; part.count]);
            for (number, value) in values.iter_mut().enumerate() {
                let at = part.at(number).as_millis();
                if (from..until).contains(&at) {
                    *value = 1.0;
                }
            }
        }
    }
    let lines = lines.into_iter().filter(|(_, values)| values.contains(&1.0));
    lines.map(|(labels, values)| TimeSeries { labels, values }).collect()
}

/// Reads what the selectors of a plan need for a `part` of the times `all`. The meter is charged for it.
pub async fn leaves(
    asking: &Asking<'_>,
    plan: &Plan,
    sought: &[Sought],
    all: Times,
    part: Times,
) -> Result<(Vec<Values>, Meter), Refused> {
    let (mut found, meter) = (Vec::new(), asking.meter.part());
    if part.count > 0 {
        let times = plan.times(all, all).map_err(bad)?.into_iter().zip(plan.times(all, part).map_err(bad)?);
        for ((leaf, sought), (all, part)) in plan.leaves.iter().zip(sought).zip(times) {
            found.push(values(asking, leaf, sought, (all, part), VALUES_MAX, &meter).await?);
        }
    }
    Ok((found, meter))
}

/// Reads what a leaf needs for a `part` of its times.
pub async fn values(
    asking: &Asking<'_>,
    leaf: &Leaf,
    sought: &Sought,
    (all, part): (Times, Times),
    values_max: usize,
    meter: &Meter,
) -> Result<Values, Refused> {
    let (window, mut charged) = (Window::of(leaf, all, part), 0);
    let are_results = leaf.function == Function::Avg && window.part.is_none_or(|part| part == window.range);
    let mut values = Values { range: window.range, are_results, part, ..Values::default() };
    for metric in sought.metrics.iter().filter(|_| part.count > 0) {
        if let Chosen::Combined(lines) = &sought.devices {
            let before = part.first.since(all.first).0 / all.step.0.max(1);
            let within = before as usize..before as usize + part.count;
            let line = |line: &TimeSeries| TimeSeries {
                labels: line.labels.clone(),
                values: line.values[within.clone()].to_vec(),
            };
            values.combined = lines.iter().map(line).collect();
        } else if metric == ALERTS {
            // An alert that has been open for long must not give way to newer ones that are over.
            let (tenant, order) = (Some(asking.tenant.to_owned()), AlertOrder::Urgent);
            let asked = AlertQuery { tenant, order, limit: LIST_LINES_MAX, ..AlertQuery::default() };
            values.alerts = asking.server.node.alerts.alerts(asked).await?;
        } else {
            let (first, mut is_first) = (values.devices.len(), true);
            for aggregate in if are_results { &[QueryAggregate::Mean] } else { leaf.function.parts() } {
                let query = window.query(asking, metric, *aggregate);
                for (device, points) in window.points(asking, &sought.devices, query, values_max).await? {
                    if is_first {
                        values.devices.push((metric.clone(), device, vec![points]));
                    } else if let Ok(at) = values.devices[first..].binary_search_by(|known| known.1.cmp(&device)) {
                        values.devices[first + at].2.push(points);
                    }
                }
                is_first = false;
            }
        }
        let bytes = values.bytes();
        meter.add(bytes - std::mem::replace(&mut charged, bytes))?;
    }
    Ok(values)
}

/// The node is queried for parts of the range before each time, which are combined afterwards.
struct Window {
    first: Timestamp,
    last: Timestamp,
    range: Span,
    /// A common divisor of the times, the step and the range, or [`INSTANT`] for single values. `None`: one part that
    /// covers the range.
    part: Option<Span>,
}

impl Window {
    fn of(leaf: &Leaf, all: Times, part: Times) -> Window {
        let (function, is_single) = (leaf.function, all.step == Span::ZERO);
        let range = leaf.range.unwrap_or(if leaf.is_in_subquery { LOOKBACK } else { LOOKBACK.max(all.step) });
        let divisor = common(common(range, all.step), Span(all.first.0.rem_euclid(all.step.0.max(1))));
        let is_long = all.at(all.count).since(all.first).0.saturating_add(range.0) / divisor.0 <= PARTS_MAX;
        let length = match is_single {
            _ if function.needs_values() => Some(INSTANT),
            true => None,
            false if is_long => Some(divisor),
            false => Some(INSTANT),
        };
        Window { first: part.first, last: part.last(), range, part: length }
    }

    fn query(&self, asking: &Asking<'_>, metric: &str, aggregate: QueryAggregate) -> Query {
        Query {
            tenant: Some(asking.tenant.to_owned()),

            metric: metric.to_owned(),
            start: self.first.saturating_sub(self.range).saturating_add(TICK),
            end: self.last.saturating_add(TICK),
            aggregate: Some(aggregate),
            step: self.part,
            limit: VALUES_MAX,
            includes_end: true,
            meter: asking.meter.part(),
            ..Query::default()
        }
    }

    /// The points of each device that has any, by name.
    async fn points(
        &self,
        asking: &Asking<'_>,
        chosen: &Chosen,
        query: Query,
        values_max: usize,
    ) -> Result<Vec<(String, Points)>, Refused> {
        let names = match chosen {
            Chosen::Few(names) if names.is_empty() => return Ok(Vec::new()),
            Chosen::Few(names) | Chosen::Many(names) => &names[..],
            Chosen::All | Chosen::Combined(_) => &[],
        };
        // A star in a name also selects other devices.
        let has_stars = names.iter().any(|name| name.contains('*'));
        let selection = Selection { devices: names.to_vec(), device_type: None, by: By::Device };
        let asked = SeriesQuery { selection, query, series_max: usize::MAX, values_max };
        let mut found = Vec::new();
        let all = asking.server.node.queries.series(asked).await?;
        asking.warn(all.warnings);
        for mut series in all.items.into_iter().filter(|series| !has_stars || names.contains(&series.name)) {
            if series.truncated {
                return Err(self.too_many());
            }
            // Only the first part can begin later than a multiple of its length.
            let length = self.part.map_or(0, |part| part.0);
            for (number, (at, _)) in series.points.iter_mut().enumerate() {
                *at = if number == 0 { self.end_of(*at) } else { at.saturating_add(length).min(self.last.0) };
            }
            found.push((series.name, series.points));
        }
        Ok(found)
    }

    /// The end of the part that begins at a time.
    fn end_of(&self, at: i64) -> i64 {
        self.part.map_or(self.last.0, |part| (at.div_euclid(part.0) + 1).saturating_mul(part.0).min(self.last.0))
    }

    fn too_many(&self) -> Refused {
        let range = self.range;
        bad(format!("there are too many single values: choose fewer devices, or a shorter range than {range}"))
    }
}

/// The greatest common divisor.
fn common(a: Span, b: Span) -> Span {
    let (mut a, mut b) = (a.0, b.0);
    while b != 0 {
        (a, b) = (b, a % b);
    }
    Span(a.max(1))
}

#[cfg(test)]
mod tests {
    use millpond_query::{
        promql::{plan, tree::DEVICE},
        series::DeviceTypes,
    };

    use super::*;

    fn window(text: &str, first: i64, step: i64, count: usize) -> Window {
        let plan = plan::parse(text).expect("an expression");
        let all = Times { first: Timestamp::from_millis(first), step: Span::from_millis(step), count };
        let times = plan.times(all, all).expect("no subquery")[0];
        Window::of(&plan.leaves[0], times, times)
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

    #[test]
    fn alerts_are_series_while_they_last() {
        let alert = |key: &str, since, fired, resolved| {
            let mut alert = Alert::from(&millpond_core::alert::Alert {
                id: String::new(),
                rule: "hot".into(),
                key: key.into(),
                severity: millpond_core::rule::Severity::Warning,
                state: millpond_core::alert::AlertState::Firing,
                since: Timestamp(0),
                fired: None,
                resolved: None,
                resolved_by: None,
                cleared: None,
                acknowledged: None,
                metric: "t".into(),
                value: 1.0,
                peak: 1.0,
                message: String::new(),
                facts: BTreeMap::new(),
                repeats: 0,
                notified: None,
                digested: false,
                end_due: None,
                node: None,
                changed: Timestamp(0),
            });
            (alert.since, alert.fired, alert.resolved) = (since, fired, resolved);
            alert
        };
        let alerts = [alert("a", 1000, Some(3000), None), alert("b", 1000, Some(1000), Some(2000))];
        let known = Devices { types: DeviceTypes::new(&[]), type_names: Vec::new(), sites: BTreeMap::new() };
        let part = Times { first: Timestamp(0), step: Span::from_secs(1), count: 5 };
        let shown = |text: &str| {
            let selector = plan::selector(text).expect("a selector");
            let lines = alert_lines(&alerts, &selector, &known, part);
            let active =
                |line: &TimeSeries| line.values.iter().map(|value| if *value == 1.0 { '1' } else { '-' }).collect();
            lines.iter().map(|line| (line.labels[DEVICE].clone(), active(line))).collect::<Vec<(String, String)>>()
        };
        let expected = |lines: &[(&str, &str)]| {
            lines.iter().map(|(device, active)| ((*device).to_owned(), (*active).to_owned())).collect::<Vec<_>>()
        };
        assert_eq!(shown("ALERTS{alertstate=\"firing\"}"), expected(&[("a", "---11"), ("b", "-1---")]));
        assert_eq!(shown("ALERTS{alertstate=\"pending\",alertname=\"hot\"}"), expected(&[("a", "-11--")]));
        assert_eq!(shown("ALERTS{severity=\"critical\"}"), []);
    }
}
