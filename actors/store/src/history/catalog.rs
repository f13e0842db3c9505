//! The segments and rollups of a commit. Readers share the list until one of them changes.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use millpond_core::{
    ids::Seq,
    record::{Class, Hlc, Track},
    time::{Span, Timestamp},
};
use redb::{ReadableTable, WriteTransaction};

use super::{
    columns::Columns,
    excluded::{Excluded, Hidden},
    restore::Restored,
    stored::{self, SEALED},
    tiers::{self, Rollup, Tier, Tiers},
    unsealed::Remembered,
};
use crate::{
    ReadError, Reader,
    backdated::Extent,
    fault::Fault,
    held::Held,
    index::{Facts, IndexRow},
    layout::ValueHeader,
    tables::{INDEX, SEGMENTS, STORE, Table, names},
};

/// So many readers can follow different segments without decoding them again and again.
const RESTORED_MAX: usize = 2;
const APART_SEGMENTS_MAX: usize = 16_384;

#[derive(Debug, Default)]
pub(crate) struct Catalog {
    pub(super) generation: u64,
    pub(super) erasures: u64,
    pub(super) segments: Vec<Segment>,
    /// The ranges of numbers outside the segments that have or may get records of events.
    pub(super) open: Vec<(u64, u64)>,
    pub(super) tiers: Tiers,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Segment {
    pub first: u64,
    pub last: u64,
    /// The number after the segment before it, if no record of events lies between them. Otherwise `first`.
    pub from: u64,
    pub times: (i64, i64),
    pub newest_ms: i64,
    pub records: u64,
    pub events: u64,
    pub bytes: u64,
    pub facts: Facts,
}

impl Segment {
    pub fn extent(&self) -> Extent {
        Extent { times: self.times, events: self.events, written_ms: self.newest_ms }
    }
}

impl Catalog {
    /// Whether backdated events get segments of their own. Between live ones they make many, and each commit of the
    /// sealer lists them all.
    pub(super) fn keeps_apart(&self) -> bool {
        self.segments.len() < APART_SEGMENTS_MAX
    }
}

/// What the readers of a file remember.
#[derive(Debug, Default)]
pub(crate) struct Caches {
    catalog: Option<Arc<Catalog>>,
    /// Each with whether it was used since the last [`Reader::release_memory`].
    restored: VecDeque<(ValueHeader, Arc<Restored>, bool)>,
    pub(super) excluded: Excluded,
    /// By first record.
    pub(super) hidden: BTreeMap<u64, Hidden>,
    pub damaged_rollups: BTreeSet<u64>,
    pub unsealed: Remembered,
}

impl Caches {
    /// The next search reads all exclusions again.
    pub fn forget_exclusions(&mut self) {
        self.excluded = Excluded::default();
    }
}

/// How much of a journal is sealed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sealed {
    pub segments: u64,
    pub records: u64,
    pub events: u64,
    pub bytes: u64,
    /// The earliest time of an event that is still there, as far as segments and the oldest other record show.
    pub earliest: Option<Timestamp>,
    pub minutes: Option<Reach>,
    pub hours: Option<Reach>,
    /// Some aggregates are of events that are deleted.
    pub has_only_copies: bool,
    /// How many numbers lie in the gaps that the deletion of backdated events has left.
    pub in_gaps: u64,
}

/// The aggregates of one resolution.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reach {
    /// That of the newest ones.
    pub resolution: Span,
    pub bytes: u64,
    pub events: u64,
    pub earliest: Timestamp,
    /// The first record that they have.
    pub first: Seq,
}

/// Makes readers list the segments and rollups again.
pub(super) fn changed(txn: &WriteTransaction) -> Result<(), Fault> {
    count_up(txn, names::GENERATION)
}

/// Makes readers also forget what they know of the events in values.
pub(super) fn erased(txn: &WriteTransaction) -> Result<(), Fault> {
    count_up(txn, names::ERASURES)?;
    changed(txn)
}

fn count_up(txn: &WriteTransaction, name: &str) -> Result<(), Fault> {
    let mut store = txn.open_table(STORE)?;
    let next = count(&store, name)?.wrapping_add(1);
    store.insert(name, next.to_le_bytes().as_slice())?;
    Ok(())
}

fn count(store: &impl ReadableTable<&'static str, &'static [u8]>, name: &str) -> Result<u64, Fault> {
    Ok(store.get(name)?.and_then(|row| row.value().try_into().ok()).map_or(0, u64::from_le_bytes))
}

/// 0 for a file that has never had a segment.
pub(crate) fn generation(store: &impl ReadableTable<&'static str, &'static [u8]>) -> Result<u64, Fault> {
    count(store, names::GENERATION)
}

impl Reader {
    pub fn sealed(&self) -> Result<Sealed, ReadError> {
        let reader = self.snapshot()?;
        let catalog = reader.catalog()?;
        let reach = |tier| {
            let rollups = catalog.tiers.of(tier);
            Some(Reach {
                resolution: Span(rollups.clone().next_back()?.length),
                bytes: rollups.clone().map(|rollup| rollup.bytes).sum(),
                events: rollups.clone().map(|rollup| rollup.events).sum(),
                first: Seq(rollups.clone().next()?.first()),
                earliest: Timestamp(rollups.map(|rollup| rollup.times.0).min()?),
            })
        };
        let oldest = reader.index_row(reader.usage()?.class(Class::Raw).first_seq.0)?.map(|row| row.min_time);
        let sum = |of: fn(&Segment) -> u64| catalog.segments.iter().map(of).sum();
        Ok(Sealed {
            segments: sum(|_| 1),
            records: sum(|segment| segment.records),
            events: sum(|segment| segment.events),
            bytes: sum(|segment| segment.bytes),
            earliest: catalog.segments.iter().map(|segment| Timestamp(segment.times.0)).chain(oldest).min(),
            minutes: reach(Tier::Minutes),
            hours: reach(Tier::Hours),
            has_only_copies: catalog.tiers.rollups.iter().any(|rollup| rollup.is_only_copy),
            in_gaps: catalog.tiers.gaps.iter().map(|(first, last)| last - first + 1).sum(),
        })
    }

    /// The number and the clock of the first record of a class from `from` on. At the ends of a segment that is much
    /// cheaper than a scan.
    pub fn stamp_from(&self, class: Class, from: Seq) -> Result<Option<(Seq, Hlc)>, ReadError> {
        let reader = self.snapshot()?;
        if class == Class::Raw {
            let (catalog, from) = (reader.catalog()?, from.max(reader.usage()?.class(class).first_seq).0);
            match catalog.segments.iter().find(|segment| (segment.from..=segment.last).contains(&from)) {
                Some(segment) if from <= segment.first => {
                    return Ok(Some((Seq(segment.first), segment.facts.clocks[0])));
                }
                Some(segment) if from == segment.last => return Ok(Some((Seq(segment.last), segment.facts.clocks[1]))),
                _ => {}
            }
        }
        let mut found = None;
        reader.scan(class, from, |record| {
            found = Some((record.seq, record.hlc));
            std::ops::ControlFlow::Break(())
        })?;
        Ok(found)
    }

    /// Forgets the decoded segments that no scan has used since the last call.
    pub fn release_memory(&self) {
        self.caches().restored.retain_mut(|(_, _, is_used)| std::mem::take(is_used));
    }

    pub(super) fn index_row(&self, first: u64) -> Result<Option<IndexRow>, Fault> {
        let row = self.begin()?.open_table(INDEX)?.get_owned((Class::Raw as u8, first))?;
        row.map(|row| IndexRow::decode(row.value())).transpose()
    }

    /// The reader must be a snapshot.
    pub(super) fn catalog(&self) -> Result<Arc<Catalog>, Fault> {
        let txn = self.begin()?;
        let store = txn.open_table(STORE)?;
        let generation = generation(&store)?;
        if let Some(known) = self.caches().catalog.clone().filter(|known| known.generation == generation) {
            return Ok(known);
        }
        let tiers = tiers::decode(self.entry(Table::History, &tiers::LIST)?)?;
        let erasures = count(&store, names::ERASURES)?;
        let mut catalog = Catalog { generation, erasures, tiers, ..Catalog::default() };
        let (index, held, mut next) = (txn.open_table(INDEX)?, Held::load(&txn, &store)?, 0);
        for entry in index.range((SEALED, 0)..=(SEALED, u64::MAX))? {
            let (key, row) = entry?;
            let first = key.value().1;
            let read =
                IndexRow::decode(row.value()).and_then(|row| Ok((row.facts().ok_or_else(super::malformed)?, row)));
            let (facts, row) = read.map_err(|fault| self.blame(first, fault))?;
            let is_joined = next >= first
                || next > 0
                    && held.as_ref().is_none_or(|held| held.track(Track::Raw).covers(next, first))
                    && index.range((Class::Raw as u8, next)..(Class::Raw as u8, first))?.next().is_none();
            catalog.open.extend((!is_joined).then(|| (next, first - 1)));
            catalog.segments.push(Segment {
                first,
                last: row.last.0,
                from: if is_joined { next } else { first },
                times: (row.min_time.0, row.max_time.0),
                newest_ms: row.written_ms,
                records: row.records.into(),
                events: row.events,
                bytes: row.bytes.into(),
                facts,
            });
            next = row.last.0.saturating_add(1);
        }
        catalog.open.push((next, u64::MAX));
        let (catalog, mut caches) = (Arc::new(catalog), self.caches());
        caches.hidden.retain(|first, _| catalog.segments.binary_search_by_key(first, |segment| segment.first).is_ok());
        caches.catalog = Some(catalog.clone());
        Ok(catalog)
    }

    /// The records of a segment. The reader must be the snapshot that has this header.
    pub(crate) fn restored(&self, header: &ValueHeader) -> Result<Arc<Restored>, Fault> {
        if let Some((_, restored, is_used)) = self.caches().restored.iter_mut().find(|known| known.0 == *header) {
            *is_used = true;
            return Ok(restored.clone());
        }
        self.caches().restored.truncate(RESTORED_MAX - 1);
        let value = stored::joined(&self.begin()?.open_table(SEGMENTS)?, header.first.0)?;
        let restored = match crate::layout::Value::parse(&value) {
            Ok(value) => Restored::of_value(&value).map(Arc::new),
            Err(error) => Err(Fault::corrupt(error.to_string())),
        };
        let restored = restored.map_err(|fault| self.blame(header.first.0, fault))?;
        self.caches().restored.push_front((*header, restored.clone(), true));
        Ok(restored)
    }

    /// Reads columns of a segment. Damage is named, and noted for the next check.
    pub(super) fn in_segment<T>(
        &self,
        segment: &Segment,
        read: impl FnOnce(&Columns<'_>) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        let read = stored::of_segment(&*self.begin()?, segment).and_then(|columns| read(&columns));
        read.map_err(|fault| self.blame(segment.first, fault))
    }

    /// The same for a rollup, which the [`Sealer`](super::Sealer) then builds again.
    pub(super) fn in_rollup<T>(
        &self,
        rollup: &Rollup,
        read: impl FnOnce(&Columns<'_>) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        let read = stored::of_rollup(&*self.begin()?, rollup).and_then(|columns| read(&columns));
        read.map_err(|fault| self.blame_rollup(rollup, fault))
    }

    pub(super) fn blame(&self, first: u64, fault: Fault) -> Fault {
        let Fault::Corrupt(detail) = fault else { return fault };
        *self.suspect() = Some((Class::Raw, first));
        Fault::corrupt(format!("journal.raw, segment {first}: {detail}"))
    }

    pub(super) fn blame_rollup(&self, rollup: &Rollup, fault: Fault) -> Fault {
        let Fault::Corrupt(detail) = fault else { return fault };
        self.caches().damaged_rollups.insert(rollup.id);
        Fault::corrupt(format!("the aggregates of the records from {} on: {detail}", rollup.first()))
    }
}
