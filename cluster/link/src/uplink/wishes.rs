//! What a cloud wants for the devices of a site: their desired states and their registry entries.
//!
//! The cloud has the [`Wishes`] for each device as a shared row. The site has the same row once it has applied them. So
//! the two can compare what they have, whenever the site connects and whichever box it has then. An instruction only
//! brings a wish sooner, and in order with commands.
//!
//! A wish is for one place in the desired state, or for the whole registry entry. The later one counts. When people at
//! the site change such a value, the site [amends](Wishes::amendments) the wish, and the cloud shows what they have set.
//!
//! Invariants
//! 1. A site applies a wish once. It never takes back what was set there later.
//! 2. Any later wish of the cloud wins over an amendment.
//! 3. A wish with the stamp 0 is from a time when the cloud or the site kept no wishes. It only fills in what is missing.
//!
//! Clock: the wall clock of the cloud, but a new wish is always later than those that its node knows.

mod book;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::record;
use millpond_mesh::joined::Join;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

pub use self::book::{Book, End, Row};

/// The wishes for one device.
pub const DEVICE_BYTES_MAX: usize = 1 << 20;
/// What a site sends at once. A larger value of its own it only reports as its own.
const AMENDMENT_BYTES_MAX: usize = 64 << 10;
/// The memory of a wish without its texts.
const OVERHEAD_BYTES: usize = 160;
const DEPTH_MAX: usize = 128;
/// Removing this name from an object leaves the object, and creates it where there is none.
const NOTHING: &str = "\0";

/// The greater one counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Rank {
    /// When the cloud was asked, in ms since 1970.
    pub stamp: i64,
    /// Increases with each amendment.
    pub revision: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Wish {
    rank: Rank,
    by: String,
    /// JSON, where `null` removes the value. `None` leaves it to the site.
    value: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wishes {
    /// By the names that lead to the value. None is below a later one.
    desired: BTreeMap<Vec<String>, Wish>,
    registry: Option<Wish>,
}

/// What a site has for a device.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Present {
    pub desired: Map<String, Json>,
    pub registry: Map<String, Json>,
}

/// What a site must do for new wishes, with the login that has asked for it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Edits {
    pub registry: Option<(Map<String, Json>, String)>,
    /// A patch (RFC 7396).
    pub desired: Option<(Map<String, Json>, String)>,
}

impl Wish {
    fn json(&self) -> Option<Json> {
        serde_json::from_str(self.value.as_ref()?).ok()
    }

    fn bytes(&self, path: &[String]) -> usize {
        let names: usize = path.iter().map(|name| name.len() + size_of::<String>()).sum();
        OVERHEAD_BYTES + names + self.by.len() + self.value.as_ref().map_or(0, String::len)
    }

    /// The same wish with the site's own value, which it may keep to itself.
    fn amended(&self, value: Option<&Json>) -> Wish {
        let value = value.map(Json::to_string).filter(|json| json.len() <= AMENDMENT_BYTES_MAX);
        let rank = Rank { revision: self.rank.revision.saturating_add(1), ..self.rank };
        Wish { rank, by: self.by.clone(), value }
    }
}

impl Wishes {
    /// From a patch (RFC 7396) of the desired state.
    pub fn of_patch(patch: &Map<String, Json>, rank: Rank, by: &str) -> Wishes {
        let mut leaves = Vec::new();
        flatten(&[], patch, &mut leaves);
        let wish = |value: Json| Wish { rank, by: by.to_owned(), value: Some(value.to_string()) };
        Wishes { desired: leaves.into_iter().map(|(path, value)| (path, wish(value))).collect(), registry: None }
    }

    pub fn of_entry(fields: &Map<String, Json>, rank: Rank, by: &str) -> Wishes {
        let value = Some(Json::from(fields.clone()).to_string());
        Wishes { desired: BTreeMap::new(), registry: Some(Wish { rank, by: by.to_owned(), value }) }
    }

    /// What leaves all these values to the site.
    #[must_use]
    pub fn withdrawn(&self, rank: Rank, by: &str) -> Wishes {
        let wish = || Wish { rank, by: by.to_owned(), value: None };
        Wishes {
            desired: self.names().into_iter().map(|name| (vec![name.clone()], wish())).collect(),
            registry: self.registry.as_ref().map(|_| wish()),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.desired.is_empty() && self.registry.is_none()
    }

    /// Whether a cloud or a site can have made them.
    pub fn is_sound(&self) -> bool {
        self.bytes() <= DEVICE_BYTES_MAX && self.desired.keys().all(|path| (1..=DEPTH_MAX).contains(&path.len()))
    }

    /// Their memory.
    pub fn bytes(&self) -> usize {
        let desired: usize = self.desired.iter().map(|(path, wish)| wish.bytes(path)).sum();
        desired + self.registry.as_ref().map_or(0, |wish| wish.bytes(&[]))
    }

    /// 0 without wishes.
    pub fn hash(&self, device: &str) -> u64 {
        if self.is_empty() {
            return 0;
        }
        let hash = blake3::hash(&record::encode(&(device, self)));
        hash.as_bytes().first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
    }

    pub fn latest(&self) -> Rank {
        self.desired.values().chain(&self.registry).map(|wish| wish.rank).max().unwrap_or_default()
    }

    /// The desired state of a site that has no values of its own.
    pub fn desired(&self) -> Map<String, Json> {
        applied(Map::new(), self.desired.iter())
    }

    pub fn registry(&self) -> Option<Map<String, Json>> {
        self.registry.as_ref()?.json()?.as_object().cloned()
    }

    /// Only the kinds that a site permits.
    #[must_use]
    pub fn permitted(mut self, may_desire: bool, may_register: bool) -> Wishes {
        self.desired.retain(|_, _| may_desire);
        self.registry.take_if(|_| !may_register);
        self
    }

    /// Those that would change `known`.
    #[must_use]
    pub fn beyond(&self, known: &Wishes) -> Wishes {
        let mut news = self.join(known);
        news.desired.retain(|path, wish| known.desired.get(path) != Some(wish));
        news.registry.take_if(|wish| known.registry.as_ref() == Some(wish));
        news
    }

    /// Each wish on its own, so that it fits into a message.
    pub fn one_by_one(self) -> impl Iterator<Item = Wishes> {
        let desired = self.desired.into_iter().map(|one| Wishes { desired: [one].into(), registry: None });
        desired.chain(self.registry.map(|wish| Wishes { desired: BTreeMap::new(), registry: Some(wish) }))
    }

    /// What a site must do for these wishes, when it has applied the `known` ones.
    pub fn edits(&self, known: &Wishes, present: &Present) -> Edits {
        let mut news = self.beyond(known);
        news.desired.retain(|path, wish| wish.rank.stamp > 0 || is_free(&present.desired, path));
        news.registry.take_if(|wish| wish.rank.stamp == 0 && !present.registry.is_empty());
        // A wish that arrives late must not undo the later ones below it.
        let is_due = |path: &[String]| (1..=path.len()).any(|depth| news.desired.contains_key(&path[..depth]));
        let all = self.join(known);
        let wanted = applied(present.desired.clone(), all.desired.iter().filter(|(path, _)| is_due(path)));
        let patch = Some(patch_between(&present.desired, &wanted)).filter(|patch| !patch.is_empty());
        Edits {
            registry: news.registry().zip(news.registry.as_ref().map(|wish| wish.by.clone())),
            desired: patch.zip(news.desired.values().max().map(|wish| wish.by.clone())),
        }
    }

    /// What follows from the changes that were made at a site after it had applied these wishes. Unless it `shares_values`,
    /// the cloud only learns that a value is the site's own now.
    #[must_use]
    pub fn amendments(&self, present: &Present, shares_values: bool) -> Wishes {
        let wanted = applied(present.desired.clone(), self.desired.iter());
        let mut amendments = Wishes::default();
        for name in self.names().into_iter().filter(|name| wanted.get(*name) != present.desired.get(*name)) {
            let below = self.desired.iter().filter(|(path, _)| path.first() == Some(name));
            let Some(latest) = below.map(|(_, wish)| wish).max() else { continue };
            let value = present.desired.get(name).unwrap_or(&Json::Null);
            amendments.desired.insert(vec![name.clone()], latest.amended(shares_values.then_some(value)));
        }
        if self.registry().is_some_and(|wanted| wanted != present.registry) {
            let fields = Json::from(present.registry.clone());
            let is_shown = shares_values && !present.registry.is_empty();
            amendments.registry = self.registry.as_ref().map(|wish| wish.amended(is_shown.then_some(&fields)));
        }
        amendments
    }

    /// The outermost names of the desired state.
    fn names(&self) -> BTreeSet<&String> {
        self.desired.keys().filter_map(|path| path.first()).collect()
    }
}

impl Join for Wishes {
    fn join(&self, other: &Wishes) -> Wishes {
        let mut all = self.desired.clone();
        for (path, wish) in &other.desired {
            if all.get(path).is_none_or(|known| known < wish) {
                all.insert(path.clone(), wish.clone());
            }
        }
        let is_replaced = |path: &[String], wish: &Wish| {
            (1..path.len()).any(|depth| all.get(&path[..depth]).is_some_and(|above| above.rank > wish.rank))
        };
        let in_force = all.iter().filter(|(path, wish)| !is_replaced(path, wish));
        Wishes {
            desired: in_force.map(|(path, wish)| (path.clone(), wish.clone())).collect(),
            registry: self.registry.clone().max(other.registry.clone()),
        }
    }
}

fn flatten(above: &[String], patch: &Map<String, Json>, leaves: &mut Vec<(Vec<String>, Json)>) {
    for (name, value) in patch {
        let mut path = [above, std::slice::from_ref(name)].concat();
        match value {
            Json::Object(fields) if fields.is_empty() => {
                path.push(NOTHING.to_owned());
                leaves.push((path, Json::Null));
            }
            Json::Object(fields) => flatten(&path, fields, leaves),
            leaf => leaves.push((path, leaf.clone())),
        }
    }
}

/// A state after wishes, which come in the order of their paths.
fn applied<'a>(
    mut state: Map<String, Json>,
    wishes: impl Iterator<Item = (&'a Vec<String>, &'a Wish)>,
) -> Map<String, Json> {
    for (path, wish) in wishes {
        if let Some(value) = wish.json() {
            put(&mut state, path, value);
        }
    }
    state
}

fn put(object: &mut Map<String, Json>, path: &[String], value: Json) {
    match path {
        [] => {}
        [name] if value.is_null() => _ = object.remove(name),
        [name] => _ = object.insert(name.clone(), value),
        [name, below @ ..] => {
            let mut fields = match object.remove(name) {
                Some(Json::Object(fields)) => fields,
                _ => Map::new(),
            };
            put(&mut fields, below, value);
            object.insert(name.clone(), fields.into());
        }
    }
}

/// Whether a value can be put there without replacing one.
fn is_free(object: &Map<String, Json>, path: &[String]) -> bool {
    let [name, below @ ..] = path else { return false };
    match object.get(name) {
        None => true,
        Some(Json::Object(fields)) => is_free(fields, below),
        Some(_) => false,
    }
}

fn patch_between(before: &Map<String, Json>, after: &Map<String, Json>) -> Map<String, Json> {
    let removed = before.keys().filter(|name| !after.contains_key(*name));
    let mut patch = Map::from_iter(removed.map(|name| (name.clone(), Json::Null)));
    for (name, value) in after.iter().filter(|(name, value)| before.get(*name) != Some(*value)) {
        let change = match (before.get(name), value) {
            (Some(Json::Object(before)), Json::Object(after)) => patch_between(before, after).into(),
            _ => value.clone(),
        };
        patch.insert(name.clone(), change);
    }
    patch
}
