//! `millpond device list`.

use std::process::ExitCode;

use millpond_client::http::{escape, query_string};

use crate::{
    commands::{
        out,
        remote::Remote,
        table::{self, Column},
    },
    exit,
};

/// Show all devices that the node knows, or one of them
///
/// A cloud node shows the devices of its sites, including those that exist only in the archive.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond device list
  millpond device show press-1
  millpond device list --json --limit 1000")]
pub struct Args {
    /// Show everything that the node knows about this device
    device: Option<String>,
    /// Only devices whose names come after this one
    #[arg(long, value_name = "DEVICE")]
    after: Option<String>,
    /// Maximum number of devices, up to 10000. Default: 100
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    /// On a cloud node: only devices of this tenant's sites
    #[arg(long, value_name = "TENANT")]
    tenant: Option<String>,
    /// Devices of another site, whose records the node has
    #[arg(long)]
    site: Option<String>,
    #[command(flatten)]
    remote: Remote,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    if let Some(device) = &args.device {
        let answer =
            args.remote.get(&format!("/v1/devices/{}{}", escape(device), query_string(&[("site", args.site)]))).await?;
        out(if args.remote.json { format!("{answer}\n") } else { serde_json::to_string_pretty(&answer)? + "\n" })?;
        return Ok(exit::OK);
    }
    let query = query_string(&[
        ("after", args.after),
        ("limit", args.limit.map(|limit| limit.to_string())),
        ("tenant", args.tenant),
        ("site", args.site),
    ]);
    let answer = args.remote.get(&format!("/v1/devices{query}")).await?;
    let items = table::items(&answer);

    let columns = [
        Column("DEVICE", "device_id"),
        Column("TYPE", "type"),
        Column("TENANT", "tenant"),
        Column("SITES", "sites"),
        Column("HOME", "home"),
        Column("REGISTERED", "registered"),
        Column("QUARANTINED", "quarantined"),
        Column("LAST SEEN", "last_seen@"),
        Column("LAST EVENT", "last_time@"),
        Column("EVENTS", "accepted"),
        Column("DUPLICATES", "duplicates"),
        Column("REJECTED", "rejected"),
        Column("SKEW MS", "clock_skew_ms"),
    ];
    table::answer(args.remote.json, &columns, items)?;
    Ok(exit::OK)
}
