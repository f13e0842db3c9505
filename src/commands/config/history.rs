//! The history of an entry.

use millpond_api::configuration::{self as api, History};
use millpond_client::http::escape;
use millpond_core::time::Timestamp;
use serde_json::json;

use crate::commands::{
    entries::post,
    out,
    remote::{Remote, warn},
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
        post(&entry.remote, &entry.path("restore"), &json!(api::Restore { id, before, dry_run }), dry_run).await?;
    if entry.remote.json { out(format!("{applied}\n")) } else { Ok(()) }
}
