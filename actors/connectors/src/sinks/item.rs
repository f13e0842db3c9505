//! One event, pane or alert, as a sink gets it.

use millpond_core::{
    batch::Metric,
    record::Class,
    time::Timestamp,
    value::{Quality, Value},
};
use millpond_query::Json;

pub struct Item<'a> {
    pub key: &'a str,
    pub site: &'a str,
    pub class: Class,
    /// The device, or the key of the pane or alert.
    pub device: &'a str,
    /// The time of the event, the start of the pane, or the change of the alert.
    pub time: Timestamp,
    pub seq: Option<u64>,
    pub quality: Quality,
    /// A source has repeated the values of an event, which were not measured again.
    pub is_repeat: bool,
    /// The values of an event, by name.
    pub cells: &'a [(&'a Metric, Value<'a>)],
    /// A pane or an alert, as in the HTTP API.
    pub document: Option<&'a Json>,
    /// Whether it has its units. Without a choice, the format decides.
    pub units: Option<bool>,
}

impl Item<'_> {
    /// The metrics that have a unit, with it.
    pub fn units(&self, by_default: bool) -> impl Iterator<Item = (&str, &str)> {
        let cells = if self.units.unwrap_or(by_default) { self.cells } else { &[] };
        cells.iter().map(|(metric, _)| (&*metric.name, &*metric.unit)).filter(|(_, unit)| !unit.is_empty())
    }

    pub fn quality_name(&self) -> &'static str {
        ["good", "uncertain", "bad"][self.quality as usize]
    }
}
