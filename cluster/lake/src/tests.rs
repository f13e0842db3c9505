//! Tests of the lake on stores that fail, with concurrent writers, and with damaged data. Each one checks the rows.

use std::{collections::BTreeMap, future::Future, sync::Arc};

use futures_util::TryStreamExt;
use millpond_core::{
    batch::{Batch, BatchBuilder},
    ids::{Incarnation, Origin, RecordId, Seq},
    marks::Marks,
    time::{Span, Timestamp},
    value::{Quality, Value},
};
use millpond_query::{ApiError, Json, PartialResult, Query, QueryAggregate};
use object_store::{ObjectStore, ObjectStoreExt, memory::InMemory, path::Path};

use crate::{Commit, File, Filter, Lake, Options, Piece, Taken, write::Cut};

mod append;
mod changes;
mod crash;
mod damage;
mod engines;
mod faulty;
mod forget;
mod golden;
mod growth;
mod leftovers;
mod model;
mod owners;
mod queries;
mod races;
mod rehome;
mod repairs;
#[cfg(feature = "s3")]
mod s3;
mod tables;
mod upkeep;

pub const T0: i64 = 1_795_046_400_000;
pub const DAY_MS: i64 = 86_400_000;
pub const TENANT: &str = "acme";
/// After so many commits, a sweep can delete what was replaced before them.
pub const LAG: u64 = crate::commit::FRESH + crate::sweep::KEPT;

pub fn block_on<T>(future: impl Future<Output = T> + Send) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime is built");
    runtime.block_on(future)
}

pub fn memory() -> Arc<dyn ObjectStore> {
    Arc::new(InMemory::new())
}

/// Small limits, so that a few hundred rows fill several row groups, pages and parts.
pub fn small() -> Options {
    let cut = Cut { rows: 40, rows_max: 90, heap_max: 4000, page_rows: 16, part: 3000 };
    Options { cut, grace: Span::from_secs(60), ..Options::default() }
}

pub async fn open(store: &Arc<dyn ObjectStore>) -> Lake {
    Lake::open(store.clone(), small()).await.expect("the lake opens")
}

pub type Cell = Value<'static>;

/// An event in the form that the tests use.
#[derive(Clone, Debug)]
pub struct Event {
    pub device: String,
    pub ms: i64,
    pub seq: Option<u64>,
    pub cells: Vec<(&'static str, Cell)>,
}

pub fn event(device: &str, ms: i64, seq: u64, temperature: f64) -> Event {
    let cells = vec![("temperature", Cell::F64(temperature)), ("running", Cell::Bool(seq.is_multiple_of(3)))];
    Event { device: device.into(), ms, seq: Some(seq), cells }
}

pub fn record(number: u64) -> RecordId {
    RecordId { origin: Origin([7; 16]), incarnation: Incarnation(1), seq: Seq(number) }
}

/// Whether a reading with this time has the quality `bad`.
pub fn is_bad(ms: i64) -> bool {
    ms % 7 == 0
}

pub fn batches(events: &[Event]) -> Vec<Batch> {
    let mut builder = BatchBuilder::default();
    for event in events {
        builder.begin(&event.device);
        builder.time(Timestamp::from_millis(event.ms));
        event.seq.into_iter().for_each(|seq| builder.seq(seq));
        let marks = Marks::from(if is_bad(event.ms) { Quality::Bad } else { Quality::Good });
        builder.marks(match event.ms % 53 {
            3 => marks.repeated(),
            5 => marks.redated_from(Timestamp::from_millis(event.ms % 1000)),
            _ => marks,
        });
        for (name, cell) in &event.cells {
            assert!(builder.cell(name, *cell), "{name} twice");
        }
        builder.end();
    }
    builder.finish()
}

pub fn piece(number: u64, events: &[Event]) -> Piece {
    let batch = batches(events).pop().expect("events of one shape");
    Piece { tenant: TENANT.into(), site: "north".into(), record: record(number), batch, left_out: Default::default() }
}

pub fn taken(first: u64, last: u64) -> Taken {
    let RecordId { origin, incarnation, .. } = record(1);
    Taken { site: "north".into(), origin, incarnation, first, last }
}

/// The records `first..=last`. Each has rows of some devices, and all are within one and a half days.
pub fn records(first: u64, last: u64) -> Vec<Piece> {
    let of = |number: u64| {
        let events: Vec<Event> = (0..12)
            .map(|at| {
                let seq = number * 100 + at;
                let ms = T0 + (seq as i64 * 9_770_123) % (DAY_MS + DAY_MS / 2);
                event(&format!("press-{}", seq % 5), ms, seq, (seq % 40) as f64 / 4.0)
            })
            .collect();
        piece(number, &events)
    };
    (first..=last).map(of).collect()
}

/// The content of a row, without its position.
pub type Said = (String, String, i64, Option<u64>, u64, Marks, Vec<(String, String)>);

pub fn said(pieces: &[Piece]) -> Vec<Said> {
    let mut rows = Vec::new();
    for piece in pieces {
        let (batch, metrics) = (&piece.batch, piece.batch.shape.metrics());
        for run in batch.runs() {
            for row in run.rows() {
                let cells = metrics.iter().zip(&batch.columns);
                let mut cells: Vec<(String, String)> = cells
                    .filter_map(|(metric, column)| Some((metric.name.to_string(), format!("{:?}", column.value(row)?))))
                    .collect();
                cells.sort();
                rows.push((
                    piece.tenant.to_string(),
                    batch.device(run).to_owned(),
                    batch.times[row].0,
                    batch.seq(row),
                    piece.record.seq.0,
                    batch.marks_of(row),
                    cells,
                ));
            }
        }
    }
    rows.sort();
    rows
}

pub async fn rows(lake: &Lake) -> Vec<Said> {
    let mut rows = Vec::new();
    let mut see = |row: &crate::Row<'_>| {
        let mut cells: Vec<(String, String)> =
            row.cells().map(|(metric, value): (_, Value<'_>)| (metric.name.clone(), format!("{value:?}"))).collect();
        cells.sort();
        rows.push((row.tenant.to_owned(), row.device.to_owned(), row.time.0, row.seq, row.record, row.marks, cells));
    };
    lake.scan(&lake.newest(), &Filter::default(), &mut see).await.expect("every file is read");
    rows.sort();
    rows
}

/// Checks that the rows are correct, and that the commit has the same number.
pub async fn assert_rows(lake: &Lake, pieces: &[Piece]) {
    let expected = said(pieces);
    assert_eq!(lake.newest().rows(), expected.len() as u64);
    assert_eq!(rows(lake).await, expected);
}

pub async fn files(lake: &Lake) -> Vec<Arc<File>> {
    lake.all_files(&lake.newest(), None).await.expect("every manifest is read")
}

/// The paths of all objects whose path contains a text.
pub async fn objects(store: &Arc<dyn ObjectStore>, part: &str) -> Vec<String> {
    let all: Vec<_> = store.list(None).try_collect().await.expect("the store lists");
    all.iter().map(|object| object.location.to_string()).filter(|path| path.contains(part)).collect()
}

/// Changes a byte in the middle of an object.
pub async fn rot(store: &Arc<dyn ObjectStore>, path: &str) {
    let place = Path::parse(path).expect("a path");
    let mut bytes = store.get(&place).await.expect("it exists").bytes().await.expect("it is read").to_vec();
    let middle = bytes.len() / 2;
    bytes[middle] = bytes[middle].wrapping_add(1);
    store.put(&place, bytes.into()).await.expect("it is written");
}

/// Commits so often that a sweep can delete all that was replaced before.
pub async fn pass_commits(lake: &Lake, now_ms: i64) {
    for _ in 0..LAG {
        let record = 1_000_000 + 2 * lake.newest().number;
        lake.append(&[], &[taken(record, record)], now_ms).await.expect("it is committed");
    }
}

pub async fn files_by_day(lake: &Lake) -> BTreeMap<i32, usize> {
    let mut days = BTreeMap::new();
    files(lake).await.iter().for_each(|file| *days.entry(file.day).or_default() += 1);
    days
}

/// All temperatures of `press-1`.
pub fn temperatures() -> Query {
    Query { limit: 1_000_000, ..Query::of("press-1", "temperature", Timestamp(0)..Timestamp::MAX) }
}

pub async fn find(lake: &Lake, site: Option<&str>, query: &Query) -> Result<PartialResult, ApiError> {
    let mut all = millpond_query::Collector::new(query)?.finish();
    let found = lake.search(&lake.newest(), TENANT, site, query).await?;
    found.into_values().for_each(|more| millpond_query::join(&mut all, more));
    Ok(all)
}

pub async fn values(lake: &Lake, query: &Query) -> Result<Vec<Json>, ApiError> {
    let answer = millpond_query::answer(query, find(lake, None, query).await?);
    Ok(answer.points.into_iter().map(|(_, value)| value).collect())
}
