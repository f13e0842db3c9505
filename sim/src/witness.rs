//! The observations of the simulated clients: sent and acknowledged readings, received notifications, and responses to
//! health checks. This half of the evidence is recorded without access to the internals of any node.

pub mod plant;

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{BuildHasher, Hasher},
};

use foldhash::fast::{FixedState, FoldHasher};
use millpond_core::{
    ranges::RangeSet,
    time::Timestamp,
    value::Value,
    window::{GroupBy, WindowSpec},
};

use crate::{asking::Response, oracle, scenario::What, world::core::Instant};

/// All observations of one run.
#[derive(Debug, Default)]
pub struct Witness {
    pub devices: Vec<Device>,
    /// Devices by name.
    pub by_name: BTreeMap<String, u32>,
    pub notifications: Vec<Notified>,
    pub probes: Vec<Probe>,
    pub counted: Vec<Counted>,
    pub queries: Vec<Queried>,
    /// The corrections and undoings that a node has acknowledged.
    pub corrections: Vec<Corrected>,
    /// The values of each replacement that was requested, by its id.
    pub replacements: BTreeMap<String, Vec<(i64, f64)>>,
    pub correction_looks: Vec<CorrectionLook>,
    pub shift_looks: Vec<ShiftLook>,
    /// By token: the node that has acknowledged its withdrawal, and when.
    pub withdrawn: BTreeMap<String, (String, Instant)>,
    /// In order of time.
    pub tries: Vec<TriedToken>,
    /// In order of time.
    pub handled: Vec<Handled>,
    /// By node: the alerts that it has listed at the end.
    pub alert_looks: BTreeMap<String, Vec<serde_json::Value>>,
    /// Malformed payloads that were acknowledged.
    pub malformed_acked: u64,
    /// Publishes that were refused (507, 503, or a connection closed on them) and had to be resent.
    pub refusals: u64,
    pub reconnects: u64,
    /// Readings (device, sequence number) that were unacknowledged when their device abandoned a connection, and the
    /// nodes to which they were sent.
    pub stranded: BTreeMap<(u32, u64), BTreeSet<String>>,
    /// By device name: when it has connected to another node, and to which.
    pub moves: BTreeMap<String, Vec<(Instant, String)>>,
    /// By device and metric, for the metrics with a threshold in a site: the value in each of [`Device::readings`].
    pub values: BTreeMap<(u32, String), Vec<Option<f64>>>,
    /// By subscribers of the scenario.
    pub chats: Vec<Chat>,
    /// By `[[presence]]` of the scenario.
    pub presences: Vec<Presence>,
    /// The nodes that an operator has removed from their site, and when.
    pub removed: BTreeMap<String, Instant>,
    /// The values of users and places that each node returned in the end, by node, kind and name.
    pub entries: BTreeMap<(String, What, String), usize>,
    /// The users that a node returned without permissions, by node and name. Concurrent edits keep only the common ones.
    pub merged_users: BTreeSet<(String, String)>,
    /// The id of each is its position.
    pub commands: Vec<Command>,
    /// The changes that operators requested. The value of each is its index.
    pub changes: Vec<Change>,
    /// By rollout of the scenario: the number that the cloud gave it, or why it has none.
    pub rollouts: BTreeMap<usize, Result<u64, String>>,
    /// The final responses of nodes: rollouts from a cloud node, rules from the others.
    pub asked_in_the_end: BTreeMap<String, serde_json::Value>,
    /// With cells: what each node has returned for a window, by node, window and round.
    pub totals: BTreeMap<(String, String), BTreeMap<u64, Totals>>,
    /// With cells: the state and the last change of each alert that a cloud node has listed in the end, by node and id.
    pub alerts_of_clouds: BTreeMap<String, BTreeMap<String, (String, i64)>>,
    /// The devices that sources poll, by address.
    pub polled: BTreeMap<String, u32>,
    /// When a device that several nodes poll has responded. It sends only the number of the response, from 1, so it has
    /// no [`Device::readings`].
    pub polls: BTreeMap<u32, Vec<Instant>>,
    /// The keys of the readings that a receiver has refused for good.
    pub unwanted: BTreeMap<(u32, u64), String>,
    /// By address of a webhook sink: the keys under which its receiver accepted each reading (device, sequence number).
    pub forwarded: BTreeMap<String, BTreeMap<(u32, u64), BTreeSet<String>>>,
    /// By `[[firmware]]` of the scenario and device: the versions that it has installed, in order.
    pub installed: BTreeMap<(usize, usize), Vec<String>>,
    /// The rollout of an `[update]`, as its operator has last seen it.
    pub update: Option<serde_json::Value>,
    /// By the name of an operator who steers.
    pub offices: BTreeMap<String, Office>,
    pub plants: plant::Plants,
    /// In order of time.
    pub levels: Vec<LevelLook>,
    /// By `[[assert]]` of the scenario and node.
    pub asserted: BTreeMap<(usize, String), Response>,
    /// The `[[request]]`s that a node has refused, each with its response.
    pub refused_requests: Vec<String>,
    pub oracle: oracle::Notes,
    /// The lists of panes that had a warning in the end. They are read only after the loss of a disk.
    pub warning_pane_lists: BTreeSet<PaneList>,
}

/// The panes of a window, as one node lists them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PaneList {
    pub node: String,
    /// `None`: the node's own site, or the totals of a cloud.
    pub site: Option<String>,
    pub window: String,
}

/// A node was asked for its format level, or to confirm the upgrade.
#[derive(Clone, Debug)]
pub struct LevelLook {
    pub node: String,
    pub at: Instant,
    pub confirms: bool,
    /// The site had settled.
    pub is_last: bool,
    /// `None`: it has refused, or not responded.
    pub level: Option<u64>,
}

/// What an operator has asked of a site through its cloud.
#[derive(Debug, Default)]
pub struct Office {
    pub site: String,
    pub site_nodes: Vec<String>,
    pub cloud_nodes: Vec<String>,
    /// The accepted set points that no one changes again, by device and key.
    pub lasting: Vec<(String, String)>,
    /// The hash of the definitions of the last rollout that was accepted for the site.
    pub last_head: Option<String>,
    /// By node: what it has for the site in the end, or why it did not say.
    pub looks: BTreeMap<String, Result<OfficeLook, String>>,
}

#[derive(Debug, Default, PartialEq)]
pub struct OfficeLook {
    /// By device.
    pub desired: BTreeMap<String, serde_json::Value>,
    pub registry: BTreeMap<String, serde_json::Value>,
    /// The names of the operator's rules.
    pub rules: BTreeSet<String>,
    /// In the cloud: the hashes of the definitions of all rollouts for the site.
    pub heads: BTreeSet<String>,
}

/// One device and all it has measured. Sequence numbers begin at 1.
#[derive(Debug)]
pub struct Device {
    pub name: String,
    pub node: String,
    pub fleet: String,
    /// One of its metrics that is a number.
    pub metric: Option<String>,
    /// By sequence number - 1.
    pub readings: Vec<Sent>,
}

/// An operator has asked a node to do something about an alert.
#[derive(Clone, Debug)]
pub struct Handled {
    pub handling: Handling,
    pub id: String,
    pub rule: String,
    pub device: String,
    pub node: String,
    /// When the request ended.
    pub at: Instant,
    /// Otherwise it may or may not have taken effect.
    pub is_done: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handling {
    Acknowledge,
    /// For 30 days.
    Shelve,
    ShelveBriefly,
    Unshelve,
    Resolve,
}

/// A node has accepted or refused a token.
#[derive(Clone, Debug)]
pub struct TriedToken {
    pub token: String,
    pub node: String,
    pub began: Instant,
    pub is_accepted: bool,
    /// The site had settled.
    pub is_last: bool,
}

/// The report by shift that a node has returned at the end.
#[derive(Clone, Debug)]
pub struct ShiftLook {
    pub operator: String,
    pub node: String,
    /// Why it has returned none.
    pub report: Result<serde_json::Value, String>,
    /// By period: a report that is too short for the stored shift, and so comes from its events.
    pub computed: Vec<Option<serde_json::Value>>,
}

#[derive(Clone, Debug)]
pub struct Corrected {
    pub operator: String,
    pub id: String,
    pub is_undoing: bool,
    pub node: String,
    pub acked: Instant,
}

/// What a node has returned at the end.
#[derive(Clone, Debug)]
pub struct CorrectionLook {
    pub operator: String,
    pub node: String,
    pub corrections: Vec<millpond_api::corrections::Correction>,
    /// A metric, and its series by device: as sent, and corrected.
    pub series: Vec<(&'static str, BTreeMap<String, CorrectedSeries>, BTreeMap<String, CorrectedSeries>)>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct CorrectedSeries {
    pub points: Vec<Point>,
    /// From a query over all devices.
    pub sum: f64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Point {
    pub ms: f64,
    pub value: f64,
    pub is_bad: bool,
}

/// One reading.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Sent {
    /// The device's timestamp.
    pub stamp: Timestamp,
    /// When it was measured, in true time.
    pub measured: Instant,
    /// When its first acknowledgement arrived; `Instant(u64::MAX)`: none did.
    pub acked: Instant,
    /// Of the timestamp and the metrics' names and values: see [`digest`].
    pub digest: u64,
}

impl Sent {
    /// The digest of a recorded reading, whose values the node may store in other types.
    pub const ANY: u64 = 0;
    pub const NEVER: Instant = Instant(u64::MAX);

    pub fn is_acked(&self) -> bool {
        self.acked != Sent::NEVER
    }
}

/// Messages of one client to some subscribers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Chat {
    /// Those of the publisher.
    pub logins: Vec<Login>,
    pub messages: Vec<Message>,
    pub subscribers: Vec<Subscriber>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message {
    pub sent: Instant,
    /// [`Sent::NEVER`]: the node did not acknowledge it.
    pub acked: Instant,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscriber {
    /// When the node first accepted its subscription.
    pub since: Instant,
    pub logins: Vec<Login>,
    /// The numbers of the messages that it has received, in the order of time.
    pub received: Vec<(Instant, usize)>,
}

/// A connection of a publisher or a subscriber that a node accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    /// When the client began to try its nodes.
    pub began: Instant,
    pub at: Instant,
    pub node: String,
    pub has_session: bool,
    /// When the node accepted a subscription on this connection; [`Sent::NEVER`]: it did not.
    pub subscribed: Instant,
    /// When the client closed it or found it closed; [`Sent::NEVER`]: it lasted until the end.
    pub ended: Instant,
}

/// Machines that publish a retained status, and have a will that replaces it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Presence {
    pub machines: Vec<Machine>,
    /// What a new subscriber got at each node in the end: by machine, whether it is online. `None`: it could not
    /// subscribe.
    pub seen: BTreeMap<String, Option<BTreeMap<usize, bool>>>,
    /// When these subscribers began.
    pub looked: Instant,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Machine {
    pub logins: Vec<Login>,
    /// When nodes acknowledged that it is online.
    pub announced: Vec<Instant>,
}

/// A command that was sent to a node for a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    pub device: String,
    pub node: String,
    pub is_accepted: bool,
    /// When it was first accepted by a node of its site.
    pub accepted_at: Instant,
    /// The cloud through which it was sent, and whether that has accepted the set point after it.
    pub cloud: Option<String>,
    pub is_set: bool,
    /// When the device has received it, and from which node.
    pub arrivals: Vec<(Instant, String)>,
    /// A later command had reached the device before it.
    pub is_overtaken: bool,
    /// When a node first acknowledged the device's answer; [`Sent::NEVER`]: none did.
    pub answered: Instant,
    /// What each node said about it shortly before the end.
    pub statuses: BTreeMap<String, serde_json::Value>,
}

/// A change that an operator requested at a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub what: What,
    /// Of the device or rule.
    pub name: String,
    /// Empty for objects with only one value.
    pub key: String,
    pub node: String,
    pub asked: Instant,
    /// When the node acknowledged it; [`Sent::NEVER`]: it did not, and the change may or may not take effect.
    pub acked: Instant,
}

/// A notification that a receiver accepted with status 200.
#[derive(Clone, Debug, PartialEq)]
pub struct Notified {
    pub at: Instant,
    pub receiver: String,
    /// The `Idempotency-Key`.
    pub key: String,
    pub body: serde_json::Value,
}

/// A health check of a node, and its response.
#[derive(Clone, Debug, PartialEq)]
pub struct Probe {
    pub at: Instant,
    pub node: String,
    pub answer: Answer,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// Status of `GET /readyz`, and the reasons it gave.
    Said { status: u16, body: String },
    /// No connection, or no response in time.
    Silent,
}

/// A node of a site was queried for all readings of a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Queried {
    pub node: String,
    /// The witness's device number.
    pub device: u32,
    pub asked: Instant,
    pub answered: Instant,
    /// The sequence numbers in the response; `None` when the query failed.
    pub readings: Option<RangeSet>,
    /// How many of its events repeat a sequence number.
    pub repeated: usize,
    /// The values of one metric in the response, and their number according to an aggregate that was queried next.
    /// Only after the devices have stopped.
    pub counts: Option<ValueCounts>,
    /// What the response names as missing.
    pub warnings: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValueCounts {
    pub listed: u64,
    pub aggregated: u64,
    /// Of a device with a counter.
    pub increase: Option<Increase>,
}

/// What a counter has counted according to the listed values, and according to an aggregate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Increase {
    pub listed: i64,
    pub aggregated: i64,
}

impl Queried {
    /// Whether the node returned readings, and named nothing as missing.
    pub fn claims_all(&self) -> bool {
        self.readings.is_some() && self.warnings.is_empty()
    }
}

/// A response with the panes of a window.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// The number of values, by key and start.
    pub counts: BTreeMap<(String, i64), u64>,
    pub warnings: Vec<String>,
}

/// A cloud node was queried for all readings of a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counted {
    pub at: Instant,
    pub node: String,
    /// The witness's device number.
    pub device: u32,
    /// The number of readings in the response, or why the query failed.
    pub answer: Result<u64, String>,
}

impl Witness {
    /// Adds a device; returns its number.
    pub fn add(&mut self, name: &str, node: &str, fleet: &str) -> u32 {
        let number = self.devices.len() as u32;
        self.devices.push(Device {
            name: name.to_owned(),
            node: node.to_owned(),
            fleet: fleet.to_owned(),
            metric: None,
            readings: Vec::new(),
        });
        self.by_name.insert(name.to_owned(), number);
        number
    }

    /// Records a reading.
    ///
    /// # Panics
    /// When the device skips a sequence number.
    pub fn measured(&mut self, device: u32, seq: u64, sent: Sent) {
        let readings = &mut self.devices[device as usize].readings;
        assert_eq!(readings.len() as u64 + 1, seq, "devices count their readings from 1");
        readings.push(sent);
    }

    /// The number of a stored reading: its own, or else that of the device's reading with this time.
    pub fn number(&self, device: u32, seq: Option<u64>, time: Timestamp) -> Option<u64> {
        // A source numbers what it polls. The marks that it stores for a lost device are no readings.
        if self.polled.values().any(|polled| *polled == device) {
            return seq;
        }
        seq.or_else(|| {
            let readings = &self.devices.get(device as usize)?.readings;
            let at = readings.binary_search_by_key(&time.as_millis(), |sent| sent.stamp.as_millis()).ok()?;
            Some(at as u64 + 1)
        })
    }

    /// Whether polled readings go into the panes of this window and key.
    pub fn feeds_by_polls(&self, spec: &WindowSpec, key: &str) -> bool {
        self.polled.values().any(|device| spec.by != GroupBy::Device || self.devices[*device as usize].name == key)
    }

    /// Whether a device can have had a reading with this number. The nodes number those of a shared source.
    pub fn may_have_sent(&self, (device, seq): (u32, u64)) -> bool {
        self.polls.contains_key(&device) || seq as usize <= self.devices[device as usize].readings.len()
    }

    /// The node that a device has connected to last.
    pub fn node_at<'a>(&'a self, device: &'a Device, time: Instant) -> &'a str {
        let moves = self.moves.get(&device.name).into_iter().flatten();
        moves.rev().find(|(moved, _)| *moved <= time).map_or(&device.node, |(_, node)| node)
    }

    pub fn acked(&mut self, device: u32, seq: u64, at: Instant) {
        if let Some(sent) = self.devices[device as usize].readings.get_mut(seq as usize - 1) {
            sent.acked = sent.acked.min(at);
        }
    }

    /// Records a change before it is requested, and returns its value.
    pub fn asked(&mut self, change: Change) -> usize {
        self.changes.push(change);
        self.changes.len() - 1
    }

    pub fn acknowledged_changes(&self) -> u64 {
        self.changes.iter().filter(|change| change.acked != Sent::NEVER).count() as u64
    }

    /// Messages for subscribers, and commands, that a node acknowledged.
    pub fn acknowledged_messages(&self) -> u64 {
        let messages = self.chats.iter().flat_map(|chat| &chat.messages);
        let commands = self.commands.iter().filter(|command| command.is_accepted);
        (messages.filter(|message| message.acked != Sent::NEVER).count() + commands.count()) as u64
    }

    /// How often a subscriber found its session at another node than the last time.
    pub fn session_moves(&self) -> u64 {
        let logins = self.chats.iter().flat_map(|chat| &chat.subscribers).flat_map(|of| of.logins.windows(2));
        logins.filter(|pair| pair[0].node != pair[1].node && pair[1].has_session).count() as u64
    }

    pub fn published(&self) -> u64 {
        self.devices.iter().map(|device| device.readings.len() as u64).sum()
    }

    pub fn acknowledged(&self) -> u64 {
        self.devices.iter().flat_map(|device| &device.readings).filter(|sent| sent.is_acked()).count() as u64
    }
}

/// A fingerprint of a reading's content, independent of the order of metrics and the notation of numbers. Timestamps
/// count in milliseconds, as in JSON.
#[derive(Clone, Copy, Debug)]
pub struct Digest(u64);

impl Digest {
    pub fn of(stamp: Timestamp) -> Digest {
        Digest(hash(|hasher| hasher.write_i64(stamp.as_millis())))
    }

    pub fn add(&mut self, name: &str, value: Value<'_>) {
        self.0 ^= hash(|hasher| {
            hasher.write(name.as_bytes());
            match value {
                Value::F64(number) => hasher.write_u64((number + 0.0).to_bits()),
                Value::I64(number) => hasher.write_u64((number as f64).to_bits()),
                Value::Bool(flag) => hasher.write_u8(u8::from(flag)),
                Value::Text(text) => hasher.write(text.as_bytes()),
                Value::Bytes(bytes) => hasher.write(bytes),
            }
        });
    }

    pub fn finish(self) -> u64 {
        self.0
    }
}

/// The [`Digest`] of a timestamp and metrics.
pub fn digest<'a>(stamp: Timestamp, metrics: impl Iterator<Item = (&'a str, Value<'a>)>) -> u64 {
    let mut digest = Digest::of(stamp);
    metrics.for_each(|(name, value)| digest.add(name, value));
    digest.finish()
}

fn hash(write: impl FnOnce(&mut FoldHasher)) -> u64 {
    let mut hasher = FixedState::with_seed(1).build_hasher();
    write(&mut hasher);
    hasher.finish()
}
