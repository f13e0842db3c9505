//! Routes: devices.

use std::collections::BTreeMap;

use millpond_api::{
    Services,
    devices::{Deleted, Device, DeviceFilter, DeviceQuery, DeviceResponse, Devices, Fields, Latest, LatestValue},
    instructions::{Action, WithInstruction},
    sources::SourceState,
};
use millpond_core::{
    limits::QUERY_POINTS_MAX,
    time::{Span, Timestamp},
    value::Quality,
};
use millpond_query::{
    ApiError, NEWEST_VALUES, Query,
    budget::Meter,
    warnings::{Listed, Warnings},
};
use serde::Deserialize;
use serde_json::Value;

use super::instructions::{AT_SITE, Target, pass_on};
use crate::{
    Access::{Admin, Viewer},
    Call, JsonBody, LIMIT, Problem, Route, SITE, TENANT, endpoint, endpoint_with_body, limit, only, param,
    places::PLACE,
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DevicesOf {
    after: Option<String>,
    search: Option<String>,
    #[serde(rename = "type")]
    device_type: Option<String>,
    silent: Option<Span>,
    place: Option<String>,
    #[serde(default)]
    sources: bool,
    limit: Option<usize>,
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint("get", "/v1/devices", Viewer, "Lists the known devices, by name.", list)
        .params(
            const {
                &[
                    param("after", "Only names after this one."),
                    param("search", "Only those with this text in name, label, place or registry entry, in any case."),
                    param("type", "Only devices of this type."),
                    param("silent", "Only devices that have sent nothing for this time, such as 10m."),
                    param("sources", "true adds `source_down` to the devices whose source is down."),
                    PLACE,
                    LIMIT,
                    SITE,
                    TENANT,
                ]
            },
        )
        .of_other_sites()
        .of_tenants()
        .of_places(),
        endpoint("get", "/v1/devices/{device}", Viewer, "Returns the state of a device.", |call| async move {
            Ok(DeviceResponse::from(find(call.node(), call.scope.site.as_deref(), call.path("device")).await?))
        })
        .params(const { &[SITE] })
        .of_other_sites(),
        endpoint(
            "get",
            "/v1/devices/{device}/values",
            Viewer,
            "Returns the newest value of each metric of a device, however old, with its quality unless that is good.",
            |call| async move {
                Ok(latest(call.node(), call.scope.site.as_deref(), call.path("device"), call.meter()?).await?)
            },
        )
        .params(const { &[SITE] })
        .of_other_sites(),
        endpoint_with_body(
            "put",
            "/v1/devices/{device}",
            Admin,
            "Replaces the registry entry of a device. A deleted device becomes a new one.",
            register,
        ).params(const { &[AT_SITE] }).state(entry),
        endpoint(
            "delete",
            "/v1/devices/{device}",
            Admin,
            "Deletes a device, and revokes its token and certificates. On a node without peers, one that was never registered returns when it sends again.",
            |call| async move {
                if let Some(target) = Target::of(&call, call.path("device"))? {
                    target.cloud.withdraw(&target.site, call.path("device"), &call.who.login.name).await?;
                }
                let deleted = delete(call.node(), call.path("device")).await?;
                call.auth().revoke_certificates(&deleted.device_id, Vec::new()).await?;
                Ok(deleted)
            },
        ).params(const { &[AT_SITE] }).state(entry),
        endpoint(
            "post",
            "/v1/devices/{device}/quarantine",
            Admin,
            "Puts a device into quarantine: its events become dead letters, at every node.",
            |call| set_quarantine(call, true),
        ).params(const { &[AT_SITE] }).state(quarantine).after(|device| only(device, &["quarantined"])),
        endpoint(
            "post",
            "/v1/devices/{device}/release",
            Admin,
            "Releases a device from quarantine.",
            |call| set_quarantine(call, false),
        ).params(const { &[AT_SITE] }).state(quarantine).after(|device| only(device, &["quarantined"])),
    ]
}

async fn list(call: Call) -> Result<Devices, Problem> {
    let DevicesOf { after, search, device_type, silent, place, sources, limit: lines } = call.params()?;
    if call.scope.site.is_some() && (device_type.is_some() || silent.is_some() || place.is_some()) {
        return Err(ApiError::Invalid("`type`, `silent` and `place` cannot be combined with `site`".into()).into());
    }
    let (silent_since, plant) = (silent.map(|silent| call.wall().saturating_sub(silent)), call.node().plant.model());
    let mut only = DeviceFilter::new(search.as_deref(), device_type, silent_since);
    let machines = search.iter().flat_map(|_| &plant.spec.machines).map(|machine| machine.name.clone());
    only.found = machines.filter(|machine| only.finds(&plant.address(machine))).collect();
    only.among = call.who.machines(call.server(), place)?;
    let mut asked = DeviceQuery { after, only, scope: call.scope.clone(), limit: limit(lines) };
    let mut listed = call.node().devices.devices(asked.clone()).await?;
    // What only the registry has found lacks its state.
    if listed.items.iter().any(|device| !asked.only.finds(device.name()) && !asked.only.found.contains(device.name())) {
        asked.only.found.extend(listed.items.iter().map(|device| device.name().to_owned()));
        listed = call.node().devices.devices(asked).await?;
    }
    let mut devices = Vec::from_iter(listed.items.into_iter().map(DeviceResponse::from));
    if sources && call.scope.site.is_none() {
        for source in
            super::sources::list(call).await?.sources.iter().filter(|source| source.state == SourceState::Down)
        {
            if let Ok(at) = devices.binary_search_by(|device| device.device_id.cmp(&source.name)) {
                devices[at].source_down = Some(true);
            }
        }
    }
    Ok(Devices { devices, warnings: listed.warnings })
}

async fn register(call: Call, JsonBody(fields): JsonBody<Fields>) -> Result<WithInstruction<DeviceResponse>, Problem> {
    let response = call.site().register_device(call.path("device"), fields.clone()).await?.into();
    Ok(pass_on(&call, Action::Register { device: call.path("device").to_owned(), fields }, response).await)
}

async fn set_quarantine(call: Call, is_on: bool) -> Result<WithInstruction<DeviceResponse>, Problem> {
    let (devices, device) = (&call.node().devices, call.path("device"));
    let Some(target) = Target::of(&call, device)? else {
        return Ok(WithInstruction { response: devices.quarantine(device, is_on).await?.into(), instruction: None });
    };
    let response = devices.device(device).await?.into();
    Ok(WithInstruction {
        response,
        instruction: Some(target.instruct(Action::Quarantine { device: device.to_owned(), is_on }).await?),
    })
}

/// The registry entry.
async fn entry(call: Call, _: Value) -> Result<Value, ApiError> {
    let fields = call.site().registry_entry(call.path("device")).await?;
    Ok(if fields.is_empty() { Value::Null } else { fields.into() })
}

async fn quarantine(call: Call, _: Value) -> Result<Value, ApiError> {
    Ok(only(call.node().devices.device(call.path("device")).await?.0.into(), &["quarantined"]))
}

async fn delete(node: &Services, device: &str) -> Result<Deleted, ApiError> {
    let had_firmware = node.firmware.forget(device).await?;
    match node.devices.delete_device(device).await {
        Err(ApiError::NotFound(_)) if had_firmware => Ok(Deleted { device_id: device.to_owned(), deleted: true }),
        deleted => deleted,
    }
}

async fn find(node: &Services, site: Option<&str>, device: &str) -> Result<Device, ApiError> {
    let Some(site) = site else { return node.devices.device(device).await };
    let mut asked = DeviceQuery { limit: 1, ..DeviceQuery::default() };
    asked.scope.site = Some(site.to_owned());
    asked.only.among = Some([device.to_owned()].into());
    let Listed { mut items, warnings } = node.devices.devices(asked).await?;
    items.pop().ok_or_else(|| match warnings.into_iter().next() {
        Some(warning) => ApiError::Busy(format!("`{device}` is not known here, but {}", warning.message)),
        None => ApiError::NotFound(format!("there is no device `{device}` of {site}")),
    })
}

pub(super) async fn latest(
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
    let (answer, conventions) = (node.queries.query(query).await?, node.ingest.conventions());
    let newest_ms = answer.points.last().map(|(time, _)| *time);
    let mut values = BTreeMap::new();
    for (time, event) in &answer.points {
        let quality = Quality::deserialize(&event["quality"]).ok();
        for (metric, value) in event["metrics"].as_object().into_iter().flatten() {
            // A value that came with a unit was converted into that of the schema, if that is possible.
            let unit = event["units"][metric]
                .as_str()
                .or_else(|| conventions.unit_of(device, metric).filter(|_| site.is_none() || node.cloud.is_some()));
            let unit = unit.filter(|unit| !unit.is_empty()).map(str::to_owned);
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
