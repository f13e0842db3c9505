//! What a site says about itself. The cloud stores each report and passes it to its peers, so a number that changes in the
//! text of a reason is no cause for a new one.

use std::collections::BTreeMap;

use millpond_api::{instructions::SiteReport, overview::NodeHealth};
use millpond_core::{
    record,
    time::{Mono, Span},
};
use millpond_query::ApiError;
use serde_json::json;

use super::{Line, Uplink, bandwidth};

const PEERS_EVERY: Span = Span::from_secs(20);
const TEXTS_EVERY: Span = Span::from_secs(300);
/// How often the values of alerts are reported, on an uplink without a limit on bandwidth.
const VALUES_EVERY: Span = Span::from_secs(15);
/// Clouds of all versions take so much.
const BYTES_MAX: usize = 8192;
const POLICY_BYTES_MAX: usize = 6000;
/// The lengths to which texts are cut until the report fits.
const TEXT_CHARS: [usize; 3] = [600, 100, 0];

#[derive(Default)]
pub(super) struct Reporter {
    /// What the cloud has confirmed, and when.
    told: Option<(SiteReport, Mono)>,
    due: Option<SiteReport>,
    peers: Option<(BTreeMap<String, NodeHealth>, Mono)>,
}

impl Reporter {
    pub fn news(&self) -> Option<SiteReport> {
        self.due.clone()
    }

    pub fn told(&mut self, report: SiteReport, now: Mono) {
        self.due = None;
        self.told = Some((report, now));
    }

    pub async fn look(&mut self, uplink: &Uplink, unmet: usize) -> Result<(), ApiError> {
        let Uplink { line: Line { sites, trusted, .. }, node } = uplink;
        let members = node.site.members().await?.members;
        let now = sites.env.now();
        let is_stale = |(peers, at): &(BTreeMap<_, _>, Mono)| {
            let is_whole = peers.len() + 1 == members.len();
            now.since(*at) >= if is_whole { PEERS_EVERY } else { Span(PEERS_EVERY.0 / 4) }
        };
        if members.len() > 1 && self.peers.as_ref().is_none_or(is_stale) {
            self.peers = Some((node.status.health_of_peers().await?, now));
        }
        let mut nodes = self.peers.as_ref().map(|(peers, _)| peers.clone()).unwrap_or_default();
        nodes.retain(|name, _| members.iter().any(|member| member.name == *name));
        nodes.insert(node.peers.me().name, node.status.health_for_cloud().await);
        let shares_values = trusted.terms.has_mutes();
        let alerts = if shares_values { sites.own.node.alert_details().await.ok() } else { Some(Default::default()) };
        let alerts = alerts.or_else(|| Some(self.told.as_ref()?.0.alerts.clone())).unwrap_or_default();
        let is_at_any = |health: &&str| nodes.values().any(|node| node.health == *health);
        let state = |state| json!(state).as_str().unwrap_or_default().to_owned();
        let report = SiteReport {
            members: members.iter().map(|member| (member.name.clone(), state(member.state))).collect(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            health: ["failing", "degraded"].into_iter().find(is_at_any).unwrap_or("ok").to_owned(),
            nodes,
            alerts,
            shares_mutes: shares_values,
            unmet: Some(unmet),
            permits: trusted.permits(),
            sharing: Some(json!(trusted.terms.public()))
                .filter(|policy| record::encode(policy).len() <= POLICY_BYTES_MAX),
            pause_s: bandwidth::unhurried(trusted, Span::ZERO).as_secs_f64() as u32,
            lacks: uplink.lacks(),
        };
        // A reason can name devices and metrics.
        self.consider(fitting(if trusted.terms.has_texts() { report } else { cut(report, 0) }), now);
        Ok(())
    }

    fn consider(&mut self, report: SiteReport, now: Mono) {
        let is_due = self.told.as_ref().is_none_or(|(told, at)| {
            let essence =
                |report: &SiteReport| SiteReport { alerts: report.alerts.only_causes(), ..cut(report.clone(), 0) };
            let has_values = told.alerts != report.alerts && report.pause_s == 0;
            let patience = if has_values { VALUES_EVERY } else { TEXTS_EVERY };
            *told != report && (now.since(*at) >= patience || essence(told) != essence(&report))
        });
        self.due = is_due.then_some(report);
    }
}

fn cut(mut report: SiteReport, chars: usize) -> SiteReport {
    for text in report.nodes.values_mut().flat_map(|node| node.reasons.values_mut()) {
        *text = text.chars().take(chars).collect();
    }
    report
}

/// In the end, nodes are left out: first those that are well.
fn fitting(mut report: SiteReport) -> SiteReport {
    let fits = |report: &SiteReport| record::encode(report).len() <= BYTES_MAX;
    while !fits(&report) && report.alerts.halve() {}
    for chars in TEXT_CHARS {
        report = cut(report, chars);
        if fits(&report) {
            return report;
        }
    }
    while !fits(&report)
        && let Some((best, _)) =
            report.nodes.iter().min_by_key(|(_, node)| (!node.warnings.is_empty(), node.reasons.len()))
    {
        report.nodes.remove(&best.clone());
    }
    while !fits(&report) && report.lacks.as_mut().and_then(Vec::pop).is_some() {}
    report
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(nodes: usize, rule: &str, text: &str) -> SiteReport {
        let health = NodeHealth { reasons: [(rule.to_owned(), text.to_owned())].into(), ..NodeHealth::default() };
        let nodes = (0..nodes).map(|number| (format!("node-{number}"), health.clone())).collect();
        SiteReport { nodes, ..SiteReport::default() }
    }

    #[test]
    fn a_new_reason_is_reported_at_once_and_a_new_text_later() {
        let is_due = |report, after| {
            let mut reporter = Reporter::default();
            reporter.told(self::report(1, "disk", "for 10s"), Mono(0));
            reporter.consider(report, Mono(0).after(after));
            reporter.news().is_some()
        };
        assert!(is_due(report(1, "backup", "for 10s"), Span::ZERO));
        assert!(!is_due(report(1, "disk", "for 20s"), Span::ZERO));
        assert!(is_due(report(1, "disk", "for 20s"), TEXTS_EVERY));
        assert!(!is_due(report(1, "disk", "for 10s"), TEXTS_EVERY));
    }

    #[test]
    fn a_large_site_loses_texts_before_it_loses_nodes() {
        for (nodes, are_all_there) in [(3, true), (64, true), (1000, false)] {
            let report = fitting(report(nodes, "disk", &"ä".repeat(5000)));
            assert!(record::encode(&report).len() <= BYTES_MAX);
            assert_eq!(report.nodes.len() == nodes, are_all_there);
        }
    }
}
