//! Writes the mesh's own records and rows to the node's journal and tables, in order.

use millpond_actors::JournalWriter;
use millpond_actors::supervision::Address;
use millpond_api::twins;
use millpond_core::{backoff::Backoff, record::Class};
use millpond_env::Env;
use millpond_mesh::{commands::CommandId, documents::SaveId, twins::Reported};
use millpond_query::{ApiError, budget::Charge};
use millpond_store::{Append, Put};
use tokio::sync::{mpsc, oneshot};

use super::MeshMsg;

/// Approximate maximum number of bytes in one transaction.
const BATCH_BYTES: usize = 1 << 20;

/// Where a response is sent.
pub(super) type Reply<T> = oneshot::Sender<Result<T, ApiError>>;

#[derive(Default)]
pub(super) struct Job {
    pub records: Vec<Append>,
    pub puts: Vec<Put>,
    pub then: Option<Then>,
}

/// What waits for a job to be written.
pub(crate) enum Then {
    Document(SaveId),
    Command(CommandId),
    Reply(Reply<()>),
    /// The charge is for the row that waits to be written.
    Report {
        device: String,
        change: Reported,
        reply: Reply<twins::Reported>,
        _row: Charge,
    },
}

impl Job {
    pub fn put(put: Put) -> Job {
        Job { puts: vec![put], ..Job::default() }
    }

    fn bytes(&self) -> usize {
        let puts = self.puts.iter().map(|put| put.key.len() + put.value.as_ref().map_or(0, |value| value.len()));
        self.records.iter().map(|record| record.payload.len()).chain(puts).sum()
    }
}

/// Queues to the journal writer.
pub(super) struct JournalQueues {
    /// Retries until the write succeeds.
    insisting: mpsc::UnboundedSender<Job>,
    /// Its jobs may fail.
    attempting: mpsc::UnboundedSender<Job>,
}

impl JournalQueues {
    pub fn new(env: &Env, writer: &JournalWriter, actor: &Address<MeshMsg>) -> JournalQueues {
        let queue = |insists| {
            let (queue, jobs) = mpsc::unbounded_channel();
            let actor = actor.clone();
            let tell = move |then, stored| {
                let _ = actor.cast(MeshMsg::Written { then, stored });
            };
            env.spawn(write(env.clone(), writer.clone(), jobs, insists, tell));
            queue
        };
        JournalQueues { insisting: queue(true), attempting: queue(false) }
    }

    /// Writes a job, and retries until it is on disk. Later jobs wait.
    pub fn insist(&self, job: Job) {
        let _ = self.insisting.send(job);
    }

    /// Writes a job once.
    pub fn attempt(&self, job: Job) {
        let _ = self.attempting.send(job);
    }
}

/// Writes jobs in order, several in one transaction when they queue up. With `insists`, a failed job is retried until
/// it is on disk, and all later ones wait. Without it, `tell` gets the failure.
async fn write(
    env: Env,
    writer: JournalWriter,
    mut jobs: mpsc::UnboundedReceiver<Job>,
    insists: bool,
    tell: impl Fn(Vec<Then>, bool),
) {
    while let Some(first) = jobs.recv().await {
        let (mut bytes, mut records, mut puts, mut then) = (0, Vec::new(), Vec::new(), Vec::new());
        let mut next = Some(first);
        while let Some(job) = next {
            bytes += job.bytes();
            records.extend(job.records);
            puts.extend(job.puts);
            then.extend(job.then);
            next = if bytes < BATCH_BYTES { jobs.try_recv().ok() } else { None };
        }
        let mut stored = writer.write(Class::State, records.clone(), puts.clone()).await;
        let mut retries = env.retries(Backoff::QUICK);
        while insists && !stored {
            if jobs.is_closed() {
                return;
            }
            retries.pause().await;
            stored = writer.write(Class::State, records.clone(), puts.clone()).await;
        }
        tell(then, stored);
    }
}
