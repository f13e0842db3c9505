//! Has no code. Its manifest turns on every feature that any crate of the workspace needs of a shared package.
//!
//! Cargo chooses features separately for each command, so `cargo test -p CRATE` would compile packages again that
//! `cargo test` has built. With this crate among the dev-dependencies of every crate, all tests share one build.
//! Programs for users do not depend on it.
