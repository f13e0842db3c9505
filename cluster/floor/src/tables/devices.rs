//! The table `devices`. A site has one part.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use millpond_core::{
    description::Description,
    ids::device_hash,
    plant::{PlaceKind, clock::Date},
    time::Timestamp,
};
use millpond_query::{
    ApiError, Form, Query, QueryAnswer,
    budget::Meter,
    historian::unmark,
    scan::Block,
    scope::DeviceId,
    tables::{HOUR, Part, PartQuery, Purpose, Row, Table, mix},
    warnings::{Listed, Warnings},
};
use serde_json::json;

use super::{Site, push};

/// One search is about so many devices.
pub(super) const AT_ONCE: usize = 200;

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
    let mut all_sent = sent_by(site, &devices, Timestamp::MIN..Timestamp::MAX, meter, &mut warnings).await?;
    for (name, of) in devices {
        let sent = all_sent.remove(&name).unwrap_or_default();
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

/// By device, the metrics of which it has values in a range.
pub(super) async fn sent_by(
    site: &Site<'_>,
    devices: &[(String, Arc<Description>)],
    range: Range<Timestamp>,
    meter: &Meter,
    warnings: &mut Warnings,
) -> Result<BTreeMap<String, BTreeMap<String, Sent>>, ApiError> {
    let mut all = BTreeMap::<String, BTreeMap<String, Sent>>::new();
    for some in devices.chunks(AT_ONCE) {
        let names = Vec::from_iter(some.iter().map(|(name, _)| name.clone()));
        let query = Query { form: Form::Newest, limit: usize::MAX, ..site.query(names, range.clone(), meter) };
        let page = match site.node.source.scan(query).await {
            Err(ApiError::NotFound(_)) => break,
            page => page?,
        };
        warnings.add(page.warnings.into_iter().filter(|warning| warning.doubt.is_none()));
        for Block { unit, readings: QueryAnswer { device_id, metric, mut points, .. }, .. } in page.blocks {
            let Ok(at) = some.binary_search_by(|(name, _)| name.cmp(&device_id)) else { continue };
            let Some((_, mut value)) = points.pop() else { continue };
            unmark(&mut value);
            // A sensor that has failed may send text in place of its number.
            let is_text = value.as_str().is_some_and(|text| !millpond_core::signal::is_outage(text));
            let unit = some[at].1.unit(&metric, &unit).map(str::to_owned);
            all.entry(device_id).or_default().insert(metric, Sent { unit, is_text });
        }
    }
    Ok(all)
}
