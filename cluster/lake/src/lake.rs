//! A handle on the lake: the object stores, the newest known commit, and the writing of the next one.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;
use millpond_core::time::Span;
use object_store::{Error as StoreError, ObjectStore, PutMode, PutPayload};

use crate::{
    Commit, File, Owner, Tier,
    cache::Cache,
    edit::Edit,
    error::{LakeError, Result},
    footer::{Footer, Pieces},
    iceberg::manifest::Manifest,
    names, packed,
    scrub::Checks,
    upload::{parse, put},
    write::Cut,
};

/// Settings of a handle. They can change from run to run, because reading does not depend on them.
#[derive(Clone, Debug)]
pub struct Options {
    /// The store for cold files. By default it is the same as for the others.
    pub cold: Option<Arc<dyn ObjectStore>>,
    /// The absolute address at which other programs find the lake.
    pub location: String,
    /// The cloud of this handle. Without one, it may change a lake of any owner.
    pub owner: Option<Owner>,
    /// Maximum memory for cached footers and for cached manifests, in bytes.
    pub footers: usize,
    pub manifests: usize,
    /// The target size of merged files.
    pub file_bytes: u64,
    /// The approximate memory for the inputs of a merge.
    pub merge_bytes: usize,
    /// The zstd levels for warm and for cold files.
    pub zstd_warm: i32,
    pub zstd_cold: i32,
    /// Minimum time for which a commit stays readable after it was replaced.
    pub grace: Span,
    #[doc(hidden)]
    pub cut: Cut,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            cold: None,
            location: String::new(),
            owner: None,
            footers: 32 << 20,
            manifests: 64 << 20,
            file_bytes: 128 << 20,
            merge_bytes: 48 << 20,
            zstd_warm: 3,
            zstd_cold: 12,
            grace: Span::from_secs(6 * 3600),
            cut: Cut::default(),
        }
    }
}

/// A handle on the archive. Clones share their state.
#[derive(Clone)]
pub struct Lake(Arc<Inner>);

pub(crate) struct Inner {
    pub store: Arc<dyn ObjectStore>,
    pub options: Options,
    known: Mutex<Known>,
    /// Whether the newest commit was read from the store.
    read: AtomicBool,
    /// Whether the store was found to reject overwriting.
    proven: AtomicBool,
    pub footers: Mutex<Cache<Footer>>,
    pub manifests: Mutex<Cache<Manifest>>,
    /// By tenant: the manifest list whose metadata file is in the store.
    pub published: Mutex<BTreeMap<Arc<str>, String>>,
    pub checks: Mutex<Checks>,
}

#[derive(Clone)]
pub(crate) struct Known {
    pub commit: Arc<Commit>,
    /// The hash of its bytes.
    pub hash: String,
}

const PROOF: &[u8] = b"Nobody may write here again: so the store is known to keep what is there.\n";

/// How many times a writer retries after another one has committed first.
pub(crate) const ATTEMPTS: u32 = 32;

impl Lake {
    /// Opens the lake at the newest commit. Without a commit it is empty.
    ///
    /// # Errors
    /// When the store cannot be read, or both copies of the newest commit are damaged. An older one is not used instead,
    /// because it would be wrong. See [`Lake::repair`].
    pub async fn open(store: Arc<dyn ObjectStore>, options: Options) -> Result<Lake> {
        let lake = Lake::unread(store, options);
        lake.refresh().await?;
        Ok(lake)
    }

    /// Creates a handle without reading the store. The lake appears to be empty until [`Lake::refresh`] is called.
    pub fn unread(store: Arc<dyn ObjectStore>, mut options: Options) -> Lake {
        options.location.truncate(options.location.trim_end_matches('/').len());
        Lake(Arc::new(Inner {
            store,
            known: Mutex::new(Known { commit: Arc::new(Commit::empty()), hash: String::new() }),
            read: AtomicBool::new(false),
            proven: AtomicBool::new(false),
            footers: Mutex::new(Cache::new(options.footers)),
            manifests: Mutex::new(Cache::new(options.manifests)),
            published: Mutex::default(),
            checks: Mutex::default(),
            options,
        }))
    }

    /// Whether the store was read, so that the known commit comes from there.
    pub fn is_read(&self) -> bool {
        self.0.read.load(Ordering::Acquire)
    }

    /// The newest known commit.
    pub fn newest(&self) -> Arc<Commit> {
        self.known().commit
    }

    /// Reads a newer commit, if there is one.
    ///
    /// # Errors
    /// When the store cannot be read. The known commit stays in use.
    pub async fn refresh(&self) -> Result<Arc<Commit>> {
        let numbers =
            if self.is_read() { self.numbers_after(self.newest().number).await } else { self.numbers().await };
        if let Some(newest) = numbers?.last() {
            self.learn(self.read_with_tables(*newest).await?);
        }
        self.0.read.store(true, Ordering::Release);
        Ok(self.newest())
    }

    pub(crate) fn inner(&self) -> &Inner {
        &self.0
    }

    pub(crate) fn known(&self) -> Known {
        locked(&self.0.known).clone()
    }

    fn learn(&self, newer: Known) {
        let mut known = locked(&self.0.known);
        if newer.commit.number > known.commit.number {
            *known = newer;
        }
    }

    /// Checks that the store rejects overwriting. Concurrent writers depend on that, and some stores overwrite
    /// nevertheless.
    async fn prove(&self) -> Result<()> {
        if self.0.proven.load(Ordering::Acquire) {
            return Ok(());
        }
        let place = parse(names::PROOF)?;
        // Once the object exists, every further write must be rejected.
        for _ in 0..2 {
            let payload = PutPayload::from_static(PROOF);
            match self.0.store.put_opts(&place, payload, PutMode::Create.into()).await {
                Ok(_) => {}
                Err(StoreError::AlreadyExists { .. } | StoreError::Precondition { .. }) => {
                    self.0.proven.store(true, Ordering::Release);
                    return Ok(());
                }
                Err(StoreError::NotImplemented { .. }) => break,
                Err(error) => return Err(LakeError::store(names::PROOF)(error)),
            }
        }
        Err(LakeError::Overwrites)
    }

    /// Commits an edit on top of `base`. Returns `false` if another writer was faster or the edit cannot be applied.
    /// Afterwards the newest commit is known.
    pub(crate) async fn commit(&self, base: &Known, edit: &Edit, now_ms: i64) -> Result<bool> {
        self.prove().await?;
        let Some(next) = self.apply(edit, base, now_ms).await? else {
            self.refresh().await?;
            return Ok(false);
        };
        let number = next.number;
        let path = next.path();
        let bytes = Bytes::from(packed::pack(&next));
        let hash = hash_of(&bytes);
        let proposal = names::proposal_path(number, &hash);
        put(&self.0.store, &proposal, bytes.clone()).await?;
        let (place, payload) = (parse(&path)?, PutPayload::from_bytes(bytes.clone()));
        if let Err(error) = self.0.store.put_opts(&place, payload, PutMode::Create.into()).await {
            // The write may have succeeded nevertheless, now or in an earlier attempt. Then the bytes are the same.
            let came_first = matches!(error, StoreError::AlreadyExists { .. } | StoreError::Precondition { .. });
            match self.get(&path).await {
                Ok(found) if found == bytes => {}
                Err(_) if !came_first => return Err(LakeError::store(path)(error)),
                Err(unread) if !unread.is_missing() => return Err(unread),
                // S3 answers 409 while another write of the object is under way, which may still fail.
                _ => {
                    self.refresh().await?;
                    return Ok(false);
                }
            }
        }
        // A writer that was suspended for very long may have used the number of a commit that was already swept. In
        // that case no later commit is based on this one.
        if let Some(newest) = self.numbers_after(number).await?.last() {
            let newest = self.read_with_tables(*newest).await?;
            let is_built_upon = newest.commit.before.contains(&(number, hash));
            self.learn(newest);
            return Ok(is_built_upon);
        }
        self.learn(Known { commit: Arc::new(next), hash });
        // The commit counts without its copy. If this fails, a scrub writes it, and a sweep deletes the proposal.
        if put(&self.0.store, &names::copy_of(&path), bytes).await.is_ok() {
            let _ = self.remove(&self.0.store, &proposal).await;
        }
        Ok(true)
    }

    pub(crate) fn store_of(&self, tier: Tier) -> &Arc<dyn ObjectStore> {
        match (&self.0.options.cold, tier) {
            (Some(cold), Tier::Cold) => cold,
            _ => &self.0.store,
        }
    }

    pub(crate) async fn footer(&self, file: &File) -> Result<Arc<Footer>> {
        let known = locked(&self.0.footers).find(&file.path);
        if let Some(known) = known {
            return Ok(known);
        }
        let footer = Arc::new(self.read_footer(file).await.inspect_err(|error| self.suspect(file, error))?);
        locked(&self.0.footers).keep(&file.path, footer.clone(), footer.weight());
        Ok(footer)
    }

    pub(crate) async fn read_footer(&self, file: &File) -> Result<Footer> {
        let place = parse(&file.path)?;
        let tail = file.tail..file.bytes;
        let tail = self.store_of(file.tier).get_ranges(&place, std::slice::from_ref(&tail)).await;
        Footer::read(file, tail.map_err(LakeError::store(&file.path))?.pop().unwrap_or_default())
    }

    /// Reads the blocks with these parts of a file, each once, and checks them.
    pub(crate) async fn read(&self, file: &File, footer: &Footer, parts: &[Range<u64>]) -> Result<Arc<Pieces>> {
        self.read_blocks(file.tier, footer, parts).await.inspect_err(|error| self.suspect(file, error))
    }

    pub(crate) async fn read_blocks(&self, tier: Tier, footer: &Footer, parts: &[Range<u64>]) -> Result<Arc<Pieces>> {
        let mut around: Vec<Range<u64>> = parts.iter().map(|part| footer.around(part)).collect();
        around.sort_unstable_by_key(|blocks| blocks.start);
        around.dedup_by(|next, blocks| {
            let touches = next.start <= blocks.end;
            blocks.end = if touches { blocks.end.max(next.end) } else { blocks.end };
            touches
        });
        let found = self.store_of(tier).get_ranges(&parse(&footer.path)?, &around).await;
        let mut pieces = Vec::new();
        for (around, bytes) in around.into_iter().zip(found.map_err(LakeError::store(&footer.path))?) {
            footer.check(around.start, &bytes, around.end - around.start)?;
            pieces.push((around.start, bytes));
        }
        Ok(Arc::new(Pieces { bytes: footer.bytes, pieces }))
    }
}

pub(crate) fn hash_of(bytes: &[u8]) -> String {
    blake3::hash(bytes).to_hex()[..16].to_owned()
}

pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
