//! Finds damaged objects: those on which a reader has failed, and the others in turn.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use object_store::ObjectStoreExt;

use crate::{
    Commit, File,
    catalog::check_hash,
    error::{LakeError, Result},
    iceberg::list::Listed,
    lake::{Lake, locked},
    upload::parse,
};

/// A scrub ends when it has read so much.
const BYTES_MAX: u64 = 32 << 20;
/// A small file counts as so many bytes, because each needs some requests.
const FILE_BYTES_MIN: u64 = 256 << 10;
/// The part of a file that is in memory at once.
const PART_BYTES: u64 = 8 << 20;
const SUSPECTS_MAX: usize = 256;

#[derive(Default)]
pub(crate) struct Checks {
    /// By path.
    suspects: BTreeMap<String, Suspect>,
    /// The paths of manifests of which both copies were damaged at the last attempt.
    unreadable: BTreeSet<String>,
    /// The tenant, day and path of the file at which the last scrub has ended.
    scrubbed: Option<(Arc<str>, i32, String)>,
}

#[derive(Clone)]
struct Suspect {
    file: Arc<File>,
    /// Otherwise the store has failed, which it also does for a part that a truncated file lacks.
    has_shown_damage: bool,
}

impl Lake {
    pub(crate) fn suspect(&self, file: &File, error: &LakeError) {
        let suspects = &mut locked(&self.inner().checks).suspects;
        if suspects.len() < SUSPECTS_MAX {
            let new = || Suspect { file: Arc::new(file.clone()), has_shown_damage: false };
            suspects.entry(file.path.clone()).or_insert_with(new).has_shown_damage |= error.is_damage();
        }
    }

    pub(crate) fn note_manifest(&self, path: &str, error: Option<&LakeError>) {
        let unreadable = &mut locked(&self.inner().checks).unreadable;
        match error {
            None => drop(unreadable.remove(path)),
            Some(error) if error.is_damage() && unreadable.len() < SUSPECTS_MAX => drop(unreadable.insert(path.into())),
            Some(_) => {}
        }
    }

    /// The paths of the newest commit's manifests that were found to be damaged in both copies.
    pub fn unreadable_manifests(&self) -> Vec<String> {
        let commit = self.newest();
        let unreadable = &mut locked(&self.inner().checks).unreadable;
        let listed = || commit.tables.values().flat_map(|list| &list.manifests);
        unreadable.retain(|path| listed().any(|listed| listed.path == *path));
        unreadable.iter().cloned().collect()
    }

    /// Whether a reader has found a file damaged since the last [`Lake::remove_damaged`].
    pub fn has_suspects(&self) -> bool {
        locked(&self.inner().checks).suspects.values().any(|suspect| suspect.has_shown_damage)
    }

    /// Checks the commit and its lists, and the next files with their manifests, from the newest day to the oldest.
    /// Damaged metadata is replaced. Damaged files are left to [`Lake::remove_damaged`].
    ///
    /// # Errors
    /// When the store fails, or both copies of the commit or of a list are damaged.
    pub async fn scrub(&self) -> Result<()> {
        let commit = self.newest();
        if commit.number == 0 || commit.is_earlier() {
            return Ok(());
        }
        self.check_both(&commit.path(), Commit::decode).await?;
        for path in commit.lists.values() {
            self.check_both(path, check_hash).await?;
        }
        locked(&self.inner().published).clear();

        let end = locked(&self.inner().checks).scrubbed.take();
        let mut bytes = 0;
        for period in commit.periods(None).into_iter().rev() {
            let tenant = &period.list.tenant;
            let is_due =
                |day: i32, path: &str| end.as_ref().is_none_or(|end| (tenant, day, path) < (&end.0, end.1, &end.2));
            if !is_due(period.days.0, "") || !self.check_manifests(period.manifests()).await?.is_empty() {
                continue;
            }
            for file in self.files(&period).await?.into_iter().rev() {
                if !is_due(file.day, &file.path) {
                    continue;
                }
                // A file that the store refuses, for example in an archival class, must not hold up the others.
                if let Err(error) = self.verify(&file).await {
                    self.suspect(&file, &error);
                }
                bytes += file.bytes.max(FILE_BYTES_MIN);
                if bytes >= BYTES_MAX {
                    locked(&self.inner().checks).scrubbed = Some((tenant.clone(), file.day, file.path.clone()));
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Returns those of which both copies are damaged.
    pub(crate) async fn check_manifests(&self, manifests: &[Listed]) -> Result<Vec<Listed>> {
        let mut damaged = Vec::new();
        for listed in manifests.iter().filter(|listed| listed.held.is_none()) {
            let checked = self.check_both(&listed.path, check_hash).await;
            self.note_manifest(&listed.path, checked.as_ref().err());
            match checked {
                Err(error) if error.is_damage() => damaged.push(listed.clone()),
                checked => checked?,
            }
        }
        Ok(damaged)
    }

    /// Takes the suspects, and returns those that are damaged when they are read again, with the cause.
    pub(crate) async fn convict(&self) -> Vec<(Arc<File>, LakeError)> {
        let suspects = std::mem::take(&mut locked(&self.inner().checks).suspects);
        let mut damaged = Vec::new();
        for Suspect { file, has_shown_damage } in suspects.into_values() {
            let checked = if has_shown_damage { self.verify(&file).await } else { self.check_length(&file).await };
            damaged.extend(checked.err().filter(LakeError::is_damage).map(|error| (file, error)));
        }
        damaged
    }

    /// Reads all of a file.
    pub(crate) async fn verify(&self, file: &File) -> Result<()> {
        self.check_length(file).await?;
        let footer = self.read_footer(file).await?;
        for start in (0..file.tail).step_by(PART_BYTES as usize) {
            let part = start..file.tail.min(start + PART_BYTES);
            self.read_blocks(file.tier, &footer, std::slice::from_ref(&part)).await?;
        }
        Ok(())
    }

    async fn check_length(&self, file: &File) -> Result<()> {
        let found = self.store_of(file.tier).head(&parse(&file.path)?).await.map_err(LakeError::store(&file.path))?;
        if found.size == file.bytes { Ok(()) } else { Err(LakeError::damaged(&file.path, "its length is wrong")) }
    }
}
