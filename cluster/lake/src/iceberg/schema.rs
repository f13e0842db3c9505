//! The columns of a table. Iceberg finds a column in a file by its identifier, or by its name in files without any.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::ids::device_hash;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{MetricOf, names, shape::Columns};

/// Their identifiers count from 1. Those without a type are not in the table: Iceberg has no unsigned integers, and its
/// times have microseconds.
const FIXED: [(&str, Option<&str>); 9] = [
    ("device", Some("string")),
    ("time", Some("timestamptz")),
    ("site", Some("string")),
    ("origin", Some("string")),
    ("record", Some("long")),
    ("quality", Some("string")),
    ("seq", None),
    ("incarnation", None),
    (names::NANOSECOND_COLUMN, None),
];
/// Metrics have identifiers between these. Lower ones are for columns that are not in the table.
const ID_MIN: i32 = 1_000_000;
pub const ID_MAX: i32 = 2_000_000_000;

/// No file has this column. All rows of a file have the same units, so readers take them from its partition.
pub const UNITS: &str = "metric_units";
const UNITS_ID: i32 = 10;
/// That column is not in the table.
const MARKS_ID: i32 = 11;

pub fn partitioning() -> Value {
    let day = json!({ "source-id": fixed_id("time"), "field-id": 1000, "name": "day", "transform": "day" });
    json!({ "spec-id": 1, "fields": [day, { "source-id": UNITS_ID, "field-id": 1001, "name": UNITS, "transform": "identity" }] })
}

/// The value of [`UNITS`]: a JSON object.
pub fn units(metrics: &[MetricOf]) -> String {
    Value::from_iter(
        metrics.iter().filter(|metric| !metric.unit.is_empty()).map(|metric| (&*metric.name, &*metric.unit)),
    )
    .to_string()
}

pub fn fixed_id(column: &str) -> Option<i32> {
    if column == names::MARKS_COLUMN {
        return Some(MARKS_ID);
    }
    FIXED.iter().position(|(name, _)| *name == column).map(|at| at as i32 + 1)
}

/// A hash, so that writers need no agreement. It is in the files, so it must never change.
pub fn metric_id(metric: &MetricOf) -> i32 {
    ID_MIN + (device_hash(&format!("{}\0{}", metric.name, metric.value_type.name())) % (ID_MAX - ID_MIN) as u64) as i32
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Field {
    id: i32,
    name: String,
    required: bool,
    #[serde(rename = "type")]
    kind: String,
}

impl Field {
    fn new(id: i32, name: &str, kind: &str) -> Field {
        Field { id, name: name.to_owned(), required: false, kind: kind.to_owned() }
    }
}

fn fixed_fields() -> Vec<Field> {
    FIXED.iter().zip(1..).filter_map(|((name, kind), id)| Some(Field::new(id, name, (*kind)?))).collect()
}

/// The schema without metrics and units. A catalog numbers the columns of a new table in the same way.
pub fn first_schema() -> Value {
    json!({ "type": "struct", "schema-id": 0, "fields": fixed_fields() })
}

/// The columns that partitions and bounds refer to.
pub fn without_metrics() -> Value {
    Schema::default().to_json()
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Schema {
    pub id: u64,
    fields: Vec<Field>,
    /// By identifier: the names of a metric's column in files without identifiers, which version 0.1.0 has written.
    old_names: BTreeMap<i32, Vec<String>>,
}

impl Default for Schema {
    fn default() -> Schema {
        let mut fields = fixed_fields();
        fields.push(Field::new(UNITS_ID, UNITS, "string"));
        Schema { id: 0, fields, old_names: BTreeMap::new() }
    }
}

impl Schema {
    /// Continues the schema in the `metadata` of an earlier version, if there is any, whose files have these `shapes`.
    pub fn after(metadata: &Value, shapes: impl Iterator<Item = Vec<MetricOf>>) -> Schema {
        let mut schema = Schema::default();
        let last = metadata["schemas"].as_array().and_then(|all| all.last()).unwrap_or(&Value::Null);
        if let Ok(fields) = Vec::<Field>::deserialize(&last["fields"]) {
            let of_metrics = fields.into_iter().filter(|field| field.id >= ID_MIN && field.name != UNITS);
            schema.fields.extend(of_metrics);
            schema.id = last["schema-id"].as_u64().map_or(0, |id| id + 1);
        }
        let mut by_column = BTreeMap::<String, BTreeSet<i32>>::new();
        for columns in shapes.map(Columns::new) {
            for (metric, column) in columns.metrics.iter().zip(columns.names) {
                by_column.entry(column).or_default().insert(metric_id(metric));
            }
        }
        for ((column, ids), unused) in by_column.into_iter().zip(10_000..) {
            // Without identifiers, the type of a column that has several is not known.
            let id = ids.first().copied().filter(|_| ids.len() == 1).unwrap_or(unused);
            schema.old_names.entry(id).or_default().push(column);
        }
        schema
    }

    /// Adds the missing columns at the end, and renames none. `metrics` are all that the table has ever had.
    pub fn extend(&mut self, metrics: &[MetricOf]) {
        let ids: BTreeMap<_, i32> = metrics.iter().map(|of| ((of.value_type, &*of.name), metric_id(of))).collect();
        let mut users = BTreeMap::<i32, usize>::new();
        let mut spellings = BTreeMap::<String, BTreeSet<&str>>::new();
        for ((_, name), id) in &ids {
            *users.entry(*id).or_default() += 1;
            spellings.entry(name.to_lowercase()).or_default().insert(name);
        }
        let mut fields = self.fields.clone();
        // Two metrics with one hash would be mixed, so the table has neither.
        fields.retain(|field| users.get(&field.id) <= Some(&1));
        let known = BTreeSet::from_iter(fields.iter().map(|field| field.id));
        let mut taken = BTreeSet::from_iter(fields.iter().map(|field| field.name.to_lowercase()));
        for ((value_type, metric), id) in ids.iter().filter(|(_, id)| users[id] == 1 && !known.contains(id)) {
            let mut name = names::column_of(metric);
            // Most engines ignore case.
            if spellings[&metric.to_lowercase()].len() > 1 {
                name = format!("{name}_{id}");
            }
            while !taken.insert(name.to_lowercase()) {
                name = format!("{name}_{}", value_type.name());
            }
            let kind = ["double", "long", "boolean", "string", "binary"][*value_type as usize];
            fields.push(Field::new(*id, &name, kind));
        }
        if fields != self.fields {
            self.id += 1;
            self.fields = fields;
        }
    }

    pub fn to_json(&self) -> Value {
        json!({ "type": "struct", "schema-id": self.id, "fields": self.fields })
    }

    /// From names to identifiers, as JSON.
    pub fn mapping(&self) -> String {
        let fixed = FIXED.iter().zip(1..).map(|((name, _), id)| json!({ "field-id": id, "names": [name] }));
        let of_metrics = self.old_names.iter().map(|(id, names)| json!({ "field-id": id, "names": names }));
        Value::from_iter(fixed.chain(of_metrics)).to_string()
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::value::ValueType;

    use super::*;

    #[test]
    fn identifiers_never_change() {
        let metric = MetricOf { name: "temperature".into(), value_type: ValueType::F64, unit: "Cel".into() };
        assert_eq!((fixed_id("device"), fixed_id("time"), metric_id(&metric)), (Some(1), Some(2), 1_868_632_186));
    }

    /// The columns of the metrics after each of them has been added.
    fn columns(metrics: &[(&str, ValueType)]) -> Vec<String> {
        let metric = |(name, value_type): &(&str, ValueType)| MetricOf {
            name: (*name).to_owned(),
            value_type: *value_type,
            unit: String::new(),
        };
        let metrics = Vec::from_iter(metrics.iter().map(metric));
        let mut schema = Schema::default();
        (1..=metrics.len()).for_each(|count| schema.extend(&metrics[..count]));
        let settled = schema.clone();
        schema.extend(&metrics);
        assert_eq!(schema, settled);
        schema.fields.into_iter().filter(|field| field.id >= ID_MIN).map(|field| field.name).collect()
    }

    #[test]
    fn a_second_type_gets_a_column_of_its_own() {
        assert_eq!(columns(&[("level", ValueType::Text), ("level", ValueType::F64)]), ["level", "level_f64"]);
    }

    #[test]
    fn of_two_spellings_only_the_newcomer_gets_another_name() {
        let names = columns(&[("Temperature", ValueType::F64), ("temperature", ValueType::F64)]);
        assert_eq!(names, ["Temperature", "temperature_1868632186"]);
    }

    #[test]
    fn spellings_that_arrive_together_both_get_other_names_and_keep_them() {
        let metric = |name: &str| MetricOf { name: name.into(), value_type: ValueType::F64, unit: String::new() };
        let metrics = ["temperature", "Temperature", "TEMPERATURE"].map(metric);
        let mut schema = Schema::default();
        schema.extend(&metrics[..2]);
        let before = schema.fields.clone();
        assert!(before.iter().all(|field| !field.name.eq_ignore_ascii_case("temperature")));
        schema.extend(&metrics);
        assert_eq!(schema.fields.split_last().map(|(_, older)| older), Some(&before[..]));
    }
}
