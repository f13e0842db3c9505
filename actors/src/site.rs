//! The interface between the data plane and the mesh. The data plane knows nothing of peers. It reports the progress of
//! its journal, holds acknowledgements back until the mesh confirms that the site has the records, and requests other
//! nodes' journals for queries. Without a mesh, nothing is held back and there are no other nodes.

use std::{collections::{BTreeSet, VecDeque}, sync::{Arc, OnceLock, Weak, atomic::{AtomicBool, AtomicU64, Ordering}}};

use async_trait::async_trait;
use millpond_api::{SiteApi, cloud::CloudApi, devices::DeviceQuery, windows::PaneQuery};
use millpond_core::{ids::Seq, record::Track, rule::Tally, time::{Span, Timestamp}, window::{Pane, WindowSpec}};
use millpond_query::{ApiError, Found, Json, MetricUnits, Query, warnings::{Listed, Warnings}};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::{ingest::{handover::Arrived, ingress::Ticket}, journal::replica::Replica, monitoring::traces::Tracer, pipeline::shard::gather::Counts, settings::Ack};



/// The other nodes of the site, as the data plane uses them.
#[async_trait]
pub trait ClusterPort: SiteApi + 'static {
    /// The replicas on this node.
    fn copies(&self) -> Vec<Replica>;

    /// Searches the events of the site, including those of this node.
    async fn search(&self, query: &Query) -> Result<(Found, Warnings), ApiError>;

    /// Whether the site may have events outside of this node's journal.
    async fn has_other_journals(&self) -> Result<bool, ApiError>;

    /// The panes of the site, the newest ends first.
    async fn panes(&self, spec: WindowSpec, asked: PaneQuery) -> Result<Listed<Pane>, ApiError>;

    /// What this node's journal and its replicas lack of the site's records of a track, from `start` on.
    async fn not_replicated(&self, track: Track, start: Timestamp) -> Result<Warnings, ApiError>;

    /// The metrics in the newest records of the replicas, and of the peers that respond.
    async fn metric_units(&self) -> Result<MetricUnits, ApiError>;

    /// Finds the values of a series, if the mesh knows of more than the journals of the site.
    async fn find(&self, _query: &Query) -> Option<Result<Found, ApiError>> {
        None
    }

    /// Requests what the former home nodes of these devices know about them. Waits at most `patience` for a node that
    /// cannot be reached or does not know yet.
    async fn arrive(&self, devices: &[String], patience: Span) -> Arrived;

    /// The operations of a cloud node.
    fn cloud(&self) -> Result<Arc<dyn CloudApi>, ApiError>;

    /// Adds the devices of the registry and of other nodes to `here`, the devices that this node has received events
    /// from.
    async fn merge_devices(&self, asked: DeviceQuery, here: Vec<Json>) -> Result<Listed<Json>, ApiError>;

    /// The same for one device, with a field `warnings` if nodes did not respond.
    async fn merge_device(&self, device: &str, here: Option<Json>) -> Result<Json, ApiError>;

    /// Names of metrics at the sites of a tenant. Empty on a node that is not part of a cloud.
    async fn metric_names(&self, tenant: Option<&str>) -> Result<BTreeSet<String>, ApiError>;

    /// A client of this device subscribed to, or unsubscribed from, the messages for the device.
    fn listens(&self, device: &str, on: bool);
}

/// There is one per node.
pub struct Site {
    ack: Ack,
    head: AtomicU64,
    checkpoint: AtomicU64,
    moved: Notify,
    listeners: Mutex<Vec<Weak<Notify>>>,
    waiting: Mutex<Waiting>,
    /// Events are final up to this record.
    settled: AtomicU64,
    /// They were compared with all peers up to this one.
    compared: AtomicU64,
    /// By track: a cloud has all records up to this one.
    delivered: [AtomicU64; 2],
    /// The last record that excludes events.
    left_out: AtomicU64,
    /// The definitions of windows, or their excluded events, are about to change.
    doubtful: AtomicBool,
    unverified: AtomicU64,
    others: OnceLock<Arc<dyn ClusterPort>>,
    /// The mesh is running, but the node's part of a cloud is not.
    starting: AtomicBool,
    /// Devices whose clients subscribed to their messages before the mesh was running, once for each client.
    early: Mutex<Vec<String>>,
    tally: Arc<Mutex<Tally>>,
    tracer: OnceLock<Arc<Tracer>>,
}

impl std::fmt::Debug for Site {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Site").field("ack", &self.ack).field("head", &self.head).finish_non_exhaustive()
    }
}

#[derive(Debug, Default)]
struct Waiting {
    /// The required number of other nodes has all records up to this one.
    confirmed: Seq,
    /// Tickets that wait for the record with this number to be confirmed.
    tickets: VecDeque<(Seq, Arc<Ticket>, Counts)>,
}

impl Site {
    pub(crate) fn new(ack: Ack, head: Seq, settled: Seq) -> Site {
        Site {
            ack,
            head: AtomicU64::new(head.0),
            checkpoint: AtomicU64::new(0),
            moved: Notify::new(),
            listeners: Mutex::default(),
            waiting: Mutex::default(),
            settled: AtomicU64::new(settled.0),
            compared: AtomicU64::new(settled.0),
            delivered: Default::default(),
            left_out: AtomicU64::new(0),
            doubtful: AtomicBool::new(false),
            unverified: AtomicU64::new(0),
            others: OnceLock::new(),
            starting: AtomicBool::new(false),
            early: Mutex::default(),
            tally: Arc::default(),
            tracer: OnceLock::new(),
        }
    }

    /// How often this node's rules have fired since it started.
    pub fn tally(&self) -> Arc<Mutex<Tally>> {
        self.tally.clone()
    }

    /// `None` when the node sends no traces.
    pub fn tracer(&self) -> Option<&Arc<Tracer>> {
        self.tracer.get()
    }

    pub(crate) fn trace_with(&self, tracer: Arc<Tracer>) {
        let _ = self.tracer.set(tracer);
    }

    /// Connects the mesh. Call it once, when the mesh is running.
    pub fn join(&self, others: Arc<dyn ClusterPort>) {
        let mut early = self.early.lock();
        std::mem::take(&mut *early).iter().for_each(|device| others.listens(device, true));
        let _ = self.others.set(others);
    }

    /// A client of this device subscribed to, or unsubscribed from, the messages for the device.
    pub(crate) fn listens(&self, device: &str, on: bool) {
        let mut early = self.early.lock();
        match (self.others.get(), on) {
            (Some(others), _) => others.listens(device, on),
            (None, true) => early.push(device.to_owned()),
            (None, false) => _ = early.iter().rposition(|known| known == device).map(|at| early.swap_remove(at)),
        }
    }

    pub fn others(&self) -> Option<&Arc<dyn ClusterPort>> {
        self.others.get()
    }

    /// While a node is starting, queries fail instead of omitting what it cannot read yet.
    pub fn set_starting(&self, starting: bool) {
        self.starting.store(starting, Ordering::Release);
    }

    pub(crate) fn is_starting(&self) -> bool {
        self.starting.load(Ordering::Acquire)
    }

    /// The last record of this node that is on disk.
    pub fn head(&self) -> Seq {
        Seq(self.head.load(Ordering::Acquire))
    }

    /// The cursor of the newest checkpoint since the node started; 0 before the first.
    pub fn checkpoint(&self) -> Seq {
        Seq(self.checkpoint.load(Ordering::Acquire))
    }

    /// Resolves when head or checkpoint have changed since the last call resolved. For one waiter.
    pub async fn moved(&self) {
        self.moved.notified().await;
    }

    /// Returns a notifier for one waiter, which signals each change of the head until it is dropped.
    pub fn listen(&self) -> Arc<Notify> {
        let listener = Arc::new(Notify::new());
        let mut listeners = self.listeners.lock();
        listeners.retain(|listener| listener.strong_count() > 0);
        listeners.push(Arc::downgrade(&listener));
        listener
    }

    pub(crate) fn committed(&self, head: Seq) {
        self.head.store(head.0, Ordering::Release);
        self.moved.notify_one();
        let listeners = self.listeners.lock();
        listeners.iter().filter_map(Weak::upgrade).for_each(|listener| listener.notify_one());
    }

    pub(crate) fn saved(&self, cursor: Seq) {
        self.checkpoint.store(cursor.0, Ordering::Release);
        self.moved.notify_one();
    }

    /// A part of a submission whose records end at `through` is on this node's disk. Reports it to the ticket,
    /// immediately or when the site has the records too.
    pub(crate) fn stored(&self, through: Seq, ticket: Arc<Ticket>, counts: Counts) {
        if self.ack == Ack::Site {
            let mut waiting = self.waiting();
            if waiting.confirmed < through {
                waiting.tickets.push_back((through, ticket, counts));
                return;
            }
        }
        ticket.stored(counts);
    }

    /// Reports that the required number of other nodes has all records up to `head`.
    pub fn confirm(&self, head: Seq) {
        let done: VecDeque<(Seq, Arc<Ticket>, Counts)> = {
            let mut waiting = self.waiting();
            waiting.confirmed = waiting.confirmed.max(head);
            // Each shard reports its tickets in the order of the journal, but the shards are not synchronized.
            let (done, left) =
                std::mem::take(&mut waiting.tickets).into_iter().partition(|(through, ..)| *through <= head);
            waiting.tickets = left;
            done
        };
        done.into_iter().for_each(|(_, ticket, counts)| ticket.stored(counts));
    }

    /// The required number of other nodes has all records up to this one.
    pub fn confirmed(&self) -> Seq {
        self.waiting().confirmed
    }

    /// By track: a cloud has all records up to this one, with nothing filtered or masked.
    pub fn delivered(&self) -> [Seq; 2] {
        self.delivered.each_ref().map(|last| Seq(last.load(Ordering::Acquire)))
    }

    pub fn set_delivered(&self, track: Track, last: Seq) {
        self.delivered[track as usize].fetch_max(last.0, Ordering::AcqRel);
    }

    pub(crate) fn unverified(&self, devices: usize) {
        self.unverified.fetch_add(devices as u64, Ordering::Relaxed);
    }

    /// Number of devices whose events were accepted before other nodes had reported which events they have.
    pub fn taken_unverified(&self) -> u64 {
        self.unverified.load(Ordering::Relaxed)
    }

    /// Events are final up to this record, so that sinks and the archive may have them. A node without a site needs no
    /// deduplication with others.
    pub fn settled(&self) -> Seq {
        Seq(self.settled.load(Ordering::Acquire))
    }

    pub fn settle(&self, through: Seq) {
        self.settled.fetch_max(through.0, Ordering::AcqRel);
    }

    /// No events up to this record will be excluded any more. It stays behind [`settled`](Self::settled) while a peer is
    /// away.
    pub fn compared(&self) -> Seq {
        Seq(self.compared.load(Ordering::Acquire))
    }

    pub fn set_compared(&self, through: Seq) {
        self.settle(through);
        self.compared.fetch_max(through.0, Ordering::AcqRel);
    }

    /// The last record of this node that excludes events from its windows; 0 for none.
    pub fn left_out(&self) -> Seq {
        Seq(self.left_out.load(Ordering::Acquire))
    }

    pub fn has_left_out(&self, record: Seq) {
        self.left_out.fetch_max(record.0, Ordering::AcqRel);
    }

    pub(crate) fn may_keep(&self) -> bool {
        !self.doubtful.load(Ordering::Acquire)
    }

    /// While windows are about to be defined or rebuilt, no checkpoint is stored: it would contain their old state.
    pub fn doubt(&self, doubtful: bool) {
        self.doubtful.store(doubtful, Ordering::Release);
    }

    /// Number of submissions that wait for the site's confirmation.
    pub fn unconfirmed(&self) -> usize {
        self.waiting().tickets.len()
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock()
    }
}
