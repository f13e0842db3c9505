//! `[[mqtt.topics]]`: additional topics whose messages are events.

mod pattern;
mod preset;
mod preview;
mod proposal;

use std::{collections::BTreeMap, sync::Arc};

use millpond_core::{problem::SpecProblem, zone};
pub use millpond_payload::Address;
use millpond_payload::{Paths, Zone};
use pattern::{Names, Pattern, Template};
use preset::Preset;
pub use preview::{PreviewedDevice, devices_of};
pub(super) use proposal::setting_for;
pub use proposal::{entry_for, tell_devices_apart};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ingest::{Route, route};

/// Topics whose messages are events of devices. The first entry that matches a topic applies, but one with `time` whose
/// pattern is the whole topic comes before all. `devices/{id}/telemetry` and `telemetry` need no entry, and only such a one applies to them, or the `format` of one
/// whose pattern begins like them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct TopicSettings {
    /// An MQTT filter in which `{name}` stands for one level: `site/{line}/{machine}/values`. Required without a
    /// `preset`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pattern: Option<String>,
    /// A product whose topics are predefined, instead of a pattern.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub preset: Option<Preset>,
    /// The device, composed of levels: `{line}-{machine}`. `{user}` and `{client}` stand for the login and the MQTT
    /// client identifier. Other names, and `{payload.PATH}`, are paths in the payload. Default: the level called `{device}`;
    /// without one each event must name its device.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub device: Option<String>,
    /// The metric, when each topic carries a single value; `{rest}` stands for the levels of `#`. Default: the level
    /// called `{metric}`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metric: Option<String>,
    /// Name of the entry of `formats` by which the payloads are read, for Protobuf and Avro. Default: that of the device
    /// type; without one a payload is recognized by its content.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub format: Option<String>,
    /// Time zone of times without an offset, such as `Europe/Berlin`. Default: that of the device type or of
    /// `[ingest]`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// Path of the time in the payload, such as `header.sent`. Default: the node recognizes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,
    /// Path of a list whose items are the events. Other paths start at the item, or else at the message. Default: unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rows: Option<String>,
    /// Path of the metric's name, when an event has one `value`. Default: unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Path of that value, or of an object with values. Nothing else is stored. Default: unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
}

impl TopicSettings {
    /// The problems of the entry at `place`.
    pub fn problems(&self, place: &str) -> Vec<SpecProblem> {
        let at = |key: &str| format!("{place}.{key}");
        let mut problems = Vec::new();
        match (&self.pattern, self.preset) {
            (Some(text), None) => {
                let names = match Pattern::new(text) {
                    Ok(pattern) => pattern.names(),
                    Err(problem) => {
                        problems.push(
                            SpecProblem::new(at("pattern"), problem).hint("for example \"plant/+/{device}/data\""),
                        );
                        return problems;
                    }
                };
                for (key, template) in [("device", &self.device), ("metric", &self.metric)] {
                    let problem =
                        template.as_deref().and_then(|template| Template::new(template, &names, key == "device").err());
                    problems.extend(problem.map(|problem| SpecProblem { place: at(key), ..problem }));
                }
            }
            (None, Some(_)) => {
                let given = [("device", &self.device), ("metric", &self.metric)];
                let given = given.into_iter().filter(|(_, template)| template.is_some());
                problems.extend(given.map(|(key, _)| {
                    SpecProblem::new(at(key), "the preset already defines it")
                        .hint("remove it, or use a `pattern` instead of the preset")
                }));
            }
            (Some(_), Some(_)) => {
                problems.push(
                    SpecProblem::new(at("preset"), "a preset already contains patterns")
                        .hint("remove either `pattern` or `preset`"),
                );
            }
            (None, None) => {
                let hint = "for example pattern = \"plant/+/{device}/data\", or preset = \"tasmota\"";
                problems.push(SpecProblem::new(place, "needs a `pattern` or a `preset`").hint(hint));
            }
        }
        if self.name.is_some() && self.value.is_none() {
            problems.push(SpecProblem::new(at("name"), "needs the path of the `value`, too"));
        }
        problems.extend(self.time_zone.as_deref().and_then(|name| zone::problem(&at("time_zone"), name)));
        problems
    }
}

/// The compiled entries of the configuration.
#[derive(Clone, Debug, Default)]
pub struct Topics {
    entries: Vec<Entry>,
    /// The positions of those that have a `time` and match only one topic, by that topic.
    timed: BTreeMap<String, usize>,
    /// What the products of presets publish besides readings.
    others: Vec<Pattern>,
}

#[derive(Clone, Debug)]
struct Entry {
    pattern: Pattern,
    device: Option<Template>,
    metric: Option<Template>,
    paths: Paths,
    zone: Option<Zone>,
    zone_name: Option<String>,
    format: Option<Box<str>>,
}

impl Topics {
    /// Entries with [`problems`](TopicSettings::problems) are skipped.
    pub fn new(settings: &[TopicSettings]) -> Topics {
        let mut entries = Vec::new();
        for entry in settings {
            let zone = entry.time_zone.as_deref().and_then(Zone::named);
            let own =
                entry.pattern.iter().map(|pattern| (&**pattern, entry.device.as_deref(), entry.metric.as_deref()));
            let known =
                entry.preset.into_iter().flat_map(Preset::patterns).map(|of| (of.pattern, of.device, of.metric));
            entries.extend(own.chain(known).filter_map(|(pattern, device, metric)| {
                let pattern = Pattern::new(pattern).ok()?;
                let names = pattern.names();
                let template = |given: Option<&str>, default: &str| match given {
                    Some(given) => Template::new(given, &names, true).ok(),
                    None => Template::new(default, &names, false).ok(),
                };
                let (device, metric) = (template(device, "{device}"), template(metric, "{metric}"));
                let TopicSettings { time, rows, name, value, .. } = entry.clone();
                let paths = Paths { device: Vec::new(), time, rows, name, value };
                let zone_name = entry.time_zone.clone();
                let format = entry.format.as_deref().map(Into::into);
                Some(Entry { pattern, device, metric, paths, zone: zone.clone(), zone_name, format })
            }));
        }
        let others = settings.iter().filter_map(|entry| entry.preset).flat_map(Preset::others);
        let mut timed = BTreeMap::new();
        for (position, entry) in entries.iter().enumerate() {
            if entry.paths.time.is_some() && entry.pattern.names().is_empty() {
                timed.entry(entry.pattern.filter()).or_insert(position);
            }
        }
        Topics { entries, timed, others: others.filter_map(|pattern| Pattern::new(pattern).ok()).collect() }
    }

    /// Whether the topic needs no further entry.
    pub fn covers(&self, topic: &str) -> bool {
        self.entries
            .iter()
            .map(|entry| &entry.pattern)
            .chain(&self.others)
            .any(|pattern| pattern.matches(topic).is_some())
    }

    /// The MQTT filters of the entries.
    pub fn filters(&self) -> Vec<String> {
        self.entries.iter().map(|entry| entry.pattern.filter()).collect()
    }

    /// Maps `topic` by the first entry that matches it.
    pub fn address(&self, topic: &str, user: &str, client: &str) -> Option<Arc<Address>> {
        if topic.starts_with('$') {
            return None;
        }
        let (entry, levels) = self.entry_of(topic)?;
        let names = Names { levels: &levels, user, client };
        let filled = |template: &Option<Template>| template.as_ref()?.filled(&names);
        let (device, zone) = (filled(&entry.device), entry.zone.clone());
        let parts = entry.device.iter().filter(|_| device.is_none()).flat_map(|template| template.parts(&names));
        let paths =
            Some(Paths { device: parts.collect(), ..entry.paths.clone() }).filter(|paths| *paths != Paths::default());
        let format = entry.format.clone();
        Some(Arc::new(Address { device, metric: filled(&entry.metric), zone, paths: paths.map(Box::new), format }))
    }

    /// The same for any topic. For those of telemetry, an entry can only say where the time is, and name a format.
    pub(super) fn address_of_any(&self, topic: &str, user: &str, client: &str) -> Option<Arc<Address>> {
        match route(topic) {
            Route::Other => self.address(topic, user, client),
            Route::Device(device) => self.telemetry_address(topic, Some(device)),
            Route::Many => self.telemetry_address(topic, None),
            Route::Reported(_) | Route::Answered(..) | Route::Firmware(_) | Route::State(_) => None,
        }
    }

    /// The address of a message with events on any topic, also on one that needs no entry.
    pub fn address_of_events(&self, topic: &str, user: &str, client: &str) -> Option<Arc<Address>> {
        self.address_of_any(topic, user, client).or_else(|| match route(topic) {
            Route::Device(device) => Some(Arc::new(Address { device: Some(device.into()), ..Address::default() })),
            Route::Many => Some(Arc::default()),
            _ => None,
        })
    }

    /// For a topic of telemetry, if an entry says where its time is, or which format it has. `device` is the one in the topic.
    fn telemetry_address(&self, topic: &str, device: Option<&str>) -> Option<Arc<Address>> {
        let timed = self.timed.get(topic).map(|position| &self.entries[*position]);
        let first_level = topic.split('/').next();
        let names_topic = |entry: &&Entry| {
            entry.pattern.matches(topic).is_some() && entry.pattern.filter().split('/').next() == first_level
        };
        let with_format = self.entries.iter().filter(|entry| entry.format.is_some()).find(names_topic);
        let entry = timed.or(with_format)?;
        let paths =
            Paths { time: entry.paths.time.clone(), ..with_format.map(|of| of.paths.clone()).unwrap_or_default() };
        Some(Arc::new(Address {
            device: device.map(Into::into),
            metric: None,
            zone: entry.zone.clone(),
            paths: (paths != Paths::default()).then(|| Box::new(paths)),
            format: with_format.and_then(|entry| entry.format.clone()),
        }))
    }

    pub(crate) fn has_time(&self, topic: &str) -> bool {
        self.timed.contains_key(topic)
    }

    /// The entry that takes the time of one topic from a path, and leaves all else as it is. `None` for a topic that no
    /// pattern can spell.
    pub(crate) fn entry_with_time(&self, topic: &str, path: &str) -> Option<TopicSettings> {
        if topic.contains(['{', '}']) {
            return None;
        }
        let timed =
            TopicSettings { pattern: Some(topic.to_owned()), time: Some(path.to_owned()), ..Default::default() };
        let Some((entry, levels)) = self.entry_of(topic).filter(|_| route(topic) == Route::Other) else {
            return Some(timed);
        };
        let spelled = |template: &Option<Template>| template.as_ref().map(|template| template.with_levels(&levels));
        let Paths { rows, name, value, .. } = entry.paths.clone();
        let time_zone = entry.zone_name.clone();
        Some(TopicSettings {
            device: spelled(&entry.device),
            metric: spelled(&entry.metric),
            format: entry.format.as_deref().map(Into::into),
            time_zone,
            rows,
            name,
            value,
            ..timed
        })
    }

    /// With the levels that its pattern names.
    fn entry_of<'t>(&self, topic: &'t str) -> Option<(&Entry, Vec<&'t str>)> {
        let timed = self.timed.get(topic).map(|position| &self.entries[*position]);
        timed.into_iter().chain(&self.entries).find_map(|entry| Some((entry, entry.pattern.matches(topic)?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topics(pattern: &str, device: Option<&str>, metric: Option<&str>) -> Topics {
        let entry = TopicSettings {
            pattern: Some(pattern.into()),
            device: device.map(Into::into),
            metric: metric.map(Into::into),
            ..TopicSettings::default()
        };
        assert_eq!(entry.problems("mqtt.topics[0]"), []);
        Topics::new(&[entry])
    }

    #[test]
    fn a_topic_says_which_device_and_metric_it_is_about() {
        let check = |topics: &Topics, topic: &str, expected: Option<(Option<&str>, Option<&str>)>| {
            let found = topics.address(topic, "line", "plc-1");
            let found = found.as_ref().map(|address| (address.device.as_deref(), address.metric.as_deref()));
            assert_eq!(found, expected, "{topic}");
        };
        let plant = topics("plant/+/{device}/data", None, None);
        check(&plant, "plant/hall-2/cutter-5/data", Some((Some("cutter-5"), None)));
        check(&plant, "plant/hall-2/cutter-5", None);
        check(&plant, "plant/hall-2/cutter-5/data/x", None);
        let site = topics("site/{line}/{machine}/values", Some("{line}-{machine}"), None);
        check(&site, "site/line-3/filler/values", Some((Some("line-3-filler"), None)));
        let values = topics("N/{device}/{service}/#", None, Some("{service}.{rest}"));
        check(&values, "N/c0/battery/0/Soc", Some((Some("c0"), Some("battery.0.Soc"))));
        let own = topics("up", Some("{user}-{client}"), None);
        check(&own, "up", Some((Some("line-plc-1"), None)));
        check(&topics("gateway/rows", None, None), "gateway/rows", Some((None, None)));
        check(&topics("#", None, None), "$SYS/broker", None);
    }

    #[test]
    fn what_is_wrong_with_an_entry_is_said_with_what_would_be_right() {
        let check = |json: &str, place: &str, words: &str| {
            let entry: TopicSettings = serde_json::from_str(json).expect("settings");
            let problems = entry.problems("topics[0]");
            let told: Vec<String> = problems.iter().map(ToString::to_string).collect();
            assert!(problems.iter().any(|problem| problem.place == place), "{json}: {told:?}");
            assert!(told.iter().any(|told| told.contains(words)), "{json}: {told:?}");
        };
        check("{}", "topics[0]", "needs a `pattern` or a `preset`");
        check(r#"{"pattern":"a/#/b"}"#, "topics[0].pattern", "`#`");
        check(r#"{"pattern":"a/x-{device}"}"#, "topics[0].pattern", "whole level");
        check(r#"{"pattern":"a/{machine}","device":"{machin}"}"#, "topics[0].device", "did you mean `machine`?");
        check(r#"{"pattern":"a/{device}","time_zone":"Berlin"}"#, "topics[0].time_zone", "unknown time zone");
        check(r#"{"preset":"tasmota","device":"{x}"}"#, "topics[0].device", "the preset already defines it");
        check(r#"{"preset":"tasmota","pattern":"a"}"#, "topics[0].preset", "remove either");
    }

    #[test]
    fn the_entry_for_a_time_changes_nothing_else_of_its_topic_and_no_other_topic() {
        let pattern = Some("plant/{line}/+".to_owned());
        let general = TopicSettings { pattern, device: Some("{line}-{user}".into()), ..TopicSettings::default() };
        let before = Topics::new(std::slice::from_ref(&general));
        let timed = before.entry_with_time("plant/a/data", "head.zeit").unwrap();
        assert_eq!(timed.problems("topics[1]"), []);
        let topics = Topics::new(&[general, timed]);
        let read = |topic| {
            let address = topics.address(topic, "vera", "c").unwrap();
            (address.device.clone().unwrap(), address.paths.as_ref().and_then(|paths| paths.time.clone()))
        };
        assert_eq!(read("plant/a/data"), ("a-vera".into(), Some("head.zeit".into())));
        assert_eq!(read("plant/b/data"), ("b-vera".into(), None));
    }

    #[test]
    fn a_topic_of_telemetry_gets_the_format_of_an_entry_that_names_it() {
        let format_of = |pattern: &str| {
            let entry =
                TopicSettings { pattern: Some(pattern.into()), format: Some("press".into()), ..Default::default() };
            let address = Topics::new(&[entry]).telemetry_address("devices/p1/telemetry", Some("p1"))?;
            assert_eq!(address.device.as_deref(), Some("p1"));
            address.format.clone()
        };
        assert_eq!(format_of("devices/+/telemetry").as_deref(), Some("press"));
        assert_eq!(format_of("#"), None);
    }

    #[test]
    fn presets_take_the_topics_of_their_products() {
        for &preset in Preset::ALL {
            let patterns = preset.patterns();
            assert!(!patterns.is_empty());
            for of in patterns {
                let names = Pattern::new(of.pattern).expect(of.pattern).names();
                for template in [of.device, of.metric].into_iter().flatten() {
                    Template::new(template, &names, false).expect(template);
                }
            }
        }
        let entry = TopicSettings { preset: Some(Preset::Tasmota), ..TopicSettings::default() };
        let address = Topics::new(&[entry]).address("tele/press-cooling/SENSOR", "u", "c").expect("a topic of Tasmota");
        assert_eq!(address.device.as_deref(), Some("press-cooling"));
    }
}
