//! The rows of [`Table::Audit`]. Numbers are big-endian.
//!
//! ```text
//! key                              value
//! 1, stream                        MessagePack of (StreamId, Head)
//! 2, number u64                    JSON of a change that has begun
//! 3, stream, position i64          when this node stored it, i64 ns by its age clock; JSON of the record
//!
//! stream: site, 0, share u8, number u64
//! ```

use std::ops::ControlFlow;

use bytes::Bytes;
use millpond_api::audit::AuditRecord;
use millpond_core::{record, time::Timestamp};
use millpond_store::{Put, ReadError, Reader, RowKind, Rows, Table};
use serde_json::json;

use super::streams::{Head, Run, StreamId, Streams};

const HEADS: Rows<(StreamId, Head)> = Rows::new(RowKind::AuditHead);
const HEAD: u8 = 1;
const BEGUN: u8 = 2;
const RECORD: u8 = 3;

/// A record on disk.
pub(super) struct Row {
    pub position: i64,
    pub stored: Timestamp,
    pub json: Bytes,
}

impl Row {
    /// Its size for retention, with the key.
    pub fn bytes(&self) -> u64 {
        self.json.len() as u64 + 48
    }

    pub fn put(&self, stream: &StreamId) -> Put {
        put(key(stream, self.position), Some([&self.stored.0.to_be_bytes(), &*self.json].concat()))
    }

    pub fn deletion(&self, stream: &StreamId) -> Put {
        put(key(stream, self.position), None)
    }

    fn of(prefix: &[u8], key: &[u8], value: &Bytes) -> Option<Row> {
        let position = i64::from_be_bytes(key.strip_prefix(prefix)?.try_into().ok()?);
        Some(Row { position, stored: Timestamp(i64::from_be_bytes(*value.first_chunk()?)), json: value.slice(8..) })
    }
}

pub(super) fn head(stream: &StreamId, head: Option<&Head>) -> Put {
    put(prefix(HEAD, stream), head.map(|head| record::encode(&(stream, head))))
}

pub(super) fn begun(number: u64, record: Option<&AuditRecord>) -> Put {
    put([&[BEGUN][..], &number.to_be_bytes()].concat(), record.map(|record| json!(record).to_string().into_bytes()))
}

/// The heads, and the changes that have begun.
pub(super) fn load(reader: &Reader) -> Result<(Streams, Vec<(u64, AuditRecord)>), ReadError> {
    let (mut streams, mut begun) = (Streams::default(), Vec::new());
    reader.range(Table::Audit, &[HEAD], |key, value| {
        let read = match key {
            [HEAD, key @ ..] => HEADS.decode(reader, key, &value).map(|(stream, head)| streams.set(stream, Some(head))),
            [BEGUN, number @ ..] => {
                let number = number.try_into().ok().map(u64::from_be_bytes);
                number.zip(serde_json::from_slice(&value).ok()).map(|change| begun.push(change))
            }
            _ => return ControlFlow::Break(()),
        };
        if read.is_none() {
            tracing::error!("skipping an unreadable row of the audit trail");
        }
        ControlFlow::Continue(())
    })?;
    Ok((streams, begun))
}

/// Passes the rows after a position to `each`, oldest first, while it returns true.
pub(super) fn forward(
    reader: &Reader,
    stream: &StreamId,
    after: i64,
    mut each: impl FnMut(Row) -> bool,
) -> Result<(), ReadError> {
    let prefix = prefix(RECORD, stream);
    let from = key(stream, after.max(0).saturating_add(1));
    reader.range(Table::Audit, &from, |key, value| continues(Row::of(&prefix, key, &value).is_some_and(&mut each)))
}

/// The same for the rows before a position, newest first.
pub(super) fn backward(
    reader: &Reader,
    stream: &StreamId,
    before: i64,
    mut each: impl FnMut(Row) -> bool,
) -> Result<(), ReadError> {
    let (prefix, end) = (prefix(RECORD, stream), key(stream, before.max(0)));
    reader.range_back(Table::Audit, &end, |key, value| continues(Row::of(&prefix, key, &value).is_some_and(&mut each)))
}

/// Fills a run.
pub(super) fn run(reader: &Reader, mut run: Run, bytes: usize) -> Result<Run, ReadError> {
    let mut size = 0;
    forward(reader, &run.stream, run.after, |row| {
        run.records.push((row.position, serde_json::from_slice(&row.json).unwrap_or_default()));
        size += row.bytes();
        size < bytes as u64
    })?;
    Ok(run)
}

fn continues(does: bool) -> ControlFlow<()> {
    if does { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
}

fn put(key: Vec<u8>, value: Option<Vec<u8>>) -> Put {
    Put { table: Table::Audit, key, value: value.map(Into::into) }
}

fn prefix(kind: u8, stream: &StreamId) -> Vec<u8> {
    [&[kind], stream.site.as_bytes(), &[0, stream.share as u8], &stream.number.to_be_bytes()].concat()
}

fn key(stream: &StreamId, position: i64) -> Vec<u8> {
    [prefix(RECORD, stream), position.to_be_bytes().to_vec()].concat()
}
