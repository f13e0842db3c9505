//! The parts of Sparkplug B's payload that the node uses.

use std::io::Read;

use flate2::read::{GzDecoder, ZlibDecoder};
use millpond_client::mqtt::codec::Will;
use millpond_core::value::Quality;
use millpond_payload::Datum;
use prost::Message;

pub const NAMESPACE: &str = "spBv1.0";
pub const REBIRTH: &str = "Node Control/Rebirth";
/// The number of an edge node's connection, in its birth and its death.
pub const SESSION: &str = "bdSeq";
/// The metric in which a source stores births and deaths.
pub const ONLINE: &str = "sparkplug.online";

const COMPRESSED: &str = "SPBV1.0_COMPRESSED";
const UNPACKED_BYTES_MAX: u64 = 4 << 20;

/// Numbers of data types.
pub mod kind {
    pub const INT8: u32 = 1;
    pub const INT16: u32 = 2;
    pub const INT32: u32 = 3;
    pub const INT64: u32 = 4;
    pub const UINT64: u32 = 8;
    pub const FLOAT: u32 = 9;
    pub const DOUBLE: u32 = 10;
    pub const BOOLEAN: u32 = 11;
    pub const STRING: u32 = 12;
    pub const BYTES: u32 = 17;
    pub const INT8_ARRAY: u32 = 22;
}

#[derive(Clone, PartialEq, Message)]
pub struct Payload {
    #[prost(uint64, optional, tag = "1")]
    pub timestamp: Option<u64>,
    #[prost(message, repeated, tag = "2")]
    pub metrics: Vec<Metric>,
    #[prost(uint64, optional, tag = "3")]
    pub seq: Option<u64>,
    #[prost(string, optional, tag = "4")]
    pub uuid: Option<String>,
    #[prost(bytes, tag = "5")]
    pub body: Vec<u8>,
}

impl Payload {
    /// Also returns its bytes without compression.
    pub fn unpack(bytes: &[u8]) -> Result<(Payload, Vec<u8>), &'static str> {
        let decode = |bytes: &[u8]| Payload::decode(bytes).map_err(|_| "the payload is not Sparkplug B");
        let (outer, mut inner) = (decode(bytes)?, Vec::new());
        let reader: Box<dyn Read> = match &outer.body[..] {
            _ if outer.uuid.as_deref() != Some(COMPRESSED) => return Ok((outer, bytes.to_vec())),
            body @ [0x1f, 0x8b, ..] => Box::new(GzDecoder::new(body)),
            body => Box::new(ZlibDecoder::new(body)),
        };
        match reader.take(UNPACKED_BYTES_MAX).read_to_end(&mut inner) {
            Ok(count) if (count as u64) < UNPACKED_BYTES_MAX => {
                decode(&inner).map(|payload| (Payload { seq: payload.seq.or(outer.seq), ..payload }, inner))
            }
            _ => Err("the compressed payload is neither GZIP nor DEFLATE, or has 4 MiB or more"),
        }
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Metric {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(uint64, optional, tag = "2")]
    pub alias: Option<u64>,
    #[prost(uint64, optional, tag = "3")]
    pub timestamp: Option<u64>,
    #[prost(uint32, tag = "4")]
    pub datatype: u32,
    #[prost(bool, tag = "5")]
    pub is_historical: bool,
    /// A historian should not store it.
    #[prost(bool, tag = "6")]
    pub is_transient: bool,
    #[prost(bool, tag = "7")]
    pub is_null: bool,
    #[prost(message, optional, tag = "9")]
    pub properties: Option<PropertySet>,
    #[prost(oneof = "Value", tags = "10, 11, 12, 13, 14, 15, 16, 17, 18")]
    pub value: Option<Value>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Value {
    #[prost(uint32, tag = "10")]
    Int(u32),
    #[prost(uint64, tag = "11")]
    Long(u64),
    #[prost(float, tag = "12")]
    Float(f32),
    #[prost(double, tag = "13")]
    Double(f64),
    #[prost(bool, tag = "14")]
    Bool(bool),
    #[prost(string, tag = "15")]
    Text(String),
    #[prost(bytes, tag = "16")]
    Bytes(Vec<u8>),
    #[prost(message, tag = "17")]
    DataSet(DataSet),
    #[prost(message, tag = "18")]
    Template(Template),
}

#[derive(Clone, PartialEq, Message)]
pub struct Template {
    #[prost(message, repeated, tag = "2")]
    pub metrics: Vec<Metric>,
    #[prost(bool, tag = "5")]
    pub is_definition: bool,
}

#[derive(Clone, PartialEq, Message)]
pub struct DataSet {
    #[prost(string, repeated, tag = "2")]
    pub columns: Vec<String>,
    #[prost(uint32, repeated, packed = "false", tag = "3")]
    pub types: Vec<u32>,
    #[prost(message, repeated, tag = "4")]
    pub rows: Vec<Row>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Row {
    #[prost(message, repeated, tag = "1")]
    pub elements: Vec<Cell>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Cell {
    #[prost(uint32, optional, tag = "1")]
    int: Option<u32>,
    #[prost(uint64, optional, tag = "2")]
    long: Option<u64>,
    #[prost(float, optional, tag = "3")]
    float: Option<f32>,
    #[prost(double, optional, tag = "4")]
    double: Option<f64>,
    #[prost(bool, optional, tag = "5")]
    boolean: Option<bool>,
    #[prost(string, optional, tag = "6")]
    text: Option<String>,
}

impl Cell {
    pub fn value(&self) -> Option<Value> {
        let Cell { int, long, float, double, boolean, text } = self.clone();
        let number =
            int.map(Value::Int).or(long.map(Value::Long)).or(float.map(Value::Float)).or(double.map(Value::Double));
        number.or(boolean.map(Value::Bool)).or(text.map(Value::Text))
    }
}

impl Value {
    /// Only the data type shows whether an integer has a sign.
    pub fn datum(self, datatype: u32) -> Option<Datum> {
        let integer = |n: u64| match datatype {
            kind::INT8 => Datum::Signed((n as i8).into()),
            kind::INT16 => Datum::Signed((n as i16).into()),
            kind::INT32 => Datum::Signed((n as i32).into()),
            kind::INT64 => Datum::Signed(n as i64),
            _ => Datum::Unsigned(n),
        };
        Some(match self {
            Value::Int(n) => integer(n.into()),
            Value::Long(n) => integer(n),
            Value::Float(x) => Datum::Float(crate::sources::scaling::widened(x)),
            Value::Double(x) => Datum::Float(x),
            Value::Bool(b) => Datum::Bool(b),
            Value::Text(text) => Datum::Text(text),
            Value::DataSet(_) | Value::Template(_) => return None,
            Value::Bytes(bytes) => Datum::Bytes(bytes),
        })
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct PropertySet {
    #[prost(string, repeated, tag = "1")]
    keys: Vec<String>,
    #[prost(message, repeated, tag = "2")]
    values: Vec<Property>,
}

#[derive(Clone, PartialEq, Message)]
struct Property {
    #[prost(uint32, tag = "1")]
    datatype: u32,
    #[prost(uint32, optional, tag = "3")]
    int: Option<u32>,
    #[prost(string, optional, tag = "8")]
    text: Option<String>,
}

impl Metric {
    pub fn new(name: &str, value: Datum, at_ms: u64) -> Metric {
        let (datatype, value) = match value {
            Datum::Float(x) => (kind::DOUBLE, Value::Double(x)),
            Datum::Signed(n) => (kind::INT64, Value::Long(n as u64)),
            Datum::Unsigned(n) => (kind::UINT64, Value::Long(n)),
            Datum::Bool(b) => (kind::BOOLEAN, Value::Bool(b)),
            Datum::Text(text) => (kind::STRING, Value::Text(text)),
            Datum::Bytes(bytes) => (kind::BYTES, Value::Bytes(bytes)),
        };
        Metric { name: name.to_owned(), timestamp: Some(at_ms), datatype, value: Some(value), ..Metric::default() }
    }

    pub fn described(mut self, unit: &str, quality: Quality) -> Metric {
        let mut add = |key: &str, datatype, int, text| {
            let set = self.properties.get_or_insert_default();
            set.keys.push(key.to_owned());
            set.values.push(Property { datatype, int, text });
        };
        if !unit.is_empty() {
            add("engUnit", kind::STRING, None, Some(unit.to_owned()));
        }
        if quality != Quality::Good {
            add("Quality", kind::INT32, Some(if quality == Quality::Bad { 0 } else { 500 }), None);
        }
        self
    }

    pub fn datum(&self, datatype: u32) -> Option<Datum> {
        self.value.clone().filter(|_| !self.is_null)?.datum(datatype)
    }

    pub fn unit(&self) -> Option<&str> {
        self.property("engUnit")?.text.as_deref()
    }

    pub fn quality(&self) -> Quality {
        match self.property("Quality").and_then(|property| property.int) {
            None | Some(192..=255) => Quality::Good,
            Some(64..=127 | 500) => Quality::Uncertain,
            Some(_) => Quality::Bad,
        }
    }

    fn property(&self, key: &str) -> Option<&Property> {
        let set = self.properties.as_ref()?;
        set.values.get(set.keys.iter().position(|name| name.eq_ignore_ascii_case(key))?)
    }
}

/// The will of a host application or an edge node.
pub fn will(topic: &str, payload: Vec<u8>, retain: bool) -> Option<Will> {
    Some(Will { topic: topic.into(), payload: payload.into(), qos: 1, retain, properties: Default::default() })
}
