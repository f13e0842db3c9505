//! `millpond dead-letters`.

use std::{collections::BTreeSet, process::ExitCode};

use indicatif::ProgressBar;
use millpond_api::dead_letters::{DeadLetter, DeadLetters, Replayed};
use millpond_client::http::query_string;
use millpond_query::warnings::Warnings;
use serde_json::json;

use crate::{
    commands::{
        out,
        remote::{Remote, typed, warn},
        table::{self, Column},
    },
    exit::{self, UserError},
};

/// Dead letters in one request.
const PAGE: usize = 500;

/// Show rejected input, and resubmit it once the cause is fixed
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    /// Show dead letters with their reasons
    List(List),
    /// Resubmit dead letters: accepted ones are deleted, rejected ones stay with their new reason
    Replay(Replay),
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond dead-letters list
  millpond dead-letters list --reason out_of_range --device press-1")]
struct List {
    /// Only this reason, such as `out_of_range`
    #[arg(long)]
    reason: Option<String>,
    /// Only this device
    #[arg(long)]
    device: Option<String>,
    /// Only dead letters after this ID
    #[arg(long, value_name = "ID")]
    after: Option<u64>,
    /// Maximum number of dead letters, up to 10000. Default: 100
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    #[command(flatten)]
    remote: Remote,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond dead-letters replay 17 18
  millpond dead-letters replay --reason unknown_metric
  millpond dead-letters replay 17 18 --format press
  millpond dead-letters replay --all")]
struct Replay {
    /// IDs of the dead letters, as `list` shows them
    #[arg(value_name = "ID")]
    ids: Vec<u64>,
    /// Resubmit all dead letters with this reason
    #[arg(long, conflicts_with = "ids")]
    reason: Option<String>,
    /// Resubmit all dead letters
    #[arg(long, conflicts_with_all = ["ids", "reason"])]
    all: bool,
    /// Read their payloads by this format, for Protobuf and Avro
    #[arg(long, value_name = "NAME", requires = "ids")]
    format: Option<String>,
    #[command(flatten)]
    remote: Remote,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    match args.what {
        What::List(list) => show(list).await,
        What::Replay(replay) => submit_again(replay).await,
    }
}

async fn show(args: List) -> anyhow::Result<ExitCode> {
    let query = query_string(&[
        ("reason", args.reason),
        ("device", args.device),
        ("after", args.after.map(|id| id.to_string())),
        ("limit", args.limit.map(|limit| limit.to_string())),
    ]);
    let answer = args.remote.get(&format!("/v1/dead-letters{query}")).await?;
    let items = table::items(&answer);
    if args.remote.json {
        table::print_json(items)?;
        return Ok(exit::OK);
    }
    let columns = [
        Column("ID", "id"),
        Column("RECEIVED", "received@"),
        Column("CODE", "code"),
        Column("REASON", "reason"),
        Column("DEVICE", "device_id"),
        Column("TOPIC", "message.topic"),
        Column("NODE", "node"),
        Column("DOOR", "door"),
        Column("LOGIN", "login"),
        Column("DETAIL", "detail"),
        Column("PAYLOAD", "payload"),
    ];
    let mut items = items.to_vec();
    for item in &mut items {
        let letter: DeadLetter = typed(item)?;
        table::set(item, "payload", letter.payload.or(letter.decoded));
    }
    table::print(&columns, &table::shortened(&items, "payload"))?;
    Ok(exit::OK)
}

/// The identifiers of all dead letters of the site, or of those with a reason.
async fn select(remote: &Remote, reason: Option<String>, warnings: &mut Warnings) -> anyhow::Result<Vec<u64>> {
    let mut ids = Vec::new();
    let mut seen = BTreeSet::new();
    loop {
        let after = ids.last().map(u64::to_string);
        let query = query_string(&[("reason", reason.clone()), ("after", after), ("limit", Some(PAGE.to_string()))]);
        let (page, more) = remote.get_with_warnings(&format!("/v1/dead-letters{query}")).await?;
        warnings.add(more);
        let known = ids.len();
        let page = typed::<DeadLetters>(&page)?.dead_letters;
        ids.extend(page.iter().map(|letter| letter.id).filter(|id| seen.insert(*id)));
        if ids.len() == known {
            return Ok(ids);
        }
    }
}

async fn submit_again(args: Replay) -> anyhow::Result<ExitCode> {
    if args.ids.is_empty() && args.reason.is_none() && !args.all {
        let told = UserError::new("no dead letters are selected");
        return Err(told.hint("select them by ID, with --reason REASON, or with --all").into());
    }
    let mut warnings = Warnings::default();
    let format = args.format.filter(|_| !args.ids.is_empty());
    let ids = if args.ids.is_empty() { select(&args.remote, args.reason, &mut warnings).await? } else { args.ids };
    let progress = ProgressBar::new(ids.len() as u64);
    let mut all = Replayed::default();
    for ids in ids.chunks(PAGE) {
        let answer = args.remote.post("/v1/dead-letters/replay", &json!({ "ids": ids, "format": format })).await?;
        warnings.add(Warnings::in_json(&answer));
        all += typed(&answer)?;
        progress.inc(ids.len() as u64);
    }
    progress.finish_and_clear();
    warnings.iter().for_each(|warning| warn(&warning.message));
    out(format!("{}\n", json!(all)))?;
    if all.tried == 0 {
        eprintln!("no dead letter was selected; `millpond dead-letters list` shows IDs and reasons");
    }
    Ok(exit::OK)
}
