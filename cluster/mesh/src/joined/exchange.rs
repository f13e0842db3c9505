//! What the table sends to each linked peer, and what it admits from one.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use millpond_core::{
    ids::Origin,
    planted::{self, Bug},
    time::{Mono, Span},
};

use super::{Births, Change, Entry, Join, Key, Row, Table, row};

/// Rows are compared in this many groups.
pub const BUCKETS: usize = 256;
/// Maximum number of buckets whose hashes a node lists in one response.
pub const BUCKETS_AT_ONCE: usize = 32;
/// Approximate maximum number of bytes of rows in a batch.
const BATCH_BYTES: usize = 256 << 10;
/// Rows that the peer did not want are offered again after this time.
const OFFER_AGAIN: Span = Span::from_secs(300);

impl Entry {
    /// What two nodes compare.
    pub(super) fn hash_with_births(&self) -> u64 {
        let births = self.births.iter().flat_map(|birth| [birth.series, birth.number]);
        row::hash([self.hash].into_iter().chain(births).flat_map(u64::to_le_bytes))
    }
}

/// One link to a peer. Calls with a link that a later one has replaced have no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkId {
    peer: Origin,
    number: u64,
}

#[derive(Debug)]
pub(super) struct Peer {
    link: LinkId,
    unsent: BTreeSet<Key>,
    /// It has all changes up to this version.
    version: u64,
    /// By bucket. The sums may differ for good, for example when the nodes keep alerts for different times.
    offered: BTreeMap<u8, Offer>,
}

/// The sums of both nodes when the rows of a bucket were last sent.
#[derive(Debug)]
struct Offer {
    own: u64,
    theirs: u64,
    at: Mono,
}

#[derive(Debug)]
pub(super) struct Arriving {
    hash: u64,
    births: Births,
}

/// The rows to send next.
#[derive(Debug, Default)]
pub struct Batch {
    pub rows: Vec<(Key, Births)>,
    /// With them the peer has all changes up to this version. Pass it to [`Table::confirm`].
    pub completes: Option<u64>,
}

/// The sum of all hashes.
pub fn total(sums: &[u64]) -> u64 {
    sums.iter().fold(0, |total, sum| total.wrapping_add(*sum))
}

impl Table {
    /// Begins to note changes for a peer, in place of an earlier link to it.
    pub fn link(&mut self, peer: Origin) -> LinkId {
        self.links += 1;
        let link = LinkId { peer, number: self.links };
        self.peers.insert(peer, Peer { link, unsent: BTreeSet::new(), version: 0, offered: BTreeMap::new() });
        link
    }

    pub fn unlink(&mut self, link: LinkId) {
        self.peers.retain(|_, peer| peer.link != link);
    }

    /// The sum of the hashes in each bucket.
    pub fn sums(&self) -> &[u64] {
        &self.sums
    }

    /// The hashes of the rows in these buckets.
    pub fn hashes(&self, buckets: &[u8]) -> Vec<u64> {
        let rows = buckets.iter().take(BUCKETS_AT_ONCE).flat_map(|bucket| &self.entries[usize::from(*bucket)]);
        rows.map(|(_, entry)| entry.hash_with_births()).collect()
    }

    /// The buckets in which the peer may lack something, given its sums. Pass their hashes to [`offer`](Self::offer).
    pub fn differing(&mut self, now: Mono, link: LinkId, theirs: &[u64]) -> Vec<u8> {
        let Some(peer) = self.peers.get_mut(&link.peer).filter(|peer| peer.link == link) else { return Vec::new() };
        let mut buckets = Vec::new();
        for (bucket, (&own, &theirs)) in (0..=u8::MAX).zip(self.sums.iter().zip(theirs)) {
            let is_same = |offer: &Offer| offer.own == own && offer.theirs == theirs;
            let offer = peer.offered.get(&bucket).filter(|offer| now.since(offer.at) < OFFER_AGAIN);
            if own != theirs && own != 0 && !offer.is_some_and(is_same) {
                peer.offered.insert(bucket, Offer { own, theirs, at: now });
                buckets.push(bucket);
            }
        }
        buckets
    }

    /// The peer gets the rows of these buckets whose hashes it does not have.
    pub fn offer(&mut self, link: LinkId, buckets: &[u8], theirs: &BTreeSet<u64>) {
        let Some(peer) = self.peers.get_mut(&link.peer).filter(|peer| peer.link == link) else { return };
        for (key, entry) in buckets.iter().flat_map(|bucket| &self.entries[usize::from(*bucket)]) {
            if !theirs.contains(&entry.hash_with_births()) {
                peer.unsent.insert(key.clone());
            }
        }
    }

    /// `None` when another link has taken the place of this one. A batch that does not arrive is lost, so link again.
    pub fn next_batch(&mut self, link: LinkId) -> Option<Batch> {
        let peer = self.peers.get_mut(&link.peer).filter(|peer| peer.link == link)?;
        let is_next_prompt = |peer: &Peer| peer.unsent.first().is_some_and(|key| key.kind.is_prompt());
        let is_prompt = is_next_prompt(peer);
        let mut batch = Batch::default();
        let mut bytes = 0;
        // What must not wait does not travel with what may.
        while bytes < BATCH_BYTES
            && is_next_prompt(peer) == is_prompt
            && let Some(key) = peer.unsent.pop_first()
        {
            let Some(entry) = self.entries[key.bucket()].get(&key) else { continue };
            bytes += entry.bytes;
            batch.rows.push((key, entry.births.clone()));
        }
        // The one kind that may wait has prompt kinds on both sides.
        let has_prompt = is_next_prompt(peer) || peer.unsent.last().is_some_and(|key| key.kind.is_prompt());
        batch.completes = (!has_prompt).then_some(self.version);
        Some(batch)
    }

    pub fn has_unsent(&self, link: LinkId) -> bool {
        self.peers.get(&link.peer).is_some_and(|peer| peer.link == link && !peer.unsent.is_empty())
    }

    pub fn confirm(&mut self, link: LinkId, version: u64) {
        if let Some(peer) = self.peers.get_mut(&link.peer).filter(|peer| peer.link == link) {
            peer.version = version;
        }
    }

    pub fn version(&self) -> u64 {
        self.version
    }

    pub fn linked_peers(&self) -> usize {
        self.peers.len()
    }

    /// The number of linked peers that have all changes up to a version.
    pub fn peers_with(&self, version: u64) -> usize {
        self.peers.values().filter(|peer| peer.version >= version).count()
    }

    /// Returns the rows of a peer that their owners must join with their own. Then write
    /// [`missing_births`](Self::missing_births), and call [`received`](Self::received).
    ///
    /// `None` while earlier rows of the peer are being stored: on a full disk, repetitions would fill the memory.
    pub fn admit(&mut self, from: Origin, rows: Vec<Row>) -> Option<Vec<(Key, Bytes)>> {
        if self.arriving.contains_key(&from) {
            return None;
        }
        let mut arriving = BTreeMap::new();
        let mut admitted = Vec::new();
        for row in rows {
            let Some(key) = row.key() else { continue };
            let births = if key.kind.can_end() { row.births } else { Births::default() };
            let has_ended =
                self.have_ended(&if births.is_empty() { Births::of_released(&key) } else { births.clone() });
            // An ended version of an alert may still close this node's. That of a state is of a device that was deleted.
            let is_useful = self.entry(&key).is_some() && key.kind.ends_when_deleted();
            if has_ended && !is_useful && !planted::is(Bug::AdmitEndedRows) {
                continue;
            }
            arriving.insert(key.clone(), Arriving { hash: key.hash_with(&row.value), births });
            admitted.push((key, row.value));
        }
        self.arriving.insert(from, arriving);
        Some(admitted)
    }

    /// What is left to write of the admitted rows of a peer: the births of those whose values were no news.
    pub fn missing_births(&self, from: Origin) -> Vec<Change> {
        let rows = self.arriving.get(&from).into_iter().flatten();
        let news = rows.filter_map(|(key, arriving)| {
            let known = &self.entry(key)?.births;
            let all = known.join(&arriving.births);
            (all != *known).then(|| Change::Births(key.clone(), all))
        });
        news.collect()
    }

    /// The admitted rows of a peer are stored, or could not be.
    pub fn received(&mut self, from: Origin) {
        self.arriving.remove(&from);
    }

    pub(super) fn arriving_births(&self, key: &Key) -> Births {
        let arriving = self.arriving.values().filter_map(|rows| rows.get(key));
        arriving.fold(Births::default(), |all, arriving| all.join(&arriving.births))
    }

    /// A row that is stored as a peer has sent it is not passed on, because that peer sends it to the others too.
    pub(super) fn pass_on(&mut self, key: &Key, hash: u64) {
        let is_of_peer = self.arriving.values().any(|rows| rows.get(key).is_some_and(|row| row.hash == hash));
        if is_of_peer || !key.kind.is_prompt() {
            return;
        }
        for peer in self.peers.values_mut() {
            peer.unsent.insert(key.clone());
        }
    }
}
