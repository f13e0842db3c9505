//! `millpond actors`.

use std::process::ExitCode;

use millpond_api::actors::{ActorState, Actors};
use millpond_core::time::Timestamp;
use serde_json::json;

use crate::{
    commands::{
        out,
        remote::Remote,
        table::{self, Column},
    },
    exit,
};

/// Show the supervision tree of a node
///
/// RUNNING is the number of actors: those of devices are summed up, and one that waits for its restart has 0. MAILBOX is the number of messages that wait.
/// If it stays high, that actor is what slows the node down. RESTARTS counts failures since the node started.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond actors
  millpond actors --url http://south:8080 --json")]
pub struct Args {
    #[command(flatten)]
    remote: Remote,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let response: Actors = args.remote.get_typed("/v1/actors").await?;
    out(if args.remote.json { serde_json::to_string(&response)? + "\n" } else { tree(&response.actors) })?;
    Ok(exit::OK)
}

/// A table with a line for each actor and each group, indented by its depth.
pub fn tree(actors: &[ActorState]) -> String {
    let mut rows = Vec::new();
    let mut above: &[String] = &[];
    for actor in actors {
        let shared = above.iter().zip(&actor.path).take_while(|(one, other)| one == other).count();
        for (depth, name) in actor.path.iter().enumerate().skip(shared) {
            let name = format!("{}{name}", "· ".repeat(depth));
            rows.push(match depth + 1 == actor.path.len() {
                true => row(name, actor),
                false => json!({ "name": name, "running": "", "mailbox": "", "restarts": "", "failure": "" }),
            });
        }
        above = &actor.path;
    }
    let columns = [
        Column("ACTOR", "name"),
        Column("RUNNING", "running"),
        Column("MAILBOX", "mailbox"),
        Column("RESTARTS", "restarts"),
        Column("LAST FAILURE", "failure"),
    ];
    table::render(&columns, &rows)
}

fn row(name: String, ActorState { running, mailbox, restarts, last_failure, .. }: &ActorState) -> serde_json::Value {
    let failure = last_failure.as_ref().map(|last| format!("{}: {}", Timestamp::from_millis(last.at), last.message));
    json!({ "name": name, "running": running, "mailbox": mailbox, "restarts": restarts, "failure": failure.unwrap_or_default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_named_once_above_its_actors() {
        let actor = |path: &str| ActorState {
            path: path.split('/').map(str::to_owned).collect(),
            running: 1,
            mailbox: 0,
            restarts: 0,
            last_failure: None,
        };
        let text = tree(&["root", "root/pipeline/alerts", "root/pipeline/shard"].map(actor));
        let names = Vec::from_iter(text.lines().skip(1).map(|line| line.trim_end_matches(['0', '1', ' ', '-'])));
        assert_eq!(names, ["root", "· pipeline", "· · alerts", "· · shard"]);
    }
}
