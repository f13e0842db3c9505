//! Routes: the journal of the node.

use millpond_api::journal::{Budgets, Drops, NodeBudget, Restarts};

use crate::{
    Access::{Admin, Viewer},
    Call, LIMIT, Limited, Problem, Route, endpoint, param, peers,
};

async fn budget(call: Call) -> Result<Budgets, Problem> {
    let change = call.params()?;
    let own = NodeBudget { node: call.node().peers.me().name, budget: call.node().journal.budget(change).await? };
    let answers = call.server().ask_peers(peers::BUDGET, &change).await?;
    let warnings = answers.warnings("the estimates");
    let peers = answers.given.into_iter().map(|(peer, budget)| NodeBudget { node: peer.name, budget }).collect();
    Ok(Budgets { own, peers, warnings })
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint(
            "get",
            "/v1/budget",
            Viewer,
            "Estimates how long events and their summaries are kept, at this node and at each other one.",
            budget,
        )
        .params(
            const {
                &[
                    param("raw_bytes", "Estimates with this `retention.raw.max_bytes`."),
                    param("summary_bytes", "Estimates with this `retention.summaries.max_bytes`."),
                ]
            },
        ),
        endpoint("get", "/v1/drops", Viewer, "Lists ranges of deleted records, with the reasons.", |call| async move {
            let asked: Limited = call.params()?;
            Ok(Drops { drops: call.node().journal.drop_ranges(asked.limit()).await? })
        })
        .params(const { &[LIMIT] }),
        endpoint(
            "get",
            "/v1/journal",
            Viewer,
            "Returns sequence numbers, sizes, cursors and quotas of the journal.",
            |call| async move { Ok(call.node().journal.journal().await?) },
        ),
        endpoint(
            "get",
            "/v1/journal/restarts",
            Viewer,
            "Lists the restarts of this node, as far as its journal reaches back.",
            |call| async move { Ok(Restarts { restarts: call.node().journal.restarts().await? }) },
        ),
        endpoint(
            "post",
            "/v1/journal/seal",
            Admin,
            "Stores all events of this node by series now, instead of within the next minutes.",
            |call| async move {
                call.node().journal.seal().await?;
                Ok(call.node().journal.journal().await?)
            },
        ),
    ]
}
