//! Finds the sites and cells that totals may lack.
//!
//! A site without events sends no pane, so a missing pane proves nothing. What counts is when the cloud last had all
//! results of the site.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use millpond_actors::{
    panes::cross_site_windows::{Merged, source_of},
    site::lacks::Lacking,
};
use millpond_api::windows::Lack;
use millpond_cluster::intake::Intake;
use millpond_core::{
    ids::Seq,
    record::{Class, RecordKind, Track},
    time::{Mono, Span, Timestamp},
    window::WindowSpec,
};
use millpond_mesh::replication::JournalId;
use millpond_store::ReadError;

use crate::{Context, saved::Head};

const EVERY: Span = Span::from_millis(900);
/// A site is heard every two seconds, and its results are noticed two looks later.
const PATIENCE: Span = Span::from_secs(8);
/// A journal that has not changed for so long is that of a lost disk. Its last records will not come.
const ABANDONED: Span = Span::from_secs(60);

pub(super) struct Absences {
    sites: BTreeMap<String, Site>,
    lasting: Vec<Lacking>,
    looked_at: Option<Mono>,
}

#[derive(Default)]
struct Site {
    lag: Lag,
    /// While it is absent: how far its panes had come before that.
    absent: Option<Reached>,
}

#[derive(Clone, Copy, Default)]
struct Reached {
    /// The end of its last pane.
    end: Option<Timestamp>,
    /// The cloud has what it has published up to this time.
    at: Option<Timestamp>,
}

/// The last record of a journal at its site, and the last result that is applied here.
#[derive(Clone, Copy, PartialEq)]
struct Position {
    head: Seq,
    applied: Seq,
}

/// Decides when the cloud last had all results of a site.
#[derive(Default)]
struct Lag {
    current_at: Option<Mono>,
    /// When the site was heard, as of the last look. Its heads of that time have arrived since.
    heard_at: Option<Mono>,
    /// Such a time, and the heads that have to be reached for it.
    mark: Option<(Mono, BTreeMap<JournalId, Seq>)>,
    /// With the time of the last change.
    journals: BTreeMap<JournalId, (Position, Mono)>,
}

impl Lag {
    fn look(&mut self, now: Mono, heard_at: Option<Mono>, positions: &[(JournalId, Position)]) {
        let is_back = heard_at != self.heard_at && self.heard_at.is_none_or(|at| now.since(at) >= ABANDONED);
        for (journal_id, position) in positions {
            if is_back || self.journals.get(journal_id).is_none_or(|(known, _)| known != position) {
                self.journals.insert(*journal_id, (*position, now));
            }
        }
        self.check_mark(now);
        if self.mark.is_none() {
            let heads = positions.iter().map(|(journal_id, position)| (*journal_id, position.head));
            self.mark = self.heard_at.map(|at| (at, heads.collect()));
            self.check_mark(now);
        }
        self.heard_at = heard_at;
    }

    fn check_mark(&mut self, now: Mono) {
        let is_reached = |(journal_id, head): (&JournalId, &Seq)| {
            let (position, changed_at) = self.journals[journal_id];
            position.applied >= *head || now.since(changed_at) >= ABANDONED
        };
        if let Some((at, _)) = self.mark.take_if(|(_, heads)| heads.iter().all(is_reached)) {
            self.current_at = Some(at);
        }
    }
}

impl Absences {
    /// After a start, all sites are absent until they have caught up.
    pub fn new(cloud: &Context) -> Absences {
        let sites = cloud.replicas.sites().into_iter().map(|site| (site, Site::default())).collect();
        Absences { sites, lasting: Vec::new(), looked_at: None }
    }

    /// `windows` are those of the cloud.
    pub async fn look(&mut self, cloud: &Context, intake: &Intake, windows: &[WindowSpec]) {
        let now = cloud.env.now();
        if self.looked_at.is_some_and(|at| now.since(at) < EVERY) {
            return;
        }
        self.looked_at = Some(now);
        self.lasting.clear();
        if windows.is_empty() {
            return;
        }
        let mut positions = BTreeMap::from_iter(cloud.replicas.sites().into_iter().map(|site| (site, Vec::new())));
        for ((site, journal_id), row) in intake.board().rows() {
            let position = Position { head: row.holding.head, applied: row.ready[Track::Results as usize] };
            positions.entry(site.clone()).or_default().push((*journal_id, position));
        }
        let least = PATIENCE + Span(4 * intake.pause().0);
        for (name, positions) in positions.into_iter().filter(|(site, _)| cloud.links.trusts(site)) {
            let heard_at = cloud.presence.read().heard_at(&name);
            let patience = cloud.presence.read().patience(&name, least);
            let is_recent = |at: Option<Mono>| at.is_some_and(|at| now.since(at) < patience);
            let new = || Site { lag: Lag { current_at: heard_at, ..Lag::default() }, absent: None };
            let site = self.sites.entry(name.clone()).or_insert_with(new);
            let nodes = positions.iter().map(|(journal_id, _)| journal_id.origin);
            site.lag.look(now, cloud.presence.read().all_heard_at(&name, nodes, now), &positions);
            if is_recent(site.lag.current_at) {
                site.absent.take_if(|_| !cloud.windows.late.has_site(&name));
            } else if site.absent.is_none() {
                let at = site.lag.current_at.map(|at| cloud.env.wall().saturating_sub(now.since(at)));
                site.absent = Some(reached(cloud, &name, at).await);
            }
            let why = if is_recent(heard_at) { "it is still delivering" } else { "the cloud does not hear it" };
            let tenant = cloud.settings.site(&name).tenant;
            let lacks = lacks_of(cloud, &name, site.absent.map(|reached| (reached, why)), windows);
            self.lasting.extend(lacks.into_iter().map(|lack| Lacking {
                tenant: tenant.clone(),
                lack,
                is_lasting: true,
            }));
        }
    }

    /// Adds the sites that have yet to close the newest panes.
    pub fn with_awaited(&self, merged: &Merged) -> Vec<Lacking> {
        let named = BTreeSet::from_iter(self.lasting.iter().map(|of| (&*of.lack.site, &*of.lack.window)));
        let mut all = self.lasting.clone();
        for awaited in merged.awaited(PATIENCE).into_iter().filter(|of| !named.contains(&(of.site, of.window))) {
            let lack = Lack {
                after: Some(awaited.reached.as_millis()),
                site: awaited.site.to_owned(),
                why: "it has not closed them yet".to_owned(),
                window: awaited.window.to_owned(),
            };
            all.push(Lacking { tenant: awaited.tenant.to_owned(), lack, is_lasting: false });
        }
        all
    }
}

/// What the totals lack of one site, or of a cell and its sites.
fn lacks_of(cloud: &Context, site: &str, absent: Option<(Reached, &str)>, windows: &[WindowSpec]) -> Vec<Lack> {
    let announced = cloud.replicas.windows(site);
    cloud.windows.announce(site, &announced);
    let of_cell = cloud.presence.read().reports.get(site).and_then(|(_, report)| report.lacks.clone());
    let mut lacks = Vec::new();
    for ours in windows {
        let theirs = source_of(ours, &announced);
        let (after, why) = match (theirs, absent) {
            _ if let Some(why) = theirs.and_then(|theirs| ours.why_not_from(theirs)) => (None, why),
            (Some(theirs), Some((Reached { end, at }, why))) => {
                let closed =
                    at.map(|at| at.saturating_sub(theirs.bound + theirs.idle_after + theirs.allowed_lateness()));
                (end.min(closed), why)
            }
            (None, _) if of_cell.is_some() => (None, "it delivers no window of this name"),
            _ => continue,
        };
        lacks.push(Lack {
            after: after.map(Timestamp::as_millis),
            site: site.to_owned(),
            why: why.to_owned(),
            window: ours.name.clone(),
        });
    }
    lacks.extend(of_cell.into_iter().flatten().map(|lack| Lack { site: format!("{site}/{}", lack.site), ..lack }));
    lacks
}

/// If the replicas cannot be read, all panes may lack the site.
async fn reached(cloud: &Context, site: &str, current_at: Option<Timestamp>) -> Reached {
    let (replicas, _) = cloud.replicas.copies(site).unwrap_or_default();
    let read = cloud.threads.unblock(move || {
        let mut reached = Reached::default();
        for replica in replicas {
            let deleted_until = Head::current(&replica.reader)?.deleted_until;
            let mut last = Reached { end: deleted_until, at: deleted_until };
            replica.reader.scan_newest(Class::Pane, Seq(u64::MAX), |row| {
                if row.kind != RecordKind::Panes {
                    return ControlFlow::Continue(());
                }
                last = Reached { end: Some(row.max_time), at: Some(Timestamp::from_millis(row.hlc.wall_ms())) };
                ControlFlow::Break(())
            })?;
            reached = Reached { end: reached.end.max(last.end), at: reached.at.max(last.at) };
        }
        Ok::<_, ReadError>(reached)
    });
    let reached = read.await.and_then(Result::ok).unwrap_or_default();
    Reached { at: current_at.or(reached.at).min(Some(cloud.env.wall())), ..reached }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each look has its second, when the site was heard, its head, and what is applied.
    fn current_at(looks: &[(i64, i64, u64, u64)]) -> Option<i64> {
        let at = |second| Mono(0).after(Span::from_secs(second));
        let journal_id = JournalId { origin: Default::default(), incarnation: Default::default() };
        let mut lag = Lag::default();
        for &(now, heard, head, applied) in looks {
            lag.look(at(now), Some(at(heard)), &[(journal_id, Position { head: Seq(head), applied: Seq(applied) })]);
        }
        lag.current_at.map(|time| time.since(Mono(0)).as_millis() / 1000)
    }

    #[test]
    fn a_site_that_returns_is_current_only_when_its_backlog_is_applied() {
        let looks = [(1, 1, 5, 5), (2, 1, 5, 5), (900, 900, 5, 5), (901, 901, 80, 20), (902, 902, 81, 80)];
        assert_eq!([3, 4, 5].map(|count| current_at(&looks[..count])), [Some(1), Some(1), Some(900)]);
    }

    #[test]
    fn one_node_does_not_speak_for_another_that_has_yet_to_reconnect() {
        let at = |second| Mono(0).after(Span::from_secs(second));
        let [north, west] = [1, 2].map(|byte| millpond_core::ids::Origin([byte; 16]));
        let mut presence = crate::presence::Presence::new(Default::default(), at(0));
        let heard = [(north, 2), (west, 10), (north, 30), (north, 60)].map(|(node, second)| {
            presence.hear("mill", node, true, at(second));
            presence.all_heard_at("mill", [north, west].into_iter(), at(second))
        });
        assert_eq!(heard, [None, Some(at(2)), Some(at(10)), Some(at(60))]);
    }

    #[test]
    fn a_site_that_is_always_a_little_ahead_is_current() {
        assert_eq!(current_at(&Vec::from_iter((1..=20).map(|n| (n, n, n as u64 + 1, n as u64)))), Some(18));
    }

    #[test]
    fn the_last_records_of_a_lost_disk_are_not_awaited_for_ever() {
        let looks = Vec::from_iter((1..=70).map(|n| (n, n, 9, 5)));
        assert_eq!([current_at(&looks[..50]), current_at(&looks)], [None, Some(69)]);
    }
}
