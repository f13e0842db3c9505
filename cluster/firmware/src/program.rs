//! Updates the program of the nodes. It is firmware whose devices are the nodes, and whose waves are whole sites.
//!
//! ```text
//! cloud: rollout ─ catalog ─► node: runner ─ updater, verdict ─ slots (a file) ─► launcher: launch, watch ─► next process
//! ```
//!
//! `rollout`, `updater`, `verdict`, `logins`, `slots` and `watch` decide, without I/O. `api`, `runner`, `clients`, `install` and
//! `launch` carry that out. The launcher is the installed program. It starts the chosen one as its child, and outlasts every update.
//!
//! Invariants
//! 1. A node runs only a program that a key of its own file has signed, for its architecture, and newer than its current one.
//! 2. It returns only to the program that it ran last, and only while that can work at the format level.
//! 3. One write of the slots changes the program, and the file of each program in them is on disk before. So a power cut
//!    leaves one that starts. Returning needs no free space.
//! 4. A node begins only when all peers have answered its claim, are ready, and have no claim or trial of their own.
//! 5. A second site begins only when the canary has passed. A failed node pauses the rollout, and its peers return too.
//! 6. Only the hours of a site use the wall clock.

mod api;
mod clients;
pub mod facts;
mod install;
pub mod launch;
mod logins;
mod rollout;
mod runner;
mod settings;
pub mod signed_file;
mod slots;
#[cfg(test)]
mod tests;
mod updater;
mod verdict;
pub mod watch;

use std::{io, ops::Range};

pub(crate) use millpond_actors::site::firmware::{NODE_MARK, PROGRAM_TYPE as TYPE, is_program};
use millpond_macros::boxed_async;

use self::{facts::Facts, watch::Message};
pub use self::{
    runner::{Parts, Runner, STANDING},
    settings::UpdateSettings,
};

pub const PROGRAM_BYTES_MAX: u64 = 256 << 20;
/// The type of the images for an architecture.
pub fn image_type(architecture: &str) -> String {
    format!("{TYPE}.{architecture}")
}

/// The process of a node, and the launcher above it.
#[boxed_async]
pub trait Host: Send + Sync {
    /// Those of the running program.
    fn facts(&self) -> Facts;

    /// Why the node cannot change its program.
    fn refusal(&self) -> Option<String>;

    /// A part of the file of the running program, as far as that reaches. Blocks.
    ///
    /// # Errors
    /// When it cannot be read.
    fn own_file(&self, part: Range<u64>) -> io::Result<Vec<u8>>;

    /// Lets the program at a path of the data directory check the node's configuration.
    ///
    /// # Errors
    /// What it has found, or why it did not run.
    async fn validate(&self, path: &str) -> Result<(), String>;

    /// After a message that asks for another program, the launcher stops the node.
    fn tell(&self, message: Message);
}
