//! The readings of some devices, for their values at a time.

use crate::{
    batch::Batch,
    expr::Outcome,
    map::FixedMap,
    time::{Span, Timestamp},
    value::{Quality, Value},
};

/// In order of time. A bad reading has no value.
type Series = Vec<(Timestamp, Option<Outcome>)>;

/// By device and metric.
#[derive(Debug, Default)]
pub struct History {
    devices: FixedMap<String, Vec<(Box<str>, Series)>>,
    readings: usize,
}

impl History {
    /// The events of each device must come in the order of their times.
    pub fn add(&mut self, batch: &Batch) {
        for run in batch.runs() {
            let metrics = self.devices.entry(batch.device(run).to_owned()).or_default();
            for (metric, column) in batch.shape.metrics().iter().zip(&batch.columns) {
                let at = metrics.iter().position(|(name, _)| *name == metric.name).unwrap_or_else(|| {
                    metrics.push((metric.name.clone(), Series::new()));
                    metrics.len() - 1
                });
                for (row, value) in run.rows().filter_map(|row| Some((row, column.value(row)?))) {
                    let held = Outcome::held(value).filter(|_| batch.quality_of(row) != Quality::Bad);
                    metrics[at].1.push((batch.times[row], held));
                    self.readings += 1;
                }
            }
        }
    }

    pub fn readings(&self) -> usize {
        self.readings
    }

    /// The last reading up to a time, unless it is bad or `gap_max` has ended it.
    pub(super) fn at(&self, device: &str, metric: &str, time: Timestamp, gap_max: Option<Span>) -> Option<Value<'_>> {
        let (_, series) = self.devices.get(device)?.iter().find(|(name, _)| **name == *metric)?;
        let (since, value) = series[..series.partition_point(|(since, _)| *since <= time)].last()?;
        value.as_ref().filter(|_| gap_max.is_none_or(|gap| time.since(*since) <= gap)).map(Outcome::value)
    }
}
