//! The devices, reported states and alerts of all sites. They come from the records in the replicas, and merge in any order.

use std::{collections::BTreeMap, ops::ControlFlow};

use async_trait::async_trait;
use millpond_cluster::sites::SiteReplicas;
use millpond_core::{
    alert::{Alert, AlertState},
    ids::Seq,
    record::{self, Class, Home, RecordKind},
};
use millpond_proto::twins::{Reported, twins_in};
use millpond_store::ReadError;
use parking_lot::Mutex;

use crate::{Consumer, JournalId, Record};

/// For each site. The oldest that have ended go first.
const ALERTS_MAX: usize = 1000;
/// For all sites. Further reported states are not shown.
const REPORTED_BYTES_MAX: usize = 128 << 20;

enum Fact {
    Device(String, Reported),
    Alert(Box<Alert>),
}

#[derive(Default)]
pub(crate) struct Facts(pub Mutex<Table>);

#[derive(Default)]
pub(crate) struct Table {
    pub sites: BTreeMap<String, OfSite>,

    reported_bytes: usize,
}

#[derive(Default)]
pub(crate) struct OfSite {
    pub devices: BTreeMap<String, Reported>,
    pub alerts: BTreeMap<String, Alert>,
}

impl Facts {
    /// Reads the replicas. Blocks.
    pub fn open(replicas: &SiteReplicas) -> Result<Facts, ReadError> {
        let facts = Facts::default();
        for (site, journals) in replicas.all() {
            for ((_, open), class) in journals.iter().flat_map(|of| [(of, Class::State), (of, Class::Alert)]) {
                open.reader.scan(class, Seq(0), |row| {
                    facts.read(&site, row.kind, row.payload);
                    ControlFlow::Continue(())
                })?;
            }
        }
        Ok(facts)
    }

    fn read(&self, site: &str, kind: RecordKind, payload: &[u8]) {
        let facts: Vec<Fact> = match kind {
            RecordKind::Homes => record::decode::<Vec<Home>>(payload)
                .into_iter()
                .flatten()
                .map(|home| Fact::Device(home.device, Reported::default()))
                .collect(),
            RecordKind::Alerts => record::decode::<Vec<Box<Alert>>>(payload)
                .into_iter()
                .flatten()
                .filter(|alert| alert.fired.is_some())
                .map(Fact::Alert)
                .collect(),
            _ => twins_in(kind, payload).into_iter().map(|(device, reported)| Fact::Device(device, reported)).collect(),
        };
        facts.into_iter().for_each(|fact| self.0.lock().learn(site, fact));
    }
}

impl Table {
    fn learn(&mut self, site: &str, fact: Fact) {
        let known = self.sites.entry(site.to_owned()).or_default();
        match fact {
            Fact::Device(device, more) => {
                let reported = known.devices.entry(device).or_default();
                let before = reported.bytes();
                if (self.reported_bytes < REPORTED_BYTES_MAX || !reported.is_empty()) && reported.merge(&more) {
                    self.reported_bytes = (self.reported_bytes + reported.bytes()).saturating_sub(before);
                }
            }
            Fact::Alert(alert) => {
                let joined = known.alerts.get(&alert.id).map(|old| old.joined(&alert));
                known.alerts.insert(alert.id.clone(), joined.unwrap_or(*alert));
                if known.alerts.len() > ALERTS_MAX {
                    let mut all = Vec::from_iter(std::mem::take(&mut known.alerts));
                    all.sort_by_key(|(_, of)| (of.state != AlertState::Resolved, of.changed));
                    known.alerts.extend(all.into_iter().skip(ALERTS_MAX / 10));
                }
            }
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

#[async_trait]
impl Consumer for Facts {
    async fn apply(&self, site: &str, _: JournalId, records: &[Record]) {
        records.iter().for_each(|record| self.read(site, record.kind, &record.payload));
    }
}
