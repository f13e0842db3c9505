//! A machine that publishes by MQTT. It keeps each message until a node has acknowledged it.

use std::collections::{BTreeMap, VecDeque};

use millpond_core::time::Span;
use millpond_env::{Env, Mono};

use super::AGAIN;
use crate::{
    company::{Machine, Message, Second, second_of},
    floor::{
        Floor, NodeAddresses,
        mqtt_client::{Client, Content, Heard},
        true_time,
    },
    oracle::Input,
    scenario::PlantSpec,
    witness::plant::{Published, Times},
};

/// It turns to the next node when its own has not responded for this long.
const PATIENCE: Span = Span::from_secs(8);
/// Between two readings of its past.
const PAST_EVERY: Second = 20 * 60;
/// Of its past, with each reading of the present: one shift.
const PAST_AT_ONCE: usize = 24;

pub(super) struct Sender {
    env: Env,
    floor: Floor,
    site: String,
    /// The first machine of a plant uses the clone of a node while there is one.
    uses_clones: bool,
    machine: Machine,
    every: Second,
    next: Second,
    has_measured: bool,
    past: VecDeque<Second>,
    nodes: VecDeque<NodeAddresses>,
    client: Client,
    /// Each with its position in the witness.
    waiting: VecDeque<(usize, Content)>,
    /// The messages as the oracle notes them, by their positions in the witness.
    unacknowledged: BTreeMap<usize, Input>,
}

impl Sender {
    pub fn new(
        env: &Env,
        floor: &Floor,
        spec: &PlantSpec,
        number: usize,
        machine: Machine,
        times: Times,
        mut nodes: Vec<NodeAddresses>,
    ) -> Sender {
        let home = number % nodes.len();
        nodes.rotate_left(home);
        let past = (times.past_start..times.start).step_by(PAST_EVERY as usize);
        Sender {
            env: env.clone(),
            floor: floor.clone(),
            site: spec.site.clone(),
            uses_clones: number == 0,
            client: Client::new(machine.name.clone(), String::new(), 1, false),
            machine,
            every: spec.every_s(),
            next: times.start + 1,
            has_measured: false,
            past: past.filter(|_| times.has_past()).collect(),
            nodes: nodes.into(),
            waiting: VecDeque::new(),
            unacknowledged: BTreeMap::new(),
        }
    }

    pub async fn run(mut self) {
        while !self.is_done() {
            self.measure();
            let node = self.node();
            if matches!(self.env.timeout(PATIENCE, self.client.open(&self.env, &node)).await, Ok(Some(_))) {
                self.publish(&node.host).await;
            }
            self.client.close();
            self.nodes.rotate_left(1);
            self.env.sleep(AGAIN).await;
        }
    }

    fn is_done(&self) -> bool {
        self.floor.is_closed() || self.floor.is_quiet() && self.waiting.is_empty() && !self.client.is_waiting()
    }

    fn node(&self) -> NodeAddresses {
        let clone = self.nodes.iter().find_map(|node| self.floor.clone_of(&node.host, true_time(&self.env)));
        clone.filter(|_| self.uses_clones).unwrap_or_else(|| self.nodes[0].clone())
    }

    /// Ends with the connection.
    async fn publish(&mut self, node: &str) {
        let mut silent_since: Mono = self.env.now();
        while !self.is_done() && self.node().host == node && self.env.now().since(silent_since) < PATIENCE {
            self.measure();
            while self.client.has_room()
                && let Some((number, content)) = self.waiting.pop_front()
            {
                self.client.publish_content(number, content);
            }
            match self.env.timeout(AGAIN, self.client.next()).await {
                Ok(None) => return,
                Ok(Some(Heard::Acknowledged(number))) => {
                    let acked = Some((node.to_owned(), true_time(&self.env)));
                    self.with_published(|all| all[number].acked = acked);
                    if let Some(input) = self.unacknowledged.remove(&number) {
                        self.floor.with_witness(|witness| witness.oracle.note_taken(true_time(&self.env), node, input));
                    }
                }
                Err(_) if self.client.is_waiting() => continue,
                Ok(Some(_)) | Err(_) => {}
            }
            silent_since = self.env.now();
        }
    }

    fn measure(&mut self) {
        while self.next <= second_of(self.env.wall()) && !self.floor.is_quiet() {
            for second in Vec::from_iter(self.past.drain(..PAST_AT_ONCE.min(self.past.len()))) {
                self.queue(self.machine.message(second, self.machine.common_tags(second, PAST_EVERY)));
            }
            for message in self.machine.messages(self.next, self.every, !self.has_measured) {
                self.queue(message);
            }
            self.has_measured = true;
            self.next += self.every;
        }
    }

    fn queue(&mut self, Message { topic, payload, is_retained, second, tags }: Message) {
        let number = self.with_published(|all| {
            all.push(Published { second, tags, acked: None });
            all.len() - 1
        });
        self.unacknowledged.insert(number, Input::Message { topic: topic.clone(), payload: payload.clone().into() });
        self.waiting.push_back((number, Content { topic, payload, is_retained }));
    }

    fn with_published<T>(&self, change: impl FnOnce(&mut Vec<Published>) -> T) -> T {
        let key = (self.site.clone(), self.machine.name.clone());
        self.floor.with_witness(|witness| change(witness.plants.published.entry(key).or_default()))
    }
}
