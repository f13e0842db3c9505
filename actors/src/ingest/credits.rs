//! A limit on bytes in flight. A sender waits for credit, which slows down its own senders, up to the device.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Bytes per permit: a semaphore counts in `u32`.
const UNIT: usize = 1024;

#[derive(Debug)]
pub struct Credits {
    permits: Arc<Semaphore>,
    most: usize,
}

/// Released when it is dropped.
pub type Credit = OwnedSemaphorePermit;

impl Credits {
    pub fn new(bytes: usize) -> Credits {
        let most = bytes.div_ceil(UNIT).max(1);
        Credits { permits: Arc::new(Semaphore::new(most)), most }
    }

    /// Waits for capacity. A request larger than the limit takes all of it. `None` when the node is stopping.
    pub async fn take(&self, bytes: usize) -> Option<Credit> {
        self.permits.clone().acquire_many_owned(self.permits_for(bytes)).await.ok()
    }

    /// The same without waiting.
    pub fn try_take(&self, bytes: usize) -> Option<Credit> {
        self.permits.clone().try_acquire_many_owned(self.permits_for(bytes)).ok()
    }

    fn permits_for(&self, bytes: usize) -> u32 {
        bytes.div_ceil(UNIT).clamp(1, self.most) as u32
    }

    /// Releases the credit beyond `bytes`.
    pub fn keep(credit: &mut Credit, bytes: usize) {
        let excess = credit.num_permits().saturating_sub(bytes.div_ceil(UNIT));
        drop(credit.split(excess));
    }

    pub fn used(&self) -> usize {
        (self.most - self.permits.available_permits().min(self.most)) * UNIT
    }

    pub fn limit(&self) -> usize {
        self.most * UNIT
    }

    pub fn close(&self) {
        self.permits.close();
    }
}
