//! Publishes to another broker with QoS 1.

use anyhow::Result;
use millpond_client::mqtt::{Connection, MqttError, Options};
use millpond_core::time::Span;
use millpond_env::Mono;
use millpond_macros::boxed_async;

use super::{
    MqttService, MqttVersion, Settings, azure,
    broker::{self, HEAD_BYTES_MAX, is_in_level},
};
use crate::sinks::{
    Answers, Load, Message, Part, Refusal, Setup, Sink,
    arrays::{self, Parcel},
    format::Encode,
};

/// Both services take 100 messages per second, and AWS 512 KB. They get bursts of a quarter of that.
const SERVICE_NS_PER_MESSAGE: usize = 10_500_000;
const SERVICE_NS_PER_BYTE: usize = 2_000;
const SERVICE_BURST_NS: usize = 250_000_000;
/// A message counts as refused when it was sent alone so often, and the broker closed the connection each time.
const CLOSES_MAX: usize = 3;

pub struct Mqtt {
    setup: Setup,
    settings: Settings,
    /// With the time at which it was opened.
    connection: Option<(Connection, Mono)>,
    /// Messages of an attempt. After a break it doubles from 1, which isolates a message that causes breaks.
    messages_max: usize,
}

#[boxed_async]
impl Sink for Mqtt {
    fn encoding(&self) -> Encode {
        self.settings.format.encoding()
    }

    fn topic(&self, message: &Message<'_>) -> String {
        let template = self.settings.topic.as_deref().unwrap_or("millpond/{site}/{class}/{device}");
        message.topic(if self.is_azure() { "{class}" } else { template }, is_in_level)
    }

    async fn send(&mut self, part: Part<'_>, answers: &mut Answers) -> Result<()> {
        let parcels =
            arrays::join(part, |message| self.topic(message), self.settings.items_per_message, self.limits().1);
        let mut closes = 0;
        loop {
            let now = self.setup.env.now();
            let (mut connection, opened) = match self.connection.take() {
                Some(open) if !self.is_azure() || now.since(open.1) < azure::RENEW_AFTER => open,
                _ => (self.connect().await?, now),
            };
            let sent = &parcels[..parcels.len().min(self.messages_max)];
            let Err(error) = self.publish(&mut connection, part.load, sent, answers).await else {
                (self.connection, self.messages_max) =
                    (Some((connection, opened)), self.messages_max.saturating_mul(2));
                return Ok(());
            };
            (self.messages_max, closes) = (1, closes + usize::from(sent.len() == 1));
            let refusal = match &error {
                MqttError::Ended(end) if matches!(end.code, 0x87 | 0x90 | 0x95 | 0x99) => refusal(end.code),
                MqttError::Ended(end) if end.code > 0x83 => return Err(error.into()),
                MqttError::Ended(_) | MqttError::Closed | MqttError::Lost(_) => Refusal::Doubtful,
                _ => return Err(error.into()),
            };
            if answers.is_empty() && closes == CLOSES_MAX {
                answers.refuse(&sent[0].items, refusal, error);
            }
            if !answers.is_empty() {
                return Ok(());
            }
        }
    }

    async fn test(&mut self) -> Result<()> {
        self.connection = None;
        self.connection = Some((self.connect().await?, self.setup.env.now()));
        Ok(())
    }

    async fn idle(&mut self) {
        while let Some((connection, _)) = &mut self.connection {
            if connection.receive().await.is_err() {
                self.connection = None;
            }
        }
    }
}

/// By the reason codes of MQTT 5.
fn refusal(code: u8) -> Refusal {
    match code {
        0x83 | 0x90 | 0x99 => Refusal::Invalid,
        0x95 => Refusal::MessageTooLarge,
        _ => Refusal::Topic,
    }
}

impl Mqtt {
    pub fn new(setup: Setup, settings: Settings) -> Mqtt {
        Mqtt { setup, settings, connection: None, messages_max: usize::MAX }
    }

    fn is_azure(&self) -> bool {
        self.settings.preset == Some(MqttService::AzureIotHub)
    }

    /// Messages in flight, and bytes of a payload. Services close the connection of a client that exceeds them.
    fn limits(&self) -> (u16, usize) {
        match self.settings.preset {
            Some(MqttService::AwsIotCore) => (100, 128_000),
            Some(MqttService::AzureIotHub) => (16, 255_000),
            None => (2048, usize::MAX),
        }
    }

    async fn connect(&mut self) -> Result<Connection> {
        let (setup, is_azure) = (&self.setup, self.is_azure());
        let options = Options { in_flight: self.limits().0, ..Options::default() };
        let version = self.settings.version.or(is_azure.then_some(MqttVersion::V311));
        let login = if is_azure { azure::login(setup).await? } else { setup.spec.login.clone() };
        broker::connect(setup, &login, version, options).await
    }

    async fn publish(
        &mut self,
        connection: &mut Connection,
        load: &Load,
        parcels: &[Parcel<'_>],
        answers: &mut Answers,
    ) -> Result<(), MqttError> {
        let (now, packet_bytes_max, mut pause_ns) = (self.setup.env.now(), connection.session().packet_bytes_max(), 0);
        for (tag, parcel) in (0..).zip(parcels) {
            let message = parcel.message(load);
            let topic = if self.is_azure() {
                azure::topic(&self.setup.client_id(), self.settings.format, &message)
            } else {
                self.topic(&message)
            };
            let room = packet_bytes_max.saturating_sub(topic.len() + HEAD_BYTES_MAX).min(self.limits().1);
            if message.body.len() > room {
                answers.refuse(
                    &parcel.items,
                    Refusal::MessageTooLarge,
                    format!("it has more than the {room} bytes that the broker takes"),
                );
                // The items of an array are joined anew, and keep their place.
                if parcel.items.len() > 1 {
                    break;
                }
                continue;
            }
            while !connection.session().publish_unkept(&topic, &message.body, tag, now) {
                listen(connection, parcels, answers).await?;
            }
            if self.settings.preset.is_some() {
                pause_ns += SERVICE_NS_PER_MESSAGE.max(message.body.len() * SERVICE_NS_PER_BYTE);
                answers.not_before = now.after(Span(pause_ns as i64));
                if pause_ns >= SERVICE_BURST_NS {
                    break;
                }
            }
        }
        while connection.session().in_flight() > 0 {
            listen(connection, parcels, answers).await?;
        }
        Ok(())
    }
}

async fn listen(connection: &mut Connection, parcels: &[Parcel<'_>], answers: &mut Answers) -> Result<(), MqttError> {
    let pumped = connection.pump().await;
    connection.session().acks().for_each(|ack| answers.accept(&parcels[ack.tag as usize].items));
    for (tag, said) in connection.session().refusals() {
        answers.refuse(
            &parcels[tag as usize].items,
            refusal(said.code),
            format!("the broker refused a message: {}", said.text),
        );
    }
    pumped
}
