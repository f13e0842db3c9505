//! The launcher of a simulated node. It decides with the code of the real one, on the node's disk. All programs are this
//! one, and the new one gets the flaw that the scenario names.

use std::{io, sync::Arc};

use millpond_core::time::{Mono, Span};
use millpond_env::Env;
use millpond_firmware::program::{
    Host,
    facts::Facts,
    launch,
    watch::{Message, Next, Watch},
};
use millpond_macros::boxed_async;
use millpond_node::config::Config;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use toml::toml;

use super::Phase;
use crate::{
    scenario::{NewProgram, UpdateSpec},
    world::core::Instant,
};

const CRASHES_AFTER: Span = Span::from_secs(60);
const HANGS_AFTER: Span = Span::from_secs(20);

/// It outlasts the boots of its node.
#[derive(Clone)]
pub struct Launcher {
    new: NewProgram,
    history: Arc<Mutex<ProgramHistory>>,
}

#[derive(Clone, Debug, Default)]
pub struct ProgramHistory {
    pub runs: Vec<ProgramRun>,
    /// The new program was started to check the configuration.
    pub was_validated: bool,
    /// Why the node has found the new program worse.
    pub failures: Vec<String>,
}

/// One process.
#[derive(Clone, Copy, Debug)]
pub struct ProgramRun {
    pub is_new: bool,
    pub is_trial: bool,
    pub began: Instant,
    pub passed: Option<Instant>,
    pub ended: Option<Instant>,
}

pub struct Process {
    env: Env,
    launcher: Launcher,
    program: NewProgram,
    file: Vec<u8>,
    began: Mono,
    watch: Mutex<Watch>,
    /// The launcher asks the node to stop.
    pub stop: CancellationToken,
}

impl Launcher {
    pub fn new(new: NewProgram) -> Launcher {
        Launcher { new, history: Arc::default() }
    }

    pub fn history(&self) -> ProgramHistory {
        self.history.lock().clone()
    }

    pub fn note_end(&self, now: Instant) {
        if let Some(run) = self.history.lock().runs.last_mut() {
            run.ended.get_or_insert(now);
        }
    }

    pub fn launch(self, env: &Env, now: Instant, config: &mut Config) -> Arc<Process> {
        let choice = launch::choose(&*env.disk, UpdateSpec::OLD);
        let is_new = choice.path.is_some();
        let program = if is_new { self.new } else { NewProgram::Sound };
        if program == NewProgram::RejectsEvents {
            reject_events(config);
        }
        let run = ProgramRun { is_new, is_trial: choice.is_trial, began: now, passed: None, ended: None };
        self.history.lock().runs.push(run);
        Arc::new(Process {
            env: env.clone(),
            launcher: self,
            program,
            file: UpdateSpec::file(UpdateSpec::ARCHITECTURE, if is_new { UpdateSpec::NEW } else { UpdateSpec::OLD }),
            began: env.now(),
            watch: Mutex::new(Watch::new(choice.is_trial)),
            stop: CancellationToken::new(),
        })
    }
}

/// Gives all devices a schema that no event satisfies, whatever the clocks show.
fn reject_events(config: &mut Config) {
    let schema = toml! { name = "flaw" version = 1 metrics = {} additional = false };
    let device_type = toml! { name = "flaw" devices = ["*"] schema = "flaw" };
    config.schemas.push(schema.try_into().expect("it is a schema"));
    config.device_types.insert(0, device_type.try_into().expect("it is a device type"));
}

impl Process {
    fn age(&self) -> Span {
        self.env.now().since(self.began)
    }

    /// Resolves when the process crashes, or the launcher kills it.
    pub async fn dies(&self) {
        if self.program == NewProgram::DoesNotStart {
            return;
        }
        loop {
            self.env.sleep(Span::from_secs(1)).await;
            if self.watch.lock().tick() || self.program == NewProgram::Crashes && self.age() >= CRASHES_AFTER {
                return;
            }
        }
    }

    /// Returns the phase in which the launcher ends. `is_wanted` when an operator has asked the node to stop.
    pub fn ended(&self, phase: Phase, is_wanted: bool) -> Phase {
        let watch = std::mem::replace(&mut *self.watch.lock(), Watch::new(false));
        match watch.ended(&format!("{phase:?}"), is_wanted) {
            Next::Exit => return phase,
            Next::Choose => {}
            Next::GoBack { reason, is_failure } => {
                launch::go_back(&*self.env.disk, UpdateSpec::OLD, &reason, is_failure.then_some(b"the log"));
                if is_failure {
                    self.launcher.history.lock().failures.push(reason);
                }
            }
        }
        if is_wanted { Phase::Stopped } else { Phase::Ended("it changes its program".into()) }
    }
}

#[boxed_async]
impl Host for Process {
    fn facts(&self) -> Facts {
        Facts::of(&self.file).expect("it has a mark")
    }

    fn refusal(&self) -> Option<String> {
        None
    }

    fn own_file(&self, part: std::ops::Range<u64>) -> io::Result<Vec<u8>> {
        Ok(self.file.iter().take(part.end as usize).skip(part.start as usize).copied().collect())
    }

    async fn validate(&self, _: &str) -> Result<(), String> {
        self.launcher.history.lock().was_validated = true;
        self.env.sleep(Span::from_secs(1)).await;
        Ok(())
    }

    fn tell(&self, message: Message) {
        if self.program == NewProgram::Hangs && self.age() >= HANGS_AFTER {
            return;
        }
        if let Some(run) = self.launcher.history.lock().runs.last_mut().filter(|_| message == Message::Passed) {
            run.passed = Some(run.began.after(self.age().0.max(0) as u64));
        }
        if self.watch.lock().hear(message) {
            self.stop.cancel();
        }
    }
}
