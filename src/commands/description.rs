//! The description of a site or a fleet: files with entries, whose secrets can come from the environment.

use std::path::{Path, PathBuf};

use millpond_api::configuration::{Change, SECRET};
use millpond_node::config::entries::{self, Entry};
use serde_json::Value;

use crate::{
    commands::{apply::files, entries::read},
    config,
    exit::{Failure, UserError},
    world::os,
};

/// Begins a placeholder such as `${env:PLC_PASSWORD}`.
const OF_ENVIRONMENT: &str = "${env:";

/// The files of a directory, or one file.
pub fn files_of(path: &Path) -> anyhow::Result<Vec<PathBuf>> {
    if path.is_dir() { files::definitions(path) } else { Ok(vec![path.to_owned()]) }
}

/// The entries of some files, with their placeholders. Keys that configure a single node are skipped.
pub fn entries_in(files: &[PathBuf]) -> anyhow::Result<Vec<Entry>> {
    let schema = config::json_schema();
    let mut all = Vec::new();
    for file in files {
        let tree = read(file)?;
        let rest = entries::rest_of(&tree);
        if let Some(key) = rest.iter().find(|key| !is_known(&schema, key)) {
            let told = UserError::new(format!("{}: the key `{key}` is unknown", file.display()));
            return Err(told.failure(Failure::BadConfig).hint("`millpond config reference` explains every key").into());
        }
        if !rest.is_empty() {
            eprintln!("Skipped, because they configure a single node: {}.", rest.join(", "));
        }
        all.extend(entries::of_tree(&tree));
    }
    Ok(all)
}

/// An edit for each entry of some files.
pub fn changes(files: &[PathBuf]) -> anyhow::Result<Vec<Change>> {
    let change = |Entry { kind, name, mut value }| {
        fill(&mut value, &os::var)?;
        Ok(Change::new(kind, name, Some(value)))
    };
    entries_in(files)?.into_iter().map(change).collect()
}

/// Whether a file has only entries, and among them what no file of a node can have.
pub fn is_only_for_a_site(file: &Path) -> bool {
    let Ok(tree) = read(file) else { return false };
    let is_of_site = |entry: &Entry| {
        let text = entry.value.to_string();
        ["trust", "quarantine"].contains(&entry.kind.as_str())
            || entry.kind == entries::SOURCES && entry.value.get("nodes").is_some()
            || text.contains(SECRET)
            || text.contains(OF_ENVIRONMENT)
    };
    entries::rest_of(&tree).is_empty() && entries::of_tree(&tree).iter().any(is_of_site)
}

/// Checks files without a node, and without the environment.
pub fn check(files: &[PathBuf]) -> anyhow::Result<()> {
    let mut all = entries_in(files)?;
    for entry in &mut all {
        each_placeholder(&mut entry.value, &mut |text| {
            SECRET.clone_into(text);
            Ok(())
        })?;
    }
    Ok(millpond_node::check_description(all)?)
}

/// Replaces the placeholders by what `variable` has for their names.
pub fn fill(value: &mut Value, variable: &dyn Fn(&str) -> Option<String>) -> anyhow::Result<()> {
    each_placeholder(value, &mut |text| {
        let mut parts = text.split(OF_ENVIRONMENT);
        let mut filled = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let (name, rest) = part.split_once('}').unwrap_or((part, ""));
            // A missing secret of a CI job is often an empty variable.
            let Some(secret) = variable(name).filter(|secret| !secret.is_empty()) else {
                let told =
                    UserError::new(format!("the environment has no variable {name}")).failure(Failure::BadConfig);
                return Err(told.hint(format!("set it, or write \"{SECRET}\" to keep what the site has")).into());
            };
            filled.extend([&secret, rest]);
        }
        *text = filled;
        Ok(())
    })
}

/// Calls `change` with each text that has a placeholder.
fn each_placeholder(
    value: &mut Value,
    change: &mut dyn FnMut(&mut String) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    match value {
        Value::String(text) if text.contains(OF_ENVIRONMENT) => change(text),
        Value::Array(items) => items.iter_mut().try_for_each(|item| each_placeholder(item, change)),
        Value::Object(fields) => fields.values_mut().try_for_each(|field| each_placeholder(field, change)),
        _ => Ok(()),
    }
}

/// Whether a configuration has this dotted key. A misspelled list would remove its entries from the site.
fn is_known(schema: &Value, key: &str) -> bool {
    let found = key.split('.').try_fold(schema, |table, part| {
        let target = table["$ref"].as_str().and_then(|target| schema.pointer(target.strip_prefix('#')?));
        target.unwrap_or(table)["properties"].get(part)
    });
    found.is_some()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_misspelled_list_is_not_taken_for_a_key_of_a_node() {
        let schema = config::json_schema();
        assert_eq!(
            ["node", "mqtt.listen", "auth.user", "sink"].map(|key| is_known(&schema, key)),
            [true, true, false, false]
        );
    }

    #[test]
    fn a_secret_stays_text_and_a_missing_one_is_named() {
        let variable = |name: &str| (name == "WORD").then(|| "a\"${env:WORD}".to_owned());
        let mut value = json!({"login": {"password": "<${env:WORD}>"}, "url": "tcp://${address}"});
        fill(&mut value, &variable).unwrap();
        assert_eq!(value, json!({"login": {"password": "<a\"${env:WORD}>"}, "url": "tcp://${address}"}));
        let error = fill(&mut json!(["${env:OTHER}"]), &variable).unwrap_err();
        assert!(error.to_string().contains("no variable OTHER"), "{error}");
    }
}
