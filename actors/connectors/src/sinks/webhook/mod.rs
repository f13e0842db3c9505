//! The sink `webhook`: a POST request for each load.

use anyhow::Result;
use async_trait::async_trait;
use millpond_core::record::Class;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    Defaults, Kind, Load, Rejected, Setup, Sink, SinkSpec,
    format::{Encode, json},
    http,
};
use crate::problems::Problems;

/// Requests with lines of JSON. `target` is an `http://` or `https://` address. `classes` defaults to `alert` and `pane`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct Settings {}

impl Kind for Settings {
    fn problems(&self, sink: &SinkSpec, check: &mut Problems) {
        check.http("target", &sink.target);
    }

    fn defaults(&self) -> Defaults {
        Defaults { classes: &[Class::Alert, Class::Pane], ..Defaults::default() }
    }

    fn open(&self, setup: Setup) -> Result<Box<dyn Sink>> {
        Ok(Box::new(Webhook(setup)))
    }
}

struct Webhook(Setup);

#[async_trait]
impl Sink for Webhook {
    fn encoding(&self) -> Encode {
        json::line
    }

    async fn deliver(&mut self, load: &Load) -> Result<Rejected> {
        let record = |at| load.message(at).key.rsplit_once('/').unwrap_or_default().0;
        let key = format!("{}..{}", record(0), record(load.len() - 1));
        let headers = [("Content-Type", "application/x-ndjson"), ("Idempotency-Key", &key)];
        http::post(&self.0, load, "Bearer", &headers, load.bodies.clone()).await?.ok()?;
        Ok(Rejected::default())
    }
}
