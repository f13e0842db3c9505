//! The shared rows about devices: the descriptions that cross between sites, and what the nodes have guessed.
//!
//! ```text
//! key                      value
//! c device 0 path          a guess about a clock
//! g device 0 metric        a guess about digits in quotes
//! m site 0 device          the description of a machine
//! t site 0 type            that of the other devices of a type
//! t site 0 (site)          the time zone of the site
//! ```
//!
//! The site is empty for the node's own. Of two versions of a row, the one with the greater [`Row::rank`] counts. A row
//! is never deleted: a removed entry leaves one without content.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Description, Quoted};
use crate::{
    ids::device_hash,
    limits::{DEVICE_NAME_BYTES_MAX, METRIC_NAME_BYTES_MAX},
    plant::Plant,
    record,
    schema::TypeIndex,
    time::Timestamp,
};

/// A receiver keeps so many descriptions of one site.
pub const OF_SITE_MAX: usize = 65_536;
/// The size of one of them.
pub const BYTES_MAX: usize = 256 << 10;
/// The attribute of the [site's own row](Subject::of_site) with the name of its time zone.
const TIME_ZONE: &str = "time_zone";

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Row {
    Guess(Guess),
    Described(Described),
    Clock(ClockGuess),
}

/// How the site reads digits in quotes of a metric whose type is not declared.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "PayloadGuess")]
pub struct Guess {
    pub device: String,
    pub metric: String,
    /// `text` when the metric has begun with a code such as `A-17`, or is an identifier that has had text.
    #[serde(rename = "type")]
    pub quoted: Quoted,
    /// The metric has had decimals, so a word in their place is a bad reading.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_decimals: bool,
}

/// Whether a value whose name does not say so is the time of a device's events.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClockGuess {
    pub device: String,
    /// The keys that lead to the value, joined by dots.
    pub path: String,
    pub is_time: bool,
    /// The opposite holds for messages that arrived before this time, in epoch milliseconds.
    pub since: i64,
    /// It rises whenever the guess changes.
    pub version: u64,
}

impl Guess {
    /// Of two guesses about a metric, the one with the greater rank counts.
    pub fn rank(&self) -> u64 {
        if self.has_decimals { 2 } else { self.quoted as u64 }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Described {
    pub site: String,
    pub subject: Subject,
    /// Greater than that of the version that its writer knew.
    pub stamp: u64,
    /// The hash of the name of the node that wrote it.
    pub writer: u64,
    pub content: Content,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Subject {
    Machine(String),
    Type(String),
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Content {
    /// `None` when the entry is removed.
    pub description: Option<Arc<Description>>,
    /// Of a type: its position among the types, and its patterns.
    pub position: u32,
    pub devices: Vec<String>,
}

/// The rows that a node has.
#[derive(Debug, Default)]
pub struct Catalog {
    /// These two are by device, and by metric or path.
    guesses: BTreeMap<String, BTreeMap<String, Guess>>,
    clocks: BTreeMap<String, BTreeMap<String, ClockGuess>>,
    /// It rises with each guess of either kind.
    version_of_guesses: u64,
    sites: BTreeMap<String, OfSite>,
    /// By the hashes of their bytes. Alike machines of a fleet share one description.
    distinct: BTreeMap<u64, Weak<Description>>,
}

#[derive(Debug, Default)]
pub struct OfSite {
    rows: BTreeMap<Subject, Described>,
    index: TypeIndex,
    /// By position in `index`.
    types: Vec<Arc<Description>>,
    version: u64,
}

/// The node that compares its plant with the rows of its site.
pub struct Writer<'a> {
    pub node: &'a str,
    pub now: Timestamp,
    /// Whether the node knows that its own description is the newest.
    pub is_sure: &'a dyn Fn(&Subject) -> bool,
}

impl Row {
    pub fn key(&self) -> Vec<u8> {
        let (kind, first, second): (&[u8], _, _) = match self {
            Row::Guess(guess) => (b"g", &guess.device, &guess.metric),
            Row::Clock(guess) => (b"c", &guess.device, &guess.path),
            Row::Described(Described { site, subject: Subject::Machine(name), .. }) => (b"m", site, name),
            Row::Described(Described { site, subject: Subject::Type(name), .. }) => (b"t", site, name),
        };
        [kind, first.as_bytes(), &[0], second.as_bytes()].concat()
    }

    /// The device that the row is a guess about. `None` for a description.
    pub fn guessed_device(&self) -> Option<&str> {
        match self {
            Row::Guess(guess) => Some(&guess.device),
            Row::Clock(guess) => Some(&guess.device),
            Row::Described(_) => None,
        }
    }

    pub fn rank(&self) -> (u64, Vec<u8>) {
        let number = match self {
            Row::Guess(guess) => guess.rank(),
            Row::Clock(guess) => guess.version,
            Row::Described(described) => described.stamp,
        };
        (number, record::encode(self))
    }

    /// Whether it can be stored.
    pub fn is_valid(&self) -> bool {
        let fits = |name: &str, bytes_max: usize| (1..=bytes_max).contains(&name.len()) && !name.contains('\0');
        match self {
            Row::Guess(guess) => {
                fits(&guess.device, DEVICE_NAME_BYTES_MAX) && fits(&guess.metric, METRIC_NAME_BYTES_MAX)
            }
            Row::Clock(guess) => fits(&guess.device, DEVICE_NAME_BYTES_MAX) && fits(&guess.path, METRIC_NAME_BYTES_MAX),
            Row::Described(of) => {
                fits(of.subject.name(), DEVICE_NAME_BYTES_MAX) && record::encode(of).len() <= BYTES_MAX
            }
        }
    }
}

impl Subject {
    /// The row about the site itself. Version 0.5 takes it for a type without devices.
    pub fn of_site() -> Subject {
        Subject::Type("(site)".to_owned())
    }

    pub fn name(&self) -> &str {
        match self {
            Subject::Machine(name) | Subject::Type(name) => name,
        }
    }
}

impl Catalog {
    pub fn add(&mut self, row: Row) {
        self.version_of_guesses += u64::from(row.guessed_device().is_some());
        match row {
            Row::Guess(guess) => {
                let of_device = self.guesses.entry(guess.device.clone()).or_default();
                if of_device.get(&guess.metric).is_none_or(|known| known.rank() < guess.rank()) {
                    of_device.insert(guess.metric.clone(), guess);
                }
            }
            Row::Clock(guess) => {
                self.clocks.entry(guess.device.clone()).or_default().insert(guess.path.clone(), guess);
            }
            Row::Described(mut described) => {
                described.content.description = described.content.description.map(|new| self.shared(new));
                self.sites.entry(described.site.clone()).or_default().add(described);
            }
        }
    }

    pub fn version_of_guesses(&self) -> u64 {
        self.version_of_guesses
    }

    /// The guesses of both kinds, about all devices.
    pub fn all_guesses(&self) -> impl Iterator<Item = Row> {
        let of_metrics = self.guesses.values().flat_map(BTreeMap::values).cloned().map(Row::Guess);
        of_metrics.chain(self.clocks.values().flat_map(BTreeMap::values).cloned().map(Row::Clock))
    }

    pub fn guesses(&self, device: &str) -> Vec<Guess> {
        self.guesses.get(device).into_iter().flat_map(BTreeMap::values).cloned().collect()
    }

    pub fn clock_guesses(&self, device: &str) -> Vec<ClockGuess> {
        self.clocks.get(device).into_iter().flat_map(BTreeMap::values).cloned().collect()
    }

    /// The node's own site has an empty name.
    pub fn of(&self, site: &str) -> Option<&OfSite> {
        self.sites.get(site)
    }

    /// The description of a device of another site. `own` is that of the node's own plant, if it applies to other sites
    /// as in a cloud. It has the meanings that the site has not declared.
    pub fn describe(&self, site: &str, device: &str, own: Option<&Arc<Description>>) -> Arc<Description> {
        match (self.of(site).and_then(|of| of.description(device)), own) {
            (Some(theirs), Some(own)) if !own.metrics.is_empty() => {
                let metrics = own.metrics.clone().into_iter().chain(theirs.metrics.clone()).collect();
                Arc::new(Description { metrics, ..Description::clone(theirs) })
            }
            (theirs, own) => theirs.or(own).cloned().unwrap_or_default(),
        }
    }

    pub fn other_sites(&self) -> impl Iterator<Item = (&str, &OfSite)> {
        self.sites.iter().filter(|(site, _)| !site.is_empty()).map(|(site, known)| (site.as_str(), known))
    }

    /// Whether any other site has described a device.
    pub fn has_other_sites(&self) -> bool {
        let of_site = Subject::of_site();
        self.other_sites().any(|(_, known)| known.rows.keys().any(|subject| *subject != of_site))
    }

    /// The rows that a node must write for its plant. Nodes with different files do not take turns, because a node
    /// replaces the row of another only when it is sure.
    pub fn missing(&self, present: &BTreeMap<Subject, Content>, writer: &Writer<'_>) -> Vec<Row> {
        let none = BTreeMap::new();
        let stored = self.of("").map_or(&none, |own| &own.rows);
        let me = device_hash(writer.node);
        let removed = Content::default();
        let mut missing = Vec::new();
        for subject in present.keys().chain(stored.keys().filter(|subject| !present.contains_key(subject))) {
            let content = present.get(subject).unwrap_or(&removed);
            let known = stored.get(subject);
            let is_needed = known.is_none_or(|known| {
                let may_replace = known.writer == me || known.content == removed || (writer.is_sure)(subject);
                known.content != *content && may_replace
            });
            if is_needed {
                let now = writer.now.as_millis().max(1).unsigned_abs();
                let stamp = known.map_or(0, |known| known.stamp.saturating_add(1)).max(now);
                let subject = subject.clone();
                let content = content.clone();
                missing.push(Row::Described(Described { site: String::new(), subject, stamp, writer: me, content }));
            }
        }
        missing.retain(Row::is_valid);
        missing
    }

    fn shared(&mut self, new: Arc<Description>) -> Arc<Description> {
        let hash = u64::from(crc32fast::hash(&record::encode(&new)));
        if let Some(known) = self.distinct.get(&hash).and_then(Weak::upgrade).filter(|known| *known == new) {
            return known;
        }
        if self.distinct.len().is_power_of_two() {
            self.distinct.retain(|_, known| known.strong_count() > 0);
        }
        self.distinct.insert(hash, Arc::downgrade(&new));
        new
    }
}

impl OfSite {
    fn add(&mut self, described: Described) {
        let is_type = matches!(described.subject, Subject::Type(_));
        self.version += 1;
        self.rows.insert(described.subject.clone(), described);
        if is_type {
            let types = self.rows.range(Subject::Type(String::new())..).map(|(_, row)| &row.content);
            let mut types = Vec::from_iter(types.filter(|content| content.description.is_some()));
            types.sort_by_key(|content| content.position);
            self.index = TypeIndex::of_patterns(types.iter().map(|content| &content.devices[..]));
            self.types = types.iter().filter_map(|content| content.description.clone()).collect();
        }
    }

    pub fn description(&self, device: &str) -> Option<&Arc<Description>> {
        let own = self.rows.get(&Subject::Machine(device.to_owned())).and_then(|row| row.content.description.as_ref());
        own.or_else(|| self.types.get(self.index.position(device)?))
    }

    /// The time zone of the site's plant. `None` for UTC, and for a site that does not share its events.
    pub fn time_zone(&self) -> Option<&str> {
        let description = self.rows.get(&Subject::of_site())?.content.description.as_ref()?;
        description.attributes.get(TIME_ZONE).map(String::as_str)
    }

    /// The names of the types that it has described.
    pub fn type_names(&self) -> impl Iterator<Item = &str> {
        self.rows.values().filter_map(|row| row.content.description.as_ref()?.device_type.as_deref())
    }

    pub fn rows(&self) -> &BTreeMap<Subject, Described> {
        &self.rows
    }

    /// It rises with each row.
    pub fn version(&self) -> u64 {
        self.version
    }
}

impl Plant {
    /// What other sites can learn of the plant. Contacts stay at home, because they name the site's own receivers.
    pub fn shared_descriptions(&self) -> BTreeMap<Subject, Content> {
        let shared = |whole: &Description| Some(Arc::new(Description { contacts: Vec::new(), ..whole.clone() }));
        let mut all = BTreeMap::new();
        if let Some(zone) = self.clock.zone_name() {
            let attributes = BTreeMap::from([(TIME_ZONE.to_owned(), zone)]);
            let description = Some(Arc::new(Description { attributes, ..Description::default() }));
            all.insert(Subject::of_site(), Content { description, position: u32::MAX, devices: Vec::new() });
        }
        for machine in &self.spec.machines {
            let content = Content { description: shared(self.description(&machine.name)), ..Content::default() };
            all.insert(Subject::Machine(machine.name.clone()), content);
        }
        for (at, spec) in self.device_types().iter().enumerate().filter(|(_, spec)| !spec.devices.is_empty()) {
            let description = shared(self.description_of_type(at));
            let content = Content { description, position: at as u32, devices: spec.devices.clone() };
            all.insert(Subject::Type(spec.name.clone()), content);
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::{super::tests::plant, *};
    use crate::signal::Kind;

    fn write(catalog: &mut Catalog, present: &BTreeMap<Subject, Content>, node: &str, is_sure: bool) -> usize {
        let rows = catalog.missing(present, &Writer { node, now: Timestamp(0), is_sure: &|_| is_sure });
        let count = rows.len();
        rows.into_iter().for_each(|row| catalog.add(record::decode(&record::encode(&row)).unwrap()));
        count
    }

    #[test]
    fn the_rows_describe_each_device_as_the_plant_does() {
        let plant = plant();
        let mut catalog = Catalog::default();
        assert_eq!(write(&mut catalog, &plant.shared_descriptions(), "north", false), 4);
        for device in ["big", "press-1", "press-2", "oven"] {
            let there = catalog.of("").unwrap().description(device).unwrap();
            assert_eq!(there.meaning("kwh"), plant.meaning(device, "kwh"));
            assert_eq!(there.attributes, plant.description(device).attributes);
            assert_eq!(there.contacts, [""; 0]);
        }
        assert_eq!(write(&mut catalog, &plant.shared_descriptions(), "north", true), 0);
    }

    #[test]
    fn a_node_that_lacks_a_machine_removes_it_only_when_it_is_sure() {
        let mut present = plant().shared_descriptions();
        let mut catalog = Catalog::default();
        write(&mut catalog, &present, "north", false);
        present.remove(&Subject::Machine("press-1".into()));
        assert_eq!(write(&mut catalog, &present, "south", false), 0);
        assert_eq!(write(&mut catalog, &present, "south", true), 1);
        let of_type = catalog.of("").unwrap().description("press-1").unwrap();
        assert_eq!(of_type.meaning("kwh").kind, Some(Kind::Amount));
    }

    #[test]
    fn alike_machines_of_many_sites_share_their_description() {
        let mut catalog = Catalog::default();
        for site in ["forge", "mill"] {
            let content = plant().shared_descriptions().into_values().next().unwrap();
            let subject = Subject::Machine("press".into());
            catalog.add(Row::Described(Described { site: site.into(), subject, stamp: 1, writer: 0, content }));
        }
        let [one, other] = ["forge", "mill"].map(|site| catalog.of(site).unwrap().description("press").unwrap());
        assert!(Arc::ptr_eq(one, other));
    }
}
