//! An operator who corrects readings, renames devices and undoes both at any node. At the end it reads the readings at
//! each node of the site and of its cloud, with and without the corrections.

use std::collections::{BTreeMap, BTreeSet};

use millpond_api::corrections::Corrections;
use millpond_client::{http::escape, node::HttpClient};
use millpond_core::time::Span;
use millpond_env::{Env, StdRng};
use millpond_query::warnings::Warnings;
use rand::RngExt;
use serde_json::{Value, json};

use super::{Floor, census::METRICS, operator::Clients, true_time};
use crate::{
    asking::{Question, Response},
    scenario::OperatorSpec,
    witness::{Corrected, CorrectedSeries, CorrectionLook, Point},
};

const TIMEOUT: Span = Span::from_secs(5);
const ALL: &str = "start=2000-01-01T00:00:00Z&end=2200-01-01T00:00:00Z&limit=500000";
/// A range lies within this time around the present.
const REACH_MS: i64 = 30_000;

struct Corrector {
    env: Env,
    floor: Floor,
    spec: OperatorSpec,
    rng: StdRng,
    /// The names that it has given.
    names: Vec<String>,
}

pub(super) fn start(env: &Env, floor: &Floor, spec: &OperatorSpec, clients: Clients) {
    let rng = env.rng(&format!("corrector/{}", spec.name));
    let corrector = Corrector { env: env.clone(), floor: floor.clone(), spec: spec.clone(), rng, names: Vec::new() };
    env.spawn(corrector.run(clients));
}

impl Corrector {
    async fn run(mut self, Clients { nodes, clouds }: Clients) {
        for number in 0.. {
            self.env.sleep(self.spec.every.draw(&mut self.rng)).await;
            if self.floor.is_quiet() || nodes.is_empty() {
                break;
            }
            let (node, client) = &nodes[self.rng.random_range(0..nodes.len())];
            self.change(number, node, client).await;
        }
        let names = BTreeSet::from_iter(self.devices().into_iter().chain(self.names));
        for (node, client) in nodes.into_iter().chain(clouds) {
            let operator = self.spec.name.clone();
            self.env.spawn(look(self.env.clone(), self.floor.clone(), operator, node, client, names.clone()));
        }
    }

    fn devices(&self) -> Vec<String> {
        self.floor.with_witness(|witness| {
            let own = witness.devices.iter().filter(|of| self.spec.nodes.contains(&of.node) && !of.fleet.is_empty());
            own.map(|device| device.name.clone()).collect()
        })
    }

    async fn change(&mut self, number: usize, node: &str, client: &HttpClient) {
        let names = Vec::from_iter(self.devices().into_iter().chain(self.names.clone()));
        let Some(device) = names.get(self.rng.random_range(0..names.len().max(1))) else { return };
        let id = format!("{}-{number}", self.spec.name);
        let start = self.env.wall().as_millis() - self.rng.random_range(0..REACH_MS);
        let end = start + self.rng.random_range(2..REACH_MS);
        let metric = METRICS[self.rng.random_range(0..METRICS.len())];
        let mut body = json!({ "id": id, "metric": metric, "start": start, "end": end, "reason": "simulated" });
        let mut path = format!("/v1/devices/{}/corrections", escape(device));
        let mut is_undoing = false;
        match self.rng.random_range(0..6) {
            0 => body["action"] = json!("void"),
            1 => {
                body["action"] = json!("scale");
                body["factor"] = json!([2.0, 0.5, -1.0][self.rng.random_range(0..3)]);
                body["offset"] = json!(self.rng.random_range(0..3));
            }
            2 => {
                body["action"] = json!("replace");
                let values = vec![(start, 1000.0 + number as f64), (end - 1, 2000.0 + number as f64)];
                body["values"] = json!(values);
                self.floor.with_witness(|witness| witness.replacements.insert(id, values));
            }
            3 | 4 => {
                let to = format!("{}-name-{}", self.spec.name, self.rng.random_range(0..3));
                self.names.push(to.clone());
                path = format!("/v1/devices/{}/rename", escape(device));
                body = json!({ "to": to });
            }
            _ => {
                let made = self.floor.with_witness(|witness| witness.corrections.clone());
                let Some(made) = made.get(self.rng.random_range(0..made.len().max(1))) else { return };
                path = format!("/v1/corrections/{}/undo", made.id);
                body = json!({});
                is_undoing = true;
            }
        }
        let question = Question::new("POST", &path, Some(body));
        if let Response::Given(response) = self.floor.change(&self.env, node, client, question, TIMEOUT).await {
            let corrected = Corrected {
                operator: self.spec.name.clone(),
                id: response["id"].as_str().unwrap_or_default().to_owned(),
                is_undoing,
                node: node.to_owned(),
                acked: true_time(&self.env),
            };
            self.floor.with_witness(|witness| witness.corrections.push(corrected));
        }
    }
}

async fn look(env: Env, floor: Floor, operator: String, node: String, client: HttpClient, names: BTreeSet<String>) {
    floor.until_last_look(&env).await;
    let Ok(listed) = client.get("/v1/corrections?limit=10000").await else { return };
    let Ok(Corrections { corrections, .. }) = serde_json::from_value(listed) else { return };
    let mut look = CorrectionLook { operator, node, corrections, series: Vec::new() };
    for metric in METRICS {
        let before = read_all(&client, metric, &names, false).await;
        let corrected = read_all(&client, metric, &names, true).await;
        // Retention or deduplication may have changed the events meanwhile.
        let as_sent = read_all(&client, metric, &names, false).await.filter(|after| Some(after) == before.as_ref());
        if let Some((as_sent, corrected)) = as_sent.zip(corrected) {
            look.series.push((metric, as_sent, corrected));
        }
    }
    floor.with_witness(|witness| witness.correction_looks.push(look));
}

/// `None` unless all responses are complete, and have only readings.
async fn read_all(
    client: &HttpClient,
    metric: &str,
    names: &BTreeSet<String>,
    is_corrected: bool,
) -> Option<BTreeMap<String, CorrectedSeries>> {
    let get = async |query: String| {
        let response = client.get(&format!("/v1/query?metric={metric}&corrected={is_corrected}&{ALL}&{query}")).await;
        response.ok().filter(|of| Warnings::in_json(of).is_empty() && of["summarized"].is_null())
    };
    let sums = get("by=device&aggregate=sum&step=1000d".to_owned()).await?;
    let mut all = BTreeMap::new();
    for name in names {
        let listed = get(format!("device_id={}", escape(name))).await?;
        let is_bad = |at: usize| listed["quality"]["bad"].as_array().is_some_and(|bad| bad.contains(&json!(at)));
        let point = |(at, point): (usize, &Value)| {
            Some(Point { ms: point[0].as_f64()?, value: point[1].as_f64()?, is_bad: is_bad(at) })
        };
        let points = listed["points"].as_array()?.iter().enumerate().filter_map(point).collect();
        let steps = sums["series"].as_array()?.iter().filter(|series| series["name"] == **name);
        let sum =
            steps.filter_map(|series| series["points"].as_array()).flatten().filter_map(|at| at[1].as_f64()).sum();
        all.insert(name.clone(), CorrectedSeries { points, sum });
    }
    Some(all)
}
