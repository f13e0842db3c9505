//! The columns of segments and rollups, which a backup can bring from elsewhere: no input causes a panic or exceeds the
//! memory limits.
#![no_main]
#![allow(clippy::disallowed_methods, reason = "`fuzz_target!` writes a file")]

use libfuzzer_sys::fuzz_target;
use millpond_store::history::decode_all;

/// The header of a segment and its row of the index come before its columns.
const COLUMNS_AT: usize = 161;

fuzz_target!(|bytes: &[u8]| {
    decode_all(bytes);
    // Most inputs have no valid directory, so also take them as changes of sound columns.
    let segment = &include_bytes!("../golden/history/segment-v1.bin")[COLUMNS_AT..];
    for sound in [segment, include_bytes!("../golden/history/rollup-v1.bin")] {
        let mut changed = sound.to_vec();
        for &[low, high, byte] in bytes.as_chunks().0 {
            changed[usize::from(u16::from_le_bytes([low, high])) % sound.len()] = byte;
        }
        decode_all(&changed);
    }
});
