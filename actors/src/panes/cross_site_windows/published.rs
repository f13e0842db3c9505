//! Reads previously published merged panes from this node's journal.

use std::ops::{ControlFlow, RangeInclusive};

use millpond_core::{
    content,
    ids::Seq,
    record::{Class, RecordKind},
    time::{Span, Timestamp},
    window::Pane,
};
use millpond_store::{ReadError, Reader};

/// No window is longer than this, so a pane is published at most this long before its end.
const AHEAD_MAX: Span = Span::from_secs(367 * 86_400);

/// Shows `see` the merged panes in this node's journal that end within `ends`, the last published one first. Records that
/// are older than these by more than the longest window are not read.
///
/// # Errors
/// When the journal cannot be read.
pub fn published(reader: &Reader, ends: RangeInclusive<Timestamp>, mut see: impl FnMut(Pane)) -> Result<(), ReadError> {
    let written = ends.start().as_millis().saturating_sub(AHEAD_MAX.as_millis());
    reader.scan_newest(Class::Pane, Seq(u64::MAX), |row| {
        if row.hlc.wall_ms() < written {
            return ControlFlow::Break(());
        }
        if row.kind == RecordKind::Panes && row.max_time >= *ends.start() && row.min_time <= *ends.end() {
            let panes = reader.decode_or_report(&content::PANES, &row);
            panes
                .into_iter()
                .rev()
                .filter(|pane| pane.merged && !pane.basis.role.is_of_site() && ends.contains(&pane.end))
                .for_each(&mut see);
        }
        ControlFlow::Continue(())
    })
}
