//! The sink `prometheus`.

#[cfg(feature = "time-series")]
mod remote_write;

use millpond_core::record::Class;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Defaults, Kind, SinkSpec, http};
use crate::problems::{Problems, feature};

const HEADERS: &[(&str, &str)] = &[
    ("Content-Type", "application/x-protobuf"),
    ("Content-Encoding", "snappy"),
    ("X-Prometheus-Remote-Write-Version", "0.1.0"),
];

/// A receiver of Prometheus remote write, which gets only the class `raw`. `target` is its `http://` or `https://` address.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct Settings {}

impl Kind for Settings {
    fn problems(&self, sink: &SinkSpec, check: &mut Problems) {
        check.built("kind", feature!("time-series"));
        check.http("target", &sink.target);
        check.target_path(&sink.target, "api/v1/write");
        sink.selection.only_events(check);
    }

    fn defaults(&self) -> Defaults {
        Defaults { classes: &[Class::Raw], ..Defaults::default() }
    }

    #[cfg(feature = "time-series")]
    fn open(&self, setup: super::Setup) -> anyhow::Result<Box<dyn super::Sink>> {
        let compress = |body: &[u8]| Ok(snap::raw::Encoder::new().compress_vec(body)?.into());
        Ok(Box::new(http::TimeSeries {
            setup,
            encode: remote_write::series,
            compress,
            token_scheme: "Bearer",
            headers: HEADERS,
        }))
    }
}
