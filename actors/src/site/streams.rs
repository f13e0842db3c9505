//! The stored events that wait for the first answers of [streams](millpond_core::stream), and the revisions of those.
//!
//! The events wait in memory. A checkpoint saves marks for them, and a recovery marks all that it replays. So a result that
//! a crash prevents is computed by a run.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use millpond_core::{
    batch::Batch,
    block,
    correction::{self, Entry, revised::Revised},
    ids::device_hash,
    limits,
    plant::Plant,
    record::{self, Class, Corrected, RecordKind},
    revision::{Marks, Work},
    stream::Stream,
    time::{Mono, Span},
};
use millpond_query::ApiError;
use millpond_store::Append;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::rows::CORRECTIONS;
use crate::DataPlaneHandle;

/// Events beyond this size are left to a run.
const WAITING_BYTES_MAX: usize = 64 << 20;

/// Health names an error of a stream for this long.
const ERROR_SHOWN_FOR: Span = Span::from_secs(60);

/// A batch with events of one stream.
#[derive(Clone)]
pub struct Arrival {
    pub stream: Arc<Stream>,
    pub batch: Arc<Batch>,
    number: u64,
}

#[derive(Default)]
pub struct Arrivals {
    state: Mutex<State>,
    added: Notify,
}

#[derive(Default)]
struct State {
    /// By number, until their results are on disk.
    open: BTreeMap<u64, Arrival>,
    /// The numbers of those that have not been taken, by the time at which they are due.
    due: std::collections::BTreeSet<(Mono, u64)>,
    next: u64,
    bytes: usize,
    /// The last error of each stream, by its title.
    errors: BTreeMap<String, (Mono, String)>,
}

impl Arrivals {
    /// Takes a batch that is on disk. If the queue is full, its results are marked for a run.
    pub(crate) fn add(&self, plant: &Plant, batch: &Arc<Batch>, now: Mono, marks: &mut Marks) {
        for stream in plant.streams.producers().filter(|stream| stream.has_sources_in(plant, batch)) {
            let mut state = self.state.lock();
            if state.bytes > WAITING_BYTES_MAX {
                stream.mark_all(plant, batch, Work::Events, marks);
                continue;
            }
            let due = if stream.needs_history(batch) { now.after(stream.bound()) } else { now };
            let number = state.next;
            state.next += 1;
            state.bytes += batch.weight();
            state.open.insert(number, Arrival { stream: stream.clone(), batch: batch.clone(), number });
            state.due.insert((due, number));
            if state.due.first() == Some(&(due, number)) {
                self.added.notify_one();
            }
        }
    }

    /// Returns when [`next_due`](Self::next_due) has become earlier.
    pub async fn added(&self) {
        self.added.notified().await;
    }

    pub fn next_due(&self) -> Option<Mono> {
        self.state.lock().due.first().map(|(due, _)| *due)
    }

    /// Pass them to [`done`](Self::done) when their results or their marks are safe.
    pub fn take_due(&self, now: Mono) -> Vec<Arrival> {
        let mut state = self.state.lock();
        let later = state.due.split_off(&(now, u64::MAX));
        let due = std::mem::replace(&mut state.due, later);
        due.into_iter().filter_map(|(_, number)| state.open.get(&number).cloned()).collect()
    }

    pub fn done(&self, arrivals: &[Arrival]) {
        let mut state = self.state.lock();
        for arrival in arrivals {
            state.bytes -= state.open.remove(&arrival.number).map_or(0, |open| open.batch.weight());
        }
    }

    /// The marks for all whose results are not on disk yet.
    pub(crate) fn marks(&self, plant: &Plant) -> Marks {
        let mut marks = Marks::default();
        for Arrival { stream, batch, .. } in self.state.lock().open.values() {
            stream.mark_all(plant, batch, Work::Check, &mut marks);
        }
        marks
    }

    pub fn note_error(&self, stream: &Stream, error: String, now: Mono) {
        let title = stream.title();
        let mut state = self.state.lock();
        if state.errors.get(&title).is_none_or(|(at, _)| now.since(*at) > ERROR_SHOWN_FOR) {
            tracing::warn!(stream = title, error, "some events have no result");
        }
        state.errors.insert(title, (now, error));
    }

    /// For health.
    pub fn problems(&self, now: Mono) -> Vec<String> {
        let mut state = self.state.lock();
        state.errors.retain(|_, (at, _)| now.since(*at) <= ERROR_SHOWN_FOR);
        state.errors.iter().map(|(title, (_, error))| format!("{title}: some events have no result: {error}")).collect()
    }
}

impl DataPlaneHandle {
    /// Of the streams that the site has, and of all that it has had.
    pub fn lineages(&self) -> Vec<millpond_core::stream::Lineage> {
        let plant = self.settings.now().plant.now();
        self.site.revisions(|book| book.lineages(&plant))
    }

    /// Stores revised readings with the rows that make them count. The same commit marks what reads them, and tells sinks.
    ///
    /// # Errors
    /// When they are not on disk.
    pub async fn store_revised(&self, batches: &[Batch], rows: Vec<Revised>, marks: Marks) -> Result<(), ApiError> {
        let told = Vec::from_iter(rows.iter().map(|row| Corrected { id: row.id.clone(), site: String::new() }));
        let mut puts = self.site.puts_of_marks(marks);
        for row in rows {
            let entry = Entry::Revised(Arc::new(row));
            if let Some(problem) = entry.problem() {
                return Err(ApiError::Invalid(problem));
            }
            if self.site.rows.corrections().own().is_too_full_for(&entry) {
                let limit = correction::CORRECTIONS_MAX;
                return Err(ApiError::TooLarge(format!("a site keeps the revisions of {limit} days of single series")));
            }
            let row = correction::Row { site: String::new(), entry };
            puts.push(CORRECTIONS.put(&row.key(), &row));
        }
        let mut records = vec![Append::new(RecordKind::Corrected, record::encode(&told))];
        let mut decoder = block::Decoder::new();
        for block in batches.iter().flat_map(|batch| block::encode_split(batch, limits::BLOCK_BYTES_TARGET)) {
            let batch = decoder.decode(&block).map_err(|error| ApiError::Failed(error.to_string()))?;
            let (min_time, max_time) = batch.time_range();
            let devices = batch.runs().iter().map(|run| device_hash(batch.device(run))).collect();
            let record = Append::new(RecordKind::Events, Bytes::from(block));
            records.push(Append { rows: batch.rows() as u32, min_time, max_time, devices, ..record });
        }
        self.writer.write(Class::Raw, records, puts).await.then_some(()).ok_or(ApiError::Unavailable)
    }
}
