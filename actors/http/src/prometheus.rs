//! Prometheus' own query API over the metrics of devices, so that Grafana's Prometheus data source can read a node.
//!
//! A metric of a device is a series with the labels `__name__`, `device` and `type` (the device type). On a cloud node it
//! also has `site` where the expression may need it, or the device has namesakes. A site has the series of another one only for a
//! selector that names it. The metric `ALERTS` has the alerts, as in Prometheus.
//!
//! At a time t an expression uses the values in `(t − range, t]`. A selector
//! without a function takes the newest value of the last five minutes, or of one step when that is longer.
//!
//! `plan` parses an expression, `read` gets the values from the node, `window` applies functions over ranges, and `eval`
//! the rest. A query over many devices is evaluated in several parts of its time, so that it needs little memory.

mod devices;
mod read;
mod response;
mod totals;

use std::{collections::BTreeSet, sync::Arc};

use axum::{
    body::Body,
    extract::{Extension, Path, Request, State},
    response::Response,
};
use millpond_core::{
    map::FixedMap,
    time::{Span, Timestamp},
};
use millpond_query::Form;
use millpond_query::{
    ApiError, DEFAULT_TENANT, MetricUnits, Query, QueryAggregate,
    budget::Meter,
    corrected::View,
    promql::{
        eval::{self, Evaluation, LabelSet},
        plan,
        times::Times,
        tree::{DEVICE, NAME, Order, Plan, SITE, Selector, TYPE},
        window::is_absent,
    },
    scope::{DeviceId, Scope},
    warnings::Warnings,
};
use parking_lot::Mutex;
use serde_json::{Value, json};

use self::{
    devices::Devices,
    read::LINE_BYTES,
    response::{Answer, Matrix, Refused, bad, point},
};
use crate::query::tenants::{self, Selected};
use crate::{Server, body, login::Who, params::parse_time};

/// Maximum number of points of one series, as in Prometheus.
const POINTS_MAX: i64 = 11_000;
/// Maximum number of series in a result, and of their points.
const SERIES_MAX: usize = 1000;
const RESULT_POINTS_MAX: usize = 1_100_000;
/// For more devices than these, it is not checked one by one whether they have a metric.
const CHECKED_MAX: usize = 100;
/// The range in which a series must have values to be listed, when the request names none.
const LISTED_RANGE: Span = Span::from_secs(86_400);
/// Most series have values shortly before the end of the range, so this part is queried first.
const NEWEST_RANGE: Span = Span::from_secs(3600);

/// Name and value of each parameter; a name may occur several times.
struct Asked(Vec<(String, String)>);

impl Asked {
    /// Reads the parameters of the query string and of a form in the body.
    async fn of(server: &Server, request: Request<Body>) -> Result<Asked, Refused> {
        let (parts, body) = request.into_parts();
        let read = body::read(server, body).await.map_err(|_| bad("the body cannot be read"))?;
        let query = parts.uri.query().unwrap_or_default().as_bytes();
        let pairs = serde_urlencoded::from_bytes(&[query, b"&", read.trim_ascii()].concat());
        pairs.map(Asked).map_err(|_| bad("the parameters cannot be read"))
    }

    fn one(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(known, value)| known == name && !value.is_empty()).map(|(_, value)| value.as_str())
    }

    fn time(&self, name: &str) -> Result<Option<Timestamp>, Refused> {
        let parse = |text| parse_time(text).ok_or_else(|| bad(format!("`{name}` is not a time: {text}")));
        self.one(name).map(parse).transpose()
    }
}

/// The node, and the tenant whose devices are queried.
struct Asking<'a> {
    server: &'a Server,
    /// As the request and its login have named it.
    named: &'a Scope,
    /// The one that has the selected devices, if none is named.
    chosen: std::sync::OnceLock<String>,
    /// What the reads so far may lack.
    warnings: Mutex<Warnings>,
    view: View,
    meter: Meter,
}

impl<'a> Asking<'a> {
    fn new(server: &'a Server, who: &Who, scope: &'a Scope) -> Result<Asking<'a>, Refused> {
        Ok(Asking {
            server,
            named: scope,
            chosen: Default::default(),
            warnings: Mutex::default(),
            view: View::marking(),
            meter: server.meter(who)?,
        })
    }

    fn tenant(&self) -> &str {
        self.named.tenant.as_ref().or(self.chosen.get()).map_or(DEFAULT_TENANT, String::as_str)
    }

    /// For a login with all tenants. Without selectors, the request is about all devices.
    async fn choose_tenant(&self, selectors: &[&Selector]) -> Result<(), ApiError> {
        let selects = |selector: &&Selector, name: &str| {
            selector.matchers.iter().filter(|matcher| matcher.name == DEVICE).all(|matcher| matcher.is_match(name))
        };
        let matches = |name: &str| selectors.is_empty() || selectors.iter().any(|selector| selects(selector, name));
        let mut warnings = Warnings::default();
        let scope =
            tenants::scope_of(self.server, self.named.clone(), Selected::Matching(&matches), &mut warnings).await?;
        scope.tenant.into_iter().for_each(|tenant| _ = self.chosen.set(tenant));
        self.warn(warnings);
        Ok(())
    }

    fn scope(&self, site: Option<&str>) -> Scope {
        Scope { tenant: Some(self.tenant().to_owned()), site: site.map(str::to_owned) }
    }

    fn warn(&self, warnings: Warnings) {
        self.warnings.lock().add(warnings);
    }

    fn remarks(&self) -> response::Remarks {
        response::Remarks { warnings: self.warnings.lock().clone(), corrections: self.view.marks() }
    }

    fn respond(&self, answer: Answer) -> Result<Response, Refused> {
        Ok(response::success(&answer?, &self.remarks()))
    }

    async fn metric_names(&self, site: Option<&str>) -> Result<Vec<String>, Refused> {
        Ok(self.metric_units(site).await?.into_keys().collect())
    }

    async fn metric_units(&self, site: Option<&str>) -> Result<MetricUnits, Refused> {
        let (units, warnings) = self.server.node.queries.metric_units(&self.scope(site)).await?;
        self.warn(warnings);
        Ok(units)
    }

    /// Those of the `devices` that have numbers of a metric between two times.
    async fn with_values(
        &self,
        metric: &str,
        devices: Vec<DeviceId>,
        (start, end): (Timestamp, Timestamp),
    ) -> Result<Vec<DeviceId>, Refused> {
        let newest = end.saturating_sub(NEWEST_RANGE).max(start);
        let mut found = Vec::new();
        for device in devices {
            if self.has_values(metric, &device, newest, end).await?
                || newest > start && self.has_values(metric, &device, start, newest).await?
            {
                found.push(device);
            }
        }
        Ok(found)
    }

    async fn has_values(
        &self,
        metric: &str,
        device: &DeviceId,
        start: Timestamp,
        end: Timestamp,
    ) -> Result<bool, Refused> {
        let query = Query {
            scope: self.scope(device.site.as_deref()),
            form: Form::steps(QueryAggregate::Count, None),
            limit: 1,
            meter: self.meter.part(),
            ..Query::of(&device.name, metric, start..end)
        };
        match self.server.node.queries.query(query).await {
            Ok(answer) => {
                self.warn(answer.warnings);
                Ok(!answer.points.is_empty())
            }
            Err(ApiError::NotFound(_)) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Works on so many values: off the executor, unless handing the work over costs as much as doing it.
    async fn compute<T: Send + 'static>(&self, values: usize, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        if values <= 4096 { Some(work()) } else { self.server.env.unblock(work).await }
    }

    async fn plan(&self, asked: &Asked) -> Result<Plan, Refused> {
        let text = asked.one("query").ok_or_else(|| bad("the parameter `query` is missing"))?;
        let plan = self
            .parse(vec![text.to_owned()], plan::parse)
            .await?
            .pop()
            .ok_or_else(|| bad("the expression is invalid"))?;
        if !plan.leaves.is_empty() {
            self.choose_tenant(&Vec::from_iter(plan.leaves.iter().map(|leaf| &leaf.selector))).await?;
        }
        Ok(plan)
    }

    async fn selectors(&self, asked: &Asked) -> Result<Vec<Selector>, Refused> {
        let matches = asked.0.iter().filter(|(name, _)| name == "match[]" || name == "match");
        let selectors = self.parse(matches.map(|(_, text)| text.clone()).collect(), plan::selector).await?;
        self.choose_tenant(&Vec::from_iter(&selectors)).await?;
        Ok(selectors)
    }

    /// Parses the expressions of a request. A long choice of devices takes a while.
    async fn parse<T: Send + 'static>(
        &self,
        texts: Vec<String>,
        parse: fn(&str) -> Result<T, String>,
    ) -> Result<Vec<T>, Refused> {
        let (broker, meter) = (self.server.broker.clone(), self.meter.clone());
        let is_short =
            texts.iter().all(|text| !text.contains('~')) && texts.iter().map(String::len).sum::<usize>() < 256;
        let parsed = self.compute(if is_short { 0 } else { usize::MAX }, move || {
            let (limit, mut all) = (&broker.budgets.regex, 0);
            let one = |text: &String| {
                let bytes = plan::regex_bytes(text, limit.bytes() - all).map_err(bad)?;
                all = all.saturating_add(bytes);
                limit.check(all)?;
                meter.add(bytes)?;
                parse(text).map_err(bad)
            };
            texts.iter().map(one).collect()
        });
        parsed.await.unwrap_or_else(|| Err(bad("the expression cannot be parsed")))
    }
}

pub(super) async fn query(
    State(server): State<Arc<Server>>,
    Extension(who): Extension<Who>,
    Extension(scope): Extension<Scope>,
    request: Request<Body>,
) -> Result<Response, Refused> {
    let asking = Asking::new(&server, &who, &scope)?;
    instant(&asking, request).await
}

pub(super) async fn query_range(
    State(server): State<Arc<Server>>,
    Extension(who): Extension<Who>,
    Extension(scope): Extension<Scope>,
    request: Request<Body>,
) -> Result<Response, Refused> {
    let asking = Asking::new(&server, &who, &scope)?;
    let series = range(&asking, request).await?;
    response::matrix(series, &asking.remarks(), asking.meter.clone()).await
}

pub(super) async fn labels(
    State(server): State<Arc<Server>>,
    Extension(who): Extension<Who>,
    Extension(scope): Extension<Scope>,
) -> Result<Response, Refused> {
    let asking = Asking::new(&server, &who, &scope)?;
    asking.choose_tenant(&[]).await?;
    asking.respond(label_names(&asking).await)
}

pub(super) async fn label_values(
    State(server): State<Arc<Server>>,
    Extension(who): Extension<Who>,
    Extension(scope): Extension<Scope>,
    Path(label): Path<String>,
    request: Request<Body>,
) -> Result<Response, Refused> {
    let asking = Asking::new(&server, &who, &scope)?;
    asking.respond(values_of(&asking, &label, request).await)
}

pub(super) async fn series(
    State(server): State<Arc<Server>>,
    Extension(who): Extension<Who>,
    Extension(scope): Extension<Scope>,
    request: Request<Body>,
) -> Result<Response, Refused> {
    let asking = Asking::new(&server, &who, &scope)?;
    asking.respond(all_series(&asking, request).await)
}

pub(super) async fn metadata(
    State(server): State<Arc<Server>>,
    Extension(who): Extension<Who>,
    Extension(scope): Extension<Scope>,
) -> Result<Response, Refused> {
    let asking = Asking::new(&server, &who, &scope)?;
    asking.choose_tenant(&[]).await?;
    asking.respond(described(&asking).await)
}

/// All metrics, each with one entry for each unit that schemas name or that came with its values.
async fn described(asking: &Asking<'_>) -> Answer {
    let units = asking.metric_units(None).await?;
    let gauge = |name: String| {
        let entry = |unit: &str| json!({ "type": "gauge", "help": "", "unit": unit });
        let entries = match units.get(&name).filter(|units| !units.is_empty()) {
            Some(units) => units.iter().map(|unit| entry(unit)).collect(),
            None => json!([entry("")]),
        };
        (name, entries)
    };
    Ok(Value::Object(units.keys().cloned().map(gauge).collect()))
}

pub(super) async fn build_info(State(_): State<Arc<Server>>) -> Response {
    let version = env!("CARGO_PKG_VERSION");
    let build = json!({
        "application": "Millpond", "version": version, "revision": "", "branch": "", "buildUser": "", "buildDate": "", "goVersion": "",
    });
    response::success(&build, &response::Remarks::default())
}

async fn instant(asking: &Asking<'_>, request: Request<Body>) -> Result<Response, Refused> {
    let asked = Asked::of(asking.server, request).await?;
    let at = asked.time("time")?.unwrap_or_else(|| asking.server.env.wall());
    let plan = asking.plan(&asked).await?;
    let order = plan.order();
    let found = evaluate(asking, plan, Times::single(at)).await?;
    let mut lines = match found {
        Evaluated::Scalar(values) => {
            let result = values.first().map(|value| point(at, *value));
            return asking.respond(Ok(json!({ "resultType": "scalar", "result": result })));
        }
        Evaluated::Series(lines) => lines,
    };
    let value = |points: &[(Timestamp, f64)]| points.first().map_or(f64::NAN, |(_, value)| *value);
    if let Some(order) = order {
        let sign = if order == Order::Ascending { 1.0 } else { -1.0 };
        lines.sort_by(|(_, a), (_, b)| {
            value(a).is_nan().cmp(&value(b).is_nan()).then((sign * value(a)).total_cmp(&(sign * value(b))))
        });
    }
    Ok(response::vector(lines.iter().map(|(labels, points)| (labels, value(points))), at, &asking.remarks()))
}

async fn range(asking: &Asking<'_>, request: Request<Body>) -> Result<Matrix, Refused> {
    let asked = Asked::of(asking.server, request).await?;
    let need = |name: &str, at: Option<Timestamp>| at.ok_or_else(|| bad(format!("the parameter `{name}` is missing")));
    let (start, end) = (need("start", asked.time("start")?)?, need("end", asked.time("end")?)?);
    let step =
        asked.one("step").and_then(step_of).ok_or_else(|| bad("`step` must be seconds, or a duration such as 15s"))?;
    if end < start {
        return Err(bad("`end` is before `start`"));
    }
    let steps = end.since(start).0 / step.0;
    if steps >= POINTS_MAX {
        let why = "exceeded maximum resolution of 11,000 points per timeseries. Try decreasing the query resolution (?step=XX)";
        return Err(bad(why));
    }
    let range = Times { first: start, step, count: steps as usize + 1 };
    let mut plan = asking.plan(&asked).await?;
    plan.end_at(end);
    Ok(match evaluate(asking, plan, range).await? {
        Evaluated::Scalar(values) => {
            let points = values.into_iter().enumerate().map(|(number, value)| (range.at(number), value)).collect();
            vec![(LabelSet::new(), points)]
        }
        Evaluated::Series(lines) => lines,
    })
}

/// The result of an expression.
enum Evaluated {
    /// A number for each time.
    Scalar(Vec<f64>),
    Series(Matrix),
}

async fn evaluate(asking: &Asking<'_>, mut plan: Plan, range: Times) -> Result<Evaluated, Refused> {
    let devices = Arc::new(Devices::of(asking, &plan).await?);
    let mut sought = Vec::new();
    for leaf in &plan.leaves {
        sought.push(devices.sought(asking, &leaf.selector).await?);
    }
    totals::combine(asking, &devices, &mut plan, &mut sought, range).await?;
    let plan = Arc::new(plan);
    let (mut scalar, mut points, mut done) = (Vec::new(), 0, 0);
    let mut places: FixedMap<LabelSet, usize> = FixedMap::default();
    let (mut series, mut gauge) = (Matrix::new(), asking.meter.gauge());
    let mut part = Times { count: read::first_count(&plan, &sought, range.count).min(range.count), ..range };
    let (mut leaves, mut _held) = read::leaves(asking, &plan, &sought, range, part).await?;
    while part.count > 0 {
        done += part.count;
        let found = leaves.iter().map(|values| values.per_time(part.count)).sum();
        let count = read::next_count(found, part.count).min(range.count - done);
        let next = Times { first: range.at(done), count, ..range };
        let (of, devices) = (plan.clone(), devices.clone());
        let is_simple = !plan.has_subqueries() && plan.leaves.iter().all(|leaf| !leaf.function.needs_values());
        let size = if is_simple { part.count.saturating_mul(found) } else { usize::MAX };
        let value = asking.compute(size, move || {
            let leaves = of.leaves.iter().zip(leaves).map(|(leaf, values)| values.lines(leaf, &devices)).collect();
            Evaluation { leaves, query: range }.result(&of.root, part)
        });
        // The next values are read while these are evaluated.
        let (value, more) = tokio::join!(value, read::leaves(asking, &plan, &sought, range, next));
        let value = value.ok_or_else(|| Refused::from(ApiError::Failed("the evaluation failed".into())))?;
        match value.map_err(bad)? {
            eval::Value::Scalar(values) => scalar.extend(values),
            eval::Value::Vector(lines) => {
                for line in lines {
                    let labels = line.labels;
                    let place = *places.entry(labels.clone()).or_insert(series.len());
                    if place == series.len() {
                        series.push((labels, Vec::new()));
                    }
                    let values = line.values.iter().enumerate().filter(|(_, value)| !is_absent(**value));
                    let held = series[place].1.len();
                    series[place].1.extend(values.map(|(number, value)| (part.at(number), *value)));
                    points += series[place].1.len() - held;
                    gauge.reach(series.len() * 2 * LINE_BYTES + points * size_of::<(Timestamp, f64)>())?;
                    if series.len() > SERIES_MAX || points > RESULT_POINTS_MAX {
                        return Err(bad(format!(
                            "the result has more than {SERIES_MAX} series or {RESULT_POINTS_MAX} points: aggregate it, \
                             for example with avg by (type) (…) or topk(10, …), or restrict the label device"
                        )));
                    }
                }
            }
        }
        (part, (leaves, _held)) = (next, more?);
    }
    series.retain(|(_, points)| !points.is_empty());
    let is_scalar = series.is_empty() && !scalar.is_empty();
    Ok(if is_scalar { Evaluated::Scalar(scalar) } else { Evaluated::Series(series) })
}

async fn all_series(asking: &Asking<'_>, request: Request<Body>) -> Answer {
    let asked = Asked::of(asking.server, request).await?;
    let selectors = asking.selectors(&asked).await?;
    if selectors.is_empty() {
        return Err(bad("no match[] parameter provided"));
    }
    let range = listed_range(asking, &asked)?;
    Ok(json!(matched(asking, &selectors, range, false).await?))
}

fn listed_range(asking: &Asking<'_>, asked: &Asked) -> Result<(Timestamp, Timestamp), Refused> {
    let end = asked.time("end")?.unwrap_or_else(|| asking.server.env.wall());
    Ok((asked.time("start")?.unwrap_or_else(|| end.saturating_sub(LISTED_RANGE)), end))
}

/// The series that selectors match. Of more than [`CHECKED_MAX`] devices, it is not checked which of these have a metric.
async fn matched(
    asking: &Asking<'_>,
    selectors: &[Selector],
    range: (Timestamp, Timestamp),
    with_sites: bool,
) -> Result<BTreeSet<LabelSet>, Refused> {
    let names_site = selectors.iter().flat_map(|selector| &selector.matchers).any(|matcher| matcher.name == SITE);
    let (known, mut all) = (Devices::all(asking, with_sites || names_site).await?, BTreeSet::new());
    for selector in selectors {
        let devices = known.matching(asking, selector).await?;
        for metric in devices::metrics(asking, selector, &devices).await? {
            let found = match devices.len() <= CHECKED_MAX {
                true => asking.with_values(&metric, devices.clone(), range).await?,
                false => devices.clone(),
            };
            asking.meter.add(found.len() * (LINE_BYTES + 2 * metric.len()))?;
            all.extend(found.iter().map(|device| known.labels(&metric, device)));
        }
    }
    Ok(all)
}

/// The labels: those of every series, and those that some devices have.
async fn label_names(asking: &Asking<'_>) -> Answer {
    let known = Devices::all(asking, true).await?;
    let mut names = vec![NAME, DEVICE];
    names.extend([TYPE, SITE].into_iter().filter(|label| !known.values_of(label).is_empty()));
    Ok(json!(names))
}

/// The values of a label; with selectors, only those of the series that they match.
async fn values_of(asking: &Asking<'_>, label: &str, request: Request<Body>) -> Answer {
    let asked = Asked::of(asking.server, request).await?;
    let selectors = asking.selectors(&asked).await?;
    if selectors.is_empty() {
        return Ok(match label {
            NAME => json!(asking.metric_names(None).await?),
            DEVICE => json!(devices::all_devices(asking, None).await?),
            _ => json!(Devices::all(asking, true).await?.values_of(label)),
        });
    }
    let range = listed_range(asking, &asked)?;
    let series = matched(asking, &selectors, range, label == SITE).await?;
    Ok(json!(series.iter().filter_map(|labels| labels.get(label)).collect::<BTreeSet<_>>()))
}

fn step_of(text: &str) -> Option<Span> {
    let length = match text.parse::<f64>() {
        Ok(seconds) if seconds.is_finite() && seconds < 1e9 => Some(Span((seconds * 1e3).round() as i64 * 1_000_000)),
        Ok(_) => None,
        Err(_) => plan::length(text),
    };
    length.filter(|step| *step >= Span::from_millis(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_is_seconds_or_a_length_of_time() {
        assert_eq!(
            [step_of("15"), step_of("0.5"), step_of("1m")],
            [15_000, 500, 60_000].map(|ms| Some(Span::from_millis(ms)))
        );
        assert_eq!([step_of("0"), step_of("-1"), step_of("soon"), step_of("1e300")], [None; 4]);
    }
}
