//! `millpond tap`.

use std::process::ExitCode;

use millpond_client::http::query_string;

use crate::{
    commands::{out, remote::Remote},
    exit,
};

/// Watch events live as the node stores them
///
/// Prints one JSON document per line, as soon as the event is on disk. A reader that is too slow misses lines and gets their number. It never blocks
/// the node.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond tap
  millpond tap --device press-1 --metric temperature
  millpond tap --where 'temperature > 80 && state == \"running\"'
  millpond tap --count 10 | jq .")]
pub struct Args {
    /// Only this device
    #[arg(long)]
    device: Option<String>,
    /// Only this metric, of events that have it
    #[arg(long)]
    metric: Option<String>,
    /// Only events for which this CEL condition is true
    #[arg(long = "where", value_name = "CONDITION")]
    condition: Option<String>,
    /// Stop after this number of lines
    #[arg(long, value_name = "N")]
    count: Option<u64>,
    #[command(flatten)]
    remote: Remote,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let query = query_string(&[("device", args.device), ("metric", args.metric), ("where", args.condition)]);
    let client = args.remote.client()?;
    let mut lines = client.lines(&format!("/v1/tap{query}")).await.map_err(|error| args.remote.told(error))?;
    let mut seen = 0;
    while args.count.is_none_or(|count| seen < count) {
        match lines.next().await.map_err(|error| args.remote.told(error))? {
            // Empty lines keep the connection alive.
            Some(line) if line.is_empty() => {}
            Some(line) => {
                out(line + "\n")?;
                seen += 1;
            }
            None => {
                eprintln!("the node ended the stream");
                break;
            }
        }
    }
    Ok(exit::OK)
}
