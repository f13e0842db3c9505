//! A handle on the lake: the object stores, the newest known manifest, and the commit of the next one.

use std::{
    ops::Range,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;
use futures_util::TryStreamExt;
use millpond_core::time::Span;
use object_store::{Error as StoreError, GetOptions, ObjectStore, PutMode, PutPayload};

use crate::{
    error::{LakeError, Result},
    footer::{Footer, Footers, Pieces},
    manifest::{Edit, File, Manifest, Tier},
    names,
    upload::parse,
    write::Cut,
};

/// Settings of a handle. They can change from run to run, because reading does not depend on them.
#[derive(Clone, Debug)]
pub struct Options {
    /// The store for cold files. By default it is the same as for the others.
    pub cold: Option<Arc<dyn ObjectStore>>,
    /// Maximum memory for cached footers, in bytes.
    pub footers: usize,
    /// The target size of merged files.
    pub file_bytes: u64,
    /// The approximate memory for the inputs of a merge.
    pub merge_bytes: usize,
    /// The zstd levels for warm and for cold files.
    pub zstd_warm: i32,
    pub zstd_cold: i32,
    /// Minimum time for which a manifest is kept after it was replaced.
    pub grace: Span,
    #[doc(hidden)]
    pub cut: Cut,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            cold: None,
            footers: 32 << 20,
            file_bytes: 128 << 20,
            merge_bytes: 48 << 20,
            zstd_warm: 3,
            zstd_cold: 12,
            grace: Span::from_secs(3600),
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
    /// Whether the manifest was read from the store.
    read: AtomicBool,
    /// Whether the store was found to reject overwriting.
    proven: AtomicBool,
    footers: Mutex<Footers>,
}

#[derive(Clone)]
pub(crate) struct Known {
    pub manifest: Arc<Manifest>,
    /// The hash of its bytes.
    pub hash: String,
}

const PROOF: &[u8] = b"Nobody may write here again: so the store is known to keep what is there.\n";

/// How many times a writer retries after another one has committed first.
pub(crate) const ATTEMPTS: u32 = 32;

impl Lake {
    /// Opens the lake at the newest manifest. Without a manifest it is empty.
    ///
    /// # Errors
    /// When the store cannot be read, or the newest manifest is damaged. An older one is not used instead, because it
    /// would be wrong.
    pub async fn open(store: Arc<dyn ObjectStore>, options: Options) -> Result<Lake> {
        let lake = Lake::unread(store, options);
        lake.refresh().await?;
        Ok(lake)
    }

    /// Creates a handle without reading the store. The lake appears to be empty until [`Lake::refresh`] is called.
    pub fn unread(store: Arc<dyn ObjectStore>, options: Options) -> Lake {
        let known = Mutex::new(Known { manifest: Arc::new(Manifest::empty()), hash: String::new() });
        let (read, proven) = (AtomicBool::new(false), AtomicBool::new(false));
        let footers = Mutex::new(Footers::new(options.footers));
        Lake(Arc::new(Inner { store, options, known, read, proven, footers }))
    }

    /// Whether the store was read, so that the known manifest comes from there.
    pub fn is_read(&self) -> bool {
        self.0.read.load(Ordering::Acquire)
    }

    /// The newest known manifest.
    pub fn manifest(&self) -> Arc<Manifest> {
        self.known().manifest
    }

    /// Reads a newer manifest, if there is one.
    ///
    /// # Errors
    /// When the store cannot be read. The known manifest stays in use.
    pub async fn refresh(&self) -> Result<Arc<Manifest>> {
        let known = self.known().manifest.number;
        if let Some(newest) = self.numbers_after(known).await?.last() {
            let (manifest, hash) = self.read_manifest(*newest).await?;
            self.learn(manifest.into(), hash);
        }
        self.0.read.store(true, Ordering::Release);
        Ok(self.manifest())
    }

    pub(crate) fn inner(&self) -> &Inner {
        &self.0
    }

    pub(crate) fn known(&self) -> Known {
        self.0.known.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn learn(&self, manifest: Arc<Manifest>, hash: String) {
        let mut known = self.0.known.lock().unwrap_or_else(PoisonError::into_inner);
        if manifest.number > known.manifest.number {
            *known = Known { manifest, hash };
        }
    }

    /// The numbers of the manifests in the store after `number`, in order.
    pub(crate) async fn numbers_after(&self, number: u64) -> Result<Vec<u64>> {
        let folder = parse(names::MANIFESTS)?;
        let after = parse(&names::manifest_path(number))?;
        let found: Vec<_> = self
            .0
            .store
            .list_with_offset(Some(&folder), &after)
            .try_collect()
            .await
            .map_err(LakeError::store(names::MANIFESTS))?;
        let mut numbers: Vec<u64> =
            found.iter().filter_map(|object| names::number_of_manifest(object.location.as_ref())).collect();
        numbers.sort_unstable();
        Ok(numbers)
    }

    pub(crate) async fn read_manifest(&self, number: u64) -> Result<(Manifest, String)> {
        let path = names::manifest_path(number);
        let bytes = self.get(&self.0.store, &path).await?;
        Ok((Manifest::decode(&path, &bytes)?, hash_of(&bytes)))
    }

    pub(crate) async fn get(&self, store: &Arc<dyn ObjectStore>, path: &str) -> Result<Bytes> {
        let found = store.get_opts(&parse(path)?, GetOptions::default()).await.map_err(LakeError::store(path))?;
        found.bytes().await.map_err(LakeError::store(path))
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

    /// Commits an edit on top of `base`. Returns the new manifest, or `None` if another writer was faster or the edit
    /// cannot be applied. Afterwards the newest manifest is known.
    pub(crate) async fn commit(&self, base: &Known, edit: &Edit, now_ms: i64) -> Result<Option<Arc<Manifest>>> {
        let Some(next) = edit.apply(&base.manifest, &base.hash, now_ms) else {
            self.refresh().await?;
            return Ok(None);
        };
        self.prove().await?;
        let (number, path, bytes) = (next.number, next.path(), Bytes::from(next.encode()));
        let hash = hash_of(&bytes);
        let (place, payload) = (parse(&path)?, PutPayload::from_bytes(bytes.clone()));
        if let Err(error) = self.0.store.put_opts(&place, payload, PutMode::Create.into()).await {
            // The write may have succeeded nevertheless, now or in an earlier attempt. Then the bytes are the same.
            let came_first = matches!(error, StoreError::AlreadyExists { .. } | StoreError::Precondition { .. });
            match self.get(&self.0.store, &path).await {
                Ok(found) if found == bytes => {}
                Ok(_) => {
                    self.refresh().await?;
                    return Ok(None);
                }
                Err(unread) if came_first => return Err(unread),
                Err(_) => return Err(LakeError::store(path)(error)),
            }
        }
        // A writer that was suspended for very long may have used the number of a manifest that was already swept. In
        // that case no later manifest is based on this one.
        if let Some(newest) = self.numbers_after(number).await?.last() {
            let (newest, newest_hash) = self.read_manifest(*newest).await?;
            let built_upon = newest.before.contains(&(number, hash.clone()));
            self.learn(newest.into(), newest_hash);
            return Ok(built_upon.then(|| self.manifest()));
        }
        let next = Arc::new(next);
        self.learn(next.clone(), hash);
        Ok(Some(next))
    }

    pub(crate) fn store_of(&self, tier: Tier) -> &Arc<dyn ObjectStore> {
        match (&self.0.options.cold, tier) {
            (Some(cold), Tier::Cold) => cold,
            _ => &self.0.store,
        }
    }

    pub(crate) async fn footer(&self, file: &File) -> Result<Arc<Footer>> {
        let footers = || self.0.footers.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = footers().find(&file.path) {
            return Ok(known);
        }
        let tail = self
            .store_of(file.tier)
            .get_ranges(&parse(&file.path)?, std::slice::from_ref(&(file.tail..file.bytes)))
            .await;
        let mut tail = tail.map_err(LakeError::store(&file.path))?;
        let footer = Arc::new(Footer::read(file, tail.pop().unwrap_or_default())?);
        footers().keep(&footer);
        Ok(footer)
    }

    /// Reads the blocks with these parts of a file, each once, and checks them.
    pub(crate) async fn read(&self, tier: Tier, footer: &Footer, parts: &[Range<u64>]) -> Result<Arc<Pieces>> {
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
