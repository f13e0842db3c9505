//! What a window needs of the descriptions of devices: whether each counts, for which key, and what its counters are.
//!
//! It is a part of the window's definition. So a change of the plant that concerns the window takes the way of any other
//! change, with a checkpoint, and a replay cannot move events to another key.

use serde::{Deserialize, Serialize};

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{GroupBy, WindowSpec, stats::Wants};
use crate::{
    description::{Description, Traits},
    ids::device_hash,
    plant::Plant,
    schema::TypeIndex,
    signal::{Kind, Meaning, RateLimit},
};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Roster {
    /// Only those that differ from the other devices of their type.
    machines: BTreeMap<String, Member>,
    index: TypeIndex,
    types: Vec<Member>,
    untyped: Member,
    /// Result devices with these prefixes count like their machines.
    results: Vec<Box<str>>,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Member {
    /// `None` when it is not selected. It is empty unless descriptions give the keys.
    key: Option<Arc<str>>,
    counters: BTreeMap<String, Meaning>,
}

/// By the hash of a device's name, so that erasing a device leaves no name in them.
pub type Assignments = BTreeMap<u64, Assignment>;

/// For which key a device counts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Assignment {
    AsItsType,
    NotSelected,
    Key(String),
}

impl WindowSpec {
    /// Whether some of its results have this key, and are those of a group of devices.
    pub fn has_group(&self, key: &str, plant: &Plant) -> bool {
        match self.by {
            GroupBy::Device => false,
            GroupBy::Node | GroupBy::Site => self.by.only_key() == Some(key),
            GroupBy::Type => plant.device_types().iter().any(|device_type| device_type.name == key),
            GroupBy::Place | GroupBy::Line | GroupBy::Area | GroupBy::Location | GroupBy::Attribute => {
                Roster::of(self, plant).is_some_and(|roster| roster.keys().iter().any(|own| ***own == *key))
            }
        }
    }
}

impl Roster {
    /// `None` when no description concerns the window.
    pub fn of(spec: &WindowSpec, plant: &Plant) -> Option<Arc<Roster>> {
        let has_counters = Wants::of(spec).counter;
        if !has_counters && !spec.needs_descriptions() {
            return None;
        }
        let traits = Traits::new(&spec.attributes, spec.near);
        let grouping = spec.grouping();
        let member = |name: &str, device: &Description| {
            let is_of_type = |wanted: &String| device.device_type.as_ref() == Some(wanted);
            let is_selected = (spec.device_types.is_empty() || spec.device_types.iter().any(is_of_type))
                && (spec.places.is_empty() || spec.places.iter().any(|place| place == name || device.is_in(place)))
                && traits.fit(device);
            let key = grouping.as_ref().map_or(Some(String::new()), |grouping| grouping.key(device));
            // A key is a level of a topic.
            let key = key.filter(|_| is_selected).map(|key| key.replace(['/', '+', '#'], "_").into());
            Member { key, counters: if has_counters { counters_of(spec, device) } else { BTreeMap::new() } }
        };
        let mut roster = Roster {
            machines: BTreeMap::new(),
            index: plant.type_index().clone(),
            types: (0..plant.device_types().len()).map(|at| member("", plant.description_of_type(at))).collect(),
            untyped: member("", &Description::default()),
            results: if spec.streams.is_empty() { Vec::new() } else { plant.streams.prefixes() },
        };
        // A device without an entry can be named too.
        let named = spec.places.iter().filter(|name| plant.place(name).is_none());
        for name in plant.spec.machines.iter().map(|machine| &machine.name).chain(named) {
            let own = member(name, plant.description(name));
            if own != *roster.member(name) {
                roster.machines.insert(name.clone(), own);
            }
        }
        let is_needed = spec.needs_descriptions() || roster.members().any(|member| !member.counters.is_empty());
        is_needed.then(|| Arc::new(roster))
    }

    /// `None` for a device that is not selected.
    pub fn key(&self, device: &str) -> Option<&Arc<str>> {
        self.member(device).key.as_ref()
    }

    /// What differs from the sum of earlier changes.
    pub fn changes_since<'a>(&self, earlier: impl Iterator<Item = &'a Assignments>) -> Assignments {
        let before: BTreeMap<&u64, &Assignment> = earlier.flatten().collect();
        let mut changes = Assignments::from_iter(before.keys().map(|device| (**device, Assignment::AsItsType)));
        for (name, member) in &self.machines {
            let assignment =
                member.key.as_ref().map_or(Assignment::NotSelected, |key| Assignment::Key(key.to_string()));
            changes.insert(device_hash(name), assignment);
        }
        changes.retain(|device, now| before.get(device).copied().unwrap_or(&Assignment::AsItsType) != now);
        changes
    }

    /// The roster in which these devices have the keys of an earlier time.
    pub(super) fn with_assignments(&self, assignments: &Assignments, devices: &[String]) -> Roster {
        let mut roster = self.clone();
        for name in devices.iter().map(|name| self.origin_of(name)) {
            let key = match assignments.get(&device_hash(name)) {
                None | Some(Assignment::AsItsType) => self.of_type(name).key.clone(),
                Some(Assignment::NotSelected) => None,
                Some(Assignment::Key(key)) => Some(key.as_str().into()),
            };
            if key != self.member(name).key {
                roster.machines.insert(name.to_owned(), Member { key, ..self.member(name).clone() });
            }
        }
        roster
    }

    pub(super) fn keys(&self) -> BTreeSet<&Arc<str>> {
        self.members().filter_map(|member| member.key.as_ref()).collect()
    }

    pub fn meaning(&self, device: &str, metric: &str) -> Option<Meaning> {
        self.member(device).counters.get(metric).copied()
    }

    fn origin_of<'a>(&self, mut device: &'a str) -> &'a str {
        while let Some(source) = self.results.iter().find_map(|prefix| device.strip_prefix(&**prefix)) {
            device = source;
        }
        device
    }

    fn member(&self, device: &str) -> &Member {
        let device = self.origin_of(device);
        self.machines.get(device).unwrap_or_else(|| self.of_type(device))
    }

    fn of_type(&self, device: &str) -> &Member {
        self.index.position(device).map_or(&self.untyped, |at| &self.types[at])
    }

    fn members(&self) -> impl Iterator<Item = &Member> {
        self.machines.values().chain(&self.types).chain([&self.untyped])
    }
}

/// The meanings that change an increase.
fn counters_of(spec: &WindowSpec, device: &Description) -> BTreeMap<String, Meaning> {
    let mut counters = BTreeMap::new();
    for (name, metric) in
        device.metrics.iter().filter(|(name, _)| spec.metrics.is_empty() || spec.metrics.contains(name))
    {
        let meaning = metric.meaning();
        let has_limit = meaning.rate_max != RateLimit::Unknown || meaning.gap_max.is_some();
        let has_own_rules = meaning.kind.is_some_and(|kind| kind.counts() && kind != Kind::Counter);
        if has_own_rules || meaning.since.is_some() || has_limit {
            counters.insert(name.clone(), meaning);
        }
    }
    counters
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        batch::{BatchBuilder, DeviceRef},
        description::tests::plant,
        time::Timestamp,
        toml_text,
        value::Value,
        window::{Pane, Panes, Slicer, WindowEffect, merge_shares},
    };

    const SECOND: i64 = 1_000_000_000;
    const DEVICES: [&str; 4] = ["big", "press-1", "press-2", "oven"];

    fn window(keys: &str, plant: &Plant) -> Arc<WindowSpec> {
        let spec: WindowSpec = toml_text::parse(&format!("name = 'w'\nsize = '10s'\nbound = '0s'\n{keys}")).unwrap();
        Arc::new(WindowSpec { roster: Roster::of(&spec, plant), ..spec })
    }

    /// The panes of the first window, in which each device sends 5, 7 and 8.
    fn panes(spec: &Arc<WindowSpec>, plant: &Plant) -> Vec<Pane> {
        let mut slicer = Slicer::new(spec.clone(), &["press".to_owned()]).unwrap();
        let mut panes = Panes::new(spec.clone(), 1).with_shares(true);
        let mut changes = Vec::new();
        for (second, value) in [(1, 5.0), (2, 7.0), (3, 8.0), (11, 9.0)] {
            for (index, device) in (0..).zip(DEVICES) {
                let mut rows = BatchBuilder::default();
                rows.begin(device);
                rows.time(Timestamp(second * SECOND));
                rows.cell("kwh", Value::F64(value));
                rows.end();
                let device_type = plant.type_index().position(device).map_or(DeviceRef::UNTYPED, |at| at as u32);
                let devices = [DeviceRef { index, device_type }];
                slicer.apply(&rows.finish()[0], &devices, None, Timestamp(second * SECOND), &mut changes);
            }
        }
        slicer.tick(Timestamp(11 * SECOND), &mut changes);
        slicer.flush(&mut changes);
        let mut effects = Vec::new();
        panes.apply(0, changes, &mut effects);
        let mut fired = Vec::new();
        for effect in effects {
            match effect {
                WindowEffect::Fire(pane) => fired.push(pane),
                WindowEffect::Complete { windows, shares } => fired.extend(windows.panes(spec, shares)),
                WindowEffect::Late(_) | WindowEffect::Watermark { .. } => {}
            }
        }
        fired.sort_by(|a, b| a.key.cmp(&b.key));
        fired
    }

    fn figures(keys: &str, aggregate: &str) -> String {
        let plant = plant();
        let spec = window(&format!("aggregates = ['{aggregate}']\n{keys}"), &plant);
        let figure = |pane: &Pane| format!("{}={}", pane.key, pane.aggregate("kwh", aggregate).unwrap());
        Vec::from_iter(panes(&spec, &plant).iter().map(figure)).join(" ")
    }

    #[test]
    fn the_increase_of_an_amount_is_its_sum() {
        assert_eq!(figures("", "increase"), "big=20 oven=3 press-1=3 press-2=20");
        assert_eq!(figures("", "rate"), "big=7.5 oven=1.5 press-1=1.5 press-2=7.5");
    }

    #[test]
    fn a_partial_pane_tells_the_cloud_that_it_is_of_an_amount() {
        let plant = plant();
        let spec = window("aggregates = ['increase']", &plant);
        let sent = crate::record::encode(&panes(&spec, &plant)[0]);
        let partial: Pane = crate::record::decode(&sent).unwrap();
        let merged = merge_shares(&WindowSpec { roster: None, ..(*spec).clone() }, &[&partial]).unwrap();
        assert_eq!(merged.aggregate("kwh", "increase"), Some(20.0));
    }

    #[test]
    fn descriptions_select_and_group() {
        assert_eq!(figures("by = 'place'", "sum"), "hall=20 line-1=20");
        assert_eq!(figures("by = 'area'", "sum"), "hall=40");
        assert_eq!(figures("by = 'attribute'\nattribute = 'tons'", "sum"), "200=40 400=20");
        assert_eq!(figures("by = 'site'\nattributes.vendor = 'Ac*'", "sum"), "site=60");
        assert_eq!(figures("by = 'type'\nplaces = ['hall']", "sum"), "press=40");
        assert_eq!(figures("places = ['line-1', 'press-2']", "sum"), "big=20 press-2=20");
        assert_eq!(figures("near = { latitude = 48.1, longitude = 11.6, meters = 5 }", "sum"), "oven=20");
    }

    #[test]
    fn a_window_that_no_description_concerns_has_no_roster() {
        assert_eq!(window("by = 'type'", &plant()).roster, None);
        assert_eq!(window("aggregates = ['increase']\nmetrics = ['parts']", &plant()).roster, None);
    }
}
