//! Clients that exchange numbered messages by MQTT. They reconnect, sometimes without a DISCONNECT, and may change
//! their node when they do.

use std::collections::BTreeMap;

use millpond_core::time::Span;
use millpond_env::Env;
use rand::RngExt;

use super::{
    Floor, NodeAddresses,
    mqtt_client::{Client, Heard},
    true_time,
};
use crate::{
    scenario::{SubscriberSpec, Subscription},
    witness::{Chat, Login, Message, Sent, Subscriber},
};

/// Pause before the next attempt when a node cannot be reached.
const PAUSE: Span = Span::from_millis(500);
/// How long a client waits for a login, and the publisher for an acknowledgement.
const PATIENCE: Span = Span::from_secs(10);

/// One entry of the scenario, with its number.
#[derive(Clone)]
struct Chatting {
    env: Env,
    floor: Floor,
    number: usize,
    spec: SubscriberSpec,
    /// Its nodes in the order in which clients try them.
    nodes: Vec<(String, NodeAddresses)>,
}

/// The MQTT client identifier of a group's publisher (`None`) or of one of its subscribers.
pub fn client_id(group: usize, subscriber: Option<usize>) -> String {
    match subscriber {
        Some(number) => format!("subscriber-{number}-of-{group}"),
        None => format!("publisher-of-{group}"),
    }
}

pub fn chat_topic(group: usize) -> String {
    format!("chat/{group}")
}

pub(super) fn start(env: &Env, floor: &Floor, spec: &SubscriberSpec, addresses: &BTreeMap<String, NodeAddresses>) {
    let subscriber = Subscriber { since: Sent::NEVER, logins: Vec::new(), received: Vec::new() };
    let subscribers = vec![subscriber; spec.count as usize];
    let number = floor.with_witness(|witness| {
        witness.chats.push(Chat { subscribers, ..Chat::default() });
        witness.chats.len() - 1
    });
    let nodes = spec.nodes().filter_map(|node| Some((node.clone(), addresses.get(node)?.clone()))).collect();
    let chatting = Chatting { env: env.clone(), floor: floor.clone(), number, spec: spec.clone(), nodes };
    env.spawn(chatting.clone().publish());
    (0..spec.count as usize).for_each(|at| env.spawn(chatting.clone().subscribe(at)));
}

impl Chatting {
    fn subscriber(&self, at: usize) -> Client {
        let filter = match self.spec.subscription {
            Subscription::Shared => format!("$share/group/{}", chat_topic(self.number)),
            Subscription::Persistent | Subscription::Clean => chat_topic(self.number),
        };
        Client::new(
            client_id(self.number, Some(at)),
            filter,
            self.spec.qos,
            self.spec.subscription != Subscription::Clean,
        )
    }

    fn note<T>(&self, change: impl FnOnce(&mut Chat) -> T) -> T {
        self.floor.with_witness(|witness| change(&mut witness.chats[self.number]))
    }

    fn note_login(&self, subscriber: usize, change: impl FnOnce(&mut Login)) {
        self.note(|chat| chat.subscribers[subscriber].logins.last_mut().map(change));
    }

    /// Tries the nodes from `turn` on until one accepts the client, and sets `turn` for the next time. `None` at the end
    /// of the run.
    async fn log_in(&self, client: &mut Client, turn: &mut usize) -> Option<Login> {
        let began = true_time(&self.env);
        for (at, (node, addresses)) in self.nodes.iter().enumerate().cycle().skip(*turn) {
            client.close();
            if self.floor.is_closed() {
                break;
            }
            if let Ok(Some(has_session)) = self.env.timeout(PATIENCE, client.open(&self.env, addresses)).await {
                *turn = if self.spec.roams { at + 1 } else { *turn };
                return Some(Login {
                    began,
                    at: true_time(&self.env),
                    node: node.clone(),
                    has_session,
                    subscribed: Sent::NEVER,
                    ended: Sent::NEVER,
                });
            }
            self.env.sleep(PAUSE).await;
        }
        None
    }

    async fn publish(self) {
        let mut rng = self.env.rng(&format!("publisher/{}", self.number));
        // QoS 2 holds only within a session.
        let mut client =
            Client::new(client_id(self.number, None), chat_topic(self.number), self.spec.qos, self.spec.qos == 2);
        let mut turn = 0;
        while let Some(login) = self.log_in(&mut client, &mut turn).await {
            self.note(|chat| chat.logins.push(login));
            let mut heard = self.env.now();
            let leaves = self.spec.roams.then(|| heard.after(self.spec.connected.draw(&mut rng)));
            while !self.floor.is_closed() && self.env.now().since(heard) < PATIENCE {
                let acknowledgements = async {
                    while let Some(Heard::Acknowledged(number)) = client.next().await {
                        let now = true_time(&self.env);
                        self.note(|chat| chat.messages[number].acked = chat.messages[number].acked.min(now));
                        heard = self.env.now();
                    }
                };
                let is_lost = self.env.timeout(self.spec.every.draw(&mut rng), acknowledgements).await.is_ok();
                if is_lost || leaves.is_some_and(|at| at <= self.env.now()) {
                    break;
                }
                if !client.is_waiting() {
                    heard = self.env.now();
                }
                if !self.floor.is_quiet() && client.has_room() {
                    let message = Message { sent: true_time(&self.env), acked: Sent::NEVER };
                    client.publish(self.note(|chat| {
                        chat.messages.push(message);
                        chat.messages.len() - 1
                    }));
                }
            }
        }
    }

    async fn subscribe(self, at: usize) {
        let mut rng = self.env.rng(&format!("subscriber/{}/{at}", self.number));
        if let Some(begins) = self.spec.begins {
            self.env.sleep(begins.draw(&mut rng)).await;
        }
        let mut client = self.subscriber(at);
        let mut turn = at + 1;
        let mut is_subscribed = false;
        while let Some(login) = self.log_in(&mut client, &mut turn).await {
            // It relies on the subscription in its session.
            is_subscribed &= login.has_session;
            if !is_subscribed {
                client.subscribe();
            }
            self.note(|chat| chat.subscribers[at].logins.push(login));
            let messages = async {
                while let Some(heard) = client.next().await {
                    let now = true_time(&self.env);
                    if let Heard::Received(number) = heard {
                        self.note(|chat| chat.subscribers[at].received.push((now, number)));
                    } else {
                        is_subscribed = true;
                        self.note(|chat| chat.subscribers[at].since = chat.subscribers[at].since.min(now));
                        self.note_login(at, |login| login.subscribed = now);
                    }
                }
            };
            let is_lost = self.env.timeout(self.spec.connected.draw(&mut rng), messages).await.is_ok();
            self.note_login(at, |login| login.ended = true_time(&self.env));
            if !is_lost && rng.random_bool(0.5) {
                let _ = self.env.timeout(PAUSE, client.say_goodbye()).await;
            }
            client.close();
            // At the end, all pending messages must arrive.
            let away = if self.floor.is_quiet() { PAUSE } else { self.spec.away.draw(&mut rng) };
            self.env.sleep(away).await;
        }
    }
}
