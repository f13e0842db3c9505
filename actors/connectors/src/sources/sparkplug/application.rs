//! A host application for Sparkplug B.

use std::{convert::Infallible, sync::Arc};

use anyhow::Result;
use async_trait::async_trait;
use millpond_client::mqtt::Options;
use millpond_core::dead_letter::Reason;
use millpond_payload::Datum;
use millpond_query::Json;
use prost::Message;
use serde_json::json;

use super::{
    Settings,
    host::{Effect, Host},
    repeats::Repeats,
};
use crate::{
    Node,
    address::connect_mqtt,
    sources::intake::Intake,
    sparkplug::{Metric, NAMESPACE, Payload, REBIRTH, will},
    supervisor::{Connector, Status},
};

pub struct Sparkplug(pub Arc<Node>, pub Settings);

#[async_trait]
impl Connector for Sparkplug {
    async fn run(&mut self, status: &mut Status) -> Result<Infallible> {
        let Sparkplug(node, Settings { name, url, login, groups }) = self;
        let (env, state_topic) = (&node.env, format!("{NAMESPACE}/STATE/{name}"));
        let since = env.wall().as_millis();
        let state = |online: bool| json!({ "online": online, "timestamp": since }).to_string();
        let (client_id, will) =
            (format!("millpond-{}-{name}", node.settings.node), will(&state_topic, state(false).into(), true));
        let options = Options { client_id, will, in_flight: u16::MAX, ..Options::default() };
        let mut client = connect_mqtt(env, url, login, options).await?;
        client.session().subscribe(&match &groups[..] {
            [] => vec![format!("{NAMESPACE}/#")],
            groups => {
                groups.iter().map(|group| format!("{NAMESPACE}/{group}/#")).chain([state_topic.clone()]).collect()
            }
        });
        client.session().publish_retained(&state_topic, state(true).as_bytes(), env.now());
        let (mut host, mut intake) = (Host::default(), Intake::new(node, "sparkplug", name));
        loop {
            let mut repeats = Repeats::default();
            for message in client.receive().await? {
                if message.retain {
                    continue;
                }
                // The will of an earlier connection can come late.
                if *message.topic == state_topic
                    && serde_json::from_slice(&message.payload).is_ok_and(|state: Json| state["online"] == false)
                {
                    client.session().publish_retained(&state_topic, state(true).as_bytes(), env.now());
                }
                for effect in host.receive(&message.topic, &message.payload, env.now()) {
                    match effect {
                        Effect::Store(device, readings) => intake.readings(&device, &readings),
                        Effect::StoreOnce(device, readings) => repeats.add(&device, readings),
                        Effect::Reject(device, why) => {
                            intake.reject(&device, Reason::Malformed, why.into(), &message.payload)
                        }
                        Effect::Rebirth(topic) => {
                            let now = env.wall().as_millis() as u64;
                            let metrics = vec![Metric::new(REBIRTH, Datum::Bool(true), now)];
                            let request = Payload { timestamp: Some(now), metrics, ..Payload::default() };
                            client.session().publish_at_most_once(&topic, &request.encode_to_vec());
                        }
                    }
                }
            }
            repeats.add_missing(node, &mut intake).await?;
            intake.submit().await?;
            status.up().await;
        }
    }
}
