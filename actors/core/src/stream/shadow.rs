//! A shadow stream stores nothing. Its results are compared with those of the stream that it may replace.

use std::{collections::BTreeMap, sync::Arc};

use super::{Stream, Streams};
use crate::{
    batch::Batch,
    rule::{Compared, SHADOW},
    time::Timestamp,
    value::Value,
};

impl Streams {
    pub fn shadows(&self) -> &[Arc<Stream>] {
        &self.shadows
    }
}

impl Stream {
    /// The name of the stream that a shadow may replace.
    pub fn replaced_name(&self) -> &str {
        self.name.strip_suffix(SHADOW).unwrap_or(&self.name)
    }
}

/// The results of a stream and of its shadow for the same events.
#[derive(Default)]
pub struct Comparison<'a> {
    /// By source and time: the metrics of the stream, and those of the shadow.
    results: BTreeMap<(&'a str, Timestamp), [Vec<(&'a str, Value<'a>)>; 2]>,
}

impl<'a> Comparison<'a> {
    pub fn add(&mut self, stream: &Stream, results: &'a Batch) {
        let prefix = stream.spec.prefix().unwrap_or_default();
        for run in results.runs() {
            let source = results.device(run).strip_prefix(prefix).unwrap_or_default();
            for row in run.rows() {
                let columns = results.shape.metrics().iter().zip(&results.columns);
                let cells = columns.filter_map(|(metric, column)| Some((&*metric.name, column.value(row)?)));
                let both = self.results.entry((source, results.times[row])).or_default();
                both[usize::from(stream.spec.shadow)].extend(cells);
            }
        }
    }

    /// A result with other values counts as one that only the stream has, and one that only the shadow has.
    pub fn count_into(self, counts: &mut Compared) {
        for mut both in self.results.into_values() {
            both.iter_mut().for_each(|cells| cells.sort_by_key(|(metric, _)| *metric));
            let [old, new] = both;
            let differs = old != new;
            counts.old += u64::from(!old.is_empty());
            counts.new += u64::from(!new.is_empty());
            counts.only_old += u64::from(differs && !old.is_empty());
            counts.only_new += u64::from(differs && !new.is_empty());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{batch::BatchBuilder, plant::PlantSpec};

    fn results(device: &str, values: &[(i64, f64)]) -> Batch {
        let mut builder = BatchBuilder::default();
        for (ms, value) in values {
            builder.begin(device);
            builder.time(Timestamp::from_millis(*ms));
            builder.cell("y", Value::F64(*value));
            builder.end();
        }
        builder.finish().remove(0)
    }

    #[test]
    fn a_shadow_does_not_run_and_its_results_are_compared_by_source_and_time() {
        let specs = serde_json::json!([
            { "name": "s", "set": { "y": "x" }, "into": "a.{device}" },
            { "name": "s--shadow", "set": { "y": "x" }, "into": "b.{device}", "shadow": true },
        ]);
        let plant = PlantSpec { streams: serde_json::from_value(specs).unwrap(), ..PlantSpec::default() };
        let streams = Streams::new(&plant, &[]);
        let ([old], [shadow]) = (streams.all(), streams.shadows()) else { panic!("{streams:?}") };
        assert_eq!(shadow.replaced_name(), old.name);

        let of_old = results("a.press", &[(1, 1.0), (2, 2.0), (3, 3.0)]);
        let of_shadow = results("b.press", &[(1, 1.0), (2, 5.0)]);
        let mut comparison = Comparison::default();
        comparison.add(old, &of_old);
        comparison.add(shadow, &of_shadow);
        let mut counts = Compared::default();
        comparison.count_into(&mut counts);
        assert_eq!(counts, Compared { old: 3, new: 2, only_old: 2, only_new: 1 });
    }
}
