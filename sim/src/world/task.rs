//! Tasks, blocking work, randomness and the trace of one host during one boot.

use std::{
    collections::{BTreeMap, VecDeque},
    fmt,
    future::Future,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
    sync::{Arc, atomic::AtomicU64},
};

use millpond_env::{Blocking, Entropy, Spawner, Trace, Worker};
use parking_lot::{Mutex, MutexGuard};
use rand::{RngExt, rngs::StdRng};
use tokio::runtime::Handle;

use super::{
    core::{Core, Place, seed_of},
    disk::Disk,
    mishap::InjectedPanics,
};

type Job = Box<dyn FnOnce() + Send>;

#[derive(Debug)]
pub struct RuntimeSpawner(pub Handle);

impl Spawner for RuntimeSpawner {
    fn spawn(&self, task: Pin<Box<dyn Future<Output = ()> + Send>>) {
        self.0.spawn(task);
    }
}

/// Randomness by (seed, host, boot, purpose). As in the program, each call returns another seed.
#[derive(Debug)]
pub struct SeededEntropy {
    pub core: Arc<Core>,
    pub place: Place,
    pub calls: Mutex<BTreeMap<String, u64>>,
}

impl Entropy for SeededEntropy {
    fn seed(&self, purpose: &str) -> [u8; 32] {
        let earlier = *self.calls.lock().entry(purpose.to_owned()).and_modify(|calls| *calls += 1).or_default();
        let again = if earlier == 0 { String::new() } else { format!("#{earlier}") };
        seed_of(self.core.seed(), &format!("host/{}/{}/{purpose}{again}", self.place.host.0, self.place.boot))
    }
}

#[derive(Debug)]
pub struct HostTrace {
    pub core: Arc<Core>,
    pub place: Place,
    pub mishaps: Arc<InjectedPanics>,
}

impl Trace for HostTrace {
    fn event(&self, kind: &'static str, detail: &[u8]) {
        self.core.note(self.place.host, kind, detail);
    }

    fn yields(&self) -> bool {
        self.mishaps.strike(&self.core, self.place);
        self.core.yields()
    }

    fn panic_point(&self, branch: &'static str) {
        self.mishaps.strike_in(branch);
    }

    fn trips(&self, place: &'static str) -> Option<String> {
        self.mishaps.trips(place)
    }
}

/// Blocking work takes as long as its disk operations. A job runs at once at the end of its expected duration, so that
/// its result is not visible earlier. Any extra time that it used delays the worker's next job.
pub struct HostBlocking {
    shared: Arc<Shared>,
}

struct Shared {
    core: Arc<Core>,
    place: Place,
    disk: Option<Disk>,
    /// By how much the host's clock is behind while a job runs.
    behind: Arc<AtomicU64>,
    rng: Mutex<StdRng>,
}

impl HostBlocking {
    pub fn new(core: Arc<Core>, place: Place, disk: Option<Disk>, behind: Arc<AtomicU64>) -> HostBlocking {
        let rng = Mutex::new(core.rng(&format!("blocking/{}/{}", place.host.0, place.boot)));
        HostBlocking { shared: Arc::new(Shared { core, place, disk, behind, rng }) }
    }
}

impl Shared {
    /// Runs a job that was expected to take `foreseen` ns and ends now. Returns the extra time that it took.
    fn run(&self, job: Job, foreseen: u64) -> u64 {
        if let Some(disk) = &self.disk {
            disk.begin_job(self.behind.clone(), foreseen);
        }
        // A job that panics has lost its own result, and its owner sees that.
        let _ = catch_unwind(AssertUnwindSafe(job));
        self.disk.as_ref().map_or(0, |disk| disk.end_job().saturating_sub(foreseen))
    }

    /// The expected duration of the next job.
    fn foresee(&self) -> u64 {
        match &self.disk {
            Some(disk) => disk.foresee(),
            None => self.pause(),
        }
    }

    /// The time to pass work to a thread and back.
    fn pause(&self) -> u64 {
        self.rng.lock().random_range(5_000..80_000)
    }
}

impl fmt::Debug for HostBlocking {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HostBlocking")
    }
}

impl Blocking for HostBlocking {
    fn worker(&self, _name: &str) -> Box<dyn Worker> {
        Box::new(HostWorker { shared: self.shared.clone(), line: Arc::new(Mutex::new(JobQueue::default())) })
    }

    fn run(&self, job: Job) {
        let (shared, at) = (self.shared.clone(), self.shared.core.now().after(self.shared.pause()));
        self.shared.core.schedule(at, Some(self.shared.place), "job", move || {
            shared.run(job, 0);
        });
    }
}

struct HostWorker {
    shared: Arc<Shared>,
    line: Arc<Mutex<JobQueue>>,
}

/// Jobs of one worker.
#[derive(Default)]
struct JobQueue {
    waiting: VecDeque<Job>,
    busy: bool,
}

impl fmt::Debug for HostWorker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HostWorker")
    }
}

impl Worker for HostWorker {
    fn run(&self, job: Job) {
        let mut line = lock(&self.line);
        line.waiting.push_back(job);
        if !std::mem::replace(&mut line.busy, true) {
            drop(line);
            next(self.shared.clone(), self.line.clone(), 0);
        }
    }
}

impl Drop for HostWorker {
    /// Runs the remaining jobs at once, unless the power is off.
    fn drop(&mut self) {
        if self.shared.core.is_live(self.shared.place) {
            loop {
                let Some(job) = lock(&self.line).waiting.pop_front() else { return };
                self.shared.run(job, 0);
            }
        }
    }
}

/// Runs the first job of the queue at the end of its duration, and then the next.
fn next(shared: Arc<Shared>, line: Arc<Mutex<JobQueue>>, debt: u64) {
    let foreseen = shared.foresee();
    let (at, place) = (shared.core.now().after(debt + foreseen), shared.place);
    shared.clone().core.schedule(at, Some(place), "job", move || {
        let Some(job) = lock(&line).waiting.pop_front() else {
            lock(&line).busy = false;
            return;
        };
        let debt = shared.run(job, foreseen);
        let more = {
            let mut line = lock(&line);
            line.busy = !line.waiting.is_empty();
            line.busy
        };
        if more {
            next(shared, line, debt);
        }
    });
}

fn lock(line: &Mutex<JobQueue>) -> MutexGuard<'_, JobQueue> {
    line.lock()
}
