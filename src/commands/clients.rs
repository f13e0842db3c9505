//! `millpond clients`.

use std::process::ExitCode;

use millpond_api::broker::{Client, Disconnected};
use millpond_client::http::query_string;
use serde_json::json;

use crate::{
    commands::{
        out,
        remote::{Remote, typed, warn},
        table::{self, Column},
    },
    exit,
};

/// Show the MQTT clients of the site, with their subscriptions and waiting messages
///
/// The list includes clients that are away and whose sessions wait for them.
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:
  millpond clients
  millpond clients disconnect press-1
  millpond clients --json | jq 'select(.waiting_messages > 1000) | .client'"
)]
pub struct Args {
    #[command(subcommand)]
    what: Option<What>,
    /// Only clients whose identifiers come after this one
    #[arg(long, value_name = "CLIENT")]
    after: Option<String>,
    /// Maximum number of clients, up to 10000. Default: 100
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    #[command(flatten)]
    remote: Remote,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    /// End the connections of a client, or of a login, at all nodes
    ///
    /// They can reconnect. To keep them out, use `user remove`, `device replace` or `certificate revoke`: these end the connections too.
    #[command(after_help = "Examples:
  millpond clients disconnect press-1
  millpond clients disconnect --user contractor --end-sessions")]
    Disconnect(Disconnect),
}

#[derive(Debug, clap::Args)]
struct Disconnect {
    /// The MQTT client identifier
    #[arg(required_unless_present = "user")]
    client: Option<String>,
    /// Name of a login; without CLIENT all its connections end, also streams over HTTP
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Also delete their sessions, with subscriptions, waiting messages and wills
    #[arg(long)]
    end_sessions: bool,
    #[command(flatten)]
    remote: Remote,
}

async fn disconnect(Disconnect { client, user, end_sessions, remote }: Disconnect) -> anyhow::Result<ExitCode> {
    let wanted = json!({ "client": client, "user": user, "end_sessions": end_sessions });
    let ended = remote.post("/v1/clients/disconnect", &wanted).await?;
    let Disconnected { connections, sessions, warnings } = typed(&ended)?;
    warnings.iter().for_each(|warning| warn(&warning.message));
    if remote.json {
        out(format!("{ended}\n"))?;
    } else {
        eprintln!("Ended connections: {connections}. Deleted sessions: {sessions}.");
    }
    Ok(exit::OK)
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    if let Some(What::Disconnect(wanted)) = args.what {
        return disconnect(wanted).await;
    }
    let query = query_string(&[("after", args.after), ("limit", args.limit.map(|limit| limit.to_string()))]);
    let answer = args.remote.get(&format!("/v1/clients{query}")).await?;
    let items = table::items(&answer);
    if args.remote.json {
        table::print_json(items)?;
    } else {
        let columns = [
            Column("CLIENT", "client"),
            Column("USER", "user"),
            Column("NODE", "node"),
            Column("CONNECTED", "connected"),
            Column("ADDRESS", "address"),
            Column("SUBSCRIPTIONS", "subscriptions"),
            Column("WAITING", "waiting_messages"),
            Column("BYTES", "waiting_bytes"),
            Column("DROPPED", "dropped_messages"),
        ];
        let mut items = items.to_vec();
        for item in &mut items {
            let client: Client = typed(item)?;
            table::set(item, "subscriptions", client.subscriptions.join(" "));
        }
        table::print(&columns, &table::shortened(&items, "subscriptions"))?;
    }
    Ok(exit::OK)
}
