//! `millpond lake`.

use std::process::ExitCode;

use millpond_api::cloud::{Adopted, Archive};
use serde_json::json;

use crate::{
    commands::{
        remote::{Remote, typed},
        table::{self, Column},
    },
    exit::{self, UserError},
};

/// Show the files of the cloud's archive, run its maintenance, repair it, or adopt it
///
/// The archive consists of the files in its tables. Other files in the directory were merged into these, or were never committed. Paths are
/// relative to the directory or bucket of `cloud.lake`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond lake files --data cloud-data
  millpond lake files --data cloud-data --json      list the files, for example for DuckDB
  millpond lake archive --data cloud-data           run the maintenance now
  millpond lake repair --data cloud-data            repair it when health names MP0406
  millpond lake adopt --data cloud-data             take over the archive of a cloud that is lost")]
pub struct Args {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    /// Show the files of the archive
    Files {
        #[command(flatten)]
        remote: Remote,
    },
    /// Archive events with final deduplication, merge small files, move or delete old ones, and remove unused ones
    Archive {
        #[command(flatten)]
        remote: Remote,
    },
    /// Repair damaged metadata, and take back files that were restored in the store
    ///
    /// A node replaces damaged files by itself, as long as it or their sites still have the events. If the newest commit is
    /// damaged in both its copies, this returns to the one before it. The exit code is 1 while events are missing.
    Repair {
        /// Stop waiting for the events that are still missing: health no longer names them, but queries do
        #[arg(long)]
        accept_loss: bool,
        #[command(flatten)]
        remote: Remote,
    },
    /// Take over the archive of another cloud
    ///
    /// A cloud only reads an archive that another one has written. After this command it archives there, and deletes what is older than
    /// its own `cloud.cold`. The other cloud can then only read. Sites keep their tenants, unless this cloud names others.
    Adopt {
        #[command(flatten)]
        remote: Remote,
    },
}

async fn adopt(remote: &Remote) -> anyhow::Result<ExitCode> {
    let answer = remote.post("/v1/cloud/lake/adopt", &json!({})).await?;
    if remote.json {
        println!("{answer}");
        return Ok(exit::OK);
    }
    let Adopted { was_own, tenants, .. } = typed(&answer)?;
    let when = if was_own { "already" } else { "now" };
    println!("The archive {when} belongs to this cloud.");
    for (site, tenant) in tenants {
        println!("The site {site} has the tenant {tenant}.");
    }
    Ok(exit::OK)
}

async fn repair(remote: &Remote, accept_loss: bool) -> anyhow::Result<ExitCode> {
    let answer = remote.post("/v1/cloud/lake/repair", &json!({ "accept_loss": accept_loss })).await?;
    let [changes, problems] = ["changes", "problems"].map(|key| answer[key].as_array().cloned().unwrap_or_default());
    if remote.json {
        println!("{answer}");
    } else {
        changes.iter().chain(&problems).for_each(|line| println!("{}", line.as_str().unwrap_or_default()));
        if problems.is_empty() {
            println!("The archive is in order.");
        }
    }
    if !problems.is_empty() {
        let hint = "wait for the sites, put the files back, or repeat this with --accept-loss";
        return Err(UserError::new("the archive is not in order yet").code("MP0406").hint(hint).into());
    }
    Ok(exit::OK)
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let (remote, answer) = match args.what {
        What::Files { remote } => {
            let answer = remote.get("/v1/cloud/lake").await?;
            (remote, answer)
        }
        What::Repair { accept_loss, remote } => return repair(&remote, accept_loss).await,
        What::Adopt { remote } => return adopt(&remote).await,
        What::Archive { remote } => {
            let answer = remote.post("/v1/cloud/archive", &json!({})).await?;
            (remote, answer)
        }
    };
    let items = table::items(&answer);
    let columns = [
        Column("TENANT", "tenant"),
        Column("DAY", "day"),
        Column("TIER", "tier"),
        Column("EVENTS", "rows"),
        Column("BYTES", "bytes"),
        Column("PATH", "path"),
    ];
    let is_table = table::answer(remote.json, &columns, items)?;
    if is_table {
        let Archive { manifest, rows, bytes, .. } = typed(&answer)?;
        eprintln!("commit {manifest}: {rows} events, {bytes} bytes");
    }
    Ok(exit::OK)
}
