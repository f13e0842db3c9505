//! Devices for tests, in memory. They can lose unsynced writes, run full, and fail.

use std::{collections::BTreeSet, io, sync::Arc};

use bytes::Bytes;
use millpond_core::{
    disk::{BlockDevice, DiskSpace, resize_file},
    ids::Origin,
    record::{Hlc, RecordKind},
    time::Timestamp,
};
use parking_lot::{Mutex, MutexGuard};

use crate::{Append, OpenDevice, Opened, Options, Store};

const PAGE: usize = 4096;
const SECTOR: usize = 512;

/// Pseudo-random numbers that are the same in every run.
#[derive(Clone, Debug)]
pub struct Dice(pub u64);

impl Dice {
    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut x = self.0;
        x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        x ^ (x >> 31)
    }

    pub fn below(&mut self, n: u64) -> u64 {
        self.next() % n
    }

    pub fn bytes(&mut self, len: usize) -> Bytes {
        (0..len).map(|_| self.next() as u8).collect()
    }
}

#[derive(Debug)]
enum Op {
    Write(u64, Vec<u8>),
    SetLen(u64),
}

#[derive(Debug, Default)]
struct State {
    now: Vec<u8>,
    durable: Vec<u8>,
    pending: Vec<Op>,
    /// Pages that have space on the "file system"; the others are holes.
    allocated: BTreeSet<usize>,
    pages_max: Option<usize>,
    /// Rewriting a page needs a free one, until the next sync.
    copies_on_write: bool,
    /// Extending a file allocates nothing, as in earlier releases.
    leaves_holes: bool,
    /// Pages that were replaced since then.
    replaced: BTreeSet<usize>,
    syncs_that_fail: u32,
    opens_that_fail: u32,
    /// A file can only be open once.
    busy: bool,
    epoch: u64,
    pub reads: u64,
    written: u64,
}

#[derive(Debug, Default)]
struct Power {
    /// It fails at the operation that finds 0 here.
    crash_in: Option<u64>,
    is_off: bool,
}

/// A disk that survives stores and power failures.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    state: Arc<Mutex<State>>,
    power: Arc<Mutex<Power>>,
}

#[derive(Debug)]
struct Handle {
    disk: Disk,
    epoch: u64,
}

impl Disk {
    pub fn with_bytes(bytes: Vec<u8>) -> Disk {
        let disk = Disk::default();
        {
            let mut state = disk.lock();
            state.allocated = (0..bytes.len().div_ceil(PAGE)).collect();
            (state.durable, state.now) = (bytes.clone(), bytes);
        }
        disk
    }

    /// Another disk of the same machine, which loses power at the same time.
    pub fn beside(&self) -> Disk {
        Disk { power: self.power.clone(), ..Disk::default() }
    }

    pub fn bytes(&self) -> Vec<u8> {
        self.lock().now.clone()
    }

    pub fn opener(&self) -> OpenDevice {
        let disk = self.clone();
        Box::new(move || {
            let mut state = disk.lock();
            if state.opens_that_fail > 0 {
                state.opens_that_fail -= 1;
                return Err(io::Error::other("no such device"));
            }
            if state.busy {
                return Err(io::ErrorKind::ResourceBusy.into());
            }
            state.busy = true;
            Ok(Box::new(Handle { disk: disk.clone(), epoch: state.epoch }))
        })
    }

    /// Limits the bytes of pages in use; `None` means unlimited.
    pub fn limit(&self, bytes: Option<usize>) {
        self.lock().pages_max = bytes.map(|bytes| bytes / PAGE);
    }

    /// From now on each change of a page needs a free page, as on a copy-on-write file system.
    pub fn copy_on_write(&self) {
        self.lock().copies_on_write = true;
    }

    /// Sets whether extending a file leaves a hole, as in earlier releases.
    pub fn leave_holes(&self, yes: bool) {
        self.lock().leaves_holes = yes;
    }

    pub fn allocated_bytes(&self) -> usize {
        self.lock().allocated.len() * PAGE
    }

    pub fn crash_in(&self, operations: u64) {
        self.power().crash_in = Some(operations);
    }

    pub fn is_dead(&self) -> bool {
        self.power().is_off
    }

    pub fn fail_syncs(&self, count: u32) {
        self.lock().syncs_that_fail = count;
    }

    pub fn fail_opens(&self, count: u32) {
        self.lock().opens_that_fail = count;
    }

    /// Number of bytes written so far.
    pub fn written(&self) -> u64 {
        self.lock().written
    }

    pub fn take_reads(&self) -> u64 {
        std::mem::take(&mut self.lock().reads)
    }

    fn power(&self) -> MutexGuard<'_, Power> {
        self.power.lock()
    }

    /// Restores the power. Each write since the last sync exists completely, partially, or not at all.
    pub fn restart(&self, dice: &mut Dice) {
        *self.power() = Power::default();
        let mut state = self.lock();
        let mut image = std::mem::take(&mut state.durable);
        for op in std::mem::take(&mut state.pending) {
            match dice.below(3) {
                0 => {}
                1 => apply(&mut image, &op, |_| true),
                _ => apply(&mut image, &op, |_| dice.below(2) == 0),
            }
        }
        let (pages_max, epoch, copies_on_write) = (state.pages_max, state.epoch + 1, state.copies_on_write);
        let allocated = (0..image.len().div_ceil(PAGE)).collect();
        let now = image.clone();
        *state = State { now, durable: image, allocated, pages_max, epoch, copies_on_write, ..State::default() };
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl State {
    fn find_space(&self, pages: usize) -> io::Result<()> {
        let used = self.allocated.len() + self.replaced.len();
        let full = pages > 0 && self.pages_max.is_some_and(|max| used + pages > max);
        if full { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }
}

fn apply(image: &mut Vec<u8>, op: &Op, mut keeps: impl FnMut(usize) -> bool) {
    match op {
        Op::SetLen(len) => {
            if keeps(0) {
                resize_file(image, *len as usize);
            }
        }
        Op::Write(offset, data) => {
            let offset = *offset as usize;
            if image.len() < offset + data.len() {
                resize_file(image, offset + data.len());
            }
            for (i, sector) in data.chunks(SECTOR).enumerate() {
                if keeps(i) {
                    image[offset + i * SECTOR..offset + i * SECTOR + sector.len()].copy_from_slice(sector);
                }
            }
        }
    }
}

impl Handle {
    fn state(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.disk.lock();
        if self.disk.is_dead() || state.epoch != self.epoch {
            return Err(io::Error::other("power lost"));
        }
        Ok(state)
    }

    fn operation(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.state()?;
        let mut power = self.disk.power();
        match &mut power.crash_in {
            Some(0) => {
                power.is_off = true;
                Err(io::Error::other("power lost"))
            }
            Some(left) => {
                *left -= 1;
                Ok(state)
            }
            None => Ok(state),
        }
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        let mut state = self.disk.lock();
        if state.epoch == self.epoch {
            state.busy = false;
        }
    }
}

impl BlockDevice for Handle {
    fn len(&self) -> io::Result<u64> {
        Ok(self.state()?.now.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let mut state = self.state()?;
        let start = offset as usize;
        let from = state.now.get(start..start + out.len()).ok_or(io::ErrorKind::UnexpectedEof)?;
        out.copy_from_slice(from);
        state.reads += out.len() as u64;
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut state = self.operation()?;
        for page in offset as usize / PAGE..(offset as usize + data.len()).div_ceil(PAGE) {
            if !state.allocated.contains(&page) {
                state.find_space(1)?;
                state.allocated.insert(page);
            } else if state.copies_on_write && !state.replaced.contains(&page) {
                state.find_space(1)?;
                state.replaced.insert(page);
            }
        }
        state.written += data.len() as u64;
        let op = Op::Write(offset, data.to_vec());
        apply(&mut state.now, &op, |_| true);
        state.pending.push(op);
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut state = self.operation()?;
        let op = Op::SetLen(len);
        apply(&mut state.now, &op, |_| true);
        state.allocated.split_off(&(len as usize).div_ceil(PAGE));
        state.replaced.split_off(&(len as usize).div_ceil(PAGE));
        state.pending.push(op);
        Ok(())
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        let mut state = self.operation()?;
        if state.leaves_holes {
            drop(state);
            return if len > self.len()? { self.set_len(len) } else { Err(io::ErrorKind::StorageFull.into()) };
        }
        let holes: Vec<usize> =
            (0..(len as usize).div_ceil(PAGE)).filter(|page| !state.allocated.contains(page)).collect();
        state.find_space(holes.len())?;
        state.allocated.extend(holes);
        if len > state.now.len() as u64 {
            let op = Op::SetLen(len);
            apply(&mut state.now, &op, |_| true);
            state.pending.push(op);
        }
        Ok(())
    }

    fn release(&self, offset: u64, len: u64) -> io::Result<()> {
        let mut state = self.operation()?;
        let op = Op::Write(offset, vec![0; len as usize]);
        apply(&mut state.now, &op, |_| true);
        state.pending.push(op);
        let pages = offset as usize / PAGE..(offset + len) as usize / PAGE;
        state.allocated.retain(|page| !pages.contains(page));
        Ok(())
    }

    fn space(&self) -> io::Result<DiskSpace> {
        let state = self.state()?;
        if state.leaves_holes {
            return Ok(DiskSpace::UNLIMITED);
        }
        let used = state.allocated.len() + state.replaced.len();
        Ok(state.pages_max.map_or(DiskSpace::UNLIMITED, |max| DiskSpace {
            free: (max.saturating_sub(used) * PAGE) as u64,
            total: (max * PAGE) as u64,
        }))
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.operation()?;
        if state.syncs_that_fail > 0 {
            state.syncs_that_fail -= 1;
            // Like Linux: failed writes count as written from now on, but are lost.
            state.pending.clear();
            return Err(io::Error::other("sync failed"));
        }
        state.replaced.clear();
        for op in std::mem::take(&mut state.pending) {
            apply(&mut state.durable, &op, |_| true);
        }
        Ok(())
    }
}

pub const ORIGIN: Origin = Origin([7; 16]);

pub fn small_options() -> Options {
    Options { cache_bytes: 1 << 20, ballast_bytes: 64 << 10, ..Options::default() }
}

pub fn open(disk: &Disk) -> (Store, Opened) {
    Store::open(disk.opener(), small_options(), ORIGIN).expect("the store opens")
}

pub fn append(kind: RecordKind, payload: impl Into<Bytes>) -> Append {
    Append {
        kind,
        hlc: Hlc(1),
        rows: 1,
        min_time: Timestamp(0),
        max_time: Timestamp(0),
        devices: Vec::new(),
        payload: payload.into(),
    }
}
