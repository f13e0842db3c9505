//! Computes the results of events that are stored.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use super::{Foreign, History, Lookup, Lookups, Output, Stream, foreign};
use crate::{
    batch::{Batch, BatchBuilder, Column},
    expr::{Binding, Earlier, EventView, Expr, ExprError, Outcome, Truth},
    limits::VALUE_BYTES_MAX,
    marks::Marks,
    plant::Plant,
    time::{Span, Timestamp},
    value::Value,
    window::Pane,
};

/// Collects results as events.
#[derive(Default)]
pub struct Results {
    builder: BatchBuilder,
    /// By device: the time of the last result whose event lacked an input, and the outputs that it has.
    partial: BTreeMap<String, (Timestamp, u64)>,
    pub count: usize,
    /// The first one.
    pub error: Option<String>,
}

/// The columns of a stream's expressions in one batch.
struct Bound<'a> {
    condition: Option<Binding>,
    outputs: Vec<BoundOutput<'a>>,
}

struct BoundOutput<'a> {
    output: &'a Output,
    binding: Binding,
    /// `None` when each event gets it.
    triggers: Option<Vec<&'a Column>>,
    inputs: Vec<Option<&'a Column>>,
}

impl Results {
    pub fn finish(&mut self) -> Vec<Batch> {
        self.builder.finish()
    }

    fn note<T>(&mut self, outcome: Result<T, ExprError>) -> Option<T> {
        outcome.map_err(|error| _ = self.error.get_or_insert(error.message)).ok()
    }

    /// Several events of one time can each have some of the inputs. They have one result together.
    fn is_new(&mut self, event: &EventView<'_>, output: usize) -> bool {
        let (time, outputs) = self.partial.entry(event.device.to_owned()).or_insert((event.time, 0));
        if *time != event.time {
            (*time, *outputs) = (event.time, 0);
        }
        let is_new = *outputs & 1 << output == 0;
        *outputs |= 1 << output;
        is_new
    }
}

impl BoundOutput<'_> {
    fn is_triggered(&self, row: usize) -> bool {
        self.triggers.as_ref().is_none_or(|columns| columns.iter().any(|column| column.is_present(row)))
    }

    fn is_partial(&self, row: usize) -> bool {
        !self.inputs.iter().all(|input| input.is_some_and(|column| column.is_present(row)))
    }
}

impl Stream {
    fn bind<'a>(&'a self, batch: &'a Batch) -> Bound<'a> {
        let column = |metric: &str| Some(&batch.columns[batch.shape.position(metric)?]);
        let bound = |output: &'a Output| {
            let triggers = output.triggers();
            BoundOutput {
                binding: output.expr.bind(&batch.shape),
                triggers: (!triggers.is_empty()).then(|| triggers.into_iter().filter_map(column).collect()),
                inputs: output.inputs.iter().map(|input| column(input)).collect(),
                output,
            }
        };
        Bound {
            condition: self.condition.as_ref().map(|condition| condition.bind(&batch.shape)),
            outputs: self.outputs.iter().map(bound).collect(),
        }
    }

    /// Whether a batch can have or change results.
    pub(super) fn concerns(&self, batch: &Batch) -> bool {
        self.outputs.iter().any(|output| output.inputs.is_empty())
            || self.passes_on()
            || self.inputs().any(|input| batch.shape.position(input).is_some())
    }

    /// Whether some of these events lack one of several metrics that are read together.
    pub fn has_partial(&self, batch: &Batch, rows: Range<usize>) -> bool {
        let lacks = |input: &str| match batch.shape.position(input) {
            Some(at) => {
                batch.columns[at].present.as_ref().is_some_and(|present| present[rows.clone()].contains(&false))
            }
            None => true,
        };
        let is_sent = |input: &str| batch.shape.position(input).is_some();
        if self.inputs_of_each_event().any(lacks) {
            return true;
        }
        let mut together = self.outputs.iter().map(|output| &output.inputs).filter(|inputs| inputs.len() > 1);
        together.any(|inputs| inputs.iter().any(|input| is_sent(input)) && inputs.iter().any(|input| lacks(input)))
    }

    /// Adds the results for the events of a batch at these times. `lookups` has the devices that count, and `history` their own
    /// readings and those of their joined devices.
    pub fn evaluate(
        &self,
        plant: &Plant,
        batch: &Batch,
        times: &Range<Timestamp>,
        (lookups, history): (&BTreeMap<String, Lookups>, &History),
        out: &mut Results,
    ) {
        let bound = self.bind(batch);
        let mut cells = Vec::new();
        for run in batch.runs() {
            let device = batch.device(run);
            let Some(lookups) = lookups.get(device) else { continue };
            let result_device = self.result_device(device);
            let device_type = plant.description(device).device_type.as_deref().unwrap_or_default();
            for row in run.rows().filter(|row| times.contains(&batch.times[*row])) {
                if !self.passes_on() && !bound.outputs.iter().any(|output| output.is_triggered(row)) {
                    continue;
                }
                let event = EventView { batch, row, device, device_type, time: batch.times[row] };
                let lookup = lookups.at(event.time);
                let earlier = |name: &str| self.value_of(name, plant, &event, lookup, history);
                if out.note(passes(self.condition.as_ref().zip(bound.condition.as_ref()), &event, &earlier))
                    != Some(true)
                {
                    continue;
                }
                cells.clear();
                for (at, output) in bound.outputs.iter().enumerate() {
                    if output.is_triggered(row) && (!output.is_partial(row) || out.is_new(&event, at)) {
                        let result = out.note(output.output.value(&event, &output.binding, &earlier)).flatten();
                        cells.extend(result.map(|result| (output.output, result)));
                    }
                }
                self.add_result(&result_device, &event, &cells, out);
            }
        }
    }

    fn add_result(&self, device: &str, event: &EventView<'_>, cells: &[(&Output, Outcome)], out: &mut Results) {
        let EventView { batch, row, time, .. } = *event;
        let is_passed_on = |name: &str| {
            self.passes_on()
                && !self.spec.set.contains_key(name)
                && self.spec.drop.iter().all(|dropped| dropped != name)
        };
        let columns = batch.shape.metrics().iter().zip(&batch.columns).filter(|(metric, _)| is_passed_on(&metric.name));
        let mut passed_on = columns.filter_map(|(metric, column)| Some((metric, column.value(row)?))).peekable();
        if cells.is_empty() && passed_on.peek().is_none() {
            return;
        }
        let marks = Marks::from(batch.quality_of(row));
        out.builder.begin(device);
        out.builder.time(time);
        out.builder.marks(if batch.marks_of(row).is_repeat() { marks.repeated() } else { marks });
        for (output, result) in cells {
            out.builder.cell_in(&output.metric, result.value(), &output.unit);
        }
        for (metric, value) in passed_on {
            out.builder.cell_in(&metric.name, value, &metric.unit);
        }
        out.builder.end();
        out.count += 1;
    }

    /// What a name stands for that the event lacks.
    fn value_of<'a>(
        &self,
        name: &str,
        plant: &Plant,
        event: &EventView<'_>,
        lookup: &'a Lookup,
        history: &'a History,
    ) -> Option<Value<'a>> {
        let (device, metric) = match foreign(&self.spec, name).filter(|_| !self.is_computed_metric()) {
            Some(Foreign::Attribute(name)) => return lookup.attributes.get(name).map(|text| Value::Text(text)),
            Some(Foreign::Joined(join, metric)) => (lookup.joined.get(join)?.as_deref()?, metric),
            None => (event.device, name),
        };
        history.at(device, metric, event.time, plant.meaning(device, metric).gap_max)
    }

    /// The closed panes of its window as events of their keys.
    pub fn events_of(&self, panes: &[Pane]) -> Vec<Batch> {
        events_of_panes(&self.inputs().collect(), panes, |pane| Stream::time_of_pane(pane.end))
    }

    /// The time of the result of a pane. It is in the pane, so that a longer window has the right ones.
    pub fn time_of_pane(end: Timestamp) -> Timestamp {
        end.saturating_sub(Span::from_millis(1))
    }
}

/// Closed panes as events of their keys, with inputs such as `pieces.sum`.
pub(super) fn events_of_panes<'a>(
    inputs: &BTreeSet<&str>,
    panes: impl IntoIterator<Item = &'a Pane>,
    time_of: fn(&Pane) -> Timestamp,
) -> Vec<Batch> {
    let mut builder = BatchBuilder::default();
    for pane in panes.into_iter().filter(|pane| !pane.open && !pane.is_retraction()) {
        builder.begin(&pane.key);
        builder.time(time_of(pane));
        for input in inputs {
            let value = input.rsplit_once('.').and_then(|(metric, aggregate)| pane.aggregate(metric, aggregate));
            if let Some(value) = value {
                builder.cell(input, Value::F64(value));
            }
        }
        builder.end();
    }
    builder.finish()
}

/// Whether an event meets a condition, if there is one.
pub(super) fn passes<'a>(
    condition: Option<(&'a Expr, &'a Binding)>,
    event: &'a EventView<'a>,
    earlier: Earlier<'a>,
) -> Result<bool, ExprError> {
    let Some((condition, binding)) = condition else { return Ok(true) };
    Ok(condition.truth_with(event, binding, earlier)? == Truth::True)
}

impl Output {
    /// `None` when an input is missing, or the result cannot be stored.
    pub(super) fn value<'a>(
        &'a self,
        event: &'a EventView<'a>,
        binding: &'a Binding,
        earlier: Earlier<'a>,
    ) -> Result<Option<Outcome>, ExprError> {
        Ok(match self.expr.eval_with(event, binding, earlier)? {
            Some(Outcome::F64(number)) if !number.is_finite() => None,
            Some(Outcome::Text(text)) if text.len() > VALUE_BYTES_MAX => None,
            Some(Outcome::I64(number)) => Some(Outcome::F64(number as f64)),
            result => result,
        })
    }
}
