//! The disk of one host: files in memory that may lose unsynced writes when the power fails.
//!
//! # The model
//! A write goes to memory (the page cache), and readers see it at once. The system and the disk write it back at any
//! time and in any order, in sectors of 512 bytes. A sector is never half written. A sync returns when all earlier
//! writes are on the medium. So when the power fails,
//! - everything that a sync has covered is intact;
//! - each sector written since then holds one of its contents from the last sync on: a write was kept, lost or torn.
//!   Sectors are independent, so a later write may survive while an earlier one is lost;
//! - only a prefix of the changes of the file's length has happened, because a file system journals them in order.
//!   Truncation is such a change, and the truncated data is lost exactly if it has happened;
//! - replacing, moving, creating and removing whole files have happened when they returned.
//!
//! Each file has one image, which readers see. A write never modifies a page of 4 KiB. It replaces the page and puts
//! the old one into an undo log, which a sync clears. So neither costs more than the bytes written, and a page is
//! copied once. A power loss walks the log backwards and undoes the lost writes.
//!
//! Extending a file allocates no space. A write into such a hole needs space, and fails on a full disk.
//!
//! The log is limited ([`log::OLD_PAGES_MAX`]). Beyond that, the oldest writes count as written back, as on a system
//! that does not keep dirty pages forever, or on a disk that ignores syncs and has a finite cache.
//!
//! # Invariants
//! 1. Synced data survives, unless the disk ignores syncs ([`Disk::set_lies`]) or flips bits ([`Disk::flip_bits`]).
//! 2. Handles of one boot fail in another boot, after [`Disk::freeze`], and after a power loss.
//! 3. Tearing, times and bit flips have separate random streams: a longer sync does not change what is torn.
//! 4. An operation takes time only within a job. Reading from outside ([`Disk::snapshot`]) has no cost or effect.

mod boot;
mod file;
mod image;
mod log;
mod meter;
mod state;
mod tear;
#[cfg(test)]
mod tests;
mod view;

use std::{
    fmt, io,
    sync::{Arc, atomic::AtomicU64},
};

use millpond_core::{schema::Pattern, time::Span};
use millpond_env::{BlockDevice, DiskSpace};
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

pub use self::state::Backup;
use self::{boot::Boot, state::State, view::View};
use super::core::{Core, HostId};

/// The specification of a disk.
#[derive(Clone, Debug, PartialEq)]
pub struct DiskSpec {
    /// Bytes of the file system.
    pub size: u64,
    /// The shortest and the longest time of a sync. Times between them are uniformly distributed.
    pub sync: (Span, Span),
    /// How fast bytes are read and written.
    pub bytes_per_second: u64,
    /// Zeros take no space, as on a file system that compresses: only [`BlockDevice::allocate`] fills a hole.
    pub holes: bool,
    /// Each change goes to a new place, and the old one is free after the next sync.
    pub copy_on_write: bool,
}

impl Default for DiskSpec {
    fn default() -> DiskSpec {
        DiskSpec {
            size: 2 << 30,
            sync: (Span(500_000), Span(3_000_000)),
            bytes_per_second: 100_000_000,
            holes: false,
            copy_on_write: false,
        }
    }
}

/// Statistics of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct DiskStats {
    /// Writes to block devices and of whole files.
    pub writes: u64,
    pub syncs: u64,
    pub bytes_written: u64,
    /// Bytes of allocated pages, now and at the peak.
    pub used: u64,
    pub peak_used: u64,
    pub power_losses: u64,
    /// Power losses with unsynced writes.
    pub power_losses_mid_commit: u64,
    /// Power losses in which some of the sectors of one write were lost, but not all.
    pub torn: u64,
    /// Contents of sectors that were lost in a power loss.
    pub sectors_lost: u64,
    /// Sectors whose unsynced content survived a power loss.
    pub sectors_kept: u64,
    /// How often there was no space left.
    pub full: u64,
}

/// The disk of one host. It outlives boots; clones are the same disk.
#[derive(Clone)]
pub struct Disk {
    shared: Arc<Shared>,
}

struct Shared {
    core: Arc<Core>,
    host: HostId,
    state: Mutex<State>,
}

impl Disk {
    pub fn new(core: Arc<Core>, host: HostId, name: &str, spec: DiskSpec) -> Disk {
        let stream = |what: &str| core.rng(&format!("disk/{name}/{what}"));
        let state = State::new(spec, stream("tear"), stream("time"), stream("rot"));
        Disk { shared: Arc::new(Shared { core, host, state: Mutex::new(state) }) }
    }

    /// The disk as the next boot of its host sees it.
    pub fn power_on(&self) -> Arc<dyn millpond_env::Disk> {
        let epoch = self.lock().power_on();
        Arc::new(Boot::new(self.clone(), epoch))
    }

    /// All disk operations of this boot fail from now on.
    pub fn freeze(&self) {
        self.lock().freeze();
    }

    /// Cuts the power: unsynced writes are kept, lost or torn.
    pub fn power_off(&self) {
        let mut state = self.lock();
        let tally = state.power_off();
        self.note("disk power off", [tally.kept, tally.lost, u64::from(tally.torn), tally.ops]);
    }

    /// The process has ended, and the operating system writes back the unsynced data. If the power was lost before
    /// ([`Disk::die_in`]), this is [`Disk::power_off`].
    pub fn close(&self) {
        if self.is_dead() {
            return self.power_off();
        }
        self.lock().close();
    }

    /// The expected duration of the next job, in nanoseconds. Most jobs are one commit, which is one sync.
    pub fn foresee(&self) -> u64 {
        self.lock().draw_sync()
    }

    /// Operations take time from now until [`Disk::end_job`]. `behind` holds the unspent part of `foreseen`: the job
    /// runs at the end of its expected duration, so its clock is behind by the time that it has not spent yet.
    pub fn begin_job(&self, behind: Arc<AtomicU64>, foreseen: u64) {
        self.lock().meter.begin(behind, foreseen);
    }

    /// Returns the time that the job has spent, in nanoseconds.
    pub fn end_job(&self) -> u64 {
        self.lock().meter.end()
    }

    /// Schedules a power loss during the `operations`-th modifying operation from now (from 1), or at once with 0. That
    /// operation may take effect fully or in part. The next call finds a dead disk, and the caller must power off its
    /// host. The countdown continues across boots, until the power is lost.
    pub fn die_in(&self, operations: u64) {
        self.lock().die_in(operations);
    }

    /// Whether the power was lost during an operation, and the host has not been switched off since.
    pub fn is_dead(&self) -> bool {
        self.lock().dead
    }

    pub fn set_sync_time(&self, range: (Span, Span)) {
        self.lock().spec.sync = range;
    }

    pub fn set_bytes_per_second(&self, bytes: u64) {
        self.lock().spec.bytes_per_second = bytes;
    }

    /// Other programs use this many bytes of the file system.
    pub fn set_fill(&self, bytes: u64) {
        self.lock().fill = bytes;
    }

    /// Other programs fill all but `bytes` of the free space.
    pub fn free_leave(&self, bytes: u64) {
        let mut state = self.lock();
        state.fill = state.spec.size.saturating_sub(state.used()).saturating_sub(bytes);
    }

    /// While set, syncs of block devices succeed but make nothing durable.
    pub fn set_lies(&self, lies: bool) {
        self.lock().lies = lies;
    }

    /// The next `count` syncs fail. As on Linux, the affected data then counts as written and readers see it, but a
    /// power loss removes it unless it is written again.
    pub fn fail_syncs(&self, count: u32) {
        self.lock().failing_syncs = count;
    }

    /// Flips random bits in pages without unsynced writes. Returns their number: `count`, unless there is no page.
    pub fn flip_bits(&self, count: u32) -> u32 {
        let flips = self.lock().flip_bits(count);
        for (inode, bit) in &flips {
            self.note("disk rot", [*inode, *bit, 0, 0]);
        }
        flips.len() as u32
    }

    /// Replaces the disk by an empty one. The running boot loses access.
    pub fn wipe(&self) {
        self.lock().wipe();
        self.note("disk wiped", [0; 4]);
    }

    /// Another program deletes files.
    pub fn delete(&self, paths: &Pattern) {
        self.lock().delete(|path| paths.matches(path));
    }

    /// All files as a reader sees them now.
    pub fn back_up(&self) -> Backup {
        self.lock().back_up()
    }

    /// Puts the files of a backup on an empty disk.
    pub fn restore(&self, backup: Backup) {
        self.lock().restore(backup);
        self.note("disk restored", [0; 4]);
    }

    pub fn stats(&self) -> DiskStats {
        let state = self.lock();
        DiskStats { used: state.used(), ..state.stats }
    }

    /// Bytes that can still be written to new pages.
    pub fn free(&self) -> u64 {
        self.lock().free()
    }

    /// A separate device with the file's current content, including unsynced writes. Writes to it do not affect this.
    pub fn snapshot(&self, path: &str) -> Option<Box<dyn BlockDevice>> {
        let image = self.lock().image(path)?.clone();
        Some(Box::new(View::new(image)))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.shared.state.lock()
    }

    fn note(&self, kind: &'static str, detail: [u64; 4]) {
        let mut bytes = [0; 32];
        for (to, from) in bytes.as_chunks_mut().0.iter_mut().zip(detail) {
            *to = from.to_le_bytes();
        }
        self.shared.core.note(self.shared.host, kind, &bytes);
    }
}

impl fmt::Debug for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Disk").field("host", &self.shared.host).finish_non_exhaustive()
    }
}

/// For hosts without a disk.
pub fn none() -> Arc<dyn millpond_env::Disk> {
    Arc::new(NoDisk)
}

#[derive(Debug)]
struct NoDisk;

impl millpond_env::Disk for NoDisk {
    fn open(&self, _: &str) -> io::Result<Box<dyn BlockDevice>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn read(&self, _: &str) -> io::Result<Option<Vec<u8>>> {
        Ok(None)
    }

    fn write(&self, _: &str, _: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn rename(&self, _: &str, _: &str) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn remove(&self, _: &str) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn list(&self, _: &str) -> io::Result<Vec<String>> {
        Ok(Vec::new())
    }

    fn space(&self) -> io::Result<DiskSpace> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
