//! Draws a works: a site with some of the [`features`], and perhaps a cloud and a site that fetches. The
//! [oracle](crate::oracle) knows all its input, so a feature needs no checker of its own.

use std::collections::BTreeMap;

use rand::RngExt;
use serde::Deserialize;
use toml::{Table, Value, toml};

use super::{CLOUD, NODES, Plant, SITE, range};

const FAULTS: [&str; 7] = ["power_loss", "kill", "restart", "pause", "partition", "link", "reconnect_storm"];
const CLASSES: [&str; 4] = ["alert", "state", "pane", "raw"];
const OTHER_SITE: &str = "office";
/// The machine that requests are about.
const DEVICE: &str = "press-0001";
/// The hosts that features send to.
pub const RECEIVERS: [&str; 2] = ["people.example", "lab.example"];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Feature {
    #[serde(default)]
    pub config: Table,
    /// The same for the cloud.
    #[serde(default)]
    pub cloud_config: Table,
    pub needs: Option<Need>,
    #[serde(default)]
    pub is_rare: bool,
    /// Nodes of further sites, as in a scenario.
    #[serde(default, rename = "node")]
    pub nodes: Vec<Table>,
    #[serde(default, rename = "fault")]
    pub faults: Vec<Table>,
    /// As in a scenario, but `at` and `nodes` are drawn where they are missing. `with` has the values of placeholders in the path.
    #[serde(default, rename = "request")]
    pub requests: Vec<Table>,
}

/// What a works must have for a feature.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Need {
    Cloud,
    Peer,
}

/// The content of `features.toml`, by name.
pub fn features() -> BTreeMap<String, Feature> {
    millpond_core::toml_text::parse(include_str!("features.toml")).expect("a test reads it")
}

impl Plant<'_> {
    /// Returns the keys of the scenario's top level.
    pub(super) fn draw_works(&mut self) -> Table {
        self.duration_s = self.rng.random_range(50..=70);
        self.nodes = NODES[..self.pick(&[1, 2, 2, 3])].to_vec();
        self.clouds = if self.chance(0.5) { vec!["first"] } else { Vec::new() };
        self.receivers.extend(RECEIVERS);
        self.config = toml! { site = { ack = "auto" } };
        let share = self.pick(&[0.2, 0.4, 0.6]);
        let (mut cloud_config, mut further_nodes) = (Table::new(), Vec::new());
        for (name, feature) in features() {
            let share = if feature.is_rare { 0.05 } else { share };
            if name == "base" || self.has(feature.needs) && self.chance(share) {
                merge(&mut self.config, feature.config);
                merge(&mut cloud_config, feature.cloud_config);
                further_nodes.extend(feature.nodes);
                feature.faults.into_iter().for_each(|fault| self.add("fault", fault));
                self.draw_requests(feature.requests);
            }
        }
        // It cannot stand beside the budget of written bytes, which a feature sets.
        if !self.config.contains_key("store") && self.chance(0.2) {
            self.config.extend(toml! { store = { linger = "20ms" } });
        }
        self.draw_places_of_works(&cloud_config);
        further_nodes.into_iter().for_each(|node| self.add("node", node));
        self.draw_presses();
        for kind in FAULTS {
            if self.chance(0.2) {
                self.draw_repeated(kind);
            }
        }
        if self.nodes.len() > 1 && self.chance(0.5) {
            self.draw_loss();
        } else if self.nodes.len() == 1 && !self.clouds.is_empty() && self.chance(0.7) {
            self.draw_new_box();
        }
        Table::new()
    }

    fn has(&self, need: Option<Need>) -> bool {
        need.is_none_or(|need| match need {
            Need::Cloud => !self.clouds.is_empty(),
            Need::Peer => self.nodes.len() > 1,
        })
    }

    /// The first node loses its disk, or is lost and removed. The last one may have joined before that.
    fn draw_loss(&mut self) {
        let (first, last) = (self.nodes[0], self.nodes[self.nodes.len() - 1]);
        let second = self.rng.random_range(self.duration_s / 2..self.duration_s);
        match self.pick(&["wipe", "destroy", "succeed"]) {
            "wipe" => self.at(second, "wipe", toml! { node = first }),
            "destroy" => self.at(second, "destroy", toml! { node = first removed = "10s" }),
            _ => {
                self.at(self.duration_s - 25, "join", toml! { node = last });
                self.at(self.duration_s - 1, "destroy", toml! { node = first removed = "10s" });
            }
        }
    }

    /// The only box is replaced at the end, when its cloud has all its events.
    fn draw_new_box(&mut self) {
        for fleet in ["floor", "meters"] {
            self.at(self.duration_s - 20, "silence", toml! { fleet = fleet lasts = "20s" });
        }
        self.at(self.duration_s - 1, "wipe", toml! { node = (self.nodes[0]) });
    }

    fn draw_requests(&mut self, requests: Vec<Table>) {
        let mut seconds = Vec::from_iter(requests.iter().map(|_| self.rng.random_range(8..self.duration_s - 20)));
        seconds.sort_unstable();
        let mut nodes = self.nodes.clone();
        nodes.rotate_left(self.rng.random_range(0..self.nodes.len()));
        for (request, second) in requests.into_iter().zip(seconds) {
            let mut request = request_at(request, &format!("{second}s"));
            request.entry("nodes").or_insert_with(|| nodes.clone().into());
            self.add("request", request);
        }
    }

    fn draw_places_of_works(&mut self, cloud_config: &Table) {
        let is_fetched = self.chance(0.25);
        let mut trusts = Vec::new();
        if !self.clouds.is_empty() {
            trusts.push(toml! { site = CLOUD classes = (CLASSES.to_vec()) uplink = true });
        }
        if is_fetched {
            trusts.push(toml! { site = OTHER_SITE classes = (CLASSES.to_vec()) });
        }
        for name in self.nodes.clone() {
            let founder = name == self.nodes[0];
            let config = self.config.clone();
            self.add(
                "node",
                toml! { name = name site = SITE founder = founder trusts = (trusts.clone()) config = config },
            );
        }
        if is_fetched {
            let trust = toml! { site = SITE classes = [] from = (self.nodes.clone()) };
            self.add("node", toml! { name = "desk" site = OTHER_SITE founder = true trusts = [trust] });
        }
        for name in self.clouds.clone() {
            let site = toml! { site = SITE tenant = (self.pick(&["default", "default", "acme"])) };
            let mut config =
                toml! { cloud = { archive_every = "30s", hot = (self.pick(&["10s", "7d"])), sites = [site] } };
            merge(&mut config, cloud_config.clone());
            let trust = toml! { site = SITE classes = [] };
            self.add(
                "node",
                toml! { name = name site = CLOUD cloud = true founder = true trusts = [trust] config = config },
            );
        }
    }

    /// Three presses at one node, and a meter at another.
    fn draw_presses(&mut self) {
        let (node, others) = self.draw_home();
        let at = self.rng.random_range(5..self.duration_s - 25);
        let broken = |device: &str, fault: &str| {
            toml! { device = device fault = fault at = (format!("{at}s")) repaired = (format!("{}s", at + 15)) }
        };
        let fleet = toml! {
            node = node
            others = others
            roams = (self.chance(0.5))
            keep_alive = true
            device_type = "press"
            devices = 3
            every = "2s"
            on_change = (self.chance(0.5))
            breaks = [(broken(DEVICE, "bearing_wear")), (broken("press-0002", "jam"))]
        };
        self.fleets.push("floor".to_owned());
        self.add("fleet", fleet);
        let (node, others) = self.draw_home();
        let mut meter = toml! { name = "meters" node = node others = others keep_alive = true device_type = "meter" devices = 1 every = "2s" };
        if self.chance(0.4) {
            meter.extend(toml! { mischief = { malformed = 0.2 } });
        }
        self.add("fleet", meter);
        if self.chance(0.3) {
            self.once("silence", toml! { fleet = "floor" share = 0.3 lasts = (range(5000, 20_000)) });
        }
    }
}

/// The request of a feature as one of a scenario.
pub fn request_at(mut request: Table, at: &str) -> Table {
    let mut send = request["send"].as_str().unwrap_or_default().to_owned();
    for (name, value) in request.remove("with").iter().filter_map(Value::as_table).flatten() {
        send = send.replace(&format!("{{{name}}}"), value.as_str().unwrap_or_default());
    }
    request.insert("send".into(), send.replace("{device}", DEVICE).into());
    request.entry("at").or_insert(at.into());
    request
}

/// Tables are merged, and so are the entries of a list that have the same `name`. Other entries are added.
pub fn merge(into: &mut Table, more: Table) {
    for (key, value) in more {
        match (into.get_mut(&key), value) {
            (Some(Value::Table(inner)), Value::Table(more)) => merge(inner, more),
            (Some(Value::Array(entries)), Value::Array(more)) => {
                more.into_iter().for_each(|entry| join(entries, entry))
            }
            (_, value) => drop(into.insert(key, value)),
        }
    }
}

fn join(entries: &mut Vec<Value>, entry: Value) {
    let namesake =
        entries.iter_mut().find(|known| known.get("name").is_some() && known.get("name") == entry.get("name"));
    match (namesake, entry) {
        (Some(Value::Table(known)), Value::Table(entry)) => merge(known, entry),
        (_, entry) => entries.push(entry),
    }
}
