//! Proposes the entry for a topic whose messages are not stored.
//!
//! A node proposes an entry from one topic and its payload: the device is the level that looks most like the name of a
//! machine. [`tell_devices_apart`] then compares the topics of all nodes, and names the device by each level that differs
//! between similar ones.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::toml_text;
use millpond_payload::{NamePart, Paths};
use serde_json::json;

use super::{
    TopicSettings,
    pattern::Pattern,
    preset::{Known, Preset},
};
use crate::untaken::UntakenTopic;

const HEADING: &str = "[[mqtt.topics]]\n";
const DEVICE: &str = "{device}";
const METRIC: &str = "{metric}";
/// Levels with these words, also with a number, name a place or a group of machines, or the version of a protocol.
const GROUPS: [&str; 17] = [
    "area", "building", "cell", "devices", "factory", "floor", "hall", "halle", "line", "linie", "machines", "plant",
    "room", "sensors", "site", "v", "zone",
];
/// A last level with one of these words names a kind of message.
const KINDS: [&str; 14] = [
    "alarms",
    "data",
    "event",
    "events",
    "info",
    "json",
    "measurements",
    "metrics",
    "readings",
    "state",
    "status",
    "telemetry",
    "up",
    "values",
];

/// The configuration entry that would store messages such as `payload` on `topic`.
pub fn entry_for(topic: &str, payload: &[u8]) -> String {
    format!("{HEADING}{}\n", setting_for(topic, payload))
}

/// The keys of that entry: the preset of a known product, or a pattern in which `{device}` replaces the level that looks
/// like a device's name.
pub fn setting_for(topic: &str, payload: &[u8]) -> String {
    let takes = |known: &Known| Pattern::new(known.pattern).is_ok_and(|pattern| pattern.matches(topic).is_some());
    if let Some(preset) = Preset::ALL.iter().copied().find(|preset| preset.patterns().iter().any(takes)) {
        return format!("preset = {}", json!(preset));
    }
    // A binary message, such as one in Protobuf, has its own names of metrics.
    let is_whole = matches!(payload, [b'{' | b'[' | 0x80.., ..]) || millpond_payload::in_base64(payload).is_some();
    let is_single = !is_whole && topic.contains('/');
    let levels = Levels::new(topic, is_single);
    let Paths { device: parts, time, rows, name, value } = Paths::proposed(payload);
    let mut entry = TopicSettings { time, rows, name, value, ..TopicSettings::default() };
    let has_numbered_level = levels.names().iter().any(|level| has_digit(level));
    match &parts[..] {
        [NamePart::Path(path)] if (!has_numbered_level || entry.rows.is_some()) && !path.contains(['{', '}']) => {
            entry.pattern = Some(levels.pattern(&[]));
            entry.device = Some(format!("{{payload.{path}}}"));
        }
        _ => entry.pattern = Some(levels.pattern(&[levels.likely_device()])),
    }
    keys_of(entry)
}

/// Changes the proposed entries so that similar topics become different devices. Presets stay as they are, and so do
/// entries that take the device from the payload.
pub fn tell_devices_apart(topics: &mut [UntakenTopic]) {
    let mut by_shape = BTreeMap::<Shape, Vec<Proposal<'_>>>::new();
    for proposal in topics.iter_mut().filter_map(Proposal::of) {
        by_shape.entry(proposal.levels.shape()).or_default().push(proposal);
    }
    for mut proposals in by_shape.into_values() {
        let levels = Vec::from_iter(proposals.iter().map(|proposal| proposal.levels.clone()));
        for family in families(&levels) {
            let positions = device_positions(&Vec::from_iter(family.iter().map(|member| &levels[*member])));
            for member in family {
                proposals[member].name_device_by(&positions);
            }
        }
    }
}

/// A topic whose proposed entry takes the device from a level.
struct Proposal<'t> {
    levels: Levels<'t>,
    entry: TopicSettings,
    text: &'t mut String,
}

impl<'t> Proposal<'t> {
    fn of(seen: &'t mut UntakenTopic) -> Option<Proposal<'t>> {
        let entry: TopicSettings = toml_text::parse(seen.entry.strip_prefix(HEADING)?).ok()?;
        let pattern = entry.pattern.as_ref().filter(|pattern| pattern.contains(DEVICE))?;
        let levels = Levels::new(&seen.topic, pattern.ends_with(METRIC));
        Some(Proposal { levels, entry, text: &mut seen.entry })
    }

    fn name_device_by(&mut self, positions: &[usize]) {
        let mut entry = self.entry.clone();
        entry.pattern = Some(self.levels.pattern(positions));
        if positions.len() > 1 {
            entry.device = Some(Vec::from_iter(positions.iter().copied().map(placeholder)).join("-"));
        }
        *self.text = format!("{HEADING}{}\n", keys_of(entry));
    }
}

/// The levels of a topic.
#[derive(Clone)]
struct Levels<'t> {
    all: Vec<&'t str>,
    last: Last,
}

/// What the last level of a topic names.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Last {
    /// Each topic carries a single value.
    Metric,
    KindOfMessage,
    /// It may be the device.
    Unknown,
}

/// Only topics of the same shape are compared.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Shape {
    last: Last,
    /// For each level before a metric or a kind of message, whether a name in a pattern matches it.
    can_be_named: Vec<bool>,
}

impl<'t> Levels<'t> {
    fn new(topic: &'t str, is_single: bool) -> Levels<'t> {
        let all = Vec::from_iter(topic.split('/'));
        let last = match &all[..] {
            [] | [_] => Last::Unknown,
            _ if is_single => Last::Metric,
            [.., last] if KINDS.contains(&last.to_lowercase().as_str()) => Last::KindOfMessage,
            [before @ .., last] if !has_digit(last) && before.iter().any(|level| is_machine(level)) => {
                Last::KindOfMessage
            }
            _ => Last::Unknown,
        };
        Levels { all, last }
    }

    /// The levels that may name the device.
    fn names(&self) -> &[&'t str] {
        &self.all[..self.all.len() - usize::from(self.last != Last::Unknown)]
    }

    fn shape(&self) -> Shape {
        Shape { last: self.last, can_be_named: self.names().iter().map(|level| can_be_named(level)).collect() }
    }

    /// The position of the device, as far as this topic alone shows it.
    fn likely_device(&self) -> usize {
        let names = self.names();
        if let Some(position) = names.iter().rposition(|level| is_machine(level)) {
            return position;
        }
        match names {
            // Most topics end with a kind of message.
            [.., before, _] if self.last == Last::Unknown && can_be_named(before) && !is_group(before) => {
                names.len() - 2
            }
            _ => names.iter().rposition(|level| can_be_named(level)).unwrap_or(0),
        }
    }

    /// The pattern in which the levels at `positions` name the device.
    fn pattern(&self, positions: &[usize]) -> String {
        let literal = |level: &&str| if level.contains(['{', '}']) { "+".to_owned() } else { level.to_string() };
        let mut levels = Vec::from_iter(self.all.iter().map(literal));
        for position in positions {
            levels[*position] = if positions.len() == 1 { DEVICE.to_owned() } else { placeholder(*position) };
        }
        if self.last == Last::Metric {
            levels[self.all.len() - 1] = METRIC.to_owned();
        }
        levels.join("/")
    }
}

/// Groups topics of one shape, and returns their indexes. Two topics are in one family when they have a level in common,
/// or only one level that may name the device.
fn families(topics: &[Levels<'_>]) -> Vec<Vec<usize>> {
    if topics.first().is_some_and(|topic| topic.names().len() == 1) {
        return vec![(0..topics.len()).collect()];
    }
    let mut by_level = BTreeMap::<(usize, &str), Vec<usize>>::new();
    for (index, topic) in topics.iter().enumerate() {
        for level in topic.names().iter().copied().enumerate() {
            by_level.entry(level).or_default().push(index);
        }
    }
    let mut remaining = BTreeSet::from_iter(0..topics.len());
    let mut families = Vec::new();
    while let Some(first) = remaining.pop_first() {
        let mut family = Vec::new();
        let mut pending = vec![first];
        while let Some(member) = pending.pop() {
            family.push(member);
            for level in topics[member].names().iter().copied().enumerate() {
                let similar = by_level.remove(&level).unwrap_or_default();
                pending.extend(similar.into_iter().filter(|index| remaining.remove(index)));
            }
        }
        families.push(family);
    }
    families
}

/// The positions of the levels that tell the devices of a family apart, in order.
fn device_positions(family: &[&Levels<'_>]) -> Vec<usize> {
    let first = family[0].names();
    let varies = |position: &usize| family.iter().any(|topic| topic.names()[*position] != first[*position]);
    let mut positions =
        BTreeSet::from_iter((0..first.len()).filter(|position| can_be_named(first[*position])).filter(varies));
    // Two halls with one machine each may get further machines.
    let likely = family[0].likely_device();
    if is_machine(first[likely]) || positions.iter().all(|position| is_group(first[*position])) {
        positions.insert(likely);
    }
    positions.into_iter().collect()
}

fn placeholder(position: usize) -> String {
    format!("{{level{}}}", position + 1)
}

fn has_digit(level: &str) -> bool {
    level.bytes().any(|byte| byte.is_ascii_digit())
}

fn can_be_named(level: &str) -> bool {
    !level.is_empty() && !level.starts_with('$')
}

fn is_group(level: &str) -> bool {
    let word = level.trim_end_matches(|c: char| !c.is_alphabetic());
    GROUPS.contains(&word.to_lowercase().as_str())
}

/// Whether a level looks like `press-1`.
fn is_machine(level: &str) -> bool {
    has_digit(level) && can_be_named(level) && !is_group(level)
}

fn keys_of(entry: TopicSettings) -> String {
    let keys = [
        ("pattern", entry.pattern),
        ("device", entry.device),
        ("time", entry.time),
        ("rows", entry.rows),
        ("name", entry.name),
        ("value", entry.value),
    ];
    // TOML uses the same escapes as JSON.
    Vec::from_iter(keys.into_iter().filter_map(|(key, text)| Some(format!("{key} = {}", json!(text?))))).join("\n")
}
