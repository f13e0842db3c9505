//! The newest values of devices.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, future::try_join, stream};
use millpond_api::{
    Services,
    devices::{DeviceQuery, Latest, LatestValue},
};
use millpond_core::{limits::QUERY_POINTS_MAX, time::Timestamp, value::Quality};
use millpond_query::{
    ApiError, NEWEST_VALUES, Query,
    budget::Meter,
    epoch_ms,
    present::{NewestValue, Seen, Wish},
    warnings::{Listed, Warnings},
};
use serde::Deserialize;
use serde_json::Value;

use super::find;

/// So many ordinary queries run at once.
const AT_ONCE: usize = 8;

pub(super) async fn of_one(
    node: &Services,
    site: Option<&str>,
    device: &str,
    meter: Meter,
) -> Result<Latest, ApiError> {
    let known = find(node, site, device).await?.0;
    // A node that the device has left knows an earlier time, so this does not limit the search.
    let last = known.get("last_time").and_then(Value::as_i64).filter(|_| !known.contains_key("warnings"));
    let query = Query {
        device_id: device.to_owned(),
        metric: NEWEST_VALUES.to_owned(),
        tenant: known.get("tenant").and_then(Value::as_str).map(Into::into),
        site: site.map(str::to_owned),
        start: Timestamp::MIN,
        end: Timestamp::MAX,
        limit: QUERY_POINTS_MAX,
        meter,
        ..Query::default()
    };
    let answer = node.queries.query(query).await?;
    let conventions = node.ingest.conventions();
    let newest_ms = answer.points.last().map(|(time, _)| *time);
    let mut values = BTreeMap::new();
    for (time, event) in &answer.points {
        let quality = Quality::deserialize(&event["quality"]).ok();
        for (metric, value) in event["metrics"].as_object().into_iter().flatten() {
            let unit = unit_of(event["units"][metric].as_str(), || {
                conventions.unit_of(device, metric).filter(|_| site.is_none() || node.cloud.is_some())
            });
            values.insert(
                metric,
                LatestValue { metric: metric.clone(), value: value.clone(), time: *time, unit, quality },
            );
        }
    }
    let is_misdated = answer.warnings.iter().any(|warning| warning.is_of_clock());
    let time = last.filter(|_| !is_misdated).max(newest_ms.map(|ms| ms as i64));
    let values = values.into_values().collect();
    let mut warnings = answer.warnings;
    // Another tenant may have a device of this name.
    if known.contains_key("tenant") {
        warnings.add(Warnings::in_json(&known.into()));
    }
    Ok(Latest { device_id: device.to_owned(), time, values, warnings })
}

/// The same for devices of this site, with one question to each node. A device that is not known has no values.
pub(in crate::routes) async fn of_many(
    node: &Services,
    wishes: Vec<Wish>,
    meter: &Meter,
) -> Result<Listed<Latest>, ApiError> {
    let names = BTreeSet::from_iter(wishes.iter().map(|wish| wish.device.clone()));
    let query = Query { meter: meter.clone(), ..Query::of_present(wishes.clone(), Timestamp::MIN) };
    let (present, last_times) = try_join(node.queries.present(query), last_times(node, names)).await?;
    let mut warnings = Warnings::default();
    let mut found = Vec::new();
    for (wish, seen) in wishes.into_iter().zip(present.items) {
        let latest =
            seen.zip(last_times.get(&wish.device)).map(|(seen, last)| of_seen(node, &wish.device, seen, *last));
        found.push((wish, latest));
    }
    if found.iter().any(|(_, latest)| latest.is_some()) {
        warnings.add(present.warnings.into_iter().filter(|warning| !warning.is_of_clock()));
    }
    let completed = stream::iter(found).map(|(wish, latest)| async move {
        match latest {
            Some(latest) => Ok(latest),
            None => of_wish(node, wish, meter.clone()).await,
        }
    });
    let mut items: Vec<Latest> = completed.buffered(AT_ONCE).try_collect().await?;
    items.iter_mut().for_each(|latest| warnings.add(std::mem::take(&mut latest.warnings)));
    Ok(Listed { items, warnings })
}

/// The time of the last event of each device that is known. It is empty when a node does not respond.
async fn last_times(node: &Services, names: BTreeSet<String>) -> Result<BTreeMap<String, Option<i64>>, ApiError> {
    if names.is_empty() || node.cloud.is_some() {
        return Ok(BTreeMap::new());
    }
    let mut asked = DeviceQuery { limit: names.len(), ..DeviceQuery::default() };
    asked.only.among = Some(names);
    let Listed { items, warnings } = node.devices.devices(asked).await?;
    let devices = items.iter().filter(|_| warnings.is_empty());
    Ok(devices.map(|device| (device.name().to_owned(), device.0.get("last_time").and_then(Value::as_i64))).collect())
}

fn of_seen(node: &Services, device: &str, seen: Seen, last: Option<i64>) -> Latest {
    let conventions = node.ingest.conventions();
    let value = |NewestValue { metric, time, value, unit, quality }| {
        let unit = unit_of(Some(&*unit).filter(|unit| !unit.is_empty()), || conventions.unit_of(device, &metric));
        let quality = Some(quality).filter(|quality| *quality != Quality::Good);
        LatestValue { metric, value, time: epoch_ms(time), unit, quality }
    };
    Latest {
        device_id: device.to_owned(),
        time: last.max(seen.times.map(|(_, newest)| epoch_ms(newest) as i64)),
        values: seen.values.into_iter().map(value).collect(),
        warnings: Warnings::default(),
    }
}

async fn of_wish(node: &Services, wish: Wish, meter: Meter) -> Result<Latest, ApiError> {
    let mut latest = match of_one(node, None, &wish.device, meter).await {
        Err(ApiError::NotFound(_)) => {
            Latest { device_id: wish.device, time: None, values: Vec::new(), warnings: Warnings::default() }
        }
        found => found?,
    };
    latest.values.retain(|value| wish.metrics.as_ref().is_none_or(|metrics| metrics.contains(&value.metric)));
    Ok(latest)
}

/// A value that came with a unit was converted into that of the schema, if that is possible.
fn unit_of<'a>(stored: Option<&'a str>, of_schema: impl FnOnce() -> Option<&'a str>) -> Option<String> {
    stored.or_else(of_schema).filter(|unit| !unit.is_empty()).map(str::to_owned)
}
