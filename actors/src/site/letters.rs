//! Copies of dead letters, so that they outlive their node.
//!
//! A node with peers writes each dead letter a second time, as a shared row, and deletes both together. Nothing reads a copy
//! while its dead letter exists. A node *adopts* a copy by making it a dead letter of its own: those that it has lost
//! with its disk, and if it is the first of the site, those of removed nodes.
//!
//! Invariants
//! 1. A copy is written in the commit of its dead letter, and the sender's acknowledgement waits for the peers.
//! 2. A copy is deleted only with its dead letter, or in the commit that adopts it. Two nodes may adopt one, which repeats it.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use bytes::Bytes;
use millpond_core::{ids::Origin, site::SiteView, time::Span};
use millpond_query::ApiError;
use millpond_store::{Commit, Put, ReadError, Reader, RowKind};

use crate::{
    DataPlaneHandle,
    journal::{Work, read::unreadable},
};

const LOOK_EVERY: Span = Span::from_secs(1);
const EXPIRE_EVERY: Span = Span::from_secs(600);
/// One commit adopts or copies about so much.
const ROUND_BYTES: usize = 4 << 20;

type Hash = [u8; 8];

/// A node that was restored gives a number to a second dead letter, so the key also has a hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CopyKey {
    pub origin: Origin,
    id: u64,
    hash: Hash,
}

/// What a node does next so that each dead letter has one owner and one copy.
#[derive(Default)]
struct Round {
    work: Work,
    bytes: usize,
}

impl CopyKey {
    pub fn new(origin: Origin, id: u64, letter: &[u8]) -> CopyKey {
        CopyKey { origin, id, hash: hash_of(letter) }
    }

    pub fn parse(key: &[u8]) -> Option<CopyKey> {
        let (origin, rest) = key.split_first_chunk()?;
        let (id, hash) = rest.split_first_chunk()?;
        Some(CopyKey { origin: Origin(*origin), id: u64::from_be_bytes(*id), hash: hash.try_into().ok()? })
    }

    pub fn is_of(self, letter: &[u8]) -> bool {
        self.hash == hash_of(letter)
    }

    pub fn to_bytes(self) -> Vec<u8> {
        [&self.origin.0[..], &self.id.to_be_bytes(), &self.hash].concat()
    }

    fn put(self, letter: Bytes) -> Put {
        RowKind::LetterCopy.put(&self.to_bytes(), letter)
    }

    fn delete(self) -> Put {
        RowKind::LetterCopy.delete(&self.to_bytes())
    }
}

fn hash_of(letter: &[u8]) -> Hash {
    *blake3::hash(letter).as_bytes().first_chunk().expect("a hash has 32 bytes")
}

/// Adds the copies of a commit's dead letters, the first of which gets the number `next_id`.
pub(super) fn add_copies(commit: &mut Commit, me: Origin, next_id: u64) {
    for (letter, id) in commit.dead_letters.iter().zip(next_id..) {
        commit.puts.push(CopyKey::new(me, id, letter).put(letter.clone()));
    }
}

/// Deletes the copies of the dead letters that a commit deletes. One that cannot be read is adopted again later.
pub(super) fn delete_copies(commit: &mut Commit, me: Origin, reader: &Reader) {
    for id in &commit.forget_dead_letters {
        if let Ok(Some(letter)) = RowKind::DeadLetter.get(reader, &id.to_be_bytes()) {
            commit.puts.push(CopyKey::new(me, *id, &letter).delete());
        }
    }
}

fn each_copy(
    reader: &Reader,
    origin: Origin,
    mut see: impl FnMut(CopyKey, Bytes) -> ControlFlow<()>,
) -> Result<(), ReadError> {
    RowKind::LetterCopy.range(reader, &origin.0, |key, letter| match CopyKey::parse(key) {
        Some(key) if key.origin == origin => see(key, letter),
        _ => ControlFlow::Break(()),
    })
}

impl Round {
    /// Deletes the copies of the dead letters that newer ones have pushed out.
    fn of_dropped(reader: &Reader, me: Origin) -> Result<Round, ReadError> {
        let dropped_through = reader.stats()?.dead_letters.dropped_through;
        let mut round = Round::default();
        each_copy(reader, me, |key, _| {
            if key.id > dropped_through {
                return ControlFlow::Break(());
            }
            round.work.puts.push(key.delete());
            ControlFlow::Continue(())
        })?;
        Ok(round)
    }

    /// Compares the node's dead letters with their copies, and looks for those of removed nodes.
    fn of_comparison(reader: &Reader, view: &SiteView) -> Result<Round, ReadError> {
        let mut uncopied = BTreeMap::new();
        RowKind::DeadLetter.range(reader, b"", |id, letter| {
            uncopied.extend(id.try_into().map(|id| (u64::from_be_bytes(id), hash_of(&letter))));
            ControlFlow::Continue(())
        })?;

        let mut unowned = Vec::new();
        each_copy(reader, view.me, |key, _| {
            if uncopied.get(&key.id) == Some(&key.hash) {
                uncopied.remove(&key.id);
            } else {
                unowned.push(key);
            }
            ControlFlow::Continue(())
        })?;
        for origin in view.removed.iter().filter(|_| view.is_first()) {
            each_copy(reader, *origin, |key, _| {
                unowned.push(key);
                ControlFlow::Continue(())
            })?;
        }

        let mut round = Round::default();
        // A rescue gives the dead letters other numbers.
        let renumbered = BTreeSet::from_iter(uncopied.values().copied());
        for key in unowned {
            if key.origin == view.me && renumbered.contains(&key.hash) {
                round.work.puts.push(key.delete());
            } else if round.bytes < ROUND_BYTES {
                round.adopt(reader, view.me, key)?;
            }
        }
        // The copies that are deleted as renumbered must all be replaced in the same commit.
        let may_stop = round.work.puts.len() == round.work.dead_letters.len();
        for id in uncopied.into_keys() {
            let Some(letter) = RowKind::DeadLetter.get(reader, &id.to_be_bytes())? else { continue };
            round.bytes += letter.len();
            round.work.puts.push(CopyKey::new(view.me, id, &letter).put(letter));
            if may_stop && round.bytes >= ROUND_BYTES {
                break;
            }
        }
        Ok(round)
    }

    /// Looks again first, because a commit may have come between the reads of the comparison.
    fn adopt(&mut self, reader: &Reader, me: Origin, key: CopyKey) -> Result<(), ReadError> {
        let own = if key.origin == me { RowKind::DeadLetter.get(reader, &key.id.to_be_bytes())? } else { None };
        let is_dropped = key.origin == me && key.id <= reader.stats()?.dead_letters.dropped_through;
        if is_dropped || own.is_some_and(|letter| key.is_of(&letter)) {
            return Ok(());
        }
        if let Some(letter) = RowKind::LetterCopy.get(reader, &key.to_bytes())? {
            self.bytes += letter.len();
            self.work.dead_letters.push(letter);
            self.work.puts.push(key.delete());
        }
        Ok(())
    }
}

impl DataPlaneHandle {
    /// Keeps an owner and a copy for each dead letter and each loss, and deletes expired requests, as long as the node runs.
    pub async fn keep_copies(self) {
        // What the last comparison that found nothing was made for.
        let mut compared = None;
        let mut expire_at = self.env.now();
        loop {
            self.env.sleep(LOOK_EVERY).await;
            if self.env.now() >= expire_at && self.delete_expired_requests().await.is_ok() {
                expire_at = self.env.now().after(EXPIRE_EVERY);
            }
            let view = self.site.view();
            if !self.site.makes_copies() || !self.site.knows_level() || !view.is_current() {
                continue;
            }
            if let Err(error) = self.settle_losses(&view).await {
                tracing::debug!(%error, "the copies of losses could not be compared; retrying");
            }
            let occasion = Some((self.site.rows.stray_letters(), view.removed.clone(), view.is_first()));
            match self.settle_letters(&view, compared != occasion).await {
                Ok(()) => compared = occasion,
                Err(error) => tracing::debug!(%error, "the copies of dead letters could not be compared; retrying"),
            }
        }
    }

    async fn settle_letters(&self, view: &SiteView, is_comparison_due: bool) -> Result<(), ApiError> {
        let me = view.me;
        self.commit_round(move |reader| Round::of_dropped(reader, me)).await?;
        let mut is_due = is_comparison_due;
        while is_due {
            let view = view.clone();
            is_due = self.commit_round(move |reader| Round::of_comparison(reader, &view)).await?;
        }
        Ok(())
    }

    /// Returns whether the round had something to do.
    async fn commit_round(
        &self,
        find: impl Fn(&Reader) -> Result<Round, ReadError> + Send + Sync + 'static,
    ) -> Result<bool, ApiError> {
        let Round { work, .. } = self.read(move |reader| find(reader).map_err(unreadable)).await?;
        if work.puts.is_empty() {
            return Ok(false);
        }
        self.commit_work(work).await.then_some(true).ok_or(ApiError::Unavailable)
    }
}
