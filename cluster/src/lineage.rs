//! Compares this node's journal with the replicas that other nodes have of it. See [`millpond_proto::lineage`].

use std::ops::ControlFlow;

use millpond_actors::journal::progress::JournalProgress;
use millpond_core::{
    ids::Seq,
    ranges::RangeSet,
    record::{Class, Hlc},
};
use millpond_env::Env;
use millpond_proto::lineage::{PROBES_MAX, Relation, Search, Stamp};
use millpond_store::{ReadError, Reader};

/// For each number, the newest record up to it. Blocks.
///
/// # Errors
/// When the journal cannot be read.
pub fn stamps(journal: &Reader, at: &[Seq]) -> Result<Vec<Option<Stamp>>, ReadError> {
    at.iter().take(PROBES_MAX).map(|seq| newest(journal, *seq)).collect()
}

fn newest(journal: &Reader, upto: Seq) -> Result<Option<Stamp>, ReadError> {
    let (usage, mut found) = (journal.stats()?, None);
    for class in Class::ALL {
        let last = usage.class(class).last_seq;
        if last <= upto {
            found = found.max(journal.stamp_from(class, last)?.filter(|(seq, _)| *seq <= upto));
            continue;
        }
        journal.scan_newest(class, upto.next(), |record| {
            found = found.max(Some((record.seq, record.hlc)));
            ControlFlow::Break(())
        })?;
    }
    Ok(found.map(|(seq, hlc)| Stamp { seq, hlc }))
}

/// By track, the numbers of which a replica has every record.
pub type Covered = [RangeSet; 2];

/// The last record that this node's journal has in common with a replica of it, or `None` inside `Some` when they do
/// not differ. `ask` queries [`stamps`] at the node that has the replica, and `covered` what the replica covers.
///
/// # Errors
/// Returns `None` when there is no response, or when the journal cannot be read.
pub async fn compare<A, C>(
    env: &Env,
    journal: &Reader,
    progress: &JournalProgress,
    ask: impl Fn(Vec<Seq>) -> A,
    covered: impl Fn() -> C,
) -> Option<Option<Seq>>
where
    A: Future<Output = Option<Vec<Option<Stamp>>>>,
    C: Future<Output = Option<Covered>>,
{
    // The records within these ranges are in the replica when the search looks for them.
    let covered_before = covered().await?;
    let head = progress.head();
    let search = search(env, journal, head, ask).await?;
    let mut relation = search.relation();
    if relation == Relation::Same {
        let after = search.same();
        let reused = async |covered: Covered| {
            let reader = journal.clone();
            env.unblock(move || first_reused(&reader, &covered, after)).await?.ok()
        };
        let is_ahead = covered_before.iter().any(|track| track.last() > head.0);
        if reused(covered_before.clone()).await?.is_some() {
            // Retention may have deleted the record from the replica during the search.
            let covered_now = covered().await?;
            let throughout = [0, 1].map(|track| covered_before[track].intersection(&covered_now[track]));
            if let Some(before) = reused(throughout).await? {
                relation = Relation::Parted { after, before };
            }
        }
        if is_ahead && relation == Relation::Same {
            relation = Relation::Ahead(head);
        }
    }
    match relation {
        Relation::Same => Some(None),
        Relation::Ahead(head) => {
            // The disk can only be replaced while the program is not running.
            let last = head.min(progress.started_with());
            let Some(beyond) = search.beyond() else { return Some(Some(last)) };
            let reader = journal.clone();
            env.unblock(move || last_before(&reader, search.same(), last, beyond)).await?.ok().map(Some)
        }
        Relation::Parted { after, before } => {
            let reader = journal.clone();
            env.unblock(move || last_common(&reader, after, before)).await?.ok().map(Some)
        }
    }
}

async fn search<A: Future<Output = Option<Vec<Option<Stamp>>>>>(
    env: &Env,
    journal: &Reader,
    head: Seq,
    ask: impl Fn(Vec<Seq>) -> A,
) -> Option<Search> {
    let mut search = Search::new(head);
    loop {
        let at = search.ask();
        if at.is_empty() {
            break;
        }
        let theirs = ask(at.clone()).await?;
        let reader = journal.clone();
        search = env
            .unblock(move || {
                for (asked, found) in at.into_iter().zip(theirs) {
                    let own = found.map(|found| clock_of(&reader, found.seq)).transpose()?.flatten();
                    search.learn(asked, found, |_| own);
                }
                Ok::<_, ReadError>(search)
            })
            .await?
            .ok()?;
    }
    Some(search)
}

/// The first record of the journal that a replica covers for the record's track, although its last record is `after`.
fn first_reused(journal: &Reader, covered: &Covered, after: Seq) -> Result<Option<Seq>, ReadError> {
    let mut reused = Vec::new();
    for class in Class::ALL {
        for (first, last) in covered[class.track() as usize].iter().filter(|(_, last)| *last > after.0) {
            let found = match journal.stamp_from(class, Seq(first).max(after.next())) {
                // A damaged segment can be repaired only after the comparison.
                Err(ReadError::Corrupt { .. }) => continue,
                found => found?,
            };
            reused.extend(found.map(|(seq, _)| seq).filter(|seq| seq.0 <= last));
        }
    }
    Ok(reused.into_iter().min())
}

/// Avoids decoding a segment: a damaged one is repaired only from peers with which the journal was compared.
fn clock_of(journal: &Reader, seq: Seq) -> Result<Option<Hlc>, ReadError> {
    for class in Class::ALL {
        if let Some((_, hlc)) = journal.stamp_from(class, seq)?.filter(|(found, _)| *found == seq) {
            return Ok(Some(hlc));
        }
    }
    Ok(None)
}

/// Finds the last record from `first` to `last` whose clock is before `clock`.
fn last_before(journal: &Reader, mut first: Seq, mut last: Seq, clock: Hlc) -> Result<Seq, ReadError> {
    while first < last {
        let middle = Seq(first.0 + (last.0 - first.0).div_ceil(2));
        let mut is_before = false;
        for class in Class::ALL {
            match journal.stamp_from(class, middle) {
                // A damaged segment can be repaired only after the comparison.
                Err(ReadError::Corrupt { .. }) => return Ok(last),
                found => is_before |= found?.is_some_and(|(_, hlc)| hlc < clock),
            }
        }
        if is_before {
            first = middle;
        } else {
            last = Seq(middle.0 - 1);
        }
    }
    Ok(last)
}

/// Finds the last common record between two numbers between which the replica has no record. The journals differ from
/// the first start after the restore, because the disk can only be replaced while the program is not running.
fn last_common(journal: &Reader, after: Seq, before: Seq) -> Result<Seq, ReadError> {
    let mut boots = Vec::new();
    for class in Class::ALL {
        journal.scan(class, after, |record| {
            if record.seq > before {
                return ControlFlow::Break(());
            }
            boots.push((record.seq, record.boot));
            ControlFlow::Continue(())
        })?;
    }
    boots.sort_unstable();
    let started = boots.windows(2).find(|pair| pair[0].1 != pair[1].1).map(|pair| pair[1].0);
    Ok(Seq(started.unwrap_or(before).0.saturating_sub(1)))
}
