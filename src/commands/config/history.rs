//! The change sets of the past, and the ways back.

use millpond_api::configuration::{self as api, ChangeSets, DeletedEntries, History};
use millpond_client::http::escape;
use millpond_core::time::Timestamp;
use serde_json::json;

use crate::commands::{
    entries::post,
    out,
    remote::{Remote, typed, warn},
    table,
};

#[derive(Debug, clap::Args)]
pub struct Entry {
    /// Such as machines, sources, device_types or rules
    kind: String,
    /// Name of the entry
    name: String,
    #[command(flatten)]
    remote: Remote,
}

/// The entry keeps its present secrets.
#[derive(Debug, clap::Args)]
pub struct Restore {
    #[command(flatten)]
    entry: Entry,
    /// An edit, as `millpond config history` shows it
    id: String,
    /// Take what the entry was before that edit
    #[arg(long)]
    before: bool,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, clap::Args)]
pub struct Undo {
    /// A change set, as `millpond config changes` shows it
    id: String,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    remote: Remote,
}

#[derive(Debug, clap::Args)]
pub struct Rename {
    #[command(flatten)]
    entry: Entry,
    /// The new name
    to: String,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
}

impl Entry {
    fn path(&self, last: &str) -> String {
        format!("/v1/site/config/{}/{}/{last}", escape(&self.kind), escape(&self.name))
    }
}

pub async fn show(entry: Entry) -> anyhow::Result<()> {
    let found = entry.remote.ask("GET", &entry.path("history"), None).await?;
    if entry.remote.json {
        return out(format!("{found}\n"));
    }
    let History { edits, warnings } = serde_json::from_value(found)?;
    if edits.is_empty() {
        eprintln!("The audit trail has no edit of it.");
    }
    for edit in edits {
        out(format!("{}  {}  {}\n", edit.id, Timestamp::from_millis(edit.time), table::show(&edit.login.into())))?;
        for change in edit.changes {
            out(format!("  {}\n", table::show(&change.into())))?;
        }
    }
    warnings.iter().for_each(|warning| warn(&warning.message));
    Ok(())
}

pub async fn restore(Restore { entry, id, before, dry_run }: Restore) -> anyhow::Result<()> {
    let applied =
        post(&entry.remote, &entry.path("restore"), &json!(api::Restore { id, before, seen: None, dry_run }), dry_run)
            .await?;
    if entry.remote.json { out(format!("{applied}\n")) } else { Ok(()) }
}

pub async fn rename(Rename { entry, to, dry_run }: Rename) -> anyhow::Result<()> {
    let applied = post(&entry.remote, &entry.path("rename"), &json!(api::Rename { to, dry_run }), dry_run).await?;
    if entry.remote.json { out(format!("{applied}\n")) } else { Ok(()) }
}

pub async fn undo(Undo { id, dry_run, remote }: Undo) -> anyhow::Result<()> {
    let route = format!("/v1/site/changes/{}/undo", escape(&id));
    let applied = post(&remote, &route, &json!(api::Undo { dry_run }), dry_run).await?;
    if remote.json { out(format!("{applied}\n")) } else { Ok(()) }
}

pub async fn changes(remote: &Remote) -> anyhow::Result<()> {
    let found = remote.get("/v1/site/changes").await?;
    if remote.json {
        return out(format!("{found}\n"));
    }
    for set in typed::<ChangeSets>(&found)?.change_sets {
        out(format!("{}  {}  {}\n", set.id, Timestamp::from_millis(set.time), table::show(&set.login.into())))?;
        for edit in set.edits {
            out(format!("  {}\n", table::show(&format!("{}: {}", edit.entry, edit.changes.join("; ")).into())))?;
        }
    }
    Ok(())
}

pub async fn deleted(remote: &Remote) -> anyhow::Result<()> {
    let found = remote.get("/v1/site/deleted").await?;
    if remote.json {
        return out(format!("{found}\n"));
    }
    let row = |of: api::DeletedEntry| {
        let time = Timestamp::from_millis(of.time).to_string();
        json!({ "kind": of.kind, "name": of.name, "id": of.id, "time": time, "login": of.login })
    };
    let columns = [("KIND", "kind"), ("NAME", "name"), ("EDIT", "id"), ("DELETED", "time"), ("BY", "login")];
    let rows = Vec::from_iter(typed::<DeletedEntries>(&found)?.entries.into_iter().map(row));
    table::print(&columns.map(|(title, key)| table::Column(title, key)), &rows)
}
