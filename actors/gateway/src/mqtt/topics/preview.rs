//! Shows which devices an entry would make of topics, before it is saved.

use std::collections::{BTreeMap, BTreeSet};

use millpond_payload::NamePart;
use schemars::JsonSchema;
use serde::Serialize;

use super::{Address, TopicSettings, Topics};

/// A device that an entry would make.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct PreviewedDevice {
    /// Parts that the topic does not show stay in braces, such as `{user}`. `null` when each event names its device.
    pub device_id: Option<String>,
    pub topics: Vec<String>,
    /// Several topics would give this device the same metrics, so they may be different machines.
    pub merges_topics: bool,
    /// A device of this name exists already.
    pub exists: bool,
}

/// The devices that `entry` makes of the `topics` that it matches, by name. `known` are the devices that exist.
pub fn devices_of<'t>(
    entry: &TopicSettings,
    topics: impl IntoIterator<Item = &'t str>,
    known: &BTreeSet<String>,
) -> Vec<PreviewedDevice> {
    let compiled = Topics::new(std::slice::from_ref(entry));
    let mut devices = BTreeMap::<Option<String>, PreviewedDevice>::new();
    let mut metrics = BTreeSet::new();
    for topic in topics {
        let Some(address) = compiled.address(topic, "{user}", "{client}") else { continue };
        let name = name_of(&address);
        let is_named_by_topic = name.as_ref().is_some_and(|name| !name.contains('{'));
        let is_repeated = !metrics.insert((name.clone(), address.metric.clone()));
        let device = devices.entry(name.clone()).or_default();
        device.topics.push(topic.to_owned());
        // The products of presets have several topics for each device.
        device.merges_topics |= is_repeated && is_named_by_topic && entry.preset.is_none();
        device.exists = name.as_ref().is_some_and(|name| known.contains(name));
        device.device_id = name;
    }
    devices.into_values().collect()
}

fn name_of(address: &Address) -> Option<String> {
    if let Some(device) = &address.device {
        return Some(device.to_string());
    }
    let parts = &address.paths.as_ref().filter(|paths| !paths.device.is_empty())?.device;
    let text = |part: &NamePart| match part {
        NamePart::Text(text) => text.clone(),
        NamePart::Path(path) => format!("{{payload.{path}}}"),
    };
    Some(parts.iter().map(text).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRESSES: [&str; 3] = ["plant/hall2/press-1/data", "plant/hall2/press-2/data", "office/door"];

    /// `expected` has the name of each device, the number of its topics, and whether they are merged.
    fn check(entry: &str, topics: &[&str], expected: &[(Option<&str>, usize, bool)]) {
        let devices = devices_of(&toml::from_str(entry).expect("an entry"), topics.iter().copied(), &BTreeSet::new());
        let found = devices.iter().map(|of| (of.device_id.as_deref(), of.topics.len(), of.merges_topics));
        assert_eq!(Vec::from_iter(found), expected, "{entry}");
    }

    #[test]
    fn each_matching_topic_is_listed_with_its_device() {
        check(
            "pattern = 'plant/+/{device}/data'",
            &PRESSES,
            &[(Some("press-1"), 1, false), (Some("press-2"), 1, false)],
        );
        check("pattern = 'yard/{device}'", &PRESSES, &[]);
    }

    #[test]
    fn topics_that_become_one_device_are_marked() {
        check("pattern = 'plant/{device}/+/data'", &PRESSES, &[(Some("hall2"), 2, true)]);
    }

    #[test]
    fn topics_of_different_metrics_or_of_a_preset_are_not_marked() {
        check("pattern = '{device}/{metric}'", &["oven/heat", "oven/power"], &[(Some("oven"), 2, false)]);
        check("preset = 'tasmota'", &["tele/plug/SENSOR", "tele/plug/STATE"], &[(Some("plug"), 2, false)]);
    }

    #[test]
    fn names_that_the_topic_does_not_show_are_not_marked() {
        check("pattern = 'plant/#'", &PRESSES, &[(None, 2, false)]);
        check("pattern = 'plant/#'\ndevice = '{user}'", &PRESSES, &[(Some("{user}"), 2, false)]);
        check("pattern = 'plant/#'\ndevice = '{payload.mac}'", &PRESSES, &[(Some("{payload.mac}"), 2, false)]);
    }

    #[test]
    fn a_device_that_exists_is_marked() {
        let entry = TopicSettings { pattern: Some("plant/+/{device}/data".into()), ..TopicSettings::default() };
        let devices = devices_of(&entry, PRESSES, &BTreeSet::from(["press-2".to_owned()]));
        assert_eq!(Vec::from_iter(devices.iter().map(|device| device.exists)), [false, true]);
    }
}
