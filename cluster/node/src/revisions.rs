//! Does the work of [marks](millpond_core::revision): one run at a time, in steps that a restart or another node can continue.
//!
//! Each window, rule and stream with marks has a duty, which the nodes offer that have its definition. A step takes the rows of one
//! task, works for a short time, and replaces them by the marks for what is left. Then the node rests as long as it has worked.

mod dating;
mod episodes;
mod panes;
mod published;
mod reach;
mod results;
mod streams;
mod totals;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_actors::{duties::Offer, settings::Settings, site::revisions};
use millpond_connectors::sinks::Board;
use millpond_core::{
    duty::Duty,
    revision::{Marks, Ranges, Settling, Target, Task, Work},
    stream::Stream,
    time::{Mono, Span, Timestamp},
    window::WindowSpec,
};
use millpond_query::ApiError;
use parking_lot::Mutex;

use crate::services::{Combined, run::Run};

const EVERY: Span = Span::from_secs(1);

/// How often the marks of shards are saved. It is less than [`QUIET`], so that a peer sees a flood as one.
const SAVE_EVERY: Span = Span::from_secs(3);
const QUIET: Span = Span::from_secs(4);

/// Marks that keep coming wait this long, and [`WAIT_PER_WORK`] times as long as their last run has taken.
const CHANGING_MAX: Span = Span::from_secs(30);
const WAIT_PER_WORK: i64 = 10;

/// A step begins no further page after this time.
const STEP: Span = Span::from_secs(2);

/// A pane counts as ended this long after the watermark of a punctual device has passed it.
const GRACE: Span = Span::from_secs(3);

const RETRY_AFTER: Span = Span::from_secs(5);

/// While all nodes are up, a run waits this long for events that may be missing. What turns up later leaves a mark.
const PATIENCE: Span = Span::from_secs(20);

/// How often the panes that were kept are compared with those that retention has left.
const REVIEW_EVERY: Span = Span::from_secs(3600);

/// Marks of a definition that this node lacks are deleted after this time. Until then, a peer may have it in its file.
const ORPHANED_AFTER: Span = Span::from_secs(7 * 86_400);

/// So many further rows of one task are joined, also when the task is not due.
const ROWS_MAX: usize = 32;

pub struct Reviser {
    pub node: Arc<Combined>,
    pub sinks: Arc<Board>,
    /// For health, by window or rule.
    pub problems: Mutex<BTreeMap<Target, String>>,
}

#[derive(Default)]
struct Schedule {
    offers: BTreeMap<Target, Offer>,
    agendas: BTreeMap<Task, Agenda>,
    /// The rows that steps of this node have left. They need not settle again.
    continued: BTreeSet<Vec<u8>>,
    /// How long the steps of a window or rule have taken since it last had to settle.
    worked: BTreeMap<Target, Span>,
    save_at: Mono,
    /// The settings whose keys of devices have their date.
    dated: Option<Arc<Settings>>,
    /// The same for their definitions, and whether this node was the first of its site then.
    defined: Option<(Arc<Settings>, bool)>,
}

/// When the rows of one task are due.
struct Agenda {
    first_seen: Mono,
    /// The keys of the rows at the last round.
    seen: BTreeSet<Vec<u8>>,
    /// Their number when they were last joined.
    joined: usize,
    settling: Settling,
    retry_at: Mono,
    failing_since: Option<Mono>,
}

/// The work on the ranges of one task.
struct Step<'a> {
    node: &'a Combined,
    task: Task,
    /// What is still to do. It is right whenever the step ends or fails.
    ranges: Ranges,
    /// The marks that follow from what is done.
    marks: Marks,
    is_strict: bool,
    until: Mono,
}

impl Reviser {
    pub async fn follow(self: Arc<Self>) {
        let env = &self.node.plane.env;
        let mut schedule = Schedule::default();
        loop {
            let began = env.now();
            let has_more = self.node.plane.site.revises() && self.round(&mut schedule).await;
            let worked = env.now().since(began).min(CHANGING_MAX);
            env.sleep(worked.max(if has_more { Span::from_millis(20) } else { EVERY })).await;
        }
    }

    /// Returns whether a step has left work that is due.
    async fn round(&self, schedule: &mut Schedule) -> bool {
        let plane = &self.node.plane;
        let now = plane.env.now();
        if now >= schedule.save_at {
            let puts = plane.site.save_marks();
            if !puts.is_empty() {
                schedule.save_at = now.after(SAVE_EVERY);
                // Marks that do not reach the disk are saved again.
                let _ = plane.write_rows(puts).await;
            }
        }
        let view = plane.site.view();
        if !view.is_current() || view.lacks_definitions {
            return false;
        }
        if view.is_first()
            && let Err(error) = reach::date_assignments(plane, &mut schedule.dated).await
        {
            tracing::debug!(%error, "the keys of devices could not be dated; retrying");
        }
        if let Err(error) = dating::date_definitions(plane, view.is_first(), &mut schedule.defined).await {
            tracing::debug!(%error, "the definitions could not be dated; retrying");
        }
        let by_task = self.rows_by_task();
        schedule.agendas.retain(|task, _| by_task.contains_key(task));
        schedule.continued.retain(|key| by_task.values().any(|rows| rows.contains(key)));
        schedule.offers.retain(|target, _| self.is_defined(target));
        self.problems.lock().retain(|target, _| by_task.keys().any(|task| task.target == *target));
        let mut has_more = false;
        for (task, rows) in by_task {
            has_more |= self.attend(schedule, task, rows).await;
        }
        has_more
    }

    /// The keys of all rows of marks. Those whose panes have ended wait no longer.
    fn rows_by_task(&self) -> BTreeMap<Task, BTreeSet<Vec<u8>>> {
        let mut by_task: BTreeMap<Task, BTreeSet<Vec<u8>>> = BTreeMap::new();
        self.node.plane.site.revisions(|book| {
            for (key, mark) in book.marks() {
                let mut task = mark.task.clone();
                let ended = match &task.target {
                    Target::Stream(name) => {
                        stream_of(&self.node, name).map(|stream| streams::ended_until(&self.node, &stream))
                    }
                    target => window_of(&self.node, target).map(|spec| ended_until(&self.node, &spec)),
                };
                task.waits_for.take_if(|end| Some(*end) <= ended);
                by_task.entry(task).or_default().insert(key.to_vec());
            }
        });
        by_task
    }

    fn is_defined(&self, target: &Target) -> bool {
        let settings = self.node.plane.settings.now();
        match target {
            Target::All => true,
            Target::Window(name) => settings.windows.iter().any(|spec| spec.name == *name),
            Target::Rule(name) => settings.rules.iter().any(|spec| spec.name == *name),
            Target::Stream(name) => stream_of(&self.node, name).is_some(),
        }
    }

    /// Whether this node does a task now.
    fn is_own(&self, offers: &mut BTreeMap<Target, Offer>, task: &Task) -> bool {
        let plane = &self.node.plane;
        if let Some(node) = task.node {
            return node == plane.site.view().me;
        }
        let name = task.target.key();
        let offer =
            offers.entry(task.target.clone()).or_insert_with(|| plane.duties.offer(Duty::new(Duty::REVISIONS, &name)));
        // A sink forwards the journal of its own node, so the results should be in that one.
        offer.set_able(!self.sinks.is_empty());
        offer.is_held()
    }

    /// Takes a step if the task is due. Returns whether that has left more.
    async fn attend(&self, schedule: &mut Schedule, task: Task, rows: BTreeSet<Vec<u8>>) -> bool {
        let plane = &self.node.plane;
        let now = plane.env.now();
        let agenda = schedule.agendas.entry(task.clone()).or_insert_with(|| Agenda::new(now));
        if rows.iter().any(|key| !agenda.seen.contains(key) && !schedule.continued.contains(key)) {
            agenda.settling.changed(now);
        }
        agenda.seen.clone_from(&rows);
        let has_left = task.node.is_some_and(|node| plane.site.view().removed.contains(&node));
        if has_left || !self.is_defined(&task.target) {
            if has_left || now.since(agenda.first_seen) > ORPHANED_AFTER {
                self.replace(&rows, Marks::default()).await;
            }
            return false;
        }
        if !self.is_own(&mut schedule.offers, &task) {
            return false;
        }
        let is_due = task.waits_for.is_none()
            && now >= agenda.retry_at
            && (task.work != Work::PartsOfAbsent || are_all_up(&self.node));
        let worked = schedule.worked.entry(task.target.clone()).or_default();
        let patience = CHANGING_MAX.max(Span(worked.0.saturating_mul(WAIT_PER_WORK)));
        let continued = &rows & &schedule.continued;
        let has_settled = task.work.is_of_parts() || is_due && agenda.settling.has_settled(now, QUIET, patience);
        let taken = if has_settled { rows.clone() } else { continued };
        if !is_due || taken.is_empty() {
            if rows.len() > agenda.joined + ROWS_MAX || self.names_forgotten(&rows) {
                let joined = self.join(&task, &rows).await;
                agenda.joined = joined.len();
                agenda.seen = joined;
            }
            return false;
        }
        let waited = agenda.failing_since.map_or(Span::ZERO, |since| now.since(since));
        let is_strict = !are_all_up(&self.node) || waited < PATIENCE;
        let before = self.ranges_of(&taken);
        let mut step = Step {
            node: &self.node,
            task: task.clone(),
            ranges: before.clone(),
            marks: Marks::default(),
            is_strict,
            until: now.after(STEP),
        };
        let outcome = step.work().await;
        tracing::debug!(?task, times = ?before.hull(), left = ?step.ranges.hull(), ?outcome, "a step of a revision has ended");
        if matches!(task.work, Work::Events | Work::Joined | Work::Suspected) {
            *worked = Span::ZERO;
        } else if matches!(task.work, Work::Panes | Work::Results) {
            *worked = *worked + plane.env.now().since(now);
        }
        self.note(&task, agenda, &outcome);
        let Step { ranges, mut marks, .. } = step;
        if ranges == before && marks.is_empty() {
            return false;
        }
        marks.add_ranges(task, &ranges);
        let left = self.replace(&taken, marks).await;
        let has_more = outcome.is_ok() && !left.is_empty();
        schedule.continued.extend(left);
        has_more
    }

    fn note(&self, task: &Task, agenda: &mut Agenda, outcome: &Result<(), ApiError>) {
        let now = self.node.plane.env.now();
        let Err(error) = outcome else {
            // Once its patience has ended, a long run goes on without waiting again.
            agenda.failing_since.take_if(|since| now.since(*since) < PATIENCE);
            if matches!(task.work, Work::Kept(_)) {
                agenda.retry_at = now.after(REVIEW_EVERY);
            }
            self.problems.lock().remove(&task.target);
            return;
        };
        agenda.retry_at = now.after(RETRY_AFTER);
        let since = *agenda.failing_since.get_or_insert(now);
        // Health has its own reasons for a peer that is away.
        if !matches!(error, ApiError::Unavailable | ApiError::Busy(_)) && now.since(since) >= PATIENCE {
            let what = match &task.target {
                Target::All => "results".to_owned(),
                Target::Window(name) => format!("the panes of the window {name}"),
                Target::Rule(name) => format!("the late alarms of the rule {name}"),
                Target::Stream(name) => format!("the results of the stream {name}"),
            };
            self.problems.lock().insert(task.target.clone(), format!("{what} cannot be computed again: {error}"));
        }
    }

    /// The ranges of some rows, without those of devices whose events in them are forgotten.
    fn ranges_of(&self, rows: &BTreeSet<Vec<u8>>) -> Ranges {
        let forgotten = self.node.plane.site.rows.corrections().own().forgotten().clone();
        let mut ranges = Ranges::default();
        self.node.plane.site.revisions(|book| {
            for (key, times) in
                book.marks().filter(|(key, _)| rows.contains(*key)).flat_map(|(_, mark)| mark.ranges.iter())
            {
                if !forgotten.by_time().covers(key, times.last) {
                    ranges.add(key, times);
                }
            }
        });
        ranges
    }

    fn names_forgotten(&self, rows: &BTreeSet<Vec<u8>>) -> bool {
        let forgotten = self.node.plane.site.rows.corrections().own().forgotten().clone();
        !forgotten.is_empty()
            && self.node.plane.site.revisions(|book| {
                let mut ranges =
                    book.marks().filter(|(key, _)| rows.contains(*key)).flat_map(|(_, mark)| mark.ranges.iter());
                ranges.any(|(key, times)| forgotten.by_time().covers(key, times.last))
            })
    }

    async fn join(&self, task: &Task, rows: &BTreeSet<Vec<u8>>) -> BTreeSet<Vec<u8>> {
        let mut marks = Marks::default();
        marks.add_ranges(task.clone(), &self.ranges_of(rows));
        self.replace(rows, marks).await
    }

    /// Returns the keys of the new rows. If they do not reach the disk, the old ones stay.
    async fn replace(&self, rows: &BTreeSet<Vec<u8>>, marks: Marks) -> BTreeSet<Vec<u8>> {
        let plane = &self.node.plane;
        let mut puts = plane.site.puts_of_marks(marks);
        let keys = puts.iter().filter_map(revisions::key_of).collect();
        puts.extend(rows.iter().map(|key| revisions::delete_mark(key)));
        if plane.write_rows(puts).await.is_ok() { keys } else { BTreeSet::new() }
    }
}

impl Agenda {
    fn new(now: Mono) -> Agenda {
        Agenda {
            first_seen: now,
            seen: BTreeSet::new(),
            joined: 0,
            settling: Settling::default(),
            retry_at: now,
            failing_since: None,
        }
    }
}

impl<'a> Step<'a> {
    async fn work(&mut self) -> Result<(), ApiError> {
        let settings = self.node.plane.settings.now();
        if let Target::Rule(name) = &self.task.target {
            let rule = settings.rules.iter().find(|rule| rule.name == *name).ok_or(ApiError::Unavailable)?;
            return self.find_episodes(rule).await;
        }
        if let Target::Stream(name) = &self.task.target {
            return self.follow_stream(&stream_of(self.node, name).ok_or(ApiError::Unavailable)?).await;
        }
        if self.task.target == Target::All {
            return self.fan_out().await;
        }
        let spec = window_of(self.node, &self.task.target).ok_or(ApiError::Unavailable)?;
        match self.task.work {
            Work::Events | Work::Values | Work::Joined | Work::Results | Work::Past | Work::Suspected | Work::Check => {
                self.find_panes(&spec).await
            }
            Work::Panes => self.revise_panes(&spec).await,
            Work::Parts | Work::OverdueParts | Work::PartsOfAbsent => self.publish_totals(&spec).await,
            Work::Kept(_) => self.review_kept(&spec).await,
        }
    }

    fn has_time(&self) -> bool {
        self.node.plane.env.now() < self.until
    }

    /// A run over the history of the node's own site.
    fn run(&self) -> Run<'a> {
        let mut run = Run::of_own_site(self.node);
        run.is_strict = self.is_strict;
        run
    }
}

fn window_of(node: &Combined, target: &Target) -> Option<Arc<WindowSpec>> {
    let Target::Window(name) = target else { return None };
    node.plane.settings.now().windows.iter().find(|spec| spec.name == *name).cloned().map(Arc::new)
}

fn stream_of(node: &Combined, name: &str) -> Option<Arc<Stream>> {
    node.plane.settings.now().plant.now().streams.named(name).cloned()
}

/// The panes that end up to this time get no more events from punctual devices.
pub(crate) fn ended_until(node: &Combined, spec: &WindowSpec) -> Timestamp {
    node.plane.env.wall().saturating_sub(spec.bound + GRACE)
}

fn are_all_up(node: &Combined) -> bool {
    let view = node.plane.site.view();
    !view.has_peers || view.live.as_ref().is_some_and(|live| live.len() >= view.peers)
}
