//! A store's file together with its log, for commands that read the journal of a stopped node.

use std::{io, sync::Arc};

use millpond_core::disk::{BlockDevice, DiskSpace};

use crate::{
    device::OpenDevice,
    file::{self, File, OpenError},
    options::Options,
    overlay::Overlay,
    verify::{guarded, open_overlay},
};

/// Opens the file as it would be after a clean stop: with the commits that are only in the log after a crash. Both files
/// stay as they are; what is written to the returned device stays in memory.
pub fn with_log(open: OpenDevice, open_log: OpenDevice) -> OpenDevice {
    Box::new(move || {
        let base = open()?;
        if base.len()? == 0 {
            return Ok(base);
        }
        let base: Arc<dyn BlockDevice> = Arc::from(base);
        let is_open = matches!(open_overlay(&base), Ok((_, Some(found))) if found.has_log);
        if !is_open {
            return Ok(Box::new(Overlay::new(base)?));
        }
        let merged: Arc<dyn BlockDevice> = Arc::new(Overlay::new(base.clone())?);
        let log: Arc<dyn BlockDevice> = Arc::new(Overlay::new(Arc::from(open_log()?))?);
        // A damaged file is returned as it is, so that its damage can be found.
        Ok(Box::new(Shared(if apply(&merged, &log).is_ok() { merged } else { Arc::new(Overlay::new(base)?) })))
    })
}

fn apply(file: &Arc<dyn BlockDevice>, log: &Arc<dyn BlockDevice>) -> Result<(), OpenError> {
    let opener = |device: &Arc<dyn BlockDevice>| -> OpenDevice {
        let device = device.clone();
        Box::new(move || Ok(Box::new(Shared(device.clone()))))
    };
    merge_log(opener(file), &opener(log))
}

/// Moves the commits that are only in the log to the file.
///
/// # Errors
/// When one of them cannot be read or written. No commit is lost.
pub fn merge_log(open: OpenDevice, log: &OpenDevice) -> Result<(), OpenError> {
    guarded(|| File::merge_log(open, log, Options::default())).map_err(file::open_error)
}

/// A device that several openings use.
#[derive(Debug)]
struct Shared(Arc<dyn BlockDevice>);

impl BlockDevice for Shared {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read(offset, out)
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write(offset, data)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.0.allocate(len)
    }

    fn release(&self, offset: u64, len: u64) -> io::Result<()> {
        self.0.release(offset, len)
    }

    fn space(&self) -> io::Result<DiskSpace> {
        self.0.space()
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync()
    }
}
