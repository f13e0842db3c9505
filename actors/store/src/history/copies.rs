//! Copies rollups from one file to another.
//!
//! A replica computes the rollups of the records that it has. Where records are deleted, at the origin or here, it takes
//! the rollups of the origin as they are, in place of its own. Without the origin, it adds what another replica has.

use bytes::Bytes;
use millpond_core::{
    ids::Seq,
    ranges::RangeSet,
    record::{Class, LeftOut, Track},
};
use redb::WriteTransaction;
use serde::{Deserialize, Serialize};

use super::{
    excluded,
    rollup::{HOUR, MINUTES},
    stored::PIECE_BYTES,
    tiers::{self, Rollup, Tier, Tiers},
};
use crate::{
    ReadError, Reader, RetentionRule,
    fault::Fault,
    held::Held,
    tables::{STORE, Table},
};

/// So many pieces of a rollup are read at once.
const PIECES_AT_ONCE: u32 = 128;

/// The rollups of a file. In place of the times at which their records were written, they have their ages.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Listing {
    rollups: Vec<Rollup>,
    /// The latest time of a deleted event that is in a rollup.
    horizon: Option<i64>,
    /// The file has all records of events from here on, except for those in the gaps.
    first: u64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    gaps: Vec<(u64, u64)>,
}

/// Whose file a listing describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Origin,
    Replica,
}

/// What a replica needs of a listing.
#[derive(Debug, Default)]
pub struct Wanted {
    /// In the order in which to copy them.
    pub rollups: Vec<Copying>,
    /// Some hours are not among them, because they would exceed the limit.
    pub lacks_room: bool,
}

/// A change of a replica.
#[derive(Clone, Debug)]
pub struct Copying(Step);

#[derive(Clone, Debug)]
enum Step {
    Rollup {
        rollup: Rollup,
        horizon: Option<i64>,
        content: Vec<u8>,
    },
    /// The replica has the records of these rollups again.
    Rebuild(Vec<u64>),
    Exclusions(Vec<(Seq, Bytes)>),
    Adopted(Vec<LeftOut>),
    /// The origin has deleted these records between others.
    Gaps(RangeSet),
}

impl Reader {
    /// `age_of` turns the time at which a record was written into its age, in ms.
    pub fn listing(&self, age_of: impl Fn(i64) -> i64) -> Result<Listing, ReadError> {
        let reader = self.snapshot()?;
        let catalog = reader.catalog()?;
        let damaged = reader.caches().damaged_rollups.clone();
        let aged = |rollup: &Rollup| Rollup {
            written_ms: (age_of(rollup.written_ms.0), age_of(rollup.written_ms.1)),
            ..rollup.clone()
        };
        Ok(Listing {
            rollups: catalog.tiers.rollups.iter().filter(|rollup| !damaged.contains(&rollup.id)).map(aged).collect(),
            horizon: catalog.tiers.horizons.into_iter().max().flatten(),
            first: reader.oldest_event()?,
            gaps: catalog.tiers.gaps.clone(),
        })
    }

    /// About a megabyte of a rollup, from a byte on at which a piece begins. It is empty when the rollup is deleted.
    pub fn rollup_part(&self, id: u64, offset: u64) -> Result<Vec<u8>, ReadError> {
        let reader = self.snapshot()?;
        let first = u32::try_from(offset / PIECE_BYTES as u64).unwrap_or(u32::MAX);
        let mut part = Vec::new();
        for number in first..first.saturating_add(PIECES_AT_ONCE) {
            let Some(piece) = reader.get(Table::History, &tiers::piece_key(id, number))? else { break };
            part.extend_from_slice(&piece);
        }
        Ok(part)
    }

    /// What this replica needs of a listing, within its limits. `now_ms` is as in its commits.
    pub fn wanted(
        &self,
        listing: &Listing,
        source: Source,
        limits: RetentionRule,
        now_ms: i64,
    ) -> Result<Wanted, ReadError> {
        let reader = self.snapshot()?;
        let catalog = reader.catalog()?;
        let txn = reader.begin()?;
        let held = Held::load(&txn, &txn.open_table(STORE).map_err(Fault::from)?)?.unwrap_or_default();
        let deleted = held.class_floor(Class::Raw).0;
        let mut whole = held.offered(Track::Raw);
        whole.remove(0, listing.first.saturating_sub(1));
        let gaps: RangeSet =
            listing.gaps.iter().copied().filter(|(first, last)| first <= last && *last < u64::MAX).collect();
        let whole = whole.without(&gaps);

        let mut wanted = Wanted::default();
        let is_whole = |rollup: &Rollup| rollup.records.iter().all(|(first, last)| whole.covers(*first, *last));
        let restored = catalog.tiers.rollups.iter().filter(|rollup| rollup.is_only_copy && is_whole(rollup));
        let restored: Vec<u64> = restored.map(|rollup| rollup.id).collect();
        if source == Source::Origin && !restored.is_empty() {
            wanted.rollups.push(Copying(Step::Rebuild(restored)));
        }

        let raw = *reader.stats()?.class(Class::Raw);
        let oldest_event = (raw.values > 0).then_some(raw.first_seq.0);
        let mut own = catalog.tiers.rollups.clone();
        for tier in [Tier::Hours, Tier::Minutes] {
            for theirs in listing.rollups.iter().rev().filter(|rollup| rollup.tier() == tier && is_sound(rollup)) {
                let replaced = || own.iter().filter(|own| is_replaced_by(own, theirs));
                let is_needed = match source {
                    Source::Origin => theirs.is_only_copy || theirs.first() <= deleted,
                    Source::Replica => {
                        let has_gap = gaps.iter().any(|(first, last)| theirs.overlaps(first, last));
                        theirs.is_only_copy && (has_gap || !is_whole_here(theirs, &own, oldest_event))
                    }
                };
                let is_here =
                    replaced().any(|own| own.is_only_copy && (source == Source::Replica || is_same(own, theirs)));
                if !is_needed || is_here || theirs.written_ms.0 >= limits.max_age_ms {
                    continue;
                }
                // Minutes give way to hours.
                let rivals = own.iter().filter(|own| tier == Tier::Minutes || own.tier() == Tier::Hours);
                let bytes: u64 = rivals.filter(|own| !is_replaced_by(own, theirs)).map(|own| own.bytes).sum();
                if bytes.saturating_add(theirs.bytes) > limits.max_bytes / 2 {
                    wanted.lacks_room |= tier == Tier::Hours;
                    break;
                }
                let written_ms =
                    (now_ms.saturating_sub(theirs.written_ms.0), now_ms.saturating_sub(theirs.written_ms.1));
                let rollup = Rollup { written_ms, is_only_copy: true, ..theirs.clone() };
                let horizon = listing.horizon.max((theirs.first() <= deleted).then_some(theirs.times.1));
                own.retain(|own| !is_replaced_by(own, theirs));
                own.push(rollup.clone());
                wanted.rollups.push(Copying(Step::Rollup { rollup, horizon, content: Vec::new() }));
            }
        }
        // Last, so that their aggregates are here.
        let known: RangeSet = catalog.tiers.gaps.iter().copied().collect();
        if source == Source::Origin && !known.includes(&gaps) {
            wanted.rollups.push(Copying(Step::Gaps(gaps)));
        }
        Ok(wanted)
    }
}

impl Listing {
    /// Only the rollups that have no other records than these.
    pub(crate) fn within(mut self, first: Seq, last: Seq) -> Listing {
        self.rollups.retain(|rollup| rollup.records.iter().all(|range| first.0 <= range.0 && range.1 <= last.0));
        self.gaps.clear();
        self
    }
}

fn is_sound(rollup: &Rollup) -> bool {
    let ranges: RangeSet = rollup.records.iter().copied().filter(|(_, last)| *last < u64::MAX).collect();
    (rollup.length == HOUR || MINUTES.contains(&rollup.length))
        && !ranges.is_empty()
        && ranges.iter().eq(rollup.records.iter().copied())
}

fn is_same(one: &Rollup, other: &Rollup) -> bool {
    (one.length, &one.records, one.events, one.bytes) == (other.length, &other.records, other.events, other.bytes)
}

fn is_replaced_by(own: &Rollup, theirs: &Rollup) -> bool {
    own.tier() == theirs.tier() && theirs.records.iter().any(|(first, last)| own.overlaps(*first, *last))
}

/// Whether this file reaches back as far as a rollup, with its records or its own rollups.
fn is_whole_here(theirs: &Rollup, own: &[Rollup], oldest_event: Option<u64>) -> bool {
    oldest_event.is_some_and(|oldest| oldest <= theirs.first())
        || own.iter().any(|own| own.tier() == theirs.tier() && own.first() <= theirs.first())
}

impl Copying {
    /// Exclusions whose records the replica cannot fetch, as [`Reader::exclusions_before`] returns them.
    pub fn exclusions(records: Vec<(Seq, Bytes)>) -> Copying {
        Copying(Step::Exclusions(records))
    }

    /// Exclusions that other journals have written for this one, because it has ended.
    pub fn adopted(exclusions: Vec<LeftOut>) -> Copying {
        Copying(Step::Adopted(exclusions))
    }

    /// The arguments for [`Reader::rollup_part`] at the source; `None` when the change is complete.
    pub fn next_part(&self) -> Option<(u64, u64)> {
        let Step::Rollup { rollup, content, .. } = &self.0 else { return None };
        ((content.len() as u64) < rollup.bytes).then_some((rollup.id, content.len() as u64))
    }

    /// Returns `false` when the part does not fit, because the source has changed.
    pub fn add_part(&mut self, part: &[u8]) -> bool {
        let Step::Rollup { rollup, content, .. } = &mut self.0 else { return false };
        content.extend_from_slice(part);
        !part.is_empty() && content.len() as u64 <= rollup.bytes
    }

    pub(crate) fn write(&self, txn: &WriteTransaction, usage: &mut crate::Usage) -> Result<(), Fault> {
        match &self.0 {
            Step::Gaps(gaps) => crate::backdated::delete_within(txn, usage, gaps),
            Step::Exclusions(records) => {
                records.iter().try_for_each(|(record, payload)| excluded::keep_payload(txn, *record, payload))
            }
            Step::Adopted(exclusions) => exclusions.iter().try_for_each(|left| excluded::adopt(txn, left)),
            Step::Rebuild(ids) => Tiers::change(txn, |tiers| {
                for rollup in tiers.remove(txn, |rollup| ids.contains(&rollup.id))? {
                    tiers.mark(rollup.tier(), &rollup.records, false);
                }
                set_horizons(tiers, None);
                Ok(())
            }),
            Step::Rollup { rollup, horizon, content } => Tiers::change(txn, |tiers| {
                // What is left of their records is rolled up again.
                for replaced in tiers.remove(txn, |own| is_replaced_by(own, rollup))? {
                    tiers.mark(replaced.tier(), &replaced.records, false);
                }
                tiers.mark(rollup.tier(), &rollup.records, true);
                tiers.add(txn, rollup, content)?;
                tiers.outlive = true;
                set_horizons(tiers, *horizon);
                Ok(())
            }),
        }
    }
}

/// Computes the horizons from the rollups. No deleted event is later than `latest` and the horizons so far.
fn set_horizons(tiers: &mut Tiers, latest: Option<i64>) {
    let latest = tiers.horizons.into_iter().fold(latest, Option::max);
    let minutes = tiers.records(Tier::Minutes);
    let is_finest = |rollup: &&Rollup| {
        rollup.tier() == Tier::Minutes || !rollup.records.iter().all(|(first, last)| minutes.covers(*first, *last))
    };
    tiers.horizons = [Tier::Hours, Tier::Minutes].map(|tier| {
        let only_copies = tiers.of(tier).filter(|rollup| rollup.is_only_copy);
        only_copies.filter(is_finest).map(|rollup| rollup.times.1).max().min(latest)
    });
}
