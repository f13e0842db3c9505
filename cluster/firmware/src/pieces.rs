//! Stores files in pieces that are named after their hashes.

use std::{collections::BTreeSet, io, ops::Range};

use bytes::Bytes;
pub use millpond_actors::site::firmware::{FILE_BYTES_MAX, File, PIECE_BYTES, hash};
use millpond_env::{Disk, Env};
use millpond_query::ApiError;
use parking_lot::Mutex;

const FOLDER: &str = "firmware";

pub struct Pieces {
    env: Env,
    pub stored: Mutex<BTreeSet<String>>,
    writing: tokio::sync::Mutex<()>,
    min_free_bytes: u64,
}

impl Pieces {
    pub async fn open(env: &Env, min_free_bytes: u64) -> Result<Pieces, ApiError> {
        let pieces = Pieces { env: env.clone(), stored: Mutex::default(), writing: Default::default(), min_free_bytes };
        let names = pieces.on_disk(|disk| disk.list(FOLDER)).await?;
        pieces.stored.lock().extend(names);
        Ok(pieces)
    }

    pub fn has(&self, file: &File) -> bool {
        let stored = self.stored.lock();
        file.pieces.iter().all(|hash| stored.contains(hash))
    }

    /// Returns the hash. Leaves twice the space below which the node would delete events.
    pub async fn write(&self, content: Bytes) -> Result<String, ApiError> {
        let (hash, min_free_bytes, _writing) = (hash(&content), self.min_free_bytes, self.writing.lock().await);
        let path = format!("{FOLDER}/{hash}");
        self.on_disk(move |disk| match disk.space()? {
            space if space.free / 2 < space.reserve(min_free_bytes) => Err(io::ErrorKind::StorageFull.into()),
            _ => disk.write(&path, &content),
        })
        .await?;
        self.stored.lock().insert(hash.clone());
        Ok(hash)
    }

    /// Whether so many bytes can be added to the disk, with the same margin.
    pub async fn has_space_for(&self, bytes: u64) -> bool {
        let space = self.on_disk(|disk| disk.space()).await;
        space.is_ok_and(|space| space.free.saturating_sub(bytes) / 2 >= space.reserve(self.min_free_bytes))
    }

    pub async fn read(&self, wanted: &str) -> Option<Bytes> {
        let path = format!("{FOLDER}/{}", self.stored.lock().get(wanted)?);
        let content = self.on_disk(move |disk| disk.read(&path)).await.ok()?.filter(|content| hash(content) == wanted);
        if content.is_none() {
            tracing::warn!(piece = wanted, "a piece of firmware is damaged; fetching it again");
            self.remove(wanted).await;
        }
        content.map(Bytes::from)
    }

    pub async fn read_all(&self, file: &File) -> Option<Vec<u8>> {
        self.read_part(file, 0..file.size).await
    }

    /// The result is shorter if the file ends before the part does.
    pub async fn read_part(&self, file: &File, part: Range<u64>) -> Option<Vec<u8>> {
        let mut at = part.start as usize;
        let end = part.end.min(file.size) as usize;
        let mut content = Vec::with_capacity(end.saturating_sub(at));
        while at < end {
            let piece = self.read(file.pieces.get(at / PIECE_BYTES)?).await?;
            let start = at % PIECE_BYTES;
            let length = (PIECE_BYTES - start).min(end - at);
            content.extend_from_slice(piece.get(start..start + length)?);
            at += length;
        }
        Some(content)
    }

    pub async fn remove(&self, hash: &str) {
        if self.stored.lock().remove(hash) {
            let path = format!("{FOLDER}/{hash}");
            // The next start removes what remains.
            let _ = self.on_disk(move |disk| disk.remove(&path)).await;
        }
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn Disk) -> io::Result<T> + Send + 'static,
    ) -> Result<T, ApiError> {
        let disk = self.env.disk.clone();
        let done = self.env.unblock(move || work(&*disk)).await.ok_or(ApiError::Unavailable)?;
        done.map_err(|error| ApiError::Failed(format!("the node's folder `{FOLDER}` cannot be used: {error}")))
    }
}
