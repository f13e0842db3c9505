//! The sink `influxdb`.

use millpond_core::record::Class;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Defaults, Kind, SinkSpec, format::lines, http};
use crate::problems::{Problems, feature};

/// InfluxDB, which gets only the class `raw`. `target` is its `http://` or `https://` address for writes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct Settings {}

impl Kind for Settings {
    fn problems(&self, sink: &SinkSpec, check: &mut Problems) {
        check.built("kind", feature!("time-series"));
        check.http("target", &sink.target);
        check.target_path(&sink.target, "api/v2/write?org=ORG&bucket=BUCKET");
        sink.selection.only_events(check);
    }

    fn defaults(&self) -> Defaults {
        Defaults { classes: &[Class::Raw], ..Defaults::default() }
    }

    #[cfg(feature = "time-series")]
    fn open(&self, setup: super::Setup) -> anyhow::Result<Box<dyn super::Sink>> {
        Ok(Box::new(http::TimeSeries {
            setup,
            encode: lines::line,
            compress: http::gzip,
            token_scheme: "Token",
            headers: &[("Content-Type", "text/plain; charset=utf-8"), ("Content-Encoding", "gzip")],
        }))
    }
}
