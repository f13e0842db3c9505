//! How far a sink is, and the file in which that is saved.

use crate::Node;
use anyhow::Result;
pub use millpond_actors::journal::feed::Cursors;
use millpond_actors::journal::feed::Ready;
use millpond_core::{
    epoch::EpochId,
    ids::Seq,
    ids::{Incarnation, Origin},
};
use millpond_env::{Encoding, Env, StateFile};
use serde::{Deserialize, Serialize};

pub fn of(cursors: &Cursors, journal: &Ready) -> [Seq; 2] {
    cursors.get(&(journal.origin, journal.incarnation)).copied().unwrap_or_default()
}

/// Skips the records that other nodes have forwarded. Returns the sequence numbers among them that no node has any more.
pub fn skip_done(cursors: &mut Cursors, journals: &[Ready]) -> u64 {
    let mut gone = 0;
    for journal in journals.iter().filter(|journal| journal.done != [Seq(0); 2]) {
        let own = cursors.entry((journal.origin, journal.incarnation)).or_default();
        let before = std::mem::replace(own, [0, 1].map(|track| own[track].max(journal.done[track])));
        gone += journal.gone.min((own[0].0 - before[0].0).max(own[1].0 - before[1].0));
    }
    gone
}

pub fn raise(cursors: &mut Cursors, to: &Cursors) {
    for (journal, to) in to {
        let own = cursors.entry(*journal).or_default();
        *own = [0, 1].map(|track| own[track].max(to[track]));
    }
}

pub fn lower(cursors: &mut Cursors, to: &Cursors) {
    for (journal, own) in cursors {
        *own = [0, 1].map(|track| own[track].min(to.get(journal).map_or(Seq(0), |to| to[track])));
    }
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

/// No position in the node's own journal is in a later epoch.
pub fn epoch(node: &Node) -> Option<EpochId> {
    node.journal.epoch_of(node.progress.head())
}

/// Sets cursors that were saved in an epoch back to its end. The journal may have lost its last records, or may be older than
/// the file.
pub fn fit(node: &Node, cursors: &mut Cursors, epoch: Option<EpochId>) {
    let Some(own) = node.journal.timeline() else { return };
    let end = epoch.and_then(|epoch| own.epochs.end_of(epoch)).unwrap_or(node.progress.started_with());
    cursors.entry((own.origin, own.incarnation)).and_modify(|seqs| *seqs = seqs.map(|seq| seq.min(end)));
}

#[derive(Serialize, Deserialize)]
struct Position {
    origin: Origin,
    incarnation: Incarnation,
    seq: Seq,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    epoch: Option<EpochId>,
}

/// Each row has the last result and the last event of a journal. The first one has the [`epoch`].
fn file(env: &Env, path: &str) -> StateFile<Vec<[Position; 2]>> {
    StateFile::new(env, path, Encoding::MessagePack)
}

/// After damage they are empty, so that all records are resent.
pub async fn load(node: &Node, path: &str) -> Result<Cursors> {
    let rows = file(&node.env, path).load().await?.unwrap_or_default();
    let mut cursors =
        rows.iter().map(|[results, raw]| ((results.origin, results.incarnation), [results.seq, raw.seq])).collect();
    fit(node, &mut cursors, rows.first().and_then(|[results, _]| results.epoch));
    Ok(cursors)
}

pub async fn save(node: &Node, path: &str, cursors: &Cursors) -> Result<()> {
    let mut epoch = epoch(node);
    let rows = cursors
        .iter()
        .map(|(&(origin, incarnation), seqs)| {
            seqs.map(|seq| Position { origin, incarnation, seq, epoch: epoch.take() })
        })
        .collect();
    Ok(file(&node.env, path).save(rows).await?)
}

#[cfg(test)]
mod tests {
    #[tokio::test]
    async fn the_file_keeps_its_bytes() {
        let env = millpond_env::testing::blank_env();
        millpond_env::testing::assert_keeps_bytes(
            &super::file(&env, "sinks/out"),
            include_bytes!("../../../../tests/golden/state/cursors.bin"),
        );
    }
}
