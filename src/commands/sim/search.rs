//! `millpond sim search`: many seeds over scenarios.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use millpond_core::time::Span;
use millpond_env::Env;
use millpond_sim::{
    promise::Promise,
    rehearsal::{Options, Plan},
    verdict::Trial,
};
use serde_json::json;
use tokio::sync::mpsc;

use super::{
    rehearse::{Progress, Ran, Tracing, caught, rehearse},
    run::write_trace,
    stage, summary, words,
};
use crate::{
    commands::{
        out,
        table::{self, Column},
    },
    exit::{self, UserError},
    world::World,
};

/// Run scenarios with many seeds until one breaks a promise
///
/// Stops at the first run that breaks a promise, writes its trace, and exits with 1. The output ends with how often each promise was
/// tried, a table, and the number of runs.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond sim search --seeds 1..100                     all included scenarios
  millpond sim search swarm --seeds 1..1000              plants and faults that are drawn from the seeds
  millpond sim search swarm --config my-edge.toml        the same with your configuration
  millpond sim search crash_storm --seeds 1..1000 --jobs 4
  millpond sim search crash_storm my.toml --seeds 7 --set duration=5m --keep-going")]
pub struct Args {
    /// Names of included scenarios, or TOML files. Default: all included scenarios
    #[arg(value_name = "SCENARIO")]
    scenarios: Vec<String>,
    /// Run all included scenarios, which is also the default
    #[arg(long, conflicts_with = "scenarios")]
    all: bool,
    /// First and last seed, or a single one
    #[arg(long, value_name = "A..B", default_value = "1..100", value_parser = seeds)]
    seeds: Seeds,
    /// Number of concurrent runs
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=64))]
    jobs: u32,
    /// Run scenarios at full length, instead of the shorter `brief` length that they define for searches
    #[arg(long)]
    whole: bool,
    /// Continue after a broken promise
    #[arg(long)]
    keep_going: bool,
    /// Configuration of nodes, as in `sim run`
    #[arg(long, value_name = "[NODE=]FILE")]
    config: Vec<String>,
    /// Override a key of each scenario, as in `sim run`
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Directory for traces
    #[arg(long, value_name = "DIR", default_value = ".")]
    traces: PathBuf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Seeds(u64, u64);

fn seeds(text: &str) -> Result<Seeds, String> {
    let one = |text: &str| {
        let seed = text.trim_start_matches('=').parse::<u64>().ok().filter(|seed| *seed <= i64::MAX as u64);
        seed.ok_or_else(|| format!("`{text}` is not a seed"))
    };
    let (from, to) = match text.split_once("..") {
        Some((from, to)) => (one(from)?, one(to)?),
        None => (one(text)?, one(text)?),
    };
    if from > to { Err("the first seed is greater than the last".to_owned()) } else { Ok(Seeds(from, to)) }
}

/// The state that all jobs share.
#[derive(Debug)]
struct Work {
    args: Args,
    names: Vec<String>,
    /// The number of the next run. The scenarios take turns.
    next: AtomicU64,
    enough: AtomicBool,
}

/// A finished run: its scenario, its seed, and its plan and result unless it was abandoned.
type Done = (usize, u64, anyhow::Result<Option<(Plan, Ran)>>);

/// All runs of the search.
#[derive(Debug, Default)]
struct Totals {
    sums: Vec<Sum>,
    trials: BTreeMap<Promise, Trial>,
    /// The runs in which each promise was kept.
    kept: BTreeMap<Promise, u64>,
    omissions: BTreeSet<String>,
}

/// All runs of one scenario.
#[derive(Clone, Copy, Debug, Default)]
struct Sum {
    runs: u64,
    broken: u64,
    simulated_ns: u64,
    cpu_ns: u64,
    faults: u64,
    power_losses: u64,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let env = World::client();
    let mut names = args.scenarios.clone();
    if names.is_empty() {
        names = stage::names().map(str::to_owned).collect();
    }
    let work = Arc::new(Work { args, names, next: AtomicU64::new(0), enough: AtomicBool::new(false) });
    // Mistakes in a scenario show before the first run.
    let plans: Vec<Plan> =
        (0..work.names.len()).map(|at| work.plan(at, work.args.seeds.0)).collect::<Result<_, _>>()?;
    if !work.args.traces.is_dir() {
        let missing = UserError::new(format!("the directory {} for traces does not exist", work.args.traces.display()));
        return Err(missing.into());
    }
    let totals = look_for(&env, &work).await?;
    out(totals.promises())?;
    out(table_of(&plans, &totals.sums))?;
    out(format!("runs={} broken={}\n", totals.runs(), totals.broken()))?;
    Ok(if totals.broken() == 0 { exit::OK } else { exit::FAILED })
}

/// Runs until no work is left or the search can stop early.
async fn look_for(env: &Env, work: &Arc<Work>) -> anyhow::Result<Totals> {
    let mut progress = Progress::new(env, "search");
    let (done, mut results) = mpsc::unbounded_channel::<Done>();
    let mut workers = Vec::new();
    for _ in 0..work.args.jobs {
        let worker = env.blocking.worker("rehearsal");
        let (work, done) = (work.clone(), done.clone());
        worker.run(Box::new(move || work.take_turns(&done)));
        workers.push(worker);
    }
    drop(done);
    let mut totals = Totals { sums: vec![Sum::default(); work.names.len()], ..Totals::default() };
    while let Some((at, seed, ran)) = results.recv().await {
        let (plan, ran) = match ran {
            Ok(Some(ran)) => ran,
            Ok(None) => continue,
            Err(error) => {
                work.enough.store(true, Ordering::Relaxed);
                let name = &work.names[at];
                return Err(error.context(UserError::new(format!("scenario {name} with seed {seed} did not finish"))));
            }
        };
        let is_broken = !ran.report.kept();
        totals.add(at, &ran, is_broken);
        if is_broken {
            let file = format!("millpond-sim-{}-{seed}.toml", stage::file_name(&ran.report.scenario));
            eprintln!("\n{}\n{}", ran.report.line(), summary::broken(&ran.report));
            let written = write_trace(&plan, &ran, Some(&work.args.traces.join(file)));
            written.inspect_err(|_| work.enough.store(true, Ordering::Relaxed))?;
        }
        let text = format!("{} of {}, {} broken", totals.runs(), words::plural(work.total(), "run"), totals.broken());
        progress.say(1000 * totals.runs() / work.total(), &text);
    }
    Ok(totals)
}

impl Work {
    fn total(&self) -> u64 {
        let Seeds(first, last) = self.args.seeds;
        (last - first + 1).saturating_mul(self.names.len() as u64)
    }

    fn plan(&self, at: usize, seed: u64) -> anyhow::Result<Plan> {
        let plan = stage::plan(&self.names[at], &self.args.config, &self.args.set, seed)?;
        Ok(if self.args.whole { plan } else { Plan { scenario: plan.scenario.brief(), ..plan } })
    }

    /// One job. Each rehearsal stays on one thread from start to end.
    fn take_turns(&self, done: &mpsc::UnboundedSender<Done>) {
        while !self.enough.load(Ordering::Relaxed) {
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            if number >= self.total() {
                return;
            }
            let at = (number % self.names.len() as u64) as usize;
            let seed = self.args.seeds.0 + number / self.names.len() as u64;
            let ran = self.run_once(at, seed);
            if !self.args.keep_going && matches!(&ran, Ok(Some((_, ran))) if !ran.report.kept()) {
                self.enough.store(true, Ordering::Relaxed);
            }
            if done.send((at, seed, ran)).is_err() {
                return;
            }
        }
    }

    fn run_once(&self, at: usize, seed: u64) -> anyhow::Result<Option<(Plan, Ran)>> {
        let plan = self.plan(at, seed)?;
        let go_on = |_: &_| !self.enough.load(Ordering::Relaxed);
        let ran = caught(|| rehearse(plan.clone(), Options { seed, injections: None }, Tracing::Hash, go_on))?;
        Ok(ran.map(|ran| (plan, ran)))
    }
}

impl Totals {
    fn add(&mut self, at: usize, ran: &Ran, is_broken: bool) {
        let report = &ran.report;
        let sum = &mut self.sums[at];
        sum.runs += 1;
        sum.broken += u64::from(is_broken);
        sum.simulated_ns += report.simulated_ns;
        sum.cpu_ns += ran.cpu.0.max(0) as u64;
        sum.faults += ran.injections.len() as u64;
        sum.power_losses += report.nodes.iter().map(|node| node.disk.power_losses).sum::<u64>();
        self.omissions.extend(report.omissions.iter().cloned());
        for (promise, trial) in &report.trials {
            self.trials.entry(*promise).or_default().add(trial);
            *self.kept.entry(*promise).or_default() += u64::from(report.holds(*promise) == Some(true));
        }
    }

    fn runs(&self) -> u64 {
        self.sums.iter().map(|sum| sum.runs).sum()
    }

    fn broken(&self) -> u64 {
        self.sums.iter().map(|sum| sum.broken).sum()
    }

    /// How often each promise was tried, and each excuse was used.
    fn promises(&self) -> String {
        let row = |promise: &Promise| {
            let trial = self.trials.get(promise).cloned().unwrap_or_default();
            let kept = self.kept.get(promise).copied().unwrap_or_default();
            json!({ "name": promise.name(), "kept": kept, "compared": trial.compared, "excused": trial.excused_count() })
        };
        let rows: Vec<serde_json::Value> = Promise::ALL.iter().map(row).collect();
        let columns = [
            Column("PROMISE", "name"),
            Column("KEPT IN RUNS", "kept"),
            Column("COMPARED", "compared"),
            Column("EXCUSED", "excused"),
        ];
        let notes = [summary::excuses(&self.trials), summary::omissions(&self.omissions)];
        table::render(&columns, &rows) + &notes.concat() + "\n"
    }
}

fn table_of(plans: &[Plan], sums: &[Sum]) -> String {
    let rows: Vec<serde_json::Value> = plans
        .iter()
        .zip(sums)
        .map(|(plan, sum)| {
            json!({
                "name": plan.scenario.name,
                "runs": sum.runs,
                "broken": sum.broken,
                "simulated": words::time(sum.simulated_ns).to_string(),
                "cpu": Span(sum.cpu_ns as i64 - sum.cpu_ns as i64 % 1_000_000).to_string(),
                "faults": sum.faults,
                "losses": sum.power_losses,
            })
        })
        .collect();
    let columns = [
        Column("SCENARIO", "name"),
        Column("RUNS", "runs"),
        Column("BROKEN", "broken"),
        Column("SIMULATED", "simulated"),
        Column("CPU", "cpu"),
        Column("FAULTS", "faults"),
        Column("POWER LOSSES", "losses"),
    ];
    table::render(&columns, &rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_are_one_or_a_range_with_both_ends() {
        assert_eq!(seeds("7"), Ok(Seeds(7, 7)));
        assert_eq!(seeds("1..1000"), Ok(Seeds(1, 1000)));
        assert_eq!(seeds("1..=3"), Ok(Seeds(1, 3)));
        for bad in ["", "3..1", "a..b", "1..", "9223372036854775808"] {
            assert!(seeds(bad).is_err(), "{bad}");
        }
    }
}
