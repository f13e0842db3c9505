//! A host application for Sparkplug B.

use std::{collections::BTreeSet, convert::Infallible, sync::Arc};

use anyhow::Result;
use millpond_client::mqtt::Options;
use millpond_core::{dead_letter::Reason, time::Span};
use millpond_macros::boxed_async;
use millpond_payload::Datum;
use millpond_query::Json;
use prost::Message;
use serde_json::json;

use super::{
    Settings,
    devices::Devices,
    host::{Effect, Host},
};
use crate::{
    Node,
    address::connect_mqtt,
    sources::changes::Arrival,
    sparkplug::{Metric, NAMESPACE, Payload, REBIRTH, will},
    supervisor::{Connector, Status},
};

const TICK: Span = Span::from_millis(500);
const REORDER_TIMEOUT: Span = Span::from_secs(2);

pub struct Sparkplug {
    node: Arc<Node>,
    settings: Settings,
    host: Host,
}

impl Sparkplug {
    pub fn new(node: Arc<Node>, settings: Settings) -> Sparkplug {
        Sparkplug { node, settings, host: Host::default() }
    }
}

#[boxed_async]
impl Connector for Sparkplug {
    async fn run(&mut self, status: &mut Status) -> Result<Infallible> {
        let mut devices = Devices::new(&self.node, &self.settings);
        let Sparkplug { node, settings: Settings { name, url, login, groups, reorder_timeout, .. }, host } = self;
        let (env, state_topic) = (&node.env, format!("{NAMESPACE}/STATE/{name}"));
        let since = env.wall().as_millis();
        let state = |online: bool| json!({ "online": online, "timestamp": since }).to_string();
        let (client_id, will) =
            (format!("millpond-{}-{name}", node.settings.node), will(&state_topic, state(false).into(), true));
        let options = Options { client_id, is_watchful: true, will, in_flight: u16::MAX, ..Options::default() };
        let mut client = connect_mqtt(env, url, login, options).await?;
        client.session().subscribe(&match &groups[..] {
            [] => vec![format!("{NAMESPACE}/#")],
            groups => {
                groups.iter().map(|group| format!("{NAMESPACE}/{group}/#")).chain([state_topic.clone()]).collect()
            }
        });
        client.session().publish_retained(&state_topic, state(true).as_bytes(), env.now());
        let (mut effects, mut tick_at) = (host.reconnect(), env.now());
        loop {
            for message in env.timeout(TICK, client.receive()).await.unwrap_or(Ok(Vec::new()))? {
                if message.retain {
                    continue;
                }
                // The will of an earlier connection can come late.
                if *message.topic == state_topic
                    && serde_json::from_slice(&message.payload).is_ok_and(|state: Json| state["online"] == false)
                {
                    client.session().publish_retained(&state_topic, state(true).as_bytes(), env.now());
                }
                effects.extend(host.receive(&message.topic, &message.payload, env.now()));
            }
            let is_tick = env.now() >= tick_at;
            if is_tick {
                tick_at = env.now().after(TICK);
                effects.extend(host.tick(reorder_timeout.unwrap_or(REORDER_TIMEOUT), env.now()));
            }
            for effect in effects.drain(..) {
                match effect {
                    Effect::Born(device, content) => devices.report(device, content, Arrival::First).await,
                    Effect::Data(device, content) => devices.report(device, content, Arrival::Change).await,
                    Effect::Died(device) => devices.died(&device, BTreeSet::new()).await?,
                    Effect::NodeDied(name) => {
                        let of_node = devices.of_node(&name).await?;
                        devices.died(&name, of_node).await?;
                    }
                    Effect::Reborn(name, born) => {
                        let of_node = devices.of_node(&name).await?;
                        for device in of_node.difference(&born) {
                            if devices.end(device, false).await {
                                devices.intake.warns(device, "is offline");
                            }
                        }
                    }
                    Effect::Reject(device, why, payload) => {
                        devices.intake.reject(&device, Reason::Malformed, why.into(), &payload)
                    }
                    Effect::Rebirth(topic) => {
                        let now = env.wall().as_millis() as u64;
                        let metrics = vec![Metric::new(REBIRTH, Datum::Bool(true), now)];
                        let request = Payload { timestamp: Some(now), metrics, ..Payload::default() };
                        client.session().publish_at_most_once(&topic, &request.encode_to_vec());
                    }
                }
            }
            if is_tick && client.session().is_confirmed() {
                devices.repeat();
            }
            devices.submit().await?;
            if client.session().is_subscribed() {
                status.up().await;
            }
        }
    }
}
