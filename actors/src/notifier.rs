//! Delivers notifications from the outbox to webhooks and by mail. The outbox is a table of the store. A notification is
//! removed only after its receiver has confirmed it, or when it is too old. A receiver may get a notification twice
//! (after a crash between its response and our commit), but none is lost. Repetitions have the same `Idempotency-Key` or
//! `Message-ID`.
//!
//! Every node of a site has the whole outbox. A notification is sent by the node that made it, and while that is down by
//! the holder of the receiver's duty. A node also queues notifications for the receivers that only a peer has, and that peer
//! filters and sends them. The end of an alert waits until its beginning has left the outbox.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;
use millpond_core::{
    alert::{self, Alert, Notification, NotificationKind, Reported, Standing, Step},
    backoff::Backoff,
    duty::Duty,
    losses::LossKind,
    record::Class,
    rule::Severity,
    site::SiteView,
    time::{Span, Timestamp},
};
use millpond_env::{Env, Mono, StdRng};
use millpond_store::{Put, Reader, Table};
use rand::RngExt;

use self::{
    digests::OpenDigests,
    late::LateBeginnings,
    marks::Mark,
    mutes::Mute,
    outbox::OUTBOX,
    outcome::{Failure, Outcome},
    receiver::{Receiver, Sender},
    repeats::Repeats,
    status::Status,
    watch::Watch,
};
use crate::{
    duties::{DutyBoard, Offer},
    ingest::ingress::Ingress,
    journal::{JournalMsg, Unit, Work, ages::Ages},
    monitoring::{
        latency::{Destination, Latencies, LatencySeries},
        metrics::NotifierMetrics,
        traces::Tracer,
    },
    pipeline::alert::{ALERTS, AlertMsg},
    settings::{Current, Settings},
    site::Site,
    supervision::{Actor, Address, Child, Handled, Run, Scope},
};

mod digests;
mod facts;
pub mod formats;
mod late;
mod mail;
pub mod marks;
pub mod merge;
pub mod mutes;
pub mod outbox;
mod outcome;
pub mod receiver;
mod repeats;
mod selection;
pub mod settings;
pub mod status;
mod template;
#[cfg(test)]
mod tests;
pub mod trial;
mod watch;
mod webhook;

const TICK: Span = Span::from_secs(1);
const RETRY: Backoff = Backoff { first: Span::from_secs(1), max: Span::from_secs(300) };
/// Notifications read from the outbox at once.
const OUTBOX_PAGE: usize = 64;
/// Removed notifications that are remembered until that is on disk.
const LEAVING_MAX: usize = 64 * OUTBOX_PAGE;
/// Number of refused notifications after which a receiver counts as down.
const REFUSED_MAX: usize = 1000;
/// How often notifications that wait are checked: their alerts may end, and mutes may be removed.
const WAITING_CHECKED_EVERY: Span = Span::from_secs(10);
/// How often the same error is stored again.
const ERROR_STORED_EVERY: Span = Span::from_secs(300);
/// The rule of the alerts about receivers. Their key is the queue.
const RECEIVER_DOWN: &str = "millpond-receiver-down";
/// Shorter outages of a receiver raise no alert.
const DOWN_AFTER: Span = Span::from_secs(300);
const MARKS_SWEPT_EVERY: Span = Span::from_secs(3600);
/// Maximum delay that a webhook's `Retry-After` can cause.
const RETRY_AFTER_MAX: Span = Span::from_secs(3600);

pub enum NotifierMsg {
    /// The outbox may have new notifications.
    Wake,
    Tick,
    /// An attempt has ended. A repetition has no `entry`.
    Tried {
        queue: String,
        entry: Option<Entry>,
        outcome: Outcome,
    },
}

/// A notification in the outbox.
pub struct Entry {
    key: Vec<u8>,
    id: String,
    /// For a digest that opens an incident: its end.
    end: Option<Box<Notification>>,
}

#[derive(Clone)]
pub struct Notifier(pub Arguments);

#[derive(Clone)]
pub struct Arguments {
    pub env: Env,

    pub current: Current,
    pub reader: Reader,

    pub journal: Address<JournalMsg>,
    pub metrics: NotifierMetrics,
    pub tracer: Option<Arc<Tracer>>,
    pub latencies: Arc<Latencies>,
    pub ages: Arc<Ages>,
    pub site: Arc<Site>,
    pub duties: Arc<DutyBoard>,
    pub ingress: Arc<Ingress>,
}

pub struct State {
    scope: Scope,
    args: Arguments,
    sender: Sender,
    jitter: StdRng,
    /// The settings whose receivers have the `lines`.
    settings: Arc<Settings>,
    /// One queue per receiver: one that is down does not delay the others.
    lines: Vec<ReceiverQueue>,
    site: Arc<SiteView>,
    swept: Mono,
    digests: OpenDigests,
}

struct ReceiverQueue {
    trying: bool,
    /// Notifications whose removal is not on disk yet, and whether they were sent.
    leaving: BTreeMap<Vec<u8>, bool>,
    pause: Pause,
    /// Until then nothing in the queue is due, unless something is added.
    rest: Mono,
    status: Status,
    /// Notifications that the receiver refused, each with its own delay.
    refused: BTreeMap<Vec<u8>, Pause>,
    /// Notifications that have waited for a mute, so that their latency says nothing.
    muted: BTreeSet<Vec<u8>>,
    latency: LatencySeries,
    duty: Offer,
    holds_duty: bool,
    repeats: Option<Repeats>,
    late: LateBeginnings,
    /// Since when it has accepted nothing, and whether this node has an alert about that. That of a peer may end earlier.
    outage: Option<(Mono, Arc<AtomicBool>)>,
}

impl ReceiverQueue {
    fn new(args: &Arguments, Receiver { name, queue, .. }: &Receiver) -> ReceiverQueue {
        ReceiverQueue {
            trying: false,
            leaving: BTreeMap::new(),
            pause: Pause::default(),
            rest: Mono::default(),
            status: Status::read(&args.reader, queue),
            refused: BTreeMap::new(),
            muted: BTreeSet::new(),
            latency: args.latencies.series(Destination::Receiver, name),
            duty: args.duties.offer(Duty::new(Duty::RECEIVER, queue)),
            holds_duty: false,
            repeats: None,
            late: LateBeginnings::default(),
            outage: None,
        }
    }
}

/// Whether a notification can be sent now.
enum Due {
    Now(Notification),
    /// After this time at the earliest.
    Later(Span),
    /// It waits because of a mute, or for the last alert of its digest. That does not make it older.
    Muted(Notification),
    Unneeded(Notification),
    /// With its id.
    Expired(String),
    /// Another node has made and sent the same one.
    Done,
}

/// A delay that grows with each failure.
#[derive(Default)]
struct Pause {
    failures: u32,
    until: Mono,
}

impl Pause {
    fn extend(&mut self, now: Mono, wanted: Option<Span>, random: u64) -> Span {
        let wait =
            wanted.map_or(RETRY.pause(self.failures, random), |wanted| wanted.clamp(RETRY.first, RETRY_AFTER_MAX));
        (self.failures, self.until) = (self.failures + 1, now.after(wait));
        wait
    }
}

impl Child for Notifier {}

impl Actor for Notifier {
    type Msg = NotifierMsg;
    type State = State;
    type Arguments = Run;

    async fn pre_start(&self, me: &Address<NotifierMsg>, run: Run) -> Handled<State> {
        let scope = run.enter(me.get_cell());
        scope.send_every(TICK, me.clone(), || NotifierMsg::Tick);
        let args = Arguments { env: scope.env.clone(), ..self.0.clone() };
        let settings = args.current.now();
        Ok(State {
            lines: settings.webhooks.iter().map(|receiver| ReceiverQueue::new(&args, receiver)).collect(),
            sender: Sender { env: args.env.clone(), settings: args.current.clone(), reader: Some(args.reader.clone()) },
            jitter: args.env.rng("notifier"),
            site: args.site.view(),
            swept: args.env.now(),
            digests: OpenDigests::default(),
            scope,
            args,
            settings,
        })
    }

    async fn handle(&self, me: &Address<NotifierMsg>, message: NotifierMsg, state: &mut State) -> Handled {
        state.scope.turn().await;
        state.follow_receivers();
        state.follow_site();
        state.sweep();
        match message {
            NotifierMsg::Tried { queue, entry, outcome } => state.tried(&queue, entry, outcome),
            NotifierMsg::Wake => state.lines.iter_mut().for_each(|line| line.rest = Mono::default()),
            NotifierMsg::Tick => {}
        }
        for hook in 0..state.lines.len() {
            state.advance(hook, me);
        }
        Ok(())
    }
}

impl State {
    /// A receiver that stays keeps its line. Its pause ends, because its address may have been corrected.
    fn follow_receivers(&mut self) {
        let settings = self.args.current.now();
        if Arc::ptr_eq(&settings, &self.settings) {
            return;
        }
        let queues = self.settings.webhooks.iter().map(|receiver| &receiver.queue);
        let mut before: BTreeMap<_, _> = queues.zip(std::mem::take(&mut self.lines)).collect();
        let line = |receiver: &Receiver| match before.remove(&receiver.queue) {
            Some(line) => ReceiverQueue { pause: Pause::default(), rest: Mono::default(), ..line },
            None => ReceiverQueue::new(&self.args, receiver),
        };
        self.lines = settings.webhooks.iter().map(line).collect();
        before.into_keys().for_each(|removed| self.end_alert(removed));
        self.settings = settings;
    }

    /// Notifications of other nodes may have become this one's to send.
    fn follow_site(&mut self) {
        let site = self.args.site.view();
        for line in &mut self.lines {
            if std::mem::replace(&mut line.holds_duty, line.duty.is_held()) != line.holds_duty || site != self.site {
                line.rest = Mono::default();
            }
        }
        self.site = site;
    }

    fn sweep(&mut self) {
        if self.args.env.now().since(self.swept) >= MARKS_SWEPT_EVERY {
            self.swept = self.args.env.now();
            let removals = marks::removals(&self.args.reader, self.args.ages.calendar()).unwrap_or_default();
            removals.chunks(OUTBOX_PAGE).for_each(|puts| self.commit(puts.to_vec()));
        }
    }

    /// Starts the next attempt for a receiver if it is due.
    fn advance(&mut self, hook: usize, me: &Address<NotifierMsg>) {
        let (line, now) = (&self.lines[hook], self.args.env.now());
        if line.trying || now < line.pause.until || !self.site.is_current() {
            return;
        }
        let (settings, has_rested) = (self.settings.clone(), now >= line.rest);
        let receiver = &settings.webhooks[hook];
        let next = has_rested.then(|| self.next(hook, receiver)).flatten();
        let next = next.map(|(key, notification)| {
            let needs_end = notification.kind == NotificationKind::Digest && receiver.keeps_incidents_open();
            let end = needs_end.then(|| Box::new(digests::end_of(&notification)));
            (Some(Entry { key, id: notification.id.clone(), end }), notification)
        });
        let Some((entry, notification)) = next.or_else(|| Some((None, self.repetition(hook, receiver)?))) else {
            return;
        };
        self.lines[hook].trying = true;
        if entry.is_some() && self.site.has_peers {
            self.lines[hook].late.sending(&notification, self.args.env.wall(), self.site.is_outnumbered);
        }
        let watch = entry.as_ref().map(|entry| {
            let line = &self.lines[hook];
            let latency = (!line.muted.contains(&entry.key)).then(|| line.latency.clone());
            Watch::begin(&self.args, receiver, &notification, latency)
        });
        let (sender, me, receiver) = (self.sender.clone(), me.clone(), receiver.clone());
        self.args.env.spawn(async move {
            let outcome = sender.send(&receiver, &notification, watch.as_ref().and_then(Watch::trace)).await;
            if let Some(watch) = watch {
                watch.end(sender.env.now(), &outcome);
            }
            let _ = me.cast(NotifierMsg::Tried { queue: receiver.queue, entry, outcome });
        });
    }

    fn repetition(&mut self, hook: usize, receiver: &Receiver) -> Option<Notification> {
        let (line, clocks) = (&mut self.lines[hook], (self.args.env.now(), self.args.env.wall()));
        if let Some(end) = line.late.next(&self.args.reader, &receiver.queue, clocks) {
            return Some(end);
        }
        let repeats =
            (receiver.forgets() && line.holds_duty).then(|| line.repeats.get_or_insert(Repeats::new(clocks.0)))?;
        repeats.next(&self.args.reader, (&self.settings, &self.site), receiver, clocks)
    }

    /// The oldest notification that is due for this receiver. Removes those that are too old or not needed any more.
    fn next(&mut self, hook: usize, receiver: &Receiver) -> Option<(Vec<u8>, Notification)> {
        let prefix = format!("{}/", receiver.queue).into_bytes();
        let (mut from, mut rest, mut mutes, mut removed) = (prefix.clone(), None::<Span>, None, 0);
        // Removed rows are remembered until that is on disk, so not too many are removed at once.
        while removed < OUTBOX_PAGE {
            let page = self.args.reader.list(Table::Outbox, &from, OUTBOX_PAGE).unwrap_or_default();
            // The end of a page may belong to the next queue.
            let is_own = page.first().is_some_and(|(first, _)| first.starts_with(&prefix));
            let Some((last, _)) = page.last().filter(|_| is_own) else { break };
            from = [last.as_slice(), &[0]].concat();
            let mutes = mutes.get_or_insert_with(|| self.mutes());
            for (key, value) in page.into_iter().take_while(|(key, _)| key.starts_with(&prefix)) {
                let now = self.args.env.now();
                let due = match self.due(hook, receiver, &key, &value, mutes) {
                    Due::Now(end) if self.digests.holds_back(&self.args.reader, now, &end) => Due::Muted(end),
                    due => due,
                };
                match due {
                    Due::Now(notification) => return Some((key, notification)),
                    Due::Later(wait) => rest = Some(rest.map_or(wait, |rest| rest.min(wait))),
                    Due::Muted(notification) => {
                        rest = rest.or(Some(WAITING_CHECKED_EVERY));
                        let muted = &mut self.lines[hook].muted;
                        // Peers remove some of them from the outbox.
                        if muted.insert(key.clone()) && muted.len() > LEAVING_MAX {
                            muted.pop_first();
                        }
                        self.renew(receiver, key, notification);
                    }
                    Due::Unneeded(notification) => {
                        removed += 1;
                        self.drop_unneeded(hook, receiver, key, &notification);
                    }
                    Due::Done => {
                        removed += 1;
                        self.remove(hook, key, true, Vec::new());
                    }
                    Due::Expired(id) => {
                        removed += 1;
                        tracing::warn!(
                            receiver = receiver.name,
                            "notification could not be delivered in time and was abandoned"
                        );
                        self.args.metrics.expired.inc();
                        self.args
                            .env
                            .lose(LossKind::Notifications.of(&receiver.name, "it did not accept them in time"), 1);
                        // An attempt may have arrived without a response, so the end of the alert is still sent.
                        let mark = self.mark(&receiver.queue, &id, &key, true);
                        self.remove(hook, key, true, mark.into_iter().collect());
                    }
                }
            }
        }
        let rest = rest.map(|wait| wait.clamp(TICK, if removed > 0 { TICK } else { WAITING_CHECKED_EVERY }));
        self.lines[hook].rest = rest.map_or(Mono::default(), |wait| self.args.env.now().after(wait));
        None
    }

    fn due(&self, hook: usize, receiver: &Receiver, key: &[u8], value: &[u8], mutes: &[Mute]) -> Due {
        let line = &self.lines[hook];
        if line.leaving.contains_key(key) {
            return Due::Later(TICK);
        }
        let Some(notification) = OUTBOX.decode(&self.args.reader, key, value) else {
            return Due::Later(WAITING_CHECKED_EVERY);
        };
        let is_mine =
            self.site.is_own(notification.sender) || line.holds_duty && self.site.is_orphaned(notification.sender);
        if !is_mine {
            return Due::Later(WAITING_CHECKED_EVERY);
        }
        if self.site.has_peers && Mark::read(&self.args.reader, &receiver.queue, &notification.id).is_some() {
            return Due::Done;
        }
        if self.precedes_its_beginning(line, receiver, &notification) {
            return Due::Later(TICK);
        }
        if notification.is_unfiltered && !outbox::is_wanted(&self.args.reader, &self.settings, receiver, &notification)
        {
            return Due::Unneeded(notification);
        }
        let (standing, delay) = self.standing(receiver, &notification, mutes);
        match receiver.audience.step(&notification, standing) {
            Step::Drop => Due::Unneeded(notification),
            Step::Wait(_) if standing.is_muted => Due::Muted(notification),
            Step::Wait(wait) => Due::Later(wait),
            Step::Send if self.age_of(&notification).0 > receiver.keep().0.saturating_add(delay.0) => {
                Due::Expired(notification.id)
            }
            Step::Send => match line.refused.get(key).map(|pause| pause.until.since(self.args.env.now())) {
                Some(wait) if wait > Span::ZERO => Due::Later(wait),
                _ => Due::Now(notification),
            },
        }
    }

    fn precedes_its_beginning(&self, line: &ReceiverQueue, receiver: &Receiver, notification: &Notification) -> bool {
        let ended = notification.alerts.first().filter(|_| notification.kind == NotificationKind::Resolved);
        ended.and_then(|alert| outbox::key_of_beginning(&receiver.queue, alert)).is_some_and(|key| {
            line.leaving.get(&key) != Some(&true) && matches!(self.args.reader.get(Table::Outbox, &key), Ok(Some(_)))
        })
    }

    fn mutes(&self) -> Vec<Mute> {
        let now = self.args.env.wall();
        let mut mutes = mutes::MUTES.values(&self.args.reader).unwrap_or_default();
        mutes.retain(|mute| mute.holds(now));
        mutes
    }

    /// Also returns how long the notification waits for its receiver.
    fn standing(&self, receiver: &Receiver, notification: &Notification, mutes: &[Mute]) -> (Standing, Span) {
        let delay = receiver.audience.delay(notification.kind, notification.at);
        if notification.kind == NotificationKind::Resolved {
            let is_untold = notification
                .alerts
                .first()
                .is_some_and(|alert| marks::is_untold(&self.args.reader, &receiver.queue, &alert.id));
            return (Standing { age: self.waited(notification), is_untold, ..Standing::default() }, delay);
        }
        let plant = self.args.current.now().plant.now();
        let is_muted = |alert: &Alert| mutes.iter().any(|mute| mute.covers(&plant, alert));
        let is_muted = !notification.alerts.is_empty() && notification.alerts.iter().all(is_muted);
        // Only a notification that has to wait depends on its alerts.
        let is_open = !is_muted && delay <= Span::ZERO || notification.alerts.iter().any(|alert| self.is_open(alert));
        (Standing { age: self.waited(notification), is_muted, is_open, is_untold: false }, delay)
    }

    /// An unreadable alert counts as open, because the notification of a closed one is deleted.
    fn is_open(&self, alert: &Alert) -> bool {
        let key = alert.id.as_bytes();
        match ALERTS.kind.get(&self.args.reader, key) {
            Ok(Some(row)) => ALERTS.decode(&self.args.reader, key, &row).is_none_or(|alert| alert::is_open(&alert)),
            Ok(None) => false,
            Err(_) => true,
        }
    }

    /// The age of a notification, by the clock that shows more: too early is better than too late.
    fn waited(&self, notification: &Notification) -> Span {
        self.age_of(notification).max(self.args.env.wall().since(notification.at))
    }

    fn age_of(&self, notification: &Notification) -> Span {
        match notification.stamp {
            Some(stamp) => self.args.ages.age_of(stamp),
            None => self.args.ages.calendar().since(notification.at),
        }
    }

    fn tried(&mut self, queue: &str, entry: Option<Entry>, outcome: Outcome) {
        let Some(hook) = self.settings.webhooks.iter().position(|receiver| receiver.queue == queue) else { return };
        let (now, wall) = (self.args.env.now(), self.args.env.wall());
        let (name, line) = (&self.settings.webhooks[hook].name, &mut self.lines[hook]);
        line.trying = false;
        line.late.tried(!matches!(outcome, Outcome::Failed(_)));
        let (Failure { detail, retry_after, .. }, refused) = match outcome {
            Outcome::Delivered(_) => return self.delivered(hook, queue, entry),
            Outcome::Refused(failure) => (failure, entry.filter(|_| line.refused.len() < REFUSED_MAX)),
            Outcome::Failed(failure) => (failure, None),
        };
        // One that is refused again and again says nothing about a receiver that has accepted others since.
        if refused.as_ref().is_none_or(|entry| !line.refused.contains_key(&entry.key)) {
            line.outage.get_or_insert_with(|| (now, Arc::default()));
        }
        if let Some((since, is_reported)) = line.outage.clone()
            && now.since(since) >= DOWN_AFTER
            && !is_reported.load(Ordering::Acquire)
        {
            let message = format!("the receiver {queue} has accepted no notification for {DOWN_AFTER}: {detail}");
            let down = Reported { rule: RECEIVER_DOWN.into(), key: queue.into(), severity: Severity::Warning, message };
            let site = self.site.clone();
            let raise = AlertMsg::Ask(Box::new(move |alerts, now, effects| {
                let alert = alerts.report(now, down, effects).ok().and_then(|id| alerts.get(&id));
                is_reported
                    .store(alert.is_some_and(|alert| site.is_own_or_orphaned(alert.origin())), Ordering::Release);
            }));
            let _ = self.args.ingress.plane().map(|plane| plane.alerts.cast(raise));
        }
        if let Some(Entry { key, .. }) = refused {
            line.pause.failures = 0;
            let again_in = line.refused.entry(key).or_default().extend(now, retry_after, self.jitter.random());
            tracing::warn!(receiver = name, detail, %again_in, "notification refused; continuing with others");
        } else {
            let again_in = line.pause.extend(now, retry_after, self.jitter.random());
            tracing::warn!(receiver = name, detail, %again_in, "cannot deliver a notification; retrying");
        }
        self.args.metrics.failed.inc();
        let is_recent = line.status.failed.is_some_and(|at| wall.since(at).0.saturating_abs() < ERROR_STORED_EVERY.0);
        if !is_recent || line.status.error.as_deref() != Some(&detail) {
            (line.status.failed, line.status.error) = (Some(wall), Some(detail));
            let status = line.status.put(queue);
            self.commit(vec![status]);
        }
    }

    fn delivered(&mut self, hook: usize, queue: &str, entry: Option<Entry>) {
        let line = &mut self.lines[hook];
        let had_failed = line.outage.take().is_some();
        (line.pause.failures, line.rest) = (0, Mono::default());
        if had_failed || entry.is_some() {
            self.end_alert(queue);
        }
        let Some(Entry { key, id, end }) = entry else { return };
        self.lines[hook].status.delivered = Some(self.args.env.wall());
        self.args.metrics.delivered.inc();
        let mut puts = Vec::from_iter(self.mark(queue, &id, &key, true));
        puts.push(self.lines[hook].status.put(queue));
        if let Some(mut end) = end {
            end.stamp = Some(Timestamp::from_millis(self.args.ages.stamp_ms()));
            end.sender = self.site.has_peers.then_some(self.site.me);
            puts.push(OUTBOX.put(&outbox::key(queue, end.at, &end.id), &end));
        }
        self.remove(hook, key, true, puts);
    }

    /// Ends the alert about a receiver, unless a peer has raised it because it cannot reach the receiver itself.
    fn end_alert(&self, queue: &str) {
        let (queue, site) = (queue.to_owned(), self.site.clone());
        let end = AlertMsg::Ask(Box::new(move |alerts, now, effects| {
            let is_it = |alert: &&Alert| {
                *alert.rule == *RECEIVER_DOWN && *alert.key == queue && site.is_own_or_orphaned(alert.origin())
            };
            let id = alerts.open().find(is_it).map(|alert| alert.id.clone());
            id.into_iter().for_each(|id| drop(alerts.resolve(now, &id, "node", effects)));
        }));
        let _ = self.args.ingress.plane().map(|plane| plane.alerts.cast(end));
    }

    /// A node without peers needs no mark of what it has sent.
    fn mark(&self, queue: &str, id: &str, key: &[u8], is_told: bool) -> Option<Put> {
        let mark = || Mark { is_told, at: self.args.env.wall(), outbox_key: Bytes::copy_from_slice(key) };
        (self.site.has_peers || !is_told).then(|| mark().put(queue, id))
    }

    fn drop_unneeded(&mut self, hook: usize, receiver: &Receiver, key: Vec<u8>, notification: &Notification) {
        tracing::debug!(receiver = receiver.name, id = notification.id, "notification is not needed any more");
        let ended = notification.alerts.first().filter(|_| notification.kind == NotificationKind::Resolved);
        let removal = ended.map(|alert| marks::earlier_removal(&receiver.queue, &alert.id));
        let puts = self.mark(&receiver.queue, &notification.id, &key, false).into_iter().chain(removal).collect();
        self.remove(hook, key, false, puts);
    }

    /// Stores a muted notification anew before it is too old.
    fn renew(&self, receiver: &Receiver, key: Vec<u8>, notification: Notification) {
        if self.age_of(&notification).0 > receiver.keep().0 / 2 {
            let stamp = Some(Timestamp::from_millis(self.args.ages.stamp_ms()));
            self.commit(vec![OUTBOX.put(&key, &Notification { stamp, ..notification })]);
        }
    }

    /// Removes a notification, and commits other changes with it.
    fn remove(&mut self, hook: usize, key: Vec<u8>, is_told: bool, more: Vec<Put>) {
        let line = &mut self.lines[hook];
        // Rows that are no longer in the outbox need not be remembered.
        while line.leaving.len() > LEAVING_MAX {
            line.leaving.pop_first();
        }
        line.leaving.insert(key.clone(), is_told);
        line.refused.remove(&key);
        line.muted.remove(&key);
        self.commit([OUTBOX.delete(&key)].into_iter().chain(more).collect());
    }

    fn commit(&self, puts: Vec<Put>) {
        let unit = Unit::other(Class::Alert, Work { puts, ..Work::default() });
        let _ = self.args.journal.cast(JournalMsg::Append(unit));
    }
}
