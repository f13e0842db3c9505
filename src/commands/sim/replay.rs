//! `millpond sim replay`.

use std::{path::PathBuf, process::ExitCode};

use super::{
    inspect::Inspect,
    prompt,
    rehearse::{Tracing, on_thread},
    run::once,
    stage, summary,
};
use crate::{commands::out, exit, world::World};

/// Replay a run from its trace file
///
/// Reports whether the run is the same as before. The exit code is 1 if a promise is broken. With --step the run stops where you want and shows the
/// state of nodes, their actors, disks and network. This does not change the run: its hash stays the same.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond sim replay millpond-sim-crash_storm-7.toml
  millpond sim replay TRACE --follow                  the way of the first event or message that went wrong
  millpond sim replay TRACE --follow event:press-0001/17
  millpond sim replay TRACE --log info,millpond_cluster=debug
  millpond sim replay TRACE --step
  printf 'to fault\\nshow edge\\nactors edge\\nto end\\n' | millpond sim replay TRACE --step")]
pub struct Args {
    /// The trace file of a run
    trace: PathBuf,
    /// Read commands that run the simulation step by step; `help` lists them
    #[arg(long, conflicts_with_all = ["log", "follow"])]
    step: bool,
    #[command(flatten)]
    inspect: Inspect,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let env = World::client();
    let (file, plan) = stage::trace(&args.trace)?;
    let before = file.hash.clone();
    let report = if args.step {
        let options = file.options();
        match on_thread(&env, move || prompt::run(plan, options)).await?? {
            Some(report) => report,
            None => return Ok(exit::OK),
        }
    } else {
        let ran = once(&env, &plan, &file.options(), Tracing::Inspect(args.inspect)).await?;
        out(summary::summary(&ran.report, Some(ran.cpu)))?;
        ran.show()?;
        ran.report
    };
    if report.hash == before {
        eprintln!("the same run as in {}: hash {before}", args.trace.display());
    } else {
        eprintln!("not the same run as in {}: hash {} there, {} here", args.trace.display(), before, report.hash);
        if file.program != env!("CARGO_PKG_VERSION") {
            eprintln!("hint: the trace was written by version {}, this is {}", file.program, env!("CARGO_PKG_VERSION"));
        }
    }
    out(format!("{}\n", report.line()))?;
    Ok(if report.kept() { exit::OK } else { exit::FAILED })
}
