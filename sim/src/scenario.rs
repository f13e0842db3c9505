//! Scenarios: a site, its devices, its faults, and the promises that must hold. Users write them in TOML.

mod fault;
mod firmware;
mod operator;
mod plant;
mod presence;
mod question;
mod range;
mod reader;
mod rollout;
mod shipped;
mod subscriber;
mod timeline;
mod trust;
mod update;

use std::{path::PathBuf, sync::Arc};

use millpond_cluster::rehearsal::Dialect;
use millpond_core::{
    budget::BudgetSpec,
    time::{Span, Timestamp},
};
use serde::{Deserialize, Serialize};

pub use fault::{Fault, Scheduled, Way, When};
pub use firmware::FirmwareSpec;
pub use operator::{OperatorSpec, What};
pub use plant::PlantSpec;
pub use presence::PresenceSpec;
pub use question::{AssertSpec, RequestSpec};
pub use range::Range;
pub use reader::ReaderSpec;
pub use rollout::{Ends, RolloutSpec};
pub use shipped::{SHIPPED, Shipped, shipped};
pub use subscriber::{SubscriberSpec, Subscription};
pub use timeline::{Injection, timeline};
pub use trust::TrustSpec;
pub use update::{NewProgram, UpdateSpec};

use crate::{oracle::Script, promise::Promise, recording::Recording};

/// A run begins this long before its recordings, so that its nodes have started.
const LEAD: Span = Span::from_secs(10);

/// The definition of a rehearsal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// Letters, digits and `_`.
    pub name: String,
    /// One sentence for `sim list`.
    pub about: String,
    /// The true time at which the run begins, in RFC 3339. Default: shortly before its recordings, or a fixed Friday.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<String>,
    /// How long the devices measure and faults happen. Default: until its recordings end.
    #[serde(default)]
    pub duration: Span,
    /// Length of a run in a search, where many short runs find more than a few long ones. Default: `duration`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub brief: Option<Span>,
    /// Quiet time after `duration`, in which all faults end and data in flight arrives. Default: 3m.
    #[serde(default = "Span::seconds::<180>")]
    pub settle: Span,
    /// The time after `duration` in which everything must work again. With it, `settle` does not apply: the run ends
    /// when the nodes have worked for a little more than a minute. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovers_within: Option<Span>,
    /// When the nodes have recovered and worked for a minute, all machines are paused for this long. Then they must
    /// recover again. It needs `recovers_within`. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leap: Option<Span>,
    /// The probability that an actor's handler yields to other tasks, from 0 to 1. Default: 0.05.
    #[serde(default = "default_yields")]
    pub yields: f64,
    /// How often readiness is checked and sizes are sampled. Default: 30s.
    #[serde(default = "Span::seconds::<30>")]
    pub watch: Span,
    #[serde(rename = "node")]
    pub nodes: Vec<NodeSpec>,
    #[serde(rename = "fleet", default)]
    pub fleets: Vec<FleetSpec>,
    #[serde(rename = "plant", default, skip_serializing_if = "Vec::is_empty")]
    pub plants: Vec<PlantSpec>,
    #[serde(rename = "operator", default, skip_serializing_if = "Vec::is_empty")]
    pub operators: Vec<OperatorSpec>,
    #[serde(rename = "reader", default, skip_serializing_if = "Vec::is_empty")]
    pub readers: Vec<ReaderSpec>,
    /// Definition sets that a cloud rolls out to its sites.
    #[serde(rename = "rollout", default, skip_serializing_if = "Vec::is_empty")]
    pub rollouts: Vec<RolloutSpec>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub firmware: Vec<FirmwareSpec>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub update: Option<UpdateSpec>,
    /// Clients that exchange messages by MQTT.
    #[serde(rename = "subscriber", default, skip_serializing_if = "Vec::is_empty")]
    pub subscribers: Vec<SubscriberSpec>,
    /// Machines that publish their status, with a will.
    #[serde(rename = "presence", default, skip_serializing_if = "Vec::is_empty")]
    pub presences: Vec<PresenceSpec>,
    /// Hosts that receive notifications on port 80, by name.
    #[serde(default)]
    pub receivers: Vec<String>,
    /// Faults, each with its own schedule.
    #[serde(rename = "fault", default)]
    pub faults: Vec<Scheduled>,
    #[serde(rename = "request", default, skip_serializing_if = "Vec::is_empty")]
    pub requests: Vec<RequestSpec>,
    #[serde(rename = "assert", default, skip_serializing_if = "Vec::is_empty")]
    pub assertions: Vec<AssertSpec>,
    /// `like_one_node` also compares all answers with those of the [oracle](crate::oracle). Default: only with plants.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub oracle: bool,
    /// Set in the run of the oracle's unfailing node.
    #[serde(skip)]
    pub script: Option<Arc<Script>>,
    /// The promises that are checked. Default: all.
    #[serde(default = "Promise::all")]
    pub promises: Vec<Promise>,
    /// What must have happened for the run to be meaningful.
    #[serde(default)]
    pub expect: Expect,
}

/// A node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeSpec {
    pub name: String,
    /// A configuration file for `millpond edge`, relative to the scenario's file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config_file: Option<PathBuf>,
    /// An inline configuration, or values that override those of the file.
    #[serde(default)]
    pub config: toml::Table,
    #[serde(default)]
    pub disk: DiskSettings,
    #[serde(default)]
    pub clock: ClockSettings,
    /// Default: 2.
    #[serde(default = "default_cores")]
    pub cores: usize,
    /// The delay before a process that exited is restarted, as by systemd. Default: 2s.
    #[serde(default = "Span::seconds::<2>")]
    pub restart: Span,
    /// The site that the node belongs to. Nodes of one site know each other's addresses and have certificates of its
    /// authority. Default: no site.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// Operations on a site document before the node begins its next epoch. Default: as in production.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub document_operations: Option<u64>,
    /// This node founded the site, and starts with its authority's key. Default: false; its certificate is from an
    /// authority outside the simulation.
    #[serde(default)]
    pub founder: bool,
    /// The node has just been upgraded, and works at the previous format level. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub upgraded: bool,
    /// Validity of the node's first certificate and, on the founder, of those that it issues. Default: a year.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_life: Option<Span>,
    /// `newer`: the node uses the protocol of a later version, which its peers understand except for the additions.
    /// `alien`: it uses an incompatible protocol, so it is not part of the site. Default: own.
    #[serde(default, skip_serializing_if = "is_own")]
    pub wire: Dialect,
    /// A site whose nodes this node connects to with a certificate from its own, foreign authority. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stranger_to: Option<String>,
    /// The node is a cloud node: it accepts deliveries from the sites that it trusts. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cloud: bool,
    /// An earlier cloud node whose object store this one shares. Default: it has its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store_of: Option<String>,
    /// How often a cloud node checks and merges its archive. Default: 10m, as the program does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upkeep_every: Option<Span>,
    /// Other sites with which the node exchanges records. Its peers adopt them. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub trusts: Vec<TrustSpec>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct DiskSettings {
    /// Size of the file system in bytes. Default: 2 GiB.
    pub bytes: u64,
    /// How long a sync takes. Default: 0.5ms to 3ms.
    pub sync: Range,
    /// Default: 100 MB/s.
    pub bytes_per_second: u64,
    /// Zeros take no space, as on a file system that compresses. A write into such a hole fails on a full disk. Default: no.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub holes: bool,
    /// Changing data needs free space too, as on Btrfs. Default: no.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub copy_on_write: bool,
}

impl Default for DiskSettings {
    fn default() -> DiskSettings {
        DiskSettings {
            bytes: 2 << 30,
            sync: Range(Span(500_000), Span(3_000_000)),
            bytes_per_second: 100_000_000,
            holes: false,
            copy_on_write: false,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ClockSettings {
    /// How far ahead the wall clock is at the beginning.
    pub ahead: Span,
    /// How far behind it is.
    pub behind: Span,
    /// Parts per million by which it runs fast (or, negative, slow).
    pub drift_ppm: f64,
}

/// Machines that publish to one node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FleetSpec {
    /// Name for faults, and first part of the names of its devices when it is not `floor`. Default: `floor`.
    #[serde(default = "default_fleet")]
    pub name: String,
    /// Default: the first node.
    #[serde(default)]
    pub node: String,
    /// A file with the events that it sends, relative to the scenario's file. Default: its machines are generated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recording: Option<PathBuf>,
    /// Options of `millpond import` that say how a table is read. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub read_as: Vec<String>,
    /// The content of `recording`; see [`Scenario::with_recordings`].
    #[serde(skip)]
    pub events: Option<Arc<Recording>>,
    /// Fallback nodes for its connections when their own node is unreachable, in this order. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub others: Vec<String>,
    /// After each broken connection, devices use the next node even if their own is reachable. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub roams: bool,
    /// Devices send pings, and end a connection on which the node is silent for half a minute. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_alive: bool,
    /// The number of generated machines.
    #[serde(default)]
    pub devices: u32,
    /// Texts and booleans are sent only when they change. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub on_change: bool,
    /// Readings have no `seq`. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unnumbered: bool,
    /// Pause between two commands for its devices, each of which is sent to one of its nodes. Default: no commands.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commands_every: Option<Range>,
    /// The same for a command and a set point through a node of its site's cloud. It needs `answers`. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instructions_every: Option<Range>,
    /// Its devices answer their commands, and some requests repeat the id of an earlier one. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub answers: bool,
    /// One of the configuration's device types, which with its schema defines the names and metrics of the devices.
    /// Default: none; then they are presses, ovens, conveyors and compressors with their own metrics.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device_type: Option<String>,
    /// Time between two readings of a device. Default: 1s.
    #[serde(default = "Span::seconds::<1>")]
    pub every: Span,
    #[serde(default)]
    pub via: Via,
    /// Connections that the devices share, as behind a gateway; 0: each has its own. Default: 0.
    #[serde(default)]
    pub connections: u32,
    /// How long a gateway collects readings before it publishes them together. Default: 0s, each separately.
    #[serde(default)]
    pub gather: Span,
    /// Publishes without an acknowledgement, per connection. Default: 64.
    #[serde(default = "default_in_flight")]
    pub in_flight: u16,
    /// Readings that a connection buffers while it cannot publish. Beyond that, the fleet pauses. Default: 100000.
    #[serde(default = "default_keep")]
    pub keep: u32,
    #[serde(default)]
    pub mischief: MischiefSettings,
    /// The probability that a counter glitches at a reading, or continues at another level. Default: 0.
    #[serde(default)]
    pub dirt: f64,
    /// Machines that break and are repaired.
    #[serde(rename = "breaks", default)]
    pub breaks: Vec<Break>,
}

/// The protocol by which a fleet sends its readings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Via {
    /// JSON over MQTT 3.1.1 at QoS 1.
    #[default]
    Mqtt,
    /// JSON lines by `POST /v1/telemetry`.
    Http,
}

/// Probabilities are per reading.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct MischiefSettings {
    pub duplicate: f64,
    /// Held back by up to `delay`, so that others overtake it.
    pub disorder: f64,
    pub delay: Span,
    /// The device sends nothing for up to `silence_max`, and then sends all it has measured in a burst.
    pub silence: f64,
    pub silence_max: Span,
    /// A malformed payload is sent as well.
    pub malformed: f64,
    /// Greatest constant error of a device's clock, either way.
    pub clock_offset: Span,
    /// How far the clocks of all devices are behind, besides that.
    pub clock_behind: Span,
    /// Greatest drift of a device's clock, either way, in parts per million.
    pub clock_drift_ppm: f64,
    /// A device stamps one reading with a time far in the future.
    pub future: f64,
    /// How far in the future. Default: 0s.
    pub future_by: Span,
}

/// A machine that breaks: `bearing_wear` raises its vibration to about 12 mm/s.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Break {
    pub device: String,
    /// `bearing_wear`, `leak` or `jam`.
    pub fault: String,
    pub at: Span,
    pub repaired: Span,
}

/// Minimum and maximum counts. A run below a minimum fails, because it tests less than it claims.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Expect {
    pub events_stored: u64,
    pub power_losses: u64,
    pub power_losses_mid_commit: u64,
    pub alerts_fired: u64,
    pub refusals: u64,
    pub dead_letters: u64,
    pub drops: u64,
    pub rolled_up: u64,
    pub changes: u64,
    /// Responses to readers that name no gap.
    pub complete_responses: u64,
    /// Acknowledged messages for subscribers, and commands.
    pub messages: u64,
    /// Times that a subscriber found its session at another node.
    pub session_moves: u64,
    /// The latest epoch of a document of a site.
    pub epoch: u32,
    /// Records of sites that the cloud has at the end.
    pub in_cloud: u64,
    /// Readings in the cloud's archive at the end.
    pub archived: u64,
    /// Operations of object stores that failed or reported a failure.
    pub store_failures: u64,
    /// Readings that reached the cloud before older ones of the same node.
    pub live_beside_backlog: u64,
    /// How often a node deleted events that its cloud does not have.
    pub undelivered: u64,
    /// How often a node's certificate expired.
    pub certificates_expired: u64,
    /// The maximum number of starts of any node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub starts_max: Option<u32>,
    /// The maximum number of refused publishes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refusals_max: Option<u64>,
}

fn is_own(dialect: &Dialect) -> bool {
    *dialect == Dialect::Own
}

fn default_yields() -> f64 {
    0.05
}

fn default_cores() -> usize {
    2
}

fn default_fleet() -> String {
    "floor".to_owned()
}

fn default_in_flight() -> u16 {
    64
}

fn default_keep() -> u32 {
    100_000
}

/// Why a scenario cannot be run.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum BadScenario {
    /// Includes the position in the text.
    #[error("{0}")]
    Unreadable(String),
    #[error("{place}: {message}")]
    Wrong { place: String, message: String },
}

impl Scenario {
    /// # Errors
    /// What is wrong with it, and where.
    pub fn parse(text: &str) -> Result<Scenario, BadScenario> {
        let mut scenario: Scenario =
            millpond_core::toml_text::parse(text).map_err(|error| BadScenario::Unreadable(error.to_string()))?;
        if let Some(first) = scenario.nodes.first() {
            let homeless = scenario.fleets.iter_mut().filter(|fleet| fleet.node.is_empty());
            homeless.for_each(|fleet| fleet.node.clone_from(&first.name));
        }
        scenario.check()?;
        Ok(scenario)
    }

    /// Gives each fleet the content of its recording. That sets `start` and `duration`, unless the scenario has them.
    ///
    /// # Errors
    /// Those of `read`.
    pub fn with_recordings<E>(mut self, read: impl Fn(&mut FleetSpec) -> Result<Recording, E>) -> Result<Scenario, E> {
        for fleet in self.fleets.iter_mut().filter(|fleet| fleet.recording.is_some()) {
            let recording = read(fleet)?;
            fleet.devices = recording.devices().len() as u32;
            fleet.events = Some(recording.into());
        }
        let ranges = self.fleets.iter().filter_map(|fleet| Some(fleet.events.as_ref()?.range()));
        if let Some((first, last)) = ranges.reduce(|all, more| (all.0.min(more.0), all.1.max(more.1))) {
            let whole_second = Timestamp::from_millis(first.as_millis().div_euclid(1000) * 1000);
            self.start.get_or_insert_with(|| whole_second.saturating_sub(LEAD).to_string());
            if self.duration == Span::ZERO {
                self.duration = Span::from_secs(last.since(self.epoch()).as_millis().max(0) / 1000 + 1);
            }
        }
        Ok(self)
    }

    /// The true time at which a run begins.
    pub fn epoch(&self) -> Timestamp {
        self.start.as_ref().and_then(|text| text.parse().ok()).unwrap_or(crate::world::clock::EPOCH)
    }

    /// The first node of each site, and each node without a site. Clouds are left out.
    pub fn first_nodes(&self) -> impl Iterator<Item = &NodeSpec> {
        let is_first = |node: &&NodeSpec| self.mates(node).next().is_some_and(|first| first.name == node.name);
        self.nodes.iter().filter(|node| !node.cloud).filter(is_first)
    }

    /// A node and its peers, in the order of the scenario.
    pub fn mates<'a>(&'a self, node: &'a NodeSpec) -> impl Iterator<Item = &'a NodeSpec> {
        self.nodes.iter().filter(move |other| other.name == node.name || node.site.is_some() && other.site == node.site)
    }

    /// Whether the method and path of a request contain this text.
    pub fn has_request(&self, part: &str) -> bool {
        self.requests.iter().any(|request| request.send.contains(part))
    }

    /// The nodes that a request or an assertion names, or else the first node and its peers.
    pub fn asked<'a>(&'a self, named: &'a [String]) -> Vec<&'a str> {
        match named {
            [] => self.mates(&self.nodes[0]).map(|node| node.name.as_str()).collect(),
            named => named.iter().map(String::as_str).collect(),
        }
    }

    /// The scenario as a search runs it: shorter, and without expectations that only the full length can meet.
    pub fn brief(mut self) -> Scenario {
        if let Some(brief) = self.brief.filter(|brief| *brief < self.duration) {
            self.duration = brief;
            self.expect = Expect::default();
        }
        self
    }

    /// # Errors
    /// The first invalid setting.
    pub fn check(&self) -> Result<(), BadScenario> {
        let wrong = |place: String, message: String| Err(BadScenario::Wrong { place, message });
        if self.leap.is_some() && self.recovers_within.is_none() {
            return wrong("leap".to_owned(), "it needs `recovers_within`".to_owned());
        }
        if self.nodes.is_empty() {
            return wrong("node".to_owned(), "there is none: write at least one [[node]]".to_owned());
        }
        for (at, node) in self.nodes.iter().enumerate() {
            if self.nodes[..at].iter().any(|other| other.name == node.name) || ["floor", ""].contains(&&*node.name) {
                return wrong(format!("node[{at}].name"), format!("`{}` is taken", node.name));
            }
        }
        let known = |name: &str| self.nodes.iter().any(|node| node.name == name);
        self.check_clouds()?;
        self.check_recordings()?;
        self.check_questions()?;
        for (at, node) in self.nodes.iter().enumerate() {
            for (of, trust) in node.trusts.iter().enumerate() {
                let is_of_it = |name: &&String| {
                    !self.nodes.iter().any(|node| node.name == **name && node.site.as_ref() == Some(&trust.site))
                };
                if let Some(name) = trust.from.iter().find(is_of_it) {
                    let message = format!("`{name}` is no node of site `{}`", trust.site);
                    return wrong(format!("node[{at}].trusts[{of}].from"), message);
                }
            }
        }
        for (at, fleet) in self.fleets.iter().enumerate() {
            if !known(&fleet.node) {
                return wrong(format!("fleet[{at}].node"), format!("there is no node `{}`", fleet.node));
            }
            if self.fleets[..at].iter().any(|other| other.name == fleet.name) {
                return wrong(format!("fleet[{at}].name"), format!("`{}` is taken", fleet.name));
            }
            if fleet.every.0 <= 0 {
                return wrong(format!("fleet[{at}].every"), "must be more than nothing".to_owned());
            }
            if fleet.unnumbered && fleet.mischief.future > 0.0 {
                return wrong(
                    format!("fleet[{at}].unnumbered"),
                    "cannot be combined with `mischief.future`".to_owned(),
                );
            }
            if fleet.commands_every.or(fleet.instructions_every).is_some()
                && (fleet.via != Via::Mqtt || fleet.connections > 0)
            {
                return wrong(
                    format!("fleet[{at}].commands_every"),
                    "needs an MQTT connection for each device".to_owned(),
                );
            }
        }
        for (at, plant) in self.plants.iter().enumerate() {
            if let Some((key, message)) = plant.problem(self) {
                return wrong(format!("plant[{at}].{key}"), message);
            }
        }
        for (at, subscriber) in self.subscribers.iter().enumerate() {
            if !known(&subscriber.node) {
                return wrong(format!("subscriber[{at}].node"), format!("there is no node `{}`", subscriber.node));
            }
            let site_of = |name: &String| self.nodes.iter().find(|node| node.name == *name)?.site.as_ref();
            let is_apart = |other: &&String| site_of(other).is_none() || site_of(other) != site_of(&subscriber.node);
            if let Some(other) = subscriber.others.iter().find(is_apart) {
                let message = format!("`{other}` is not in a site with `{}`", subscriber.node);
                return wrong(format!("subscriber[{at}].others"), message);
            }
            if !matches!(subscriber.qos, 1 | 2) {
                return wrong(format!("subscriber[{at}].qos"), "must be 1 or 2".to_owned());
            }
        }
        if let Some(at) =
            self.firmware.iter().position(|of| of.nodes.is_empty() || !of.nodes.iter().all(|node| known(node)))
        {
            return wrong(format!("firmware[{at}].nodes"), "must name nodes of the scenario".to_owned());
        }
        if self.update.as_ref().is_some_and(|update| !known(&update.node)) {
            return wrong("update.node".to_owned(), "must name a node of the scenario".to_owned());
        }
        if let Some(at) =
            self.presences.iter().position(|of| of.nodes.is_empty() || !of.nodes.iter().all(|node| known(node)))
        {
            return wrong(format!("presence[{at}].nodes"), "must name nodes of the scenario".to_owned());
        }
        for (at, operator) in self.operators.iter().enumerate() {
            let place = format!("operator[{at}]");
            if self.operators[..at].iter().any(|other| other.name == operator.name) {
                return wrong(place + ".name", format!("`{}` is taken", operator.name));
            }
            let of_site = |name: &String| self.nodes.iter().any(|node| node.name == *name && node.site.is_some());
            if let Some(node) = operator.nodes.iter().find(|name| !of_site(name)) {
                return wrong(place + ".nodes", format!("there is no node `{node}` that belongs to a site"));
            }
            let has_job = operator.corrects
                || operator.withdraws
                || operator.handles_alerts
                || operator.steers
                || operator.confirms
                || operator.machine.is_some();
            let is_idle = operator.changes.is_empty() && !has_job;
            if operator.nodes.is_empty() || is_idle || operator.devices * operator.keys == 0 {
                return wrong(place, "it has no node, or nothing to change".to_owned());
            }
        }
        for (at, reader) in self.readers.iter().enumerate() {
            let of_site = |name: &String| self.nodes.iter().any(|node| node.name == *name && node.site.is_some());
            if let Some(node) = reader.nodes.iter().find(|name| !of_site(name)) {
                return wrong(
                    format!("reader[{at}].nodes"),
                    format!("there is no node `{node}` that belongs to a site"),
                );
            }
        }
        for (at, rollout) in self.rollouts.iter().enumerate() {
            if !self.nodes.iter().any(|node| node.name == rollout.node && node.cloud) {
                let message = format!("there is no node `{}` of a cloud", rollout.node);
                return wrong(format!("rollout[{at}].node"), message);
            }
            if let Some(site) =
                rollout.canary.as_ref().filter(|site| !self.nodes.iter().any(|n| n.site.as_ref() == Some(site)))
            {
                return wrong(format!("rollout[{at}].canary"), format!("there is no site `{site}`"));
            }
        }
        for (at, fault) in self.faults.iter().enumerate() {
            if let Some(node) = fault.fault.node().filter(|node| !known(node)) {
                return wrong(format!("fault[{at}].node"), format!("there is no node `{node}`"));
            }
            if let Some(site) = fault.fault.site().filter(|site| self.nodes_of(site).next().is_none()) {
                return wrong(format!("fault[{at}].site"), format!("there is no site `{site}`"));
            }
            if let Some(fleet) = fault.fault.fleet().filter(|name| !self.fleets.iter().any(|fleet| fleet.name == *name))
            {
                return wrong(format!("fault[{at}].fleet"), format!("there is no fleet `{fleet}`"));
            }
        }
        Ok(())
    }

    fn check_recordings(&self) -> Result<(), BadScenario> {
        let wrong = |place: String, message: &str| Err(BadScenario::Wrong { place, message: message.to_owned() });
        if self.start.as_ref().is_some_and(|text| text.parse::<Timestamp>().is_err()) {
            return wrong("start".to_owned(), "must be a time in quotes, such as \"2026-11-17T06:00:00Z\"");
        }
        if self.duration == Span::ZERO && self.fleets.iter().all(|fleet| fleet.recording.is_none()) {
            return wrong("duration".to_owned(), "it is required unless a fleet has a `recording`");
        }
        for (at, fleet) in self.fleets.iter().enumerate() {
            let is_generated = fleet.device_type.is_some()
                || fleet.on_change
                || fleet.dirt > 0.0
                || !fleet.breaks.is_empty()
                || fleet.mischief != MischiefSettings::default();
            if fleet.recording.is_none() && fleet.devices == 0 {
                return wrong(format!("fleet[{at}]"), "it needs `devices` or a `recording`");
            }
            if fleet.recording.is_some() && is_generated {
                let message = "`device_type`, `on_change`, `dirt`, `breaks` and `mischief` are for generated machines";
                return wrong(format!("fleet[{at}].recording"), message);
            }
        }
        Ok(())
    }

    fn check_questions(&self) -> Result<(), BadScenario> {
        let wrong = |place: String, message: String| Err(BadScenario::Wrong { place, message });
        let unknown = |names: &[String]| {
            let name = names.iter().find(|name| !self.nodes.iter().any(|node| node.name == **name))?;
            Some(format!("there is no node `{name}`"))
        };
        for (at, request) in self.requests.iter().enumerate() {
            let is_bad = request.question().method_and_path().is_none();
            let form = is_bad.then(|| "`send` is a method and a path, such as `POST /v1/mutes`".to_owned());
            if let Some(message) = form.or(unknown(&request.nodes)) {
                return wrong(format!("request[{at}]"), message);
            }
        }
        for (at, assertion) in self.assertions.iter().enumerate() {
            if let Some(message) = assertion.problem().map(str::to_owned).or(unknown(&assertion.nodes)) {
                return wrong(format!("assert[{at}]"), message);
            }
        }
        Ok(())
    }

    /// A cloud is one node of a site, and knows the sites that deliver to it.
    fn check_clouds(&self) -> Result<(), BadScenario> {
        let wrong = |place: String, message: String| Err(BadScenario::Wrong { place, message });
        for (at, node) in self.nodes.iter().enumerate() {
            let place = |key: &str| format!("node[{at}].{key}");
            let mut earlier = self.nodes.iter().take_while(|other| other.name != node.name);
            if let Some(owner) = &node.store_of
                && !earlier.any(|other| other.cloud && other.name == *owner)
            {
                return wrong(place("store_of"), format!("no cloud node `{owner}` comes before this one"));
            }
            if node.cloud && node.site.is_none() {
                return wrong(place("cloud"), "a node of a cloud belongs to a site: give it a `site`".to_owned());
            }
            for (of, trust) in node.trusts.iter().enumerate().filter(|(_, trust)| trust.uplink) {
                if let Some(problem) = trust.budget.iter().flat_map(BudgetSpec::problems).next() {
                    return wrong(format!("node[{at}].trusts[{of}].budget"), problem.to_string());
                }
                let place = format!("node[{at}].trusts[{of}].uplink");
                let Some(site) = &node.site else {
                    return wrong(place, "the node belongs to no site, so nothing can be delivered of it".to_owned());
                };
                let Some(cloud) = self.cloud_of(&trust.site).next() else {
                    let message = format!("no node of site `{}` has `cloud = true`", trust.site);
                    return wrong(place, message);
                };
                if !cloud.trusts.iter().any(|back| back.site == *site) {
                    let message = format!("`{}` does not trust site `{site}`: it would take nothing", cloud.name);
                    return wrong(place, message);
                }
            }
        }
        Ok(())
    }

    /// The readings of plants are compared between places by the oracle alone.
    pub fn has_oracle(&self) -> bool {
        self.script.is_none() && (self.oracle || !self.plants.is_empty())
    }

    pub fn checks(&self, promise: Promise) -> bool {
        self.promises.contains(&promise)
    }

    /// All nodes of the sites that deliver to this cloud node, each with its site.
    pub fn delivering_to<'a>(&'a self, cloud: &'a NodeSpec) -> impl Iterator<Item = (&'a str, &'a str)> {
        let delivers =
            |node: &NodeSpec| node.trusts.iter().any(|to| to.uplink && Some(&to.site) == cloud.site.as_ref());
        let is_of =
            move |site: &str| self.nodes.iter().any(|node| node.site.as_deref() == Some(site) && delivers(node));
        let all = self.nodes.iter().filter_map(|node| Some((&*node.name, node.site.as_deref()?)));
        all.filter(move |(_, site)| is_of(site))
    }

    /// The trust entries that hold at a node: its own, and those of its peers about further sites.
    pub fn trusts_of(&self, name: &str) -> Vec<&TrustSpec> {
        let Some(node) = self.nodes.iter().find(|node| node.name == name) else { return Vec::new() };
        let mut all: Vec<&TrustSpec> = node.trusts.iter().collect();
        let peers = self.nodes.iter().filter(|peer| peer.site.is_some() && peer.site == node.site);
        for trust in peers.flat_map(|peer| &peer.trusts) {
            if all.iter().all(|known| known.site != trust.site) {
                all.push(trust);
            }
        }
        all
    }

    /// Whether a cloud delivers to a cloud above.
    pub fn has_cells(&self) -> bool {
        self.nodes.iter().any(|node| node.cloud && node.trusts.iter().any(|trust| trust.uplink))
    }

    pub fn nodes_of(&self, site: &str) -> impl Iterator<Item = &NodeSpec> {
        self.nodes.iter().filter(move |node| node.site.as_deref() == Some(site))
    }

    /// The cloud node of a site, which accepts deliveries from other sites.
    pub fn cloud_of(&self, site: &str) -> impl Iterator<Item = &NodeSpec> {
        self.nodes_of(site).filter(|node| node.cloud)
    }
}
