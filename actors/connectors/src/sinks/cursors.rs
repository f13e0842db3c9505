//! How far a sink is, and the file in which that is saved.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use millpond_core::{
    ids::{Incarnation, Origin, RecordId, Seq},
    record,
};
use millpond_env::Env;
use millpond_query::feed::Ready;

use crate::unblock;

/// By journal the last records that were processed: of results, and of events.
pub type Cursors = BTreeMap<(Origin, Incarnation), [Seq; 2]>;

pub fn of(cursors: &Cursors, journal: &Ready) -> [Seq; 2] {
    cursors.get(&(journal.origin, journal.incarnation)).copied().unwrap_or_default()
}

/// The journals without the records after `ends`.
pub fn limit(mut journals: Vec<Ready>, ends: &Cursors) -> Vec<Ready> {
    for journal in &mut journals {
        // Events were final when `ends` was saved, even if the node has not found that out again yet.
        let [results, raw] = of(ends, journal);
        (journal.results, journal.raw) = (results.min(journal.results), raw.min(journal.raw.max(journal.results)));
    }
    journals
}

pub async fn load(env: &Env, path: &str) -> Result<Cursors> {
    let (disk, from) = (env.disk.clone(), path.to_owned());
    let bytes = unblock(env, move || disk.read(&from).context("the cursor file could not be read")).await?;
    let rows: Vec<(RecordId, RecordId)> =
        bytes.map_or(Ok(Vec::new()), |bytes| record::decode(&bytes)).unwrap_or_else(|error| {
            tracing::error!(path, %error, "the cursor file is damaged; resending all records");
            Vec::new()
        });
    Ok(rows.iter().map(|(results, raw)| ((results.origin, results.incarnation), [results.seq, raw.seq])).collect())
}

pub async fn save(env: &Env, path: &str, cursors: &Cursors) -> Result<()> {
    let rows: Vec<(RecordId, RecordId)> = cursors
        .iter()
        .map(|(&(origin, incarnation), seqs)| seqs.map(|seq| RecordId { origin, incarnation, seq }).into())
        .collect();
    let (disk, path) = (env.disk.clone(), path.to_owned());
    unblock(env, move || disk.write(&path, &record::encode(&rows)).context("the cursor could not be saved")).await
}
