//! The write transactions of a replica.

use std::borrow::Cow;

use millpond_core::{
    block,
    ids::Seq,
    limits::RECORD_BYTES_MAX,
    record::{Class, DropRange, DropReason, RecordKind},
};
use redb::WriteTransaction;

use super::{ReplicaCommit, ReplicaCommitted, ReplicaRun};
use crate::{
    commit::{Append, Put, Retention},
    entries,
    fault::Fault,
    file::State,
    held::Held,
    layout::Author,
    packing,
    retention::{self, Oldest, Receipts},
    succession, transaction,
    usage::Usage,
};

/// Checks the limits of a commit. The error names the problem.
pub(super) fn check(commit: &ReplicaCommit) -> Result<(), String> {
    for (at, run) in commit.runs.iter().enumerate() {
        let inside = |seq: Seq| run.first <= seq && seq <= run.last;
        let ascending = run.records.windows(2).all(|pair| pair[0].0 < pair[1].0);
        if run.first.0 == 0 || run.first > run.last || run.last.0 == u64::MAX {
            return Err(format!("run {at} goes from {} to {}", run.first.0, run.last.0));
        }
        if !ascending || !run.records.iter().all(|(seq, _)| inside(*seq)) {
            return Err(format!("the records of run {at} are out of order"));
        }
        for (seq, append) in &run.records {
            if append.kind.class().track() != run.track {
                return Err(format!("record {} is not of the track {}", seq.0, run.track.name()));
            }
            if append.payload.len() > RECORD_BYTES_MAX {
                return Err(format!("record {} has {} bytes", seq.0, append.payload.len()));
            }
        }
    }
    transaction::check_puts(&commit.puts)
}

/// The transaction of a commit, except for deletions because of a full disk.
pub(crate) fn write(
    txn: &WriteTransaction,
    state: &mut State,
    author: Author,
    commit: &ReplicaCommit,
) -> Result<ReplicaCommitted, Fault> {
    let before = held(state)?.clone();
    let mut now = before.clone();
    let mut committed = ReplicaCommitted { covered: Vec::new(), records: 0, bytes: 0, dropped: Vec::new() };
    if let Some(floor) = commit.reclaim {
        now.reclaim(floor);
    }
    for run in &commit.runs {
        let author = Author { written_ms: author.written_ms.saturating_sub(run.age_ms), ..author };
        for (first, last) in now.track(run.track).gaps(run.first.0, run.last.0) {
            let part = part_of(run, first, last, &now, &mut state.usage);
            let part: Vec<(Seq, &Append)> = part.iter().map(|(seq, append)| (*seq, append.as_ref())).collect();
            committed.records += part.len() as u64;
            committed.bytes += packing::append_numbered(txn, &mut state.usage, author, &part)?;
            committed.covered.push((run.track, Seq(first), Seq(last)));
            now.cover(run.track, first, last);
        }
    }
    state.usage.next_seq = now.last().next();
    entries::apply(txn, &commit.puts)?;
    let mut receipts = Receipts::default();
    let none = [Seq(u64::MAX); 4];
    if let Some(limits) = &commit.retain {
        let keep_from = commit.keep_from.unwrap_or(none);
        retention::retain(txn, &mut state.usage, limits, commit.now_ms, keep_from, Oldest::ByArrival, &mut receipts)?;
    }
    if let Some(max_bytes) = commit.raw_bytes_max {
        let mut limits = Retention::default();
        limits.rules[Class::Raw as usize].max_bytes = max_bytes;
        retention::retain(txn, &mut state.usage, &limits, commit.now_ms, none, Oldest::ByArrival, &mut receipts)?;
    }
    committed.dropped = receipts.into_fresh();
    committed.dropped.iter().for_each(|range| now.give_up(range));
    now.save(txn, &before)?;
    state.held = Some(now);
    Ok(committed)
}

/// The earlier transaction that deletes records because the disk is full.
pub(super) fn shed(txn: &WriteTransaction, state: &mut State, commit: &ReplicaCommit) -> Result<Vec<DropRange>, Fault> {
    let Some(shed) = &commit.shed else { return Ok(Vec::new()) };
    let before = held(state)?.clone();
    let mut receipts = Receipts::default();
    retention::shed(txn, &mut state.usage, shed, &commit.retain.unwrap_or_default(), &mut receipts)?;
    let (dropped, mut now) = (receipts.into_fresh(), before.clone());
    dropped.iter().for_each(|range| now.give_up(range));
    now.save(txn, &before)?;
    state.held = Some(now);
    Ok(dropped)
}

pub(super) fn inherit(txn: &WriteTransaction, state: &mut State, floors: [Seq; 4], puts: &[Put]) -> Result<(), Fault> {
    let before = held(state)?.clone();
    let mut now = before.clone();
    Class::ALL.into_iter().for_each(|class| now.raise_floor(class, floors[class as usize]));
    entries::apply(txn, puts)?;
    now.save(txn, &before)?;
    state.held = Some(now);
    Ok(())
}

pub(super) fn end_at(
    txn: &WriteTransaction,
    state: &mut State,
    author: Author,
    last: Seq,
    puts: &[Put],
) -> Result<(), Fault> {
    let before = held(state)?.clone();
    if last < before.last() {
        succession::delete_after(txn, state, author, last)?;
        let mut now = before.clone();
        now.end_at(last);
        now.save(txn, &before)?;
        state.usage.next_seq = now.last().next();
        state.held = Some(now);
    }
    entries::apply(txn, puts)
}

fn held(state: &State) -> Result<&Held, Fault> {
    state.held.as_ref().ok_or_else(|| Fault::corrupt("the file is not a replica"))
}

/// The records of `first..=last` that must be stored. If newer records were already deleted, older ones are only
/// counted, because they would be deleted next.
fn part_of<'a>(
    run: &'a ReplicaRun,
    first: u64,
    last: u64,
    held: &Held,
    usage: &mut Usage,
) -> Vec<(Seq, Cow<'a, Append>)> {
    let start = run.records.partition_point(|(seq, _)| seq.0 < first);
    let end = run.records.partition_point(|(seq, _)| seq.0 <= last);
    let mut part = Vec::with_capacity(end - start);
    for (seq, append) in &run.records[start..end] {
        let class = append.kind.class();
        if *seq <= held.class_floor(class) {
            let dropped = &mut usage.class_mut(class).dropped[DropReason::Age as usize];
            dropped.records += 1;
            dropped.events += u64::from(append.rows);
        } else {
            part.push((*seq, with_devices(append)));
        }
    }
    part
}

/// If a record does not list its devices, reads them from its payload, so that not every query has to.
fn with_devices(append: &Append) -> Cow<'_, Append> {
    if append.kind != RecordKind::Events || !append.devices.is_empty() {
        return Cow::Borrowed(append);
    }
    match block::device_hashes(&append.payload) {
        Ok(devices) => Cow::Owned(Append { devices, ..append.clone() }),
        // An unreadable payload is stored unchanged, and every query reads it.
        Err(_) => Cow::Borrowed(append),
    }
}
