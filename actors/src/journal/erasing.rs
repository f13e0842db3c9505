//! Erases [forgotten](millpond_core::forgotten) devices from journals. The store does that for events and their
//! aggregates, and this module knows the results.

use millpond_core::{
    content::{self, Content},
    forgotten::Coverage,
    record::{self, Homecoming, RecordKind},
    time::{Span, Timestamp},
    window::encode_panes,
};
use millpond_mesh::twins::REPORTS;
use millpond_store::{Reader, RecordRef, history::Eraser};

/// Records may still arrive, from a device or from a node that was away. So passes repeat.
pub const AGAIN_AFTER: Span = Span::from_secs(300);

pub fn eraser(reader: Reader) -> Eraser {
    Eraser::new(reader, without_forgotten)
}

fn without_forgotten(coverage: Coverage<'_>, record: &RecordRef<'_>) -> Option<Vec<u8>> {
    let written = Timestamp::from_millis(record.hlc.wall_ms());
    match record.kind {
        RecordKind::Panes => {
            let panes = others(&content::PANES, record, |pane| coverage.covers_pane(pane))?;
            Some(if panes.is_empty() { record::encode(&panes) } else { encode_panes(&panes) })
        }
        RecordKind::Alerts => {
            others(&content::ALERTS, record, |alert| coverage.covers_alert(alert)).map(|alerts| record::encode(&alerts))
        }
        RecordKind::Late => others(&content::LATE, record, |late| coverage.covers(&late.device, late.time))
            .map(|late| record::encode(&late)),
        RecordKind::Twin => others(&REPORTS, record, |(device, reported)| {
            coverage.covers(device, reported.latest().map_or(written, |at| Timestamp::from_millis(at.hlc.wall_ms())))
        })
        .map(|reports| record::encode(&reports)),
        // Peers count the moves of a device, so only what its rules knew is erased.
        RecordKind::Homes => {
            let mut homes = content::HOMECOMINGS.of(record.kind, record.payload).ok()?;
            let erase = |Homecoming { device, rules, .. }: &mut Homecoming| {
                rules.take_if(|(time, _)| coverage.covers(device, *time))
            };
            (homes.iter_mut().filter_map(erase).count() > 0).then(|| record::encode(&homes))
        }
        RecordKind::Events | RecordKind::DropRange | RecordKind::LeftOut | RecordKind::Corrected => None,
    }
}

/// `None` if no item is covered.
fn others<T>(content: &Content<T>, record: &RecordRef<'_>, is_covered: impl Fn(&T) -> bool) -> Option<Vec<T>> {
    let mut items = content.of(record.kind, record.payload).ok()?;
    let before = items.len();
    items.retain(|item| !is_covered(item));
    (items.len() < before).then_some(items)
}
