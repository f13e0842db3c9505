//! A client that queries the readings of a site's devices at one node, and records the responses.

use std::collections::BTreeSet;

use millpond_client::{http::escape, node::HttpClient};
use millpond_core::{
    signal::{Counter, Meaning, Sample},
    time::Timestamp,
};
use millpond_env::Env;
use millpond_query::warnings::Warnings;
use rand::RngExt;
use serde_json::Value;

use super::{
    Floor, NodeAddresses,
    census::{METRICS, sum},
    true_time,
};
use crate::{
    fleet::COUNTERS,
    scenario::Range,
    witness::{Increase, Queried, ValueCounts},
};

/// From before the first reading until long after the last one.
const ALL: &str = "start=2000-01-01T00:00:00Z&end=2200-01-01T00:00:00Z&limit=500000&corrected=false";

/// Around the times of the listed readings.
const MARGIN_MS: i64 = 1000;

/// `site` has the names of the nodes whose devices are queried.
pub(super) async fn read(
    env: Env,
    floor: Floor,
    name: String,
    addresses: NodeAddresses,
    site: BTreeSet<String>,
    every: Range,
) {
    let mut rng = env.rng(&name);
    let url = format!("http://{}:{}", addresses.host, addresses.http);
    let Ok(client) = HttpClient::new(env.clone(), &url, Some(&addresses.token)) else { return };
    loop {
        env.sleep(every.draw(&mut rng)).await;
        let chosen = floor.with_witness(|witness| {
            let devices: Vec<_> = (0..).zip(&witness.devices).filter(|(_, of)| site.contains(&of.node)).collect();
            let (number, device) = devices.get(rng.random_range(0..devices.len().max(1)))?;
            Some((*number, escape(&device.name)))
        });
        let Some((device, device_id)) = chosen else { continue };
        let asked = true_time(&env);
        let response = client.get(&format!("/v1/query?device_id={device_id}&metric=*&{ALL}")).await;
        if floor.is_closed() {
            return;
        }
        let (node, answered) = (addresses.host.clone(), true_time(&env));
        let mut query =
            Queried { node, device, asked, answered, readings: None, repeated: 0, counts: None, warnings: Vec::new() };
        if let Ok(response) = response {
            let events = response["points"].as_array().into_iter().flatten();
            let seqs: Vec<u64> = floor.with_witness(|witness| {
                let number = |point: &Value| {
                    let time = Timestamp::from_millis(point[0].as_f64()? as i64);
                    witness.number(device, point[1]["seq"].as_u64(), time)
                };
                events.filter_map(number).collect()
            });
            query.repeated = seqs.len() - BTreeSet::from_iter(&seqs).len();
            query.readings = Some(seqs.into_iter().map(|seq| (seq, seq)).collect());
            query.warnings = Warnings::in_json(&response).into_iter().map(|warning| warning.message).collect();
            if floor.is_quiet() {
                query.counts = counts(&client, &device_id, &response).await;
            }
        }
        floor.with_witness(|witness| witness.queries.push(query));
    }
}

/// A list shows the values of two journals as one, and an aggregate does not. `None` unless both responses are complete.
async fn counts(client: &HttpClient, device_id: &str, listed: &Value) -> Option<ValueCounts> {
    let points = listed["points"].as_array()?;
    let metric =
        METRICS.into_iter().find(|metric| points.iter().any(|point| point[1]["metrics"][metric].is_number()))?;
    let times = points.iter().filter_map(|point| point[0].as_f64());
    let start = times.clone().reduce(f64::min)? as i64 - MARGIN_MS;
    let end = times.reduce(f64::max)? as i64 + MARGIN_MS;
    let steps = format!("/v1/query?device_id={device_id}&start={start}&end={end}&step=5s&corrected=false");
    let response = client
        .get(&format!("{steps}&metric={metric}&aggregate=count"))
        .await
        .ok()
        .filter(|response| Warnings::in_json(response).is_empty())?;
    Some(ValueCounts {
        listed: points.iter().filter(|point| point[1]["metrics"][metric].is_number()).count() as u64,
        aggregated: sum(response["points"].as_array()?),
        increase: increase(client, &steps, points).await,
    })
}

/// `steps` is a query without its metric and its aggregate.
async fn increase(client: &HttpClient, steps: &str, points: &[Value]) -> Option<Increase> {
    let metric =
        COUNTERS.into_iter().find(|metric| points.iter().any(|point| point[1]["metrics"][metric].is_number()))?;
    let mut counter = Counter::new(Meaning::default());
    let mut listed = Vec::new();
    for point in points {
        if let Some((ms, value)) = point[0].as_f64().zip(point[1]["metrics"][metric].as_f64()) {
            counter.add(&Sample::of_number(Timestamp::from_millis(ms as i64), value), &mut listed);
        }
    }
    counter.finish(&mut listed);
    let response = client.get(&format!("{steps}&metric={metric}&aggregate=increase")).await.ok()?;
    let is_complete = Warnings::in_json(&response).iter().all(|warning| warning.doubt.is_some());
    let aggregated =
        response["points"].as_array().filter(|_| is_complete)?.iter().filter_map(|point| point[1].as_f64());
    Some(Increase {
        listed: listed.iter().map(|step| step.amount).sum::<f64>().round() as i64,
        aggregated: aggregated.sum::<f64>().round() as i64,
    })
}
