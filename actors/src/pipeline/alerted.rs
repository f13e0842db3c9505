//! The keys of open alerts. The alert actor writes them, and shards read them to suspend sampling.

use std::{collections::BTreeMap, sync::Arc};

use millpond_core::alert::{Alert, AlertState};
use parking_lot::RwLock;

/// The identifier of the open alert, by rule.
type Open = BTreeMap<Arc<str>, String>;

/// The pending and firing alerts, by key.
#[derive(Clone, Debug, Default)]
pub struct Alerted(Arc<RwLock<BTreeMap<Arc<str>, Open>>>);

impl Alerted {
    pub fn changed(&self, alert: &Alert) {
        let mut keys = self.0.write();
        if alert.state != AlertState::Resolved {
            keys.entry(alert.key.clone()).or_default().insert(alert.rule.clone(), alert.id.clone());
        } else if let Some(open) = keys.get_mut(&alert.key) {
            open.retain(|_, id| *id != alert.id);
            if open.is_empty() {
                keys.remove(&alert.key);
            }
        }
    }

    pub fn has(&self, key: &str) -> bool {
        self.0.read().contains_key(key)
    }
}
