//! The audit trail of a node: its own records, and those of its peers and, on a cloud node, of the sites.
//!
//! ```text
//! routes, logins ─ pending (folds repetitions) ─ writer ─┬─ rows of the table `audit` ─ queries
//! peers, sites ─────────────────────── runs ─────────────┘          └─ runs ─ peers, clouds
//! ```
//!
//! The records are not in the journal, because earlier releases reject a run of records that has an unknown kind. So
//! neither sinks nor other sites get them.
//!
//! Invariants
//! 1. A [stream](streams) has one author, and the positions of its records increase. So the last position tells which
//!    records a node has.
//! 2. Rows and the head of their stream are written in one commit. Only rows on disk are sent.
//! 3. Each site and each [`Share`] has its own limit. Failed logins never cause the deletion of a change.
//! 4. The node's health reports records that cannot be stored.

mod pending;
mod query;
mod rows;
mod settings;
mod streams;
#[cfg(test)]
mod tests;
mod write;

use std::sync::Arc;

use millpond_api::audit::{AuditApi, AuditOutcome, AuditPage, AuditQuery, AuditRecord, Begun, Recorded};
use millpond_core::{
    losses::LossKind,
    planted::{self, Bug},
    time::Span,
};
use millpond_env::{Env, Mono, catalog::Register};
use millpond_macros::boxed_async;
use millpond_query::{ApiError, warnings::Warnings};
use millpond_store::Reader;
use parking_lot::Mutex;
use prometheus::{IntCounter, IntCounterVec, IntGauge};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use self::{pending::Pending, streams::Streams};
pub use self::{
    settings::AuditRetention,
    streams::{Head, Run, Share, StreamId},
};
use crate::{
    DataPlaneHandle, JournalWriter,
    journal::{
        ages::Ages,
        read::{read, unreadable},
    },
};

/// How long a request waits until its record is on disk.
const STORE_TIMEOUT: Span = Span::from_secs(3);

/// Cheap to clone.
#[derive(Clone)]
pub struct Trail(Arc<Inner>);

struct Inner {
    env: Env,
    node: String,
    site: Option<String>,
    retention: AuditRetention,
    /// On a cloud node: the tenants of the sites.
    tenants: Arc<crate::site::tenants::Tenants>,
    reader: Reader,
    writer: JournalWriter,
    ages: Arc<Ages>,
    metrics: Metrics,

    state: Mutex<State>,
    /// Held from reading heads until the commit that changes them has ended.
    writing: tokio::sync::Mutex<()>,
    has_work: Notify,
    written: Notify,
    stop: CancellationToken,
}

struct State {
    pending: Pending,
    /// What is on disk.
    streams: Streams,
    /// Counts the commits that added records.
    version: u64,
    /// Since when records have been waiting without a commit.
    waiting_since: Option<Mono>,
    /// When a record was last lost.
    lost_at: Option<Mono>,
}

pub(crate) struct Metrics {
    records: IntCounterVec,
    lost: IntCounter,
    deleted: IntCounterVec,
    bytes: IntGauge,
}

impl Metrics {
    pub fn new(registry: &dyn Register) -> prometheus::Result<Metrics> {
        let counters = |name, help, label, values: &[&str]| {
            let counters = registry.counters(name, help, &[label])?;
            values.iter().for_each(|value| drop(counters.with_label_values(&[value])));
            Ok::<_, prometheus::Error>(counters)
        };
        let lost = "Records that the node could not store in the audit trail.";
        Ok(Metrics {
            records: counters(
                "millpond_audit_operations_total",
                "Operations that this node has passed to the audit trail: changes, attempts or logins.",
                "share",
                &Share::ALL.map(Share::name),
            )?,
            lost: registry.counter("millpond_audit_lost_records_total", lost)?,
            deleted: counters(
                "millpond_audit_deleted_records_total",
                "Records that `retention.audit` has deleted: by age or quota.",
                "reason",
                &["age", "quota"],
            )?,
            bytes: registry.gauge("millpond_audit_bytes", "Size of the audit trail.")?,
        })
    }
}

impl Trail {
    /// Reads the heads, and records the changes that the node had begun when it crashed.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn open(running: &DataPlaneHandle) -> Result<Trail, ApiError> {
        let (env, settings) = (&running.env, running.settings.now());
        let metrics = Metrics::new(&running.registry).map_err(|error| ApiError::Failed(error.to_string()))?;
        let (streams, begun) = rows::load(&running.reader).map_err(unreadable)?;
        metrics.bytes.set(streams.bytes() as i64);
        let mut pending = Pending::new(env.rng("audit"));
        pending.recover(begun);
        let trail = Trail(Arc::new(Inner {
            env: env.clone(),
            node: settings.name.clone(),
            site: settings.site().map(str::to_owned),
            retention: settings.retention.audit,
            tenants: running.site.tenants.clone(),
            reader: running.reader.clone(),
            writer: running.writer.clone(),
            ages: running.ages.clone(),
            metrics,

            state: Mutex::new(State { pending, streams, version: 1, waiting_since: None, lost_at: None }),
            writing: tokio::sync::Mutex::new(()),
            has_work: Notify::new(),
            written: Notify::new(),
            stop: CancellationToken::new(),
        }));
        let writer = trail.clone();
        env.spawn(async move { writer.0.stop.run_until_cancelled(writer.write()).await.unwrap_or_default() });
        Ok(trail)
    }

    /// Increases whenever the node has stored more records.
    pub fn version(&self) -> u64 {
        self.0.state.lock().version
    }

    /// The streams that have records on disk.
    pub fn heads(&self) -> Vec<(StreamId, Head)> {
        self.0.state.lock().streams.iter().filter(|(_, head)| head.oldest.is_some()).map(cloned).collect()
    }

    /// Whether this node writes the stream, so that no other node has more of it.
    pub fn writes(&self, stream: &StreamId) -> bool {
        self.0.state.lock().pending.writes(stream)
    }

    /// The records after a position: about `bytes` of them, and at least one if there is one.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub async fn read(&self, run: Run, bytes: usize) -> Result<Run, ApiError> {
        let reader = self.0.reader.clone();
        read(&self.0.env, move || rows::run(&reader, run.clone(), bytes).map_err(unreadable)).await
    }

    /// What is wrong, for the node's health.
    pub fn problem(&self) -> Option<String> {
        const LOSS_IS_SHOWN: Span = Span::from_secs(3600);
        let (state, now) = (self.0.state.lock(), self.0.env.now());
        if state.lost_at.is_some_and(|at| now.since(at) < LOSS_IS_SHOWN) {
            return Some(format!("the audit trail has lost {} records", self.0.metrics.lost.get()));
        }
        let is_stuck = state.waiting_since.is_some_and(|since| now.since(since) >= STORE_TIMEOUT);
        is_stuck.then(|| "the audit trail cannot store its records: they wait in memory".to_owned())
    }

    /// Stores what is pending, also the counts of repetitions.
    pub async fn close(&self) {
        self.0.state.lock().pending.end_period(self.0.env.wall());
        self.stored().await;
        self.0.stop.cancel();
    }

    /// Waits until the records so far are on disk. False when that takes too long.
    async fn stored(&self) -> bool {
        let wanted = self.0.state.lock().pending.added();
        if self.0.state.lock().pending.stored() >= wanted {
            return true;
        }
        self.0.has_work.notify_one();
        let stored = async {
            loop {
                let written = self.0.written.notified();
                if self.0.state.lock().pending.stored() >= wanted {
                    return;
                }
                written.await;
            }
        };
        self.0.env.timeout(STORE_TIMEOUT, stored).await.is_ok()
    }
}

#[boxed_async]
impl AuditApi for Trail {
    fn begin(&self, record: AuditRecord) -> Begun {
        let record = AuditRecord { time: self.0.env.wall().as_millis(), ..record.masked() };
        let mut state = self.0.state.lock();
        let number = state.pending.begin();
        // The journal commits in order, so this row is on disk before the change. A stuck disk gets no more of them.
        if state.waiting_since.is_none_or(|since| self.0.env.now().since(since) < STORE_TIMEOUT) {
            drop(self.0.writer.write(
                millpond_core::record::Class::State,
                Vec::new(),
                vec![rows::begun(number, Some(&record))],
            ));
        }
        Begun(number)
    }

    fn record(&self, record: AuditRecord, begun: Option<Begun>) -> Recorded {
        let (record, now) = (record.masked(), self.0.env.now());
        let is_change = record.outcome == AuditOutcome::Done;
        self.0.metrics.records.with_label_values(&[Share::of(&record).name()]).inc();
        let mut state = self.0.state.lock();
        let work = (state.pending.added(), state.pending.period_ends());
        let lost = state.pending.add(now, self.0.env.wall(), record, begun.map(|Begun(number)| number));
        if work.0 != state.pending.added() {
            state.waiting_since.get_or_insert(now);
        }
        if work != (state.pending.added(), state.pending.period_ends()) {
            self.0.has_work.notify_one();
        }
        let is_lost = lost.is_some();
        state.lost_at = is_lost.then_some(now).or(state.lost_at);
        drop(state);
        if let Some(AuditRecord { author, operation, object, outcome, .. }) = lost {
            self.0.metrics.lost.inc();
            self.0.env.lose(LossKind::AuditRecords.of("", "the disk did not take them"), 1);
            let (login, address) = (author.login, author.address);
            tracing::error!(login, address, operation, object, ?outcome, "the audit trail cannot store a record");
        }
        let trail = self.clone();
        Box::pin(async move {
            // Waiting for the record also waits for the change, which was written before it.
            !is_lost && (!is_change || planted::is(Bug::ShipBeforeDurable) || trail.stored().await)
        })
    }

    async fn records(&self, asked: AuditQuery) -> Result<AuditPage, ApiError> {
        self.page(asked, Warnings::default()).await
    }
}

fn cloned((stream, head): (&StreamId, &Head)) -> (StreamId, Head) {
    (stream.clone(), head.clone())
}
