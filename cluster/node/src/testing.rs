//! Whole nodes for tests, on a disk in memory.

use millpond_api::ingest::{Receipt, Source, Submission};
use millpond_core::{
    batch::BatchBuilder,
    time::{Span, Timestamp},
    value::Value,
};
use millpond_env::testing::Memory;
use millpond_payload::Inbound;
use tokio::sync::oneshot;

use crate::{Node, Options, Role, config::Config};

const BASE: Timestamp = Timestamp::from_millis(1_760_000_000_000);

/// Two windows of ten seconds, and listeners on free ports.
pub fn config() -> Config {
    let text = r#"
        mqtt.listen = "127.0.0.1:0"
        http.listen = "127.0.0.1:0"
        store.linger = "0s"
        checkpoint.every = "100ms"
        windows = [
            { name = "each", size = "10s", lateness = "1h" },
            { name = "all", size = "10s", by = "node", lateness = "1h", idle_after = "1h" },
        ]
    "#;
    toml::from_str(text).expect("a configuration")
}

pub async fn open(memory: &Memory, config: Config) -> Node {
    let (crypto, rehearsal) = (millpond_client::tls::provider(), Default::default());
    let options = Options {
        role: Role::Edge,
        cores: 1,
        memory_bytes: 0,
        crypto,
        rehearsal,
        models: None,
        read_config: None,
        examiner: None,
        host: None,
        names_of_machine: Vec::new,
    };
    Node::open(millpond_env::testing::env(memory), config, options).await.expect("it starts")
}

/// One reading per second of each device, in one submission.
pub async fn publish(node: &Node, devices: &[&str], seconds: std::ops::Range<i64>) -> Receipt {
    let mut rows = BatchBuilder::default();
    for device in devices {
        for second in seconds.clone() {
            rows.begin(device);
            rows.time(BASE.saturating_add(Span::from_secs(second)));
            rows.seq(second as u64);
            rows.cell("v", Value::F64(second as f64));
            rows.end();
        }
    }
    submit(node, rows).await
}

pub async fn submit(node: &Node, mut rows: BatchBuilder) -> Receipt {
    let (receipt, answer) = oneshot::channel();
    node.services.ingest.submit(Submission {
        batches: rows.finish().into_iter().map(|batch| Inbound { batch, block: None }).collect(),
        dead_letters: Vec::new(),
        source: Source { login: "test".into(), listener: "test", sender: None },
        received: BASE.saturating_add(Span::from_secs(100_000)),
        credit: node.services.ingest.credit(1000).await,
        receipt,
        keeper: None,
        is_polled: false,
        traces: Vec::new(),
    });
    answer.await.expect("a receipt")
}

/// Waits until `f` returns true, without using a clock.
#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "the world of tests is the real one")]
pub(crate) async fn until(what: &str, mut f: impl AsyncFnMut() -> bool) {
    for _ in 0..2000 {
        if f().await {
            return;
        }
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    panic!("{what} never happened");
}
