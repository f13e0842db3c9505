//! The MQTT listener: 3.1, 3.1.1 and 5.0 on each port, and over WebSockets of the HTTP listener.
//!
//! One task serves one connection. It reads large chunks, takes all complete packets out of them, and passes the
//! telemetry of a chunk to the node as one submission. It takes byte credit for the submission first. While it waits
//! for credit, or when too much is unacknowledged, it does not read the socket, so that back-pressure reaches the
//! device. Receipts arrive in order and become acknowledgements.
//!
//! | topic | meaning |
//! |---|---|
//! | `devices/{id}/telemetry` | events of one device: a JSON object, an array of objects, MessagePack rows, or a block |
//! | `telemetry` | events of many devices, each row with its device: such as those of a line's gateway |
//! | `$SYS/…` | refused, except the state of bridges below `$SYS/broker/connection/` |
//! | those of `[[mqtt.topics]]` | events, as the entry defines; subscribers get them too, and they can be retained |
//! | all others | delivered to subscribers; can be retained, as all topics |
//!
//! Invariants:
//! 1. The PUBACK or PUBREC of telemetry is sent only after `Receipt::Stored`. That of any message that the broker
//!    needs is sent only after the broker's answer.
//! 2. Acknowledgements are sent in the order of their publishes.
//! 3. Subscribers get telemetry only after its commit, unless it is a will.
//! 4. A payload that cannot be decoded is stored as a dead letter and then acknowledged: it never blocks the
//!    connection.
//! 5. Whatever a client sends, the memory for it has a limit (`core::limits`, `MQTT_…`).
//! 6. A message is sent only when the login may read its topic at that time, whenever it was queued.

mod answers;
mod audited;
mod connect;
mod connection;
mod erasing;
mod ingest;
mod input;
mod listening;
mod metrics;
mod pending;
mod presence;
mod quota;
mod requests;
mod rivalries;
mod server;
mod settings;
#[cfg(test)]
mod tests;
mod topics;
mod traffic;

use std::sync::Arc;

pub use erasing::{LocalMessages, erase_retained};
pub(crate) use ingest::STATE_CHANGES;
pub use metrics::MqttMetrics;
use millpond_api::Services;
use millpond_core::time::Span;
use millpond_env::{Env, Placement, Stream};
use server::Server;
pub use settings::MqttSettings;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
pub use topics::{Address, PreviewedDevice, TopicSettings, Topics, devices_of, entry_for, tell_devices_apart};

use crate::{
    auth::Auth,
    broker::Broker,
    listeners::{Addresses, Listeners},
};

/// Serves connections until `stop` is cancelled and all connections have ended. They finish pending publishes, for at
/// most ten seconds, and send DISCONNECT.
pub async fn serve(
    env: Env,
    listeners: Listeners,
    node: Arc<Services>,
    broker: Arc<Broker>,
    auth: Arc<Auth>,
    settings: MqttSettings,
    metrics: MqttMetrics,
    stop: CancellationToken,
) {
    let slots = Arc::new(Semaphore::new(settings.connections_max));
    let all = settings.connections_max.try_into().unwrap_or(u32::MAX);
    let server = Arc::new(Server::new(env, node, broker, auth, settings, metrics, stop));
    server.env.spawn(sweep(server.clone()));
    server.env.spawn(attend_to_wills(server.clone()));
    accept(&server, listeners, &slots).await;
    // Each connection holds a slot until it ends.
    let _ = slots.acquire_many(all).await;
    // What clients have acknowledged is not sent again after the restart.
    server.broker.flush().await;
}

async fn accept(server: &Arc<Server>, mut listeners: Listeners, slots: &Arc<Semaphore>) {
    let addresses = Addresses::new(server.settings.connections_per_address_max);
    while let Some(accepted) = server.unless_stopped(listeners.accept()).await {
        let arrival = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept MQTT connections");
                server.env.sleep(Span::from_millis(100)).await;
                continue;
            }
        };
        let counted = addresses.enter(arrival.caller.peer.ip());
        let (Some(counted), Ok(slot)) = (counted, slots.clone().try_acquire_owned()) else {
            refuse(server, arrival.stream);
            continue;
        };
        let (inside, placement) = (server.clone(), Placement::default());
        placement.set_background(true);
        let own = placement.clone();
        let served = async move {
            inside.metrics.connections.inc();
            connect::serve(&inside, arrival, own).await;
            inside.metrics.connections.dec();
            drop((slot, counted));
        };
        server.env.spawner.spawn_placed(Box::pin(served), placement);
    }
}

fn refuse(server: &Server, stream: Box<dyn Stream>) {
    server.metrics.refused.with_label_values(&["limit"]).inc();
    drop(stream);
}

async fn attend_to_wills(server: Arc<Server>) {
    while let Some(tasks) = server.unless_stopped(server.broker.will_tasks()).await {
        tasks.into_iter().for_each(|task| server.env.spawn(server.clone().attend(task)));
    }
}

async fn sweep(server: Arc<Server>) {
    while server.unless_stopped(server.env.sleep(Span::from_secs(10))).await.is_some() {
        server.rivalries.lock().forget_old(server.env.now());
    }
}
