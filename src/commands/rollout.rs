//! `millpond rollout`.

use std::process::ExitCode;

use millpond_api::rollouts::{Rollout, Rollouts};
use millpond_core::time::Timestamp;
use serde::Serialize;
use serde_json::json;

use crate::{
    commands::{
        out,
        remote::Remote,
        table::{self, Column},
    },
    exit::{self, Failure, UserError},
};

/// Show the rollouts of definitions to the sites of a cloud, or undo one
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond rollout list --data cloud-data
  millpond rollout show                 the latest one, with its sites and its history
  millpond rollout undo 7               restore what its sites ran before")]
pub struct Args {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    /// Show all rollouts, newest first
    List {
        #[command(flatten)]
        remote: Remote,
    },
    /// Show the progress of a rollout at each site, and its history
    Show {
        /// Number of the rollout. Default: the latest one
        rollout: Option<u64>,
        #[command(flatten)]
        remote: Remote,
    },
    /// Undo a rollout: its sites return to the previous definitions
    Undo {
        /// Number of the rollout, as `list` shows it
        rollout: u64,
        #[command(flatten)]
        remote: Remote,
    },
}

#[derive(Serialize)]
struct Shadow<'a, T> {
    site: &'a str,
    #[serde(flatten)]
    counts: &'a T,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    match args.what {
        What::List { remote } => list(&remote).await?,
        What::Show { rollout, remote } => {
            let Rollouts { rollouts } = remote.get_typed("/v1/cloud/rollouts").await?;
            let wanted = |one: &&Rollout| rollout.is_none_or(|number| one.rollout == number);
            let Some(one) = rollouts.iter().find(wanted) else {
                let told = UserError::new("the rollout does not exist").failure(Failure::BadInput);
                return Err(told.hint("`millpond rollout list` shows all").into());
            };
            show(&remote, one)?;
        }
        What::Undo { rollout, remote } => {
            let answer = remote.ask("POST", &format!("/v1/cloud/rollouts/{rollout}/undo"), None).await?;
            if remote.json {
                out(format!("{answer}\n"))?;
            }
            eprintln!("Undid rollout {rollout}. Its sites return to the previous definitions.");
        }
    }
    Ok(exit::OK)
}

async fn list(remote: &Remote) -> anyhow::Result<()> {
    let answer = remote.get("/v1/cloud/rollouts").await?;
    let items = table::items(&answer);
    if remote.json {
        return table::print_json(items);
    }
    let columns = [
        Column("ROLLOUT", "rollout"),
        Column("HEAD", "head"),
        Column("TENANT", "tenant"),
        Column("SITES", "sites"),
        Column("STEP", "step"),
        Column("SINCE", "since@"),
        Column("CONTENTS", "contents"),
        Column("WHY", "why"),
    ];
    table::print(&columns, items)
}

fn show(remote: &Remote, one: &Rollout) -> anyhow::Result<()> {
    if remote.json {
        return out(format!("{}\n", json!(one)));
    }
    let mut text = format!("rollout {} of definition set {}: {}\n", one.rollout, one.head, one.step);
    if !one.contents.is_empty() {
        text.push_str(&format!("contents: {}\n", one.contents.join(", ")));
    }
    if !one.why.is_empty() {
        text.push_str(&format!("rolled back: {}\n", one.why));
    }
    text.push('\n');
    for event in &one.said {
        text.push_str(&format!("{}  {}\n", Timestamp::from_millis(event.at), event.words));
    }
    text.push('\n');
    out(text)?;
    let columns = [
        Column("SITE", "site"),
        Column("CANARY", "canary"),
        Column("CONNECTED", "connected"),
        Column("STATE", "state"),
        Column("SINCE", "since@"),
        Column("ALERTS", "alerts"),
        Column("STARTS", "starts"),
        Column("PROBLEMS", "problems"),
    ];
    table::print(&columns, &table::rows(&one.at))?;
    let shadows =
        table::rows(one.at.iter().flat_map(|at| at.shadow.iter().map(|counts| Shadow { site: &at.site, counts })));
    if !shadows.is_empty() {
        out("\nshadow rules: how often the existing and the new rule fired, and how often only one of them did\n")?;
        let columns = [
            Column("SITE", "site"),
            Column("RULE", "rule"),
            Column("FIRED OLD", "fired_old"),
            Column("FIRED NEW", "fired_new"),
            Column("ONLY OLD", "only_old"),
            Column("ONLY NEW", "only_new"),
        ];
        table::print(&columns, &shadows)?;
    }
    let streams = one.at.iter().flat_map(|at| at.shadow_streams.iter().map(|counts| Shadow { site: &at.site, counts }));
    let streams = table::rows(streams);
    if !streams.is_empty() {
        out("\nshadow streams: the results of the existing and the new stream, and how many only one of them has\n")?;
        let columns = [
            Column("SITE", "site"),
            Column("STREAM", "stream"),
            Column("RESULTS OLD", "results_old"),
            Column("RESULTS NEW", "results_new"),
            Column("ONLY OLD", "only_old"),
            Column("ONLY NEW", "only_new"),
        ];
        table::print(&columns, &streams)?;
    }
    Ok(())
}
