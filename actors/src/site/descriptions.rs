//! Stores the [rows about devices](millpond_core::description::rows), and has the counts of schemas on trial.

use std::collections::BTreeMap;

use millpond_api::machines::Trial;
use millpond_core::{
    admission::trial::TrialCounts,
    description::rows::Row,
    schema::{DeviceTypeSpec, SchemaSpec},
    time::Timestamp,
};
use millpond_query::ApiError;

use parking_lot::Mutex;

use super::rows::DESCRIPTIONS;
use crate::{DataPlaneHandle, settings::Settings};

/// By the name of the device type. They are in memory.
#[derive(Default)]
pub struct Trials(Mutex<BTreeMap<String, Running>>);

struct Running {
    schema: SchemaSpec,
    since: Timestamp,
    counts: TrialCounts,
}

impl DataPlaneHandle {
    /// Joins rows with the stored ones.
    ///
    /// # Errors
    /// When they are not on disk.
    pub async fn store_descriptions(&self, rows: Vec<Row>) -> Result<(), ApiError> {
        self.store_rows(rows.iter().map(|row| DESCRIPTIONS.put(&row.key(), row)).collect()).await
    }
}

impl Trials {
    /// `position` is that of the device type. A changed schema begins at zero.
    pub(crate) fn add(&self, settings: &Settings, position: usize, counts: TrialCounts, now: Timestamp) {
        let of_type = &settings.device_types[position];
        let Some(schema) = on_trial(settings, of_type) else { return };
        let mut all = self.0.lock();
        match all.get_mut(&of_type.name).filter(|running| running.schema == *schema) {
            Some(running) => running.counts.add(counts),
            None => drop(all.insert(of_type.name.clone(), Running { schema: schema.clone(), since: now, counts })),
        }
    }

    pub fn list(&self, settings: &Settings) -> Vec<Trial> {
        let all = self.0.lock();
        let trial = |of_type: &DeviceTypeSpec| {
            let schema = on_trial(settings, of_type)?;
            let running = all.get(&of_type.name).filter(|running| running.schema == *schema);
            Some(Trial {
                device_type: of_type.name.clone(),
                schema: schema.name.clone(),
                since: running.map(|running| running.since.as_millis()),
                counts: running.map(|running| running.counts.clone()).unwrap_or_default(),
            })
        };
        settings.device_types.iter().filter_map(trial).collect()
    }
}

fn on_trial<'a>(settings: &'a Settings, of_type: &DeviceTypeSpec) -> Option<&'a SchemaSpec> {
    settings.schemas.iter().find(|schema| Some(&schema.name) == of_type.trial.as_ref())
}
