//! Device types and their schemas, as a user defines them.

use std::{collections::BTreeMap, sync::Arc};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    Importance,
    template::{MachineDefaults, Template, TypeComputed},
};
use crate::{
    admission::Dedup, description::Scalar, plant::TileSpec, rule::RuleSpec, sampling::SamplingSpec, value::ValueType,
};

/// A kind of device or machine. A device has the type that its entry in `plant.machines` names, or else the first one in
/// the file whose patterns match its name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DeviceTypeSpec {
    /// Name of the type: letters, digits, `-` and `_`.
    pub name: String,
    /// Patterns of device names with `*` for any run of characters, such as `press-*`. Default: empty.
    #[serde(default)]
    pub devices: Vec<String>,
    /// Name of the schema that events of these devices must satisfy. Default: unset, all events are accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema: Option<String>,
    /// Name of a schema on trial. It rejects nothing, and the node counts the accepted events that it would reject.
    /// Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trial: Option<String>,
    /// Name of the entry of `formats` by which the payloads of these devices are read, where their topic or URL names the
    /// device. Default: unset, a payload is recognized by its content.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<String>,
    /// When the node treats events of these devices as duplicates. Default: `ingest.dedup`, which has the same values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dedup: Option<Dedup>,
    /// Time zone of times without an offset, such as `Europe/Berlin`. Default: `ingest.time_zone`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// `low`, `normal` or `critical`. Summaries of less important metrics lose detail first. Critical devices have
    /// reserves of memory and disk, and their commits do not wait. Default: `normal`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub importance: Option<Importance>,
    /// Values that the node acknowledges without storing them, unless their device has an open alert. For each metric
    /// the first matching entry applies. Critical metrics and those that a rule reads are always stored. Default: empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sampling: Vec<SamplingSpec>,
    /// The source of each machine that names this type: the keys of an entry of `[sources]`, and its `kind`, such as
    /// `modbus`. `${name}` stands for the machine, and `${address}` for its parameter `address`. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<Template>,
    /// The same for an entry of `[[mqtt.topics]]`. Its device is the machine. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<Template>,
    /// The values of parameters that a machine does not give. Default: empty.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub parameters: BTreeMap<String, Scalar>,
    /// What its devices have in common. A machine can override each key. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<Arc<MachineDefaults>>,
    /// Metrics that the node computes for its devices. Default: empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub computed: Vec<TypeComputed>,
    /// Streams over its devices, with the keys of `[[streams]]`. Default: empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub streams: Vec<crate::stream::StreamSpec>,
    /// Rules for its devices, with the keys of `[[rules]]`. Default: empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rules: Vec<RuleSpec>,
    /// The tiles of each machine's dashboard, in which `${name}` stands for the machine. Default: empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dashboard: Vec<TileSpec>,
    /// The machines that name this type. The [`Plant`](crate::plant::Plant) fills them in.
    #[serde(skip)]
    pub members: Vec<String>,
}

/// A versioned description of events. A change may add metrics and widen ranges. It must not change types or units, or
/// make an optional metric required: such a schema needs a new name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SchemaSpec {
    /// Name of the schema: letters, digits, `-` and `_`.
    pub name: String,
    /// Version, from 1. Raise it with each change.
    pub version: u32,
    /// Metrics by name.
    pub metrics: BTreeMap<String, MetricSpec>,
    /// Whether events may carry metrics that are not listed. Default: true.
    #[serde(default = "default_true")]
    pub additional: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MetricSpec {
    /// `f64`, `i64`, `bool`, `text` or `bytes`.
    #[serde(rename = "type")]
    pub value_type: ValueType,
    /// Unit, such as `Cel`, `bar` or `mm/s`. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// Lowest accepted value. Default: unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min: Option<f64>,
    /// Highest accepted value. Default: unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max: Option<f64>,
    /// Whether every event must contain this metric. Default: false.
    #[serde(default)]
    pub required: bool,
    /// `low`, `normal` or `critical`. A critical metric makes its devices critical. Default: that of the device type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub importance: Option<Importance>,
}

fn default_true() -> bool {
    true
}
