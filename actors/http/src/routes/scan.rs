//! Routes: the readings of many series.

use millpond_api::{
    corrections::Time,
    queries::scan::{ScanBlock, ScanPage, ScanRequest},
};
use millpond_core::{schema::Pattern, time::Timestamp};
use millpond_query::{
    ApiError, Form, Query, WHOLE_EVENTS,
    corrected::View,
    scan::{Block, Scan},
    scope::DeviceId,
    series::Selection,
    warnings::Warnings,
};

use crate::{
    Access::Viewer,
    Call, JsonBody, Problem, Route, SITE, TENANT, endpoint_with_body,
    query::tenants::{Selected, scope_of},
};

const METRICS_MAX: usize = 10_000;

pub(super) fn routes() -> Vec<Route> {
    let summary = "Returns a page of the readings of many devices and metrics, in order of time.";
    let route = endpoint_with_body("post", "/v1/scan", Viewer, summary, scan).params(const { &[SITE, TENANT] });
    vec![route.of_other_sites().of_tenants().of_places().changes_nothing()]
}

async fn scan(call: Call, JsonBody(asked): JsonBody<ScanRequest>) -> Result<ScanPage, Problem> {
    let mut warnings = Warnings::default();
    let query = query_of(&call, &asked, &mut warnings).await?;
    let source = &*call.node().queries;
    let (page, _charged) = Scan::new(source, query.clone()).next().await?.ok_or(ApiError::Unavailable)?;
    warnings.add(page.warnings);
    let mut found = page.blocks;
    // The newest readings are found for all metrics.
    found.retain(|block| !asked.newest || query.metrics.binary_search(&block.readings.metric).is_ok());
    let id_of = |block: &Block| DeviceId { name: block.readings.device_id.clone(), site: Some(block.site.clone()) };
    let descriptions = source.descriptions(&query.scope, &Vec::from_iter(found.iter().map(id_of))).await?;
    let blocks = found.into_iter().zip(descriptions).map(|(Block { site, unit, readings }, description)| ScanBlock {
        site,
        unit: description.unit(&readings.metric, &unit).map(str::to_owned),
        device_id: readings.device_id,
        metric: readings.metric,
        points: readings.points,
    });
    Ok(ScanPage {
        blocks: blocks.collect(),
        next: page.next.map(|next| next.to_string()),
        summarized: page.summarized,
        corrections: query.view.marks(),
        warnings,
    })
}

async fn query_of(call: &Call, asked: &ScanRequest, warnings: &mut Warnings) -> Result<Query, Problem> {
    let mut metrics = asked.metrics.clone();
    metrics.sort();
    metrics.dedup();
    let form = match &metrics[..] {
        [only] if only == WHOLE_EVENTS && !asked.newest => Form::Events,
        all if all.is_empty()
            || all.len() > METRICS_MAX
            || all.iter().any(|name| name.bytes().all(|of| of == b'*')) =>
        {
            return Err(
                ApiError::Invalid(format!("`metrics` must be from 1 to {METRICS_MAX} names, or only `*`")).into()
            );
        }
        _ if asked.newest => Form::Newest,
        _ => Form::MarkedPoints,
    };
    let selection = Selection::each_of(asked.devices.clone());
    let names = selection.names();
    let patterns = Vec::from_iter(asked.devices.iter().filter(|_| names.is_none()).map(|name| Pattern::new(name)));
    let matches = |name: &str| match &names {
        Some(names) => names.binary_search_by(|known| known.as_str().cmp(name)).is_ok(),
        None => patterns.is_empty() || patterns.iter().any(|pattern| pattern.matches(name)),
    };
    let selected = names.as_deref().map_or(Selected::Matching(&matches), Selected::Named);
    let scope = scope_of(call.server(), call.scope.clone(), selected, warnings).await?;
    let selection = match call.who.machines(call.server(), None)? {
        None => selection,
        Some(_) if scope.site.is_some() => return Err(ApiError::Invalid("other sites have no places".into()).into()),
        Some(machines) => {
            names.iter().flatten().try_for_each(|name| call.who.must_see(call.server(), name))?;
            let own = Vec::from_iter(machines.into_iter().filter(|name| matches(name)));
            if own.is_empty() {
                return Err(ApiError::NotFound("no machine of this place matches".into()).into());
            }
            Selection::each_of(own)
        }
    };
    let view = if asked.corrected == Some(false) { View::as_sent() } else { View::marking() };
    let start = timestamp(&asked.start)?;
    let end = timestamp(&asked.end)?;
    let query = Query { scope, metrics, start, end, form, view, meter: call.meter()?, ..Query::default() };
    Ok(query.with_devices(selection, Vec::new()))
}

/// Text is read like the times of `/v1/query`.
fn timestamp(time: &Time) -> Result<Timestamp, ApiError> {
    let of_text = if let Time::Text(text) = time { crate::params::parse_time(text) } else { None };
    of_text.map_or_else(|| time.timestamp(), Ok)
}
