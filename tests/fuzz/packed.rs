//! The packed frames of a link, one after the other: none causes a panic, or has more content than the limit.
//!
//! A byte with its length comes before each frame.
#![no_main]
#![allow(clippy::disallowed_methods, reason = "`fuzz_target!` writes a file")]

use millpond_core::packing::{Unpacker, unpack_alone};

const BYTES_MAX: usize = 1 << 20;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    assert!(unpack_alone(data, BYTES_MAX).ok().is_none_or(|content| content.len() <= BYTES_MAX));
    let mut unpacker = Unpacker::default();
    let mut rest = data;
    while let Some((frame, later)) =
        rest.split_first().and_then(|(length, rest)| rest.split_at_checked((*length).into()))
    {
        let Ok(content) = unpacker.unpack(frame, BYTES_MAX) else { return };
        assert!(content.len() <= BYTES_MAX);
        rest = later;
    }
});
