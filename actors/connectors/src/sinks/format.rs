//! The encodings of items.

pub mod avro;
pub mod json;
mod lines;
mod protobuf;
mod remote_write;

use super::{
    item::Item,
    settings::{Format, SinkKind, SinkSettings},
};

/// Appends an item, or nothing if the format can express none of its values.
pub type Encode = fn(&Item<'_>, &mut Vec<u8>);

pub fn of(settings: &SinkSettings) -> Encode {
    match (settings.kind, settings.format) {
        #[cfg(feature = "postgres")]
        (SinkKind::Postgres, _) => super::postgres::row,
        #[cfg(feature = "sparkplug")]
        (SinkKind::Sparkplug, _) => super::sparkplug::payload,
        (SinkKind::Prometheus, _) => remote_write::series,
        (SinkKind::Influxdb, _) | (_, Format::LineProtocol) => lines::line,
        (SinkKind::File | SinkKind::Webhook, _) | (SinkKind::S3, Format::Json) => json::line,
        (SinkKind::S3, Format::Protobuf) => protobuf::in_list,
        (_, Format::Json) => json::object,
        (_, Format::Msgpack) => json::msgpack,
        (_, Format::Protobuf) => protobuf::message,
        (_, Format::Avro) => avro::datum,
    }
}
