//! The state that the whole world shares: the time, the heap of future events, randomness and the trace.

use std::{
    cmp::{Ordering, Reverse},
    collections::BinaryHeap,
    fmt,
    sync::Arc,
};

use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{clock::Alarm, trace::Tracer};

/// Nanoseconds since the world began. Nodes never see it: they have their own inexact clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Instant(pub u64);

impl Instant {
    pub fn after(self, ns: u64) -> Instant {
        Instant(self.0.saturating_add(ns))
    }
}

/// A machine in the world: a node, or the floor with its devices.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HostId(pub u32);

/// One boot of a host. An event for an earlier boot never reaches a later one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Place {
    pub host: HostId,
    pub boot: u32,
}

/// The heap is ordered by (time, tie, sequence). Ties are random, because events in the same nanosecond have no natural
/// order. Code that needs one, such as a byte stream, maintains it itself.
pub struct Core {
    seed: u64,
    state: Mutex<State>,
    pub tracer: Mutex<Tracer>,
}

struct State {
    now: Instant,
    next: u64,
    heap: BinaryHeap<Reverse<Item>>,
    ties: StdRng,
    yields: StdRng,
    /// The probability that a handler yields to other tasks.
    yield_share: f64,
    /// Boot number of each host that is up.
    live: Vec<Option<u32>>,
    happened: u64,
}

struct Item {
    at: Instant,
    tie: u64,
    seq: u64,
    to: Option<Place>,
    kind: &'static str,
    act: Act,
}

/// The action of an event.
pub(crate) enum Act {
    /// A timer of a node, which may have been canceled.
    Ring(Arc<Alarm>),
    Run(Box<dyn FnOnce() + Send>),
}

/// An event that is due: `act` must run in the runtime of `to`.
pub(crate) struct Due {
    pub to: Option<Place>,
    pub kind: &'static str,
    pub act: Act,
}

impl Core {
    pub(crate) fn new(seed: u64, yield_share: f64) -> Arc<Core> {
        Arc::new(Core {
            seed,
            state: Mutex::new(State {
                now: Instant(0),
                next: 0,
                heap: BinaryHeap::new(),
                ties: stream(seed, "ties"),
                yields: stream(seed, "yields"),
                yield_share,
                live: Vec::new(),
                happened: 0,
            }),
            tracer: Mutex::new(Tracer::default()),
        })
    }

    pub fn now(&self) -> Instant {
        self.state.lock().now
    }

    /// An independent stream of randomness of the world itself, such as `net` or `disk/edge`.
    pub fn rng(&self, purpose: &str) -> StdRng {
        stream(self.seed, purpose)
    }

    pub(crate) fn seed(&self) -> u64 {
        self.seed
    }

    /// Schedules `act` for `at` in the runtime of `to`, which is then driven until it is idle. Without `to`, it runs
    /// outside all nodes. It is dropped if that boot of the host has ended by then.
    pub fn schedule(&self, at: Instant, to: Option<Place>, kind: &'static str, act: impl FnOnce() + Send + 'static) {
        self.push(at, to, kind, Act::Run(Box::new(act)));
    }

    pub(crate) fn push(&self, at: Instant, to: Option<Place>, kind: &'static str, act: Act) {
        let mut state = self.state.lock();
        let seq = state.next;
        state.next += 1;
        let (at, tie) = (at.max(state.now), state.ties.random());
        state.heap.push(Reverse(Item { at, tie, seq, to, kind, act }));
    }

    /// Records an event of a host in the trace. Every recorded event goes into the hash of the run.
    pub fn note(&self, host: HostId, kind: &'static str, detail: &[u8]) {
        let now = self.now();
        self.tracer.lock().note(now, host, kind, detail);
    }

    /// Whether this boot of the host is still running.
    pub fn is_live(&self, place: Place) -> bool {
        self.state.lock().live.get(place.host.0 as usize).copied().flatten() == Some(place.boot)
    }

    pub(crate) fn set_live(&self, host: HostId, boot: Option<u32>) {
        let mut state = self.state.lock();
        let at = host.0 as usize;
        if state.live.len() <= at {
            state.live.resize(at + 1, None);
        }
        state.live[at] = boot;
    }

    pub(crate) fn yields(&self) -> bool {
        let mut state = self.state.lock();
        let share = state.yield_share;
        share > 0.0 && state.yields.random_bool(share)
    }

    /// Pops the next event, if it is due by `until`, and advances the time to it.
    pub(crate) fn pop(&self, until: Instant) -> Option<Due> {
        let mut state = self.state.lock();
        if state.heap.peek()?.0.at > until {
            return None;
        }
        let Reverse(item) = state.heap.pop()?;
        state.now = state.now.max(item.at);
        state.happened += 1;
        Some(Due { to: item.to, kind: item.kind, act: item.act })
    }

    /// Advances the time to `at`. Events that were due before it happen then, in their order.
    pub(crate) fn skip_to(&self, at: Instant) {
        let mut state = self.state.lock();
        state.now = state.now.max(at);
    }

    /// Ends the world: drops all pending events, and everything that they kept alive.
    pub(crate) fn end(&self) {
        loop {
            let heap = std::mem::take(&mut self.state.lock().heap);
            if heap.is_empty() {
                return;
            }
        }
    }

    /// The number of events so far.
    pub fn happened(&self) -> u64 {
        self.state.lock().happened
    }
}

/// The seed of the stream for `purpose`: streams of different purposes are independent.
pub(crate) fn seed_of(seed: u64, purpose: &str) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&seed.to_le_bytes()).update(purpose.as_bytes());
    *hasher.finalize().as_bytes()
}

fn stream(seed: u64, purpose: &str) -> StdRng {
    StdRng::from_seed(seed_of(seed, purpose))
}

impl fmt::Debug for Core {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Core").field("seed", &self.seed).finish_non_exhaustive()
    }
}

impl PartialEq for Item {
    fn eq(&self, other: &Item) -> bool {
        self.seq == other.seq
    }
}

impl Eq for Item {}

impl PartialOrd for Item {
    fn partial_cmp(&self, other: &Item) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Item {
    fn cmp(&self, other: &Item) -> Ordering {
        (self.at, self.tie, self.seq).cmp(&(other.at, other.tie, other.seq))
    }
}
