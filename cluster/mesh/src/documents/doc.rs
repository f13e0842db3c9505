//! One document: its history, its current values, its pending edits, and how much of it is on disk.

use std::collections::{BTreeMap, BTreeSet};

use automerge::{
    ActorId, Automerge, AutomergeError, Change, ChangeHash, ROOT, ReadDoc, ScalarValue, Value,
    legacy::{Key, ObjectId},
    transaction::{CommitOptions, Transactable},
};
use millpond_core::{record::Hlc, time::Mono};

use super::{
    SaveId,
    message::Hash,
    name::{Kind, Slot, part_key},
    value::Stamped,
};

/// Number of parts on disk after which they are merged into one.
const PARTS_BEFORE_COMPACTION: usize = 32;

pub struct Doc {
    pub slot: Slot,
    pub epoch: u32,
    pub history: Automerge,
    /// The current value of each key, including pending edits.
    pub view: BTreeMap<String, Stamped>,
    /// Keys with concurrently written values.
    pub contested: BTreeSet<String>,
    /// The latest stamp in the document.
    pub latest: Hlc,
    pub pending: BTreeMap<String, Stamped>,
    pub pending_since: Option<Mono>,
    /// The heads that are on disk, and those that are being saved.
    pub durable: Vec<ChangeHash>,
    submitted: Vec<ChangeHash>,
    pub saving: Option<SaveId>,
    /// The changes of this node that are being saved.
    shipping: Vec<Change>,
    /// Rows of earlier epochs, which the next save deletes.
    pub leftovers: Vec<Vec<u8>>,
    /// The numbers of the parts on disk, and the size of all parts but the first.
    pub parts: BTreeSet<u32>,
    loose_bytes: usize,
    first_bytes: usize,
}

pub type Rows = Vec<(Vec<u8>, Option<Vec<u8>>)>;

impl Doc {
    pub fn new(slot: Slot, epoch: u32, actor: &ActorId) -> Doc {
        Doc {
            slot,
            epoch,
            history: Automerge::new().with_actor(actor.clone()),
            view: BTreeMap::new(),
            contested: BTreeSet::new(),
            latest: Hlc::default(),
            pending: BTreeMap::new(),
            pending_since: None,
            durable: Vec::new(),
            submitted: Vec::new(),
            saving: None,
            shipping: Vec::new(),
            leftovers: Vec::new(),
            parts: BTreeSet::new(),
            loose_bytes: 0,
            first_bytes: 0,
        }
    }

    /// Loads a part from disk. Parts can be loaded in any order, but ascending order is fastest.
    pub fn load(&mut self, part: u32, bytes: &[u8], actor: &ActorId) -> Result<(), AutomergeError> {
        self.parts.insert(part);
        self.loose_bytes += bytes.len();
        self.history.load_incremental(bytes)?;
        self.history.set_actor(actor.clone());
        Ok(())
    }

    /// Called after the last part.
    pub fn loaded(&mut self) {
        self.durable = self.history.get_heads();
        self.submitted.clone_from(&self.durable);
        let keys: Vec<String> = self.history.keys(ROOT).collect();
        keys.iter().for_each(|key| {
            self.resolve(key);
        });
    }

    /// Whether all changes are on disk. Pending edits are not changes yet.
    pub fn is_durable(&self) -> bool {
        self.durable == self.history.get_heads()
    }

    pub fn operations(&self) -> u64 {
        self.history.stats().num_ops
    }

    pub fn changes(&self) -> u64 {
        self.history.stats().num_changes
    }

    /// Whether the document has more operations than this and than four times its number of keys.
    pub fn is_longer_than(&self, operations: u64) -> bool {
        self.operations() > operations.max(self.view.len() as u64 * 4)
    }

    pub fn live(&self, key: &str) -> Option<&str> {
        self.view.get(key).filter(|value| !value.removed).map(|value| value.json.as_str())
    }

    /// The values at a prefix and below it.
    pub fn leaves(&self, prefix: &str) -> BTreeMap<String, &str> {
        let below = format!("{prefix}/");
        let inside = self.view.range(below.clone()..).take_while(|(key, _)| key.starts_with(&below));
        let own = self.view.get_key_value(prefix);
        let live = own.into_iter().chain(inside).filter(|(_, value)| !value.removed);
        live.map(|(key, value)| (key.clone(), value.json.as_str())).collect()
    }

    /// Applies an edit at once. It becomes part of the next change.
    pub fn edit(&mut self, now: Mono, key: String, value: Stamped) {
        self.pending_since.get_or_insert(now);
        self.view.insert(key.clone(), value.clone());
        self.pending.insert(key, value);
    }

    /// Creates a change from the pending edits.
    pub fn commit(&mut self) {
        self.pending_since = None;
        if self.pending.is_empty() {
            return;
        }
        let pending = std::mem::take(&mut self.pending);
        let wall_ms = pending.values().map(|value| value.hlc.wall_ms()).max().unwrap_or(0);
        let done = self.history.transact_with::<_, _, AutomergeError, _>(
            |_| CommitOptions::default().with_time(wall_ms / 1_000),
            |tx| {
                pending
                    .iter()
                    .try_for_each(|(key, value)| tx.put(ROOT, key.as_str(), ScalarValue::Bytes(value.encode())))
            },
        );
        debug_assert!(done.is_ok(), "a map accepts any key");
        for key in pending.keys() {
            self.contested.remove(key);
        }
    }

    /// Updates the view with the changes applied since `before`. Returns the keys whose value has changed.
    ///
    /// There must be no pending edits, because they could replace changes that their author had not seen.
    pub fn absorb(&mut self, before: &[ChangeHash]) -> Vec<String> {
        debug_assert!(self.pending.is_empty());
        let mut touched = BTreeSet::new();
        for change in self.history.get_changes(before) {
            let operations = change.decode().operations.into_iter();
            touched.extend(operations.filter_map(|operation| match (operation.obj, operation.key) {
                (ObjectId::Root, Key::Map(key)) => Some(key.to_string()),
                _ => None,
            }));
        }
        touched.into_iter().filter(|key| self.resolve(key)).collect()
    }

    /// All values of a key, without duplicates.
    pub fn values(&self, key: &str) -> Vec<Stamped> {
        let all = self.history.get_all(ROOT, key).unwrap_or_default();
        let decoded = all.into_iter().filter_map(|(value, _)| match value {
            Value::Scalar(scalar) => match scalar.as_ref() {
                ScalarValue::Bytes(bytes) => Stamped::decode(bytes),
                _ => None,
            },
            Value::Object(_) => None,
        });
        let mut values: Vec<Stamped> = Vec::new();
        for value in decoded {
            if !values.contains(&value) {
                values.push(value);
            }
        }
        values
    }

    fn is_life(&self, key: &str) -> bool {
        self.slot.kind == Kind::Registry && !key.contains('/')
    }

    fn resolve(&mut self, key: &str) -> bool {
        let values = self.values(key);
        let is_life = self.is_life(key);
        self.latest = values.iter().map(|value| value.hlc).max().unwrap_or_default().max(self.latest);
        let mut fresh = values.iter().filter(|value| !value.carried);
        let differ = fresh.next().is_some_and(|first| fresh.any(|other| other.says() != first.says()));
        // A node that has begun the epoch without knowing of a resolution brings the versions of the conflict along.
        let is_resolution = |value: &Stamped| values.iter().all(|other| other.carried || value.beats(other, is_life));
        if differ && !values.iter().any(|value| value.carried && is_resolution(value)) {
            self.contested.insert(key.to_string());
        } else {
            self.contested.remove(key);
        }
        let best = values.into_iter().reduce(|best, next| if next.beats(&best, is_life) { next } else { best });
        let Some(best) = best else { return false };
        let says_else = self.view.get(key).is_none_or(|old| old.says() != best.says());
        self.view.insert(key.to_string(), best);
        says_else
    }

    /// Copies the values that an earlier epoch has newer. `gone` is true for keys of ended lives, which are not copied.
    pub fn take_over(&mut self, earlier: &Doc, carried: bool, gone: impl Fn(&str) -> bool) -> Vec<String> {
        let mut taken = Vec::new();
        for (key, value) in &earlier.view {
            let is_life = self.is_life(key);
            let better = self.view.get(key).is_none_or(|have| value.beats(have, is_life));
            if better && !gone(key) {
                let value = Stamped { carried: carried || value.carried, ..value.clone() };
                self.edit(Mono(0), key.clone(), value);
                taken.push(key.clone());
            }
        }
        self.commit();
        taken
    }

    /// Writes the versions of an earlier epoch's conflicts again, where nothing later has replaced them. Each version gets an
    /// actor of its own, so that they are concurrent here too.
    pub fn take_over_conflicts(&mut self, earlier: &Doc, gone: impl Fn(&str) -> bool) {
        let mut layers: Vec<Vec<(&str, Stamped)>> = Vec::new();
        for key in earlier.contested.iter().filter(|key| !gone(key) && !self.contested.contains(*key)) {
            let mut versions = earlier.values(key);
            versions.retain(|version| !version.carried);
            let present = self.view.get(key).map(|value| Stamped { carried: false, ..value.clone() });
            if !present.is_some_and(|present| versions.contains(&present)) {
                continue;
            }
            layers.resize_with(layers.len().max(versions.len()), Vec::new);
            for (layer, version) in layers.iter_mut().zip(versions) {
                layer.push((key, version));
            }
        }
        if layers.is_empty() {
            return;
        }
        let base = self.history.clone();
        for (number, layer) in (0u32..).zip(layers) {
            let actor = ActorId::from([base.get_actor().to_bytes(), &number.to_be_bytes()].concat());
            let mut branch =
                Doc { history: base.clone().with_actor(actor), ..Doc::new(self.slot, self.epoch, base.get_actor()) };
            for (key, version) in layer {
                branch.edit(Mono(0), key.to_owned(), version);
            }
            branch.commit();
            let merged = self.history.merge(&mut branch.history);
            debug_assert!(merged.is_ok(), "the branch has only new changes of a new actor");
        }
        self.absorb(&base.get_heads());
    }

    /// The rows that bring the disk up to date. `None` if nothing has changed or a save is running.
    pub fn rows_to_save(&mut self, id: SaveId) -> Option<Rows> {
        let heads = self.history.get_heads();
        if self.saving.is_some() || heads == self.submitted {
            return None;
        }
        let next = self.parts.last().map_or(0, |last| last + 1);
        let mut rows = Rows::new();
        let scattered = self.parts.len() >= PARTS_BEFORE_COMPACTION || self.loose_bytes > 65_536 + self.first_bytes;
        if self.parts.is_empty() || scattered {
            let whole = self.history.save();
            (self.first_bytes, self.loose_bytes) = (whole.len(), 0);
            rows.push((part_key(self.slot, self.epoch, next), Some(whole)));
            let old = std::mem::take(&mut self.parts);
            rows.extend(old.into_iter().map(|part| (part_key(self.slot, self.epoch, part), None)));
        } else {
            let new = self.history.save_after(&self.submitted);
            self.loose_bytes += new.len();
            rows.push((part_key(self.slot, self.epoch, next), Some(new)));
        }
        self.parts.insert(next);
        rows.extend(std::mem::take(&mut self.leftovers).into_iter().map(|key| (key, None)));
        let (new, actor) = (self.history.get_changes(&self.submitted), self.history.get_actor());
        self.shipping = new.into_iter().filter(|change| change.actor_id() == actor).collect();
        self.submitted = heads;
        self.saving = Some(id);
        Some(rows)
    }

    /// The running save is done. Returns this node's changes that may now be sent.
    pub fn saved(&mut self) -> Vec<Change> {
        self.saving = None;
        self.durable.clone_from(&self.submitted);
        std::mem::take(&mut self.shipping)
    }

    /// The keys of its rows on disk.
    pub fn rows(&self) -> impl Iterator<Item = Vec<u8>> {
        let parts = self.parts.iter().map(|part| part_key(self.slot, self.epoch, *part));
        parts.chain(self.leftovers.iter().cloned())
    }

    pub fn digest(&self) -> Hash {
        let mut hasher = blake3::Hasher::new();
        for head in &self.durable {
            hasher.update(&head.0);
        }
        let mut hash = Hash::default();
        hash.copy_from_slice(&hasher.finalize().as_bytes()[..16]);
        hash
    }
}
