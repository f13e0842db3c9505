//! State that all connections of the listener share.

use std::{
    future::poll_fn,
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::Poll,
};

use bytes::Bytes;
use millpond_api::{
    Services,
    ingest::{Receipt, Source, Submission},
};
use millpond_broker::{Client, Message, Will};
use millpond_client::mqtt::codec::Text;
use millpond_core::dead_letter::{self, DeadLetter, PayloadFormat};
use millpond_env::Env;
use millpond_query::ApiError;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::{
    MqttMetrics, MqttSettings,
    ingest::{Arrival, Held, Ingest, Route, route},
    presence::Connected,
    rivalries::Rivalries,
    topics::{Address, setting_for},
};
use crate::{
    auth::{Auth, Reason},
    broker::{Broker, Voucher, WillTask},
};

/// The name of the listener in sources and dead letters.
pub(super) const NAME: &str = "mqtt";

pub(super) struct Server {
    pub env: Env,
    pub node: Arc<Services>,
    pub broker: Arc<Broker>,
    pub auth: Arc<Auth>,
    pub settings: MqttSettings,
    pub metrics: MqttMetrics,
    pub connected: Connected,
    pub rivalries: Mutex<Rivalries>,

    /// Number of topics that were logged because their messages are not stored.
    logged: AtomicU64,
    stop: CancellationToken,
    /// Prefix of the identifiers for clients that have none, so that they differ after a restart.
    boot: String,
    named: AtomicU64,
}

impl Server {
    pub(super) fn new(
        env: Env,
        node: Arc<Services>,
        broker: Arc<Broker>,
        auth: Arc<Auth>,
        settings: MqttSettings,
        metrics: MqttMetrics,
        stop: CancellationToken,
    ) -> Server {
        let boot = hex::encode(&env.entropy.seed("mqtt.names")[..6]);
        let logged = AtomicU64::new(0);
        broker.set_topics(&settings.topics);
        let (connected, named) = (Connected::default(), AtomicU64::new(0));
        let rivalries = Mutex::default();
        Server { env, node, broker, auth, settings, metrics, connected, rivalries, logged, stop, boot, named }
    }

    /// Resolves when the listener closes.
    pub(super) fn stopped(&self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(self.stop.clone().cancelled_owned())
    }

    /// The result of `future`, unless the listener closes first.
    pub(super) async fn unless_stopped<F: Future>(&self, future: F) -> Option<F::Output> {
        let mut stopped = self.stopped();
        let mut future = pin!(future);
        poll_fn(|cx| match stopped.as_mut().poll(cx) {
            Poll::Ready(()) => Poll::Ready(None),
            Poll::Pending => future.as_mut().poll(cx).map(Some),
        })
        .await
    }

    /// How `[[mqtt.topics]]` maps a topic.
    pub(super) fn address(&self, topic: &str, user: &str, client: &str) -> Option<Arc<Address>> {
        self.broker.topics.read().address_of_any(topic, user, client)
    }

    /// Counts a message that was neither stored nor delivered. If it looks like a reading and is the first on its
    /// topic, logs the configuration entry that would store it.
    pub(super) fn not_taken(&self, topic: &str, payload: &[u8]) {
        const LOGGED_MAX: u64 = 100;
        if self.broker.topics.read().covers(topic) {
            return;
        }
        self.metrics.untaken.inc();
        let is_first = self.broker.untaken.add(topic, payload, self.env.wall());
        let is_reading = matches!(payload, [b'{' | b'[' | b'-' | b'0'..=b'9', ..]);
        // These topics describe devices to Home Assistant.
        let is_logged = is_first && is_reading && !topic.starts_with("homeassistant/");
        if is_logged && self.logged.fetch_add(1, Ordering::Relaxed) < LOGGED_MAX {
            let entry = setting_for(topic, payload).replace('\n', ", ");
            tracing::warn!(
                topic,
                "messages on this topic are not stored: it has no subscriber and no entry in [[mqtt.topics]]; \
                to store them, add {entry}"
            );
        }
    }

    /// Generates an identifier for a client that sent none.
    pub(super) fn name(&self) -> String {
        format!("auto-{}-{}", self.boot, self.named.fetch_add(1, Ordering::Relaxed))
    }

    pub(super) async fn attend(self: Arc<Server>, task: WillTask) {
        match task {
            WillTask::Vet(stamp, client, will) => {
                self.broker.vetted(stamp, self.may_publish_will(&client, &will).await)
            }
            WillTask::Store(client, will, _storing) => {
                if !self.store_will(&client, &will).await {
                    tracing::warn!(topic = %will.message.topic, "a client's will was refused");
                }
            }
        }
    }

    pub(super) async fn may_publish_will(&self, client: &Client, will: &Will) -> bool {
        let Some(credential) = Voucher::of(will).and_then(|voucher| voucher.credential) else { return true };
        let topic = &will.message.topic;
        let may = match self.auth.login_of(credential).await {
            Ok(login) => login.may_publish(client.id(), topic),
            Err(reason) => reason == Reason::Unavailable,
        };
        if !may {
            tracing::info!(client = %client.id(), %topic, "a client's will is not published: its login may no longer do that");
        }
        may
    }

    /// Stores a will that is telemetry or a report, like a publish of its client.
    async fn store_will(&self, client: &Client, will: &Will) -> bool {
        let Some(Voucher { name, login, .. }) = Voucher::of(will) else { return false };
        let Message { topic, body, .. } = &will.message;
        let address = self.address(topic, &name, client.id());
        if route(topic).is_report() {
            self.tell_site(topic.clone(), body.payload.clone(), (name, login)).await
        } else if route(topic) != Route::Other || address.is_some() {
            self.ingest(topic, address, body.payload.clone(), name).await
        } else {
            true
        }
    }

    /// Passes reported state or a command response to the site. If the site rejects it, it becomes a dead letter. The
    /// login is given by its name and its identifier.
    pub(super) async fn tell_site(
        &self,
        topic: Arc<str>,
        payload: Bytes,
        (login, login_id): (Arc<str>, Arc<str>),
    ) -> bool {
        if let Route::State(path) = route(&topic) {
            return self.change_state(path, &payload, login).await;
        }
        let taken = match (route(&topic), serde_json::from_slice::<Value>(&payload)) {
            (Route::Reported(device), Ok(patch)) => self.report(&login_id, device, patch).await,
            (Route::Firmware(device), _) => self.report_firmware(device, &payload).await,
            (Route::Answered(device, id), answer) => {
                let answer = answer.unwrap_or_else(|_| String::from_utf8_lossy(&payload).into());
                self.answer(device, id, answer).await
            }
            _ => Err(ApiError::Invalid("not a report".into())),
        };
        match taken {
            Ok(()) => true,
            Err(error) => error.is_final() && self.ingest(&topic, None, payload, login).await,
        }
    }

    /// A change that is refused becomes a dead letter with the reason.
    async fn change_state(&self, path: &str, payload: &[u8], login: Arc<str>) -> bool {
        let changed = match serde_json::from_slice(payload) {
            Ok(change) => self.node.state.change(&login, path, change).await.map(drop),
            Err(error) => Err(ApiError::Invalid(error.to_string())),
        };
        let refusal = match changed {
            Err(error) if error.is_final() => error,
            outcome => return outcome.is_ok(),
        };
        let received = self.env.wall();
        let letter = DeadLetter {
            received,
            reason: dead_letter::Reason::Malformed,
            detail: format!("the state `{path}` was not changed: {refusal}"),
            device: String::new(),
            login: login.to_string(),
            listener: NAME.to_owned(),
            format: PayloadFormat::Json,
            payload: payload.to_vec(),
            remembered: String::new(),
        };
        let Some(credit) = self.node.ingest.credit(payload.len()).await else { return false };
        let (receipt, stored) = oneshot::channel();
        self.node.ingest.submit(Submission {
            batches: Vec::new(),
            dead_letters: vec![letter],
            source: Source { login, listener: NAME, sender: None },
            received,
            credit: Some(credit),
            receipt,
            keeper: None,
            is_polled: false,
            traces: Vec::new(),
        });
        matches!(stored.await, Ok(Receipt::Stored { .. }))
    }

    async fn report(&self, login: &Arc<str>, device: &str, patch: Value) -> Result<(), ApiError> {
        self.node.site.report_state(login, device, patch).await.map(drop)
    }

    /// Other payloads on this topic are ordinary messages.
    async fn report_firmware(&self, device: &str, payload: &[u8]) -> Result<(), ApiError> {
        let Ok(report) = serde_json::from_slice(payload) else { return Ok(()) };
        self.node.firmware.subscribe(device, report).await
    }

    async fn answer(&self, device: &str, id: &str, answer: Value) -> Result<(), ApiError> {
        self.node.site.answer_command(device, id, answer).await.map(drop)
    }

    async fn ingest(&self, topic: &str, address: Option<Arc<Address>>, payload: Bytes, login: Arc<str>) -> bool {
        let held = [Held { topic: Text::from(topic), payload, address, trace: None }];
        let Some(credit) = self.node.ingest.credit(millpond_payload::weight(&held[0].payload)).await else {
            return false;
        };
        let source = Source { login, listener: NAME, sender: None };
        let mut ingest = Ingest::default();
        let (received, conventions) = (self.env.wall(), self.node.ingest.conventions());
        let (submission, receipt) = loop {
            let arrival = Arrival {
                source: source.clone(),
                client: None,
                keeper: None,
                received,
                conventions: &conventions,
                untimed: &self.broker.untimed,
                samples: &self.broker.samples,
            };
            match ingest.submission(&held, arrival) {
                Ok(decoded) => break decoded,
                Err(needs) if needs.meet(&*self.node.ingest).await.is_ok() => {}
                Err(_) => return false,
            }
        };
        self.node.ingest.submit(Submission { credit: Some(credit), ..submission });
        matches!(receipt.await, Ok(Receipt::Stored { .. }))
    }
}
