//! Metrics of the sites that deliver to the cloud.

use millpond_cluster::intake::{Happened, JournalBalance};
use millpond_env::catalog::Register;
use prometheus::{IntCounterVec, IntGaugeVec};

/// The metrics, each with a label for the site.
#[derive(Clone, Debug)]
pub(super) struct Metrics {
    pub records: IntCounterVec,
    pub events: IntCounterVec,
    pub twice: IntCounterVec,
    pub at_site: IntGaugeVec,
    pub missing: IntGaugeVec,
    pub delivering: IntGaugeVec,
    pub refused: IntCounterVec,
    pub restarts: IntCounterVec,
    pub head: IntGaugeVec,
    pub hot: IntGaugeVec,
}

impl Metrics {
    pub fn new(registry: &dyn Register) -> Result<Metrics, prometheus::Error> {
        let counter = |name: &str, help: &str| registry.counters(name, help, &["site"]);
        let gauge = |name: &str, help: &str| registry.gauges(name, help, &["site"]);
        Ok(Metrics {
            records: counter("millpond_cloud_records_total", "Records of a site that were delivered and stored")?,
            events: counter("millpond_cloud_events_total", "Events in these records")?,
            twice: counter(
                "millpond_cloud_known_runs_total",
                "Commits without new records, because deliveries were repeated or came from two nodes",
            )?,
            at_site: gauge(
                "millpond_cloud_undelivered_records",
                "Records of a site that are not delivered yet, as far as the cloud knows",
            )?,
            missing: gauge(
                "millpond_cloud_missing_records",
                "Records that are neither stored nor accounted for; above 0 indicates a fault",
            )?,
            delivering: gauge("millpond_cloud_delivered_lives", "Journals of a site that a node is delivering now")?,
            hot: gauge(
                "millpond_cloud_hot_records",
                "Records of a site in the node's own store after the last deletion of those older than `cloud.hot`",
            )?,
            refused: counter("millpond_cloud_refused_deliveries_total", "Malformed deliveries")?,
            head: registry.gauges(
                "millpond_cloud_site_head",
                "1 for the state of a site's definition set, 0 for the other states: none (the site gets \
                        no definitions), away, ordered, received, applied, rejected",
                &["site", "state"],
            )?,
            restarts: counter(
                "millpond_cloud_site_restarts_total",
                "Restarts of a site's actor after a failure; it continues with what is on disk",
            )?,
        })
    }

    /// Creates the counters of a site as soon as it is known, because Prometheus misses the first increase of a counter
    /// that appears with it.
    pub fn begin_at_zero(&self, site: &str) {
        for counter in [&self.records, &self.events, &self.twice, &self.refused, &self.restarts] {
            counter.with_label_values(&[site]);
        }
    }

    pub fn note(&self, site: &str, happened: &Happened<'_>) {
        match *happened {
            Happened::Started => self.begin_at_zero(site),
            Happened::Failed => self.restarts.with_label_values(&[site]).inc(),
            Happened::Malformed => self.refused.with_label_values(&[site]).inc(),
            Happened::Committed { records, events, is_repeated } => {
                self.records.with_label_values(&[site]).inc_by(records);
                self.events.with_label_values(&[site]).inc_by(events);
                if is_repeated {
                    self.twice.with_label_values(&[site]).inc();
                }
            }
            Happened::Measured(lines) => self.show(site, lines),
            Happened::Heard { .. } => {}
        }
    }

    /// Updates the gauges of a site from its ledger.
    fn show(&self, site: &str, lines: &[JournalBalance]) {
        let sum = |part: fn(&JournalBalance) -> u64| lines.iter().map(part).sum::<u64>() as i64;
        let site = [site];
        self.at_site.with_label_values(&site).set(sum(|line| line.line.at_site));
        self.missing.with_label_values(&site).set(sum(|line| line.line.missing));
        self.delivering.with_label_values(&site).set(sum(|line| u64::from(line.by.is_some())));
    }
}
