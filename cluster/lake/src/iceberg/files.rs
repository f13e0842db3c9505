//! The two Avro files of a snapshot: what Iceberg calls a manifest, with an entry for each file, and the list of that one.

use serde_json::{Value, json};

use crate::{
    File,
    avro::{self, bytes, long},
};

fn record(name: &str, fields: &[(i32, &str, Value)]) -> Value {
    let fields = fields.iter().map(|(id, name, kind)| json!({ "field-id": id, "name": name, "type": kind }));
    json!({ "type": "record", "name": name, "fields": Vec::from_iter(fields) })
}

/// An optional map from columns to values.
fn bounds(id: i32, name: &str) -> (i32, &str, Value) {
    let pair = record(
        &format!("k{}_v{}", id + 1, id + 2),
        &[(id + 1, "key", "int".into()), (id + 2, "value", "bytes".into())],
    );
    (id, name, json!(["null", { "type": "array", "logicalType": "map", "items": pair }]))
}

pub fn entries(files: &[&File], number: u64, location: &str, schema: &Value) -> Vec<u8> {
    let file = [
        (134, "content", "int".into()),
        (100, "file_path", "string".into()),
        (101, "file_format", "string".into()),
        (102, "partition", record("r102", &[])),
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
    let (out, number) = (&mut Vec::new(), number as i64);
    for file in files {
        // Added, three numbers that are not null, and data as the content.
        longs(&[1, 1, number, 1, number, 1, number, 0], out);
        bytes(format!("{location}/{}", file.path), out);
        bytes("PARQUET", out);
        longs(&[file.rows as i64, file.bytes as i64], out);
        for (device, time) in [(&file.min_device, file.min_time), (&file.max_device, file.max_time)] {
            // Not null, two pairs, and the columns 1 and 2.
            longs(&[1, 2, 1], out);
            bytes(&**device, out);
            long(2, out);
            bytes(time.0.div_euclid(1000).to_le_bytes(), out);
            long(0, out);
        }
    }
    let schema = schema.to_string();
    let metadata = [
        ("format-version", "2"),
        ("content", "data"),
        ("schema", &schema),
        ("partition-spec", "[]"),
        ("partition-spec-id", "0"),
    ];
    avro::file(&record("manifest_entry", &entry).to_string(), &metadata, files.len(), out)
}

pub fn list(files: &[&File], number: u64, entries_path: &str, entries_bytes: usize) -> Vec<u8> {
    let (mut fields, mut out) = (vec![(500, "manifest_path", "string".into())], Vec::new());
    bytes(entries_path, &mut out);
    for (id, name, kind, value) in [
        (501, "manifest_length", "long", entries_bytes as u64),
        (502, "partition_spec_id", "int", 0),
        (517, "content", "int", 0),
        (515, "sequence_number", "long", number),
        (516, "min_sequence_number", "long", number),
        (503, "added_snapshot_id", "long", number),
        (504, "added_files_count", "int", files.len() as u64),
        (505, "existing_files_count", "int", 0),
        (506, "deleted_files_count", "int", 0),
        (512, "added_rows_count", "long", files.iter().map(|file| file.rows).sum()),
        (513, "existing_rows_count", "long", 0),
        (514, "deleted_rows_count", "long", 0),
    ] {
        fields.push((id, name, kind.into()));
        long(value as i64, &mut out);
    }
    avro::file(
        &record("manifest_file", &fields).to_string(),
        &[("format-version", "2")],
        usize::from(!files.is_empty()),
        &out,
    )
}

fn longs(numbers: &[i64], out: &mut Vec<u8>) {
    numbers.iter().for_each(|number| long(*number, out));
}
