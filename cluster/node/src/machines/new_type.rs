//! Makes a type of one machine. What the machine has in common with others moves to the type, and nothing changes for it.

use millpond_api::{configuration::Change, machines::NewType};
use millpond_connectors::sources::modbus;
use millpond_core::{plant::Plant, schema::template::NAME};
use millpond_query::ApiError;
use serde_json::{Map, Value, json};

use crate::{
    config::entries::{SOURCES, TOPICS},
    configuration::{
        Site,
        belonging::is_of_machine,
        made::OF_ONE_DEVICE,
        read::{DASHBOARDS, DEVICE_TYPES, MACHINES, Read},
    },
};

/// The keys that move to the type. Contacts, places, attributes and addresses belong to one machine.
const COMMON: [&str; 20] = [
    "metrics",
    "state",
    "states",
    "pieces",
    "scrap",
    "scrap_reasons",
    "energy",
    "energy_unit",
    "cycle",
    "product",
    "order",
    "order_quantity",
    "cycles",
    "per_stroke",
    "per_stroke_of",
    "stopped_after",
    "silence",
    "short_stop",
    "target",
    "max_gap",
];
const OF_MACHINES: [&str; 3] = ["source", "topic", "machine"];

/// The type and the machine while keys move between them.
struct Moving<'a> {
    name: &'a str,
    of_type: Value,
    machine: Value,
    removals: Vec<Change>,
}

/// `of_file` has the entries of the node's file that `site` does not replace. They cannot be removed, so they stay.
pub fn changes(wanted: &NewType, site: &Site, of_file: &Site, plant: &Plant) -> Result<Vec<Change>, ApiError> {
    let name = &wanted.machine[..];
    let find = |kind: &str, name: &str| {
        let key = (kind.to_owned(), name.to_owned());
        site.get(&key).or_else(|| of_file.get(&key)).map(|entry| entry.entry().named_value())
    };
    let machine = find(MACHINES, name);
    let source = find(SOURCES, name).filter(|source| OF_ONE_DEVICE.iter().any(|kind| source["kind"] == *kind));
    if machine.is_none() && source.is_none() {
        return Err(ApiError::NotFound(format!("there is no machine or source `{name}`")));
    }
    let present = plant.type_of(name).and_then(|spec| find(DEVICE_TYPES, &spec.name));
    let named = find(DEVICE_TYPES, &wanted.name);
    if let Some(taken) = named.iter().chain(&present).find(|keys| OF_MACHINES.iter().any(|key| keys.get(key).is_some()))
    {
        return Err(ApiError::Invalid(format!(
            "the type {} describes machines already: edit it instead",
            taken["name"]
        )));
    }
    let of_type = named.unwrap_or_else(|| {
        // The machine keeps its schema, and whatever else its former type has set.
        let mut keys = present.unwrap_or_else(|| json!({}));
        take(&mut keys, "devices");
        take(&mut keys, "rules");
        keys["name"] = json!(wanted.name);
        keys
    });
    let mut moving = Moving { name, of_type, machine: machine.unwrap_or_else(|| json!({})), removals: Vec::new() };
    moving.machine["type"] = json!(wanted.name);
    for key in COMMON {
        if let Some(value) = take(&mut moving.machine, key) {
            moving.of_type["machine"][key] = value;
        }
    }
    if let Some(source) = source {
        moving.move_source(source);
    }
    site.values().for_each(|entry| moving.move_if_own(entry));
    let mut changes = moving.removals;
    changes.push(Change::new(DEVICE_TYPES, &wanted.name, Some(moving.of_type)));
    changes.push(Change::new(MACHINES, name, Some(moving.machine)));
    Ok(changes)
}

impl Moving<'_> {
    fn move_source(&mut self, mut source: Value) {
        take(&mut source, "name");
        let url = source["url"].as_str().unwrap_or_default().to_owned();
        if let Some((scheme, rest)) = url.split_once("://").filter(|_| !modbus::is_serial(&url)) {
            let (address, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
            self.machine["parameters"]["address"] = address.into();
            source["url"] = format!("{scheme}://${{address}}{path}").into();
        }
        if source["kind"] == "modbus" {
            self.of_type["parameters"]["unit"] = 1.into();
            self.machine["parameters"]["unit"] = take(&mut source, "unit_id").unwrap_or(1.into());
            source["unit_id"] = "${unit}".into();
        }
        // Other machines may be in the networks of other nodes.
        if !modbus::is_serial(&url)
            && let Some(nodes) = take(&mut source, "nodes")
        {
            self.machine["source"]["nodes"] = nodes;
        }
        self.of_type["source"] = source;
    }

    /// Moves an entry that is only about this machine.
    fn move_if_own(&mut self, entry: &Read) {
        let is_named = entry.name() == self.name;
        let is_candidate = match entry.kind() {
            SOURCES => is_named && self.of_type.get("source").is_some(),
            DASHBOARDS => is_named,
            kind => [TOPICS, "computed", "rules"].contains(&kind),
        };
        if !is_candidate {
            return;
        }
        let mut keys = entry.entry().named_value();
        if !is_of_machine(self.name, entry.kind(), &keys) {
            return;
        }
        match entry.kind() {
            SOURCES => {}
            DASHBOARDS => self.of_type["dashboard"] = self.for_any_machine(keys["tiles"].take()),
            TOPICS if keys["pattern"].is_string() && self.of_type.get("topic").is_none() => self.move_topic(keys),
            "computed" => {
                take(&mut keys, "devices");
                keys["metric"] = take(&mut keys, "metric").unwrap_or(entry.name().into());
                take(&mut keys, "name");
                push(&mut self.of_type["computed"], keys);
            }
            "rules" => {
                take(&mut keys, "places");
                take(&mut keys, "device_types");
                push(&mut self.of_type["rules"], keys);
            }
            _ => return,
        }
        self.removals.push(Change::new(entry.kind(), entry.name(), None));
    }

    fn move_topic(&mut self, mut topic: Value) {
        take(&mut topic, "device");
        let pattern = topic["pattern"].as_str().unwrap_or_default().to_owned();
        let levels = Vec::from_iter(pattern.split('/').map(|level| if level == self.name { NAME } else { level }));
        if levels.contains(&NAME) {
            topic["pattern"] = levels.join("/").into();
        } else {
            self.machine["parameters"]["topic"] = pattern.into();
            topic["pattern"] = "${topic}".into();
        }
        self.of_type["topic"] = topic;
    }

    fn for_any_machine(&self, tiles: Value) -> Value {
        match tiles {
            Value::Array(items) => items.into_iter().map(|item| self.for_any_machine(item)).collect(),
            Value::Object(fields) => {
                let field = |(key, value): (String, Value)| {
                    let is_own = ["device", "place"].contains(&&*key) && value == self.name;
                    (key, if is_own { NAME.into() } else { self.for_any_machine(value) })
                };
                Map::from_iter(fields.into_iter().map(field)).into()
            }
            Value::Null => json!([]),
            other => other,
        }
    }
}

fn take(keys: &mut Value, key: &str) -> Option<Value> {
    keys.as_object_mut()?.remove(key)
}

fn push(list: &mut Value, item: Value) {
    match list.as_array_mut() {
        Some(items) => items.push(item),
        None => *list = json!([item]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configuration::site_of;

    #[test]
    fn all_that_is_only_about_the_machine_moves_to_the_type() {
        let when = json!({"type": "threshold", "metric": "oil", "op": ">", "value": 80.0});
        let site = site_of(&[
            (MACHINES, "p1", json!({"label": "Big", "state": "state", "attributes": {"year": 2019}})),
            (SOURCES, "p1", json!({"kind": "modbus", "url": "tcp://10.0.0.5:502", "unit_id": 3, "registers": []})),
            (TOPICS, "hall/p1/oil", json!({"device": "p1"})),
            (DASHBOARDS, "p1", json!({"tiles": [{"kind": "chart", "device": "p1", "metric": "p1"}]})),
            ("computed", "power", json!({"devices": ["p1"], "expr": "u * i"})),
            ("computed", "of-all", json!({"devices": ["*"], "expr": "u * i"})),
            ("rules", "hot", json!({"places": ["p1"], "when": when})),
        ]);
        let wanted = NewType { machine: "p1".into(), name: "press".into(), dry_run: false };
        let mut changes = changes(&wanted, &site, &Site::new(), &Plant::default()).unwrap();
        let parameters = json!({"address": "10.0.0.5:502", "unit": 3});
        let machine = json!({"name": "p1", "label": "Big", "type": "press", "attributes": {"year": 2019}, "parameters": parameters});
        assert_eq!(changes.pop().unwrap().value, Some(machine));
        let of_type = json!({
            "name": "press",
            "machine": {"state": "state"},
            "parameters": {"unit": 1},
            "source": {"kind": "modbus", "url": "tcp://${address}", "unit_id": "${unit}", "registers": []},
            "topic": {"pattern": "hall/${name}/oil"},
            "dashboard": [{"kind": "chart", "device": "${name}", "metric": "p1"}],
            "computed": [{"metric": "power", "expr": "u * i"}],
            "rules": [{"name": "hot", "when": when}],
        });
        assert_eq!(changes.pop().unwrap().value, Some(of_type));
        assert_eq!(
            Vec::from_iter(changes.iter().map(|change| &change.name)),
            ["power", "p1", "hot", "p1", "hall/p1/oil"]
        );
    }
}
