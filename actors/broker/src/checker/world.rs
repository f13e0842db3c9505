//! The nodes with their disks and links, and the agenda that moves them.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use millpond_core::{
    ids::Origin,
    time::{Mono, Timestamp},
};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{
    client::{Device, ToClient},
    model::{Model, Report},
    plan::{Ack, CALM, END, Ms, Plan},
};
use crate::{
    Body, Broker, Closing, ConnectionId, Effect, Fact, Input, LogId, Message, Site, Stamp, Stored, Sync, Time,
    Unlimited, Vector, Write,
};

const EPOCH_MS: i64 = 1_800_000_000_000;
const TICK: Ms = 200;
const SEND_TIMEOUT: Ms = 500;
const QUIET: Ms = 5000;

pub struct World {
    pub rng: StdRng,
    pub plan: Plan,
    pub now: Ms,
    pub nodes: Vec<Node>,
    /// By sender and receiver.
    pub links: Vec<Vec<Link>>,
    pub devices: Vec<Device>,
    /// The device of each connection so far.
    pub connections: Vec<usize>,
    pub model: Model,
    /// When a device last got a packet.
    pub delivered_at: Ms,
    agenda: BTreeMap<(Ms, u64), Box<Event>>,
    events: u64,
    is_traced: bool,
}

#[derive(Default)]
pub struct Node {
    pub broker: Option<Broker>,
    /// Counts its starts.
    pub life: u64,
    pub disk: Disk,
    pub backup: Disk,
    pub skew_ms: i64,
    pub slow_until: Ms,
    pub full_until: Ms,
    pub is_destroyed: bool,
    pub is_removed: bool,
    pub site: Option<Site>,
    write: Option<Write>,
}

#[derive(Clone, Default)]
pub struct Disk {
    pub facts: BTreeMap<Stamp, (Fact, Ms)>,
    pub vector: Vector,
    floor: Vector,
    lineage: Option<u32>,
}

#[derive(Clone, Default)]
pub struct Link {
    pub cut_until: Ms,
    pub lossy_until: Ms,
    /// When the receiver last had a working link with the sender.
    heard_at: Ms,
    last_arrival: Ms,
}

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "few events wait at a time")]
pub enum Event {
    Tick,
    Fault,
    Start(usize),
    Remove(usize),
    /// These two are for one life of a node.
    Input(usize, u64, Input),
    Write(usize, u64),
    /// `None` ends the connection.
    ToDevice(ConnectionId, Option<ToClient>),
    Step(usize),
}

pub fn origin(node: usize) -> Origin {
    Origin([node as u8; 16])
}

impl World {
    pub fn new(seed: u64, is_traced: bool) -> World {
        let mut rng = StdRng::seed_from_u64(seed);
        let plan = Plan::draw(&mut rng);
        let devices = plan.clients.iter().map(|_| Device::new(rng.random_range(0..plan.nodes))).collect();
        World {
            rng,
            now: 0,
            nodes: (0..plan.nodes).map(|_| Node::default()).collect(),
            links: vec![vec![Link::default(); plan.nodes]; plan.nodes],
            devices,
            connections: Vec::new(),
            model: Model::new(&plan),
            delivered_at: 0,
            plan,
            agenda: BTreeMap::new(),
            events: 0,
            is_traced,
        }
    }

    pub fn run(mut self) -> Report {
        self.trace(|world| format!("{:#?}", world.plan));
        (0..self.plan.nodes).for_each(|node| self.start(node));
        (0..self.devices.len()).for_each(|device| self.after(100, Event::Step(device)));
        self.after(TICK, Event::Tick);
        self.after_up_to(self.plan.fault_every, Event::Fault);
        while let Some(((at, _), event)) = self.agenda.pop_first() {
            // A backlog can take longer.
            let is_quiet = at - self.delivered_at > QUIET && self.nodes.iter().all(|node| !node.is_writing());
            if at > END && (is_quiet || at > 10 * END) {
                break;
            }
            self.now = at;
            match *event {
                Event::Tick => self.tick(),
                Event::Fault if at < CALM => self.inject(),
                Event::Fault => {}
                Event::Start(node) => self.start(node),
                Event::Remove(node) => self.nodes[node].is_removed = true,
                Event::Input(node, life, input) if self.nodes[node].life == life => self.feed(node, input),
                Event::Write(node, life) if self.nodes[node].life == life => self.write(node),
                Event::Input(..) | Event::Write(..) => {}
                Event::ToDevice(connection, packet) => self.arrive(connection, packet),
                Event::Step(device) => self.step(device),
            }
        }
        self.judge();
        self.model.report
    }

    pub fn trace(&self, text: impl FnOnce(&World) -> String) {
        if self.is_traced {
            println!("{:>6} {}", self.now, text(self));
        }
    }

    pub fn after(&mut self, delay: Ms, event: Event) {
        self.events += 1;
        self.agenda.insert((self.now + delay, self.events), Box::new(event));
    }

    pub fn after_up_to(&mut self, delay_max: Ms, event: Event) {
        let delay = self.rng.random_range(1..=delay_max);
        self.after(delay, event);
    }

    /// What the node has written to its own log so far.
    pub fn head(&self, node: usize) -> Vector {
        self.nodes[node].broker.as_ref().map(|broker| broker.vector().clone()).unwrap_or_default()
    }

    pub fn knows(&self, node: usize, vector: &Vector) -> bool {
        self.nodes[node].broker.as_ref().is_some_and(|broker| broker.vector().includes(vector))
    }

    pub fn reaches_all(&self, node: usize) -> bool {
        self.nodes[node].site.as_ref().is_some_and(|site| site.up.len() + 1 == self.plan.nodes)
    }

    pub fn copies(&self, node: usize) -> usize {
        let Some((site, broker)) = self.nodes[node].site.as_ref().zip(self.nodes[node].broker.as_ref()) else {
            return 0;
        };
        // A node may continue without a peer that is slow, or that it does not reach after all.
        if self.plan.ack == Ack::Auto && self.model.is_troubled() { broker.copies() } else { site.copies }
    }

    pub fn feed(&mut self, node: usize, input: Input) {
        if !matches!(input, Input::Tick | Input::Sync(_) | Input::Sent { .. } | Input::Written) {
            self.trace(|_| format!("N{node} gets {input:?}"));
        }
        let time = self.time(node);
        let Some(broker) = &mut self.nodes[node].broker else { return };
        broker.handle(time, input);
        let mut effects = VecDeque::from(broker.effects());
        while let Some(effect) = effects.pop_front() {
            let Effect::Wake(connection) = effect else {
                self.carry_out(node, effect);
                continue;
            };
            let broker = self.nodes[node].broker.as_mut().expect("it runs");
            let mut sendings = Vec::new();
            broker.take(time, connection, 20, &mut sendings);
            effects.extend(broker.effects());
            sendings.into_iter().for_each(|sending| self.send_packet(node, connection, ToClient::Sending(sending)));
        }
    }

    /// A write that was under way may have reached the disk.
    pub fn crash(&mut self, node: usize) {
        self.model.crashes.push(self.now);
        if let Some(write) = self.nodes[node].write.take().filter(|_| self.rng.random_bool(0.5)) {
            self.nodes[node].disk.apply(write, self.now);
        }
        self.nodes[node].broker = None;
        self.nodes[node].site = None;
        self.nodes[node].life += 1;
        self.break_connections(node);
    }

    fn time(&self, node: usize) -> Time {
        let wall = Timestamp::from_millis(EPOCH_MS + self.now as i64 + self.nodes[node].skew_ms);
        Time { now: Mono(self.now * 1_000_000), wall }
    }

    fn start(&mut self, node: usize) {
        self.trace(|_| format!("N{node} starts"));
        if self.plan.is_skewed {
            self.nodes[node].skew_ms = super::plan::pick(&mut self.rng, &[0, 0, 900, -900, 86_400_000, -EPOCH_MS]);
        }
        let Disk { facts, vector, floor, lineage } = self.nodes[node].disk.clone();
        let without_body = |(stamp, (fact, _))| match fact {
            Fact::Published(published, _) => (stamp, Fact::Published(published, None)),
            other => (stamp, other),
        };
        let stored = Stored {
            facts: facts.into_iter().map(without_body).collect(),
            vector,
            floor,
            lineage,
            ..Stored::default()
        };
        // The model does not know the repetitions that a renaming causes.
        let true_time = Timestamp::from_millis(EPOCH_MS + 1000 * self.now as i64);
        let lineage = lineage.unwrap_or_else(|| self.rng.random());
        let log = LogId::next(origin(node), lineage, &stored.vector, true_time, self.rng.random());
        let settings = self.plan.settings.clone();
        self.nodes[node].broker = Some(Broker::start(settings, Box::new(Unlimited), log, stored, self.time(node)));
        self.nodes[node].life += 1;
        self.review_site(node);
    }

    fn tick(&mut self) {
        for node in 0..self.plan.nodes {
            if self.nodes[node].broker.is_some() {
                self.review_site(node);
                let is_busy = self.nodes[node].broker.as_ref().is_some_and(Broker::is_busy);
                if is_busy || self.now.is_multiple_of(1000) {
                    self.feed(node, Input::Tick);
                }
            }
        }
        self.after(TICK, Event::Tick);
    }

    fn review_site(&mut self, node: usize) {
        let mut site = Site { always_waits: self.plan.ack == Ack::Site, ..Site::default() };
        for peer in (0..self.plan.nodes).filter(|peer| *peer != node && !self.nodes[*peer].is_removed) {
            let is_cut = self.links[peer][node].cut_until > self.now || self.links[node][peer].cut_until > self.now;
            if self.nodes[peer].broker.is_some() && !is_cut {
                self.links[peer][node].heard_at = self.now;
            }
            site.members.insert(origin(peer));
            if self.now - self.links[peer][node].heard_at < self.plan.detection {
                site.up.insert(origin(peer));
            }
        }
        site.copies = match self.plan.ack {
            Ack::Local => 0,
            Ack::Site => self.plan.replicas.min(site.members.len()),
            Ack::Auto => self.plan.replicas.min(site.up.len()),
        };
        if self.nodes[node].site.as_ref() != Some(&site) {
            self.nodes[node].site = Some(site.clone());
            self.feed(node, Input::Site(site));
        }
    }

    fn carry_out(&mut self, node: usize, effect: Effect) {
        match effect {
            Effect::Write(write) => {
                for (stamp, fact) in write.added.iter().filter(|_| self.is_traced) {
                    self.trace(|_| format!("N{node} writes {stamp:?} {fact:?}"));
                }
                self.model.written(&write);
                assert!(self.nodes[node].write.replace(write).is_none(), "two writes at a time");
                let delay_max = if self.nodes[node].slow_until > self.now { 2500 } else { 20 };
                self.after_up_to(delay_max, Event::Write(node, self.nodes[node].life));
            }
            Effect::Load(connection, mut stamps) => {
                stamps.truncate(self.rng.random_range(1..4));
                let body_of = |stamp| Some((stamp, self.nodes[node].disk.body(stamp)?));
                let loaded = Input::Loaded(connection, stamps.into_iter().filter_map(body_of).collect());
                self.after_up_to(20, Event::Input(node, self.nodes[node].life, loaded));
            }
            Effect::Answer(connection, answer) => self.send_packet(node, connection, ToClient::Answer(answer)),
            Effect::Vet(stamp, ..) => {
                self.after_up_to(20, Event::Input(node, self.nodes[node].life, Input::Vetted(stamp, true)));
            }
            Effect::Wake(_) | Effect::Will(..) => {}
            Effect::Close(connection, why) => {
                self.trace(|_| format!("N{node} closes {connection:?} {why:?}"));
                let client = self.is_current(connection).then(|| self.connections[connection.0 as usize]);
                self.model.closed(why == Closing::TakenOver, client);
                if let Some(client) = client {
                    self.model.closed_by_node(client, self.now);
                }
                self.send_to_device(node, connection, None);
            }
            Effect::Sync(peer, sync) => {
                let delay = self.with_bodies(node, sync).and_then(|sync| self.transmit(node, peer, Input::Sync(sync)));
                // The sender gives up after some time, also when the message is still on its way.
                let has_arrived = delay.is_some_and(|delay| delay < SEND_TIMEOUT);
                let known_after = delay.filter(|_| has_arrived).map_or(SEND_TIMEOUT, |delay| delay + 2);
                self.after(known_after, Event::Input(node, self.nodes[node].life, Input::Sent { peer, has_arrived }));
            }
            Effect::Forward(peer, forward) => _ = self.transmit(node, peer, Input::Forward(forward)),
            Effect::Discarded { .. } => {}
            Effect::Dropped { client, stamp, message, .. } => {
                let body = self.nodes[node].disk.body(stamp).unwrap_or(message.body);
                self.model.dropped(&client, &Message { body, ..message });
            }
        }
    }

    fn send_packet(&mut self, node: usize, connection: ConnectionId, packet: ToClient) {
        self.trace(|_| format!("N{node} sends {connection:?} {packet:?}"));
        self.send_to_device(node, connection, Some(packet));
    }

    /// `None` when a message was deleted meanwhile.
    fn with_bodies(&self, node: usize, mut sync: Sync) -> Option<Sync> {
        for (stamp, fact) in &mut sync.difference.facts {
            if let Fact::Published(_, body @ None) = fact {
                *body = Some(self.nodes[node].disk.body(*stamp)?);
            }
        }
        Some(sync)
    }

    /// Returns how long it takes; `None` when it is lost.
    fn transmit(&mut self, node: usize, peer: Origin, input: Input) -> Option<Ms> {
        let peer = usize::from(peer.0[0]);
        let link = &mut self.links[node][peer];
        let is_lossy = link.lossy_until > self.now;
        if link.cut_until > self.now || is_lossy && self.rng.random_bool(0.4) || self.nodes[peer].broker.is_none() {
            return None;
        }
        link.last_arrival = link.last_arrival.max(self.now + self.rng.random_range(1..20));
        let delay = link.last_arrival - self.now + if is_lossy { self.rng.random_range(0..1200) } else { 0 };
        self.after(delay, Event::Input(peer, self.nodes[peer].life, input));
        Some(delay)
    }

    fn write(&mut self, node: usize) {
        if self.nodes[node].full_until > self.now {
            self.after(300, Event::Write(node, self.nodes[node].life));
            return self.feed(node, Input::WriteFailed);
        }
        let write = self.nodes[node].write.take().expect("it is under way");
        self.nodes[node].disk.apply(write, self.now);
        self.feed(node, Input::Written);
    }
}

impl Node {
    fn is_writing(&self) -> bool {
        self.write.is_some()
    }
}

impl Disk {
    fn body(&self, stamp: Stamp) -> Option<Arc<Body>> {
        if let (Fact::Published(_, body), _) = self.facts.get(&stamp)? { body.clone() } else { None }
    }

    fn apply(&mut self, write: Write, now: Ms) {
        self.facts.extend(write.added.into_iter().map(|(stamp, fact)| (stamp, (fact, now))));
        for stamp in write.removed {
            self.facts.remove(&stamp).expect("it was written");
        }
        self.vector = write.vector;
        self.floor = write.floor;
        self.lineage = Some(write.lineage);
    }
}
