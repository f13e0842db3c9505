//! What a rule would have done.

use millpond_core::time::{Span, Timestamp};
use millpond_query::warnings::Warnings;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::http::{Access::Viewer, At, DefinitionBody, END, Route, START, endpoint_with_body};

const DEFAULT_RANGE: Span = Span::from_secs(7 * 86_400);

/// The alerts that a rule would have raised. Times are in epoch milliseconds.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Preview {
    pub alerts: Vec<PreviewedAlert>,
    /// Number of events or panes that were read.
    pub events: u64,
    pub start: i64,
    pub end: i64,
    /// There are too many events or alerts: the rest is missing.
    pub truncated: bool,
    #[serde(default, skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct PreviewedAlert {
    /// The device, or the key of the pane.
    pub key: String,
    pub since: i64,
    pub fired: i64,
    pub resolved: Option<i64>,
    pub peak: f64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Range {
    start: Option<At>,
    end: Option<At>,
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint_with_body(
            "post",
            "/v1/rules/preview",
            Viewer,
            "Runs a rule, as TOML or JSON, over stored events, and returns the alerts that it would have raised.",
            |call, DefinitionBody(text)| async move {
                let Range { start, end } = call.params()?;
                let end = end.map_or(call.wall(), |At(end)| end);
                let start = start.map_or(Timestamp(end.0.saturating_sub(DEFAULT_RANGE.0)), |At(start)| start);
                Ok(call.node().preview_rule(&text, start, end).await?)
            },
        )
        .changes_nothing()
        .params(const { &[START, END] }),
    ]
}
