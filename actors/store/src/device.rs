//! Adapts a [`BlockDevice`] for redb.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use millpond_core::disk::{BlockDevice, DiskSpace};
use parking_lot::{Mutex, RwLock};
use redb::{BackendError, StorageBackend};

/// Opens the store's file. Called again after a failure, when the previous device has been dropped.
pub type OpenDevice = Box<dyn Fn() -> io::Result<Box<dyn BlockDevice>> + Send + Sync>;

/// Smaller steps do not justify reopening the database.
const GROWTH_BYTES_MIN: u64 = 1 << 20;

/// redb's file consists of pages of this size.
pub(crate) const PAGE: u64 = 4096;

/// redb's header is in the first page of the file. It contains the roots of the last commit.
const HEADER_BYTES: usize = 4096;

/// State that survives a reopening of the device.
///
/// A commit of redb becomes visible with one write of the header, followed by a sync. When that sync fails, the state
/// of the disk is unknown, and the kernel may report pages as written that never will be. So this stores the header of
/// the last successful sync. Before the file is used again this header is written back, which reliably undoes the
/// failed commit (its pages were free before and are free again).
#[derive(Debug, Default)]
pub(crate) struct Watch {
    header: Mutex<Header>,
    full: AtomicBool,
    keep_len: AtomicBool,
    len: AtomicU64,
    /// The length that redb requested when the disk had no space for it; 0 for none.
    wanted_len: AtomicU64,
    written: AtomicU64,
    /// Whether the file has no holes.
    is_allocated: AtomicBool,
}

#[derive(Debug, Default)]
struct Header {
    current: Vec<u8>,
    synced: Vec<u8>,
}

impl Watch {
    /// Length of the file in bytes.
    pub fn len(&self) -> u64 {
        self.len.load(Ordering::Acquire)
    }

    /// Whether the device reported "no space left" since the last call.
    pub fn take_full(&self) -> bool {
        self.full.swap(false, Ordering::AcqRel)
    }

    /// The bytes that were written since the last call.
    pub fn take_written(&self) -> u64 {
        self.written.swap(0, Ordering::Relaxed)
    }

    /// While set, the file does not grow, so that a commit can only use free pages inside it.
    pub fn keep_len(&self, keep: bool) {
        self.keep_len.store(keep, Ordering::Release);
    }

    /// Whether the file may have free pages without space on the disk.
    pub fn has_holes(&self) -> bool {
        !self.is_allocated.load(Ordering::Acquire)
    }

    /// Whether the header on the device is that of the last sync.
    pub fn is_as_synced(&self, device: &dyn BlockDevice) -> io::Result<bool> {
        let mut on_disk = vec![0; HEADER_BYTES.min(device.len()? as usize)];
        device.read(0, &mut on_disk)?;
        Ok(on_disk == self.header.lock().synced)
    }

    /// For an opening whose writes stay in memory: it starts with the same header and does not change this one.
    pub fn detached(&self) -> Watch {
        let synced = self.header.lock().synced.clone();
        Watch { header: Mutex::new(Header { current: Vec::new(), synced }), ..Watch::default() }
    }

    fn note<T>(&self, result: io::Result<T>) -> io::Result<T> {
        if result.as_ref().is_err_and(is_full) {
            self.full.store(true, Ordering::Release);
        }
        result
    }
}

/// One opening of the device, until redb closes it. A reader that outlives it gets an error, but never bytes of a later
/// opening.
///
/// # How the file grows
/// redb doubles the file when no page is free, and does not use the new pages in order. If they were holes, a disk that
/// becomes full would leave free pages in the file that cannot be written. So the file only grows by allocated space.
///
/// On a small disk half of the space could stay unused because there is not enough for doubling. Then the backend
/// refuses to grow, which makes the store open the database again. [`Backend::attach`] extends the file by what is
/// free, and redb adopts the new length. Large steps leave the space that the node keeps free, and a quarter more for
/// other files. Once that is used, the file grows in steps of [`GROWTH_BYTES_MIN`] until the disk is full: results are
/// stored even when events are already refused.
#[derive(Debug)]
pub(crate) struct Backend {
    device: RwLock<Option<Box<dyn BlockDevice>>>,
    watch: Arc<Watch>,
    min_free_bytes: u64,
}

impl Backend {
    /// Attaches the device for the first time or after a failure. After a failure it restores the header of the last
    /// successful sync.
    pub fn attach(device: Box<dyn BlockDevice>, watch: Arc<Watch>, min_free_bytes: u64) -> io::Result<Backend> {
        let mut len = device.len()?;
        {
            let mut header = watch.header.lock();
            let mut on_disk = vec![0; HEADER_BYTES.min(len as usize)];
            device.read(0, &mut on_disk)?;
            if len == 0 {
                header.synced.clear();
            } else if header.synced.is_empty() {
                header.synced.clone_from(&on_disk);
                header.synced.resize(HEADER_BYTES, 0);
            }
            if !header.synced.is_empty() && on_disk.len() == HEADER_BYTES && on_disk != header.synced {
                watch.note(device.write(0, &header.synced).and_then(|()| device.sync()))?;
                on_disk.clone_from(&header.synced);
            }
            on_disk.resize(HEADER_BYTES, 0);
            header.current = on_disk;
        }
        let wanted = watch.wanted_len.swap(0, Ordering::AcqRel);
        if wanted > len {
            len = grow(device.as_ref(), len, wanted, min_free_bytes)?;
        }
        if !watch.is_allocated.load(Ordering::Acquire) {
            // Files of earlier releases have holes. They remain if the disk has too little space for all of them.
            watch.is_allocated.store(is_done(device.allocate(len))?, Ordering::Release);
        }
        watch.len.store(len, Ordering::Release);
        Ok(Backend { device: RwLock::new(Some(device)), watch, min_free_bytes })
    }

    fn with<T>(&self, f: impl FnOnce(&dyn BlockDevice) -> io::Result<T>) -> io::Result<T> {
        let device = self.device.read();
        let device = device.as_deref().ok_or_else(|| io::Error::other("the store is closed"))?;
        self.watch.note(f(device))
    }
}

/// Extends the file as far as the disk allows, up to `wanted`. Returns the length.
fn grow(device: &dyn BlockDevice, len: u64, wanted: u64, min_free_bytes: u64) -> io::Result<u64> {
    let mut step = spare(device.space()?, min_free_bytes).max(GROWTH_BYTES_MIN).min(wanted - len) / PAGE * PAGE;
    while step > 0 {
        if is_done(device.allocate(len + step))? {
            // The new length must be durable before a header that relies on it.
            device.sync()?;
            return Ok(len + step);
        }
        // The limit may be a quota, or the device allocates in smaller steps.
        step = if step > GROWTH_BYTES_MIN { (step / 2).max(GROWTH_BYTES_MIN) / PAGE * PAGE } else { 0 };
    }
    Ok(len)
}

/// Number of bytes by which the file may grow in a large step.
fn spare(space: DiskSpace, min_free_bytes: u64) -> u64 {
    let reserve = space.reserve(min_free_bytes);
    space.free.saturating_sub(reserve + reserve / 4)
}

/// Returns `false` when there was not enough space.
fn is_done(result: io::Result<()>) -> io::Result<bool> {
    match result {
        Ok(()) => Ok(true),
        Err(error) if is_full(&error) => Ok(false),
        Err(error) => Err(error),
    }
}

pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

impl StorageBackend for Backend {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.with(|device| device.len())?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.with(|device| device.read(offset, out))?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.with(|device| {
            let growth = len.saturating_sub(self.watch.len());
            if growth == 0 {
                return device.set_len(len);
            }
            if self.watch.keep_len.load(Ordering::Acquire) {
                return Err(io::ErrorKind::StorageFull.into());
            }
            let fits = growth <= spare(device.space()?, self.min_free_bytes).max(2 * GROWTH_BYTES_MIN);
            if fits && is_done(device.allocate(len))? {
                return Ok(());
            }
            self.watch.wanted_len.store(len, Ordering::Release);
            Err(io::ErrorKind::StorageFull.into())
        })?;
        self.watch.len.store(len, Ordering::Release);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.with(|device| device.sync())?;
        let mut header = self.watch.header.lock();
        let Header { current, synced } = &mut *header;
        synced.clone_from(current);
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.with(|device| device.write(offset, data))?;
        self.watch.written.fetch_add((data.len() as u64).max(PAGE), Ordering::Relaxed);
        if offset < HEADER_BYTES as u64 {
            let start = offset as usize;
            let end = HEADER_BYTES.min(start + data.len());
            let mut header = self.watch.header.lock();
            header.current[start..end].copy_from_slice(&data[..end - start]);
        }
        Ok(())
    }

    fn close(&self) -> Result<(), BackendError> {
        self.device.write().take();
        Ok(())
    }
}
