//! The configuration of sinks. `millpond-connectors` checks and runs them.

use std::collections::BTreeMap;

use millpond_core::{record::Class, time::Span};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sources::settings::Login;

/// A destination for records. It gets each item at least once, with a key that identifies duplicates.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SinkSettings {
    /// Name of the sink: letters, digits, `-` and `_`. The node saves the sink's cursor under this name. With a new
    /// name, it starts at the oldest record.
    pub name: String,
    /// The other system.
    pub kind: SinkKind,
    /// Its address: `kafka://HOST:9092,HOST:9092`, `nats://HOST`, `postgres://HOST/DATABASE` or `mqtt://HOST`, each with
    /// `+tls` after the scheme for TLS. `webhook`, `influxdb` and `prometheus` have an `http://` or `https://` address,
    /// `s3` has `https://HOST/BUCKET/PREFIX`. For `file`, a path that ends in `.ndjson` or `.jsonl`, relative to the data
    /// directory.
    pub target: String,
    /// User, password and certificates.
    #[serde(default)]
    pub login: Login,
    /// Classes of records to deliver: `alert`, `pane`, `raw`. Default: `alert` and `pane` for `file` and `webhook`, `raw`
    /// for `influxdb`, `prometheus` and `sparkplug`, otherwise all three.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub classes: Option<Vec<Class>>,
    /// Sites whose records are delivered; `*` stands for any run of characters. Default: all.
    #[serde(default = "all")]
    pub sites: Vec<String>,
    /// The same for the tenants of the sites in `cloud.sites`. Default: all.
    #[serde(default = "all")]
    pub tenants: Vec<String>,
    /// The same for their regions. Default: all.
    #[serde(default = "all")]
    pub regions: Vec<String>,
    /// The same for devices, and for the keys of panes and alerts. Default: all.
    #[serde(default = "all")]
    pub devices: Vec<String>,
    /// The same for their types, as this node defines them. Default: all.
    #[serde(default = "all")]
    pub device_types: Vec<String>,
    /// The same for metrics. Default: all.
    #[serde(default = "all")]
    pub metrics: Vec<String>,
    /// Metrics whose values are replaced by tokens, and `device` for the names of devices. Default: empty.
    #[serde(default)]
    pub mask: Vec<String>,
    /// A secret of at least 16 characters, required with `mask`. With the same secret, equal values get equal tokens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mask_key: Option<String>,
    /// Encoding of the items for `kafka`, `nats`, `mqtt` and `s3`. Default: `json`.
    #[serde(default)]
    pub format: Format,
    /// The topic or subject, with the placeholders `{site}`, `{class}` and `{device}`. Default: `millpond.{class}` for
    /// `kafka`, `millpond.{class}.{device}` for `nats`, `millpond/{site}/{class}/{device}` for `mqtt`. For `sparkplug`
    /// it is `GROUP/EDGE_NODE`. Default: `millpond/` and the node's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// For `postgres`: the table, which the node creates if it is missing. Default: `millpond`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
    /// For `s3`: the region of the bucket. Default: `us-east-1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// For `mqtt` and `sparkplug`: the client identifier. Default: `millpond-NODE-NAME`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_id: Option<String>,
    /// For `mqtt`: a service whose limits and conventions the node follows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preset: Option<MqttService>,
    /// For `mqtt` and `nats` with the format `json`: each message is an array of at most this many items with the same topic. Default:
    /// each item is a message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10_000))]
    pub items_per_message: Option<u16>,
    /// For `kafka`: the replicas that must have a message. Only with `all` the producer is idempotent. Default: `all`.
    #[serde(default)]
    pub acks: Acks,
    /// For `kafka`: the SASL mechanism for `login.user`. Default: `plain`.
    #[serde(default)]
    pub sasl: Sasl,
    /// For `kafka` (default: `snappy`) and `s3` (`gzip` or `none`; default: `gzip`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compression: Option<Compression>,
    /// Additional headers of HTTP requests, such as `Authorization`, or of messages to Kafka and NATS. Default: empty.
    #[serde(default)]
    pub headers: BTreeMap<String, String>,
    /// The node delivers when the items have about this size before compression. Default: 33554432 (32 MiB) for `s3`,
    /// otherwise 1048576 (1 MiB).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1024, max = 268_435_456))]
    pub batch_bytes: Option<u32>,
    /// How long it waits for more items before it delivers fewer, from 10ms to 1d. Default: 5m for `s3`, otherwise 500ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub batch_wait: Option<Span>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SinkKind {
    File,
    Webhook,
    Kafka,
    Nats,
    Postgres,
    Mqtt,
    Sparkplug,
    Influxdb,
    Prometheus,
    S3,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Format {
    #[default]
    Json,
    Msgpack,
    Protobuf,
    Avro,
    LineProtocol,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MqttService {
    AwsIotCore,
    AzureIotHub,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Acks {
    #[default]
    All,
    Leader,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Sasl {
    #[default]
    Plain,
    #[serde(rename = "scram-sha-256")]
    ScramSha256,
    #[serde(rename = "scram-sha-512")]
    ScramSha512,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Compression {
    None,
    Gzip,
    Snappy,
    Zstd,
}

/// Each tenant has a table in the folder `iceberg/TENANT` of the archive. It can also be in a catalog.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct IcebergSettings {
    /// Where readers find the archive, if not where the node does, such as `file:///mnt/lake`. Default: `cloud.lake`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub location: Option<String>,
    /// Address of a REST catalog, without `/v1`. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub catalog: Option<String>,
    /// The catalog's warehouse, if it has several. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warehouse: Option<String>,
    /// The namespace of the tables, which have the names of the tenants. Default: `millpond`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// For the catalog: a token as `password`, or the identifier and secret of an OAuth client as `user` and `password`.
    pub login: Login,
}

pub(crate) fn all() -> Vec<String> {
    vec!["*".to_owned()]
}
