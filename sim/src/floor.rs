//! The floor: simulated devices that publish, receivers of notifications, and clients that check the health of nodes.
//!
//! Each is a task on one of the world's own hosts. It reaches nodes only through the network, with the protocols of
//! real devices, and records its observations for the checkers.

pub(crate) mod analyst;
mod census;
mod clerk;
mod commander;
mod corrector;
mod firmware;
pub mod foreman;
mod keeper;
mod line;
mod mqtt_client;
mod office;
mod operator;
mod pane_reader;
pub mod plant;
mod presence;
mod probe;
mod profile;
mod reader;
mod receiver;
mod replay;
mod rollout;
mod steering;
mod subscriber;
mod supply;
mod updater;
mod upgrader;
pub mod watcher;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Arc, OnceLock},
};

use millpond_core::time::Span;
use millpond_env::Env;
use millpond_node::config::Config;
use parking_lot::Mutex;
use tokio::sync::Notify;

use self::profile::DeviceProfile;
pub use self::{
    operator::{read_rule, rule},
    presence::machine_id,
    subscriber::{chat_topic, client_id},
};
use crate::{
    promise::Promise,
    scenario::{FleetSpec, NodeSpec, Scenario},
    witness::Witness,
    world::core::Instant,
};

/// Clients take a last look at the nodes this long before the end, if the quiet time is long enough.
const LAST_LOOK_BEFORE_NS: u64 = 20_000_000_000;
/// How often they check for that time while the end of the run is open.
const LAST_LOOK_POLL: Span = Span::from_secs(1);

/// The addresses of a node's listeners.
#[derive(Clone, Debug)]
pub struct NodeAddresses {
    pub host: String,
    pub config: Arc<Config>,
    pub mqtt: u16,
    pub http: u16,
    pub token: String,
}

/// The handle of the floor. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Floor {
    shared: Arc<Mutex<Shared>>,
}

#[derive(Debug, Default)]
struct Shared {
    /// The nodes at which a badge reader is to be forgotten.
    forgetting: Vec<String>,
    witness: Witness,
    fleets: BTreeMap<String, Arc<Controls>>,
    failing_receivers: BTreeSet<String>,
    /// By the name of a node: its clone, and until when a machine uses that.
    clones: BTreeMap<String, (NodeAddresses, Instant)>,
    /// Devices have stopped measuring, and operators have stopped making changes.
    quiet: bool,
    /// Nodes are shutting down, so clients send no more requests.
    closed: bool,
    /// The sites of operators who steer have lost their clouds.
    is_site_away: bool,
    /// When clients ask the nodes for their final state. `None`: the end of the run is not known yet.
    last_look: Option<Instant>,
}

/// What faults do to a fleet.
#[derive(Debug, Default)]
struct Controls {
    state: Mutex<FleetState>,
    /// Signals a change of `state`.
    changed: Notify,
    lines: Vec<Arc<Queue>>,
}

#[derive(Clone, Copy, Debug, Default)]
struct FleetState {
    /// This fraction of the devices (the lowest numbers) sends nothing.
    silenced: f64,
    /// Devices have stopped measuring.
    stopped: bool,
}

/// The items that one connection has to send.
#[derive(Debug, Default)]
struct Queue {
    waiting: Mutex<VecDeque<Item>>,
    more: Notify,
    profile: OnceLock<Arc<DeviceProfile>>,
    /// Signals that the connection must break.
    storm: Notify,
}

/// A reading, or a malformed payload.
#[derive(Clone, Debug)]
enum Item {
    Reading {
        /// The witness's number of its device.
        device: u32,
        /// The position of that device in its fleet.
        machine: usize,
        seq: u64,
        /// Of its JSON object, without the name of the device.
        members: String,
    },
    Malformed {
        topic: String,
        payload: Vec<u8>,
    },
}

impl Floor {
    /// Starts all tasks of the floor. `addresses` has an entry for each node.
    pub fn start(&self, env: &Env, scenario: &Scenario, addresses: &BTreeMap<String, NodeAddresses>, seed: u64) {
        self.with_witness(|witness| witness.oracle.is_wanted = scenario.has_oracle());
        for fleet in &scenario.fleets {
            let to: Vec<NodeAddresses> = [&fleet.node]
                .into_iter()
                .chain(&fleet.others)
                .filter_map(|node| addresses.get(node))
                .cloned()
                .collect();
            if !to.is_empty() {
                self.start_fleet(env, scenario, fleet, &to, seed);
            }
        }
        plant::start(env, self, scenario, addresses, seed);
        for operator in &scenario.operators {
            let to = operator.nodes.iter().filter_map(|node| addresses.get(node)).cloned().collect();
            env.spawn(operator::operate(env.clone(), self.clone(), operator.clone(), to));
            if operator.corrects {
                corrector::start(env, self, operator, operator::Clients::of(env, scenario, operator, addresses));
            }
            if operator.confirms {
                let nodes = operator::Clients::of(env, scenario, operator, addresses).nodes;
                env.spawn(upgrader::run(env.clone(), self.clone(), operator.clone(), nodes));
            }
            if operator.handles_alerts {
                let nodes = operator::Clients::of(env, scenario, operator, addresses).nodes;
                env.spawn(watcher::run(env.clone(), self.clone(), operator.clone(), nodes));
            }
            if operator.withdraws {
                env.spawn(keeper::run(
                    env.clone(),
                    self.clone(),
                    operator.clone(),
                    keeper::nodes(env, operator, addresses),
                ));
            }
            let first = scenario.nodes.iter().find(|node| operator.steers && node.name == operator.nodes[0]);
            if let Some(site) = first.and_then(|node| node.site.clone()) {
                let office = office::Office { env: env.clone(), floor: self.clone(), spec: operator.clone(), site };
                env.spawn(office.run(operator::Clients::of(env, scenario, operator, addresses)));
            }
            if let Some(machine) = &operator.machine {
                foreman::start(env, self, machine, operator, operator::Clients::of(env, scenario, operator, addresses));
            }
        }
        for (number, spec) in scenario.readers.iter().enumerate() {
            let is_read = |node: &&NodeSpec| match spec.nodes.is_empty() {
                true => node.site.is_some() && !node.cloud,
                false => spec.nodes.contains(&node.name),
            };
            for node in scenario.nodes.iter().filter(is_read) {
                let Some(addresses) = addresses.get(&node.name).cloned() else { continue };
                let site = scenario.nodes.iter().filter(|peer| peer.site == node.site).map(|peer| peer.name.clone());
                let name = format!("reader/{number}/{}", node.name);
                env.spawn(reader::read(env.clone(), self.clone(), name, addresses, site.collect(), spec.every));
            }
        }
        for (number, spec) in scenario.firmware.iter().enumerate() {
            let nodes = Vec::from_iter(spec.nodes.iter().filter_map(|node| rollout::client(env, addresses.get(node)?)));
            firmware::start(env, self, number, spec, &nodes);
        }
        if let Some(spec) = &scenario.update
            && let Some(node) = addresses.get(&spec.node).and_then(|node| rollout::client(env, node))
        {
            let nodes = scenario.nodes.iter().filter(|node| !node.cloud).count();
            env.spawn(updater::run(env.clone(), self.clone(), spec.clone(), node, nodes));
        }
        let sources =
            addresses.iter().flat_map(|(node, of)| of.config.sources.http.iter().map(move |source| (node, source)));
        for (node, source) in sources.filter(|(_, source)| !source.url.starts_with(plant::POLLED_URL)) {
            self.with_witness(|witness| {
                if let Some(device) = witness.polled.get(&source.url) {
                    witness.polls.entry(*device).or_default();
                } else {
                    let device = witness.add(&source.name, node, "");
                    witness.polled.insert(source.url.clone(), device);
                }
            });
        }
        for spec in &scenario.subscribers {
            subscriber::start(env, self, spec, addresses);
        }
        for spec in &scenario.presences {
            presence::start(env, self, spec, addresses);
        }
        for fleet in scenario.fleets.iter().filter(|fleet| fleet.answers) {
            let site = scenario.nodes.iter().find(|node| node.name == fleet.node).and_then(|node| node.site.as_ref());
            for node in scenario.nodes.iter().filter(|node| site.is_some() && node.site.as_ref() == site) {
                let Some(addresses) = addresses.get(&node.name).cloned() else { continue };
                env.spawn(commander::look(env.clone(), self.clone(), fleet.name.clone(), addresses));
            }
        }
        for fleet in &scenario.fleets {
            let of = |site: &str| {
                Vec::from_iter(
                    scenario
                        .nodes
                        .iter()
                        .filter(|node| node.site.as_deref() == Some(site))
                        .filter_map(|node| addresses.get(&node.name).cloned()),
                )
            };
            let steering = fleet.instructions_every.and_then(|every| {
                let site = scenario.nodes.iter().find(|node| node.name == fleet.node)?.site.clone()?;
                let cloud = scenario.trusts_of(&fleet.node).into_iter().find(|trust| trust.uplink)?.site.clone();
                let line = self.shared.lock().fleets.get(&fleet.name)?.lines.first()?.clone();
                Some(steering::Steering { of_cloud: of(&cloud), of_site: of(&site), site, cloud, every, line })
            });
            steering
                .into_iter()
                .for_each(|steering| env.spawn(steering.run(env.clone(), self.clone(), fleet.name.clone())));
        }
        for spec in scenario.nodes.iter().filter(|spec| spec.cloud && scenario.checks(Promise::OnceInTheLake)) {
            let Some(addresses) = addresses.get(&spec.name).cloned() else { continue };
            let tenants: BTreeMap<String, String> = scenario
                .delivering_to(spec)
                .map(|(node, site)| (node.to_owned(), addresses.config.cloud.site(site).tenant))
                .collect();
            // Devices with a configured device type have other metrics.
            let plain = scenario.fleets.iter().filter(|fleet| fleet.device_type.is_none() && fleet.events.is_none());
            let plain: BTreeSet<String> = plain.map(|fleet| fleet.name.clone()).collect();
            let tenant_of = move |node: &str, fleet: &str| tenants.get(node).filter(|_| plain.contains(fleet)).cloned();
            env.spawn(census::count(env.clone(), self.clone(), (spec.name.clone(), addresses), tenant_of));
        }
        for spec in scenario.nodes.iter().filter(|_| scenario.has_cells()) {
            addresses
                .get(&spec.name)
                .into_iter()
                .for_each(|addresses| analyst::start(env, self, addresses, spec.cloud));
        }
        for (number, spec) in scenario.rollouts.iter().enumerate() {
            let Some(addresses) = addresses.get(&spec.node).cloned() else { continue };
            env.spawn(rollout::roll_out(env.clone(), self.clone(), number, spec.clone(), addresses));
        }
        for spec in scenario.nodes.iter().filter(|_| !scenario.rollouts.is_empty()) {
            let Some(addresses) = addresses.get(&spec.name).cloned() else { continue };
            env.spawn(rollout::look(env.clone(), self.clone(), (spec.name.clone(), addresses), spec.cloud));
        }
        for (node, addresses) in addresses {
            env.spawn(probe::ask(env.clone(), self.clone(), node.clone(), addresses.clone(), scenario.watch));
        }
        clerk::start(env, self, scenario, addresses, seed);
    }

    fn start_fleet(&self, env: &Env, scenario: &Scenario, spec: &FleetSpec, addresses: &[NodeAddresses], seed: u64) {
        let lines = if spec.connections == 0 { spec.devices } else { spec.connections.min(spec.devices) };
        let queues: Vec<Arc<Queue>> = (0..lines).map(|_| Arc::default()).collect();
        for (number, queue) in queues.iter().enumerate() {
            let line = line::DeviceConnection {
                env: env.clone(),
                floor: self.clone(),
                spec: spec.clone(),
                addresses: addresses.to_vec(),
                number,
                queue: queue.clone(),
            };
            env.spawn(line.run());
        }
        if let Some((every, line)) = spec.commands_every.zip(queues.first().cloned()) {
            env.spawn(commander::command(env.clone(), self.clone(), (spec.clone(), every), line, addresses.to_vec()));
        }
        let controls = Arc::new(Controls { lines: queues, ..Controls::default() });
        self.shared.lock().fleets.insert(spec.name.clone(), controls.clone());
        let (floor, spec, config) = (self.clone(), spec.clone(), addresses[0].config.clone());
        match spec.events.clone() {
            Some(recording) => {
                let judged = supply::judged(&config).into_iter().map(str::to_owned).collect();
                let replay = replay::Replay { env: env.clone(), floor, spec, judged, controls };
                env.spawn(replay.run(recording, scenario.duration));
            }
            None => env.spawn(supply::supply(env.clone(), floor, spec, config, seed, controls)),
        }
    }

    /// Starts a receiver of notifications on a host of its own.
    pub fn start_receiver(&self, env: &Env, name: &str) {
        env.spawn(receiver::receive(env.clone(), self.clone(), name.to_owned()));
    }

    /// Stops measurements and the operators' changes. Readings already taken are still sent.
    pub fn stop_measuring(&self) {
        self.shared.lock().quiet = true;
        for controls in self.shared.lock().fleets.values() {
            controls.set(|state| *state = FleetState { silenced: 0.0, stopped: true });
        }
    }

    /// Sets the end of the run, which comes after a quiet time of `settle`.
    pub fn end_at(&self, end: Instant, settle: Span) {
        let before = (settle.0.max(0) as u64 / 4).min(LAST_LOOK_BEFORE_NS);
        self.shared.lock().last_look = Some(Instant(end.0.saturating_sub(before)));
    }

    /// Starts an operator who removes a node from its site after a pause, at any of these peers.
    pub fn remove(&self, env: &Env, node: &str, after: Span, peers: Vec<NodeAddresses>) {
        env.spawn(operator::remove(env.clone(), self.clone(), node.to_owned(), after, peers));
    }

    /// Has the operator of a plant forget its badge reader, at this node first.
    pub fn forget_at(&self, node: &str) {
        self.shared.lock().forgetting.push(node.to_owned());
    }

    /// Takes the next node of [`forget_at`](Self::forget_at) that is one of these, and returns its index.
    fn next_forgetting(&self, nodes: &[NodeAddresses]) -> Option<usize> {
        let forgetting = &mut self.shared.lock().forgetting;
        let index_of = |name: &String| nodes.iter().position(|node| node.host == *name);
        let next = forgetting.iter().position(|name| index_of(name).is_some())?;
        index_of(&forgetting.remove(next))
    }

    pub fn use_clone(&self, node: &str, clone: NodeAddresses, until: Instant) {
        self.shared.lock().clones.insert(node.to_owned(), (clone, until));
    }

    pub fn leave_clones(&self) {
        self.shared.lock().clones.clear();
    }

    fn clone_of(&self, node: &str, now: Instant) -> Option<NodeAddresses> {
        self.shared.lock().clones.get(node).filter(|(_, until)| now < *until).map(|(clone, _)| clone.clone())
    }

    /// Operators who steer make their last changes now.
    pub fn site_goes_away(&self) {
        self.shared.lock().is_site_away = true;
    }

    /// Stops the health checks.
    pub fn stop_asking(&self) {
        self.shared.lock().closed = true;
    }

    /// From now on this fraction of a fleet's devices buffers its readings and sends nothing.
    pub fn silence(&self, fleet: &str, share: f64) {
        if let Some(controls) = self.shared.lock().fleets.get(fleet) {
            controls.set(|state| state.silenced = share);
        }
    }

    pub fn storm(&self, fleet: &str) {
        if let Some(controls) = self.shared.lock().fleets.get(fleet) {
            controls.lines.iter().for_each(|line| line.storm.notify_one());
        }
    }

    pub fn fail_receiver(&self, receiver: &str, fails: bool) {
        let mut shared = self.shared.lock();
        if fails {
            shared.failing_receivers.insert(receiver.to_owned());
        } else {
            shared.failing_receivers.remove(receiver);
        }
    }

    /// Gives access to the observations so far.
    pub fn with_witness<T>(&self, f: impl FnOnce(&mut Witness) -> T) -> T {
        f(&mut self.shared.lock().witness)
    }

    pub fn take_witness(&self) -> Witness {
        std::mem::take(&mut self.shared.lock().witness)
    }

    /// Waits until shortly before the end, and returns that time.
    async fn until_last_look(&self, env: &Env) -> Instant {
        loop {
            let last_look = self.shared.lock().last_look;
            if let Some(at) = last_look {
                env.sleep(Span(at.0.saturating_sub(true_time(env).0) as i64)).await;
                return at;
            }
            env.sleep(LAST_LOOK_POLL).await;
        }
    }

    fn is_quiet(&self) -> bool {
        self.shared.lock().quiet
    }

    fn is_site_away(&self) -> bool {
        self.shared.lock().is_site_away
    }

    fn knows_the_end(&self) -> bool {
        self.shared.lock().last_look.is_some()
    }

    fn is_closed(&self) -> bool {
        self.shared.lock().closed
    }

    fn is_failing(&self, receiver: &str) -> bool {
        self.shared.lock().failing_receivers.contains(receiver)
    }
}

impl Controls {
    fn state(&self) -> FleetState {
        *self.state.lock()
    }

    fn set(&self, change: impl FnOnce(&mut FleetState)) {
        change(&mut self.state.lock());
        self.changed.notify_one();
    }
}

impl Queue {
    fn push(&self, item: Item) {
        self.waiting.lock().push_back(item);
        self.more.notify_one();
    }
}

impl Item {
    fn is_reading(&self) -> bool {
        matches!(self, Item::Reading { .. })
    }
}

/// The true time. The floor's own clock has no error.
fn true_time(env: &Env) -> Instant {
    Instant(env.now().0)
}
