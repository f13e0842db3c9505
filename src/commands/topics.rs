//! `millpond topics`.

use std::{collections::BTreeSet, process::ExitCode};

use millpond_client::http::query_string;
use millpond_gateway::untaken::UntakenTopic;

use crate::{
    commands::{
        out,
        remote::{Remote, typed},
        table::{self, Column},
    },
    exit,
};

/// Show MQTT topics whose messages are not stored, with the configuration that would store them
///
/// The list has all topics since the start of the node that match no entry of [[mqtt.topics]] and have no subscriber. You can paste the entries below
/// the table into the configuration; check which level of the topic is the name of the device.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond topics
  millpond topics --json | jq -r .entry | sort -u")]
pub struct Args {
    /// Maximum number of topics, those with most messages first; up to 10000. Default: 100
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    #[command(flatten)]
    remote: Remote,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let query = query_string(&[("limit", args.limit.map(|limit| limit.to_string()))]);
    let answer = args.remote.get(&format!("/v1/topics{query}")).await?;
    let items = table::items(&answer);
    let columns = [
        Column("TOPIC", "topic"),
        Column("MESSAGES", "messages"),
        Column("PER MINUTE", "per_minute"),
        Column("LAST", "last@"),
        Column("PAYLOAD", "payload"),
    ];
    if args.remote.json {
        table::print_json(items)?;
        return Ok(exit::OK);
    }
    table::print(&columns, &table::shortened(items, "payload"))?;
    let topics = items.iter().map(typed).collect::<anyhow::Result<Vec<UntakenTopic>>>()?;
    let entries = BTreeSet::from_iter(topics.into_iter().map(|topic| topic.entry));
    entries.iter().try_for_each(|entry| out(format!("\n{entry}")))?;
    Ok(exit::OK)
}
