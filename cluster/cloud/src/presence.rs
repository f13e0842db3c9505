//! When each site was last heard by any node of the cloud, and what it has said about itself. It has no I/O.

use std::collections::{BTreeMap, BTreeSet};

use millpond_api::instructions::SiteReport;
use millpond_core::{
    ids::Origin,
    notice::{Code, Notice, OF_EVENTS},
    time::{Mono, Span, Timestamp},
};
use millpond_query::warnings::{Missing, Warning};
use serde::{Deserialize, Serialize};

pub(crate) const SILENT_RULE: &str = "millpond-site-silent";
const SILENCE: Span = Span::from_secs(45);
/// After a node of the cloud has started or failed, its sites need this long to notice and to reconnect.
const GRACE: Span = Span::from_secs(120);
/// A node of a site that is silent for so long no longer speaks for it.
const SPEAKER_SILENCE: Span = Span::from_secs(15);
/// One that is silent for longer than it takes to reconnect counts as down, unless its site reports it as up.
const NODE_SILENCE: Span = Span::from_secs(45);

/// With the time of the cloud at which it arrived, in ms since 1970.
pub type Reports = BTreeMap<String, (i64, SiteReport)>;

pub struct Presence {
    pub reports: Reports,
    /// When, and through which peer.
    heard: BTreeMap<String, (Mono, Option<Origin>)>,
    heard_by_peers: BTreeMap<String, Mono>,
    heard_nodes: BTreeMap<Origin, Mono>,
    speakers: BTreeMap<String, (Origin, Mono)>,
    started: Mono,
    /// The peers that respond.
    pub peers: Vec<Origin>,
}

/// What a node tells its peers with each pulse.
#[derive(Serialize, Deserialize)]
pub struct Shared {
    /// The ms since this node itself has heard each site.
    heard: BTreeMap<String, i64>,
    /// Only version 0.5 sends any. They are shared rows.
    reports: Reports,
}

impl Presence {
    pub fn new(reports: Reports, started: Mono) -> Presence {
        Presence {
            reports,
            heard: BTreeMap::new(),
            heard_by_peers: BTreeMap::new(),
            heard_nodes: BTreeMap::new(),
            speakers: BTreeMap::new(),
            started,
            peers: Vec::new(),
        }
    }

    /// Only a node that is delivering says how far its journals are.
    pub fn hear(&mut self, site: &str, node: Origin, is_delivering: bool, now: Mono) {
        self.heard.insert(site.to_owned(), (now, None));
        if is_delivering {
            self.heard_nodes.insert(node, now);
        }
        self.speakers.get_mut(site).filter(|(speaker, _)| *speaker == node).into_iter().for_each(|(_, at)| *at = now);
    }

    pub fn heard_at(&self, site: &str) -> Option<Mono> {
        self.heard.get(site).map(|(at, _)| *at)
    }

    /// Since when each of these nodes of a site was heard, unless it is down. Peers do not say which nodes they hear.
    pub fn all_heard_at(&self, site: &str, nodes: impl Iterator<Item = Origin>, now: Mono) -> Option<Mono> {
        let is_recent = |at: Mono| now.since(at) < NODE_SILENCE;
        if self.heard_by_peers.get(site).is_some_and(|at| is_recent(*at)) {
            return self.heard_at(site);
        }
        let mut times =
            Vec::from_iter(BTreeSet::from_iter(nodes).iter().map(|node| self.heard_nodes.get(node).copied()));
        times.sort_by(|one, other| other.cmp(one));
        let recent = times.iter().filter(|at| is_recent(at.unwrap_or(self.started))).count();
        let up = self.reports.get(site).map_or(0, |(_, report)| report.nodes.len());
        times.into_iter().take(recent.max(up)).fold(self.heard_at(site), Option::min)
    }

    pub fn patience(&self, site: &str, least: Span) -> Span {
        let pause = self.reports.get(site).map_or(0, |(_, report)| report.pause_s.min(86_400));
        Span(least.0 + Span::from_secs(2 * i64::from(pause)).0)
    }

    /// Whether this node gets the instructions for its site. One does, so that they stay in order.
    pub fn speaks(&self, site: &str, node: Origin) -> bool {
        self.speakers.get(site).is_some_and(|(speaker, _)| *speaker == node)
    }

    pub fn apply_to_speak(&mut self, site: &str, node: Origin, now: Mono) {
        let patience = self.patience(site, SPEAKER_SILENCE);
        let speaker = self.speakers.entry(site.to_owned()).or_insert((node, now));
        if now.since(speaker.1) >= patience {
            *speaker = (node, now);
        }
    }

    pub fn report(&mut self, site: &str, report: SiteReport, now_ms: i64) {
        let known = self.reports.entry(site.to_owned()).or_default();
        *known = (now_ms.max(known.0 + 1), report);
    }

    /// What the nodes of sites report about their records, and which sites are silent.
    pub fn notices(&self, only: Option<&str>, now: Mono, wall: Timestamp) -> Vec<Notice> {
        let mut notices = Vec::new();
        for (site, (reported_ms, report)) in
            self.reports.iter().filter(|(site, _)| only.is_none_or(|only| only == *site))
        {
            if self.is_silent(site, now) == Some(true) {
                let heard = self.silence(site, now).map(|silence| wall.saturating_sub(silence));
                let heard = heard.unwrap_or(Timestamp::from_millis(*reported_ms));
                let text = format!("the newest records of {site} may be missing: it is not connected");
                let kinds = [&OF_EVENTS[..], &[Missing::SharedState]].concat();
                notices.push(
                    Notice { times: [heard, Timestamp::MAX], ..Notice::affecting(&kinds, "", text) }.of_site(site),
                );
            }
            let warnings = report.nodes.values().flat_map(|node| node.warnings.iter());
            notices.extend(warnings.map(|warning| notice_of(site, warning)).chain(report.alerts.notice(site)));
        }
        notices
    }

    pub fn is_at_peer(&self, site: &str, now: Mono) -> bool {
        self.heard_by_peers
            .get(site)
            .is_some_and(|at| *at > Mono(0) && now.since(*at) < self.patience(site, SPEAKER_SILENCE))
    }

    /// A site with a limit on bandwidth gets more time.
    pub fn is_heard_within(&self, site: &str, least: Span, now: Mono) -> bool {
        self.silence(site, now).is_some_and(|silence| silence < self.patience(site, least))
    }

    pub fn silence(&self, site: &str, now: Mono) -> Option<Span> {
        self.heard.get(site).map(|(at, _)| now.since(*at))
    }

    /// `None` while that is not known.
    pub fn is_silent(&self, site: &str, now: Mono) -> Option<bool> {
        match self.heard.get(site) {
            Some((at, _)) if now.since(*at) < self.patience(site, SILENCE) => Some(false),
            Some((_, by)) if by.is_none_or(|peer| self.peers.contains(&peer)) => Some(true),
            last => (now.since(last.map_or(self.started, |(at, _)| *at)) >= self.patience(site, GRACE)).then_some(true),
        }
    }

    pub fn share(&self, now: Mono) -> Shared {
        let heard = self.heard.iter().filter(|(_, (_, by))| by.is_none());
        let heard = heard.map(|(site, (at, _))| (site.clone(), now.since(*at).as_millis())).collect();
        Shared { heard, reports: Reports::new() }
    }

    pub fn merge(&mut self, peer: Origin, Shared { heard, reports }: Shared, now: Mono) {
        for (site, ms) in heard {
            let at = now.0.checked_sub(Span::from_millis(ms).0 as u64).map(Mono);
            let last = self.heard_by_peers.entry(site.clone()).or_default();
            *last = at.unwrap_or_default().max(*last);
            if let Some(at) = at.filter(|at| self.heard.get(&site).is_none_or(|(known, _)| known < at)) {
                self.heard.insert(site, (at, Some(peer)));
            }
        }
        self.add_reports(reports);
    }

    /// Keeps the later ones.
    pub fn add_reports(&mut self, reports: Reports) {
        for (site, report) in reports {
            if self.reports.get(&site).is_none_or(|(known, _)| *known < report.0) {
                self.reports.insert(site, report);
            }
        }
    }
}

/// A report has the notices of a site as warnings. What concerns events concerns their panes too.
fn notice_of(site: &str, warning: &Warning) -> Notice {
    let Warning { node, missing, after, before, message, .. } = warning;
    let kinds = match missing {
        Missing::Events if warning.is_of_clock() => &[Missing::Events, Missing::Panes][..],
        Missing::Events => &OF_EVENTS,
        other => std::slice::from_ref(other),
    };
    // Only a range with both ends is one of event times.
    let first = after.filter(|_| before.is_some() || warning.is_of_clock());
    Notice {
        code: if warning.is_of_clock() { Code::Misdated } else { Code::Other },
        times: [
            first.map_or(Timestamp::MIN, Timestamp::from_millis),
            before.map_or(Timestamp::MAX, Timestamp::from_millis),
        ],
        after: *after,
        before: *before,
        ..Notice::affecting(kinds, node, format!("at {site}, {message}")).of_site(site)
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::notice::Subject;

    use super::*;

    #[test]
    fn a_warning_of_a_site_is_repeated_for_its_subject_and_time() {
        let warning = Warning { before: Some(20), ..Warning::new("north".into(), Missing::Panes, "panes lack".into()) };
        let mut report = SiteReport::default();
        report.nodes.entry("north".into()).or_default().warnings.add([warning]);
        let presence = Presence::new([("mill".into(), (0, report))].into(), Mono(0));
        let notices = presence.notices(None, Mono(0), Timestamp(0));
        let from = |missing, ms| {
            let subject = Subject::of(missing, [Timestamp::from_millis(ms), Timestamp::MAX]);
            Vec::from_iter(notices.iter().filter(|notice| notice.concerns(&subject)).map(|notice| &*notice.text))
        };
        assert_eq!(from(Missing::Panes, 20), ["at mill, panes lack"]);
        assert_eq!(from(Missing::Panes, 21), [""; 0]);
        assert_eq!(from(Missing::Events, 0), [""; 0]);
    }
}
