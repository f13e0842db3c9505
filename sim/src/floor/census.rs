//! A client that queries a cloud node once, near the end, for the number of readings of each device.

use millpond_client::{
    http::{HttpError, escape},
    node::HttpClient,
};
use millpond_core::time::Span;
use millpond_env::Env;

use super::{Floor, NodeAddresses, true_time};
use crate::witness::Counted;

/// Timestamps of devices lie within this many days of the run.
const AROUND: Span = Span::from_secs(3 * 86_400);

/// Each simulated machine reports one of these in every reading. They are queried in steps, because a query for single
/// values would return two values of the same time as one.
pub(super) const METRICS: [&str; 2] = ["vibration", "power"];

/// `tenant_of` maps a node and a fleet to the tenant of their devices, if those are delivered to this cloud.
pub(super) async fn count(
    env: Env,
    floor: Floor,
    (node, addresses): (String, NodeAddresses),
    tenant_of: impl Fn(&str, &str) -> Option<String> + Send,
) {
    let url = format!("http://{}:{}", addresses.host, addresses.http);
    let Ok(client) = HttpClient::new(env.clone(), &url, Some(&addresses.token)) else { return };
    let start = env.wall().saturating_sub(AROUND).as_millis();
    floor.until_last_look(&env).await;
    let devices = floor.with_witness(|witness| {
        let devices = (0..).zip(&witness.devices);
        devices
            .map(|(number, device)| (number, device.name.clone(), tenant_of(&device.node, &device.fleet)))
            .collect::<Vec<_>>()
    });
    for (device, name, tenant) in devices {
        let Some(tenant) = tenant else { continue };
        let end = env.wall().saturating_add(AROUND).as_millis();
        let at = true_time(&env);
        let mut answer = Ok(0);
        for metric in METRICS {
            let path = format!(
                "/v1/query?device_id={}&metric={metric}&tenant={tenant}&start={start}&end={end}&aggregate=count&step=1h&corrected=false",
                escape(&name)
            );
            let more = match client.get(&path).await {
                Ok(body) => body["points"].as_array().map(|steps| sum(steps)).ok_or_else(|| body.to_string()),
                Err(HttpError::Refused { problem, .. }) => Err(problem.to_string()),
                Err(error) => Err(error.to_string()),
            };
            answer = answer.and_then(|count: u64| Ok(count + more?));
        }
        if floor.is_closed() {
            return;
        }
        floor.with_witness(|witness| witness.counted.push(Counted { at, node: node.clone(), device, answer }));
    }
}

/// The values of steps, added up.
pub(super) fn sum(steps: &[serde_json::Value]) -> u64 {
    steps.iter().filter_map(|step| step[1].as_f64()).sum::<f64>() as u64
}
