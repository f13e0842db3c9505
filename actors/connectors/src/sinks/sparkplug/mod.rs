//! The sink `sparkplug`.

#[cfg(feature = "sparkplug")]
mod devices;
#[cfg(feature = "sparkplug")]
mod edge_node;
#[cfg(feature = "sparkplug")]
pub mod relay;

use millpond_core::record::Class;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Defaults, Kind, Order, SinkSpec};
use crate::{
    address::MQTT,
    problems::{Problems, feature},
};

/// An edge node of Sparkplug B, which has only the class `raw`. `target` is `mqtt://HOST`, or `mqtt+tls://HOST`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct Settings {
    /// `GROUP/EDGE_NODE`. The nodes of a site are then one edge node. Default: `millpond/` and the node's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
}

impl Kind for Settings {
    fn problems(&self, sink: &SinkSpec, check: &mut Problems) {
        check.built("kind", feature!("sparkplug"));
        check.address("target", &sink.target, MQTT, &sink.login);
        sink.selection.only_events(check);
        if let Some(topic) = &self.topic {
            let is_plain = !topic.contains(['+', '#', '{', '}']) && !topic.contains(char::is_control);
            let is_valid = is_plain && topic.split('/').map(str::is_empty).eq([false; 2]);
            check.that(
                is_valid,
                "topic",
                &format!("\"{topic}\" is not a valid topic for this kind"),
                "use GROUP/EDGE_NODE",
            );
        }
    }

    fn defaults(&self) -> Defaults {
        Defaults { classes: &[Class::Raw], order: Order::OnlyJournal, ..Defaults::default() }
    }

    #[cfg(feature = "sparkplug")]
    fn open(&self, setup: super::Setup) -> anyhow::Result<Box<dyn super::Sink>> {
        Ok(Box::new(relay::Relay::new(setup, self.clone())))
    }
}
