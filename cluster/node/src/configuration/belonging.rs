//! Completes a change set with what belongs to its edits: the entries that name what is renamed, and the source of a deleted machine.

use std::collections::{BTreeMap, BTreeSet};

use millpond_api::configuration::{Change, Renaming};
use millpond_query::ApiError;
use serde_json::{Value, json};

use super::{
    change::{self, Site},
    made::OF_ONE_DEVICE,
    read::{DASHBOARDS, DEVICE_TYPES, Key, MACHINES, Read},
    references::{self, LISTS_OF_SOURCE, References},
};
use crate::config::entries::{FORMATS, SOURCES, TOPICS};

const PLACES: &str = "places";

/// A register, a variable or a tag that has got another name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RenamedMetric {
    pub devices: Vec<String>,
    pub from: String,
    pub to: String,
}

/// Whether an entry is only about one machine.
pub fn is_of_machine(machine: &str, kind: &str, value: &Value) -> bool {
    match kind {
        SOURCES => value["name"] == machine && OF_ONE_DEVICE.iter().any(|kind| value["kind"] == *kind),
        DASHBOARDS => value["name"] == machine,
        TOPICS => value["device"] == machine,
        "computed" => value["devices"] == json!([machine]),
        "rules" => value["places"] == json!([machine]),
        _ => false,
    }
}

/// The source and the dashboard of a machine, or the dashboard of a place.
fn namesakes<'a>(site: &'a Site, kind: &str, name: &'a str) -> impl Iterator<Item = &'a Read> + use<'a> {
    let kinds: &[&str] = match kind {
        MACHINES => &[SOURCES, DASHBOARDS],
        PLACES => &[DASHBOARDS],
        _ => &[],
    };
    let found = kinds.iter().filter_map(move |kind| site.get(&((*kind).to_owned(), name.to_owned())));
    found.map(|entry| &**entry).filter(move |entry| is_of_machine(name, entry.kind(), &entry.entry().named_value()))
}

/// The edits of a rename. `all` also has the entries of the node's file.
pub fn of_rename(Renaming { kind, from, to }: &Renaming, all: &Site) -> Result<Vec<Change>, ApiError> {
    let tables: &[References] = match kind.as_str() {
        MACHINES => &[references::PLACES, references::DEVICES],
        PLACES => &[references::PLACES],
        DEVICE_TYPES => &[references::DEVICE_TYPES],
        "roles" => &[references::ROLES],
        FORMATS => &[references::FORMATS],
        _ => {
            let why = "machines, places, device_types, roles and formats can be renamed (hint: add another entry)";
            return Err(ApiError::Invalid(format!("only {why}")));
        }
    };
    let renamed = all.get(&(kind.clone(), from.clone())).ok_or_else(|| change::not_found(kind, from, all.values()))?;
    let moved = Vec::from_iter(namesakes(all, kind, from).chain([&**renamed]).map(|entry| &entry.key));
    let mut changes = Vec::new();
    for entry in all.values().filter(|entry| entry.text.contains(from.as_str()) || moved.contains(&&entry.key)) {
        let stored = entry.entry().named_value();
        let mut value = stored.clone();
        tables.iter().for_each(|table| references::rename(table, entry.kind(), &mut value, (from, to)));
        if moved.contains(&&entry.key) {
            value["name"] = to.as_str().into();
            if entry.kind() == PLACES {
                let mut formerly = Vec::from_iter(value["formerly"].as_array().into_iter().flatten().cloned());
                formerly.retain(|former| former != to && former != from);
                formerly.push(from.as_str().into());
                value["formerly"] = formerly.into();
            }
            changes.push(Change::new(entry.kind(), from, None));
            changes.push(Change { base: Some(json!({})), ..Change::new(entry.kind(), to, Some(value)) });
        } else if value != stored {
            changes.push(Change::new(entry.kind(), entry.name(), Some(value)));
        }
    }
    Ok(changes)
}

/// Adds the removal of the sources and dashboards of what is deleted.
pub fn add_removals(changes: &mut Vec<Change>, site: &Site) {
    let named = BTreeSet::from_iter(changes.iter().map(|change| (change.kind.clone(), change.name.clone())));
    let deleted = changes.iter().filter(|change| change.value.is_none());
    let own = deleted.flat_map(|change| namesakes(site, &change.kind, &change.name));
    let own = own.filter(|entry| !named.contains(&entry.key));
    let removals = Vec::from_iter(own.map(|entry| Change::new(entry.kind(), entry.name(), None)));
    changes.extend(removals);
}

/// Finds the renamed metrics of sources, and changes the entries that name them and are only about their devices.
pub fn follow_metrics(changes: &mut Vec<Change>, site: &Site) -> Vec<RenamedMetric> {
    let mut all = Vec::new();
    for at in 0..changes.len() {
        let Change { kind, name, value: Some(value), .. } = changes[at].clone() else { continue };
        let stored = site.get(&(kind.clone(), name.clone())).filter(|_| [SOURCES, DEVICE_TYPES].contains(&&*kind));
        let Some(stored) = stored.map(|stored| stored.entry().named_value()) else { continue };
        let is_type = kind == DEVICE_TYPES;
        let pairs = if is_type { renamed_in(&stored["source"], &value["source"]) } else { renamed_in(&stored, &value) };
        for (from, to) in pairs {
            let members = site.values().filter_map(|entry| entry.machine());
            let members = members.filter(|machine| machine.device_type.as_ref() == Some(&name));
            let devices = if is_type { members.map(|of| of.name.clone()).collect() } else { vec![name.clone()] };
            let renamed = RenamedMetric { devices, from, to };
            follow(changes, site, &renamed, is_type.then_some(&name));
            all.push(renamed);
        }
    }
    all
}

/// The old and the new names of the items that differ in nothing else.
fn renamed_in(before: &Value, after: &Value) -> Vec<(String, String)> {
    let items = |source: &Value| {
        let all = LISTS_OF_SOURCE.iter().flat_map(|list| source[list].as_array().into_iter().flatten().cloned());
        BTreeMap::from_iter(all.filter_map(|mut item| {
            let name = item.as_object_mut()?.remove("name")?;
            Some((name.as_str()?.to_owned(), item))
        }))
    };
    let before = items(before);
    let after = items(after);
    let mut added = Vec::from_iter(after.iter().filter(|(name, _)| !before.contains_key(*name)));
    let successor = |(from, keys): (&String, &Value)| {
        let at = added.iter().position(|(_, other)| super::edits::is_same(keys, other))?;
        Some((from.clone(), added.remove(at).0.clone()))
    };
    before.iter().filter(|(name, _)| !after.contains_key(*name)).filter_map(successor).collect()
}

fn follow(changes: &mut Vec<Change>, site: &Site, renamed: &RenamedMetric, of_type: Option<&String>) {
    let RenamedMetric { devices, from, to } = renamed;
    let are_among = |names: &Value| {
        let is_own = |name: &Value| devices.iter().any(|device| name == device);
        names.as_array().is_some_and(|names| !names.is_empty() && names.iter().all(is_own))
    };
    let is_concerned = |(kind, name): &Key, value: &Value| match kind.as_str() {
        DEVICE_TYPES => Some(name) == of_type,
        MACHINES => devices.contains(name),
        DASHBOARDS => true,
        "computed" => are_among(&value["devices"]),
        "rules" => are_among(&value["places"]) || of_type.is_some_and(|name| value["device_types"] == json!([name])),
        _ => false,
    };
    for entry in site.values().filter(|entry| entry.text.contains(from.as_str())) {
        let at = changes.iter().position(|change| change.kind == entry.kind() && change.name == entry.name());
        let present = at.map_or_else(|| Some(entry.entry().named_value()), |at| changes[at].value.clone());
        let Some(present) = present.filter(|value| is_concerned(&entry.key, value)) else { continue };
        let mut value = present.clone();
        references::rename_metric(entry.kind(), &mut value, (from, to), devices);
        match at {
            Some(at) => changes[at].value = Some(value),
            None if value != present => changes.push(Change::new(entry.kind(), entry.name(), Some(value))),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::merged::tests::site, *};

    fn source(register: &str) -> Value {
        json!({"kind": "modbus", "url": "tcp://plc:502", "registers": [{"name": register, "address": 1}]})
    }

    fn plant() -> Site {
        let when = json!({"type": "expression", "expr": "strokes > 9.0"});
        site(&[
            (PLACES, "line-1", json!({"lead": "press"})),
            (MACHINES, "press", json!({"place": "line-1", "pieces": "strokes"})),
            (SOURCES, "press", source("strokes")),
            ("rules", "own", json!({"places": ["press"], "when": when})),
            ("rules", "of-all", json!({"when": when})),
        ])
    }

    fn shown(changes: &[Change]) -> Vec<String> {
        let sign = |change: &Change| if change.value.is_some() { '+' } else { '-' };
        changes.iter().map(|change| format!("{}{}/{}", sign(change), change.kind, change.name)).collect()
    }

    #[test]
    fn a_machine_takes_its_source_and_its_references_to_its_new_name() {
        let renaming = Renaming { kind: MACHINES.into(), from: "press".into(), to: "big".into() };
        let changes = of_rename(&renaming, &plant()).unwrap();
        let expected =
            ["-machines/press", "+machines/big", "+places/line-1", "+rules/own", "-sources/press", "+sources/big"];
        assert_eq!(shown(&changes), expected);
        assert_eq!(changes[2].value.as_ref().unwrap()["lead"], "big");
    }

    #[test]
    fn a_deleted_machine_is_polled_no_longer() {
        let mut changes = vec![Change::new(MACHINES, "press", None)];
        add_removals(&mut changes, &plant());
        assert_eq!(shown(&changes), ["-machines/press", "-sources/press"]);
    }

    #[test]
    fn a_renamed_register_changes_what_is_only_about_its_device() {
        let mut changes = vec![Change::new(SOURCES, "press", Some(source("count")))];
        let renamed = follow_metrics(&mut changes, &plant());
        assert_eq!((renamed[0].from.as_str(), renamed[0].to.as_str()), ("strokes", "count"));
        assert_eq!(shown(&changes), ["+sources/press", "+machines/press", "+rules/own"]);
        assert_eq!(changes[1].value.as_ref().unwrap()["pieces"], "count");
        assert_eq!(changes[2].value.as_ref().unwrap()["when"]["expr"], "count > 9.0");
    }
}
