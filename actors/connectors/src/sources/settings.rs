//! The configuration of sources. `millpond-connectors` checks and runs them.

use std::{collections::BTreeMap, net::SocketAddr};

use millpond_core::time::Span;
use millpond_gateway::mqtt::TopicSettings;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sinks::settings::all;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Sources {
    /// Devices whose registers the node reads.
    pub modbus: Vec<ModbusSource>,
    /// OPC UA servers to which the node subscribes.
    pub opcua: Vec<OpcuaSource>,
    /// Brokers at which the node is a host application for Sparkplug B.
    pub sparkplug: Vec<SparkplugSource>,
    /// Other MQTT brokers to which the node subscribes.
    pub mqtt: Vec<MqttSource>,
    /// Endpoints with metrics in the text format of Prometheus.
    pub prometheus: Vec<HttpSource>,
    /// Addresses that respond with JSON or another payload.
    pub http: Vec<HttpSource>,
    /// UDP ports for devices that use CoAP.
    pub coap: Vec<CoapSource>,
}

/// How the node logs in to a server, and how it recognizes it. It reads the files for each connection.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Login {
    /// The user; for S3 the identifier of the access key. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The password or secret key; without a user, a token. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
    /// File with the password, in place of `password`. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_file: Option<String>,
    /// PEM file with certificates to trust for TLS, besides those of Mozilla's list. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// PEM file with the node's client certificate for TLS. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<String>,
    /// PEM file with its private key. Default: `certificate`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
}

/// A Modbus device. Devices with the same `url` share one connection.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ModbusSource {
    /// Name of the device: letters, digits, `-` and `_`.
    pub name: String,
    /// `tcp://HOST:502`, `rtu:///dev/ttyUSB0`, or `rtu+tcp://HOST:PORT` for a converter that passes RTU frames.
    pub url: String,
    /// The unit identifier, which manuals also call slave address. Default: 1.
    #[serde(default = "one")]
    pub unit_id: u8,
    /// For a serial port: speed, data bits, parity and stop bits. Default: `19200 8E1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub serial: Option<String>,
    /// How often the node reads the registers. At least 10ms. Default: 1s.
    #[serde(default = "seconds::<1>")]
    pub every: Span,
    /// How long it waits for a response. Default: 2s.
    #[serde(default = "seconds::<2>")]
    pub timeout: Span,
    /// Order of the bytes in numbers, where `a` is the highest: `cdab` swaps words, `badc` the bytes in them. Default: `abcd`.
    #[serde(default)]
    pub order: ByteOrder,
    /// Maximum number of registers in one request. The node also splits requests that the device rejects. Default: 125.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 125))]
    pub registers_max: Option<u16>,
    /// The values to read.
    pub registers: Vec<Register>,
}

/// One value of a Modbus device.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Register {
    /// Name of the metric.
    pub name: String,
    /// The address in the request, from 0. What a manual calls 40001 is the address 0 in the table `holding`.
    pub address: u16,
    /// Default: `holding`.
    #[serde(default)]
    pub table: RegisterTable,
    /// Numbers of 32 and 64 bits take two and four registers. Coils and discrete inputs are always booleans. Default: `u16`.
    #[serde(default, rename = "type")]
    pub value_type: RegisterType,
    /// For `text`: the number of registers. Default: 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 120))]
    pub length: Option<u16>,
    /// Reads one bit of the number as a boolean; 0 is the lowest. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 63))]
    pub bit: Option<u8>,
    /// Default: that of the device.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order: Option<ByteOrder>,
    /// The value is the number times `scale`, plus `offset`. Default: 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scale: Option<f64>,
    /// Default: 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<f64>,
    /// Unit of the value, such as `Cel`. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// Default: that of the device.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub every: Option<Span>,
    /// Whether the command `write` may change it. Default: false.
    #[serde(default)]
    pub writable: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RegisterTable {
    #[default]
    Holding,
    Input,
    Coil,
    Discrete,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RegisterType {
    #[default]
    U16,
    I16,
    U32,
    I32,
    U64,
    I64,
    F32,
    F64,
    Text,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ByteOrder {
    #[default]
    Abcd,
    Cdab,
    Badc,
    Dcba,
}

/// An OPC UA server, which is one device.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OpcuaSource {
    /// Name of the device: letters, digits, `-` and `_`.
    pub name: String,
    /// `opc.tcp://HOST:4840`, possibly with a path.
    pub url: String,
    /// The node uses the server's strongest endpoint with this mode. Default: `sign_and_encrypt`.
    #[serde(default)]
    pub security: OpcuaSecurity,
    /// User and password. Certificates are in the folder `opcua` of the data directory.
    #[serde(default)]
    pub login: Login,
    /// Folders or objects with all their variables: a path below `Objects` such as `Line1/Press`, or a node id. Metrics
    /// have the names of the paths below them. Default: empty.
    #[serde(default)]
    pub folders: Vec<String>,
    /// Single variables by the names of their metrics, such as `{ force = "ns=2;s=Force" }`. Default: empty.
    #[serde(default)]
    pub variables: BTreeMap<String, String>,
    /// Methods by the names of the commands that call them, such as `{ reset = "Line1/Press/Reset" }`. Default: empty.
    #[serde(default)]
    pub methods: BTreeMap<String, String>,
    /// How often the server samples the values and publishes their changes. At least 10ms. Default: 1s.
    #[serde(default = "seconds::<1>")]
    pub every: Span,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OpcuaSecurity {
    None,
    Sign,
    #[default]
    SignAndEncrypt,
}

/// Edge nodes become the devices `GROUP.NODE`, and their devices `GROUP.NODE.DEVICE`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SparkplugSource {
    /// Name of the source, and the identifier of the host application: letters, digits, `-` and `_`.
    pub name: String,
    /// `mqtt://HOST:1883` or `mqtt+tls://HOST:8883`. It can be this node's own listener.
    pub url: String,
    /// User, password and certificates.
    #[serde(default)]
    pub login: Login,
    /// Only these groups. Default: all.
    #[serde(default)]
    pub groups: Vec<String>,
}

/// The node has a persistent session at the broker, and acknowledges a message when it is stored.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MqttSource {
    /// Name of the source: letters, digits, `-` and `_`.
    pub name: String,
    /// `mqtt://HOST:1883` or `mqtt+tls://HOST:8883`.
    pub url: String,
    /// User, password and certificates.
    #[serde(default)]
    pub login: Login,
    /// Default: `millpond-NODE-NAME`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_id: Option<String>,
    /// The topics to subscribe to, as in `mqtt.topics`.
    pub topics: Vec<TopicSettings>,
}

/// An address that the node requests regularly.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HttpSource {
    /// Name of the device: letters, digits, `-` and `_`.
    pub name: String,
    /// An `http://` or `https://` address.
    pub url: String,
    /// User, password and certificates.
    #[serde(default)]
    pub login: Login,
    /// Additional headers. Default: empty.
    #[serde(default)]
    pub headers: BTreeMap<String, String>,
    /// At least 10ms. Default: 15s.
    #[serde(default = "seconds::<15>")]
    pub every: Span,
    /// How long the node waits for the response. Default: 10s.
    #[serde(default = "seconds::<10>")]
    pub timeout: Span,
    /// For `prometheus`: the metrics to store, without their labels; `*` stands for any run of characters. Default: all.
    #[serde(default = "all")]
    pub metrics: Vec<String>,
    /// For `http`: the response has events of many devices, and each names its device. Default: false.
    #[serde(default)]
    pub many_devices: bool,
}

/// A listener for CoAP, without encryption.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CoapSource {
    /// Name of the source: letters, digits, `-` and `_`.
    pub name: String,
    /// Address and UDP port, such as `0.0.0.0:5683`.
    pub listen: SocketAddr,
    /// Accepts devices without `?token=`. Default: false.
    #[serde(default)]
    pub anonymous: bool,
    /// Accepts only DTLS 1.2 with pre-shared keys, from a file with a line `DEVICE KEY` for each device. Needs the
    /// feature `dtls`. Default: no encryption.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dtls_keys: Option<String>,
}

fn one() -> u8 {
    1
}

fn seconds<const N: i64>() -> Span {
    Span::from_secs(N)
}
