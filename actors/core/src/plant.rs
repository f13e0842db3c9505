//! The model of a plant: its places and machines, computed metrics, shifts, dashboards and reports.
//!
//! The data plane reads it for windows, rules and computed metrics. `millpond-plant` computes the figures of shifts.

mod check;
pub mod clock;

pub mod screen;
pub mod shifts;
mod spec;
pub mod states;
#[cfg(test)]
mod tests;
mod value_range;

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

pub use spec::*;

use self::clock::Clock;
use crate::{
    description::{Description, Inputs},
    problem::did_you_mean,
    schema::{DeviceTypeSpec, SchemaSpec, TypeIndex},
    signal::Meaning,
    stream::Streams,
};

/// Also ends a walk through places that are within each other.
pub const DEPTH_MAX: usize = 8;

/// A [`PlantSpec`] with the device types, for looking things up. Entries with problems are ignored.
#[derive(Debug, Default)]
pub struct Plant {
    /// Its machines have the keys of their types.
    pub spec: PlantSpec,
    pub clock: Clock,
    pub time_zone: Option<String>,
    /// Those that have a type, as they were written.
    written: BTreeMap<usize, MachineSpec>,
    machines: BTreeMap<String, usize>,
    places: BTreeMap<String, usize>,
    /// With their members.
    types: Vec<DeviceTypeSpec>,
    type_index: TypeIndex,
    schemas: Vec<SchemaSpec>,
    /// By position of the machine, and of the type. Each is made when it is first needed.
    of_machines: Vec<OnceLock<Arc<Description>>>,
    of_types: Vec<OnceLock<Arc<Description>>>,
    undescribed: Arc<Description>,
    /// With the computed metrics.
    pub streams: Streams,
}

impl Plant {
    pub fn new(spec: PlantSpec, time_zone: Option<String>) -> Plant {
        Plant::with_types(spec, time_zone, &[], &[])
    }

    pub fn with_types(
        mut spec: PlantSpec,
        time_zone: Option<String>,
        types: &[DeviceTypeSpec],
        schemas: &[SchemaSpec],
    ) -> Plant {
        let types = spec.with_members(types);
        let streams = Streams::new(&spec, &types);
        let type_index = TypeIndex::new(&types).without(streams.prefixes());
        let mut written = BTreeMap::new();
        for (at, machine) in spec.machines.iter_mut().enumerate() {
            let of_type = type_index.position(&machine.name).map(|of| &types[of]).filter(|of| of.machine.is_some());
            if let Some(whole) = of_type.map(|of| of.completed(machine)) {
                written.insert(at, std::mem::replace(machine, whole));
            }
        }
        Plant {
            clock: Clock::new(time_zone.as_deref()),
            written,
            machines: spec.machines.iter().map(|machine| machine.name.clone()).zip(0..).collect(),
            places: spec.places.iter().map(|place| place.name.clone()).zip(0..).collect(),
            streams,
            of_machines: vec![OnceLock::new(); spec.machines.len()],
            of_types: vec![OnceLock::new(); types.len()],
            undescribed: Arc::default(),
            schemas: schemas.to_vec(),
            types,
            type_index,
            time_zone,
            spec,
        }
    }

    /// The same plant with other types and schemas.
    pub fn retyped(self: &Arc<Self>, types: &[DeviceTypeSpec], schemas: &[SchemaSpec]) -> Arc<Plant> {
        if self.schemas == schemas && self.types == self.spec.with_members(types) {
            return self.clone();
        }
        Arc::new(Plant::with_types(self.as_written(), self.time_zone.clone(), types, schemas))
    }

    /// The same plant with one more stream, which is the last one, and replaces one with its name.
    pub fn with_stream(&self, stream: crate::stream::StreamSpec) -> Plant {
        let mut spec = self.as_written();
        spec.streams.retain(|known| known.name != stream.name);
        spec.streams.push(stream);
        Plant::with_types(spec, self.time_zone.clone(), &self.types, &self.schemas)
    }

    /// Its machines lack the keys of their types.
    fn as_written(&self) -> PlantSpec {
        let mut spec = self.spec.clone();
        for (at, machine) in &self.written {
            spec.machines[*at] = machine.clone();
        }
        spec
    }

    pub fn machine(&self, device: &str) -> Option<&MachineSpec> {
        Some(&self.spec.machines[*self.machines.get(device)?])
    }

    /// With the machines that name them.
    pub fn device_types(&self) -> &[DeviceTypeSpec] {
        &self.types
    }

    pub fn type_index(&self) -> &TypeIndex {
        &self.type_index
    }

    pub fn schemas(&self) -> &[SchemaSpec] {
        &self.schemas
    }

    pub fn schema_of(&self, device: &str) -> Option<&SchemaSpec> {
        self.schema_of_type(self.type_of(device)?)
    }

    fn schema_of_type(&self, of: &DeviceTypeSpec) -> Option<&SchemaSpec> {
        self.schemas.iter().find(|spec| Some(&spec.name) == of.schema.as_ref())
    }

    pub fn type_of(&self, device: &str) -> Option<&DeviceTypeSpec> {
        Some(&self.types[self.type_index.position(device)?])
    }

    /// Any name has one, which may be empty. The results of a stream have that of their machine.
    pub fn description(&self, device: &str) -> &Arc<Description> {
        let device = self.streams.origin_of(device);
        let Some(at) = self.machines.get(device) else {
            return self.type_index.position(device).map_or(&self.undescribed, |at| self.description_of_type(at));
        };
        let machine = &self.spec.machines[*at];
        self.of_machines[*at].get_or_init(|| self.describe(self.type_of(device), machine))
    }

    /// That of the type's devices which have no entry.
    pub fn description_of_type(&self, position: usize) -> &Arc<Description> {
        let spec = &self.types[position];
        self.of_types[position].get_or_init(|| self.describe(Some(spec), &spec.completed(&MachineSpec::default())))
    }

    fn describe(&self, device_type: Option<&DeviceTypeSpec>, machine: &MachineSpec) -> Arc<Description> {
        let schema = device_type.and_then(|of| self.schema_of_type(of));
        Arc::new(Description::of(Inputs { device_type, schema, machine, places: self.around(&machine.name).collect() }))
    }

    pub fn meaning(&self, device: &str, metric: &str) -> Meaning {
        self.description(device).meaning(metric)
    }

    pub fn place(&self, name: &str) -> Option<&PlaceSpec> {
        Some(&self.spec.places[*self.places.get(name)?])
    }

    /// The places around a machine or a place, the nearest first.
    pub fn around<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a PlaceSpec> + use<'a> {
        let name = self.streams.origin_of(name);
        let nearest = self.machine(name).map(|of| &of.place).or(self.place(name).map(|of| &of.place));
        let first = nearest.and_then(|name| self.place(name.as_ref()?));
        std::iter::successors(first, |place| self.place(place.place.as_ref()?)).take(DEPTH_MAX)
    }

    /// Whether a device or a place is one of `places`, or in one.
    pub fn is_in(&self, name: &str, places: &[String]) -> bool {
        let origin = self.streams.origin_of(name);
        places.iter().any(|place| place == name || place == origin)
            || self.around(name).any(|place| places.contains(&place.name))
    }

    /// The same, but no places select all devices.
    pub fn selects(&self, device: &str, places: &[String]) -> bool {
        places.is_empty() || self.is_in(device, places)
    }

    pub fn machines_in<'a>(&'a self, places: &'a [String]) -> impl Iterator<Item = &'a MachineSpec> {
        self.spec.machines.iter().filter(|machine| self.is_in(&machine.name, places))
    }

    /// What people call a machine or a place.
    pub fn label<'a>(&'a self, name: &'a str) -> &'a str {
        let label = self.machine(name).map(|of| &of.label).or(self.place(name).map(|of| &of.label));
        label.and_then(Option::as_deref).unwrap_or(name)
    }

    /// The labels of a machine and of its places: `Filler, Line 1, Bottling`.
    pub fn address(&self, device: &str) -> String {
        let names = std::iter::once(device).chain(self.around(device).map(|place| &*place.name));
        Vec::from_iter(names.map(|name| self.label(name))).join(", ")
    }

    /// # Errors
    /// When no place or machine has this name.
    pub fn knows(&self, name: &str) -> Result<(), String> {
        if self.places.contains_key(name) || self.machines.contains_key(name) {
            return Ok(());
        }
        let meant = did_you_mean(name, self.places.keys().chain(self.machines.keys()).map(String::as_str));
        Err(format!(
            "the plant has no place or machine `{name}`{}",
            meant.map(|it| format!(": {it}")).unwrap_or_default()
        ))
    }

    /// What a login sees that is limited to `places`.
    pub fn part(&self, places: &[String]) -> PlantSpec {
        let has = |name: &String| self.is_in(name, places);
        let mut part =
            PlantSpec { reports: Vec::new(), computed: Vec::new(), streams: Vec::new(), ..self.spec.clone() };
        part.machines.retain(|machine| has(&machine.name));
        part.places.retain(|place| has(&place.name));
        let is_visible = |tile: &TileSpec| {
            tile.device.iter().chain(&tile.place).chain(tile.more.iter().map(|series| &series.device)).all(has)
        };
        part.dashboards.retain(|board| board.tiles.iter().all(is_visible));
        // What is meant for a place around the visible ones holds for these.
        let narrow = |of: &mut Vec<String>| {
            let within = Vec::from_iter(places.iter().filter(|place| self.is_in(place, of)).cloned());
            let is_for_all = of.is_empty();
            of.retain(|name| has(name) && !within.contains(name));
            of.extend(within);
            is_for_all || !of.is_empty()
        };
        part.shifts.retain_mut(|shift| narrow(&mut shift.places));
        part.holidays.retain_mut(|holiday| narrow(&mut holiday.places));
        part.reasons.retain_mut(|reason| narrow(&mut reason.places));
        part
    }
}

impl PlantSpec {
    /// The types with the machines that name them.
    pub fn with_members(&self, types: &[DeviceTypeSpec]) -> Vec<DeviceTypeSpec> {
        let with_members = |spec: &DeviceTypeSpec| {
            let machines = self.machines.iter().filter(|machine| machine.device_type.as_ref() == Some(&spec.name));
            DeviceTypeSpec { members: machines.map(|machine| machine.name.clone()).collect(), ..spec.clone() }
        };
        types.iter().map(with_members).collect()
    }
}
