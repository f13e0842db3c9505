//! The devices that a request selects.

use millpond_api::devices::DeviceQuery;
use millpond_core::{description::Grouping, schema::Pattern};
use millpond_query::{
    ApiError, DEFAULT_TENANT,
    read::{Devices, Plan, Wanted},
    scope::Scope,
    series::{By, Selection},
    warnings::Warnings,
};

use super::request::{Parameters, Together};
use crate::{Server, login::Who, problem::Problem};

/// It takes the parameters that only descriptions can serve out of `asked`.
pub(super) async fn selected(
    server: &Server,
    who: &Who,
    asked: &mut Parameters,
    plan: &Plan,
    warnings: &mut Warnings,
) -> Result<Devices, Problem> {
    let wanted = take_wanted(server, asked)?;
    let by = asked.by.as_ref().map(|by| if let Together::Plain(by) = by { *by } else { By::None });
    let device = asked.device_id.as_deref();
    let many = selection(server, &asked.scope, device, asked.device_type.clone(), by).await?;
    let named = many.map_or_else(|| Devices::One(device.unwrap_or_default().to_owned()), Devices::Many);
    Ok(within(named, server, who, asked)?.described(plan, &wanted, warnings).await?)
}

/// A login with all tenants need not name the one that has a device. The default tenant comes first.
pub(super) async fn scope_of(server: &Server, scope: Scope, device: Option<&str>) -> Result<Scope, Problem> {
    let (Scope { tenant: None, site: None }, Some(cloud), Some(device)) = (&scope, &server.node.cloud, device) else {
        return Ok(scope);
    };
    let tenants = cloud.other_tenants_with(device).await?;
    if tenants.is_empty() || has_own_events(server, device).await? {
        return Ok(scope);
    }
    if let [first, second, ..] = &tenants[..] {
        let why = format!("several tenants have `{device}`, such as {first} and {second}; add ?tenant={first}");
        return Err(ApiError::Invalid(why).into());
    }
    Ok(Scope { tenant: tenants.into_iter().next(), site: None })
}

/// Whether a device has published to the cloud's own nodes. Their registry also has the devices of sites.
async fn has_own_events(server: &Server, device: &str) -> Result<bool, Problem> {
    let scope = Scope { tenant: Some(DEFAULT_TENANT.to_owned()), site: None };
    let mut asked = DeviceQuery { scope, limit: 1, ..DeviceQuery::default() };
    asked.only.among = Some([device.to_owned()].into());
    let found = server.node.devices.devices(asked).await?.items;
    Ok(found.iter().any(|device| device.0.contains_key("last_time") || device.0.contains_key("home")))
}

/// The node's own types and places are those of its site. In a cloud they also apply to the sites, if it has them.
fn take_wanted(server: &Server, asked: &mut Parameters) -> Result<Wanted, Problem> {
    let node = &server.node;
    let is_other_site = node.cloud.is_none() && asked.scope.site.is_some();
    let has_sites = node.cloud.is_some() && node.queries.has_descriptions_of_sites();
    let types = node.queries.device_types();
    let is_foreign_type = |name: &mut String| is_other_site || has_sites && types.iter().all(|own| own.name != *name);
    let is_foreign_place =
        |name: &mut String| asked.scope.site.is_some() || has_sites && node.plant.model().knows(name).is_err();
    let place = asked.place.take_if(is_foreign_place);
    let device_type = asked.device_type.take_if(is_foreign_type);
    let traits = asked.traits()?;
    let is_narrowed = device_type.is_some() || place.is_some() || !traits.is_empty();
    if asked.by == Some(Together::Plain(By::Type)) && (is_narrowed || is_other_site || has_sites && types.is_empty()) {
        asked.by = Some(Together::Described(Grouping::Type));
    }
    let grouping = if let Some(Together::Described(grouping)) = &asked.by { Some(grouping.clone()) } else { None };
    Ok(Wanted { device_type, place, traits, grouping })
}

/// Without the devices of other places.
fn within(devices: Devices, server: &Server, who: &Who, asked: &Parameters) -> Result<Devices, Problem> {
    let Some(machines) = who.machines(server, asked.place.clone())? else { return Ok(devices) };
    let selection = match devices {
        _ if asked.scope.site.is_some() => return Err(ApiError::Invalid("other sites have no places".into()).into()),
        Devices::One(device) if asked.place.is_none() => {
            return who.must_see(server, &device).map(|()| Devices::One(device));
        }
        Devices::One(device) => Selection { devices: vec![device], by: By::Device, ..Selection::default() },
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
    Ok(Some(Selection { devices, device_type, by, ..Selection::default() }))
}

async fn is_known(server: &Server, scope: &Scope, device: &str) -> Result<bool, Problem> {
    // A device of another tenant or site must not decide what the name means.
    let mut asked = DeviceQuery { scope: scope.clone(), limit: 1, ..DeviceQuery::default() };
    asked.only.among = Some([device.to_owned()].into());
    Ok(!server.node.devices.devices(asked).await?.items.is_empty())
}
