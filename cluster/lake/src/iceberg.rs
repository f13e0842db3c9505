//! The files of each tenant as an Apache Iceberg table of format 2. Other programs must only read it.
//!
//! ```text
//! commit ──► manifest list ──► manifests ──► Parquet files
//!                 ▲
//!                 └── vN.metadata.json ◄── version-hint.text
//! ```
//!
//! A commit that changes a tenant's files is a snapshot with that commit's number. It takes the place of Iceberg's
//! catalog, so the ledger and all tables change together. The metadata file follows from it ([`metadata`]).
//!
//! What Iceberg has no field for is in the header of each Avro file, which other programs ignore. Only the header has the
//! files of revised readings, so that those programs do not count them beside the first answers.

pub(crate) mod list;
pub(crate) mod manifest;
pub(crate) mod metadata;
pub(crate) mod schema;

use base64ct::{Base64, Encoding};
pub use metadata::{COMMIT_KEY, Folders, Table};
pub use schema::partitioning;
pub(crate) use schema::{fixed_id, metric_id};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use crate::{LakeError, Result, avro, packed};

const HEADER_KEY: &str = "millpond";

/// Readers take the values of a header for text.
pub(crate) fn header(value: &impl Serialize) -> (&'static str, String) {
    (HEADER_KEY, Base64::encode_string(&packed::pack(value)))
}

pub(crate) fn read_header<T: DeserializeOwned>(path: &str, file: &[u8]) -> Result<T> {
    let text = avro::metadata(file, HEADER_KEY).and_then(|text| std::str::from_utf8(text).ok());
    let bytes = text.and_then(|text| Base64::decode_vec(text).ok());
    let bytes = bytes.ok_or_else(|| LakeError::damaged(path, "its header is malformed"))?;
    packed::parse(path, &packed::unpack(path, &bytes)?)
}

/// The Avro schema of a record.
fn record(name: &str, fields: &[(i32, &str, Value)]) -> Value {
    let fields = fields.iter().map(|(id, name, kind)| json!({ "field-id": id, "name": name, "type": kind }));
    json!({ "type": "record", "name": name, "fields": Vec::from_iter(fields) })
}

pub(crate) fn longs(numbers: &[i64], out: &mut Vec<u8>) {
    numbers.iter().for_each(|number| avro::long(*number, out));
}
