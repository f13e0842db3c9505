//! `millpond sim shrink`.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use millpond_core::time::Span;
use millpond_sim::{
    promise::{Broken, Promise},
    rehearsal::{Options, Plan},
    report::Report,
    scenario::{Expect, Fault, Injection, Scenario},
    shrink::{minimise, shorten},
};

use super::{
    rehearse::{Progress, Ran, Tracing, on_thread, rehearse},
    run::write_trace,
    stage, summary, words,
};
use crate::{
    commands::out,
    exit::{self, Failure, UserError},
    world::World,
};

/// Find the fewest faults and clients, and the shortest time, that still break a promise in the same way
///
/// Repeats the run with fewer faults, then with fewer clients and a shorter duration, and writes the smallest run that still fails as a new trace.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond sim shrink millpond-sim-crash_storm-7.toml
  millpond sim shrink millpond-sim-crash_storm-7.toml -o lost.toml")]
pub struct Args {
    /// The trace file of a run that broke a promise
    trace: PathBuf,
    /// File for the new trace. Default: next to the old trace, with `-small` in its name
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Keep the violation whose text has these words. Default: the first one
    #[arg(long, value_name = "WORDS")]
    keep: Option<String>,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let env = World::client();
    let (file, plan) = stage::trace(&args.trace)?;
    let (faults, duration) = (file.injections.len(), file.scenario.duration);
    let progress = Progress::new(&env, "shrink");
    let options = file.options();
    let small = on_thread(&env, move || {
        Shrinking::new(plan, options.seed, progress).go(options.injections, args.keep.as_deref())
    })
    .await?;
    let Some((plan, ran, tries)) = small else {
        let told = UserError::new(format!(
            "the run in {} has no such violation with this version of millpond",
            args.trace.display()
        ));
        return Err(told.hint("the fault may have been fixed").failure(Failure::BadInput).into());
    };
    let path = args.output.unwrap_or_else(|| beside(&args.trace));
    write_trace(&plan, &ran, Some(&path))?;
    let (left, short) = (ran.injections.len(), plan.scenario.duration);
    out(summary::broken(&ran.report))?;
    out(format!(
        "{left} of {} in {short} of {duration}, after {}\n",
        words::plural(faults as u64, "fault"),
        words::plural(tries, "run")
    ))?;
    out(format!("{}\n", ran.report.line()))?;
    Ok(exit::OK)
}

fn beside(trace: &Path) -> PathBuf {
    let stem = trace.file_stem().map(|stem| stem.to_string_lossy().into_owned()).unwrap_or_default();
    trace.with_file_name(format!("{stem}-small.toml"))
}

/// The violation that a smaller run must have too. A broken promise comes before unmet expectations.
fn failing(report: &Report, words: Option<&str>) -> Option<Broken> {
    let wanted = report.broken.iter().filter(|broken| words.is_none_or(|words| broken.detail.contains(words)));
    wanted.min_by_key(|broken| broken.promise.is_none()).cloned()
}

/// The scenario without one of its clients, for each of them, the last first.
fn without_each_client(scenario: &Scenario) -> Vec<Box<dyn Fn(&mut Scenario)>> {
    fn each<T: 'static>(count: usize, list: fn(&mut Scenario) -> &mut Vec<T>) -> Vec<Box<dyn Fn(&mut Scenario)>> {
        let without = |at| Box::new(move |scenario: &mut Scenario| drop(list(scenario).remove(at))) as _;
        (0..count).rev().map(without).collect()
    }
    let all = [
        each(scenario.requests.len(), |scenario| &mut scenario.requests),
        each(scenario.readers.len(), |scenario| &mut scenario.readers),
        each(scenario.operators.len(), |scenario| &mut scenario.operators),
        each(scenario.presences.len(), |scenario| &mut scenario.presences),
        each(scenario.subscribers.len(), |scenario| &mut scenario.subscribers),
        each(scenario.plants.len(), |scenario| &mut scenario.plants),
        each(scenario.fleets.len(), |scenario| &mut scenario.fleets),
    ];
    all.into_iter().flatten().collect()
}

struct Shrinking {
    plan: Plan,
    seed: u64,
    progress: Progress,
    tries: u64,
    /// The last run that failed as it should, with its plan.
    best: Option<(Plan, Ran)>,
}

impl Shrinking {
    fn new(plan: Plan, seed: u64, progress: Progress) -> Shrinking {
        Shrinking { plan, seed, progress, tries: 0, best: None }
    }

    fn go(mut self, injections: Option<Vec<Injection>>, words: Option<&str>) -> Option<(Plan, Ran, u64)> {
        let all = injections.unwrap_or_default();
        // The trace has each fault as it was drawn. A `forget` in the scenario also gives its plant a badge reader.
        self.plan.scenario.faults.retain(|scheduled| matches!(scheduled.fault, Fault::Forget { .. }));
        let first = self.play(&all)?;
        let failing = failing(&first.report, words)?;
        self.best = Some((self.plan.clone(), first));
        if failing.promise.is_some() {
            self.plan.scenario.expect = Expect::default();
        }
        let least = minimise(&all, |some| self.fails(some, &failing));
        let is_assertion = failing.promise == Some(Promise::AssertionsHold);
        if is_assertion && least.is_empty() {
            let tries = self.tries;
            return self.best.map(|(plan, ran)| (plan, ran, tries));
        }
        for remove in without_each_client(&self.plan.scenario) {
            let before = self.plan.scenario.clone();
            remove(&mut self.plan.scenario);
            if !self.fails(&least, &failing) {
                self.plan.scenario = before;
            }
        }
        let last = least.last().map_or(0, |injection| injection.at_ns);
        let whole = self.plan.scenario.duration;
        // A fault at the very end of the duration would not be injected.
        shorten(Span(last as i64), whole, |duration| {
            self.plan.scenario.duration = duration;
            let kept: Vec<Injection> =
                least.iter().filter(|injection| (injection.at_ns as i64) < duration.0).cloned().collect();
            kept.len() == least.len() && self.fails(&kept, &failing)
        });
        let tries = self.tries;
        self.best.map(|(plan, ran)| (plan, ran, tries))
    }

    fn fails(&mut self, injections: &[Injection], failing: &Broken) -> bool {
        let left = self.best.as_ref().map_or(0, |(_, ran)| ran.injections.len());
        let text = format!("run {}, {} left", self.tries + 1, words::plural(left as u64, "fault"));
        self.progress.say(0, &text);
        let is_alike = |ran: &Ran| ran.report.broken.iter().any(|broken| broken.is_like(failing));
        let Some(ran) = self.play(injections).filter(is_alike) else { return false };
        // With fewer devices or less time an assertion may fail for want of input. Then it fails without faults too.
        let needs_faults = failing.promise == Some(Promise::AssertionsHold) && !injections.is_empty();
        let is_other_plan = self.best.as_ref().is_some_and(|(best, _)| best.scenario != self.plan.scenario);
        if needs_faults && is_other_plan && self.play(&[]).as_ref().is_some_and(is_alike) {
            return false;
        }
        self.best = Some((self.plan.clone(), ran));
        true
    }

    fn play(&mut self, injections: &[Injection]) -> Option<Ran> {
        self.tries += 1;
        let options = Options { seed: self.seed, injections: Some(injections.to_vec()) };
        rehearse(self.plan.clone(), options, Tracing::Hash, |_| true)
    }
}
