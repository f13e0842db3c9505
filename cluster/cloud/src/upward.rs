//! A cell journals the alerts of its sites as results of its own, so that its uplink takes them to the cloud above.
//!
//! The leading node does that. When it begins to lead, it compares the sites' alerts with those in the journals of all
//! nodes, so nothing is handed over. Two leaders repeat each other, which the join of alerts absorbs.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use millpond_actors::supervision::Subject;
use millpond_api::alerts::{OF_SITE, is_passed_on};
use millpond_core::{
    alert::{Alert, AlertState},
    content,
    ids::Seq,
    record::{self, Class, RecordKind},
    time::Span,
};
use millpond_macros::boxed_async;
use millpond_store::{Append, Reader};
use tokio::sync::mpsc;

use crate::{Cloud, Context, facts::Table};

const LOOK_EVERY: Span = Span::from_secs(1);

/// By their ids in the cloud above.
type Passed = BTreeMap<String, Alert>;

pub(crate) struct Upward {
    cloud: Cloud,
    /// While this node leads, and the journal takes the alerts.
    leading: Option<Leading>,
}

struct Leading {
    passed: Passed,
    changes: mpsc::UnboundedReceiver<(String, Alert)>,
    /// The alerts of lost boxes whose ends were noticed.
    ended: BTreeSet<String>,
}

impl Upward {
    pub fn new(cloud: Cloud) -> Upward {
        Upward { cloud, leading: None }
    }
}

#[boxed_async]
impl Subject for Upward {
    async fn tick(&mut self) -> Option<Span> {
        let cloud = &self.cloud.context;
        let leading = self.leading.take();
        if !(cloud.council.read().leads && cloud.links.has_uplink()) {
            return Some(LOOK_EVERY);
        }
        self.leading = match leading {
            Some(mut leading) => leading.pass_on(cloud).await.then_some(leading),
            None => {
                self.cloud.intake.meet_peers().await;
                Leading::begin(cloud).await
            }
        };
        Some(if self.leading.is_some() { Span::ZERO } else { LOOK_EVERY })
    }
}

impl Leading {
    /// Follows the present alerts, and then their changes. Old ones that have ended are left out, unless the cloud above has
    /// got them: retention may have deleted them from the journals.
    async fn begin(cloud: &Context) -> Option<Leading> {
        let replicas = cloud.plane.site.replicas().unwrap_or_default().into_iter().map(|replica| replica.reader);
        let journals = Vec::from_iter(replicas.chain([cloud.plane.reader.clone()]));
        let passed = cloud.threads.unblock(move || passed_in(&journals)).await?;
        let recent = cloud.env.wall().saturating_sub(Span::from_secs(7 * 86_400));
        let (follower, changes) = mpsc::unbounded_channel();
        let follow = move |table: &mut Table| {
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
            passed
        };
        Some(Leading { passed: cloud.facts.ask(follow).await.ok()?, changes, ended: BTreeSet::new() })
    }

    /// Waits a moment for changes. Returns whether the journal has taken them.
    async fn pass_on(&mut self, cloud: &Context) -> bool {
        let mut changed = Vec::new();
        if let Ok(0) = cloud.env.timeout(LOOK_EVERY, self.changes.recv_many(&mut changed, usize::MAX)).await {
            return false;
        }
        changed.extend(self.newly_ended(cloud));
        let mut due = Vec::new();
        for (site, alert) in changed {
            let alert = Alert { id: id_above(&site, &alert), ..alert };
            if !cloud.settings.site(&site).bound.contains(&Class::Alert) && is_news(&mut self.passed, &alert) {
                due.push(alert);
            }
        }
        let records = Append::split(&due, |alerts| {
            Append::of_times(RecordKind::Alerts, alerts.iter().map(|alert| alert.since), record::encode(&alerts))
        });
        let is_taken = records.is_empty() || cloud.plane.writer.write(Class::Alert, records, Vec::new()).await;
        if !is_taken {
            tracing::warn!("alerts for the cloud above could not be stored; retrying");
        }
        is_taken
    }

    /// The alerts of lost boxes that this cloud has ended since the last time.
    fn newly_ended(&mut self, cloud: &Context) -> Vec<(String, Alert)> {
        let table = cloud.facts.read();
        let book = cloud.plane.site.rows.wishes();
        let mut ended = Vec::new();
        for (site, of_site) in &table.sites {
            for (id, end) in book.ends(site).into_iter().flatten() {
                if let Some(alert) = of_site.alerts.get(id).filter(|alert| self.ended.insert(id_above(site, alert))) {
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
