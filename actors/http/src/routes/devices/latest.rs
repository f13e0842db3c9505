//! The newest values of devices.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, future::try_join, stream};
use millpond_api::{
    Services,
    devices::{DeviceQuery, Latest, LatestValue},
};
use millpond_core::{time::Timestamp, value::Quality};
use millpond_query::{
    ApiError, Query,
    budget::Meter,
    corrected::View,
    epoch_ms,
    present::{NewestValue, Seen, Wish},
    scope::{DeviceId, Scope},
    warnings::{Listed, Warnings},
};
use serde::Deserialize;

use super::find;

/// So many ordinary queries run at once.
const AT_ONCE: usize = 8;

pub(super) async fn of_one(
    node: &Services,
    site: Option<&str>,
    device: &str,
    meter: Meter,
) -> Result<Latest, ApiError> {
    let known = find(node, site, device).await?;
    // A node that the device has left knows an earlier time, so this does not limit the search.
    let last = known.last_time.flatten().filter(|_| known.warnings.is_none() && known.tenant.is_none());
    let scope = Scope { tenant: known.tenant.clone(), site: site.map(str::to_owned) };
    let descriptions = node.queries.descriptions(&scope, &[DeviceId::bare(device.to_owned())]).await?;
    let query = Query { scope, meter, ..Query::of_newest(device) };
    let answer = node.queries.query(query.clone()).await?;
    // The last event of a device that was renamed is now one of another name.
    let as_sent = Query { view: View::as_sent(), ..query };
    let is_corrected_away = answer.points.is_empty() && !node.queries.query(as_sent).await?.points.is_empty();
    let newest_ms = answer.points.last().map(|(time, _)| *time);
    let mut values = BTreeMap::new();
    for (time, event) in &answer.points {
        let quality = Quality::deserialize(&event["quality"]).ok();
        for (metric, value) in event["metrics"].as_object().into_iter().flatten() {
            let unit =
                descriptions[0].unit(metric, event["units"][metric].as_str().unwrap_or_default()).map(str::to_owned);
            values.insert(
                metric,
                LatestValue { metric: metric.clone(), value: value.clone(), time: *time, unit, quality },
            );
        }
    }
    let is_misdated = answer.warnings.iter().any(|warning| warning.is_of_clock());
    let time = last.filter(|_| !is_misdated && !is_corrected_away).max(newest_ms.map(|ms| ms as i64));
    let values = values.into_values().collect();
    let mut warnings = answer.warnings;
    // Another tenant may have a device of this name.
    if known.tenant.is_some() {
        warnings.add(known.warnings.unwrap_or_default());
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
    Ok(devices.map(|device| (device.device_id.clone(), device.last_time.flatten())).collect())
}

fn of_seen(node: &Services, device: &str, seen: Seen, last: Option<i64>) -> Latest {
    let plant = node.plant.model();
    let value = |NewestValue { metric, time, value, unit, quality }| {
        let unit = plant.description(device).unit(&metric, &unit).map(str::to_owned);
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
