//! `millpond sim run`.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
};

use anyhow::Context;
use millpond_env::Env;
use millpond_sim::{
    promise::Broken,
    rehearsal::{Options, Plan},
    trace_file::TraceFile,
};
use rand::RngExt;

use super::{
    inspect::Inspect,
    rehearse::{Progress, Ran, Tracing, on_thread, rehearse},
    stage, summary,
};
use crate::{
    commands::out,
    exit,
    world::{World, os},
};

/// Run a scenario once and check the promises
///
/// The last line shows scenario, seed, hash and whether all promises were kept. If one was broken, the exit code is 1, and the run is written to a
/// trace file for `sim replay`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond sim run crash_storm
  millpond sim run crash_storm --seed 7 --report crash.json
  millpond sim run crash_storm --config edge=my-edge.toml       with your own configuration
  millpond sim run offline_24h --set duration=2h --set settle=5m --set expect.events_stored=0
  millpond sim run my.toml --seed 7 --check                     run twice and compare
  millpond sim run my.toml --seed 7 --follow                    the way of the first event or message that went wrong
  millpond sim run swarm --seed 7                               a plant that is drawn from the seed")]
pub struct Args {
    /// Name of an included scenario, or a TOML file
    scenario: String,
    /// Seed of all random decisions. Default: a random seed, which is printed
    #[arg(long, value_parser = clap::value_parser!(u64).range(..=i64::MAX as u64))]
    seed: Option<u64>,
    /// Configuration for all nodes that the scenario does not configure, or for one node instead of the scenario's
    #[arg(long, value_name = "[NODE=]FILE")]
    config: Vec<String>,
    /// Override a key of the scenario; list entries are numbered from 0, as in node.0.disk.bytes=1000000000
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Write the result as JSON, for `sim report`
    #[arg(long, value_name = "FILE.json")]
    report: Option<PathBuf>,
    /// Write the trace to this file, even if the run kept all promises
    #[arg(long, value_name = "FILE")]
    trace: Option<PathBuf>,
    /// Run the scenario twice and show the first event that differs
    #[arg(long, conflicts_with_all = ["log", "follow"])]
    check: bool,
    #[command(flatten)]
    inspect: Inspect,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let env = World::client();
    let seed = args.seed.unwrap_or_else(|| u64::from(env.rng("seed of a rehearsal").random::<u32>()));
    let plan = stage::plan(&args.scenario, &args.config, &args.set, seed)?;
    eprintln!("{} with seed {seed}", plan.scenario.name);
    let options = Options { seed, injections: None };
    let ran = if args.check {
        twice(&env, &plan, &options).await?
    } else {
        once(&env, &plan, &options, Tracing::Inspect(args.inspect)).await?
    };
    out(summary::summary(&ran.report, Some(ran.cpu)))?;
    if let Some(path) = &args.report {
        let json = serde_json::to_vec_pretty(&ran.report)?;
        os::write(path, &json).with_context(|| format!("cannot write {}", path.display()))?;
    }
    if !ran.report.kept() || args.trace.is_some() {
        write_trace(&plan, &ran, args.trace.as_deref())?;
    }
    ran.show()?;
    out(format!("{}\n", ran.report.line()))?;
    Ok(if ran.report.kept() { exit::OK } else { exit::FAILED })
}

/// Runs it with progress on stderr.
pub async fn once(env: &Env, plan: &Plan, options: &Options, tracing: Tracing) -> anyhow::Result<Ran> {
    let mut progress = Progress::new(env, plan.scenario.name.clone());
    let (plan, options) = (plan.clone(), options.clone());
    let ran = on_thread(env, move || rehearse(plan, options, tracing, |rehearsal| progress.look(rehearsal))).await?;
    ran.context("the run was abandoned")
}

async fn twice(env: &Env, plan: &Plan, options: &Options) -> anyhow::Result<Ran> {
    let mut first = once(env, plan, options, Tracing::Record).await?;
    let notes = Arc::new(std::mem::take(&mut first.notes));
    eprintln!("running again to compare event by event");
    let mut second = once(env, plan, options, Tracing::Compare(notes)).await?;
    let same = second.report.hash == first.report.hash;
    if same {
        eprintln!("both runs are the same: {} events, hash {}", second.report.noted, second.report.hash);
    } else if second.report.broken.iter().all(|broken| broken.promise.is_some()) {
        // The second run ended before the first, without a differing event.
        let detail =
            format!("the second run differs: it ends after {} of {} events", second.report.noted, first.report.noted);
        second.report.broken.push(Broken::of_run("", detail));
    }
    Ok(second)
}

/// Writes the trace to `path` or the default location, and prints how to replay it.
pub fn write_trace(plan: &Plan, ran: &Ran, path: Option<&Path>) -> anyhow::Result<PathBuf> {
    let report = &ran.report;
    let usual = || PathBuf::from(format!("millpond-sim-{}-{}.toml", stage::file_name(&report.scenario), report.seed));
    let path = path.map_or_else(usual, Path::to_path_buf);
    let file = TraceFile::new(env!("CARGO_PKG_VERSION"), report, plan.scenario.clone(), ran.injections.clone());
    os::write(&path, file.render()?.as_bytes()).with_context(|| format!("cannot write {}", path.display()))?;
    eprintln!("trace: {0}\nhint: millpond sim replay {0}", path.display());
    Ok(path)
}
