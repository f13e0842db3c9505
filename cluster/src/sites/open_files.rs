//! Limits the number of open files. One that has not been used for long is closed, and opened again when it is needed.

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    sync::{Arc, Weak},
};

use millpond_core::disk::{BlockDevice, DiskSpace};
use millpond_env::Disk;
use millpond_store::OpenDevice;
use parking_lot::Mutex;

const OPEN_MAX: usize = 128;
const WAITING_BYTES_MAX: usize = 128 << 10;

#[derive(Debug)]
pub(super) struct OpenFiles {
    disk: Arc<dyn Disk>,
    /// In the order of their opening.
    open: Mutex<VecDeque<Weak<Mutex<Slot>>>>,
    /// How often each path was retired.
    retired: Mutex<BTreeMap<String, u32>>,
}

#[derive(Debug, Default)]
struct Slot {
    device: Option<Arc<dyn BlockDevice>>,
    /// It must stay open, because the system may forget a failed write of a closed file.
    is_unsynced: bool,
}

#[derive(Debug)]
struct File {
    files: Arc<OpenFiles>,
    path: String,
    /// How often its path had been retired when it was opened.
    generation: u32,
    slot: Arc<Mutex<Slot>>,
    /// Writes that wait for the next sync, by offset. They do not overlap. redb writes a few pages after each sync,
    /// which would keep every file open.
    waiting: Mutex<Writes>,
}

type Writes = BTreeMap<u64, Vec<u8>>;

fn overlaps(writes: &Writes, offset: u64, len: usize) -> bool {
    writes.range(..offset + len as u64).next_back().is_some_and(|(at, data)| at + data.len() as u64 > offset)
}

impl OpenFiles {
    pub fn new(disk: Arc<dyn Disk>) -> Arc<OpenFiles> {
        Arc::new(OpenFiles { disk, open: Mutex::default(), retired: Mutex::default() })
    }

    pub fn device(self: &Arc<Self>, path: String) -> OpenDevice {
        let files = self.clone();
        let generation = self.generation(&path);
        Box::new(move || {
            Ok(Box::new(File {
                files: files.clone(),
                path: path.clone(),
                generation,
                slot: Arc::default(),
                waiting: Mutex::default(),
            }))
        })
    }

    /// The devices that exist for this path fail from now on, so that they cannot touch the next file with its name.
    pub fn retire(&self, path: &str) {
        *self.retired.lock().entry(path.to_owned()).or_default() += 1;
    }

    fn generation(&self, path: &str) -> u32 {
        self.retired.lock().get(path).copied().unwrap_or_default()
    }

    fn add(&self, slot: &Arc<Mutex<Slot>>) {
        let close = |slot: Arc<Mutex<Slot>>| {
            let mut slot = slot.try_lock().filter(|slot| !slot.is_unsynced)?;
            slot.device.take_if(|device| Arc::strong_count(device) == 1)
        };
        let mut open = self.open.lock();
        while open.len() >= OPEN_MAX
            && let Some(at) = open.iter().position(|slot| slot.upgrade().is_none_or(|slot| close(slot).is_some()))
        {
            open.remove(at);
        }
        open.push_back(Arc::downgrade(slot));
    }
}

impl File {
    fn device(&self, writes: bool) -> io::Result<Arc<dyn BlockDevice>> {
        let mut slot = self.slot.lock();
        if self.generation != self.files.generation(&self.path) {
            *slot = Slot::default();
            return Err(io::Error::other("the file was replaced"));
        }
        slot.is_unsynced |= writes;
        if let Some(device) = &slot.device {
            return Ok(device.clone());
        }
        let device = self.files.disk.open(&self.path)?;
        self.files.add(&self.slot);
        Ok(slot.device.insert(device.into()).clone())
    }

    fn flushed(&self, waiting: &mut Writes) -> io::Result<Arc<dyn BlockDevice>> {
        let device = self.device(!waiting.is_empty())?;
        std::mem::take(waiting).iter().try_for_each(|(offset, data)| device.write(*offset, data))?;
        Ok(device)
    }
}

impl BlockDevice for File {
    fn len(&self) -> io::Result<u64> {
        let waiting = self.waiting.lock();
        let end = waiting.last_key_value().map_or(0, |(at, data)| at + data.len() as u64);
        Ok(self.device(false)?.len()?.max(end))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let mut waiting = self.waiting.lock();
        if let Some(data) = waiting.get(&offset).and_then(|data| data.get(..out.len())) {
            out.copy_from_slice(data);
            return Ok(());
        }
        let device =
            if overlaps(&waiting, offset, out.len()) { self.flushed(&mut waiting) } else { self.device(false) };
        drop(waiting);
        device?.read(offset, out)
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut waiting = self.waiting.lock();
        if waiting.get(&offset).is_none_or(|old| old.len() != data.len()) && overlaps(&waiting, offset, data.len()) {
            self.flushed(&mut waiting)?;
        }
        waiting.insert(offset, data.to_vec());
        if waiting.values().map(Vec::len).sum::<usize>() > WAITING_BYTES_MAX {
            self.flushed(&mut waiting)?;
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.flushed(&mut self.waiting.lock())?.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.device(false)?.allocate(len)
    }

    fn release(&self, offset: u64, len: u64) -> io::Result<()> {
        self.flushed(&mut self.waiting.lock())?.release(offset, len)
    }

    fn space(&self) -> io::Result<DiskSpace> {
        self.device(false)?.space()
    }

    fn sync(&self) -> io::Result<()> {
        let mut waiting = self.waiting.lock();
        let device = self.flushed(&mut waiting)?;
        self.slot.lock().is_unsynced = false;
        drop(waiting);
        device.sync()
    }
}
