//! The state that applications share: a value, a counter, a set or a map under each path.
//!
//! Any node changes its own [`Row`] of a path without asking another, and rows are [joined](Join) in any order. No clock
//! decides what a change replaces: it replaces what its node had seen.
//!
//! | type | a change | concurrent changes |
//! |---|---|---|
//! | value | replaces the values that it has seen | all stay, as conflicts, until a change has seen them |
//! | map | the same for each field that it names | the same |
//! | set | inserts members, or removes those that it has seen | an insertion wins over a removal |
//! | counter | raises its writer's own tally | the tallies add up |
//!
//! Values, fields and members form an observed-remove set without tombstones (Bieniusa et al., 2012): each has a [`Dot`], and
//! a row lists the last dot that it has seen of each writer. A dot that is seen and absent was removed.
//!
//! Invariants
//! 1. A [`Writer`] is used by one process, and only with rows that have all its earlier changes. So no dot names two things.
//! 2. A row grows with its content and with its writers, and never with the number of its changes.

mod addition;
mod path;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{record, time::Timestamp, value::EXACT_MAX};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

pub use self::{
    addition::Addition,
    path::{PATH_BYTES_MAX, check_path},
};
use crate::joined::Join;

/// A change may not grow the content of a path beyond this.
pub const CONTENT_BYTES_MAX: usize = 64 << 10;
/// What a member or a field takes besides its text.
const ITEM_BYTES: usize = 16;

/// A random number that stands for one start of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Writer(pub u64);

/// A writer, and the number of one of its items or additions at one path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Dot(Writer, u64);

/// Of concurrent changes with different types, the first type here is shown, and the others are conflicts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Type {
    Counter,
    Map,
    Set,
    Value,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    Put(Json),
    Add(i64),
    Members {
        insert: Vec<Json>,
        remove: Vec<Json>,
    },
    /// `null` removes a field.
    Fields(Map<String, Json>),
    Delete,
}

#[derive(Clone, Copy, Debug)]
pub struct Author<'a> {
    pub writer: Writer,
    pub login: &'a str,
    pub at: Timestamp,
}

/// Why a change is not made.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    #[error("it is a {}: delete it first to make it a {}", <&str>::from(.present), <&str>::from(.wanted))]
    OtherType { present: Type, wanted: Type },
    #[error("its content would exceed {} KiB: divide it among several paths", CONTENT_BYTES_MAX >> 10)]
    TooLarge,
    #[error("a counter stays within ±{EXACT_MAX}")]
    OutOfRange,
}

/// All that a node knows about one path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Row {
    /// The number of each writer's last item.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    seen: BTreeMap<Writer, u64>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    items: BTreeMap<Dot, Item>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    tallies: BTreeMap<Writer, Tally>,
    /// The tallies that deletions have seen. They no longer count.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    deleted: BTreeMap<Writer, Tally>,
    /// Additions that several nodes have made for one id, by the hash of that id. Only one of each group counts.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    repeats: BTreeMap<u64, BTreeMap<Dot, i64>>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Item {
    Value(Written),
    Field(String, Written),
    /// As JSON.
    Member(String),
    /// Lets a set or a map exist while it is empty.
    Collection(Type),
}

/// The time only chooses which of concurrent values is shown first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Written {
    at: Timestamp,
    by: String,
    json: String,
}

/// The number of a writer's additions, and their sum. The sum wraps around, so that differences stay exact.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Tally(u64, i64);

/// A path as readers see it.
#[derive(Clone, Debug, PartialEq)]
pub struct Content {
    pub of_type: Type,
    pub value: Json,
    /// The values that were written concurrently, also those that `value` shows.
    pub conflicts: Vec<Rival>,
}

/// One of several concurrent values.
#[derive(Clone, Debug, PartialEq)]
pub struct Rival {
    /// `None` for the whole value.
    pub field: Option<String>,
    pub value: Json,
    /// The login and its time. A counter, a set or a map as a whole has none.
    pub author: Option<(String, Timestamp)>,
}

impl Change {
    fn of_type(&self) -> Option<Type> {
        match self {
            Change::Put(_) => Some(Type::Value),
            Change::Add(_) => Some(Type::Counter),
            Change::Members { .. } => Some(Type::Set),
            Change::Fields(_) => Some(Type::Map),
            Change::Delete => None,
        }
    }
}

impl Row {
    /// Each node decodes a row several times for each change, so it has a parser of its own.
    pub fn decode(bytes: &[u8]) -> Option<Row> {
        record::decode_hot(bytes).ok()
    }

    /// The row after a change.
    ///
    /// # Errors
    /// When the change does not fit the path, or exceeds a limit.
    pub fn changed(&self, author: Author<'_>, change: &Change) -> Result<Row, Refused> {
        let types = self.types();
        if let Some((&present, wanted)) = types.first().zip(change.of_type())
            && !types.contains(&wanted)
        {
            return Err(Refused::OtherType { present, wanted });
        }
        let written = |value: &Json| Written { at: author.at, by: author.login.to_owned(), json: value.to_string() };
        let mut row = self.clone();
        match change {
            Change::Delete => row.clear(),
            Change::Put(value) => {
                row.clear();
                row.insert(author.writer, Item::Value(written(value)));
            }
            Change::Add(amount) => {
                let sum = self.sum().checked_add(*amount).ok_or(Refused::OutOfRange)?;
                if sum.unsigned_abs() > EXACT_MAX {
                    return Err(Refused::OutOfRange);
                }
                let Tally(count, total) = row.tallies.entry(author.writer).or_default();
                *count += 1;
                *total = total.wrapping_add(*amount);
            }
            Change::Members { insert, remove } => {
                let inserted = BTreeSet::from_iter(insert.iter().map(Json::to_string));
                let removed = BTreeSet::from_iter(remove.iter().map(Json::to_string));
                let is_named = |member: &String| inserted.contains(member) || removed.contains(member);
                row.items.retain(|_, item| !matches!(item, Item::Member(member) if is_named(member)));
                row.renew_collection(author.writer, Type::Set);
                for member in inserted {
                    row.insert(author.writer, Item::Member(member));
                }
            }
            Change::Fields(fields) => {
                row.items.retain(|_, item| !matches!(item, Item::Field(name, _) if fields.contains_key(name)));
                row.renew_collection(author.writer, Type::Map);
                for (name, value) in fields.iter().filter(|(_, value)| !value.is_null()) {
                    row.insert(author.writer, Item::Field(name.clone(), written(value)));
                }
            }
        }
        if row.content_bytes() > CONTENT_BYTES_MAX.max(self.content_bytes()) {
            return Err(Refused::TooLarge);
        }
        Ok(row)
    }

    /// `None` for a path that was never written, or is deleted.
    pub fn content(&self) -> Option<Content> {
        let types = self.types();
        let of_type = *types.first()?;
        let mut conflicts = Vec::new();
        for other in types.iter().filter(|other| types.len() > 1 && **other != Type::Value) {
            conflicts.push(Rival { field: None, value: self.value_as(*other), author: None });
        }
        for (field, versions) in self.versions() {
            let has_rivals = versions.len() > 1 || field.is_none() && types.len() > 1;
            for Written { at, by, json } in versions.into_iter().filter(|_| has_rivals) {
                let field = field.map(str::to_owned);
                conflicts.push(Rival { field, value: parsed(json), author: Some((by.clone(), *at)) });
            }
        }
        Some(Content { of_type, value: self.value_as(of_type), conflicts })
    }

    /// It changes with each change, and is the same at all nodes that have the same changes.
    pub fn version(&self) -> String {
        hex::encode(&blake3::hash(&record::encode(self)).as_bytes()[..8])
    }

    /// The dot of a writer's last addition.
    pub fn last_addition(&self, writer: Writer) -> Dot {
        Dot(writer, self.tallies.get(&writer).map_or(0, |Tally(count, _)| *count))
    }

    /// Whether an addition is in the tallies.
    fn has_added(&self, dot: Dot) -> bool {
        self.last_addition(dot.0) >= dot
    }

    fn clear(&mut self) {
        self.items.clear();
        self.deleted = joined_by_max(&self.deleted, &self.tallies);
    }

    fn insert(&mut self, writer: Writer, item: Item) {
        let number = self.seen.entry(writer).or_default();
        *number += 1;
        self.items.insert(Dot(writer, *number), item);
    }

    fn renew_collection(&mut self, writer: Writer, of_type: Type) {
        self.items.retain(|_, item| *item != Item::Collection(of_type));
        self.insert(writer, Item::Collection(of_type));
    }

    fn types(&self) -> BTreeSet<Type> {
        let mut types = BTreeSet::from_iter(self.items.values().map(Item::of_type));
        if self.live_tallies().next().is_some() {
            types.insert(Type::Counter);
        }
        types
    }

    /// For each writer that has added since the last deletion, the sum of these additions.
    fn live_tallies(&self) -> impl Iterator<Item = i64> {
        self.tallies.iter().filter_map(|(writer, Tally(count, total))| {
            let Tally(deleted_count, deleted_total) = self.deleted.get(writer).copied().unwrap_or_default();
            (*count > deleted_count).then(|| total.wrapping_sub(deleted_total))
        })
    }

    fn sum(&self) -> i64 {
        let is_deleted = |Dot(writer, number): &Dot| self.deleted.get(writer).is_some_and(|tally| tally.0 >= *number);
        let mut sum = self.live_tallies().fold(0, i64::wrapping_add);
        for group in self.repeats.values() {
            let live = group.iter().filter(|(dot, _)| self.has_added(**dot) && !is_deleted(dot));
            // A deletion that has seen one of the group has deleted the addition.
            let counted = if group.keys().any(is_deleted) { 0 } else { 1 };
            sum = live.skip(counted).fold(sum, |sum, (_, amount)| sum.wrapping_sub(*amount));
        }
        sum
    }

    /// The different values of the whole path and of each field, the latest first.
    fn versions(&self) -> BTreeMap<Option<&str>, Vec<&Written>> {
        let mut all = BTreeMap::<_, Vec<&Written>>::new();
        for item in self.items.values() {
            match item {
                Item::Value(written) => all.entry(None).or_default().push(written),
                Item::Field(name, written) => all.entry(Some(name.as_str())).or_default().push(written),
                Item::Member(_) | Item::Collection(_) => {}
            }
        }
        for versions in all.values_mut() {
            versions.sort_by(|one, other| other.cmp(one));
            let mut known = BTreeSet::new();
            versions.retain(|written| known.insert(written.json.as_str()));
        }
        all
    }

    fn value_as(&self, of_type: Type) -> Json {
        match of_type {
            Type::Counter => self.sum().into(),
            Type::Value => self.versions().get(&None).map_or(Json::Null, |versions| parsed(&versions[0].json)),
            Type::Map => {
                let fields = self.versions().into_iter();
                fields.filter_map(|(name, versions)| Some((name?, parsed(&versions[0].json)))).collect()
            }
            Type::Set => {
                let members = self.items.values().filter_map(Item::member);
                BTreeSet::from_iter(members).into_iter().map(parsed).collect()
            }
        }
    }

    pub fn content_bytes(&self) -> usize {
        let bytes = |item: &Item| match item {
            Item::Value(written) => written.json.len(),
            Item::Field(name, written) => ITEM_BYTES + name.len() + written.json.len(),
            Item::Member(json) => ITEM_BYTES + json.len(),
            Item::Collection(_) => 0,
        };
        self.items.values().map(bytes).sum()
    }

    fn has_seen(&self, Dot(writer, number): Dot) -> bool {
        self.seen.get(&writer).is_some_and(|last| *last >= number)
    }

    /// Whether a node can have made a row that was decoded.
    pub fn is_sound(&self) -> bool {
        let counts = self.seen.values().chain(self.tallies.values().map(|Tally(count, _)| count));
        self.items.keys().all(|dot| self.has_seen(*dot)) && counts.into_iter().all(|count| *count < EXACT_MAX)
    }
}

impl Join for Row {
    fn join(&self, other: &Row) -> Row {
        let mut items = BTreeMap::new();
        for (own, theirs) in [(self, other), (other, self)] {
            for (dot, item) in &own.items {
                match theirs.items.get(dot) {
                    Some(same) => _ = items.insert(*dot, item.max(same).clone()),
                    None if theirs.has_seen(*dot) => {}
                    None => _ = items.insert(*dot, item.clone()),
                }
            }
        }
        let mut repeats = self.repeats.clone();
        for (id, group) in &other.repeats {
            let known = repeats.entry(*id).or_default();
            *known = joined_by_max(known, group);
        }
        Row {
            seen: joined_by_max(&self.seen, &other.seen),
            items,
            tallies: joined_by_max(&self.tallies, &other.tallies),
            deleted: joined_by_max(&self.deleted, &other.deleted),
            repeats,
        }
    }
}

impl Item {
    fn of_type(&self) -> Type {
        match self {
            Item::Value(_) => Type::Value,
            Item::Field(..) => Type::Map,
            Item::Member(_) => Type::Set,
            Item::Collection(of_type) => *of_type,
        }
    }

    fn member(&self) -> Option<&str> {
        if let Item::Member(json) = self { Some(json) } else { None }
    }
}

fn joined_by_max<K: Ord + Copy, V: Ord + Copy>(one: &BTreeMap<K, V>, other: &BTreeMap<K, V>) -> BTreeMap<K, V> {
    let mut all = one.clone();
    for (key, value) in other {
        all.entry(*key).and_modify(|known| *known = (*known).max(*value)).or_insert(*value);
    }
    all
}

/// Text that is no JSON, which only a faulty node can have sent, is shown as it is.
fn parsed(json: &str) -> Json {
    serde_json::from_str(json).unwrap_or_else(|_| json.into())
}
