//! Checks that a site has stored every acknowledged reading, by querying one live node for the whole site.

use std::collections::BTreeMap;

use anyhow::Context;
use millpond_client::{http::query_string, node::HttpClient};
use millpond_core::time::{Span, Timestamp};
use millpond_env::Env;
use tokio_util::sync::CancellationToken;

use super::{
    Shared, pace,
    status::{Audit, Machine},
};

const FIRST_AFTER: Span = Span::from_secs(6);
/// The minimum interval. A slow count runs less often.
const EVERY: Span = Span::from_secs(2);
/// The maximum number of series that a node returns.
const SERIES_MAX: usize = 100;
/// The maximum number of points that a node returns.
const POINTS_MAX: u32 = 500_000;
/// Beyond any timestamp that a machine could have.
const FAR_MS: u64 = 4_102_444_800_000;

/// Counts the site's readings of each machine from `since` on, by one metric that every reading has. A reading that is
/// in two journals, because its acknowledgement was lost with a node, counts once.
///
/// # Errors
/// When the node does not respond.
pub async fn stored(client: &HttpClient, machines: &[Machine], since: Timestamp) -> anyhow::Result<Vec<u64>> {
    let mut by_metric: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for machine in machines {
        by_metric.entry(machine.metric).or_default().push(&machine.name);
    }
    let mut counts = BTreeMap::new();
    for (metric, names) in by_metric {
        for names in names.chunks(SERIES_MAX) {
            counts.extend(count(client, names, metric, since).await?);
        }
    }
    Ok(machines.iter().map(|machine| counts.get(&machine.name).copied().unwrap_or(0)).collect())
}

/// The readings of a metric, by device.
async fn count(
    client: &HttpClient,
    devices: &[&str],
    metric: &str,
    since: Timestamp,
) -> anyhow::Result<BTreeMap<String, u64>> {
    let mut counts = BTreeMap::new();
    let mut cursor = None;
    loop {
        let query = query_string(&[
            ("device_id", Some(devices.join(","))),
            ("metrics", Some(metric.to_owned())),
            ("start", Some(since.as_millis().to_string())),
            ("end", Some(FAR_MS.to_string())),
            ("limit", Some(POINTS_MAX.to_string())),
            ("cursor", cursor),
        ]);
        let page = client.get(&format!("/v1/query{query}")).await?;
        for series in page["series"].as_array().context("the response has no series")? {
            let device = series["name"].as_str().context("a series has no name")?;
            let points = series["points"].as_array().context("a series has no points")?;
            *counts.entry(device.to_owned()).or_default() += points.len() as u64;
        }
        cursor = page["cursor"].as_str().map(str::to_owned);
        if cursor.is_none() {
            return Ok(counts);
        }
    }
}

/// Counts repeatedly at one site. `before` holds the counts from when the demo began.
pub async fn run(
    env: Env,
    site: usize,
    clients: Vec<HttpClient>,
    (since, before): (Timestamp, Vec<u64>),
    status: Shared,
    stopping: CancellationToken,
) {
    // The visitor's first page comes first.
    stopping.run_until_cancelled(pace::pause(&env, &status, FIRST_AFTER)).await;
    while !stopping.is_cancelled() {
        let (machines, speaks) = {
            let status = status.lock();
            (status.machines_of(site), status.first_of(site, |node| node.seen.members > 0))
        };
        let begun = env.now();
        let stored = tokio::select! {
            biased;
            () = stopping.cancelled() => return,
            stored = async { stored(&clients[speaks?], &machines, since).await.ok() } => stored,
        };
        let took = env.now().since(begun);
        if let Some(stored) = stored {
            let audit = Audit::of(&machines, &before, &stored);
            let mut status = status.lock();
            if audit.missing > 0 {
                let now = env.now();
                status.say(now, format!("NOT FOUND: {} readings that were acknowledged", audit.missing));
            }
            status.audits[site] = Some(audit);
        }
        let pause = async {
            env.sleep(EVERY.max(Span(took.0 * 4))).await;
            pace::pause(&env, &status, Span(took.0 * 30)).await;
        };
        stopping.run_until_cancelled(pause).await;
    }
}
