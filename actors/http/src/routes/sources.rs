//! The sources of all nodes.

use millpond_api::sources::Source;
use millpond_query::warnings::Warnings;
use schemars::JsonSchema;
use serde::Serialize;

use crate::{Access::Operator, Call, Problem, Route, endpoint, peers};

#[derive(Serialize, JsonSchema)]
pub(super) struct Sources {
    pub sources: Vec<Source>,
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    warnings: Warnings,
}

pub(super) async fn list(call: Call) -> Result<Sources, Problem> {
    let answers = call.server().ask_peers(peers::SOURCES, &()).await?;
    let (mut sources, warnings) = (call.node().sources.sources(), answers.warnings("sources"));
    sources.extend(answers.given.into_iter().flat_map(|(_, sources)| sources));
    sources.sort_by(|a, b| (&a.name, &a.node).cmp(&(&b.name, &b.node)));
    Ok(Sources { sources, warnings })
}

pub(super) fn routes() -> Vec<Route> {
    let summary = "Lists the sources of all nodes: when they last stored something, and which items fail.";
    vec![endpoint("get", "/v1/sources", Operator, summary, list)]
}
