//! `millpond duties`.

use std::process::ExitCode;

use crate::{
    commands::{
        remote::Remote,
        table::{self, Column},
    },
    exit,
};

/// Show which node polls each source, and does other work for the site
///
/// One of the CANDIDATES is the HOLDER of a duty. When it fails, another one takes over. KIND is `source` (polls it), `sink` (forwards the records
/// of a node that is down), `firmware` (opens the waves of a rollout), `fetch` (fetches the records of another site) or `address` (holds the site's address).
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond duties
  millpond duties --json")]
pub struct Args {
    #[command(flatten)]
    remote: Remote,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let answer = args.remote.get("/v1/site/duties").await?;
    let columns = [
        Column("KIND", "kind"),
        Column("NAME", "name"),
        Column("HOLDER", "holder"),
        Column("CANDIDATES", "candidates"),
    ];
    let mut duties = table::items(&answer).to_vec();
    for duty in duties.iter_mut().filter(|_| !args.remote.json) {
        for key in ["holder", "candidates"] {
            duty[key] = table::show(&duty[key]).into();
        }
    }
    table::answer(args.remote.json, &columns, &duties)?;
    Ok(exit::OK)
}
