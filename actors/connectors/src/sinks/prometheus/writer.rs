//! Sends samples by remote write, and finds out with few requests which ones are too old for the server.

use anyhow::Result;
use millpond_client::http::Response;
use millpond_core::time::Span;
use millpond_macros::boxed_async;

use super::remote_write;
use crate::sinks::{
    Answers, Part, Refusal, Sink,
    format::Encode,
    http::{Dialect, Endpoint},
};

pub const DIALECT: Dialect = Dialect {
    compress: |body| Ok(snap::raw::Encoder::new().compress_vec(&body)?.into()),
    token_scheme: "Bearer",
    headers: &[
        ("Content-Type", "application/x-protobuf"),
        ("Content-Encoding", "snappy"),
        ("X-Prometheus-Remote-Write-Version", "0.1.0"),
    ],
};
/// Prometheus refuses what is an hour older than its newest sample, so a probe must not be far ahead of the items.
const PROBE_AHEAD_MAX: Span = Span::from_secs(1800);

pub struct Prometheus(pub Endpoint);

impl Prometheus {
    /// How many of the first items are too old. An item is no probe: it would shut out the earlier ones of its series.
    async fn count_old(&self, Part { load, items, .. }: Part<'_>, answers: &mut Answers) -> Result<usize> {
        let (mut old, mut young) = (0, items.len());
        while old < young {
            let is_near = |item: &usize| load.time(*item).since(load.time(items[old])) <= PROBE_AHEAD_MAX;
            let near = items[old..].iter().take_while(|item| is_near(item)).count();
            let at = if young < items.len() { old.midpoint(young) } else { old + near - 1 };
            let probe = remote_write::probe(load.time(items[at]));
            if is_too_old(&self.0.post(probe.into(), &[], answers).await?) {
                old = at + 1;
            } else {
                young = at;
            }
        }
        Ok(old)
    }
}

#[boxed_async]
impl Sink for Prometheus {
    fn encoding(&self) -> Encode {
        remote_write::series
    }

    async fn send(&mut self, part: Part<'_>, answers: &mut Answers) -> Result<()> {
        let response = self.0.post(part.body(), &[], answers).await?;
        if is_too_old(&response)
            && let old @ 1.. = self.count_old(part, answers).await?
        {
            answers.refuse(&part.items[..old], Refusal::AllInvalid, response.problem());
            return Ok(());
        }
        self.0.judge(part.items, response, answers).await
    }

    async fn test(&mut self) -> Result<()> {
        self.0.test().await
    }
}

fn is_too_old(response: &Response) -> bool {
    let says = |words| response.problem().contains(words);
    response.status.is_client_error() && (says("out of bounds") || says("too old"))
}
