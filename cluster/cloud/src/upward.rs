//! A cell journals the alerts of its sites as results of its own, so that its uplink takes them to the cloud above.
//!
//! The leading node does that. When it begins to lead, it compares the sites' alerts with those in the journals of all
//! nodes, so nothing is handed over. Two leaders repeat each other, which the join of alerts absorbs.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    sync::{Arc, atomic::Ordering},
};

use millpond_api::alerts::{OF_SITE, is_passed_on};
use millpond_core::{
    alert::{Alert, AlertState},
    content,
    ids::Seq,
    record::{self, Class, RecordKind},
    time::Span,
};
use millpond_store::{Append, Reader};
use tokio::sync::mpsc;

use crate::Inner;

const LOOK_EVERY: Span = Span::from_secs(1);

/// By their ids in the cloud above.
type Passed = BTreeMap<String, Alert>;

impl Inner {
    /// Runs until the node stops.
    pub(crate) async fn pass_on_alerts(self: Arc<Self>) {
        self.meet_peers().await;
        loop {
            if self.is_due_to_pass_on() {
                self.pass_on_while_leading().await;
                self.facts.0.lock().follower = None;
            }
            self.env.sleep(LOOK_EVERY).await;
        }
    }

    fn is_due_to_pass_on(&self) -> bool {
        self.leads.load(Ordering::Relaxed) && self.links.has_uplink()
    }

    /// Also returns when the journal refuses them.
    async fn pass_on_while_leading(&self) {
        let replicas = self.plane.site.replicas().unwrap_or_default().into_iter().map(|replica| replica.reader);
        let journals = Vec::from_iter(replicas.chain([self.plane.reader.clone()]));
        let Some(mut passed) = self.unblock(move || passed_in(&journals)).await else { return };
        let mut changes = self.follow_alerts(&passed);
        let mut ended = BTreeSet::new();
        while self.is_due_to_pass_on() {
            let mut changed = Vec::new();
            let _ = self.env.timeout(LOOK_EVERY, changes.recv_many(&mut changed, usize::MAX)).await;
            changed.extend(self.newly_ended(&mut ended));
            let mut due = Vec::new();
            for (site, alert) in changed {
                let alert = Alert { id: id_above(&site, &alert), ..alert };
                if !self.settings.site(&site).bound.contains(&Class::Alert) && is_news(&mut passed, &alert) {
                    due.push(alert);
                }
            }
            let records = Append::split(&due, |alerts| {
                Append::of_times(RecordKind::Alerts, alerts.iter().map(|alert| alert.since), record::encode(&alerts))
            });
            if !records.is_empty() && !self.plane.writer.write(Class::Alert, records, Vec::new()).await {
                return tracing::warn!("alerts for the cloud above could not be stored; retrying");
            }
        }
    }

    /// The present alerts, and then their changes. Old ones that have ended are left out, unless the cloud above has got
    /// them: retention may have deleted them from the journals.
    fn follow_alerts(&self, passed: &Passed) -> mpsc::UnboundedReceiver<(String, Alert)> {
        let recent = self.env.wall().saturating_sub(Span::from_secs(7 * 86_400));
        let (follower, changes) = mpsc::unbounded_channel();
        let mut table = self.facts.0.lock();
        for (site, known) in &table.sites {
            for alert in known.alerts.values() {
                if alert.state != AlertState::Resolved
                    || alert.changed >= recent
                    || passed.contains_key(&id_above(site, alert))
                {
                    let _ = follower.send((site.clone(), alert.clone()));
                }
            }
        }
        table.follower = Some(follower);
        changes
    }

    /// The alerts of lost boxes that this cloud has ended, and that are not among the `known` ones.
    fn newly_ended(&self, known: &mut BTreeSet<String>) -> Vec<(String, Alert)> {
        let table = self.facts.0.lock();
        let book = self.plane.site.rows.wishes();
        let mut ended = Vec::new();
        for (site, of_site) in &table.sites {
            for (id, end) in book.ends(site).into_iter().flatten() {
                if let Some(alert) = of_site.alerts.get(id).filter(|alert| known.insert(id_above(site, alert))) {
                    ended.push((site.clone(), end.of(alert)));
                }
            }
        }
        ended
    }
}

fn id_above(site: &str, alert: &Alert) -> String {
    format!("{site}{OF_SITE}{}", alert.id)
}

/// Whether this version adds to what was passed on. An alert stays in `passed` until this node knows as much of it.
fn is_news(passed: &mut Passed, alert: &Alert) -> bool {
    let is_news = alert.clone().join_into(passed);
    if is_news || passed[&alert.id] == alert.joined(alert) {
        passed.remove(&alert.id);
    }
    is_news
}

/// Blocks.
fn passed_in(journals: &[Reader]) -> Passed {
    let mut passed = Passed::new();
    for journal in journals {
        let scanned = journal.scan(Class::Alert, Seq(1), |row| {
            let alerts = journal.decode_or_report(&content::ALERTS, &row);
            alerts.into_iter().filter(is_passed_on).for_each(|alert| _ = alert.join_into(&mut passed));
            ControlFlow::Continue(())
        });
        if let Err(error) = scanned {
            tracing::warn!(%error, "a journal could not be read; the cloud above gets its alerts again");
        }
    }
    passed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::tests::alert;

    #[test]
    fn a_leader_that_catches_up_repeats_nothing() {
        let mut passed = Passed::new();
        alert("mill~a", AlertState::Resolved).join_into(&mut passed);
        alert("mill~b", AlertState::Firing).join_into(&mut passed);
        assert!(!is_news(&mut passed, &alert("mill~a", AlertState::Firing)));
        assert!(!is_news(&mut passed, &alert("mill~a", AlertState::Resolved)));
        assert!(is_news(&mut passed, &alert("mill~b", AlertState::Resolved)));
        assert!(is_news(&mut passed, &alert("mill~c", AlertState::Firing)));
        assert!(passed.is_empty());
    }
}
