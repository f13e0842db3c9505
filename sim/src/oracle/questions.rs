//! The questions of the oracle, from `questions.toml`.

use std::{collections::BTreeMap, sync::LazyLock};

use millpond_core::{rule::RuleSpec, stream::Streams};
use millpond_node::config::Config;
use serde::Deserialize;
use serde_json::Value;

use crate::asking::{Find, Placeholders, Question};

/// The questions about a device are asked for at most so many.
const DEVICES_MAX: usize = 3;

pub static TABLE: LazyLock<Table> =
    LazyLock::new(|| millpond_core::toml_text::parse(include_str!("questions.toml")).expect("a test reads it"));

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Table {
    /// The keys whose values depend on the node that answers, or on the moment at which something reached it.
    pub volatile: Vec<String>,
    /// The same in an alert whose times are those of a node's clock.
    pub volatile_if_dated_by_node: Vec<String>,
    #[serde(rename = "ask")]
    pub entries: Vec<Entry>,
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Entry {
    send: String,
    body: Option<Value>,
    find: Option<Find>,
    /// By placeholder: the values with which it is asked.
    #[serde(default)]
    each: BTreeMap<String, Vec<String>>,
    /// What is appended to the path at another site and in a cloud. Without it, only the site is asked.
    pub elsewhere: Option<String>,
    /// A cloud is asked with the same path, because the route has no parameter for the site.
    #[serde(default)]
    pub in_cloud: bool,
    /// Other places have it only for shifts that have ended, and say so.
    #[serde(default)]
    pub needs_finished_shift: bool,
    /// A site may list more items than one node, as when they have no identity and one is sent again.
    #[serde(default)]
    pub may_repeat: bool,
    /// No cloud has it, so a site loses it with the last of its disks.
    #[serde(default)]
    pub is_not_refilled: bool,
    /// It is asked about each device, and not only about the first ones.
    #[serde(default)]
    of_all_devices: bool,
    /// Further volatile keys.
    #[serde(default)]
    pub ignore: Vec<String>,
    /// The keys that only the site has.
    #[serde(default)]
    pub only_at_site: Vec<String>,
}

/// A question without placeholders.
#[derive(Clone, Debug, PartialEq)]
pub struct Asked {
    pub entry: &'static Entry,
    pub question: Question,
    /// The only device that it is about.
    pub device: Option<String>,
}

impl Entry {
    pub fn question(&self) -> Question {
        Question { send: self.send.clone(), body: self.body.clone(), find: self.find.clone() }
    }
}

/// For each stream with `into`, the first devices that can have its results, each with a metric.
fn result_devices(config: &Config, devices: &[(String, String)]) -> Vec<(String, String)> {
    let streams = Streams::new(&config.whole_plant(), &config.device_types);
    let mut results: Vec<(String, String)> = Vec::new();
    for stream in streams.producers() {
        let is_read = |name: &str| streams.is_among(&stream.spec.from.streams, name) && stream.has_key(name);
        let sources = devices.iter().chain(&results).filter(|(name, _)| is_read(name)).take(DEVICES_MAX);
        let own =
            Vec::from_iter(sources.map(|(name, metric)| {
                (stream.result_device(name), stream.metrics().next().unwrap_or(metric).to_owned())
            }));
        results.extend(own);
    }
    results
}

/// All questions about a site. `devices` are its devices, each with a metric that is a number. `times` are the
/// placeholders of the run.
pub fn about(config: &Config, devices: &[(String, String)], times: &Placeholders) -> Vec<Asked> {
    let one = |name: &str, value: &String| Placeholders::from([(name.to_owned(), value.clone())]);
    let of_device = |(device, metric): &(String, String)| {
        Placeholders::from([("device".to_owned(), device.clone()), ("metric".to_owned(), metric.clone())])
    };
    let of_rule = |rule: &RuleSpec| {
        let previewed = RuleSpec { name: "preview".to_owned(), shadow: false, ..rule.clone() };
        one("rule", &serde_json::to_string(&previewed).expect("a rule is JSON"))
    };
    let lists = [
        ("window", Vec::from_iter(config.windows.iter().map(|window| one("window", &window.name)))),
        ("type", config.device_types.iter().map(|of| one("type", &of.name)).collect()),
        ("rule", config.rules.iter().map(of_rule).collect()),
    ];
    let first_metric = devices.first().map(|(_, metric)| one("metric", metric)).unwrap_or_default();
    let results = result_devices(config, devices);
    let mut all = Vec::new();
    for entry in &TABLE.entries {
        let own = entry.each.iter().map(|(name, values)| (&**name, values.iter().map(|of| one(name, of)).collect()));
        let mut questions = vec![entry.question()];
        for (_, choices) in own.chain(lists.clone()).filter(|(name, _)| entry.question().mentions(name)) {
            questions = questions.iter().flat_map(|open| choices.iter().map(|values| open.filled(values))).collect();
        }
        for open in questions {
            let open = open.filled(times);
            if open.mentions("device") {
                for device in devices.iter().take(if entry.of_all_devices { usize::MAX } else { DEVICES_MAX }) {
                    all.push(Asked {
                        entry,
                        question: open.filled(&of_device(device)),
                        device: Some(device.0.clone()),
                    });
                }
                // A result can depend on any device.
                for result in results.iter().filter(|_| entry.of_all_devices) {
                    all.push(Asked { entry, question: open.filled(&of_device(result)), device: None });
                }
            } else {
                all.push(Asked { entry, question: open.filled(&first_metric), device: None });
            }
        }
    }
    all
}
