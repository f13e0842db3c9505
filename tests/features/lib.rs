//! What the builds of all crates share. The manifest turns on every feature that any of them needs of a package.
//!
//! Cargo chooses features separately for each command, so `cargo test` and `cargo test -p CRATE` would compile packages
//! again that `cargo run` has built. The program depends on this crate, and so do the tests of every other one. So they all
//! share one build. A test in `tests/house.rs` names the features that the manifest lacks.

/// The number of cases for a costly generated test: `all` in an optimized build, and otherwise a tenth.
///
/// Only for `lake` and the `SLOW_CRATES` of `.ci/run`, whose tests also run optimized.
pub fn cases(all: u32) -> u32 {
    if env!("OPT_LEVEL") == "0" { all.div_ceil(10) } else { all }
}
