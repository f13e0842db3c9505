//! A shard: the data plane for some of the devices.
//!
//! Submissions come from the listeners. The shard checks their rows, groups the accepted ones into units of the
//! journal, and keeps each unit in memory until the journal's verdict. Only then it releases the tickets and applies
//! the rows to windows and rules, in the order of the journal. All state of a shard is therefore a function of the
//! records.
//!
//! Invariants
//! 1. A ticket is reported as `stored` only after the verdict on the unit that contains its rows.
//! 2. When a unit is refused, its changes to the gate are undone, and events that counted as duplicates of its events
//!    or were skipped in their favor are not acknowledged.
//! 3. A checkpoint's state contains exactly the units with a verdict before its barrier.
//!
//! A batch that makes the gate panic becomes a dead letter, and its devices are quarantined. The shard then fails, and
//! the data plane is rebuilt without that batch.

pub mod core;
mod crowd;
mod doubted;
pub mod gather;
mod late;
mod noisy;
mod observed;

use std::{
    collections::VecDeque,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use bytes::Bytes;
use millpond_api::ingest::{Refusal, Source};
use millpond_core::{
    admission::{Admitted, Gate, Known, Stored},
    age,
    batch::{Batch, DeviceRef},
    block,
    dead_letter::{DeadLetter, PayloadFormat, Reason},
    ids::device_hash,
    limits,
    planted::{self, Bug},
    record::{self, Class, Hlc, Homecoming, RecordKind},
    sampling::Sampler,
    schema::Importances,
    time::{Span, Timestamp},
    trace::TraceContext,
    window::Change,
};
use millpond_env::{Env, Mono};
use millpond_payload::{Inbound, tap::Tap};
use millpond_store::{Append, Reader};
use tokio::sync::oneshot;

use self::{
    core::{Outputs, ShardCore, Trips},
    doubted::Doubted,
    gather::{Counts, Gather, Piece},
    noisy::NoisyDevices,
};
use super::{
    Party,
    alert::{AlertMsg, Causes},
    alerted::Alerted,
    dead_letters, recovery, shard_part,
    window::WindowMsg,
};
use crate::{
    device::quarantine_put,
    ingest::{
        acks::PendingAcks,
        credits::{Credit, Credits},
        ingress::Ticket,
    },
    journal::{
        JournalMsg, Unit, Verdict, Work,
        ages::Ages,
        group::{GATHER_BYTES_MAX, LINGER_BYTES_MAX},
        resends,
        search::Journal,
    },
    monitoring::{latency::Latencies, metrics::ShardMetrics, traces::Traced},
    settings::Settings,
    site::Site,
    supervision::{Actor, Address, Handled},
};

const TICK: Span = Span::from_millis(200);
/// A unit goes to the journal this long before its commit is due, because timers are not exact.
const AHEAD: Span = Span::from_millis(2);
/// Minimum number of changed devices that are sent to a window together.
const DEVICES_AT_ONCE: usize = 1024;
/// How long events wait for the windows to journal the results of earlier events.
const WINDOWS_WAIT: Span = Span::from_secs(1);

/// The part of a submission that concerns one shard.
pub struct Part {
    pub batches: Vec<Inbound>,
    pub dead_letters: Vec<DeadLetter>,
    pub source: Source,
    pub received: Timestamp,
    pub ticket: Arc<Ticket>,
    pub traces: Vec<TraceContext>,
}

pub enum ShardMsg {
    Events(Part),
    /// What the journals have of the events in doubt.
    Found(Stored),
    /// Sent by the shard to itself, after everything received before has been added to the unit.
    Flush,
    /// The unit with this number was held long enough.
    Due(u64),
    Verdict(Verdict),
    Barrier(u64),
    /// The watermark of a group of devices, as computed by its window.
    Learn {
        window: usize,
        key: String,
        watermark: Timestamp,
    },
    /// Requests which events of these devices are known, once everything received before is on disk.
    Known {
        devices: Vec<String>,
        reply: oneshot::Sender<Vec<Known>>,
    },
    /// Devices that begin to publish to this node, each with what other nodes know of its events.
    Arrive(Vec<(Homecoming, Vec<Known>)>),
    /// The former home nodes of these devices have not reported their events.
    Unverified(Vec<String>),
    /// A peer has raised an alert about this device.
    Resume(Arc<str>),
    /// The reply is sent when every submission received before has its verdict.
    Drain(oneshot::Sender<()>),
    /// A read of the shard's state, or a change of it that does not concern the data plane.
    Ask(Box<dyn FnOnce(&mut ShardCore) + Send>),
    Tick,
}

pub struct Shard;

pub struct Arguments {
    pub env: Env,
    pub settings: Arc<Settings>,
    pub index: usize,
    pub generation: u64,
    pub core: ShardCore,
    pub journal: Address<JournalMsg>,
    pub reader: Reader,
    pub windows: Vec<Address<WindowMsg>>,
    pub alerts: Address<AlertMsg>,
    pub alerted: Alerted,
    pub tap: Arc<Tap>,
    pub acks: Arc<PendingAcks>,
    pub credits: Arc<Credits>,
    pub ages: Arc<Ages>,
    pub metrics: ShardMetrics,
    pub latencies: Arc<Latencies>,
    pub site: Arc<Site>,
}

pub struct State {
    args: Arguments,
    importances: Importances,
    sampler: Sampler,
    noisy: NoisyDevices,
    doubted: Doubted,
    gather: Gather,
    late: late::LateMarks,
    observer: observed::Observer,
    flush_sent: bool,
    /// Until then the journal would let a small unit wait, and later events would miss its commit.
    holds_until: Mono,
    /// Until then a unit that nothing waits for gathers more events.
    gathers_until: Mono,
    /// When the current unit goes to the journal, if it is held.
    due: Option<Mono>,
    crowd: crowd::Crowd,
    in_flight: VecDeque<InFlight>,
    next_no: u64,
    /// Units up to this number may contain rows that counted as duplicates of a refused unit (invariant 2).
    refused_through: u64,
    /// Why that unit was refused.
    refused_for: Refusal,
    /// Everything received before this time has been applied.
    applied_until: Timestamp,
    /// Both clocks when they were last read.
    clocks: (Mono, Timestamp),
    /// Requests that wait for the verdict on the unit with this number.
    questions: Vec<(u64, Vec<String>, oneshot::Sender<Vec<Known>>)>,
    drains: Vec<oneshot::Sender<()>>,
}

struct InFlight {
    no: u64,
    pieces: Vec<Piece>,
    admissions: Vec<(Arc<Batch>, Admitted)>,
    tickets: Vec<(Arc<Ticket>, Counts)>,
    causes: Causes,
}

impl Actor for Shard {
    type Msg = ShardMsg;
    type State = State;
    type Arguments = Arguments;

    async fn pre_start(&self, me: &Address<ShardMsg>, args: Arguments) -> Handled<State> {
        crate::every(&args.env, TICK, me.clone(), || ShardMsg::Tick);
        let clocks = (args.env.now(), args.env.wall());
        let importances = args.settings.importances();
        Ok(State {
            sampler: Sampler::new(&args.settings.device_types, importances.clone(), &args.settings.rules),
            importances,
            noisy: NoisyDevices::new(clocks.0, args.metrics.noisy.clone()),
            args,
            doubted: Doubted::default(),
            gather: Gather::default(),
            late: late::LateMarks::default(),
            observer: observed::Observer::default(),
            flush_sent: false,
            holds_until: Mono(0),
            gathers_until: Mono(0),
            due: None,
            crowd: Default::default(),
            in_flight: VecDeque::new(),
            next_no: 1,
            refused_through: 0,
            refused_for: Refusal::Full,
            applied_until: Timestamp::MIN,
            clocks,
            questions: Vec::new(),
            drains: Vec::new(),
        })
    }

    async fn handle(&self, me: &Address<ShardMsg>, msg: ShardMsg, state: &mut State) -> Handled {
        state.args.env.schedule_point().await;
        match msg {
            ShardMsg::Events(part) => {
                state.receive(part, &mut Stored::default(), me)?;
                state.look_up(me);
            }
            ShardMsg::Found(mut stored) => {
                for part in state.doubted.release() {
                    state.receive(part, &mut stored, me)?;
                }
                state.doubted.keep_doubts(stored.asked());
                state.look_up(me);
                if !state.drains.is_empty() {
                    state.flush();
                }
            }
            ShardMsg::Flush => {
                state.flush_sent = false;
                // While the journal is busy the shard continues to collect rows: large units save more than early ones
                // gain.
                if state.in_flight.is_empty() || state.args.env.now() < state.held_until() {
                    state.flush_or_hold(me);
                }
            }
            ShardMsg::Due(no) if no == state.next_no => state.flush(),
            ShardMsg::Due(_) => {}
            ShardMsg::Verdict(verdict) => {
                // Its events may have a time from after a jump, which must not be shifted.
                state.read_clocks();
                state.holds_until = Mono(verdict.next_due.0.saturating_sub(AHEAD.0 as u64));
                state.verdict(verdict).await;
                state.flush_or_hold(me);
                state.answer_known();
            }
            ShardMsg::Known { devices, reply } => state.ask_known(devices, reply),
            ShardMsg::Arrive(devices) => state.arrive(devices),
            ShardMsg::Unverified(devices) => state.doubted.add_unverified(devices),
            ShardMsg::Resume(device) => {
                let mut out = state.args.core.outputs();
                state.args.core.resume(&device, &state.args.alerted.unfinished(&device), &mut out.signals);
                state.send(out);
            }
            ShardMsg::Drain(reply) => {
                state.flush();
                state.drains.push(reply);
            }
            ShardMsg::Barrier(id) => state.barrier(id),
            ShardMsg::Learn { window, key, watermark } => state.args.core.learn(window, &key, watermark),
            ShardMsg::Ask(question) => question(&mut state.args.core),
            ShardMsg::Tick => {
                let mut out = state.args.core.outputs();
                let clocks = state.read_clocks();
                // A device whose events wait for the disk is delayed, not idle.
                if state.in_flight.is_empty() && state.gather.is_empty() && state.doubted.is_empty() {
                    state.applied_until = clocks.1;
                }
                let site = &state.args.site;
                let is_here = |device: &str| !site.is_away(device);
                state.args.core.tick(state.applied_until, site.view().trusts_absence().then_some(&is_here), &mut out);
                state.send(out);
                state.report_errors();
                state.crowd.tick();
                state.noisy.tick(clocks.0, &state.args.core.gate);
            }
        }
        if state.in_flight.is_empty() && state.doubted.is_empty() {
            state.drains.drain(..).for_each(|reply| _ = reply.send(()));
        }
        Ok(())
    }
}

impl State {
    /// Also follows a jump of the wall clock.
    fn read_clocks(&mut self) -> (Mono, Timestamp) {
        let clocks = (self.args.env.now(), self.args.env.wall());
        if let Some(by) = age::jump(std::mem::replace(&mut self.clocks, clocks), clocks.0, clocks.1) {
            self.args.core.clock_jumped(by, clocks.1);
            self.applied_until = self.applied_until.saturating_add(by);
        }
        clocks
    }

    fn report_errors(&mut self) {
        for (name, error) in self.args.core.take_errors() {
            if let Some(stream) = self.args.settings.plant.now().streams.named(&name) {
                self.args.site.arrivals.note_error(stream, error, self.args.env.now());
            }
        }
    }

    fn is_critical(&self, part: &Part) -> bool {
        let is_critical = |batch: &Batch| {
            let gate = &self.args.core.gate;
            batch.runs().iter().map(|run| batch.device(run)).any(|name| match gate.find(name) {
                Some(index) => {
                    gate.device(index).device_type.is_some_and(|of| self.importances.is_critical_type(of as usize))
                }
                None => self.importances.is_critical(name),
            })
        };
        self.importances.has_critical()
            && !planted::is(Bug::NothingIsCritical)
            && part.batches.iter().any(|inbound| is_critical(&inbound.batch))
    }

    fn receive(&mut self, part: Part, stored: &mut Stored, me: &Address<ShardMsg>) -> Handled {
        let unasked = self.doubted.unasked(&part, stored.asked());
        if self.doubted.holds(&part) || !unasked.is_empty() {
            self.doubted.hold(part, unasked);
            return Ok(());
        }
        let is_critical = self.is_critical(&part);
        if is_critical {
            // Other events must not get the reserves of critical ones.
            self.flush();
        }
        let Some((part, admissions)) = self.admit(part, stored)? else { return Ok(()) };
        self.doubted.admitted(&part, &admissions);
        self.note_times(&part, &admissions);
        self.gather.is_urgent |= is_critical;
        self.gather.is_awaited |= part.ticket.is_awaited;
        self.events(part, admissions);
        let has_timer = self.due.is_some_and(|due| due <= self.held_until());
        if is_critical || self.gather.bytes >= GATHER_BYTES_MAX {
            self.flush();
        } else if !self.flush_sent && !has_timer {
            self.flush_sent = true;
            let _ = me.cast(ShardMsg::Flush);
        }
        Ok(())
    }

    /// Passes the batches of a part through the gate. `None` when the part waits, because some events must be looked up.
    fn admit(&mut self, mut part: Part, stored: &mut Stored) -> Handled<Option<(Part, Vec<Admitted>)>> {
        self.args.core.gate.set_dates(self.args.ages.dates());
        stored.set_kept_since(self.args.site.kept_since());
        stored.are_polled = part.ticket.is_polled;
        let mut admissions = Vec::with_capacity(part.batches.len());
        let mut doubted = Vec::new();
        for at in 0..part.batches.len() {
            let core = &mut self.args.core;
            let batch = &mut part.batches[at].batch;
            let from = (part.source.sender.as_ref(), &*stored);
            let mut admitted = Admitted::default();
            if catch_unwind(AssertUnwindSafe(|| core.admit(from, part.received, batch, &mut admitted))).is_err() {
                let Inbound { batch, block } = part.batches.swap_remove(at);
                self.set_aside(batch, block, &part.source, part.received);
                return Err("the gate panicked on a batch".into());
            }
            doubted.extend(admitted.doubted.iter().map(|run| batch.device(&batch.runs()[*run]).to_owned()));
            admissions.push(admitted);
        }
        let admitted = part.batches.iter_mut().zip(&admissions);
        if !doubted.is_empty() {
            admitted.rev().for_each(|(inbound, admitted)| self.args.core.gate.take_back(&mut inbound.batch, admitted));
            self.doubted.hold(part, doubted);
            return Ok(None);
        }
        if !stored.asked().is_empty() {
            admitted.for_each(|(inbound, admitted)| stored.add_admitted(&inbound.batch, admitted));
        }
        for (inbound, admitted) in part.batches.iter_mut().zip(&admissions) {
            if admitted.mark(&mut inbound.batch, || self.args.site.level()) {
                inbound.block = None;
            }
        }
        Ok(Some((part, admissions)))
    }

    /// The times that devices send are evidence about the node's clock. Those of polls, and all others, depend on that clock.
    fn note_times(&self, part: &Part, admissions: &[Admitted]) {
        let is_of_devices = !part.ticket.is_polled && matches!(part.source.listener, "mqtt" | "http" | "coap");
        let now = self.args.env.now();
        let mut judge = self.args.env.judge.lock();
        if is_of_devices {
            for (Inbound { batch, .. }, admitted) in part.batches.iter().zip(admissions) {
                judge.devices.sample(now, part.received, batch, admitted.sent_times(batch));
            }
        }
        if !is_of_devices || admissions.iter().any(|admitted| admitted.altered) {
            judge.datings.date(now, part.received);
        }
    }

    /// Searches the events in doubt among those in memory, in the journal, and in the rest of the site.
    fn look_up(&mut self, me: &Address<ShardMsg>) {
        let Some(mut stored) = self.doubted.begin() else { return };
        let doubts = stored.asked().clone();
        for (batch, admitted) in self.in_flight.iter().flat_map(|unit| &unit.admissions).chain(&self.gather.admissions)
        {
            stored.add_admitted(batch, admitted);
        }
        let journal = Journal::whole(self.args.reader.clone());
        let plant = self.args.settings.plant.now();
        let env = self.args.env.clone();
        let homes = self.args.site.homes();
        let me = me.clone();
        self.args.env.spawn(async move {
            stored.add(env.unblock(move || resends::find_in(&[journal], &doubts, &plant)).await.unwrap_or_default());
            if let Some(homes) = homes {
                stored.add(homes.find_stored(stored.asked()).await);
            }
            let _ = me.cast(ShardMsg::Found(stored));
        });
    }

    /// Adds a checked part to the current unit.
    fn events(&mut self, part: Part, admissions: Vec<Admitted>) {
        let Part { batches, dead_letters, source, received, ticket, traces } = part;
        for (inbound, admitted) in batches.iter().zip(&admissions) {
            self.observer.look_at(&inbound.batch, admitted, &source, received, &mut self.args);
        }
        let devices = batches.iter().flat_map(|Inbound { batch, .. }| batch.runs().iter().map(|run| batch.device(run)));
        let traces = if traces.is_empty() { Vec::new() } else { Traced::all(&traces, devices) };
        let mut counts = Counts { rejected: dead_letters.len() as u64, ..Counts::default() };
        self.gather.bytes += dead_letters.iter().map(|letter| letter.payload.len()).sum::<usize>();
        self.args.metrics.rejected(&dead_letters);
        self.gather.dead_letters.extend(dead_letters);
        for (Inbound { batch, block }, admitted) in batches.into_iter().zip(admissions) {
            counts.accepted += u64::from(admitted.accepted);
            counts.duplicates += u64::from(admitted.duplicates);
            counts.rejected += u64::from(admitted.rejected);
            self.args.metrics.admitted(&admitted);
            counts.skipped += self.take(Arc::new(batch), block, admitted, &source, received);
        }
        if counts.accepted > 0 {
            self.gather.traces.extend(traces);
            self.gather.received.get_or_insert(received);
        }
        self.gather.tickets.push((ticket, counts));
        let in_journal: usize = self.in_flight.iter().map(|unit| unit.tickets.len()).sum();
        self.crowd.arrived(counts.accepted, self.gather.tickets.len() + in_journal + self.args.acks.unconfirmed());
    }

    /// Adds the rows of a checked batch to the current unit. Returns the number of values that sampling skipped.
    fn take(
        &mut self,
        batch: Arc<Batch>,
        block: Option<Bytes>,
        admitted: Admitted,
        source: &Source,
        received: Timestamp,
    ) -> u64 {
        let is_sampled = self.sampler.applies_to(&admitted);
        let extended = self.args.core.compute(&batch, &|row| admitted.is_accepted(row));
        if !self.gather.is_awaited && admitted.accepted > 0 {
            self.gather.is_awaited = self.args.core.will_fire(extended.as_ref().unwrap_or(&batch), &admitted.devices);
        }
        if admitted.rows.is_none() && !is_sampled && extended.is_none() {
            match block.filter(|_| !admitted.altered) {
                Some(block) => {
                    self.gather.bytes += block.len();
                    let devices = admitted.devices.clone();
                    self.gather.pieces.push(Piece { batch: batch.clone(), devices, block });
                }
                None => {
                    self.gather.bytes += batch.weight();
                    self.gather.loose.push((batch.clone(), Some(admitted.devices.clone())));
                }
            }
            self.gather.admissions.push((batch, admitted));
            return 0;
        }
        let whole = extended.as_ref().unwrap_or(&batch);
        let (accepted, skipped) = if is_sampled {
            let plant = self.args.settings.plant.now();
            let sampled = self.sampler.sample(whole, &admitted, &plant, &|key| self.args.alerted.has(key));
            self.args.metrics.skipped.inc_by(sampled.skipped_values);
            (sampled.batch, sampled.skipped_values)
        } else {
            let mut accepted = Batch::empty(whole.shape.clone());
            for run in batch.runs() {
                for row in run.rows().filter(|row| admitted.is_accepted(*row)) {
                    accepted.push_row_of(whole, batch.device(run), row);
                }
            }
            (accepted, 0)
        };
        if accepted.rows() > 0 {
            self.gather.bytes += accepted.weight();
            self.gather.loose.push((Arc::new(accepted), None));
        }
        let rejected = admitted.rows.as_ref().map(|rows| dead_letters::of_rejected(&batch, rows, source, received));
        let rejected = rejected.unwrap_or_default();
        self.gather.bytes += rejected.iter().map(|letter| letter.payload.len()).sum::<usize>();
        self.args.metrics.rejected(&rejected);
        self.gather.dead_letters.extend(rejected);
        self.gather.admissions.push((batch, admitted));
        skipped
    }

    /// When the current unit may go to the journal.
    fn held_until(&self) -> Mono {
        match self.gather.is_awaited {
            false => self.holds_until.max(self.gathers_until),
            true if self.gather.bytes < LINGER_BYTES_MAX => self.holds_until,
            true => Mono(0),
        }
    }

    fn flush_or_hold(&mut self, me: &Address<ShardMsg>) {
        let (env, now) = (&self.args.env, self.args.env.now());
        let due = if now < self.held_until() {
            self.held_until()
        } else if self.crowd.is_enough(self.gather.tickets.len()) {
            return self.flush();
        } else {
            now.after(crowd::WAIT_MAX)
        };
        if !self.gather.is_empty() && self.due.is_none_or(|other| due < other) {
            self.due = Some(due);
            let (timer, me, no) = (env.clock.timer(due), me.clone(), self.next_no);
            env.spawn(async move {
                timer.await;
                let _ = me.cast(ShardMsg::Due(no));
            });
        }
    }

    /// Sends the current unit to the journal.
    fn flush(&mut self) {
        if self.gather.is_empty() {
            return;
        }
        self.due = None;
        if self.args.settings.store.linger.is_none() {
            self.gathers_until = gather::end_of_period(self.args.env.now());
        }
        let loose = self.gather.join();
        let mut gather = std::mem::take(&mut self.gather);
        for (batch, devices) in loose {
            gather.pieces.extend(self.encode(batch, devices));
        }
        let records: Vec<Append> = gather.pieces.iter().map(append_of).collect();
        let letters = gather.dead_letters.iter().map(|letter| Bytes::from(record::encode(letter))).collect();
        let mut puts = self.late.of(&gather.pieces, &self.args);
        puts.extend(observed::guesses(&self.args));
        let arrived = gather.received.map(|received| self.args.latencies.arrival(received));
        let traces = gather.traces_by_piece();
        let work = Work { records, puts, dead_letters: letters, traces, arrived, ..Work::default() };
        if planted::is(Bug::AckBeforeCommit) {
            gather.tickets.drain(..).for_each(|(ticket, counts)| ticket.stored(counts));
        }
        let mut unit = Unit::new(Party::Shard(self.args.index), self.next_no, self.args.generation, Class::Raw, work);
        unit.is_urgent = gather.is_urgent;
        unit.is_patient =
            !gather.is_awaited && gather.bytes < GATHER_BYTES_MAX && self.args.settings.store.linger.is_none();
        self.in_flight.push_back(InFlight {
            no: self.next_no,
            pieces: gather.pieces,
            admissions: gather.admissions,
            tickets: gather.tickets,
            causes: Causes { arrived, traces: gather.traces },
        });
        self.next_no += 1;
        let _ = self.args.journal.cast(JournalMsg::Append(unit));
    }

    /// Encodes loose rows into pieces of a suitable size for the journal.
    fn encode(&self, batch: Batch, devices: Option<Vec<DeviceRef>>) -> Vec<Piece> {
        let mut blocks = block::encode_split(&batch, limits::BLOCK_BYTES_TARGET);
        let core = &self.args.core;
        if blocks.len() == 1
            && let Some(block) = blocks.pop()
        {
            let devices = devices.unwrap_or_else(|| core.refs(&batch));
            return vec![Piece { devices, batch: Arc::new(batch), block: block.into() }];
        }
        let mut decoder = block::Decoder::new();
        let piece = |block: Vec<u8>| {
            let batch =
                decoder.decode(&block).unwrap_or_else(|error| panic!("a block just encoded is unreadable: {error}"));
            Piece { devices: core.refs(&batch), batch: Arc::new(batch), block: block.into() }
        };
        blocks.into_iter().map(piece).collect()
    }

    async fn verdict(&mut self, verdict: Verdict) {
        if !verdict.stored {
            return self.refused(&verdict);
        }
        let mut units = Vec::new();
        let mut causes = Causes::default();
        let mut with_letters = Vec::new();
        for no in verdict.units {
            let Some(unit) = self.in_flight.pop_front() else { continue };
            assert_eq!(unit.no, no, "verdicts come in the order of the units");
            let tainted = unit.no <= self.refused_through;
            let credits: Vec<_> = unit.tickets.iter().map(|(ticket, _)| ticket.credit()).collect();
            for (ticket, counts) in unit.tickets {
                if tainted && counts.relies_on_others() {
                    ticket.refused(self.refused_for);
                }
                if counts.rejected > 0 && !ticket.is_polled && self.args.site.makes_copies() {
                    with_letters.push((ticket, counts));
                } else {
                    self.args.acks.stored(verdict.through, ticket, counts);
                }
            }
            units.push((unit.pieces, credits));
            causes.add(unit.causes);
        }
        if !with_letters.is_empty() {
            let site = self.args.site.clone();
            let acks = self.args.acks.clone();
            self.args.env.spawn(async move {
                site.until_rows_have_copies().await;
                for (ticket, counts) in with_letters {
                    acks.stored(verdict.through, ticket, counts);
                }
            });
        }
        let mut out = self.args.core.outputs();
        let mut waits = true;
        let plant = self.args.settings.plant.now();
        // Events count against the limit as long as they are in memory.
        for (pieces, _credits) in units {
            for piece in pieces {
                self.args.core.apply(&piece.batch, &piece.devices, verdict.at, &mut out);
                if plant.streams.has_result_devices() {
                    self.args.site.arrivals.add(&plant, &piece.batch, self.args.env.now(), &mut out.marks);
                }
                if self.args.tap.wanted() {
                    self.args.tap.publish(piece.batch);
                }
                if out
                    .deltas
                    .iter()
                    .any(|changes| changes.iter().map(Change::devices).sum::<usize>() >= DEVICES_AT_ONCE)
                {
                    self.tell_windows(&mut out, &mut waits).await;
                }
            }
        }
        self.tell_windows(&mut out, &mut waits).await;
        self.send_with(out, causes);
    }

    /// Sends the changes to the windows as soon as there is capacity for the results.
    async fn tell_windows(&self, out: &mut Outputs, waits: &mut bool) {
        for (window, deltas) in out.deltas.iter_mut().enumerate().filter(|(_, deltas)| !deltas.is_empty()) {
            let deltas = std::mem::take(deltas);
            let bytes = deltas.iter().map(Change::weight).sum();
            // When the disk accepts no panes, the shard must still be able to refuse events.
            let patience = if *waits { WINDOWS_WAIT } else { Span::ZERO };
            let credit = self.args.env.timeout(patience, self.args.credits.take(bytes)).await;
            *waits &= credit.is_ok();
            self.tell_window(window, deltas, credit.ok().flatten());
        }
    }

    fn refused(&mut self, verdict: &Verdict) {
        self.refused_through = self.next_no;
        self.refused_for = if verdict.disk_fails { Refusal::DiskFailed } else { Refusal::Full };
        let why = self.refused_for;
        self.sampler.forget();
        self.gather.tickets.retain(|(ticket, counts)| {
            if counts.relies_on_others() {
                ticket.refused(why);
            }
            true
        });
        let (refused, kept): (VecDeque<InFlight>, VecDeque<InFlight>) =
            std::mem::take(&mut self.in_flight).into_iter().partition(|unit| verdict.units.contains(&unit.no));
        self.in_flight = kept;
        for unit in refused.into_iter().rev() {
            for (batch, admitted) in unit.admissions.iter().rev() {
                self.args.core.gate.undo(batch, admitted);
            }
            unit.tickets.iter().for_each(|(ticket, _)| ticket.refused(why));
        }
    }

    /// Saves the state as of the last verdict, without pending and collected units.
    fn barrier(&mut self, id: u64) {
        // After this checkpoint, no recovery finds these marks again.
        let Arguments { site, settings, .. } = &self.args;
        site.mark(site.arrivals.marks(&settings.plant.now()), &settings.windows);
        let puts = site.save_marks();
        if !puts.is_empty() {
            let _ =
                self.args.journal.cast(JournalMsg::Append(Unit::other(Class::State, Work { puts, ..Work::default() })));
        }
        let gate = self.settled_gate();
        let gate = gate.as_ref().unwrap_or(&self.args.core.gate);
        let saved = self.args.core.save(gate, &self.args.settings.windows);
        let part = JournalMsg::Part { checkpoint: id, name: shard_part(self.args.index), state: saved.into() };
        let _ = self.args.journal.cast(part);
        for window in &self.args.windows {
            let _ = window.cast(WindowMsg::Barrier { shard: self.args.index, id });
        }
        let _ = self.args.alerts.cast(AlertMsg::Barrier { sender: self.args.index, id });
    }

    /// The gate without pending and collected units; `None` when there are none.
    fn settled_gate(&self) -> Option<Gate> {
        let in_flight = self.in_flight.iter().flat_map(|unit| &unit.admissions);
        let ahead: Vec<&(Arc<Batch>, Admitted)> = in_flight.chain(&self.gather.admissions).collect();
        let mut gate = (!ahead.is_empty()).then(|| self.args.core.gate.clone())?;
        ahead.iter().rev().for_each(|(batch, admitted)| gate.undo(batch, admitted));
        Some(gate)
    }

    fn arrive(&mut self, devices: Vec<(Homecoming, Vec<Known>)>) {
        let (now, core) = (self.args.env.wall(), &mut self.args.core);
        let mut out = core.outputs();
        for (Homecoming { device, rules, .. }, known) in devices {
            rules.iter().for_each(|rules| core.take_over(&device, rules, now, &mut out));
            known.iter().for_each(|known| core.gate.learn(known, now));
            let alerts = self.args.alerted.unfinished(&device);
            if !alerts.is_empty() {
                core.register(&device, now);
            }
            core.resume(&device, &alerts, &mut out.signals);
            core.expect(&device, now);
        }
        self.send(out);
    }

    fn ask_known(&mut self, devices: Vec<String>, reply: oneshot::Sender<Vec<Known>>) {
        self.flush();
        self.questions.push((self.next_no - 1, devices, reply));
        self.answer_known();
    }

    /// An event whose commit may still fail must not be reported as known: its device would never resend it.
    fn answer_known(&mut self) {
        if self.questions.is_empty() {
            return;
        }
        let settled = self.in_flight.front().map_or(u64::MAX, |unit| unit.no - 1);
        let gate = self.settled_gate();
        let gate = gate.as_ref().unwrap_or(&self.args.core.gate);
        for (_, devices, reply) in self.questions.extract_if(.., |(no, ..)| *no <= settled) {
            let _ = reply.send(
                devices
                    .iter()
                    .filter_map(|device| gate.known(device))
                    .map(|known| self.args.core.with_rules(known))
                    .collect(),
            );
        }
    }

    fn send(&self, out: Outputs) {
        self.send_with(out, Causes::default());
    }

    fn send_with(&self, out: Outputs, causes: Causes) {
        self.args.site.mark(out.marks, &self.args.settings.windows);
        for (window, deltas) in out.deltas.into_iter().enumerate().filter(|(_, deltas)| !deltas.is_empty()) {
            self.tell_window(window, deltas, None);
        }
        if !out.signals.is_empty() {
            let _ = self.args.alerts.cast(AlertMsg::Signals { sender: self.args.index, signals: out.signals, causes });
        }
    }

    fn tell_window(&self, window: usize, deltas: Vec<Change>, credit: Option<Credit>) {
        let _ = self.args.windows[window].cast(WindowMsg::Deltas { shard: self.args.index, deltas, credit });
    }

    /// Stores a batch that made the gate panic as a dead letter, and quarantines the devices whose data caused it, or
    /// all of them when no single device does.
    fn set_aside(&mut self, batch: Batch, block: Option<Bytes>, source: &Source, received: Timestamp) {
        let payload = block
            .map(|block| block.to_vec())
            .or_else(|| catch_unwind(AssertUnwindSafe(|| block::encoded(&batch))).ok()?.ok());
        let trips = Trips::of(self.args.env.trace.as_ref());
        let mut devices = recovery::culprits(&self.args.settings, &trips, &batch, |core, alone| {
            core.admit((source.sender.as_ref(), &Stored::default()), received, alone, &mut Admitted::default());
        });
        if devices.is_empty() {
            devices = batch.runs().iter().map(|run| batch.device(run).to_owned()).collect();
        }
        tracing::error!(
            ?devices,
            "a batch made its shard fail; storing it as a dead letter and quarantining its devices (MP0113)"
        );
        let letter = DeadLetter {
            received,
            reason: Reason::Poison,
            detail: "the batch made its shard fail".into(),
            device: devices.first().cloned().unwrap_or_default(),
            login: source.login.to_string(),
            listener: source.listener.into(),
            format: PayloadFormat::Block,
            payload: payload.unwrap_or_default(),
            remembered: String::new(),
        };
        let work = Work {
            dead_letters: vec![record::encode(&letter).into()],
            puts: devices.iter().map(|device| quarantine_put(device, "its data made a shard fail")).collect(),
            ..Work::default()
        };
        let unit = Unit::other(Class::State, work);
        let _ = self.args.journal.cast(JournalMsg::Append(unit));
    }
}

fn append_of(piece: &Piece) -> Append {
    let summary = block::peek(&piece.block);
    let (min_time, max_time) = summary.map_or_else(|_| piece.batch.time_range(), |of| (of.min_time, of.max_time));
    let hash = |run| device_hash(piece.batch.device(run));
    Append {
        kind: RecordKind::Events,
        hlc: Hlc::default(),
        rows: piece.batch.rows() as u32,
        min_time,
        max_time,
        devices: piece.batch.runs().iter().map(hash).collect(),
        payload: piece.block.clone(),
    }
}
