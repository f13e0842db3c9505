//! Decides who gets a name that several senders could have.
//!
//! Two meters behind one gateway send the same field for the same device, and differ only in a tag. One of them may have
//! the plain name. All others get a name with their sender in it, which depends on the message alone. The choice is made
//! once for the site, and its [`Reservation`]s are shared rows.
//!
//! A node reserves a name in two steps. It [proposes](Names::propose) its sender, stores that, and sends it to its peers.
//! They store it too, and return what they have. Then it [concludes](Names::conclude).
//!
//! Invariants
//! 1. At most one sender owns a name. An owner was proposed at a majority of the nodes, none of which knew another
//!    proposal. Two majorities have a node in common.
//! 2. A series that was stored before there were reservations keeps its name. So without a majority, a sender gets the
//!    plain name only if that series exists.
//! 3. A stage only rises, so reservations can be merged in any order.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use millpond_core::ids::device_hash;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// Beyond this many reservations, no further sender of a metric gets a plain name.
pub const RESERVATIONS_MAX: usize = 262_144;

/// A plain name, and a sender that could have it. Both are hashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Key {
    name: u64,
    sender: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// The sender has a name of its own, and was never proposed.
    Apart,
    Proposed,
    /// It has a name of its own. Another node may have made it the owner, so it still bars others.
    Withdrawn,
    Owner,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reservation {
    pub key: Key,
    pub stage: Stage,
}

/// A name that a payload needs, and about which nothing is decided yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Undecided {
    pub key: Key,
    pub device: String,
    /// `None` when it is the name of the device.
    pub metric: Option<String>,
    /// The name if the sender does not get the plain one.
    pub own: String,
}

/// Which of its two names the site has values of.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    pub plain: bool,
    pub own: bool,
}

#[derive(Debug, Default)]
pub struct Names {
    stages: Mutex<BTreeMap<Key, Stage>>,
    /// Otherwise nothing is stored, and the first sender gets a name at once.
    is_of_site: bool,
}

impl Key {
    pub(crate) fn of_metric(device: &str, metric: &str, sender: &str) -> Key {
        Key { name: device_hash(device).rotate_left(1) ^ device_hash(metric), sender: device_hash(sender) }
    }

    /// No metric has an empty name.
    pub(crate) fn of_device(device: &str, sender: &str) -> Key {
        Key::of_metric(device, "", sender)
    }

    pub fn to_bytes(self) -> [u8; 16] {
        (u128::from(self.name) << 64 | u128::from(self.sender)).to_be_bytes()
    }

    /// All keys of the same name.
    fn rivalry(self) -> std::ops::RangeInclusive<Key> {
        Key { sender: 0, ..self }..=Key { sender: u64::MAX, ..self }
    }
}

impl Names {
    pub fn of_site() -> Names {
        Names { is_of_site: true, ..Names::default() }
    }

    /// Whether the sender has the plain name. `None` until that is decided.
    pub(crate) fn is_owner(&self, key: Key) -> Option<bool> {
        let mut stages = self.stages.lock();
        match stages.get(&key) {
            // After the exception of invariant 2 there can be two.
            Some(Stage::Owner) => Some(first_owner(&stages, key) == Some(key)),
            Some(Stage::Apart | Stage::Withdrawn) => Some(false),
            Some(Stage::Proposed) => None,
            None if stages.len() >= RESERVATIONS_MAX => Some(false),
            None if self.is_of_site => None,
            None if has_rival(&stages, key) => Some(false),
            None => {
                stages.insert(key, Stage::Owner);
                Some(true)
            }
        }
    }

    /// Merges a reservation that is on disk.
    pub fn add(&self, Reservation { key, stage }: Reservation) {
        let mut stages = self.stages.lock();
        let known = stages.entry(key).or_insert(stage);
        *known = stage.max(*known);
    }

    /// All reservations of the names that these are about.
    pub fn beside(&self, reservations: &[Reservation]) -> Vec<Reservation> {
        let stages = self.stages.lock();
        let all = reservations.iter().flat_map(|reservation| stages.range(reservation.key.rivalry()));
        all.map(|(key, stage)| Reservation { key: *key, stage: *stage }).collect()
    }

    /// The first step. Store the result, and send it to the peers if it is [`Stage::Proposed`]. `None` when the name has
    /// been decided meanwhile.
    pub fn propose(&self, key: Key, stored: Stored) -> Option<Reservation> {
        let mut stages = self.stages.lock();
        let gives_way = stored.own || has_rival(&stages, key);
        let stage = match stages.get(&key) {
            None if gives_way => Stage::Apart,
            Some(Stage::Proposed) if gives_way => Stage::Withdrawn,
            None | Some(Stage::Proposed) => {
                // At once, so that the next sender at this node gives way.
                stages.insert(key, Stage::Proposed);
                Stage::Proposed
            }
            Some(Stage::Apart | Stage::Withdrawn | Stage::Owner) => return None,
        };
        Some(Reservation { key, stage })
    }

    /// The second step, after what the peers have returned was [added](Self::add). Store the result.
    pub fn conclude(&self, key: Key, stored: Stored, has_majority: bool) -> Reservation {
        let is_granted = (has_majority || stored.plain) && !has_rival(&self.stages.lock(), key);
        Reservation { key, stage: if is_granted { Stage::Owner } else { Stage::Withdrawn } }
    }
}

fn has_rival(stages: &BTreeMap<Key, Stage>, key: Key) -> bool {
    stages.range(key.rivalry()).any(|(other, stage)| *other != key && *stage >= Stage::Proposed)
}

fn first_owner(stages: &BTreeMap<Key, Stage>, key: Key) -> Option<Key> {
    stages.range(key.rivalry()).find(|(_, stage)| **stage == Stage::Owner).map(|(owner, _)| *owner)
}
