//! The file of the log. A *frame* has the entries of one write, in sectors anywhere in the file.
//!
//! ```text
//! a sector; numbers are little-endian         an entry of a frame
//!  0  4  magic "MPL\x02"                       0 16  origin
//!  4  4  CRC32 of all that follows            16  4  incarnation
//!  8  8  number of the frame                  20  1  1 for a replica, plus 2 if packed, plus 4 for a segment
//! 16  2  place in the frame, from 0           21  8  number
//! 18  2  sectors of the frame                 29  4  opening of the store that wrote it
//! 20  2  bytes of content                     33  4  bytes of the commit
//! 22  …  content                              37  …  commit, described in entry.rs
//! ```
//!
//! Each sector begins with a header, so nothing that a device has sent is ever taken for one.

use std::collections::BTreeMap;

use bytes::Bytes;
use millpond_core::ids::{Incarnation, Origin};

use super::{Entry, Form, Owner};
use crate::layout::{u32_at, u64_at};

pub(super) const SECTOR: usize = 4096;
pub(super) const HEADER: usize = 22;
const MAGIC: [u8; 4] = *b"MPL\x02";
const ENTRY_HEADER: usize = 37;
const PACKED: u8 = 2;
const SEGMENT: u8 = 4;

/// A frame of which all sectors were found.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Frame {
    pub sectors: Vec<usize>,
    pub entries: Vec<(Owner, Entry)>,
}

/// Adds an entry to the content of a frame.
pub(super) fn push(content: &mut Vec<u8>, owner: Owner, entry: &Entry) {
    content.extend_from_slice(&owner.origin.0);
    content.extend_from_slice(&owner.incarnation.0.to_le_bytes());
    let packed = if entry.form.is_packed { PACKED } else { 0 };
    let segment = if entry.form.is_segment { SEGMENT } else { 0 };
    content.push(u8::from(owner.is_replica) | packed | segment);
    content.extend_from_slice(&entry.number.to_le_bytes());
    content.extend_from_slice(&entry.opening.to_le_bytes());
    content.extend_from_slice(&(entry.commit.len() as u32).to_le_bytes());
    content.extend_from_slice(&entry.commit);
}

/// The sectors for a frame with one commit of this size.
pub(super) fn needed_for(bytes: usize) -> usize {
    (ENTRY_HEADER + bytes).div_ceil(SECTOR - HEADER)
}

/// The beginnings of the sectors of a frame.
pub(super) fn encode(number: u64, content: &[u8]) -> impl ExactSizeIterator<Item = Vec<u8>> {
    let pieces = content.chunks(SECTOR - HEADER);
    let count = pieces.len();
    pieces.enumerate().map(move |(place, piece)| {
        let mut sector = Vec::with_capacity(HEADER + piece.len());
        sector.extend_from_slice(&MAGIC);
        sector.extend_from_slice(&[0; 4]);
        sector.extend_from_slice(&number.to_le_bytes());
        for field in [place, count, piece.len()] {
            sector.extend_from_slice(&(field as u16).to_le_bytes());
        }
        sector.extend_from_slice(piece);
        let checksum = crc32fast::hash(&sector[8..]);
        sector[4..8].copy_from_slice(&checksum.to_le_bytes());
        sector
    })
}

/// The complete frames of a file in their order, and the greatest number of any frame.
pub(super) fn decode(file: &[u8]) -> (Vec<Frame>, u64) {
    let mut found = BTreeMap::<u64, Vec<Piece<'_>>>::new();
    for piece in file.chunks(SECTOR).enumerate().filter_map(|(sector, bytes)| Piece::of(sector, bytes)) {
        found.entry(piece.frame).or_default().push(piece);
    }
    let last = found.last_key_value().map_or(0, |(number, _)| *number);
    (found.into_values().filter_map(frame_of).collect(), last)
}

struct Piece<'a> {
    sector: usize,
    frame: u64,
    place: usize,
    count: usize,
    content: &'a [u8],
}

impl Piece<'_> {
    fn of(sector: usize, bytes: &[u8]) -> Option<Piece<'_>> {
        let header = bytes.get(..HEADER).filter(|header| header[..4] == MAGIC)?;
        let field = |at: usize| usize::from(u16::from_le_bytes([header[at], header[at + 1]]));
        let checked = bytes.get(8..HEADER + field(20)).filter(|all| crc32fast::hash(all) == u32_at(header, 4))?;
        let content = &checked[HEADER - 8..];
        Some(Piece { sector, frame: u64_at(header, 8), place: field(16), count: field(18), content })
    }
}

fn frame_of(mut pieces: Vec<Piece<'_>>) -> Option<Frame> {
    pieces.sort_by_key(|piece| piece.place);
    if !pieces.iter().enumerate().all(|(place, piece)| piece.place == place && piece.count == pieces.len()) {
        return None;
    }
    let content = Vec::from_iter(pieces.iter().flat_map(|piece| piece.content).copied());
    let mut entries = Vec::new();
    let mut rest = content.as_slice();
    while !rest.is_empty() {
        let (header, after) = rest.split_at_checked(ENTRY_HEADER)?;
        let (commit, after) = after.split_at_checked(u32_at(header, 33) as usize)?;
        let origin = Origin(*header.first_chunk()?);
        let owner = Owner { origin, incarnation: Incarnation(u32_at(header, 16)), is_replica: header[20] & 1 == 1 };
        let commit = Bytes::copy_from_slice(commit);
        let form = Form { is_packed: header[20] & PACKED != 0, is_segment: header[20] & SEGMENT != 0 };
        entries.push((owner, Entry { number: u64_at(header, 21), opening: u32_at(header, 29), commit, form }));
        rest = after;
    }
    Some(Frame { sectors: pieces.iter().map(|piece| piece.sector).collect(), entries })
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    const OWNER: Owner = Owner { origin: Origin([7; 16]), incarnation: Incarnation(2), is_replica: true };

    fn file_of(entries: &[(Owner, Entry)]) -> Vec<u8> {
        let mut content = Vec::new();
        entries.iter().for_each(|(owner, entry)| push(&mut content, *owner, entry));
        let mut sectors = Vec::from_iter(encode(9, &content));
        sectors.iter_mut().for_each(|sector| sector.resize(SECTOR, 0));
        sectors.reverse();
        sectors.concat()
    }

    proptest! {
        #[test]
        fn a_frame_is_read_whole_or_not_at_all(
            commits in vec(vec(any::<u8>(), 0..6000), 1..4),
            damaged: prop::sample::Index,
        ) {
            let entry = |(commit, number)| (OWNER, Entry { number, opening: 3, commit: Bytes::from(commit), form: Form { is_packed: number == 2, is_segment: number == 3 } });
            let entries = Vec::from_iter(commits.into_iter().zip(1..).map(entry));
            let mut file = file_of(&entries);
            let (frames, last) = decode(&file);
            prop_assert_eq!(last, 9);
            prop_assert_eq!(&frames[0].entries, &entries);
            let at = damaged.index(file.len());
            file[at] ^= 1;
            prop_assert!(decode(&file).0.iter().all(|frame| frame.entries == entries));
        }
    }

    #[test]
    fn a_payload_that_looks_like_a_sector_is_never_read_as_one() {
        let forged = file_of(&[(
            OWNER,
            Entry { number: 2, opening: 0, commit: Bytes::from_static(b"forged"), form: Form::default() },
        )]);
        for padding in SECTOR - 2 * (HEADER + ENTRY_HEADER)..SECTOR {
            let commit = [&vec![0; padding], &forged[..100]].concat().into();
            let file = file_of(&[(OWNER, Entry { number: 1, opening: 0, commit, form: Form::default() })]);
            assert_eq!(decode(&file[..SECTOR]).0, []);
        }
    }
}
