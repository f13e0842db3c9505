//! The columns of a file.
//!
//! ```text
//! device       string      required   dictionary
//! time         timestamp   required   UTC, in microseconds, rounded down
//! seq          u64         optional   the device's sequence number
//! site         string      required   dictionary
//! origin       string      required   the node that wrote the record, 32 hexadecimal digits
//! incarnation  u32         required
//! record       i64         required   sequence number of the record
//! quality      string      optional   `uncertain` or `bad`; null when good
//! …            a column for each metric, sorted by name: double, i64, boolean, string or bytes; null where a row lacks it
//! time_nanosecond  i32     required   0 to 999: the remaining nanoseconds of `time`; only in files with such times
//! millpond_marks   i64     optional   the code of `core::marks`, for events with more than a quality; only in files with such
//! ```
//!
//! Files of earlier versions have no `time_nanosecond`. Their `time` has the coarsest unit in which all times of the
//! file are whole numbers.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_core::{
    batch::Shape,
    marks::Marks,
    value::{Quality, ValueType},
};
use parquet::{
    basic::{Compression, Encoding, LogicalType, Repetition, TimeUnit, Type as Physical, ZstdLevel},
    file::properties::{EnabledStatistics, WriterProperties, WriterPropertiesPtr},
    schema::types::{ColumnPath, Type, TypePtr},
};

use crate::{MetricOf, iceberg, names};

pub const DEVICE: usize = 0;
pub const TIME: usize = 1;
pub const SEQ: usize = 2;
pub const SITE: usize = 3;
pub const ORIGIN: usize = 4;
pub const INCARNATION: usize = 5;
pub const RECORD: usize = 6;
pub const QUALITY: usize = 7;
pub const SOURCE: [usize; 3] = [SITE, ORIGIN, INCARNATION];
/// Number of columns before the first metric.
pub const METRICS: usize = names::FIXED_COLUMNS.len();

/// A larger dictionary would not save space.
const DICTIONARY_BYTES: usize = 512 << 10;

/// The columns after the metrics, which only some files have.
#[derive(Clone, Copy, Debug)]
pub struct OptionalColumns {
    pub has_nanosecond: bool,
    pub has_marks: bool,
}

/// The metrics in the order of their columns.
#[derive(Debug, PartialEq)]
pub struct Columns {
    pub id: String,
    pub metrics: Vec<MetricOf>,
    pub names: Vec<String>,
}

impl Columns {
    pub fn new(mut metrics: Vec<MetricOf>) -> Columns {
        metrics.sort();
        let said: Vec<String> =
            metrics.iter().map(|m| format!("{}\u{0}{}\u{0}{}\u{1}", m.name, m.value_type.name(), m.unit)).collect();
        let mut taken = BTreeSet::new();
        let mut names = Vec::new();
        for metric in &metrics {
            let mut name = names::column_of(&metric.name);
            while !taken.insert(name.to_ascii_lowercase()) {
                name.push('\'');
            }
            names.push(name);
        }
        Columns { id: names::hashed(&said.concat()), metrics, names }
    }

    /// The columns for a shape, and for each of them the index of its metric in the shape.
    pub fn of_shape(shape: &Shape) -> (Columns, Vec<usize>) {
        let all = shape.metrics();
        let mut order: Vec<usize> = (0..all.len()).collect();
        order.sort_by(|a, b| {
            let key = |at: usize| (&all[at].name, all[at].value_type, &all[at].unit);
            key(*a).cmp(&key(*b))
        });
        let metric = |at: &usize| MetricOf {
            name: all[*at].name.to_string(),
            value_type: all[*at].value_type,
            unit: all[*at].unit.to_string(),
        };
        (Columns::new(order.iter().map(metric).collect()), order)
    }

    /// The index of a metric.
    pub fn place_of(&self, metric: &MetricOf) -> Option<usize> {
        self.metrics.binary_search(metric).ok()
    }

    pub fn schema(&self, optional_columns: OptionalColumns) -> Result<TypePtr, parquet::errors::ParquetError> {
        let ids =
            BTreeMap::from_iter(self.names.iter().map(String::as_str).zip(self.metrics.iter().map(iceberg::metric_id)));
        let column = |name: &str, physical, repetition, logical: Option<LogicalType>| {
            Type::primitive_type_builder(name, physical)
                .with_id(ids.get(name).copied().or_else(|| iceberg::fixed_id(name)))
                .with_repetition(repetition)
                .with_logical_type(logical)
                .build()
                .map(Arc::new)
        };
        let (required, optional) = (Repetition::REQUIRED, Repetition::OPTIONAL);
        let text = || Some(LogicalType::String);
        let mut fields = vec![
            column("device", Physical::BYTE_ARRAY, required, text())?,
            column("time", Physical::INT64, required, Some(LogicalType::timestamp(true, TimeUnit::MICROS)))?,
            column("seq", Physical::INT64, optional, Some(LogicalType::integer(64, false)))?,
            column("site", Physical::BYTE_ARRAY, required, text())?,
            column("origin", Physical::BYTE_ARRAY, required, text())?,
            column("incarnation", Physical::INT32, required, Some(LogicalType::integer(32, false)))?,
            column("record", Physical::INT64, required, None)?,
            column("quality", Physical::BYTE_ARRAY, optional, text())?,
        ];
        for (metric, name) in self.metrics.iter().zip(&self.names) {
            fields.push(match metric.value_type {
                ValueType::F64 => column(name, Physical::DOUBLE, optional, None)?,
                ValueType::I64 => column(name, Physical::INT64, optional, None)?,
                ValueType::Bool => column(name, Physical::BOOLEAN, optional, None)?,
                ValueType::Text => column(name, Physical::BYTE_ARRAY, optional, text())?,
                ValueType::Bytes => column(name, Physical::BYTE_ARRAY, optional, None)?,
            });
        }
        if optional_columns.has_nanosecond {
            fields.push(column(names::NANOSECOND_COLUMN, Physical::INT32, required, None)?);
        }
        if optional_columns.has_marks {
            fields.push(column(names::MARKS_COLUMN, Physical::INT64, optional, None)?);
        }
        Type::group_type_builder("event").with_fields(fields).build().map(Arc::new)
    }

    /// `repeats` says for each metric whether it has few different numbers.
    pub fn properties(
        &self,
        zstd: i32,
        page_rows: usize,
        repeats: &[bool],
    ) -> Result<WriterPropertiesPtr, parquet::errors::ParquetError> {
        let mut properties = WriterProperties::builder()
            .set_compression(Compression::ZSTD(ZstdLevel::try_new(zstd)?))
            .set_created_by(format!("millpond {}", env!("CARGO_PKG_VERSION")))
            .set_statistics_enabled(EnabledStatistics::Page)
            // Device names are compared with the statistics, so these must not be truncated.
            .set_statistics_truncate_length(None)
            .set_column_index_truncate_length(None)
            .set_data_page_row_count_limit(page_rows)
            .set_write_batch_size(page_rows.min(4096))
            .set_dictionary_page_size_limit(DICTIONARY_BYTES);
        let path = |name: &str| ColumnPath::new(vec![name.to_owned()]);
        for name in ["time", "seq", "record"] {
            properties = properties
                .set_column_dictionary_enabled(path(name), false)
                .set_column_encoding(path(name), Encoding::DELTA_BINARY_PACKED);
        }
        for ((metric, name), repeats) in self.metrics.iter().zip(&self.names).zip(repeats) {
            let name = path(name);
            properties = match metric.value_type {
                // Sensor readings often repeat, so a dictionary is the default. Otherwise, or if the dictionary becomes
                // too large, the values are plain, because Spark's vectorized reader does not support
                // BYTE_STREAM_SPLIT, and numbers with few decimals compress better without it.
                ValueType::F64 => properties
                    .set_column_dictionary_enabled(name.clone(), *repeats)
                    .set_column_encoding(name, Encoding::PLAIN),
                ValueType::I64 => properties
                    .set_column_dictionary_enabled(name.clone(), false)
                    .set_column_encoding(name, Encoding::DELTA_BINARY_PACKED),
                ValueType::Bool => properties.set_column_dictionary_enabled(name, false),
                ValueType::Text | ValueType::Bytes => {
                    properties.set_column_statistics_enabled(name, EnabledStatistics::Chunk)
                }
            };
        }
        Ok(Arc::new(properties.build()))
    }
}

/// The value of the column of marks.
pub fn marks_code(marks: Marks) -> Option<i64> {
    let archived = marks.archived();
    (archived != marks.only_quality()).then_some(archived.code())
}

pub fn quality_text(quality: Quality) -> Option<&'static str> {
    match quality {
        Quality::Good => None,
        Quality::Uncertain => Some("uncertain"),
        Quality::Bad => Some("bad"),
    }
}

pub fn quality_of(text: &[u8]) -> Option<Quality> {
    [Quality::Uncertain, Quality::Bad]
        .into_iter()
        .find(|quality| quality_text(*quality).map(str::as_bytes) == Some(text))
}

/// Columns by the fingerprints of shapes, because batches have only few shapes.
#[derive(Default)]
pub struct KnownShapes(BTreeMap<u64, Vec<(Arc<Shape>, Arc<Columns>, Arc<[usize]>)>>);

impl KnownShapes {
    pub fn of(&mut self, shape: &Arc<Shape>) -> (Arc<Columns>, Arc<[usize]>) {
        let same = self.0.entry(shape.fingerprint()).or_default();
        if let Some((_, columns, order)) = same.iter().find(|(known, ..)| **known == **shape) {
            return (columns.clone(), order.clone());
        }
        let (columns, order) = Columns::of_shape(shape);
        let (columns, order): (Arc<Columns>, Arc<[usize]>) = (Arc::new(columns), order.into());
        same.push((shape.clone(), columns.clone(), order.clone()));
        (columns, order)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn metric(name: &str, value_type: ValueType) -> MetricOf {
        MetricOf { name: name.into(), value_type, unit: String::new() }
    }

    #[test]
    fn the_order_of_metrics_does_not_matter() {
        let (a, b) = (metric("a", ValueType::F64), metric("b", ValueType::I64));
        assert_eq!(Columns::new(vec![a.clone(), b.clone()]), Columns::new(vec![b.clone(), a.clone()]));
        let other = Columns::new(vec![a, metric("b", ValueType::F64)]);
        assert_ne!(Columns::new(vec![b]).id, other.id);
    }

    #[test]
    fn columns_that_engines_take_for_the_same_have_different_names() {
        let columns = Columns::new(["Temp", "temp", "time"].map(|name| metric(name, ValueType::F64)).into());
        assert_eq!(columns.names, ["Temp", "temp'", "metric:time"]);
    }
}
