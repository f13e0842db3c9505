//! The node's data directory.
#![expect(clippy::disallowed_methods, reason = "these are the files behind Env")]

use std::{
    fs::{self, File, OpenOptions, TryLockError},
    io::{self, Read, Write},
    os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, fchown},
    path::{Component, Path, PathBuf},
    sync::Arc,
};

use millpond_env::{BlockDevice, Disk, DiskSpace, Medium};

use super::{
    allocation,
    os::{self, Owner, parent, sync_dir},
};

/// All files lie below one directory and are readable by their owner only. What root creates there belongs to the owner of the
/// directory, so that a node can read what an operator changed.
#[derive(Debug)]
pub struct Directory {
    root: PathBuf,
}

impl Directory {
    pub fn new(root: &Path) -> Directory {
        Directory { root: root.to_owned() }
    }

    /// Opens a file only for reading, even if a node is using it.
    pub fn open_unlocked(&self, path: &str) -> io::Result<Box<dyn BlockDevice>> {
        Ok(Box::new(OpenFile { file: File::open(self.path(path)?)? }))
    }

    fn path(&self, path: &str) -> io::Result<PathBuf> {
        let path = Path::new(path);
        if path.components().all(|part| matches!(part, Component::Normal(_) | Component::CurDir)) {
            Ok(self.root.join(path))
        } else {
            let reason = format!("{} leads out of the data directory", path.display());
            Err(io::Error::new(io::ErrorKind::InvalidInput, reason))
        }
    }

    /// Creates the missing directories between the data directory and the file.
    fn make_place(&self, path: &Path) -> io::Result<Option<Owner>> {
        os::create_private_dir(&self.root)?;
        let owner = Owner::of(&self.root)?;
        os::create_dirs(parent(path), owner, &mut sync_dir)?;
        Ok(owner)
    }
}

/// Opens the file for writing, and creates it if it is missing.
fn create(options: &mut OpenOptions, path: &Path, owner: Option<Owner>) -> io::Result<File> {
    let file = options.write(true).create(true).mode(0o600).open(path)?;
    if let Some(Owner { user, group }) = owner
        && file.metadata()?.uid() == 0
    {
        fchown(&file, Some(user), Some(group))?;
    }
    Ok(file)
}

/// Opens the temporary file of a write, empty and locked.
///
/// All writers of a file share it, such as a running node and a command. Its name is fixed, so that power cuts leave one at most.
fn lock_draft(path: &Path, owner: Option<Owner>) -> io::Result<File> {
    loop {
        let file = create(OpenOptions::new().truncate(false), path, owner)?;
        file.lock()?;
        // The writer that held the lock has renamed the file, unless it failed.
        let is_still_draft = match fs::metadata(path) {
            Ok(named) => named.ino() == file.metadata()?.ino(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => false,
            Err(error) => return Err(error),
        };
        if is_still_draft {
            file.set_len(0)?;
            return Ok(file);
        }
    }
}

fn found(read: io::Result<Vec<u8>>) -> io::Result<Option<Vec<u8>>> {
    match read {
        Ok(content) => Ok(Some(content)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn read_up_to(path: &str, bytes_max: u64) -> io::Result<Vec<u8>> {
    // A pipe or a device can block forever, already when it is opened.
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let mut content = Vec::new();
    File::open(path)?.take(bytes_max.saturating_add(1)).read_to_end(&mut content)?;
    if content.len() as u64 > bytes_max {
        return Err(io::Error::other(format!("it is larger than {bytes_max} bytes")));
    }
    Ok(content)
}

impl Disk for Directory {
    fn open(&self, path: &str) -> io::Result<Box<dyn BlockDevice>> {
        let path = self.path(path)?;
        let is_new = !path.exists();
        let owner = if is_new { self.make_place(&path)? } else { None };
        let file = create(OpenOptions::new().read(true).truncate(false), &path, owner)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let reason = format!("{} is in use by another process", path.display());
                return Err(io::Error::new(io::ErrorKind::ResourceBusy, reason));
            }
            Err(TryLockError::Error(error)) => return Err(error),
        }
        if is_new {
            allocation::write_in_place(&file);
            sync_dir(parent(&path))?;
        }
        Ok(Box::new(OpenFile { file }))
    }

    fn read(&self, path: &str) -> io::Result<Option<Vec<u8>>> {
        found(fs::read(self.path(path)?))
    }

    fn read_configured_up_to(&self, path: &str, bytes_max: u64) -> io::Result<Option<Vec<u8>>> {
        found(read_up_to(path, bytes_max))
    }

    fn without_links(&self, path: &Path) -> io::Result<PathBuf> {
        fs::canonicalize(path)
    }

    fn elsewhere(&self, path: &str) -> io::Result<Arc<dyn Disk>> {
        if !fs::metadata(path)?.is_dir() {
            return Err(io::ErrorKind::NotADirectory.into());
        }
        Ok(Arc::new(Directory::new(Path::new(path))))
    }

    fn write(&self, path: &str, content: &[u8]) -> io::Result<()> {
        let path = self.path(path)?;
        let owner = self.make_place(&path)?;
        let mut draft = path.clone().into_os_string();
        draft.push(".new");
        let mut file = lock_draft(Path::new(&draft), owner)?;
        file.write_all(content)?;
        file.sync_all()?;
        fs::rename(&draft, &path)?;
        sync_dir(parent(&path))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let (from, to) = (self.path(from)?, self.path(to)?);
        self.make_place(&to)?;
        fs::rename(&from, &to)?;
        sync_dir(parent(&to))?;
        if parent(&from) != parent(&to) { sync_dir(parent(&from)) } else { Ok(()) }
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        let path = self.path(path)?;
        fs::remove_file(&path)?;
        sync_dir(parent(&path))
    }

    fn list(&self, path: &str) -> io::Result<Vec<String>> {
        let entries = match fs::read_dir(self.path(path)?) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => return Err(error),
        };
        let mut names = Vec::new();
        for entry in entries {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.sort();
        Ok(names)
    }

    fn space(&self) -> io::Result<DiskSpace> {
        os::disk_space(&self.root)
    }

    fn medium(&self) -> Medium {
        super::medium(Path::new("/"), &self.root)
    }
}

/// An open file that no other process can open until this is dropped. The kernel's lock also ends with the process.
#[derive(Debug)]
struct OpenFile {
    file: File,
}

impl BlockDevice for OpenFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(out, offset)
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.file.write_all_at(data, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        allocation::allocate(&self.file, len)
    }

    fn release(&self, offset: u64, len: u64) -> io::Result<()> {
        allocation::release(&self.file, offset, len)
    }

    fn space(&self) -> io::Result<DiskSpace> {
        Ok(os::file_space(&self.file)?.0)
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configured_file_is_read_up_to_a_limit() {
        let dir = tempfile::tempdir().unwrap();
        let disk = Directory::new(dir.path());
        disk.write("password", b"pond").unwrap();
        let path = dir.path().join("password").display().to_string();
        assert_eq!(disk.read_configured_up_to(&path, 4).unwrap(), Some(b"pond".to_vec()));
        assert!(disk.read_configured_up_to(&path, 3).is_err());
        assert!(disk.read_configured("/dev/zero").is_err());
    }

    #[test]
    fn no_link_leads_out_of_the_shared_folders_or_into_the_data_directory() {
        let dir = tempfile::tempdir().unwrap();
        let disk = Directory::new(dir.path());
        for name in ["shared/password", "shared/data/admin.token", "other/password"] {
            disk.write(name, b"pond").unwrap();
        }
        let folder = dir.path().join("shared");
        let shared = millpond_env::SharedFiles { folders: vec![folder.clone()], data: folder.join("data") };
        let links =
            [("in", "password", true), ("out", "../other/password", false), ("token", "data/admin.token", false)];
        for (name, target, is_read) in links {
            let link = folder.join(name);
            std::os::unix::fs::symlink(target, &link).unwrap();
            assert_eq!(shared.resolve(&disk, link.to_str().unwrap()).is_ok(), is_read, "{name}");
        }
    }

    #[test]
    fn a_file_has_one_owner_at_a_time() {
        let dir = tempfile::tempdir().unwrap();
        let disk = Directory::new(dir.path());
        let first = disk.open("journal.redb").unwrap();
        assert_eq!(disk.open("journal.redb").unwrap_err().kind(), io::ErrorKind::ResourceBusy);
        drop(first);
        disk.open("journal.redb").unwrap();
    }

    #[test]
    fn a_block_device_keeps_what_was_written_where() {
        let dir = tempfile::tempdir().unwrap();
        let disk = Directory::new(dir.path());
        let device = disk.open("sub/device").unwrap();
        device.write(4096, b"pond").unwrap();
        assert_eq!(device.len().unwrap(), 4100);
        let mut out = [0; 4];
        device.read(4096, &mut out).unwrap();
        assert_eq!(&out, b"pond");
        assert_eq!(device.read(4098, &mut out).unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
        device.set_len(10).unwrap();
        device.sync().unwrap();
        assert_eq!(device.len().unwrap(), 10);
    }

    #[test]
    fn concurrent_writers_of_a_file_leave_the_content_of_one() {
        let dir = tempfile::tempdir().unwrap();
        std::thread::scope(|scope| {
            for length in 1..=8 {
                // Each has a directory of its own, as another process has.
                let disk = Directory::new(dir.path());
                scope.spawn(move || (0..10).for_each(|_| disk.write("a", &vec![length; length.into()]).unwrap()));
            }
        });
        let content = Directory::new(dir.path()).read("a").unwrap().unwrap();
        assert_eq!(content, vec![content[0]; content[0].into()]);
    }

    #[test]
    fn whole_files_are_replaced_moved_listed_and_removed() {
        let dir = tempfile::tempdir().unwrap();
        let disk = Directory::new(dir.path());
        assert_eq!(disk.read("a").unwrap(), None);
        assert!(disk.list("keys").unwrap().is_empty());
        disk.write("keys/a", b"one").unwrap();
        disk.write("keys/a", b"two").unwrap();
        assert_eq!(disk.read("keys/a").unwrap().as_deref(), Some(&b"two"[..]));
        disk.rename("keys/a", "old/b").unwrap();
        assert_eq!((disk.list("keys").unwrap(), disk.list("old").unwrap()), (vec![], vec!["b".to_owned()]));
        disk.remove("old/b").unwrap();
        assert_eq!(disk.read("old/b").unwrap(), None);
    }

    #[test]
    fn no_path_leads_out_of_the_directory() {
        let dir = tempfile::tempdir().unwrap();
        let disk = Directory::new(dir.path());
        for path in ["../x", "/etc/passwd", "a/../../x"] {
            assert_eq!(disk.read(path).unwrap_err().kind(), io::ErrorKind::InvalidInput, "{path}");
        }
    }

    #[test]
    fn files_are_for_their_owner_only() {
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().unwrap();
        Directory::new(dir.path()).write("keys/token", b"secret").unwrap();
        let mode = |path: &str| fs::metadata(dir.path().join(path)).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode("keys"), mode("keys/token")), (0o700, 0o600));
    }

    #[test]
    #[ignore = "needs root"]
    fn what_root_creates_belongs_to_the_owner_of_the_data() {
        let dir = tempfile::tempdir().unwrap();
        let owner = |path: &str| {
            let found = fs::metadata(dir.path().join(path)).unwrap();
            (found.uid(), found.gid())
        };
        std::os::unix::fs::chown(dir.path(), Some(61234), Some(61235)).unwrap();
        let disk = Directory::new(dir.path());
        disk.write("identity/keys/a", b"secret").unwrap();
        disk.rename("identity/keys/a", "old/a").unwrap();
        drop(disk.open("replicas/b").unwrap());
        for path in ["identity", "identity/keys", "old", "old/a", "replicas", "replicas/b"] {
            assert_eq!(owner(path), (61234, 61235), "{path}");
        }
        // A file that another of root's programs left is replaced.
        fs::write(dir.path().join("old/a"), b"").unwrap();
        disk.write("old/a", b"new").unwrap();
        assert_eq!(owner("old/a"), (61234, 61235));
    }

    #[test]
    fn allocated_space_is_there_and_without_enough_of_it_the_file_stays() {
        let dir = tempfile::tempdir().unwrap();
        let disk = Directory::new(dir.path());
        let device = disk.open("device").unwrap();
        device.write(0, b"pond").unwrap();
        device.set_len(1 << 20).unwrap();
        device.allocate(2 << 20).unwrap();
        assert_eq!(device.len().unwrap(), 2 << 20);
        assert!(fs::metadata(dir.path().join("device")).unwrap().blocks() * 512 >= 2 << 20);
        let too_much = device.space().unwrap().total * 2;
        assert_eq!(device.allocate(too_much).unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert_eq!(device.len().unwrap(), 2 << 20);
        let mut out = [0; 5];
        device.read(0, &mut out).unwrap();
        assert_eq!(&out, b"pond\0");
    }

    #[test]
    fn space_is_that_of_the_file_system() {
        let dir = tempfile::tempdir().unwrap();
        let space = Directory::new(dir.path()).space().unwrap();
        assert!(space.free > 0 && space.free <= space.total);
    }
}
