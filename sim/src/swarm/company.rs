//! Draws a company: two plants with the same machines, what connects them, and the mishaps of their IT.

use millpond_core::time::Span;
use rand::RngExt;
use toml::{Table, Value, toml};

use super::{CLOUD, NODES, Plant, SITE, range};
use crate::company::PLANTS;

/// The other promises follow the readings of fleets, and assume right clocks.
const PROMISES: [&str; 6] =
    ["clocks_are_judged", "messages_arrive", "one_answer", "recovers", "stays_bounded", "level_holds"];
const FAULTS: [&str; 6] = ["power_loss", "kill", "restart", "pause", "partition", "link"];
const OTHER_NODES: [&str; 2] = ["anvil", "hearth"];
const CLASSES: [&str; 4] = ["alert", "state", "pane", "raw"];

impl Plant<'_> {
    /// Returns the keys of the scenario's top level.
    pub(super) fn draw_company(&mut self) -> Table {
        self.duration_s = self.rng.random_range(50..=70);
        let sites = [&NODES[..self.pick(&[1, 1, 2, 2, 2, 3])], &OTHER_NODES[..self.pick(&[1, 1, 1, 2])]];
        self.nodes = sites.concat();
        self.clouds = if self.chance(0.7) { vec!["first"] } else { Vec::new() };
        let fetch = self.clouds.is_empty() || self.chance(0.3);
        for (number, (site, zone)) in PLANTS.into_iter().enumerate() {
            let mut trusts = Vec::new();
            if !self.clouds.is_empty() {
                trusts.push(toml! { site = CLOUD classes = (CLASSES.to_vec()) uplink = true });
            }
            if fetch {
                let others = sites[1 - number];
                let from = if others.len() > 2 || self.chance(0.4) { others } else { &others[..1] };
                trusts
                    .push(toml! { site = (PLANTS[1 - number].0) classes = (CLASSES.to_vec()) from = (from.to_vec()) });
            }
            self.draw_plant(site, zone, sites[number], &trusts);
        }
        self.draw_cloud_of_company();
        for kind in FAULTS {
            if self.chance(0.15) {
                self.draw_repeated(kind);
            }
        }
        self.draw_mishap(sites[0]);
        self.draw_upkeep_of_plant(sites[0]);
        toml! { promises = (PROMISES.to_vec()) }
    }

    fn draw_plant(&mut self, site: &str, zone: &str, nodes: &[&str], trusts: &[Table]) {
        let upgraded = self.chance(0.15);
        for name in nodes.iter().copied() {
            let node = toml! {
                name = name
                site = site
                founder = (name == nodes[0])
                upgraded = upgraded
                trusts = (trusts.to_vec())
                config = { site = { ack = "auto" } }
            };
            self.add("node", node);
        }
        if upgraded {
            self.add_upgrader(site, nodes);
        }
        let plant = toml! {
            site = site
            zone = zone
            machines = (if site == SITE { self.pick(&[4, 4, 5, 8]) } else { self.pick(&[1, 2, 4]) })
            every = (self.pick(&["2s", "3s"]))
            past = (self.pick(&["0s", "1d", "7d"]))
            corrects = (self.chance(0.4))
        };
        self.add("plant", plant);
    }

    fn draw_cloud_of_company(&mut self) {
        let Some(name) = self.clouds.first().copied() else { return };
        let tenants = self.pick(&[["default", "default"], ["acme", "acme"], ["acme", "globex"]]);
        let sites = PLANTS.into_iter().zip(tenants).map(|((site, _), tenant)| toml! { site = site tenant = tenant });
        let trusts = PLANTS.map(|(site, _)| toml! { site = site classes = [] });
        let node = toml! {
            name = name
            site = CLOUD
            cloud = true
            trusts = (trusts.to_vec())
            config.cloud = { sites = (Vec::from_iter(sites)), archive_every = "30s", hot = (self.pick(&["10s", "7d"])) }
        };
        self.add("node", node);
    }

    /// At the first plant, which has these nodes.
    fn draw_mishap(&mut self, nodes: &[&'static str]) {
        let node = self.pick(nodes);
        let at_s = self.rng.random_range(15..self.duration_s - 30);
        let later_s = at_s + self.rng.random_range(15..28);
        let before = range(5000, 14_000);
        let kinds =
            ["none", "none", "ahead", "back", "clone", "restore", "wipe", "delete_files", "new_addresses", "destroy"];
        match self.pick(&kinds) {
            way @ ("ahead" | "back") => {
                let mut step = toml! { node = node };
                step.insert(way.into(), self.pick(&["2h", "3d", "300d", "3650d"]).into());
                if self.chance(0.6) {
                    self.at(at_s, "power_loss", toml! { node = node down = "2s" });
                }
                self.at(at_s + 1, "clock_step", step);
                self.at(later_s, "clock_set_right", toml! { node = node });
                self.add("subscriber", toml! { node = node count = 2 away = (range(8000, 20_000)) });
            }
            "clone" => self.at(at_s, "clone", toml! { node = node lasts = "28s" }),
            "restore" => {
                self.at(at_s, "restore", toml! { site = SITE before = before });
                if !self.clouds.is_empty() && self.chance(0.5) {
                    self.at(at_s, "partition", toml! { node = (self.clouds[0]) lasts = "25s" });
                }
            }
            "wipe" if self.chance(0.5) => self.at(at_s, "wipe", toml! { node = node before = before }),
            "wipe" => self.at(at_s, "wipe", toml! { node = node }),
            "delete_files" => {
                let files = self.pick(&["*.log", "*.commits", "replicas/*", "sites/*"]);
                self.at(at_s, "delete_files", toml! { node = node files = files });
                self.at(later_s, "power_loss", toml! { node = node });
            }
            "new_addresses" => self.at(at_s, "new_addresses", toml! { site = SITE }),
            "destroy" if nodes.len() > 1 => self.at(at_s, "destroy", toml! { node = node removed = "10s" }),
            _ => {}
        }
    }

    /// The first plant, which has these nodes, may also forget a device and repair a journal, before or after its mishap.
    fn draw_upkeep_of_plant(&mut self, nodes: &[&'static str]) {
        if self.chance(0.5) {
            let at_s = self.rng.random_range(8..self.duration_s - 8);
            let keys = toml! { node = (self.pick(nodes)) ahead = (self.pick(&["0s", "20s", "4m"])) };
            self.at(at_s, "forget", keys);
        }
        if self.chance(0.3) {
            let at_s = self.rng.random_range(8..self.duration_s - 8);
            let keys = toml! { node = (self.pick(nodes)) cuts_to = (self.pick(&[0.1, 0.5, 0.9])) };
            self.at(at_s, "wipe", keys);
        }
    }

    pub(super) fn at(&mut self, second: i64, kind: &str, mut fault: Table) {
        fault.insert("kind".into(), kind.into());
        fault.insert("at".into(), Value::from(Span::from_secs(second).to_string()));
        self.add("fault", fault);
    }
}
