//! How devices write: from the configuration, and learned from earlier payloads.
//!
//! This is used only where a payload is ambiguous: local times, digits in quotes, and [names](crate::names) that two
//! senders could have.

use std::{hash::BuildHasher, sync::Arc};

use millpond_core::{
    admission::Policy,
    map::FixedMap,
    schema::{DeviceTypeSpec, Pattern, SchemaSpec},
    time::Timestamp,
    value::ValueType,
};
use parking_lot::Mutex;

use crate::{
    names::Names,
    time::{
        Zone,
        pace::{Form, Pace, Sighting},
    },
};

/// Maximum number of remembered decisions. Further ones are made again each time.
const REMEMBERED_MAX: usize = 65_536;

#[derive(Debug, Default)]
pub struct Conventions {
    zone: Option<Zone>,
    types: Vec<DeviceType>,
    schemas: Vec<SchemaSpec>,
    memory: Arc<Memory>,
    names: Arc<Names>,
}

#[derive(Debug)]
struct DeviceType {
    patterns: Vec<Pattern>,
    schema: Option<usize>,
    zone: Option<Zone>,
}

/// What earlier payloads have shown since the start, by hashes of device and key.
#[derive(Debug, Default)]
struct Memory {
    texts: Mutex<FixedMap<u64, ()>>,
    times: Mutex<FixedMap<u64, Pace>>,
}

impl Conventions {
    /// Unknown time zones and schemas are ignored: the configuration was checked before.
    pub fn new(policy: &Policy, types: &[DeviceTypeSpec], schemas: &[SchemaSpec]) -> Conventions {
        let zone = |name: &Option<String>| name.as_deref().and_then(Zone::named);
        let device_type = |spec: &DeviceTypeSpec| DeviceType {
            patterns: spec.devices.iter().map(|pattern| Pattern::new(pattern)).collect(),
            schema: schemas.iter().position(|schema| Some(&schema.name) == spec.schema.as_ref()),
            zone: zone(&spec.time_zone),
        };
        Conventions {
            zone: zone(&policy.time_zone),
            types: types.iter().map(device_type).collect(),
            schemas: schemas.to_vec(),
            memory: Arc::default(),
            names: Arc::default(),
        }
    }

    pub fn with_names(self, names: Arc<Names>) -> Conventions {
        Conventions { names, ..self }
    }

    pub(super) fn names(&self) -> &Names {
        &self.names
    }

    /// Takes the remembered decisions over from the conventions that these replace.
    pub fn remembering(self, before: &Conventions) -> Conventions {
        Conventions { memory: before.memory.clone(), names: before.names.clone(), ..self }
    }

    /// Whether local times may be in another zone than UTC.
    pub(super) fn knows_zones(&self) -> bool {
        self.zone.is_some() || self.types.iter().any(|of| of.zone.is_some())
    }

    pub(super) fn zone_of(&self, device: &str) -> Option<Zone> {
        self.type_of(device).and_then(|of| of.zone.clone()).or_else(|| self.zone.clone())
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

    /// Whether digits in quotes are text for this metric: its schema defines it, or it was text before.
    pub(super) fn is_text(&self, device: &str, metric: &str) -> bool {
        let schema = self.type_of(device).and_then(|of| self.schemas.get(of.schema?));
        match schema.and_then(|schema| schema.metrics.get(metric)) {
            Some(metric) => matches!(metric.value_type, ValueType::Text | ValueType::Bytes),
            // The process data of IO-Link is hexadecimal.
            None if metric.contains("/iolinkdevice/pd") => true,
            None => self.memory.texts.lock().contains_key(&hash(&[device, metric])),
        }
    }

    /// The unit that the schema of a device names for a metric.
    pub fn unit_of(&self, device: &str, metric: &str) -> Option<&str> {
        let schema = self.type_of(device).and_then(|of| self.schemas.get(of.schema?))?;
        schema.metrics.get(metric)?.unit.as_deref()
    }

    /// Whether any schema names another unit for a metric of this name.
    pub(super) fn knows_other_unit(&self, metric: &str, unit: &str) -> bool {
        let units = self.schemas.iter().filter_map(|schema| schema.metrics.get(metric)?.unit.as_deref());
        units.into_iter().any(|known| known != unit)
    }

    /// Remembers that a metric of a device is text, so that digits in quotes also count as text.
    pub(super) fn met_text(&self, device: &str, metric: &str, text: &str) {
        let mut texts = self.memory.texts.lock();
        if texts.len() < REMEMBERED_MAX && !is_placeholder(text) {
            texts.insert(hash(&[device, metric]), ());
        }
    }

    /// Notes a value that looks like a time, and returns whether it is that of its event.
    pub(super) fn gives_time(&self, device: &str, path: &str, seen: Sighting, form: Form) -> bool {
        let name = hash(&[device, path]);
        let mut times = self.memory.times.lock();
        let mut pace = times.get(&name).copied().unwrap_or(Pace::new(seen));
        let gives_time = pace.gives_time(seen, form);
        if times.len() < REMEMBERED_MAX || times.contains_key(&name) {
            times.insert(name, pace);
        }
        gives_time
    }

    /// Whether the schema of a device lists a metric, or rejects it. `None` when it does neither.
    pub(super) fn declares(&self, device: &str, metric: &str) -> Option<bool> {
        let schema = self.type_of(device).and_then(|of| self.schemas.get(of.schema?))?;
        let is_listed = schema.metrics.contains_key(metric);
        (is_listed || !schema.additional).then_some(is_listed)
    }

    fn type_of(&self, device: &str) -> Option<&DeviceType> {
        self.types.iter().find(|of| of.patterns.iter().any(|pattern| pattern.matches(device)))
    }
}

fn hash(parts: &[&str]) -> u64 {
    FixedMap::<u64, ()>::default().hasher().hash_one(parts)
}

/// Whether a sensor writes this instead of a missing number.
fn is_placeholder(text: &str) -> bool {
    const WORDS: [&str; 13] = [
        "nan",
        "inf",
        "null",
        "none",
        "n/a",
        "na",
        "error",
        "err",
        "invalid",
        "unavailable",
        "unknown",
        "undefined",
        "bad",
    ];
    let text = text.trim();
    !text.bytes().any(|byte| byte.is_ascii_alphanumeric() || byte >= 0x80)
        || WORDS.iter().any(|word| text.eq_ignore_ascii_case(word))
}
