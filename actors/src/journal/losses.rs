//! Stores the [record of losses](millpond_core::losses) with the journal's commits, and adds what the store deletes.

use millpond_core::{
    losses::{LossEntry, LossKind, Losses},
    record::{Class, DropReason},
};
use millpond_env::Env;
use millpond_store::{Put, ReadError, Reader, RowKind, Rows};

/// By slot.
const LOSSES: Rows<LossEntry> = Rows::new(RowKind::Loss);

/// # Errors
/// When the store cannot be read.
pub fn read(reader: &Reader) -> Result<Losses, ReadError> {
    LOSSES.values(reader).map(Losses::new)
}

/// Adds the changed entries to a commit, and returns the revision that it saves.
pub(super) fn stage(env: &Env, puts: &mut Vec<Put>) -> u64 {
    let losses = env.losses.lock();
    puts.extend(losses.unsaved().map(|entry| LOSSES.put(&entry.slot.to_be_bytes(), entry)));
    losses.revision()
}

/// Records of state are not among them, because tables have the state.
pub(crate) fn follow_store(env: &Env, reader: &Reader) -> Result<(), ReadError> {
    let usage = reader.stats()?;
    let kinds =
        [(Class::Raw, LossKind::Events), (Class::Pane, LossKind::PaneRecords), (Class::Alert, LossKind::AlertRecords)];
    for (class, kind) in kinds {
        let quota = format!("the history exceeded `retention.{}.max_bytes`", class.name());
        let reasons = [
            (DropReason::Quota, quota.as_str()),
            (DropReason::DiskFull, "the disk was full"),
            (DropReason::Damaged, "the journal was damaged"),
        ];
        for (reason, why) in reasons {
            let dropped = usage.class(class).dropped_for(reason);
            // A damaged record may not tell how many events it had.
            let total = if class == Class::Raw { dropped.events.max(dropped.records) } else { dropped.records };
            env.follow_loss(kind.of("", why), total);
        }
    }
    env.follow_loss(LossKind::DeadLetters.of("", "newer ones needed their space"), usage.dead_letters.dropped);
    Ok(())
}
