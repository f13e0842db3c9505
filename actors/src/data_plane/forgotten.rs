//! Erases what a node has of [forgotten](millpond_core::forgotten) devices outside its journals.

use millpond_core::{
    correction,
    correction::Entry,
    forgotten::{Forgotten, Position, Tombstone},
    plant::clock::Date,
};
use millpond_plant::ledger::{Packed, Row, Stamp, Stamps};
use millpond_query::{ApiError, budget::Meter};

use super::dead_letters::each_dead_letter;
use crate::{DataPlaneHandle, journal::Work};

impl DataPlaneHandle {
    /// Where the node's journal ends. `None` while it is empty.
    pub fn position(&self) -> Option<Position> {
        Position::new(&self.reader.timeline()?, self.progress.head())
    }

    /// Erases alerts and dead letters, which a node has only of its own site.
    ///
    /// # Errors
    /// When the store cannot be read or written.
    pub async fn erase_alerts_and_letters(&self, forgotten: &Forgotten) -> Result<(), ApiError> {
        let of_alerts = forgotten.clone();
        self.ask_alerts(move |alerts, _, effects| alerts.erase(&of_alerts, effects)).await?;
        let forgotten = forgotten.clone();
        let letters = self.read(move |reader| {
            let mut covered = Vec::new();
            each_dead_letter(reader, 0, |id, letter| {
                if forgotten.by_time().covers(&letter.device, letter.received) {
                    covered.push(id);
                }
                true
            })?;
            Ok(covered)
        });
        let work = Work { forget_dead_letters: letters.await?, ..Work::default() };
        let is_stored = work.forget_dead_letters.is_empty() || self.commit_work(work).await;
        is_stored.then_some(()).ok_or_else(|| ApiError::Failed("the disk is full or has failed".to_owned()))
    }

    /// The node's own site has an empty name.
    ///
    /// # Errors
    /// When the store cannot be written.
    pub async fn erase_corrections(&self, site: &str, forgotten: &Forgotten) -> Result<(), ApiError> {
        let mut rows = Vec::new();
        for (made, _) in self.site.rows.corrections().of(site).all() {
            if forgotten.by_time().covers_correction(made) {
                rows.push(correction::Row { site: site.to_owned(), entry: Entry::Erased { id: made.id.clone() } });
            }
        }
        for row in self.site.rows.corrections().of(site).revisions().all() {
            if forgotten.by_time().covers_revision(row) {
                rows.push(correction::Row { site: site.to_owned(), entry: Entry::Erased { id: row.id.clone() } });
            }
        }
        if rows.is_empty() { Ok(()) } else { self.store_corrections(rows).await }
    }

    /// Erases the stored shifts and stops of one machine. The node's own site has an empty name.
    ///
    /// # Errors
    /// When the store cannot be read or written.
    pub async fn erase_days(&self, site: &str, stone: &Tombstone) -> Result<(), ApiError> {
        let Tombstone { device: machine, until, .. } = stone;
        let days = dates(self.site.rows.ledger().stamps(site), stone);
        let with_stops = dates(self.site.rows.ledger().stamps_of_stops(site), stone);
        let mut rows = Vec::new();
        for date in days {
            let stored = self.days(site, machine, date..=date, Meter::default()).await?;
            let Some(kept) = stored.first().and_then(|packed| packed.day_after(*until)) else { continue };
            rows.push(Row::Day(kept.superseding()));
            let monday = date.monday();
            if site.is_empty() && !self.weeks(machine, monday..=monday, Meter::default()).await?.is_empty() {
                rows.push(Row::Week(Packed::erased(site, machine, monday)));
            }
        }
        for date in with_stops {
            if let Some(kept) = self.stops(site, machine, date).await?.and_then(|packed| packed.stops_after(*until)) {
                rows.push(Row::Stops(kept.superseding()));
            }
        }
        if rows.is_empty() { Ok(()) } else { self.store_plant(rows).await }
    }
}

/// The dates whose rows may have something that a tombstone covers.
fn dates(stamps: &Stamps, stone: &Tombstone) -> Vec<Date> {
    let stored = stamps.get(&stone.device).into_iter().flatten().filter(|(_, stamp)| **stamp != Stamp::ERASED);
    stored.map(|(date, _)| *date).filter(|date| millpond_plant::erasing::may_begin_by(*date, stone.until)).collect()
}
