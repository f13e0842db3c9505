//! The devices that a request selects.

use millpond_api::devices::{DeviceFilter, DeviceQuery};
use millpond_core::{description::Grouping, schema::Pattern};
use millpond_query::{
    ApiError, Form, Query,
    read::{Devices, Plan, Wanted},
    scope::{Scope, ambiguity},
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

/// Limits a query for one name to the site whose device has events in its range.
///
/// # Errors
/// When the devices of several sites have, because their readings must not mix.
pub(super) async fn choose_site(server: &Server, devices: &Devices, plan: &mut Plan) -> Result<(), ApiError> {
    let Devices::One(name) = devices else { return Ok(()) };
    let (directory, _) = server.node.queries.directory(&plan.query.scope, Some(std::slice::from_ref(name))).await?;
    let mut sites = Vec::new();
    for device in directory.at_each_site(name).iter().filter(|_| directory.is_ambiguous(name)) {
        let view = plan.query.view.unmarked();
        let first =
            Query { form: Form::Events, limit: 1, view, meter: plan.query.meter.part(), ..device.query(&plan.query) };
        let answer = server.node.queries.query(first).await?;
        if !answer.points.is_empty() || !answer.summarized.is_empty() || !answer.warnings.is_empty() {
            sites.extend(device.site.clone());
        }
        if let Some(why) = ambiguity(name, &sites) {
            return Err(ApiError::Invalid(why));
        }
    }
    plan.query.scope.site = sites.pop().or(plan.query.scope.site.take());
    Ok(())
}

/// The node's own types and places are those of its site. In a cloud they also apply to the sites, if it has them.
fn take_wanted(server: &Server, asked: &mut Parameters) -> Result<Wanted, Problem> {
    let node = &server.node;
    let is_other_site = node.cloud.is_none() && asked.scope.site.is_some();
    let has_sites = node.cloud.is_some() && node.queries.types_of_sites(&asked.scope).is_some();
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
    let asked =
        DeviceQuery { scope: scope.clone(), only: DeviceFilter::named(device), limit: 1, ..DeviceQuery::default() };
    Ok(!server.node.devices.devices(asked).await?.items.is_empty())
}
