//! Routes: what a rule or a stream would have done.

use millpond_core::time::{Span, Timestamp};
use serde::Deserialize;

use crate::{Access::Viewer, At, DefinitionBody, END, Route, START, endpoint_with_body};

const DEFAULT_RANGE: Span = Span::from_secs(7 * 86_400);

const RANGE_OF_STREAMS: Span = Span::from_secs(86_400);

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
                Ok(call.node().queries.preview_rule(&text, start, end).await?)
            },
        )
        .changes_nothing()
        .params(const { &[START, END] }),
        endpoint_with_body(
            "post",
            "/v1/streams/preview",
            Viewer,
            "Runs a stream, as TOML or JSON, over stored events, and returns its latest results.",
            |call, DefinitionBody(text)| async move {
                let Range { start, end } = call.params()?;
                let end = end.map_or(call.wall(), |At(end)| end);
                let start = start.map_or(end.saturating_sub(RANGE_OF_STREAMS), |At(start)| start);
                Ok(call.node().queries.preview_stream(&text, start, end).await?)
            },
        )
        .changes_nothing()
        .params(const { &[START, END] }),
    ]
}
