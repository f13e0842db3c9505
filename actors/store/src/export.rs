//! Reads the whole journal in order.

use std::{collections::VecDeque, ops::ControlFlow};

use millpond_core::{ids::Seq, record::Class};

use crate::{ReadError, Reader, layout::RecordRef};

/// About so much of each class is in memory.
const LANE_BYTES: u64 = 256 << 10;

/// Calls `each` with the records of all classes, starting at `from`, in the order of their sequence numbers, until it
/// breaks. All are read from the same commit.
pub fn export(
    reader: &Reader,
    from: Seq,
    mut each: impl FnMut(RecordRef<'_>) -> ControlFlow<()>,
) -> Result<(), ReadError> {
    let reader = reader.snapshot()?;
    let mut lanes = Class::ALL.map(|_| Lane::new());
    for class in Class::ALL {
        fill(&mut lanes[class as usize], &reader, class, from)?;
    }
    while let Some(lane) = lanes.iter_mut().min_by_key(|lane| lane.front().map_or(u64::MAX, |(head, _)| head.seq.0))
        && let Some((head, payload)) = lane.pop_front()
        && each(RecordRef { payload: &payload, ..head }).is_continue()
    {
        if lane.is_empty() {
            fill(lane, &reader, head.kind.class(), head.seq.next())?;
        }
    }
    Ok(())
}

/// The next records of a class, with their payloads.
type Lane = VecDeque<(RecordRef<'static>, Vec<u8>)>;

fn fill(lane: &mut Lane, reader: &Reader, class: Class, from: Seq) -> Result<(), ReadError> {
    let mut bytes = 0;
    let read = reader.scan(class, from, |record| {
        lane.push_back((RecordRef { payload: &[], ..record }, record.payload.to_vec()));
        bytes += record.stored_bytes();
        if bytes < LANE_BYTES { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    // The records before a damaged value are exported. The next call meets it again.
    if lane.is_empty() { read } else { Ok(()) }
}
