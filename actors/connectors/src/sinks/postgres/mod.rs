//! The sink `postgres`.

#[cfg(feature = "postgres")]
mod writer;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Kind, SinkSpec};
use crate::{
    address::Scheme,
    problems::{Problems, feature},
};

const SCHEME: Scheme = Scheme("postgres", 5432, 5432);

/// PostgreSQL or TimescaleDB. `target` is `postgres://HOST/DATABASE`, or `postgres+tls://…`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct Settings {
    /// The table, which the node creates if it is missing. Default: `millpond`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    table: Option<String>,
}

impl Kind for Settings {
    fn problems(&self, sink: &SinkSpec, check: &mut Problems) {
        check.built("kind", feature!("postgres"));
        check.address("target", &sink.target, SCHEME, &sink.login);
        check.target_path(&sink.target, "DATABASE");
    }

    #[cfg(feature = "postgres")]
    fn open(&self, setup: super::Setup) -> anyhow::Result<Box<dyn super::Sink>> {
        Ok(Box::new(writer::Postgres { setup, settings: self.clone(), connection: None }))
    }
}
