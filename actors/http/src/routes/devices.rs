//! Routes: devices.

pub(super) mod latest;

use millpond_api::{
    Services,
    devices::{Deleted, Device, DeviceFilter, DeviceQuery, Devices, Fields},
    instructions::{Action, WithInstruction},
    sources::SourceState,
};
use millpond_core::time::Span;
use millpond_query::{ApiError, warnings::Listed};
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
            Ok(find(call.node(), call.scope.site.as_deref(), call.path("device")).await?)
        })
        .params(const { &[SITE] })
        .of_other_sites(),
        endpoint(
            "get",
            "/v1/devices/{device}/values",
            Viewer,
            "Returns the newest value of each metric of a device, however old, with its quality unless that is good.",
            |call| async move {
                Ok(latest::of_one(call.node(), call.scope.site.as_deref(), call.path("device"), call.meter()?).await?)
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
            "delete",
            "/v1/devices/{device}/events",
            Admin,
            "Deletes a device of this site, and erases all that it has sent until now, also at the receivers of its records.",
            |call| async move {
                let forgotten = call.node().corrections.forget(call.path("device")).await?;
                match delete(call.node(), &forgotten.device).await {
                    Ok(_) => call.auth().revoke_certificates(&forgotten.device, Vec::new()).await.map(drop)?,
                    Err(ApiError::NotFound(_)) => {}
                    Err(error) => return Err(error.into()),
                }
                Ok(forgotten)
            },
        ),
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
    if call.scope.site.is_some() && place.is_some() {
        return Err(ApiError::Invalid("`place` cannot be combined with `site`".into()).into());
    }
    let (silent_since, plant) = (silent.map(|silent| call.wall().saturating_sub(silent)), call.node().plant.model());
    let mut only = DeviceFilter::new(search.as_deref(), device_type, silent_since);
    let machines = search.iter().flat_map(|_| &plant.spec.machines).map(|machine| machine.name.clone());
    only.found = machines.filter(|machine| only.finds(&plant.address(machine))).collect();
    only.among = call.who.machines(call.server(), place)?;
    let mut asked = DeviceQuery { after, only, scope: call.scope.clone(), limit: limit(lines) };
    let mut listed = call.node().devices.devices(asked.clone()).await?;
    // What only the registry has found lacks its state.
    if listed
        .items
        .iter()
        .any(|device| !asked.only.finds(&device.device_id) && !asked.only.found.contains(&device.device_id))
    {
        asked.only.found.extend(listed.items.iter().map(|device| device.device_id.clone()));
        listed = call.node().devices.devices(asked).await?;
    }
    let mut devices = listed.items;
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

async fn register(call: Call, JsonBody(fields): JsonBody<Fields>) -> Result<WithInstruction<Device>, Problem> {
    let response = call.site().register_device(call.path("device"), fields.clone()).await?;
    Ok(pass_on(&call, Action::Register { device: call.path("device").to_owned(), fields }, response).await)
}

async fn set_quarantine(call: Call, is_on: bool) -> Result<WithInstruction<Device>, Problem> {
    let (devices, device) = (&call.node().devices, call.path("device"));
    let Some(target) = Target::of(&call, device)? else {
        return Ok(WithInstruction { response: devices.quarantine(device, is_on).await?, instruction: None });
    };
    let response = devices.device(device).await?;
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
    Ok(only(serde_json::json!(call.node().devices.device(call.path("device")).await?), &["quarantined"]))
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
    let mut asked = DeviceQuery { only: DeviceFilter::named(device), limit: 1, ..DeviceQuery::default() };
    asked.scope.site = Some(site.to_owned());
    let Listed { mut items, warnings } = node.devices.devices(asked).await?;
    items.pop().ok_or_else(|| match warnings.into_iter().next() {
        Some(warning) => ApiError::Busy(format!("`{device}` is not known here, but {}", warning.message)),
        None => ApiError::NotFound(format!("there is no device `{device}` of {site}")),
    })
}
