//! Queries the cloud for the view, with a login like a user: the ledger of each site, the age of the newest value of
//! one of its machines, and the size of the archive.

use std::collections::VecDeque;

use millpond_client::{
    http::{HttpError, query_string},
    node::HttpClient,
};
use millpond_core::time::{Span, Timestamp};
use millpond_env::{Env, Mono};
use tokio_util::sync::CancellationToken;

use super::{
    Shared,
    ledger::{Heads, Ledger},
    mesh::SITES,
    pace,
    status::Machine,
};

const EVERY: Span = Span::from_secs(3);
/// The maximum number of points that a node returns.
const POINTS_MAX: u32 = 500_000;
/// Beyond any timestamp that a machine could have.
const FAR_MS: u64 = 4_102_444_800_000;
/// The number of ledger samples from which the drain rate is computed.
const LOOKS: usize = 6;
/// Fewer records are just in flight, and not a backlog.
const DRAINS: u64 = 50;

/// What is known of the cloud.
#[derive(Clone, Debug, Default)]
pub struct CloudStatus {
    pub pid: u32,
    pub http: String,
    pub sites: [SiteStatus; SITES.len()],
    /// Events in its archive.
    pub archived: u64,
}

/// The cloud's view of a site.
#[derive(Clone, Debug, Default)]
pub struct SiteStatus {
    /// Its uplink is cut.
    pub is_cut: bool,
    pub ledger: Ledger,
    /// The journals of its nodes, including failed ones.
    pub heads: Heads,
    /// The age of a machine's newest value in the cloud at the last poll.
    pub age: Option<Span>,
    /// The number of records still at the site, at each poll.
    looks: VecDeque<(Mono, u64)>,
}

impl SiteStatus {
    /// Records a ledger from the cloud.
    pub fn take(&mut self, now: Mono, ledger: Ledger) {
        self.ledger = ledger;
        self.looks.push_back((now, self.at_site()));
        if self.looks.len() > LOOKS {
            self.looks.pop_front();
        }
    }

    /// Records the head that a node reported for its journal.
    pub fn heard(&mut self, (journal_id, head): ((String, u64), u64)) {
        let known = self.heads.entry(journal_id).or_default();
        *known = head.max(*known);
    }

    pub fn at_site(&self) -> u64 {
        self.ledger.at_site(&self.heads)
    }

    pub fn is_closed(&self) -> bool {
        self.ledger.is_closed(&self.heads)
    }

    /// The time to drain the backlog at the current rate, if it is shrinking.
    pub fn eta(&self) -> Option<Span> {
        let ((since, before), (until, left)) = (*self.looks.front()?, *self.looks.back()?);
        let drained = before.checked_sub(left).filter(|drained| *drained > 0 && left >= DRAINS)?;
        Some(Span::from_millis((until.since(since).as_secs_f64() * 1000.0 * left as f64 / drained as f64) as i64))
    }
}

pub async fn run(env: Env, client: HttpClient, since: Timestamp, status: Shared, stopping: CancellationToken) {
    let newest = [since.as_millis(); SITES.len()];
    tokio::select! {
        biased;
        () = stopping.cancelled() => {}
        () = watch(&env, &client, newest, &status) => {}
    }
}

/// Polls forever. If a request fails, the status keeps its earlier values.
async fn watch(env: &Env, client: &HttpClient, mut newest: [i64; SITES.len()], status: &Shared) {
    let first = |site: usize| status.lock().machines.iter().find(|machine| machine.site == site).cloned();
    let machines: Vec<Option<Machine>> = (0..SITES.len()).map(first).collect();
    loop {
        for (site, machine) in machines.iter().enumerate() {
            if let Ok(ledger) = ledger(client, SITES[site]).await {
                status.lock().cloud.sites[site].take(env.now(), ledger);
            }
            let Some(machine) = machine else { continue };
            if let Ok(Some(found)) = newest_of(client, machine, newest[site]).await {
                newest[site] = found;
                status.lock().cloud.sites[site].age = Some(Span::from_millis(env.wall().as_millis() - found));
            }
        }
        if let Ok(archived) = archived(client).await {
            status.lock().cloud.archived = archived;
        }
        pace::pause(env, status, EVERY).await;
    }
}

/// The ledger of a site; empty until the cloud has any of its records.
///
/// # Errors
/// When the cloud does not respond.
pub async fn ledger(client: &HttpClient, site: &str) -> Result<Ledger, HttpError> {
    // The cloud has no ledger for a site without records.
    let sites = client.get("/v1/cloud/sites").await?;
    if !sites["sites"].as_array().into_iter().flatten().any(|row| row["site"] == site) {
        return Ok(Ledger::default());
    }
    Ok(Ledger::of_json(&client.get(&format!("/v1/cloud/sites/{site}/ledger")).await?))
}

/// When the newest value of a machine was measured, if there is one from `since` on.
async fn newest_of(client: &HttpClient, machine: &Machine, since_ms: i64) -> Result<Option<i64>, HttpError> {
    let query = query_string(&[
        ("device_id", Some(machine.name.clone())),
        ("metric", Some(machine.metric.to_owned())),
        ("start", Some(since_ms.to_string())),
        ("end", Some(FAR_MS.to_string())),
        ("limit", Some(POINTS_MAX.to_string())),
    ]);
    let answer = client.get(&format!("/v1/query{query}")).await?;
    let last = answer["points"].as_array().and_then(|points| points.last());
    Ok(last.and_then(|point| point[0].as_f64()).map(|ms| ms as i64))
}

/// Readings of a machine from `since` on, in all tiers together.
///
/// # Errors
/// When the cloud does not respond.
pub async fn count(client: &HttpClient, machine: &Machine, since: Timestamp) -> Result<u64, HttpError> {
    let query = query_string(&[
        ("device_id", Some(machine.name.clone())),
        ("metric", Some(machine.metric.to_owned())),
        ("start", Some(since.as_millis().to_string())),
        ("end", Some(FAR_MS.to_string())),
        ("aggregate", Some("count".to_owned())),
        ("step", Some("20000d".to_owned())),
    ]);
    let answer = client.get(&format!("/v1/query{query}")).await?;
    let steps = answer["points"].as_array().into_iter().flatten();
    Ok(steps.filter_map(|point| point[1].as_f64()).sum::<f64>() as u64)
}

/// Events in the archive.
async fn archived(client: &HttpClient) -> Result<u64, HttpError> {
    let mut lines = client.lines("/metrics").await?;
    let mut found = 0;
    while let Some(line) = lines.next().await? {
        if let Some(rows) = line.strip_prefix("millpond_lake_rows ") {
            found = rows.parse::<f64>().unwrap_or_default() as u64;
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_drains_tells_how_long_it_takes() {
        let mut site = SiteStatus::default();
        let mut look = |second: u64, head: u64| {
            let row = json!({ "rows": [{ "name": "hall", "origin": "aa", "incarnation": 0, "records": head, "at_site": head }] });
            site.take(Mono(second * 1_000_000_000), Ledger::of_json(&row));
            site.eta()
        };
        assert_eq!((look(1, 400), look(2, 500)), (None, None));
        assert_eq!(look(3, 300), Some(Span::from_secs(6)));
        assert_eq!(look(4, 10), None, "that is what is just on its way");
    }
}
