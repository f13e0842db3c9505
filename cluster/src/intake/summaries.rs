//! Deletes from the summaries that a site has delivered. They stay in its replicas, and are not archived.

use millpond_store::{Put, ReadError, Reader, ReplicaCommit, ReplicaStore, summaries};

/// Deletes the summaries whose events are all older than `before_ms`.
pub(super) fn expired(reader: &Reader, before_ms: i64) -> Result<Vec<Put>, ReadError> {
    let all = reader.replacing()?;
    let old = all.iter().filter(|(head, numbers)| head.times_of(*numbers).1.as_millis() < before_ms);
    Ok(old.flat_map(|(head, _)| summaries::remove(head)).collect())
}

/// Removes a device from all summaries. Blocks.
pub(super) fn forget(replica: &mut ReplicaStore, device: &str) -> Result<(), String> {
    let reader = replica.reader();
    for (head, _) in reader.replacing().map_err(|error| error.to_string())? {
        let mut summary = reader.summary(head).map_err(|error| error.to_string())?;
        let layers = summary.layers.as_flattened_mut().iter_mut();
        if layers.fold(false, |has_changed, layer| layer.retain(&|name| name != device) | has_changed) {
            let commit = ReplicaCommit { puts: summaries::insert(&summary), ..ReplicaCommit::default() };
            replica.commit(&commit).map_err(|error| error.to_string())?;
        }
    }
    Ok(())
}
