//! `GET /v1/query`: a range of some metrics, of one device or of many.
//!
//! `request` checks the parameters, and makes a plan of them that [`millpond_query::read`] carries out. `json` and `csv`
//! write its cursors.

use std::sync::Arc;

use axum::{Extension, extract::State, response::Response};
use hyper::{HeaderMap, Uri};
use millpond_query::{
    WHOLE_EVENTS,
    corrected::Mark,
    read::{Devices, SERIES_MAX, too_many_series},
    scope::Scope,
    warnings::Warnings,
};

mod bookmark;
pub(super) mod csv;
mod json;
pub(super) mod many;
mod request;
pub(super) mod tenants;

use self::{
    bookmark::Bookmark,
    csv::{Format, Table},
    request::{Parameters, bad},
};
use crate::{Server, login::Who, params::Params, problem::Problem};

pub(super) async fn query(
    State(server): State<Arc<Server>>,
    Extension(who): Extension<Who>,
    Extension(scope): Extension<Scope>,
    uri: Uri,
    headers: HeaderMap,
    Params(mut asked): Params<Parameters>,
) -> Result<Response, Problem> {
    let mut warnings = Warnings::default();
    asked.scope = tenants::scope_of_query(&server, scope, asked.device_id.as_deref(), &mut warnings).await?;
    let format = *asked.format.get_or_insert_with(|| Format::accepted(&headers));
    let (metrics, zone, meter) = (asked.metric_names()?, asked.zone()?, server.meter(&who)?);
    let mut plan = request::plan(&server, &asked, &uri, &zone, metrics.len(), meter.clone())?;
    warnings.add(asked.warning_of_zone(&server, &plan));
    let devices = many::selected(&server, &who, &mut asked, &plan, &mut warnings).await?;
    many::choose_site(&server, &devices, &mut plan).await?;
    let mut series = Vec::new();
    for metric in &metrics {
        plan.query.metrics = vec![metric.clone()];
        for mut one in plan.read(&devices).await?.noting(&mut warnings) {
            one.metric.clone_from(metric);
            series.push(one);
        }
        if series.len() > SERIES_MAX {
            return Err(bad(too_many_series()));
        }
    }
    let (title, metric) = (devices.title(), metrics.join(","));
    let (is_one_device, names_metrics) = (matches!(devices, Devices::One(_)), asked.metrics.is_some());
    let marks = plan.query.view.marks();
    let header = corrected_header(&marks);
    let response = match format {
        Format::Json => {
            let form = match (is_one_device, names_metrics) {
                (_, true) => json::Form::Metrics,
                (true, false) => json::Form::One,
                (false, false) => json::Form::Devices,
            };
            let bookmark = Bookmark::new(uri, plan.query.start, plan.query.end);
            json::respond(form, &metric, series, warnings, marks, bookmark, meter).await
        }
        Format::Csv if metric == WHOLE_EVENTS => {
            Table::of_events(title, series.pop().unwrap_or_default(), zone, &meter)
                .await?
                .respond(asked.decimal, asked.file, meter)
                .await
        }
        Format::Csv => {
            for one in series.iter_mut().filter(|_| is_one_device || names_metrics) {
                one.name = if is_one_device { one.metric.clone() } else { format!("{} {}", one.name, one.metric) };
            }
            let certainties = if asked.certainty { csv::certainties(&series, &meter)? } else { Vec::new() };
            let mut columns = if plan.has_states() { csv::by_state(series, &meter)? } else { series };
            columns.extend(certainties);
            Table::of(vec![title, metric], columns, warnings, zone)
                .await?
                .respond(asked.decimal, asked.file, meter)
                .await
        }
    };
    let mut response = response?;
    response.headers_mut().extend(header);
    Ok(response)
}

/// The ids of the corrections that have changed a response.
pub(crate) fn corrected_header(marks: &[Mark]) -> HeaderMap {
    const LISTED_MAX: usize = 20;
    let ids = Vec::from_iter(marks.iter().take(LISTED_MAX).map(|mark| mark.id.as_str())).join(", ");
    let mut headers = HeaderMap::new();
    if let Some(ids) = ids.parse().ok().filter(|_| !marks.is_empty()) {
        headers.insert(millpond_client::node::CORRECTED_HEADER, ids);
    }
    headers
}
