//! Writes the [rows](millpond_core::description::rows) from which other sites learn the descriptions of devices.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_core::{
    description::rows::{Content, Row, Subject, Writer},
    plant::Plant,
};
use millpond_query::ApiError;

use super::{Configuration, read::MACHINES, versions::PATIENCE};

#[derive(Default)]
pub struct Described {
    /// `present` is made from it.
    plant: Option<Arc<Plant>>,
    present: BTreeMap<Subject, Content>,
    /// What has changed at this node since it last wrote.
    changed: BTreeSet<Subject>,
}

impl Described {
    fn follow(&mut self, plant: Arc<Plant>) {
        if self.plant.as_ref().is_some_and(|known| Arc::ptr_eq(known, &plant)) {
            return;
        }
        let before = std::mem::replace(&mut self.present, plant.shared_descriptions());
        if self.plant.replace(plant).is_some() {
            let subjects = before.keys().chain(self.present.keys());
            self.changed.extend(subjects.filter(|subject| before.get(subject) != self.present.get(subject)).cloned());
        }
    }
}

impl Configuration {
    /// `is_in_step` says that the node has the newest entries of the site.
    pub fn missing_descriptions(&self, is_in_step: bool) -> Vec<Row> {
        let settings = self.plane.settings.now();
        let entries = self.mesh.entries();
        let mut described = self.described.lock();
        described.follow(settings.plant.now());
        let is_sure = |subject: &Subject| {
            let is_of_site =
                matches!(subject, Subject::Machine(name) if entries.contains_key(&(MACHINES.to_owned(), name.clone())));
            described.changed.contains(subject) || is_in_step && is_of_site
        };
        let writer = Writer { node: &settings.name, now: self.plane.env.time().latest, is_sure: &is_sure };
        self.plane.site.rows.catalog().missing(&described.present, &writer)
    }

    pub async fn write_descriptions(&self, is_in_step: bool) -> Result<(), ApiError> {
        let rows = self.missing_descriptions(is_in_step);
        let changed = std::mem::take(&mut self.described.lock().changed);
        if rows.is_empty() {
            return Ok(());
        }
        let stored = self.plane.env.timeout(PATIENCE, self.plane.store_descriptions(rows)).await;
        stored.unwrap_or(Err(ApiError::Unavailable)).inspect_err(|_| self.described.lock().changed.extend(changed))
    }
}
