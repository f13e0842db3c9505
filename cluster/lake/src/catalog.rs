//! Reads and writes commits, manifest lists and manifests.
//!
//! Nothing else says which files count, so each of these objects has a copy. A reader that finds one of the two damaged
//! or missing replaces it with the other.
//!
//! A commit can get its copy only when it has won its number. Until then, the *proposal* that its writer has stored before
//! takes that place.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{TryStreamExt, future::try_join_all};
use object_store::{ObjectStore, ObjectStoreExt};

use crate::{
    Commit, File, Period,
    error::{LakeError, Result},
    iceberg::{
        list::{List, Listed},
        manifest::Manifest,
    },
    lake::{Known, Lake, hash_of, locked},
    names,
    search::AHEAD,
    upload::{parse, put},
};

/// Checks the bytes of an object with this path, and decodes them.
pub(crate) type Decode<T> = fn(&str, &[u8]) -> Result<T>;

impl Lake {
    /// The files of a period, by day.
    ///
    /// # Errors
    /// When a manifest cannot be read.
    pub async fn files(&self, period: &Period) -> Result<Vec<Arc<File>>> {
        self.files_in(period.manifests()).await
    }

    /// The files of one tenant or of all, by tenant and day. This reads all their manifests.
    ///
    /// # Errors
    /// When a manifest cannot be read.
    pub async fn all_files(&self, commit: &Commit, tenant: Option<&str>) -> Result<Vec<Arc<File>>> {
        let mut files = Vec::new();
        for period in commit.periods(tenant) {
            files.extend(self.files(&period).await?);
        }
        Ok(files)
    }

    pub(crate) async fn files_of_day(&self, commit: &Commit, tenant: Option<&str>, day: i32) -> Result<Vec<Arc<File>>> {
        let mut files = Vec::new();
        for period in commit.periods(tenant) {
            if period.overlaps((day, day)) {
                files.extend(self.files(&period).await?.into_iter().filter(|file| file.day == day));
            }
        }
        Ok(files)
    }

    pub(crate) async fn files_in(&self, manifests: &[Listed]) -> Result<Vec<Arc<File>>> {
        let mut files = Vec::new();
        for some in manifests.chunks(AHEAD) {
            for manifest in try_join_all(some.iter().map(|listed| self.manifest(listed))).await? {
                files.extend_from_slice(&manifest.files);
            }
        }
        files.sort_by(|a, b| (a.day, &a.path).cmp(&(b.day, &b.path)));
        Ok(files)
    }

    pub(crate) async fn manifest(&self, listed: &Listed) -> Result<Arc<Manifest>> {
        let known = listed.held.clone().or_else(|| locked(&self.inner().manifests).find(&listed.path));
        if let Some(known) = known {
            return Ok(known);
        }
        let read = self.read_either(&listed.path, decode_manifest).await;
        self.note_manifest(&listed.path, read.as_ref().err());
        Ok(self.keep(&listed.path, read?.0))
    }

    pub(crate) fn keep(&self, path: &str, manifest: Manifest) -> Arc<Manifest> {
        let manifest = Arc::new(manifest);
        locked(&self.inner().manifests).keep(path, manifest.clone(), manifest.weight());
        manifest
    }

    /// The numbers of all commits, in order.
    pub(crate) async fn numbers(&self) -> Result<Vec<u64>> {
        let mut numbers = self.numbers_after(0).await?;
        numbers.extend(self.numbers_in(&names::copy_of(names::COMMITS), &names::copy_of(names::PROOF)).await?);
        numbers.sort_unstable();
        numbers.dedup();
        Ok(numbers)
    }

    /// The numbers of later commits, in order. This does not look at the copies.
    pub(crate) async fn numbers_after(&self, number: u64) -> Result<Vec<u64>> {
        self.numbers_in(names::COMMITS, &names::commit_path(number)).await
    }

    async fn numbers_in(&self, folder: &str, after: &str) -> Result<Vec<u64>> {
        let found = self.inner().store.list_with_offset(Some(&parse(folder)?), &parse(after)?);
        let found: Vec<_> = found.try_collect().await.map_err(LakeError::store(folder))?;
        let mut numbers = Vec::from_iter(found.iter().filter_map(|of| names::number_of_commit(of.location.as_ref())));
        numbers.sort_unstable();
        Ok(numbers)
    }

    /// A commit without its tables, and the hash of its bytes.
    pub(crate) async fn read_commit(&self, number: u64) -> Result<(Commit, String)> {
        let (commit, bytes) = self.read_either(&names::commit_path(number), Commit::decode).await?;
        Ok((commit, hash_of(&bytes)))
    }

    pub(crate) async fn read_with_tables(&self, number: u64) -> Result<Known> {
        let (mut commit, hash) = self.read_commit(number).await?;
        let known = self.newest();
        let mut unread = Vec::new();
        for (tenant, path) in &commit.lists {
            match known.tables.get(tenant).filter(|_| known.lists.get(tenant) == Some(path)) {
                Some(list) => drop(commit.tables.insert(tenant.clone(), list.clone())),
                None => unread.push(path.clone()),
            }
        }
        for some in unread.chunks(AHEAD) {
            for (list, _) in try_join_all(some.iter().map(|path| self.read_either(path, decode_list))).await? {
                commit.tables.insert(list.tenant.clone(), Arc::new(list));
            }
        }
        Ok(Known { commit: Arc::new(commit), hash })
    }

    /// The list of an earlier snapshot. `None` if it was swept or is damaged.
    pub(crate) async fn find_list(&self, path: &str) -> Result<Option<List>> {
        Ok(self.find(path).await?.and_then(|bytes| decode_list(path, &bytes).ok()))
    }

    /// Writes a manifest or a manifest list for the commit `number`. Returns its path.
    pub(crate) async fn write_avro(&self, tenant: &str, number: u64, kind: &str, bytes: Vec<u8>) -> Result<String> {
        let path = names::avro_path(tenant, number, kind, &hash_of(&bytes));
        let bytes = Bytes::from(bytes);
        put(&self.inner().store, &path, bytes.clone()).await?;
        put(&self.inner().store, &names::copy_of(&path), bytes).await?;
        Ok(path)
    }

    pub(crate) async fn read_either<T>(&self, path: &str, decode: Decode<T>) -> Result<(T, Bytes)> {
        let damage = match self.read_one(path, path, decode).await {
            Err(error) if error.is_damage() => error,
            read => return read,
        };
        let (value, bytes) = match self.read_one(&names::copy_of(path), path, decode).await {
            Err(error) if error.is_damage() => self.read_proposal(path, decode).await?.ok_or(damage)?,
            read => read?,
        };
        // The store may be one that this handle can only read.
        let _ = put(&self.inner().store, path, bytes.clone()).await;
        Ok((value, bytes))
    }

    /// The proposal from which a damaged commit was made. Several writers may have proposed its number, so it must resemble
    /// what is left.
    async fn read_proposal<T>(&self, path: &str, decode: Decode<T>) -> Result<Option<(T, Bytes)>> {
        let Some(number) = names::number_of_commit(path) else { return Ok(None) };
        let Some(damaged) = self.find(path).await? else { return Ok(None) };
        let mut proposals = Vec::new();
        for proposal in paths_in(&self.inner().store, names::PROPOSALS).await? {
            if names::number_of_metadata(&proposal) == Some(number) {
                proposals.extend(self.find(&proposal).await?);
            }
        }
        let likeness = |bytes: &Bytes| bytes.iter().zip(&damaged).filter(|(a, b)| a == b).count();
        let best = proposals.into_iter().max_by_key(likeness).filter(|bytes| likeness(bytes) * 10 >= bytes.len() * 9);
        Ok(best.and_then(|bytes| Some((decode(path, &bytes).ok()?, bytes))))
    }

    pub(crate) async fn check_both<T>(&self, path: &str, decode: Decode<T>) -> Result<()> {
        let (_, bytes) = self.read_either(path, decode).await?;
        let copy = names::copy_of(path);
        if self.find(&copy).await?.is_none_or(|stored| stored != bytes) {
            put(&self.inner().store, &copy, bytes).await?;
        }
        Ok(())
    }

    async fn read_one<T>(&self, from: &str, path: &str, decode: Decode<T>) -> Result<(T, Bytes)> {
        let bytes = self.get(from).await?;
        Ok((decode(path, &bytes)?, bytes))
    }

    pub(crate) async fn get(&self, path: &str) -> Result<Bytes> {
        let found = self.inner().store.get(&parse(path)?).await.map_err(LakeError::store(path))?;
        found.bytes().await.map_err(LakeError::store(path))
    }

    /// `None` if the object does not exist.
    pub(crate) async fn find(&self, path: &str) -> Result<Option<Bytes>> {
        match self.get(path).await {
            Err(error) if error.is_missing() => Ok(None),
            read => read.map(Some),
        }
    }
}

pub(crate) async fn paths_in(store: &Arc<dyn ObjectStore>, folder: &str) -> Result<Vec<String>> {
    let objects = store.list(Some(&parse(folder)?)).map_ok(|object| object.location.to_string());
    objects.try_collect().await.map_err(LakeError::store(folder))
}

pub(crate) fn check_hash(path: &str, bytes: &[u8]) -> Result<()> {
    match names::hash_in(path) == Some(&hash_of(bytes)) {
        true => Ok(()),
        false => Err(LakeError::damaged(path, "the hash in its name does not match")),
    }
}

fn decode_list(path: &str, bytes: &[u8]) -> Result<List> {
    check_hash(path, bytes)?;
    List::decode(path, bytes)
}

fn decode_manifest(path: &str, bytes: &[u8]) -> Result<Manifest> {
    check_hash(path, bytes)?;
    Manifest::decode(path, bytes)
}
