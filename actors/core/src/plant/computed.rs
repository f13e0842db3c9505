//! Adds computed metrics to accepted events, before they are stored.
//!
//! An event gets a metric when it has one of the inputs. Other inputs have their last values, unless those are bad or
//! newer than the event, or have ended. An input that usually has the same time is waited for once. A value that the device itself has sent is never replaced.

use std::{
    borrow::Cow,
    collections::{BTreeMap, btree_map::Entry},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

use super::{ComputedSpec, Plant};
use crate::{
    batch::{Batch, Column, ColumnValues, Metric, Run, Shape},
    expr::{EventView, Expr, Held, Outcome},
    limits::{METRICS_PER_EVENT_MAX, VALUE_BYTES_MAX},
    schema::{DeviceTypeSpec, Pattern, template::TypeComputed},
    signal::Turn,
    value::Quality,
};

#[derive(Debug)]
pub(super) struct Formula {
    pub name: String,
    metric: Box<str>,
    unit: Box<str>,
    devices: Vec<Pattern>,
    /// The position of the type whose devices it is for.
    of_type: Option<usize>,
    expr: Expr,
}

impl ComputedSpec {
    pub fn metric(&self) -> &str {
        self.metric.as_ref().unwrap_or(&self.name)
    }
}

/// Without those that cannot be compiled, or that need their own result. Those of types come after the others, which
/// they do not replace.
pub(super) fn in_order(specs: &[ComputedSpec], types: &[DeviceTypeSpec]) -> Vec<Formula> {
    let compiled = |spec: &ComputedSpec| {
        let (name, metric, unit) =
            (spec.name.clone(), spec.metric().into(), spec.unit.clone().unwrap_or_default().into());
        let devices = spec.devices.iter().map(|pattern| Pattern::new(pattern)).collect();
        Some(Formula { name, metric, unit, devices, of_type: None, expr: Expr::compile(&spec.expr).ok()? })
    };
    let mut left = Vec::from_iter(specs.iter().filter_map(compiled));
    for (at, of) in types.iter().enumerate() {
        for TypeComputed { metric, expr, unit } in of.computed.iter().cloned() {
            let name = format!("{}/{metric}", of.name);
            let spec = ComputedSpec { name, metric: Some(metric), devices: Vec::new(), expr, unit };
            left.extend(compiled(&spec).map(|formula| Formula { of_type: Some(at), ..formula }));
        }
    }
    let mut ordered = Vec::new();
    while let Some(at) = left.iter().position(|one| !left.iter().any(|other| one.reads(other))) {
        ordered.push(left.remove(at));
    }
    ordered
}

impl Formula {
    fn reads(&self, other: &Formula) -> bool {
        let may_meet = self.of_type.zip(other.of_type).is_none_or(|(one, other)| one == other);
        may_meet && self.expr.metrics().any(|input| *input == *other.metric)
    }

    fn is_for(&self, plant: &Plant, device: &str) -> bool {
        match self.of_type {
            Some(_) => plant.type_index.position(device) == self.of_type,
            None => self.devices.iter().any(|pattern| pattern.matches(device)),
        }
    }

    fn runs<'a>(&'a self, plant: &'a Plant, batch: &'a Batch) -> impl Iterator<Item = &'a Run> {
        batch.runs().iter().filter(|run| self.is_for(plant, batch.device(run)))
    }

    /// Writes results, which are in the order of their rows.
    fn store(&self, batch: &mut Batch, results: &[(usize, Outcome)]) -> Result<(), String> {
        let (known, mut metrics) = (batch.shape.position(&self.metric), batch.shape.metrics().to_vec());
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
    /// The first error of each entry, until it is taken.
    #[serde(skip)]
    errors: BTreeMap<String, Option<String>>,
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
        for formula in &plant.formulas {
            let results = self.results(plant, formula, extended.as_ref().unwrap_or(batch), is_accepted, type_of);
            if !results.is_empty()
                && let Err(error) = formula.store(extended.get_or_insert_with(|| batch.clone()), &results)
            {
                self.errors.entry(formula.name.clone()).or_insert(Some(error));
            }
        }
        extended
    }

    /// Errors that were not taken before, with their entries.
    pub fn take_errors(&mut self) -> impl Iterator<Item = (&str, String)> {
        self.errors.iter_mut().filter_map(|(name, error)| Some((&**name, error.take()?)))
    }

    fn results<'a>(
        &mut self,
        plant: &Plant,
        formula: &Formula,
        batch: &Batch,
        is_accepted: &dyn Fn(usize) -> bool,
        type_of: &dyn Fn(&str) -> &'a str,
    ) -> Vec<(usize, Outcome)> {
        let (expr, mut results) = (&formula.expr, Vec::new());
        let inputs =
            Vec::from_iter(expr.metrics().filter_map(|input| Some(&batch.columns[batch.shape.position(input)?])));
        if inputs.is_empty() {
            return results;
        }
        let (binding, devices) = (expr.bind(&batch.shape), self.held.entry(formula.name.clone()).or_default());
        let input_count = expr.metrics().count();
        let turns = self.turns.entry(formula.name.clone()).or_default();
        for run in formula.runs(plant, batch).filter(|run| run.rows().any(is_accepted)) {
            let device = batch.device(run);
            let (held, device_type) = (devices.entry(device.to_owned()).or_default(), type_of(device));
            for row in run.rows().filter(|row| is_accepted(*row) && inputs.iter().any(|input| input.is_present(*row))) {
                let event = EventView { batch, row, device, device_type, time: batch.times[row] };
                let waits = if inputs.iter().filter(|input| input.is_present(row)).count() == input_count {
                    turns.remove(device);
                    false
                } else {
                    let has_time =
                        |input: &str| event.value(input).is_some() || held.time_of(input) == Some(event.time);
                    turns.entry(device.to_owned()).or_default().waits(event.time, expr.metrics().all(has_time))
                };
                let last =
                    |input: &str| held.at(input, event.time, plant.meaning(device, input).gap_max).map(Outcome::value);
                match expr.eval_with(&event, &binding, &last) {
                    _ if waits => {}
                    Ok(Some(Outcome::F64(x))) if !x.is_finite() => {}
                    Ok(Some(Outcome::Text(text))) if text.len() > VALUE_BYTES_MAX => {}
                    Ok(Some(Outcome::I64(n))) => results.push((row, Outcome::F64(n as f64))),
                    Ok(result) => results.extend(result.map(|result| (row, result))),
                    Err(error) => {
                        if let Entry::Vacant(first) = self.errors.entry(formula.name.clone()) {
                            first.insert(Some(error.message));
                        }
                    }
                }
                held.take(expr, &event, batch.quality_of(row) == Quality::Bad, true);
            }
        }
        results
    }
}

impl Plant {
    /// The metrics that computed ones read, each with the name of its entry.
    pub fn computed_inputs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.formulas.iter().flat_map(|formula| formula.expr.metrics().map(|input| (formula.name.as_str(), input)))
    }

    pub fn is_computed(&self, device: &str, metric: &str) -> bool {
        let mut formulas = self.formulas.iter().filter(|formula| *formula.metric == *metric);
        formulas.any(|formula| formula.is_for(self, device))
    }

    /// Stored events without their computed metrics, to compare them with events that a device sends again.
    pub fn as_sent<'a>(&self, stored: &'a Batch) -> Cow<'a, Batch> {
        let mut sent = Cow::Borrowed(stored);
        for formula in &self.formulas {
            let Some(at) = stored.shape.position(&formula.metric) else { continue };
            for run in formula.runs(self, stored) {
                sent.to_mut().columns[at].present.get_or_insert_with(|| vec![true; stored.rows()])[run.rows()]
                    .fill(false);
            }
        }
        sent
    }
}
