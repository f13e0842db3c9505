//! `millpond validate`.

use std::{path::PathBuf, process::ExitCode};

use crate::{
    commands::{description, out, styled},
    config,
    exit::{self, Failure},
};

/// Check configuration files and show all their problems at once
///
/// The command starts and changes nothing. It prints problems to stderr, with their place and a hint. The exit code is 78 if there is an error.
///
/// It also tries the entries that the site has stored in `node.data`, and warns of each source, sink, receiver and login that would stop. It warns
/// of a site that is too old for an upgrade of one node after another. Run it with the new program before an upgrade, while the node is running.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond validate edge.toml
  millpond validate plant/
  millpond validate edge.toml --set mqtt.listen=0.0.0.0:1883")]
pub struct Args {
    /// Files to check; each is a complete configuration. A directory, or an export, is checked as the entries of a site
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Override a key as `edge --set` would
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Exit with 78 after a warning too
    #[arg(long)]
    strict: bool,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let mut failed = false;
    for file in &args.files {
        if file.is_dir() || description::is_only_for_a_site(file) {
            match description::files_of(file).and_then(|files| description::check(&files)) {
                Ok(()) => out(format!("{}: valid, as the entries of a site\n", file.display()))?,
                Err(error) => {
                    failed = true;
                    eprintln!("{}: {}", file.display(), error.to_string().replace("; ", "\n  "));
                }
            }
            continue;
        }
        let (problems, valid) = match config::validate_with_entries(file, &args.set) {
            Ok(loaded) => (loaded.warnings, true),
            Err(problems) => (problems, false),
        };
        if !problems.list.is_empty() {
            eprintln!("{}\n", problems.render(styled()));
            failed |= args.strict;
        }
        if valid {
            out(format!("{}: valid\n", file.display()))?;
        } else {
            failed = true;
            let errors = problems.errors();
            eprintln!("{}: {errors} error{}", file.display(), if errors == 1 { "" } else { "s" });
        }
    }
    Ok(if failed { ExitCode::from(Failure::BadConfig as u8) } else { exit::OK })
}
