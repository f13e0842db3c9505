//! The JSON of Kafka Connect with `schemas.enable`: `{"schema":{"type":"struct","fields":[…]},"payload":{…}}`.

use crate::{
    declared::{Declared, FieldType},
    row::Field,
    tape::View,
};

const TIMESTAMP: &str = "org.apache.kafka.connect.data.Timestamp";
const DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";

/// The payload of such a message, and what its schema declares.
pub(crate) fn open(message: View<'_>) -> Option<(View<'_>, Declared)> {
    if !message.entries().all(|(key, _)| key == "schema" || key == "payload") {
        return None;
    }
    let schema = message.get("schema").filter(|schema| schema.get("type").is_some())?;
    let mut fields = Vec::new();
    add_fields(schema, &mut fields);
    Some((message.get("payload")?, Declared::of(fields)))
}

fn add_fields<'t>(schema: View<'t>, all: &mut Vec<(&'t str, FieldType)>) {
    if let Some(name) = schema.get("field").and_then(View::text) {
        all.push((name, type_of(schema)));
    }
    let fields = schema.get("fields").into_iter().flat_map(View::items);
    for inner in fields.chain(schema.get("items")).chain(schema.get("values")) {
        add_fields(inner, all);
    }
}

fn type_of(field: View<'_>) -> FieldType {
    let scale = || match field.path("parameters.scale")?.field()? {
        Field::Text(digits) => digits.parse().ok(),
        number => number.integer()?.try_into().ok(),
    };
    match field.get("name").and_then(View::text) {
        Some(TIMESTAMP) => FieldType::Counted(1_000_000),
        Some(DECIMAL) => scale().map_or(FieldType::Plain, FieldType::Decimal),
        _ => FieldType::Plain,
    }
}
