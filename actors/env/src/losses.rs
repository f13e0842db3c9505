//! Every part of a node reaches its [record of losses](millpond_core::losses).

use millpond_core::{
    losses::{LossCause, LossEntry},
    time::Span,
};

use crate::Env;

const POLL: Span = Span::from_millis(20);
const SAVING_MAX: Span = Span::from_secs(5);

impl Env {
    /// The journal's next commit has it. So call this before the commit that discards.
    pub fn lose(&self, cause: LossCause, count: u64) {
        log(self.losses.lock().note(self.wall(), cause, count));
    }

    /// See [`Losses::follow`](millpond_core::losses::Losses::follow).
    pub fn follow_loss(&self, cause: LossCause, total: u64) {
        log(self.losses.lock().follow(self.wall(), cause, total));
    }

    /// Waits until the record is on disk. Returns `false` if that takes seconds.
    pub async fn save_losses(&self) -> bool {
        let revision = self.losses.lock().revision();
        let saved = async {
            while !self.losses.lock().is_saved(revision) {
                self.sleep(POLL).await;
            }
        };
        self.timeout(SAVING_MAX, saved).await.is_ok()
    }
}

fn log(opened: Option<&LossEntry>) {
    if let Some(entry) = opened {
        tracing::warn!(loss = entry.to_string(), "acknowledged data was lost; see `millpond losses`");
    }
}
