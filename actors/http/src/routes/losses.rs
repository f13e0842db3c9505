//! The records of losses of all nodes.

use std::{cmp::Reverse, collections::BTreeMap};

use millpond_api::peers::Answers;
use millpond_core::losses::{LossEntry, LossKind};
use millpond_query::{ApiError, warnings::Warnings};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Access::Operator, Call, JsonBody, Problem, Route, Server, endpoint, endpoint_with_body, peers};

/// The latest first.
#[derive(Serialize, JsonSchema)]
pub(crate) struct DataLosses {
    pub losses: Vec<DataLoss>,
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    warnings: Warnings,
}

/// Acknowledged data that a node has discarded.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct DataLoss {
    node: String,
    pub what: LossKind,
    pub count: u64,
    /// A client, a sink, a receiver, a file or a node. Empty for the node's own store.
    pub whose: String,
    why: String,
    /// The same as a phrase.
    message: String,
    /// In epoch milliseconds.
    first: i64,
    last: i64,
    /// It rises with each change at its node.
    revision: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SeenLosses {
    /// By node, the highest `revision` that was seen. Later losses stay open. Default: all are acknowledged.
    revisions: Option<BTreeMap<String, u64>>,
}

impl DataLoss {
    fn new(node: &str, entry: &LossEntry) -> DataLoss {
        DataLoss {
            node: node.to_owned(),
            what: entry.cause.what,
            count: entry.count(),
            whose: entry.cause.whose.clone(),
            why: entry.cause.why.clone(),
            message: entry.to_string(),
            first: entry.first.as_millis(),
            last: entry.last.as_millis(),
            revision: entry.revision,
        }
    }
}

impl DataLosses {
    fn new(mut losses: Vec<DataLoss>, of_peers: Answers<Vec<DataLoss>>) -> DataLosses {
        let warnings = of_peers.warnings("losses");
        losses.extend(of_peers.given.into_iter().flat_map(|(_, losses)| losses));
        losses.sort_by_key(|loss| Reverse(loss.last));
        DataLosses { losses, warnings }
    }
}

pub(crate) fn here(server: &Server) -> Vec<DataLoss> {
    let me = server.node.peers.me().name;
    server.env.losses.lock().open().map(|entry| DataLoss::new(&me, entry)).collect()
}

pub(super) async fn of_site(server: &Server) -> Result<DataLosses, ApiError> {
    Ok(DataLosses::new(here(server), server.ask_peers(peers::LOSSES, &()).await?))
}

pub(crate) async fn acknowledge_here(server: &Server, seen: &SeenLosses) -> Result<Vec<DataLoss>, ApiError> {
    let me = server.node.peers.me().name;
    let revision = seen.revisions.as_ref().map_or(u64::MAX, |all| all.get(&me).copied().unwrap_or(0));
    let closed = server.env.losses.lock().acknowledge(revision);
    if !closed.is_empty() && !server.env.save_losses().await {
        return Err(ApiError::Failed(format!("the disk of {me} has not stored the acknowledgement yet")));
    }
    Ok(closed.iter().map(|entry| DataLoss::new(&me, entry)).collect())
}

async fn acknowledge(call: Call, JsonBody(seen): JsonBody<SeenLosses>) -> Result<DataLosses, Problem> {
    let here = acknowledge_here(call.server(), &seen).await?;
    Ok(DataLosses::new(here, call.server().ask_peers(peers::ACKNOWLEDGE_LOSSES, &seen).await?))
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint(
            "get",
            "/v1/losses",
            Operator,
            "Lists the acknowledged data that the nodes have discarded, until a person acknowledges the loss.",
            |call| async move { Ok(of_site(call.server()).await?) },
        ),
        endpoint_with_body(
            "post",
            "/v1/losses/acknowledge",
            Operator,
            "Acknowledges the losses of all nodes, and returns them. Health and the alert then no longer name them.",
            acknowledge,
        ),
    ]
}
