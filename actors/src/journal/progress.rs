//! How far the node's journal has come, for the mesh, the uplinks and the sinks.

use std::sync::{
    Arc, Weak,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use millpond_core::{ids::Seq, record::Track};
use parking_lot::Mutex;
use tokio::sync::Notify;

#[derive(Debug, Default)]
pub struct JournalProgress {
    head: AtomicU64,
    checkpoint: AtomicU64,
    moved: Notify,
    listeners: Mutex<Vec<Weak<Notify>>>,
    /// Events are final up to this record.
    settled: AtomicU64,
    /// They were compared with all peers up to this one.
    compared: AtomicU64,
    /// By track: a cloud has all records up to this one.
    delivered: [AtomicU64; 2],
    /// The last record that excludes events.
    left_out: AtomicU64,
    /// No other node can have events to compare with.
    is_alone: AtomicBool,
    /// The head at the node's start.
    started_with: Seq,
    /// Whether a peer or a cloud may have got records since then.
    is_shared: AtomicBool,
    /// Held while records that are written already get a new epoch.
    pub declaring: tokio::sync::Mutex<()>,
}

impl JournalProgress {
    /// `settled` is `None` on a node that is alone.
    pub(crate) fn new(head: Seq, settled: Option<Seq>) -> JournalProgress {
        let (is_alone, settled) = (settled.is_none().into(), settled.unwrap_or_default().0);
        JournalProgress {
            head: head.0.into(),
            settled: settled.into(),
            compared: settled.into(),
            is_alone,
            started_with: head,
            ..JournalProgress::default()
        }
    }

    pub fn started_with(&self) -> Seq {
        self.started_with
    }

    /// Call it before a peer or a cloud gets records.
    pub fn begin_sharing(&self) {
        self.is_shared.store(true, Ordering::Release);
    }

    /// No other node can know of a later record.
    pub fn shared(&self) -> Seq {
        if self.is_shared.load(Ordering::Acquire) { self.head() } else { self.started_with }
    }

    /// Whether the node has opened no port for peers. Its events are final at once then.
    pub fn is_alone(&self) -> bool {
        self.is_alone.load(Ordering::Acquire)
    }

    pub(crate) fn end_alone(&self) {
        self.set_compared(self.head());
        self.is_alone.store(false, Ordering::Release);
        self.moved.notify_one();
    }

    /// The last record of this node that is on disk.
    pub fn head(&self) -> Seq {
        Seq(self.head.load(Ordering::Acquire))
    }

    /// The cursor of the newest checkpoint since the node started; 0 before the first.
    pub fn checkpoint(&self) -> Seq {
        Seq(self.checkpoint.load(Ordering::Acquire))
    }

    /// Resolves when head or checkpoint have changed since the last call resolved; on a node that is alone, only the
    /// checkpoint. For one waiter.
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
        if !self.is_alone() {
            self.moved.notify_one();
        }
        self.wake_listeners();
    }

    /// Also for those that wait until peers have records.
    pub fn wake_listeners(&self) {
        let listeners = self.listeners.lock();
        listeners.iter().filter_map(Weak::upgrade).for_each(|listener| listener.notify_one());
    }

    pub(crate) fn saved(&self, cursor: Seq) {
        self.checkpoint.store(cursor.0, Ordering::Release);
        self.moved.notify_one();
    }

    /// By track: a cloud has all records up to this one, with nothing filtered or masked.
    pub fn delivered(&self) -> [Seq; 2] {
        self.delivered.each_ref().map(|last| Seq(last.load(Ordering::Acquire)))
    }

    pub fn set_delivered(&self, track: Track, last: Seq) {
        self.delivered[track as usize].fetch_max(last.0, Ordering::AcqRel);
    }

    /// Events are final up to this record, so that sinks and the archive may have them.
    pub fn settled(&self) -> Seq {
        if self.is_alone() { Seq(u64::MAX) } else { Seq(self.settled.load(Ordering::Acquire)) }
    }

    pub fn settle(&self, through: Seq) {
        self.settled.fetch_max(through.0, Ordering::AcqRel);
    }

    /// No events up to this record will be excluded any more. It stays behind [`settled`](Self::settled) while a peer is
    /// away.
    pub fn compared(&self) -> Seq {
        if self.is_alone() { Seq(u64::MAX) } else { Seq(self.compared.load(Ordering::Acquire)) }
    }

    pub fn set_compared(&self, through: Seq) {
        self.settle(through);
        self.compared.fetch_max(through.0, Ordering::AcqRel);
    }

    /// A branch has turned up.
    pub fn compare_again_after(&self, cursor: Seq) {
        self.compared.fetch_min(cursor.0, Ordering::AcqRel);
    }

    /// The last record of this node that excludes events from its windows; 0 for none.
    pub fn left_out(&self) -> Seq {
        Seq(self.left_out.load(Ordering::Acquire))
    }

    pub fn has_left_out(&self, record: Seq) {
        self.left_out.fetch_max(record.0, Ordering::AcqRel);
    }
}

/// Suspends checkpoints while windows are about to be defined or rebuilt: a checkpoint would contain their old state.
#[derive(Debug, Default)]
pub struct CheckpointGate(AtomicBool);

impl CheckpointGate {
    pub fn suspend(&self) {
        self.0.store(true, Ordering::Release);
    }

    pub fn resume(&self) {
        self.0.store(false, Ordering::Release);
    }

    pub(crate) fn is_suspended(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}
