//! Delivers notifications from the outbox to webhooks and by mail. The outbox is a table of the store. A notification is
//! removed only after its receiver has confirmed it, or when it is too old. A receiver may get a notification twice
//! (after a crash between its response and our commit), but none is lost. Repetitions have the same `Idempotency-Key` or
//! `Message-ID`.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    sync::Arc,
};

use async_trait::async_trait;
use bytes::Bytes;
use millpond_core::{
    alert::{self, Alert, Notification, NotificationKind, Standing, Step},
    backoff::Backoff,
    record::{self, Class},
    time::{Span, Timestamp},
};
use millpond_env::{Env, Mono, StdRng};
use millpond_store::{Put, Reader, Table};
use ractor::ActorRef;
use rand::RngExt;

use self::{
    mutes::Mute,
    outcome::{Failure, Outcome},
    receiver::{Receiver, Sender},
    status::Status,
};
use crate::{
    journal::{JournalMsg, Unit, Work, ages::Ages},
    monitoring::metrics::NotifierMetrics,
    settings::{Current, Settings},
    supervision::{Address, Child, Mailbox},
};

mod facts;
pub mod formats;
mod mail;
pub mod mutes;
mod outcome;
pub mod receiver;
mod selection;
pub mod settings;
pub mod status;
mod template;
#[cfg(test)]
mod tests;
pub mod trial;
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
/// Prefix of the rows in [`Table::Meta`] for alerts whose beginning a receiver was not told. Its queue and the alert's id
/// follow. The row is removed when the end of the alert is not told either.
const UNTOLD_PREFIX: &str = "untold/";
/// Maximum delay that a webhook's `Retry-After` can cause.
const RETRY_AFTER_MAX: Span = Span::from_secs(3600);

pub enum NotifierMsg {
    /// The outbox may have new notifications.
    Wake,
    /// An attempt has ended.
    Tried { queue: String, key: Vec<u8>, outcome: Outcome },
}

pub struct Notifier {
    pub args: Arguments,
    pub me: Address<NotifierMsg>,
    pub messages: Mailbox<NotifierMsg>,
}

#[derive(Clone)]
pub struct Arguments {
    pub env: Env,

    pub current: Current,
    pub reader: Reader,

    pub journal: ActorRef<JournalMsg>,
    pub metrics: NotifierMetrics,
    pub ages: Arc<Ages>,
}

struct State {
    args: Arguments,
    sender: Sender,
    jitter: StdRng,
    /// The settings whose receivers have the `lines`.
    settings: Arc<Settings>,
    /// One queue per receiver: one that is down does not delay the others.
    lines: Vec<ReceiverQueue>,
}

#[derive(Default)]
struct ReceiverQueue {
    trying: bool,
    /// Delivered notifications whose removal is not on disk yet.
    leaving: BTreeMap<Vec<u8>, ()>,
    pause: Pause,
    /// Until then nothing in the queue is due, unless something is added.
    rest: Mono,
    /// Alerts whose beginning the receiver was not told.
    untold: BTreeSet<String>,
    status: Status,
    /// Notifications that the receiver refused, each with its own delay.
    refused: BTreeMap<Vec<u8>, Pause>,
}

impl ReceiverQueue {
    fn read(reader: &Reader, Receiver { queue, .. }: &Receiver) -> ReceiverQueue {
        ReceiverQueue { untold: untold(reader, queue), status: Status::read(reader, queue), ..ReceiverQueue::default() }
    }
}

/// Whether a notification can be sent now.
enum Due {
    Now(Notification),
    /// After this time at the earliest.
    Later(Span),
    /// It waits because of a mute, which does not make it older.
    Muted(Notification),
    Unneeded(Notification),
    Expired,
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

#[async_trait]
impl Child for Notifier {
    async fn run(&mut self, env: Env) {
        let args = Arguments { env: env.clone(), ..self.args.clone() };
        let settings = args.current.now();
        let lines = settings.webhooks.iter().map(|receiver| ReceiverQueue::read(&args.reader, receiver)).collect();
        let reader = Some(args.reader.clone());
        let sender = Sender { env: args.env.clone(), settings: args.current.clone(), reader };
        let mut state = State { jitter: env.rng("notifier"), args, sender, settings, lines };
        loop {
            let message = env.timeout(TICK, self.messages.recv()).await;
            env.schedule_point().await;
            state.follow_receivers();
            match message.ok().flatten() {
                Some(NotifierMsg::Tried { queue, key, outcome }) => state.tried(&queue, key, outcome),
                Some(NotifierMsg::Wake) => state.lines.iter_mut().for_each(|line| line.rest = Mono::default()),
                None => {}
            }
            for hook in 0..state.lines.len() {
                state.advance(hook, &self.me);
            }
        }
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
            None => ReceiverQueue::read(&self.args.reader, receiver),
        };
        self.lines = settings.webhooks.iter().map(line).collect();
        self.settings = settings;
    }

    /// Starts the next attempt for a receiver if it is due.
    fn advance(&mut self, hook: usize, me: &Address<NotifierMsg>) {
        let line = &self.lines[hook];
        if line.trying || self.args.env.now() < line.pause.until.max(line.rest) {
            return;
        }
        let receiver = self.settings.webhooks[hook].clone();
        let Some((key, notification)) = self.next(hook, &receiver) else { return };
        self.lines[hook].trying = true;
        let (sender, me) = (self.sender.clone(), me.clone());
        self.args.env.spawn(async move {
            let outcome = sender.send(&receiver, &notification).await;
            me.cast(NotifierMsg::Tried { queue: receiver.queue, key, outcome });
        });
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
                match self.due(hook, receiver, &key, &value, mutes) {
                    Due::Now(notification) => return Some((key, notification)),
                    Due::Later(wait) => rest = Some(rest.map_or(wait, |rest| rest.min(wait))),
                    Due::Muted(notification) => {
                        rest = rest.or(Some(WAITING_CHECKED_EVERY));
                        self.renew(receiver, key, notification);
                    }
                    Due::Unneeded(notification) => {
                        removed += 1;
                        self.drop_unneeded(hook, receiver, key, &notification);
                    }
                    Due::Expired => {
                        removed += 1;
                        let receiver = &receiver.name;
                        tracing::warn!(receiver, "notification could not be delivered in time and was abandoned");
                        self.args.metrics.expired.inc();
                        self.remove(hook, key, None);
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
        let Ok(notification) = record::decode::<Notification>(value) else { return Due::Expired };
        let (standing, delay) = self.standing(line, receiver, &notification, mutes);
        match receiver.audience.step(&notification, standing) {
            Step::Drop => Due::Unneeded(notification),
            Step::Wait(_) if standing.is_muted => Due::Muted(notification),
            Step::Wait(wait) => Due::Later(wait),
            Step::Send if self.age_of(&notification).0 > receiver.keep().0.saturating_add(delay.0) => Due::Expired,
            Step::Send => match line.refused.get(key).map(|pause| pause.until.since(self.args.env.now())) {
                Some(wait) if wait > Span::ZERO => Due::Later(wait),
                _ => Due::Now(notification),
            },
        }
    }

    fn mutes(&self) -> Vec<Mute> {
        let now = self.args.env.wall();
        let mut mutes = mutes::read(&self.args.reader).unwrap_or_default();
        mutes.retain(|mute| mute.until > now);
        mutes
    }

    /// Also returns how long the notification waits for its receiver.
    fn standing(
        &self,
        line: &ReceiverQueue,
        receiver: &Receiver,
        notification: &Notification,
        mutes: &[Mute],
    ) -> (Standing, Span) {
        let delay = receiver.audience.delay(notification.kind, notification.at);
        if notification.kind == NotificationKind::Resolved {
            let is_untold = notification.alerts.first().is_some_and(|alert| line.untold.contains(&alert.id));
            return (Standing { age: self.waited(notification), is_untold, ..Standing::default() }, delay);
        }
        let is_muted = |alert: &Alert| mutes.iter().any(|mute| mute.covers(alert));
        let is_muted = !notification.alerts.is_empty() && notification.alerts.iter().all(is_muted);
        // Only a notification that has to wait depends on its alerts.
        let is_open = !is_muted && delay <= Span::ZERO || notification.alerts.iter().any(|alert| self.is_open(alert));
        (Standing { age: self.waited(notification), is_muted, is_open, is_untold: false }, delay)
    }

    fn is_open(&self, alert: &Alert) -> bool {
        let row = self.args.reader.get(Table::Alerts, alert.id.as_bytes()).ok().flatten();
        row.and_then(|row| record::decode::<Alert>(&row).ok()).is_some_and(|alert| alert::is_open(&alert))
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

    fn tried(&mut self, queue: &str, key: Vec<u8>, outcome: Outcome) {
        let Some(hook) = self.settings.webhooks.iter().position(|receiver| receiver.queue == queue) else { return };
        let (now, wall) = (self.args.env.now(), self.args.env.wall());
        let Receiver { name, queue, .. } = &self.settings.webhooks[hook];
        let line = &mut self.lines[hook];
        line.trying = false;
        let (Failure { detail, retry_after, .. }, is_refused) = match outcome {
            Outcome::Delivered(_) => {
                line.pause.failures = 0;
                line.status.delivered = Some(wall);
                let status = line.status.put(queue);
                self.args.metrics.delivered.inc();
                return self.remove(hook, key, Some(status));
            }
            Outcome::Refused(failure) => (failure, line.refused.len() < REFUSED_MAX),
            Outcome::Failed(failure) => (failure, false),
        };
        if is_refused {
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

    /// The receiver is not told the end of an alert whose beginning it does not know.
    fn drop_unneeded(&mut self, hook: usize, receiver: &Receiver, key: Vec<u8>, notification: &Notification) {
        tracing::debug!(receiver = receiver.name, id = notification.id, "notification is not needed any more");
        let untold = &mut self.lines[hook].untold;
        let marker =
            notification.alerts.first().filter(|_| notification.kind != NotificationKind::Digest).map(|alert| {
                let is_begin = notification.kind == NotificationKind::Firing;
                if is_begin {
                    untold.insert(alert.id.clone())
                } else {
                    untold.remove(&alert.id)
                };
                let key = format!("{UNTOLD_PREFIX}{}/{}", receiver.queue, alert.id).into_bytes();
                Put { table: Table::Meta, key, value: is_begin.then(Bytes::new) }
            });
        self.remove(hook, key, marker);
    }

    /// Stores a muted notification anew before it is too old.
    fn renew(&self, receiver: &Receiver, key: Vec<u8>, notification: Notification) {
        if self.age_of(&notification).0 > receiver.keep().0 / 2 {
            let stamp = Some(Timestamp::from_millis(self.args.ages.stamp_ms()));
            let value = Some(Bytes::from(record::encode(&Notification { stamp, ..notification })));
            self.commit(vec![Put { table: Table::Outbox, key, value }]);
        }
    }

    /// Removes a notification, and commits another change with it.
    fn remove(&mut self, hook: usize, key: Vec<u8>, more: Option<Put>) {
        let line = &mut self.lines[hook];
        // Rows that are no longer in the outbox need not be remembered.
        while line.leaving.len() > LEAVING_MAX {
            line.leaving.pop_first();
        }
        line.leaving.insert(key.clone(), ());
        line.refused.remove(&key);
        self.commit([Put { table: Table::Outbox, key, value: None }].into_iter().chain(more).collect());
    }

    fn commit(&self, puts: Vec<Put>) {
        let unit = Unit::other(Class::Alert, Work { puts, ..Work::default() });
        let _ = self.args.journal.cast(JournalMsg::Append(unit));
    }
}

/// The alerts whose beginning a receiver was not told.
fn untold(reader: &Reader, queue: &str) -> BTreeSet<String> {
    let (prefix, mut found) = (format!("{UNTOLD_PREFIX}{queue}/"), BTreeSet::new());
    let read = reader.range(Table::Meta, prefix.as_bytes(), |key, _| {
        let Some(id) = key.strip_prefix(prefix.as_bytes()) else { return ControlFlow::Break(()) };
        found.insert(String::from_utf8_lossy(id).into_owned());
        ControlFlow::Continue(())
    });
    if let Err(error) = read {
        tracing::warn!(%error, "cannot read which alerts were not told");
    }
    found
}

/// Keys sort by receiver, then by age.
pub fn outbox_key(queue: &str, notification: &Notification) -> Vec<u8> {
    let Timestamp(at) = notification.at;
    let mut key = format!("{queue}/").into_bytes();
    key.extend_from_slice(&at.to_be_bytes());
    key.extend_from_slice(notification.id.as_bytes());
    key
}
