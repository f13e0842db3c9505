//! Runs one rehearsal on its own thread, and shows its progress.

use std::{
    io::IsTerminal,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use indicatif::{ProgressBar, ProgressStyle};
use millpond_core::time::Span;
use millpond_env::{Env, Mono};
use millpond_sim::{
    rehearsal::{Options, Outcome, Plan, Rehearsal},
    report::Report,
    scenario::Injection,
    world::trace::Note,
};
use tokio::sync::oneshot;

use super::{inspect::Inspect, words};
use crate::{commands::out, exit::UserError, world::os};

/// Steps between two progress checks.
const STEPS: u64 = 1024;
/// The interval of progress lines when there is no terminal.
const LINE_EVERY: Span = Span::from_secs(5);

/// The parts of a rehearsal's result that can be sent to another thread.
#[derive(Debug)]
pub struct Ran {
    pub report: Report,
    pub injections: Vec<Injection>,
    /// Of the thread, for this rehearsal alone.
    pub cpu: Span,
    /// The recorded events, if they were requested.
    pub notes: Vec<Note>,
    /// What [`Tracing::Inspect`] shows, or why it cannot.
    pub shown: Option<Result<String, String>>,
}

/// What the tracer does besides hashing.
#[derive(Clone, Debug)]
pub enum Tracing {
    Hash,
    Inspect(Inspect),
    Record,
    Compare(Arc<Vec<Note>>),
}

/// Runs it to its end, and calls `watch` regularly. If that returns `false`, abandons the run and returns `None`.
pub fn rehearse(
    plan: Plan,
    options: Options,
    tracing: Tracing,
    mut watch: impl FnMut(&Rehearsal) -> bool,
) -> Option<Ran> {
    let begun = os::thread_cpu();
    let inspect = if let Tracing::Inspect(inspect) = &tracing { inspect.clone() } else { Inspect::default() };
    let log = inspect.begin();
    let mut rehearsal = Rehearsal::new(plan, options);
    match tracing {
        Tracing::Hash | Tracing::Inspect(_) => {}
        Tracing::Record => rehearsal.world().core().tracer.lock().record(),
        Tracing::Compare(notes) => rehearsal.world().core().tracer.lock().compare(notes),
    }
    let mut steps = 0_u64;
    while rehearsal.step() {
        steps += 1;
        if steps.is_multiple_of(STEPS) && !watch(&rehearsal) {
            return None;
        }
    }
    let notes = rehearsal.world().core().tracer.lock().take_record();
    let hosts = rehearsal.world().names();
    let injections = rehearsal.injections().to_vec();
    let outcome = rehearsal.finish();
    let shown = log.map(|log| inspect.show(&log, &hosts, &outcome));
    let Outcome { report, evidence } = outcome;
    drop(evidence);
    Some(Ran { report, injections, cpu: Span(os::thread_cpu().0 - begun.0), notes, shown })
}

impl Ran {
    /// Prints what was inspected, if anything.
    ///
    /// # Errors
    /// When the run has nothing to follow.
    pub fn show(&self) -> anyhow::Result<()> {
        match &self.shown {
            Some(Ok(text)) => out(text),
            Some(Err(why)) => {
                let hint =
                    "name something, as in --follow event:press-0001/7, message:0/7 or session:subscriber-0-of-0";
                Err(UserError::new(why.clone()).hint(hint).into())
            }
            None => Ok(()),
        }
    }
}

/// Runs long work on its own thread. Rehearsals must run outside any executor.
///
/// # Errors
/// When it panics.
pub async fn on_thread<T: Send + 'static>(env: &Env, work: impl FnOnce() -> T + Send + 'static) -> anyhow::Result<T> {
    let (done, result) = oneshot::channel();
    let worker = env.blocking.worker("rehearsal");
    worker.run(Box::new(move || {
        let _ = done.send(caught(work));
    }));
    result.await?
}

/// # Errors
/// The message of a panic, because a rehearsal does not print panics to the terminal.
pub fn caught<T>(work: impl FnOnce() -> T) -> anyhow::Result<T> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
        UserError::new(format!("the simulation failed: {}", text.unwrap_or("it panicked"))).into()
    })
}

/// The progress of a rehearsal: a bar on a terminal, a line every few seconds elsewhere; both on stderr.
#[derive(Debug)]
pub struct Progress {
    env: Env,
    bar: Option<ProgressBar>,
    told: Mono,
    what: String,
}

impl Progress {
    pub fn new(env: &Env, what: impl Into<String>) -> Progress {
        let bar = std::io::stderr().is_terminal().then(|| {
            let bar = ProgressBar::new(1000);
            if let Ok(style) = ProgressStyle::with_template("{prefix} {bar:30} {msg}") {
                bar.set_style(style);
            }
            bar
        });
        Progress { env: env.clone(), bar, told: env.now(), what: what.into() }
    }

    /// Updates the progress. Always returns `true`, to continue.
    pub fn look(&mut self, rehearsal: &Rehearsal) -> bool {
        let scenario = rehearsal.scenario();
        let end = (scenario.duration + scenario.settle).0.max(1) as u64;
        let now = rehearsal.world().now().0;
        let faults = rehearsal.injections().iter().filter(|injection| injection.at_ns <= now).count() as u64;
        let text = format!("{} of {}, {}", words::time(now), words::time(end), words::plural(faults, "fault"));
        self.say(now.min(end) * 1000 / end, &text);
        true
    }

    /// `part` is in thousandths.
    pub fn say(&mut self, part: u64, text: &str) {
        match &self.bar {
            Some(bar) => {
                bar.set_prefix(self.what.clone());
                bar.set_message(text.to_owned());
                bar.set_position(part);
            }
            None if self.env.now().since(self.told) >= LINE_EVERY => {
                self.told = self.env.now();
                eprintln!("{}: {text}", self.what);
            }
            None => {}
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}
