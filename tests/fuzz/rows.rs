//! Shared rows, as peers and other sites send them, and changes of shared state from any client.

#![no_main]
#![allow(clippy::disallowed_methods, reason = "`fuzz_target!` writes a file")]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| millpond_actors::site::kinds::exercise(bytes));
