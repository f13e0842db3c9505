//! Segments and rollups in the file. redb reads a row as a whole, so they are stored in pieces that fill two pages.
//!
//! The journal's table has only the header of a segment. The table `segments` has the whole value, by (first record,
//! number of the piece). Like a value, each piece can be recognized in a file whose trees are lost:
//!
//! ```text
//!  0  8  magic "MPpiece\x01"         20  4  checksum of the segment's header
//!  8  4  CRC32 of all that follows   24  4  number of the piece
//! 12  8  first record                28  4  bytes that follow
//! ```
//! The index has a segment's row twice: under its class, and under [`SEALED`], where no other values are.

use std::{borrow::Cow, cell::RefCell, collections::VecDeque, ops::Range};

use millpond_core::record::Class;
use redb::{OwnedAccessGuard, ReadOnlyTable, ReadTransaction, ReadableTable, WriteTransaction};

use super::{
    catalog::{self, Segment},
    columns::{Columns, Source},
    segment::COLUMNS_AT,
    tiers::{self, Rollup},
};
use crate::{
    entries::Row,
    fault::Fault,
    index::IndexRow,
    layout::{VALUE_HEADER, ValueHeader, u32_at, u64_at},
    tables::{self, BLOOM, INDEX, SEGMENTS, Table},
};

pub(crate) const MAGIC: [u8; 8] = *b"MPpiece\x01";
pub(crate) const PIECE_HEADER: usize = 32;
pub(crate) const PIECE_BYTES: usize = 8136;
pub(crate) const SEALED: u8 = 0x80;
/// A reader alternates between so many places at most.
const PIECES_KEPT: usize = 6;

/// A piece with a valid checksum.
pub(crate) struct Piece<'a> {
    /// Its first record, and the checksum of its header.
    pub segment: (u64, u32),
    pub number: u32,
    pub content: &'a [u8],
}

impl<'a> Piece<'a> {
    /// Bytes after the piece are ignored.
    pub fn parse(bytes: &'a [u8]) -> Option<Piece<'a>> {
        let (header, rest) = bytes.split_at_checked(PIECE_HEADER)?;
        let content = rest.get(..u32_at(header, 28) as usize)?;
        let is_sound = crc32fast::hash(&bytes[12..PIECE_HEADER + content.len()]) == u32_at(header, 8);
        let piece = Piece { segment: (u64_at(header, 12), u32_at(header, 20)), number: u32_at(header, 24), content };
        (is_sound && header[..8] == MAGIC).then_some(piece)
    }
}

/// Writes a value of any kind, with its row in the index.
pub(crate) fn insert(
    txn: &WriteTransaction,
    class: Class,
    first: u64,
    value: &[u8],
    row: &IndexRow,
) -> Result<(), Fault> {
    let (mut journal, mut index) = (txn.open_table(tables::journal(class))?, txn.open_table(INDEX)?);
    index.insert((class as u8, first), row.encode().as_slice())?;
    if row.facts().is_none() {
        journal.insert(first, value)?;
        return Ok(());
    }
    journal.insert(first, &value[..VALUE_HEADER])?;
    index.insert((SEALED, first), row.encode().as_slice())?;
    let mut pieces = txn.open_table(SEGMENTS)?;
    for (number, content) in (0u32..).zip(value.chunks(PIECE_BYTES)) {
        let (at, len) = (number.to_le_bytes(), (content.len() as u32).to_le_bytes());
        let mut piece = [&MAGIC[..], &[0; 4], &first.to_le_bytes(), &value[76..80], &at, &len, content].concat();
        let crc = crc32fast::hash(&piece[12..]);
        piece[8..12].copy_from_slice(&crc.to_le_bytes());
        pieces.insert((first, number), piece.as_slice())?;
    }
    catalog::changed(txn)
}

/// Removes the values of a class that begin from `first` to `last`.
pub(crate) fn remove(txn: &WriteTransaction, class: Class, first: u64, last: u64) -> Result<(), Fault> {
    let mut index = txn.open_table(INDEX)?;
    txn.open_table(tables::journal(class))?.retain_in(first..=last, |_, _| false)?;
    index.retain_in((class as u8, first)..=(class as u8, last), |_, _| false)?;
    let mut has_segments = false;
    if class == Class::Raw {
        txn.open_table(BLOOM)?.retain_in(first..=last, |_, _| false)?;
        index.retain_in((SEALED, first)..=(SEALED, last), |_, _| {
            has_segments = true;
            false
        })?;
    }
    if has_segments {
        txn.open_table(SEGMENTS)?.retain_in((first, 0)..=(last, u32::MAX), |_, _| false)?;
        catalog::changed(txn)?;
    }
    Ok(())
}

/// Whether the second row of a segment is right. Other values have none.
pub(crate) fn is_listed(
    index: &impl ReadableTable<(u8, u64), &'static [u8]>,
    first: u64,
    row: &IndexRow,
) -> Result<bool, Fault> {
    Ok(row.facts().is_none() || index.get((SEALED, first))?.is_some_and(|listed| listed.value() == row.encode()))
}

/// The whole value for a row of the journal's table. It is too short if a piece is damaged.
pub(crate) fn whole<'a>(txn: &ReadTransaction, row: &'a [u8]) -> Result<Cow<'a, [u8]>, Fault> {
    match ValueHeader::of_segment(row) {
        Some(header) => joined(&txn.open_table(SEGMENTS)?, header.first.0).map(Cow::Owned),
        None => Ok(Cow::Borrowed(row)),
    }
}

pub(crate) fn joined(pieces: &impl ReadableTable<(u64, u32), &'static [u8]>, first: u64) -> Result<Vec<u8>, Fault> {
    let mut value = Vec::new();
    for entry in pieces.range((first, 0)..=(first, u32::MAX))? {
        let (_, row) = entry?;
        let Some(piece) = Piece::parse(row.value()) else { break };
        value.extend_from_slice(piece.content);
    }
    Ok(value)
}

type Guard = OwnedAccessGuard<&'static [u8]>;

enum Place {
    Segment(ReadOnlyTable<(u64, u32), &'static [u8]>, u64),
    Rollup(ReadOnlyTable<&'static [u8], &'static [u8]>, u64),
}

/// Reads a part of a segment or a rollup.
struct Pieces {
    place: Place,
    part: Range<usize>,
    /// The last ones that were used: number, row, and where the content begins.
    kept: RefCell<VecDeque<(u32, Guard, usize)>>,
}

pub(super) fn of_segment(txn: &ReadTransaction, segment: &Segment) -> Result<Columns<'static>, Fault> {
    let place = Place::Segment(txn.open_table(SEGMENTS)?, segment.first);
    Columns::open(Pieces { place, part: COLUMNS_AT..segment.bytes as usize, kept: RefCell::default() })
}

pub(super) fn of_rollup(txn: &ReadTransaction, rollup: &Rollup) -> Result<Columns<'static>, Fault> {
    let place = Place::Rollup(txn.open_table(Table::History.definition())?, rollup.id);
    Columns::open(Pieces { place, part: 0..rollup.bytes as usize, kept: RefCell::default() })
}

impl Pieces {
    fn fetch(&self, number: u32) -> Result<(u32, Guard, usize), Fault> {
        let found = match &self.place {
            Place::Segment(pieces, first) => pieces.get_owned((*first, number))?.and_then(|row| {
                Piece::parse(row.value()).filter(|piece| (piece.segment.0, piece.number) == (*first, number))?;
                Some((number, row, PIECE_HEADER))
            }),
            Place::Rollup(entries, id) => {
                entries.get_owned(tiers::piece_key(*id, number).as_slice())?.and_then(|row| {
                    let Ok(Row::Small { crc, value }) = Row::decode(row.value()) else { return None };
                    let (start, is_sound) = (row.value().len() - value.len(), crc32fast::hash(value) == crc);
                    is_sound.then_some((number, row, start))
                })
            }
        };
        found.ok_or_else(|| Fault::corrupt(format!("piece {number} is missing or does not match its checksum")))
    }
}

impl Source for Pieces {
    fn size(&self) -> usize {
        self.part.len()
    }

    fn read(&self, range: Range<usize>) -> Result<Cow<'_, [u8]>, Fault> {
        let (mut out, mut kept) = (Vec::with_capacity(range.len()), self.kept.borrow_mut());
        while out.len() < range.len() {
            let at = self.part.start + range.start + out.len();
            let (number, offset) = ((at / PIECE_BYTES) as u32, at % PIECE_BYTES);
            let known = kept.iter().position(|piece| piece.0 == number).and_then(|at| kept.remove(at));
            let piece = known.map_or_else(|| self.fetch(number), Ok)?;
            let count = (range.len() - out.len()).min(PIECE_BYTES - offset);
            out.extend_from_slice(piece.1.value()[piece.2..].get(offset..offset + count).ok_or_else(super::malformed)?);
            kept.truncate(PIECES_KEPT - 1);
            kept.push_front(piece);
        }
        Ok(Cow::Owned(out))
    }
}
