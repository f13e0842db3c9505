//! Draws what the nodes compute and connect to, and what their clients do.

use millpond_core::{plant::clock::Clock, time::Span};
use rand::RngExt;
use toml::{Table, Value, toml};

use super::{Plant, SITE, range};
use crate::{
    floor::{foreman, watcher},
    world::clock::EPOCH,
};

impl Plant<'_> {
    pub(super) fn draw_definitions(&mut self) {
        if self.chance(0.7) {
            let size = self.pick(&["5s", "10s"]);
            let by = self.pick(&["device", "device", "site"]);
            self.config.extend(toml! {
                windows = [{ name = "totals", size = size, by = by, bound = "2s", idle_after = "5s", lateness = "1h", aggregates = ["count", "sum"] }]
            });
        }
        let mut rules = Vec::new();
        if self.chance(0.6) {
            let hold = self.pick(&["0s", "4s"]);
            rules.push(toml! {
                name = "worn"
                "for" = hold
                quiet = "0s"
                when = { "type" = "threshold", metric = "vibration", op = ">", value = 9.0, clear = 6.0 }
            });
        }
        if self.chance(0.3) {
            rules.push(toml! {
                name = "silent"
                quiet = "0s"
                when = { "type" = "silence", after = "35s" }
            });
        }
        if !rules.is_empty() && self.chance(0.8) {
            self.receivers.push("people.example");
            self.config.extend(toml! { webhooks = [{ name = "people", url = "http://people.example/hook" }] });
        }
        self.has_watcher = self.of_alerts.random_bool(0.35);
        if self.has_watcher {
            for (name, expr) in [(watcher::ALWAYS, "-1000.0 < vibration"), ("handled-worn", "9.0 < vibration")] {
                rules.push(toml! {
                    name = name
                    quiet = "0s"
                    when = { "type" = "expression", expr = expr }
                });
            }
        }
        self.config.insert("rules".into(), rules.into());
    }

    pub(super) fn draw_connectors(&mut self) {
        if self.chance(0.3) {
            self.receivers.push("meter.example");
            self.config.extend(toml! {
                sources = { http = [{ name = "meter", url = "http://meter.example/status", every = "1s", timeout = "2s" }] }
            });
        }
        if self.chance(0.4) {
            self.receivers.push("erp.example");
            self.config.extend(toml! {
                sinks = [{ name = "erp", kind = "webhook", target = "http://erp.example/events", classes = ["raw"] }]
            });
        }
    }

    /// A press with shifts of some seconds. It pauses, so that shifts are stored and then revised.
    pub(super) fn draw_shifts(&mut self) {
        if !self.of_shifts.random_bool(0.3) {
            return;
        }
        let name = "shifts-press-0001";
        let mut machine = foreman::press(1000);
        machine["name"] = name.into();
        let time = |seconds: i64| {
            let time = EPOCH.saturating_sub(foreman::BEHIND).saturating_add(Span::from_secs(seconds));
            Clock::default().local(time).time()
        };
        let shift = |start: i64| toml! { name = (format!("from-{start}")) hours = (format!("{}-{}", time(start), time(start + 12))) };
        let shifts = Vec::from_iter((0..self.duration_s).step_by(15).map(shift));
        self.config.extend(toml! {
            plant = { machines = [(Value::try_from(machine).expect("it has only texts"))], shifts = shifts, reasons = [{ name = "tool", kind = "setup" }] }
        });
        let mut nodes = self.nodes.clone();
        nodes.rotate_left(self.of_shifts.random_range(0..self.nodes.len()));
        let jam = self.of_shifts.random_range(2..self.duration_s - 20);
        let fleet = toml! {
            name = "shifts"
            node = (nodes[0])
            others = (nodes[1..].to_vec())
            keep_alive = true
            devices = 1
            dirt = 0.03
            mischief = { clock_behind = (foreman::BEHIND.to_string()), silence = 0.05, silence_max = "15s" }
            breaks = [{ device = name, fault = "jam", at = (format!("{jam}s")), repaired = (format!("{}s", jam + 18)) }]
        };
        self.add("fleet", fleet);
        let foreman = toml! {
            name = "foreman"
            nodes = (self.nodes.clone())
            changes = []
            machine = name
            every = (range(3000, 15_000))
        };
        self.add("operator", foreman);
    }

    pub(super) fn draw_clients(&mut self) {
        for number in 0..self.rng.random_range(1..=3) {
            self.draw_fleet(number);
        }
        for _ in 0..self.pick(&[0, 0, 1, 1, 2]) {
            self.draw_subscribers();
        }
        if self.chance(0.25) {
            self.add("presence", toml! { nodes = (self.nodes.clone()) });
        }
        if self.chance(0.4) {
            let mut changes = vec!["desired", "reported", "registry", "rules", "users", "places"];
            let one = self.pick(&changes);
            changes.retain(|change| *change == one || self.rng.random_bool(0.4));
            let operator = toml! {
                nodes = (self.nodes.clone())
                changes = changes
                every = (range(1000, 6000))
            };
            self.add("operator", operator);
        }
        if self.chance(0.4) {
            self.add("reader", toml! { every = (range(2000, 8000)) });
        }
        if self.of_corrections.random_bool(0.5) {
            let corrector = toml! {
                name = "corrector"
                nodes = (self.nodes.clone())
                changes = []
                corrects = true
                every = (range(1000, 8000))
            };
            self.add("operator", corrector);
        }
        if self.of_withdrawals.random_bool(0.4) {
            let keeper = toml! {
                name = "keeper"
                nodes = (self.nodes.clone())
                changes = []
                withdraws = true
                every = (range(1000, 5000))
            };
            self.add("operator", keeper);
        }
        if self.has_watcher {
            let watcher = toml! {
                name = "watcher"
                nodes = (self.nodes.clone())
                changes = []
                handles_alerts = true
                every = (range(500, 4000))
            };
            self.add("operator", watcher);
        }
        self.has_office = !self.clouds.is_empty() && self.of_office.random_bool(0.7);
        if self.has_office {
            let mut office = toml! {
                name = "office"
                nodes = (self.nodes.clone())
                changes = []
                steers = true
                every = (range(1000, 6000))
            };
            if self.of_office.random_bool(0.2) {
                office.insert("other_rollouts".into(), 300.into());
            }
            self.add("operator", office);
        }
    }

    /// A node, and the other ones in the order in which its clients try them.
    pub(super) fn draw_home(&mut self) -> (&'static str, Vec<&'static str>) {
        let mut nodes = self.nodes.clone();
        nodes.rotate_left(self.rng.random_range(0..self.nodes.len()));
        (nodes.remove(0), nodes)
    }

    fn draw_fleet(&mut self, number: usize) {
        let name = ["a", "b", "c"][number];
        let (node, others) = self.draw_home();
        let devices = self.pick(&[1, 1, 2, 3]);
        let every = self.pick(&["500ms", "1s", "1s", "2s"]);
        let is_unnumbered = self.chance(0.2);
        let mut fleet = toml! {
            name = name
            node = node
            devices = devices
            every = every
            unnumbered = is_unnumbered
            dirt = 0.03
        };
        if let Some(device_type) = self.given.and_then(|given| given.config.device_types.get(number)) {
            fleet.insert("device_type".into(), device_type.name.as_str().into());
        }
        if self.chance(0.2) {
            fleet.insert("via".into(), "http".into());
        } else {
            self.draw_connections(&mut fleet, others);
        }
        if self.chance(0.15) {
            // Without a number, a reading that is sent twice on one connection is two events.
            let duplicate = if is_unnumbered { 0.0 } else { 0.05 };
            fleet.extend(toml! { mischief = { duplicate = duplicate, disorder = 0.05, delay = "3s" } });
        }
        if self.chance(0.7) {
            let at = self.rng.random_range(2..self.duration_s - 20);
            let repaired = at + self.rng.random_range(8..=30);
            let wear = toml! {
                device = (format!("{name}-press-0001"))
                fault = "bearing_wear"
                at = (format!("{at}s"))
                repaired = (format!("{repaired}s"))
            };
            fleet.insert("breaks".into(), Value::from(vec![wear]));
        }
        self.fleets.push(name.to_owned());
        self.add("fleet", fleet);
    }

    /// Those of a fleet that uses MQTT.
    fn draw_connections(&mut self, fleet: &mut Table, others: Vec<&str>) {
        fleet.insert("keep_alive".into(), true.into());
        if self.chance(0.75) {
            fleet.insert("others".into(), others.into());
            fleet.insert("roams".into(), self.chance(0.5).into());
        }
        if self.chance(0.15) {
            fleet.extend(toml! {
                connections = 1
                gather = "1s"
            });
        } else if self.chance(0.4) {
            let through_cloud = !self.clouds.is_empty() && self.chance(0.5);
            let key = if through_cloud { "instructions_every" } else { "commands_every" };
            fleet.insert(key.into(), range(2000, 8000).into());
            fleet.insert("answers".into(), true.into());
        }
    }

    /// With a subscriber that is away for long enough to fill its queue.
    pub(super) fn draw_small_queues(&mut self) {
        for node in self.entries("node").filter(|node| node["site"].as_str() == Some(SITE)) {
            if let Some(Value::Table(config)) = node.get_mut("config") {
                config.extend(toml! { mqtt = { session_messages_max = 100 } });
            }
        }
        let (node, others) = self.draw_home();
        let group = toml! {
            node = node
            others = others
            roams = (self.chance(0.5))
            qos = (self.pick(&[1, 2]))
            count = 1
            every = (range(60, 160))
            connected = (range(3000, 10_000))
            away = (range(12_000, 25_000))
        };
        self.add("subscriber", group);
    }

    fn draw_subscribers(&mut self) {
        let (node, others) = self.draw_home();
        let mut group = toml! {
            node = node
            others = others
            roams = (self.chance(0.5))
            qos = (self.pick(&[1, 2]))
            count = 2
            subscription = (self.pick(&["persistent", "persistent", "clean", "shared"]))
            every = (range(300, 2000))
            connected = (range(3000, 20_000))
            away = (range(100, 8000))
        };
        if self.chance(0.3) {
            group.insert("begins".into(), range(0, self.duration_s * 1000).into());
        }
        self.add("subscriber", group);
    }
}
