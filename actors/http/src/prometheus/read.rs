//! Reads the values of selectors from the node.

use std::collections::BTreeMap;

use millpond_api::alerts::{Alert, AlertOrder, AlertQuery};
use millpond_core::{limits::LIST_LINES_MAX, readings::NameRange, time::Span};
use millpond_query::{
    Query,
    budget::Meter,
    promql::{
        eval::{LabelSet, TimeSeries},
        read::{Named, Points, VALUES_MAX, Window},
        times::Times,
        tree::{ALERT_NAME, ALERT_STATE, ALERTS, Leaf, NAME, Plan, SEVERITY, Selector},
        window::{ABSENT, Function},
    },
    scope::DeviceId,
    warnings::{Missing, Warning, Warnings},
};
use serde_json::json;

use super::{
    Asking, Refused, bad,
    devices::{Chosen, Devices, Sought, by_query},
};

/// How many values are read at once for many devices.
pub const VALUES: usize = 1 << 18;
/// Number of times in the first part of a query over many devices, whose number is not known yet.
pub const FIRST: usize = 10;
/// The memory of a series without its values: its labels.
pub const LINE_BYTES: usize = 640;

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

/// The values of a selector.
#[derive(Default)]
pub struct Values {
    /// Metric, device, and one list of points for each aggregate that the function needs.
    devices: Vec<(String, DeviceId, Vec<Points>)>,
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
    pub fn applied(&mut self, function: Function) -> impl Iterator<Item = (String, DeviceId, Vec<f64>)> {
        let (function, range, part) = (if self.are_results { Function::Last } else { function }, self.range, self.part);
        self.devices.drain(..).map(move |(metric, device, parts)| (metric, device, function.over(&parts, range, part)))
    }

    pub fn lines(mut self, leaf: &Leaf, devices: &Devices) -> Vec<TimeSeries> {
        let line = |(metric, device, values): (String, DeviceId, _)| line_of(leaf, devices, &metric, &device, values);
        let (alerts, combined) =
            (alert_lines(&self.alerts, &leaf.selector, devices, self.part), std::mem::take(&mut self.combined));
        self.applied(leaf.function).map(line).chain(alerts).chain(combined).collect()
    }
}

pub fn line_of(leaf: &Leaf, devices: &Devices, metric: &str, device: &DeviceId, values: Vec<f64>) -> TimeSeries {
    let mut labels = devices.labels(metric, device);
    if !leaf.function.keeps_name() {
        labels.remove(NAME);
    }
    TimeSeries { labels, values }
}

/// One series for each rule, device and state, which is 1 while there is such an alert.
fn alert_lines(alerts: &[Alert], selector: &Selector, devices: &Devices, part: Times) -> Vec<TimeSeries> {
    let mut lines: BTreeMap<LabelSet, Vec<f64>> = BTreeMap::new();
    for alert in alerts {
        let end = alert.resolved.unwrap_or(i64::MAX);
        let fired = alert.fired.unwrap_or(end);
        for (state, from, until) in [("pending", alert.since, fired), ("firing", fired, end)] {
            let mut labels = devices.labels(ALERTS, &devices.of_alert(alert));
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
    let source = &*asking.server.node.queries;
    let mut values = Values { range: window.range, are_results: window.has_results(), part, ..Values::default() };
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
            let (tenant, order) = (Some(asking.tenant().to_owned()), AlertOrder::Urgent);
            let asked = AlertQuery { tenant, order, limit: LIST_LINES_MAX, ..AlertQuery::default() };
            let found = asking.server.node.alerts.counted_alerts(asked).await?;
            if found.total > Some(found.alerts.len()) {
                let message = format!("ALERTS has only the {LIST_LINES_MAX} most urgent and newest alerts");
                asking.warn(Warnings::from_iter([Warning::new(String::new(), Missing::Alerts, message)]));
            }
            values.alerts = found.alerts;
        } else {
            let (queries, only) = match &sought.devices {
                Chosen::Few(devices) | Chosen::Many(devices) => (by_query(asking, devices), Some(devices)),
                Chosen::All | Chosen::Among(_) | Chosen::Combined(_) => (BTreeMap::from([(None, Vec::new())]), None),
            };
            let among = if let Chosen::Among(among) = &sought.devices { among } else { &NameRange::default() };
            for (site, names) in queries {
                let like = Query {
                    scope: asking.scope(site),
                    metrics: vec![metric.clone()],
                    view: asking.view.clone(),
                    meter: asking.meter.clone(),
                    ..Query::default()
                };
                let mut found = window.read(source, &like, Named { names: &names, among }, values_max).await?;
                asking.warn(found.warnings);
                // A name also selects its namesakes.
                found.items.retain(|(device, _)| only.is_none_or(|only| only.binary_search(device).is_ok()));
                values.devices.extend(found.items.into_iter().map(|(device, parts)| (metric.clone(), device, parts)));
            }
        }
        let bytes = values.bytes();
        meter.add(bytes - std::mem::replace(&mut charged, bytes))?;
    }
    Ok(values)
}

#[cfg(test)]
mod tests {
    use millpond_core::time::Timestamp;
    use millpond_query::{
        promql::{plan, tree::DEVICE},
        series::DeviceTypes,
    };

    use super::*;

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
                is_of_device: false,
                node: None,
                changed: Timestamp(0),
            });
            (alert.since, alert.fired, alert.resolved) = (since, fired, resolved);
            alert
        };
        let alerts = [alert("a", 1000, Some(3000), None), alert("b", 1000, Some(1000), Some(2000))];
        let known = Devices {
            types: DeviceTypes::new(&[]),
            type_names: Vec::new(),
            types_at_sites: Default::default(),
            directory: Default::default(),
            with_sites: false,
        };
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
