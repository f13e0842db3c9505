//! One rule for all devices of a shard.

use std::{collections::BTreeMap, sync::Arc};

use smallvec::SmallVec;

use super::{
    Phase, RuleSpec, Signal,
    held::Deadline,
    judge::{Estimate, Previous, Test},
    phase::{Levels, Slot, Step},
    spec::Condition,
};
use crate::{
    batch::{Batch, Column, ColumnValues, DeviceRef, Run, Shape},
    description::Traits,
    expr::{Binding, EventView, Expr, Held, Outcome, Truth, type_name},
    identity,
    learned::{GIVEN_MAX, LearnedSpec, Models, REASON, Reading, Verdict},
    limits::FACT_BYTES_MAX,
    plant::{Plant, StateKind},
    quality::Qualities,
    revision::{Marks, Target, Task, Times, Work},
    signal::Datum,
    time::{Span, Timestamp},
    value::{Quality, Value},
};

#[derive(Debug)]
pub(super) struct Rule {
    pub name: Arc<str>,
    pub metric: Arc<str>,
    pub test: Test,
    pub hold: Span,
    /// Positions in the list of types; `None` means all devices, with or without a type.
    pub types: Option<Vec<u32>>,
    /// The streams whose results it judges, with the names of the types.
    streams: Vec<String>,
    type_names: Vec<String>,
    places: Vec<String>,
    traits: Traits,
    pub facts: Vec<(String, Expr)>,
    pub qualities: Qualities,
    /// The subject of the condition. Statistics from another one are discarded.
    pub condition: String,
    pub slots: Vec<Slot>,
    /// The time of the newest event with one of the rule's metrics.
    pub newest: Vec<Option<Timestamp>>,
    pub held: Vec<Held>,
    pub previous: Vec<Previous>,
    pub estimates: Vec<Estimate>,
    pub models: Models,
    pub counters: RuleCounters,
    /// The changed values of firing alerts since this was last read, by device.
    pub standing: BTreeMap<u32, Signal>,
    /// The last of those that were read, by device. They are valid as long as their occurrence fires.
    pub stated: BTreeMap<u32, Signal>,
    /// Such values from a checkpoint or from another node, which the alerts may lack.
    pub unstated: BTreeMap<u32, Signal>,
    /// Of the pending conditions whose values hold, by device.
    pub deadlines: BTreeMap<u32, Deadline>,
    /// Marks for the backlogs that it has not judged, until they are taken.
    pub marks: Marks,
}

/// The positions of a rule's columns in a shape.
#[derive(Debug)]
pub(super) struct Plan {
    pub column: usize,
    pub binding: Option<Binding>,
    /// The columns of a learned condition's `given`.
    pub given: [Option<usize>; GIVEN_MAX],
}

/// Events that a rule could not evaluate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuleCounters {
    /// Events that lacked a metric of the rule's expression.
    pub missing: u64,
    /// Events for which the rule's expression or enrichment had no value.
    pub errors: u64,
    pub last_error: Option<String>,
}

/// The rows of one run, with the data about its device.
#[derive(Clone, Copy)]
pub(super) struct Events<'a> {
    pub batch: &'a Batch,
    pub run: Run,
    pub device: DeviceRef,
    pub rows: Option<&'a [bool]>,
    pub types: &'a [String],
    pub plant: &'a crate::plant::Plant,
    /// Earlier rows are a backlog and are not evaluated.
    pub since: Timestamp,
    /// The time of the newest row.
    pub high: Timestamp,
    pub received: Timestamp,
}

impl<'a> Events<'a> {
    pub fn name(&self) -> &'a str {
        self.batch.device(&self.run)
    }

    pub fn rows(&self, qualities: Qualities) -> impl Iterator<Item = usize> + use<'a> {
        let Events { rows, batch, since, .. } = *self;
        let counts = move |row: &usize| batch.times[*row] >= since && qualities.has(batch.quality_of(*row));
        self.run.rows().filter(move |row| rows.is_none_or(|rows| rows[*row]) && counts(row))
    }

    pub fn view(&self, row: usize) -> EventView<'a> {
        let device_type = type_name(self.device, self.types);
        EventView { batch: self.batch, row, device: self.name(), device_type, time: self.batch.times[row] }
    }
}

impl Rule {
    pub fn new(spec: &RuleSpec, types: &[String]) -> Option<Rule> {
        let metric = match &spec.when {
            Condition::Threshold { metric, .. } | Condition::Rate { metric, .. } | Condition::Zscore { metric, .. } => {
                metric
            }
            Condition::Learned(learned) => &learned.metric,
            _ => "",
        };
        let position = |name: &String| types.iter().position(|known| known == name).map(|at| at as u32);
        let facts = spec.enrich.iter().filter_map(|(name, source)| Some((name.clone(), Expr::compile(source).ok()?)));
        let test = Test::new(spec)?;
        let condition = if let Test::Expression(expr) = &test { Some(expr) } else { None };
        Some(Rule {
            name: spec.name.as_str().into(),
            metric: condition.and_then(|expr| expr.metrics().next()).unwrap_or(metric).into(),
            qualities: Qualities::of(spec.quality.as_deref(), condition),
            hold: match &test {
                Test::Sequence(sequence) if sequence.is_on_absence => sequence.within,
                _ => spec.hold,
            },
            test,
            types: (!spec.device_types.is_empty()).then(|| spec.device_types.iter().filter_map(position).collect()),
            streams: spec.streams.clone(),
            type_names: spec.device_types.clone(),
            places: spec.places.clone(),
            traits: Traits::new(&spec.attributes, spec.near),
            facts: facts.collect(),
            condition: identity::of_condition(&spec.when),
            slots: Vec::new(),
            newest: Vec::new(),
            held: Vec::new(),
            previous: Vec::new(),
            estimates: Vec::new(),
            models: Models::default(),
            counters: RuleCounters::default(),
            standing: BTreeMap::new(),
            stated: BTreeMap::new(),
            unstated: BTreeMap::new(),
            deadlines: BTreeMap::new(),
            marks: Marks::default(),
        })
    }

    pub fn concerns(&self, plant: &Plant, device: &str, device_type: u32) -> bool {
        let is_result_of_type = || {
            let of_machine = plant.description(device).device_type.as_ref();
            !self.streams.is_empty() && of_machine.is_some_and(|name| self.type_names.contains(name))
        };
        plant.streams.is_among(&self.streams, device)
            && (self.types.as_ref().is_none_or(|types| types.contains(&device_type)) || is_result_of_type())
            && plant.selects(device, &self.places)
            && (self.traits.is_empty() || self.traits.fit(plant.description(device)))
    }

    pub fn slot(&mut self, index: u32) -> &mut Slot {
        of_device(&mut self.slots, index)
    }

    pub fn is_active(&self, index: u32) -> bool {
        self.slots.get(index as usize).is_some_and(Slot::is_active)
    }

    /// The last value of the occurrence that fires for a device, if that has changed since it fired.
    pub fn last_value(&self, index: u32) -> Option<&Signal> {
        let firing = self.slots.get(index as usize)?.standing()?;
        let last = [&self.standing, &self.stated, &self.unstated].into_iter().filter_map(|values| values.get(&index));
        last.filter(|signal| signal.since == firing.since).rev().max_by_key(|signal| signal.at)
    }

    /// Reports the values of firing occurrences that the alerts lack.
    pub fn state_values(&mut self, is_watched: Option<&dyn Fn(&str) -> bool>, out: &mut Vec<Signal>) {
        if let Some(is_watched) = is_watched {
            let watched = self.unstated.iter().filter(|(_, signal)| is_watched(&signal.key));
            let last =
                Vec::from_iter(watched.filter_map(|(index, _)| Some((*index, self.last_value(*index)?.clone()))));
            self.unstated.clear();
            for (index, signal) in last {
                out.push(Signal { phase: Phase::Restated, ..signal.clone() });
                self.stated.insert(index, signal);
            }
        }
        out.extend(self.standing.values().cloned());
        self.stated.extend(std::mem::take(&mut self.standing));
    }

    /// Ends the occurrence for a device to which the rule no longer applies.
    pub fn abandon(&mut self, index: u32) -> Option<Step> {
        let worse = self.test.worse();
        self.slots.get_mut(index as usize)?.end(f64::NAN, worse)
    }

    pub fn plan(&self, shape: &Shape) -> Option<Plan> {
        let given = [None; GIVEN_MAX];
        match &self.test {
            Test::Silence { .. } => None,
            // Each machine names its own metric.
            Test::State(_) => Some(Plan { column: usize::MAX, binding: None, given }),
            Test::Expression(expr) => {
                let mut metrics = expr.metrics().peekable();
                let concerned = metrics.peek().is_none() || metrics.any(|metric| shape.position(metric).is_some());
                concerned.then(|| Plan { column: usize::MAX, binding: Some(expr.bind(shape)), given })
            }
            Test::Sequence(sequence) => {
                let concerned = sequence.metrics().any(|metric| shape.position(metric).is_some());
                concerned.then_some(Plan { column: usize::MAX, binding: None, given })
            }
            Test::Learned(learned) => {
                let column = shape.position(&self.metric);
                let given = std::array::from_fn(|at| shape.position(learned.given.get(at)?));
                let concerned = column.is_some() || given.iter().any(Option::is_some);
                concerned.then(|| Plan { column: column.unwrap_or(usize::MAX), binding: None, given })
            }
            _ => Some(Plan { column: shape.position(&self.metric)?, binding: None, given }),
        }
    }

    /// Processes events without the rule's metrics, which let its `for` run on.
    pub fn run_on(&mut self, events: &Events<'_>, out: &mut Vec<Signal>) {
        if self.is_active(events.device.index) {
            events.rows(self.qualities).for_each(|row| self.run_on_at(events, row, out));
        }
    }

    fn run_on_at(&mut self, events: &Events<'_>, row: usize, out: &mut Vec<Signal>) {
        let Some(slot) = self.slots.get(events.device.index as usize).filter(|_| self.runs_on()) else { return };
        let Some((value, began)) = slot.pending.zip(slot.active()) else { return };
        if events.batch.times[row] > began.since {
            self.step(events, row, (value, true), out);
        }
    }

    pub fn judge(&mut self, plan: &Plan, events: &Events<'_>, out: &mut Vec<Signal>) {
        let mut plan = plan;
        let of_machine;
        if let Test::State(_) = self.test {
            let machine = events.plant.machine(events.name());
            let Some((machine, metric)) = machine.and_then(|machine| Some((machine, machine.course_metric()?))) else {
                let end = self.abandon(events.device.index);
                return out.extend(end.map(|step| self.signal(events.name(), step, events.high, 0.0)));
            };
            let Some(column) = events.batch.shape.position(metric) else {
                if !machine.runs_by_pieces() {
                    self.run_on(events, out);
                }
                return;
            };
            of_machine = Plan { column, binding: None, given: plan.given };
            plan = &of_machine;
        }
        let newest = of_device(&mut self.newest, events.device.index);
        let since = newest.map_or(events.since, |newest| newest.min(events.since));
        *newest = Some(events.high.max(since));
        if events.batch.times.get(events.run.start as usize).is_some_and(|first| *first < since) {
            self.mark_backlog(plan, events, since);
        }
        self.judge_rows(plan, &Events { since, ..*events }, out);
        let is_stale = |row| !self.qualities.has(events.batch.quality_of(row));
        // What a sequence waits for stays absent when its device is lost.
        let can_be_stale = !matches!(self.test, Test::Sequence(_));
        if can_be_stale && events.high >= since && events.run.rows().next_back().is_some_and(is_stale) {
            self.deadlines.remove(&events.device.index);
            if self.is_active(events.device.index) {
                self.slot(events.device.index).pending = None;
            }
        }
    }

    /// Marks the rows that are too old to be judged, if they can be a part of an episode.
    #[cold]
    fn mark_backlog(&mut self, plan: &Plan, events: &Events<'_>, since: Timestamp) {
        let may_raise = |row: &usize| match &self.test {
            Test::Threshold(levels) => {
                let value = events.batch.columns[plan.column].value(*row).and_then(|value| value.as_f64());
                value.is_some_and(|value| levels.hold(value, false))
            }
            Test::Rate(_) | Test::Expression(_) | Test::State(_) | Test::Sequence(_) => true,
            Test::Zscore(_) | Test::Learned(_) | Test::Silence { .. } => false,
        };
        let skipped = events.run.rows().filter(|row| events.batch.times[*row] < since).filter(may_raise);
        if let Some(times) = skipped.map(|row| Times::at(events.batch.times[row])).reduce(Times::covering) {
            self.marks.add(Task::new(Target::Rule(self.name.to_string()), Work::Events), events.name(), times);
        }
    }

    fn judge_state(&mut self, kind: StateKind, column: &Column, events: &Events<'_>, out: &mut Vec<Signal>) {
        let Some(machine) = events.plant.machine(events.name()) else { return };
        if machine.runs_by_pieces() {
            return self.judge_strokes(machine, column, events, out);
        }
        for row in events.rows(self.qualities) {
            let Some(datum) = column.value(row).and_then(Datum::of) else {
                self.run_on_at(events, row, out);
                continue;
            };
            let holds = machine.meaning(&datum.word()).1 == kind;
            if holds || self.is_active(events.device.index) {
                self.step(events, row, (f64::from(u8::from(holds)), holds), out);
                self.hold_value(events, row);
            }
        }
    }

    fn judge_rows(&mut self, plan: &Plan, events: &Events<'_>, out: &mut Vec<Signal>) {
        if let Some(binding) = &plan.binding {
            return self.judge_expression(binding, events, out);
        }
        if let Test::Sequence(_) = self.test {
            return self.judge_sequence(events, out);
        }
        if let Test::Learned(learned) = &self.test {
            return self.judge_learned(&learned.clone(), plan, events, out);
        }
        let column = &events.batch.columns[plan.column];
        if let Test::State(kind) = self.test {
            return self.judge_state(kind, column, events, out);
        }
        let index = events.device.index;
        if let Test::Threshold(levels) = &self.test
            && !self.is_active(index)
            && nothing_raises(levels, column, &events.run)
        {
            return;
        }
        for row in events.rows(self.qualities) {
            let Some(value) = column.value(row).and_then(|value| value.as_f64()).filter(|value| !value.is_nan()) else {
                self.run_on_at(events, row, out);
                continue;
            };
            let (at, active) = (events.batch.times[row], self.is_active(index));
            let judged = match &self.test {
                Test::Threshold(levels) => Some((value, levels.hold(value, active))),
                Test::Rate(levels) => of_device(&mut self.previous, index)
                    .rate(at, value)
                    .filter(|rate| !rate.is_nan())
                    .map(|rate| (rate, levels.hold(rate, active))),
                Test::Zscore(zscore) => zscore
                    .score(of_device(&mut self.estimates, index), value)
                    .map(|score| (score, score.abs() > zscore.limit)),
                Test::Learned(_) | Test::Expression(_) | Test::Silence { .. } | Test::State(_) | Test::Sequence(_) => {
                    None
                }
            };
            if let Some((value, holds)) = judged
                && (holds || active)
            {
                self.step(events, row, (value, holds), out);
                self.hold_value(events, row);
            }
        }
    }

    fn judge_expression(&mut self, binding: &Binding, events: &Events<'_>, out: &mut Vec<Signal>) {
        let Test::Expression(expr) = &self.test else { return };
        let (expr, index) = (expr.clone(), events.device.index);
        let has_several = expr.metrics().nth(1).is_some();
        let has_gaps = events.batch.columns.iter().any(|column| column.present.is_some());
        for row in events.run.rows().filter(|row| events.rows.is_none_or(|rows| rows[*row])) {
            let (event, quality) = (events.view(row), events.batch.quality_of(row));
            let (is_ignored, is_backlog) = (!self.qualities.has(quality), event.time < events.since);
            if has_several {
                of_device(&mut self.held, index).take(
                    expr.metrics(),
                    &event,
                    is_ignored || quality == Quality::Bad,
                    is_backlog,
                );
            }
            if is_ignored || is_backlog {
                continue;
            }
            if has_gaps && expr.metrics().next().is_some() && expr.metrics().all(|metric| event.value(metric).is_none())
            {
                self.run_on_at(events, row, out);
                continue;
            }
            let held = self.held.get(index as usize);
            let last = |metric: &str| {
                let gap_max = events.plant.meaning(event.device, metric).gap_max;
                held?.last(metric, event.time, gap_max).map(Outcome::value)
            };
            let holds = match expr.truth_with(&event, binding, &last) {
                Ok(truth) => {
                    self.counters.missing += u64::from(truth == Truth::Missing);
                    truth == Truth::True
                }
                Err(error) => {
                    self.counters.error(error.message);
                    false
                }
            };
            if holds || self.is_active(events.device.index) {
                let value = first_number(&expr, &event, held);
                let (metric, value) = value.unwrap_or(("", f64::from(u8::from(holds))));
                if *self.metric != *metric {
                    self.metric = metric.into();
                }
                self.step(events, row, (value, holds), out);
                self.hold_value(events, row);
            }
        }
    }

    fn judge_learned(&mut self, spec: &LearnedSpec, plan: &Plan, events: &Events<'_>, out: &mut Vec<Signal>) {
        let index = events.device.index;
        for row in events.rows(self.qualities) {
            let EventView { batch, device, device_type, time: at, .. } = events.view(row);
            let number = |column: usize| batch.columns.get(column)?.value(row)?.as_f64();
            let (value, given) = (number(plan.column), plan.given.map(|column| number(column?)));
            let reading = Reading { index, device, device_type, at, value, given };
            let Some(finding) = self.models.observe(spec, &reading) else { continue };
            let holds = match finding.verdict {
                Verdict::Usual => false,
                Verdict::Unusual => true,
                // Only unusual readings count toward `for`.
                Verdict::Recovering => self.slot(index).standing().is_some(),
            };
            if holds || self.is_active(index) {
                let before = out.len();
                self.step(events, row, (finding.deviation, holds), out);
                if holds && let Some(signal) = out.get_mut(before) {
                    signal.facts.push((REASON.to_owned(), finding.reason(spec)));
                }
            }
        }
    }

    pub fn step(&mut self, events: &Events<'_>, row: usize, (value, holds): (f64, bool), out: &mut Vec<Signal>) {
        let at = events.batch.times[row];
        let index = events.device.index;
        self.fire_before(index, at, out);
        let Some(step) = self.advance(index, at, holds, value) else {
            if let Some(step) = self.slot(index).standing() {
                let signal = self.signal(events.name(), step, at, value);
                self.standing.insert(index, signal);
            }
            return;
        };
        self.standing.remove(&index);
        self.stated.remove(&index);
        let mut signal = self.signal(events.name(), step, at, value);
        if step.phase == Phase::Firing {
            signal.facts = self.facts(&events.view(row));
        }
        out.push(signal);
    }

    /// Processes whether the condition holds for a device.
    pub fn advance(&mut self, index: u32, at: Timestamp, holds: bool, value: f64) -> Option<Step> {
        let (hold, worse) = (self.hold, self.test.worse());
        self.slot(index).judge(at, holds, value, hold, worse)
    }

    pub fn signal(&self, key: &str, step: Step, at: Timestamp, value: f64) -> Signal {
        let Step { phase, since, peak } = step;
        let (rule, metric) = (self.name.clone(), self.metric.clone());
        Signal { rule, key: key.into(), phase, at, since, metric, value, peak, facts: Vec::new() }
    }

    /// The enrichment of an event. Facts without a value are omitted; for those that fail, the value is the error.
    pub fn facts(&mut self, event: &EventView<'_>) -> Vec<(String, String)> {
        let mut facts = Vec::with_capacity(self.facts.len());
        for (name, expr) in &self.facts {
            let mut text = match expr.eval(event) {
                Ok(Some(outcome)) => outcome.to_string(),
                Ok(None) => {
                    self.counters.missing += 1;
                    continue;
                }
                Err(error) => {
                    let text = format!("error: {}", error.message);
                    self.counters.error(error.message);
                    text
                }
            };
            let end = (0..=FACT_BYTES_MAX.min(text.len())).rev().find(|end| text.is_char_boundary(*end));
            text.truncate(end.unwrap_or(0));
            facts.push((name.clone(), text));
        }
        facts
    }
}

impl RuleCounters {
    pub(super) fn error(&mut self, message: String) {
        self.errors += 1;
        self.last_error = Some(message);
    }
}

pub(super) fn of_device<T: Clone + Default>(states: &mut Vec<T>, index: u32) -> &mut T {
    let at = index as usize;
    if states.len() <= at {
        states.resize(at + 1, T::default());
    }
    &mut states[at]
}

/// Whether a check of the whole run shows that no event raises an alert. Gaps may count as raising here; the exact
/// evaluation handles them.
fn nothing_raises(levels: &Levels, column: &Column, run: &Run) -> bool {
    match &column.values {
        ColumnValues::F64(values) => !levels.raised_by_any(&values[run.rows()]),
        ColumnValues::I64(values) => {
            let values: SmallVec<f64, 64> = values[run.rows()].iter().map(|v| *v as f64).collect();
            !levels.raised_by_any(&values)
        }
        ColumnValues::Bool(_) => false,
        ColumnValues::Text(_) | ColumnValues::Bytes(_) => true,
    }
}

fn first_number<'a>(expr: &'a Expr, event: &EventView<'_>, held: Option<&Held>) -> Option<(&'a str, f64)> {
    expr.metrics().find_map(|metric| {
        let value = event.value(metric).or_else(|| held?.last(metric, event.time, None).map(Outcome::value))?;
        matches!(value, Value::F64(_) | Value::I64(_)).then_some(())?;
        Some((metric, value.as_f64().filter(|value| !value.is_nan())?))
    })
}
