//! Handles files with holes, which earlier releases wrote.
//!
//! Free pages of such a file may have no space on the disk, and a full disk cannot allocate any. Deleting records then
//! frees pages that have space, but redb may write to others. So the space of all free pages is returned to the file
//! system, which can use it for any page. This reads the whole file, and is only needed until its holes can be
//! allocated.
//!
//! redb does not report which pages are free. But its integrity check reads every used page completely to compare
//! checksums, so the pages that it does not read are free.

use std::{io, sync::Arc};

use millpond_core::{disk::BlockDevice, ranges::RangeSet};
use parking_lot::Mutex;

use crate::{
    device::{PAGE, Watch},
    fault::Fault,
    file::open_database,
    options::Options,
    overlay::Overlay,
};

/// Returns the space of free pages to the file system. `watch` is that of the last opening, and the database is closed.
pub(crate) fn release_free_pages(device: Box<dyn BlockDevice>, watch: &Watch, options: &Options) -> Result<(), Fault> {
    let device: Arc<dyn BlockDevice> = Arc::from(device);
    if !watch.is_as_synced(device.as_ref()).map_err(Fault::io)? {
        return Ok(());
    }
    let seen = Arc::new(Mutex::new(RangeSet::default()));
    let recorder = Arc::new(Recorder { device: device.clone(), seen: seen.clone() });
    let overlay = Overlay::new(recorder).map_err(Fault::io)?;
    let (mut db, _) = open_database(Box::new(overlay), Arc::new(watch.detached()), options)?;
    let is_sound = db.check_integrity()?;
    drop(db);
    if !is_sound {
        return Ok(());
    }
    let last_page = device.len().map_err(Fault::io)? / PAGE;
    let free = seen.lock().gaps(1, last_page.saturating_sub(1));
    for (first, last) in free {
        device.release(first * PAGE, (last - first + 1) * PAGE).map_err(Fault::io)?;
    }
    device.sync().map_err(Fault::io)
}

/// Records which pages were read.
#[derive(Debug)]
struct Recorder {
    device: Arc<dyn BlockDevice>,
    seen: Arc<Mutex<RangeSet>>,
}

impl BlockDevice for Recorder {
    fn len(&self) -> io::Result<u64> {
        self.device.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        if !out.is_empty() {
            let last = (offset + out.len() as u64 - 1) / PAGE;
            self.seen.lock().insert(offset / PAGE, last);
        }
        self.device.read(offset, out)
    }

    fn write(&self, _: u64, _: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
