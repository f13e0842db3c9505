//! `millpond completions`.

use std::process::ExitCode;

use clap::CommandFactory;
use clap_complete::Shell;

use crate::{cli::Cli, commands::out, exit};

/// Print completions for a shell
///
/// For example: millpond completions bash > ~/.local/share/bash-completion/completions/millpond
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Shell for which completions are printed
    shell: Shell,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    // The generator would also offer hidden commands.
    let visible = Vec::from_iter(Cli::command().get_subcommands().filter(|of| !of.is_hide_set()).cloned());
    let mut command = clap::Command::new("millpond").version(env!("CARGO_PKG_VERSION")).subcommands(visible);
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut command, "millpond", &mut script);
    out(script)?;
    Ok(exit::OK)
}
