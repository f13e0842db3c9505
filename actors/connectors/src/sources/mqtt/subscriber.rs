//! Subscribes to another broker.

use std::{convert::Infallible, sync::Arc};

use anyhow::Result;
use millpond_client::mqtt::Options;
use millpond_core::admission::Sender;
use millpond_gateway::mqtt::Topics;
use millpond_macros::boxed_async;

use super::Settings;
use crate::{
    Node,
    address::connect_mqtt,
    sources::intake::Intake,
    supervisor::{Connector, Status},
};

pub struct Subscriber(pub Arc<Node>, pub Settings);

#[boxed_async]
impl Connector for Subscriber {
    async fn run(&mut self, status: &mut Status) -> Result<Infallible> {
        let Subscriber(node, Settings { name, url, login, client_id, topics }) = self;
        let client_id = client_id.clone().unwrap_or_else(|| format!("millpond-{}-{name}", node.settings.node));
        let options =
            Options { client_id, is_watchful: true, keep_session: true, manual_acks: true, ..Options::default() };

        let (topics, mut intake) = (Topics::new(topics), Intake::new(node, "mqtt", name));
        let mut client = connect_mqtt(&node.env, url, login, options).await?;
        intake.source.sender = Some(Sender::default());
        client.session().subscribe(&topics.filters());
        loop {
            let messages = client.receive().await?;
            // Retained messages are old, and come again with each subscription.
            for message in messages.iter().filter(|message| !message.retain) {
                let Some(address) = topics.address(&message.topic, name, name) else { continue };
                if !message.payload.is_empty() || address.takes_empty(&node.services.ingest.conventions()) {
                    intake.message(&message.topic, &message.payload, &address).await?;
                }
            }
            intake.store().await?;
            messages.iter().for_each(|message| client.session().acknowledge(message));
            status.up().await;
        }
    }
}
