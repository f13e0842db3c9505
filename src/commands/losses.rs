//! `millpond losses`.

use std::process::ExitCode;

use millpond_query::warnings::Warnings;
use serde_json::json;

use crate::{
    commands::{
        remote::{Remote, warn},
        table::{self, Column},
    },
    exit,
};

/// Show the acknowledged data that a limit or a damaged file has cost
///
/// Each node records what it discards: messages of full or expired sessions, history beyond its quota, items of sinks, dead letters and
/// notifications. Its health is degraded, also after a restart, until a person acknowledges the loss. `millpond explain MP0408` has the cures.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond losses
  millpond losses --acknowledge")]
pub struct Args {
    /// Show them for the last time, and end their alerts
    #[arg(long)]
    acknowledge: bool,
    #[command(flatten)]
    remote: Remote,
}

pub async fn run(Args { acknowledge, remote }: Args) -> anyhow::Result<ExitCode> {
    let answer = if acknowledge {
        let answer = remote.post("/v1/losses/acknowledge", &json!({})).await?;
        Warnings::in_json(&answer).iter().for_each(|warning| warn(&warning.message));
        answer
    } else {
        remote.get("/v1/losses").await?
    };
    let columns =
        [Column("NODE", "node"), Column("FIRST", "first@"), Column("LAST", "last@"), Column("LOST", "message")];
    table::answer(remote.json, &columns, table::items(&answer))?;
    Ok(exit::OK)
}
