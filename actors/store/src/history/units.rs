//! The units of the numbers in a rollup's aggregates. It has a table for each metric and unit, and a row for each device.
//! Its two columns have the first and the last time at which the device has sent that unit.

use std::collections::BTreeMap;

use millpond_core::batch::Metric;

use super::{
    columns::{Columns, Extent, Kind, Writer, named},
    numbers::encode_integers,
};
use crate::fault::Fault;

/// The unit in the label of a table of aggregates whose metric has tables of units.
pub(super) const LISTED: &str = "*";

/// Of one metric, by unit and device.
#[derive(Default)]
pub(super) struct Units(BTreeMap<String, BTreeMap<String, (i64, i64)>>);

impl Units {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn add(&mut self, device: &str, unit: &str, (first, last): (i64, i64)) {
        if !unit.is_empty() {
            let times = self.0.entry(unit.to_owned()).or_default().entry(device.to_owned()).or_insert((first, last));
            *times = (times.0.min(first), times.1.max(last));
        }
    }

    pub fn write(self, writer: &mut Writer, metric: &str) {
        for (unit, devices) in self.0 {
            let rows = Vec::from_iter(devices.values().copied());
            let devices = Vec::from_iter(devices.keys().map(|device| (device.as_str(), 1)));
            let encode = |some: std::ops::Range<usize>| {
                let (firsts, lasts): (Vec<i64>, Vec<i64>) = rows[some].iter().copied().unzip();
                vec![encode_integers(&firsts), encode_integers(&lasts)]
            };
            writer.rows(&devices, 0, |row| rows[row], encode);
            writer.end_table(Kind::Units, &Metric { unit: unit.into(), ..named(metric) });
        }
    }
}

/// Shows `see` each device with a unit and its times.
pub(super) fn read(
    columns: &Columns<'_>,
    metric: &str,
    wants_page: &dyn Fn(&Extent<'_>) -> bool,
    mut see: impl FnMut(&str, &str, (i64, i64)),
) -> Result<(), Fault> {
    for table in columns.tables(Kind::Units, Some(metric))? {
        for page in columns.pages(&table, wants_page)? {
            let firsts = columns.integers(&page, 0)?;
            let lasts = columns.integers(&page, 1)?;
            for (device, rows) in columns.devices(&page)?.iter() {
                rows.for_each(|row| see(device, &table.metric.unit, (firsts[row], lasts[row])));
            }
        }
    }
    Ok(())
}
