//! Copies of documents outside their site. A copy has the present values with their stamps, and no history.
//!
//! A value that comes back counts like one from an earlier epoch: only if it is later than the one that the node has. It is
//! concurrent with all edits, so it ends no conflict.

use std::collections::{BTreeMap, BTreeSet};

use automerge::ActorId;
use bytes::Bytes;
use millpond_core::{ids::device_hash, time::Mono};

use super::{
    Documents,
    doc::Doc,
    message::Hash,
    name::{Kind, Slot, subject},
    value::Stamped,
};

/// By key.
pub type Values = BTreeMap<String, Bytes>;

/// What each document had on disk at some time.
#[derive(Clone, Debug, Default)]
pub struct Histories(BTreeMap<Slot, (u32, Hash)>);

impl Documents {
    /// The documents whose content may have changed since `seen`, which becomes the present.
    pub fn changed_since(&self, seen: &mut Histories) -> BTreeSet<Slot> {
        let mut changed = BTreeSet::new();
        for (slot, doc) in &self.docs {
            let history = (doc.epoch, doc.digest());
            if seen.0.insert(*slot, history) != Some(history) {
                changed.insert(*slot);
                // A desired state ends with the life of its device.
                changed.extend((slot.kind == Kind::Registry).then_some(Slot { kind: Kind::Desired, ..*slot }));
            }
        }
        changed
    }

    /// The values of a document, by part. `parts` must be a multiple of the shards of its kind.
    pub fn copy_of(&self, slot: Slot, parts: u16) -> BTreeMap<u16, Values> {
        let mut copy = BTreeMap::<u16, Values>::new();
        let values = self.docs.get(&slot).into_iter().flat_map(|doc| &doc.view);
        for (key, value) in values.filter(|(key, _)| !self.is_gone(slot.kind, key)) {
            let part = (device_hash(&subject(key)) % u64::from(parts)) as u16;
            let value = Stamped { carried: false, ..value.clone() };
            copy.entry(part).or_default().insert(key.clone(), value.encode().into());
        }
        copy
    }

    /// The devices of a shard that have a registry entry or a desired state, also the deleted ones.
    pub fn devices_in(&self, shard: u16) -> BTreeSet<String> {
        let docs = [Kind::Registry, Kind::Desired].map(|kind| self.docs.get(&Slot { kind, shard }));
        docs.into_iter().flatten().flat_map(|doc| doc.view.keys()).map(|key| subject(key)).collect()
    }

    /// Takes those values of a copy that are later than the node's own. Returns how many.
    pub fn restore(&mut self, slot: Slot, values: &Values) -> usize {
        let is_later = |(key, value): &(&String, Stamped)| {
            let own = self.docs.get(&slot).and_then(|doc| doc.view.get(*key));
            let is_life = slot.kind == Kind::Registry && !key.contains('/');
            own.is_none_or(|own| value.beats(own, is_life)) && !self.is_gone(slot.kind, key)
        };
        let decoded = values.iter().filter_map(|(key, bytes)| Some((key, Stamped::decode(bytes)?)));
        let later = Vec::from_iter(decoded.filter(is_later));
        let count = later.len();
        if count == 0 {
            return 0;
        }
        let doc = self.docs.entry(slot).or_insert_with(|| Doc::new(slot, 0, &self.actor));
        doc.commit();
        self.restores += 1;
        let actor = ActorId::from([self.actor.to_bytes(), &self.restores.to_be_bytes()].concat());
        let mut branch = Doc::new(slot, doc.epoch, &actor);
        for (key, value) in later {
            branch.edit(Mono(0), key.clone(), Stamped { carried: true, ..value });
        }
        branch.commit();
        let before = doc.history.get_heads();
        let merged = doc.history.merge(&mut branch.history);
        debug_assert!(merged.is_ok(), "the branch has only a change of a new actor");
        self.absorb(slot, branch.epoch, &before);
        count
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::ids::Origin;
    use serde_json::json;

    use super::*;

    fn node(byte: u8) -> Documents {
        Documents::new(Origin([byte; 16]), 1, [])
    }

    fn restore(to: &mut Documents, from: &Documents) -> usize {
        let copies = from.docs.keys().flat_map(|slot| from.copy_of(*slot, 64).into_values().map(|part| (*slot, part)));
        copies.map(|(slot, values)| to.restore(slot, &values)).sum()
    }

    #[test]
    fn a_new_box_gets_what_it_has_not_replaced() {
        let mut old = node(1);
        old.put_text(Mono(0), 1, Kind::Rules, "hot", "old").unwrap();
        old.put_text(Mono(0), 1, Kind::Rules, "cold", "old").unwrap();
        old.set_desired(Mono(0), 1, "press", &json!({ "speed": 3 })).unwrap();
        let mut new = node(2);
        new.put_text(Mono(0), 2, Kind::Rules, "hot", "new").unwrap();
        assert_eq!([restore(&mut new, &old), restore(&mut new, &old)], [2, 0]);
        assert_eq!(Vec::from_iter(new.texts(Kind::Rules).into_values()), ["old", "new"]);
        assert_eq!((new.desired("press"), new.conflicts()), (json!({ "speed": 3 }), Vec::new()));
    }

    #[test]
    fn a_deletion_comes_back_and_the_values_of_its_device_do_not() {
        let mut site = node(1);
        site.set_device(Mono(0), 1, "press", &json!({ "owner": "Okafor" })).unwrap();
        let mut backup = node(1);
        restore(&mut backup, &site);
        site.delete_device(Mono(0), 2, "press").unwrap();
        assert_eq!(restore(&mut node(2), &site), 1);
        restore(&mut backup, &site);
        assert!(backup.is_deleted("press"));
    }
}
