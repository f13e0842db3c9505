//! Where the entries of operators are. Each is a note in the site's logbook, and is written with the marks of the days that
//! it may revise.
//!
//! ```text
//! subject/device/key                   text       detail
//! stops/…/end-start                    reason
//! splits/…/time
//! products/…/reversed time             product
//! orders/…/reversed time               order      quantity
//! scrap/…/time-hash of its writer      pieces     reason
//! ```
//!
//! The product of an order is the one with the same time.

use millpond_actors::{DataPlaneHandle, site::logbook::Note};
use millpond_core::{forgotten::Forgotten, ids::device_hash, plant::clock::Date, time::Timestamp};
pub use millpond_plant::subjects::{ORDERS, PRODUCTS, REASONS, SCRAP, SPLITS};
use millpond_plant::{
    ledger::{Change, REACH, Row},
    subjects,
};
use millpond_query::ApiError;

use super::Floor;

pub struct Found {
    /// The name that the device had when it was written.
    pub device: String,
    pub key: String,
    pub note: Note,
}

pub fn key(ms: i64) -> String {
    format!("{:019}", ms.max(0))
}

/// Puts the newest first, so that the one in force is found at once.
pub fn reverse_key(ms: i64) -> String {
    key(i64::MAX - ms.max(0))
}

/// Those from a key on that are not removed, under all names of a device, in the order of their ends.
pub async fn read(
    floor: &Floor,
    subject: &str,
    device: &str,
    from: &str,
    is_last: impl Fn(&Note) -> bool + Clone + Send + Sync + 'static,
) -> Result<Vec<Found>, ApiError> {
    let mut all =
        read_with_removed(floor, subject, device, from, move |note| !note.is_removed && is_last(note)).await?;
    all.retain(|found| !found.note.is_removed);
    all.sort_by_key(|found| found.note.end);
    Ok(all)
}

/// Those with one key that are not removed. Each name of the device can have one.
pub async fn with_key(floor: &Floor, subject: &str, device: &str, key: &str) -> Result<Vec<Found>, ApiError> {
    let mut all = read_with_removed(floor, subject, device, key, |_| true).await?;
    all.retain(|found| found.key == key && !found.note.is_removed);
    Ok(all)
}

async fn read_with_removed(
    floor: &Floor,
    subject: &str,
    device: &str,
    from: &str,
    is_last: impl Fn(&Note) -> bool + Clone + Send + Sync + 'static,
) -> Result<Vec<Found>, ApiError> {
    let rows = &floor.plane.site.rows;
    let targets = rows.corrections().own().targets(device, Timestamp::MIN..Timestamp::MAX);
    let forgotten = rows.corrections().own().forgotten().clone();
    let former = targets.into_iter().filter(|target| target.device != device).map(|target| (target.device, target.end));
    let mut all = Vec::new();
    for (name, until) in Vec::from_iter([(device.to_owned(), Timestamp::MAX)].into_iter().chain(former)) {
        for (key, note) in floor.plane.notes_until(&format!("{subject}/{name}"), from, is_last.clone()).await? {
            if Timestamp::from_millis(note.start) < until && !note.is_forgotten(&name, &forgotten.by_time()) {
                all.push(Found { device: name.clone(), key, note });
            }
        }
    }
    Ok(all)
}

/// Replaces the entries for forgotten devices with removed ones that have no content. A deleted row would return from a peer.
pub async fn erase(plane: &DataPlaneHandle, forgotten: &Forgotten) -> Result<(), ApiError> {
    for device in forgotten.names() {
        let mut erased = Vec::new();
        for subject in subjects::ALL {
            for (key, note) in plane.notes_until(&format!("{subject}/{device}"), "", |_| false).await? {
                let Note { version, start, end, .. } = note;
                let empty = Note { version, start, end, is_removed: true, ..Note::default() };
                // The name of another device may continue this one with a slash.
                if note != empty && !key.contains('/') && note.is_forgotten(&device, &forgotten.by_time()) {
                    erased.push((format!("{subject}/{device}/{key}"), Note { version: version + 1, ..empty }));
                }
            }
        }
        if !erased.is_empty() {
            plane.write_notes(&erased, &[]).await?;
        }
    }
    Ok(())
}

/// A version with which a note replaces the one with its key, also when this node's clock is behind.
pub async fn next_version(floor: &Floor, subject: &str, device: &str, key: &str) -> Result<i64, ApiError> {
    let known = floor.plane.notes_until(&format!("{subject}/{device}"), key, |_| true).await?;
    let now = floor.plane.env.time().latest.as_millis();
    Ok(known.iter().fold(now, |version, (_, known)| version.max(known.version + 1)))
}

/// The notes have their whole keys. They may change the figures between two times.
pub async fn write(
    floor: &Floor,
    device: &str,
    notes: &[(String, Note)],
    start_ms: i64,
    end_ms: i64,
) -> Result<(), ApiError> {
    let now = floor.plane.env.time().latest;
    let first = Date::in_utc(Timestamp::from_millis(start_ms).max(now.saturating_sub(REACH)));
    let last = Date::in_utc(Timestamp::from_millis(end_ms.min(now.as_millis()))).max(first);
    let node = device_hash(&floor.plane.settings.now().name);
    let mark = |date| floor.plane.site.rows.ledger().mark(device, Change::Entry, date, node, now.0.unsigned_abs());
    let marks = Vec::from_iter((first.0..=last.0).map(|day| Row::Mark(mark(Date(day)))));
    floor.plane.write_notes(notes, &marks).await
}
