//! Draws two small sites that a cloud looks after over thin lines: rollouts, firmware, budgets, critical devices and
//! summaries.
//!
//! Several of these promises say nothing about the minute after a start or a fault. So the faults often begin late.

use rand::RngExt;
use toml::{Table, Value, toml};

use super::{CLOUD, Plant, range};

const FAULTS: [&str; 6] = ["power_loss", "kill", "restart", "partition", "link", "reconnect_storm"];
const CLASSES: [&str; 4] = ["alert", "state", "pane", "raw"];

impl Plant<'_> {
    /// Returns the keys of the scenario's top level.
    pub(super) fn draw_outposts(&mut self) -> Table {
        self.duration_s = self.rng.random_range(100..=120);
        let depot = &["gate", "yard"][..self.pick(&[1, 2])];
        self.nodes = [depot, &["well"]].concat();
        self.clouds = vec!["first"];
        let fetches = self.chance(0.4);
        self.draw_depot(depot, fetches);
        self.draw_station(fetches.then_some(depot));
        let trusts = ["depot", "station"].map(|site| toml! { site = site classes = [] });
        self.add("node", toml! { name = "first" site = CLOUD cloud = true trusts = (trusts.to_vec()) });
        let is_calm_at_first = self.chance(0.7);
        if self.chance(0.7) {
            self.draw_rollouts(is_calm_at_first);
        }
        for kind in FAULTS {
            if self.chance(0.35) {
                self.draw_repeated(kind);
            }
        }
        for fault in self.entries("fault").filter(|_| is_calm_at_first) {
            fault.insert("from".into(), "65s".into());
        }
        Table::new()
    }

    fn draw_uplink(&mut self) -> Table {
        let mut uplink = toml! { site = CLOUD classes = (CLASSES.to_vec()) uplink = true };
        if self.chance(0.5) {
            uplink.extend(toml! { budget = { rate = (self.pick(&[8000, 30_000])), per_day = 600_000_000 } });
        }
        uplink
    }

    fn draw_depot(&mut self, nodes: &[&'static str], is_fetched: bool) {
        let mut config = toml! {
            rules = [{ name = "worn", when = { "type" = "threshold", metric = "vibration", op = ">", value = 9.0, clear = 6.0 } }]
        };
        if self.chance(0.8) {
            config
                .extend(toml! { device_types = [{ name = "guard", devices = ["guard-*"], importance = "critical" }] });
        }
        let mut trusts = vec![self.draw_uplink()];
        if is_fetched {
            let devices = self.pick(&["*", "guard-press-*"]);
            trusts.push(
                toml! { site = "station" classes = (CLASSES[self.pick(&[0, 2])..].to_vec()) devices = [devices] },
            );
        }
        for name in nodes.iter().copied() {
            let node = toml! {
                name = name
                site = "depot"
                founder = (name == nodes[0])
                trusts = (trusts.clone())
                config = (config.clone())
            };
            self.add("node", node);
        }
        let mut fleet = toml! {
            name = "guard"
            node = (nodes[0])
            others = (nodes[1..].to_vec())
            keep_alive = true
            devices = 3
            every = "2s"
            breaks = [{ device = "guard-press-0001", fault = "bearing_wear", at = "60s", repaired = "85s" }]
        };
        if self.chance(0.4) {
            fleet.extend(toml! { instructions_every = (range(4000, 12_000)) answers = true });
        }
        self.fleets.push("guard".to_owned());
        self.add("fleet", fleet);
        if self.chance(0.6) {
            let at = format!("{}s", self.rng.random_range(10..80));
            let firmware = toml! { nodes = (nodes.to_vec()) devices = 4 at = at faulty = (self.chance(0.5)) };
            self.add("firmware", firmware);
        }
    }

    /// A single box, which polls a gauge or thins its history.
    fn draw_station(&mut self, fetches_from: Option<&[&str]>) {
        let config = if self.chance(0.5) {
            self.receivers.push("gauge.example");
            toml! { sources.http = [{ name = "gauge", url = "http://gauge.example/status", every = "1s", timeout = "2s" }] }
        } else {
            toml! {
                site.replicas = 0
                checkpoint.every = "10s"
                retention.raw = { max_bytes = 1_048_576, max_age = "1m", floor_bytes = 0 }
                retention.summaries = { max_bytes = 8_388_608, max_age = "7d" }
            }
        };
        let mut trusts = vec![self.draw_uplink()];
        trusts.extend(fetches_from.map(|nodes| toml! { site = "depot" classes = [] from = (nodes.to_vec()) }));
        self.add("node", toml! { name = "well" site = "station" founder = true trusts = trusts config = config });
        self.fleets.push("pump".to_owned());
        self.add("fleet", toml! { name = "pump" node = "well" devices = 2 every = "2s" keep_alive = true });
    }

    /// A canary that restarts returns a good set, and one that gets no readings passes a bad one.
    fn draw_rollouts(&mut self, is_calm_at_first: bool) {
        let above = |limit: i32| {
            Value::from(format!(
                "quiet = '0s'\nwhen = {{ type = 'threshold', metric = 'vibration', op = '>', value = {limit}.0 }}"
            ))
        };
        let good = toml! { node = "first" at = "2s" watch = "1s" ends = "done" rules = { shaking = (above(1000)) } };
        self.add("rollout", good);
        if is_calm_at_first && self.chance(0.6) {
            let bad = toml! {
                node = "first"
                at = (range(20_000, 55_000))
                canary = "depot"
                watch = "20s"
                max_alert_rate = 1.0
                ends = "returned"
                rules = { shaking = (above(1000)), always = (above(-1000)) }
            };
            self.add("rollout", bad);
        }
    }
}
