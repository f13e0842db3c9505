//! The actor of the alerts: it turns signals into the life cycles of alerts. Each change of an alert, its record and
//! the notifications that it causes are one unit of the journal. Subscribers and webhooks get it only when that unit is
//! on disk.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

use bytes::Bytes;
use millpond_api::{self as api, Publisher};
use millpond_core::{
    alert::{Alert, AlertEffect, AlertState, Alerts},
    record::{self, Class, RecordKind},
    rule::{RuleSpec, Signal, Tally},
    time::{Mono, Span, Timestamp},
};
use millpond_env::Env;
use millpond_store::{Append, Put, Reader, RowKind, Rows};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::{ALERTS_PART, Alignment, Party, alerted::Alerted, definition_version::Defined};
use crate::{
    ingest::ingress::{Ingress, shard_of},
    journal::{JournalMsg, Unit, Verdict, Work, ages::Ages},
    monitoring::{
        latency::{Latencies, NotificationCause},
        metrics::AlertMetrics,
        traces::{OpenSpan, Step, Traced, Tracer},
    },
    notifier::{NotifierMsg, outbox},
    pipeline::shard::ShardMsg,
    settings::{Current, Settings},
    site::Site,
    supervision::{Actor, Address, Handled},
};

/// By id.
pub const ALERTS: Rows<Alert> = Rows::new(RowKind::Alert);
const TICK: Span = Span::from_millis(500);
/// Maximum number of spans in one unit.
const SPANS_MAX: usize = 100;

/// The input that has caused signals. Those of windows and of time have none.
#[derive(Default)]
pub struct Causes {
    pub arrived: Option<Mono>,
    pub traces: Vec<Traced>,
}

impl Causes {
    pub(super) fn add(&mut self, later: Causes) {
        self.arrived = self.arrived.or(later.arrived);
        self.traces.extend(later.traces);
    }
}

pub enum AlertMsg {
    Signals {
        sender: usize,
        signals: Vec<Signal>,
        causes: Causes,
    },
    Barrier {
        sender: usize,
        id: u64,
    },
    Verdict(Verdict),
    /// A query about alerts, or an operator's action. Its effects are carried out.
    Ask(Box<dyn FnOnce(&mut Alerts, millpond_core::time::Timestamp, &mut Vec<AlertEffect>) + Send>),
    /// The reply is whether all changes until now are on disk.
    Stored(oneshot::Sender<bool>),
    Tick,
}

pub struct AlertActor;

pub struct Arguments {
    pub env: Env,
    pub settings: Arc<Settings>,
    /// Has the receivers, which change without a new pipeline.
    pub current: Current,
    pub generation: u64,
    pub alerts: Alerts,
    pub alerted: Alerted,
    pub defined: Defined,
    /// Whether these are the definitions that the site agreed on.
    pub agreed: bool,
    /// Signals from the recovery. Those that are already known change nothing.
    pub backlog: Vec<Signal>,
    pub journal: Address<JournalMsg>,
    pub notifier: Address<NotifierMsg>,
    pub publisher: Arc<dyn Publisher>,
    pub metrics: AlertMetrics,
    pub tracer: Option<Arc<Tracer>>,
    pub latencies: Arc<Latencies>,
    /// Counts how often rules fire; outlives the actor.
    pub tally: Arc<Mutex<Tally>>,
    pub ages: Arc<Ages>,
    pub site: Arc<Site>,
    pub ingress: Arc<Ingress>,
    pub reader: Reader,
}

/// What happens when a unit is on disk.
#[derive(Default)]
struct Changes {
    alerts: Vec<Alert>,
    has_notifications: bool,
    /// With the positions of their alerts.
    spans: Vec<(usize, OpenSpan)>,
}

pub struct State {
    args: Arguments,
    alignment: Alignment<(Vec<Signal>, Causes)>,
    in_flight: VecDeque<(u64, Changes)>,
    next_no: u64,
    /// Alerts that are firing.
    firing: BTreeSet<String>,
    /// Callers that wait for the verdict on the unit with this number.
    waiting: Vec<(u64, oneshot::Sender<bool>)>,
}

impl Actor for AlertActor {
    type Msg = AlertMsg;
    type State = State;
    type Arguments = Arguments;

    async fn pre_start(&self, me: &Address<AlertMsg>, mut args: Arguments) -> Handled<State> {
        crate::every(&args.env, TICK, me.clone(), || AlertMsg::Tick);
        let backlog = std::mem::take(&mut args.backlog);
        let senders = args.settings.shards + args.settings.windows.len();
        let is_firing = |alert: &&Alert| alert.state == AlertState::Firing;
        let firing = args.alerts.open().filter(is_firing).map(|alert| alert.id.clone()).collect();
        args.alerts.set_site(args.site.view());
        args.alerts.all().for_each(|alert| _ = args.alerted.changed(alert));
        let (alignment, in_flight) = (Alignment::new(senders), VecDeque::new());
        let mut state = State { args, alignment, in_flight, next_no: 1, firing, waiting: Vec::new() };
        if state.args.agreed && state.args.defined.agree(&state.args.settings) {
            state.append(Changes::default(), vec![state.args.defined.put()]);
        }
        state.handle_all(backlog, &Causes::default());
        state.tally(|tally, args| {
            let firing = args.alerts.open().filter(is_firing);
            tally.begin(&args.settings.rules, firing.map(|alert| (&*alert.rule, &alert.key)));
            tally.fired(args.defined.number, args.defined.fired);
        });
        Ok(state)
    }

    async fn handle(&self, _: &Address<AlertMsg>, msg: AlertMsg, state: &mut State) -> Handled {
        state.args.env.schedule_point().await;
        state.args.alerts.set_site(state.args.site.view());
        match msg {
            AlertMsg::Signals { sender, signals, causes } => {
                if let Some((signals, causes)) = state.alignment.admit(sender, (signals, causes)) {
                    state.signals(signals, &causes);
                }
            }
            AlertMsg::Barrier { sender, id } => {
                if let Some(held) = state.alignment.barrier(sender, id) {
                    // The state of alerts is in their own table. The empty part only confirms that everything before
                    // the barrier has been handled.
                    let part = JournalMsg::Part { checkpoint: id, name: ALERTS_PART.into(), state: Bytes::new() };
                    let _ = state.args.journal.cast(part);
                    held.into_iter().for_each(|(signals, causes)| state.signals(signals, &causes));
                }
            }
            AlertMsg::Verdict(verdict) => state.verdict(verdict),
            AlertMsg::Ask(question) => {
                let mut effects = Vec::new();
                question(&mut state.args.alerts, state.args.env.wall(), &mut effects);
                state.carry_out(effects, &Causes::default());
            }
            AlertMsg::Stored(reply) => match state.in_flight.back() {
                Some((no, ..)) => state.waiting.push((*no, reply)),
                None => drop(reply.send(true)),
            },
            AlertMsg::Tick => {
                let mut effects = Vec::new();
                let Arguments { alerts, site, env, .. } = &mut state.args;
                alerts.set_proven(env.time().proven);
                alerts.leave(env.wall(), |key| site.is_away(key), &mut effects);
                state.args.alerts.tick(state.args.env.wall(), &mut effects);
                state.carry_out(effects, &Causes::default());
            }
        }
        Ok(())
    }
}

impl State {
    fn signals(&mut self, signals: Vec<Signal>, causes: &Causes) {
        self.tally(|tally, _| tally.take(&signals));
        self.handle_all(signals, causes);
    }

    fn tally(&self, change: impl FnOnce(&mut Tally, &Arguments)) {
        change(&mut self.args.tally.lock(), &self.args);
    }

    fn handle_all(&mut self, signals: Vec<Signal>, causes: &Causes) {
        let (now, mut effects) = (self.args.env.wall(), Vec::new());
        let forgotten = self.args.site.rows.corrections().own().forgotten().clone();
        for signal in signals.into_iter().filter(|signal| !forgotten.by_time().covers_signal(signal)) {
            self.correct_stage(&signal);
            self.args.alerts.handle(now, signal, &mut effects);
        }
        self.carry_out(effects, causes);
    }

    fn carry_out(&mut self, effects: Vec<AlertEffect>, causes: &Causes) {
        let mut changes = Changes::default();
        let mut puts = Vec::new();
        let mut notifications = Vec::new();
        let (fired, mut taken_over) = (self.args.defined.fired, Vec::new());
        for effect in effects {
            match effect {
                AlertEffect::Changed(alert) => {
                    self.args.metrics.changed(&alert);
                    self.args.alerted.changed(&alert);
                    if alert.state != AlertState::Firing {
                        self.firing.remove(&alert.id);
                    } else if self.firing.insert(alert.id.clone()) {
                        self.args.defined.fired += 1;
                    }
                    // An alert that never fired is also in the rule book's state, and need not be stored.
                    if alert.fired.is_some() {
                        puts.push(alert_put(&alert));
                        if changes.spans.len() < SPANS_MAX
                            && let Some(span) = self.span_of(&alert, causes)
                        {
                            changes.spans.push((changes.alerts.len(), span));
                        }
                        changes.alerts.push(alert);
                    }
                }
                AlertEffect::Merged(alert) => {
                    taken_over.extend(self.args.alerted.changed(&alert).then(|| alert.key.clone()));
                    let _ = if alert.state == AlertState::Firing {
                        self.firing.insert(alert.id.clone())
                    } else {
                        self.firing.remove(&alert.id)
                    };
                    puts.push(alert_put(&alert));
                }
                AlertEffect::Forget(id) => {
                    self.firing.remove(&id);
                    puts.push(ALERTS.delete(id.as_bytes()));
                }
                AlertEffect::Notify(notification) => {
                    changes.has_notifications = true;
                    if let Some(alert) = notification.alerts.first() {
                        notifications.push((notification.id.clone(), alert.id.clone()));
                    }
                    let (settings, stamp) =
                        (self.args.current.now(), Timestamp::from_millis(self.args.ages.stamp_ms()));
                    puts.extend(outbox::puts(
                        &self.args.reader,
                        &settings,
                        &self.args.site.view(),
                        self.args.site.level(),
                        stamp,
                        notification,
                    ));
                }
            }
        }
        if let Some(arrived) = causes.arrived {
            for (notification, alert) in notifications {
                let span = changes.spans.iter().rfind(|(at, _)| changes.alerts[*at].id == alert);
                let trace = span.map(|(_, span)| span.context());
                self.args.latencies.notified(&notification, NotificationCause { arrived, trace });
            }
        }
        self.resume(taken_over);
        if self.args.defined.fired > fired {
            puts.push(self.args.defined.put());
            self.tally(|tally, args| tally.fired(args.defined.number, args.defined.fired));
        }
        if !puts.is_empty() {
            self.append(changes, puts);
        }
    }

    /// Continues the last trace of the alert's device.
    fn span_of(&self, alert: &Alert, causes: &Causes) -> Option<OpenSpan> {
        let parent = causes.traces.iter().rfind(|trace| trace.has(&alert.key))?;
        let span = self.args.tracer.as_ref()?.span(Step::Alert, Some(parent.context));
        let state = if alert.state == AlertState::Resolved { "resolved" } else { "firing" };
        Some(
            span.text("millpond.rule", &alert.rule)
                .text("millpond.device", &alert.key)
                .text("millpond.alert", &alert.id)
                .text("millpond.state", state),
        )
    }

    fn append(&mut self, changes: Changes, puts: Vec<Put>) {
        let records = Append::split(&changes.alerts, alert_record);
        // Only a storm needs more than one record. Its traces go on with the first.
        let traced =
            |(at, span): &(usize, OpenSpan)| Traced::all(&[span.context()], std::iter::once(&*changes.alerts[*at].key));
        let traces = changes.spans.iter().flat_map(traced).map(|trace| (0, trace)).collect();
        let work = Work { records, puts, traces, ..Work::default() };
        let unit = Unit::new(Party::Alerts, self.next_no, self.args.generation, Class::Alert, work);
        self.in_flight.push_back((self.next_no, changes));
        self.next_no += 1;
        let _ = self.args.journal.cast(JournalMsg::Append(unit));
    }

    /// A device may have brought the stage of an alert that has ended.
    fn correct_stage(&self, signal: &Signal) {
        let Some((end, plane)) =
            self.args.alerts.end_of(signal).and_then(|end| Some((end, self.args.ingress.plane()?)))
        else {
            return;
        };
        let Signal { rule, key, since, .. } = signal.clone();
        let _ = plane.shards[shard_of(&key, plane.shards.len())].cast(ShardMsg::Ask(Box::new(move |core| {
            core.gate.find(&key).into_iter().for_each(|index| core.rules.ended_elsewhere(index, &rule, since, end));
        })));
    }

    /// Has the rules continue the alerts that peers have raised about these keys.
    fn resume(&self, keys: Vec<Arc<str>>) {
        if keys.is_empty() {
            return;
        }
        self.args.alerted.merged();
        let Some(plane) = self.args.ingress.plane() else { return };
        for key in keys.into_iter().filter(|key| !self.args.site.is_away(key)) {
            let _ = plane.shards[shard_of(&key, plane.shards.len())].cast(ShardMsg::Resume(key));
        }
    }

    fn verdict(&mut self, verdict: Verdict) {
        for no in verdict.units {
            self.waiting
                .extract_if(.., |(awaited, _)| *awaited <= no)
                .for_each(|(_, reply)| _ = reply.send(verdict.stored));
            let Some((_, changes)) = self.in_flight.pop_front().filter(|(flying, _)| *flying == no) else {
                continue;
            };
            let outcome = if verdict.stored { Ok(()) } else { Err("the alert could not be stored") };
            changes.spans.into_iter().for_each(|(_, span)| span.end(outcome));
            if !verdict.stored {
                tracing::error!(alerts = changes.alerts.len(), "cannot store changes of alerts");
                continue;
            }
            changes.alerts.iter().for_each(|alert| self.show(alert));
            for alert in &changes.alerts {
                if calls_for_command(&self.args.settings.rules, &self.args.alerts, alert) {
                    self.args.site.fired.add(alert);
                }
            }
            if changes.has_notifications {
                let _ = self.args.notifier.cast(NotifierMsg::Wake);
            }
        }
    }

    fn show(&self, alert: &Alert) {
        let topic = format!("alerts/{}/{}", alert.rule, alert.key);
        if let Ok(json) = serde_json::to_vec(&api::alerts::Alert::from(alert)) {
            self.args.publisher.publish(millpond_api::Reach::Site, &topic, Bytes::from(json), 1, false);
        }
    }
}

/// An alert that a run has found has ended, so it never does.
pub(crate) fn calls_for_command(rules: &[RuleSpec], alerts: &Alerts, alert: &Alert) -> bool {
    alert.state == AlertState::Firing
        && rules.iter().any(|rule| rule.command.is_some() && *rule.name == *alert.rule)
        && !alerts.is_successor(alert)
}

fn alert_put(alert: &Alert) -> Put {
    ALERTS.put(alert.id.as_bytes(), alert)
}

fn alert_record(changed: &[Alert]) -> Append {
    Append::of_times(RecordKind::Alerts, changed.iter().map(|alert| alert.since), record::encode(&changed))
}
