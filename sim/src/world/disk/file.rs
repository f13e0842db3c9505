//! One file: its image for readers, its undo log, and the sectors that a failed sync did not write.

use std::collections::BTreeMap;

use millpond_core::map::FixedSet;
use rand::{RngExt, rngs::StdRng};

use super::{
    image::{Image, PAGE, Page, SECTOR, SECTORS_PER_PAGE, Spare},
    log::{Log, What},
    tear::{LossPattern, Tally, tear},
};

#[derive(Debug, Default)]
pub struct File {
    pub image: Image,
    log: Log,
    /// Sectors that readers see but a failed sync has not written, with their content on the medium.
    doomed: BTreeMap<u64, Sector>,
    /// Pages that were written to a new place since the last sync, while the old one is still in use.
    copied: FixedSet<u64>,
    /// The boot that has it open.
    pub owner: Option<u64>,
    /// It is unlinked, and is deleted when its owner drops it.
    pub unlinked: bool,
}

/// A page of which one sector matters; `None` is zeros.
type Sector = Option<Page>;

impl File {
    /// A file with durable content.
    pub fn with_content(content: &[u8], spare: &mut Spare) -> File {
        let mut file = File::default();
        file.image.write(0, content, spare, |_, _| {});
        file
    }

    /// A file with a durable image.
    pub fn of(image: Image) -> File {
        File { image, ..File::default() }
    }

    /// Bytes that the file takes on the disk.
    pub fn space(&self) -> u64 {
        self.image.allocated() + self.copied.len() as u64 * PAGE as u64
    }

    /// The number of unsynced operations.
    #[cfg(test)]
    pub fn unsynced(&self) -> usize {
        self.log.ops().len()
    }

    /// Pages with unsynced or doomed content.
    pub fn dirty_pages(&self) -> impl Iterator<Item = u64> {
        self.log.pages().chain(self.doomed.keys().map(|sector| sector / SECTORS_PER_PAGE))
    }

    /// Sectors that only seem to be written.
    #[cfg(test)]
    pub fn doomed_sectors(&self) -> Vec<u64> {
        self.doomed.keys().copied().collect()
    }

    pub fn write(&mut self, offset: u64, data: &[u8], spare: &mut Spare) {
        let (before, log) = (self.image.len(), &mut self.log);
        self.image.write(offset, data, spare, |page, old| log.push_old(page, old));
        log.push(What::Write { offset, len: data.len() as u64 }, before, self.image.len());
        self.write_back(self.log.surplus(), spare);
    }

    /// Pages that a write changes and that have to be written to a new place for it.
    pub fn copies(&self, offset: u64, len: u64, spare: &Spare) -> Vec<u64> {
        let pages = offset / PAGE as u64..(offset + len).div_ceil(PAGE as u64);
        let is_written = |page: &u64| self.image.page(*page).is_some_and(|content| !spare.is_unwritten(content));
        pages.filter(|page| is_written(page) && !self.copied.contains(page)).collect()
    }

    pub fn copy(&mut self, pages: Vec<u64>) {
        self.copied.extend(pages);
    }

    pub fn allocate(&mut self, len: u64, spare: &mut Spare) {
        let before = self.image.len();
        self.image.allocate(len, spare);
        if self.image.len() > before {
            self.log.push(What::SetLen, before, len);
            self.write_back(self.log.surplus(), spare);
        }
    }

    pub fn set_len(&mut self, len: u64, spare: &mut Spare) {
        self.copied.retain(|page| page * (PAGE as u64) < len);
        let (before, log) = (self.image.len(), &mut self.log);
        self.image.set_len(len, spare, |page, old| log.push_old(page, old));
        log.push(What::SetLen, before, len);
        self.write_back(self.log.surplus(), spare);
    }

    pub fn sync(&mut self, spare: &mut Spare) {
        self.copied.clear();
        self.write_back(self.log.ops().len(), spare);
    }

    /// Marks the `count` oldest operations as written to the medium.
    fn write_back(&mut self, count: usize, spare: &mut Spare) {
        if count == 0 {
            return;
        }
        if !self.doomed.is_empty() {
            for op in &self.log.ops()[..count] {
                let written = op.sectors();
                self.doomed.retain(|sector, _| !written.contains(sector));
            }
        }
        self.log.forget(count, spare);
    }

    /// Fails some of the pending writes. Changes of length are in the file system's journal, and take effect.
    pub fn fail_sync(&mut self, rng: &mut StdRng) {
        let state = if rng.random() { LossPattern::Lose } else { LossPattern::Mix };
        let mut failed = BTreeMap::new();
        let settled = tear(&mut self.log, state, usize::MAX, rng, &mut Tally::default(), |page, old, mask| {
            for bit in (0..SECTORS_PER_PAGE).filter(|bit| mask & 1 << bit != 0) {
                failed.insert(page * SECTORS_PER_PAGE + bit, old.clone());
            }
        });
        self.doomed.retain(|sector, _| !settled.contains(*sector));
        for (sector, content) in failed {
            // What an earlier failure left on the medium is still there.
            self.doomed.entry(sector).or_insert(content);
        }
    }

    /// After a power loss, readers see the content of the medium.
    pub fn lose_power(&mut self, rng: &mut StdRng, tally: &mut Tally) {
        self.copied.clear();
        if self.log.ops().is_empty() && self.doomed.is_empty() {
            return;
        }
        let state = LossPattern::draw(rng);
        let lengths: Vec<u64> = self.log.ops().iter().filter(|op| op.changes_len()).map(|op| op.len_before).collect();
        let lengths_kept = match state {
            LossPattern::Keep => lengths.len(),
            LossPattern::Lose => 0,
            LossPattern::Mix => rng.random_range(0..=lengths.len()),
        };
        let len = lengths.get(lengths_kept).copied().unwrap_or(self.image.len());
        let image = &mut self.image;
        let settled =
            tear(&mut self.log, state, lengths_kept, rng, tally, |page, old, mask| image.put_back(page, old, mask));
        for (sector, content) in std::mem::take(&mut self.doomed) {
            if !settled.contains(sector) {
                image.put_back(sector / SECTORS_PER_PAGE, content, 1 << (sector % SECTORS_PER_PAGE));
            }
        }
        image.cut(len);
    }
}

const _: () = assert!(PAGE / SECTOR == 8, "a mask of sectors is a byte");
