//! `millpond sinks`.

use std::process::ExitCode;

use millpond_api::sinks::SinkOutcomes;
use millpond_client::http::escape;
use serde_json::json;

use crate::{
    commands::{
        remote::{Remote, typed},
        table::{self, Column},
    },
    exit,
};

/// Show how far the sinks are; test, skip or rewind one; resubmit what it refused
///
/// STATE is `up`, `behind` (it works on a backlog), `partial` (some topics wait) or `down`. LAG is the age in seconds of the oldest item
/// that it works on. REFUSED items can be resubmitted. LOST ones were skipped, or deleted before their delivery. Each action is for all
/// nodes of the site, and the exit code is 1 when it fails at one. `millpond sink` adds and changes sinks.
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:
  millpond sinks
  millpond sinks test plant
  millpond sinks refused plant
  millpond sinks resubmit plant
  millpond sinks rewind plant --to 2026-11-20T08:00:00Z"
)]
pub struct Args {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    remote: Remote,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Log in at the destination without sending an item, and end the pause after a failure
    #[command(after_help = "Examples:\n  millpond sinks test plant")]
    Test(Named),
    /// List the items that the destination has refused, with its reasons
    #[command(after_help = "Examples:\n  millpond sinks refused plant --json")]
    Refused {
        #[command(flatten)]
        of: Named,
        /// Maximum number of items
        #[arg(long, default_value_t = 100)]
        limit: usize,
    },
    /// Resend refused items
    #[command(after_help = "Examples:\n  millpond sinks resubmit plant")]
    Resubmit(Chosen),
    /// Delete refused items, which then count as lost
    #[command(after_help = "Examples:\n  millpond sinks discard plant")]
    Discard(Chosen),
    /// Pass everything that waits, which then counts as lost; `rewind` can still send it
    #[command(after_help = "Examples:\n  millpond sinks skip plant --only-waiting-topics")]
    Skip {
        #[command(flatten)]
        of: Named,
        /// Pass only the items of topics that the destination does not take
        #[arg(long)]
        only_waiting_topics: bool,
    },
    /// Resend the stored items from a time on, beside new ones
    #[command(after_help = "Examples:\n  millpond sinks rewind plant --to 2026-11-20T08:00:00Z")]
    Rewind {
        #[command(flatten)]
        of: Named,
        /// Time of the first item, in RFC 3339 or as ms since 1970
        #[arg(long, value_name = "TIME")]
        to: String,
    },
}

#[derive(Debug, clap::Args)]
struct Named {
    /// Name of the sink
    sink: String,
    #[command(flatten)]
    remote: Remote,
}

#[derive(Debug, clap::Args)]
struct Chosen {
    #[command(flatten)]
    of: Named,
    /// Keys of the items. Default: all
    keys: Vec<String>,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let (of, verb, body) = match args.action {
        None => return list(&args.remote).await,
        Some(Action::Refused { of, limit }) => return refused(&of, limit).await,
        Some(Action::Test(of)) => (of, "test", json!({})),
        Some(Action::Resubmit(Chosen { of, keys })) => (of, "resubmit", json!({ "keys": keys })),
        Some(Action::Discard(Chosen { of, keys })) => (of, "discard", json!({ "keys": keys })),
        Some(Action::Skip { of, only_waiting_topics: only }) => (of, "skip", json!({ "only_waiting_topics": only })),
        Some(Action::Rewind { of, to }) => (of, "rewind", json!({ "to": to })),
    };
    let answer = of.remote.post(&format!("/v1/sinks/{}/{verb}", escape(&of.sink)), &body).await?;
    let SinkOutcomes { outcomes } = typed(&answer)?;
    table::answer(
        of.remote.json,
        &[Column("NODE", "node"), Column("OK", "ok"), Column("OUTCOME", "message")],
        table::items(&answer),
    )?;
    Ok(if outcomes.iter().all(|outcome| outcome.ok) { exit::OK } else { exit::FAILED })
}

async fn list(remote: &Remote) -> anyhow::Result<ExitCode> {
    let columns = [
        Column("SINK", "name"),
        Column("NODE", "node"),
        Column("KIND", "kind"),
        Column("STATE", "state"),
        Column("LAG", "lag_s"),
        Column("ACCEPTED", "accepted"),
        Column("REFUSED", "refused"),
        Column("LOST", "lost"),
        Column("LAST ERROR", "last_error"),
    ];
    table::answer(remote.json, &columns, table::items(&remote.get("/v1/sinks").await?))?;
    Ok(exit::OK)
}

async fn refused(Named { sink, remote }: &Named, limit: usize) -> anyhow::Result<ExitCode> {
    let answer = remote.get(&format!("/v1/sinks/{}/refused?limit={limit}", escape(sink))).await?;
    let columns =
        [Column("KEY", "key"), Column("DEVICE", "device"), Column("TIME", "time@"), Column("REASON", "reason")];
    table::answer(remote.json, &columns, table::items(&answer))?;
    Ok(exit::OK)
}
