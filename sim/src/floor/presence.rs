//! Machines that publish a retained status, and have a will that replaces it.
//!
//! A status is a number: twice that of the machine, plus one if it is online.

use std::collections::BTreeMap;

use millpond_core::time::Span;
use millpond_env::Env;

use super::{
    Floor, NodeAddresses,
    mqtt_client::{Client, Heard, KEEP_ALIVE_S},
    true_time,
};
use crate::{
    scenario::PresenceSpec,
    witness::{Login, Machine, Presence, Sent},
};

/// Pause before the next attempt when a node cannot be reached.
const PAUSE: Span = Span::from_millis(500);
/// How long a client waits for a response.
const PATIENCE: Span = Span::from_secs(KEEP_ALIVE_S as i64);
const PING_EVERY: Span = Span::from_secs(4);
/// How long a new subscriber collects retained messages.
const COLLECTS_FOR: Span = Span::from_secs(3);

/// One entry of the scenario, with its number.
#[derive(Clone)]
struct Group {
    env: Env,
    floor: Floor,
    number: usize,
    spec: PresenceSpec,
    nodes: Vec<NodeAddresses>,
}

/// The MQTT client identifier of a machine.
pub fn machine_id(group: usize, machine: usize) -> String {
    format!("machine-{machine}-of-{group}")
}

pub(super) fn start(env: &Env, floor: &Floor, spec: &PresenceSpec, addresses: &BTreeMap<String, NodeAddresses>) {
    let machines = vec![Machine::default(); spec.count as usize];
    let number = floor.with_witness(|witness| {
        witness.presences.push(Presence { machines, ..Presence::default() });
        witness.presences.len() - 1
    });
    let nodes: Vec<NodeAddresses> = spec.nodes.iter().filter_map(|node| addresses.get(node)).cloned().collect();
    let group = Group { env: env.clone(), floor: floor.clone(), number, spec: spec.clone(), nodes };
    for machine in 0..spec.count as usize {
        env.spawn(group.clone().come_and_go(machine));
    }
    for node in &group.nodes {
        env.spawn(group.clone().look(node.clone()));
    }
}

impl Group {
    fn note<T>(&self, change: impl FnOnce(&mut Presence) -> T) -> T {
        self.floor.with_witness(|witness| change(&mut witness.presences[self.number]))
    }

    async fn come_and_go(self, machine: usize) {
        let mut rng = self.env.rng(&format!("machine/{}/{machine}", self.number));
        let stays = machine.is_multiple_of(2);
        for node in self.nodes.iter().cycle().skip(machine) {
            if self.floor.is_closed() || self.floor.is_quiet() && !stays {
                return;
            }
            let topic = format!("status/{}/{machine}", self.number);
            let mut client = Client::with_will(machine_id(self.number, machine), topic, 2 * machine);
            let began = true_time(&self.env);
            let Ok(Some(has_session)) = self.env.timeout(PATIENCE, client.open(&self.env, node)).await else {
                drop(client);
                self.env.sleep(PAUSE).await;
                continue;
            };
            let at = true_time(&self.env);
            let login =
                Login { began, at, node: node.host.clone(), has_session, subscribed: Sent::NEVER, ended: Sent::NEVER };
            self.note(|presence| presence.machines[machine].logins.push(login));
            client.publish(2 * machine + 1);
            let leaves = self.env.now().after(self.spec.connected.draw(&mut rng));
            let wants_to_stay = || if self.floor.is_quiet() { stays } else { self.env.now() < leaves };
            while wants_to_stay() && self.keep_alive(&mut client, machine).await {}
            drop(client);
            let ended = true_time(&self.env);
            self.note(|presence| presence.machines[machine].logins.last_mut().map(|login| login.ended = ended));
            self.env.sleep(if self.floor.is_quiet() { PAUSE } else { self.spec.away.draw(&mut rng) }).await;
        }
    }

    /// Exchanges one ping. Returns whether the connection is still there.
    async fn keep_alive(&self, client: &mut Client, machine: usize) -> bool {
        client.ping();
        let pong = async {
            loop {
                match client.next().await? {
                    Heard::Pong => return Some(()),
                    _ => self.note(|presence| presence.machines[machine].announced.push(true_time(&self.env))),
                }
            }
        };
        let is_alive = matches!(self.env.timeout(PATIENCE, pong).await, Ok(Some(())));
        if is_alive {
            // The acknowledgement of the status may follow the pong.
            let listen = async {
                while client.next().await.is_some() {
                    self.note(|presence| presence.machines[machine].announced.push(true_time(&self.env)));
                }
                std::future::pending::<()>().await;
            };
            let _ = self.env.timeout(PING_EVERY, listen).await;
        }
        is_alive
    }

    /// Subscribes at a node shortly before the end, and records the retained messages.
    async fn look(self, node: NodeAddresses) {
        let looked = self.floor.until_last_look(&self.env).await;
        let id = format!("screen-of-{}-at-{}", self.number, node.host);
        let mut client = Client::new(id, format!("status/{}/+", self.number), 1, false);
        let mut seen = None;
        let collect = async {
            client.open(&self.env, &node).await?;
            client.subscribe();
            while let Some(heard) = client.next().await {
                let statuses: &mut BTreeMap<usize, bool> = seen.get_or_insert_default();
                if let Heard::Received(status) = heard {
                    statuses.insert(status / 2, status % 2 == 1);
                }
            }
            Some(())
        };
        let _ = self.env.timeout(COLLECTS_FOR, collect).await;
        self.note(|presence| {
            presence.looked = looked;
            presence.seen.insert(node.host, seen);
        });
    }
}
