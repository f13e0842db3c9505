//! Finds the machines that a change of the configuration reaches, also through their types and places.

use std::collections::{BTreeMap, BTreeSet};

use millpond_api::configuration::Affected;
use millpond_core::{
    plant::{MachineSpec, Plant, PlantSpec},
    schema::{DeviceTypeSpec, TypeIndex},
};
use serde_json::{Value, json};

use super::{edits, merged::Merged};
use crate::config::entries::SOURCES;

/// The keys of a type that reach a machine by other ways, or not at all.
const NOT_DIRECT: [&str; 7] = ["name", "devices", "source", "topic", "parameters", "machine", "dashboard"];

/// The configuration before or after the change.
pub struct Side<'a> {
    pub merged: &'a Merged,
    pub machines: BTreeMap<&'a str, &'a MachineSpec>,
    index: TypeIndex,
}

pub fn between([old, new]: &[Side<'_>; 2]) -> Vec<Affected> {
    let before = old.merged;
    let after = new.merged;
    let changed_types =
        Vec::from_iter(after.config.device_types.iter().filter(|spec| old.named(&spec.name) != Some(spec)));
    let has_other_places = before.config.plant.places != after.config.plant.places;
    let may_change = |name: &&str| {
        let [was, is] = [old, new].map(|side| side.type_of(name).map(|spec| &spec.name));
        has_other_places
            || old.machines.get(name) != new.machines.get(name)
            || was != is
            || changed_types.iter().any(|spec| Some(&spec.name) == is)
    };
    let names = BTreeSet::from_iter(old.machines.keys().chain(new.machines.keys()).copied().filter(may_change));
    let [old_plant, new_plant] = [old, new].map(|side| side.plant_of(&names));
    let mut all = Vec::new();
    for name in names {
        let changes = edits::in_words(&old.keys_of(&old_plant, name), &new.keys_of(&new_plant, name));
        let types = old.type_of(name).zip(new.type_of(name)).filter(|(was, is)| was.name == is.name);
        let overrides = types.map(|(was, is)| new.overrides(name, was, is)).unwrap_or_default();
        if !changes.is_empty() || !overrides.is_empty() {
            all.push(Affected { machine: name.to_owned(), changes, overrides });
        }
    }
    for spec in changed_types.into_iter().filter(|spec| !spec.devices.is_empty()) {
        let of_others = |spec: &DeviceTypeSpec| {
            json!(DeviceTypeSpec {
                source: None,
                topic: None,
                parameters: BTreeMap::new(),
                dashboard: Vec::new(),
                ..spec.clone()
            })
        };
        let changes = edits::in_words(&old.named(&spec.name).map(of_others).unwrap_or_default(), &of_others(spec));
        if !changes.is_empty() {
            all.push(Affected { machine: spec.devices.join(", "), changes, overrides: Vec::new() });
        }
    }
    all
}

impl<'a> Side<'a> {
    pub fn new(merged: &'a Merged) -> Side<'a> {
        let plant = &merged.config.plant;
        Side {
            merged,
            machines: plant.machines.iter().map(|machine| (&machine.name[..], machine)).collect(),
            index: TypeIndex::new(&plant.with_members(&merged.config.device_types)),
        }
    }

    fn named(&self, name: &str) -> Option<&'a DeviceTypeSpec> {
        self.merged.config.device_types.iter().find(|spec| spec.name == name)
    }

    fn type_of(&self, machine: &str) -> Option<&'a DeviceTypeSpec> {
        Some(&self.merged.config.device_types[self.index.position(machine)?])
    }

    /// It has only these machines.
    pub fn plant_of(&self, names: &BTreeSet<&str>) -> Plant {
        let config = &self.merged.config;
        let machines = names.iter().filter_map(|name| self.machines.get(name).copied().cloned()).collect();
        let spec = PlantSpec { places: config.plant.places.clone(), machines, ..PlantSpec::default() };
        Plant::with_types(spec, None, &config.device_types, &[])
    }

    /// All that holds for a machine.
    fn keys_of(&self, plant: &Plant, name: &str) -> Value {
        let Some(machine) = plant.machine(name) else { return Value::Null };
        let description = plant.description(name);
        let mut keys = json!(MachineSpec { parameters: BTreeMap::new(), source: None, ..machine.clone() });
        keys["type"] = json!(description.device_type);
        keys["location"] = json!(description.location);
        keys["attributes"] = json!(description.attributes);
        keys["metrics"] = json!(machine.metrics);
        if let Some(Value::Object(of_type)) = plant.type_of(name).map(|spec| json!(spec)) {
            for (key, value) in of_type.into_iter().filter(|(key, _)| !NOT_DIRECT.contains(&&**key)) {
                keys[key] = value;
            }
        }
        let made = self.merged.made.get(name).into_iter().flat_map(|made| &made.entries);
        for entry in made.filter(|entry| !self.merged.written.contains(&entry.key)) {
            keys[entry.kind().trim_end_matches('s')] = entry.entry().into_owned().value;
        }
        keys
    }

    /// The keys that its type has changed, and that the machine sets itself.
    fn overrides(&self, name: &str, was: &DeviceTypeSpec, is: &DeviceTypeSpec) -> Vec<String> {
        let Some(machine) = self.machines.get(name) else { return Vec::new() };
        let mut found = Vec::new();
        overridden(&json!(was.machine), &json!(is.machine), &json!(machine), "", &mut found);
        if was.source == is.source || machine.device_type.is_none() {
            return found;
        }
        if self.merged.written.contains(&(SOURCES.to_owned(), name.to_owned())) {
            found.push("source".to_owned());
        } else {
            overridden(&json!(was.source), &json!(is.source), &json!(machine.source), "source.", &mut found);
        }
        found
    }
}

fn overridden(was: &Value, is: &Value, own: &Value, path: &str, found: &mut Vec<String>) {
    for (key, value) in own.as_object().into_iter().flatten().filter(|(key, _)| was[*key] != is[*key]) {
        match value {
            Value::Object(_) => overridden(&was[key], &is[key], value, &format!("{path}{key}."), found),
            _ => found.push(format!("{path}{key}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::merged::tests::{press, site},
        *,
    };
    use crate::config::Config;

    fn merged(of_type: Value, hall: Value) -> Merged {
        let all = site(&[
            ("device_types", "press", of_type),
            ("places", "hall", hall),
            ("machines", "oven", json!({"place": "hall"})),
            ("machines", "p1", json!({"type": "press", "parameters": {"bay": 1}})),
            ("machines", "p2", json!({"type": "press", "parameters": {"bay": 2}, "cycle": "12s"})),
        ]);
        Merged::for_node(&Config::default(), &all, None)
    }

    fn shown(all: Vec<Affected>) -> Vec<String> {
        all.into_iter().map(|one| format!("{} {:?} {:?}", one.machine, one.changes, one.overrides)).collect()
    }

    #[test]
    fn a_type_reaches_the_machines_that_do_not_override_the_key() {
        let mut faster = press();
        faster["machine"]["cycle"] = "8s".into();
        let found = between(&[&merged(press(), json!({})), &merged(faster, json!({}))].map(Side::new));
        assert_eq!(shown(found), [r#"p1 ["changed cycle from 10s to 8s"] []"#, r#"p2 [] ["cycle"]"#]);
    }

    #[test]
    fn a_place_reaches_the_machines_in_it() {
        let found = between(
            &[&merged(press(), json!({})), &merged(press(), json!({"attributes": {"cost": 7}}))].map(Side::new),
        );
        assert_eq!(shown(found), [r#"oven ["set attributes.cost to 7"] []"#]);
    }
}
