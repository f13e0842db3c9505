//! What a device type says about its machines, and how a machine fills that in.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::DeviceTypeSpec;
use crate::{
    description::Scalar,
    plant::{DashboardSpec, EnergyUnit, MachineSpec, MetricLook, StateKind, StateSpec, TileSpec},
    time::Span,
};

/// The placeholder for the name of the machine.
pub const NAME: &str = "${name}";

/// The keys of an entry, with placeholders such as `${address}` in its texts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
#[schemars(rename = "EntryTemplate")]
pub struct Template(pub Arc<Map<String, Value>>);

/// The keys of `[[plant.machines]]` that a type can set.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct MachineDefaults {
    /// What its metrics mean and how they are shown, by name. Default: empty.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub metrics: BTreeMap<String, MetricLook>,
    /// The metric with its state. Default: unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// What the values of that metric mean. Default: empty.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub states: BTreeMap<String, StateSpec>,
    /// The counter of all pieces, scrap included. Default: unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pieces: Option<String>,
    /// The counter of scrap. Default: unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scrap: Option<String>,
    /// The reasons for scrap from which operators choose. Default: empty.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub scrap_reasons: Vec<String>,
    /// The counter of its energy meter. Default: unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub energy: Option<String>,
    /// What that meter counts: `Wh`, `kWh` or `MWh`. Default: unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub energy_unit: Option<EnergyUnit>,
    /// The ideal time for one piece. Default: unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cycle: Option<Span>,
    /// The metric that names its product. Default: unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub product: Option<String>,
    /// The metric that names its order. Default: unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub order: Option<String>,
    /// The metric with the good pieces that this order asks for. Default: unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub order_quantity: Option<String>,
    /// The ideal time for one piece of each product. Default: empty.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub cycles: BTreeMap<String, Span>,
    /// The pieces that one count of `pieces` stands for. Default: 1.
    #[schemars(range(min = 1))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub per_stroke: Option<u32>,
    /// The same for each product. Default: empty.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub per_stroke_of: BTreeMap<String, u32>,
    /// Without a `state`, a machine stands when its next piece is overdue by this time. Default: two cycles, and at least 1m.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stopped_after: Option<Span>,
    /// As what the time counts in which a machine sends nothing. Default: unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub silence: Option<StateKind>,
    /// Shorter stops lower the performance instead of the availability. Default: unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub short_stop: Option<Span>,
    /// The OEE that it should reach, in percent. Default: unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<f64>,
    /// How long its state and its counters hold without a new reading. Default: unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_gap: Option<Span>,
    /// Facts of your own, such as `vendor`. Default: empty.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: BTreeMap<String, Scalar>,
    /// The receivers of its alerts. Default: empty.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub contacts: Vec<String>,
    /// The day or time from which this edit holds. If a machine has one too, the later one counts. Default: unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TypeComputed {
    /// Name of the new metric.
    pub metric: String,
    /// A CEL expression over the last values of a device, such as `voltage * current`.
    pub expr: String,
    /// Its unit, such as `W`. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the machine needs the parameter `{0}` of its type")]
pub struct MissingParameter(pub String);

impl Template {
    /// The names in its placeholders, without `name`.
    pub fn parameters(&self) -> BTreeSet<String> {
        fn collect(value: &Value, names: &mut BTreeSet<String>) {
            match value {
                Value::String(text) => {
                    let mut rest = &text[..];
                    while let Some((_, name, after)) = next_placeholder(rest) {
                        names.insert(name.to_owned());
                        rest = after;
                    }
                }
                Value::Array(items) => items.iter().for_each(|item| collect(item, names)),
                Value::Object(fields) => fields.values().for_each(|field| collect(field, names)),
                Value::Null | Value::Bool(_) | Value::Number(_) => {}
            }
        }
        let mut names = BTreeSet::new();
        self.0.values().for_each(|field| collect(field, &mut names));
        names.remove("name");
        names
    }
}

impl DeviceTypeSpec {
    /// The parameters that its machines can give.
    pub fn parameter_names(&self) -> BTreeSet<String> {
        self.source.iter().chain(&self.topic).flat_map(Template::parameters).collect()
    }

    /// The machine with the keys of this type that it does not set itself.
    pub fn completed(&self, own: &MachineSpec) -> MachineSpec {
        let mut machine = own.clone();
        let Some(common) = &self.machine else { return machine };
        // An empty name says that this machine lacks the metric.
        let metric = |own: &Option<String>, common: &Option<String>| {
            own.as_ref().or(common.as_ref()).filter(|name| !name.is_empty()).cloned()
        };
        machine.state = metric(&own.state, &common.state);
        machine.pieces = metric(&own.pieces, &common.pieces);
        machine.scrap = metric(&own.scrap, &common.scrap);
        machine.energy = metric(&own.energy, &common.energy);
        machine.energy_unit = own.energy_unit.or(common.energy_unit);
        machine.product = metric(&own.product, &common.product);
        machine.order = metric(&own.order, &common.order);
        machine.order_quantity = metric(&own.order_quantity, &common.order_quantity);
        machine.cycle = own.cycle.or(common.cycle);
        machine.per_stroke = own.per_stroke.or(common.per_stroke);
        machine.per_stroke_of = common.per_stroke_of.clone().into_iter().chain(own.per_stroke_of.clone()).collect();
        machine.stopped_after = own.stopped_after.or(common.stopped_after);
        machine.silence = own.silence.or(common.silence);
        machine.short_stop = own.short_stop.or(common.short_stop);
        machine.target = own.target.or(common.target);
        machine.max_gap = own.max_gap.or(common.max_gap);
        machine.from = own.from.clone().max(common.from.clone());
        machine.states = common.states.clone().into_iter().chain(own.states.clone()).collect();
        machine.cycles = common.cycles.clone().into_iter().chain(own.cycles.clone()).collect();
        if own.scrap_reasons.is_empty() {
            machine.scrap_reasons.clone_from(&common.scrap_reasons);
        }
        if own.contacts.is_empty() {
            machine.contacts.clone_from(&common.contacts);
        }
        for (name, look) in &common.metrics {
            machine
                .metrics
                .insert(name.clone(), own.metrics.get(name).map_or_else(|| look.clone(), |own| own.or(look)));
        }
        machine
    }

    /// The keys of a machine's source. Those that the machine sets replace the type's, and in a list such as `registers` the items
    /// with the same name.
    ///
    /// # Errors
    /// When a placeholder has no value.
    pub fn source_of(&self, machine: &MachineSpec) -> Result<Option<Value>, MissingParameter> {
        let Some(source) = &self.source else { return Ok(None) };
        let mut keys = Map::clone(&source.0);
        for (key, own) in machine.source.iter().flat_map(|own| own.0.iter()) {
            let merged = keys.get(key).and_then(|common| merged_by_name(common, own));
            keys.insert(key.clone(), merged.unwrap_or_else(|| own.clone()));
        }
        keys.insert("name".into(), NAME.into());
        self.filled(keys.into(), machine).map(Some)
    }

    /// The keys of a machine's topic.
    ///
    /// # Errors
    /// When a placeholder has no value.
    pub fn topic_of(&self, machine: &MachineSpec) -> Result<Option<Value>, MissingParameter> {
        let Some(topic) = &self.topic else { return Ok(None) };
        let mut keys = Map::clone(&topic.0);
        keys.entry("device").or_insert(NAME.into());
        self.filled(keys.into(), machine).map(Some)
    }

    pub fn dashboard_of(&self, machine: &MachineSpec) -> Option<DashboardSpec> {
        let fill = |text: &mut String| *text = text.replace(NAME, &machine.name);
        let tile = |tile: &TileSpec| {
            let mut tile = tile.clone();
            [&mut tile.title, &mut tile.device, &mut tile.place].into_iter().flatten().for_each(fill);
            tile.more.iter_mut().for_each(|series| fill(&mut series.device));
            tile
        };
        let tiles = Vec::from_iter(self.dashboard.iter().map(tile));
        (!tiles.is_empty()).then(|| DashboardSpec { name: machine.name.clone(), label: machine.label.clone(), tiles })
    }

    fn filled(&self, mut value: Value, machine: &MachineSpec) -> Result<Value, MissingParameter> {
        let value_of = |name: &str| match name {
            "name" => Ok(Scalar::Text(machine.name.clone())),
            _ => {
                let given = machine.parameters.get(name).or_else(|| self.parameters.get(name));
                given.cloned().ok_or_else(|| MissingParameter(name.to_owned()))
            }
        };
        fill(&mut value, &value_of)?;
        Ok(value)
    }
}

/// The items of a type's list with those of a machine in their places, without those that say `omit = true`. `None` unless both
/// are lists of items with names.
fn merged_by_name(common: &Value, own: &Value) -> Option<Value> {
    let common = common.as_array()?;
    let own = own.as_array()?;
    common.iter().chain(own).all(|item| item["name"].is_string()).then_some(())?;
    let mut merged = common.clone();
    for item in own {
        match merged.iter_mut().find(|known| known["name"] == item["name"]) {
            Some(known) => known.clone_from(item),
            None => merged.push(item.clone()),
        }
    }
    merged.retain(|item| item["omit"] != true);
    Some(merged.into())
}

/// A text that is only a placeholder becomes the parameter itself, which can be a number.
fn fill(
    value: &mut Value,
    value_of: &dyn Fn(&str) -> Result<Scalar, MissingParameter>,
) -> Result<(), MissingParameter> {
    match value {
        Value::Array(items) => items.iter_mut().try_for_each(|item| fill(item, value_of))?,
        Value::Object(fields) => fields.values_mut().try_for_each(|field| fill(field, value_of))?,
        Value::String(text) => {
            if let Some(("", name, "")) = next_placeholder(text) {
                *value = value_of(name)?.into();
                return Ok(());
            }
            let mut filled = String::new();
            let mut rest = &text[..];
            while let Some((before, name, after)) = next_placeholder(rest) {
                filled.push_str(before);
                filled.push_str(&value_of(name)?.to_string());
                rest = after;
            }
            *text = filled + rest;
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
    Ok(())
}

/// The text before it, its name, and the text after it.
fn next_placeholder(text: &str) -> Option<(&str, &str, &str)> {
    let (before, rest) = text.split_once("${")?;
    let (name, after) = rest.split_once('}')?;
    Some((before, name, after))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{signal::Kind, toml_text};

    fn press() -> DeviceTypeSpec {
        let text = r#"
            name = "press"
            parameters = { unit = 1 }
            source = { kind = "modbus", url = "tcp://${address}:502", unit_id = "${unit}", every = "1s" }
            topic = { pattern = "hall/${name}/{metric}" }
            dashboard = [{ kind = "chart", device = "${name}", metric = "oil" }]
            [machine]
            state = "state"
            pieces = "parts"
            scrap = "bad"
            cycle = "10s"
            metrics.kwh = { kind = "amount", unit = "kWh" }
        "#;
        toml_text::parse(text).unwrap()
    }

    fn machine(keys: &str) -> MachineSpec {
        toml_text::parse(&format!("name = 'p1'\n{keys}")).unwrap()
    }

    #[test]
    fn a_machine_overrides_single_keys() {
        let whole = press().completed(&machine("cycle = '8s'\nscrap = ''\nmetrics.kwh.label = 'Energy'"));
        assert_eq!(
            (whole.cycle, whole.pieces.as_deref(), whole.scrap),
            (Some(Span::from_secs(8)), Some("parts"), None)
        );
        let kwh = &whole.metrics["kwh"];
        assert_eq!((kwh.kind, kwh.label.as_deref()), (Some(Kind::Amount), Some("Energy")));
    }

    #[test]
    fn parameters_fill_the_source_and_keep_their_types() {
        let source = press().source_of(&machine("parameters.address = '10.0.0.5'\nsource.every = '5s'"));
        let expected =
            json!({"kind": "modbus", "name": "p1", "url": "tcp://10.0.0.5:502", "unit_id": 1, "every": "5s"});
        assert_eq!(source, Ok(Some(expected)));
        assert_eq!(press().source_of(&machine("")), Err(MissingParameter("address".into())));
        assert_eq!(Vec::from_iter(press().parameter_names()), ["address", "unit"]);
    }

    #[test]
    fn a_parameter_stays_text() {
        let source = press().source_of(&machine("parameters.address = '${unit}'")).unwrap().unwrap();
        assert_eq!(source["url"], "tcp://${unit}:502");
    }

    #[test]
    fn the_topic_and_the_dashboard_are_those_of_the_machine() {
        assert_eq!(press().topic_of(&machine("")), Ok(Some(json!({"pattern": "hall/p1/{metric}", "device": "p1"}))));
        assert_eq!(press().dashboard_of(&machine("")).unwrap().tiles[0].device.as_deref(), Some("p1"));
    }
}
