//! Finds the rows of one payload that would mix two series: they have one device, time and metric, and a key such as `meter`
//! tells them apart.

use std::collections::BTreeMap;

use millpond_core::time::Timestamp;

use crate::{PayloadError, name::shown};

const KEYS: [&str; 11] = [
    "unit",
    "meter",
    "meter_id",
    "meterId",
    "metric_name",
    "metricName",
    "entity_id",
    "entityId",
    "path",
    "tag_path",
    "tagPath",
];

/// The value that such a key had first.
#[derive(Debug, Default)]
pub(super) struct SeriesKeys(BTreeMap<Place, String>);

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub device: String,
    pub time: Timestamp,
    pub metric: String,
    pub key: String,
}

pub(super) fn is_series_key(name: &str) -> bool {
    let last = name.rsplit_once('.').map_or(name, |(_, last)| last);
    KEYS.iter().any(|key| last.eq_ignore_ascii_case(key))
}

impl SeriesKeys {
    pub fn check(&mut self, place: Place, value: &str) -> Result<(), PayloadError> {
        let Some(first) = self.0.get(&place) else {
            self.0.insert(place, value.to_owned());
            return Ok(());
        };
        if first == value {
            return Ok(());
        }
        Err(PayloadError::malformed(format!(
            "{:?} has two values at one time, for the `{}` {:?} and {:?}, which would mix in one series; give each its own \
             device or metric",
            shown(&place.metric),
            shown(&place.key),
            shown(first),
            shown(value)
        )))
    }
}
