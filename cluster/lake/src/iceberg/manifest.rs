//! A manifest: the files of a tenant for one day, or for several.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_core::ranges::RangeSet;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{
    header, longs, read_header, record,
    schema::{self, UNITS, partitioning, units},
};
use crate::{
    File, MetricOf, Names, Result, Source, SpanOf,
    avro::{self, bytes, long},
};

/// Several days share a manifest up to so many files.
pub const FILES_MAX: usize = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Existing,
    Added,
    Deleted,
}

/// A file, and what a snapshot does with it.
#[derive(Clone)]
pub struct Entry {
    pub status: Status,
    pub file: Arc<File>,
}

impl Entry {
    pub fn existing(file: Arc<File>) -> Entry {
        Entry { status: Status::Existing, file }
    }
}

pub fn live(entries: &[Entry]) -> impl Iterator<Item = &Arc<File>> {
    entries.iter().filter(|entry| entry.status != Status::Deleted).map(|entry| &entry.file)
}

/// Divides entries among manifests, in order of time. A day is never divided.
pub fn divide(mut entries: Vec<Entry>) -> Vec<Vec<Entry>> {
    entries.sort_by(|a, b| (a.file.day, &a.file.path).cmp(&(b.file.day, &b.file.path)));
    let mut manifests = Vec::<Vec<Entry>>::new();
    let mut files = 0;
    for day in entries.chunk_by(|a, b| a.file.day == b.file.day) {
        let more = live(day).count();
        files += more;
        match manifests.last_mut() {
            Some(last) if files <= FILES_MAX => last.extend_from_slice(day),
            _ => {
                manifests.push(day.to_vec());
                files = more;
            }
        }
    }
    manifests
}

/// The files that are not deleted.
#[derive(Debug, PartialEq)]
pub struct Manifest {
    pub files: Vec<Arc<File>>,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    shapes: BTreeMap<String, Arc<[MetricOf]>>,
    /// Sorted, as the sources are.
    devices: Arc<[Arc<str>]>,
    sources: Vec<Source>,
    files: Vec<StoredFile>,
}

#[derive(Serialize, Deserialize)]
struct StoredFile {
    file: Arc<File>,
    devices: Option<RangeSet>,
    /// The index of a source, with the first and the last record.
    spans: Option<Vec<(usize, u64, u64)>>,
}

impl Manifest {
    pub fn of(entries: &[Entry]) -> Manifest {
        Manifest { files: live(entries).cloned().collect() }
    }

    pub fn decode(path: &str, bytes: &[u8]) -> Result<Manifest> {
        read_header(path, bytes).map(Stored::into_manifest)
    }

    /// Its approximate size in memory.
    pub fn weight(&self) -> usize {
        let names = self.files.iter().find_map(|file| file.devices.as_ref()).map_or(0, |devices| devices.all.len());
        let of_file = |file: &Arc<File>| {
            let spans = file.spans.as_ref().map_or(0, |spans| size_of_val(&**spans));
            let kinds: usize = file.kinds.iter().map(|kind| 64 + 32 * (kind.devices.len() + kind.metrics.len())).sum();
            600 + spans + kinds + 32 * file.devices.as_ref().map_or(0, |devices| devices.places.len())
        };
        let shapes = BTreeMap::from_iter(self.files.iter().map(|file| (&file.shape, file.metrics.len())));
        512 + 64 * names + 96 * shapes.values().sum::<usize>() + self.files.iter().map(of_file).sum::<usize>()
    }
}

impl Stored {
    fn of(entries: &[Entry]) -> Stored {
        let devices: BTreeSet<_> = live(entries).flat_map(|file| file.devices.iter().flat_map(Names::iter)).collect();
        let devices: Arc<[Arc<str>]> = devices.into_iter().cloned().collect();
        let spans = live(entries).flat_map(|file| file.spans.iter().flat_map(|spans| spans.iter()));
        let sources = BTreeSet::from_iter(spans.map(|span| &span.source));
        let sources = Vec::from_iter(sources.into_iter().cloned());
        let span = |of: &SpanOf| (sources.partition_point(|source| *source < of.source), of.first, of.last);
        let stored = |file: &Arc<File>| StoredFile {
            file: file.clone(),
            devices: file.devices.as_ref().map(|names| Names::among(&devices, names.iter()).places),
            spans: file.spans.as_ref().map(|spans| spans.iter().map(span).collect()),
        };
        let files = live(entries).map(stored).collect();
        let shapes = live(entries).map(|file| (file.shape.clone(), file.metrics.clone())).collect();
        Stored { shapes, devices, sources, files }
    }

    fn into_manifest(self) -> Manifest {
        let Stored { shapes, devices: all, sources, files } = self;
        let span =
            |(source, first, last)| Some(SpanOf { source: <[Source]>::get(&sources, source).cloned()?, first, last });
        let file = |StoredFile { file, devices, spans }: StoredFile| {
            Arc::new(File {
                metrics: shapes.get(&file.shape).cloned().unwrap_or_default(),
                devices: devices.map(|places| Names { all: all.clone(), places }),
                spans: spans.and_then(|spans| spans.into_iter().map(span).collect()),
                ..Arc::unwrap_or_clone(file)
            })
        };
        Manifest { files: files.into_iter().map(file).collect() }
    }
}

/// The Avro file for the snapshot `number`, and what a reader gets from it. `location` is the address of the lake.
pub fn encode(entries: &[Entry], number: u64, location: &str) -> (Vec<u8>, Manifest) {
    let out = &mut Vec::new();
    let shown = Vec::from_iter(entries.iter().filter(|entry| !entry.file.has_revised()));
    for Entry { status, file } in &shown {
        let snapshot = if *status == Status::Existing { file.added } else { number };
        // Three numbers that are not null, and data as the content.
        longs(&[*status as i64, 1, snapshot as i64, 1, file.added as i64, 1, file.added as i64, 0], out);
        bytes(format!("{location}/{}", file.path), out);
        bytes("PARQUET", out);
        longs(&[1, file.day.into(), 1], out);
        bytes(units(&file.metrics), out);
        longs(&[file.rows as i64, file.bytes as i64], out);
        // No lower bounds. When a file has both, DuckDB 1.4 skips it for `IS NULL` and `IS NOT NULL` on any column without a count
        // of nulls, and a column that is added later cannot have one.
        long(0, out);
        // The bounds of a deleted file could name a forgotten device.
        if *status != Status::Deleted {
            // Not null, two pairs, and the columns 1 and 2.
            longs(&[1, 2, 1], out);
            bytes(&*file.max_device, out);
            long(2, out);
            bytes(file.max_time.0.div_euclid(1000).to_le_bytes(), out);
        }
        long(0, out);
    }
    let stored = Stored::of(entries);
    let (key, own) = header(&stored);
    let metadata = [
        ("format-version", "2"),
        ("content", "data"),
        ("schema", &schema::without_metrics().to_string()),
        ("partition-spec", &partitioning()["fields"].to_string()),
        ("partition-spec-id", "1"),
        (key, &own),
    ];
    let partition = [
        (1000, "day", json!(["null", { "type": "int", "logicalType": "date" }])),
        (1001, UNITS, json!(["null", "string"])),
    ];
    (avro::file(&avro_schema(&partition).to_string(), &metadata, shown.len(), out), stored.into_manifest())
}

pub(crate) fn avro_schema(partition: &[(i32, &str, Value)]) -> Value {
    let file = [
        (134, "content", "int".into()),
        (100, "file_path", "string".into()),
        (101, "file_format", "string".into()),
        (102, "partition", record("r102", partition)),
        (103, "record_count", "long".into()),
        (104, "file_size_in_bytes", "long".into()),
        bounds(125, "lower_bounds"),
        bounds(128, "upper_bounds"),
    ];
    let entry = [
        (0, "status", "int".into()),
        (1, "snapshot_id", json!(["null", "long"])),
        (3, "sequence_number", json!(["null", "long"])),
        (4, "file_sequence_number", json!(["null", "long"])),
        (2, "data_file", record("r2", &file)),
    ];
    record("manifest_entry", &entry)
}

/// An optional map from columns to values.
fn bounds(id: i32, name: &str) -> (i32, &str, Value) {
    let pair = record(
        &format!("k{}_v{}", id + 1, id + 2),
        &[(id + 1, "key", "int".into()), (id + 2, "value", "bytes".into())],
    );
    (id, name, json!(["null", { "type": "array", "logicalType": "map", "items": pair }]))
}
