//! Saves the state of each site, and deletes the records that have been in its replicas for `cloud.hot`.

use std::{ops::ControlFlow, sync::Arc};

use millpond_actors::supervision::{Inbox, Mailbox, Published, Subject, View};
use millpond_cluster::{lineage, mesh::replicas::Open};
use millpond_core::{
    ids::Seq,
    planted::{self, Bug},
    ranges::RangeSet,
    record::{Class, RecordKind},
    time::{Mono, Span, Timestamp},
};
use millpond_macros::boxed_async;
use millpond_mesh::replication::JournalId;
use millpond_store::{CommitError, ReadError, Reader, ReplicaCommit, Retention};

use super::{Saved, prune};
use crate::{Context, account_of, archive::source_of};

/// The pause between rounds is `cloud.hot`, within these limits.
const PAUSE_MAX: Span = Span::from_secs(3600);
const PAUSE_MIN: Span = Span::from_secs(1);
/// After a start, and after a failure.
const SOON: Span = Span::from_secs(60);

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Commit(#[from] CommitError),
}

/// The address of the actor that changes saved states.
pub(crate) struct Saving {
    pub(super) actor: Mailbox<Saver>,
    unsaved: View<Option<String>>,
}

/// That actor before its start.
pub(crate) struct Unstarted {
    inbox: Inbox<Saver>,
    unsaved: Published<Option<String>>,
}

pub(super) struct Saver {
    pub cloud: Arc<Context>,
    /// Why the last round has failed.
    unsaved: Published<Option<String>>,
    next_round: Mono,
    /// A tick saves one site of it, so that jobs need not wait for all.
    round: Option<Round>,
}

/// A site whose replicas fail does not hold up the others.
struct Round {
    sites: std::vec::IntoIter<(String, Vec<(JournalId, Open)>)>,
    expired: Timestamp,
    outcome: Result<(), String>,
}

impl Saving {
    pub fn new() -> (Saving, Unstarted) {
        let unstarted = Unstarted { inbox: Inbox::default(), unsaved: Published::default() };
        (Saving { actor: unstarted.inbox.mailbox(), unsaved: unstarted.unsaved.view() }, unstarted)
    }

    /// Saves all sites, without waiting for the next round.
    pub async fn now(&self) -> Result<(), String> {
        self.actor.run(|saver| Box::pin(saver.save_all())).await.map_err(|error| error.to_string())?
    }

    /// For health.
    pub fn problem(&self) -> Option<String> {
        self.unsaved.read().clone()
    }
}

impl Unstarted {
    pub fn start(self, cloud: &Arc<Context>) {
        let saver = Saver { cloud: cloud.clone(), unsaved: self.unsaved, next_round: due(cloud, SOON), round: None };
        cloud.actors.start("saved states", self.inbox, saver);
    }
}

fn due(cloud: &Context, pause_max: Span) -> Mono {
    cloud.env.now().after(cloud.settings.hot.clamp(PAUSE_MIN, pause_max))
}

#[boxed_async]
impl Subject for Saver {
    async fn tick(&mut self) -> Option<Span> {
        let now = self.cloud.env.now();
        if now < self.next_round {
            return Some(self.next_round.since(now));
        }
        let round = self.round.get_or_insert_with(|| Round::new(&self.cloud));
        if !round.save_next(&self.cloud).await
            && let Some(round) = self.round.take()
        {
            let is_saved = self.end(round).await.is_ok();
            self.next_round = due(&self.cloud, if is_saved { PAUSE_MAX } else { SOON });
        }
        Some(Span::ZERO)
    }
}

impl Saver {
    async fn save_all(&mut self) -> Result<(), String> {
        let mut round = Round::new(&self.cloud);
        while round.save_next(&self.cloud).await {}
        self.end(round).await
    }

    async fn end(&mut self, Round { expired, outcome, .. }: Round) -> Result<(), String> {
        *self.unsaved.change() = outcome.clone().err();
        self.cloud.facts.ask(move |table| table.expire(expired)).await.map_err(|error| error.to_string())?;
        outcome
    }
}

impl Round {
    fn new(cloud: &Context) -> Round {
        let expired = cloud.plane.ages.calendar().saturating_sub(cloud.settings.cold);
        Round { sites: cloud.replicas.all().into_iter(), expired, outcome: Ok(()) }
    }

    /// Returns whether there was a further site.
    async fn save_next(&mut self, cloud: &Arc<Context>) -> bool {
        let Some((site, journals)) = self.sites.next() else { return false };
        let context = cloud.clone();
        let name = site.clone();
        let expired = self.expired;
        if let Some(Err(error)) = cloud.threads.unblock(move || save_site(&context, &name, &journals, expired)).await {
            tracing::warn!(site, %error, "the state of a site could not be saved; retrying");
            self.outcome = Err(format!("the state of {site} could not be saved, so its replicas grow: {error}"));
        }
        true
    }
}

/// Blocks.
fn save_site(cloud: &Context, site: &str, journals: &[(JournalId, Open)], expired: Timestamp) -> Result<(), Failure> {
    let mut stored = Vec::new();
    let mut next = Vec::new();
    let mut commits = Vec::new();
    for (journal_id, open) in journals {
        let replica = open.reader.snapshot()?;
        let mut saved = Saved::read(&replica)?;
        stored.push(saved.clone());
        // Later results are applied again after a crash.
        let applied = account_of(&replica).map_err(|detail| ReadError::Corrupt { detail })?.applied;
        saved.advance(&replica, applied)?;
        saved.body.facts.erase(cloud.plane.site.rows.corrections().of(site).forgotten());
        let newest = lineage::stamps(&replica, &[Seq(u64::MAX - 1)])?;
        newest.into_iter().flatten().for_each(|stamp| saved.add_stamp(stamp));
        commits.push(deletions(cloud, &replica, archived(cloud, site, *journal_id), applied, &mut saved)?);
        next.push(saved);
    }
    prune(&mut next, &stored, expired);
    for (at, mut commit) in commits.into_iter().enumerate() {
        let rows = next[at].puts().into_iter().zip(stored[at].puts());
        commit.puts = rows.filter(|(next, stored)| next.value != stored.value).map(|(next, _)| next).collect();
        if commit.retain.is_some() || !commit.puts.is_empty() {
            journals[at].1.replica.lock().commit(&commit)?;
        }
    }
    let mut hot = 0;
    for (_, open) in journals {
        let usage = open.reader.stats()?;
        hot += Class::ALL.into_iter().map(|class| usage.class(class).records).sum::<u64>();
    }
    cloud.metrics.hot.with_label_values(&[site]).set(hot as i64);
    Ok(())
}

/// By class: the archive has all records of a journal up to this one.
fn archived(cloud: &Context, site: &str, journal_id: JournalId) -> [Seq; 4] {
    let source = source_of(site, journal_id);
    Class::ALL.map(|class| {
        if class != Class::Raw && planted::is(Bug::DeleteUnarchivedResults) {
            return Seq(u64::MAX - 1);
        }
        let Some(commit) = cloud.archive(class).map(|archive| archive.lake().newest()) else { return Seq(0) };
        let held = commit.ledger.of(&source).map_or(0, RangeSet::prefix_end);
        Seq(commit.wanted(&source).first().map_or(held, |wanted| held.min(wanted.saturating_sub(1))))
    })
}

/// A commit that deletes what is old enough and no longer needed. Notes the deleted panes in `saved`.
fn deletions(
    cloud: &Context,
    replica: &Reader,
    mut last: [Seq; 4],
    applied: Seq,
    saved: &mut Saved,
) -> Result<ReplicaCommit, ReadError> {
    let mut retention = Retention::default();
    retention.rules.iter_mut().for_each(|rule| rule.max_age_ms = cloud.settings.hot.as_millis());
    let retention = cloud.plane.ages.spare(retention);
    let now_ms = cloud.plane.ages.stamp_ms();
    let too_old = now_ms.saturating_sub(retention.rules[Class::Pane as usize].max_age_ms);
    let usage = replica.stats()?;

    Class::RESULTS.into_iter().for_each(|class| last[class as usize] = last[class as usize].min(applied));
    // Exclusions stay as long as the events before them are in the replica, or have yet to arrive.
    let events = usage.class(Class::Raw);
    let oldest_event = if events.values > 0 { events.first_seq } else { Seq(u64::MAX) };
    last[Class::State as usize] = last[Class::State as usize].min(last[Class::Raw as usize]).min(oldest_event);

    let mut last_pane = Seq(0);
    replica.scan(Class::Pane, Seq(1), |row| {
        if row.seq > last[Class::Pane as usize] || row.written_ms >= too_old {
            return ControlFlow::Break(());
        }
        last_pane = row.seq;
        if row.kind == RecordKind::Panes {
            saved.head.deleted_until = saved.head.deleted_until.max(Some(row.max_time));
        }
        ControlFlow::Continue(())
    })?;
    last[Class::Pane as usize] = last_pane;

    let is_due = |class: Class| {
        let held = usage.class(class);
        held.values > 0 && held.oldest_ms < too_old && held.first_seq <= last[class as usize]
    };
    let retain = Class::ALL.into_iter().any(is_due).then_some(retention);
    Ok(ReplicaCommit { retain, keep_from: Some(last.map(Seq::next)), now_ms, ..ReplicaCommit::default() })
}
