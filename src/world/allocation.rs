//! Disk space for files that are written in place.

use std::{
    fs::File,
    io,
    os::{
        fd::AsRawFd,
        unix::fs::{FileExt, MetadataExt},
    },
};

use super::os;

/// On a file system that cannot allocate, a file grows by writing zeros. A larger step would stop the journal for too long.
const ZEROS_MAX: u64 = 64 << 20;
const CHUNK: usize = 1 << 20;
/// As in `linux/fs.h`.
const FS_NOCOW_FL: libc::c_int = 0x0080_0000;

/// Asks the file system to overwrite data where it is. Btrfs would otherwise need free space for each change, and a file on a
/// full disk could not even be opened. This works only while the file is empty. Other file systems refuse it, and do not need it.
pub fn write_in_place(file: &File) {
    let mut flags: libc::c_int = 0;
    // SAFETY: the descriptor is open; the kernel reads and writes an int, for which `flags` has room.
    unsafe {
        if libc::ioctl(file.as_raw_fd(), libc::FS_IOC_GETFLAGS, &mut flags) == 0 {
            flags |= FS_NOCOW_FL;
            libc::ioctl(file.as_raw_fd(), libc::FS_IOC_SETFLAGS, &flags);
        }
    }
}

/// Implements [`BlockDevice::allocate`](millpond_env::BlockDevice::allocate). Without enough space, the file keeps its
/// length and gains no space.
///
/// This does not call `posix_fallocate`: where the file system cannot allocate, glibc writes to each block of the range, in one
/// call that may last for minutes.
pub fn allocate(file: &File, len: u64) -> io::Result<()> {
    let found = file.metadata()?;
    let before = found.len();
    let missing = before.saturating_sub(found.blocks() * 512);
    let (space, free_for_root) = os::file_space(file)?;
    // A failing call first allocates all free space, and the holes that it filled would stay allocated.
    if missing > space.free || len.saturating_sub(before) > free_for_root {
        return Err(io::ErrorKind::StorageFull.into());
    }
    if missing > 0 {
        match fallocate(file, 0, 0, before) {
            // Which parts are holes is not known there, and their content must stay.
            Err(error) if is_unsupported(&error) => {}
            result => result?,
        }
    }
    if len <= before {
        return Ok(());
    }
    let extended = match fallocate(file, 0, before, len - before) {
        Err(error) if is_unsupported(&error) => write_zeros(file, before, len),
        result => result,
    };
    if extended.is_err() {
        // A part may be allocated beyond the length. Truncation frees it, but only if the file becomes shorter.
        file.set_len(len)?;
        file.set_len(before)?;
    }
    extended
}

/// Turns a part of the file into a hole.
pub fn release(file: &File, from: u64, bytes: u64) -> io::Result<()> {
    fallocate(file, libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_KEEP_SIZE, from, bytes)
}

fn fallocate(file: &File, mode: libc::c_int, from: u64, bytes: u64) -> io::Result<()> {
    #[cfg(not(target_env = "gnu"))]
    use libc::{fallocate, off_t};
    #[cfg(target_env = "gnu")]
    use libc::{fallocate64 as fallocate, off64_t as off_t};
    loop {
        // SAFETY: the descriptor is open, and the call takes no pointers.
        if unsafe { fallocate(file.as_raw_fd(), mode, from as off_t, bytes as off_t) } == 0 {
            return Ok(());
        }
        let error = io::Error::last_os_error();
        if error.kind() != io::ErrorKind::Interrupted {
            return Err(error);
        }
    }
}

fn is_unsupported(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EOPNOTSUPP | libc::ENOSYS))
}

fn write_zeros(file: &File, from: u64, to: u64) -> io::Result<()> {
    if to - from > ZEROS_MAX {
        return Err(io::ErrorKind::StorageFull.into());
    }
    let zeros = vec![0; CHUNK];
    let mut at = from;
    while at < to {
        let step = (to - at).min(CHUNK as u64);
        file.write_all_at(&zeros[..step as usize], at)?;
        at += step;
    }
    Ok(())
}
