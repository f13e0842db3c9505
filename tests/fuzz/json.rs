//! Untrusted text in any supported format: nothing panics, accepted events are within the limits and can be stored, and
//! no more of the rejected input is kept than was sent.
#![no_main]
#![allow(clippy::disallowed_methods, reason = "`fuzz_target!` writes a file")]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use millpond_core::dead_letter::PayloadFormat;

#[path = "support/payload.rs"]
mod payload;

fuzz_target!(|bytes: &[u8]| {
    let Some((choice, text)) = bytes.split_first() else { return };
    let device = (choice & 1 == 0).then_some("press-17");
    let metric = (choice & 2 == 0).then_some("oil");
    let format = [PayloadFormat::Json, PayloadFormat::Ndjson, PayloadFormat::Unknown][usize::from(choice >> 2) % 3];
    payload::decode(format, device, metric, &Bytes::copy_from_slice(text));
});
