//! Nodes as an operating system runs them: started, killed, shut down cleanly, and restarted when they exit.

mod launcher;
mod listener;

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc};

use millpond_actors::supervision::Tree;
use millpond_api::actors::ActorState;
use millpond_cloud::Parts;
use millpond_cluster::{
    identity::{Trusted, save_trusted},
    rehearsal::RehearsalOptions,
};
use millpond_core::time::Span;
use millpond_env::Env;
use millpond_firmware::program::{Host, watch::Message};
use millpond_node::{Node as Program, Options, Role, config::Config};
use parking_lot::Mutex;
use prometheus::{Registry, proto::MetricType};
use tokio::sync::oneshot;

use self::launcher::Process;
pub use self::{
    launcher::{Launcher, ProgramHistory, ProgramRun},
    listener::Listener,
};
use crate::{
    floor::NodeAddresses,
    tls::{self, Credentials},
    world::{
        World,
        bucket::Bucket,
        core::{HostId, Instant, Place},
    },
};

/// The user that a rehearsal adds to each node, for its clients to log in.
pub const USER: &str = "rehearsal";

/// One node and its current process.
pub struct Node {
    pub name: String,
    pub host: HostId,
    pub config: Config,
    pub cores: usize,
    /// The delay before a restart, when the process has exited by itself.
    pub restart: Span,
    /// Its key and certificates, if it belongs to a site.
    pub credentials: Option<Arc<Credentials>>,
    pub options: RehearsalOptions,
    /// It accepts deliveries from other sites.
    pub cloud: bool,
    /// Its object store, if it is a cloud node.
    pub store: Option<Bucket>,
    pub upkeep_every: Option<Span>,
    /// Records the results of sites that a cloud node publishes, across restarts.
    pub listener: Listener,
    /// Other sites with which it exchanges records.
    pub trusts: Vec<Trusted>,
    /// The node that has admitted it, if it joins during the run.
    pub admitted_by: Option<SocketAddr>,
    /// Disks that it has lost.
    pub lost_disks: u32,
    /// If it updates itself.
    pub launcher: Option<Launcher>,
    /// It never starts again.
    pub is_destroyed: bool,
    life: ProcessState,
    /// The periods in which its process was up.
    pub up: Vec<(Instant, Instant)>,
    pub failed_starts: BTreeMap<String, u64>,
    /// Its metrics whenever its process ended.
    pub last_metrics: Vec<(Instant, BTreeMap<String, f64>)>,
}

/// What an operator puts on the disk of a node before it starts.
struct Enrollment {
    credentials: Arc<Credentials>,
    lost_disks: u32,
    admitted_by: Option<SocketAddr>,
    trusts: Vec<Trusted>,
}

/// The state of one process, shared with the task that runs it.
#[derive(Clone, Default)]
struct ProcessState {
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    phase: Phase,
    /// Its metrics.
    registry: Option<Registry>,
    actors: Option<Tree>,
    in_flight: Option<Arc<dyn Fn() -> usize + Send + Sync>>,
    stop: Option<oneshot::Sender<()>>,
}

/// The state of a node's process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    #[default]
    Off,
    Starting,
    Up,
    Stopping,
    /// It was shut down cleanly.
    Stopped,
    /// It failed to start or exited by itself, for this reason.
    Ended(String),
}

impl Node {
    /// Adapts `config` to a rehearsal: the listeners accept the simulated clients, and there is one more user.
    pub fn new(name: String, host: HostId, mut config: Config, cores: usize, restart: Span, token: &str) -> Node {
        for (listen, port) in [(&mut config.mqtt.listen, 1883), (&mut config.http.listen, 8080)] {
            let port = if listen.port() == 0 { port } else { listen.port() };
            *listen = ([0, 0, 0, 0], port).into();
        }
        let admin = millpond_gateway::auth::Role::Admin;
        config.auth.users.push(millpond_gateway::auth::UserSettings::with_token(USER, token, admin));
        let life = ProcessState::default();
        Node {
            name,
            host,
            config,
            cores,
            restart,
            credentials: None,
            options: RehearsalOptions::default(),
            cloud: false,
            store: None,
            upkeep_every: None,
            listener: Listener::default(),
            trusts: Vec::new(),
            admitted_by: None,
            lost_disks: 0,
            launcher: None,
            is_destroyed: false,
            life,
            up: Vec::new(),
            failed_starts: BTreeMap::new(),
            last_metrics: Vec::new(),
        }
    }

    /// The same program and files on another host.
    pub fn cloned(&self, name: String, host: HostId) -> Node {
        let mut clone = Node::new(name, host, self.config.clone(), self.cores, self.restart, "");
        clone.config = self.config.clone();
        clone.options = self.options;
        clone
    }

    pub fn addresses(&self, token: &str) -> NodeAddresses {
        NodeAddresses {
            host: self.name.clone(),
            config: Arc::new(self.config.clone()),
            mqtt: self.config.mqtt.listen.port(),
            http: self.config.http.listen.port(),
            token: token.to_owned(),
        }
    }

    pub fn phase(&self) -> Phase {
        self.life.state.lock().phase.clone()
    }

    /// Powers on the host and starts the process.
    pub fn start(&mut self, world: &mut World) {
        let env = world.boot(self.host);
        self.life = ProcessState::default();
        self.life.state.lock().phase = Phase::Starting;
        let life = self.life.clone();
        let config = self.config.clone();
        let launcher = self.launcher.clone().map(|launcher| (launcher, world.now()));
        let machine = (self.cores, self.options);
        let boot = (world.boots(self.host), self.lost_disks);
        let place = Place { host: self.host, boot: boot.0 - 1 };
        let parts = self.cloud.then(|| Parts {
            store: self.store.as_ref().map(|store| store.client(env.clone(), place)),
            consumers: vec![self.listener.of_boot(boot)],
            upkeep_every: self.upkeep_every,
        });
        let enrollment = self.credentials.clone().map(|credentials| Enrollment {
            credentials,
            lost_disks: self.lost_disks,
            admitted_by: self.admitted_by,
            trusts: self.trusts.clone(),
        });
        world.enter(self.host, || env.clone().spawn(live(env, life, config, machine, enrollment, parts, launcher)));
    }

    /// Requests a clean shutdown.
    pub fn stop(&self, world: &mut World) {
        world.resume(self.host);
        let stop = self.life.state.lock().stop.take();
        if let Some(stop) = stop {
            self.life.state.lock().phase = Phase::Stopping;
            world.enter(self.host, || {
                let _ = stop.send(());
            });
        }
    }

    /// Records whether the process is up.
    pub fn note_up(&mut self, is_up: bool, now: Instant) {
        let open = self.up.last().is_some_and(|(_, end)| *end == Instant(u64::MAX));
        match (open, is_up) {
            (false, true) => self.up.push((now, Instant(u64::MAX))),
            (true, false) => self.up.last_mut().expect("it is open").1 = now,
            _ => {}
        }
    }

    /// Records a power loss or the end of the process.
    pub fn gone(&mut self, now: Instant) {
        self.last_metrics.push((now, self.metrics()));
        self.life = ProcessState::default();
        self.launcher.iter().for_each(|launcher| launcher.note_end(now));
        self.note_up(false, now);
    }

    /// The supervision tree, without a request to the node. It is empty while the node is down.
    pub fn actors(&self) -> Vec<ActorState> {
        self.life.state.lock().actors.as_ref().map(Tree::list).unwrap_or_default()
    }

    /// The current content of `/metrics`, by name with labels, without a request to the node.
    pub fn metrics(&self) -> BTreeMap<String, f64> {
        let (registry, in_flight) = {
            let state = self.life.state.lock();
            (state.registry.clone(), state.in_flight.clone())
        };
        let mut metrics = registry.map(|registry| flatten(&registry)).unwrap_or_default();
        if let Some(in_flight) = in_flight {
            metrics.insert("millpond_in_flight_bytes".to_owned(), in_flight() as f64);
        }
        metrics
    }
}

impl ProcessState {
    fn set(&self, phase: Phase) {
        self.state.lock().phase = phase;
    }
}

async fn live(
    env: Env,
    life: ProcessState,
    mut config: Config,
    (cores, options): (usize, RehearsalOptions),
    enrollment: Option<Enrollment>,
    parts: Option<Parts>,
    launcher: Option<(Launcher, Instant)>,
) {
    if let Some(Enrollment { credentials, lost_disks, admitted_by, trusts }) = enrollment {
        let disk = env.disk.as_ref();
        let installed = credentials.install(disk, lost_disks, admitted_by.as_slice());
        let installed = installed.and_then(|()| trusts.iter().try_for_each(|trusted| save_trusted(disk, trusted)));
        if let Err(error) = installed {
            return life.set(Phase::Ended(chain(&error)));
        }
    }
    let role = parts.map_or(Role::Edge, |parts| Role::Cloud { parts, location: String::new() });
    let process = launcher.map(|(launcher, now)| launcher.launch(&env, now, &mut config));
    let options = Options {
        role,
        cores,
        memory_bytes: 0,
        crypto: tls::provider(&env, "node"),
        rehearsal: options,
        models: None,
        read_config: None,
        examiner: None,
        names_of_machine: Vec::new,
        host: process.clone().map(|process| process as _),
    };
    let running = run(env, &life, config, options, process.as_deref());
    let Some(process) = &process else { return life.set(running.await) };
    let phase = tokio::select! {
        biased;
        () = process.dies() => Phase::Ended("it has died".into()),
        phase = running => phase,
    };
    let is_wanted = life.state.lock().phase == Phase::Stopping;
    life.set(process.ended(phase, is_wanted));
}

/// Returns how the node has ended.
async fn run(env: Env, life: &ProcessState, config: Config, options: Options, process: Option<&Process>) -> Phase {
    let mut program = match Program::open(env, config, options).await {
        Ok(program) => program,
        Err(error) => return Phase::Ended(chain(&error)),
    };
    process.inspect(|process| process.tell(Message::Ready));
    let stopped_by_launcher = process.map(|process| process.stop.clone()).unwrap_or_default();
    let plane = program.plane.clone();
    let (stop, mut stopped) = oneshot::channel();
    {
        let mut state = life.state.lock();
        state.phase = Phase::Up;
        state.registry = Some(plane.registry.clone());
        state.actors = Some(plane.supervisor.tree.clone());
        state.in_flight = Some(Arc::new(move || plane.in_flight_bytes()));
        state.stop = Some(stop);
    }
    let why = tokio::select! {
        biased;
        _ = &mut stopped => None,
        () = stopped_by_launcher.cancelled() => None,
        why = program.plane.ended() => Some(why),
    };
    match why {
        Some(why) => Phase::Ended(why),
        None => {
            program.close().await;
            Phase::Stopped
        }
    }
}

/// An error with its causes, in one line.
fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let more = error.to_string();
        if !text.contains(&more) {
            text = format!("{text}: {more}");
        }
        cause = error.source();
    }
    text
}

/// Counters and gauges by name and labels; for histograms, their count and sum.
fn flatten(registry: &Registry) -> BTreeMap<String, f64> {
    let mut all = BTreeMap::new();
    for family in registry.gather() {
        for metric in family.get_metric() {
            let labels: Vec<String> =
                metric.get_label().iter().map(|label| format!("{}=\"{}\"", label.name(), label.value())).collect();
            let labels = if labels.is_empty() { String::new() } else { format!("{{{}}}", labels.join(",")) };
            let name = family.name();
            match family.get_field_type() {
                MetricType::HISTOGRAM => {
                    all.insert(format!("{name}_count{labels}"), metric.get_histogram().get_sample_count() as f64);
                    all.insert(format!("{name}_sum{labels}"), metric.get_histogram().get_sample_sum());
                }
                MetricType::COUNTER => {
                    all.insert(format!("{name}{labels}"), metric.get_counter().get_value());
                }
                _ => {
                    all.insert(format!("{name}{labels}"), metric.get_gauge().get_value());
                }
            }
        }
    }
    all
}
