//! A read-only device whose writes stay in memory. Verification and repair use it, because redb writes when it opens a
//! file.

use std::{collections::BTreeMap, io, sync::Arc};

use millpond_core::disk::BlockDevice;
use parking_lot::Mutex;

const PAGE: u64 = 4096;

/// Memory grows by a page for each written page. Opening a database writes only a few.
#[derive(Debug)]
pub(crate) struct Overlay {
    base: Arc<dyn BlockDevice>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    len: u64,
    /// Bytes of the base from here on are hidden.
    base_len: u64,
    pages: BTreeMap<u64, Box<[u8]>>,
}

/// The file stays as it is: what is written to the returned device stays in memory.
pub fn read_only(open: crate::OpenDevice) -> crate::OpenDevice {
    Box::new(move || Ok(Box::new(Overlay::new(Arc::from(open()?))?)))
}

impl Overlay {
    pub fn new(base: Arc<dyn BlockDevice>) -> io::Result<Overlay> {
        let len = base.len()?;
        Ok(Overlay { base, state: Mutex::new(State { len, base_len: len, pages: BTreeMap::new() }) })
    }

    fn base_page(&self, base_len: u64, page: u64) -> io::Result<Box<[u8]>> {
        let mut bytes = vec![0; PAGE as usize].into_boxed_slice();
        self.read_base(base_len, page * PAGE, &mut bytes)?;
        Ok(bytes)
    }

    /// Zeros follow its end. A device may refuse even an empty read there.
    fn read_base(&self, base_len: u64, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let there = base_len.saturating_sub(offset).min(out.len() as u64) as usize;
        out[there..].fill(0);
        if there == 0 { Ok(()) } else { self.base.read(offset, &mut out[..there]) }
    }
}

impl BlockDevice for Overlay {
    fn len(&self) -> io::Result<u64> {
        Ok(self.state.lock().len)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let state = self.state.lock();
        if offset + out.len() as u64 > state.len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.read_base(state.base_len, offset, out)?;
        let end = offset + out.len() as u64;
        for (page, bytes) in state.pages.range(offset / PAGE..end.div_ceil(PAGE)) {
            let start = (page * PAGE).max(offset);
            let stop = ((page + 1) * PAGE).min(end);
            out[(start - offset) as usize..(stop - offset) as usize]
                .copy_from_slice(&bytes[(start - page * PAGE) as usize..(stop - page * PAGE) as usize]);
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut state = self.state.lock();
        let end = offset + data.len() as u64;
        state.len = state.len.max(end);
        for page in offset / PAGE..end.div_ceil(PAGE) {
            let base_len = state.base_len;
            let mut bytes = match state.pages.remove(&page) {
                Some(bytes) => bytes,
                None => self.base_page(base_len, page)?,
            };
            let start = (page * PAGE).max(offset);
            let stop = ((page + 1) * PAGE).min(end);
            bytes[(start - page * PAGE) as usize..(stop - page * PAGE) as usize]
                .copy_from_slice(&data[(start - offset) as usize..(stop - offset) as usize]);
            state.pages.insert(page, bytes);
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut state = self.state.lock();
        state.len = len;
        state.base_len = state.base_len.min(len);
        state.pages.split_off(&len.div_ceil(PAGE));
        if !len.is_multiple_of(PAGE)
            && let Some(page) = state.pages.get_mut(&(len / PAGE))
        {
            page[(len % PAGE) as usize..].fill(0);
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Disk;

    #[test]
    fn it_grows_beyond_a_base_that_refuses_reads_after_its_end() {
        let file = Disk::with_bytes(vec![1; 10]).opener()().unwrap();
        let base = Overlay::new(Arc::from(file)).unwrap();
        let overlay = Overlay::new(Arc::new(base)).unwrap();
        overlay.write(3 * PAGE, &[7]).unwrap();
        let mut found = [1; 2];
        overlay.read(3 * PAGE - 1, &mut found).unwrap();
        assert_eq!(found, [0, 7]);
    }
}
