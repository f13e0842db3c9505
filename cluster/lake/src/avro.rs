//! Writes Avro's binary encoding and its files. A record is its fields in a row, and a union starts with the number of
//! its branch, so two functions are enough. Only the header of a file is ever read.

use std::io::Write;

use flate2::{Compression, write::DeflateEncoder};

/// Ends each block. Only readers that start in the middle of a file search for it.
const MARKER: [u8; 16] = *b"\x9d\x1e\xc3\x70millpond\x05\xfa\x42\xb8";

/// An `int` or a `long`.
pub fn long(n: i64, out: &mut Vec<u8>) {
    let mut rest = (n << 1 ^ n >> 63) as u64;
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

/// A `string` or `bytes`.
pub fn bytes(value: impl AsRef<[u8]>, out: &mut Vec<u8>) {
    long(value.as_ref().len() as i64, out);
    out.extend_from_slice(value.as_ref());
}

/// A compressed file with `count` records. More [`block`]s can follow.
pub fn file(schema: &str, metadata: &[(&str, &str)], count: usize, records: &[u8]) -> Vec<u8> {
    let mut out = b"Obj\x01".to_vec();
    long(metadata.len() as i64 + 2, &mut out);
    for (key, value) in [("avro.schema", schema), ("avro.codec", "deflate")].iter().chain(metadata) {
        bytes(key, &mut out);
        bytes(value, &mut out);
    }
    long(0, &mut out);
    out.extend(MARKER);
    block(count, records, &mut out);
    out
}

pub fn block(count: usize, records: &[u8], out: &mut Vec<u8>) {
    if count > 0 {
        let mut encoder = DeflateEncoder::new(Vec::new(), Compression::new(2));
        long(count as i64, out);
        bytes(encoder.write_all(records).and_then(|()| encoder.finish()).expect("memory does not fail"), out);
        out.extend(MARKER);
    }
}

/// A value in the header of a [`file`].
pub(crate) fn metadata<'a>(file: &'a [u8], key: &str) -> Option<&'a [u8]> {
    let rest = &mut file.strip_prefix(b"Obj\x01")?;
    for _ in 0..read_count(rest)? {
        let name = read_bytes(rest)?;
        let value = read_bytes(rest)?;
        if name == key.as_bytes() {
            return Some(value);
        }
    }
    None
}

/// A `long` that is not negative.
fn read_count(rest: &mut &[u8]) -> Option<usize> {
    let length = rest.iter().take(9).position(|byte| byte & 0x80 == 0)? + 1;
    let digits = rest.split_off(..length)?;
    let number = digits.iter().rev().fold(0_u64, |number, byte| number << 7 | u64::from(byte & 0x7f));
    usize::try_from(number >> 1).ok().filter(|_| number & 1 == 0)
}

fn read_bytes<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = read_count(rest)?;
    rest.split_off(..length)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_header_is_read_as_it_was_written_or_not_at_all(value in ".{0,300}", cut in any::<prop::sample::Index>()) {
            let file = super::file("{}", &[("key", &value)], 0, &[]);
            prop_assert_eq!(super::metadata(&file, "key"), Some(value.as_bytes()));
            prop_assert_eq!(super::metadata(&file, "other"), None);
            let part = super::metadata(&file[..cut.index(file.len())], "key");
            prop_assert!(part.is_none_or(|part| part == value.as_bytes()));
        }
    }
}
