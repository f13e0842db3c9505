//! An object store: a separate host that keeps its objects whatever happens to the programs that use it.
//!
//! ```text
//!   program ── request ──► effect ── response ──► program
//!              (lost when the link is cut)       (lost likewise; the program times out)
//! ```
//!
//! A request takes effect atomically when it arrives, as in a strongly consistent store. If its program ends first, it
//! may be in flight or may never have been sent. The response may differ from the effect ([`StoreSpec`]).

mod client;
mod objects;

use std::{
    fmt,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use millpond_core::time::Span;
use millpond_env::Env;
use object_store::{Error, ObjectStore, Result};
use parking_lot::Mutex;
use rand::{RngExt, rngs::StdRng};

use self::{client::Client, objects::Objects};
use super::{
    core::{Core, HostId, Place},
    net::Network,
};

/// How a store behaves. Rates are fractions of all operations.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct StoreSpec {
    /// Not executed, and reported as failed.
    pub refused: f64,
    /// Executed, but reported as failed.
    pub lied: f64,
    /// Writes that are executed again later. The response may be that of either execution.
    pub duplicate: f64,
    /// From the request to its effect, and from there to the response.
    pub latency: (Span, Span),
}

impl StoreSpec {
    /// A store without faults.
    pub const CALM: StoreSpec =
        StoreSpec { refused: 0.0, lied: 0.0, duplicate: 0.0, latency: (Span(1_000_000), Span(20_000_000)) };
}

/// Counts of operations by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreStats {
    pub operations: u64,
    pub refused: u64,
    pub lied: u64,
    pub duplicated: u64,
    /// The client timed out.
    pub unanswered: u64,
}

impl StoreStats {
    /// Operations that were reported as failed or got no response.
    pub fn failures(&self) -> u64 {
        self.refused + self.lied + self.unanswered
    }
}

/// The world's handle of the store. Cheap to clone.
#[derive(Clone)]
pub struct Bucket(Arc<Shared>);

struct Shared {
    core: Arc<Core>,
    network: Network,
    host: HostId,
    state: Mutex<State>,
}

struct State {
    objects: Objects,
    spec: StoreSpec,
    stats: StoreStats,
    rng: StdRng,
}

/// The outcome drawn for an operation.
struct Fate {
    /// Nanoseconds until each execution.
    arrives: Vec<u64>,
    /// The execution that gets the response, and the latency of that response.
    answers: (usize, u64),
    outcome: Outcome,
    /// If the program ends before the operation takes effect, the request was never sent.
    stays: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Done,
    Refused,
    Lied,
}

impl Bucket {
    /// The store at a host of the world.
    pub fn new(core: Arc<Core>, network: Network, host: HostId) -> Bucket {
        let rng = core.rng(&format!("bucket/{}", host.0));
        let state = State { objects: Objects::default(), spec: StoreSpec::CALM, stats: StoreStats::default(), rng };
        Bucket(Arc::new(Shared { core, network, host, state: Mutex::new(state) }))
    }

    pub fn host(&self) -> HostId {
        self.0.host
    }

    /// A client of the store for one boot of a host.
    pub fn client(&self, env: Env, place: Place) -> Arc<dyn ObjectStore> {
        Arc::new(Client::new(self.clone(), Some((env, place))))
    }

    /// A client for use outside the simulation: nothing takes time, and nothing fails.
    pub fn at_rest(&self) -> Arc<dyn ObjectStore> {
        Arc::new(Client::new(self.clone(), None))
    }

    pub fn set(&self, spec: StoreSpec) {
        self.0.state.lock().spec = spec;
    }

    /// Flips a bit in so many of the objects whose paths match.
    pub fn rot(&self, count: usize, matches: impl Fn(&str) -> bool) {
        let State { objects, rng, .. } = &mut *self.0.state.lock();
        let mut contents = objects.contents(matches);
        for _ in 0..count.min(contents.len()) {
            let content = contents.swap_remove(rng.random_range(0..contents.len()));
            let mut bytes = content.to_vec();
            bytes[rng.random_range(0..content.len())] ^= 1 << rng.random_range(0..8);
            *content = bytes.into();
        }
    }

    pub fn stats(&self) -> StoreStats {
        self.0.state.lock().stats
    }

    /// Sends an operation. `answer` runs at `place` when the response arrives, which may be never.
    fn send<T: Send + 'static>(
        &self,
        place: Place,
        what: &'static str,
        writes: bool,
        effect: impl Fn(&mut Objects) -> Result<T> + Send + Sync + 'static,
        answer: impl FnOnce(Result<T>) + Send + 'static,
    ) {
        let Shared { core, network, host, .. } = &*self.0;
        let fate = self.0.state.lock().draw(writes);
        if !network.is_open(place.host, *host) {
            core.note(*host, "store out of reach", what.as_bytes());
            return;
        }
        let (now, effect, mut answer) = (core.now(), Arc::new(effect), Some(answer));
        for (number, arrives) in fate.arrives.iter().enumerate() {
            let (bucket, effect) = (self.clone(), effect.clone());
            let answer = (number == fate.answers.0).then(|| answer.take()).flatten();
            let (outcome, stays, back) = (fate.outcome, fate.stays, fate.answers.1);
            core.schedule(now.after(*arrives), None, "store", move || {
                let Shared { core, network, host, .. } = &*bucket.0;
                if stays && !core.is_live(place) {
                    return;
                }
                let said = bucket.take_effect(what, outcome, &*effect);
                let Some(answer) = answer.filter(|_| network.is_open(*host, place.host)) else { return };
                core.schedule(core.now().after(back), Some(place), "store", move || answer(said));
            });
        }
    }

    fn take_effect<T>(
        &self,
        what: &'static str,
        outcome: Outcome,
        effect: impl Fn(&mut Objects) -> Result<T>,
    ) -> Result<T> {
        let mut state = self.0.state.lock();
        let (done, note) = match outcome {
            Outcome::Done => (Some(effect(&mut state.objects)), "store"),
            Outcome::Lied => (Some(effect(&mut state.objects)), "store lies"),
            Outcome::Refused => (None, "store refuses"),
        };
        drop(state);
        self.0.core.note(self.0.host, note, what.as_bytes());
        done.filter(|_| outcome == Outcome::Done).unwrap_or_else(|| Err(broken("it is not well")))
    }
}

impl State {
    fn draw(&mut self, writes: bool) -> Fate {
        let State { spec, stats, rng, .. } = self;
        let mut chance = |share: f64| share > 0.0 && rng.random_bool(share.min(1.0));
        let outcome = match (chance(spec.refused), chance(spec.lied)) {
            (true, _) => Outcome::Refused,
            (false, true) => Outcome::Lied,
            (false, false) => Outcome::Done,
        };
        let twice = writes && chance(spec.duplicate);
        let stays = chance(0.5);
        let mut latency = || {
            let (least, most) = (spec.latency.0.0.max(0) as u64, spec.latency.1.0.max(0) as u64);
            if least >= most { least } else { rng.random_range(least..=most) }
        };
        let arrives: Vec<u64> = (0..1 + usize::from(twice)).map(|_| latency()).collect();
        let back = latency();
        let answered = if twice { rng.random_range(0..2) } else { 0 };
        stats.operations += 1;
        stats.refused += u64::from(outcome == Outcome::Refused);
        stats.lied += u64::from(outcome == Outcome::Lied);
        stats.duplicated += u64::from(twice);
        Fate { arrives, answers: (answered, back), outcome, stays }
    }
}

impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Bucket").field("host", &self.0.host).finish_non_exhaustive()
    }
}

fn broken(why: &'static str) -> Error {
    Error::Generic { store: "bucket", source: why.into() }
}

/// Runs a future that waits for no simulated event, such as a read of a store [at rest](Bucket::at_rest).
pub fn at_once<T>(future: impl Future<Output = T>) -> T {
    let (mut future, mut cx) = (std::pin::pin!(future), Context::from_waker(Waker::noop()));
    loop {
        if let Poll::Ready(result) = future.as_mut().poll(&mut cx) {
            return result;
        }
    }
}

#[cfg(test)]
mod tests;
