//! Takes the messages in carriers to the nodes that have their sessions, and takes in those of peers.
//!
//! A message of QoS 1 is *held* while its publisher waits for it to arrive: it is in memory only. It is written when it
//! is late, and before any later message is. The session drops the second copy by its [`MessageId`].

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use millpond_core::{ids::Origin, record};
use millpond_env::Mono;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{
    AGAIN, MessageId, PATIENCE, PROMPT, Peer, Pulse, REQUEST_BYTES, Site,
    wire::{Item, Load, Request, Run, Taken},
};
use crate::broker::{
    Broker, Outgoing, Rival, Session, SessionKey,
    delivery::Batch,
    queue::Waiting,
    session::Outbox,
    sessions::ClientKey,
    store::{Part, Storage, put},
};

#[derive(Debug)]
pub(in crate::broker) struct Carrier {
    /// The node that has the session.
    pub node: Origin,
    /// The client's connection to it.
    pub(super) client: Option<Rival>,
    /// Since when the node is out of reach, and since when it has not reported the session.
    pub(super) unreachable: Option<Mono>,
    pub(super) unlisted: Option<Mono>,
    /// Messages are on their way.
    is_busy: bool,
    held: VecDeque<Outgoing>,
    progress: Arc<Progress>,
    ready: Arc<Ready>,
}

/// The numbers of the last messages of this run that were queued, have arrived, and whose write has ended or failed.
#[derive(Debug, Default)]
struct Progress {
    queued: AtomicU64,
    arrived: AtomicU64,
    written: AtomicU64,
    failed: AtomicU64,
    is_late: AtomicBool,
    has_written: Pulse,
}

/// The carriers that may have something to send, by the node that gets it.
#[derive(Debug, Default)]
pub(super) struct Ready(Pulse, Mutex<BTreeMap<Origin, BTreeMap<SessionKey, Arc<Session>>>>);

/// What peers must have before a publish is acknowledged.
#[derive(Default)]
pub(in crate::broker) struct Passing {
    pub news: Option<u64>,
    carried: BTreeMap<SessionKey, (Origin, Arc<Progress>, u64)>,
    /// With the numbers of the first and the last one.
    held: BTreeMap<SessionKey, (Arc<Session>, Arc<Progress>, u64, u64)>,
}

impl Passing {
    pub fn add(&mut self, session: SessionKey, carrier: &Carrier, id: MessageId) {
        carrier.progress.queued.fetch_max(id.1, Ordering::AcqRel);
        self.carried.insert(session, (carrier.node, carrier.progress.clone(), id.1));
    }

    pub fn hold(&mut self, session: &Arc<Session>, carrier: &mut Carrier, id: MessageId, outgoing: Outgoing) {
        carrier.held.push_back(outgoing);
        self.held.entry(session.key).or_insert_with(|| (session.clone(), carrier.progress.clone(), id.1, 0)).3 = id.1;
    }

    pub fn is_empty(&self) -> bool {
        self.news.is_none() && self.carried.is_empty()
    }
}

impl Ready {
    pub fn clear(&self) {
        self.1.lock().clear();
    }
}

impl Carrier {
    pub(super) fn new(node: Origin, ready: Arc<Ready>) -> Carrier {
        Carrier {
            node,
            client: None,
            unreachable: None,
            unlisted: None,
            is_busy: false,
            held: VecDeque::new(),
            progress: Arc::default(),
            ready,
        }
    }

    pub fn is_prompt(&self) -> bool {
        self.unreachable.is_none() && !self.progress.is_late.load(Ordering::Acquire)
    }

    pub fn take_held(&mut self) -> VecDeque<Outgoing> {
        std::mem::take(&mut self.held)
    }

    pub fn written(&self, site: &Site, id: Option<MessageId>, is_stored: bool) {
        let Some(number) = id.filter(|id| id.0 == site.run).map(|id| id.1) else { return };
        self.progress.failed.fetch_max(if is_stored { 0 } else { number }, Ordering::AcqRel);
        self.progress.written.fetch_max(number, Ordering::AcqRel);
        self.progress.has_written.send();
    }

    pub fn wake(&self, session: &Arc<Session>) {
        if self.ready.1.lock().entry(self.node).or_default().insert(session.key, session.clone()).is_none() {
            self.ready.0.send();
        }
    }
}

/// The messages of a session that has ended need no write.
impl Drop for Carrier {
    fn drop(&mut self) {
        self.progress.written.store(u64::MAX, Ordering::Release);
        self.progress.has_written.send();
    }
}

impl Outbox {
    /// Whether a carrier has nothing left to take anywhere.
    pub(super) fn is_idle(&self) -> bool {
        self.carrier.as_ref().is_none_or(|carrier| !carrier.is_busy && self.queue.is_drained())
    }
}

impl Site {
    /// Waits until messages have reached the nodes that are prompt.
    pub(super) async fn carried(&self, passing: &Passing) {
        let awaited = || {
            passing.carried.values().filter(|(node, progress, number)| {
                let has_arrived = progress.arrived.load(Ordering::Acquire) >= *number;
                !has_arrived && !progress.is_late.load(Ordering::Acquire) && self.is_reachable(*node)
            })
        };
        if self.env.timeout(PROMPT, self.until(|| awaited().next().is_none())).await.is_err() {
            awaited().for_each(|(_, progress, _)| progress.is_late.store(true, Ordering::Release));
        }
    }

    /// Writes the held messages that have not arrived. `false` when that has failed.
    pub(super) async fn written(&self, passing: &Passing) -> bool {
        let has_arrived = |progress: &Progress, number| progress.arrived.load(Ordering::Acquire) >= number;
        let late: Vec<_> =
            passing.held.values().filter(|(_, progress, _, last)| !has_arrived(progress, *last)).collect();
        if late.is_empty() {
            return true;
        }
        self.overdue.carriers.lock().extend(late.iter().map(|(session, ..)| session.clone()));
        self.overdue.has_more.notify_one();
        for (_, progress, first, last) in late {
            let is_over = || has_arrived(progress, *last) || progress.written.load(Ordering::Acquire) >= *last;
            if self.stopped.run_until_cancelled(progress.has_written.until(is_over)).await.is_none() {
                return false;
            }
            if !has_arrived(progress, *last) && progress.failed.load(Ordering::Acquire) >= *first {
                return false;
            }
        }
        self.mirror.safe(self.mirror.last()).await;
        true
    }
}

/// The carriers whose held messages have not arrived in time, and wait to be written.
#[derive(Default)]
pub(super) struct Overdue {
    carriers: Mutex<Vec<Arc<Session>>>,
    has_more: Notify,
}

impl Broker {
    pub(super) async fn write_overdue(self: Arc<Self>) {
        let Some(site) = &self.site else { return };
        loop {
            site.overdue.has_more.notified().await;
            let carriers = std::mem::take(&mut *site.overdue.carriers.lock());
            self.write_held(carriers.iter());
        }
    }

    /// Waits a short time for the messages that are in carriers now. What their publishers send next to another node
    /// must not overtake them. Skips those for the client `except`.
    pub(super) async fn flush_carriers(&self, site: &Site, except: Option<&ClientKey>) {
        let mut all: Vec<_> = self.sessions.lock().carriers.values().flatten().cloned().collect();
        all.retain(|carrier| Some(&carrier.client()) != except);
        let marked: Vec<_> = all.iter().map(|session| (session, session.outbox.lock().queue.stored.next)).collect();
        let is_through = |(session, next): &(&Arc<Session>, u64)| {
            let outbox = session.outbox.lock();
            let is_waiting = outbox.carrier.as_ref().is_some_and(|carrier| site.is_reachable(carrier.node));
            !is_waiting
                || outbox.is_idle()
                || outbox.queue.stored.next.saturating_sub(outbox.queue.stored.count) > *next
        };
        let _ = site.env.timeout(PROMPT, site.until(|| marked.iter().all(is_through))).await;
    }

    /// Sends the carriers for a peer, or for this node, until the link or the node ends.
    pub(super) async fn carry(self: Arc<Self>, peer: Option<Arc<Peer>>) {
        let Some((site, storage)) = self.in_site() else { return };
        let (node, ended) = peer.as_ref().map_or((site.me, &site.stopped), |peer| (peer.origin, &peer.ended));

        while !ended.is_cancelled() {
            let ready = site.ready.1.lock().remove(&node).unwrap_or_default();
            if ready.is_empty() {
                ended.run_until_cancelled(site.ready.0.until(|| site.ready.1.lock().contains_key(&node))).await;
                continue;
            }
            let mut taken = Vec::new();
            for session in ready.into_values() {
                let epoch = session.outbox.lock().epoch;
                if let Some(reading) = self.read(&session, epoch) {
                    site.env.spawn(reading);
                }
                taken.extend(self.load_from(session, node, taken.len()));
            }
            if taken.is_empty() {
                continue;
            }
            let load = load_of(storage, &taken);
            let answers: Option<Vec<Taken>> = match &peer {
                Some(peer) => ended.run_until_cancelled(peer.ask(&Request::Carry(load), PATIENCE)).await.flatten(),
                None => self.take_load(node, load).await,
            };
            let answers = answers.unwrap_or_default().into_iter().chain(std::iter::repeat(Taken::Later));
            let mut has_progressed = false;
            for ((session, messages), answer) in taken.into_iter().zip(answers) {
                has_progressed |= answer != Taken::Later;
                self.settle_load(site, node, &session, messages, answer);
            }
            site.progress.send();
            if !has_progressed {
                site.env.sleep(AGAIN).await;
            }
        }
    }

    /// The next messages of a carrier, unless an earlier one of its client has some left.
    fn load_from(&self, session: Arc<Session>, node: Origin, others: usize) -> Option<(Arc<Session>, Vec<Waiting>)> {
        let sessions = self.sessions.lock();
        let mut before = sessions.carriers.get(&session.client())?.iter().take_while(|other| other.key != session.key);
        if before.any(|other| !other.outbox.lock().is_idle()) {
            return None;
        }
        let mut guard = session.outbox.lock();
        let outbox = &mut *guard;
        let carrier = outbox.carrier.as_mut().filter(|carrier| carrier.node == node && !carrier.is_busy)?;
        let messages = outbox.queue.carry(&mut (REQUEST_BYTES / (others + 1)).max(1));
        carrier.is_busy = !messages.is_empty();
        drop(guard);
        (!messages.is_empty()).then_some((session, messages))
    }

    fn settle_load(&self, site: &Site, node: Origin, session: &Arc<Session>, messages: Vec<Waiting>, answer: Taken) {
        let mut sessions = self.sessions.lock();
        let mut guard = session.outbox.lock();
        let outbox = &mut *guard;
        let Some(carrier) = &mut outbox.carrier else { return };
        carrier.is_busy = false;
        if answer == Taken::Yes {
            outbox.queue.carried(&messages);
            let own = messages.iter().filter_map(|waiting| waiting.outgoing.id).filter(|id| id.0 == site.run);
            let (progress, last) = (&carrier.progress, own.map(|id| id.1).max().unwrap_or(0));
            if progress.arrived.fetch_max(last, Ordering::AcqRel).max(last) >= progress.queued.load(Ordering::Acquire) {
                progress.is_late.store(false, Ordering::Release);
            }
            while carrier.held.front().is_some_and(|held| held.id.is_none_or(|id| id.1 <= last)) {
                carrier.held.pop_front();
            }
        } else {
            outbox.queue.put_back(messages);
        }
        let is_void = answer == Taken::Never && carrier.node == node;
        drop(guard);
        if is_void {
            self.remove(&mut sessions, session);
        }
        for carrier in sessions.carriers.get(&session.client()).into_iter().flatten() {
            carrier.outbox.lock().wake(carrier);
        }
    }

    /// Queues messages from a peer, and answers when they are written.
    pub(super) async fn take_load(&self, node: Origin, load: Load) -> Option<Vec<Taken>> {
        let (site, storage) = self.in_site()?;
        // A repetition must not be answered before the first one is written.
        let turn = site.loads.lock().entry(node).or_default().clone();
        let _turn = turn.lock().await;
        let behind_ms = storage.store.age_ms().saturating_sub(load.clock_ms);
        let messages: Vec<_> =
            load.messages.into_iter().map(|saved| storage.outgoing(saved, behind_ms).message).collect();
        let (mut answers, mut before) = (Vec::new(), Vec::new());
        let stored = {
            let (_order, sessions, mut batch) = (self.order.lock(), self.sessions.lock(), Batch::default());
            for Run { key, connected, items } in load.runs {
                let Some(session) = sessions.by_client.get(&key) else {
                    answers.push(if sessions.carriers.contains_key(&key) { Taken::Later } else { Taken::Never });
                    continue;
                };
                let mut outbox = session.outbox.lock();
                if outbox.leaves_until.is_some_and(|at| at > site.env.now()) {
                    answers.push(Taken::Later);
                    continue;
                }
                answers.push(Taken::Yes);
                let dropped = |item: &Item, why: &str| {
                    let fingerprint = || messages.get(item.0).map(|message| message.fingerprint()).unwrap_or_default();
                    tracing::trace!(fingerprint = %fingerprint(), client = %key.0, why, "message from a peer dropped");
                };
                if connected < outbox.tenure.cleaned {
                    items.iter().for_each(|item| dropped(item, "the session began later"));
                    continue;
                }
                before.push((session.clone(), outbox.seen.clone()));
                let (new, seen): (Vec<_>, Vec<_>) =
                    items.into_iter().partition(|item| item.5.is_none_or(|id| outbox.seen.add(id)));
                seen.iter().for_each(|item| dropped(item, "the session counts it as seen"));
                if outbox.survives() && new.iter().any(|item| item.5.is_some()) {
                    batch.rows.push(put(session.key, Part::Seen, record::encode(&outbox.seen).into()));
                }
                drop(outbox);
                for Item(index, qos, retain, subscription_ids, group, id) in new {
                    let Some(message) = messages.get(index).cloned() else { continue };
                    self.queue_at(
                        session,
                        Outgoing { message, qos: qos.min(2), retain, subscription_ids, group, id },
                        &mut batch,
                    );
                }
            }
            self.write(batch)
        };
        if let Some(stored) = stored
            && stored.await != Ok(true)
        {
            before.into_iter().for_each(|(session, seen)| session.outbox.lock().seen = seen);
            return None;
        }
        Some(answers)
    }
}

fn load_of(storage: &Storage, taken: &[(Arc<Session>, Vec<Waiting>)]) -> Load {
    let mut load = Load { clock_ms: storage.store.age_ms(), messages: Vec::new(), runs: Vec::new() };
    let mut indexes = BTreeMap::new();
    for (session, messages) in taken {
        let item = |Waiting { outgoing, .. }: &Waiting| {
            let index = *indexes.entry(Arc::as_ptr(&outgoing.message).addr()).or_insert_with(|| {
                load.messages.push(storage.saved(&Outgoing::plain(outgoing.message.clone())));
                load.messages.len() - 1
            });
            let Outgoing { qos, retain, subscription_ids, group, id, .. } = outgoing.clone();
            Item(index, qos, retain, subscription_ids, group, id)
        };
        let items = messages.iter().map(item).collect();
        load.runs.push(Run { key: session.client(), connected: session.outbox.lock().tenure.connected, items });
    }
    load
}
