//! The root supervisor: starts the data plane, and rebuilds it after a failure.

use std::sync::Arc;

use millpond_api::Publisher;
use millpond_core::{
    ids::{Incarnation, Origin, Seq},
    planted::{self, Bug},
    problem::SpecProblem,
    record::Class,
    rule::{Phase, Signal, Tally},
    time::Span,
};
use millpond_env::Env;
use millpond_payload::tap::Tap;
use millpond_store::{Put, Reader, Store};
use parking_lot::Mutex;
use ractor::{ActorCell, ActorId, SupervisionEvent};
use tokio::sync::oneshot;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{
    OpenJournal,
    supervision::{Branch, Rebuilds, Supervisor, spawn},
};
use crate::{
    device::{self, Directory, DirectoryMsg, quarantine_put},
    duties::DutyBoard,
    ingest::{acks::PendingAcks, ingress::Ingress},
    journal::{
        self, JournalMsg, Unit, Work,
        ages::Ages,
        progress::{CheckpointGate, JournalProgress},
    },
    monitoring::{health::HealthState, latency::Latencies, metrics::Metrics, traces::Tracer},
    notifier::{self, Notifier, NotifierMsg},
    panes::site_panes,
    pipeline::{
        Pipeline,
        alert::{self, AlertActor},
        alerted::Alerted,
        recovery::{self, Recovered, RecoveryError},
        shard::{
            self, Shard, ShardMsg,
            core::{ShardCore, Trips},
        },
        window::{self, Window, WindowCore, WindowMsg},
    },
    settings::{Current, Settings},
    site::Site,
    supervision::{Actor, Address, Handled},
};

/// How long the journal may take to finish its queue before the data plane is rebuilt.
const DRAIN_TIMEOUT: Span = Span::from_secs(10);
/// How long new definitions wait for their first checkpoint before others can follow.
const REDEFINED_TIMEOUT: Span = Span::from_secs(5);
/// Maximum number of records that one recovery may exclude before the node stops.
const POISON_MAX: usize = 64;

const DIRECTORY: &str = "of devices";

pub struct Root;

#[derive(Clone)]
pub struct Arguments {
    pub env: Env,
    pub settings: Arc<Settings>,
    pub current: Current,
    pub store: Arc<Mutex<Store>>,
    pub reader: Reader,
    pub journal_id: (Origin, Incarnation),
    pub next_seq: Seq,
    pub ingress: Arc<Ingress>,

    pub tap: Arc<Tap>,
    pub metrics: Arc<Metrics>,
    pub health: Arc<HealthState>,
    pub progress: Arc<JournalProgress>,
    pub acks: Arc<PendingAcks>,
    pub checkpoints: Arc<CheckpointGate>,
    pub tracer: Option<Arc<Tracer>>,
    pub latencies: Arc<Latencies>,
    pub tally: Arc<Mutex<Tally>>,
    pub ages: Arc<Ages>,
    pub supervisor: Supervisor,
    pub site: Arc<Site>,
    pub duties: Arc<DutyBoard>,
}

pub enum RootMsg {
    /// Requests references to the long-lived actors.
    Refs(oneshot::Sender<Refs>),
    /// Replaces the data plane by a newly recovered one. The reply is sent when it is running.
    Rebuild(oneshot::Sender<()>),
    /// The same with the windows, rules, device types and schemas of these settings.
    Reconfigure(Box<Settings>, oneshot::Sender<Result<(), Vec<SpecProblem>>>),
    /// The same if the plant has changed what the present definitions mean.
    FollowPlant(oneshot::Sender<()>),
    /// The node cannot continue, for this reason.
    End(String),
    /// Stops the data plane, makes a last checkpoint, and lets the journal finish its queue.
    Stop(oneshot::Sender<()>),
}

/// The actors that other parts of the node use.
#[derive(Clone)]
pub struct Refs {
    pub journal: Address<JournalMsg>,
    pub directory: Address<DirectoryMsg>,
    pub notifier: Address<NotifierMsg>,
}

pub struct State {
    args: Arguments,
    publisher: Arc<dyn Publisher>,
    ended: Option<oneshot::Sender<String>>,
    journal: Address<JournalMsg>,
    directory: Address<DirectoryMsg>,
    notifier: Address<NotifierMsg>,
    /// Stops the directory and the notifier.
    _children: DropGuard,
    plane: Option<Arc<Pipeline>>,
    members: Vec<(ActorId, Branch, ActorCell)>,
    rebuilds: Rebuilds,
    generation: u64,
    /// Whether the definitions are those that the site agreed on.
    agreed: bool,
    /// Whether the node has got back the definitions that it had before its start. All later ones are new.
    has_resumed: bool,
    stopping: bool,
}

impl Actor for Root {
    type Msg = RootMsg;
    type State = State;
    /// The sender gets the reason when the node stops because of an error.
    type Arguments = (OpenJournal, Arc<dyn Publisher>, oneshot::Sender<String>);

    async fn pre_start(
        &self,
        me: &Address<RootMsg>,
        (OpenJournal { args, recovered, journal, has_site_definitions, .. }, publisher, ended): Self::Arguments,
    ) -> Handled<State> {
        journal.get_cell().link(me.get_cell());
        let is_linked = journal.try_get_supervisor().is_some();
        let children = CancellationToken::new();
        let directory = Directory::new(directory_arguments(&args, &journal));
        let directory = args.supervisor.spawn(Branch::Directory, DIRECTORY, &children, directory);
        let notifier = Notifier(notifier_arguments(&args, &journal));
        let notifier = args.supervisor.spawn(Branch::Notifier, "of alerts", &children, notifier);
        let members = vec![(journal.get_id(), Branch::Journal, journal.get_cell())];
        let mut state = State {
            args,
            publisher,
            ended: Some(ended),
            journal,
            directory,
            notifier,
            plane: None,
            members,
            rebuilds: Rebuilds::default(),
            _children: children.drop_guard(),
            generation: 0,
            agreed: has_site_definitions,
            has_resumed: false,
            stopping: false,
        };
        state.start_plane(me, recovered).await?;
        // The journal has run without a supervisor since it was opened. An actor that has failed cannot be linked.
        if !is_linked {
            state.end(format!("{:?} failed during the start", Branch::Journal));
        }
        Ok(state)
    }

    async fn handle(&self, me: &Address<RootMsg>, msg: RootMsg, state: &mut State) -> Handled {
        match msg {
            RootMsg::Rebuild(reply) => {
                if !state.stopping {
                    state.rebuild_or_end(me, None).await;
                }
                let _ = reply.send(());
            }
            RootMsg::Reconfigure(settings, reply) => {
                let _ = reply.send(state.reconfigure(me, *settings).await);
            }
            RootMsg::FollowPlant(reply) => {
                // The site's first definitions are applied to the plant of their time.
                if state.has_resumed {
                    let same = Settings::clone(&state.args.settings);
                    if let Err(problems) = state.reconfigure(me, same).await {
                        tracing::error!(?problems, "the definitions do not fit the changed plant");
                    }
                }
                let _ = reply.send(());
            }
            RootMsg::Refs(reply) => {
                let _ = reply.send(Refs {
                    journal: state.journal.clone(),
                    directory: state.directory.clone(),
                    notifier: state.notifier.clone(),
                });
            }
            RootMsg::End(why) => state.end(why),
            RootMsg::Stop(reply) => {
                state.stopping = true;
                state.settle().await;
                let _ = reply.send(());
            }
        }
        Ok(())
    }

    async fn supervise(&self, me: &Address<RootMsg>, event: SupervisionEvent, state: &mut State) -> Handled {
        let SupervisionEvent::ActorFailed(cell, error) = event else { return Ok(()) };
        let Some(at) = state.members.iter().position(|(id, _, _)| *id == cell.get_id()) else { return Ok(()) };
        let (_, branch, _) = state.members.remove(at);
        if state.stopping {
            return Ok(());
        }
        tracing::error!(?branch, %error, "actor failed");
        state.args.metrics.restarts.with_label_values(&[branch.name()]).inc();
        if branch == Branch::Pipeline && state.rebuilds.allow(state.args.env.now()) {
            state.rebuild_or_end(me, None).await;
        } else {
            state.end(format!("{branch:?} failed: {error}"));
        }
        Ok(())
    }
}

impl State {
    async fn rebuild_or_end(&mut self, me: &Address<RootMsg>, before: Option<Arc<Settings>>) {
        if let Err(error) = self.rebuild_plane(me, before).await {
            self.end(format!("cannot rebuild the data plane: {error}"));
        }
    }

    /// New windows and rules start with the next event, unchanged ones continue. When a node starts, the first
    /// definitions that its site agreed on are not new: they continue from the checkpoint.
    async fn reconfigure(&mut self, me: &Address<RootMsg>, wanted: Settings) -> Result<(), Vec<SpecProblem>> {
        // The plant may have changed since they were sent.
        let wanted = wanted.with_definitions(wanted.definitions());
        if self.args.settings.has_definitions_of(&wanted) {
            self.has_resumed = true;
            return Ok(());
        }
        let Settings { device_types, schemas, windows, rules, .. } = wanted;
        let settings = Settings { device_types, schemas, windows, rules, ..(*self.args.settings).clone() };
        ShardCore::new(&settings, &Trips::default())?;
        (0..settings.windows.len()).try_for_each(|index| WindowCore::new(&settings, index).map(|_| ()))?;
        if self.stopping {
            return Ok(());
        }
        let before = std::mem::replace(&mut self.args.settings, Arc::new(settings));
        let are_new = std::mem::replace(&mut self.has_resumed, true);
        self.agreed = true;
        self.args.current.define(&self.args.settings);
        tracing::info!("the data plane now uses other definitions");
        self.rebuild_or_end(me, are_new.then_some(before)).await;
        // A recovery from an older checkpoint would apply new rules to old events, and restore the state of deleted ones.
        if are_new && !self.checkpoint(REDEFINED_TIMEOUT).await {
            tracing::warn!("could not make a checkpoint; after a restart, new rules may apply to earlier events");
        }
        Ok(())
    }

    /// `before` are the settings until now, if the definitions have changed.
    async fn rebuild_plane(&mut self, me: &Address<RootMsg>, before: Option<Arc<Settings>>) -> Handled {
        self.args.ingress.hold();
        self.args.health.rebuilding(self.args.env.now());
        self.stop_plane().await;
        self.drain().await;
        let recovered = recover(&self.args, before, Some(&self.journal)).await?;
        self.start_plane(me, recovered).await
    }

    /// Afterwards no event of this data plane can reach the disk, so a recovery sees all of them. The waits have no
    /// timeout: every commit ends, and a recovery that missed events would accept them a second time.
    async fn stop_plane(&mut self) {
        // A submission without a verdict would be refused, which closes its MQTT connection.
        let plane = self.plane.take().filter(|_| !planted::is(Bug::RebuildWithoutWaiting));
        for shard in plane.iter().flat_map(|plane| &plane.shards) {
            let (tx, rx) = oneshot::channel();
            let _ = shard.cast(ShardMsg::Drain(tx));
            let _ = rx.await;
        }
        for (.., cell) in self.members.extract_if(.., |(_, branch, _)| *branch == Branch::Pipeline) {
            cell.kill();
        }
        let (tx, rx) = oneshot::channel();
        let _ = self.journal.cast(JournalMsg::Retire(tx));
        let _ = rx.await;
    }

    /// Starts the alerts first, then windows, then shards: each needs references to those before it.
    async fn start_plane(&mut self, me: &Address<RootMsg>, recovered: Recovered) -> Handled {
        self.generation += 1;
        let (args, generation) = (&self.args, self.generation);
        let (records, events) = (recovered.records, recovered.events);
        let place = |name: &str| args.supervisor.tree.place(&["root", Branch::Pipeline.name(), name]);
        let mut members: Vec<ActorCell> = Vec::new();
        let alerted = Alerted::default();
        args.site.mark(recovered.marks, &args.settings.windows);
        let mut backlog = recovered.signals;
        // The recovery has judged this node's parts of panes.
        backlog.retain(|signal| !args.site.merges_panes() || !site_panes::judges(&args.settings, &signal.rule));
        if recovered.is_repeated && !planted::is(Bug::RaiseForgottenAlerts) {
            let remembered_from = args.env.wall().saturating_sub(args.settings.alerts.keep_resolved);
            let raises = |signal: &Signal| matches!(signal.phase, Phase::Pending | Phase::Firing);
            backlog.retain(|signal| !raises(signal) || signal.at >= remembered_from);
        }
        let arguments = alert::Arguments {
            env: args.env.clone(),
            current: args.current.clone(),
            settings: args.settings.clone(),
            generation,
            alerts: recovered.alerts,
            alerted: alerted.clone(),
            defined: recovered.defined,
            agreed: self.agreed,
            backlog,
            site: args.site.clone(),
            ingress: args.ingress.clone(),
            reader: args.reader.clone(),
            journal: self.journal.clone(),
            notifier: self.notifier.clone(),
            publisher: self.publisher.clone(),
            metrics: args.metrics.alerts.clone(),
            tracer: args.tracer.clone(),
            latencies: args.latencies.clone(),
            tally: args.tally.clone(),
            ages: args.ages.clone(),
        };
        let alerts = spawn(place("alerts"), Some(me.get_cell()), AlertActor, arguments).await?;
        members.push(alerts.get_cell());
        let mut windows = Vec::new();
        for (index, (core, backlog)) in recovered.windows.into_iter().zip(recovered.effects).enumerate() {
            let arguments = window::Arguments {
                env: args.env.clone(),
                settings: args.settings.clone(),
                index,
                generation,
                core,
                backlog,
                journal: self.journal.clone(),
                alerts: alerts.clone(),
                publisher: self.publisher.clone(),
                site: args.site.clone(),
                duties: args.duties.clone(),
                alerted: alerted.clone(),
                own: (args.journal_id, args.reader.clone()),
                metrics: args.metrics.window(&args.settings.windows[index].name),
            };
            let name = format!("window {}", args.settings.windows[index].name);
            windows.push(spawn(place(&name), Some(me.get_cell()), Window, arguments).await?);
        }
        members.extend(windows.iter().map(Address::get_cell));
        let mut shards = Vec::new();
        for (index, core) in recovered.shards.into_iter().enumerate() {
            let arguments = shard::Arguments {
                env: args.env.clone(),
                settings: args.settings.clone(),
                index,
                generation,
                core,
                journal: self.journal.clone(),
                reader: args.reader.clone(),
                windows: windows.clone(),
                alerts: alerts.clone(),
                alerted: alerted.clone(),
                tap: args.tap.clone(),
                acks: args.acks.clone(),
                credits: args.ingress.windows().clone(),
                ages: args.ages.clone(),
                metrics: args.metrics.shards.clone(),
                latencies: args.latencies.clone(),
                site: args.site.clone(),
            };
            shards.push(spawn(place(&format!("shard {index}")), Some(me.get_cell()), Shard, arguments).await?);
        }
        members.extend(shards.iter().map(Address::get_cell));
        self.members.extend(members.into_iter().map(|cell| (cell.get_id(), Branch::Pipeline, cell)));
        let window_names = args.settings.windows.iter().map(|spec| spec.name.clone()).collect();
        let plane = Arc::new(Pipeline { generation, shards, windows, window_names, alerts });
        for window in &plane.windows {
            let _ = window.cast(WindowMsg::Pipeline(plane.clone()));
        }
        let _ = self.journal.cast(JournalMsg::Pipeline { plane: plane.clone(), is_stale: recovered.is_stale });
        args.ingress.open(plane.clone());
        args.health.running();
        tracing::info!(generation, records, events, "the data plane is running");
        self.plane = Some(plane);
        Ok(())
    }

    async fn drain(&self) {
        let (tx, rx) = oneshot::channel();
        let _ = self.journal.cast(JournalMsg::Drain(tx));
        if self.args.env.timeout(DRAIN_TIMEOUT, rx).await.is_err() {
            tracing::warn!("the journal did not finish its queue in time");
        }
    }

    /// Makes a checkpoint, and returns whether it is on disk in time.
    async fn checkpoint(&self, timeout: Span) -> bool {
        let (tx, rx) = oneshot::channel();
        let _ = self.journal.cast(JournalMsg::Checkpoint(tx));
        matches!(self.args.env.timeout(timeout, rx).await, Ok(Ok(true)))
    }

    /// Stops in order: no new events are accepted, pending units are committed, and the state is saved.
    async fn settle(&mut self) {
        self.args.ingress.close();
        self.drain().await;
        if !self.checkpoint(DRAIN_TIMEOUT).await {
            tracing::warn!("could not make a last checkpoint; the next start replays more of the journal");
        }
        self.drain().await;
    }

    fn end(&mut self, why: String) {
        tracing::error!(why, "the node stops");
        self.args.health.ended(why.clone());
        self.args.ingress.close();
        if let Some(ended) = self.ended.take() {
            let _ = ended.send(why);
        }
    }
}

/// Runs the recovery off the executor. Records that make it fail are excluded one after the other, which is stored on
/// disk. With `before`, the data plane is recovered with these settings and then gets the present ones.
pub async fn recover(
    args: &Arguments,
    before: Option<Arc<Settings>>,
    journal: Option<&Address<JournalMsg>>,
) -> Handled<Recovered> {
    for _ in 0..POISON_MAX {
        let (settings, reader, before) = (args.settings.clone(), args.reader.clone(), before.clone());
        let trips = Trips::of(args.env.trace.as_ref());
        let recover = move || match before {
            None => recovery::recover(&settings, &reader, &trips),
            Some(before) => recovery::recover(&before, &reader, &trips)
                .and_then(|recovered| recovery::redefine(recovered, &before, &settings, &reader, &trips)),
        };
        let outcome = args.env.unblock(recover).await;
        let (seq, parts) = match outcome {
            Some(Ok(recovered)) => return Ok(recovered),
            Some(Err(RecoveryError::Poison { seq, parts })) => (seq, parts),
            Some(Err(error)) => return Err(error.into()),
            None => return Err("recovery panicked".into()),
        };
        let devices = Vec::from_iter(parts.iter().map(|part| &part.device).filter(|device| !device.is_empty()));
        tracing::error!(
            seq = seq.0,
            ?devices,
            "a record makes the data plane fail; excluding it and quarantining its devices (MP0113)"
        );
        let mut puts: Vec<Put> = parts.iter().map(|part| recovery::poison_put(seq, part)).collect();
        puts.extend(devices.iter().map(|device| quarantine_put(device, "its data made windows fail")));
        let work = Work { puts, ..Work::default() };
        match journal {
            Some(journal) => {
                let (tx, rx) = oneshot::channel();
                let unit = Unit::awaited(Class::State, work, tx);
                let _ = journal.cast(JournalMsg::Append(unit));
                if !matches!(args.env.timeout(DRAIN_TIMEOUT, rx).await, Ok(Ok(true))) {
                    return Err("cannot mark a failing record as excluded".into());
                }
            }
            None => {
                let (store, now_ms) = (args.store.clone(), args.env.wall().as_millis());
                let commit = millpond_store::Commit { puts: work.puts, now_ms, ..Default::default() };
                let done = args.env.unblock(move || store.lock().commit(&commit));
                done.await.ok_or("the store panicked")??;
            }
        }
    }
    Err("too many records make the data plane fail".into())
}

pub fn journal_arguments(args: &Arguments, recovered: &Recovered) -> journal::Arguments {
    journal::Arguments {
        env: args.env.clone(),
        settings: args.settings.clone(),
        store: args.store.clone(),
        hlc: recovered.hlc,
        replayed: recovered.events > 0,
        next_seq: args.next_seq,
        metrics: args.metrics.journal.clone(),
        health: args.health.clone(),
        progress: args.progress.clone(),
        acks: args.acks.clone(),
        gate: args.checkpoints.clone(),
        site: args.site.clone(),
        tracer: args.tracer.clone(),
        latencies: args.latencies.clone(),
        ages: args.ages.clone(),
    }
}

fn directory_arguments(args: &Arguments, journal: &Address<JournalMsg>) -> device::Arguments {
    let [supervisor, branch, directory] = Supervisor::path(Branch::Directory, DIRECTORY);
    device::Arguments {
        devices: args.supervisor.tree.place(&[supervisor, branch, directory, "devices"]),
        env: args.env.clone(),
        reader: args.reader.clone(),
        journal: journal.clone(),
        metrics: args.metrics.devices.clone(),
    }
}

fn notifier_arguments(args: &Arguments, journal: &Address<JournalMsg>) -> notifier::Arguments {
    notifier::Arguments {
        env: args.env.clone(),
        current: args.current.clone(),
        reader: args.reader.clone(),
        journal: journal.clone(),
        metrics: args.metrics.notifier.clone(),
        tracer: args.tracer.clone(),
        latencies: args.latencies.clone(),
        site: args.site.clone(),
        duties: args.duties.clone(),
        ingress: args.ingress.clone(),
        ages: args.ages.clone(),
    }
}
