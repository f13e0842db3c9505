//! Limits the threads that write and read the replicas of other sites, of which there may be thousands.

use std::sync::OnceLock;

use millpond_env::{Env, Worker};
use millpond_mesh::replication::JournalId;
use tokio::sync::{Semaphore, oneshot};

pub struct Threads {
    env: Env,
    /// Each journal is written by one of them. They start with their first job.
    writers: Vec<OnceLock<Box<dyn Worker>>>,
    readers: Semaphore,
}

impl Threads {
    /// So many write, and as many read.
    pub fn new(env: &Env, count: usize) -> Threads {
        let writers = std::iter::repeat_with(OnceLock::new).take(count).collect();
        Threads { env: env.clone(), writers, readers: Semaphore::new(count) }
    }

    /// `None` when the node is stopping.
    pub async fn unblock<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let _turn = self.readers.acquire().await;
        self.env.unblock(job).await
    }

    /// Runs a job after the earlier ones for this journal.
    pub fn write(&self, journal_id: JournalId, job: impl FnOnce() + Send + 'static) {
        let writer = &self.writers[usize::from(journal_id.origin.0[0]) % self.writers.len()];
        writer.get_or_init(|| self.env.blocking.worker("site")).run(Box::new(job));
    }

    /// `None` when the node is stopping.
    pub async fn write_and_wait<T: Send + 'static>(
        &self,
        journal_id: JournalId,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let (reply, answer) = oneshot::channel();
        self.write(journal_id, move || drop(reply.send(job())));
        answer.await.ok()
    }
}
