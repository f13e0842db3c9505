//! Metrics of the exchange with other sites.

use millpond_env::catalog::Register;
use millpond_link::uplink::Lane;
use prometheus::{GaugeVec, IntCounterVec, IntGaugeVec, Opts};

use crate::identity::Trusted;

/// The metrics, each with a label for the site or cloud.
#[derive(Debug)]
pub(crate) struct Metrics {
    pub lag: IntGaugeVec,
    pub silent: IntGaugeVec,
    pub taken: IntCounterVec,
    pub given: IntCounterVec,
    pub refused: IntCounterVec,
    pub connected: IntGaugeVec,
    pub failures: IntCounterVec,
    pub undelivered: IntGaugeVec,
    pub delivered_bytes: IntCounterVec,
    pub endurance: GaugeVec,
    pub order_applied: IntGaugeVec,
    pub copied: IntGaugeVec,
}

impl Metrics {
    /// Creates the counters of a site when it becomes trusted, because Prometheus misses the first increase of a
    /// counter that appears with it.
    pub fn begin_at_zero(&self, trusted: &Trusted) {
        let site = trusted.site.as_str();
        for counter in [&self.taken, &self.given, &self.refused] {
            counter.with_label_values(&[site]);
        }
        if !trusted.uplink.is_empty() {
            Lane::ALL.iter().for_each(|lane| drop(self.delivered_bytes.with_label_values(&[site, lane.name()])));
        }
    }

    /// Removes the metrics of a site from which nothing is fetched any more.
    pub fn forget(&self, site: &str) {
        for gauge in [&self.lag, &self.silent] {
            let _ = gauge.remove_label_values(&[site]);
        }
    }

    pub fn new(registry: &dyn Register) -> Result<Metrics, prometheus::Error> {
        Ok(Metrics {
            lag: registry.gauges(
                "millpond_other_site_lag_records",
                "Sequence numbers that another site had at its last report and that are not stored here yet; in an \
                        outage the site may have more",
                &["site"],
            )?,
            silent: registry.gauges(
                "millpond_other_site_silent_seconds",
                "Time since a node of another site last reported its records; normally a few seconds",
                &["site"],
            )?,
            taken: registry.counters(
                "millpond_other_site_taken_records_total",
                "Records that another site has sent and that are new here",
                &["site"],
            )?,
            given: registry.counters(
                "millpond_other_site_given_records_total",
                "Records sent to nodes of another site, whole or in part",
                &["site"],
            )?,
            refused: registry.counters(
                "millpond_other_site_refused_requests_total",
                "Requests from another site that were not permitted, asked for missing records, or were malformed",
                &["site"],
            )?,
            connected: registry.gauges(
                "millpond_uplink_connected",
                "1 while this node is connected to the cloud",
                &["cloud"],
            )?,
            failures: registry.counters(
                "millpond_uplink_failures_total",
                "Attempts to connect to the cloud that failed, and connections that broke",
                &["cloud"],
            )?,
            undelivered: registry.gauges(
                "millpond_uplink_undelivered_records",
                "Sequence numbers that this node must deliver, for itself or for other nodes, and that \
                        the cloud has not acknowledged. While the cloud cannot be reached: the number at the \
                        last contact, and all records since",
                &["cloud", "track"],
            )?,
            delivered_bytes: registry.counters(
                "millpond_uplink_sent_bytes_total",
                "Bytes of records sent to the cloud, by lane: results, live and backlog",
                &["cloud", "lane"],
            )?,
            endurance: registry.add(GaugeVec::new(
                Opts::new(
                    "millpond_uplink_offline_budget_hours",
                    "Hours until the node deletes undelivered records, if it cannot reach the cloud; \
                        estimated from the space for the class, the rate of new records, and the maximum age",
                ),
                &["cloud", "class"],
            )?)?,
            copied: registry.gauges(
                "millpond_uplink_configuration_copied_seconds",
                "The cloud's encrypted copy has the site's configuration as it was at this Unix time",
                &["cloud"],
            )?,
            order_applied: registry.gauges(
                "millpond_uplink_order_applied",
                "1 while the node applies the cloud's definitions, otherwise 0",
                &["cloud"],
            )?,
        })
    }
}
