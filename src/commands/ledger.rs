//! `millpond ledger`.

use std::process::ExitCode;

use millpond_api::members::Ledger;

use crate::{
    commands::{
        remote::{Remote, typed},
        table::{self, Column},
    },
    exit,
};

/// Show which records the node has, and which are missing
///
/// One line per journal and track. The track `results` (panes, alerts, twins and home nodes of devices) is replicated to every node of the site, the
/// track `raw` (events) to `site.replicas` of them. MISSING counts records that other nodes have and this one does not have yet. Nodes of another
/// site whose records this node fetches follow as SITE/NODE.
///
/// With the name of a SITE, a cloud node shows where each record of that site is, one line per journal.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond ledger
  millpond ledger --json                            with all ranges
  millpond ledger plant-7 --data cloud-data         a site, as the cloud sees it

Where the RECORDS of a site are; the numbers add up:
  DELIVERED     in the cloud; QUARANTINED counts those of them that are unreadable
  AGGREGATED    at the site only, by its sharing policy; the cloud gets their aggregates
  EXPIRED       deleted at the site before delivery, by reason
  AT SITE       not delivered yet
  MISSING       in none of these places, which indicates a fault")]
pub struct Args {
    /// Name of a site that delivers to the cloud
    #[arg(value_name = "SITE")]
    site: Option<String>,
    #[command(flatten)]
    remote: Remote,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    if let Some(site) = &args.site {
        return of_site(&args.remote, site).await;
    }
    let answer = args.remote.get("/v1/site/ledger").await?;
    let items = table::items(&answer);
    let columns = [
        Column("NODE", "name"),
        Column("LIFE", "incarnation"),
        Column("TRACK", "track"),
        Column("HELD", "held"),
        Column("HEAD", "head"),
        Column("MISSING", "missing"),
        Column("WANTED", "wanted"),
        Column("HEAD AT", "head_at"),
    ];
    let is_table = table::answer(args.remote.json, &columns, items)?;
    if is_table {
        let Ledger { head, confirmed, .. } = typed(&answer)?;
        eprintln!("own records: up to {head}, acknowledged by the site up to {confirmed}");
    }
    Ok(exit::OK)
}

async fn of_site(remote: &Remote, site: &str) -> anyhow::Result<ExitCode> {
    let answer = remote.get(&format!("/v1/cloud/sites/{site}/ledger")).await?;
    let items = table::items(&answer);
    let columns = [
        Column("NODE", "name"),
        Column("LIFE", "incarnation"),
        Column("RECORDS", "records"),
        Column("DELIVERED", "delivered"),
        Column("AGGREGATED", "aggregated"),
        Column("EXPIRED", "expired"),
        Column("QUARANTINED", "quarantined"),
        Column("MISSING", "missing"),
        Column("AT SITE", "at_site"),
        Column("CLOSED", "closed"),
    ];
    table::answer(remote.json, &columns, items)?;
    Ok(exit::OK)
}
