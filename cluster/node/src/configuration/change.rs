//! Checks changes of the site's configuration, with the checks of a configuration file.

use std::collections::{BTreeMap, BTreeSet};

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
pub type Site = BTreeMap<Key, Entry>;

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

/// The site after the changes.
///
/// # Errors
/// All problems that the changes cause.
pub fn checked(file: &Config, before: &Site, Changes { changes, prune, .. }: Changes) -> Result<Site, ApiError> {
    let (of_file, mut problems, mut named) = (entries::of_tree(&json!(file)), Vec::new(), BTreeSet::new());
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
        let in_file = of_file.iter().find(|entry| entry.key() == key);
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
            return Err(in_file.map_or_else(|| not_found(&kind, &name, before.values()), |_| is_in_file()));
        };
        let mut entry = Entry { kind, name, value };
        match complete(&mut entry, before.get(&key).or(in_file), &file.node.name) {
            Ok(()) => written.push(entry),
            Err(problem) => problems.push(format!("{} {}: {problem}", entry.kind, entry.name)),
        }
    }
    problems.extend(problems_of_keys(&written));
    after.extend(written.into_iter().map(|entry| (entry.key(), entry)));
    if problems.is_empty() {
        problems = problems_after(file, before, &after);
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
            "the site has no secret for `{key}` (hint: write the secret itself, or use a key such as `password_file`)"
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
    let (mut problems, mut counts) = (problems_of::<Config>("", &entries::tree_of(&all)), BTreeMap::<_, usize>::new());
    for (entry, place) in all.iter().filter_map(|entry| Some((entry, entry.place().ok()?))) {
        let at = counts.entry(place).or_default();
        let (by_number, by_name) = (format!("{place}[{at}]"), format!("{}[{}]", entry.kind, entry.name));
        problems.iter_mut().for_each(|problem| *problem = problem.replace(&by_number, &by_name));
        *at += 1;
    }
    problems
}

pub fn definitions_of(site: &Site) -> Texts {
    site.values()
        .filter_map(|entry| Some(((DefinitionKind::named(&entry.kind)?, entry.name.clone()), entry.text())))
        .collect()
}

/// The problems that `after` has and `before` does not.
pub fn problems_after(file: &Config, before: &Site, after: &Site) -> Vec<String> {
    let (texts, mut defined) = (definitions_of(after), file.definitions());
    let was_defined = definitions::with(&defined, &definitions_of(before));
    let was_unreadable = file.definitions().add_all(&definitions::named(&definitions_of(before)));
    let mut problems = defined.add_all(&definitions::named(&texts));
    problems.retain(|problem| !was_unreadable.contains(problem));
    problems.extend(defined.problems_after(&was_defined));
    let [known, found] = [(was_defined, before), (defined, after)].map(|(defined, site)| {
        let mut config = Config { device_types: defined.device_types, ..file.clone() };
        config.rules.clear();
        Merged::for_site(&config, site.values().cloned().collect()).problems.into_values().flatten().collect::<Vec<_>>()
    });
    problems.extend(found.into_iter().filter(|problem| !known.contains(problem)));
    problems
}
