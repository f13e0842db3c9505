//! Finds the slow or full disk, or the poor link, that kept a node from getting a peer's response in time.
//!
//! Such a fault alone proves nothing, since responses mostly still arrive. The node must have reported the failure too.

use super::Site;
use crate::{
    checks::{
        faults::{self, Period},
        stays_bounded::metric,
    },
    evidence::Sample,
    scenario::Fault,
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
    let samples = &site.evidence.node(node)?.samples;
    has_reported(samples, (begin, period.1)).then(|| injection.fault.name())
}

fn has_reported(samples: &[Sample], (from, to): Period) -> bool {
    let mut steps = samples.windows(2).filter(|step| step[0].at <= to && from <= step[1].at);
    steps.any(|step| REPORTS.iter().any(|name| metric(&step[0], name) < metric(&step[1], name)))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::world::core::Instant;

    fn sample(at: u64, peers_down: f64) -> Sample {
        Sample {
            at: Instant(at),
            up: true,
            disk_used: 0,
            disk_free: 0,
            buffered: 0,
            carried: BTreeMap::new(),
            metrics: BTreeMap::from([(REPORTS[1].to_owned(), peers_down)]),
        }
    }

    #[test]
    fn a_report_counts_only_for_its_own_time() {
        let samples = [sample(0, 0.0), sample(10, 0.0), sample(20, 1.0), sample(30, 1.0)];
        assert!(has_reported(&samples, (Instant(12), Instant(14))));
        assert!(!has_reported(&samples, (Instant(2), Instant(8))));
        assert!(!has_reported(&samples, (Instant(22), Instant(28))));
    }
}
