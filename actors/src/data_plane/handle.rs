//! What the other parts of a node use of its data plane.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use millpond_core::{
    admission::Known,
    alert::{AlertEffect, Alerts},
    backoff::Backoff,
    definitions::DefinitionSet,
    ids::Seq,
    problem::SpecProblem,
    record::Class,
    rule::Tally,
    time::{Span, Timestamp},
    window::Pane,
};
use millpond_env::Env;
use millpond_macros::boxed_async;
use millpond_payload::tap::Tap;
use millpond_query::ApiError;
use millpond_store::{CommitError, NodeLog, Opened, Reader, Store};
use parking_lot::Mutex;
use prometheus::Registry;
use tokio::sync::oneshot;

use super::supervision::Supervisor;
use crate::{
    data_plane::{
        Fill,
        root::{Refs, RootMsg},
    },
    duties::DutyBoard,
    ingest::{
        acks::PendingAcks,
        handover::{Handover, Homes},
        ingress::{Ingress, shard_of},
    },
    journal::{
        JournalMsg, Unit, Work,
        ages::Ages,
        feed::{Feed, Ready},
        progress::{CheckpointGate, JournalProgress},
        read::read,
        replica::Replica,
        writer::JournalWriter,
    },
    monitoring::{health::HealthState, latency::Latencies, metrics::Metrics, traces::Tracer},
    pipeline::{
        alert::AlertMsg,
        shard::{ShardMsg, core::ShardCore},
        window::WindowMsg,
    },
    settings::{Ack, Current},
    site::Site,
    supervision::Address,
};

const STORE_TIMEOUT: Span = Span::from_secs(2);
pub(super) const ASK_TIMEOUT: Span = Span::from_secs(10);

#[derive(Clone)]
pub struct DataPlaneHandle {
    pub env: Env,
    pub settings: Current,
    pub registry: Registry,
    pub opened: Opened,
    /// Reads the node's own journal and state.
    pub reader: Reader,
    pub log: NodeLog,
    pub writer: JournalWriter,
    pub ages: Arc<Ages>,
    pub progress: Arc<JournalProgress>,
    pub acks: Arc<PendingAcks>,
    pub checkpoints: Arc<CheckpointGate>,
    /// How often this node's rules have fired since it started.
    pub tally: Arc<Mutex<Tally>>,
    /// `None` when the node sends no traces.
    pub tracer: Option<Arc<Tracer>>,
    pub latencies: Arc<Latencies>,
    pub tap: Arc<Tap>,
    pub handover: Arc<Handover>,
    pub health: Arc<HealthState>,
    pub notices: Arc<crate::notices::Register>,
    pub supervisor: Supervisor,
    pub duties: Arc<DutyBoard>,
    pub site: Arc<Site>,
    /// See [`in_site`](Self::in_site).
    pub(crate) homes: Option<Arc<dyn Homes>>,
    pub(super) ingress: Arc<Ingress>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) refs: Refs,
    pub(super) root: Address<RootMsg>,
    /// The journal's actor keeps it open.
    pub sealing: Arc<crate::journal::sealing::Sealing>,
    pub(super) store: Weak<Mutex<Store>>,
}

impl DataPlaneHandle {
    /// The number of bytes between the sockets and the journal.
    pub fn in_flight_bytes(&self) -> usize {
        self.ingress.in_flight_bytes()
    }

    /// Returns which events of the devices this node has. The result is complete once everything received before the
    /// call is on disk. There is no result while the data plane is being rebuilt.
    pub fn known(&self, devices: Vec<String>) -> oneshot::Receiver<Vec<Known>> {
        let (reply, answer) = oneshot::channel();
        let Some(plane) = self.ingress.plane() else { return answer };
        let mut parts = Vec::new();
        for (index, shard) in plane.shards.iter().enumerate() {
            let share = devices.iter().filter(|device| shard_of(device, plane.shards.len()) == index);
            let devices: Vec<String> = share.cloned().collect();
            if !devices.is_empty() {
                let (reply, part) = oneshot::channel();
                let _ = shard.cast(ShardMsg::Known { devices, reply });
                parts.push(part);
            }
        }
        self.env.spawn(async move {
            let mut known = Vec::new();
            for part in parts {
                let Ok(part) = part.await else { return };
                known.extend(part);
            }
            let _ = reply.send(known);
        });
        answer
    }

    /// Journals merged panes of other sites (see [`Merged`](crate::panes::cross_site_windows::Merged)), publishes them and
    /// evaluates rules on them, as if they had fired here. Resolves to `true` when they are on disk, and to `false`
    /// when the node stops or the disk refuses them. Waits while the data plane is being replaced. Revisions of a pane
    /// must arrive in order: wait for one call before the next. Panes of unknown windows are ignored. The same panes
    /// may be passed again: rules ignore a revision that they know.
    pub async fn merge(&self, panes: Vec<Pane>) -> bool {
        let mut windows: BTreeMap<String, Vec<Pane>> = BTreeMap::new();
        for pane in panes {
            windows.entry(pane.window.clone()).or_default().push(pane);
        }
        for (window, panes) in windows {
            let mut retries = self.env.retries(Backoff::QUICK);
            loop {
                if self.ingress.is_closed() {
                    return false;
                }
                // While the data plane is replaced there is no window actor, and one that is replaced drops the request.
                if let Some(plane) = self.ingress.plane() {
                    let Some(index) = plane.window_names.iter().position(|name| *name == window) else { break };
                    let (stored, verdict) = oneshot::channel();
                    let _ = plane.windows[index].cast(WindowMsg::Merged { panes: panes.clone(), stored });
                    match verdict.await {
                        Ok(true) => break,
                        Ok(false) => return false,
                        Err(_) => {}
                    }
                }
                retries.pause().await;
            }
        }
        true
    }

    /// Rebuilds the data plane from the last checkpoint and the journal, without events that were excluded since.
    pub fn rebuild(&self) -> oneshot::Receiver<()> {
        let (reply, done) = oneshot::channel();
        let _ = self.root.cast(RootMsg::Rebuild(reply));
        done
    }

    /// Continues with other windows, rules, device types and schemas. If they have problems, returns these and changes
    /// nothing.
    pub fn define(&self, definitions: DefinitionSet) -> oneshot::Receiver<Result<(), Vec<SpecProblem>>> {
        let settings = self.settings.now().with_definitions(definitions);
        let (reply, done) = oneshot::channel();
        let _ = self.root.cast(RootMsg::Reconfigure(Box::new(settings), reply));
        done
    }

    /// Rebuilds the data plane if a change of the plant concerns its device types or windows.
    pub async fn follow_plant(&self) {
        let (reply, done) = oneshot::channel();
        let _ = self.root.cast(RootMsg::FollowPlant(reply));
        let _ = done.await;
    }

    /// The node has opened its port for peers. From now on it compares events with them, and acknowledges as `site.ack` says.
    pub fn expect_peers(&self) {
        self.acks.wait(self.ack() != Ack::Local);
        self.health.set_lost_site(false);
        self.progress.end_alone();
    }

    /// When the node acknowledges events. A confirmed upgrade can change the default.
    pub fn ack(&self) -> Ack {
        self.settings.now().membership.as_ref().map_or(Ack::Local, |membership| membership.ack_at(self.site.level()))
    }

    /// Fills a hole of the node's own journal, between two commits. Blocks.
    pub fn fill(&self) -> Fill {
        let store = self.store.clone();
        Arc::new(move |hole, records| {
            let store =
                store.upgrade().ok_or_else(|| CommitError::Unusable { detail: "the store is closed".into() })?;
            store.lock().fill(hole, records)
        })
    }

    /// Stops the node for a reason that [`ended`](super::DataPlane::ended) then returns. No more events are accepted.
    pub fn end(&self, why: &str) {
        let _ = self.root.cast(RootMsg::End(why.to_owned()));
    }

    /// The node's own journal for sinks, under the name of a site.
    pub fn feed(&self, site: &str) -> Arc<dyn Feed> {
        let (origin, incarnation, reader) = (self.opened.origin, self.opened.incarnation, self.reader.clone());
        let (site, forgotten) = (site.to_owned(), Arc::default());
        let ready = Ready {
            gone: 0,
            site,
            origin,
            incarnation,
            reader,
            results: Seq(0),
            raw: Seq(0),
            done: Default::default(),
            forgotten,
        };
        Arc::new(OwnFeed(ready, self.progress.clone(), self.site.clone()))
    }

    /// The node's own journal, in the form of a replica.
    pub fn own_journal(&self) -> Replica {
        let Opened { origin, incarnation, .. } = self.opened;
        Replica { origin, incarnation, reader: self.reader.clone(), left_out: self.progress.left_out() }
    }

    /// Reads the node's own store off the executor.
    pub async fn read<T: Send + 'static>(
        &self,
        f: impl Fn(&Reader) -> Result<T, ApiError> + Send + Sync + 'static,
    ) -> Result<T, ApiError> {
        let reader = self.reader.clone();
        read(&self.env, move || f(&reader)).await
    }

    pub(crate) async fn commit_work(&self, work: Work) -> bool {
        let (tx, rx) = oneshot::channel();
        let unit = Unit::awaited(Class::State, work, tx);
        self.refs.journal.cast(JournalMsg::Append(unit)).is_ok() && matches!(rx.await, Ok(true))
    }

    pub(super) async fn ask_shard<T: Send + 'static>(
        &self,
        shard: usize,
        question: impl FnOnce(&mut ShardCore) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let plane = self.ingress.plane().ok_or(ApiError::Unavailable)?;
        let (tx, rx) = oneshot::channel();
        let ask = ShardMsg::Ask(Box::new(move |core| {
            let _ = tx.send(question(core));
        }));
        plane.shards[shard].cast(ask).map_err(|_| ApiError::Unavailable)?;
        self.env.timeout(ASK_TIMEOUT, rx).await.ok().and_then(Result::ok).ok_or(ApiError::Unavailable)
    }

    pub(super) async fn ask_alerts<T: Send + 'static>(
        &self,
        question: impl FnOnce(&mut Alerts, Timestamp, &mut Vec<AlertEffect>) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let plane = self.ingress.plane().ok_or(ApiError::Unavailable)?;
        let (tx, rx) = oneshot::channel();
        let ask = AlertMsg::Ask(Box::new(move |alerts, now, effects| {
            let _ = tx.send(question(alerts, now, effects));
        }));
        plane.alerts.cast(ask).map_err(|_| ApiError::Unavailable)?;
        self.env.timeout(ASK_TIMEOUT, rx).await.ok().and_then(Result::ok).ok_or(ApiError::Unavailable)
    }

    /// Changes alerts, and returns when that is on disk and has reached the peers.
    pub(super) async fn change_alerts<T: Send + 'static>(
        &self,
        change: impl FnOnce(&mut Alerts, Timestamp, &mut Vec<AlertEffect>) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let outcome = self.ask_alerts(change).await?;
        // A node whose disk fails can still show and change alerts.
        if self.alerts_stored().await {
            self.site.rows.spread(0, Span::ZERO).await;
        }
        Ok(outcome)
    }

    /// Whether all changes of alerts until now are on disk.
    pub(super) async fn alerts_stored(&self) -> bool {
        let (reply, stored) = oneshot::channel();
        let is_asked = self.ingress.plane().is_some_and(|plane| plane.alerts.cast(AlertMsg::Stored(reply)).is_ok());
        is_asked && matches!(self.env.timeout(STORE_TIMEOUT, stored).await, Ok(Ok(true)))
    }
}

struct OwnFeed(Ready, Arc<JournalProgress>, Arc<Site>);

#[boxed_async]
impl Feed for OwnFeed {
    async fn journals(&self) -> Vec<Ready> {
        let (settled, head) = (self.1.settled(), self.1.head());
        let forgotten = self.2.rows.corrections().own().forgotten().clone();
        vec![Ready { results: head, raw: settled.min(head), forgotten, ..self.0.clone() }]
    }
}
