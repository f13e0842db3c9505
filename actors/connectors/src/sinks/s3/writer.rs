//! Writes each load as an object. Its name depends only on its items, so a repetition replaces it.

use std::time::Duration;

use anyhow::{Context, Result};
use async_trait::async_trait;
use millpond_client::http::Call;
use millpond_lake::avro;
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};

use super::{ObjectCompression, Settings};
use crate::{
    login,
    sinks::{
        Load, Rejected, Setup, Sink,
        cursors::{self, Cursors},
        format::{self, Encode, Format},
        http::gzip,
    },
    unblock,
};

pub struct S3 {
    pub setup: Setup,
    pub settings: Settings,
}

impl S3 {
    /// The file with the end of the last load that was begun.
    fn planned_path(&self) -> String {
        format!("sinks/{}.next", self.setup.spec.name)
    }
}

#[async_trait]
impl Sink for S3 {
    fn encoding(&self) -> Encode {
        match self.settings.format {
            Format::Json => format::json::line,
            Format::Protobuf => format::protobuf::in_list,
            other => other.encoding(),
        }
    }

    /// An object is named after its records. A repeated one must have the same, so that it replaces the first.
    async fn planned(&mut self) -> Result<Cursors> {
        cursors::load(&self.setup.node.env, &self.planned_path()).await
    }

    async fn plan(&mut self, end: &Cursors) -> Result<()> {
        cursors::save(&self.setup.node.env, &self.planned_path(), end).await
    }

    async fn deliver(&mut self, load: &Load) -> Result<Rejected> {
        let (env, spec, settings) = (&self.setup.node.env, &self.setup.spec, &self.settings);
        let (format, compresses) = (settings.format, settings.compression != Some(ObjectCompression::None));
        let (bodies, count) = (load.bodies.clone(), load.len());
        let (body, suffix) = unblock(env, move || match format {
            Format::Avro => Ok((avro::file(format::avro::SCHEMA, &[], count, &bodies).into(), "")),
            _ if compresses => Ok((gzip(&bodies)?, ".gz")),
            _ => Ok((bodies, "")),
        })
        .await?;
        let extension = ["ndjson", "msgpack", "pb", "avro", "lp"][format as usize];

        let (scheme, rest) = spec.target.split_once("://").unwrap_or_default();
        let (host, path) = rest.split_once('/').context("the address has no bucket")?;
        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        let object = format!("{}/{}.{extension}{suffix}", prefix.trim_matches('/'), name(load));
        let region = settings.region.clone().unwrap_or_else(|| "us-east-1".to_owned());
        let bucket = Bucket::new(format!("{scheme}://{host}").parse()?, UrlStyle::Path, bucket.to_owned(), region)?;
        let secret = login::password(env, &spec.login).await?;
        let credentials = spec.login.user.clone().zip(secret).map(|(key, secret)| Credentials::new(key, secret));
        let mut put = bucket.put_object(credentials.as_ref(), object.trim_start_matches('/'));
        for (name, value) in &spec.headers {
            put.headers_mut().insert(name.to_lowercase(), value);
        }
        let url =
            put.sign_with_time(Duration::from_secs(3600), &jiff::Timestamp::from_millisecond(env.wall().as_millis())?);
        let call = Call { method: "PUT", url: url.into(), headers: Vec::from_iter(spec.headers.clone()), body };
        let client = login::http_client(env, &spec.login, &call.url, load.timeout()).await?;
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
