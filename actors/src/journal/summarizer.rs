//! Writes [summaries](millpond_core::summary) of the node's events, and keeps them within their limits.

use std::{ops::ControlFlow, sync::Arc};

use millpond_core::{
    backoff::Backoff,
    block::Decoder,
    ids::Seq,
    planted::{self, Bug},
    record::{Class, DropReason, Track},
    schema::Importances,
    summary::{self, Builder, Head, Limits, Resolution, Summary},
    time::Span,
    value::Quality,
};
use millpond_env::{Env, Mono};
use millpond_query::ApiError;
use millpond_store::{Put, Reader, Usage, summaries};

use super::{ages::Ages, progress::JournalProgress};
use crate::{
    JournalWriter,
    ingest::ingress::Ingress,
    journal::read::unreadable,
    monitoring::metrics::SummaryMetrics,
    settings::{Current, RetentionSettings},
};

const LOOK_EVERY: Span = Span::from_secs(1);
/// Limits for the events of one summary.
const RAW_BYTES_MIN: u64 = 4 << 10;
const RAW_BYTES_MAX: u64 = 4 << 20;
const WAIT_MAX: Span = Span::from_secs(3600);

pub(crate) struct Summarizer {
    pub env: Env,
    pub retention: RetentionSettings,
    pub settings: Current,
    pub progress: Arc<JournalProgress>,
    pub reader: Reader,
    pub writer: JournalWriter,
    pub ages: Arc<Ages>,
    pub ingress: Arc<Ingress>,
    pub metrics: SummaryMetrics,
}

impl Summarizer {
    pub async fn run(self) {
        self.metrics.limit_bytes.set(self.retention.summaries.max_bytes.try_into().unwrap_or(i64::MAX));
        let mut retries = self.env.retries(Backoff::STANDARD);
        loop {
            let Err(error) = self.summarize().await else { return };
            if self.ingress.is_closed() {
                return;
            }
            tracing::warn!(%error, "events could not be summarized; retrying");
            retries.pause().await;
        }
    }

    /// Continues with what is on disk, until the node stops.
    async fn summarize(&self) -> Result<(), ApiError> {
        let (mut cursor, mut heads, mut before) = self.read(load).await?;
        // It is not known how long events have waited before the start.
        let mut due = Mono(0);
        // Sealed events are small, so those that are due can need several summaries.
        let mut due_through = 0;
        while !self.ingress.is_closed() {
            let usage = self.read(|reader| reader.stats().map_err(unreadable)).await?;
            self.shrink(&mut heads, self.limits(&before, &usage)).await?;
            before = usage;
            let (waiting, bytes_max) = (waiting_bytes(&usage, cursor), self.raw_bytes());
            self.metrics.waiting_bytes.set(waiting as i64);
            let importances = self.settings.importances();
            if self.env.now() >= due {
                due_through = usage.class(Class::Raw).last_seq.0;
            }
            let is_due = waiting >= bytes_max || waiting > 0 && cursor < due_through;
            if waiting == 0 || self.env.now() >= due {
                due = self.env.now().after(WAIT_MAX.min(Span(self.retention.raw_max_age().0 / 4)));
            }
            if is_due
                && self.retention.summaries.max_bytes > 0
                && let Some(summary) = self.read(move |reader| build(reader, cursor, bytes_max, &importances)).await?
            {
                cursor = summary.head.last();
                let mut puts = vec![summaries::set_cursor(cursor)];
                if summary.head.kept_bytes() > 0 {
                    puts.extend(summaries::insert(&summary));
                    heads.push(summary.head);
                }
                // A full disk may refuse it, like events.
                self.write(Class::Raw, puts).await?;
            } else {
                self.env.sleep(LOOK_EVERY).await;
            }
        }
        Ok(())
    }

    /// How many bytes of events a summary covers: so few that neither the quota nor a full disk deletes them before.
    fn raw_bytes(&self) -> u64 {
        let raw = &self.retention.raw;
        (raw.max_bytes / 16).min(raw.floor_bytes / 2).clamp(RAW_BYTES_MIN, RAW_BYTES_MAX)
    }

    /// The limits, and whether the disk is so full that summaries must leave space for new events.
    fn limits(&self, before: &Usage, usage: &Usage) -> (Limits, bool) {
        let shed = |usage: &Usage| usage.class(Class::Raw).dropped_for(DropReason::DiskFull).records;
        let is_near_floor = usage.class(Class::Raw).bytes / 2 < self.retention.raw.floor_bytes;
        let limits = self.retention.of_summaries();
        let max_age = Span(limits.max_age.0.saturating_add(self.ages.unproven().0));
        (Limits { max_age, ..limits }, is_near_floor && shed(usage) > shed(before))
    }

    async fn shrink(&self, heads: &mut Vec<Head>, (mut limits, is_tight): (Limits, bool)) -> Result<(), ApiError> {
        if is_tight {
            let bytes: u64 = heads.iter().map(Head::kept_bytes).sum();
            limits.max_bytes = limits.max_bytes.min(bytes - bytes / 16);
        }
        let delivered = self.progress.delivered()[Track::Raw as usize];
        let (coarser, removed) = summary::shrink(heads, limits, self.ages.stamp_ms(), delivered.0);
        let puts: Vec<Put> =
            coarser.iter().flat_map(summaries::coarsen).chain(removed.iter().flat_map(summaries::remove)).collect();
        if !puts.is_empty() {
            self.write(Class::State, puts).await?;
            self.metrics.deleted.inc_by(removed.len() as u64);
        }
        for resolution in Resolution::ALL {
            let bytes: u64 = heads.iter().flat_map(|head| &head.parts).map(|part| part.kept_bytes_of(resolution)).sum();
            self.metrics.bytes.with_label_values(&[resolution.name()]).set(bytes as i64);
        }
        Ok(())
    }

    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Reader) -> Result<T, ApiError> + Send + 'static,
    ) -> Result<T, ApiError> {
        let reader = self.reader.clone();
        self.env.unblock(move || read(&reader)).await.unwrap_or(Err(ApiError::Unavailable))
    }

    async fn write(&self, class: Class, puts: Vec<Put>) -> Result<(), ApiError> {
        let is_stored = self.writer.write(class, Vec::new(), puts).await;
        is_stored.then_some(()).ok_or_else(|| ApiError::Failed("the disk is full or has failed".into()))
    }
}

/// The last summarized record, the summaries, and the usage of the store.
pub(crate) fn load(reader: &Reader) -> Result<(u64, Vec<Head>, Usage), ApiError> {
    let mut heads = Vec::new();
    let scanned = reader.summaries(0, |head| {
        heads.push(head);
        ControlFlow::Continue(())
    });
    scanned.and_then(|()| Ok((reader.summarized()?.unwrap_or(0), heads, reader.stats()?))).map_err(unreadable)
}

/// Estimates the size of the events after a record.
fn waiting_bytes(usage: &Usage, cursor: u64) -> u64 {
    let raw = usage.class(Class::Raw);
    let numbers = raw.last_seq.0 - raw.first_seq.0 + 1;
    (raw.bytes as f64 * raw.last_seq.0.saturating_sub(cursor).min(numbers) as f64 / numbers as f64).ceil() as u64
}

/// Summarizes the records after `cursor`, without events that count in another journal.
fn build(reader: &Reader, cursor: u64, bytes_max: u64, importances: &Importances) -> Result<Option<Summary>, ApiError> {
    let exclusions = reader.exclusions(Seq(cursor).next()).map_err(unreadable)?;
    let (mut builder, mut decoder) = (Builder::new(bytes_max), Decoder::new());
    let first = cursor + if planted::is(Bug::SummariesLeaveGaps) { 400 } else { 1 };
    let scanned = reader.scan(Class::Raw, Seq(first), |record| {
        if builder.is_full(record.seq.0) {
            return ControlFlow::Break(());
        }
        // Queries and `journal verify` report a damaged record.
        let Ok(mut batch) = decoder.decode(record.payload) else { return ControlFlow::Continue(()) };
        let excluded = exclusions.rows(record.seq.0, &batch);
        if !excluded.is_empty() {
            batch.change_marks(|row, marks| if excluded.has(row) { Quality::Bad.into() } else { marks });
        }
        builder.add(record.seq.0, record.stored_bytes(), record.written_ms, &batch);
        ControlFlow::Continue(())
    });
    scanned.map_err(unreadable)?;
    Ok(builder.finish(importances))
}
