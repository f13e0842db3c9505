//! The actor of the mesh. It passes what happens to [`MeshCore`], which decides, and carries out the effects.

use std::{collections::BTreeSet, panic::AssertUnwindSafe, sync::Arc};

use futures_util::FutureExt;
use millpond_actors::{
    DataPlaneHandle,
    journal::replica::Replica,
    retention_of,
    settings::Ack,
    supervision::{Actor, Address, Handled},
};
use millpond_api::{Publisher, broker::SiteBroker, peers::Peer};
use millpond_core::{
    content,
    definitions::DefinitionSet,
    ids::{Origin, Seq},
    record::Track,
    time::Span,
};
use millpond_env::{Env, StdRng};
use millpond_mesh::{
    identity::Known,
    mesh::{Effect, Input, MeshCore, StateRecord, Time},
    replication::JournalId,
    wire::{self, Message, Reply},
};
use millpond_query::{ApiError, budget::Budgets};
use millpond_store::{ReadError, Reader};
use rustls::crypto::CryptoProvider;
use tokio::sync::{Notify, oneshot};

use super::{
    MeshError,
    aggregates::Aggregates,
    alerts::AlertRelay,
    api::{Arrivals, MeshApi},
    authority::AuthorityState,
    branch_totals::Totals,
    calls::Served,
    commands::PendingCommands,
    credentials::Credentials,
    discovery::Discovery,
    documents::PendingEdits,
    duties::SavedCursors,
    entries::Published,
    history::History,
    journal_writer::{JournalQueues, Then},
    links::Connections,
    metrics::MeshMetrics,
    outlook::Outlook,
    peer_requests::respond,
    record_reader::{heads, state_records},
    replicas::{Done, Open, Replicas},
    replication::Repairs,
    restored::Restart,
    rows, scrub, start,
    troubles::Reports,
    twins::TwinCharges,
};
use crate::{
    identity::NodeIdentity,
    rehearsal::RehearsalOptions,
    settings::SiteSettings,
    sites::{self, Sites},
    transport::{Event, Replies, Transport},
};

const TICK: Span = Span::from_millis(100);
/// A node that is alone, and to which nothing happens, waits this much longer.
const IDLE: Span = Span::from_millis(900);

pub(crate) enum MeshMsg {
    Transport(Event),
    /// The node's own journal has new records, or a new checkpoint.
    Journal,
    Tick,
    Input(Input),
    Replica(Done),
    /// Records and rows of the mesh itself are on disk, or could not be written.
    Written {
        then: Vec<Then>,
        stored: bool,
    },
    /// A request of an operator, a device, or a task of the mesh.
    Call(Box<dyn FnOnce(&mut Mesh) + Send>),
    Stop(oneshot::Sender<()>),
}

/// Runs `ask` in the mesh's actor, which replies at once or later. `None` when the mesh has stopped.
pub(crate) async fn call<T: Send + 'static>(
    actor: &Address<MeshMsg>,
    ask: impl FnOnce(&mut Mesh, oneshot::Sender<T>) + Send + 'static,
) -> Option<T> {
    let (reply, answer) = oneshot::channel();
    actor.cast(MeshMsg::Call(Box::new(move |mesh| ask(mesh, reply)))).ok()?;
    answer.await.ok()
}

pub(super) type Core = MeshCore<StdRng>;

pub(super) struct MeshActor;

pub(super) struct Arguments {
    pub env: Env,
    pub config: Arc<SiteSettings>,
    /// The definitions of this node, below those of the site.
    pub definitions: DefinitionSet,

    pub identity: Arc<NodeIdentity>,
    pub provider: Arc<CryptoProvider>,
    pub node: DataPlaneHandle,
    pub publisher: Arc<dyn Publisher>,
    pub broker: Arc<dyn SiteBroker>,
    pub budgets: Arc<Budgets>,
    pub transport: Transport,
    pub options: RehearsalOptions,
    /// Replicas that were on disk at the start.
    pub found: Vec<(JournalId, Open)>,

    pub known: Known,
    pub has_saved_identity: bool,
    pub is_restored: bool,
    pub sites: sites::Parts,
}

/// What all parts of the mesh use.
pub(super) struct Context {
    pub env: Env,
    pub config: Arc<SiteSettings>,

    pub node: DataPlaneHandle,
    pub publisher: Arc<dyn Publisher>,
    pub broker: Arc<dyn SiteBroker>,
    pub budgets: Arc<Budgets>,
    pub actor: Address<MeshMsg>,
    /// For tasks.
    pub api: MeshApi,
    pub transport: Transport,
    pub metrics: MeshMetrics,
    pub sites: Sites,
    pub options: RehearsalOptions,
    /// This node's journal.
    pub me: JournalId,
}

impl Context {
    pub fn time(&self) -> Time {
        let now = self.env.now();
        let time = self.env.time_at(now);
        Time { now, wall: time.wall, basis: time.basis, latest: time.latest }
    }

    /// Responds to a malformed request.
    pub fn reject(&self, replies: Replies) {
        self.metrics.malformed.inc();
        self.env.spawn(respond(replies, Reply::Unknown));
    }
}

/// Each subject has its state in a type of its own, in the file of the subject.
pub(crate) struct Mesh {
    pub(super) context: Context,
    pub(super) core: Core,
    pub(super) connections: Connections,
    pub(super) served: Served,
    pub(super) credentials: Credentials,
    pub(super) journal: JournalQueues,
    pub(super) replicas: Replicas,
    pub(super) history: History,
    pub(super) aggregates: Aggregates,
    pub(super) repairs: Repairs,
    pub(super) restart: Restart,
    pub(super) totals: Totals,
    pub(super) discovery: Discovery,
    pub(super) outlook: Outlook,
    /// The peers whose broker is separate on purpose.
    pub(super) separate_brokers: BTreeSet<Origin>,
    pub(super) alerts: AlertRelay,
    pub(super) reports: Reports,
    pub(super) published: Arc<Published>,
    pub(super) edits: PendingEdits,
    pub(super) commands: PendingCommands,
    pub(super) cursors: SavedCursors,
    pub(super) twin_charges: TwinCharges,
    pub(super) arrivals: Arrivals,
    followed: Followed,
    /// Ends an idle wait for the next tick.
    busy: Arc<Notify>,
}

/// How far the actor has followed the node's own journal.
struct Followed {
    /// The records up to here have been passed to the core.
    read_to: Seq,
    /// The last checkpoint that was sent to peers.
    checkpoint: Seq,
}

impl Mesh {
    fn new(args: Arguments, actor: Address<MeshMsg>, busy: Arc<Notify>) -> Result<Mesh, MeshError> {
        let me = JournalId { origin: args.identity.origin, incarnation: args.node.opened.incarnation };
        let fixed = start::settings(&args, me);
        let Arguments {
            env,
            config,
            identity,
            provider,
            node,
            publisher,
            broker,
            budgets,
            transport,
            options,
            found,
            sites,
            known,
            has_saved_identity,
            ..
        } = args;
        let authority = AuthorityState::new(known, &identity, config.authorities.clone());
        let found: Vec<(JournalId, Open)> = found.into_iter().filter(|(journal_id, _)| *journal_id != me).collect();
        let saved = start::saved(&node.reader, &identity, authority.keyring(&identity), &found)?;
        let last = saved.last[Track::Results as usize];
        let core = MeshCore::new(env.now(), fixed, saved, env.rng("membership"));
        let unreadable = core.documents().counts().unreadable;
        if unreadable > 0 {
            tracing::warn!(rows = unreadable, "some rows of documents could not be read");
        }
        let to = actor.clone();
        let tell = Arc::new(move |done| {
            let _ = to.cast(MeshMsg::Replica(done));
        });
        let retention = retention_of(&node.settings.now().retention);
        let sites = Sites::new(&node, me, transport.clone(), actor.clone(), sites)?;
        let metrics = MeshMetrics::new(&node.registry)?;
        let published = Arc::<Published>::default();
        published.revoke(&identity.revoked);
        let api = MeshApi {
            env: env.clone(),
            node: node.clone(),
            me: Peer { origin: node.opened.origin, name: node.settings.now().name.clone() },
            has_saved_identity,
            actor: actor.clone(),
            published: published.clone(),
            sites: sites.clone(),
            broker: broker.clone(),
            budgets: budgets.clone(),
            malformed: metrics.malformed.clone(),
            receiving: None,
        };
        let mut mesh = Mesh {
            connections: Connections::default(),
            served: Served::new(api.clone()),
            credentials: Credentials::new(&env, identity, provider, options.certificate_life, authority),
            journal: JournalQueues::new(&env, &node.writer, &actor),
            replicas: Replicas::new(&node, retention, tell),
            history: History::default(),
            aggregates: Aggregates::default(),
            repairs: Repairs::default(),
            restart: Restart::default(),
            totals: Totals::default(),
            discovery: Discovery::default(),
            outlook: Outlook::default(),
            separate_brokers: BTreeSet::new(),
            alerts: AlertRelay::new(node.progress.head()),
            reports: Reports::default(),
            published,
            edits: PendingEdits::default(),
            commands: PendingCommands::default(),
            cursors: SavedCursors::new(env.now()),
            twin_charges: TwinCharges::new(budgets.clone(), &core),
            arrivals: Arrivals::default(),
            followed: Followed { read_to: Seq(0), checkpoint: node.progress.checkpoint() },
            busy,
            core,
            context: Context {
                metrics,
                api,
                env,
                config,
                node,
                publisher,
                broker,
                budgets,
                actor,
                transport,
                sites,
                options,
                me,
            },
        };
        mesh.resolve_seeds();

        mesh.read_own(last)?;
        mesh.resume_finality()?;
        for (journal_id, open) in found {
            mesh.replica_found(journal_id, open);
        }
        mesh.share_replicas();
        mesh.load_timelines();
        mesh.tick();
        if !mesh.context.node.progress.is_alone() {
            scrub::start(&mesh.context);
        }
        Ok(mesh)
    }

    fn handle(&mut self, msg: MeshMsg) {
        if !matches!(msg, MeshMsg::Tick) && self.context.node.progress.is_alone() {
            self.busy.notify_one();
        }
        match msg {
            MeshMsg::Transport(event) => self.event(event),
            MeshMsg::Journal => self.journal_grew(),
            MeshMsg::Tick => self.tick(),
            MeshMsg::Input(input) => {
                self.input(input);
                self.answer_edits();
            }
            MeshMsg::Replica(done) => self.replica_done(done),
            MeshMsg::Written { then, stored } => self.written(then, stored),
            MeshMsg::Call(call) => call(self),
            MeshMsg::Stop(reply) => self.stop(reply),
        }
        self.arrivals.answer(self.context.time(), &mut self.core, &self.connections);
    }

    /// Passes an input to the core and carries out the effects.
    pub(super) fn input(&mut self, input: Input) {
        let mut effects = Vec::new();
        let is_compared = matches!(input, Input::Compared { .. });
        self.core.handle(self.context.time(), input, &mut effects);
        // Health must not lag behind the list of members.
        let affects_health = is_compared || effects.iter().any(|effect| matches!(effect, Effect::Member { .. }));
        self.carry_out(effects);
        if affects_health {
            self.report_troubles();
        }
    }

    /// Called after a panic. The state may be half changed, and only a start reads it from disk, so the node ends. Its
    /// peers take over at once, because the links close.
    fn fail(&self) {
        self.context.metrics.panics.inc();
        self.connections.close_all("internal error");
        self.context.node.end("the mesh panicked");
        self.context.actor.stop(None);
    }

    fn event(&mut self, event: Event) {
        match event {
            Event::Connected(link) => self.connected(link),
            Event::Closed { peer, link, why } => self.closed(peer, link, &why),
            Event::DialFailed { addrs, why } => {
                tracing::debug!(?addrs, why, "a peer was not reached");
                self.review_removal();
            }
            Event::Datagram { from, bytes } => self.input(Input::Datagram { from, bytes }),
            Event::Message { from, link, frame, credit, .. } => {
                match wire::decode::<Message>(&frame) {
                    Ok(message) => {
                        let is_hello = matches!(message, Message::Hello(_));
                        if is_hello {
                            self.connections
                                .link(from)
                                .filter(|present| present.id() == link)
                                .inspect(|link| link.allow_packing());
                        }
                        self.input(Input::Message { from, link, message });
                        // One from a replaced link would start everything twice for the present one.
                        if is_hello && self.connections.link(from).is_some_and(|present| present.id() == link) {
                            self.link_broker(from);
                            rows::share_with(self, from);
                            self.review_site();
                        }
                    }
                    Err(error) => {
                        self.context.metrics.malformed.inc();
                        tracing::debug!(%from, %error, "malformed membership message");
                    }
                }
                drop(credit);
            }
            Event::Request { from, frame, replies, .. } => self.request(from, &frame, replies),
            Event::Enrol { from, frame, replies } => self.enroll(from, frame, replies),
            // The mesh's transport does not emit these.
            Event::OtherSite { .. } => {}
        }
    }

    fn tick(&mut self) {
        for (peer, addr) in self.connections.addresses() {
            self.input(Input::Moved { peer, addr });
        }
        if self.context.node.site.knows_level() {
            self.input(Input::LevelKnown);
        }
        self.replicas.continue_moves();
        self.input(Input::Tick);
        self.review_discovery();
        self.review_totals();
        if !self.context.node.progress.is_alone() {
            self.deduplicate();
            self.review_history();
            if self.context.node.ack() == Ack::Auto && self.core.replication().possible_peers().is_none() {
                self.input(Input::AckBecameAuto);
            }
            // Where there is no peer to wait for, acknowledgements do not pass through the mesh.
            let replication = self.core.replication();
            self.context.node.acks.wait(replication.possible_peers().unwrap_or(replication.awaited_peers()) > 0);
        } else if let Ok((head, last)) = heads(&self.context.node.reader) {
            self.input(Input::Committed { head, last });
        }
        self.review_duties();
        self.review_site();
        self.maintain_credentials();
        self.answer_edits();
        self.share_replicas();
        self.measure();
        self.report_troubles();
    }

    pub(super) fn review_site(&mut self) {
        let view = self.outlook.review(&self.context, &mut self.core, &self.connections);
        self.review_broker(&view);
    }

    pub(super) fn journal_grew(&mut self) {
        match heads(&self.context.node.reader) {
            Ok((head, last)) => {
                if self.alerts.has_news(last[Track::Results as usize]) {
                    let links = self.connections.links_to(&self.core.replication().compared_peers());
                    self.alerts.send_ahead(&self.context, &links, head);
                }
                self.input(Input::Committed { head, last });
                if let Err(error) = self.read_own(last[Track::Results as usize]) {
                    tracing::debug!(%error, "the homes of devices could not be read; retrying");
                }
            }
            Err(error) => tracing::debug!(%error, "the journal could not be read; retrying"),
        }
        let checkpoint = self.context.node.progress.checkpoint();
        if checkpoint > self.followed.checkpoint {
            self.followed.checkpoint = checkpoint;
            self.send_checkpoint();
        }
    }

    /// Passes the node's own records about devices and windows to the core, up to `head`.
    pub(super) fn read_own(&mut self, head: Seq) -> Result<(), ReadError> {
        if head <= self.followed.read_to {
            return Ok(());
        }
        let (records, last) = state_records(&self.context.node.reader, self.followed.read_to.next(), StateRecord::OWN)?;
        self.followed.read_to = head.max(last);
        let homes: Vec<_> =
            records.iter().flat_map(|record| content::HOMES.of_checked(record.kind, &record.payload)).collect();
        if !records.is_empty() {
            self.input(Input::Own(records));
        }
        // A device that was released during its arrival may have its home here all the same.
        let here = homes.iter().filter(|home| self.core.devices().home(&home.device) == Some(self.context.me.origin));
        here.for_each(|home| self.context.node.site.set_away(&home.device, false));
        Ok(())
    }

    fn written(&mut self, then: Vec<Then>, stored: bool) {
        for then in then {
            match then {
                Then::Document(id) => self.input(Input::DocumentSaved(id)),
                Then::Command(id) => self.command_saved(id),
                Then::Reply(reply) => drop(reply.send(stored.then_some(()).ok_or(ApiError::Unavailable))),
                Then::Report { device, change, reply, .. } => self.report_saved(&device, &change, stored, reply),
            }
        }
        self.answer_edits();
    }

    /// Shows readers outside the actor which replicas are open.
    pub(super) fn share_replicas(&self) {
        let copies = self.replicas.readers().map(|(journal_id, reader)| self.copy_of(journal_id, reader));
        self.context.node.site.set_replicas(copies.collect());
    }

    pub(super) fn copy_of(&self, journal_id: JournalId, reader: &Reader) -> Replica {
        Replica {
            origin: journal_id.origin,
            incarnation: journal_id.incarnation,
            reader: reader.clone(),
            left_out: self.core.dedup().excluded(journal_id),
        }
    }

    fn stop(&mut self, reply: oneshot::Sender<()>) {
        self.input(Input::Stop);
        let env = self.context.env.clone();
        self.context.env.spawn(async move {
            // Time for the goodbye messages to leave.
            env.sleep(Span::from_millis(20)).await;
            let _ = reply.send(());
        });
    }
}

impl Actor for MeshActor {
    type Msg = MeshMsg;
    type State = Mesh;
    type Arguments = Arguments;

    async fn pre_start(&self, me: &Address<MeshMsg>, args: Arguments) -> Handled<Mesh> {
        let (env, to, progress, busy) =
            (args.env.clone(), me.clone(), args.node.progress.clone(), Arc::new(Notify::new()));
        let is_busy = busy.clone();
        args.env.spawn(async move {
            loop {
                if progress.is_alone() {
                    let _ = env.timeout(IDLE, is_busy.notified()).await;
                }
                env.sleep(TICK).await;
                if to.cast(MeshMsg::Tick).is_err() {
                    return;
                }
            }
        });
        Ok(Mesh::new(args, me.clone(), busy)?)
    }

    async fn handle(&self, _: &Address<MeshMsg>, msg: MeshMsg, mesh: &mut Mesh) -> Handled {
        let env = mesh.context.env.clone();
        let handle = async {
            env.schedule_point().await;
            env.trace.panic_point("mesh");
            mesh.handle(msg);
        };
        if AssertUnwindSafe(handle).catch_unwind().await.is_err() {
            mesh.fail();
        }
        Ok(())
    }
}
