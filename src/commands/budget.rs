//! `millpond budget`.

use std::process::ExitCode;

use millpond_core::time::Timestamp;
use serde_json::{Value, json};

use crate::{
    commands::{
        remote::Remote,
        table::{self, Column},
    },
    exit,
};

/// Show how far back the history of each node reaches, and how long it will be kept at the present rate
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond budget
  millpond budget --raw-bytes 700000000 --summary-bytes 1000000000

When events exceed `retention.raw.max_bytes`, their aggregates remain: per minute or five minutes (1m, 5m) and per hour (1h). With `retention.summaries`, summaries remain instead: per second (1s), then per minute (1m), then only the minimum and maximum of each minute (extremes).")]
pub struct Args {
    /// Estimate with this value of `retention.raw.max_bytes`. It changes nothing on the node
    #[arg(long, value_name = "BYTES")]
    raw_bytes: Option<u64>,
    /// Estimate with this value of `retention.summaries.max_bytes`
    #[arg(long, value_name = "BYTES")]
    summary_bytes: Option<u64>,
    #[command(flatten)]
    remote: Remote,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let changes = [("raw_bytes", args.raw_bytes), ("summary_bytes", args.summary_bytes)];
    let changes: Vec<String> = changes.iter().filter_map(|(key, bytes)| Some(format!("{key}={}", (*bytes)?))).collect();
    let answer = args.remote.get(&format!("/v1/budget?{}", changes.join("&"))).await?;
    let peers = table::items(&answer["peers"]);
    let mut rows = Vec::new();
    for budget in [&answer].into_iter().chain(peers) {
        let all = ["resolutions", "aggregates"].map(|key| table::items(&budget[key])).concat();
        let is_shown = |row: &Value| args.remote.json || budget["summary_bytes"] != 0 || row["importance"].is_null();
        for mut row in all.into_iter().filter(is_shown) {
            row["node"] = budget["node"].clone();
            rows.push(row);
        }
    }
    if args.remote.json {
        table::print_json(&rows)?;
        return Ok(exit::OK);
    }
    let rounded = |number: &Value, unit: f64| number.as_f64().map(|number| (number / unit * 10.0).round() / 10.0);
    let shown = |row: &Value| {
        let (used, per_day) = (rounded(&row["bytes"], 1e6), rounded(&row["bytes_per_day"], 1e6));
        let (resolution, importance, days) = (&row["resolution"], &row["importance"], rounded(&row["days"], 1.0));
        let node = (!peers.is_empty()).then_some(&row["node"]);
        let since = row["since"].as_i64().map(|ms| Timestamp::from_millis(ms / 1000 * 1000).to_string());
        json!({ "node": node, "back_to": since, "resolution": resolution, "importance": importance, "used": used, "per_day": per_day, "days": days })
    };
    let columns = [
        Column("NODE", "node"),
        Column("RESOLUTION", "resolution"),
        Column("IMPORTANCE", "importance"),
        Column("MB", "used"),
        Column("MB PER DAY", "per_day"),
        Column("LASTS DAYS", "days"),
        Column("BACK TO", "back_to"),
    ];
    table::print(&columns, &rows.iter().map(shown).collect::<Vec<_>>())?;
    if answer["summary_bytes"] == 0 {
        eprintln!(
            "hint: aggregates of deleted events stay on this node; with `retention.summaries.max_bytes` a cloud gets them too"
        );
    } else if rows.iter().any(|row| row["days"].is_null()) {
        eprintln!(
            "hint: the estimate needs a first summary, which a node with `retention.summaries` writes within an hour"
        );
    }
    Ok(exit::OK)
}
