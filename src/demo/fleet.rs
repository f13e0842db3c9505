//! The fleets: simulated machines of each site that publish over MQTT at QoS 1. A third of a site's machines is connected
//! to each of its nodes, and fails over to the next when that does not respond.
//!
//! The connections take turns, and each publishes what its machines have measured since its last one. So the nodes, which share
//! one computer, commit one after the other and not for each reading.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;
use millpond_client::mqtt::{self, Connection, MqttError};
use millpond_core::{
    time::{Span, Timestamp},
    value::ValueType,
};
use millpond_env::{Env, Mono};
use millpond_sim::fleet::{FaultKind, Fleet, FleetSpec, PlannedFault, Reading};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::{
    Options, Shared, config,
    foreign::Foreign,
    mesh::{NAMES, OF_SITE, REMOTE, SITES, nodes_of, site_of},
    status::Machine,
};

/// Publishes in flight, of one node's machines.
const IN_FLIGHT: u16 = 2048;
/// While this many readings are queued, the machines hold theirs back and send them later with their timestamps.
const WAITING_MAX: usize = 50_000;
/// The readings of a connection's turn, unless it would then be shorter or longer than these limits.
const TURN_READINGS: i64 = 15;
const TURN_MIN: Span = Span::from_millis(2);
const TURN_MAX: Span = Span::from_millis(250);
const RETRY: Span = Span::from_millis(100);
/// A restarted node gets this long to find its peers before its machines return.
const SETTLED: Span = Span::from_secs(3);
/// How long the end waits for acknowledgements.
const DRAIN_TIMEOUT: Span = Span::from_secs(20);
/// The machine that breaks.
pub const BREAKS: &str = "press-0001";
const BREAKS_AT: Span = Span::from_secs(10);
const REPAIRED_AT: Span = Span::from_secs(30);

/// The machines of a site, and the queues for their readings.
#[derive(Debug)]
pub struct Machines {
    site: usize,
    fleet: Fleet,
    foreign: Foreign,
    begun: (Mono, Timestamp),
    turn: Span,
    lines: Vec<mpsc::UnboundedSender<Vec<Measured>>>,
    status: Shared,
}

/// Something to be published.
#[derive(Debug)]
enum Measured {
    Reading(Box<Reading>),
    /// The number of the machine in its site, and the payload.
    Foreign(u32, String),
}

impl Measured {
    fn machine(&self) -> u32 {
        match self {
            Measured::Reading(reading) => reading.machine,
            Measured::Foreign(machine, _) => *machine,
        }
    }
}

/// The machines with one home node, and their connection.
#[derive(Debug)]
pub struct FleetConnection {
    connection: Connection,
    home: usize,
    /// The node that they are connected to now.
    at: usize,
    addresses: Vec<(String, u16)>,
    /// The number of the site's first machine.
    first: usize,
    /// Topics of the site's machines, by their number there.
    topics: Arc<[Arc<str>]>,
    source: mpsc::UnboundedReceiver<Vec<Measured>>,
    waiting: VecDeque<Measured>,
    status: Shared,
}

/// Connects the machines of all sites with the nodes behind these addresses.
///
/// # Errors
/// When a node rejects their login.
pub async fn open(
    env: &Env,
    options: &Options,
    addresses: &[(String, u16)],
    token: &str,
    status: &Shared,
) -> Result<(Vec<Machines>, Vec<FleetConnection>), MqttError> {
    let begun = (env.now(), env.wall());
    let turn = Span(Span::from_secs(TURN_READINGS).0 / i64::from(options.rate.max(1))).clamp(TURN_MIN, TURN_MAX);
    let (mut machines, mut lines) = (Vec::new(), Vec::new());
    for site in 0..SITES.len() {
        let fleet = Fleet::new(options.seed.wrapping_add(site as u64), spec(options, site, begun.1));
        let first = status.lock().machines.len();
        status.lock().machines.extend(fleet.machines().map(|(name, kind, _)| {
            let metric = kind.metrics().iter().find(|metric| metric.value_type == ValueType::F64);
            Machine { site, name: name.to_owned(), metric: metric.map_or("", |metric| metric.name), acked: 0 }
        }));
        let foreign = Foreign::new(site, begun.1);
        status.lock().machines.extend(foreign.devices().iter().map(|device| Machine {
            site,
            name: device.name.clone(),
            metric: device.metric,
            acked: 0,
        }));
        let topics = fleet.machines().map(|(name, _, _)| Arc::from(format!("devices/{name}/telemetry")));
        let topics: Arc<[Arc<str>]> =
            topics.chain(foreign.devices().iter().map(|device| Arc::from(&*device.topic))).collect();
        let mut senders = Vec::new();
        for home in nodes_of(site) {
            let (host, port) = addresses[home].clone();
            let login = mqtt::Options {
                host,
                port,
                client_id: format!("{}-{}", config::FLEET_USER, NAMES[home]),
                user: Some(config::FLEET_USER.to_owned()),
                password: Some(token.to_owned()),
                in_flight: IN_FLIGHT,
                ..Default::default()
            };
            let connection = Connection::open(env, login).await?;
            let (sender, source) = mpsc::unbounded_channel();
            senders.push(sender);
            let (addresses, topics, status) = (addresses.to_vec(), topics.clone(), status.clone());
            let waiting = VecDeque::new();
            lines.push(FleetConnection {
                connection,
                home,
                at: home,
                addresses,
                first,
                topics,
                source,
                waiting,
                status,
            });
        }
        machines.push(Machines { site, fleet, foreign, begun, turn, lines: senders, status: status.clone() });
    }
    Ok((machines, lines))
}

impl Machines {
    /// Measures until `stopping`.
    pub async fn run(mut self, env: Env, stopping: CancellationToken) {
        // The machine that breaks is in the first site.
        let mut told = (self.site > 0, self.site > 0);
        let mut stepped = Vec::new();
        let first = self.fleet.machines().count();
        let mut gathered: [Vec<Measured>; OF_SITE] = Default::default();
        // The sites alternate.
        let mut due = env.now().after(Span(self.turn.0 * self.site as i64));
        for line in (0..OF_SITE).cycle() {
            if stopping.run_until_cancelled(env.clock.timer(due)).await.is_none() {
                break;
            }
            due = due.after(Span(self.turn.0 * SITES.len() as i64));
            let now = env.now();
            self.tell_of_fault(now, &mut told);
            if self.status.lock().waiting[nodes_of(self.site)].iter().sum::<usize>() < WAITING_MAX {
                // The wall time at the start, plus the monotonic time since.
                let wall = self.begun.1.saturating_add(now.since(self.begun.0));
                self.fleet.step(wall, &mut stepped);
                let foreign = self.foreign.step(wall).into_iter();
                let foreign = foreign.map(|(at, payload)| Measured::Foreign((first + at) as u32, payload));
                for measured in stepped.drain(..).map(|reading| Measured::Reading(Box::new(reading))).chain(foreign) {
                    gathered[measured.machine() as usize % OF_SITE].push(measured);
                }
            }
            let _ = self.lines[line].send(std::mem::take(&mut gathered[line]));
        }
        for (line, readings) in self.lines.iter().zip(gathered) {
            let _ = line.send(readings);
        }
    }

    fn tell_of_fault(&self, now: Mono, told: &mut (bool, bool)) {
        let since = now.since(self.begun.0);
        if !told.0 && since >= BREAKS_AT {
            told.0 = true;
            self.status.lock().say(now, format!("machine {BREAKS}: a bearing begins to fail"));
        }
        if !told.1 && since >= REPAIRED_AT {
            told.1 = true;
            self.status.lock().say(now, format!("machine {BREAKS}: the bearing is replaced"));
        }
    }
}

impl FleetConnection {
    /// Publishes until the machines have ended and everything is acknowledged, or until the timeout.
    pub async fn run(mut self, env: Env) {
        let mut give_up = None;
        loop {
            let now = env.now();
            let ended = self.take_readings();
            if ended {
                let until = *give_up.get_or_insert(now.after(DRAIN_TIMEOUT));
                let done = self.waiting.is_empty() && self.connection.session().in_flight() == 0;
                if done || now >= until {
                    return;
                }
            }
            let returns = !ended && self.may_return(now);
            if !returns {
                self.publish(now);
            } else if self.connection.session().in_flight() == 0 {
                self.turn_to(&env, self.home, "returned to").await;
            }
            let outcome = tokio::select! {
                biased;
                outcome = self.connection.pump() => outcome,
                readings = self.source.recv(), if !ended => {
                    self.waiting.extend(readings.into_iter().flatten());
                    Ok(())
                }
                () = env.sleep(RETRY), if ended || returns => Ok(()),
            };
            self.count_acks(env.now());
            if let Err(error) = outcome {
                self.fail_over(&env, error).await;
            }
        }
    }

    /// `true` when no more will come.
    fn take_readings(&mut self) -> bool {
        loop {
            match self.source.try_recv() {
                Ok(readings) => self.waiting.extend(readings),
                Err(mpsc::error::TryRecvError::Empty) => return false,
                Err(mpsc::error::TryRecvError::Disconnected) => return true,
            }
        }
    }

    /// Whether the machines' own node has been back for a while.
    fn may_return(&self, now: Mono) -> bool {
        let up_since = self.status.lock().nodes[self.home].up_since;
        self.at != self.home && up_since.is_some_and(|since| now.since(since) >= SETTLED)
    }

    fn publish(&mut self, now: Mono) {
        let mut published = 0;
        let mut text = String::with_capacity(256);
        while self.connection.session().has_room() {
            let Some(measured) = self.waiting.pop_front() else { break };
            let machine = measured.machine();
            let payload = match measured {
                Measured::Reading(reading) => {
                    text.clear();
                    reading.write_json(None, &mut text);
                    Bytes::copy_from_slice(text.as_bytes())
                }
                Measured::Foreign(_, payload) => payload.into(),
            };
            self.connection.session().publish(&self.topics[machine as usize], payload, u64::from(machine), now);
            published += 1;
        }
        let mut status = self.status.lock();
        status.published += published;
        status.waiting[self.home] = self.waiting.len();
    }

    fn count_acks(&mut self, now: Mono) {
        let mut status = self.status.lock();
        for ack in self.connection.session().acks() {
            status.acked(now, ack.published, self.first + ack.tag as usize, self.at);
        }
        status.tick(now);
    }

    /// One attempt at the next node. The caller's loop retries.
    async fn fail_over(&mut self, env: &Env, error: MqttError) {
        {
            let (home, at) = (NAMES[self.home], NAMES[self.at]);
            let mut status = self.status.lock();
            if status.lines[self.home].take().is_some() {
                status.say(
                    env.now(),
                    format!("the machines of {home} lost the connection to {at} ({error}); they keep unacknowledged readings"),
                );
            }
        }
        env.sleep(RETRY).await;
        let nodes = nodes_of(site_of(self.home));
        self.turn_to(env, nodes.start + (self.at + 1 - nodes.start) % OF_SITE, "moved to").await;
    }

    async fn turn_to(&mut self, env: &Env, to: usize, how: &str) {
        self.at = to;
        let (host, port) = &self.addresses[to];
        self.connection.turn_to(host, *port);
        if self.connection.reopen().await.is_ok() {
            let again = self.connection.session().in_flight();
            let mut status = self.status.lock();
            status.lines[self.home] = Some(to);
            status.reconnects += 1;
            let (home, at) = (NAMES[self.home], NAMES[to]);
            status.say(env.now(), format!("the machines of {home} {how} {at}, and resend {again} readings"));
        }
    }
}

/// The machines of a site: all sites' machines measure equally often.
fn spec(options: &Options, site: usize, start: Timestamp) -> FleetSpec {
    let machines = options.machines_of(site);
    let all: u32 = (0..SITES.len()).map(|site| options.machines_of(site)).sum();
    let period = 1e9 * f64::from(all) / f64::from(options.rate.max(1));
    let worn = PlannedFault {
        device: BREAKS.to_owned(),
        kind: FaultKind::BearingWear,
        at: BREAKS_AT,
        repaired: REPAIRED_AT,
        ramp: Span::from_secs(4),
    };
    FleetSpec {
        prefix: if site == REMOTE { format!("{}-", SITES[site]) } else { String::new() },
        start,
        period: Span((period as i64).max(1)),
        jitter: 0.02,
        planned: if site == REMOTE { Vec::new() } else { vec![worn] },
        ..FleetSpec::mixed(machines)
    }
}
