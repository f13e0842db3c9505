//! Compares this node's journal with the replicas that other nodes have of it. See [`millpond_mesh::lineage`].

use std::ops::ControlFlow;

use millpond_actors::DataPlaneHandle;
use millpond_actors::supervision::Address;
use millpond_core::{
    epoch::EpochId,
    ids::{Seq, device_hash},
    ranges::RangeSet,
    record::{Class, Hlc},
};
use millpond_env::Env;
use millpond_mesh::lineage::{Fork, PROBES_MAX, Relation, Search, Stamp};
use millpond_store::{ReadError, Reader, TIMELINE};
use rand::RngExt;

use crate::mesh::MeshMsg;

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

/// How a replica differs from this node's journal.
#[derive(Clone, Copy, Debug)]
pub struct Difference {
    pub fork: Fork,
    /// The journal has no record under a number for which the replica has another.
    is_ahead: bool,
    /// The journal's last epoch when the comparison began.
    tip: Option<EpochId>,
}

impl Difference {
    /// The replica covers numbers that it cannot have got from this journal.
    pub fn at(node: &DataPlaneHandle, fork: Fork) -> Difference {
        Difference { fork, is_ahead: true, tip: node.reader.epoch_of(Seq::END) }
    }
}

/// Gives the records since a fork an epoch of their own, after a snapshot with memory. For `confirmed` see
/// [`Fork::last_common`]. After a failure, the next comparison finds the same difference.
pub(crate) async fn declare_epoch(
    node: &DataPlaneHandle,
    mesh: &Address<MeshMsg>,
    difference: Difference,
    confirmed: Option<Seq>,
) -> Option<()> {
    let _turn = node.progress.declaring.lock().await;
    let mut own = node.reader.timeline().filter(|own| Some(own.epochs.tip()) == difference.tip)?;
    let common = difference.fork.last_common(&own.epochs, confirmed);
    tracing::warn!(common = common.0, "this node was set back without a start; beginning a new epoch");
    let reader = node.reader.clone();
    let first_new = if difference.is_ahead { common.next() } else { difference.fork.other };
    let found = move || {
        Class::ALL
            .into_iter()
            .filter_map(|class| reader.stamp_from(class, first_new).transpose())
            .collect::<Result<_, _>>()
    };
    own.witnesses = node.env.unblock(found).await?.ok()?;
    // The state of the random numbers may be that of the snapshot too.
    let purpose = format!("epoch/{}/{}", node.env.now().0, node.env.wall().0);
    own.epochs =
        own.epochs.begin(EpochId((node.env.rng(&purpose).random::<u64>() ^ device_hash(&purpose)) | 1), common);
    own.term += 1;
    node.write_rows(vec![TIMELINE.put(b"", &own)]).await.ok()?;
    mesh.cast(MeshMsg::Call(Box::new(move |mesh| mesh.epoch_declared(&own)))).ok()
}

/// Compares this node's journal with a replica of it. The result is `Some(None)` when they do not differ.
/// `ask` queries [`stamps`] at the node that has the replica, and `covered` what the replica covers.
///
/// # Errors
/// Returns `None` when there is no response, or when the journal cannot be read.
pub async fn compare<A, C>(
    node: &DataPlaneHandle,
    ask: impl Fn(Vec<Seq>) -> A,
    covered: impl Fn() -> C,
) -> Option<Option<Difference>>
where
    A: Future<Output = Option<Vec<Option<Stamp>>>>,
    C: Future<Output = Option<Covered>>,
{
    let DataPlaneHandle { env, reader: journal, progress, .. } = node;
    let tip = journal.epoch_of(Seq::END);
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
    let fork = match relation {
        Relation::Same => return Some(None),
        Relation::Ahead(head) => Fork { same: search.same(), other: head.next() },
        Relation::Parted { after, before } => Fork { same: after, other: before },
    };
    Some(Some(Difference { fork, is_ahead: matches!(relation, Relation::Ahead(_)), tip }))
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
