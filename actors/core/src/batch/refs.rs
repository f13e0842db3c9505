//! Numbers the devices of stored events, as the gate of a shard does for new ones.

use std::sync::Arc;

use super::{Batch, DeviceRef};
use crate::{map::FixedMap, plant::Plant};

#[derive(Debug)]
pub struct DeviceRefs {
    plant: Arc<Plant>,
    known: FixedMap<Box<str>, DeviceRef>,
}

impl DeviceRefs {
    pub fn new(plant: Arc<Plant>) -> DeviceRefs {
        DeviceRefs { plant, known: FixedMap::default() }
    }

    /// The names of the device types, in the order of [`DeviceRef::device_type`].
    pub fn types(&self) -> Arc<[String]> {
        self.plant.device_types().iter().map(|of| of.name.clone()).collect()
    }

    /// One for each run.
    pub fn of(&mut self, batch: &Batch) -> Vec<DeviceRef> {
        batch.runs().iter().map(|run| self.of_device(batch.device(run))).collect()
    }

    fn of_device(&mut self, name: &str) -> DeviceRef {
        if let Some(known) = self.known.get(name) {
            return *known;
        }
        let device_type = self.plant.type_index().position(name).map_or(DeviceRef::UNTYPED, |at| at as u32);
        let new = DeviceRef { index: self.known.len() as u32, device_type };
        self.known.insert(name.into(), new);
        new
    }
}
