//! How devices write: from the configuration, and learned from earlier payloads.
//!
//! This is used only where a payload is ambiguous: local times, digits in quotes, and [names](crate::names) that two
//! senders could have.

use std::sync::Arc;

use millpond_core::{
    admission::Policy,
    description::{Description, Quoted},
    plant::{Plant, PlantSpec},
    schema::{DeviceTypeSpec, SchemaSpec},
    time::Timestamp,
};

use crate::{formats::Formats, guesses::Guesses, names::Names, number, streaks::Streaks, time::Zone};

#[derive(Debug, Default)]
pub struct Conventions {
    zone: Option<Zone>,
    plant: Arc<Plant>,
    /// By position of the device type.
    zones: Vec<Option<Zone>>,
    guesses: Arc<Guesses>,
    streaks: Arc<Streaks>,
    names: Arc<Names>,
    formats: Arc<Formats>,
    has_formats_of_types: bool,
    declares_envelope: bool,
}

impl Conventions {
    /// For a site without machines.
    pub fn new(policy: &Policy, types: &[DeviceTypeSpec], schemas: &[SchemaSpec]) -> Conventions {
        Conventions::of_plant(policy, Arc::new(Plant::with_types(PlantSpec::default(), None, types, schemas)))
    }

    /// Unknown time zones and schemas are ignored: the configuration was checked before.
    pub fn of_plant(policy: &Policy, plant: Arc<Plant>) -> Conventions {
        let zone = |name: &Option<String>| name.as_deref().and_then(Zone::named);
        Conventions {
            zone: zone(&policy.time_zone),
            zones: plant.device_types().iter().map(|spec| zone(&spec.time_zone)).collect(),
            has_formats_of_types: plant.device_types().iter().any(|spec| spec.format.is_some()),
            declares_envelope: declares_envelope(&plant),
            plant,
            ..Conventions::default()
        }
    }

    pub fn with_names(self, names: Arc<Names>) -> Conventions {
        Conventions { names, ..self }
    }

    pub fn with_guesses(self, guesses: Arc<Guesses>) -> Conventions {
        Conventions { guesses, ..self }
    }

    pub fn with_streaks(self, streaks: Arc<Streaks>) -> Conventions {
        Conventions { streaks, ..self }
    }

    pub fn streaks(&self) -> &Streaks {
        &self.streaks
    }

    pub(super) fn guesses(&self) -> &Guesses {
        &self.guesses
    }

    pub fn with_formats(self, formats: Arc<Formats>) -> Conventions {
        Conventions { formats, ..self }
    }

    pub fn formats(&self) -> &Formats {
        &self.formats
    }

    /// The format that the type of a device names.
    #[inline]
    pub(super) fn format_of(&self, device: &str) -> Option<&str> {
        if !self.has_formats_of_types {
            return None;
        }
        self.plant.device_types()[self.plant.type_index().position(device)?].format.as_deref()
    }

    /// Whether some device declares a part of the usual envelope as a metric. Only the general path knows which device.
    #[inline]
    pub(super) fn declares_envelope(&self) -> bool {
        self.declares_envelope
    }

    pub(super) fn names(&self) -> &Names {
        &self.names
    }

    /// Takes the remembered decisions over from the conventions that these replace.
    pub fn remembering(self, before: &Conventions) -> Conventions {
        Conventions {
            streaks: before.streaks.clone(),
            guesses: before.guesses.clone(),
            names: before.names.clone(),
            formats: before.formats.clone(),
            ..self
        }
    }

    /// Whether local times may be in another zone than UTC.
    pub(super) fn knows_zones(&self) -> bool {
        self.zone.is_some() || self.zones.iter().any(Option::is_some)
    }

    pub(super) fn zone_of(&self, device: &str) -> Option<Zone> {
        self.plant.type_index().position(device).and_then(|at| self.zones[at].clone()).or_else(|| self.zone.clone())
    }

    /// Corrects local times that were read as UTC, if the device's present zone makes the newest one the time of receipt.
    pub fn as_local_times(&self, device: &str, received: Timestamp, inbound: &mut crate::Inbound) {
        const NEAR_NS: u64 = 600_000_000_000;
        let Some(zone) = self.zone_of(device) else { return };
        let local = |time: &Timestamp| {
            zone.at(jiff::tz::Offset::UTC.to_datetime(jiff::Timestamp::from_nanosecond(time.0.into()).ok()?))
        };
        let times: Option<Vec<_>> = inbound.batch.times.iter().map(local).collect();
        if let Some(times) =
            times.filter(|times| times.iter().max().is_some_and(|last| last.0.abs_diff(received.0) <= NEAR_NS))
        {
            (inbound.batch.times, inbound.block) = (times, None);
        }
    }

    /// Whether a metric is text: it is declared so, or guessed to be.
    pub(super) fn is_text(&self, device: &str, metric: &str) -> bool {
        self.declared(device, metric).map_or_else(|| self.guesses.is_text(device, metric), |of| of == Quoted::Text)
    }

    /// What digits in quotes are. Without a declaration it is a guess, which is remembered.
    pub(super) fn quoted(&self, device: &str, metric: &str, digits: &str) -> Quoted {
        self.declared(device, metric).unwrap_or_else(|| self.guesses.of_digits(device, metric, digits))
    }

    /// What the schema and the machine of a device say about its metrics.
    pub(super) fn description(&self, device: &str) -> &Description {
        self.plant.description(device)
    }

    pub(super) fn declared(&self, device: &str, metric: &str) -> Option<Quoted> {
        let declared = self.plant.description(device).metrics.get(metric).and_then(|metric| metric.quoted);
        // The process data of IO-Link is hexadecimal.
        declared.or_else(|| metric.contains("/iolinkdevice/pd").then_some(Quoted::Text))
    }

    /// The unit that the schema of a device names for a metric.
    pub fn unit_of(&self, device: &str, metric: &str) -> Option<&str> {
        let schema = self.plant.schema_of(device)?;
        schema.metrics.get(metric)?.unit.as_deref()
    }

    /// Whether any schema names another unit for a metric of this name.
    pub(super) fn knows_other_unit(&self, metric: &str, unit: &str) -> bool {
        let units = self.plant.schemas().iter().filter_map(|schema| schema.metrics.get(metric)?.unit.as_deref());
        units.into_iter().any(|known| known != unit)
    }

    /// Whether a text is a word in the place of the decimals that its metric is guessed to have.
    pub(super) fn is_odd(&self, device: &str, metric: &str, text: &str) -> bool {
        self.guesses.has_decimals(device, metric) && !number::is_quoted(text) && self.declared(device, metric).is_none()
    }

    /// Whether the schema of a device lists a metric, or rejects it. `None` when it does neither.
    pub(super) fn declares(&self, device: &str, metric: &str) -> Option<bool> {
        let schema = self.plant.schema_of(device)?;
        let is_listed = schema.metrics.contains_key(metric);
        (is_listed || !schema.additional).then_some(is_listed)
    }
}

fn declares_envelope(plant: &Plant) -> bool {
    let of_types = (0..plant.device_types().len()).map(|position| plant.description_of_type(position));
    let of_types = of_types.flat_map(|description| description.metrics.keys().map(String::as_str));
    let of_machines = plant
        .spec
        .machines
        .iter()
        .flat_map(|machine| machine.metrics.keys().map(String::as_str).chain(machine.inputs()));
    of_types.chain(of_machines).any(|name| name == "timestamp" || name.starts_with("metrics.0."))
}
