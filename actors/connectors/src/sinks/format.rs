//! The encodings of items.

pub mod avro;
pub mod json;
pub mod lines;
pub mod protobuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{SinkSpec, item::Item};
use crate::problems::Problems;

/// Appends an item, or nothing if the format can express none of its values.
pub type Encode = fn(&Item<'_>, &mut Vec<u8>);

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

impl Format {
    /// For an item that is a message of its own.
    pub fn encoding(self) -> Encode {
        match self {
            Format::Json => json::object,
            Format::Msgpack => json::msgpack,
            Format::Protobuf => protobuf::message,
            Format::Avro => avro::datum,
            Format::LineProtocol => lines::line,
        }
    }

    pub fn allows_arrays(self, items_per_message: Option<u16>, check: &mut Problems) {
        let is_valid = self == Format::Json || items_per_message.is_none();
        check.that(is_valid, "items_per_message", "needs the format `json`", "");
    }

    pub fn problems(self, sink: &SinkSpec, check: &mut Problems) {
        if self == Format::LineProtocol {
            sink.selection.only_events(check);
        }
    }
}
