//! Reads the events, panes and alerts that a cloud has moved to its archive, by record.
//!
//! Files are sorted by device. So each read passes all files that have the next records, and keeps as many of those as fit.

use std::{collections::BTreeMap, sync::Arc};

use millpond_core::{
    batch::{Batch, BatchBuilder},
    ids::Seq,
    record::Class,
    time::Timestamp,
};

use crate::{Commit, File, Filter, Lake, Result, Row, Source};

const BYTES_MAX: usize = 64 << 20;
/// Estimates of the memory for a record, a row and a value.
const BYTES_OF: [usize; 3] = [1024, 64, 16];

/// What the archive has of one record.
pub enum Content {
    Events(Vec<Batch>),
    /// Panes or alerts as MessagePack, by their position in the record.
    Results(Class, BTreeMap<u64, Vec<u8>>),
}

#[derive(Default)]
struct Gathered {
    events: BatchBuilder,
    results: BTreeMap<u64, Vec<u8>>,
    bytes: usize,
}

/// All records of one class of a journal after a cursor, up to `last`.
pub struct Archived {
    pub records: BTreeMap<u64, Content>,
    pub last: Seq,
    /// Sequence numbers that `cloud.cold` may have deleted.
    pub gone: u64,
    /// Sequence numbers among which the archive has lost records.
    pub lost: u64,
}

/// The records of a journal to read.
pub struct Wanted {
    pub source: Source,
    pub class: Class,
    pub after: Seq,
    pub last: Seq,
    /// Files with only earlier rows are not read.
    pub since: Timestamp,
}

/// The files that may have events of a journal, each with the first and the last record that it may have.
async fn files(lake: &Lake, commit: &Commit, source: &Source) -> Result<Vec<(u64, u64, Arc<File>)>> {
    let mut files = Vec::new();
    for period in commit.periods(None) {
        if period.may_have_site(&source.site) {
            let of_file = |file: Arc<File>| file.span_of(source).map(|(first, last)| (first, last, file));
            files.extend(lake.files(&period).await?.into_iter().filter_map(of_file));
        }
    }
    files.sort_by_key(|(first, ..)| *first);
    Ok(files)
}

/// A cursor before all archived events from a time on.
pub async fn before(lake: &Lake, source: &Source, time: Timestamp) -> Result<Option<Seq>> {
    let files = files(lake, &lake.newest(), source).await?;
    Ok(files.iter().find(|(.., file)| file.max_time >= time).map(|(first, ..)| Seq(first - 1)))
}

/// `None` while the cloud fetches some of these records again. It awaits a `pause` after each part of a file.
pub async fn read<F: Future<Output = ()>>(
    lake: &Lake,
    wanted: Wanted,
    pause: impl Fn() -> F,
) -> Result<Option<Archived>> {
    let Wanted { source, class, after: Seq(after), last: Seq(mut last), since } = wanted;
    let commit = lake.newest();
    let within = |last| [(after + 1, last)].into_iter().collect();
    let is_whole =
        commit.ledger.covers(&source, after + 1, last) && commit.wanted(&source).intersection(&within(last)).is_empty();
    if !is_whole {
        return Ok(None);
    }
    let files = files(lake, &commit, &source).await?;
    let mut records = BTreeMap::<u64, Gathered>::new();
    let mut bytes = 0;
    let missing = files.first().map_or(last, |(first, ..)| last.min(first - 1)).saturating_sub(after);
    for (first, end, file) in files {
        if end <= after || first > last || file.max_time < since {
            continue;
        }
        let mut keep = |row: &Row<'_>| {
            if !(after + 1..=last).contains(&row.record) || *row.source != source {
                return;
            }
            bytes += records.entry(row.record).or_default().add(class, row);
            while bytes > BYTES_MAX
                && records.len() > 1
                && let Some((record, gathered)) = records.pop_last()
            {
                last = record - 1;
                bytes -= gathered.bytes;
            }
        };
        let mut rows = lake.rows_of(&file, Filter::default());
        while rows.some(&mut keep).await? {
            pause().await;
        }
    }
    Ok(Some(Archived {
        records: records.into_iter().map(|(record, gathered)| (record, gathered.finish(class))).collect(),
        last: Seq(last),
        gone: if commit.dropped.is_empty() { 0 } else { missing },
        lost: commit.missing(&source).intersection(&within(last)).count(),
    }))
}

impl Gathered {
    /// Returns the memory that the row takes.
    fn add(&mut self, class: Class, row: &Row<'_>) -> usize {
        let mut bytes = BYTES_OF[usize::from(self.bytes > 0)];
        if class == Class::Raw {
            let builder = &mut self.events;
            builder.begin(row.device);
            builder.time(row.time);
            builder.marks(row.marks);
            row.seq.inspect(|seq| builder.seq(*seq));
            row.cells().for_each(|(metric, value)| _ = builder.cell_in(&metric.name, value, &metric.unit));
            bytes += builder.cells() * BYTES_OF[2];
            builder.end();
        } else if let Some((position, encoded)) = row.seq.zip(row.encoded()) {
            bytes += encoded.len();
            self.results.insert(position, encoded.to_vec());
        }
        self.bytes += bytes;
        bytes
    }

    fn finish(mut self, class: Class) -> Content {
        if class == Class::Raw { Content::Events(self.events.finish()) } else { Content::Results(class, self.results) }
    }
}
