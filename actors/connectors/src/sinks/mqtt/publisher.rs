//! Publishes to another broker with QoS 1.

use anyhow::Result;
use async_trait::async_trait;
use millpond_client::{
    http::escape,
    mqtt::{Connection, Options},
};

use super::{MqttService, Settings};
use crate::{
    address::{Address, MQTT, connect_mqtt},
    sinks::{
        Load, Rejected, Setup, Sink, arrays,
        format::{Encode, Format},
        load::Message,
    },
    within,
};

pub struct Mqtt {
    pub setup: Setup,
    pub settings: Settings,
    pub connection: Option<Connection>,
}

#[async_trait]
impl Sink for Mqtt {
    fn encoding(&self) -> Encode {
        self.settings.format.encoding()
    }

    async fn deliver(&mut self, load: &Load) -> Result<Rejected> {
        // Services close the connection of a client that exceeds their limits.
        let (in_flight_max, bytes_max) = match self.settings.preset {
            Some(MqttService::AwsIotCore) => (100, 128_000),
            Some(MqttService::AzureIotHub) => (16, 255_000),
            None => (2048, usize::MAX),
        };
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => connect(&self.setup, &self.settings, in_flight_max).await?,
        };
        let (setup, settings, mut rejected) = (&self.setup, &self.settings, Rejected::default());
        let fitting = load.messages().filter(|message| {
            let fits = message.body.len() + "[]".len() <= bytes_max;
            if !fits {
                rejected.add(message.key, format!("it has more than {bytes_max} bytes"));
            }
            fits
        });
        // For Azure, the topic has the key of the first item.
        let group_of = |message: &Message<'_>| match settings.preset {
            Some(MqttService::AzureIotHub) => message.class.name().to_owned(),
            _ => topic(setup, settings, message),
        };
        let messages: Vec<_> = match settings.items_per_message {
            Some(items_max) => {
                let arrays = arrays::join(fitting, group_of, items_max.into(), bytes_max);
                arrays.iter().map(|array| (topic(setup, settings, &array.items[0]), array.body())).collect()
            }
            None => fitting.map(|message| (topic(setup, settings, &message), message.body)).collect(),
        };
        let publish = async {
            let now = setup.node.env.now();
            for (topic, body) in &messages {
                while !connection.session().publish_unkept(topic, body, 0, now) {
                    connection.receive().await?;
                }
            }
            while connection.session().in_flight() > 0 {
                connection.receive().await?;
            }
            Ok(())
        };
        within(&setup.node.env, load.timeout(), publish).await?;
        self.connection = Some(connection);
        Ok(rejected)
    }

    async fn idle(&mut self) {
        while let Some(connection) = &mut self.connection {
            if connection.receive().await.is_err() {
                self.connection = None;
            }
        }
    }
}

async fn connect(setup: &Setup, settings: &Settings, in_flight: u16) -> Result<Connection> {
    let client_id = setup.client_id();
    let mut login = setup.spec.login.clone();
    if settings.preset == Some(MqttService::AzureIotHub) {
        let hub = &Address::parse(&setup.spec.target, MQTT)?.servers[0].0;
        login.user.get_or_insert_with(|| format!("{hub}/{client_id}/?api-version=2021-04-12"));
    }
    connect_mqtt(&setup.node.env, &setup.spec.target, &login, Options { client_id, in_flight, ..Options::default() })
        .await
}

fn topic(setup: &Setup, settings: &Settings, message: &Message<'_>) -> String {
    if settings.preset == Some(MqttService::AzureIotHub) {
        // A device has one topic, which ends with the properties of the message.
        let content = if settings.format == Format::Json { "&$.ct=application%2Fjson&$.ce=utf-8" } else { "" };
        let (id, class) = (escape(message.key), message.class.name());
        return format!("devices/{}/messages/events/$.mid={id}&class={class}{content}", setup.client_id());
    }
    message.topic(settings.topic.as_deref().unwrap_or("millpond/{site}/{class}/{device}"), is_in_level)
}

/// Brokers close the connection for noncharacters, too.
pub fn is_in_level(c: char) -> bool {
    !matches!(c, '/' | '+' | '#' | '\u{fdd0}'..='\u{fdef}') && u32::from(c) & 0xfffe != 0xfffe && !c.is_control()
}
