//! The devices of a query, and the series that they form.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::schema::Pattern;

use super::Plan;
use crate::{
    ApiError,
    scope::DeviceId,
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
            Devices::Many(Selection { groups: Some(groups), .. }) => groups.title.clone(),
            Devices::Many(Selection { devices, .. }) if !devices.is_empty() => devices.join(","),
            Devices::Many(Selection { device_type, .. }) => device_type.as_deref().unwrap_or("all").to_owned(),
        }
    }

    /// The name in a response for the series of a device or a type.
    pub fn series_name(&self, key: &str) -> String {
        match self.by() {
            By::None => self.title(),
            By::Type if key.is_empty() => UNTYPED.to_owned(),
            By::Type | By::Device | By::Site => key.to_owned(),
        }
    }

    /// The selected devices. Namesakes are apart, unless the query has a single name.
    pub async fn members(&self, plan: &Plan) -> Result<Listed<DeviceId>, ApiError> {
        let selection = match self {
            Devices::One(device) => return Ok(Listed::complete(vec![DeviceId::bare(device.clone())])),
            Devices::Many(Selection { groups: Some(groups), .. }) => {
                return Ok(Listed::complete(groups.series.keys().cloned().collect()));
            }
            Devices::Many(selection) => selection,
        };
        let Listed { items: names, mut warnings } = selected(plan, selection).await?;
        let (directory, more) = plan.source.directory(&plan.query.scope, Some(&names)).await?;
        warnings.add(more);
        let devices =
            |name: String| if self.by() == By::Site { directory.at_each_site(&name) } else { directory.devices(name) };
        Ok(Listed { items: names.into_iter().flat_map(devices).collect(), warnings })
    }

    /// The devices of each series.
    pub fn groups(&self, plan: &Plan, members: Vec<DeviceId>) -> BTreeMap<String, BTreeSet<DeviceId>> {
        let types = DeviceTypes::new(&plan.source.device_types());
        let mut groups = BTreeMap::<String, BTreeSet<DeviceId>>::new();
        for device in members {
            let name = match (self, self.by()) {
                (Devices::Many(Selection { groups: Some(groups), .. }), _) => {
                    self.series_name(groups.series.get(&device).map_or("", String::as_str))
                }
                (Devices::One(_), _) | (_, By::None) => self.title(),
                (_, By::Type) => self.series_name(types.of(&device.name).unwrap_or_default()),
                (_, By::Site) => device.site.clone().unwrap_or_default(),
                (_, By::Device) => device.to_string(),
            };
            groups.entry(name).or_default().insert(device);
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
    let mut all = plan.source.device_names(&plan.query.scope).await?;
    all.items.retain(|name| is_selected(name));
    Ok(all)
}
