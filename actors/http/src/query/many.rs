//! The devices that a request selects.

use millpond_api::devices::{DeviceFilter, DeviceQuery};
use millpond_core::{limits::LIST_LINES_MAX, schema::Pattern};
use millpond_query::{
    ApiError,
    read::Devices,
    scope::Scope,
    series::{By, Selection},
};

use super::request::Parameters;
use crate::{Server, login::Who, problem::Problem};

pub(super) async fn named(server: &Server, asked: &Parameters) -> Result<Devices, Problem> {
    let device = asked.device_id.as_deref();
    let many = selection(server, &asked.scope, device, asked.device_type.clone(), asked.by).await?;
    Ok(many.map_or_else(|| Devices::One(device.unwrap_or_default().to_owned()), Devices::Many))
}

/// Without the devices of other places.
pub(super) fn within(devices: Devices, server: &Server, who: &Who, asked: &Parameters) -> Result<Devices, Problem> {
    let Some(machines) = who.machines(server, asked.place.clone())? else { return Ok(devices) };
    let selection = match devices {
        _ if asked.scope.site.is_some() => return Err(ApiError::Invalid("other sites have no places".into()).into()),
        Devices::One(device) if asked.place.is_none() => {
            return who.must_see(server, &device).map(|()| Devices::One(device));
        }
        Devices::One(device) => Selection { devices: vec![device], device_type: None, by: By::Device },
        Devices::Many(selection) => selection,
    };
    let is_named = |name: &String| {
        selection.devices.is_empty() || selection.devices.iter().any(|of| Pattern::new(of).matches(name))
    };
    let devices = Vec::from_iter(machines.into_iter().filter(is_named));
    if devices.is_empty() {
        return Err(ApiError::NotFound("no machine of this place matches".into()).into());
    }
    Ok(Devices::Many(Selection { devices, ..selection }))
}

/// The devices that a request selects; `None` when it is about one device, whose name may contain a comma or a star.
async fn selection(
    server: &Server,
    scope: &Scope,
    device: Option<&str>,
    device_type: Option<String>,
    by: Option<By>,
) -> Result<Option<Selection>, Problem> {
    let is_exact = match device {
        Some(device) if device.contains([',', '*']) => is_known(server, scope, device).await?,
        _ => true,
    };
    if is_exact && device.is_some() && device_type.is_none() && by.is_none() {
        return Ok(None);
    }
    let devices: Vec<String> = match device {
        None => Vec::new(),
        Some(device) if is_exact => vec![device.to_owned()],
        Some(list) => list.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect(),
    };
    let by = by.unwrap_or(if devices.len() > 1 { By::Device } else { By::None });
    Ok(Some(Selection { devices, device_type, by }))
}

async fn is_known(server: &Server, scope: &Scope, device: &str) -> Result<bool, Problem> {
    // A device of another tenant or site must not decide what the name means.
    if *scope != Scope::default() {
        let only = DeviceFilter::new(Some(device), None, None);
        let asked = DeviceQuery { after: None, scope: scope.clone(), only, limit: LIST_LINES_MAX };
        return Ok(server.node.devices.devices(asked).await?.items.iter().any(|known| known.name() == device));
    }
    match server.node.devices.device(device).await {
        Ok(_) => Ok(true),
        Err(ApiError::NotFound(_)) => Ok(false),
        Err(error) => Err(error.into()),
    }
}
