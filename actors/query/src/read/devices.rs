//! The devices of a query, and the series that they form.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::schema::Pattern;

use super::Plan;
use crate::{
    ApiError,
    series::{By, DeviceTypes, Selection},
    warnings::Listed,
};

/// Maximum number of series in a response.
pub const SERIES_MAX: usize = 100;
/// Stands for devices that have no type. No type can have this name.
const UNTYPED: &str = "(no type)";

pub enum Devices {
    One(String),
    Many(Selection),
}

impl Devices {
    pub fn by(&self) -> By {
        match self {
            Devices::One(_) => By::Device,
            Devices::Many(selection) => selection.by,
        }
    }

    /// A name for all of them.
    pub fn title(&self) -> String {
        match self {
            Devices::One(device) => device.clone(),
            Devices::Many(Selection { devices, .. }) if !devices.is_empty() => devices.join(","),
            Devices::Many(Selection { device_type, .. }) => device_type.as_deref().unwrap_or("all").to_owned(),
        }
    }

    /// The name in a response for the series of a device or a type.
    pub fn series_name(&self, key: &str) -> String {
        match self.by() {
            By::None => self.title(),
            By::Type if key.is_empty() => UNTYPED.to_owned(),
            By::Type | By::Device => key.to_owned(),
        }
    }

    pub async fn names(&self, plan: &Plan) -> Result<Listed<String>, ApiError> {
        match self {
            Devices::One(device) => Ok(Listed::complete(vec![device.clone()])),
            Devices::Many(selection) => selected(plan, selection).await,
        }
    }

    /// The devices of each series.
    pub fn groups(&self, plan: &Plan, names: Vec<String>) -> BTreeMap<String, BTreeSet<String>> {
        let types = DeviceTypes::new(&plan.source.device_types());
        let mut groups = BTreeMap::<String, BTreeSet<String>>::new();
        for name in names {
            let key = if self.by() == By::Type { types.of(&name).unwrap_or_default() } else { &name };
            groups.entry(self.series_name(key)).or_default().insert(name);
        }
        groups
    }
}

/// A name in a list of devices need not exist.
pub(super) fn unless_unknown<T: Default>(found: Result<T, ApiError>) -> Result<T, ApiError> {
    match found {
        Err(ApiError::NotFound(_)) => Ok(T::default()),
        found => found,
    }
}

pub fn too_many_series() -> String {
    format!("more than {SERIES_MAX} series match: combine devices with by=type or by=none, or select fewer")
}

/// The names of the selected devices.
async fn selected(plan: &Plan, selection: &Selection) -> Result<Listed<String>, ApiError> {
    let Selection { devices, device_type, .. } = selection;
    if device_type.is_none() && !devices.is_empty() && devices.iter().all(|name| !name.contains('*')) {
        return Ok(Listed::complete(devices.clone()));
    }
    let types = DeviceTypes::new(&plan.source.device_types());
    let patterns: Vec<Pattern> = devices.iter().map(|name| Pattern::new(name)).collect();
    let is_selected = |name: &str| {
        let is_named = patterns.is_empty() || patterns.iter().any(|pattern| pattern.matches(name));
        is_named && device_type.as_ref().is_none_or(|wanted| types.of(name) == Some(wanted))
    };
    let mut all = plan.source.devices(plan.query.tenant.as_deref()).await?;
    all.items.retain(|name| is_selected(name));
    Ok(all)
}
