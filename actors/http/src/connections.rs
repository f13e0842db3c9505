//! The open connections, and which of them closes when there are too many.
//!
//! Clients keep connections open between requests. When all are used, a new connection replaces the one that has been
//! idle the longest. When none is idle, it gets one of a few spare places, where a client can only ask whether the node
//! works: a supervisor must not restart a node because it is busy.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use millpond_core::time::Span;
use millpond_env::Env;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::stream::Activity;

/// Number of spare places.
const SPARE: usize = 8;
/// How long a connection may take to close.
const CLOSING: Span = Span::from_millis(200);

#[derive(Debug)]
pub(super) struct Connections {
    places: Arc<Semaphore>,
    spare: Arc<Semaphore>,
    places_max: u32,
    open: Mutex<BTreeMap<u64, Arc<Activity>>>,
    next: AtomicU64,
    /// Counts the ends of requests, so that their order is known.
    ends: Arc<AtomicU64>,
}

/// The place of a connection. It becomes free when this is dropped.
#[derive(Debug)]
pub(super) struct Place {
    connections: Arc<Connections>,
    number: u64,
    pub activity: Arc<Activity>,
    /// The connection can only ask for the node's health.
    pub is_spare: bool,
    _permit: OwnedSemaphorePermit,
}

impl Connections {
    pub fn new(max: usize) -> Connections {
        Connections {
            places: Arc::new(Semaphore::new(max)),
            spare: Arc::new(Semaphore::new(SPARE)),
            places_max: max.try_into().unwrap_or(u32::MAX),
            open: Mutex::default(),
            next: AtomicU64::new(0),
            ends: Arc::default(),
        }
    }

    /// A place for a new connection. Waits when even the spare ones are used.
    pub async fn place(self: &Arc<Connections>, env: &Env) -> Place {
        if let Ok(permit) = self.places.clone().try_acquire_owned() {
            return self.enter(permit, false);
        }
        if self.close_idle()
            && let Ok(Ok(permit)) = env.timeout(CLOSING, self.places.clone().acquire_owned()).await
        {
            return self.enter(permit, false);
        }
        let (permit, is_spare) = tokio::select! {
            biased;
            permit = self.places.clone().acquire_owned() => (permit, false),
            permit = self.spare.clone().acquire_owned() => (permit, true),
        };
        self.enter(permit.expect("the semaphores are never closed"), is_spare)
    }

    /// Waits until all connections are closed.
    pub async fn closed(&self) {
        let _ = self.places.acquire_many(self.places_max).await;
        let _ = self.spare.acquire_many(SPARE as u32).await;
    }

    fn enter(self: &Arc<Connections>, permit: OwnedSemaphorePermit, is_spare: bool) -> Place {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let activity = Arc::new(Activity::new(self.ends.clone()));
        self.open.lock().insert(number, activity.clone());
        Place { connections: self.clone(), number, activity, is_spare, _permit: permit }
    }

    /// Closes the connection that has been idle the longest. Returns `false` when none is idle.
    fn close_idle(&self) -> bool {
        let open = self.open.lock();
        let idle = open.values().filter_map(|activity| Some((activity.idle_since()?, activity)));
        let Some((_, activity)) = idle.min_by_key(|(since, _)| *since) else { return false };
        activity.close();
        true
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.connections.open.lock().remove(&self.number);
    }
}
