//! Reads the events that a cloud has moved to its archive, by record.
//!
//! Files are sorted by device. So each read passes all files that have the next records, and keeps as many of those as fit.

use std::{collections::BTreeMap, sync::Arc};

use anyhow::Result;
use millpond_actors::journal::feed::Ready;
use millpond_core::{
    batch::{Batch, BatchBuilder},
    ids::Seq,
    time::Timestamp,
};
use millpond_lake::{Commit, File, Lake, Row, Source};

const BYTES_MAX: usize = 64 << 20;
/// Estimates of the memory for a record, a row and a value.
const BYTES_OF: [usize; 3] = [1024, 64, 16];

/// All events of a journal after a cursor, up to `last`.
#[derive(Default)]
pub struct Archived {
    pub records: BTreeMap<u64, Vec<Batch>>,
    pub last: Seq,
    /// Sequence numbers that `cloud.cold` may have deleted.
    pub gone: u64,
}

fn source_of(journal: &Ready) -> Source {
    Source { site: journal.site.as_str().into(), origin: journal.origin, incarnation: journal.incarnation }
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
pub async fn before(lake: &Lake, journal: &Ready, time: Timestamp) -> Result<Option<Seq>> {
    let files = files(lake, &lake.newest(), &source_of(journal)).await?;
    Ok(files.iter().find(|(.., file)| file.max_time >= time).map(|(first, ..)| Seq(first - 1)))
}

pub async fn read(lake: &Lake, journal: &Ready, Seq(after): Seq, Seq(mut last): Seq) -> Result<Archived> {
    let commit = lake.newest();
    let source = source_of(journal);
    let files = files(lake, &commit, &source).await?;
    let mut records = BTreeMap::<u64, (BatchBuilder, usize)>::new();
    let mut bytes = 0;
    let missing = files.first().map_or(last, |(first, ..)| last.min(first - 1)).saturating_sub(after);
    for (first, end, file) in files {
        if end <= after || first > last {
            continue;
        }
        let mut keep = |row: &Row<'_>| {
            if !(after + 1..=last).contains(&row.record) || *row.source != source {
                return;
            }
            let (builder, size) = records.entry(row.record).or_default();
            builder.begin(row.device);
            builder.time(row.time);
            builder.quality(row.quality);
            row.seq.inspect(|seq| builder.seq(*seq));
            row.cells().for_each(|(metric, value)| _ = builder.cell_in(&metric.name, value, &metric.unit));
            let more = BYTES_OF[usize::from(*size > 0)] + builder.cells() * BYTES_OF[2];
            builder.end();
            (*size, bytes) = (*size + more, bytes + more);
            while bytes > BYTES_MAX
                && records.len() > 1
                && let Some((record, (_, size))) = records.pop_last()
            {
                (last, bytes) = (record - 1, bytes - size);
            }
        };
        let mut rows = lake.all_rows_of(&file);
        while rows.some(&mut keep).await? {
            millpond_env::yield_now().await;
        }
    }
    let records = records.into_iter().map(|(record, (mut builder, _))| (record, builder.finish())).collect();
    Ok(Archived { records, last: Seq(last), gone: if commit.dropped.is_empty() { 0 } else { missing } })
}
