//! A device is its tenant, its site and its name. Devices of several sites that have one name are *namesakes*.

use std::{collections::BTreeMap, fmt, sync::Arc};

use millpond_core::{description::Description, schema::Pattern};
use millpond_macros::boxed_async;

use crate::{
    ApiError, Query,
    series::TypePatterns,
    warnings::{Listed, Missing, Warning, Warnings},
};

/// The sites that a request is about.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Scope {
    /// `None`: all tenants in a list, and the default one in a query.
    pub tenant: Option<String>,
    /// `None`: the node's own site and, in a cloud, all sites of the tenant.
    pub site: Option<String>,
}

/// A device within a [`Scope`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DeviceId {
    pub name: String,
    /// `None` when the name is enough.
    pub site: Option<String>,
}

/// Which sites of a scope have each device.
#[derive(Clone, Debug, Default)]
pub struct Directory {
    pub sites: BTreeMap<String, Vec<String>>,
    /// The site of the devices that are not listed.
    pub home: String,
    /// These names are declared to be one device at all sites.
    pub roaming: Vec<Pattern>,
}

/// All devices of which a node has anything, by tenant, site and name.
#[boxed_async]
pub trait Catalogue: Send + Sync {
    /// The names of all devices, in order.
    async fn device_names(&self, scope: &Scope) -> Result<Listed<String>, ApiError>;

    /// The sites of these devices, or of all.
    async fn directory(&self, scope: &Scope, names: Option<&[String]>) -> Result<(Directory, Warnings), ApiError>;

    /// The device types in their order. A device has the first type with a matching pattern.
    fn device_types(&self) -> Vec<TypePatterns>;

    /// One for each device. That of a device of another site is what the site has shared.
    async fn descriptions(&self, scope: &Scope, devices: &[DeviceId]) -> Result<Vec<Arc<Description>>, ApiError>;
}

/// A device in the [`Catalogue`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub struct Catalogued {
    pub name: String,
    pub tenant: String,
    pub site: String,
}

impl DeviceId {
    pub fn bare(name: String) -> DeviceId {
        DeviceId { name, site: None }
    }

    /// The same query for this device.
    pub fn query(&self, like: &Query) -> Query {
        let mut query = like.clone().with_device(&self.name);
        query.scope.site = self.site.clone().or(query.scope.site);
        query
    }
}

impl fmt::Display for DeviceId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.site {
            Some(site) => write!(out, "{site}/{}", self.name),
            None => out.write_str(&self.name),
        }
    }
}

impl Directory {
    pub fn sites_of(&self, name: &str) -> &[String] {
        self.sites.get(name).map_or(&[], Vec::as_slice)
    }

    pub fn is_ambiguous(&self, name: &str) -> bool {
        self.sites_of(name).len() > 1 && !self.roaming.iter().any(|pattern| pattern.matches(name))
    }

    /// All devices of this name.
    pub fn devices(&self, name: String) -> Vec<DeviceId> {
        if self.is_ambiguous(&name) { self.at_each_site(&name) } else { vec![DeviceId::bare(name)] }
    }

    /// The same with their sites, so that a roaming device has a part at each.
    pub fn at_each_site(&self, name: &str) -> Vec<DeviceId> {
        let sites = self.sites.get(name).map_or(std::slice::from_ref(&self.home), Vec::as_slice);
        sites.iter().map(|site| DeviceId { name: name.to_owned(), site: Some(site.clone()) }).collect()
    }
}

/// Why a bare name is not enough, if there are several sites.
pub fn ambiguity(name: &str, sites: &[String]) -> Option<String> {
    let [first, second, ..] = sites else { return None };
    Some(format!("several sites have `{name}`, such as {first} and {second}; add ?site={first}, or --site {first}"))
}

/// For a response that has the readings of these sites under one name.
pub fn warning_of_namesakes(name: &str, sites: &[String]) -> Option<Warning> {
    let message = format!("these are the readings of several devices: {}", ambiguity(name, sites)?);
    Some(Warning::new(String::new(), Missing::Devices, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn directory() -> Directory {
        let both = vec!["forge".to_owned(), "mill".to_owned()];
        let sites = [("press", both.clone()), ("truck-7", both), ("saw", vec!["mill".to_owned()])];
        Directory {
            sites: sites.map(|(name, sites)| (name.to_owned(), sites)).into(),
            home: "office".to_owned(),
            roaming: vec![Pattern::new("truck-*")],
        }
    }

    fn shown(devices: &[DeviceId]) -> Vec<String> {
        devices.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn only_namesakes_need_their_site() {
        assert_eq!(shown(&directory().devices("press".into())), ["forge/press", "mill/press"]);
        for name in ["saw", "truck-7", "door"] {
            assert_eq!(shown(&directory().devices(name.into())), [name]);
        }
    }

    #[test]
    fn a_roaming_device_has_a_part_at_each_site() {
        assert_eq!(shown(&directory().at_each_site("truck-7")), ["forge/truck-7", "mill/truck-7"]);
    }

    #[test]
    fn a_device_of_no_other_site_is_at_home() {
        assert_eq!(shown(&directory().at_each_site("door")), ["office/door"]);
    }
}
