//! The reported state of a device, and its difference from the desired state.
//!
//! Each leaf of the reported state is a last-writer-wins register, ordered by (hybrid clock, origin, sequence number).
//! Merging two states takes the later register of each leaf, so it does not matter in which order, how often, or by
//! which way states reach a node. A removed leaf remains as an empty register, because an older report could otherwise
//! restore it.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use millpond_core::{ids::Origin, record::Hlc};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

use crate::documents::tree;

/// Maximum number of leaves in a device's reported state, including removed ones, and maximum size of each.
pub const LEAVES_MAX: usize = 1_024;
pub const LEAF_BYTES_MAX: usize = 16 << 10;

/// The memory of a leaf without its key and its JSON.
const LEAF_OVERHEAD: usize = 160;

/// The time and author of a report. Stamps are totally ordered, and no two are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub struct Stamp {
    pub hlc: Hlc,
    pub origin: Origin,
    pub seq: u64,
}

/// The reported state of a device. It is stored and sent as MessagePack or JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Reported {
    /// The leaves by JSON pointer.
    leaves: BTreeMap<String, Leaf>,
}

/// The greater one wins.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Leaf {
    stamp: Stamp,
    /// JSON; `None` if the leaf was removed.
    value: Option<String>,
}

impl Leaf {
    fn is_sound(&self, key: &str) -> bool {
        let bytes = self.value.as_ref().map_or(0, String::len);
        self.stamp.hlc <= Hlc::MAX && key.len() <= LEAF_BYTES_MAX && bytes <= LEAF_BYTES_MAX
    }
}

/// Why a report was rejected. Nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    #[error("the reported state must be a JSON object")]
    NotAnObject,
    #[error("a device can report at most {LEAVES_MAX} values of {LEAF_BYTES_MAX} bytes each")]
    TooMuch,
    #[error("the node has no memory for the reported state")]
    NotAdmitted,
}

impl Reported {
    /// Merges a patch (RFC 7396) that the device has reported. Leaves with a later stamp remain. Returns whether
    /// anything has changed.
    pub fn report(&mut self, stamp: Stamp, patch: &Json) -> Result<bool, Refused> {
        let Json::Object(patch) = patch else { return Err(Refused::NotAnObject) };
        let live = self.leaves.iter().filter_map(|(key, leaf)| Some((key.clone(), leaf.value.as_deref()?)));
        let writes = tree::merge(&live.collect(), "", patch);
        let new = writes.iter().filter(|(key, _)| !self.leaves.contains_key(key)).count();
        let too_long = |json: &Option<String>| json.as_ref().is_some_and(|json| json.len() > LEAF_BYTES_MAX);
        if self.leaves.len() + new > LEAVES_MAX
            || writes.iter().any(|(key, json)| key.len() > LEAF_BYTES_MAX || too_long(json))
        {
            return Err(Refused::TooMuch);
        }
        let mut changed = false;
        for (key, value) in writes {
            changed |= self.take(&key, &Leaf { stamp, value });
        }
        Ok(changed)
    }

    /// Merges the state of another node. Returns whether anything has changed. Leaves that no report can contain are
    /// ignored, on every node in the same way.
    pub fn merge(&mut self, other: &Reported) -> bool {
        let mut changed = false;
        for (key, leaf) in other.leaves.iter().filter(|(key, leaf)| leaf.is_sound(key)) {
            changed |= self.take(key, leaf);
        }
        changed
    }

    /// The leaves with this stamp, which are those that a report has changed. Merged into the state before it, they
    /// give the state after it.
    pub fn written(&self, stamp: Stamp) -> Reported {
        let leaves = self.leaves.iter().filter(|(_, leaf)| leaf.stamp == stamp);
        Reported { leaves: leaves.map(|(key, leaf)| (key.clone(), leaf.clone())).collect() }
    }

    /// The state without the leaves for which `out` is true. `out` gets the JSON pointer and the JSON (`None` for
    /// removed leaves).
    pub fn without(&self, out: impl Fn(&str, Option<&str>) -> bool) -> Reported {
        let left = self.leaves.iter().filter(|(key, leaf)| !out(key, leaf.value.as_deref()));
        Reported { leaves: left.map(|(key, leaf)| (key.clone(), leaf.clone())).collect() }
    }

    /// The JSON pointer, the stamp and the JSON of each leaf. One that was removed has no JSON.
    pub fn leaves(&self) -> impl Iterator<Item = (&str, Stamp, Option<&str>)> {
        self.leaves.iter().map(|(path, leaf)| (path.as_str(), leaf.stamp, leaf.value.as_deref()))
    }

    pub fn is_empty(&self) -> bool {
        self.leaves.is_empty()
    }

    /// The memory of the state, with its removed leaves.
    pub fn bytes(&self) -> usize {
        let bytes =
            |(key, leaf): (&String, &Leaf)| LEAF_OVERHEAD + key.len() + leaf.value.as_ref().map_or(0, String::len);
        self.leaves.iter().map(bytes).sum()
    }

    /// The state as a JSON object.
    pub fn value(&self) -> Json {
        let live = self.leaves.iter().filter_map(|(key, leaf)| Some((key.strip_prefix('/')?, leaf.value.as_deref()?)));
        tree::object(live)
    }

    /// When the state was last reported.
    pub fn latest(&self) -> Option<Stamp> {
        self.leaves.values().map(|leaf| leaf.stamp).max()
    }

    fn take(&mut self, key: &str, leaf: &Leaf) -> bool {
        if self.leaves.get(key).is_some_and(|have| have >= leaf) {
            return false;
        }
        self.leaves.insert(key.to_string(), leaf.clone());
        true
    }
}

/// The memory of a state as leaves, each of which has its whole path as the key. Nulls have none.
pub fn bytes_as_leaves(state: &Json) -> usize {
    fn below(path: usize, value: &Json) -> usize {
        match value {
            Json::Null => 0,
            Json::Object(fields) if path == 0 || !fields.is_empty() => {
                fields.iter().map(|(name, value)| below(path + 1 + name.len(), value)).fold(0, usize::saturating_add)
            }
            leaf => LEAF_OVERHEAD + path + leaf.to_string().len(),
        }
    }
    below(0, state)
}

/// A state after a patch (RFC 7396).
pub fn patched(mut state: Json, patch: &Json) -> Json {
    if let (Json::Object(fields), Json::Object(patch)) = (&mut state, patch) {
        patch.iter().for_each(|(name, value)| tree::merge_field(fields, name, value));
    }
    state
}

/// The part of `desired` that differs from `reported`, as a patch (RFC 7396). It is an empty object when the device has
/// applied everything. Properties that `desired` does not have are ignored. A null in `desired` requests their removal.
pub fn delta(desired: &Json, reported: &Json) -> Json {
    let (Json::Object(desired), Json::Object(reported)) = (desired, reported) else {
        return if desired == reported { Json::Object(Map::new()) } else { desired.clone() };
    };
    let differ = desired.iter().filter_map(|(name, want)| Some((name.clone(), difference(want, reported.get(name))?)));
    Json::Object(differ.collect())
}

fn difference(want: &Json, have: Option<&Json>) -> Option<Json> {
    match (want, have) {
        (Json::Null, have) => have.filter(|have| !have.is_null()).map(|_| Json::Null),
        (Json::Object(fields), Some(Json::Object(_))) if fields.is_empty() => None,
        (Json::Object(_), Some(have @ Json::Object(_))) => {
            let inner = delta(want, have);
            inner.as_object().is_some_and(|inner| !inner.is_empty()).then_some(inner)
        }
        (Json::Object(fields), have) => {
            let inner = delta(want, &Json::Object(Map::new()));
            let says_something =
                inner.as_object().is_some_and(|inner| !inner.is_empty()) || fields.is_empty() || have.is_some();
            says_something.then_some(inner)
        }
        (want, have) => (have != Some(want)).then(|| want.clone()),
    }
}
