//! Everything that a node knows about firmware, as entries that merge in any order.

use std::collections::BTreeMap;

pub use millpond_actors::site::firmware::{Device, Entry, Image, Rollout, Steering};
use millpond_core::{
    ids::{Origin, device_hash},
    limits::DEVICE_NAME_BYTES_MAX,
    time::Mono,
};
use millpond_mesh::joined::Join;

use crate::{conditions, pieces::File, signature::is_label};

/// Beyond this number of entries, no new device is added.
const ENTRIES_MAX: usize = 1_000_000;
pub const REASON_BYTES_MAX: usize = 200;
pub const KEYS_MAX: usize = 16;

struct Row {
    entry: Entry,
    change: u64,
    /// When this node got it.
    since: Mono,
}

pub struct Catalog {
    pub me: Origin,
    /// The same on all nodes of a site.
    pub salt: u64,
    /// The `update.keys` of this node.
    pub keys: Vec<String>,
    rows: BTreeMap<String, Row>,
    /// The keys, by the number of their last change.
    changes: BTreeMap<u64, String>,
    /// The last change of an image or a rollout.
    pub plans_changed: u64,
}

impl Catalog {
    pub fn new(me: Origin, site: &str) -> Catalog {
        Catalog {
            me,
            salt: device_hash(site),
            keys: Vec::new(),
            rows: BTreeMap::new(),
            changes: BTreeMap::new(),
            plans_changed: 0,
        }
    }

    /// The number of the last change.
    pub fn head(&self) -> u64 {
        self.changes.last_key_value().map_or(0, |(change, _)| *change)
    }

    pub fn after(&self, change: u64) -> impl Iterator<Item = (u64, &Entry)> {
        self.changes.range(change.saturating_add(1)..).map(|(change, key)| (*change, &self.rows[key].entry))
    }

    /// Returns whether the entry is valid and new.
    pub fn merge(&mut self, now: Mono, entry: Entry) -> bool {
        let has_room = self.rows.len() < ENTRIES_MAX || !matches!(entry, Entry::Device(_));
        let old = self.rows.get(&entry.key());
        let entry = match old {
            Some(old) => Some(old.entry.join(&entry)).filter(|joined| *joined != old.entry),
            None => has_room.then_some(entry),
        };
        let Some(entry) = entry.filter(is_valid) else { return false };
        if let (Entry::Rollout(rollout), None) = (&entry, old) {
            // A site gets the images of a type with its first rollout.
            let images = Vec::from_iter(self.all_images().filter(|image| rollout.needs(image)).cloned());
            images.into_iter().for_each(|image| self.insert(now, Entry::Image(image.into())));
        }
        self.insert(now, entry);
        true
    }

    fn insert(&mut self, since: Mono, entry: Entry) {
        let (key, change) = (entry.key(), self.head() + 1);
        if !matches!(entry, Entry::Device(_)) {
            self.plans_changed = change;
        }
        self.changes.insert(change, key.clone());
        if let Some(old) = self.rows.insert(key, Row { entry, change, since }) {
            self.changes.remove(&old.change);
        }
    }

    fn below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Entry> {
        self.rows
            .range(prefix.to_owned()..)
            .take_while(move |(key, _)| key.starts_with(prefix))
            .map(|(_, row)| &row.entry)
    }

    /// With the removed ones.
    pub fn all_images(&self) -> impl Iterator<Item = &Image> {
        self.below("i/").filter_map(|entry| if let Entry::Image(image) = entry { Some(&**image) } else { None })
    }

    pub fn images(&self) -> impl Iterator<Item = &Image> {
        self.all_images().filter(|image| !image.is_removed)
    }

    pub fn image(&self, device_type: &str, version: &str) -> Option<&Image> {
        self.images().find(|image| image.signed.device_type == device_type && image.signed.version == version)
    }

    pub fn file(&self, name: &str) -> Option<&File> {
        self.images().flat_map(Image::files).find(|file| file.name == name)
    }

    /// Newest first.
    pub fn rollouts(&self) -> Vec<&Rollout> {
        let all = self.below("r/").filter_map(|entry| if let Entry::Rollout(of) = entry { Some(&**of) } else { None });
        let mut all = Vec::from_iter(all);
        all.sort_by_key(|rollout| std::cmp::Reverse(rollout.begun));
        all
    }

    /// With the time of its last change.
    pub fn rollout(&self, id: &str) -> Option<(&Rollout, Mono)> {
        let row = self.rows.get(&format!("r/{id}"))?;
        if let Entry::Rollout(rollout) = &row.entry { Some((rollout, row.since)) } else { None }
    }

    pub fn devices(&self) -> impl Iterator<Item = &Device> {
        self.below("d/").filter_map(|entry| if let Entry::Device(device) = entry { Some(&**device) } else { None })
    }

    /// A device of the node's own site, with the time of its last change.
    pub fn device(&self, name: &str) -> Option<(&Device, Mono)> {
        let row = self.rows.get(&format!("d//{name}"))?;
        if let Entry::Device(device) = &row.entry { Some((device, row.since)) } else { None }
    }
}

fn is_valid(entry: &Entry) -> bool {
    match entry {
        Entry::Image(of) => {
            is_label(&of.signed.device_type) && is_label(&of.signed.version) && of.files().all(File::is_valid)
        }
        Entry::Rollout(of) => is_label(&of.id) && conditions::check(&of.policy).is_ok(),
        Entry::Device(of) => {
            let texts = [&of.site, &of.name, &of.device_type, &of.version, &of.rollout, &of.previous];
            let are_short = texts.into_iter().chain(&of.keys).all(|text| text.len() <= DEVICE_NAME_BYTES_MAX);
            are_short && of.reason.len() <= REASON_BYTES_MAX && of.keys.len() <= KEYS_MAX
        }
    }
}
