//! Writes each load as an object. Its name depends only on its items, so a repetition replaces it.

use std::time::Duration;

use anyhow::{Context, Result};
use async_trait::async_trait;
use millpond_client::http::Call;
use millpond_lake::avro;
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};

use super::{
    Load, Rejected, Setup, Sink, format,
    http::gzip,
    settings::{Compression, Format},
};
use crate::{login, unblock};

pub struct S3(pub Setup);

#[async_trait]
impl Sink for S3 {
    async fn deliver(&mut self, load: &Load) -> Result<Rejected> {
        let (env, settings) = (&self.0.node.env, &self.0.settings);
        let (format, compresses) = (settings.format, settings.compression != Some(Compression::None));
        let (bodies, count) = (load.bodies.clone(), load.len());
        let (body, suffix) = unblock(env, move || match format {
            Format::Avro => Ok((avro::file(format::avro::SCHEMA, &[], count, &bodies).into(), "")),
            _ if compresses => Ok((gzip(&bodies)?, ".gz")),
            _ => Ok((bodies, "")),
        })
        .await?;
        let extension = ["ndjson", "msgpack", "pb", "avro", "lp"][format as usize];

        let (scheme, rest) = settings.target.split_once("://").unwrap_or_default();
        let (host, path) = rest.split_once('/').context("the address has no bucket")?;
        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        let object = format!("{}/{}.{extension}{suffix}", prefix.trim_matches('/'), name(load));
        let region = settings.region.clone().unwrap_or_else(|| "us-east-1".to_owned());
        let bucket = Bucket::new(format!("{scheme}://{host}").parse()?, UrlStyle::Path, bucket.to_owned(), region)?;
        let secret = login::password(env, &settings.login).await?;
        let credentials = settings.login.user.clone().zip(secret).map(|(key, secret)| Credentials::new(key, secret));
        let mut put = bucket.put_object(credentials.as_ref(), object.trim_start_matches('/'));
        for (name, value) in &settings.headers {
            put.headers_mut().insert(name.to_lowercase(), value);
        }
        let url =
            put.sign_with_time(Duration::from_secs(3600), &jiff::Timestamp::from_millisecond(env.wall().as_millis())?);
        let call = Call { method: "PUT", url: url.into(), headers: Vec::from_iter(settings.headers.clone()), body };
        let client = login::http_client(env, &settings.login, &call.url, load.timeout()).await?;
        client.fetch(&call, login::RESPONSE_BYTES_MAX).await?.ok()?;
        Ok(Rejected::default())
    }
}

/// `day=2026-11-20/081500-HASH-ITEMS`, by the earliest item and the least key, which no other load has.
fn name(load: &Load) -> String {
    let time = load.messages().map(|message| message.time).min().unwrap_or_default().to_string();
    let hash = blake3::hash(load.messages().map(|message| message.key).min().unwrap_or_default().as_bytes());
    format!("day={}/{}-{}-{}", &time[..10], time[11..19].replace(':', ""), &hash.to_hex()[..24], load.len())
}
