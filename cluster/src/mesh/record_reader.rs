//! Reads records from a journal or a replica.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use bytes::Bytes;
use millpond_core::{
    content,
    ids::Seq,
    record::{self, Class, RecordKind, Track},
    window::{decode_panes, is_packed},
};
use millpond_mesh::{
    mesh::StateRecord,
    replication::JournalId,
    twins::REPORTS,
    wire::{RUN_BYTES_MAX, Record, Run},
};
use millpond_store::{ReadError, Reader, RecordRef};

/// The journal and the track to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Source {
    pub journal_id: JournalId,
    pub track: Track,
    /// The receiver takes panes as they are stored.
    pub reads_columns: bool,
}

/// Passes the records from `first` to `last` to `each`, as runs without gaps between them. A run has at most
/// [`RUN_BYTES_MAX`] bytes, or one record. Everything up to `last` must be committed.
///
/// # Errors
/// When the journal cannot be read.
pub fn read(
    reader: &Reader,
    source: Source,
    mut first: Seq,
    last: Seq,
    mut each: impl FnMut(Run) -> ControlFlow<()>,
) -> Result<(), ReadError> {
    while first <= last {
        let run = read_one(reader, source, first, last, RUN_BYTES_MAX)?;
        first = run.last.next();
        if each(run).is_break() {
            break;
        }
    }
    Ok(())
}

/// The same with the age of each run. `age_of` turns the time at which a record was written into hours.
///
/// # Errors
/// When the journal cannot be read.
pub(super) fn read_with_ages(
    reader: &Reader,
    source: Source,
    (mut first, last): (Seq, Seq),
    age_of: impl Fn(i64) -> u32,
    mut each: impl FnMut(Run) -> ControlFlow<()>,
) -> Result<(), ReadError> {
    while first <= last {
        let mut written = BTreeMap::new();
        let mut run = read_noting(reader, source, (first, last), RUN_BYTES_MAX, |row| {
            _ = written.insert(row.seq, row.written_ms)
        })?;
        first = run.last.next();
        let records = std::mem::take(&mut run.records);
        let ages: Vec<u32> = records.iter().map(|record| age_of(written[&record.seq])).collect();
        let mut part = run.clone();
        for (record, age_h) in records.into_iter().zip(ages) {
            if age_h != part.age_h && !part.records.is_empty() {
                let rest = Run { first: record.seq, ..run.clone() };
                let last = Seq(record.seq.0 - 1);
                let older = Run { last, epoch: reader.epoch_of(last), ..std::mem::replace(&mut part, rest) };
                if each(older).is_break() {
                    return Ok(());
                }
            }
            part.age_h = age_h;
            part.records.push(record);
        }
        if each(part).is_break() {
            break;
        }
    }
    Ok(())
}

/// Reads the first of these runs, with at most `bytes_max` bytes, or one record.
///
/// # Errors
/// When the journal cannot be read.
pub fn read_one(reader: &Reader, source: Source, first: Seq, last: Seq, bytes_max: usize) -> Result<Run, ReadError> {
    read_noting(reader, source, (first, last), bytes_max, |_| {})
}

pub(crate) fn read_noting(
    reader: &Reader,
    source: Source,
    (first, last): (Seq, Seq),
    bytes_max: usize,
    mut note: impl FnMut(&RecordRef<'_>),
) -> Result<Run, ReadError> {
    let classes = Class::ALL.into_iter().filter(|class| class.track() == source.track);
    let (mut records, mut end): (Vec<Record>, Seq) = (Vec::new(), last);
    for class in classes {
        let mut bytes = 0;
        reader.scan(class, first, |row| {
            if row.seq > end {
                return ControlFlow::Break(());
            }
            let mut record = record_of(&row);
            if !source.reads_columns {
                unpack(&mut record);
            }
            if bytes > 0 && bytes + record.payload.len() > bytes_max {
                // Records of the other classes beyond this one belong to the next run.
                end = Seq(row.seq.0 - 1);
                return ControlFlow::Break(());
            }
            bytes += record.payload.len();
            note(&row);
            records.push(record);
            ControlFlow::Continue(())
        })?;
    }
    records.retain(|record| record.seq <= end);
    records.sort_by_key(|record| record.seq);
    let JournalId { origin, incarnation } = source.journal_id;
    Ok(Run {
        origin,
        incarnation,
        track: source.track,
        first,
        last: end,
        records,
        age_h: 0,
        epoch: reader.epoch_of(end),
    })
}

/// The last record of the journal, and the last record of each track.
pub(super) fn heads(reader: &Reader) -> Result<(Seq, [Seq; 2]), ReadError> {
    let usage = reader.stats()?;
    let last = |track| {
        let classes = Class::ALL.into_iter().filter(|class| class.track() == track);
        classes.map(|class| usage.classes[class as usize].last_seq).max().unwrap_or_default()
    };
    Ok((Seq(usage.next_seq.0 - 1), [last(Track::Results), last(Track::Raw)]))
}

/// The records of these kinds from `first` on, and the last record that was read.
pub(super) fn state_records(
    reader: &Reader,
    first: Seq,
    kinds: &[RecordKind],
) -> Result<(Vec<StateRecord>, Seq), ReadError> {
    let (mut records, mut last) = (Vec::new(), Seq(0));
    // A node announces its devices again after each start.
    let mut announced: BTreeSet<Bytes> = BTreeSet::new();
    reader.scan(Class::State, first, |row| {
        let is_repeated = row.kind == RecordKind::Homes && announced.contains(row.payload);
        if kinds.contains(&row.kind) && !is_repeated {
            check_record(reader, row.seq, row.kind, row.payload);
            let payload = Bytes::copy_from_slice(row.payload);
            if row.kind == RecordKind::Homes {
                announced.insert(payload.clone());
            }
            records.push(StateRecord { seq: row.seq, kind: row.kind, payload });
        }
        last = row.seq;
        ControlFlow::Continue(())
    })?;
    Ok((records, last))
}

/// Reports a record of this journal if it cannot be decoded. Call it for what is passed on to code that has no reader.
/// Events and panes are too many to decode them once more: searches and lists report those.
pub fn check_record(reader: &Reader, seq: Seq, kind: RecordKind, payload: &[u8]) {
    let is_readable = match kind {
        RecordKind::Events | RecordKind::Panes | RecordKind::Late => true,
        RecordKind::Alerts => content::ALERTS.of(kind, payload).is_ok(),
        RecordKind::DropRange => content::DROP_RANGES.of(kind, payload).is_ok(),
        RecordKind::Homes => content::HOMES.of(kind, payload).is_ok(),
        RecordKind::LeftOut => content::EXCLUSIONS.of(kind, payload).is_ok(),
        RecordKind::Corrected => content::CORRECTED.of(kind, payload).is_ok(),
        RecordKind::Twin => REPORTS.of(kind, payload).is_ok(),
    };
    if !is_readable {
        reader.report_undecodable(kind, seq);
    }
}

/// The same for records that the replica is about to store.
pub(crate) fn check_run(replica: &Reader, run: &Run) {
    run.records.iter().for_each(|record| check_record(replica, record.seq, record.kind, &record.payload));
}

pub(super) fn record_of(row: &RecordRef<'_>) -> Record {
    Record {
        seq: row.seq,
        kind: row.kind,
        hlc: row.hlc,
        rows: row.rows,
        min_time: row.min_time,
        max_time: row.max_time,
        payload: Bytes::copy_from_slice(row.payload),
    }
}

/// Encodes panes as MessagePack, the form in which they go to other sites.
fn unpack(record: &mut Record) {
    if record.kind == RecordKind::Panes
        && is_packed(&record.payload)
        && let Ok(panes) = decode_panes(&record.payload)
    {
        record.payload = record::encode(&panes).into();
    }
}
