//! The metrics of a journal, and their units.

use std::collections::BTreeSet;

use millpond_core::{batch::Metric, block, ranges::RangeSet, record::Class};
use millpond_query::{ApiError, MetricUnits};
use millpond_store::Reader;

use super::read::{newest, unreadable};

/// Number of records that are searched for a unit, for which a notification waits.
const NAMING_RECORDS_MAX: usize = 64;

/// The metrics of a journal, with the units that came with their values.
///
/// # Errors
/// When the journal cannot be read.
pub fn metric_units(reader: &Reader) -> Result<MetricUnits, ApiError> {
    let mut found = MetricUnits::new();
    let mut see = |metric: &Metric| {
        let unit = Some(metric.unit.to_string()).filter(|unit| !unit.is_empty());
        found.entry(metric.name.to_string()).or_default().extend(unit);
    };
    reader.search(None, &RangeSet::default()).and_then(|search| search.metrics(&mut see)).map_err(unreadable)?;
    Ok(found)
}

/// The unit in which a device has last sent a metric. For a device without such a value in the newest records, or the
/// key of a pane, it is the unit of that metric if all devices use the same. Empty when it is unknown.
///
/// # Errors
/// When the journal cannot be read.
pub fn unit_of(reader: &Reader, device: &str, metric: &str) -> Result<String, ApiError> {
    let mut own = None;
    let mut of_all = BTreeSet::new();
    let mut read = 0;
    let mut decoder = block::Decoder::new();
    newest(reader, Class::Raw, |row| {
        if let Ok(batch) = decoder.decode(row.payload)
            && let Some(at) = batch.shape.position(metric)
        {
            let unit = batch.shape.metrics()[at].unit.to_string();
            own = batch.runs().iter().any(|run| batch.device(run) == device).then(|| unit.clone());
            of_all.insert(unit);
        }
        read += 1;
        own.is_none() && read < NAMING_RECORDS_MAX
    })?;
    Ok(own.or(of_all.pop_first().filter(|_| of_all.is_empty())).unwrap_or_default())
}
