//! The commands: one module each, with `Args` (what clap reads) and `async fn run(args) -> anyhow::Result<ExitCode>`.
//!
//! Data goes to stdout, text to stderr. A [`UserError`](crate::exit::UserError) has cause, hint, code and exit code.

pub mod actors;
pub mod alerts;
pub mod apply;
pub mod audit;
pub mod auth;
pub mod backup;
pub mod bench;
pub mod browse;
pub mod budget;
pub mod certificate;
pub mod clients;
pub mod cloud;
pub mod completions;
pub mod config;
pub mod correct;
pub mod dead_letter;
pub mod demo;
pub mod description;
pub mod device;
pub mod devices;
pub mod doctor;
pub mod duties;
pub mod edge;
pub mod entries;
pub mod explain;
pub mod export;
pub mod firmware;
pub mod import;
pub mod journal;
pub mod key_file;
pub mod lake;
pub mod ledger;
pub mod losses;
pub mod members;
pub mod node;
pub mod notify;
pub mod places;
pub mod query;
pub mod reference;
pub mod reload;
pub mod remote;
pub mod replay;
pub mod restore;
pub mod rollout;
pub mod rules;
pub mod seal;
pub mod secrets;
pub mod setup;
pub mod sim;
pub mod sinks;
pub mod site;
pub mod sites;
pub mod sources;
pub mod sql;
pub mod state;
pub mod support;
pub mod table;
pub mod table_file;
pub mod tap;
pub mod topics;
pub mod twin;
pub mod update;
pub mod upgrade;
pub mod uplinks;
pub mod validate;
pub mod version;
pub mod windows;

use std::io::{IsTerminal, Write};

/// Whether stderr shows colors.
pub fn styled() -> bool {
    std::io::stderr().is_terminal() && crate::world::os::var("NO_COLOR").is_none()
}

/// Writes data to stdout.
///
/// # Errors
/// When the reader has closed stdout. The program then exits quietly.
pub fn out(text: impl AsRef<[u8]>) -> anyhow::Result<()> {
    let mut stdout = std::io::stdout().lock();
    stdout.write_all(text.as_ref())?;
    stdout.flush()?;
    Ok(())
}
