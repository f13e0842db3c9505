//! Edits of people and programs on this node. An edit is visible on this node at once, and is sent when it is on disk.

use millpond_core::{planted, time::Mono};
use serde_json::Value as Json;

use super::{
    Documents,
    name::{Kind, Slot, life_prefix, segment},
    read::{Conflict, Life},
    tree,
    value::Stamped,
};

/// Maximum number of bytes in a definition or a value of a device, including its key.
pub const VALUE_BYTES_MAX: usize = 256 << 10;
/// Maximum number of bytes in the name of a device or definition.
pub const NAME_BYTES_MAX: usize = 512;

/// Why an edit was rejected. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    #[error("a name must have 1 to {NAME_BYTES_MAX} bytes")]
    Name,
    #[error("a value must have at most {VALUE_BYTES_MAX} bytes")]
    TooLarge,
    #[error("the fields of a device must be a JSON object")]
    NotAnObject,
    #[error("{0} was deleted")]
    Deleted(String),
    #[error("{0} is not registered")]
    NotRegistered(String),
    #[error("{} does not contain definitions", .0.name())]
    NotTexts(Kind),
    #[error("the version does not exist")]
    NoSuchVersion,
}

/// (key, JSON, or `None` to remove it)
type Writes = Vec<(String, Option<String>)>;

impl Documents {
    /// Replaces all fields of a device, and registers it if necessary. Registering a deleted device starts a new life,
    /// in which no value of an earlier one counts, whoever wrote it and when.
    pub fn set_device(&mut self, now: Mono, wall_ms: i64, name: &str, fields: &Json) -> Result<(), Refused> {
        let Json::Object(fields) = fields else { return Err(Refused::NotAnObject) };
        check_name(name)?;
        let (life, register) = match self.life(name) {
            Life::Unknown => (1, true),
            Life::Alive(life) => (life, planted::is(planted::Bug::ResurrectDevice)),
            Life::Deleted(life) => (life + 1, true),
        };
        let (slot, prefix) = (Slot::of(Kind::Registry, name), life_prefix(name, life));
        let leaves = self.docs.get(&slot).map(|doc| doc.leaves(&prefix)).unwrap_or_default();
        let mut writes = tree::replace(&leaves, &prefix, fields);
        if register {
            writes.push((segment(name), Some(life.to_string())));
        }
        self.write(now, wall_ms, slot, writes)
    }

    /// Deletes a device on all nodes, however long they were disconnected.
    pub fn delete_device(&mut self, now: Mono, wall_ms: i64, name: &str) -> Result<(), Refused> {
        let Life::Alive(life) = self.life(name) else { return Err(Refused::NotRegistered(name.to_string())) };
        let value = self.stamp(wall_ms, Some(life.to_string()));
        let slot = Slot::of(Kind::Registry, name);
        self.put(now, slot, segment(name), Stamped { removed: true, ..value });
        Ok(())
    }

    /// Merges a patch (RFC 7396) into the desired state of a device. The device does not have to be registered, but
    /// must not be deleted.
    pub fn set_desired(&mut self, now: Mono, wall_ms: i64, device: &str, patch: &Json) -> Result<(), Refused> {
        let Json::Object(patch) = patch else { return Err(Refused::NotAnObject) };
        check_name(device)?;
        let life = match self.life(device) {
            Life::Unknown => 1,
            Life::Alive(life) => life,
            Life::Deleted(_) => return Err(Refused::Deleted(device.to_string())),
        };
        let (slot, prefix) = (Slot::of(Kind::Desired, device), life_prefix(device, life));
        let leaves = self.docs.get(&slot).map(|doc| doc.leaves(&prefix)).unwrap_or_default();
        let writes = tree::merge(&leaves, &prefix, patch);
        self.write(now, wall_ms, slot, writes)
    }

    pub fn put_text(&mut self, now: Mono, wall_ms: i64, kind: Kind, name: &str, text: &str) -> Result<(), Refused> {
        check_text(kind, name)?;
        let json = Json::from(text).to_string();
        self.write(now, wall_ms, Slot::of(kind, name), vec![(segment(name), Some(json))])
    }

    /// Removes a definition. A concurrent edit with a later timestamp restores it.
    pub fn remove_text(&mut self, now: Mono, wall_ms: i64, kind: Kind, name: &str) -> Result<(), Refused> {
        check_text(kind, name)?;
        self.write(now, wall_ms, Slot::of(kind, name), vec![(segment(name), None)])
    }

    /// Resolves a conflict with one of its versions, which becomes a normal edit.
    pub fn resolve(&mut self, now: Mono, wall_ms: i64, conflict: &Conflict, version: usize) -> Result<(), Refused> {
        let version = conflict.versions.get(version).ok_or(Refused::NoSuchVersion)?;
        let value = self.stamp(wall_ms, Some(version.json.clone()));
        let slot = Slot::of(conflict.kind, &conflict.name);
        self.put(now, slot, conflict.key.clone(), Stamped { removed: version.value.is_none(), ..value });
        Ok(())
    }

    fn write(&mut self, now: Mono, wall_ms: i64, slot: Slot, writes: Writes) -> Result<(), Refused> {
        if writes.iter().any(|(key, json)| key.len() + json.as_ref().map_or(0, String::len) > VALUE_BYTES_MAX) {
            return Err(Refused::TooLarge);
        }
        for (key, json) in writes {
            let present = self.docs.get(&slot).and_then(|doc| doc.live(&key));
            if present == json.as_deref() && !planted::is(planted::Bug::ResurrectDevice) {
                continue;
            }
            let value = self.stamp(wall_ms, json);
            self.put(now, slot, key, value);
        }
        Ok(())
    }

    /// Creates a stamp that is later than everything this node has seen.
    fn stamp(&mut self, wall_ms: i64, json: Option<String>) -> Stamped {
        self.clock = self.clock.tick(wall_ms);
        Stamped {
            hlc: self.clock,
            author: self.me,
            removed: json.is_none(),
            carried: false,
            json: json.unwrap_or_default(),
        }
    }

    /// Turns the edits of texts into changes without waiting for more.
    pub fn commit_texts(&mut self) {
        for doc in self.docs.values_mut().filter(|doc| doc.slot.kind.is_text() && !doc.pending.is_empty()) {
            doc.commit();
            self.dirty.insert(doc.slot);
        }
    }
}

fn check_name(name: &str) -> Result<(), Refused> {
    if name.is_empty() || name.len() > NAME_BYTES_MAX { Err(Refused::Name) } else { Ok(()) }
}

fn check_text(kind: Kind, name: &str) -> Result<(), Refused> {
    if kind.is_text() { check_name(name) } else { Err(Refused::NotTexts(kind)) }
}
