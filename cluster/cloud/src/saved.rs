//! What the results of a journal come to. It is saved in the journal's replica, so a start reads only later results, and
//! the replica can delete the earlier ones.
//!
//! Invariants
//! 1. A replica deletes a result only when the archive has it, and in a transaction that leaves a state which covers it.
//! 2. A node that copies a replica with deletions gets its state first ([`inherit`]).
//! 3. The end of an alert is dropped only when no state of its site has the alert as firing.

pub(crate) mod inherit;
pub(crate) mod round;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use millpond_cluster::mesh::check_record;
use millpond_core::{
    alert::AlertState,
    content,
    exclusions::Exclusions,
    ids::Seq,
    ranges::RangeSet,
    record::{self, Class, Hlc, LeftOut, RecordKind},
    time::{Span, Timestamp},
};
use millpond_mesh::lineage::Stamp;
use millpond_store::{Put, ReadError, Reader, RecordRef, RowKind};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::facts::{OfSite, surplus};

const HEAD: &[u8] = b"head";
const BODY: &[u8] = b"body";
/// With one an hour, all of the last six weeks are there. Older ones get fewer.
const STAMPS_MAX: usize = 2048;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Saved {
    pub head: Head,
    pub body: Body,
}

/// The small part, which queries read.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Head {
    /// The state covers the results up to this one.
    pub through: Seq,
    /// The last of them that excludes events.
    pub left_out: Seq,
    /// No pane that the replica has deleted ends later.
    pub deleted_until: Option<Timestamp>,
    /// By class: the last record that the site has deleted, and when.
    pub deleted_at_site: BTreeMap<Class, (u64, Timestamp)>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Body {
    pub facts: OfSite,
    /// For events that the site has to send again.
    exclusions: Vec<(Hlc, Vec<LeftOut>)>,
    /// Some records, by which a node that was restored from a backup finds where its journal differs.
    stamps: BTreeMap<Seq, Hlc>,
}

fn row<T: DeserializeOwned + Default>(replica: &Reader, key: &[u8]) -> Result<T, ReadError> {
    let Some(bytes) = RowKind::CloudState.get(replica, key)? else { return Ok(T::default()) };
    record::decode(&bytes).map_err(|error| ReadError::Corrupt { detail: format!("the saved state: {error}") })
}

impl Head {
    /// With all results that the replica has. Blocks.
    pub fn current(replica: &Reader) -> Result<Head, ReadError> {
        let replica = replica.snapshot()?;
        let mut head: Head = row(&replica, HEAD)?;
        replica.scan(Class::State, head.through.next(), |row| {
            head.add(&replica, &row);
            ControlFlow::Continue(())
        })?;
        Ok(head)
    }

    fn add(&mut self, replica: &Reader, row: &RecordRef<'_>) {
        if row.kind == RecordKind::LeftOut {
            self.left_out = row.seq;
        }
        for range in replica.decode_or_report(&content::DROP_RANGES, row) {
            let (last, at) = self.deleted_at_site.entry(range.class).or_default();
            *last = range.last.max(*last);
            *at = Timestamp::from_millis(row.hlc.wall_ms()).max(*at);
        }
    }

    /// Those of these numbers that the site may have deleted, and when it did so last.
    pub fn deleted_among(&self, class: Class, numbers: &RangeSet) -> Option<(RangeSet, Timestamp)> {
        let (last, at) = self.deleted_at_site.get(&class)?;
        let deleted = numbers.intersection(&RangeSet::from_iter([(0, *last)]));
        (!deleted.is_empty()).then_some((deleted, *at))
    }
}

impl Saved {
    /// The reader must be a snapshot. Blocks.
    fn read(replica: &Reader) -> Result<Saved, ReadError> {
        Ok(Saved { head: row(replica, HEAD)?, body: row(replica, BODY)? })
    }

    /// With all results that the replica has. Blocks.
    pub fn current(replica: &Reader) -> Result<Saved, ReadError> {
        let replica = replica.snapshot()?;
        let mut saved = Saved::read(&replica)?;
        saved.advance(&replica, Seq(u64::MAX - 1))?;
        Ok(saved)
    }

    /// Adds the results up to `through`. Blocks.
    fn advance(&mut self, replica: &Reader, through: Seq) -> Result<(), ReadError> {
        for class in [Class::State, Class::Alert] {
            replica.scan(class, self.head.through.next(), |row| {
                if row.seq > through {
                    return ControlFlow::Break(());
                }
                check_record(replica, row.seq, row.kind, row.payload);
                self.head.add(replica, &row);
                self.body.facts.add(row.kind, row.payload);
                if row.kind == RecordKind::LeftOut {
                    self.body.exclusions.push((row.hlc, replica.decode_or_report(&content::EXCLUSIONS, &row)));
                }
                ControlFlow::Continue(())
            })?;
        }
        self.head.through = through.max(self.head.through);
        Ok(())
    }

    pub fn exclusions(self) -> Exclusions {
        self.body.exclusions.into_iter().flat_map(|(_, all)| all).collect()
    }

    fn add_stamp(&mut self, stamp: Stamp) {
        let stamps = &mut self.body.stamps;
        stamps.insert(stamp.seq, stamp.hlc);
        if stamps.len() > STAMPS_MAX {
            let thinned = Vec::from_iter(stamps.keys().copied().take(STAMPS_MAX / 2).step_by(2));
            thinned.iter().for_each(|seq| _ = stamps.remove(seq));
        }
    }

    fn puts(&self) -> Vec<Put> {
        let rows = [(HEAD, record::encode(&self.head)), (BODY, record::encode(&self.body))];
        rows.into_iter().map(|(key, bytes)| RowKind::CloudState.put(key, bytes.into())).collect()
    }
}

/// The last record of a replica that excludes events, deleted or not; 0 for none. Blocks.
///
/// # Errors
/// When the replica cannot be read.
pub fn last_exclusion(replica: &Reader) -> Result<Seq, ReadError> {
    Ok(Head::current(replica)?.left_out)
}

/// For each number, the newest record up to it that the replica has, or whose stamp it has saved. Blocks.
pub(crate) fn stamps(replica: &Reader, at: &[Seq]) -> Result<Vec<Option<Stamp>>, ReadError> {
    let replica = replica.snapshot()?;
    let mut found = millpond_cluster::lineage::stamps(&replica, at)?;
    let body: Body = row(&replica, BODY)?;
    for (stamp, number) in found.iter_mut().zip(at) {
        let saved = body.stamps.range(..=number).next_back().map(|(seq, hlc)| Stamp { seq: *seq, hlc: *hlc });
        *stamp = stamp.iter().copied().chain(saved).max_by_key(|stamp| stamp.seq);
    }
    Ok(found)
}

/// Drops what is too old or too much from the next states of a site's journals. `stored` are those on disk. An alert can
/// fire in one journal and end in another, and the states are written one by one. So each first gets the end.
fn prune(next: &mut [Saved], stored: &[Saved], expired: Timestamp) {
    let mut all = BTreeMap::new();
    next.iter()
        .flat_map(|saved| saved.body.facts.alerts.values())
        .for_each(|alert| _ = alert.clone().join_into(&mut all));
    let mut dropped = BTreeSet::from_iter(surplus(&all, expired));
    for (next, stored) in next.iter().zip(stored) {
        let has_ended =
            |id: &String| stored.body.facts.alerts.get(id).is_some_and(|of| of.state == AlertState::Resolved);
        dropped.retain(|id| {
            !next.body.facts.alerts.contains_key(id) || has_ended(id) || all[id].state != AlertState::Resolved
        });
    }
    for Saved { body, .. } in next {
        body.facts.alerts.retain(|id, _| !dropped.contains(id));
        body.facts.alerts.iter_mut().for_each(|(id, alert)| alert.clone_from(&all[id]));
        body.exclusions.retain(|(hlc, _)| hlc.wall_ms() >= expired.saturating_sub(Span::from_secs(86_400)).as_millis());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::tests::alert;

    #[test]
    fn an_alert_that_has_ended_in_another_journal_never_fires_again() {
        let with = |state| {
            let mut saved = Saved::default();
            alert("a", state).join_into(&mut saved.body.facts.alerts);
            saved
        };
        let states = |all: &[Saved; 2]| all.each_ref().map(|of| of.body.facts.alerts.get("a").map(|alert| alert.state));
        let stored = [with(AlertState::Firing), with(AlertState::Resolved)];
        let mut next = stored.clone();
        prune(&mut next, &stored, Timestamp::MAX);
        assert_eq!(states(&next), [Some(AlertState::Resolved); 2]);
        let stored = next.clone();
        prune(&mut next, &stored, Timestamp::MAX);
        assert_eq!(states(&next), [None; 2]);
    }

    #[test]
    fn ten_years_leave_few_stamps_and_all_recent_ones() {
        let mut saved = Saved::default();
        (1..=87_600).for_each(|hour| saved.add_stamp(Stamp { seq: Seq(hour), hlc: Hlc(hour) }));
        assert!(saved.body.stamps.len() <= STAMPS_MAX);
        assert_eq!(saved.body.stamps.range(Seq(86_601)..).count(), 1000);
    }
}
