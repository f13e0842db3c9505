//! What the sinks share that send a POST request for each load.

use std::io::Write;

use anyhow::Result;
use async_trait::async_trait;
use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use millpond_client::http::{Call, Response};

use super::{Load, Rejected, Setup, Sink, format::Encode};
use crate::login;

/// A database of time series.
pub struct TimeSeries {
    pub setup: Setup,
    pub encode: Encode,
    pub compress: fn(&[u8]) -> Result<Bytes>,
    /// Precedes a token in `Authorization`.
    pub token_scheme: &'static str,
    pub headers: &'static [(&'static str, &'static str)],
}

#[async_trait]
impl Sink for TimeSeries {
    fn encoding(&self) -> Encode {
        self.encode
    }

    /// One invalid sample can make a server reject a whole request, so a rejected request is halved. Samples that it
    /// gets twice replace themselves.
    async fn deliver(&mut self, load: &Load) -> Result<Rejected> {
        let send =
            async |body: Bytes| post(&self.setup, load, self.token_scheme, self.headers, (self.compress)(&body)?).await;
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

pub async fn post(
    Setup { node, spec }: &Setup,
    load: &Load,
    scheme: &str,
    own: &[(&str, &str)],
    body: Bytes,
) -> Result<Response> {
    let mut headers = Vec::from_iter(spec.headers.clone());
    headers.extend(login::authorization(&node.env, &spec.login, scheme).await?);
    headers.extend(own.iter().map(|(name, value)| (name.to_string(), value.to_string())));
    let call = Call { method: "POST", url: spec.target.clone(), headers, body };
    let client = login::http_client(&node.env, &spec.login, &call.url, load.timeout()).await?;
    Ok(client.fetch(&call, login::RESPONSE_BYTES_MAX).await?)
}
