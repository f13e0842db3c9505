//! Other programs can read the files.

use std::{path::Path, process::Command};

use millpond_core::batch::ColumnValues;
use parquet::basic::Encoding;

use super::*;

/// Counts and sums by DuckDB, over the files of the table, and over all files.
const DUCKDB: &str = r#"
import duckdb, json, sys
from pyiceberg.table import StaticTable
folder = sys.argv[1]
db = duckdb.connect()
db.execute("SET TimeZone = 'UTC'; SET enable_progress_bar = false")
listed = [task.file.file_path for task in StaticTable.from_metadata(f"{folder}/iceberg/acme").scan().plan_files()]
for files in [listed, f"'{folder}/events/**/*.parquet'"]:
    table = f"read_parquet({files}, union_by_name=true, hive_partitioning=true)"
    row = db.execute(f"""SELECT count(*), sum(temperature), count(DISTINCT device), count(seq), sum(record), count(quality),
        count(*) FILTER (running), min(epoch_us("time") * 1000 + coalesce(time_nanosecond, 0)), max(epoch_us("time") * 1000 + coalesce(time_nanosecond, 0)), count(DISTINCT day), min(tenant) FROM {table}""").fetchone()
    print(json.dumps([None if v is None else str(v) if isinstance(v, str) else float(v) if isinstance(v, float) else int(v) for v in row]))
"#;

/// The number of rows, their sum, and the first and last microsecond.
const PYARROW: &str = r#"
import json, sys
import pyarrow.compute as pc, pyarrow.dataset as ds
table = ds.dataset(sys.argv[1] + "/events", format="parquet", partitioning="hive").to_table(columns=["time", "temperature"])
times = table["time"].cast("int64")
print(json.dumps([table.num_rows, pc.sum(table["temperature"]).as_py(), pc.min(times).as_py(), pc.max(times).as_py()]))
"#;
const SPARK: &str = r#"
import json, sys
from pyspark.sql import SparkSession
spark = SparkSession.builder.master("local[1]").config("spark.ui.enabled", "false").config("spark.driver.bindAddress", "127.0.0.1") \
    .config("spark.driver.host", "127.0.0.1").getOrCreate()
rows = spark.read.option("mergeSchema", "true").parquet(sys.argv[1] + "/events")
print(json.dumps(list(rows.selectExpr("count(*)", "sum(temperature)", "min(unix_micros(time))", "max(unix_micros(time))").first())))
"#;

/// The output of a Python script about a lake, line by line.
fn printed(script: &str, folder: &Path) -> Vec<serde_json::Value> {
    let out = Command::new("python3").args(["-c", script]).arg(folder).output().unwrap();
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    let lines = String::from_utf8(out.stdout).unwrap();
    lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Many small files, with times in whole milliseconds, in whole microseconds, and in nanoseconds. Returns the events, beside
/// which the lake has revised readings.
fn filled(folder: &Path) -> Vec<Piece> {
    let mut pieces = records(1, 30);
    pieces[2].batch.times[0] = Timestamp(T0 * 1_000_000 + 5_000);
    pieces[3].batch.times[0] = Timestamp((T0 + DAY_MS) * 1_000_000 + 5);
    // Numbers without repetitions.
    for (at, column) in pieces[4].batch.columns.iter_mut().enumerate() {
        if let ColumnValues::F64(values) = &mut column.values {
            values.iter_mut().zip(1..).for_each(|(value, row)| *value = f64::from(row) + at as f64 / 4.0);
        }
    }
    block_on(async {
        let options = Options { location: folder.display().to_string(), ..small() };
        let lake = Lake::open(crate::folder(folder).unwrap(), options).await.unwrap();
        for at in 0..30 {
            lake.append(&pieces[at..at + 1], &[taken(at as u64 + 1, at as u64 + 1)], T0).await.unwrap();
        }
        lake.append(&[revised(31)], &[taken(31, 31)], T0).await.unwrap();
        lake.publish().await.unwrap();
    });
    pieces
}

fn revised(number: u64) -> Piece {
    piece(number, &[event("press-1#0000002a-1", T0 + number as i64, 1, 500.0)])
}

#[test]
fn revised_readings_are_merged_apart_from_events_and_are_not_in_the_iceberg_table() {
    block_on(async {
        let lake = open(&memory()).await;
        let mut pieces = records(1, 6);
        let events = said(&pieces).len();
        pieces.extend((7..=12).map(revised));
        for (number, piece) in (1..).zip(&pieces) {
            lake.append(std::slice::from_ref(piece), &[taken(number, number)], T0).await.unwrap();
        }
        let commit = lake.compact(T0 + 10 * DAY_MS).await.unwrap();
        assert_eq!(rows(&lake).await, said(&pieces));
        let mut hidden = files(&lake).await;
        hidden.retain(|file| file.has_revised());
        assert_eq!(Vec::from_iter(hidden.iter().map(|file| file.rows)), [6]);
        let metadata = lake.table(&commit, TENANT).await.unwrap().unwrap().metadata;
        let summary = &metadata["snapshots"].as_array().unwrap().last().unwrap()["summary"];
        assert_eq!(summary["total-records"], events.to_string());
    });
}

fn number(said: &Said, name: &str) -> f64 {
    let cell = said.6.iter().find(|cell| cell.0 == name).map(|cell| cell.1.as_str()).unwrap();
    cell[4..].trim_end_matches(')').parse().unwrap()
}

#[test]
#[ignore = "needs Python with tests/requirements.txt"]
fn duckdb_reads_the_lake_as_it_lies() {
    let folder = tempfile::tempdir().unwrap();
    let rows = said(&filled(folder.path()));
    let lines = printed(DUCKDB, folder.path());
    let cell = |said: &Said, name: &str| said.6.iter().find(|cell| cell.0 == name).map(|cell| cell.1.clone());
    let days: std::collections::BTreeSet<i32> = rows.iter().map(|said| crate::names::day_of(said.2)).collect();
    let devices: std::collections::BTreeSet<&str> = rows.iter().map(|said| said.1.as_str()).collect();
    let expected = serde_json::json!([
        rows.len(),
        rows.iter().map(|said| number(said, "temperature")).sum::<f64>(),
        devices.len(),
        rows.iter().filter(|said| said.3.is_some()).count(),
        rows.iter().map(|said| said.4).sum::<u64>(),
        rows.iter().filter(|said| said.5.quality() != Quality::Good).count(),
        rows.iter().filter(|said| cell(said, "running").as_deref() == Some("Bool(true)")).count(),
        rows.iter().map(|said| said.2).min(),
        rows.iter().map(|said| said.2).max(),
        days.len(),
        TENANT,
    ]);
    assert_eq!(lines, [expected.clone(), expected]);
}

#[test]
#[ignore = "needs Python with tests/requirements.txt, and Java"]
fn pyarrow_and_spark_read_the_lake_as_it_lies() {
    let folder = tempfile::tempdir().unwrap();
    let rows = said(&filled(folder.path()));
    let expected = serde_json::json!([
        rows.len(),
        rows.iter().map(|said| number(said, "temperature")).sum::<f64>(),
        rows.iter().map(|said| said.2.div_euclid(1000)).min(),
        rows.iter().map(|said| said.2.div_euclid(1000)).max(),
    ]);
    for (module, script) in [("pyarrow", PYARROW), ("pyspark", SPARK)] {
        assert_eq!(printed(script, folder.path()), std::slice::from_ref(&expected), "{module}");
    }
}

/// Spark's vectorized reader supports neither nanoseconds nor BYTE_STREAM_SPLIT. This test checks that without Spark.
#[test]
fn files_have_no_encoding_or_unit_that_other_programs_refuse() {
    let folder = tempfile::tempdir().unwrap();
    filled(folder.path());
    block_on(async {
        let lake = open(&crate::folder(folder.path()).unwrap()).await;
        let mut finer = 0;
        for file in &files(&lake).await {
            let footer = lake.footer(file).await.unwrap();
            finer += usize::from(footer.nanosecond.is_some());
            assert_eq!(file.unit, crate::Unit::Us);
            for column in footer.meta.row_groups().iter().flat_map(|group| group.columns()) {
                let known = [Encoding::PLAIN, Encoding::RLE, Encoding::RLE_DICTIONARY, Encoding::DELTA_BINARY_PACKED];
                let other = column.encodings().find(|encoding| !known.contains(encoding));
                assert_eq!(other, None, "{}", column.column_path());
            }
        }
        assert_eq!(finer, 1, "one file has a time that is not whole in microseconds");
    });
}
