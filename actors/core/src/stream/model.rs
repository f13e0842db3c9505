//! A trained model is a stream whose results another process computes. This gives it the inputs of each result.
//!
//! Runs never revise the results of a model, and rules and windows read them as they read devices.

use std::collections::BTreeSet;

use super::{
    Computer, Lineage, Source, Stream, StreamSpec,
    computer::{Events, Needs},
    evaluate::events_of_panes,
};
use crate::{
    batch::{Batch, Run},
    plant::Plant,
    revision::Marks,
    time::Timestamp,
    value::Quality,
    window::Pane,
};

pub struct ModelStream {
    stream: Stream,
    /// In the order of a row.
    columns: Vec<String>,
    inputs: Vec<Box<str>>,
    computer: Computer,
}

/// The inputs of one result.
#[derive(Debug, Default, PartialEq)]
pub struct ModelRow {
    /// The device that gets the result.
    pub device: String,
    pub time: Timestamp,
    pub inputs: Vec<f32>,
}

impl ModelStream {
    /// `devices` are patterns of devices, or of the keys of the window's panes.
    pub fn new(name: &str, devices: &[String], window: Option<&str>, columns: &[String]) -> ModelStream {
        let from = Source { devices: devices.to_vec(), window: window.map(str::to_owned), ..Source::default() };
        let spec = StreamSpec { from, into: Some(format!("{name}.{{device}}")), ..StreamSpec::default() };
        let inputs = BTreeSet::from_iter(columns.iter().map(|column| Box::from(column.as_str())));
        ModelStream {
            stream: Stream::of(name.to_owned(), spec, None, Vec::new()),
            columns: columns.to_vec(),
            inputs: inputs.into_iter().collect(),
            computer: Computer::default(),
        }
    }

    pub fn lineage(&self) -> Lineage {
        self.stream.lineage()
    }

    /// The rows for the events that count. Batches must come in the order of their commits.
    pub fn rows_of_events(&mut self, plant: &Plant, batch: &Batch, counts: &dyn Fn(usize) -> bool) -> Vec<ModelRow> {
        let runs = batch.runs().iter().filter(|run| self.reads(plant, batch.device(run))).collect();
        self.rows(plant, batch, runs, counts)
    }

    /// A row has the time at which its pane starts.
    pub fn rows_of_panes(&mut self, plant: &Plant, panes: &[Pane]) -> Vec<ModelRow> {
        let own = panes.iter().filter(|pane| self.stream.spec.from.window.as_deref() == Some(&pane.window));
        let batches = events_of_panes(&self.inputs.iter().map(|input| &**input).collect(), own, |pane| pane.start);
        let mut rows = Vec::new();
        let width = self.inputs.len();
        for batch in batches.iter().filter(|batch| batch.columns.len() == width) {
            let runs = batch.runs().iter().filter(|run| self.has_source(batch.device(run))).collect();
            let is_complete = |row| batch.columns.iter().all(|column| column.is_present(row));
            rows.extend(self.rows(plant, batch, runs, &is_complete));
        }
        rows
    }

    /// It reads the results of a stream only if one of its patterns begins with the stream's prefix.
    fn reads(&self, plant: &Plant, device: &str) -> bool {
        let is_named = |prefix: &str| self.stream.spec.from.devices.iter().any(|pattern| pattern.starts_with(prefix));
        let prefix = plant.streams.producer_of(device).and_then(|producer| producer.spec.prefix());
        self.has_source(device) && prefix.is_none_or(is_named)
    }

    /// Its own results never become its inputs, also not through other models and streams.
    fn has_source(&self, name: &str) -> bool {
        self.stream.has_key(name) && name.rsplit('.').skip(1).all(|part| part != self.stream.name)
    }

    fn rows(&mut self, plant: &Plant, batch: &Batch, runs: Vec<&Run>, counts: &dyn Fn(usize) -> bool) -> Vec<ModelRow> {
        let ModelStream { stream, columns, inputs, computer } = self;
        let needs = Needs { key: "", inputs, triggers: inputs.iter().map(|input| &**input).collect() };
        let events = Events { batch, runs, is_accepted: counts, type_of: &|_| "" };
        let mut rows = Vec::new();
        computer.each_due(plant, stream, &needs, &events, &mut |event, last| {
            let value = |column: &String| Some(event.value(column).or_else(|| last(column))?.as_f64()? as f32);
            let values = columns.iter().map(value).collect::<Option<_>>();
            if let Some(inputs) = values.filter(|_| batch.quality_of(event.row) != Quality::Bad) {
                let source = if event.device.is_empty() { "all" } else { event.device };
                rows.push(ModelRow { device: stream.result_device(source), time: event.time, inputs });
            }
        });
        computer.take_marks(&mut Marks::default());
        rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{batch::BatchBuilder, value::Value};

    fn model() -> ModelStream {
        ModelStream::new("faults", &["*".to_owned()], None, &["vibration", "load"].map(str::to_owned))
    }

    fn event(device: &str, ms: i64, cells: &[(&str, f64)], quality: Quality) -> Batch {
        let mut builder = BatchBuilder::default();
        builder.begin(device);
        builder.time(Timestamp::from_millis(ms));
        builder.quality(quality);
        cells.iter().for_each(|(metric, value)| _ = builder.cell(metric, Value::F64(*value)));
        builder.end();
        builder.finish().remove(0)
    }

    #[test]
    fn an_input_that_an_event_lacks_has_its_last_good_value() {
        let mut model = model();
        let mut row = |ms, metric, quality| {
            let batch = event("press", ms, &[(metric, ms as f64)], quality);
            model.rows_of_events(&Plant::default(), &batch, &|_| true).pop().map(|row| row.inputs)
        };
        assert_eq!(row(1, "load", Quality::Good), None);
        assert_eq!(row(2, "vibration", Quality::Good), Some(vec![2.0, 1.0]));
        assert_eq!(row(3, "load", Quality::Bad), None);
        assert_eq!(row(4, "vibration", Quality::Good), None);
        assert_eq!(row(5, "load", Quality::Good), Some(vec![4.0, 5.0]));
    }

    #[test]
    fn a_model_does_not_read_its_own_results() {
        let devices = |device: &str| {
            let batch = event(device, 1, &[("load", 1.0), ("vibration", 2.0)], Quality::Good);
            let rows = model().rows_of_events(&Plant::default(), &batch, &|_| true);
            Vec::from_iter(rows.into_iter().map(|row| row.device))
        };
        assert_eq!(devices("other.press"), ["faults.other.press"]);
        assert_eq!(devices("other.faults.press"), [""; 0]);
    }
}
