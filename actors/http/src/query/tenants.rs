//! Chooses the tenant of a request whose login has all tenants, and which names none. Readings of several tenants never mix.

use std::collections::BTreeSet;

use millpond_core::schema::Pattern;
use millpond_query::{
    ApiError, DEFAULT_TENANT,
    scope::Scope,
    warnings::{Missing, Warning, Warnings},
};

use crate::Server;

/// A warning names so many.
const NAMED_MAX: usize = 5;

/// The devices that a request selects.
pub(crate) enum Selected<'a> {
    Named(&'a [String]),
    Matching(&'a (dyn Fn(&str) -> bool + Sync)),
}

/// `devices` is the parameter `device_id`.
pub(super) async fn scope_of_query(
    server: &Server,
    scope: Scope,
    devices: Option<&str>,
    warnings: &mut Warnings,
) -> Result<Scope, ApiError> {
    let list = devices.unwrap_or("*");
    if !list.contains([',', '*']) {
        return scope_of(server, scope, Selected::Named(&[list.to_owned()]), warnings).await;
    }
    let patterns = Vec::from_iter(list.split(',').map(|name| Pattern::new(name.trim())));
    let matches = |name: &str| name == list || patterns.iter().any(|pattern| pattern.matches(name));
    scope_of(server, scope, Selected::Matching(&matches), warnings).await
}

/// The default tenant comes first. Without a selected device there, it is the only tenant that has any.
pub(crate) async fn scope_of(
    server: &Server,
    scope: Scope,
    selected: Selected<'_>,
    warnings: &mut Warnings,
) -> Result<Scope, ApiError> {
    let has_tenants = || server.node.cloud.as_ref().is_some_and(|cloud| cloud.has_tenants());
    if scope != Scope::default() || !has_tenants() {
        return Ok(scope);
    }
    let names = if let Selected::Named(names) = selected { Some(names) } else { None };
    let mut devices = match server.node.devices.senders(&scope, names).await {
        // The answer of the default tenant warns of the archive.
        Err(ApiError::Failed(_) | ApiError::Unavailable) => return Ok(scope),
        found => found?.items,
    };
    if let Selected::Matching(matches) = selected {
        devices.retain(|device| matches(&device.name));
    }
    let mut others = BTreeSet::from_iter(devices.iter().map(|device| device.tenant.as_str()));
    let has_default = others.remove(DEFAULT_TENANT);
    match (&Vec::from_iter(others)[..], names) {
        ([], _) => {}
        (_, Some([_])) if has_default => {}
        ([only], _) if !has_default => return Ok(Scope { tenant: Some((*only).to_owned()), site: None }),
        ([first, second, ..], Some([device])) => {
            let why = format!("several tenants have `{device}`, such as {first} and {second}; add ?tenant={first}");
            return Err(ApiError::Invalid(why));
        }
        (others @ [first, ..], _) => {
            let some = others[..others.len().min(NAMED_MAX)].join(", ");
            let message = format!("the devices of other tenants are not included, such as {some}: add ?tenant={first}");
            warnings.add([Warning::new(String::new(), Missing::Devices, message)]);
        }
    }
    Ok(scope)
}
