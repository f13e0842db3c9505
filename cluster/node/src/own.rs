//! Reports the node as one of its own devices: its counters periodically become an event, so that windows, rules and
//! queries can use them.

use std::sync::Arc;

use millpond_api::ingest::{IngestApi, Source, Submission};
use millpond_core::{batch::BatchBuilder, time::Span, value::Value};
use millpond_env::Env;
use millpond_payload::Inbound;
use prometheus::Registry;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

/// Names of the values, and their counters.
const COUNTED: [(&str, &str); 4] = [
    ("rejected_events", "millpond_events_rejected_total"),
    ("dead_letters_dropped", "millpond_dead_letters_dropped_total"),
    ("untaken_messages", "millpond_mqtt_publishes_untaken_total"),
    ("clock_jumps", "millpond_clock_jumps_total"),
];

/// The device of the node `name`.
pub fn device(name: &str) -> String {
    format!("node-{name}")
}

/// Submits an event periodically until `stop`, with the increase of each counter since the previous event.
pub async fn report(
    env: Env,
    node: Arc<dyn IngestApi>,
    registry: Registry,
    device: String,
    every: Span,
    stop: CancellationToken,
) {
    let mut before = counts(&registry);
    while env.timeout(every, stop.cancelled()).await.is_err() {
        let now = counts(&registry);
        let mut builder = BatchBuilder::default();
        let received = env.wall();
        builder.begin(&device);
        builder.time(received);
        for ((name, _), (now, before)) in COUNTED.iter().zip(now.iter().zip(&before)) {
            builder.cell(name, Value::I64((now - before) as i64));
        }
        builder.end();
        let batches = builder.finish().into_iter().map(|batch| Inbound { batch, block: None }).collect();
        let (receipt, _) = oneshot::channel();
        node.submit(Submission {
            batches,
            dead_letters: Vec::new(),
            source: Source { login: "node".into(), listener: "node", sender: None },
            received,
            credit: None,
            receipt,
            keeper: None,
            is_polled: false,
            traces: Vec::new(),
        });
        before = now;
    }
}

fn counts(registry: &Registry) -> [f64; COUNTED.len()] {
    let families = registry.gather();
    COUNTED.map(|(_, family)| {
        let found = families.iter().filter(|found| found.name() == family);
        found.flat_map(|found| found.get_metric()).map(|metric| metric.get_counter().get_value()).sum()
    })
}
