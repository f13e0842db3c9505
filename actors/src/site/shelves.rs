//! Tells which alerts of a site are shelved, from its mutes: at the site, at another site and in a cloud.

use std::{ops::ControlFlow, sync::Arc};

use millpond_api::{self as api, alerts::Match};
use millpond_core::{
    alert::{Alert, Status},
    plant::Plant,
    record,
};
use millpond_mesh::joined::Kind;
use millpond_query::ApiError;

use super::{Site, mirrors::MirrorKey};
use crate::{DataPlaneHandle, journal::read::unreadable, notifier::mutes::Mute};

/// The mutes of one site that hold now.
#[derive(Default)]
pub struct Shelves {
    mutes: Vec<Mute>,
    places: Option<Places>,
}

/// What tells the places of a device.
enum Places {
    OfOwnSite(Arc<Plant>),
    /// The descriptions that the site with this name has sent.
    Described(Arc<Site>, String),
}

impl DataPlaneHandle {
    /// The node's own site has an empty name.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn shelves(&self, site: &str) -> Result<Shelves, ApiError> {
        let now = self.env.wall();
        let mut mutes = Vec::new();
        let read = MirrorKey { site, kind: Kind::Mute, key: b"" }.range(&self.reader, |_, value| {
            mutes.extend(record::decode::<Mute>(&value).ok().filter(|mute| mute.holds(now)));
            ControlFlow::Continue(())
        });
        read.map_err(unreadable)?;
        let places = if site.is_empty() {
            Places::OfOwnSite(self.settings.now().plant.now())
        } else {
            Places::Described(self.site.clone(), site.to_owned())
        };
        Ok(Shelves { mutes, places: Some(places) })
    }
}

impl Shelves {
    /// `site` is given where the ids of alerts begin with it.
    pub fn matched<'a>(&self, site: Option<&'a str>, alert: &'a Alert) -> Match<'a> {
        Match { site, alert, status: alert.status(self.of(alert).is_some()) }
    }

    pub fn shown(&self, found: &Match<'_>) -> api::alerts::Alert {
        let shelf = self.of(found.alert).filter(|_| found.status == Status::Shelved).map(Into::into);
        api::alerts::Alert { shelf, ..api::alerts::Alert::listed(found) }
    }

    /// The one that lasts longest. An alert that had ended before it began is not under it.
    fn of(&self, alert: &Alert) -> Option<&Mute> {
        let was_open = |mute: &&Mute| alert.resolved.is_none_or(|end| end >= mute.since);
        let is_there = |mute: &&Mute| mute.place.as_ref().is_none_or(|place| self.is_in(&alert.key, place));
        self.mutes
            .iter()
            .filter(was_open)
            .filter(|mute| mute.names(alert))
            .filter(is_there)
            .max_by_key(|mute| mute.until)
    }

    fn is_in(&self, device: &str, place: &String) -> bool {
        match &self.places {
            None => false,
            Some(Places::OfOwnSite(plant)) => plant.is_in(device, std::slice::from_ref(place)),
            Some(Places::Described(own, site)) => {
                let catalog = own.rows.catalog();
                let described = catalog.of(site).and_then(|site| site.description(device));
                device == place || described.is_some_and(|of| of.places.iter().any(|around| around.name == *place))
            }
        }
    }
}
