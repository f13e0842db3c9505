//! How far a sink is, and the file in which that is saved.

use anyhow::Result;
pub use millpond_actors::journal::feed::Cursors;
use millpond_actors::journal::feed::Ready;
use millpond_core::ids::{RecordId, Seq};
use millpond_env::{Encoding, Env, StateFile};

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

/// Each row has the last result and the last event of a journal.
fn file(env: &Env, path: &str) -> StateFile<Vec<(RecordId, RecordId)>> {
    StateFile::new(env, path, Encoding::MessagePack)
}

/// After damage they are empty, so that all records are resent.
pub async fn load(env: &Env, path: &str) -> Result<Cursors> {
    let rows = file(env, path).load().await?.unwrap_or_default();
    Ok(rows.iter().map(|(results, raw)| ((results.origin, results.incarnation), [results.seq, raw.seq])).collect())
}

pub async fn save(env: &Env, path: &str, cursors: &Cursors) -> Result<()> {
    let rows = cursors
        .iter()
        .map(|(&(origin, incarnation), seqs)| seqs.map(|seq| RecordId { origin, incarnation, seq }).into())
        .collect();
    Ok(file(env, path).save(rows).await?)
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
