//! Searches find what the records have, whether they read records, segments or rollups.

use std::{collections::BTreeMap, ops::Range};

use millpond_core::{
    batch::Batch,
    ranges::RangeSet,
    readings::{Aggregate, Part, Run, Sink},
    time::Span,
    value::Quality,
};
use millpond_store::{ReadError, Reader, history::Steps};

use super::tally::Tally;

/// How many numbers of one metric each device has: the first metric that was met.
#[derive(Debug, Default)]
pub struct Counts {
    metric: Option<Box<str>>,
    by_device: BTreeMap<String, u64>,
}

/// How searches differ from the records.
#[derive(Debug, Default)]
pub struct Searched {
    pub fewer: Tally,
    pub more: Tally,
}

impl Counts {
    pub fn add(&mut self, batch: &Batch) {
        self.metric = self.metric.take().or_else(|| batch.shape.metrics().first().map(|metric| metric.name.clone()));
        let Some(at) = self.metric.as_ref().and_then(|metric| batch.shape.position(metric)) else { return };
        let number = |row| batch.columns[at].value(row)?.as_f64().filter(|number| !number.is_nan());
        for run in batch.runs() {
            let rows = run.rows().filter(|row| number(*row).is_some() && batch.quality_of(*row) != Quality::Bad);
            self.count(batch.device(run), rows.count() as u64);
        }
    }

    fn count(&mut self, device: &str, more: u64) {
        *self.by_device.entry(device.to_owned()).or_default() += more;
    }

    /// Searches skip up to `excluded` events, and aggregates may still have up to `deleted` ones.
    pub fn compare(&self, reader: &Reader, excluded: u64, deleted: u64) -> Result<Searched, ReadError> {
        let (mut searched, metric) = (Searched::default(), self.metric.as_deref().unwrap_or_default());
        for seconds in [None, Some(7), Some(300), Some(3600)] {
            let steps = seconds.map(|seconds| Steps { length: Some(Span::from_secs(seconds)), part: Part::Count });
            let mut found = Counts::default();
            reader.search(None, &RangeSet::default())?.metric(metric, steps, &mut found)?;
            let (fewer, more) = (self.beyond(&found), found.beyond(self));
            if fewer > excluded {
                searched.fewer.add(|| format!("{fewer} of {metric}, in steps of {seconds:?} s"));
            }
            if more > steps.map_or(0, |_| deleted) {
                searched.more.add(|| format!("{more} of {metric}, in steps of {seconds:?} s"));
            }
        }
        Ok(searched)
    }

    fn beyond(&self, other: &Counts) -> u64 {
        self.by_device
            .iter()
            .map(|(device, count)| count.saturating_sub(*other.by_device.get(device).unwrap_or(&0)))
            .sum()
    }
}

impl Sink for Counts {
    fn range(&self) -> Range<i64> {
        i64::MIN..i64::MAX
    }

    fn run(&mut self, run: &Run<'_>) {
        self.count(run.device, (0..run.times.len()).filter_map(|row| run.number(row)).count() as u64);
    }

    fn aggregates(&mut self, device: &str, some: &[Aggregate]) {
        self.count(device, some.iter().map(|one| one.count).sum());
    }
}
