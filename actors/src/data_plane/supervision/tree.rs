//! What can be seen of the actors of a node. Reading it sends no message, so it also works while an actor is stuck.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use millpond_api::actors::{ActorFailure, ActorState};
use millpond_env::{Clock, Env};
use parking_lot::Mutex;

/// The places of all actors of a node. Cheap to clone.
#[derive(Clone)]
pub struct Tree {
    clock: Arc<dyn Clock>,
    places: Arc<Mutex<BTreeMap<Vec<String>, Arc<Vitals>>>>,
}

/// The figures of one place in the tree. They outlast a restart, and the actors that share a place are summed up.
pub struct Vitals {
    clock: Arc<dyn Clock>,
    pub(super) running: Count,
    pub(super) mailbox: Count,
    /// The waiting jobs of a [`Subject`](super::Subject).
    pub(super) jobs: Mutex<Count>,
    failures: Mutex<(u64, Option<ActorFailure>)>,
}

/// The number of its [`Ticket`]s that exist.
#[derive(Clone, Default)]
pub(super) struct Count(Arc<AtomicU64>);

pub(super) struct Ticket(Count);

impl Tree {
    pub fn new(env: Env) -> Tree {
        Tree { clock: env.clock, places: Arc::default() }
    }

    /// `path` names the supervisors of an actor from the top, and then the actor.
    pub fn place(&self, path: &[&str]) -> Arc<Vitals> {
        let mut places = self.places.lock();
        places.retain(|_, vitals| Arc::strong_count(vitals) > 1 || vitals.has_failed());
        let new = || Vitals {
            clock: self.clock.clone(),
            running: Count::default(),
            mailbox: Count::default(),
            jobs: Mutex::default(),
            failures: Mutex::default(),
        };
        places.entry(path.iter().copied().map(str::to_owned).collect()).or_insert_with(|| new().into()).clone()
    }

    /// In the order of their paths. An actor that has ended for good is listed only if it has ever failed.
    pub fn list(&self) -> Vec<ActorState> {
        let places = self.places.lock();
        let states = places.iter().map(|(path, vitals)| vitals.state(path));
        states.filter(|state| state.running + state.mailbox + state.restarts > 0).collect()
    }
}

impl Vitals {
    pub(super) fn failed(&self, message: String) {
        let mut failures = self.failures.lock();
        *failures = (failures.0 + 1, Some(ActorFailure { at: self.clock.wall().as_millis(), message }));
    }

    fn has_failed(&self) -> bool {
        self.failures.lock().0 > 0
    }

    fn state(&self, path: &[String]) -> ActorState {
        let (restarts, last_failure) = self.failures.lock().clone();
        let mailbox = self.mailbox.get() + self.jobs.lock().get();
        ActorState { path: path.to_vec(), running: self.running.get(), mailbox, restarts, last_failure }
    }
}

impl Count {
    pub fn ticket(&self) -> Ticket {
        self.0.fetch_add(1, Ordering::Relaxed);
        Ticket(self.clone())
    }

    fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}
