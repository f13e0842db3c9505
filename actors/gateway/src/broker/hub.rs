//! The state machine behind one lock, and the tasks that carry out its effects. No other lock is taken before it.

use std::{
    collections::{BTreeMap, VecDeque},
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
};

use millpond_broker::{
    Broker as Machine, ConnectionId, Discard, Effect, Input, LogId, Site, Time, shelf::Shelf, wire::Receiver,
};
use millpond_core::{
    ids::Origin,
    losses::LossKind,
    planted::{self, Bug},
    time::Span,
};
use millpond_env::Env;
use millpond_query::budget::Budgets;
use parking_lot::Mutex;
use rand::RngExt;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::{
    Row, Store, Unreadable,
    counts::{Charges, Counts},
    fingerprint,
    line::Mailbox,
    peers::Outbox,
    store,
    wills::Wills,
};
use crate::mqtt::MqttSettings;

const TICK: Span = Span::from_millis(100);
const IDLE_TICK: Span = Span::from_secs(1);
/// The connections that one commit releases take about so long to pass their messages on.
const SOON: Span = Span::from_millis(1);
/// How long a node that stops waits for its disk and its peers.
const FLUSH_WAIT: Span = Span::from_secs(2);

pub(super) struct Hub {
    pub env: Env,
    pub me: Origin,
    pub store: Arc<dyn Store>,
    /// It does not work with the brokers of other nodes.
    pub is_separate: bool,
    pub state: Mutex<State>,
    pub shelf: Mutex<Shelf>,
    pub receivers: Mutex<BTreeMap<Origin, Receiver>>,
    /// Copies of the machine's, for those who must not wait for its lock.
    pub subscriptions: AtomicUsize,
    pub generation: AtomicU64,
    pub has_wills: Notify,
    /// A write or a transfer has ended.
    pub progress: Notify,
    pub stopped: CancellationToken,
    counts: Counts,
    is_busy: Notify,
}

pub(super) struct State {
    pub machine: Machine,
    pub site: Option<Site>,
    pub lines: BTreeMap<ConnectionId, Arc<Mailbox>>,
    pub connections: u64,
    pub outboxes: BTreeMap<Origin, Outbox>,
    pub wills: Wills,
    /// They are written with the next facts.
    pub rows: VecDeque<Row>,
    /// The peers whose sessions an earlier version has copied to this node.
    pub copies: Vec<Origin>,
    counted: millpond_broker::Counts,
    is_idle: bool,
    /// A task will carry out the effects of packets that wait.
    is_due_soon: bool,
}

impl fmt::Debug for Hub {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Hub")
    }
}

impl Hub {
    pub async fn open(
        env: &Env,
        me: Origin,
        store: Arc<dyn Store>,
        settings: &MqttSettings,
        (budgets, counts): (Arc<Budgets>, Counts),
    ) -> Result<Arc<Hub>, Unreadable> {
        let is_separate = settings.local_topics.iter().any(|filter| filter == "#");
        let (shelf, stored) = store::open(env, &*store, store.has_peers() && !is_separate).await?;
        let mut rng = env.rng("mqtt.log");
        let lineage = stored.lineage.unwrap_or_else(|| rng.random());
        let log = LogId::next(me, lineage, &stored.vector, env.wall(), rng.random());
        let time = Time { now: env.now(), wall: env.wall() };
        let state = State {
            machine: Machine::start(
                store.capacity().limits(settings),
                Box::new(Charges::new(budgets)),
                log,
                stored,
                time,
            ),
            site: None,
            lines: BTreeMap::new(),
            connections: 0,
            outboxes: BTreeMap::new(),
            wills: Wills::default(),
            rows: VecDeque::new(),
            copies: Vec::new(),
            counted: millpond_broker::Counts::default(),
            is_idle: false,
            is_due_soon: false,
        };
        let hub = Arc::new(Hub {
            env: env.clone(),
            me,
            store,
            is_separate,
            state: Mutex::new(state),
            shelf: Mutex::new(shelf),
            receivers: Mutex::default(),
            subscriptions: AtomicUsize::new(0),
            generation: AtomicU64::new(0),
            has_wills: Notify::new(),
            progress: Notify::new(),
            stopped: CancellationToken::new(),
            counts,
            is_busy: Notify::new(),
        });
        hub.spawn(hub.clone().tick());
        Ok(hub)
    }

    pub fn handle(self: &Arc<Hub>, input: Input) {
        self.act(|state, time| state.machine.handle(time, input));
    }

    /// For packets whose effects can wait for those of other connections.
    pub fn handle_soon(self: &Arc<Hub>, inputs: impl Iterator<Item = Input>) {
        let mut state = self.state.lock();
        let time = Time { now: self.env.now(), wall: self.env.wall() };
        inputs.for_each(|input| state.machine.handle(time, input));
        if !std::mem::replace(&mut state.is_due_soon, true) {
            let hub = self.clone();
            self.spawn(async move {
                hub.env.sleep(SOON).await;
                hub.act(|state, _| state.is_due_soon = false);
            });
        }
    }

    /// Changes the state, and carries out the effects.
    pub fn act<T>(self: &Arc<Hub>, change: impl FnOnce(&mut State, Time) -> T) -> T {
        let state = &mut *self.state.lock();
        let result = change(state, Time { now: self.env.now(), wall: self.env.wall() });
        for effect in state.machine.effects() {
            self.carry_out(state, effect);
        }
        self.subscriptions.store(state.machine.subscription_count(), Ordering::Release);
        self.generation.store(state.machine.generation(), Ordering::Release);
        self.counts.update(&mut state.counted, &state.machine);
        if state.is_idle && state.machine.is_busy() {
            state.is_idle = false;
            self.is_busy.notify_one();
        }
        result
    }

    /// The task ends with the broker.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let stopped = self.stopped.clone();
        self.env.spawn(async move { _ = stopped.run_until_cancelled(task).await });
    }

    /// Waits until a write or a transfer has made a condition true.
    pub async fn until(&self, is_met: impl Fn(&State) -> bool) {
        loop {
            let progress = self.progress.notified();
            if is_met(&self.state.lock()) {
                return;
            }
            progress.await;
        }
    }

    pub async fn flush(self: &Arc<Hub>) {
        self.handle(Input::Flush);
        let is_flushed = |state: &State| state.machine.is_written() && state.outboxes.values().all(Outbox::is_idle);
        let _ = self.env.timeout(FLUSH_WAIT, self.until(is_flushed)).await;
    }

    pub fn close(&self) {
        self.stopped.cancel();
        // Their links keep the node's port open.
        self.state.lock().outboxes.clear();
    }

    fn carry_out(self: &Arc<Hub>, state: &mut State, effect: Effect) {
        match effect {
            Effect::Write(write) => self.spawn(self.clone().write(write, state.rows.drain(..).collect())),
            Effect::Load(id, stamps) => self.spawn(self.clone().load(id, stamps)),
            Effect::Answer(id, answer) => state.lines.get(&id).into_iter().for_each(|line| line.answer(answer.clone())),
            Effect::Wake(id) => state.lines.get(&id).into_iter().for_each(|line| line.stir()),
            Effect::Close(id, why) => state.lines.remove(&id).into_iter().for_each(|line| line.close(why)),
            Effect::Sync(peer, sync) => self.send(state, peer, |outbox| outbox.sync = Some(sync)),
            Effect::Forward(peer, forward) => self.send(state, peer, |outbox| {
                if !outbox.add(forward) {
                    self.counts.dropped.inc();
                }
            }),
            Effect::Vet(stamp, client, will) => {
                state.wills.vet(stamp, client, will);
                self.has_wills.notify_one();
            }
            Effect::Will(client, will) => {
                state.wills.store(client, will);
                self.has_wills.notify_one();
            }
            Effect::Discarded { client, count, why } => {
                let why = match why {
                    Discard::SessionExpired => "its session expired",
                    Discard::TooManySessions => "its session had to make room for a new one",
                    Discard::Unreadable => "the disk no longer had them",
                };
                self.env.lose(LossKind::Messages.of(client.id(), why), count as u64);
            }
            Effect::Dropped { client, message, total: dropped, .. } => {
                let client = client.id();
                tracing::trace!(fingerprint = %fingerprint(&message.topic, &message.body.payload), %client, "message dropped");
                if !planted::is(Bug::DropInSilence) {
                    self.env.lose(LossKind::Messages.of(client, "its session was full"), 1);
                }
                if dropped.is_power_of_two() {
                    tracing::warn!(%client, dropped, "too many messages wait for the client; dropping new ones");
                }
            }
        }
    }

    async fn tick(self: Arc<Hub>) {
        let mut measured = self.env.now();
        loop {
            self.env.sleep(TICK).await;
            let is_idle = self.act(|state, time| {
                state.machine.handle(time, Input::Tick);
                if time.now.since(measured) >= IDLE_TICK {
                    measured = time.now;
                    self.counts.measure(&state.machine);
                    state.wills.forget_stored();
                }
                state.is_idle = !state.machine.is_busy();
                state.is_idle
            });
            if is_idle {
                let _ = self.env.timeout(Span(IDLE_TICK.0 - TICK.0), self.is_busy.notified()).await;
            }
        }
    }
}
