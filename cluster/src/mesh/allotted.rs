//! The file of a replica sees only its share of the free space, so that it does not double into that of other files.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use millpond_core::disk::{BlockDevice, DiskSpace};
use millpond_store::Options;

/// The length up to which a file grows in large steps.
#[derive(Clone, Debug)]
pub struct Share(Arc<AtomicU64>);

impl Default for Share {
    fn default() -> Share {
        Share(Arc::new(AtomicU64::new(u64::MAX)))
    }
}

impl Share {
    pub fn set(&self, bytes: u64) {
        self.0.store(bytes, Ordering::Relaxed);
    }

    pub fn around(&self, device: Box<dyn BlockDevice>) -> Box<dyn BlockDevice> {
        Box::new(Allotted { device, share: self.clone() })
    }
}

#[derive(Debug)]
struct Allotted {
    device: Box<dyn BlockDevice>,
    share: Share,
}

impl BlockDevice for Allotted {
    fn space(&self) -> io::Result<DiskSpace> {
        let space = self.device.space()?;
        let left = self.share.0.load(Ordering::Relaxed).saturating_sub(self.device.len()?);
        // The store leaves its reserve free, which no share contains.
        let reserve = space.reserve(Options::default().min_free_bytes);
        Ok(DiskSpace { free: space.free.min(left.saturating_add(reserve + reserve / 4)), ..space })
    }

    fn len(&self) -> io::Result<u64> {
        self.device.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.device.read(offset, out)
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.device.write(offset, data)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.device.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.device.allocate(len)
    }

    fn release(&self, offset: u64, len: u64) -> io::Result<()> {
        self.device.release(offset, len)
    }

    fn sync(&self) -> io::Result<()> {
        self.device.sync()
    }
}
