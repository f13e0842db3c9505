//! A long outage of the cloud, on a disk that is too small for its events. It has too many readings for the witness, so
//! a gateway sends blocks and records only some extremes. The same client works with simulated and with real nodes.

mod gateway;

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, OnceLock},
};

use millpond_client::node::HttpClient;
use millpond_core::time::{Span, Timestamp};
use millpond_env::Env;
use millpond_node::config::Config;
use serde::Serialize;
use serde_json::Value;

pub use self::gateway::Gateway;
use self::gateway::{GATHER, READINGS_PER_S, WATCHED};
use crate::{
    rehearsal::{Options, Plan, Rehearsal},
    scenario::Scenario,
};

const MINUTE: Span = Span::from_secs(60);
/// How long the delivery after the outage may take.
const DELIVERY_MAX: Span = Span::from_secs(3600);

/// 1,000 events per second: 100 devices, each with ten readings of six metrics.
#[derive(Clone, Copy, Debug)]
pub struct Outage {
    pub length: Span,
    /// The end of the outage that must remain as events.
    pub raw: Span,
    pub disk_bytes: u64,
}

#[derive(Clone, Debug, Serialize)]
pub struct Report {
    pub events: u64,
    pub file_bytes: u64,
    /// Hours of the outage, by the finest resolution that the node has of them.
    pub hours: BTreeMap<String, f64>,
    /// The cloud's ledger, in records.
    pub delivered: u64,
    pub aggregated: u64,
}

impl Outage {
    /// 30 days on 2 GB with the last 48 hours as events, or the same proportions for another length.
    pub fn scaled(length: Span) -> Outage {
        let minutes = (length.0 / MINUTE.0).max(15);
        let disk_bytes = 2_000_000_000 * minutes as u64 / (30 * 24 * 60);
        Outage { length: Span(minutes * MINUTE.0), raw: Span(minutes / 15 * MINUTE.0), disk_bytes }
    }

    /// The node's configuration, as the guide recommends it for this disk.
    pub fn config(&self) -> String {
        let (raw, summaries) = (self.disk_bytes * 35 / 100, self.disk_bytes / 4);
        let floor = (raw / 8).min(8 << 20);
        format!(
            "retention.raw = {{ max_bytes = {raw}, max_age = \"30d\", floor_bytes = {floor} }}\n\
             retention.summaries = {{ max_bytes = {summaries}, max_age = \"400d\" }}\n"
        )
    }

    /// Checks that every minute has its extremes, and the end all its events. Returns the hours by resolution.
    ///
    /// # Errors
    /// What is missing.
    pub async fn check(&self, node: &HttpClient, sent: &Gateway) -> Result<BTreeMap<String, f64>, String> {
        let (end, mut hours) = (sent.start.saturating_add(self.length), BTreeMap::new());
        let query = async |(device, metric): (usize, usize), aggregate: &str, start: Timestamp| {
            let (device, metric) = (&sent.devices[device], gateway::METRICS[metric].0);
            let range = format!("start={}&end={}&limit=500000", start.as_millis(), end.as_millis());
            let path = format!("/v1/query?device_id={device}&metric={metric}&aggregate={aggregate}&step=1m&{range}");
            let answer = node.get(&path).await.map_err(|error| error.to_string())?;
            let values: Vec<f64> = list(&answer["points"]).filter_map(|point| point[1].as_f64()).collect();
            Ok::<_, String>((values, answer["summarized"].clone()))
        };
        for (series, extremes) in WATCHED.into_iter().zip(&sent.extremes) {
            for (aggregate, expected) in ["min", "max"].into_iter().zip(extremes) {
                let (found, summarized) = query(series, aggregate, sent.start).await?;
                if found != *expected {
                    let first = found.iter().zip(expected).take_while(|(a, b)| a == b).count();
                    return Err(format!(
                        "{} of {} minutes have a {aggregate}; minute {first} differs",
                        found.len(),
                        expected.len()
                    ));
                }
                let length = |part: &Value| {
                    (part["end"].as_f64().unwrap_or(0.0) - part["start"].as_f64().unwrap_or(0.0)) / 3.6e6
                };
                hours = list(&summarized)
                    .map(|part| (part["resolution"].as_str().unwrap_or("").to_owned(), length(part)))
                    .collect();
            }
        }
        let (counts, summarized) = query(WATCHED[0], "count", end.saturating_sub(self.raw)).await?;
        if !summarized.is_null() || counts != vec![60.0 * READINGS_PER_S as f64; (self.raw.0 / MINUTE.0) as usize] {
            return Err(format!("the last {} do not have all their events: {summarized}", self.raw));
        }
        hours.insert("raw".to_owned(), self.length.as_secs_f64() / 3600.0 - hours.values().sum::<f64>());
        Ok(hours)
    }

    /// Checks the node, calls `reconnect`, and checks the cloud when its ledger is closed.
    ///
    /// # Errors
    /// What is missing.
    pub async fn finish(
        &self,
        env: &Env,
        [node, cloud]: [&HttpClient; 2],
        sent: &Gateway,
        reconnect: impl Future<Output = Result<(), String>>,
    ) -> Result<Report, String> {
        let hours = self.check(node, sent).await.map_err(|why| format!("on the node, {why}"))?;
        let journal = node.get("/v1/journal").await.map_err(|error| error.to_string())?;
        let number = |value: &Value| value.as_u64().unwrap_or(0);
        reconnect.await?;
        let (began, last) = (env.now(), number(&journal["classes"]["raw"]["last_seq"]));
        let ledger = loop {
            let ledger = cloud.get("/v1/cloud/sites/mill/ledger").await.unwrap_or_default()["rows"][0].clone();
            if ledger["closed"] == true && number(&ledger["records"]) >= last {
                break ledger;
            }
            if env.now().since(began) > DELIVERY_MAX {
                return Err(format!("the cloud's ledger has not closed within {DELIVERY_MAX}: {ledger}"));
            }
            env.sleep(Span::from_secs(2)).await;
        };
        self.check(cloud, sent).await.map_err(|why| format!("in the cloud, {why}"))?;
        let (delivered, aggregated) = (number(&ledger["delivered"]), number(&ledger["aggregated"]));
        Ok(Report { events: sent.events, file_bytes: number(&journal["file_bytes"]), hours, delivered, aggregated })
    }

    /// Runs the outage in simulated time. `progress` gets the time that has passed, once per hour.
    ///
    /// # Errors
    /// What is missing.
    pub fn simulate(&self, progress: &mut dyn FnMut(Span)) -> Result<Report, String> {
        let mut rehearsal = Rehearsal::new(self.plan()?, Options { seed: 1, injections: None });
        let result = Arc::new(OnceLock::new());
        rehearsal.start_client(|env, addresses| {
            let (outage, inside, result) = (*self, env.clone(), result.clone());
            let client = |at: usize| {
                HttpClient::new(
                    env.clone(),
                    &format!("http://{}:{}", addresses[at].host, addresses[at].http),
                    Some(&addresses[at].token),
                )
            };
            let clients = client(0).and_then(|node| Ok((node, client(1)?))).map_err(|error| error.to_string());
            env.spawn(async move {
                let _ = result.set(async { outage.live(&inside, clients?).await }.await);
            });
        });
        let mut shown = 0;
        while result.get().is_none() && rehearsal.step() {
            let hour = rehearsal.world().now().0 / 3_600_000_000_000;
            if std::mem::replace(&mut shown, hour) != hour {
                progress(Span::from_secs(hour as i64 * 3600));
            }
        }
        result.get().cloned().unwrap_or_else(|| Err("the simulation ended before the client".to_owned()))
    }

    async fn live(&self, env: &Env, (node, cloud): (HttpClient, HttpClient)) -> Result<Report, String> {
        let mut gateway = Gateway::new(env.wall().saturating_add(MINUTE));
        for _ in 0..self.length.0 / GATHER.0 {
            env.sleep(gateway.time().saturating_add(GATHER).since(env.wall())).await;
            gateway.send(&node).await?;
        }
        self.finish(env, [&node, &cloud], &gateway, async { Ok(()) }).await
    }

    /// The cloud is down until some minutes after the last event.
    fn plan(&self) -> Result<Plan, String> {
        let (down, disk) = (Span(self.length.0 + 5 * MINUTE.0), self.disk_bytes);
        let (duration, config) = (Span(down.0 + 2 * DELIVERY_MAX.0), self.config());
        let text = format!(
            r#"
            name = "outage"
            about = "A node without its cloud."
            duration = "{duration}"
            watch = "1h"
            yields = 0.0
            promises = []
            fault = [{{ at = "10s", kind = "power_loss", node = "above", down = "{down}" }}]

            [[node]]
            name = "north"
            site = "mill"
            disk.bytes = {disk}
            trusts = [{{ site = "cloud", classes = ["alert", "state", "pane", "raw"], uplink = true }}]
            [node.config]
            site.replicas = 0
            {config}

            [[node]]
            name = "above"
            site = "cloud"
            cloud = true
            disk.bytes = 20_000_000_000
            trusts = [{{ site = "mill", classes = [] }}]
            "#
        );
        let scenario = Scenario::parse(&text).map_err(|error| error.to_string())?;
        let configs: Result<_, _> =
            scenario.nodes.iter().map(|node| Config::from_json(serde_json::json!(node.config))).collect();
        Ok(Plan { configs: configs.map_err(|error| error.to_string())?, scenario })
    }
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hours: Vec<String> =
            self.hours.iter().map(|(resolution, hours)| format!("{resolution} {hours:.1}")).collect();
        writeln!(f, "outage                 {} events, in a file of {} MB", self.events, self.file_bytes / 1_000_000)?;
        writeln!(f, "  hours by resolution  {}", hours.join(", "))?;
        writeln!(f, "  closed ledger        {} records delivered, {} aggregated", self.delivered, self.aggregated)
    }
}
