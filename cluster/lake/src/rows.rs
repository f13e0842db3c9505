//! Rows in columns, as they are read from files and collected for them.

use std::sync::Arc;

use millpond_core::{
    batch::{Column, ColumnValues},
    marks::Marks,
    value::Value,
};

use crate::{Source, shape::Columns};

/// The columns of a row except its metrics. Rows are sorted by device, time, source and record, and then keep the order
/// of their record. Earlier versions sorted rows of equal time by `seq` first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Head<'a> {
    pub device: &'a str,
    pub time: i64,
    pub source: &'a Source,
    pub record: u64,
    pub seq: Option<u64>,
    pub marks: Marks,
}

/// The values of a metric, without those that rows lack.
#[derive(Debug)]
pub struct Sparse {
    pub column: Column,
    /// The row of each value, in ascending order.
    pub rows: Vec<u32>,
}

#[derive(Debug, Default)]
pub struct Rows {
    devices: Vec<Arc<str>>,
    sources: Vec<Source>,
    pub device: Vec<u32>,
    pub time: Vec<i64>,
    pub seq: Vec<Option<u64>>,
    pub source: Vec<u32>,
    pub record: Vec<u64>,
    pub marks: Vec<Marks>,
    pub metrics: Vec<Sparse>,
    /// The number of values of all metrics.
    pub values: usize,
    /// The number of bytes of text and other data of variable length.
    pub heap: usize,
}

impl Rows {
    pub fn of(columns: &Columns) -> Rows {
        let empty = |value_type| Sparse {
            column: Column { values: ColumnValues::of_type(value_type), present: None },
            rows: Vec::new(),
        };
        Rows { metrics: columns.metrics.iter().map(|metric| empty(metric.value_type)).collect(), ..Rows::default() }
    }

    pub fn len(&self) -> usize {
        self.time.len()
    }

    pub fn head(&self, row: usize) -> Head<'_> {
        Head {
            device: self.device_name(row),
            time: self.time[row],
            seq: self.seq[row],
            source: self.source_of(row),
            record: self.record[row],
            marks: self.marks[row],
        }
    }

    pub fn device_name(&self, row: usize) -> &Arc<str> {
        &self.devices[self.device[row] as usize]
    }

    pub fn source_of(&self, row: usize) -> &Source {
        &self.sources[self.source[row] as usize]
    }

    /// Appends a row. Then call [`Rows::cell`] for each of its values.
    pub fn push(&mut self, head: &Head<'_>) {
        let device = self.place_of_device(head.device.as_bytes(), || head.device.into());
        self.device.push(device);
        self.time.push(head.time);
        self.seq.push(head.seq);
        let source = self.place_of_source(head.source);
        self.source.push(source);
        self.record.push(head.record);
        self.marks.push(head.marks);
    }

    /// Adds the value of a row that is after all others with this metric.
    pub fn cell(&mut self, row: usize, column: usize, value: Value<'_>) {
        self.values += 1;
        self.heap += match value {
            Value::Text(text) => 4 + text.len(),
            Value::Bytes(bytes) => 4 + bytes.len(),
            Value::F64(_) | Value::I64(_) | Value::Bool(_) => 0,
        };
        self.metrics[column].column.push(Some(value));
        self.metrics[column].rows.push(row as u32);
    }

    /// Rows arrive sorted, so a name is either that of the last row or a new one.
    pub fn place_of_device(&mut self, name: &[u8], make: impl FnOnce() -> Arc<str>) -> u32 {
        if self.devices.last().is_none_or(|last| last.as_bytes() != name) {
            self.devices.push(make());
        }
        self.devices.len() as u32 - 1
    }

    /// A linear search, because there are few sources.
    pub fn place_of_source(&mut self, source: &Source) -> u32 {
        let last = self.source.last().copied();
        if let Some(last) = last.filter(|last| self.sources[*last as usize] == *source) {
            return last;
        }
        let known = self.sources.iter().position(|known| known == source);
        known.unwrap_or_else(|| {
            self.sources.push(source.clone());
            self.sources.len() - 1
        }) as u32
    }

    pub fn sources(&self) -> &[Source] {
        &self.sources
    }

    pub fn clear(&mut self) {
        self.devices.clear();
        self.sources.clear();
        self.device.clear();
        self.time.clear();
        self.seq.clear();
        self.source.clear();
        self.record.clear();
        self.marks.clear();
        self.values = 0;
        self.heap = 0;
        for Sparse { column, rows } in &mut self.metrics {
            rows.clear();
            match &mut column.values {
                ColumnValues::F64(values) => values.clear(),
                ColumnValues::I64(values) => values.clear(),
                ColumnValues::Bool(values) => values.clear(),
                ColumnValues::Text(values) | ColumnValues::Bytes(values) => {
                    values.bytes.clear();
                    values.ends.clear();
                }
            }
        }
    }
}
