//! Routes: the model of the plant, and its figures.

mod production;
pub(crate) mod table;

use axum::{response::IntoResponse, routing::get};
use hyper::header;
use millpond_api::{
    devices::Latest,
    notifications::Tests,
    plant::{By, MachineStates, ProductChoice, Report, ReportQuery, ScrapEntry, Start, StopList, StopReason, Timeline},
};
use millpond_core::{
    plant::PlantSpec,
    time::{Span, Timestamp},
};
use millpond_query::{
    ApiError, Query,
    budget::Meter,
    corrected::View,
    present::Wish,
    scope::Scope,
    warnings::{Listed, Warnings},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::devices::latest;
use crate::{
    Access::{Admin, Operator, Viewer},
    Answer, At, Call, Code, END, JsonBody, Param, Problem, Route, START, endpoint, endpoint_with_body, param,
    places::PLACE,
    query::csv::{CERTAINTY, DECIMAL, Decimal, warning_headers},
};

const DEVICES_MAX: usize = 200;
const BY: Param = param(
    "by",
    "The periods: shift (default), day, week, month, product or order. Without `start`, only the present or last one.",
);
const PRODUCT: Param = param("product", "Only the times in which machines made this product.");
const ORDER: Param = param("order", "Only the times in which machines worked on this order.");
const STOPS: Param = param(
    "stops",
    "Which stops it lists: the 500 newest, the 500 longest, all or none. Default: newest, and none with site.",
);
const SITE: Param = param("site", "The stored shifts of another site. `*` compares all sites.");

#[derive(Serialize, JsonSchema)]
struct PlantModel {
    #[serde(flatten)]
    spec: PlantSpec,
    time_zone: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct PlantValues {
    /// The node's clock.
    now: i64,
    devices: Vec<Latest>,
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    warnings: Warnings,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OfReport {
    place: Option<String>,
    start: Option<At>,
    end: Option<At>,
    last: Option<Span>,
    #[serde(default)]
    by: By,
    product: Option<String>,
    order: Option<String>,
    stops: Option<StopList>,
    #[serde(default)]
    decimal: Decimal,
    #[serde(default)]
    certainty: bool,
}

const LAST: Param =
    param("last", "Instead of `start`: the whole periods that touch this time before `end`, such as 7d.");

fn range(call: &Call, start: Option<At>, end: Option<At>) -> Result<(Option<Timestamp>, Timestamp), ApiError> {
    let (start, end) = (start.map(|At(start)| start), end.map_or(call.wall(), |At(end)| end));
    if start > Some(end) { Err(ApiError::Invalid("`start` is after `end`".into())) } else { Ok((start, end)) }
}

async fn model(call: Call) -> Result<PlantModel, Problem> {
    let plant = call.node().plant.model();
    let mut spec = match (call.who.screen(call.server()), call.who.login.places()) {
        (Some(screen), _) => screen.model(&plant),
        (None, Some(places)) => plant.part(places),
        (None, None) => plant.spec.clone(),
    };
    // Like the sources that they describe, the addresses of equipment are for administrators.
    for machine in &mut spec.machines {
        machine.parameters.clear();
        machine.source = None;
    }
    Ok(PlantModel { spec, time_zone: plant.time_zone.clone() })
}

async fn values(call: Call) -> Result<PlantValues, Problem> {
    let mut asked: Vec<(String, String)> = call.params()?;
    if asked.len() > DEVICES_MAX || asked.iter().any(|(name, _)| name != "device") {
        return Err(ApiError::Invalid(format!("the only parameter is `device`, up to {DEVICES_MAX} times")).into());
    }
    asked.iter().try_for_each(|(_, device)| call.who.must_see(call.server(), device))?;
    let screen = call.who.screen(call.server());
    asked.retain(|(_, device)| screen.as_ref().is_none_or(|screen| screen.devices().any(|shown| shown == device)));
    let wish = |(_, device): (String, String)| {
        let metrics = screen.as_ref().and_then(|screen| screen.metrics(&device));
        Wish { device, metrics, followed: Vec::new() }
    };
    let wishes = asked.into_iter().map(wish).collect();
    let Listed { items: devices, warnings } = latest::of_many(call.node(), wishes, &call.meter()?).await?;
    Ok(PlantValues { now: call.wall().as_millis(), devices, warnings })
}

async fn states(call: Call) -> Result<MachineStates, Problem> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Asked {
        place: Option<String>,
    }
    let Asked { place } = call.params()?;
    let places = call.who.places(call.server(), place)?;
    let screen = call.who.screen(call.server());
    let plant = call.node().plant.model();
    let mut machines = Vec::new();
    for machine in plant.spec.machines.iter().filter(|machine| machine.course_metric().is_some()) {
        let is_asked = places.as_ref().is_none_or(|places| plant.is_in(&machine.name, places));
        if is_asked && screen.as_ref().is_none_or(|screen| screen.has_state(machine)) {
            machines.push(machine.name.clone());
        }
    }
    Ok(call.node().plant.states(&machines, call.meter()?).await?)
}

async fn timeline(call: Call) -> Result<Timeline, Problem> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Asked {
        metric: String,
        start: Option<At>,
        end: Option<At>,
    }
    let Asked { metric, start, end } = call.params()?;
    let ((start, end), device_id) = (range(&call, start, end)?, call.path("device").to_owned());
    let start = start.unwrap_or(end.saturating_sub(Span::from_secs(3600)));
    Ok(call
        .node()
        .plant
        .timeline(Query { view: View::marking(), meter: call.meter()?, ..Query::of(&device_id, &metric, start..end) })
        .await?)
}

async fn report(call: Call) -> Result<Report, Problem> {
    let meter = call.meter()?;
    let mut report = report_with(&call, meter).await?;
    if let Some(screen) = call.who.screen(call.server()) {
        if !screen.has_table(&report.whole.rows[0].name) {
            report.whole.rows.truncate(1);
        }
        report.periods.iter_mut().for_each(|period| period.rows.truncate(1));
        let Report { whole, periods, warnings, .. } = report;
        report = Report { whole, periods, warnings, ..Report::default() };
    }
    Ok(report)
}

async fn report_with(call: &Call, meter: Meter) -> Result<Report, Problem> {
    let asked = report_query(call, meter)?;
    let plant = &call.node().plant;
    match &call.scope.site {
        Some(site) => Ok(plant.report_of_sites(site, call.scope.tenant.as_deref(), asked).await?),
        None => Ok(plant.report(asked).await?),
    }
}

/// What the parameters ask for, if the login may see it.
fn report_query(call: &Call, meter: Meter) -> Result<ReportQuery, Problem> {
    let OfReport { place, start, end, last, by, product, order, stops, .. } = call.params()?;
    let (start, end) = range(call, start, end)?;
    let start = start.map(Start::At).or(last.map(Start::Last)).unwrap_or(Start::Period);
    let stops = stops.unwrap_or(if call.scope.site.is_some() { StopList::None } else { StopList::Newest });
    let asked = |places| ReportQuery { places, start, end, by, product, order, stops, view: View::marking(), meter };
    let Scope { tenant, site } = call.scope.clone();
    let refused = |why: &str| Err(Problem::new(Code::NotAllowed).because(why));
    match site {
        Some(_) if call.who.login.places().is_some() => {
            refused("a login that is limited to places cannot name a `site`")
        }
        Some(_) => Ok(asked(place.map(|place| vec![place]))),
        None if tenant.is_some() => refused("the user of a tenant must name a `site`"),
        None => Ok(asked(call.who.places(call.server(), place)?)),
    }
}

async fn report_table(call: Call) -> Result<impl IntoResponse, Problem> {
    let meter = call.meter()?;
    let report = report_with(&call, meter.clone()).await?;
    meter.add(table::bytes_of(&report)).map_err(ApiError::from)?;
    let OfReport { decimal, certainty, .. } = call.params()?;
    let layout = table::ReportLayout { has_comma: decimal == Decimal::Comma, has_certainty: certainty };
    let file =
        format!("attachment; filename=\"report{}.csv\"", if report.warnings.is_empty() { "" } else { "-incomplete" });
    let headers = [
        (header::CONTENT_TYPE, "text/csv; charset=utf-8; header=present".to_owned()),
        (header::CONTENT_DISPOSITION, file),
    ];
    let table = table::report_as_csv(&call.node().plant.model(), &report, layout);
    Ok((headers, warning_headers(&report.warnings), crate::query::corrected_header(&report.corrections), table))
}

pub(super) fn routes() -> Vec<Route> {
    let mut all = vec![
            endpoint("get", "/v1/plant", Viewer, "Returns places, machines, shifts and dashboards.", model).of_places(),
            endpoint("get", "/v1/plant/values", Viewer, "Returns the newest values of several devices.", values)
                .params(const { &[param("device", "A device. Can be repeated up to 200 times.")] })
                .of_places(),
            endpoint(
                "get",
                "/v1/plant/states",
                Viewer,
                "Returns the present state of each machine, since when it holds, and the reason of a stop.",
                states,
            )
            .params(const { &[PLACE] })
            .of_places(),
            endpoint(
                "get",
                "/v1/plant/report",
                Viewer,
                "Returns times in states, pieces, OEE, energy and stops of lines and machines.",
                report,
            )
            .params(const { &[PLACE, START, END, LAST, BY, PRODUCT, ORDER, STOPS, SITE] })
            .of_other_sites()
            .of_tenants()
            .of_places(),
            Route::new(
                "get",
                "/v1/plant/report.csv",
                Viewer,
                get(report_table),
                "Returns these figures for a spreadsheet.",
                Answer::Media("text/csv"),
            )
            .params(const { &[PLACE, START, END, LAST, BY, PRODUCT, ORDER, SITE, DECIMAL, CERTAINTY] })
            .of_other_sites()
            .of_tenants()
            .of_places(),
            endpoint(
                "post",
                "/v1/plant/reports/{report}/test",
                Operator,
                "Mails a report about its present or last period.",
                |call| async move { Ok(Tests { tests: call.node().plant.test_report(call.path("report")).await? }) },
            ),
            endpoint(
                "get",
                "/v1/devices/{device}/timeline",
                Viewer,
                "Returns when a metric had which value, and when it had none.",
                timeline,
            )
            .params(
                const {
                    &[Param { name: "metric", required: true, about: "A state, as text, code or boolean." }, START, END]
                },
            ),
            endpoint_with_body(
                "post",
                "/v1/devices/{device}/stops",
                Operator,
                "Gives the reason for a stop of a machine.",
                |call, JsonBody(reason): JsonBody<StopReason>| async move {
                    call.node().plant.give_reason(call.path("device"), &reason, &call.who.login.name).await?;
                    Ok(reason)
                },
            ),
            endpoint_with_body(
                "post",
                "/v1/devices/{device}/product",
                Operator,
                "Says which product a machine makes.",
                |call, JsonBody(choice): JsonBody<ProductChoice>| async move {
                    Ok(call.node().plant.choose_product(call.path("device"), choice, &call.who.login.name).await?)
                },
            ),
            endpoint_with_body(
                "post",
                "/v1/devices/{device}/scrap",
                Operator,
                "Enters scrap that a machine has not counted.",
                |call, JsonBody(entry): JsonBody<ScrapEntry>| async move {
                    Ok(call.node().plant.enter_scrap(call.path("device"), entry, &call.who.login.name).await?)
                },
            ),
            endpoint_with_body(
                "post",
                "/v1/devices/{device}/computed/preview",
                Admin,
                "Returns what a computed metric would have been in the last 500 events of a device.",
                |call, JsonBody(computed)| async move {
                    Ok(call.node().plant.preview(computed, call.path("device"), call.meter()?).await?)
                },
            )
            .changes_nothing(),
        ];
    all.extend(production::routes());
    all
}
