//! An open file that can get its name back after it was deleted.

use std::{io, sync::Arc};

use millpond_core::disk::{BlockDevice, DiskSpace};
use millpond_env::Disk;
use parking_lot::RwLock;

const PIECE_BYTES: u64 = 1 << 20;

#[derive(Debug)]
pub struct OpenFile(RwLock<Box<dyn BlockDevice>>);

#[derive(Debug)]
pub struct Device(pub Arc<OpenFile>);

impl OpenFile {
    pub fn new(device: Box<dyn BlockDevice>) -> OpenFile {
        OpenFile(RwLock::new(device))
    }

    /// Copies the content to a new file, and continues in that. Its user waits meanwhile. Blocks.
    pub fn write_again(&self, disk: &dyn Disk, path: &str) -> io::Result<()> {
        let mut device = self.0.write();
        let draft = format!("{path}.new");
        let new = disk.open(&draft)?;
        if let Err(error) = copy(device.as_ref(), new.as_ref()).and_then(|()| disk.rename(&draft, path)) {
            let _ = disk.remove(&draft);
            return Err(error);
        }
        *device = new;
        Ok(())
    }
}

fn copy(from: &dyn BlockDevice, to: &dyn BlockDevice) -> io::Result<()> {
    let len = from.len()?;
    to.set_len(len)?;
    for offset in (0..len).step_by(PIECE_BYTES as usize) {
        let mut piece = vec![0; PIECE_BYTES.min(len - offset) as usize];
        from.read(offset, &mut piece)?;
        to.write(offset, &piece)?;
    }
    to.sync()
}

impl BlockDevice for Device {
    fn len(&self) -> io::Result<u64> {
        self.0.0.read().len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.0.read().read(offset, out)
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.0.read().write(offset, data)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.0.read().set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.0.0.read().allocate(len)
    }

    fn release(&self, offset: u64, len: u64) -> io::Result<()> {
        self.0.0.read().release(offset, len)
    }

    fn space(&self) -> io::Result<DiskSpace> {
        self.0.0.read().space()
    }

    fn sync(&self) -> io::Result<()> {
        self.0.0.read().sync()
    }
}
