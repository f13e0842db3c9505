//! `millpond site list`.

use std::{collections::BTreeSet, process::ExitCode};

use millpond_api::{cloud::SiteOfCloud, instructions::SiteReport};
use serde_json::Value;

use crate::{
    commands::{
        remote::{Remote, typed},
        table::{self, Column},
    },
    exit,
};

/// Show the sites that deliver to the cloud
///
/// `millpond ledger SITE` shows where the records of a site are, and `millpond rollout show` how a site applies the definitions from the cloud.
#[derive(Debug, clap::Args)]
#[command(after_help = "Columns:
  NODES      number of journals of the site
  CONNECTED  journals that a node is delivering now
  HEAD       definition set from the cloud that the site uses, SINCE when
  STATE      progress of the site with the definition set that it should use
  RECORDS    number of known records: DELIVERED to the cloud, AT SITE (not delivered yet),
             or MISSING in both places, which indicates a fault
  HEALTH     the worst of its nodes, as last reported; the reasons follow the table
  VERSIONS   of its nodes

Examples:
  millpond site list --data cloud-data
  millpond ledger plant-7 --data cloud-data")]
pub struct Args {
    #[command(flatten)]
    remote: Remote,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let answer = args.remote.get("/v1/cloud/sites").await?;
    let items = table::items(&answer);
    let columns = [
        Column("SITE", "site"),
        Column("TENANT", "tenant"),
        Column("REGION", "region"),
        Column("NODES", "nodes"),
        Column("CONNECTED", "connected"),
        Column("HEAD", "head"),
        Column("SINCE", "head_since@"),
        Column("STATE", "state"),
        Column("RECORDS", "records"),
        Column("DELIVERED", "delivered"),
        Column("AT SITE", "at_site"),
        Column("MISSING", "missing"),
        Column("FIRING", "firing"),
        Column("HEARD", "heard_at@"),
        Column("HEALTH", "health"),
        Column("VERSIONS", "versions"),
    ];
    if args.remote.json {
        return table::answer(true, &columns, items).map(|_| exit::OK);
    }
    let mut rows = items.to_vec();
    let mut reasons = Vec::new();
    for row in &mut rows {
        let SiteOfCloud { site, connected, report: Some(report), .. } = typed(row)? else { continue };
        let versions = BTreeSet::from_iter(report.nodes.values().map(|node| &*node.version).chain([&*report.version]));
        table::set(row, "versions", Vec::from_iter(versions).join(", "));
        table::set(row, "health", if connected == 0 { "unknown" } else { &report.health });
        reasons.extend(reasons_of(&site, &report));
    }
    table::answer(false, &columns, &rows)?;
    if !reasons.is_empty() {
        crate::commands::out("\n")?;
        table::print(&[Column("SITE", "site"), Column("NODE", "node"), Column("REASON", "reason")], &reasons)?;
    }
    Ok(exit::OK)
}

fn reasons_of(site: &str, report: &SiteReport) -> Vec<Value> {
    let row = |node: &str, reason: &str| serde_json::json!({ "site": site, "node": node, "reason": reason });
    let mut rows = Vec::new();
    for (name, node) in &report.nodes {
        rows.extend(node.reasons.iter().map(|(rule, text)| row(name, if text.is_empty() { rule } else { text })));
    }
    if let Some(devices) = report.unmet.filter(|devices| *devices > 0) {
        rows.push(row("", &format!("it does not permit what the cloud wants for {devices} devices")));
    }
    rows
}
