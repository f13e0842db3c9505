//! A run of a scenario: the site is built, its devices measure, faults are injected and then end, and the promises are
//! checked.
//!
//! A rehearsal advances by [`step`](Rehearsal::step), so that it can be watched, stopped at any point and shown. Its
//! behavior is a function of plan, seed and list of faults.

mod again;
mod agenda;
mod clones;
mod damage;
mod inject;
mod recovery;
mod sinks;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr},
};

use millpond_actors::{LOG_FILE, STORE_FILE, migrate::EARLIER_LOG_FILE};
use millpond_cluster::{identity::Trusted, mesh};
use millpond_core::{ids::Origin, record::Class, time::Span};
use millpond_env::Env;
use millpond_lake::{Lakes, Options as LakeOptions};
use millpond_mesh::sharing::policy::SharingPolicy;
use millpond_node::config::Config;
use millpond_store::{OpenDevice, Options as StoreOptions, ReplicaStore, Store, with_log};

use self::agenda::{Agenda, Todo};
use crate::{
    evidence::{Evidence, JournalId, LakeEvidence, NodeEvidence, OtherSiteReplica, Recovery, ReplicaEvidence, Sample},
    floor::{Floor, NodeAddresses, plant},
    omissions::{self, with_simulated_connectors},
    report::{self, Report},
    scenario::{Fault, Injection, NodeSpec, Scenario, TrustSpec, UpdateSpec, timeline},
    site::{Launcher, Node, Phase},
    tls::Authority,
    world::{
        HostSpec, World,
        bucket::{self, Bucket},
        clock,
        core::{HostId, Instant},
        disk::{Backup, Disk, DiskSpec},
        mishap::{self, Panic},
        net::LinkSpec,
    },
};

/// The timeout for a clean shutdown of the nodes.
const STOP_TIMEOUT_NS: u64 = 60_000_000_000;
/// The port on which nodes of a site listen for peers, unless configured otherwise.
const SITE_PORT: u16 = 7800;
/// The token with which the simulated clients log in.
const TOKEN: &str = "a rehearsal's own token";

/// A scenario with the configurations of its nodes, in their order.
#[derive(Clone, Debug)]
pub struct Plan {
    pub scenario: Scenario,
    pub configs: Vec<Config>,
}

/// Options of a run.
#[derive(Clone, Debug, Default)]
pub struct Options {
    pub seed: u64,
    /// Faults to replay instead of drawing new ones.
    pub injections: Option<Vec<Injection>>,
}

/// The result of a run.
pub struct Outcome {
    pub report: Report,
    pub evidence: Evidence,
}

pub struct Rehearsal {
    plan: Plan,
    seed: u64,
    world: World,
    floor_host: HostId,
    floor_env: Option<Env>,
    floor: Floor,
    nodes: Vec<Node>,
    receivers: BTreeMap<String, HostId>,
    injections: Vec<Injection>,
    agenda: Agenda,
    /// The number of active lasting faults, by node and kind.
    under_way: BTreeMap<(u32, &'static str), u32>,
    /// How long a node stays down when its disk dies, or when it has stopped.
    downtime: BTreeMap<usize, Span>,
    /// Nodes whose restart is on the agenda.
    awaited: BTreeSet<usize>,
    samples: Vec<Vec<Sample>>,
    clock_errors: Vec<Vec<(Instant, i64)>>,
    repairs: Vec<Vec<(Instant, String)>>,
    /// Backups of disks, by the number of the fault that restores them.
    backups: BTreeMap<usize, Backup>,
    /// Nodes whose files are damaged before their next start, and how much.
    damage: BTreeMap<usize, f64>,
    measured_until: Instant,
    recovery: Option<Recovery>,
    /// When the time began to leap, and where it arrived.
    leap: Option<(Instant, Instant)>,
    /// The journals at that time, by node.
    before_leap: BTreeMap<String, Store>,
    done: bool,
    panics: mishap::Watch,
}

impl Rehearsal {
    pub fn new(mut plan: Plan, options: Options) -> Rehearsal {
        // The longest quiet time, until the actual one is known.
        if let Some(within) = plan.scenario.recovers_within {
            let once = within + recovery::OBSERVED;
            plan.scenario.settle =
                plan.scenario.leap.map_or(once, |leap| once + recovery::AWAY_BEFORE_LEAP + leap + once);
        }
        plan.scenario.promises = crate::checks::checkable(&plan.scenario, &plan.configs);
        clock::set_epoch(plan.scenario.epoch());
        let panics = mishap::Watch::begin();
        let scenario = &plan.scenario;
        let mut world = World::new(options.seed, scenario.yields);
        world.network().set_default(calm());
        let floor_host = world.add(host("floor", 0, None));
        let mut nodes = Vec::new();
        for (at, (spec, config)) in scenario.nodes.iter().zip(&plan.configs).enumerate() {
            let disk = DiskSpec {
                size: spec.disk.bytes,
                sync: (spec.disk.sync.0, spec.disk.sync.1),
                bytes_per_second: spec.disk.bytes_per_second,
                holes: spec.disk.holes,
                copy_on_write: spec.disk.copy_on_write,
            };
            let id = world.add(HostSpec {
                clock_offset: Span(spec.clock.ahead.0 - spec.clock.behind.0),
                clock_ppm: spec.clock.drift_ppm,
                ..host(&spec.name, at as u8 + 1, Some(disk))
            });
            let mut config = with_simulated_connectors(config.clone(), &scenario.receivers);
            plant::configure(&mut config, spec, scenario, options.seed);
            let mut node = Node::new(spec.name.clone(), id, config, spec.cores, spec.restart, TOKEN);
            node.options.dialect = spec.wire;
            node.options.is_upgraded = spec.upgraded;
            if let Some(update) = scenario.update.as_ref().filter(|_| !spec.cloud) {
                node.config.update.keys = vec![UpdateSpec::key().public()];
                node.launcher = Some(Launcher::new(update.program));
            }
            if let Some(operations) = spec.document_operations {
                node.options.document_operations = operations;
            }
            if let Some(site) = &spec.stranger_to {
                node.credentials = Some(Authority::new(!site_seed(options.seed, site)).credentials(&spec.name));
                let called = scenario.nodes.iter().filter(|other| other.site.as_ref() == Some(site));
                node.config.site.seeds.extend(called.map(|other| format!("{}:{}", other.name, SITE_PORT)));
            }
            if let Some(site) = &spec.site {
                let mut authority = authority(options.seed, site);
                if let Some(journal_id) = spec.certificate_life {
                    node.options.certificate_life = journal_id;
                    authority = authority.with_validity(journal_id);
                }
                let members = scenario.nodes.iter().filter(|mate| mate.site == spec.site).map(|mate| &*mate.name);
                node.credentials = Some(match spec.founder {
                    true => authority.founding_papers(&spec.name, members),
                    false => authority.credentials(&spec.name),
                });
                node.cloud = spec.cloud;
                node.trusts = spec.trusts.iter().map(|trust| trusted(options.seed, trust, scenario)).collect();
                node.config.node.name.clone_from(&spec.name);
                let has_seeds = !node.config.site.seeds.is_empty();
                let mates = scenario.nodes.iter().filter(|_| !has_seeds);
                let mates = mates.filter(|mate| mate.site == spec.site && mate.name != spec.name);
                node.config.site.seeds.extend(mates.map(|mate| format!("{}:{}", mate.name, SITE_PORT)));
            }
            nodes.push(node);
        }
        let mut receivers = BTreeMap::new();
        for (at, name) in scenario.receivers.iter().enumerate() {
            receivers.insert(name.clone(), world.add(host(name, at as u8 + 100, None)));
        }
        // Each object store has its own host name, so that a node can be cut off from it alone.
        for (at, spec) in scenario.nodes.iter().enumerate().filter(|(_, spec)| spec.cloud) {
            let shared = nodes.iter().find(|owner| Some(&owner.name) == spec.store_of.as_ref());
            nodes[at].store = shared.and_then(|owner| owner.store.clone()).or_else(|| {
                let id = world.add(host(&format!("store-of-{}", spec.name), at as u8 + 150, None));
                Some(Bucket::new(world.core().clone(), world.network().clone(), id))
            });
            nodes[at].upkeep_every = spec.upkeep_every;
        }
        let injections = options.injections.unwrap_or_else(|| timeline(scenario, &mut world.core().rng("faults")));
        let mut rehearsal = Rehearsal {
            seed: options.seed,
            floor_host,
            floor_env: None,
            floor: Floor::default(),
            receivers,
            agenda: Agenda::default(),
            under_way: BTreeMap::new(),
            downtime: BTreeMap::new(),
            awaited: BTreeSet::new(),
            samples: nodes.iter().map(|_| Vec::new()).collect(),
            clock_errors: nodes.iter().map(|_| Vec::new()).collect(),
            repairs: nodes.iter().map(|_| Vec::new()).collect(),
            backups: BTreeMap::new(),
            damage: BTreeMap::new(),
            measured_until: Instant(scenario.duration.0.max(0) as u64),
            recovery: None,
            leap: None,
            before_leap: BTreeMap::new(),
            done: false,
            panics,
            nodes,
            injections,
            world,
            plan,
        };
        rehearsal.begin();
        rehearsal
    }

    fn begin(&mut self) {
        let floor_env = self.world.boot(self.floor_host);
        self.floor_env = Some(floor_env.clone());
        let addresses: BTreeMap<String, NodeAddresses> =
            self.nodes.iter().map(|node| (node.name.clone(), node.addresses(TOKEN))).collect();
        for (name, host) in &self.receivers {
            let env = self.world.boot(*host);
            let floor = self.floor.clone();
            self.world.enter(*host, || floor.start_receiver(&env, name));
        }
        for node in &mut self.nodes {
            let joins =
                |injection: &Injection| matches!(&injection.fault, Fault::Join { node: late } if *late == node.name);
            if !self.injections.iter().any(joins) {
                node.start(&mut self.world);
            }
        }
        for (at, node) in self.nodes.iter().enumerate() {
            let now = self.world.now();
            self.clock_errors[at].push((now, self.world.clock(node.host).error(now).0));
        }
        let end = self.measured_until.after(self.plan.scenario.settle.0.max(0) as u64);
        let is_end_open = self.plan.scenario.recovers_within.is_some();
        if !is_end_open {
            self.floor.end_at(end, self.plan.scenario.settle);
        }
        let (floor, scenario, seed) = (self.floor.clone(), self.plan.scenario.clone(), self.seed);
        self.world.enter(self.floor_host, || floor.start(&floor_env, &scenario, &addresses, seed));
        if self.injections.iter().any(|injection| injection.fault.loses_disk()) {
            self.world.enter(self.floor_host, || floor.read_panes(&floor_env, &scenario, &addresses));
        }
        for at in 0..self.injections.len() {
            let at_ns = self.injections[at].at_ns;
            if let Fault::Wipe { before: Some(before), .. } = &self.injections[at].fault {
                self.agenda.add(Instant(at_ns.saturating_sub(before.0.0.max(0) as u64)), Todo::BackUp(at));
            }
            self.agenda.add(Instant(at_ns), Todo::Inject(at));
        }
        self.agenda.add(Instant(0).after(self.plan.scenario.watch.0.max(1) as u64), Todo::Sample);
        self.agenda.add(self.measured_until, Todo::Heal);
        match is_end_open {
            true => self.agenda.add(self.measured_until, Todo::Recover),
            false => self.agenda.add(end, Todo::Stop),
        }
    }

    /// Starts another client on the floor. It gets the addresses of the nodes.
    pub fn start_client(&mut self, start: impl FnOnce(&Env, Vec<NodeAddresses>)) {
        let addresses = self.nodes.iter().map(|node| node.addresses(TOKEN)).collect();
        if let Some(env) = &self.floor_env {
            self.world.enter(self.floor_host, || start(env, addresses));
        }
    }

    pub fn world(&self) -> &World {
        &self.world
    }

    pub fn nodes(&self) -> &[Node] {
        &self.nodes[..self.plan.scenario.nodes.len()]
    }

    pub fn floor(&self) -> &Floor {
        &self.floor
    }

    pub fn scenario(&self) -> &Scenario {
        &self.plan.scenario
    }

    pub fn injections(&self) -> &[Injection] {
        &self.injections
    }

    /// The current time, and the latest end of the run.
    pub fn progress(&self) -> (Instant, Instant) {
        let settle = self.plan.scenario.settle.0.max(0) as u64;
        (self.world.now(), self.measured_until.after(settle + STOP_TIMEOUT_NS))
    }

    /// Processes the next event. Returns `false` when the run is over.
    pub fn step(&mut self) -> bool {
        if self.done {
            return false;
        }
        let until = self.agenda.next().unwrap_or(Instant(u64::MAX));
        match self.world.step(until) {
            Some(Some(host)) => self.look_at(host),
            Some(None) => {}
            None => match self.agenda.pop() {
                Some(todo) => self.carry_out(todo),
                None => self.done = true,
            },
        }
        !self.done
    }

    /// Runs to the end and checks the promises.
    pub fn run(mut self) -> Outcome {
        while self.step() {}
        self.finish()
    }

    /// Handles changes of a host's state after an event there.
    fn look_at(&mut self, host: HostId) {
        let Some(at) = self.nodes.iter().position(|node| node.host == host) else { return };
        let now = self.world.now();
        if self.world.disk(host).is_some_and(|disk| disk.is_dead()) {
            return self.power_off(at);
        }
        match self.nodes[at].phase() {
            Phase::Up => self.nodes[at].note_up(true, now),
            Phase::Ended(why) => {
                *self.nodes[at].failed_starts.entry(why).or_default() += 1;
                let pause = self.nodes[at].restart;
                self.kill(at, pause);
            }
            Phase::Stopped => {
                let pause = self.downtime.remove(&at);
                self.world.kill(host);
                self.nodes[at].gone(now);
                match pause {
                    Some(pause) => self.start_after(at, pause),
                    None => self.done = self.nodes.iter().all(|node| node.phase() == Phase::Off),
                }
            }
            Phase::Off | Phase::Starting | Phase::Stopping => {}
        }
    }

    fn carry_out(&mut self, todo: Todo) {
        let now = self.world.now();
        match todo {
            Todo::Inject(at) => self.inject(at),
            Todo::Undo(at) => self.undo(at),
            Todo::BackUp(at) => self.back_up(at),
            Todo::Start(at) => {
                self.awaited.remove(&at);
                self.start(at);
            }
            Todo::Sample => {
                self.sample();
                if now < self.measured_until.after(self.plan.scenario.settle.0.max(0) as u64) {
                    self.agenda.add(now.after(self.plan.scenario.watch.0.max(1) as u64), Todo::Sample);
                }
            }
            Todo::Heal => self.heal(),
            Todo::Recover => self.check_recovery(),
            Todo::GoAway => self.go_away(),
            Todo::Leap => self.leap(),
            Todo::Stop => {
                self.sample();
                self.floor.stop_asking();
                for at in 0..self.nodes.len() {
                    match self.nodes[at].phase() {
                        Phase::Up => self.nodes[at].stop(&mut self.world),
                        _ if self.nodes[at].is_destroyed => {}
                        phase => {
                            let why = format!("at the end of the run it was not up but {phase:?}");
                            *self.nodes[at].failed_starts.entry(why).or_default() += 1;
                        }
                    }
                }
                self.agenda.add(now.after(STOP_TIMEOUT_NS), Todo::GiveUp);
                self.done = self.nodes.iter().all(|node| !self.world.is_up(node.host));
            }
            Todo::GiveUp => {
                for node in &mut self.nodes {
                    if self.world.is_up(node.host) {
                        *node.failed_starts.entry("it did not stop in good order".to_owned()).or_default() += 1;
                        self.world.kill(node.host);
                        node.gone(now);
                    }
                }
                self.done = true;
            }
        }
    }

    fn sample(&mut self) {
        for ((node, spec), samples) in self.nodes.iter().zip(&self.plan.scenario.nodes).zip(&mut self.samples) {
            let disk = self.world.disk(node.host).map(|disk| (disk.stats().used, disk.free())).unwrap_or_default();
            samples.push(Sample {
                at: self.world.now(),
                up: node.phase() == Phase::Up,
                disk_used: disk.0,
                disk_free: disk.1,
                buffered: self.world.network().buffered(node.host),
                carried: carried(&self.world, &self.plan.scenario, &self.nodes, node, spec),
                metrics: node.metrics(),
            });
        }
    }

    fn power_off_all(&mut self) {
        let now = self.world.now();
        for node in &mut self.nodes {
            self.world.kill(node.host);
            node.gone(now);
        }
    }

    /// Ends the run now, collects the evidence and checks it.
    pub fn finish(mut self) -> Outcome {
        let now = self.world.now();
        self.power_off_all();
        let injections = [self.injections.clone(), self.pauses_of_leap(), self.partitions_of_leap()].concat();
        let net = self.world.network().stats();
        let panics: Vec<Panic> = self.panics.seen();
        let (hash, noted, divergence) = {
            let tracer = self.world.core().tracer.lock();
            (tracer.hash(), tracer.noted(), tracer.divergence().cloned())
        };
        let samples = std::mem::take(&mut self.samples).into_iter();
        let errors = std::mem::take(&mut self.clock_errors).into_iter();
        let repairs = std::mem::take(&mut self.repairs).into_iter();
        let nodes = std::mem::take(&mut self.nodes).into_iter().zip(samples.zip(errors.zip(repairs)));
        let nodes = nodes.filter(|(node, _)| !node.is_destroyed).map(|(node, (samples, (errors, repairs)))| {
            let opened = open_journal(&self.world, node.host);
            let journal_id = opened.as_ref().map(|(_, journal_id)| *journal_id).unwrap_or_default();
            NodeEvidence {
                journal_id,
                before_leap: self.before_leap.remove(&node.name),
                journal: opened.map(|(store, _)| store),
                copies: open_replicas(&self.world, node.host, mesh::FOLDER),
                others: open_others(&self.world, node.host),
                undelivered: self
                    .world
                    .disk(node.host)
                    .map(|disk| sinks::undelivered(&*disk.power_on()))
                    .unwrap_or_default(),
                given: node.listener.take(),
                lake: node.store.as_ref().map(open_lake),
                disk: self.world.disk(node.host).map(|disk| disk.stats()).unwrap_or_default(),
                boots: self.world.boots(node.host),
                programs: node.launcher.as_ref().map(Launcher::history).unwrap_or_default(),
                name: node.name,
                config: node.config,
                clock_errors: errors,
                repairs,
                up: node.up,
                samples,
                failed_starts: node.failed_starts,
                last_metrics: node.last_metrics,
            }
        });
        let mut evidence = Evidence {
            nodes: nodes.collect(),
            scenario: self.plan.scenario.clone(),
            seed: self.seed,
            witness: self.floor.take_witness(),
            injections,
            net,
            ended: (self.measured_until, now),
            divergence,
            recovery: self.recovery.take(),
            without_faults: None,
            unfailing: BTreeMap::new(),
        };
        evidence.without_faults = again::without_faults(&self.plan, &evidence);
        evidence.unfailing = again::unfailing(&self.plan, &evidence);
        let (happened, omissions) = (self.world.core().happened(), omissions::of(&self.plan));
        let report = report::of(&evidence, report::Run { hash, noted, happened, panics, omissions });
        Outcome { report, evidence }
    }
}

/// The bytes on a node's uplinks, by cloud.
fn carried(world: &World, scenario: &Scenario, nodes: &[Node], node: &Node, spec: &NodeSpec) -> BTreeMap<String, u64> {
    let line = |trust: &TrustSpec| {
        let there =
            scenario.cloud_of(&trust.site).filter_map(|cloud| nodes.iter().find(|other| other.name == cloud.name));
        (trust.site.clone(), there.map(|there| world.network().carried(node.host, there.host)).sum())
    };
    scenario.trusts_of(&spec.name).into_iter().filter(|trust| trust.uplink).map(line).collect()
}

/// Each site has its own authority.
fn site_seed(seed: u64, site: &str) -> u64 {
    seed ^ millpond_core::ids::device_hash(site)
}

/// The journal as it is on the disk after the end.
fn open_journal(world: &World, host: HostId) -> Result<(Store, JournalId), String> {
    let disk = world.disk(host).ok_or("the node has no disk")?;
    match Store::open(at_rest(disk, STORE_FILE), StoreOptions::default(), Origin([0; 16])) {
        Ok((store, opened)) => Ok((store, (opened.origin, opened.incarnation))),
        Err(error) => Err(with_cause(&error)),
    }
}

/// A journal or a replica, with its commits in the log.
fn at_rest(disk: &Disk, path: &str) -> OpenDevice {
    let open = |path: &str| -> OpenDevice {
        let disk = disk.clone();
        let path = path.to_owned();
        Box::new(move || disk.snapshot(&path).ok_or_else(|| std::io::ErrorKind::NotFound.into()))
    };
    let own = millpond_cluster::sites::log_of(path);
    if disk.snapshot(&own).is_some() {
        return with_log(open(path), open(&own));
    }
    with_log(open(path), open(if disk.snapshot(LOG_FILE).is_some() { LOG_FILE } else { EARLIER_LOG_FILE }))
}

/// The archive as it is in its store after the end.
fn open_lake(store: &Bucket) -> LakeEvidence {
    let lakes = Lakes::unread(store.at_rest(), LakeOptions::default());
    let read = Class::ALL.into_iter().try_for_each(|class| bucket::at_once(lakes.of(class).refresh()).map(drop));
    LakeEvidence { lakes: read.map(|()| lakes).map_err(|error| with_cause(&error)), store: store.stats() }
}

/// A node's trust entry for another site.
fn trusted(seed: u64, trust: &TrustSpec, scenario: &Scenario) -> Trusted {
    let terms =
        SharingPolicy { classes: trust.classes.clone(), devices: trust.devices.clone(), ..SharingPolicy::default() };
    let addresses = trust.from.iter().map(|name| format!("{name}:{SITE_PORT}")).collect();
    let cloud = scenario.cloud_of(&trust.site).filter(|_| trust.uplink);
    let uplink = cloud.map(|node| format!("{}:{SITE_PORT}", node.name)).collect();
    let has_instructions = scenario.fleets.iter().any(|fleet| fleet.instructions_every.is_some());
    let is_steered = trust.uplink && (has_instructions || scenario.operators.iter().any(|operator| operator.steers));
    let permit = is_steered.then(|| ["rollouts", "desired", "registry", "commands"].map(str::to_owned).to_vec());
    Trusted { uplink, permit, budget: trust.budget.clone(), ..authority(seed, &trust.site).trusted(terms, addresses) }
}

pub(crate) fn authority(seed: u64, site: &str) -> Authority {
    Authority::named(site_seed(seed, site), site)
}

fn with_cause(error: &dyn std::error::Error) -> String {
    format!("{error}: {}", error.source().map(ToString::to_string).unwrap_or_default())
}

fn host(name: &str, number: u8, disk: Option<DiskSpec>) -> HostSpec {
    HostSpec { name: name.to_owned(), address: address(number), clock_offset: Span::ZERO, clock_ppm: 0.0, disk }
}

fn address(host: u8) -> IpAddr {
    IpAddr::V4(Ipv4Addr::new(10, 0, 0, host.wrapping_add(1)))
}

/// A factory network without faults.
fn calm() -> LinkSpec {
    LinkSpec { latency: (Span(150_000), Span(900_000)), ..LinkSpec::default() }
}

/// The replicas in a folder of a host's disk.
fn open_replicas(world: &World, host: HostId, folder: &str) -> Vec<ReplicaEvidence> {
    let Some(disk) = world.disk(host) else { return Vec::new() };
    let mut names = disk.power_on().list(folder).unwrap_or_default();
    names.sort_unstable();
    let open = |name: String| {
        let whose = mesh::journal_of(&name)?;
        let open = at_rest(disk, &format!("{folder}/{name}"));
        let opened = ReplicaStore::open(open, StoreOptions::default(), whose.origin, whose.incarnation);
        let replica = opened.map(|(replica, _)| replica).map_err(|error| with_cause(&error));
        Some(ReplicaEvidence { journal_id: (whose.origin, whose.incarnation), replica })
    };
    names.into_iter().filter_map(open).collect()
}

fn open_others(world: &World, host: HostId) -> Vec<OtherSiteReplica> {
    let (folder, mut all) = (millpond_cluster::OTHER_SITES_FOLDER, Vec::new());
    for site in world.disk(host).and_then(|disk| disk.power_on().list(folder).ok()).unwrap_or_default() {
        for ReplicaEvidence { journal_id, replica } in open_replicas(world, host, &format!("{folder}/{site}")) {
            all.push(OtherSiteReplica { site: site.clone(), journal_id, replica });
        }
    }
    all
}
