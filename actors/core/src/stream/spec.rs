//! A stream, as a user defines it.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{description::Since, time::Span};

/// Computes metrics from the events of devices, from other streams or from the results of a window.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StreamSpec {
    /// Name of the stream: letters, digits, `-` and `_`.
    pub name: String,
    /// What it reads. In a device type it reads the type's devices. Default: the events of all devices.
    #[serde(default, skip_serializing_if = "Source::is_all")]
    pub from: Source,
    /// Further devices by a short name, such as `{ meter = "meter-{line}" }`. `meter.power` is then the last `power` of that device
    /// at the time of the event. `{device}`, `{type}`, `{place}`, `{line}`, `{area}` and `{attributes.NAME}` stand for those of the event's
    /// device. Default: empty.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub join: BTreeMap<String, String>,
    /// A CEL condition. Other events have no result. Default: unset.
    #[serde(default, rename = "where", skip_serializing_if = "Option::is_none")]
    pub condition: Option<String>,
    /// The new metrics with their CEL expressions, such as `{ load = "current / rated" }`. `attributes.NAME` is an attribute of the
    /// device, as text. Default: empty, which passes on the whole event.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub set: BTreeMap<String, String>,
    /// With `into`: passes on the event without these metrics, and with those of `set`. Default: empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub drop: Vec<String>,
    /// The units of the new metrics. Default: empty.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub units: BTreeMap<String, String>,
    /// The devices that get the results: a prefix and `{device}`, such as `share.{device}`. `{key}` is the key of a pane. Default:
    /// unset, which adds them to the event itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub into: Option<String>,
    /// How long a result waits for the readings of joined devices, and for metrics that its event lacks, from 100ms to 1m. Later
    /// ones revise it. Default: 2s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bound: Option<Span>,
    /// Also computes the results from this day or time on, such as `2027-03-01`. Default: unset, which means from now on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Since>,
    /// Stores nothing. The site counts how its results differ from those of the stream of the same name without the suffix `--shadow`.
    /// `millpond apply` adds that suffix, and retains the stream that it may replace. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shadow: bool,
}

/// What a stream reads. A device must fit each key that is set.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
#[schemars(rename = "StreamSource")]
pub struct Source {
    /// Devices, or the keys of panes; `*` stands for any run of characters. Default: empty, which means all.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub devices: Vec<String>,
    /// Only devices of these types. Default: empty, which means all.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub device_types: Vec<String>,
    /// Only these machines, and those of these lines and areas. Default: empty, which means all.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub places: Vec<String>,
    /// The results of these streams, instead of what devices send. Default: empty.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub streams: Vec<String>,
    /// The panes of this window instead, with metrics such as `pieces.sum`. A result has the last millisecond of its pane. Default: unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub window: Option<String>,
}

impl Source {
    fn is_all(&self) -> bool {
        *self == Source::default()
    }
}

impl StreamSpec {
    /// What precedes the name of a device in `into`. `None` without `into`, and when that has another form.
    pub fn prefix(&self) -> Option<&str> {
        let into = self.into.as_deref()?;
        let prefix = into.strip_suffix("{device}").or_else(|| into.strip_suffix("{key}"))?;
        Some(prefix).filter(|prefix| !prefix.is_empty() && !prefix.contains(['{', '}']))
    }
}
