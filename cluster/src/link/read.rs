//! Reads the next delivery of a journal: a run of records, or the summary of deleted ones.

use std::ops::ControlFlow;

use millpond_core::{
    ids::Seq,
    ranges::RangeSet,
    record::{Class, Track},
    summary::Head,
};
use millpond_link::uplink::Sent;
use millpond_mesh::{
    replication::{JournalId, RunKey},
    sharing::policy::Filter,
    wire::{FRAME_BYTES_MAX, Run},
};
use millpond_store::{ReadError, Reader};

use crate::mesh::record_reader::{self, Source};

pub(super) enum Read {
    Sent(Sent),
    /// The events up to this number are deleted.
    Deleted(Seq),
}

/// Reads one delivery for another site, which covers no deleted events and says nothing of what stays. Blocks.
pub(super) fn next_stored(
    reader: &Reader,
    source: Source,
    (first, mut last): (Seq, Seq),
    bytes_max: usize,
    mut filter: Filter,
) -> Result<Read, ReadError> {
    let reader = reader.snapshot()?;
    if source.track == Track::Raw {
        let deleted = reader.deleted_events()?.intersection(&RangeSet::from_iter([(first.0, last.0)]));
        match deleted.iter().next() {
            Some((from, through)) if from == first.0 => return Ok(Read::Deleted(Seq(through))),
            Some((from, _)) => last = Seq(from - 1),
            None => {}
        }
    }
    let run = filter.run(record_reader::read_one(&reader, source, first, last, bytes_max)?);
    Ok(Read::Sent(Sent { run, passed: Vec::new(), traces: Vec::new(), summary: None, is_partial: false }))
}

/// Reads one delivery for a cloud from `first` on, filtered by the sharing policy. Blocks.
pub(super) fn next(
    reader: &Reader,
    source: Source,
    (first, last): (Seq, Seq),
    bytes_max: usize,
    mut filter: Filter,
) -> Result<Read, ReadError> {
    let mut run = record_reader::read_one(reader, source, first, last, bytes_max)?;
    let mut summary = None;
    // The numbers before the first record belong to deleted events, or to the other track.
    let deleted_until = run.records.first().map_or(run.last.0, |record| record.seq.0 - 1);
    if source.track == Track::Raw
        && let Some(head) = first_summary(reader, first)?
        && let Some((from, to)) =
            head.replaced(reader.oldest_event()?).filter(|(from, to)| first.0.max(*from) <= deleted_until.min(*to))
    {
        // The numbers before the summary are delivered separately, so that the next delivery can cover all of it.
        run.last = Seq(if first.0 < from { from - 1 } else { to.min(deleted_until) });
        run.epoch = reader.epoch_of(run.last);
        run.records.clear();
        if first.0 >= from && head.kept_bytes() < FRAME_BYTES_MAX as u64 / 2 {
            summary = filter.summary(reader.summary(head)?).map(Box::new);
        }
    }
    let before: Vec<Seq> = run.records.iter().map(|record| record.seq).collect();
    let run = filter.run(run);
    let left: RangeSet = run.records.iter().map(|record| (record.seq.0, record.seq.0)).collect();
    let passed: RangeSet = before.iter().filter(|seq| !left.contains(seq.0)).map(|seq| (seq.0, seq.0)).collect();
    Ok(Read::Sent(Sent { run, passed: passed.iter().collect(), traces: Vec::new(), summary, is_partial: false }))
}

/// The same from a receiver's replica, for its peer. Blocks.
///
/// # Errors
/// When the replica cannot be read.
pub fn read_copy(
    reader: &Reader,
    journal_id: JournalId,
    track: Track,
    (first, last): (Seq, Seq),
    bytes_max: usize,
) -> Result<Sent, ReadError> {
    let (reader, source) = (reader.snapshot()?, Source { journal_id, track, reads_columns: true });
    let replacing = if track == Track::Raw { reader.replacing()? } else { Vec::new() };
    let next = replacing.into_iter().filter(|(_, (_, to))| *to >= first.0).min_by_key(|(_, numbers)| *numbers);
    let (end, summary) = match next {
        Some((head, (from, to))) if from <= first.0 => (Seq(to), Some(Box::new(reader.summary(head)?))),
        Some((_, (from, _))) => (Seq(from - 1), None),
        None => (last, None),
    };
    let run = record_reader::read_one(&reader, source, first, last.min(end), bytes_max)?;
    let floors = reader.floors()?;
    let is_partial = track == Track::Results && Class::RESULTS.iter().any(|class| first <= floors[*class as usize]);
    Ok(Sent { run, passed: Vec::new(), traces: Vec::new(), summary, is_partial })
}

/// The first run of a range in a cloud's replica, with its age, for the site that has lost it. Blocks.
///
/// # Errors
/// When the replica cannot be read.
pub fn read_back(reader: &Reader, wanted: RunKey, bytes_max: usize, now_ms: i64) -> Result<Run, ReadError> {
    let RunKey { journal_id, track, first, last } = wanted;
    let source = Source { journal_id, track, reads_columns: true };
    let mut newest_ms = None;
    let run = record_reader::read_noting(reader, source, (first, last), bytes_max, |row| {
        newest_ms = newest_ms.max(Some(row.written_ms))
    })?;
    let age_ms = newest_ms.map_or(0, |ms| now_ms.saturating_sub(ms));
    Ok(Run { age_h: u32::try_from(age_ms / 3_600_000).unwrap_or(0), ..run })
}

/// The first summary that ends with this record or later.
fn first_summary(reader: &Reader, from: Seq) -> Result<Option<Head>, ReadError> {
    let mut found = None;
    reader.summaries(from.0, |head| {
        found = Some(head);
        ControlFlow::Break(())
    })?;
    Ok(found)
}
