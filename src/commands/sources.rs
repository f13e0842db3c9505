//! `millpond sources`.

use std::process::ExitCode;

use crate::{
    commands::{
        remote::Remote,
        table::{self, Column},
    },
    exit::{self, UserError},
};

/// Show when each source last stored something, and which of its items fail
///
/// STATE is `connecting`, `up`, `partial` (some items fail) or `down`. The nodes in UNREACHABLE FROM could not take over: they get no
/// connection to the equipment. `millpond source` adds and changes sources.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond sources
  millpond sources meter")]
pub struct Args {
    /// List the failing items of this source, with the reasons
    source: Option<String>,
    #[command(flatten)]
    remote: Remote,
}

pub async fn run(Args { source, remote }: Args) -> anyhow::Result<ExitCode> {
    let mut all = table::items(&remote.get("/v1/sources").await?["sources"]).to_vec();
    if let Some(name) = source {
        all.retain(|source| source["name"] == name);
        if all.is_empty() {
            let error = UserError::new(format!("no node that responds runs a source named `{name}`"));
            return Err(error.hint("`millpond sources` lists them").into());
        }
        for down in all.iter().filter(|source| source["state"] == "down") {
            eprintln!("the source is down: {}", down["last_error"]);
        }
        for unreachable in all.iter().flat_map(|source| table::items(&source["unreachable"])) {
            eprintln!("{} could not take over: {}", table::show(&unreachable["node"]), unreachable["reason"]);
        }
        let items = Vec::from_iter(all.iter().flat_map(|source| table::items(&source["failing"])).cloned());
        table::answer(
            remote.json,
            &[Column("ITEM", "item"), Column("SINCE", "since@"), Column("REASON", "reason")],
            &items,
        )?;
        return Ok(exit::OK);
    }
    for source in all.iter_mut().filter(|_| !remote.json) {
        source["failing"] = table::items(&source["failing"]).len().into();
        let nodes = Vec::from_iter(table::items(&source["unreachable"]).iter().map(|of| table::show(&of["node"])));
        source["unreachable"] = (!nodes.is_empty()).then(|| nodes.join(", ")).into();
    }
    let columns = [
        Column("SOURCE", "name"),
        Column("NODE", "node"),
        Column("KIND", "kind"),
        Column("STATE", "state"),
        Column("LAST STORED", "last_stored_at@"),
        Column("FAILING", "failing"),
        Column("UNREACHABLE FROM", "unreachable"),
        Column("LAST ERROR", "last_error"),
    ];
    table::answer(remote.json, &columns, &all)?;
    Ok(exit::OK)
}
