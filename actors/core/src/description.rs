//! What is declared about a device, in one type that all parts read.
//!
//! Device types, schemas, places and machines are its inputs, and the [`Plant`](crate::plant::Plant) puts them together. The
//! machine's own entry wins over its places, and these win over its type. Other sites and clouds get it as [`rows`], which
//! also have what a node has guessed about payloads.

pub mod placeholders;
pub mod rows;
mod select;
mod values;

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::{
    select::{Grouping, Traits},
    values::{Circle, Location, Scalar, Since},
};
use crate::{
    plant::{MachineSpec, PlaceKind, PlaceSpec},
    schema::{DeviceTypeSpec, SchemaSpec},
    signal::{Kind, Meaning, RateLimit},
    time::Span,
    value::ValueType,
};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "DeviceDescription")]
pub struct Description {
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub device_type: Option<String>,
    /// What people call it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Its line and areas, the nearest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub places: Vec<Surrounding>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub location: Option<Location>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: BTreeMap<String, String>,
    /// The receivers of its alerts.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub contacts: Vec<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub metrics: BTreeMap<String, MetricDescription>,
    /// The device is of a site that shares only what its metrics mean.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub withheld: bool,
}

/// A line or an area around a device.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Surrounding {
    pub name: String,
    pub kind: PlaceKind,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MetricDescription {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<Kind>,
    /// Before this time, an amount was a counter, and a counter an amount.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<Since>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_gap: Option<Span>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_rate: Option<f64>,
    /// How fast it rises at most according to the machine's cycle.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expected_rate: Option<f64>,
    /// What digits in quotes are.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub quoted: Option<Quoted>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// The range of its schema.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max: Option<f64>,
    /// Values outside of these are marked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub low: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub high: Option<f64>,
}

/// What a metric's digits in quotes are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "QuotedDigits")]
pub enum Quoted {
    Number,
    Text,
}

/// What can be added to events and notifications.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Enrichment {
    Type,
    Place,
    Location,
    Attributes,
}

/// The entries that describe one device.
pub(crate) struct Inputs<'a> {
    pub device_type: Option<&'a DeviceTypeSpec>,
    pub schema: Option<&'a SchemaSpec>,
    /// With the keys of its type.
    pub machine: &'a MachineSpec,
    /// The nearest first.
    pub places: Vec<&'a PlaceSpec>,
}

impl Description {
    pub(crate) fn of(Inputs { device_type, schema, machine, places }: Inputs<'_>) -> Description {
        let of_type = device_type.and_then(|spec| spec.machine.as_ref()).map(|common| &common.attributes);
        let of_places = places.iter().rev().map(|place| &place.attributes);
        let attributes = of_type.into_iter().chain(of_places).chain([&machine.attributes]).flatten();
        Description {
            device_type: device_type.map(|spec| spec.name.clone()),
            label: machine.label.clone(),
            places: places.iter().map(|place| Surrounding { name: place.name.clone(), kind: place.kind }).collect(),
            location: machine.location.or_else(|| places.iter().find_map(|place| place.location)),
            attributes: attributes.map(|(name, value)| (name.clone(), value.to_string())).collect(),
            contacts: machine.contacts.clone(),
            metrics: metrics_of(machine, schema),
            withheld: false,
        }
    }

    pub fn meaning(&self, metric: &str) -> Meaning {
        self.metrics.get(metric).map(MetricDescription::meaning).unwrap_or_default()
    }

    /// The unit of a metric's readings: the one that is stored with them, or else the declared one.
    pub fn unit<'a>(&'a self, metric: &str, stored: &'a str) -> Option<&'a str> {
        let declared = || self.metrics.get(metric)?.unit.as_deref();
        Some(stored).filter(|unit| !unit.is_empty()).or_else(declared).filter(|unit| !unit.is_empty())
    }

    pub fn is_in(&self, place: &str) -> bool {
        self.places.iter().any(|around| around.name == place)
    }

    /// Its chosen facts by name: `type`, `place`, `latitude`, `longitude`, and those of its attributes.
    pub fn facts(&self, chosen: &[Enrichment]) -> BTreeMap<String, Scalar> {
        let mut facts = BTreeMap::new();
        if chosen.contains(&Enrichment::Attributes) {
            facts.extend(self.attributes.iter().map(|(name, value)| (name.clone(), Scalar::Text(value.clone()))));
        }
        if let Some(name) = self.device_type.as_ref().filter(|_| chosen.contains(&Enrichment::Type)) {
            facts.insert("type".to_owned(), Scalar::Text(name.clone()));
        }
        if let Some(place) = self.places.first().filter(|_| chosen.contains(&Enrichment::Place)) {
            facts.insert("place".to_owned(), Scalar::Text(place.name.clone()));
        }
        if let Some(location) = self.location.filter(|_| chosen.contains(&Enrichment::Location)) {
            facts.insert("latitude".to_owned(), Scalar::Float(location.latitude));
            facts.insert("longitude".to_owned(), Scalar::Float(location.longitude));
        }
        facts
    }

    /// What another site needs to read its events rightly, and no more.
    #[must_use]
    pub fn only_meanings(&self) -> Description {
        let meaning = |(name, metric): (&String, &MetricDescription)| {
            let shared =
                MetricDescription { unit: metric.unit.clone(), ..MetricDescription::of_meaning(metric.meaning()) };
            (shared != MetricDescription::default()).then(|| (name.clone(), shared))
        };
        let metrics = self.metrics.iter().filter_map(meaning).collect();
        Description { metrics, withheld: true, ..Description::default() }
    }
}

impl MetricDescription {
    fn of_meaning(Meaning { kind, since, gap_max, rate_max }: Meaning) -> MetricDescription {
        let mut metric = MetricDescription { kind, from: since.map(Since), max_gap: gap_max, ..Default::default() };
        match rate_max {
            RateLimit::Unknown => {}
            RateLimit::Expected(rate) => metric.expected_rate = Some(rate),
            RateLimit::Declared(rate) => metric.max_rate = Some(rate),
        }
        metric
    }

    pub fn meaning(&self) -> Meaning {
        let expected = self.expected_rate.map(RateLimit::Expected);
        let rate_max = self.max_rate.map(RateLimit::Declared).or(expected).unwrap_or_default();
        Meaning { kind: self.kind, since: self.from.map(|since| since.0), gap_max: self.max_gap, rate_max }
    }
}

fn metrics_of(machine: &MachineSpec, schema: Option<&SchemaSpec>) -> BTreeMap<String, MetricDescription> {
    let mut metrics = BTreeMap::new();
    for name in machine.metrics.keys().map(String::as_str).chain(machine.inputs()) {
        let mut metric = MetricDescription::of_meaning(machine.meaning_of(name));
        if let Some(look) = machine.metrics.get(name) {
            metric.quoted = look.quoted;
            metric.unit.clone_from(&look.unit);
            metric.low = look.low;
            metric.high = look.high;
        }
        metrics.insert(name.to_owned(), metric);
    }
    if let Some((name, unit)) = machine.energy.as_ref().zip(machine.energy_unit) {
        metrics.entry(name.clone()).or_default().unit.get_or_insert_with(|| unit.name().to_owned());
    }
    for (name, spec) in schema.iter().flat_map(|schema| &schema.metrics) {
        let metric = metrics.entry(name.clone()).or_default();
        // The gate would reject the other type.
        let is_text = matches!(spec.value_type, ValueType::Text | ValueType::Bytes);
        metric.quoted = Some(if is_text { Quoted::Text } else { Quoted::Number });
        metric.unit = metric.unit.take().or_else(|| spec.unit.clone());
        metric.min = spec.min;
        metric.max = spec.max;
    }
    metrics
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::{plant::Plant, toml_text};

    /// Two presses, of which one names its type, and an oven without one.
    pub(crate) fn plant() -> Plant {
        let press = r#"
            name = "press"
            devices = ["press-*"]
            schema = "press"
            machine.metrics.kwh = { kind = "amount" }
            machine.attributes = { vendor = "Acme", tons = 200 }
            machine.contacts = ["toolroom"]
        "#;
        let schema = "name = 'press'\nversion = 1\nmetrics.kwh = { type = 'f64', unit = 'kWh', min = 0.0 }";
        let plant = r#"
            places = [
                { name = "hall", kind = "area", location = { latitude = 52.5, longitude = 13.4 }, attributes.cost = "A" },
                { name = "line-1", place = "hall", attributes.cost = "B" },
            ]
            machines = [
                { name = "big", type = "press", place = "line-1", attributes.tons = 400 },
                { name = "press-1", place = "hall", metrics.kwh.kind = "counter", contacts = ["night"] },
                { name = "oven", location = { latitude = 48.1, longitude = 11.6 } },
            ]
        "#;
        let types = [toml_text::parse(press).unwrap()];
        Plant::with_types(toml_text::parse(plant).unwrap(), None, &types, &[toml_text::parse(schema).unwrap()])
    }

    #[test]
    fn the_machine_wins_over_its_places_and_these_over_its_type() {
        let plant = plant();
        let big = plant.description("big");
        let attributes = Vec::from_iter(big.attributes.iter().map(|(name, value)| format!("{name}={value}")));
        assert_eq!(attributes, ["cost=B", "tons=400", "vendor=Acme"]);
        assert_eq!(big.location, Some(Location { latitude: 52.5, longitude: 13.4 }));
        assert_eq!([&big.contacts[..], &plant.description("press-1").contacts], [["toolroom"], ["night"]]);
    }

    #[test]
    fn a_device_without_an_entry_has_the_meanings_of_its_type() {
        let plant = plant();
        let kinds = ["big", "press-1", "press-2", "oven"].map(|device| plant.meaning(device, "kwh").kind);
        assert_eq!(kinds, [Some(Kind::Amount), Some(Kind::Counter), Some(Kind::Amount), None]);
    }

    #[test]
    fn the_schema_gives_unit_range_and_type() {
        let plant = plant();
        let kwh = &plant.description("big").metrics["kwh"];
        assert_eq!((kwh.unit.as_deref(), kwh.min, kwh.quoted), (Some("kWh"), Some(0.0), Some(Quoted::Number)));
    }

    #[test]
    fn meanings_alone_name_nothing_else() {
        let plant = plant();
        let shared = serde_json::to_string(&plant.description("big").only_meanings()).unwrap();
        assert_eq!(shared, r#"{"metrics":{"kwh":{"kind":"amount","unit":"kWh"}},"withheld":true}"#);
    }
}
