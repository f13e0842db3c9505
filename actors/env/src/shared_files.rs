//! Which files of the machine the entries of a site may name.
//!
//! Administrators and clouds write those entries over the network, and the node sends the content of some files to the
//! server of the entry. So only the node's own configuration file can allow a folder.

use std::{
    io,
    path::{Component, Path, PathBuf},
};

use crate::Disk;

#[derive(Clone, Debug, Default)]
pub struct SharedFiles {
    /// The value of `node.shared_files`.
    pub folders: Vec<PathBuf>,
    /// The data directory. None of its files is shared, even if it lies in one of the folders.
    pub data: PathBuf,
}

impl SharedFiles {
    /// Whether an entry may name this path. [`resolve`](Self::resolve) checks its links when the node reads it.
    pub fn allows(&self, path: &str) -> bool {
        let path = Path::new(path);
        let goes_up = path.components().any(|part| part == Component::ParentDir);
        self.covers(path) && !goes_up && !is_below(path, &self.data)
    }

    /// The path to read: for one in a shared folder, that of the file behind its links. Only the node's own configuration
    /// can name other paths, which stay as they are. Blocks.
    ///
    /// # Errors
    /// Also when the file is outside of the folders, or in the data directory.
    pub fn resolve(&self, disk: &dyn Disk, path: &str) -> io::Result<String> {
        if !self.covers(Path::new(path)) {
            return Ok(path.to_owned());
        }
        let file = disk.without_links(Path::new(path))?;
        let has_file = |folder: &PathBuf| disk.without_links(folder).is_ok_and(|folder| file.starts_with(folder));
        if !self.folders.iter().any(has_file) {
            return Err(io::Error::other("a link leads out of the folders in `node.shared_files`"));
        }
        if file.starts_with(disk.without_links(&self.data)?) {
            return Err(io::Error::other("it is in the data directory, which `node.shared_files` cannot allow"));
        }
        file.into_os_string().into_string().map_err(|_| io::ErrorKind::InvalidFilename.into())
    }

    fn covers(&self, path: &Path) -> bool {
        self.folders.iter().any(|folder| is_below(path, folder))
    }
}

/// Compares the paths as they are written.
fn is_below(path: &Path, folder: &Path) -> bool {
    let plain = |path: &Path| path.components().filter(|part| *part != Component::CurDir).collect::<PathBuf>();
    path.is_absolute() == folder.is_absolute() && plain(path).starts_with(plain(folder))
}
