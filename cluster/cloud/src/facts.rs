//! The devices, reported states and alerts of all sites. They come from the [saved](crate::saved) states and the later
//! records, and merge in any order.

use std::collections::BTreeMap;

use millpond_actors::supervision::Owner;
use millpond_api::alerts::is_passed_on;
use millpond_cluster::sites::SiteReplicas;
use millpond_core::{
    alert::{Alert, AlertState},
    content,
    forgotten::Forgotten,
    record::RecordKind,
    time::Timestamp,
};
use millpond_mesh::twins::{REPORTS, Reported};
use millpond_store::ReadError;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use crate::{Record, saved::Saved};

/// For each site. The oldest that have ended go, and stay in the archive.
const ALERTS_MAX: usize = 1000;
/// The same for a cell.
const ALERTS_OF_CELL_MAX: usize = 20_000;
/// Beyond so many times the limit, the oldest that fire go too.
const FIRING_FACTOR: usize = 10;
/// For all sites. Further reported states are not shown.
const REPORTED_BYTES_MAX: usize = 128 << 20;

#[derive(Default)]
pub(crate) struct Table {
    pub sites: BTreeMap<String, OfSite>,
    /// Gets each alert that has changed, with its site.
    pub follower: Option<mpsc::UnboundedSender<(String, Alert)>>,
    reported_bytes: usize,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct OfSite {
    pub devices: BTreeMap<String, Reported>,
    pub alerts: BTreeMap<String, Alert>,
    /// The number of alerts when some were dropped last.
    #[serde(skip)]
    pruned_to: usize,
}

impl OfSite {
    pub fn add(&mut self, kind: RecordKind, payload: &[u8]) {
        for home in content::HOMES.of_checked(kind, payload) {
            self.devices.entry(home.device).or_default();
        }
        for alert in content::ALERTS.of_checked(kind, payload).into_iter().filter(|alert| alert.fired.is_some()) {
            alert.join_into(&mut self.alerts);
        }
        for (device, reported) in REPORTS.of_checked(kind, payload) {
            self.devices.entry(device).or_default().merge(&reported);
        }
    }

    /// Whether older alerts may have been dropped for newer ones.
    pub fn is_full(&self) -> bool {
        self.alerts.len() >= ALERTS_MAX
    }

    pub fn erase(&mut self, forgotten: &Forgotten) {
        self.alerts.retain(|_, alert| !forgotten.by_time().covers_alert(alert));
        self.devices.retain(|device, reported| {
            let time = reported.latest().map_or(Timestamp::MIN, |stamp| Timestamp::from_millis(stamp.hlc.wall_ms()));
            !forgotten.by_time().covers(device, time)
        });
    }

    fn prune(&mut self, expired: Timestamp) {
        surplus(&self.alerts, expired).iter().for_each(|id| _ = self.alerts.remove(id));
        self.pruned_to = self.alerts.len();
    }
}

/// The ids of those alerts of a site that are too many, or have ended before `expired`.
pub(crate) fn surplus(alerts: &BTreeMap<String, Alert>, expired: Timestamp) -> Vec<String> {
    let limit = if alerts.values().any(is_passed_on) { ALERTS_OF_CELL_MAX } else { ALERTS_MAX };
    let mut all = Vec::from_iter(alerts.values());
    all.sort_by_key(|alert| std::cmp::Reverse((alert.state != AlertState::Resolved, alert.changed)));
    let goes = |(place, alert): &(usize, &Alert)| match alert.state {
        AlertState::Resolved => *place >= limit || alert.changed < expired,
        _ => *place >= limit * FIRING_FACTOR,
    };
    all.into_iter().enumerate().filter(goes).map(|(_, alert)| alert.id.clone()).collect()
}

impl Table {
    /// Reads the replicas. A damaged one begins again. Blocks.
    pub fn open(replicas: &SiteReplicas) -> Result<Table, ReadError> {
        let mut table = Table::default();
        for (site, journals) in replicas.all() {
            for (journal_id, open) in journals {
                match Saved::current(&open.reader) {
                    Err(ReadError::Corrupt { detail }) => replicas.set_aside(&site, journal_id, &detail),
                    saved => table.learn(&site, saved?.body.facts),
                }
            }
            table.limit(&site);
        }
        Ok(table)
    }

    /// The state of one journal was replaced by a later one. Alerts that it no longer has have ended long ago.
    pub fn replace(&mut self, site: &str, before: &OfSite, after: OfSite) {
        if let Some(known) = self.sites.get_mut(site) {
            known.alerts.retain(|id, _| after.alerts.contains_key(id) || !before.alerts.contains_key(id));
        }
        self.learn(site, after);
    }

    pub fn expire(&mut self, expired: Timestamp) {
        self.sites.values_mut().for_each(|known| known.prune(expired));
    }

    fn learn(&mut self, site: &str, more: OfSite) {
        let known = self.sites.entry(site.to_owned()).or_default();
        for (device, more) in more.devices {
            let reported = known.devices.entry(device).or_default();
            let before = reported.bytes();
            if (self.reported_bytes < REPORTED_BYTES_MAX || !reported.is_empty()) && reported.merge(&more) {
                self.reported_bytes = (self.reported_bytes + reported.bytes()).saturating_sub(before);
            }
        }
        for (id, alert) in more.alerts {
            if alert.join_into(&mut known.alerts)
                && let Some(follower) = &self.follower
            {
                let _ = follower.send((site.to_owned(), known.alerts[&id].clone()));
            }
        }
    }

    fn limit(&mut self, site: &str) {
        let has_grown =
            |known: &&mut OfSite| known.alerts.len() > ALERTS_MAX.max(known.pruned_to + known.pruned_to / 10);
        if let Some(known) = self.sites.get_mut(site).filter(has_grown) {
            known.prune(Timestamp::MIN);
        }
    }

    /// Devices with their sites, for the sites that match.
    pub fn devices(&self, is_asked: impl Fn(&str) -> bool) -> BTreeMap<String, Vec<String>> {
        let mut found: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (site, known) in self.sites.iter().filter(|(site, _)| is_asked(site)) {
            known.devices.keys().for_each(|device| found.entry(device.clone()).or_default().push(site.clone()));
        }
        found
    }
}

pub(crate) async fn apply(facts: &Owner<Table>, site: &str, records: &[Record]) {
    let mut more = OfSite::default();
    records.iter().for_each(|record| more.add(record.kind, &record.payload));
    if more.devices.is_empty() && more.alerts.is_empty() {
        return;
    }
    let site = site.to_owned();
    let learn = move |table: &mut Table| {
        table.learn(&site, more);
        table.limit(&site);
    };
    // After a stop, the table is read from the replicas.
    let _ = facts.ask(learn).await;
}

#[cfg(test)]
pub(crate) mod tests {
    use serde_json::json;

    use super::*;

    pub fn alert(id: &str, state: AlertState) -> Alert {
        let time = Timestamp(1);
        let alert = json!({
            "id": id, "rule": "hot", "key": "oven", "severity": "warning", "state": state, "since": time, "fired": time,
            "metric": "t", "value": 1.0, "peak": 1.0, "message": "", "facts": {}, "repeats": 0, "digested": false,
            "changed": time,
        });
        serde_json::from_value(alert).expect("it is an alert")
    }

    #[test]
    fn alerts_that_have_ended_go_first_and_a_cell_keeps_more() {
        let dropped = |prefix: &str, state| {
            let all = (0..1500).map(|number| alert(&format!("{prefix}{number}"), state));
            surplus(&all.map(|alert| (alert.id.clone(), alert)).collect(), Timestamp::MIN).len()
        };
        assert_eq!(dropped("", AlertState::Resolved), 500);
        assert_eq!(dropped("", AlertState::Firing), 0);
        assert_eq!(dropped("mill~", AlertState::Resolved), 0);
    }
}
