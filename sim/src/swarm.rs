//! The scenario `swarm`, which draws a whole plant from its seed: nodes, settings, workloads and faults.
//!
//! A seed draws one site under all faults, a [`company`] under the mishaps of its IT, the [`outposts`] of a cloud, a
//! [`works`] with many features, or sites whose nodes get [`updates`].
//!
//! Each seed takes only some of the workloads and faults, each with a rate of its own. That finds more than runs in
//! which everything happens a little (Groce et al., *Swarm Testing*, 2012).

mod clouds;
mod company;
mod faults;
mod outposts;
mod updates;
mod workloads;
pub(crate) mod works;

use millpond_actors::settings::Ack;
use millpond_core::time::Span;
use millpond_node::config::Config;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use toml::{Table, Value, toml};

use crate::world::core::seed_of;

pub const NAME: &str = "swarm";
pub const ABOUT: &str = "A plant, its workloads and its faults, all drawn from the seed.";
/// The promise `recovers` gives the nodes this long.
pub const RECOVERS_WITHIN: Span = Span::from_secs(120);

const SITE: &str = "mill";
const CLOUD: &str = "cloud";
const NODES: [&str; 5] = ["north", "south", "west", "east", "center"];
const CLOUD_NODES: [&str; 2] = ["first", "second"];

/// A configuration that all nodes of the site get in place of a drawn one.
#[derive(Clone, Copy, Debug)]
pub struct Given<'a> {
    pub file: &'a str,
    pub config: &'a Config,
}

/// What was drawn so far.
struct Plant<'a> {
    rng: StdRng,
    /// For the settings of copies.
    of_copies: StdRng,
    /// For the operator who corrects.
    of_corrections: StdRng,
    /// For the press that has shifts.
    of_shifts: StdRng,
    /// For the administrator who withdraws tokens.
    of_withdrawals: StdRng,
    /// For the operator who handles alerts.
    of_alerts: StdRng,
    has_watcher: bool,
    /// For the head office, which steers the site through its cloud.
    of_office: StdRng,
    has_office: bool,
    given: Option<Given<'a>>,
    duration_s: i64,
    nodes: Vec<&'static str>,
    clouds: Vec<&'static str>,
    /// The configuration of the site's nodes.
    config: Table,
    receivers: Vec<&'static str>,
    fleets: Vec<String>,
    /// The lists of the scenario, such as `fleet` and `fault`.
    lists: Table,
}

/// The scenario of a seed, as a file.
pub fn draw(seed: u64, given: Option<Given<'_>>) -> String {
    let mut plant = Plant::new(seed, given);
    let keys = match StdRng::from_seed(seed_of(seed, "kind")).random_range(0..100) {
        0..25 if given.is_none() => plant.draw_company(),
        25..40 if given.is_none() => plant.draw_outposts(),
        40..60 if given.is_none() => plant.draw_works(),
        85..100 if given.is_none() => plant.draw_update(),
        _ => return draw_site(seed, given),
    };
    let mut head = plant.draw_head();
    head.extend(keys);
    plant.text(&head)
}

/// What a seed gives if it draws one site.
pub fn draw_site(seed: u64, given: Option<Given<'_>>) -> String {
    let mut plant = Plant::new(seed, given);
    if given.is_none() {
        plant.draw_settings();
        plant.draw_definitions();
        plant.draw_connectors();
        plant.draw_shifts();
    }
    plant.draw_nodes();
    plant.draw_clients();
    plant.draw_faults();
    let mut head = plant.draw_head();
    plant.draw_leap(&mut head);
    plant.draw_clouds();
    plant.draw_upkeep();
    if given.is_none() && plant.chance(0.15) {
        plant.draw_small_queues();
    }
    plant.text(&head)
}

impl<'a> Plant<'a> {
    fn new(seed: u64, given: Option<Given<'a>>) -> Plant<'a> {
        let mut rng = StdRng::from_seed(seed_of(seed, NAME));
        let nodes = [1, 2, 2, 2, 3, 3, 3, 3, 4, 5][rng.random_range(0..10)];
        // With `ack = "site"`, a site that is too small for its replicas acknowledges nothing.
        let waits = given.filter(|given| given.config.site.ack == Some(Ack::Site));
        let nodes = waits.map_or(nodes, |given| nodes.max(given.config.site.replicas as usize + 1).min(NODES.len()));
        let clouds = [0, 0, 0, 1, 2][rng.random_range(0..5)];
        Plant {
            duration_s: rng.random_range(40..=100),
            rng,
            of_copies: StdRng::from_seed(seed_of(seed, "copies")),
            of_corrections: StdRng::from_seed(seed_of(seed, "corrections")),
            of_shifts: StdRng::from_seed(seed_of(seed, "shifts")),
            of_withdrawals: StdRng::from_seed(seed_of(seed, "withdrawals")),
            of_alerts: StdRng::from_seed(seed_of(seed, "alerts")),
            has_watcher: false,
            of_office: StdRng::from_seed(seed_of(seed, "office")),
            has_office: false,
            given,
            nodes: NODES[..nodes].to_vec(),
            clouds: CLOUD_NODES[..clouds].to_vec(),
            config: Table::new(),
            receivers: Vec::new(),
            fleets: Vec::new(),
            lists: Table::new(),
        }
    }

    fn chance(&mut self, probability: f64) -> bool {
        self.rng.random_bool(probability)
    }

    fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.rng.random_range(0..all.len())].clone()
    }

    /// A moment at which devices measure.
    fn moment(&mut self) -> String {
        format!("{}s", self.rng.random_range(3..self.duration_s))
    }

    fn add(&mut self, list: &str, entry: Table) {
        if let Value::Array(entries) = self.lists.entry(list).or_insert(Value::Array(Vec::new())) {
            entries.push(entry.into());
        }
    }

    fn entries(&mut self, list: &'static str) -> impl Iterator<Item = &mut Table> {
        self.lists.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten().filter_map(Value::as_table_mut)
    }

    /// Limits are small, so that a short run reaches them.
    fn draw_settings(&mut self) {
        let peers = self.nodes.len() - 1;
        let replicas = self.pick(&[1, 1, 1, 2]).min(peers.max(1)) as i64;
        let ack = if peers > 0 && self.chance(0.5) { "site" } else { "local" };
        let ack = if peers > 0 && self.of_copies.random_bool(0.4) { "auto" } else { ack };
        let forward_alone_after = self.pick(&["20s", "1m"]);
        let checkpoint = self.pick(&["2s", "10s", "1m"]);
        let shards = self.pick(&[1, 1, 2]);
        let mut site = toml! {
            replicas = replicas
            ack = ack
            forward_alone_after = forward_alone_after
        };
        if self.of_copies.random_bool(0.2) {
            site.insert("replica_max_bytes".into(), self.of_copies.random_range(16_384..40_000).into());
        }
        self.config = toml! {
            site = site
            checkpoint = { every = checkpoint }
            node = { shards = shards }
        };
        if self.chance(0.2) {
            let max_age = self.pick(&["2m", "7d", "7d"]);
            self.config.extend(toml! {
                retention = { raw = { max_bytes = 1_048_576, max_age = max_age, floor_bytes = 4096 } }
            });
        }
    }

    /// Whether the site acknowledges nothing while one of its nodes is down.
    fn needs_all_nodes(&self) -> bool {
        let (waits, replicas) = match self.given {
            Some(Given { config, .. }) => (config.site.ack == Some(Ack::Site), i64::from(config.site.replicas)),
            None => {
                let site = &self.config["site"];
                (site["ack"].as_str() == Some("site"), site["replicas"].as_integer().unwrap_or_default())
            }
        };
        waits && replicas + 1 >= self.nodes.len() as i64
    }

    fn draw_nodes(&mut self) {
        let mut config = self.config.clone();
        if self.given.is_some() {
            // The addresses of the real plant mean nothing here.
            config = toml! { site = { seeds = [], paths = [], listen = "0.0.0.0:7800" } };
        }
        let operations = self.pick(&[20, 10_000]);
        for (at, name) in self.nodes.clone().into_iter().enumerate() {
            let mut node = toml! {
                name = name
                site = SITE
                founder = (at == 0)
                document_operations = operations
                config = (config.clone())
            };
            if let Some(given) = self.given {
                node.insert("config_file".into(), given.file.into());
            }
            if !self.clouds.is_empty() {
                node.extend(
                    toml! { trusts = [{ site = CLOUD, classes = ["alert", "state", "pane", "raw"], uplink = true }] },
                );
            }
            self.add("node", node);
        }
        let archive_every = self.pick(&["3s", "1m"]);
        // Where each node has an archive of its own, its peer must not delete what it has yet to copy.
        let hot = self.pick(&[if self.clouds.len() > 1 { "1h" } else { "10s" }, "7d"]);
        for name in self.clouds.clone() {
            let node = toml! {
                name = name
                site = CLOUD
                cloud = true
                trusts = [{ site = SITE, classes = [] }]
                config = { cloud = { archive_every = archive_every, hot = hot } }
            };
            self.add("node", node);
        }
    }

    /// The site may have just been upgraded, and may get new addresses.
    fn draw_upkeep(&mut self) {
        if self.chance(0.2) {
            for node in self.entries("node").filter(|node| node["site"].as_str() == Some(SITE)) {
                node.insert("upgraded".into(), true.into());
            }
            self.add_upgrader(SITE, &self.nodes.clone());
        }
        if self.chance(0.06) {
            self.once("new_addresses", toml! { site = SITE });
        }
    }

    fn add_upgrader(&mut self, site: &str, nodes: &[&str]) {
        let operator = toml! {
            name = (format!("upgrader-of-{site}"))
            nodes = (nodes.to_vec())
            changes = []
            confirms = true
            every = (range(2000, 10_000))
        };
        self.add("operator", operator);
    }

    fn draw_head(&mut self) -> Table {
        let yields = self.pick(&[0.0, 0.05, 0.3]);
        toml! {
            name = NAME
            about = ABOUT
            duration = (format!("{}s", self.duration_s))
            recovers_within = (RECOVERS_WITHIN.to_string())
            watch = "5s"
            yields = yields
            oracle = (self.given.is_none())
            receivers = (self.receivers.clone())
        }
    }

    fn draw_leap(&mut self, head: &mut Table) {
        let leaps = self.chance(if self.config.contains_key("retention") { 0.3 } else { 0.08 });
        if leaps || self.has_office && self.of_office.random_bool(0.2) {
            head.insert("leap".into(), self.pick(&["14d", "45d", "80d"]).into());
        }
    }

    fn text(&self, head: &Table) -> String {
        let mut text = head.to_string();
        for (list, entries) in &self.lists {
            for entry in entries.as_array().into_iter().flatten().filter_map(Value::as_table) {
                text.push_str(&format!("\n[[{list}]]\n"));
                entry.iter().for_each(|(key, value)| text.push_str(&format!("{key} = {value}\n")));
            }
        }
        text
    }
}

/// A range of a scenario, from and to milliseconds.
fn range(from_ms: i64, to_ms: i64) -> Vec<String> {
    vec![Span::from_millis(from_ms).to_string(), Span::from_millis(to_ms).to_string()]
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::tests::plan;

    #[test]
    fn every_seed_draws_a_valid_scenario_and_together_they_have_all_sizes() {
        let mut sizes = BTreeSet::new();
        for seed in 0..300 {
            assert_eq!(draw(seed, None), draw(seed, None));
            plan(&draw(seed, None));
            let nodes = plan(&draw_site(seed, None)).scenario.nodes;
            sizes.insert(
                [SITE, CLOUD].map(|site| nodes.iter().filter(|node| node.site.as_deref() == Some(site)).count()),
            );
        }
        assert_eq!(sizes.len(), NODES.len() * (CLOUD_NODES.len() + 1), "{sizes:?}");
    }
}
