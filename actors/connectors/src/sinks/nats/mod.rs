//! The sink `nats`.

#[cfg(feature = "nats")]
mod publisher;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Kind, SinkSpec, format::Format};
use crate::{
    address::Scheme,
    problems::{Problems, feature},
};

const SCHEME: Scheme = Scheme("nats", 4222, 4222);

/// NATS JetStream. `target` is `nats://HOST`, or `nats+tls://HOST`. Each message has the `headers`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct Settings {
    /// Encoding of the items. Default: `json`.
    #[serde(default)]
    format: Format,
    /// The subject, with the placeholders `{site}`, `{class}` and `{device}`. Default: `millpond.{class}.{device}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    /// With the format `json`: each message is an array of at most this many items with the same topic. Default: each item is a message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10_000))]
    items_per_message: Option<u16>,
}

impl Kind for Settings {
    fn problems(&self, sink: &SinkSpec, check: &mut Problems) {
        check.built("kind", feature!("nats"));
        check.address("target", &sink.target, SCHEME, &sink.login);
        self.format.problems(sink, check);
        self.format.allows_arrays(self.items_per_message, check);
        check.topic(&self.topic, |topic| !topic.contains(['*', '>', ' ']) && !topic.split('.').any(str::is_empty));
    }

    #[cfg(feature = "nats")]
    fn open(&self, setup: super::Setup) -> anyhow::Result<Box<dyn super::Sink>> {
        Ok(Box::new(publisher::Nats::new(setup, self.clone())))
    }
}
