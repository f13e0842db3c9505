//! The table `devices`. A site has one part.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use millpond_core::{
    description::Description,
    ids::device_hash,
    limits::QUERY_POINTS_MAX,
    plant::{PlaceKind, clock::Date},
    time::Timestamp,
};
use millpond_query::{
    ApiError, NEWEST_VALUES, Query,
    budget::Meter,
    scope::DeviceId,
    tables::{HOUR, Part, PartQuery, Purpose, Row, Table, mix},
    warnings::{Listed, Warnings},
};
use serde_json::json;

use super::{Site, push};

/// What a device has sent of a metric.
pub(super) struct Sent {
    pub unit: Option<String>,
    pub is_text: bool,
}

pub(super) async fn parts(site: &Site<'_>, asked: &PartQuery) -> Result<Listed<Part>, ApiError> {
    let mut version = 0;
    if asked.purpose != Purpose::Read {
        let devices = described(site).await?.items;
        // Units come from the events.
        let now = site.node.plane.env.wall();
        let time = if asked.purpose == Purpose::CatchUp { now.0 } else { now.0.div_euclid(HOUR.0) };
        version = mix(device_hash(&json!(devices).to_string()), time as u64);
    }
    Ok(Listed::complete(vec![site.part(String::new(), Date::default(), version)]))
}

pub(super) async fn rows(site: &Site<'_>, meter: &Meter) -> Result<Listed<Row>, ApiError> {
    let Listed { items: devices, mut warnings } = described(site).await?;
    let mut rows = Vec::new();
    for (name, of) in devices {
        let sent = sent_by(site, &name, &of, Timestamp::MIN..Timestamp::MAX, meter, &mut warnings).await?;
        let units = BTreeMap::from_iter(sent.into_iter().filter_map(|(metric, sent)| Some((metric, sent.unit?))));
        let nearest = |kind| of.places.iter().find(|place| place.kind == kind).map(|place| &*place.name);
        let row = Table::Devices.definition().row([
            ("site", site.name.into()),
            ("device", name.into()),
            ("type", of.device_type.clone().into()),
            ("label", of.label.clone().into()),
            ("line", nearest(PlaceKind::Line).into()),
            ("area", nearest(PlaceKind::Area).into()),
            ("latitude", of.location.map(|location| location.latitude).into()),
            ("longitude", of.location.map(|location| location.longitude).into()),
            ("attributes", json!(of.attributes).to_string().into()),
            ("units", json!(units).to_string().into()),
        ]);
        push(&mut rows, row, meter)?;
    }
    Ok(Listed { items: rows, warnings })
}

/// By name.
pub(super) async fn described(site: &Site<'_>) -> Result<Listed<(String, Arc<Description>)>, ApiError> {
    let Listed { items: names, warnings } = site.node.source.device_names(&site.scope).await?;
    let ids = Vec::from_iter(names.iter().cloned().map(DeviceId::bare));
    let descriptions = site.node.source.descriptions(&site.scope, &ids).await?;
    Ok(Listed { items: names.into_iter().zip(descriptions).collect(), warnings })
}

/// The metrics of which a device has values in a range.
pub(super) async fn sent_by(
    site: &Site<'_>,
    device: &str,
    description: &Description,
    range: Range<Timestamp>,
    meter: &Meter,
    warnings: &mut Warnings,
) -> Result<BTreeMap<String, Sent>, ApiError> {
    let query = Query { limit: QUERY_POINTS_MAX, ..query_of(site, device, NEWEST_VALUES, range, meter) };
    let answer = match site.node.source.query(query).await {
        Err(ApiError::NotFound(_)) => return Ok(BTreeMap::new()),
        answer => answer?,
    };
    warnings.add(answer.warnings.into_iter().filter(|warning| warning.doubt.is_none()));
    let mut metrics = BTreeMap::new();
    for (_, event) in &answer.points {
        for (metric, value) in event["metrics"].as_object().into_iter().flatten() {
            let declared = || description.metrics.get(metric)?.unit.clone();
            let unit = event["units"][metric].as_str().map(str::to_owned).or_else(declared);
            // A sensor that has failed may send text in place of its number.
            let is_text = value.as_str().is_some_and(|text| !millpond_core::signal::is_outage(text));
            metrics.insert(metric.clone(), Sent { unit, is_text });
        }
    }
    Ok(metrics)
}

pub(super) fn query_of(site: &Site<'_>, device: &str, metric: &str, range: Range<Timestamp>, meter: &Meter) -> Query {
    Query {
        device_id: device.to_owned(),
        metric: metric.to_owned(),
        tenant: site.scope.tenant.clone(),
        site: site.scope.site.clone(),
        start: range.start,
        end: range.end,
        meter: meter.part(),
        ..Query::default()
    }
}
