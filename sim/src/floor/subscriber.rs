//! Clients that exchange numbered messages by MQTT. Subscribers reconnect, sometimes without a DISCONNECT.

use std::collections::BTreeSet;

use millpond_client::mqtt::{Connection, MqttError, Options};
use millpond_core::time::Span;
use millpond_env::Env;
use rand::RngExt;

use super::{Floor, NodeAddresses, true_time};
use crate::{
    scenario::SubscriberSpec,
    site::USER,
    witness::{Chat, Message, Sent, Subscriber},
};

/// Pause before the next attempt when the node cannot be reached.
const PAUSE: Span = Span::from_millis(500);

/// One entry of the scenario: its number, and its node's addresses.
#[derive(Clone)]
struct Chatting {
    env: Env,
    floor: Floor,
    number: usize,
    spec: SubscriberSpec,
    addresses: NodeAddresses,
}

pub(super) fn start(env: &Env, floor: &Floor, spec: &SubscriberSpec, addresses: &NodeAddresses) {
    let subscriber = Subscriber { since: Sent::NEVER, received: BTreeSet::new() };
    let subscribers = vec![subscriber; spec.count as usize];
    let number = floor.with_witness(|witness| {
        witness.chats.push(Chat { node: spec.node.clone(), messages: Vec::new(), subscribers });
        witness.chats.len() - 1
    });
    let chatting =
        Chatting { env: env.clone(), floor: floor.clone(), number, spec: spec.clone(), addresses: addresses.clone() };
    env.spawn(chatting.clone().publish());
    (0..spec.count as usize).for_each(|at| env.spawn(chatting.clone().subscribe(at)));
}

impl Chatting {
    fn options(&self, name: &str, keep_session: bool) -> Options {
        Options {
            host: self.addresses.host.clone(),
            port: self.addresses.mqtt,
            client_id: format!("{name}-of-{}", self.number),
            user: Some(USER.to_owned()),
            password: Some(self.addresses.token.clone()),
            in_flight: 64,
            keep_session,
            ..Default::default()
        }
    }

    fn topic(&self) -> String {
        format!("chat/{}", self.number)
    }

    async fn publish(self) {
        let mut rng = self.env.rng(&format!("publisher/{}", self.number));
        let topic = self.topic().into();
        let mut connection = loop {
            match Connection::open(&self.env, self.options("publisher", false)).await {
                Ok(connection) => break connection,
                Err(_) => self.env.sleep(PAUSE).await,
            }
        };
        while !self.floor.is_closed() {
            let pause = self.spec.every.draw(&mut rng);
            if let Ok(Err(_)) = self.env.timeout(pause, self.note_acks(&mut connection)).await {
                while connection.reopen().await.is_err() && !self.floor.is_closed() {
                    self.env.sleep(PAUSE).await;
                }
            } else if !self.floor.is_quiet() && connection.session().has_room() {
                let message = Message { sent: true_time(&self.env), acked: Sent::NEVER };
                let number = self.floor.with_witness(|witness| {
                    let messages = &mut witness.chats[self.number].messages;
                    messages.push(message);
                    messages.len() - 1
                });
                let now = self.env.now();
                connection.session().publish(&topic, number.to_string().into(), number as u64, now);
            }
        }
    }

    async fn note_acks(&self, connection: &mut Connection) -> Result<(), MqttError> {
        loop {
            connection.pump().await?;
            let at = true_time(&self.env);
            for ack in connection.session().acks() {
                self.floor.with_witness(|witness| {
                    witness.chats[self.number].messages[ack.tag as usize].acked = at;
                });
            }
        }
    }

    async fn subscribe(self, at: usize) {
        let mut rng = self.env.rng(&format!("subscriber/{}/{at}", self.number));
        while !self.floor.is_closed() {
            if let Ok(mut connection) =
                Connection::open(&self.env, self.options(&format!("subscriber-{at}"), true)).await
            {
                connection.session().subscribe(&[self.topic()]);
                let connected = self.spec.connected.draw(&mut rng);
                let lost = self.env.timeout(connected, self.note_messages(&mut connection, at)).await.is_ok();
                if !lost && rng.random_bool(0.5) {
                    let _ = self.env.timeout(PAUSE, connection.close()).await;
                }
            }
            // At the end, all pending messages must arrive.
            let away = if self.floor.is_quiet() { PAUSE } else { self.spec.away.draw(&mut rng) };
            self.env.sleep(away).await;
        }
    }

    async fn note_messages(&self, connection: &mut Connection, at: usize) -> Result<(), MqttError> {
        loop {
            connection.pump().await?;
            let is_subscribed = connection.session().is_subscribed();
            let received: Vec<usize> = connection
                .session()
                .messages()
                .filter_map(|message| std::str::from_utf8(&message.payload).ok()?.parse().ok())
                .collect();
            let now = true_time(&self.env);
            self.floor.with_witness(|witness| {
                let subscriber = &mut witness.chats[self.number].subscribers[at];
                if is_subscribed {
                    subscriber.since = subscriber.since.min(now);
                }
                subscriber.received.extend(received);
            });
        }
    }
}
