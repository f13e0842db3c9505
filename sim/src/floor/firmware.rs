//! Devices that report their firmware over HTTP and install what they are offered, and the operator of a rollout.

use bytes::Bytes;
use millpond_api::firmware::signature::{SigningKey, describe};
use millpond_client::node::HttpClient;
use millpond_core::time::Span;
use millpond_env::Env;
use serde_json::{Value as Json, json};

use super::Floor;
use crate::scenario::FirmwareSpec;

/// Pause before each report of a device, and before the operator retries.
const EVERY: Span = Span::from_secs(2);

/// `number` is the position of `spec` in the scenario, and `nodes` has a client for each of its nodes.
pub(super) fn start(env: &Env, floor: &Floor, number: usize, spec: &FirmwareSpec, nodes: &[HttpClient]) {
    for device in 0..spec.devices {
        env.spawn(run_device(env.clone(), floor.clone(), (number, device), spec.faulty, nodes.to_vec()));
    }
    let (inside, node, at) = (env.clone(), nodes[0].clone(), spec.at);
    env.spawn(async move {
        inside.sleep(at).await;
        while roll_out(&node, &format!("model-{number}")).await.is_none() {
            inside.sleep(EVERY).await;
        }
    });
}

/// The file is JSON, which the client can download like any response.
fn image(device_type: &str) -> Json {
    device_type.repeat(1000).into()
}

async fn roll_out(node: &HttpClient, device_type: &str) -> Option<Json> {
    // The response to an earlier attempt may have been lost.
    let overview = node.get("/v1/ota").await.ok()?;
    if let Some(begun) = overview["rollouts"].as_array()?.iter().find(|rollout| rollout["type"] == device_type) {
        return Some(begun.clone());
    }
    let (file, key) = (Bytes::from(image(device_type).to_string()), SigningKey::new(&[1; 32]));
    let mut signed = describe(device_type, FirmwareSpec::NEW, &file);
    signed.signature = key.sign(&signed);
    let piece = node.post_bytes("/v1/ota/pieces", "application/octet-stream", file).await.ok()?;
    let image = json!({ "signed": signed, "public_key": key.public(), "pieces": [piece["hash"]] });
    node.post("/v1/ota/images", &image).await.ok()?;
    let policy = json!({ "waves": [FirmwareSpec::FIRST_WAVE, 100], "healthy_for": "10s" });
    let rollout = json!({ "firmware_version": FirmwareSpec::NEW, "type": device_type, "policy": policy });
    node.post("/v1/ota/rollout", &rollout).await.ok()
}

async fn run_device(env: Env, floor: Floor, (number, device): (usize, usize), is_faulty: bool, nodes: Vec<HttpClient>) {
    let (device_type, mut version, mut at) = (format!("model-{number}"), FirmwareSpec::OLD.to_owned(), device);
    let path = format!("/v1/devices/{device_type}-{device}/firmware");
    while !floor.is_closed() {
        env.sleep(EVERY).await;
        let (node, step) = (&nodes[at % nodes.len()], (is_faulty && version == FirmwareSpec::NEW).then_some("failed"));
        let Ok(offer) = node.post(&path, &json!({ "type": device_type, "version": version, "step": step })).await
        else {
            at += 1;
            continue;
        };
        let next = match offer["file"].as_str() {
            Some(file) if node.get(file).await.is_ok_and(|file| file == image(&device_type)) => &offer["version"],
            _ => &offer["roll_back_to"],
        };
        if let Some(next) = next.as_str() {
            next.clone_into(&mut version);
            floor.with_witness(|witness| witness.installed.entry((number, device)).or_default().push(version.clone()));
        }
    }
}
