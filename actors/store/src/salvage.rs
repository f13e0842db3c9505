//! Finds values of the journal in a file without using its trees.

use std::{collections::BTreeMap, io};

use millpond_core::disk::BlockDevice;

use crate::{
    history::stored::{self, PIECE_BYTES, PIECE_HEADER, Piece},
    layout::{MAGIC, VALUE_HEADER, Value, ValueHeader},
};

const CHUNK: usize = 1 << 20;
/// A file that redb started to create and did not finish is smaller than this.
const UNFINISHED_BYTES_MAX: u64 = 16 << 20;

/// Empties a file whose creation was interrupted by a crash. Does not change other files.
pub(crate) fn clear_unfinished(device: &dyn BlockDevice) -> io::Result<()> {
    if is_unfinished(device)? {
        device.set_len(0)?;
        device.sync()?;
    }
    Ok(())
}

/// Whether a file is empty or has lost its content: its first bytes are zero, and it contains no value.
///
/// # Errors
/// When it cannot be read.
pub fn is_blank(file: &crate::OpenDevice) -> Result<bool, crate::OpenError> {
    let check = || {
        let device = file()?;
        Ok(device.len()? == 0 || is_unfinished(device.as_ref())?)
    };
    check().map_err(crate::OpenError::Device)
}

/// Whether redb started to create the file and did not finish: it is small, its first bytes are zero, and it contains
/// no value.
pub(crate) fn is_unfinished(device: &dyn BlockDevice) -> io::Result<bool> {
    let len = device.len()?;
    if len == 0 || len > UNFINISHED_BYTES_MAX {
        return Ok(false);
    }
    let mut magic = [0; 8];
    let there = magic.len().min(len as usize);
    device.read(0, &mut magic[..there])?;
    let mut values = 0;
    if magic == [0; 8] {
        scan(device, |_, _| values += 1)?;
        values += segments(device)?.len();
    }
    Ok(magic == [0; 8] && values == 0)
}

/// Calls `each` with position and header of every complete value in the file, committed or not, in the order of
/// positions.
pub(crate) fn scan(device: &dyn BlockDevice, mut each: impl FnMut(u64, ValueHeader)) -> io::Result<()> {
    let len = device.len()?;
    let mut buffer = vec![0; CHUNK];
    let (mut start, mut value) = (0u64, Vec::new());
    while start + VALUE_HEADER as u64 <= len {
        let there = (len - start).min(CHUNK as u64) as usize;
        let mut resume = start + there as u64 - (VALUE_HEADER as u64 - 1).min(there as u64 - 1);
        if read_lossy(device, start, &mut buffer[..there]) {
            let mut at = 0;
            while let Some(found) = find(&buffer[at..there], &MAGIC) {
                let place = start + (at + found) as u64;
                at += found + 1;
                if let Some(header) = read_at(device, place, &mut value) {
                    each(place, header);
                    let end = place + header.value_bytes();
                    resume = resume.max(end);
                    at = (end - start).min(there as u64) as usize;
                }
            }
        }
        start = resume.max(start + 1);
    }
    Ok(())
}

/// The complete segments in the file, committed or not, each with the positions of its pieces.
pub(crate) fn segments(device: &dyn BlockDevice) -> io::Result<Vec<(ValueHeader, Vec<u64>)>> {
    let (len, mut buffer) = (device.len()?, vec![0; CHUNK + PIECE_HEADER + PIECE_BYTES]);
    let mut found: BTreeMap<_, BTreeMap<u32, u64>> = BTreeMap::new();
    for start in (0..len).step_by(CHUNK) {
        let (there, mut at) = ((len - start).min(buffer.len() as u64) as usize, 0);
        read_lossy(device, start, &mut buffer[..there]);
        while let Some(next) = find(&buffer[at..there], &stored::MAGIC) {
            if let Some(piece) = Piece::parse(&buffer[at + next..there]) {
                found.entry(piece.segment).or_default().insert(piece.number, start + (at + next) as u64);
            }
            at += next + 1;
        }
    }
    let all = found.into_values().map(|places| places.into_values().collect::<Vec<_>>());
    Ok(all.filter_map(|places| Some((Value::parse(&read_pieces(device, &places)).ok()?.header, places))).collect())
}

/// Joins the pieces at these positions, as far as they can be read.
pub(crate) fn read_pieces(device: &dyn BlockDevice, places: &[u64]) -> Vec<u8> {
    let (mut value, mut buffer) = (Vec::new(), vec![0; PIECE_HEADER + PIECE_BYTES]);
    for place in places {
        let there = device.len().unwrap_or(0).saturating_sub(*place).min(buffer.len() as u64) as usize;
        read_lossy(device, *place, &mut buffer[..there]);
        value.extend_from_slice(Piece::parse(&buffer[..there]).map_or(&[], |piece| piece.content));
    }
    value
}

/// Reads the value at a position into `value`; `None` when there is no complete one.
pub(crate) fn read_at(device: &dyn BlockDevice, place: u64, value: &mut Vec<u8>) -> Option<ValueHeader> {
    value.resize(VALUE_HEADER, 0);
    device.read(place, value).ok()?;
    let header = ValueHeader::decode(value).ok()?;
    let bytes = header.value_bytes();
    if place.checked_add(bytes)? > device.len().ok()? {
        return None;
    }
    value.resize(bytes as usize, 0);
    device.read(place, value).ok()?;
    Value::parse(value).ok().map(|value| value.header)
}

/// Fills `out`. Unreadable sectors become zeros. Returns false when nothing could be read.
fn read_lossy(device: &dyn BlockDevice, offset: u64, out: &mut [u8]) -> bool {
    if device.read(offset, out).is_ok() {
        return true;
    }
    let mut any = false;
    for (i, sector) in out.chunks_mut(4096).enumerate() {
        match device.read(offset + i as u64 * 4096, sector) {
            Ok(()) => any = true,
            Err(_) => sector.fill(0),
        }
    }
    any
}

fn find(haystack: &[u8], needle: &[u8; 8]) -> Option<usize> {
    let mut at = 0;
    while let Some(found) = haystack.get(at..)?.iter().position(|byte| *byte == needle[0]) {
        at += found;
        if haystack[at..].starts_with(needle) {
            return Some(at);
        }
        at += 1;
    }
    None
}
