//! JSON, and MessagePack with the same structure.

use std::collections::BTreeMap;

use millpond_core::{
    record,
    value::{Quality, Value},
};
use millpond_query::json_of;
use serde::{Serialize, Serializer, ser::SerializeMap};

use crate::sinks::item::Item;

pub fn object(item: &Item<'_>, out: &mut Vec<u8>) {
    write(&Envelope::of(item), out);
}

pub fn line(item: &Item<'_>, out: &mut Vec<u8>) {
    object(item, out);
    out.push(b'\n');
}

pub fn msgpack(item: &Item<'_>, out: &mut Vec<u8>) {
    out.extend(record::encode(&Envelope::of(item)));
}

/// Only the metrics of an event, or the pane or alert.
pub fn data(item: &Item<'_>, out: &mut Vec<u8>) {
    match item.document {
        Some(document) => write(document, out),
        None => write(&Metrics(item), out),
    }
}

pub fn write(value: &impl Serialize, out: &mut Vec<u8>) {
    serde_json::to_writer(out, value).expect("all keys are text, and memory does not fail");
}

#[derive(Serialize)]
struct Envelope<'a> {
    class: &'a str,
    item: Content<'a>,
    key: &'a str,
    site: &'a str,
}

impl<'a> Envelope<'a> {
    fn of(item: &'a Item<'a>) -> Envelope<'a> {
        Envelope { class: item.class.name(), item: Content(item), key: item.key, site: item.site }
    }
}

struct Content<'a>(&'a Item<'a>);

impl Serialize for Content<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Content(item) = self;
        if let Some(document) = item.document {
            return document.serialize(serializer);
        }
        let (has_quality, has_units) = (item.quality != Quality::Good, item.units(true).next().is_some());
        let optional = usize::from(has_quality) + usize::from(item.is_repeat) + usize::from(has_units);
        let mut map = serializer.serialize_map(Some(4 + optional))?;
        map.serialize_entry("device", item.device)?;
        map.serialize_entry("metrics", &Metrics(item))?;
        if has_quality {
            map.serialize_entry("quality", item.quality_name())?;
        }
        if item.is_repeat {
            map.serialize_entry("repeated", &true)?;
        }
        map.serialize_entry("seq", &item.seq)?;
        map.serialize_entry("ts", &item.time.as_millis())?;
        if has_units {
            map.serialize_entry("units", &BTreeMap::from_iter(item.units(true)))?;
        }
        map.end()
    }
}

struct Metrics<'a>(&'a Item<'a>);

impl Serialize for Metrics<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.0.cells.len()))?;
        for (metric, value) in self.0.cells {
            match value {
                Value::Text(text) => map.serialize_entry(&metric.name, text)?,
                value => map.serialize_entry(&metric.name, &json_of(*value))?,
            }
        }
        map.end()
    }
}
