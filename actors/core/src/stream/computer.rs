//! Adds the results of streams without `into` to accepted events, before they are stored.
//!
//! An event gets a metric when it has one of the inputs. Other inputs have their last values, unless those are bad or
//! newer than the event, or have ended. An input that usually has the same time is waited for once. A value that the device
//! itself has sent is never replaced.

use std::{borrow::Cow, collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{Output, Stream, evaluate::passes};
use crate::{
    batch::{Batch, Column, ColumnValues, Metric, Run, Shape},
    description::placeholders::ATTRIBUTES,
    expr::{Earlier, EventView, Held, Outcome},
    limits::METRICS_PER_EVENT_MAX,
    plant::Plant,
    revision::{Marks, Reason, Task, Times, Work},
    signal::Turn,
    time::{Span, Timestamp},
    value::{Quality, Value},
};

/// A device that sends a computed metric itself is noted once in this time.
const OWN_VALUES_NOTED_FOR: Span = Span::from_secs(3600);

impl Stream {
    fn runs<'a>(&'a self, plant: &'a Plant, batch: &'a Batch) -> impl Iterator<Item = &'a Run> {
        batch.runs().iter().filter(|run| self.reads(plant, batch.device(run)))
    }
}

impl Output {
    /// Writes results, which are in the order of their rows.
    fn store(&self, batch: &mut Batch, results: &[(usize, Outcome)]) -> Result<(), String> {
        let known = batch.shape.position(&self.metric);
        let mut metrics = batch.shape.metrics().to_vec();
        let value_type = known.map_or(results[0].1.value().value_type(), |at| metrics[at].value_type);
        if results.iter().any(|(_, result)| result.value().value_type() != value_type) {
            return Err("its values have different types".into());
        } else if known.is_none() && metrics.len() >= METRICS_PER_EVENT_MAX {
            return Err(format!("the event already has {METRICS_PER_EVENT_MAX} metrics"));
        }
        let (mut column, mut results) =
            (Column { values: ColumnValues::of_type(value_type), present: None }, results.iter().peekable());
        for row in 0..batch.rows() {
            let result = results.next_if(|(of, _)| *of == row).map(|(_, result)| result.value());
            column.push(known.and_then(|at| batch.columns[at].value(row)).or(result));
        }
        if let Some(at) = known {
            batch.columns[at] = column;
        } else {
            metrics.push(Metric { name: self.metric.clone(), value_type, unit: self.unit.clone() });
            batch.shape = Arc::new(Shape::new(metrics));
            batch.columns.push(column);
        }
        Ok(())
    }
}

/// Remembers the last values of the inputs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Computer {
    /// By entry and device.
    held: BTreeMap<String, BTreeMap<String, Held>>,
    /// The same for the devices whose inputs arrive in separate events.
    #[serde(default)]
    turns: BTreeMap<String, BTreeMap<String, Turn>>,
    /// The first error of each stream, until it is taken.
    #[serde(skip)]
    errors: BTreeMap<String, String>,
    #[serde(skip)]
    marks: Marks,
    /// By stream and device, the times for which a mark says that the device sends the metric itself.
    #[serde(skip)]
    own_values: BTreeMap<(String, String), Times>,
}

/// What a [`Computer`] holds for one device, by entry.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Inputs(BTreeMap<String, (Held, Option<Turn>)>);

impl Computer {
    /// What follows a device to another node.
    pub fn hand_over(&self, device: &str) -> Inputs {
        let turn = |entry: &String| self.turns.get(entry)?.get(device).copied();
        let held = self.held.iter().filter_map(|(entry, devices)| Some((entry, devices.get(device)?)));
        Inputs(held.map(|(entry, held)| (entry.clone(), (held.clone(), turn(entry)))).collect())
    }

    /// Continues with the inputs that a device has sent to another node. Without them, those from here may have been
    /// replaced, and are forgotten.
    pub fn take_over(&mut self, device: &str, inputs: Option<Inputs>) {
        let Some(Inputs(entries)) = inputs else {
            self.held.values_mut().for_each(|devices| _ = devices.remove(device));
            return;
        };
        for (entry, (held, turn)) in entries {
            self.turns.entry(entry.clone()).or_default().extend(turn.map(|turn| (device.to_owned(), turn)));
            self.held.entry(entry).or_default().entry(device.to_owned()).or_default().join(held);
        }
    }

    /// The batch with the computed metrics of its accepted rows; `None` when it has none. `type_of` names the type of a device.
    pub fn extend<'a>(
        &mut self,
        plant: &Plant,
        batch: &Batch,
        is_accepted: &dyn Fn(usize) -> bool,
        type_of: &dyn Fn(&str) -> &'a str,
    ) -> Option<Batch> {
        let mut extended = None;
        for (stream, output) in plant.inline_outputs() {
            self.note_own_values(plant, stream, output, batch);
            let results =
                self.results(plant, (stream, output), extended.as_ref().unwrap_or(batch), is_accepted, type_of);
            if !results.is_empty()
                && let Err(error) = output.store(extended.get_or_insert_with(|| batch.clone()), &results)
            {
                self.errors.entry(stream.name.clone()).or_insert(error);
            }
        }
        extended
    }

    /// The first error of each stream since the last call.
    pub fn take_errors(&mut self) -> BTreeMap<String, String> {
        std::mem::take(&mut self.errors)
    }

    /// Adds the marks for the results that late events have made wrong.
    pub fn take_marks(&mut self, out: &mut Marks) {
        if !self.marks.is_empty() {
            out.extend(std::mem::take(&mut self.marks));
        }
    }

    /// A run cannot tell a device's own value from a result, so a mark keeps it away.
    fn note_own_values(&mut self, plant: &Plant, stream: &Stream, output: &Output, batch: &Batch) {
        let Some(column) = batch.shape.position(&output.metric).map(|at| &batch.columns[at]) else { return };
        for run in stream.runs(plant, batch).filter(|run| run.rows().any(|row| column.is_present(row))) {
            let device = batch.device(run);
            let (first, last) = batch.times_of(run);
            let key = (stream.name.clone(), device.to_owned());
            if self.own_values.get(&key).is_none_or(|noted| !noted.contains(first) || !noted.contains(last)) {
                let times = Times::new(first, last.saturating_add(OWN_VALUES_NOTED_FOR));
                self.marks.add(Task::of_stream(&stream.name, Work::Kept(Reason::OwnValues)), device, times);
                self.own_values.insert(key, times);
            }
        }
    }

    fn results<'a>(
        &mut self,
        plant: &Plant,
        (stream, output): (&Stream, &Output),
        batch: &Batch,
        is_accepted: &dyn Fn(usize) -> bool,
        type_of: &dyn Fn(&str) -> &'a str,
    ) -> Vec<(usize, Outcome)> {
        let mut results = Vec::new();
        let needs = Needs { key: &output.key, inputs: &output.inputs, triggers: output.triggers() };
        if !needs.concern(batch) {
            return results;
        }
        let binding = output.expr.bind(&batch.shape);
        let of_condition = stream.condition.as_ref().map(|condition| condition.bind(&batch.shape));
        let mut first_error = None;
        let events = Events { batch, runs: stream.runs(plant, batch).collect(), is_accepted, type_of };
        self.each_due(plant, stream, &needs, &events, &mut |event, last| {
            // The new closure has the shorter lifetime of the bindings.
            let last: Earlier<'_> = &|input| last(input);
            let passed = passes(stream.condition.as_ref().zip(of_condition.as_ref()), event, last);
            match passed.and_then(|passed| if passed { output.value(event, &binding, last) } else { Ok(None) }) {
                Ok(result) => results.extend(result.map(|result| (event.row, result))),
                Err(error) => _ = first_error.get_or_insert(error.message),
            }
        });
        if let Some(error) = first_error {
            self.errors.entry(stream.name.clone()).or_insert(error);
        }
        results
    }

    /// Calls `compute` for each event that gets a result, with the last values of what the event lacks.
    pub(super) fn each_due(
        &mut self,
        plant: &Plant,
        stream: &Stream,
        needs: &Needs<'_>,
        events: &Events<'_, '_>,
        compute: &mut dyn for<'e> FnMut(&'e EventView<'e>, Earlier<'e>),
    ) {
        let Events { batch, is_accepted, type_of, .. } = *events;
        let column = |input: &str| Some(&batch.columns[batch.shape.position(input)?]);
        let inputs = Vec::from_iter(needs.inputs.iter().filter_map(|input| column(input)));
        let triggers = Vec::from_iter(needs.triggers.iter().copied().filter_map(column));
        let devices = self.held.entry(needs.key.to_owned()).or_default();
        let turns = self.turns.entry(needs.key.to_owned()).or_default();
        let has = |columns: &[&Column], row| needs.inputs.is_empty() || columns.iter().any(|of| of.is_present(row));
        for run in events.runs.iter().filter(|run| run.rows().any(is_accepted)) {
            let device = batch.device(run);
            let held = devices.entry(device.to_owned()).or_default();
            let device_type = type_of(device);
            let attributes = &plant.description(device).attributes;
            for row in run.rows().filter(|row| is_accepted(*row) && has(&inputs, *row)) {
                let event = EventView { batch, row, device, device_type, time: batch.times[row] };
                let is_complete = inputs.iter().filter(|input| input.is_present(row)).count() == needs.inputs.len();
                if needs.inputs.len() > 1 && changes_results(needs.inputs, held, event.time, is_complete) {
                    self.marks.add(Task::of_stream(&stream.name, Work::Events), device, Times::at(event.time));
                }
                let waits = if is_complete {
                    turns.remove(device);
                    false
                } else {
                    let has_time =
                        |input: &str| event.value(input).is_some() || held.time_of(input) == Some(event.time);
                    let has_all = needs.inputs.iter().all(|input| has_time(input));
                    turns.entry(device.to_owned()).or_default().waits(event.time, has_all)
                };
                let last = |input: &str| match input.strip_prefix(ATTRIBUTES).filter(|_| !stream.is_computed_metric()) {
                    Some(name) => attributes.get(name).map(|text| Value::Text(text)),
                    None => held.at(input, event.time, plant.meaning(device, input).gap_max).map(Outcome::value),
                };
                if !waits && has(&triggers, row) {
                    compute(&event, &last);
                }
                let metrics = needs.inputs.iter().map(|input| &**input);
                held.take(metrics, &event, batch.quality_of(row) == Quality::Bad, true);
            }
        }
    }
}

/// What one result reads of the events of a device.
pub(super) struct Needs<'a> {
    /// The name under which the last values are held.
    pub key: &'a str,
    /// Without repetitions.
    pub inputs: &'a [Box<str>],
    /// An event gets the result if it has one of these.
    pub triggers: Vec<&'a str>,
}

impl Needs<'_> {
    pub fn concern(&self, batch: &Batch) -> bool {
        self.inputs.is_empty() || self.inputs.iter().any(|input| batch.shape.position(input).is_some())
    }
}

/// The events of a batch that a stream reads.
pub(super) struct Events<'a, 't> {
    pub batch: &'a Batch,
    pub runs: Vec<&'a Run>,
    pub is_accepted: &'a dyn Fn(usize) -> bool,
    pub type_of: &'a dyn Fn(&str) -> &'t str,
}

/// Whether an event is older than one that was computed without it, or lacks inputs that later ones have replaced.
fn changes_results(inputs: &[Box<str>], held: &Held, time: Timestamp, is_complete: bool) -> bool {
    let times = || inputs.iter().map(|input| held.time_of(input));
    let newest = times().max().flatten();
    newest > Some(time) && (!is_complete || times().any(|of| of != newest))
}

impl Plant {
    fn inline_outputs(&self) -> impl Iterator<Item = (&Stream, &Output)> {
        let inline = self.streams.all().iter().filter(|stream| stream.is_inline());
        inline.flat_map(|stream| stream.outputs.iter().map(move |output| (&**stream, output)))
    }

    /// Whether the node adds this metric to the events of a device.
    pub fn is_computed(&self, device: &str, metric: &str) -> bool {
        self.inline_outputs().any(|(stream, output)| *output.metric == *metric && stream.reads(self, device))
    }

    /// Stored events without their computed metrics, to compare them with events that a device sends again.
    pub fn as_sent<'a>(&self, stored: &'a Batch) -> Cow<'a, Batch> {
        let mut sent = Cow::Borrowed(stored);
        for (stream, output) in self.inline_outputs() {
            let Some(at) = stored.shape.position(&output.metric) else { continue };
            for run in stream.runs(self, stored) {
                sent.to_mut().columns[at].present.get_or_insert_with(|| vec![true; stored.rows()])[run.rows()]
                    .fill(false);
            }
        }
        sent
    }
}
