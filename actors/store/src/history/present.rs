//! Keeps the newest readings of devices in memory, while they are requested.
//!
//! Each request first reads the records that have arrived since the last one. Any other change of the journal discards
//! what is kept. So the writer does nothing for it, and it always equals the result of a search.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    ops::{ControlFlow, Range},
};

use millpond_core::{
    batch::Batch,
    block::Decoder,
    epoch::EpochId,
    ids::Seq,
    marks::Marks,
    ranges::RangeSet,
    readings::{Run, Sink, Tail, Trail, Values},
    record::Class,
    signal::{Sample, unit_hash},
    time::Timestamp,
    value::Value,
};

use super::{Search, newest::UNSEALED_BYTES_MAX, readings::labeled};
use crate::{ReadError, Reader, usage::ClassUsage};

/// Enough for about 50,000 tags.
const BYTES_MAX: usize = 12 << 20;
const ENTRY_BYTES: usize = 160;
/// With more new events, a search is cheaper than reading them.
const BEHIND_EVENTS_MAX: u64 = 200_000;
/// It is discarded when so many segments were sealed without a request.
const IDLE_MAX: u32 = 32;
/// Its memory is measured again after so many readings.
const UNMEASURED_MAX: usize = 50_000;

#[derive(Debug, Default)]
pub(crate) struct Present {
    kept: Option<Kept>,
    /// How often one was begun.
    rounds: u64,
}

#[derive(Debug)]
struct Kept {
    basis: Basis,
    /// Of the records that it has seen.
    usage: ClassUsage,
    epoch: Option<EpochId>,
    devices: BTreeMap<Box<str>, Device>,
    salt: u64,
    idle: u32,
    unmeasured: usize,
}

/// Differs after any change other than new records.
#[derive(Debug, PartialEq, Eq)]
struct Basis {
    dropped: u64,
    exclusions: u64,
    erasures: u64,
    only_copies: Vec<u64>,
}

/// The present of one device in one journal.
#[derive(Debug, Default)]
pub struct Device {
    newest: BTreeMap<Box<str>, Reading>,
    trails: BTreeMap<Box<str>, Trail>,
    salt: u64,
}

#[derive(Debug)]
struct Reading {
    time: i64,
    order: u64,
    value: Owned,
    unit: Box<str>,
    marks: Marks,
}

#[derive(Debug)]
enum Owned {
    Plain(Value<'static>),
    Text(Box<str>),
    Bytes(Box<[u8]>),
}

impl Reader {
    /// Shows `see` each of the `devices` with its index, as of the last commit. Returns `false` without doing so when only
    /// a search can tell: during a flood, or when some records are to be skipped.
    pub fn present(
        &self,
        devices: &[&str],
        without: &RangeSet,
        see: &mut dyn FnMut(usize, &mut Device),
    ) -> Result<bool, ReadError> {
        let mut present = self.shared.present.lock();
        // The snapshot is taken under the lock, so that it is no older than what is kept.
        let nothing = RangeSet::default();
        let search = Reader::new(self.shared.clone()).search(None, &nothing)?;
        let usage = *search.reader.usage()?.class(Class::Raw);
        if without.iter().any(|(first, last)| first <= usage.last_seq.0 && last >= 1) {
            return Ok(false);
        }
        let mut kept = match present.kept.take().and_then(|kept| kept.updated(&search, usage)) {
            Some(kept) => kept,
            None => present.begin(&search, usage)?,
        };
        let is_complete = kept.load(&search, devices)?;
        if is_complete {
            for (at, name) in devices.iter().enumerate() {
                kept.devices.get_mut(*name).into_iter().for_each(|device| see(at, device));
            }
        }
        kept.idle = 0;
        present.kept = kept.within_limit();
        Ok(is_complete)
    }

    /// Reads the records that are about to be sealed, which is cheaper than restoring them afterwards.
    pub(super) fn keep_present(&self) {
        let mut present = self.shared.present.lock();
        present.kept = present.kept.take().filter(|kept| kept.idle < IDLE_MAX).and_then(|kept| {
            let nothing = RangeSet::default();
            let search = Reader::new(self.shared.clone()).search(None, &nothing).ok()?;
            let usage = *search.reader.usage().ok()?.class(Class::Raw);
            Kept { idle: kept.idle + 1, ..kept }.updated(&search, usage)?.within_limit()
        });
    }
}

impl Present {
    fn begin(&mut self, search: &Search<'_>, usage: ClassUsage) -> Result<Kept, ReadError> {
        self.rounds += 1;
        Ok(Kept {
            basis: Basis::of(search, &usage),
            usage,
            epoch: search.reader.epoch_of(usage.last_seq),
            devices: BTreeMap::new(),
            salt: hash((search.reader.identity()?.encode(), usage.last_seq.0, self.rounds)),
            idle: 0,
            unmeasured: 0,
        })
    }
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl Basis {
    fn of(search: &Search<'_>, usage: &ClassUsage) -> Basis {
        let only_copies = search.catalog.tiers.rollups.iter().filter(|rollup| rollup.is_only_copy);
        Basis {
            dropped: usage.dropped.iter().map(|dropped| dropped.records).sum(),
            exclusions: search.excluded.total(),
            erasures: search.catalog.erasures,
            only_copies: only_copies.map(|rollup| rollup.id).collect(),
        }
    }
}

impl Kept {
    /// `None` when the journal has changed in another way than by new records, or cannot be read. A search reports that.
    fn updated(mut self, search: &Search<'_>, usage: ClassUsage) -> Option<Kept> {
        let is_same =
            self.basis == Basis::of(search, &usage) && self.epoch == search.reader.epoch_of(self.usage.last_seq);
        if !is_same || usage.events.checked_sub(self.usage.events)? > BEHIND_EVENTS_MAX {
            return None;
        }
        let mut records = self.usage.records;
        if usage.last_seq > self.usage.last_seq {
            let mut decoder = Decoder::new();
            let scanned = search.reader.scan(Class::Raw, Seq(self.usage.last_seq.0 + 1), |record| {
                let Ok(batch) = decoder.decode(record.payload) else { return ControlFlow::Break(()) };
                self.add(search, record.seq.0, &batch);
                records += 1;
                ControlFlow::Continue(())
            });
            scanned.ok()?;
        }
        let epoch = search.reader.epoch_of(usage.last_seq);
        (records == usage.records && usage.last_seq >= self.usage.last_seq).then_some(Kept { usage, epoch, ..self })
    }

    fn add(&mut self, search: &Search<'_>, record: u64, batch: &Batch) {
        let excluded = search.excluded.events.rows(record, batch);
        for run in batch.runs() {
            let Some(device) = self.devices.get_mut(batch.device(run)) else { continue };
            for row in run.rows().filter(|row| !excluded.has(*row)) {
                let times = &[batch.times[row].0];
                let marks = &[batch.marks_of(row)];
                for (metric, column) in batch.shape.metrics().iter().zip(&batch.columns) {
                    let Some(value) = column.value(row) else { continue };
                    let like = labeled("", &metric.name, &metric.unit, record);
                    device.add(&Run { times, values: Values::Any(&[value]), marks, ..like });
                    self.unmeasured += 1;
                }
            }
        }
    }

    /// Searches for the devices that are not kept yet. Returns whether it has all of them.
    fn load(&mut self, search: &Search<'_>, devices: &[&str]) -> Result<bool, ReadError> {
        struct Loader<'a>(&'a mut BTreeMap<Box<str>, Device>);
        impl Sink for Loader<'_> {
            fn range(&self) -> Range<i64> {
                i64::MIN..i64::MAX
            }

            fn run(&mut self, run: &Run<'_>) {
                self.0.get_mut(run.device).into_iter().for_each(|device| device.add(run));
            }
        }
        let lacking = devices.iter().filter(|name| !self.devices.contains_key(**name));
        let mut loaded = BTreeMap::from_iter(lacking.map(|name| (Box::from(*name), Device::default())));
        if loaded.is_empty() {
            return Ok(true);
        }
        let sealed_bytes: u64 = search.catalog.segments.iter().map(|segment| segment.bytes).sum();
        if self.usage.bytes.saturating_sub(sealed_bytes) > UNSEALED_BYTES_MAX {
            return Ok(false);
        }
        let names = Vec::from_iter(loaded.keys().map(ToString::to_string));
        Search { devices: Some(&names), ..search.clone() }.newest(&mut Loader(&mut loaded))?;
        for (name, device) in loaded {
            self.unmeasured += UNMEASURED_MAX / 64 + device.newest.len();
            self.devices.insert(name, Device { salt: self.salt, ..device });
        }
        Ok(true)
    }

    fn within_limit(self) -> Option<Kept> {
        if self.unmeasured < UNMEASURED_MAX {
            return Some(self);
        }
        let bytes: usize = self.devices.values().map(Device::bytes).sum();
        (bytes <= BYTES_MAX).then_some(Kept { unmeasured: 0, ..self })
    }
}

impl Device {
    /// Shows `see` the newest reading of each metric, by name. The runs have no device.
    pub fn each(&self, see: &mut dyn FnMut(&Run<'_>)) {
        for (metric, Reading { time, order, value, unit, marks }) in &self.newest {
            let value = match value {
                Owned::Plain(value) => *value,
                Owned::Text(text) => Value::Text(text),
                Owned::Bytes(bytes) => Value::Bytes(bytes),
            };
            let like = labeled("", metric, unit, *order);
            see(&Run { times: &[*time], values: Values::Any(&[value]), marks: &[*marks], ..like });
        }
    }

    /// The samples after a time. They are kept from the first call on.
    pub fn follow(&mut self, metric: &str, after: Timestamp) -> Tail {
        if let Some(trail) = self.trails.get_mut(metric) {
            return trail.after(after);
        }
        let newest = self.newest.get(metric).map_or(Timestamp::MIN, |reading| Timestamp(reading.time));
        self.trails.entry(metric.into()).or_insert(Trail::new(newest, hash((self.salt, metric)))).after(after)
    }

    /// Takes the last reading of a run.
    fn add(&mut self, run: &Run<'_>) {
        let Some(row) = run.times.len().checked_sub(1) else { return };
        if let Some(trail) = self.trails.get_mut(run.metric) {
            trail.add(Sample::of_row(run, row, unit_hash(run.unit)));
        }
        let time = run.times[row];
        let reading = |unit: Box<str>| {
            let value = match run.value(row) {
                Value::F64(number) => Owned::Plain(Value::F64(number)),
                Value::I64(number) => Owned::Plain(Value::I64(number)),
                Value::Bool(is_on) => Owned::Plain(Value::Bool(is_on)),
                Value::Text(text) => Owned::Text(text.into()),
                Value::Bytes(bytes) => Owned::Bytes(bytes.into()),
            };
            Reading { time, order: run.order, value, unit, marks: run.marks_of(row) }
        };
        match self.newest.get_mut(run.metric) {
            Some(known) if (known.time, known.order) > (time, run.order) => {}
            Some(known) if *known.unit == *run.unit => *known = reading(std::mem::take(&mut known.unit)),
            _ => _ = self.newest.insert(run.metric.into(), reading(run.unit.into())),
        }
    }

    fn bytes(&self) -> usize {
        let of_reading = |metric: &str, reading: &Reading| match &reading.value {
            Owned::Plain(_) => ENTRY_BYTES + metric.len(),
            Owned::Text(text) => ENTRY_BYTES + metric.len() + text.len(),
            Owned::Bytes(bytes) => ENTRY_BYTES + metric.len() + bytes.len(),
        };
        let of_trails: usize = self.trails.values().map(|trail| ENTRY_BYTES + trail.bytes()).sum();
        8 * ENTRY_BYTES
            + of_trails
            + self.newest.iter().map(|(metric, reading)| of_reading(metric, reading)).sum::<usize>()
    }
}
