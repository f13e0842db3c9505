//! What one broker would owe the clients, and the five limits that excuse a difference.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    client::ToClient,
    faults::Fault,
    plan::{Ack, END, LONG_EXPIRY, Ms, Plan, SHORT_EXPIRY, Status},
    world::World,
};
use crate::{Answer, Client, Fact, Message, Stamp, Vector, Write};

/// A fault can have effects for this long after its end: a slow write, a lost message, and a heartbeat.
const AFTERMATH: Ms = 4000;
/// A node notices a lost connection within this time, and has told its peers.
const NOTICED_WITHIN: Ms = 3500;

/// A CONNACK that comes sooner has waited for all peers.
const PATIENCE: Ms = 1000;

/// The parts of the promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum::VariantArray)]
pub enum Check {
    Arrives,
    ArrivesShared,
    InOrder,
    Once,
    OnlySubscribed,
    SessionStays,
    SessionExpires,
    ConnectionStays,
    WillInTime,
    StatusIsTrue,
    RetainedAgree,
    SubscriberHasRetained,
    AllIsAnswered,
    DropsOnlyWhenFull,
    SpaceIsFreed,
}

#[derive(Default)]
pub struct Report {
    pub violations: Vec<String>,
    pub tried: BTreeSet<Check>,
    pub packets: u64,
}

#[derive(Default)]
pub struct Model {
    pub report: Report,
    messages: Vec<Sent>,
    subscriptions: Vec<Subscribed>,
    sessions: Vec<Session>,
    /// The facts of all sessions so far.
    begun: BTreeSet<Stamp>,
    disk_losses: Vec<(Ms, usize)>,
    pub crashes: Vec<Ms>,
    /// `None` until the first fault.
    faults_until: Option<Ms>,
    queue_max: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Data(&'static str),
    Online,
    Offline,
    Will,
}

struct Sent {
    publisher: usize,
    /// Counts the publisher's connections.
    connection: usize,
    kind: Kind,
    message: Message,
    at: Ms,
    acknowledged: Option<Kept>,
    /// The subscriptions that were acknowledged before it was sent, and whether the nodes knew them then.
    owed: Vec<Owed>,
    got_by: BTreeSet<usize>,
    dropped_for: BTreeSet<usize>,
    /// A client that got a later message of its publisher first.
    overtaken_at: Option<usize>,
}

struct Owed {
    subscription: usize,
    is_known_there: bool,
    is_known_everywhere: bool,
}

/// Where something was when it was acknowledged.
#[derive(Clone, Copy)]
struct Kept {
    node: usize,
    copies: usize,
}

struct Subscribed {
    client: usize,
    request: u16,
    filter: &'static str,
    qos: u8,
    at: Ms,
    /// With what its node had then.
    acknowledged: Option<(Kept, Vector)>,
    has_ended: bool,
}

#[derive(Default)]
struct Session {
    connections: usize,
    /// The number of the last one that was answered.
    answered: usize,
    /// And that of the last one that a node has closed.
    closed: usize,
    nodes: BTreeSet<usize>,
    /// What the nodes had at its CONNECTs, and at the CONNACK that began the session.
    claims: Vector,
    begun: Option<(Ms, Vector)>,
    at_connack: Vector,
    /// A node has had to decide on it without knowing all of it.
    is_contested: bool,
    is_clean: bool,
    /// How many sessions the nodes have begun for it since its last CONNACK.
    begun_untold: usize,
    connecting_at: Ms,
    /// All nodes were up for its node from CONNECT to CONNACK.
    has_reached_all: bool,
    /// When its last answered connection ended.
    left_at: Ms,
    closed_at: Option<Ms>,
    is_open: bool,
    /// All since the session began.
    got: BTreeSet<usize>,
    got_at_qos_2: BTreeSet<usize>,
    /// By publisher, the latest message that was owed and has arrived.
    latest: BTreeMap<usize, usize>,
    last_on_topic: BTreeMap<String, usize>,
}

pub fn name(client: usize) -> Client {
    Client::new(client.to_string().into(), "user".into())
}

pub fn number_of(message: &Message) -> usize {
    std::str::from_utf8(&message.body.payload).ok().and_then(|text| text.parse().ok()).expect("a number")
}

fn matches(filter: &str, topic: &str) -> bool {
    match filter {
        "a/#" => topic.starts_with("a/"),
        "status/+" => topic.starts_with("status/"),
        "$share/g/shared" => topic == "shared",
        _ => filter == topic,
    }
}

impl Model {
    pub fn new(plan: &Plan) -> Model {
        let sessions = plan.clients.iter().map(|_| Session::default()).collect();
        Model { sessions, queue_max: plan.settings.session_messages_max, ..Model::default() }
    }

    pub fn fault_until(&mut self, until: Ms) {
        self.faults_until = self.faults_until.max(Some(until));
    }

    pub fn is_troubled(&self) -> bool {
        self.faults_until.is_some()
    }

    pub fn disk_lost(&mut self, now: Ms, node: usize) {
        self.disk_losses.push((now, node));
    }

    pub fn subscribing(&mut self, client: usize, request: u16, filter: &'static str, qos: u8, at: Ms) {
        if qos == 0 {
            self.unsubscribing(client, filter);
        }
        self.subscriptions.push(Subscribed { client, request, filter, qos, at, acknowledged: None, has_ended: false });
    }

    pub fn unsubscribing(&mut self, client: usize, filter: &str) {
        let same = self.subscriptions.iter_mut().filter(|of| of.client == client && of.filter == filter);
        same.for_each(|subscription| subscription.has_ended = true);
    }

    /// The expiry of its session begins now, although a slow client notices that later.
    pub fn closed_by_node(&mut self, client: usize, now: Ms) {
        self.sessions[client].closed_at = Some(now);
    }

    pub fn disconnected(&mut self, client: usize, now: Ms) {
        let closed_at = self.sessions[client].closed_at.take();
        if std::mem::take(&mut self.sessions[client].is_open) {
            self.sessions[client].left_at = closed_at.unwrap_or(now);
        }
    }

    /// A node has closed a connection. `client` is given if it still uses that one.
    pub fn closed(&mut self, is_takeover: bool, client: Option<usize>) {
        if let Some(client) = client {
            self.sessions[client].closed = self.sessions[client].connections;
        }
        let is_fine = self.faults_until.is_some() || is_takeover && client.is_none();
        self.expect(Check::ConnectionStays, is_fine, || "a connection was closed without a fault".into());
    }

    pub fn written(&mut self, write: &Write) {
        for (stamp, fact) in &write.added {
            if let Fact::Session(begun) = fact
                && self.begun.insert(*stamp)
            {
                self.sessions[begun.client.id().parse::<usize>().expect("a number")].begun_untold += 1;
            }
        }
    }

    /// MQTT cannot tell a client that its session has ended if that CONNACK is lost. The model tells it then.
    pub fn has_missed_a_connack(&mut self, client: usize) -> bool {
        std::mem::take(&mut self.sessions[client].begun_untold) > 0
    }

    pub fn dropped(&mut self, client: &Client, message: &Message) {
        let client = client.id().parse().expect("a number");
        self.messages[number_of(message)].dropped_for.insert(client);
        self.expect(Check::DropsOnlyWhenFull, self.queue_max < 100, || format!("{message:?} was dropped"));
    }

    fn expect(&mut self, check: Check, holds: bool, text: impl FnOnce() -> String) {
        self.report.tried.insert(check);
        if !holds {
            self.report.violations.push(format!("{check:?}: {}", text()));
        }
    }

    fn end_session(&mut self, client: usize) {
        self.subscriptions.iter_mut().filter(|of| of.client == client).for_each(|of| of.has_ended = true);
        let session = &mut self.sessions[client];
        session.got.clear();
        session.got_at_qos_2.clear();
        session.latest.clear();
        session.last_on_topic.clear();
    }

    /// Limit 1.
    fn may_be_lost(&self, since: Ms, kept: Kept) -> bool {
        let losses = Vec::from_iter(self.disk_losses.iter().filter(|(at, _)| *at >= since));
        losses.len() > kept.copies && losses.iter().any(|(_, node)| *node == kept.node)
    }
}

impl World {
    pub(super) fn compose(&mut self, publisher: usize, kind: Kind, retain: bool, qos: u8) -> Message {
        let topic = match kind {
            Kind::Data(topic) => topic.to_owned(),
            _ => format!("status/{publisher}"),
        };
        let message = Message::new(&topic, self.model.messages.len().to_string().into(), qos, retain);
        let mut owed = Vec::new();
        for (number, subscription) in self.model.subscriptions.iter().enumerate() {
            let Some((_, vector)) = &subscription.acknowledged else { continue };
            if !subscription.has_ended && subscription.qos > 0 && matches(subscription.filter, &message.topic) {
                owed.push(Owed {
                    subscription: number,
                    is_known_there: self.knows(self.devices[publisher].node, vector),
                    is_known_everywhere: self.nodes.iter().all(|node| node.disk.vector.includes(vector)),
                });
            }
        }
        self.model.messages.push(Sent {
            publisher,
            connection: self.model.sessions[publisher].connections,
            kind,
            message: message.clone(),
            at: self.now,
            acknowledged: None,
            owed,
            got_by: BTreeSet::new(),
            dropped_for: BTreeSet::new(),
            overtaken_at: None,
        });
        message
    }

    pub(super) fn note_connecting(&mut self, client: usize, is_clean: bool) {
        let node = self.devices[client].node;
        let knows_session = self.model.sessions[client].begun.as_ref().is_none_or(|(_, begun)| self.knows(node, begun));
        let reaches_all = self.reaches_all(node);
        let session = &mut self.model.sessions[client];
        session.has_reached_all = reaches_all;
        session.connections += 1;
        session.nodes.insert(node);
        session.is_clean = is_clean;
        session.connecting_at = self.now;
        // Limit 4: an attempt that got no answer may have ended the session.
        let may_have_expired =
            self.plan.clients[client].expiry == SHORT_EXPIRY && session.connections > session.answered + 1;
        session.is_contested |= !knows_session || may_have_expired;
        if is_clean {
            self.model.end_session(client);
        }
    }

    pub(super) fn note_claimed(&mut self, client: usize) {
        let head = self.head(self.devices[client].node);
        self.model.sessions[client].claims.join(&head);
    }

    /// Acknowledgements count from the moment at which the node sends them.
    pub(super) fn note_sent(&mut self, client: usize, node: usize, packet: Option<&ToClient>) {
        let kept = Kept { node, copies: self.copies(node) };
        match packet {
            Some(ToClient::Answer(Answer::ConnAck { .. })) => {
                self.model.sessions[client].at_connack = self.head(node);
                self.model.sessions[client].has_reached_all &= self.reaches_all(node);
            }
            Some(ToClient::Answer(Answer::Published(id @ 1..))) => {
                let (publish, _) =
                    self.devices[client].outbox.iter().find(|(of, _)| of.id == *id).expect("it was sent");
                self.model.messages[number_of(&publish.message)].acknowledged.get_or_insert(kept);
            }
            Some(ToClient::Answer(Answer::Subscribed(id, _))) => {
                let head = self.head(node);
                let is_lasting = self.plan.clients[client].expiry > 0;
                let kept = if is_lasting { kept } else { Kept { copies: 0, ..kept } };
                let mut all = self.model.subscriptions.iter_mut();
                all.find(|of| of.client == client && of.request == *id).expect("it was sent").acknowledged =
                    Some((kept, head));
            }
            _ => {}
        }
    }

    pub(super) fn note_connected(&mut self, client: usize, is_present: bool) {
        let expiry = self.plan.clients[client].expiry;
        let model = &mut self.model;
        let session = &mut model.sessions[client];
        session.is_open = true;
        let is_troubled = model.faults_until.is_some();
        if let Some((begun_at, _)) = session.begun.as_ref().filter(|_| !session.is_clean) {
            let is_overdue = session.connecting_at - session.left_at > expiry + NOTICED_WITHIN;
            // Limit 4.
            let is_cut_off = is_troubled && !(session.has_reached_all && self.now - session.connecting_at < PATIENCE);
            let may_have_expired = self.now - session.left_at >= expiry || expiry == SHORT_EXPIRY && is_cut_off;
            let may_be_lost = model.disk_losses.iter().any(|(at, _)| at + AFTERMATH >= *begun_at);
            let may_end = may_have_expired || may_be_lost || session.is_contested && is_troubled;
            let was_tried = session.connections > session.answered + 1;
            model.expect(Check::SessionStays, is_present || may_end, || format!("client {client} at {}", self.now));
            if is_overdue && !is_troubled && !was_tried {
                model.expect(Check::SessionExpires, !is_present, || format!("client {client} at {}", self.now));
            }
        }
        let session = &mut model.sessions[client];
        session.answered = session.connections;
        if !is_present {
            session.is_contested = !session.at_connack.includes(&session.claims);
            session.begun = Some((self.now, session.at_connack.clone()));
            model.end_session(client);
        }
    }

    pub(super) fn note_received(&mut self, client: usize, message: &Message) {
        let number = number_of(message);
        let model = &mut self.model;
        let is_subscribed =
            model.subscriptions.iter().any(|of| of.client == client && matches(of.filter, &message.topic));
        model.expect(Check::OnlySubscribed, is_subscribed, || format!("client {client} got {message:?}"));
        let before = model.sessions[client].last_on_topic.insert(message.topic.to_string(), number);
        if message.retain {
            return;
        }
        model.messages[number].got_by.insert(client);
        let is_first = model.sessions[client].got.insert(number);
        if is_first && let Some(before) = before {
            self.check_will(client, number, before);
        }
        if &*message.topic == "shared" || message.qos == 0 {
            return;
        }

        let publisher = self.model.messages[number].publisher;
        let is_excused = self.may_be_confused(publisher) || self.may_be_confused(client);
        let model = &mut self.model;
        if message.qos == 2 {
            let is_once = model.sessions[client].got_at_qos_2.insert(number);
            model.expect(Check::Once, is_once || is_excused, || format!("client {client} got {number} twice"));
        }
        let sent = &model.messages[number];
        let is_owed = sent
            .owed
            .iter()
            .map(|owed| &model.subscriptions[owed.subscription])
            .any(|of| of.client == client && !of.has_ended);
        if is_first && is_owed && sent.kind != Kind::Will && sent.dropped_for.is_empty() {
            // Limit 3: only the resend of telemetry may have been logged.
            let may_be_resend = sent.kind == Kind::Data("telemetry") && model.faults_until.is_some();
            let latest = model.sessions[client].latest.entry(publisher).or_default();
            *latest = number.max(*latest);
            if *latest > number && !is_excused && !may_be_resend {
                model.messages[number].overtaken_at = Some(client);
            }
        }
    }

    pub(super) fn judge(&mut self) {
        for number in 0..self.model.messages.len() {
            self.check_arrival(number);
            let Sent { acknowledged, overtaken_at, .. } = self.model.messages[number];
            if acknowledged.is_some() {
                let text = || format!("client {overtaken_at:?} got {number} after a later one");
                self.model.expect(Check::InOrder, overtaken_at.is_none(), text);
            }
        }
        for client in 0..self.devices.len() {
            let device = &self.devices[client];
            let is_open = device.wire.as_ref().is_some_and(|wire| wire.is_open);
            let is_served = is_open && device.outbox.is_empty() && device.requests.is_empty();
            let stays = self.plan.clients[client].stays;
            self.model.expect(Check::AllIsAnswered, is_served || !stays, || format!("client {client} still waits"));
            self.check_retained(&format!("status/{client}"));
            self.check_status(client);
        }
        self.check_retained("retained");
        self.check_space();
    }

    /// Limit 2, and the part of limit 3 that forgets twins and receipts.
    fn may_be_confused(&self, client: usize) -> bool {
        let has_moved = self.model.sessions[client].nodes.len() > 1;
        let is_unfenced = !self.plan.is_fenced() && has_moved || self.plan.is_short_of_space();
        !self.model.disk_losses.is_empty() || self.model.faults_until.is_some() && is_unfenced
    }

    /// A will must not follow what its client has said on the connection that it still has.
    fn check_will(&mut self, client: usize, number: usize, before: usize) {
        let [will, before] = [number, before].map(|number| &self.model.messages[number]);
        if will.kind != Kind::Will {
            return;
        }
        let publisher = &self.model.sessions[will.publisher];
        let is_open = publisher.is_open && publisher.closed < publisher.connections;
        let is_late = before.connection > will.connection && before.connection == publisher.connections && is_open;
        // Only the stamps say which of two connections that did not know each other is the later one.
        let is_fine = !is_late || self.plan.is_skewed || self.may_be_confused(client);
        self.model.expect(Check::WillInTime, is_fine, || format!("client {client} got the will {number}"));
    }

    fn check_arrival(&mut self, number: usize) {
        let model = &self.model;
        let sent = &model.messages[number];
        let Some(kept) = sent.acknowledged.filter(|kept| !model.may_be_lost(sent.at, *kept)) else { return };
        let is_shared = sent.kind == Kind::Data("shared");
        let mut missed = None;
        for owed in &sent.owed {
            let subscription = &model.subscriptions[owed.subscription];
            let client = subscription.client;
            let is_lost =
                subscription.acknowledged.as_ref().is_some_and(|(kept, _)| model.may_be_lost(subscription.at, *kept));
            if subscription.has_ended || !self.plan.clients[client].stays || is_lost {
                continue;
            }
            // Limit 3.
            let is_known_everywhere = owed.is_known_everywhere && model.disk_losses.is_empty();
            let is_known_there = owed.is_known_there && model.sessions[sent.publisher].connections == sent.connection;
            let is_unlogged = sent.kind == Kind::Data("telemetry") && !is_known_there || self.plan.is_short_of_space();
            let is_unknown = is_unlogged && !is_known_everywhere && model.faults_until.is_some();
            let has_arrived = if is_shared {
                // A member at QoS 0 may lose it. One that leaves while it gets it at QoS 2 takes it along (MQTT-4.8.2-5).
                let may_leave = |of: &Subscribed| of.has_ended || !self.plan.clients[of.client].stays;
                let may_lose = |of: &Subscribed| of.qos == 0 || of.qos.min(sent.message.qos) == 2 && may_leave(of);
                let is_risked = model.subscriptions.iter().any(|of| of.filter == subscription.filter && may_lose(of));
                !sent.got_by.is_empty() || !sent.dropped_for.is_empty() || is_risked
            } else {
                sent.got_by.contains(&client) || sent.dropped_for.contains(&client)
            };
            missed = missed.max(Some((!has_arrived && !is_unknown).then_some(client)));
        }
        if let Some(missed) = missed {
            let check = if is_shared { Check::ArrivesShared } else { Check::Arrives };
            let text = || format!("client {missed:?} lacks {number}, which N{} acknowledged", kept.node);
            self.model.expect(check, missed.is_none(), text);
        }
    }

    fn retained(&self, topic: &str) -> BTreeSet<Option<usize>> {
        let brokers = self.nodes.iter().filter_map(|node| node.broker.as_ref());
        brokers.map(|broker| broker.retained(topic).map(number_of)).collect()
    }

    fn check_retained(&mut self, topic: &str) {
        let values = self.retained(topic);
        self.model.expect(Check::RetainedAgree, values.len() == 1, || format!("{topic} has {values:?}"));
        let Some(&Some(value)) = values.first() else { return };
        for client in (0..self.devices.len()).filter(|client| self.plan.clients[*client].stays) {
            let model = &self.model;
            let subscriptions =
                || model.subscriptions.iter().filter(|of| of.client == client && matches(of.filter, topic));
            let is_subscribed = subscriptions().any(|of| !of.has_ended && of.qos > 0 && of.acknowledged.is_some());
            let is_lossless = subscriptions()
                .all(|of| of.qos > 0 && (!of.has_ended || self.plan.clients[client].expiry == 0))
                && model.messages[value].message.qos > 0
                && model.queue_max >= 100;
            // The retained messages that a SUBSCRIBE brings end with their connection.
            let is_resumed = self.plan.clients[client].expiry > 0 && model.sessions[client].connections > 1;
            let last = model.sessions[client].last_on_topic.get(topic).copied();
            // Subscribers do not wait long for a slow or full disk, so a crash can lose a message that they have got.
            let has_poor_disks =
                self.plan.faults.iter().any(|fault| matches!(fault, Fault::SlowDisk | Fault::FullDisk));
            let is_last_lost = last.map(|last| &model.messages[last]).filter(|_| has_poor_disks).is_some_and(|last| {
                (last.message.qos == 0 || last.acknowledged.is_none())
                    && model.crashes.iter().any(|at| (last.at..last.at + AFTERMATH).contains(at))
            });
            if is_subscribed
                && is_lossless
                && !is_last_lost
                && !(is_resumed && last.is_none())
                && !self.may_be_confused(client)
            {
                let text = || format!("client {client} has {last:?} on {topic}, the nodes {value}");
                self.model.expect(Check::SubscriberHasRetained, last == Some(value), text);
            }
        }
    }

    fn check_status(&mut self, client: usize) {
        let habits = &self.plan.clients[client];
        let Some(&Some(value)) = self.retained(&format!("status/{client}")).first() else { return };
        // Limit 1: its last word, or the connection with the will, may have had no copy.
        let copies = if self.plan.ack == Ack::Site { self.plan.replicas } else { 0 };
        if habits.status == Some(Status::Retained) && self.model.disk_losses.len() <= copies.min(self.plan.nodes - 1) {
            let is_true = (self.model.messages[value].kind == Kind::Online) == habits.stays;
            self.model.expect(Check::StatusIsTrue, is_true, || format!("client {client} has the status {value}"));
        }
    }

    /// When all clients with a session are there, only sessions and retained messages are left.
    fn check_space(&mut self) {
        let has_absent = self.plan.clients.iter().any(|habits| !habits.stays && habits.expiry == LONG_EXPIRY);
        if has_absent || self.nodes.iter().any(|node| node.is_destroyed && !node.is_removed) {
            return;
        }
        for node in (0..self.plan.nodes).filter(|node| !self.nodes[*node].is_destroyed) {
            let is_spent = |(fact, at): &&(Fact, Ms)| {
                *at < END - AFTERMATH && matches!(fact, Fact::Published(..) | Fact::Retraction(_) | Fact::Deal(_))
            };
            let left = self.nodes[node].disk.facts.values().find(is_spent);
            self.model.expect(Check::SpaceIsFreed, left.is_none(), || format!("N{node} still has {left:?}"));
        }
    }
}
