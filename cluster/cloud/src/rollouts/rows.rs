//! Keeps the rollouts and their shared rows alike. Through these, all nodes of a cloud have the same.
//!
//! Definition sets can have secrets, so their rows are sealed, as the entries of a site are.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_actors::{DataPlaneHandle, site::kinds::declaration};
use millpond_core::record;
use millpond_link::{
    sealed::Sealed,
    uplink::rollout::{Effect, Rollout, Rollouts, Site},
};
use millpond_mesh::{
    definitions::order::{Text, head_of},
    joined::Kind,
    shared::sealing::Keyring,
};
use millpond_store::Put;
use serde::Serialize;

/// Definition sets, by their hashes.
pub(crate) type Heads = BTreeMap<String, Arc<Vec<Text>>>;

/// What the store has of the rollouts, as far as memory does not tell.
pub(super) struct Rows {
    plane: DataPlaneHandle,
    pub keys: Keyring,
    /// The keys of the rollouts that have a row. Those that are forgotten lose it.
    rollouts: BTreeSet<Vec<u8>>,
    /// The definition sets that have a row which this node can open.
    opened: BTreeSet<String>,
    /// The rows that wait for the key of a peer.
    unopened: BTreeMap<String, Sealed>,
}

impl Rows {
    pub fn new(plane: DataPlaneHandle, keys: Keyring) -> Rows {
        Rows { plane, keys, rollouts: BTreeSet::new(), opened: BTreeSet::new(), unopened: BTreeMap::new() }
    }

    pub fn lacks_keys(&self) -> bool {
        !self.unopened.is_empty()
    }

    /// Adds the rows that have changed since the last time.
    pub fn read_into(&mut self, rollouts: &mut Rollouts, heads: &mut Heads, out: &mut Vec<Effect>) {
        let name = |key: &[u8]| String::from_utf8_lossy(key).into_owned();
        let sets = self.plane.changed_rows::<Sealed>(Kind::DefinitionSet);
        self.unopened.extend(sets.into_iter().map(|(head, row)| (name(&head), row)));
        self.unopened.retain(|head, row| {
            let versions = row.open::<Vec<Text>>(&self.keys, &place_of(head));
            let Some(texts) = versions.into_iter().find(|texts| head_of(texts) == *head) else { return true };
            self.opened.insert(head.clone());
            out.extend(heads.insert(head.clone(), Arc::new(texts)).is_none().then_some(Effect::Keep));
            false
        });
        for (site, row) in self.plane.changed_rows::<Site>(Kind::RolloutSite) {
            rollouts.merge_site(&name(&site), row, out);
        }
        let changed = self.plane.changed_rows::<Rollout>(Kind::Rollout);
        if !changed.is_empty() {
            self.rollouts.extend(changed.iter().map(|(key, _)| key.to_vec()));
            rollouts.merge(changed.into_iter().map(|(_, rollout)| rollout).collect(), out);
        }
    }

    /// What brings the store from `written` to `rollouts`.
    pub fn puts(&mut self, written: &Rollouts, rollouts: &Rollouts, heads: &Heads) -> Vec<Put> {
        let mut puts = Vec::new();
        for (head, texts) in heads.iter().filter(|(head, _)| !self.opened.contains(*head)) {
            let mut row = Sealed::default();
            row.replace(&self.keys, &place_of(head), (self.plane.site.rows.run, &self.keys.own), &**texts);
            puts.push(put(Kind::DefinitionSet, head.as_bytes(), &row));
        }
        let before = BTreeMap::from_iter(written.all().map(|rollout| (rollout.number, rollout)));
        let changed = rollouts.all().filter(|rollout| before.get(&rollout.number) != Some(rollout));
        puts.extend(changed.map(|rollout| put(Kind::Rollout, &rollout.key(), rollout)));
        if self.rollouts.len() > rollouts.all().count() {
            let kept = BTreeSet::from_iter(rollouts.all().map(Rollout::key));
            let forgotten = self.rollouts.extract_if(.., |key| !kept.contains(key));
            puts.extend(forgotten.map(|key| declaration(Kind::Rollout).stored_as.delete(&key)));
        }
        for (name, site) in rollouts.sites() {
            if written.site_named(name).is_none_or(|stored| site.differs_from(stored)) {
                puts.push(put(Kind::RolloutSite, name.as_bytes(), site));
            }
        }
        puts
    }
}

fn put(kind: Kind, key: &[u8], row: &impl Serialize) -> Put {
    declaration(kind).stored_as.put(key, record::encode(row).into())
}

fn place_of(head: &str) -> String {
    format!("head-{head}")
}
