//! Hashes of the content of events, to distinguish a resent event from another one of the same time. Checkpoints
//! contain them, so they must never change between versions.

use crate::{
    batch::{Batch, Column, ColumnValues},
    value::{Quality, Value},
};

const A: u64 = 0x9e37_79b9_7f4a_7c15;
const B: u64 = 0xd6e8_feb8_6659_fd93;
const C: u64 = 0xa076_1d64_78bd_642f;

/// Writes a hash of the cells and the quality of each row into `out`.
pub fn hashes(batch: &Batch, out: &mut Vec<u64>) {
    values(batch, out);
    for (hash, marks) in out.iter_mut().zip(&batch.marks) {
        *hash = with_quality(*hash, marks.quality());
    }
}

/// The same hash for a single event.
pub(super) fn of_cells<'a>(cells: impl Iterator<Item = (&'a str, Value<'a>)>, quality: Quality) -> u64 {
    let cell = |(metric, value): (&str, Value<'_>)| {
        let bits = match value {
            Value::F64(value) => value.to_bits(),
            Value::I64(value) => value as u64,
            Value::Bool(value) => u64::from(value),
            Value::Text(text) => bytes(text.as_bytes()),
            Value::Bytes(value) => bytes(value),
        };
        let name = bytes(metric.as_bytes());
        fold(bits ^ name, name | 1)
    };
    with_quality(cells.map(cell).fold(0, u64::wrapping_add), quality)
}

fn with_quality(hash: u64, quality: Quality) -> u64 {
    if quality == Quality::Good { hash } else { fold(hash ^ A, B ^ quality as u64) }
}

/// Writes a hash of the cells of each row into `out`. Every node computes the same hash for a row. It depends on the
/// names of the metrics, but not on the order of the columns or on metrics that the row does not have.
pub fn values(batch: &Batch, out: &mut Vec<u64>) {
    out.clear();
    out.resize(batch.rows(), 0);
    for (metric, column) in batch.shape.metrics().iter().zip(&batch.columns) {
        let name = bytes(metric.name.as_bytes());
        match &column.values {
            ColumnValues::F64(values) => add(out, column, name, values.iter().map(|value| value.to_bits())),
            ColumnValues::I64(values) => add(out, column, name, values.iter().map(|&value| value as u64)),
            ColumnValues::Bool(values) => add(out, column, name, values.iter().map(|&value| u64::from(value))),
            ColumnValues::Text(arena) | ColumnValues::Bytes(arena) => {
                add(out, column, name, (0..batch.rows()).map(|row| bytes(arena.value(row))));
            }
        }
    }
}

/// The hash of an event that is identified by its time and content.
pub(super) fn with_time(content: u64, time: i64) -> u64 {
    fold(content ^ A, fold(time as u64 ^ B, C) | 1)
}

/// The hash of an event that is identified by its sequence number and content.
pub(super) fn with_seq(content: u64, seq: u64) -> u64 {
    fold(content ^ B, fold(seq ^ C, A) | 1)
}

fn add(out: &mut [u64], column: &Column, name: u64, bits: impl Iterator<Item = u64>) {
    // Cells are added, so that their order does not matter.
    let cells = out.iter_mut().zip(bits);
    match &column.present {
        None => cells.for_each(|(hash, bits)| *hash = hash.wrapping_add(fold(bits ^ name, name | 1))),
        Some(present) => cells.zip(present).filter(|(_, present)| **present).for_each(|((hash, bits), _)| {
            *hash = hash.wrapping_add(fold(bits ^ name, name | 1));
        }),
    }
}

fn bytes(bytes: &[u8]) -> u64 {
    let words = bytes.chunks(8).map(|chunk| {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        u64::from_le_bytes(word)
    });
    words.fold(C ^ bytes.len() as u64, |hash, word| fold(hash ^ word, A).wrapping_add(B))
}

/// Combines both halves of the product, so that every bit of the result depends on every bit of `a`.
#[inline(always)]
fn fold(a: u64, b: u64) -> u64 {
    let product = u128::from(a) * u128::from(b);
    product as u64 ^ (product >> 64) as u64
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, sync::Arc};

    use super::*;
    use crate::{
        batch::{Metric, Shape},
        time::Timestamp,
        value::{Value, ValueType},
    };

    #[test]
    fn coarse_numbers_do_not_collide() {
        let metric = |name: &str| Metric { name: name.into(), value_type: ValueType::F64, unit: "".into() };
        let mut batch = Batch::empty(Arc::new(Shape::new(vec![metric("a"), metric("b")])));
        for (a, b) in (0..200).flat_map(|a| (0..200).map(move |b| (a, b))) {
            batch.times.push(Timestamp(0));
            batch.columns[0].values.push(Some(Value::F64(f64::from(a) / 4.0)));
            batch.columns[1].values.push(Some(Value::F64(f64::from(b) / 4.0)));
        }
        let mut out = Vec::new();
        hashes(&batch, &mut out);
        assert_eq!(out.iter().collect::<BTreeSet<_>>().len(), 40_000);
    }

    #[test]
    fn hashes_in_checkpoints_stay_the_same() {
        assert_eq!(bytes(b"temperature"), 0x6a6d916abf4255b0);
        assert_eq!(with_time(1, 2), 0x26338a85e52bb7d2);
        assert_eq!(with_seq(1, 2), 0x1bb23c59aafbf2bc);
    }
}
