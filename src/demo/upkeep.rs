//! Work that nodes would do later by themselves. The demo asks for it early, so that a program without optimization
//! responds quickly to its visitor.

use anyhow::Context;
use millpond_client::node::HttpClient;
use millpond_core::time::Span;
use millpond_env::Env;
use serde_json::json;

use super::{Shared, cloud, mesh::SITES};

const SEAL: &str = "/v1/journal/seal";
/// One node after the other seals at this interval.
const SEAL_EVERY: Span = Span::from_secs(10);
const DELIVERY_TIMEOUT: Span = Span::from_secs(10);
const ARRIVAL_TIMEOUT: Span = Span::from_secs(5);
const POLL_EVERY: Span = Span::from_millis(300);

/// Seals and archives the history that `node` has stored, and has the files of its console compressed.
///
/// # Errors
/// When the node or the cloud does not respond.
pub async fn prepare(env: &Env, node: &HttpClient, cloud: &HttpClient) -> anyhow::Result<()> {
    node.post(SEAL, &json!({})).await.context("the history cannot be sealed")?;
    for file in ["/console/app.js", "/console/app.css"] {
        node.lines(file).await.context("the node has no console")?;
    }
    // A later delivery only makes the first seconds slower.
    let until = env.now().after(DELIVERY_TIMEOUT);
    while env.now() < until {
        let ledger = cloud::ledger(cloud, SITES[0]).await?;
        if ledger.delivered() > 0 && ledger.at_site(&Default::default()) == 0 {
            break;
        }
        env.sleep(POLL_EVERY).await;
    }
    cloud.post("/v1/cloud/archive", &json!({})).await.context("the history cannot be archived")?;
    Ok(())
}

/// Waits until each machine has an acknowledged reading. Nodes are busy with their new devices until then.
pub async fn await_machines(env: &Env, status: &Shared) {
    let until = env.now().after(ARRIVAL_TIMEOUT);
    while env.now() < until && status.lock().machines.iter().any(|machine| machine.acked == 0) {
        env.sleep(POLL_EVERY).await;
    }
}

/// Each refresh of the wall reads all records that are not sealed, and a node seals only after a thousand.
pub async fn keep_sealing(env: Env, nodes: Vec<HttpClient>) {
    for node in nodes.iter().cycle() {
        env.sleep(SEAL_EVERY).await;
        if let Err(error) = node.post(SEAL, &json!({})).await {
            tracing::debug!(%error, "a node has not sealed its events; the visitor may have killed it");
        }
    }
}
