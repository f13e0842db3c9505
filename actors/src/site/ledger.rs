//! Stores and reads the [rows of the plant](millpond_plant::ledger).

use std::ops::{ControlFlow, RangeInclusive};

use millpond_core::plant::clock::Date;
use millpond_plant::ledger::{Packed, Row, day_key, stops_key, week_key};
use millpond_query::{ApiError, budget::Meter};

use super::rows::{PLANT, put_plant};
use crate::{DataPlaneHandle, journal::read::unreadable};

/// A day takes about so many times its stored size when it is decoded too.
const DECODED: usize = 4;

impl DataPlaneHandle {
    /// Joins rows with the stored ones.
    ///
    /// # Errors
    /// When they are not on disk.
    pub async fn store_plant(&self, rows: Vec<Row>) -> Result<(), ApiError> {
        self.store_rows(rows.iter().map(put_plant).collect()).await
    }

    /// The stored days of a machine, in order. The node's own site has an empty name.
    ///
    /// # Errors
    /// When the store cannot be read, or the meter's limit is reached.
    pub async fn days(
        &self,
        site: &str,
        machine: &str,
        dates: RangeInclusive<Date>,
        meter: Meter,
    ) -> Result<Vec<Packed>, ApiError> {
        self.packed(day_key(site, machine, *dates.start()), day_key(site, machine, *dates.end()), meter).await
    }

    /// The same for the weeks that begin on these days.
    ///
    /// # Errors
    /// When the store cannot be read, or the meter's limit is reached.
    pub async fn weeks(
        &self,
        machine: &str,
        dates: RangeInclusive<Date>,
        meter: Meter,
    ) -> Result<Vec<Packed>, ApiError> {
        self.packed(week_key(machine, *dates.start()), week_key(machine, *dates.end()), meter).await
    }

    async fn packed(&self, first: Vec<u8>, last: Vec<u8>, meter: Meter) -> Result<Vec<Packed>, ApiError> {
        self.read(move |reader| {
            let mut days = Vec::new();
            let mut charged = Ok(());
            let read = PLANT.range(reader, &first, |key, row| match row {
                Row::Day(day) | Row::Week(day) if key <= &last[..] && charged.is_ok() => {
                    charged = meter.add(DECODED * day.bytes.len());
                    days.push(day);
                    ControlFlow::Continue(())
                }
                _ => ControlFlow::Break(()),
            });
            read.map_err(unreadable)?;
            charged?;
            Ok(days)
        })
        .await
    }

    /// # Errors
    /// When the store cannot be read.
    pub async fn stops(&self, site: &str, machine: &str, date: Date) -> Result<Option<Packed>, ApiError> {
        let key = stops_key(site, machine, date);
        let row = self.read(move |reader| PLANT.get(reader, &key).map_err(unreadable)).await?;
        Ok(if let Some(Row::Stops(stops)) = row { Some(stops) } else { None })
    }
}
