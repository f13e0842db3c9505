//! MQTT topics whose messages are not stored.

use millpond_gateway::untaken::UntakenTopic;
use schemars::JsonSchema;
use serde::Serialize;

use crate::{Access::Viewer, LIMIT, Limited, Route, endpoint};

/// Topics, those with most messages first.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Topics {
    pub topics: Vec<UntakenTopic>,
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint(
            "get",
            "/v1/topics",
            Viewer,
            "Lists MQTT topics whose messages are not stored, with their rate, the last payload, and the entry that would store them.",
            |call| async move {
                let asked: Limited = call.params()?;
                Ok(Topics { topics: call.broker().untaken.list(asked.limit()) })
            },
        )
        .params(const { &[LIMIT] }),
    ]
}
