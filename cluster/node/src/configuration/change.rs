//! Checks changes of the site's configuration, with the checks of a configuration file.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_api::configuration::{Change, Changes};
use millpond_connectors::sources::modbus;
use millpond_core::{definitions::DefinitionKind, problem::did_you_mean};
use millpond_proto::{
    definitions::{self, Texts},
    devices::check_name,
    identity::Trusted,
    shared::{QUARANTINE, TRUST, TRUSTED_SERVERS},
};
use millpond_query::ApiError;
use serde_json::{Value, json};

use super::merged::{Key, Merged};
use crate::config::{
    Config,
    entries::{self, Entry, SETTINGS, SOURCES},
    schema::problems_of,
};

/// All entries of the site, also its definitions.
pub type Site = BTreeMap<Key, Arc<Entry>>;

pub fn known_kind(kind: &str) -> Result<(), ApiError> {
    let kinds = entries::kinds();
    let unknown =
        || ApiError::NotFound(format!("there are no entries of the kind `{kind}`; the kinds are {}", kinds.join(", ")));
    kinds.contains(&kind).then_some(()).ok_or_else(unknown)
}

pub fn not_found<'a>(kind: &str, name: &str, entries: impl Iterator<Item = &'a Entry>) -> ApiError {
    let names = entries.filter(|entry| entry.kind == kind).map(|entry| entry.name.as_str());
    let meant = did_you_mean(name, names).map(|meant| format!(": {meant}")).unwrap_or_default();
    ApiError::NotFound(format!("{kind} has no entry `{name}`{meant}"))
}

/// The site after the changes. Unchanged entries keep their addresses. `applied` is the configuration in force.
///
/// # Errors
/// All problems that the changes cause.
pub fn checked(
    file: &Config,
    applied: &Merged,
    before: &Site,
    Changes { changes, prune, .. }: Changes,
) -> Result<Site, ApiError> {
    let of_file = BTreeMap::from_iter(entries::of_tree(&json!(file)).into_iter().map(|entry| (entry.key(), entry)));
    let mut problems = Vec::new();
    let mut named = BTreeSet::new();
    let mut after = before.clone();
    let mut written = Vec::new();
    if prune {
        // Folders and the console trust servers too. A file that names none does not withdraw that.
        let names_servers = changes.iter().any(|change| change.kind == TRUSTED_SERVERS);
        after.retain(|(kind, _), _| kind == TRUSTED_SERVERS && !names_servers);
    }
    for Change { kind, name, value } in changes {
        known_kind(&kind)?;
        let key = (kind.clone(), name.clone());
        let in_file = of_file.get(&key);
        if !named.insert(key.clone()) {
            problems.push(format!("{kind} {name}: two entries have this name"));
        }
        let Some(value) = value else {
            if before.contains_key(&key) {
                after.remove(&key);
                continue;
            }
            let is_in_file = || {
                ApiError::Invalid(format!(
                    "`{name}` is in the configuration file: remove it there, and run `millpond reload`"
                ))
            };
            return Err(
                in_file.map_or_else(|| not_found(&kind, &name, before.values().map(Arc::as_ref)), |_| is_in_file())
            );
        };
        let mut entry = Entry { kind, name, value };
        match complete(&mut entry, before.get(&key).map(Arc::as_ref).or(in_file), &file.node.name) {
            Ok(()) => written.push(entry),
            Err(problem) => problems.push(format!("{} {}: {problem}", entry.kind, entry.name)),
        }
    }
    problems.extend(problems_of_keys(&written));
    after.extend(written.into_iter().map(|entry| (entry.key(), Arc::new(entry))));
    if problems.is_empty() {
        problems = problems_after(file, applied, before, &after);
    }
    if problems.is_empty() { Ok(after) } else { Err(ApiError::Invalid(problems.join("; "))) }
}

/// Fills in the name, the secrets that stay, and the node of a serial port. Checks what no file can have.
fn complete(entry: &mut Entry, stored: Option<&Entry>, node: &str) -> Result<(), String> {
    if !entry.value.is_object() {
        return Err("an entry must be a table of keys".into());
    }
    if let Some(other) = entry.other_name() {
        return Err(format!("its keys have the name {other}"));
    }
    entry.place()?;
    entry.value = entry.named_value();
    if let Some(key) = entries::restore_secrets(&mut entry.value, stored.map_or(&Value::Null, |stored| &stored.value)) {
        return Err(format!(
            "the site has no secret for `{key}` with this address (hint: write the secret itself, or use a key such as `password_file`)"
        ));
    }
    let keys = entry.value.as_object().map_or(0, serde_json::Map::len);
    match entry.kind.as_str() {
        TRUST => {
            entry.value =
                json_of(&Trusted::from_json(&entry.name, &entry.value.to_string()).map_err(|error| error.to_string())?)
        }
        QUARANTINE if keys > 1 => return Err("it has no keys besides `name`".into()),
        QUARANTINE => check_name(&entry.name).map_err(|error| error.to_string())?,
        SETTINGS if keys != 1 || entry.value["value"].is_null() => return Err("it has the one key `value`".into()),
        SOURCES => match entry.value.get("nodes").map(|nodes| serde_json::from_value::<Vec<String>>(nodes.clone())) {
            Some(Ok(nodes)) if !nodes.is_empty() => {}
            Some(_) => return Err("`nodes` must list the nodes that can reach it (hint: nodes = [\"north\"])".into()),
            None if entry.value["url"].as_str().is_some_and(modbus::is_serial) => entry.value["nodes"] = json!([node]),
            None => {}
        },
        _ => {}
    }
    Ok(())
}

fn json_of(trusted: &Trusted) -> Value {
    serde_json::from_str(&trusted.to_json()).unwrap_or_default()
}

/// Unknown keys and wrong types.
fn problems_of_keys(written: &[Entry]) -> Vec<String> {
    let mut all: Vec<Entry> =
        written.iter().filter(|entry| ![TRUST, QUARANTINE].contains(&entry.kind.as_str())).cloned().collect();
    all.iter_mut()
        .filter(|entry| entry.kind == SOURCES)
        .filter_map(|entry| entry.value.as_object_mut())
        .for_each(|fields| drop(fields.remove("nodes")));
    let mut lists = BTreeMap::<&str, Vec<&Entry>>::new();
    for (entry, place) in all.iter().filter_map(|entry| Some((entry, entry.place().ok()?))) {
        lists.entry(place).or_default().push(entry);
    }
    let by_name =
        |problem| lists.iter().fold(problem, |problem: String, (place, list)| with_names(&problem, place, list));
    problems_of::<Config>("", &entries::tree_of(&all)).into_iter().map(by_name).collect()
}

/// Replaces each `PLACE[NUMBER]` by the kind and the name of that entry of the list.
fn with_names(problem: &str, place: &str, list: &[&Entry]) -> String {
    let start = format!("{place}[");
    let mut parts = problem.split(&start);
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        text += &match part.split_once(']').and_then(|(at, rest)| Some((list.get(at.parse::<usize>().ok()?)?, rest))) {
            Some((entry, rest)) => format!("{}[{}]{rest}", entry.kind, entry.name),
            None => format!("{start}{part}"),
        };
    }
    text
}

/// The keys of the entries that are not the same in both.
pub fn differences<'a>(before: &'a Site, after: &'a Site) -> BTreeSet<&'a Key> {
    let changed = after.iter().filter(|(key, new)| before.get(*key).is_none_or(|old| !Arc::ptr_eq(old, new)));
    let removed = before.keys().filter(|key| !after.contains_key(*key));
    changed.map(|(key, _)| key).chain(removed).collect()
}

fn definitions_of(site: &Site, kinds: &[DefinitionKind]) -> Texts {
    let kind_of = |entry: &Entry| DefinitionKind::named(&entry.kind).filter(|kind| kinds.contains(kind));
    site.values().filter_map(|entry| Some(((kind_of(entry)?, entry.name.clone()), entry.text()))).collect()
}

/// The problems that `after` has and `before` does not.
pub fn problems_after(file: &Config, applied: &Merged, before: &Site, after: &Site) -> Vec<String> {
    let mut problems = Vec::new();
    if differences(before, after).iter().any(|(kind, _)| DefinitionKind::named(kind).is_some()) {
        let [(was_defined, was_unreadable), (defined, unreadable)] = [before, after].map(|site| {
            let mut defined = file.definitions();
            let unreadable = defined.add_all(&definitions::named(&definitions_of(site, &DefinitionKind::ALL)));
            (defined, unreadable)
        });
        problems.extend(without(unreadable, &was_unreadable));
        problems.extend(defined.problems_after(&was_defined));
    }
    let found = problems_of_entries(file, applied, after);
    if !found.is_empty() {
        problems.extend(without(found, &problems_of_entries(file, applied, before)));
    }
    problems
}

fn problems_of_entries(file: &Config, applied: &Merged, site: &Site) -> Vec<String> {
    let defined = definitions::with(&file.definitions(), &definitions_of(site, &[DefinitionKind::DeviceTypes]));
    let config = Config { device_types: defined.device_types, rules: Vec::new(), ..file.clone() };
    Merged::for_site(&config, site.values().cloned().collect(), applied).problems.into_values().flatten().collect()
}

fn without(mut problems: Vec<String>, known: &[String]) -> Vec<String> {
    let known = BTreeSet::from_iter(known);
    problems.retain(|problem| !known.contains(problem));
    problems
}
