//! Millpond: an edge data mesh in one program.

mod bench;
mod cli;
mod commands;
mod config;
mod console;
mod demo;
mod exit;
mod priority;
mod roles;
mod world;

use std::process::ExitCode;

// The program needs only the features that this crate turns on in other packages.
use millpond_features as _;

fn main() -> ExitCode {
    world::os::return_large_buffers();
    roles::log::hide_damage();
    let cli = cli::Cli::from_arguments();
    let runtime = match world::runtime() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("error: cannot start a thread: {error}");
            return exit::FAILED;
        }
    };
    let outcome = runtime.block_on(cli.run());
    // Does not wait for blocking calls, such as a name lookup or a read from a terminal.
    runtime.shutdown_background();
    match outcome {
        Ok(code) => code,
        Err(error) => exit::report(&error),
    }
}
