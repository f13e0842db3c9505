//! The sinks of all nodes.

use millpond_api::sinks::{RefusedItem, Sink, SinkAction, SinkOutcome, SinkOutcomes};
use millpond_query::warnings::Warnings;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    Access::{Admin, Operator},
    Call, Code, JsonBody, LIMIT, Problem, Route, Server, endpoint, endpoint_with_body, limit,
    params::parse_time,
    peers,
};

const OBJECT: &str = "sinks/{sink}";

#[derive(Serialize, JsonSchema)]
struct Sinks {
    sinks: Vec<Sink>,
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    warnings: Warnings,
}

#[derive(Serialize, JsonSchema)]
struct RefusedItems {
    refused: Vec<RefusedItem>,
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    warnings: Warnings,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct SinkSkip {
    /// Skips only the items of topics that the destination does not take. Default: false.
    #[serde(default)]
    only_waiting_topics: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct SinkRewind {
    /// A time in RFC 3339, or ms since 1970.
    to: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct RefusedKeys {
    /// Default: all.
    #[serde(default)]
    keys: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Page {
    limit: Option<usize>,
}

async fn list(call: Call) -> Result<Sinks, Problem> {
    let answers = call.server().ask_peers(peers::SINKS, &()).await?;
    let (mut sinks, warnings) = (call.node().sinks.sinks(), answers.warnings("sinks"));
    sinks.extend(answers.given.into_iter().flat_map(|(_, sinks)| sinks));
    sinks.sort_by(|a, b| (&a.name, &a.node).cmp(&(&b.name, &b.node)));
    Ok(Sinks { sinks, warnings })
}

async fn refused(call: Call) -> Result<RefusedItems, Problem> {
    let (sink, limit) = (call.path("sink"), limit(call.params::<Page>()?.limit));
    let page = peers::RefusedPage { sink: sink.to_owned(), limit };
    let answers = call.server().ask_peers(peers::REFUSED, &page).await?;
    let (own, warnings) = (call.node().sinks.refused(sink, limit), answers.warnings("refused items"));
    let lists = Vec::from_iter(answers.given.into_iter().filter_map(|(_, list)| list).chain(own));
    if lists.is_empty() {
        return Err(unknown(sink));
    }
    let mut refused = lists.concat();
    refused.sort_by_key(|item| std::cmp::Reverse(item.refused_at));
    refused.truncate(limit);
    Ok(RefusedItems { refused, warnings })
}

async fn act(call: Call, action: SinkAction) -> Result<SinkOutcomes, Problem> {
    let (server, sink) = (call.server(), call.path("sink"));
    let request = peers::ActionOn { sink: sink.to_owned(), action: action.clone() };
    let of_peers = server.ask_peers(peers::SINK_ACTION, &request);
    let (own, answers) = futures_util::future::join(act_here(server, sink, action), of_peers).await;
    let answers = answers?;
    let mut outcomes = Vec::from_iter(answers.given.into_iter().filter_map(|(_, outcome)| outcome).chain(own));
    if outcomes.is_empty() {
        return Err(unknown(sink));
    }
    for (peer, why) in answers.missing {
        outcomes.push(SinkOutcome { node: peer.name, ok: false, message: why.to_string() });
    }
    outcomes.sort_by(|a, b| a.node.cmp(&b.node));
    Ok(SinkOutcomes { outcomes })
}

pub(crate) async fn act_here(server: &Server, sink: &str, action: SinkAction) -> Option<SinkOutcome> {
    let (done, node) = (server.node.sinks.act(sink, action).await?, server.node.peers.me().name);
    Some(SinkOutcome { node, ok: done.is_ok(), message: done.unwrap_or_else(|error| error.to_string()) })
}

fn unknown(sink: &str) -> Problem {
    let problem = Problem::new(Code::NotFound).because(format!("no node that responds has a sink named `{sink}`"));
    problem.with("hint", "`millpond sinks` lists the sinks")
}

async fn rewind(call: Call, JsonBody(SinkRewind { to }): JsonBody<SinkRewind>) -> Result<SinkOutcomes, Problem> {
    let invalid = || Problem::new(Code::BadRequestBody).because("`to` is not a time such as 2026-11-20T08:00:00Z");
    act(call, SinkAction::Rewind { to: parse_time(&to).ok_or_else(invalid)? }).await
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint("get", "/v1/sinks", Operator, "Lists the sinks of all nodes, with state, lag and last error.", list),
        endpoint(
            "get",
            "/v1/sinks/{sink}/refused",
            Admin,
            "Lists the items that a destination has refused, newest first.",
            refused,
        )
        .params(&[LIMIT]),
        endpoint(
            "post",
            "/v1/sinks/{sink}/test",
            Admin,
            "Logs in at the destination from every node, and ends pauses after failures.",
            |call| act(call, SinkAction::Test),
        )
        .object(OBJECT),
        endpoint_with_body(
            "post",
            "/v1/sinks/{sink}/skip",
            Admin,
            "Passes what waits for a sink, and counts it as lost.",
            |call, JsonBody(SinkSkip { only_waiting_topics })| act(call, SinkAction::Skip { only_waiting_topics }),
        )
        .object(OBJECT),
        endpoint_with_body("post", "/v1/sinks/{sink}/rewind", Admin, "Resends the items from a time on.", rewind)
            .object(OBJECT),
        endpoint_with_body(
            "post",
            "/v1/sinks/{sink}/resubmit",
            Admin,
            "Resends refused items.",
            |call, JsonBody(RefusedKeys { keys })| act(call, SinkAction::Resubmit { keys }),
        )
        .object(OBJECT),
        endpoint_with_body(
            "post",
            "/v1/sinks/{sink}/discard",
            Admin,
            "Deletes refused items, and counts them as lost.",
            |call, JsonBody(RefusedKeys { keys })| act(call, SinkAction::Discard { keys }),
        )
        .object(OBJECT),
    ]
}
