//! The alerts of rules with commands, from their commit until the node sends those commands.

use millpond_core::alert::Alert;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Alerts beyond this number are found in the list of open ones.
const WAITING_MAX: usize = 10_000;

#[derive(Default)]
pub struct Fired {
    waiting: Mutex<Vec<Alert>>,
    added: Notify,
}

impl Fired {
    pub(crate) fn add(&self, alert: &Alert) {
        let mut waiting = self.waiting.lock();
        if waiting.len() < WAITING_MAX {
            waiting.push(alert.clone());
        }
        self.added.notify_one();
    }

    /// Returns when an alert was added since the last call.
    pub async fn added(&self) {
        self.added.notified().await;
    }

    pub fn take(&self) -> Vec<Alert> {
        std::mem::take(&mut self.waiting.lock())
    }
}
