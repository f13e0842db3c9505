//! Where the parts of a node offer work that only one node of the site should do. The mesh decides which node that is.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_core::duty::{Duty, Holding};
use parking_lot::Mutex;
use tokio::sync::Notify;

#[derive(Debug, Default)]
pub struct DutyBoard {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// With the number of their offers: a part that is replaced may end after its successor has begun.
    offered: BTreeMap<Duty, usize>,
    passed: Vec<Duty>,
    /// `None` on a node without peers, which does everything itself.
    held: Option<BTreeMap<Duty, Holding>>,
}

/// While it exists, the node is a candidate for its duty.
#[derive(Debug)]
pub struct Offer {
    board: Arc<DutyBoard>,
    duty: Duty,
}

impl DutyBoard {
    pub(crate) fn new(is_alone: bool) -> DutyBoard {
        DutyBoard {
            state: Mutex::new(State { held: (!is_alone).then(BTreeMap::new), ..State::default() }),
            changed: Notify::new(),
        }
    }

    pub fn offer(self: &Arc<Self>, duty: Duty) -> Offer {
        *self.state.lock().offered.entry(duty.clone()).or_default() += 1;
        Offer { board: self.clone(), duty }
    }

    /// The offered duties, and those that were passed on since the last call.
    pub fn take_offers(&self) -> (BTreeSet<Duty>, Vec<Duty>) {
        let mut state = self.state.lock();
        (state.offered.keys().cloned().collect(), std::mem::take(&mut state.passed))
    }

    /// Sets the duties of this node.
    pub fn assign(&self, held: BTreeMap<Duty, Holding>) {
        let mut state = self.state.lock();
        if state.held.as_ref() != Some(&held) {
            state.held = Some(held);
            drop(state);
            self.changed.notify_waiters();
        }
    }
}

impl Offer {
    fn holding(&self) -> Option<Holding> {
        self.board.state.lock().held.as_ref().map_or(Some(Holding::default()), |held| held.get(&self.duty).copied())
    }

    pub fn is_held(&self) -> bool {
        self.holding().is_some()
    }

    /// Resolves when this node holds the duty, or with `false` when it does not.
    pub async fn until_held(&self, is_held: bool) {
        loop {
            let changed = self.board.changed.notified();
            if self.is_held() == is_held {
                return;
            }
            changed.await;
        }
    }

    /// Waits for the duty, and then does `work` until the node loses it.
    pub async fn work(&self, work: impl Future<Output = ()>) {
        self.until_held(true).await;
        tokio::select! {
            biased;
            () = self.until_held(false) => {}
            () = work => {}
        }
    }

    /// Asks another node to try the duty. Returns whether there is one that has not tried it yet.
    pub fn pass(&self) -> bool {
        let can_pass = self.holding().is_some_and(|holding| holding.can_pass);
        self.board.state.lock().passed.extend(can_pass.then(|| self.duty.clone()));
        can_pass
    }
}

impl Drop for Offer {
    fn drop(&mut self) {
        let offered = &mut self.board.state.lock().offered;
        if offered.get_mut(&self.duty).is_some_and(|offers| std::mem::replace(offers, *offers - 1) == 1) {
            offered.remove(&self.duty);
        }
    }
}
