//! Reads previously published merged panes from this node's journal.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    ops::ControlFlow,
};

use millpond_core::{
    ids::Seq,
    record::{Class, RecordKind},
    time::{Span, Timestamp},
    window::{Pane, decode_panes},
};
use millpond_store::{ReadError, Reader};

/// No window is longer than this, so a pane is published at most this long before its end.
const AHEAD_MAX: Span = Span::from_secs(367 * 86_400);

/// The last published pane of one name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Said {
    pub window: String,
    /// Includes the tenant.
    pub key: String,
    pub start: Timestamp,
    pub end: Timestamp,
    pub revision: u32,
    pub digest: u64,
    pub open: bool,
}

/// Returns the merged panes in this node's journal that end at `since` or later. Records that are older than `since` by
/// more than the longest window are not read.
///
/// # Errors
/// When the journal cannot be read.
pub fn published(reader: &Reader, since: Timestamp) -> Result<Vec<Said>, ReadError> {
    let written = since.as_millis().saturating_sub(AHEAD_MAX.as_millis());
    let mut found: BTreeMap<(String, String, Timestamp, Timestamp), Said> = BTreeMap::new();
    let scanned = reader.scan_newest(Class::Pane, Seq(u64::MAX), |row| {
        if row.hlc.wall_ms() < written {
            return ControlFlow::Break(());
        }
        if row.kind == RecordKind::Panes && row.max_time >= since {
            let panes = decode_panes(row.payload).unwrap_or_default();
            for pane in panes.into_iter().rev().filter(|pane| pane.merged && pane.end >= since) {
                let (revision, digest, open) = (pane.revision, pane.digest(), pane.open);
                let Pane { window, key, start, end, .. } = pane;
                let name = (window.clone(), key.clone(), start, end);
                let said = Said { window, key, start, end, revision, digest, open };
                match found.entry(name) {
                    Entry::Occupied(mut known) if known.get().revision < revision => drop(known.insert(said)),
                    Entry::Occupied(_) => {}
                    Entry::Vacant(free) => drop(free.insert(said)),
                }
            }
        }
        ControlFlow::Continue(())
    });
    scanned?;
    Ok(found.into_values().collect())
}
