//! Reads the log that a release up to 0.3 has left after a crash. It has only commits of the journal.
//!
//! ```text
//! entries in their order, each from a multiple of 4096 bytes on; numbers are little-endian
//!  0  4  magic "MPL\x01"
//!  4  4  bytes of the commit
//!  8  8  number
//! 16  4  opening of the store that wrote it
//! 20  4  CRC32 of origin, incarnation, bytes 4 to 20, and the commit
//! 24  …  commit, described in entry.rs
//! ```

use bytes::Bytes;

use super::{Entry, Owner, sectors::SECTOR};
use crate::layout::{u32_at, u64_at};

const MAGIC: [u8; 4] = *b"MPL\x01";
const HEADER: usize = 24;

pub(super) fn is_format_of(file: &[u8]) -> bool {
    file.starts_with(&MAGIC)
}

/// The entries from the beginning of the file, as far as they are complete and in order.
pub(super) fn entries(file: &[u8], owner: Owner) -> Vec<Entry> {
    let mut entries = Vec::<Entry>::new();
    let mut at = 0;
    while let Some(entry) = file.get(at..).and_then(|rest| parse(rest, owner)) {
        if entries.last().is_some_and(|last| last.number + 1 != entry.number) {
            break;
        }
        at += (HEADER + entry.commit.len()).next_multiple_of(SECTOR);
        entries.push(entry);
    }
    entries
}

fn parse(bytes: &[u8], owner: Owner) -> Option<Entry> {
    let header = bytes.get(..HEADER).filter(|header| is_format_of(header))?;
    let commit = bytes.get(HEADER..)?.get(..u32_at(header, 4) as usize)?;
    let mut hasher = crc32fast::Hasher::new();
    for part in [&owner.origin.0, owner.incarnation.0.to_le_bytes().as_slice(), &header[4..20], commit] {
        hasher.update(part);
    }
    let commit = Bytes::copy_from_slice(commit);
    let entry = Entry { number: u64_at(header, 8), opening: u32_at(header, 16), commit, form: Default::default() };
    (hasher.finalize() == u32_at(header, 20)).then_some(entry)
}

#[cfg(test)]
mod tests {
    use millpond_core::record::{Class, RecordKind};

    use super::*;
    use crate::{
        Commit, Store,
        log::sectors,
        testing::{Dice, Disk, ORIGIN, append, small_options},
    };

    fn encoded(owner: Owner, entry: &Entry) -> Vec<u8> {
        let length = (entry.commit.len() as u32).to_le_bytes();
        let fields = [length.as_slice(), &entry.number.to_le_bytes(), &entry.opening.to_le_bytes()].concat();
        let checked = [&owner.origin.0, owner.incarnation.0.to_le_bytes().as_slice(), &fields, &entry.commit].concat();
        [&MAGIC, fields.as_slice(), &crc32fast::hash(&checked).to_le_bytes(), &entry.commit].concat()
    }

    #[test]
    fn the_commits_that_an_earlier_release_has_only_in_its_log_are_kept() {
        let file = Disk::default();
        let log = file.beside();
        let open = || Store::open_with_log(file.opener(), log.opener(), small_options(), ORIGIN).unwrap().0;
        let crash = |store: Store| {
            file.crash_in(0);
            drop(store);
            [&file, &log].iter().for_each(|disk| disk.restart(&mut Dice(1)));
        };
        let commit = Commit { records: vec![append(RecordKind::Events, "a reading")], ..Commit::default() };
        let mut store = open();
        (0..3).for_each(|_| drop(store.commit(&commit).unwrap()));
        crash(store);
        let device = log.opener()().unwrap();
        for frame in sectors::decode(&log.bytes()).0 {
            let (owner, entry) = &frame.entries[0];
            device.write((frame.sectors[0] * SECTOR) as u64, &encoded(*owner, entry)).unwrap();
        }
        device.sync().unwrap();
        drop(device);
        assert!(is_format_of(&log.bytes()));

        let mut store = open();
        store.commit(&commit).unwrap();
        crash(store);
        assert_eq!(open().usage().class(Class::Raw).records, 4);
    }
}
