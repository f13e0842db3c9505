//! The actors of the data plane, the journal's thread, and their supervision. Plain structs in `millpond-core` make the
//! decisions. An actor owns such a struct, passes input to it and carries out its effects.

pub mod audit;
pub mod duties;
pub mod ingest;
pub mod migrate;
pub mod monitoring;
pub mod notices;
pub mod panes;
pub mod settings;
pub mod site;

mod data_plane;
mod device;
pub mod journal;
mod notifier;
pub mod pipeline;

pub use data_plane::{
    DataPlane, DataPlaneHandle, Fill, LOG_FILE, OpenJournal, STORE_FILE, StartError, device, log_device,
    stopped_journal, supervision,
};
pub use journal::writer::JournalWriter;
use millpond_core::{
    planted::{self, Bug},
    time::Span,
};
use millpond_env::Env;
use millpond_store::{Retention, RetentionRule};

pub use pipeline::recovery::names_a_record;
pub use settings::Settings;

/// Sends a message to an actor periodically until the actor has stopped.
fn every<M: ractor::Message>(
    env: &Env,
    period: Span,
    to: supervision::Address<M>,
    message: impl Fn() -> M + Send + 'static,
) {
    let timers = env.clone();
    env.spawn(async move {
        loop {
            timers.sleep(period).await;
            if to.cast(message()).is_err() {
                return;
            }
        }
    });
}

/// The limits of a journal.
pub fn retention_of(settings: &settings::RetentionSettings) -> Retention {
    let rule = |class: &settings::ClassRetention| RetentionRule {
        max_bytes: if planted::is(Bug::ForgetQuota) { u64::MAX } else { class.max_bytes },
        floor_bytes: class.floor_bytes,
        max_age_ms: class.max_age.as_millis(),
    };
    let raw = settings::ClassRetention { max_age: settings.raw_max_age(), ..settings.raw };
    Retention { rules: [&settings.alert, &settings.state, &settings.pane, &raw].map(rule) }
}
