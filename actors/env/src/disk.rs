//! Files. Paths are relative to the node's data directory and use `/`.

use std::{
    fmt::Debug,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

pub use millpond_core::disk::{BlockDevice, DiskSpace};

/// Maximum size of a file with passwords, keys or certificates.
pub const CONFIGURED_BYTES_MAX: u64 = 16 << 20;

/// The node's data directory. Calls may block: use them from a [`Worker`](crate::Worker) or before the node runs.
pub trait Disk: Debug + Send + Sync + 'static {
    /// Opens (or creates) a file for random access. It can only be open once: a second call returns `ResourceBusy`.
    fn open(&self, path: &str) -> io::Result<Box<dyn BlockDevice>>;

    /// The content of the file; `None` when it does not exist.
    fn read(&self, path: &str) -> io::Result<Option<Vec<u8>>>;

    /// The content of a file that the configuration names, which may be anywhere on the machine; `None` when it does not
    /// exist. It must be a regular file of at most [`CONFIGURED_BYTES_MAX`].
    fn read_configured(&self, path: &str) -> io::Result<Option<Vec<u8>>> {
        self.read_configured_up_to(path, CONFIGURED_BYTES_MAX)
    }

    /// The same with another limit. The default implementation has no such files.
    fn read_configured_up_to(&self, _path: &str, _bytes_max: u64) -> io::Result<Option<Vec<u8>>> {
        Ok(None)
    }

    /// The absolute path of a file or directory anywhere on the machine, without links and `..`. The default
    /// implementation has no such files.
    fn without_links(&self, _path: &Path) -> io::Result<PathBuf> {
        Err(io::ErrorKind::NotFound.into())
    }

    /// A directory that exists anywhere on the machine, such as the target of backups. The default implementation has no
    /// such directories.
    fn elsewhere(&self, _path: &str) -> io::Result<Arc<dyn Disk>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Replaces the content of the file. It is durable on return. After a crash the file has either the old or the new
    /// content.
    fn write(&self, path: &str, content: &[u8]) -> io::Result<()>;

    /// Renames a file. The change is durable on return.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    fn remove(&self, path: &str) -> io::Result<()>;

    /// Names in a directory, sorted; empty when the directory does not exist.
    fn list(&self, path: &str) -> io::Result<Vec<String>>;

    fn space(&self) -> io::Result<DiskSpace>;

    fn medium(&self) -> Medium {
        Medium::Unknown
    }
}

/// What a disk is made of, with the size of the whole device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Medium {
    /// An SD card, eMMC memory, or anything at a USB port.
    Card {
        bytes: u64,
    },
    /// An SSD, or the disk of a virtual machine.
    Ssd {
        bytes: u64,
    },
    /// Writes do not wear it: a hard disk, or memory.
    Lasting,
    Unknown,
}

impl Medium {
    /// How much can be written to cheap flash memory of this kind before it fails.
    pub fn life_bytes(self) -> Option<u64> {
        match self {
            Medium::Card { bytes } => Some(bytes.saturating_mul(300)),
            Medium::Ssd { bytes } => Some(bytes.saturating_mul(600)),
            Medium::Lasting | Medium::Unknown => None,
        }
    }
}
