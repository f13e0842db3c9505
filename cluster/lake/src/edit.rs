//! The changes from one commit to the next, and the manifests that they need.
//!
//! New files get a new manifest for each of their days. Where a file is removed, the manifests of its
//! [period](crate::Period) are written again as one. All other manifests stay as they are.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    Commit, Dropped, File, Loss, Source, Tombstone,
    commit::{FORMAT, FRESH},
    error::{LakeError, Result},
    iceberg::{
        list::{Count, Days, List, Listed, Snapshot},
        manifest::{self, Entry, Status},
        metadata::home,
        schema::Schema,
    },
    lake::{ATTEMPTS, Known, Lake},
};

/// The changes of a commit. They apply to any commit that still has all files of `remove` and `amend`, and whose
/// ledger has no record of `take`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Edit {
    pub remove: Vec<Arc<File>>,
    /// Whether the files of `remove` are deleted because of their age.
    pub drop: bool,
    pub add: Vec<Arc<File>>,
    /// Files of which more is known now.
    pub amend: Vec<Arc<File>>,
    pub take: Vec<(Source, u64, u64)>,
    pub forget: Vec<Tombstone>,
    /// By tenant: days whose manifests are written again as few.
    pub combine: Vec<(Arc<str>, Days)>,
    /// All losses afterwards. Such an edit is right only for the commit for which it was made.
    pub losses: Option<Vec<Loss>>,
    /// Manifests that cannot be read, by path.
    pub abandon: BTreeSet<String>,
    pub renewal: Option<Renewal>,
    /// The lake may have another owner so far.
    pub adopts: bool,
}

/// Gives every table a new snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Renewal {
    /// With new manifests for those that are of an earlier version or another location.
    Manifests,
    /// The commits before this one do not count.
    Rollback,
}

impl Edit {
    pub fn is_empty(&self) -> bool {
        self.remove.is_empty()
            && self.add.is_empty()
            && self.amend.is_empty()
            && self.take.is_empty()
            && self.forget.is_empty()
    }

    /// Whether its files and records can be added.
    pub fn fits(&self, base: &Commit) -> bool {
        let is_free =
            |(source, first, last): &(Source, u64, u64)| base.ledger.gaps(source, *first, *last) == [(*first, *last)];
        base.can_add(&self.add) && self.take.iter().all(is_free)
    }

    fn files(&self) -> impl Iterator<Item = &Arc<File>> {
        self.remove.iter().chain(&self.add).chain(&self.amend)
    }
}

impl Lake {
    /// Whether [`Lake::renew`] has something to do.
    pub fn needs_renewal(&self) -> bool {
        let commit = self.newest();
        commit.is_earlier() || commit.tables.values().any(|list| list.location != self.inner().options.location)
    }

    /// Converts the catalog of an earlier version, and gives tables that have moved their new address. It is one
    /// commit, and no data is copied. Earlier versions cannot use the lake afterwards.
    ///
    /// # Errors
    /// When the store fails. Repeat the call.
    pub async fn renew(&self, now_ms: i64) -> Result<()> {
        let edit = Edit { renewal: Some(Renewal::Manifests), ..Edit::default() };
        for _ in 0..ATTEMPTS {
            if !self.needs_renewal() || self.commit(&self.known(), &edit, now_ms).await? {
                return Ok(());
            }
        }
        Err(LakeError::Contended { attempts: ATTEMPTS })
    }

    /// Writes the manifests and lists for the commit after `base`. `None` if the edit cannot be applied to it.
    pub(crate) async fn apply(&self, edit: &Edit, base: &Known, now_ms: i64) -> Result<Option<Commit>> {
        if base.commit.is_earlier() && edit.renewal.is_none() {
            return Err(LakeError::Earlier);
        }
        if !edit.adopts {
            self.check_owner_of(&base.commit)?;
        }
        if !edit.fits(&base.commit) {
            return Ok(None);
        }
        let mut next =
            Commit { format: FORMAT, at_ms: now_ms, changed: BTreeMap::new(), ..Commit::clone(&base.commit) };
        if next.number > 0 {
            next.before.insert(0, (next.number, base.hash.clone()));
            next.before.truncate(FRESH as usize);
        }
        next.number += 1;
        self.claim(&mut next);
        edit.take.iter().for_each(|(source, first, last)| next.ledger.take(source, *first, *last));
        for stone in &edit.forget {
            let earlier = next.forgotten.extract_if(.., |old| old.is_of_same_device(stone));
            let merged = earlier.fold(stone.clone(), |merged, old| merged.merged(&old));
            next.forgotten.push(merged);
        }
        if edit.drop {
            edit.remove.iter().for_each(|file| note_dropped(&mut next.dropped, file));
        }
        // The damaged files of a loss can be swept when it no longer has them.
        let earlier_losses = edit.losses.clone().map(|losses| std::mem::replace(&mut next.losses, losses));
        for file in edit.files().chain(earlier_losses.iter().flatten().flat_map(|loss| &loss.files)) {
            next.changed.entry(file.tenant.clone()).or_default().insert(file.day);
        }

        let mut tenants = BTreeSet::from_iter(edit.files().map(|file| file.tenant.clone()));
        tenants.extend(edit.combine.iter().map(|(tenant, _)| tenant.clone()));
        tenants.extend(next.tables.keys().filter(|_| edit.renewal.is_some()).cloned());
        for tenant in tenants {
            let Some(list) = self.next_list(edit, &base.commit, &tenant, now_ms).await? else { return Ok(None) };
            next.lists.insert(tenant.clone(), self.write_avro(&tenant, next.number, "list", list.encode()).await?);
            next.changed.entry(tenant.clone()).or_default();
            next.tables.insert(tenant, Arc::new(list));
        }
        Ok(Some(next))
    }

    async fn next_list(&self, edit: &Edit, base: &Commit, tenant: &Arc<str>, now_ms: i64) -> Result<Option<List>> {
        let (mut list, is_renewed) = self.continue_list(edit, base, tenant, now_ms).await?;
        let number = list.snapshot.number;
        let is_own = |file: &&Arc<File>| file.tenant == *tenant;
        // What becomes of each file that must be in the table.
        let mut changes = BTreeMap::new();
        for (files, status) in [(&edit.remove, Status::Deleted), (&edit.amend, Status::Existing)] {
            changes.extend(
                files.iter().filter(is_own).map(|file| (file.path.clone(), Entry { status, file: file.clone() })),
            );
        }
        let mut new = BTreeMap::<i32, Vec<Entry>>::new();
        for file in edit.add.iter().filter(is_own) {
            let file = Arc::new(File { added: number, ..File::clone(file) });
            new.entry(file.day).or_default().push(Entry { status: Status::Added, file });
        }

        let (abandoned, mut kept): (Vec<_>, Vec<_>) =
            std::mem::take(&mut list.manifests).into_iter().partition(|listed| edit.abandon.contains(&listed.path));
        kept.retain(|listed| listed.live().files > 0);
        let mut asked = Vec::from_iter(changes.values().map(|entry| (entry.file.day, entry.file.day)));
        asked.extend(edit.combine.iter().filter(|(of, _)| of == tenant).map(|(_, days)| *days));
        asked.extend(kept.iter().filter(|_| is_renewed).map(|listed| listed.days));
        for (first, last) in widened(&asked, &kept) {
            let replaced = Vec::from_iter(kept.extract_if(.., |listed| (first..=last).contains(&listed.days.0)));
            let files = self.files_in(&replaced).await?.into_iter();
            let mut entries =
                Vec::from_iter(files.map(|file| changes.remove(&file.path).unwrap_or(Entry::existing(file))));
            if changes.values().any(|entry| entry.file.day <= last) {
                return Ok(None);
            }
            new.range_mut(first..=last).for_each(|(_, added)| entries.append(added));
            for entries in manifest::divide(entries) {
                self.write_manifest(&mut list, &entries).await?;
            }
        }
        for entries in new.values().filter(|entries| !entries.is_empty()) {
            self.write_manifest(&mut list, entries).await?;
        }

        let count = |status: Status| list.manifests.iter().map(move |listed| listed.shown()[status as usize]);
        let added: Count = count(Status::Added).sum();
        let deleted: Count = count(Status::Deleted).chain(abandoned.iter().map(Listed::shown_live)).sum();
        // Programs that follow a table count what is appended, so rows that they may have seen are an overwrite.
        let operation = match (added.files, deleted.files) {
            _ if !list.snapshot.operation.is_empty() => list.snapshot.operation.as_str(),
            (1.., 0) if edit.losses.is_none() => "append",
            (0, 1..) => "delete",
            _ if added.rows == deleted.rows => "replace",
            _ => "overwrite",
        };
        list.snapshot = Snapshot { operation: operation.to_owned(), added, deleted, ..list.snapshot.clone() };
        list.manifests.append(&mut kept);
        list.manifests.sort_by_key(|listed| (listed.days.0, listed.number));
        let has_new_metrics = base.tables.get(tenant).is_none_or(|old| old.metrics.len() < list.metrics.len());
        if has_new_metrics || is_renewed {
            list.schema.extend(&list.metrics);
        }
        Ok(Some(list))
    }

    /// The list with the beginning of the next snapshot, and whether all its manifests must be written again.
    async fn continue_list(&self, edit: &Edit, base: &Commit, tenant: &Arc<str>, now_ms: i64) -> Result<(List, bool)> {
        let location = &self.inner().options.location;
        let mut snapshot = Snapshot { number: base.number + 1, at_ms: now_ms, ..Snapshot::default() };
        let Some(old) = base.tables.get(tenant) else {
            return Ok((List { location: location.clone(), snapshot, ..List::new(tenant.clone()) }, false));
        };
        let mut list = List::clone(old);
        let is_renewed = base.is_earlier() || edit.renewal == Some(Renewal::Manifests) && old.location != *location;
        let mut has_same_rows = !is_renewed && edit.renewal != Some(Renewal::Rollback);
        if base.is_earlier() {
            let (version, metadata) = self.earlier_metadata(tenant).await?.unwrap_or_default();
            let files = self.files_in(&old.manifests).await?;
            let shapes = BTreeMap::from_iter(files.iter().map(|file| (&file.shape, &file.metrics)));
            list.schema = Schema::after(&metadata, shapes.into_values().map(|metrics| metrics.to_vec()));
            // A table that has moved, or has no partitions yet, keeps only its columns.
            if metadata["location"] == home(location, tenant) && metadata["default-spec-id"] == 1 {
                snapshot.parent = Some(version);
                snapshot.at_ms = now_ms.max(metadata["last-updated-ms"].as_i64().unwrap_or_default());
                has_same_rows = version == base.number;
            }
        } else if !is_renewed {
            snapshot.parent = Some(old.snapshot.number);
            snapshot.parent_list = base.lists.get(tenant).cloned();
            snapshot.at_ms = now_ms.max(old.snapshot.at_ms);
        }
        if is_renewed {
            list.location.clone_from(location);
        }
        if !has_same_rows {
            snapshot.operation = "overwrite".to_owned();
        }
        Ok((List { snapshot, ..list }, is_renewed))
    }

    async fn write_manifest(&self, list: &mut List, entries: &[Entry]) -> Result<()> {
        let number = list.snapshot.number;
        let (bytes, manifest) = manifest::encode(entries, number, &list.location);
        let length = bytes.len() as u64;
        let path = self.write_avro(&list.tenant, number, "manifest", bytes).await?;
        let is_tidy = self.is_tidy(&self.keep(&path, manifest).files);
        let listed = Listed { path, length, is_tidy, ..list.describe(entries, number) };
        list.manifests.push(listed);
        Ok(())
    }
}

/// The `asked` days together with those of all manifests that overlap them, in order.
fn widened(asked: &[Days], manifests: &[Listed]) -> Vec<Days> {
    let mut all = Vec::from_iter(asked.iter().map(|days| (*days, true)));
    all.extend(manifests.iter().map(|listed| (listed.days, false)));
    all.sort_unstable();
    all.dedup_by(|(next, is_next_asked), (days, is_asked)| {
        let overlaps = next.0 <= days.1;
        if overlaps {
            days.1 = days.1.max(next.1);
            *is_asked |= *is_next_asked;
        }
        overlaps
    });
    all.into_iter().filter(|(_, is_asked)| *is_asked).map(|(days, _)| days).collect()
}

fn note_dropped(dropped: &mut Vec<Dropped>, file: &File) {
    let at = dropped.iter().position(|line| line.tenant == file.tenant).unwrap_or_else(|| {
        dropped.push(Dropped { tenant: file.tenant.clone(), day: file.day, ..Dropped::default() });
        dropped.len() - 1
    });
    let line = &mut dropped[at];
    line.rows += file.rows;
    line.bytes += file.bytes;
    line.files += 1;
    line.day = line.day.max(file.day);
}
