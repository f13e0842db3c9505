//! Where a journal ends that continues with a new incarnation, at a format level without epochs.

use std::ops::ControlFlow;

use millpond_actors::DataPlaneHandle;
use millpond_core::{
    ids::Seq,
    record::{Class, Hlc},
};
use millpond_proto::lineage::Fork;
use millpond_store::{ReadError, Reader};

use super::Difference;

/// The last record that this node's journal has in common with a replica. `None` when the journal cannot be read.
pub async fn last_common(node: &DataPlaneHandle, difference: Option<Difference>) -> Option<Seq> {
    let Some(Difference { fork: Fork { same, other }, is_ahead, beyond, .. }) = difference else {
        return Some(node.progress.head());
    };
    let reader = node.reader.clone();
    if !is_ahead {
        return node.env.unblock(move || before_start(&reader, same, other)).await?.ok();
    }
    // The disk can only be replaced while the program is not running.
    let last = Seq(other.0 - 1).min(node.progress.started_with());
    let Some(beyond) = beyond else { return Some(last) };
    node.env.unblock(move || last_before(&reader, same, last, beyond)).await?.ok()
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
fn before_start(journal: &Reader, after: Seq, before: Seq) -> Result<Seq, ReadError> {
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
