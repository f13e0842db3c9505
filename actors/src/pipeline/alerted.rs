//! The alerts that have not ended, by their keys. The alert actor writes them. Shards read them to suspend sampling, and
//! shards and windows to continue what another node has raised.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use millpond_core::{
    alert::{Alert, AlertState},
    rule::Unfinished,
};
use parking_lot::RwLock;

/// By the id of the alert.
type OfKey = BTreeMap<String, (AlertState, Unfinished)>;

#[derive(Clone, Debug, Default)]
pub struct Alerted {
    keys: Arc<RwLock<BTreeMap<Arc<str>, OfKey>>>,
    merges: Arc<AtomicU64>,
}

impl Alerted {
    /// Returns whether the alert was not there, or was pending.
    pub fn changed(&self, alert: &Alert) -> bool {
        if alert.state != AlertState::Pending && !alert.is_unfinished() {
            self.forget(&alert.key, &alert.id);
            return false;
        }
        let unfinished = Unfinished { rule: alert.rule.clone(), since: alert.since, peak: alert.peak };
        let before =
            self.keys.write().entry(alert.key.clone()).or_default().insert(alert.id.clone(), (alert.state, unfinished));
        before.is_none_or(|(state, _)| state == AlertState::Pending)
    }

    fn forget(&self, key: &str, id: &str) {
        let mut keys = self.keys.write();
        if keys.get_mut(key).is_some_and(|alerts| alerts.remove(id).is_some() && alerts.is_empty()) {
            keys.remove(key);
        }
    }

    /// Whether an alert of the key is pending or firing.
    pub fn has(&self, key: &str) -> bool {
        self.keys.read().get(key).is_some_and(|alerts| alerts.values().any(|(state, _)| *state != AlertState::Resolved))
    }

    pub fn unfinished(&self, key: &str) -> Vec<Unfinished> {
        self.keys.read().get(key).into_iter().flat_map(fired).collect()
    }

    pub fn all_unfinished(&self) -> Vec<(Arc<str>, Unfinished)> {
        self.keys.read().iter().flat_map(|(key, alerts)| fired(alerts).map(|alert| (key.clone(), alert))).collect()
    }

    /// Alerts of peers have arrived.
    pub fn merged(&self) {
        self.merges.fetch_add(1, Ordering::AcqRel);
    }

    /// Changes whenever they have.
    pub fn merges(&self) -> u64 {
        self.merges.load(Ordering::Acquire)
    }
}

fn fired(alerts: &OfKey) -> impl Iterator<Item = Unfinished> {
    alerts.values().filter(|(state, _)| *state != AlertState::Pending).map(|(_, alert)| alert.clone())
}
