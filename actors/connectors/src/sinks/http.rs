//! Sinks that get a POST request for each load: webhooks, InfluxDB and Prometheus.

use std::io::Write;

use anyhow::Result;
use async_trait::async_trait;
use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use millpond_client::http::{Call, Response};

use super::{Load, Rejected, Setup, Sink, settings::SinkKind};
use crate::login;

pub struct Webhook(pub Setup);

#[async_trait]
impl Sink for Webhook {
    async fn deliver(&mut self, load: &Load) -> Result<Rejected> {
        let record = |at| load.message(at).key.rsplit_once('/').unwrap_or_default().0;
        let key = format!("{}..{}", record(0), record(load.len() - 1));
        let headers = [("Content-Type", "application/x-ndjson"), ("Idempotency-Key", &key)];
        post(&self.0, load, &headers, load.bodies.clone()).await?.ok()?;
        Ok(Rejected::default())
    }
}

#[cfg(feature = "time-series")]
pub struct TimeSeries(pub Setup);

#[cfg(feature = "time-series")]
#[async_trait]
impl Sink for TimeSeries {
    /// One invalid sample can make a server reject a whole request, so a rejected request is halved. Samples that it
    /// gets twice replace themselves.
    async fn deliver(&mut self, load: &Load) -> Result<Rejected> {
        const LINES: &[(&str, &str)] = &[("Content-Type", "text/plain; charset=utf-8"), ("Content-Encoding", "gzip")];
        const SERIES: &[(&str, &str)] = &[
            ("Content-Type", "application/x-protobuf"),
            ("Content-Encoding", "snappy"),
            ("X-Prometheus-Remote-Write-Version", "0.1.0"),
        ];
        let send = async |body: Bytes| match self.0.settings.kind {
            SinkKind::Influxdb => post(&self.0, load, LINES, gzip(&body)?).await,
            _ => post(&self.0, load, SERIES, snap::raw::Encoder::new().compress_vec(&body)?.into()).await,
        };
        let (mut parts, mut rejected) = (Vec::from_iter(Some(0..load.len())), Rejected::default());
        while let Some(part) = parts.pop() {
            let response = send(load.bodies_of(&part)).await?;
            if !matches!(response.status.as_u16(), 400 | 409 | 413 | 422) {
                response.ok()?;
                continue;
            }
            // If an empty request gets the same response, the address is wrong and not the items.
            if part.len() == load.len() && send(Bytes::new()).await?.problem() == response.problem() {
                anyhow::bail!(response.problem());
            }
            let middle = part.start.midpoint(part.end);
            match part.len() {
                1 => rejected.add(load.message(part.start).key, response.problem()),
                _ => parts.extend([middle..part.end, part.start..middle]),
            }
        }
        Ok(rejected)
    }
}

pub fn gzip(bytes: &[u8]) -> Result<Bytes> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::new(2));
    encoder.write_all(bytes)?;
    Ok(encoder.finish()?.into())
}

async fn post(Setup { node, settings }: &Setup, load: &Load, own: &[(&str, &str)], body: Bytes) -> Result<Response> {
    let scheme = if settings.kind == SinkKind::Influxdb { "Token" } else { "Bearer" };
    let mut headers = Vec::from_iter(settings.headers.clone());
    headers.extend(login::authorization(&node.env, &settings.login, scheme).await?);
    headers.extend(own.iter().map(|(name, value)| (name.to_string(), value.to_string())));
    let call = Call { method: "POST", url: settings.target.clone(), headers, body };
    let client = login::http_client(&node.env, &settings.login, &call.url, load.timeout()).await?;
    Ok(client.fetch(&call, login::RESPONSE_BYTES_MAX).await?)
}
