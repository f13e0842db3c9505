//! Checks changes of the site's configuration, with the checks of a configuration file.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_api::configuration::{Change, Changes};
use millpond_connectors::sources::modbus;
use millpond_core::{definitions::DefinitionKind, level::Level, plant::Plant, problem::did_you_mean, time::Timestamp};
use millpond_mesh::{
    definitions::{self, Texts},
    devices::check_name,
    identity::Trusted,
    shared::{QUARANTINE, TRUST, TRUSTED_SERVERS},
};
use millpond_query::ApiError;
use serde_json::{Value, json};

use super::{
    edits, formats, logins, made, meanings,
    merged::Merged,
    read::{DEVICE_TYPES, Key, MACHINES, Read},
};
use crate::config::{
    Config,
    entries::{self, Entry, SETTINGS, SOURCES},
    schema::problems_of,
};

const AGAIN: &str = "(hint: load it again, and repeat your edit)";

/// All entries of the site, also its definitions.
pub type Site = BTreeMap<Key, Arc<Read>>;

/// What holds when changes are made.
pub struct Present<'a> {
    pub file: &'a Config,
    /// The configuration in force.
    pub applied: &'a Merged,
    pub site: &'a Site,
    pub plant: &'a Plant,
    pub level: Level,
    pub now: Timestamp,
}

/// What holds after them.
pub struct Checked {
    /// Unchanged entries keep their addresses.
    pub site: Site,
    pub merged: Merged,
    /// The metrics whose meanings change without a date.
    pub undated: Vec<String>,
}

pub fn known_kind(kind: &str) -> Result<(), ApiError> {
    let kinds = entries::kinds();
    let unknown =
        || ApiError::NotFound(format!("there are no entries of the kind `{kind}`; the kinds are {}", kinds.join(", ")));
    kinds.contains(&kind).then_some(()).ok_or_else(unknown)
}

pub fn not_found<'a>(kind: &str, name: &str, entries: impl Iterator<Item = &'a Arc<Read>>) -> ApiError {
    let names = entries.filter(|entry| entry.kind() == kind).map(|entry| entry.name());
    let meant = did_you_mean(name, names).map(|meant| format!(": {meant}")).unwrap_or_default();
    ApiError::NotFound(format!("{kind} has no entry `{name}`{meant}"))
}

/// # Errors
/// All problems that the changes cause.
pub fn checked(
    present: &Present<'_>,
    Changes { changes, prune, covers_past, .. }: Changes,
) -> Result<Checked, ApiError> {
    let Present { file, applied, site: before, .. } = *present;
    let since =
        covers_past.map(|covers| if covers { Timestamp(0) } else { Timestamp::from_millis(present.now.as_millis()) });
    let mut problems = Vec::new();
    let mut named = BTreeSet::new();
    let mut after = before.clone();
    let mut written = Vec::new();
    let mut undated = Vec::new();
    if prune {
        // Tickets, commands and the console make these. A description that has none of a kind does not withdraw them.
        let mut kept = vec![TRUST, TRUSTED_SERVERS, QUARANTINE];
        kept.retain(|kind| changes.iter().all(|change| change.kind != *kind));
        after.retain(|(kind, _), _| kept.contains(&kind.as_str()));
    }
    for Change { kind, name, mut value, base, secret_version } in changes {
        known_kind(&kind)?;
        let key = (kind.clone(), name.clone());
        let stored = before.get(&key).or_else(|| applied.file().get(&key)).map(|stored| stored.entry());
        if !named.insert(key.clone()) {
            problems.push(format!("{kind} {name}: two entries have this name"));
        }
        let sets_secret = value.as_ref().is_some_and(logins::has_secret);
        if sets_secret
            && secret_version.is_some()
            && secret_version != stored.as_deref().and_then(logins::secret_version)
        {
            let why = "another user has set its password or token since you loaded it";
            return Err(ApiError::Invalid(format!("{kind} {name}: {why} {AGAIN}")));
        }
        if let Some(base) = base {
            let on_top = on_top(&base, value, stored.as_deref());
            value = on_top.map_err(|problem| ApiError::Invalid(format!("{kind} {name}: {problem}")))?;
        }
        let Some(value) = value else {
            if before.contains_key(&key) {
                after.remove(&key);
                continue;
            }
            // The setup of earlier versions made this window, so scripts remove it from a new site.
            if stored.is_none() && kind == "windows" && name == "per-minute" {
                continue;
            }
            let is_in_file = || {
                ApiError::Invalid(format!(
                    "`{name}` is in the configuration file: remove it there, and run `millpond reload`"
                ))
            };
            return Err(stored.map_or_else(|| not_found(&kind, &name, before.values()), |_| is_in_file()));
        };
        let mut entry = Entry { kind, name, value };
        let mut outcome = complete(&mut entry, stored.as_deref(), &file.node.name);
        if let Some(stored) = stored.filter(|_| outcome.is_ok()) {
            undated.extend(meanings::date(&mut entry, &stored.value, present.plant, since));
        }
        if let Some(refusal) = present.level.refusal_of(&entry.kind, &entry.value) {
            outcome = outcome.and(Err(refusal));
        }
        match outcome {
            Ok(()) => written.push(entry),
            Err(problem) => problems.push(format!("{} {}: {problem}", entry.kind, entry.name)),
        }
    }
    problems.extend(problems_of_keys(&written));
    if !problems.is_empty() {
        return Err(ApiError::Invalid(problems.join("; ")));
    }
    after.extend(written.into_iter().map(|entry| (entry.key(), Arc::new(Read::new(entry)))));
    let merged = Merged::for_site(file, &after, applied);
    let mut problems = new_problems(file, applied, before, &after, &merged);
    if problems.is_empty() {
        problems = problems_of_made_keys(applied, &merged);
    }
    if problems.is_empty() {
        Ok(Checked { site: after, merged, undated })
    } else {
        Err(ApiError::Invalid(listed(problems)))
    }
}

/// One mistake in a type is a problem of each of its machines.
fn listed(mut problems: Vec<String>) -> String {
    const LISTED_MAX: usize = 20;
    if problems.len() > LISTED_MAX {
        let more = problems.split_off(LISTED_MAX).len();
        problems.push(format!("and {more} more"));
    }
    problems.join("; ")
}

/// An edit of `base`, with what others have changed since then.
fn on_top(base: &Value, value: Option<Value>, stored: Option<&Entry>) -> Result<Option<Value>, String> {
    let is_new = base.as_object().is_some_and(serde_json::Map::is_empty);
    let Some(stored) = stored.map(Entry::shown) else {
        return if is_new || value.is_none() {
            Ok(value)
        } else {
            Err("another user has removed it since you loaded it".into())
        };
    };
    match value {
        _ if is_new => Err("an entry with this name exists already".into()),
        None if edits::is_same(base, &stored) => Ok(None),
        None => {
            Err(format!("another user has {} since you loaded it {AGAIN}", edits::in_words(base, &stored).join(", ")))
        }
        Some(value) => edits::merged(base, &value, &stored)
            .map(Some)
            .map_err(|keys| format!("another user has changed {} since you loaded it {AGAIN}", keys.join(", "))),
    }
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
        MACHINES | DEVICE_TYPES => return made::problem_of_secrets(&entry.value["source"]).map_or(Ok(()), Err),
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

/// The same for the entries that types make anew.
fn problems_of_made_keys(before: &Merged, after: &Merged) -> Vec<String> {
    let made =
        after.made.iter().filter(|(name, made)| before.made.get(*name).is_none_or(|old| !Arc::ptr_eq(old, made)));
    let entries = made.flat_map(|(_, made)| &made.entries).filter(|entry| !after.written.contains(&entry.key));
    let entries = Vec::from_iter(entries.map(|entry| entry.entry().into_owned()));
    if entries.is_empty() { Vec::new() } else { problems_of_keys(&entries) }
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

pub fn has_texts_of(one: &Site, other: &Site) -> bool {
    one.values().map(|entry| (&entry.key, &entry.text)).eq(other.values().map(|entry| (&entry.key, &entry.text)))
}

fn definitions_of(site: &Site) -> Texts {
    let definition =
        |entry: &Arc<Read>| Some(((DefinitionKind::named(entry.kind())?, entry.name().to_owned()), entry.text.clone()));
    site.values().filter_map(definition).collect()
}

/// The problems that `after` has and `before` does not.
pub fn problems_after(file: &Config, applied: &Merged, before: &Site, after: &Site) -> Vec<String> {
    new_problems(file, applied, before, after, &Merged::for_site(file, after, applied))
}

/// `merged` is that of `after`.
fn new_problems(file: &Config, applied: &Merged, before: &Site, after: &Site, merged: &Merged) -> Vec<String> {
    let mut problems = Vec::new();
    if differences(before, after).iter().any(|(kind, _)| DefinitionKind::named(kind).is_some()) {
        let [(was_defined, was_unreadable), (defined, unreadable)] = [before, after].map(|site| {
            let mut defined = file.definitions();
            let unreadable = defined.add_all(&definitions::named(&definitions_of(site)));
            (defined, unreadable)
        });
        problems.extend(without(unreadable, &was_unreadable));
        problems.extend(defined.problems_after(&was_defined));
    }
    if differences(before, after)
        .iter()
        .any(|(kind, _)| ["streams", "windows", "rules", DEVICE_TYPES].contains(&kind.as_str()))
    {
        let known = problems_of_streams(file, &applied.config, before);
        problems.extend(without(problems_of_streams(file, &merged.config, after), &known));
    }
    problems.extend(formats::problems_after(&applied.config, &merged.config));
    let found = Vec::from_iter(merged.problems.values().flatten().cloned());
    if !found.is_empty() {
        let known = Vec::from_iter(Merged::for_site(file, before, applied).problems.into_values().flatten());
        problems.extend(without(found, &known));
    }
    problems
}

/// What the streams, windows and rules of a site lack of each other. No message depends on the position of an entry.
fn problems_of_streams(file: &Config, merged: &Config, site: &Site) -> Vec<String> {
    let mut defined = file.definitions();
    defined.add_all(&definitions::named(&definitions_of(site)));
    let by_name = |problem: millpond_core::problem::SpecProblem| {
        let named = problem.entry().and_then(|(kind, at, _)| match kind {
            "rules" => Some((kind, &defined.rules.get(at)?.name)),
            "streams" => Some((kind, &merged.streams.get(at)?.name)),
            "windows" => Some((kind, &defined.windows.get(at)?.name)),
            _ => Some((kind, &merged.device_types.get(at)?.name)),
        });
        named.map_or_else(|| problem.to_string(), |(kind, name)| problem.of_entry(kind, name))
    };
    merged.problems_of_streams_with(&defined.windows, &defined.rules).into_iter().map(by_name).collect()
}

fn without(mut problems: Vec<String>, known: &[String]) -> Vec<String> {
    let known = BTreeSet::from_iter(known);
    problems.retain(|problem| !known.contains(problem));
    problems
}

#[cfg(test)]
mod tests {
    use super::{
        super::merged::tests::{press, site},
        *,
    };

    fn change(change: Change) -> Result<Value, String> {
        let file = Config::default();
        let site = site(&[
            (DEVICE_TYPES, "press", press()),
            (MACHINES, "p1", json!({"type": "press", "parameters": {"bay": 1}, "cycle": "8s"})),
        ]);
        let applied = Merged::for_node(&file, &site, None);
        let present = Present {
            file: &file,
            applied: &applied,
            site: &site,
            plant: &Plant::default(),
            level: Level::TOP,
            now: Timestamp(0),
        };
        let key = (change.kind.clone(), change.name.clone());
        let checked = checked(&present, Changes { changes: vec![change], ..Changes::default() });
        checked
            .map(|checked| checked.site.get(&key).map(|entry| entry.entry().value.clone()).into())
            .map_err(|error| error.to_string())
    }

    /// An edit of a form that was loaded while the cycle was 10s.
    fn edit(key: &str, value: &str) -> Change {
        let base = json!({"name": "p1", "type": "press", "parameters": {"bay": 1}, "cycle": "10s"});
        let mut edited = base.clone();
        edited[key] = value.into();
        Change { base: Some(base), ..Change::new(MACHINES, "p1", Some(edited)) }
    }

    #[test]
    fn an_open_form_undoes_no_edit() {
        let merged = change(edit("label", "Big")).unwrap();
        assert_eq!([&merged["label"], &merged["cycle"]], ["Big", "8s"]);
        assert!(change(edit("cycle", "9s")).unwrap_err().contains("has changed `cycle` to 8s"));
        let removal = Change { value: None, ..edit("label", "Big") };
        assert!(change(removal).unwrap_err().contains("has changed cycle from 10s to 8s"));
    }

    #[test]
    fn a_type_must_fit_its_machines() {
        let refusal = |value| change(Change::new(DEVICE_TYPES, "press", value)).unwrap_err();
        assert!(refusal(None).contains("there is no device type `press`"));
        let mut of_type = press();
        of_type["topic"]["pattern"] = "${hall}/${bay}".into();
        assert!(refusal(Some(of_type)).contains("needs the parameter `hall`"));
    }
}
