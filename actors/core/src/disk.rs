//! The store's interface to the disk. The trait is here and not in `millpond-env`, because the store only depends on
//! this crate.

use std::{fmt::Debug, io};

/// Space on a file system, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    pub free: u64,
    pub total: u64,
}

impl DiskSpace {
    /// A device without a limit, for tests.
    pub const UNLIMITED: DiskSpace = DiskSpace { free: u64::MAX, total: u64::MAX };

    /// With less free space than this the node treats the disk as full. On a small file system it is a twentieth of the
    /// size.
    pub fn reserve(self, min_free_bytes: u64) -> u64 {
        min_free_bytes.min(self.total / 20)
    }
}

/// Truncates a file in memory, or extends it with zeros. Without optimization, `Vec::resize` writes each byte separately.
pub fn resize_file(bytes: &mut Vec<u8>, len: usize) {
    bytes.truncate(len);
    bytes.extend_from_slice(&vec![0; len - bytes.len()]);
}

/// A file addressed by bytes, open for reading and writing by one owner at a time.
#[expect(clippy::len_without_is_empty, reason = "no caller needs to know whether a device is empty")]
pub trait BlockDevice: Debug + Send + Sync + 'static {
    fn len(&self) -> io::Result<u64>;

    /// Fills `out` from `offset`. Reading past the end is an error of kind `UnexpectedEof`.
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()>;

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()>;

    /// Truncates the file or extends it with zeros. The new part may be a hole: writes into it need free space on the
    /// disk.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Extends the file with zeros to `len`, if it is shorter, and allocates space for each byte of it, so that writes
    /// do not fail on a full disk. A file system that writes each change to a new place still needs free space for it.
    ///
    /// Without enough free space the error is `StorageFull`, and the file has its old length and content. A smaller
    /// step may succeed.
    ///
    /// The default is for devices that have no holes.
    fn allocate(&self, len: u64) -> io::Result<()> {
        if len > self.len()? { self.set_len(len) } else { Ok(()) }
    }

    /// Turns a part of the file into a hole, which reads as zeros. The file system may refuse that.
    fn release(&self, offset: u64, len: u64) -> io::Result<()> {
        let _ = (offset, len);
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Space on the file system that holds the file.
    fn space(&self) -> io::Result<DiskSpace> {
        Ok(DiskSpace::UNLIMITED)
    }

    /// Returns when everything written before is on stable storage.
    fn sync(&self) -> io::Result<()>;
}
