//! Metrics of the mesh.

use millpond_actors::DataPlaneHandle;
use millpond_core::record::Track;
use millpond_env::catalog::Register;
use millpond_mesh::{
    membership::Health,
    mesh::Condition,
    troubles::{Kind, Level},
    wire::Run,
};
use prometheus::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec};

use super::actor::Mesh;

/// Metrics of the mesh, in the node's registry.
#[derive(Debug)]
pub(super) struct MeshMetrics {
    members: IntGauge,
    pub peers_down: IntCounter,
    pub links: IntGauge,
    pub malformed: IntCounter,
    pub ignored: IntCounter,
    pub panics: IntCounter,
    pub rejected_definitions: IntGauge,
    pub adopted_panes: IntCounter,
    kept_records: IntCounterVec,
    kept_bytes: IntCounterVec,
    missing: IntGaugeVec,
    unconfirmed: IntGauge,
    unverified: IntGauge,
    unsettled: IntGauge,
    pub left_out: IntCounter,
    clock_ahead: IntGaugeVec,
    certificate: IntGauge,
    troubles: IntGaugeVec,
    lacking_copies: IntGauge,
    held_back: IntGauge,
    pub forwarded_twice: IntCounter,
    pub repaired: IntCounter,
}

impl MeshMetrics {
    pub fn new(registry: &dyn Register) -> Result<MeshMetrics, prometheus::Error> {
        Ok(MeshMetrics {
            members: registry.gauge("millpond_site_members", "Nodes of the site that are up, this one included")?,
            peers_down: registry.counter(
                "millpond_site_peers_down_total",
                "Times that this node took a peer for down; if it rises while all nodes run, the network is poor",
            )?,
            links: registry.gauge("millpond_site_links", "Connections to peers")?,
            malformed: registry.counter("millpond_site_malformed_total", "Malformed messages from peers")?,
            ignored: registry.counter(
                "millpond_site_ignored_runs_total",
                "Runs of records that were already stored or not needed",
            )?,
            panics: registry.counter("millpond_site_panics_total", "Panics of the mesh, after which the node ends")?,
            rejected_definitions: registry.gauge(
                "millpond_site_rejected_definitions",
                "Problems in the site's newest definitions; while above 0, earlier ones apply",
            )?,
            adopted_panes: registry
                .counter("millpond_site_adopted_panes_total", "Partial panes published on behalf of failed nodes")?,
            kept_records: counters(
                registry,
                "millpond_site_copied_records_total",
                "Records of other nodes received for replicas",
            )?,
            kept_bytes: counters(registry, "millpond_site_copied_bytes_total", "Bytes of these records")?,
            missing: registry.gauges(
                "millpond_site_missing_records",
                "Sequence numbers of an origin that exist but are not stored here; for raw on a node that \
                        holds no replica, all of them",
                &["origin", "track"],
            )?,
            unconfirmed: registry.gauge(
                "millpond_site_unconfirmed_submissions",
                "Submissions on disk whose acknowledgement waits for peers",
            )?,
            unsettled: registry.gauge(
                "millpond_site_unsettled_records",
                "Records not yet compared with other nodes for duplicate events; grows while a known node \
                        is away",
            )?,
            left_out: registry.counter(
                "millpond_site_left_out_events_total",
                "Events excluded from this node's windows because they count at another node",
            )?,
            unverified: registry.gauge(
                "millpond_site_unverified_devices",
                "Devices whose events were accepted before other nodes reported what they had",
            )?,
            certificate: registry.gauge(
                "millpond_site_certificate_seconds",
                "Seconds until this node's certificate expires. The node renews it in the last third of \
                        its validity; below 0, peers reject it",
            )?,
            troubles: registry.gauges(
                "millpond_site_troubles",
                "Problems of the site that this node's health reports",
                &["kind"],
            )?,
            lacking_copies: registry.gauge(
                "millpond_site_records_lacking_copies",
                "Records of this node and of failed nodes that have too few copies; falls while they are copied",
            )?,
            held_back: registry.gauge(
                "millpond_site_held_back_seconds",
                "How long events have been waiting to become final, before sinks and the archive get them",
            )?,
            forwarded_twice: registry.counter(
                "millpond_site_forwarded_twice_events_total",
                "Events that were final at this node and at another one, so that sinks may have them twice",
            )?,
            repaired: registry.counter(
                "millpond_site_repairs_total",
                "Damaged places in the journal and in replicas that the node has repaired",
            )?,
            clock_ahead: registry.gauges(
                "millpond_site_clock_ahead_ms",
                "How far a peer's wall clock is ahead of this node's",
                &["peer"],
            )?,
        })
    }

    pub fn show(&self, condition: &Condition) {
        for &kind in Kind::ALL {
            let shown =
                condition.troubles.iter().filter(|trouble| trouble.kind == kind && trouble.level >= Level::Health);
            self.troubles.with_label_values(&[kind.name()]).set(shown.count() as i64);
        }
        self.lacking_copies.set(condition.lacking_copies as i64);
        self.held_back.set(condition.held_back.as_millis() / 1000);
    }

    pub fn kept(&self, run: &Run) {
        let track = [run.track.name()];
        self.kept_records.with_label_values(&track).inc_by(run.records.len() as u64);
        self.kept_bytes.with_label_values(&track).inc_by(run.bytes() as u64);
    }
}

/// Creates the counters of both tracks at once, because Prometheus misses the first increase of a counter that appears
/// with it.
fn counters(registry: &dyn Register, name: &str, help: &str) -> Result<IntCounterVec, prometheus::Error> {
    let counters = registry.counters(name, help, &["track"])?;
    Track::ALL.iter().for_each(|track| drop(counters.with_label_values(&[track.name()])));
    Ok(counters)
}

impl Mesh {
    /// Updates the gauges.
    pub(super) fn measure(&self) {
        let (metrics, wall) = (&self.context.metrics, self.context.env.wall());
        let DataPlaneHandle { acks, progress, handover, .. } = &self.context.node;
        let up = self.core.members().filter(|(_, health)| *health != Health::Down).count();
        metrics.members.set(up as i64 + 1);
        metrics.unconfirmed.set(acks.unconfirmed() as i64);
        metrics.unsettled.set(progress.head().0.saturating_sub(progress.compared().0) as i64);
        metrics.unverified.set(handover.unverified() as i64);
        metrics.certificate.set(self.credentials.identity().expires.since(wall).0 / 1_000_000_000);
        for row in self.core.replication().ledger() {
            let labels = [&row.origin.to_string(), row.track.name()];
            metrics.missing.with_label_values(&labels).set(row.missing as i64);
        }
        for (origin, peer) in self.core.links().peers() {
            if let Some(ahead) = peer.clock_ahead_ms {
                metrics.clock_ahead.with_label_values(&[&origin.to_string()]).set(ahead);
            }
        }
    }
}

pub(super) fn path_datagrams(registry: &dyn Register) -> Result<IntCounterVec, prometheus::Error> {
    registry.counters(
        "millpond_site_path_datagrams_total",
        "Datagrams received over each network of `site.paths`",
        &["path"],
    )
}
