//! The configuration of the site as a whole.

use std::path::Path;

use millpond_api::configuration::{Change, Changes, Entry, Provenance, SECRET};
use millpond_node::config::entries;
use serde_json::{Value, json};

use crate::{
    commands::{
        entries::{fetch, keys, read, send, toml_of, write},
        out,
        remote::{Remote, warn},
    },
    config,
    exit::{Failure, UserError},
};

pub async fn export(remote: &Remote, with_files: bool) -> anyhow::Result<()> {
    let mut found = fetch(remote, None).await?;
    found.retain(|entry| with_files || entry.from == Provenance::Site);
    // An entry of the site replaces those of files.
    found.sort_by_key(|entry| entry.from);
    let mut all: Vec<entries::Entry> = Vec::new();
    for Entry { kind, name, from, nodes, value, .. } in found {
        match all.iter().find(|first| first.kind == kind && first.name == name) {
            None => all.push(entries::Entry { kind, name, value }),
            Some(first) if from == Provenance::File && first.value != value => {
                warn(&format!("{kind}/{name} in the file of {} differs, and is left out", nodes.join(", ")));
            }
            Some(_) => {}
        }
    }
    let tree = entries::tree_of(&all);
    let text = if remote.json { format!("{tree}\n") } else { toml_of(tree)? };
    if text.contains(SECRET) {
        eprintln!("Secrets are shown as {SECRET}. `millpond config apply` keeps those that this site has.");
    }
    out(text)
}

/// `options` have no changes yet.
pub async fn apply(remote: &Remote, file: &Path, options: Changes) -> anyhow::Result<()> {
    let (tree, schema) = (read(file)?, config::json_schema());
    let rest = entries::rest_of(&tree);
    if let Some(key) = rest.iter().find(|key| !is_known(&schema, key)) {
        let told =
            UserError::new(format!("{}: the key `{key}` is unknown", file.display())).failure(Failure::BadConfig);
        return Err(told.hint("`millpond config reference` explains every key").into());
    }
    if !rest.is_empty() {
        eprintln!("Skipped, because they configure a single node: {}.", rest.join(", "));
    }
    let change = |entries::Entry { kind, name, value }| Change::new(kind, name, Some(value));
    let changes = entries::of_tree(&tree).into_iter().map(change).collect();
    let applied = send(remote, &Changes { changes, ..options }).await?;
    if remote.json { out(format!("{applied}\n")) } else { Ok(()) }
}

/// Whether a configuration has this dotted key. With `--prune`, a misspelled list would remove its entries.
fn is_known(schema: &Value, key: &str) -> bool {
    let found = key.split('.').try_fold(schema, |table, part| {
        let target = table["$ref"].as_str().and_then(|target| schema.pointer(target.strip_prefix('#')?));
        target.unwrap_or(table)["properties"].get(part)
    });
    found.is_some()
}

/// `None` removes the setting.
pub async fn set(remote: &Remote, name: String, text: Option<&str>) -> anyhow::Result<()> {
    let value = text.map(|text| json!({ "value": keys::value_of(text) }));
    write(remote, Change::new("settings", name, value), &[]).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelled_list_is_not_taken_for_a_key_of_a_node() {
        let schema = config::json_schema();
        assert_eq!(
            ["node", "mqtt.listen", "auth.user", "sink"].map(|key| is_known(&schema, key)),
            [true, true, false, false]
        );
    }
}
