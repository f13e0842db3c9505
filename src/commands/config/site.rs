//! The configuration of the site as a whole.

use std::path::Path;

use millpond_api::configuration::{Change, Changes, Entry, Provenance, SECRET};
use millpond_node::config::entries;
use serde_json::json;

use crate::commands::{
    description,
    entries::{fetch, keys, send, toml_of, write},
    out,
    remote::{Remote, warn},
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
    let changes = description::changes(&[file.to_owned()])?;
    let applied = send(remote, &Changes { changes, ..options }).await?;
    if remote.json { out(format!("{applied}\n")) } else { Ok(()) }
}

/// `None` removes the setting.
pub async fn set(remote: &Remote, name: String, text: Option<&str>) -> anyhow::Result<()> {
    let value = text.map(|text| json!({ "value": keys::value_of(text) }));
    write(remote, Change::new("settings", name, value), &[]).await
}
