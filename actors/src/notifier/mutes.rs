//! Mutes: about some rules or devices no notifications are sent for a while. They are rows of the store, which the notifier
//! and the API read.

use millpond_core::{alert::Alert, plant::Plant, schema::Pattern, time::Timestamp};
use millpond_mesh::joined::Join;
use millpond_store::{Put, RowKind, Rows};
use serde::{Deserialize, Serialize};

/// By id. Those that have ended are there too.
pub const MUTES: Rows<Mute> = Rows::new(RowKind::Mute);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Mute {
    pub id: String,
    /// Two patterns and a place, of which at least one is set.
    pub rule: Option<String>,
    pub device: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub place: Option<String>,
    /// By the node's clock.
    pub since: Timestamp,
    pub until: Timestamp,
    pub by: String,
    pub note: Option<String>,
    /// Someone has ended it. It stays until its time is over, so that a peer cannot bring it back.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_ended: bool,
}

/// A mute changes only by its end.
impl Join for Mute {
    fn join(&self, other: &Mute) -> Mute {
        std::cmp::max_by_key(self, other, |mute| (mute.is_ended, *mute)).clone()
    }
}

impl Mute {
    pub fn holds(&self, now: Timestamp) -> bool {
        !self.is_ended && self.until > now
    }

    pub fn covers(&self, plant: &Plant, alert: &Alert) -> bool {
        self.names(alert) && plant.selects(&alert.key, self.place.as_slice())
    }

    /// Whether its patterns match the rule and the key of an alert.
    pub fn names(&self, alert: &Alert) -> bool {
        let matches = |pattern: &Option<String>, name: &str| {
            pattern.as_ref().is_none_or(|pattern| Pattern::new(pattern).matches(name))
        };
        matches(&self.rule, &alert.rule) && matches(&self.device, &alert.key)
    }

    pub fn put(&self) -> Put {
        MUTES.put(self.id.as_bytes(), self)
    }
}
