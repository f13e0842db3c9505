//! Seals, merges and rolls up. A reader prepares each change, so the writer is held up only for its commit.

use std::{ops::ControlFlow, sync::atomic::Ordering};

use millpond_core::{
    batch::Batch,
    block::Decoder,
    ids::{Origin, Seq},
    planted::{self, Bug},
    ranges::RangeSet,
    record::{Class, Track},
};
use redb::{ReadableTable, WriteTransaction};

use super::{
    Policy, Search, Urge,
    catalog::Segment,
    eraser::Erasure,
    plan::{self, Job},
    restore::Restored,
    rollup::{self, HOUR, Input, Source},
    segment::{self, Builder, WEIGHT_MAX},
    stored,
    tiers::{Rollup, Tier, Tiers},
};
use crate::{
    CommitError, ReadError, Reader,
    backdated::Extent,
    fault::Fault,
    file::{File, State},
    held::Held,
    index::IndexRow,
    layout::{RecordRef, Value},
    tables::{self, INDEX, STORE},
    verify::{guarded, seen_row},
};

/// Fewer bytes are not worth a segment before its time.
const SPARED_BYTES_MIN: u64 = 256 << 10;

/// Prepares the changes of one journal.
#[derive(Debug)]
pub struct Sealer {
    reader: Reader,
    policy: Policy,
    /// Values that are damaged, or that a segment cannot hold, with the records and bytes of the unsealed ones.
    skipped: (RangeSet, u64, u64),
}

/// What a store or a replica is to commit.
#[derive(Debug)]
pub struct Change {
    pub(super) generation: u64,
    pub(super) keeps_aggregates: bool,
    pub(super) what: What,
}

#[derive(Debug)]
pub(super) enum What {
    Segment(NewSegment),
    /// Without content, the records get none in this tier.
    Rollup {
        tier: Tier,
        rollup: Rollup,
        content: Option<Vec<u8>>,
        replaces: Vec<u64>,
    },
    Discard {
        rollup: Rollup,
        is_damaged: bool,
    },
    Policy,
    Erasure(Erasure),
}

/// A change, as far as it needs a snapshot. While one is open, redb reuses no page, and so writes those of every commit.
enum Draft {
    Done(What),
    /// With the number and the bytes of the values that it replaces.
    Sealed(Box<Builder>, (u64, u64)),
    Merged(Vec<Segment>, Vec<Restored>),
}

/// A segment that is not stored yet. A small one goes through the log, like the commits of its records.
#[derive(Debug)]
pub(crate) struct NewSegment {
    pub value: Vec<u8>,
    /// The number and the bytes of the values that it replaces.
    pub replaces: (u64, u64),
}

impl Sealer {
    pub fn new(reader: Reader, policy: Policy) -> Sealer {
        Sealer { reader, policy, skipped: Default::default() }
    }

    pub fn set_policy(&mut self, policy: Policy) {
        self.policy = policy;
    }

    /// Tries again what could not be read, because it may be repaired.
    pub fn retry(&mut self) {
        self.skipped = Default::default();
    }

    /// The next change; `None` when nothing is due. Takes up to a second.
    ///
    /// # Errors
    /// When something cannot be read. The next call continues without it.
    pub fn prepare(&mut self, urge: Urge) -> Result<Option<Change>, ReadError> {
        let without = RangeSet::default();
        let search = self.reader.search(None, &without)?;
        let (generation, keeps_aggregates) = (search.catalog.generation, self.policy.keeps_aggregates);
        let draft = guarded(|| self.next(&search, urge))?;
        drop(search);
        let Some(draft) = draft else { return Ok(None) };
        Ok(guarded(|| self.finish(draft))?.map(|what| Change { generation, keeps_aggregates, what }))
    }

    fn finish(&mut self, draft: Draft) -> Result<Option<What>, Fault> {
        let origin = self.reader.identity()?.origin;
        let segment = |value, replaces| What::Segment(NewSegment { value, replaces });
        match draft {
            Draft::Done(what) => Ok(Some(what)),
            Draft::Sealed(builder, replaces) => Ok(builder.finish(origin).map(|value| segment(value, replaces))),
            Draft::Merged(segments, contents) => {
                let value = merge(contents, origin).inspect_err(|fault| self.skip(&segments, fault))?;
                Ok(Some(segment(value, (segments.len() as u64, segments.iter().map(|segment| segment.bytes).sum()))))
            }
        }
    }

    fn skip(&mut self, segments: &[Segment], fault: &Fault) {
        if let Fault::Corrupt(_) = fault {
            segments.iter().for_each(|segment| self.skipped.0.insert(segment.first, segment.last));
        }
    }

    fn next(&mut self, search: &Search<'_>, urge: Urge) -> Result<Option<Draft>, Fault> {
        let tiers = &search.catalog.tiers;
        if tiers.outlive != self.policy.keeps_aggregates && !tiers.rollups.is_empty() {
            return Ok(Some(Draft::Done(What::Policy)));
        }
        for rollup in tiers.rollups.iter().filter(|rollup| !search.is_current(rollup)) {
            let is_damaged = self.reader.caches().damaged_rollups.contains(&rollup.id);
            if is_damaged || !rollup.is_only_copy {
                return Ok(Some(Draft::Done(What::Discard { rollup: rollup.clone(), is_damaged })));
            }
        }
        if !self.policy.seals() {
            return Ok(None);
        }
        let mut job = plan::next(&search.catalog, &self.policy, Urge::Busy, &self.skipped.0);
        if job.is_none() {
            match self.seal(search, urge)? {
                None if matches!(urge, Urge::Before(_)) => {
                    job = plan::next(&search.catalog, &self.policy, urge, &self.skipped.0)
                }
                sealed => return Ok(sealed),
            }
        }
        let (made, segments) = match job {
            None => return Ok(None),
            Some(Job::Merge(segments)) => {
                let contents = segments.iter().map(|segment| search.reader.in_segment(segment, Restored::read));
                (contents.collect::<Result<_, _>>().map(|all| Draft::Merged(segments.to_vec(), all)), segments)
            }
            Some(Job::RollUp(tier, segments)) => (roll_up(search, tier, segments).map(Draft::Done), segments),
            Some(Job::Combine(rollups)) => (combine(search, &rollups).map(Draft::Done), &[][..]),
        };
        made.inspect_err(|fault| self.skip(segments, fault)).map(Some)
    }

    /// Seals the oldest values that are not sealed.
    fn seal(&mut self, search: &Search<'_>, urge: Urge) -> Result<Option<Draft>, Fault> {
        let (reader, catalog) = (&search.reader, &search.catalog);
        let (txn, raw) = (reader.begin()?, *reader.usage()?.class(Class::Raw));
        let sum = |of: fn(&Segment) -> u64| catalog.segments.iter().map(of).sum::<u64>();
        let records = raw.records.saturating_sub(sum(|segment| segment.records) + self.skipped.1);
        let bytes = raw.bytes.saturating_sub(sum(|segment| segment.bytes) + self.skipped.2);
        // Values that are sealed before the next durable commit are never written to the file.
        let spares_disk = bytes >= SPARED_BYTES_MIN && reader.shared.is_log_aging.load(Ordering::Relaxed);
        if !urge.is_due(records, bytes, &self.policy) && !spares_disk {
            return Ok(None);
        }
        let (index, journal) = (txn.open_table(INDEX)?, txn.open_table(tables::journal(Class::Raw))?);
        let held = Held::load(&txn, &txn.open_table(STORE)?)?;
        let (mut builder, mut decoder, mut replaces) = (Builder::default(), Decoder::new(), (0, 0));
        let end = if let Urge::Before(end) = urge { end.0 } else { u64::MAX };
        let open = catalog.open.iter().filter(|(first, _)| *first < end);
        let ranges: Vec<_> = open.flat_map(|(first, last)| self.skipped.0.gaps(*first, (end - 1).min(*last))).collect();
        for (first, last) in ranges {
            let mut begun: Option<(u64, i64)> = None;
            let mut extent: Option<Extent> = None;
            for entry in index.range((Class::Raw as u8, first)..=(Class::Raw as u8, last))? {
                let (key, row) = entry?;
                let (key, row) = (key.value().1, IndexRow::decode(row.value())?);
                if let Some((first, written_ms)) = begun
                    && (replaces.1 >= self.policy.bytes_max()
                        || row.written_ms.abs_diff(written_ms) > self.policy.span_ms_max()
                        || catalog.keeps_apart() && extent.is_some_and(|of| of.is_apart_from(&Extent::of(&row)))
                        || held.as_ref().is_some_and(|held| !held.track(Track::Raw).covers(first, key)))
                {
                    break;
                }
                let value = journal.get(key)?.ok_or_else(|| crate::reader::missing(Class::Raw, key))?;
                match decoded(reader, &mut decoder, key, value.value(), WEIGHT_MAX.saturating_sub(builder.weight())) {
                    Some(records) => records.iter().for_each(|(record, batch)| builder.add(record, batch)),
                    None if begun.is_some() => break,
                    None => {
                        self.skipped.0.insert(key, row.last.0);
                        self.skipped.1 += u64::from(row.records);
                        self.skipped.2 += u64::from(row.bytes);
                        continue;
                    }
                }
                begun.get_or_insert((key, row.written_ms));
                extent = Some(extent.map_or(Extent::of(&row), |before| before.with(Extent::of(&row))));
                replaces = (replaces.0 + 1, replaces.1 + value.value().len() as u64);
            }
            if !builder.is_empty() {
                break;
            }
        }
        self.reader.keep_present();
        Ok((!builder.is_empty()).then(|| Draft::Sealed(Box::new(builder), replaces)))
    }
}

/// The records of a value; `None` when it is damaged, or a segment with this `room` cannot hold it.
fn decoded<'a>(
    reader: &Reader,
    decoder: &mut Decoder,
    key: u64,
    value: &'a [u8],
    room: usize,
) -> Option<Vec<(RecordRef<'a>, Batch)>> {
    let (mut records, mut weight) = (Vec::new(), 0);
    let read = reader.each_record(Class::Raw, key, value, |record| {
        let Some(batch) = decoder.decode(record.payload).ok().filter(|batch| Builder::accepts(&record, batch)) else {
            return ControlFlow::Break(());
        };
        weight += segment::weight(batch.rows(), batch.rows() * batch.columns.len()).max(batch.weight() / 12);
        records.push((record, batch));
        if weight <= room { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    read.ok()?.is_continue().then_some(records)
}

/// About how many bytes these events take once they are sealed.
pub fn sealed_bytes(batches: &[Batch]) -> u64 {
    let mut decoder = Decoder::new();
    let size = |payload: Vec<u8>| {
        let Ok(batch) = decoder.decode(&payload) else { return payload.len() as u64 };
        let mut builder = Builder::default();
        let (min_time, max_time) = batch.time_range();
        let record = RecordRef {
            incarnation: Default::default(),
            seq: Seq(1),
            kind: millpond_core::record::RecordKind::Events,
            hlc: Default::default(),
            rows: batch.rows() as u32,
            min_time,
            max_time,
            written_ms: 0,
            behind_s: 0,
            clock: Default::default(),
            boot: 0,
            payload: &payload,
        };
        if Builder::accepts(&record, &batch) {
            builder.add(&record, &batch);
        }
        builder.finish(Default::default()).map_or(payload.len(), |value| value.len()) as u64
    };
    batches.iter().flat_map(|batch| millpond_core::block::encode_split(batch, usize::MAX)).map(size).sum()
}

fn merge(segments: Vec<Restored>, origin: Origin) -> Result<Vec<u8>, Fault> {
    let mut builder = Builder::default();
    for restored in segments {
        for at in (0..restored.len()).filter(|at| *at != 1 || !planted::is(Bug::MergeLosesRecords)) {
            builder.add(&restored.head(at), &restored.batch(at)?);
        }
    }
    builder.finish(origin).ok_or_else(super::malformed)
}

fn roll_up(search: &Search<'_>, tier: Tier, segments: &[Segment]) -> Result<What, Fault> {
    // A rollup that was copied from another file can end within a segment.
    let copied = search.catalog.tiers.records(tier);
    let search = &Search { without: &copied, ..search.clone() };
    let inputs = segments.iter().map(|of| Input::open(search, Source::Segment(of))).collect::<Result<Vec<_>, _>>()?;
    let length = if tier == Tier::Hours { Some(HOUR) } else { rollup::minutes_for(&inputs)? };
    let parts = segments.iter().map(|segment| Rollup {
        id: 0,
        length: length.unwrap_or_default(),
        records: copied.gaps(segment.from, segment.last),
        times: segment.times,
        written_ms: (segment.facts.oldest_ms, segment.newest_ms),
        bytes: 0,
        events: segment.events,
        exclusions: search.excluded.count(&copied.gaps(segment.from, segment.last)),
        is_only_copy: false,
    });
    let content = length.map(|length| rollup::build(&inputs, length)).transpose()?;
    Ok(What::Rollup { tier, rollup: joined(parts)?, content, replaces: Vec::new() })
}

fn combine(search: &Search<'_>, rollups: &[&Rollup]) -> Result<What, Fault> {
    let inputs = rollups.iter().map(|of| Input::open(search, Source::Rollup(of))).collect::<Result<Vec<_>, _>>()?;
    let rollup = joined(rollups.iter().copied().cloned())?;
    let (content, replaces) = (rollup::build(&inputs, rollup.length)?, rollups.iter().map(|of| of.id).collect());
    Ok(What::Rollup { tier: rollup.tier(), rollup, content: Some(content), replaces })
}

fn joined(parts: impl Iterator<Item = Rollup>) -> Result<Rollup, Fault> {
    let both = |a: (i64, i64), b: (i64, i64)| (a.0.min(b.0), a.1.max(b.1));
    let join = |a: Rollup, b: Rollup| Rollup {
        records: a.records.iter().chain(&b.records).copied().collect::<RangeSet>().iter().collect(),
        times: both(a.times, b.times),
        written_ms: both(a.written_ms, b.written_ms),
        events: a.events + b.events,
        exclusions: a.exclusions + b.exclusions,
        ..a
    };
    parts.reduce(join).ok_or_else(super::malformed)
}

impl Change {
    /// What it does, for metrics.
    pub fn kind(&self) -> &'static str {
        match self.what {
            What::Segment(_) => "segment",
            What::Rollup { .. } | What::Policy => "rollup",
            What::Discard { is_damaged: false, .. } => "outdated",
            What::Discard { .. } => "damaged",
            What::Erasure(_) => "erased",
        }
    }

    /// The damage that it removes, in words.
    pub fn damage(&self) -> Option<String> {
        let What::Discard { rollup, is_damaged: true } = &self.what else { return None };
        let (earliest, latest) =
            (millpond_core::time::Timestamp(rollup.times.0), millpond_core::time::Timestamp(rollup.times.1));
        let outcome = if rollup.is_only_copy { "those of deleted events are lost" } else { "they are computed again" };
        Some(format!("aggregates from {earliest} to {latest} are damaged; {outcome}"))
    }

    /// Returns `false` when retention or a repair has overtaken the change.
    pub(crate) fn commit(&self, file: &mut File) -> Result<bool, CommitError> {
        let refused = |detail: String| CommitError::Refused { detail };
        let reader = file.reader().snapshot().map_err(|error| refused(error.to_string()))?;
        let generation = reader.catalog().map_err(|fault| refused(fault.detail()))?.generation;
        drop(reader);
        if generation != self.generation {
            return Ok(false);
        }
        let write = |txn: &WriteTransaction, state: &mut State, _| self.write(txn, state);
        if let What::Segment(segment) = &self.what {
            let (first, _) = segment.row().map_err(refused)?;
            let raw = file.state.usage.class(Class::Raw);
            if raw.values == 0 || raw.first_seq > first {
                return Ok(false);
            }
            if file.commit_logged(segment, 0, write).is_some() {
                file.relieve_log();
                return Ok(true);
            }
        }
        file.commit(None, |_, _, _| Ok(Vec::new()), write, 0)?;
        Ok(true)
    }

    fn write(&self, txn: &WriteTransaction, state: &mut State) -> Result<(), Fault> {
        match &self.what {
            What::Segment(segment) => return segment.write(txn, state),
            What::Erasure(erasure) => return erasure.write(txn, state),
            _ => {}
        }
        Tiers::change(txn, |tiers| {
            tiers.outlive = self.keeps_aggregates;
            match &self.what {
                What::Rollup { tier, rollup, content, replaces } => {
                    tiers.remove(txn, |rollup| replaces.contains(&rollup.id))?;
                    tiers.mark(*tier, &rollup.records, true);
                    content.iter().try_for_each(|content| tiers.add(txn, rollup, content))
                }
                What::Discard { rollup, .. } => tiers.delete(txn, true, |other| other.id == rollup.id),
                What::Segment(_) | What::Policy | What::Erasure(_) => Ok(()),
            }
        })
    }
}

impl NewSegment {
    /// Its first record, and its row of the index.
    fn row(&self) -> Result<(Seq, IndexRow), String> {
        let value = Value::parse(&self.value).map_err(|error| error.to_string())?;
        Ok((value.header.first, seen_row(&value)?))
    }

    pub fn write(&self, txn: &WriteTransaction, state: &mut State) -> Result<(), Fault> {
        let (first, row) = self.row().map_err(Fault::corrupt)?;
        stored::remove(txn, Class::Raw, first.0, row.last.0)?;
        stored::insert(txn, Class::Raw, first.0, &self.value, &row)?;
        state.usage.class_mut(Class::Raw).replace(self.replaces, first, &row);
        Ok(())
    }
}
