//! `millpond reload`.

use std::process::ExitCode;

use millpond_api::configuration::Reloaded;

use crate::{
    commands::{out, remote::Remote},
    exit,
};

/// Let the running node read its configuration file again
///
/// Logins, rules, windows, schemas and device types apply at once. Only connections whose login was withdrawn are closed.
/// The command lists other keys that have changed: they apply after a restart.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond reload
  millpond validate edge.toml && millpond reload")]
pub struct Args {
    #[command(flatten)]
    remote: Remote,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let answer = args.remote.ask("POST", "/v1/reload", None).await?;
    if args.remote.json {
        out(format!("{answer}\n"))?;
        return Ok(exit::OK);
    }
    let Reloaded { applied, needs_restart } = serde_json::from_value(answer)?;
    if applied.is_empty() && needs_restart.is_empty() {
        eprintln!("The configuration has not changed.");
    }
    for (what, keys) in [("applied", applied), ("needs a restart", needs_restart)] {
        keys.iter().try_for_each(|key| out(format!("{what:<16} {key}\n")))?;
    }
    Ok(exit::OK)
}
