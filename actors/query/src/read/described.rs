//! Selects and groups the devices of a query by their descriptions.

use std::{collections::BTreeMap, sync::Arc};

use millpond_core::description::{Description, Grouping, Traits};

use super::{Devices, Plan};
use crate::{
    ApiError,
    scope::DeviceId,
    series::{By, Groups, Selection},
    warnings::{Missing, Warning, Warnings},
};

/// What a query asks of the descriptions.
#[derive(Debug, Default)]
pub struct Wanted {
    pub device_type: Option<String>,
    pub place: Option<String>,
    pub traits: Traits,
    pub grouping: Option<Grouping>,
}

impl Wanted {
    fn selects(&self, device: &DeviceId, description: &Description) -> bool {
        (self.device_type.is_none() || self.device_type == description.device_type)
            && self.place.as_ref().is_none_or(|place| *place == device.name || description.is_in(place))
            && self.traits.fit(description)
    }

    fn selects_all(&self) -> bool {
        self.device_type.is_none() && self.place.is_none() && self.traits.is_empty()
    }
}

impl Devices {
    /// Those that have the wanted description, in their groups.
    ///
    /// # Errors
    /// When there is none, because a misspelled name must not give an empty result.
    pub async fn described(self, plan: &Plan, wanted: &Wanted, warnings: &mut Warnings) -> Result<Devices, ApiError> {
        if wanted.selects_all() && wanted.grouping.is_none() {
            return Ok(self);
        }
        let title = wanted.device_type.clone().or(wanted.place.clone()).unwrap_or_else(|| self.title());
        let by = if wanted.grouping.is_some() { By::Type } else { self.by() };
        let named = match self {
            Devices::One(name) => Devices::Many(Selection::each_of(vec![name])),
            many => many,
        };
        let members = named.members(plan).await?.noting(warnings);
        let descriptions = plan.source.descriptions(&plan.query.scope, &members).await?;
        let withheld = members.iter().zip(&descriptions).find(|(_, description)| description.withheld);
        if let Some((device, _)) = withheld {
            let message = format!(
                "the site of {device} does not share the types, places and attributes of its devices: its sharing policy \
                 needs the class `state`, without masks"
            );
            warnings.add([Warning::new(String::new(), Missing::Devices, message)]);
        }
        let mut series = BTreeMap::new();
        let mut has_group = wanted.grouping.is_none();
        for (device, description) in members.into_iter().zip(&descriptions) {
            if !wanted.selects(&device, description) {
                continue;
            }
            let key = wanted.grouping.as_ref().and_then(|grouping| grouping.key(description));
            has_group |= key.is_some();
            let name = match (&wanted.grouping, by) {
                (Some(grouping), _) => key.unwrap_or_else(|| format!("(no {})", grouping.word())),
                (None, By::Device) => device.to_string(),
                (None, By::Site) => device.site.clone().unwrap_or_default(),
                (None, By::None | By::Type) => String::new(),
            };
            series.insert(device, name);
        }
        if series.is_empty() || !has_group {
            let lacking = wanted.grouping.as_ref().filter(|_| !series.is_empty()).map(Grouping::word);
            let what = lacking.map_or("this type, place, attribute or location".into(), |word| format!("any `{word}`"));
            let why = String::from_iter(warnings.iter().map(|warning| format!("; {}", warning.message)));
            return Err(ApiError::Invalid(format!("no device that has sent events is known to have {what}{why}")));
        }
        let mut devices = Vec::from_iter(series.keys().map(|device| device.name.clone()));
        devices.dedup();
        let groups = Some(Arc::new(Groups { title, series }));
        Ok(Devices::Many(Selection { devices, device_type: None, by, groups, ..Selection::default() }))
    }
}
