//! A state of the lake: the ledger, and the current snapshot of each tenant's table.
//!
//! In the store it is [packed](crate::packed). Unknown keys are kept.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{
    error::{LakeError, Result},
    file::{File, MetricOf},
    iceberg::list::{List, Period},
    ledger::Ledger,
    losses::Loss,
    migrate, names,
    owner::Owner,
    packed,
    tombstone::Tombstone,
};

pub const FORMAT: u32 = 2;
/// An object that was written for a commit can be part of this many commits from there on. Later it can be swept.
pub const FRESH: u64 = 64;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Commit {
    pub format: u32,
    pub number: u64,
    /// When it was written, by the writer's clock.
    pub at_ms: i64,
    /// The commits before this one with the hashes of their bytes, newest first, up to [`FRESH`]. With them, a writer
    /// finds out whether a later commit is based on its own.
    pub before: Vec<(u64, String)>,
    pub ledger: Ledger,
    pub forgotten: Vec<Tombstone>,
    pub dropped: Vec<Dropped>,
    pub losses: Vec<Loss>,
    /// The only cloud that may commit. `None` if only earlier versions have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<Owner>,
    /// The identifiers of the owners from which it was adopted.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub former_owners: BTreeSet<String>,
    /// By tenant: the path of the manifest list.
    pub(crate) lists: BTreeMap<Arc<str>, String>,
    /// By tenant: the days whose files this commit has changed.
    pub(crate) changed: BTreeMap<Arc<str>, BTreeSet<i32>>,
    /// The content of `lists`.
    #[serde(skip)]
    pub(crate) tables: BTreeMap<Arc<str>, Arc<List>>,
    #[serde(flatten)]
    pub more: BTreeMap<String, Value>,
}

/// Counts of what was deleted because of its age.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dropped {
    pub tenant: Arc<str>,
    pub rows: u64,
    pub files: u64,
    pub bytes: u64,
    /// The latest day with deleted events, since 1970.
    pub day: i32,
}

impl Commit {
    /// The state of an empty lake.
    pub fn empty() -> Commit {
        Commit { format: FORMAT, ..Commit::default() }
    }

    pub fn path(&self) -> String {
        names::commit_path(self.number)
    }

    /// Whether an earlier version has written it. See [`Lake::renew`](crate::Lake::renew).
    pub fn is_earlier(&self) -> bool {
        self.format < FORMAT
    }

    pub fn files(&self) -> u64 {
        self.tables.values().map(|list| list.totals().files).sum()
    }

    pub fn rows(&self) -> u64 {
        self.tables.values().map(|list| list.totals().rows).sum()
    }

    pub fn bytes(&self) -> u64 {
        self.tables.values().map(|list| list.totals().bytes).sum()
    }

    /// The tenants with tables, each with the number of its current snapshot.
    pub fn snapshots(&self) -> BTreeMap<Arc<str>, u64> {
        let stored = self.tables.iter().filter(|_| !self.is_earlier());
        stored.map(|(tenant, list)| (tenant.clone(), list.snapshot.number)).collect()
    }

    /// The periods of one tenant or of all. Those of a tenant are in order of time.
    pub fn periods(&self, tenant: Option<&str>) -> Vec<Period> {
        let asked = self.tables.iter().filter(|(of, _)| tenant.is_none_or(|tenant| *tenant == ***of));
        asked.flat_map(|(_, list)| Period::all_of(list)).collect()
    }

    /// The metrics in the files of a tenant.
    pub fn metrics(&self, tenant: &str) -> Vec<&MetricOf> {
        self.tables.get(tenant).map(|list| list.metrics_in_use()).unwrap_or_default()
    }

    /// Whether the tombstones of the lake reject all that this one does.
    pub fn follows(&self, stone: &Tombstone) -> bool {
        self.forgotten.iter().any(|known| known.includes(stone))
    }

    /// Whether no sweep can have deleted these new files before the next commit.
    pub(crate) fn can_add(&self, files: &[Arc<File>]) -> bool {
        files.iter().all(|file| names::number_of_data(&file.path).is_some_and(|of| of + FRESH > self.number + 1))
    }

    /// The result lacks its tables, unless it is of an earlier version.
    pub(crate) fn decode(path: &str, bytes: &[u8]) -> Result<Commit> {
        #[derive(Deserialize)]
        struct Head {
            format: u32,
        }
        let json = packed::unpack(path, bytes)?;
        let commit = match packed::parse::<Head>(path, &json)?.format {
            migrate::FORMAT => migrate::read(packed::parse(path, &json)?),
            FORMAT => packed::parse(path, &json)?,
            format => return Err(LakeError::Format { path: path.to_owned(), format }),
        };
        if names::number_of_commit(path) != Some(commit.number) {
            return Err(LakeError::damaged(path, format!("it contains the number {}", commit.number)));
        }
        Ok(commit)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{ledger::Source, packed::pack};

    fn some() -> Commit {
        let mut commit = Commit { number: 7, at_ms: 5, ..Commit::empty() };
        let source = Source { site: "north".into(), origin: Default::default(), incarnation: Default::default() };
        commit.ledger.take(&source, 1, 10);
        commit.more.insert("moon".into(), Value::from(3));
        commit
    }

    #[test]
    fn a_commit_is_read_as_it_was_written_with_what_nobody_knows() {
        let commit = some();
        assert_eq!(Commit::decode(&commit.path(), &pack(&commit)).unwrap(), commit);
    }

    #[test]
    fn a_commit_of_another_number_or_format_is_not_taken() {
        let other = Commit::decode(&names::commit_path(8), &pack(&some()));
        assert!(matches!(other, Err(LakeError::Damaged { .. })));
        let later = Commit { format: 3, ..some() };
        assert!(matches!(Commit::decode(&later.path(), &pack(&later)), Err(LakeError::Format { format: 3, .. })));
    }

    proptest! {
        #[test]
        fn a_damaged_commit_is_an_error(at in any::<prop::sample::Index>(), flip in 1u8..) {
            let commit = some();
            let mut bytes = pack(&commit);
            let at = at.index(bytes.len());
            bytes[at] ^= flip;
            // A damaged commit that can be decoded must still have the original content.
            if let Ok(read) = Commit::decode(&commit.path(), &bytes) {
                prop_assert_eq!(read, commit);
            }
        }

        #[test]
        fn no_bytes_are_too_strange(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
            let _ = Commit::decode(&names::commit_path(1), &bytes);
            prop_assert!(Commit::decode(&names::commit_path(1), &pack(&bytes)).is_err());
        }
    }
}
