//! Regular maintenance: merging small files, moving and deleting old ones, and sweeping unlisted objects.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures_util::TryStreamExt;
use millpond_core::time::Span;
use object_store::{ObjectStore, ObjectStoreExt};

use crate::{
    error::{LakeError, Result},
    lake::Lake,
    manifest::{Edit, File, KEPT, Manifest, Tier, older_than},
    merge::Plan,
    names,
    upload::parse,
};

/// The age at which days are moved to the cold tier, and at which they are deleted, counted from the end of the day.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lifecycle {
    pub warm: Span,
    pub cold: Span,
}

/// What a sweep has deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Swept {
    pub manifests: u64,
    pub files: u64,
}

/// A day is closed this long after its end. Few further events are expected then, and its files are merged into one.
const CLOSED: Span = Span::from_secs(6 * 3600);
/// Files of a day that is not closed are merged when there are this many of about the same size.
const MANY: usize = 4;

impl Lake {
    /// Merges small files of the same tenant, day and shape. Returns the newest manifest after the last commit. Readers
    /// see no difference. A file is rewritten only when the files merged with it are together as large.
    ///
    /// # Errors
    /// Earlier merges are committed, the others are not.
    pub async fn compact(&self, now_ms: i64) -> Result<Arc<Manifest>> {
        let manifest = self.manifest();
        for files in groups(&manifest, |_| true).into_values() {
            let closed = older_than(files[0].day, CLOSED, now_ms);
            let limit = self.inner().options.file_bytes / 2;
            let small: Vec<&File> = files.into_iter().filter(|file| file.bytes < limit).collect();
            let tier = small.first().map_or(Tier::Warm, |file| file.tier);
            for sources in self.batches(choose(small, closed)).await? {
                if sources.len() > 1 {
                    self.replace(sources, tier, now_ms).await?;
                }
            }
        }
        Ok(self.manifest())
    }

    /// Moves old days to the cold tier and deletes those that are older still. The manifest counts what was deleted.
    /// Days with files that another writer has changed in the meantime wait for the next call.
    ///
    /// # Errors
    /// Earlier steps are committed, the others are not.
    pub async fn age(&self, now_ms: i64, lifecycle: Lifecycle) -> Result<Arc<Manifest>> {
        let base = self.known();
        let is_old = |file: &&File| older_than(file.day, lifecycle.cold, now_ms);
        let remove: BTreeSet<String> =
            base.manifest.files.iter().filter(is_old).map(|file| file.path.clone()).collect();
        if !remove.is_empty() {
            self.commit(&base, &Edit { remove, drop: true, ..Edit::default() }, now_ms).await?;
        }
        let manifest = self.manifest();
        let ripe = |file: &File| {
            file.tier == Tier::Warm
                && older_than(file.day, lifecycle.warm, now_ms)
                && !older_than(file.day, lifecycle.cold, now_ms)
        };
        for files in groups(&manifest, ripe).into_values() {
            for sources in self.batches(files).await? {
                self.replace(sources, Tier::Cold, now_ms).await?;
            }
        }
        Ok(self.manifest())
    }

    /// Deletes manifests that were replaced before the grace period and are not among the last 64, files that no
    /// remaining manifest lists and no writer can still commit, and leftovers of interrupted uploads.
    ///
    /// # Errors
    /// Some objects may remain. The next sweep deletes them.
    pub async fn sweep(&self, now_ms: i64) -> Result<Swept> {
        let newest = self.refresh().await?;
        let mut swept = Swept::default();
        let mut named: BTreeSet<String> = newest.files.iter().map(|file| file.path.clone()).collect();
        let mut oldest = newest.number;
        // The age of a manifest counts from the time at which it was replaced.
        let mut replaced_at = newest.at_ms;
        let mut gone = Vec::new();
        for number in self.numbers_after(0).await?.into_iter().rev().skip_while(|number| *number >= newest.number) {
            let rests = number + KEPT > newest.number || now_ms - self.inner().options.grace.as_millis() < replaced_at;
            if !rests || !gone.is_empty() {
                gone.push(number);
                continue;
            }
            let (manifest, _) = self.read_manifest(number).await?;
            named.extend(manifest.files.into_iter().map(|file| file.path));
            (oldest, replaced_at) = (number, manifest.at_ms);
        }
        // The oldest manifests first, so that after an interruption the remaining ones list files that still exist.
        for number in gone.into_iter().rev() {
            self.remove(&self.inner().store, &names::manifest_path(number)).await?;
            swept.manifests += 1;
        }
        let end = oldest.min((newest.number + 1).saturating_sub(KEPT));
        let useless = |path: &str| {
            names::is_draft(path)
                || names::number_of_data(path).is_some_and(|number| number < end) && !named.contains(path)
        };
        swept.files = self.remove_where(&useless).await?;
        Ok(swept)
    }

    /// Deletes leftovers of interrupted uploads from a folder. They stay while an upload is running.
    pub(crate) async fn remove_drafts(&self) -> Result<()> {
        self.remove_where(&names::is_draft).await.map(drop)
    }

    /// Returns the number of deleted objects.
    async fn remove_where(&self, useless: &(dyn Fn(&str) -> bool + Sync)) -> Result<u64> {
        let mut removed = 0;
        let mut places = vec![(&self.inner().store, names::EVENTS), (&self.inner().store, names::COLD)];
        places.extend(self.inner().options.cold.as_ref().map(|cold| (cold, names::COLD)));
        for (store, top) in places {
            let objects = store.list(Some(&parse(top)?));
            let paths: Vec<String> = objects
                .map_ok(|object| object.location.to_string())
                .try_filter(|path| std::future::ready(useless(path)))
                .try_collect()
                .await
                .map_err(LakeError::store(top))?;
            for path in paths {
                removed += u64::from(self.remove(store, &path).await?);
            }
        }
        Ok(removed)
    }

    /// Returns `false` for a draft if an upload has started since it was listed.
    pub(crate) async fn remove(&self, store: &Arc<dyn ObjectStore>, path: &str) -> Result<bool> {
        match store.delete(&parse(path)?).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(true),
            Err(object_store::Error::Precondition { .. }) => Ok(false),
            Err(error) => Err(LakeError::store(path)(error)),
        }
    }

    /// Splits files into lists that can be merged within the memory limit.
    async fn batches<'f>(&self, files: Vec<&'f File>) -> Result<Vec<Vec<&'f File>>> {
        let mut batches: Vec<Vec<&File>> = Vec::new();
        let mut weight = usize::MAX;
        for file in files {
            let more = crate::cursor::Cursor::weight(self, file).await?;
            weight = weight.saturating_add(more);
            match batches.last_mut() {
                Some(batch) if weight <= self.inner().options.merge_bytes || batch.len() < 2 => batch.push(file),
                _ => {
                    batches.push(vec![file]);
                    weight = more;
                }
            }
        }
        Ok(batches)
    }

    /// Replaces several files by one, or by as many as needed. Does nothing if one of them no longer exists.
    async fn replace(&self, sources: Vec<&File>, tier: Tier, now_ms: i64) -> Result<()> {
        let options = &self.inner().options;
        let zstd = if tier == Tier::Cold { options.zstd_cold } else { options.zstd_warm };
        let number = self.manifest().number + 1;
        let remove: BTreeSet<String> = sources.iter().map(|file| file.path.clone()).collect();
        let Some(tenant) = sources.first().map(|file| file.tenant.clone()) else { return Ok(()) };
        let plan = Plan { sources, tenant, tier, zstd, number, salt: "all".to_owned() };
        let add = self.merge(&plan, &|_| true).await?;
        self.commit_while_there(&Edit { remove, add, ..Edit::default() }, number, now_ms).await
    }

    /// Commits files that were written for the manifest `first`. Other writers can commit in the meantime, as long as they
    /// do not change the files that are replaced.
    pub(crate) async fn commit_while_there(&self, edit: &Edit, first: u64, now_ms: i64) -> Result<()> {
        let mut number = first;
        while number < first + KEPT {
            let base = self.known();
            let there: BTreeSet<&String> = base.manifest.files.iter().map(|file| &file.path).collect();
            if !edit.remove.iter().all(|path| there.contains(path)) || self.commit(&base, edit, now_ms).await?.is_some()
            {
                return Ok(());
            }
            number = number.max(self.manifest().number) + 1;
        }
        Ok(())
    }
}

type Group<'a> = (&'a str, i32, &'a str, Tier);

fn groups(manifest: &Manifest, wanted: impl Fn(&File) -> bool) -> BTreeMap<Group<'_>, Vec<&File>> {
    let mut groups: BTreeMap<Group<'_>, Vec<&File>> = BTreeMap::new();
    for file in manifest.files.iter().filter(|file| wanted(file)) {
        groups.entry((&file.tenant, file.day, &file.shape, file.tier)).or_default().push(file);
    }
    groups
}

/// Chooses the files to merge: the smallest ones, up to the first that is larger than all before it together.
fn choose(mut small: Vec<&File>, closed: bool) -> Vec<&File> {
    small.sort_by(|a, b| (a.bytes, &a.path).cmp(&(b.bytes, &b.path)));
    if closed {
        return small;
    }
    let mut before = 0;
    let mut chosen = 0;
    for (at, file) in small.iter().enumerate() {
        if at + 1 >= MANY && before >= file.bytes {
            chosen = at + 1;
        }
        before += file.bytes;
    }
    small.truncate(chosen);
    small
}
