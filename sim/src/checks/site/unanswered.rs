//! Finds the slow or full disk, or the poor link, that kept a node from getting a peer's response in time.
//!
//! Such a fault alone proves nothing, since responses mostly still arrive. The node must have reported the failure too.

use super::Site;
use crate::{
    checks::faults::{self, Period},
    evidence::NodeEvidence,
    scenario::Fault,
    world::core::Instant,
};

/// One of these rises when a node stops waiting for a peer.
const REPORTS: [&str; 2] = ["millpond_site_unverified_devices", "millpond_site_peers_down_total"];

/// The kind of fault by which `peer` did not respond to `node` in the period.
pub fn unanswered(site: &Site<'_>, node: &str, peer: &str, period: Period) -> Option<&'static str> {
    let hinders = |fault: &Fault| match fault {
        Fault::Link { node: hit, .. } => hit == node || hit == peer,
        Fault::SlowDisk { node: hit, .. } | Fault::FullDisk { node: hit, .. } => hit == peer,
        _ => false,
    };
    let injection = faults::during(site.evidence, period, hinders)?;
    let (begin, _) = faults::period(injection);
    has_reported(&counts(site.evidence.node(node)?), (begin, period.1)).then(|| injection.fault.name())
}

/// The sum of the reports since the last start, in the order of time.
fn counts(node: &NodeEvidence) -> Vec<(Instant, f64)> {
    let sampled = node.samples.iter().map(|sample| (sample.at, &sample.metrics));
    let all = node.last_metrics.iter().map(|(at, metrics)| (*at, metrics)).chain(sampled);
    let mut counts =
        Vec::from_iter(all.map(|(at, metrics)| (at, REPORTS.iter().filter_map(|name| metrics.get(*name)).sum())));
    counts.extend(node.last_metrics.iter().map(|(at, _)| (*at, 0.0)));
    counts.sort_by_key(|(at, _)| *at);
    counts
}

fn has_reported(counts: &[(Instant, f64)], (from, to): Period) -> bool {
    counts
        .iter()
        .zip(counts.iter().skip(1))
        .any(|((begin, before), (end, after))| *begin <= to && from <= *end && before < after)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_counts_only_for_its_own_time() {
        let counts = [(0, 0.0), (10, 0.0), (20, 1.0), (30, 1.0)].map(|(at, count)| (Instant(at), count));
        assert!(has_reported(&counts, (Instant(12), Instant(14))));
        assert!(!has_reported(&counts, (Instant(2), Instant(8))));
        assert!(!has_reported(&counts, (Instant(22), Instant(28))));
    }
}
