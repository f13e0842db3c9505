//! The rules on events and on silence, for the devices of one shard.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{
    Phase, RuleSpec, Signal,
    held::Deadline,
    judge::{Estimate, Previous, Test},
    pace::Pace,
    phase::{Slot, Step},
    watch::{Events, Plan, Rule, RuleCounters, of_device},
};
use crate::{
    batch::{Batch, DeviceRef, Metric, Run, Shape},
    erased::Erased,
    expr::Held,
    learned::Models,
    limits::RULE_SHAPES_MAX,
    map::FixedMap,
    plant::Plant,
    problem::SpecProblem,
    record::Blob,
    revision::Marks,
    time::{Span, Timestamp},
    value::{Quality, ValueType},
};

pub(super) mod handover;

/// Evaluates events in the order of the journal, for the devices of one shard; see [`crate::rule`].
#[derive(Debug)]
pub struct RuleBook {
    /// Has the places that rules name.
    pub plant: Arc<Plant>,
    rules: Vec<Rule>,
    types: Arc<[String]>,
    /// By fingerprint of the shape: the rules that apply to its events.
    plans: FixedMap<u64, Plans>,
    /// By index of the device; empty without rules on silence.
    heard: Vec<Heard>,
    /// By index of the device; empty when all rules are on silence.
    paces: Vec<Pace>,
    /// For the runs of the current batch: the time from which their rows are evaluated, and their newest time.
    since: Vec<(Timestamp, Timestamp)>,
    /// Time of the first tick. Silence is measured from here at the earliest, because a node that is down receives
    /// nothing.
    started: Option<Timestamp>,
    /// No device can become silent before this.
    quiet_until: Timestamp,
    /// When the last events were received.
    clock: Timestamp,
}

/// The positions of rules. Without a plan, events only let the `for` run on.
type Plans = Arc<[(usize, Option<Plan>)]>;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Heard {
    /// Empty for an index that is not in use.
    name: Box<str>,
    device_type: u32,
    received: Timestamp,
    /// Whether an event arrived since the first tick, so that an alert from before it has been cleared.
    #[serde(skip)]
    since_start: bool,
    /// `received` is that of an event in this run, and not that of a move.
    #[serde(skip)]
    is_of_event: bool,
    /// When the first of the bad events was received that the device has sent last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    bad_since: Option<Timestamp>,
}

/// Why saved state cannot be used. The book is unchanged.
#[derive(Debug, thiserror::Error)]
#[error("cannot read the saved state of the rules")]
pub struct LoadError(#[from] rmp_serde::decode::Error);

#[derive(Serialize, Deserialize)]
struct Saved {
    rules: Vec<SavedRule>,
    heard: Vec<Heard>,
    #[serde(default)]
    paces: Vec<Pace>,
}

#[derive(Serialize, Deserialize)]
struct SavedRule {
    name: String,
    condition: String,
    slots: BTreeMap<u32, Slot>,
    #[serde(default)]
    newest: Vec<Option<Timestamp>>,
    #[serde(default)]
    held: Vec<Held>,
    previous: Vec<Previous>,
    estimates: Vec<Estimate>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    models: Option<Blob>,
    /// With the `for` that they were computed from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    deadlines: Option<(Span, BTreeMap<u32, Deadline>)>,
    /// The last values of the occurrences that fire.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    values: BTreeMap<u32, Signal>,
}

impl RuleBook {
    /// Creates a book with the rules that are not on windows.
    ///
    /// # Errors
    /// All problems of the rules, apart from references to windows, which [`super::problems`] also checks.
    pub fn new(specs: Vec<RuleSpec>, types: &[String]) -> Result<RuleBook, Vec<SpecProblem>> {
        let problems = super::check::own_problems(&specs, types);
        if !problems.is_empty() {
            return Err(problems);
        }
        Ok(RuleBook {
            plant: Arc::default(),
            rules: specs.iter().filter_map(|spec| Rule::new(spec, types)).collect(),
            types: types.into(),
            plans: FixedMap::default(),
            heard: Vec::new(),
            paces: Vec::new(),
            since: Vec::new(),
            started: None,
            quiet_until: Timestamp::MIN,
            clock: Timestamp::MAX,
        })
    }

    /// Processes events that are on disk. `devices` has one entry per run. Rows that are false in `rows` are skipped.
    /// `received` is when the node received the events.
    pub fn apply(
        &mut self,
        batch: &Batch,
        devices: &[DeviceRef],
        rows: Option<&[bool]>,
        received: Timestamp,
        out: &mut Vec<Signal>,
    ) {
        if self.rules.iter().any(|rule| matches!(rule.test, Test::Silence { .. })) {
            self.hear(batch, devices, rows, received, out);
        }
        if self.rules.iter().any(|rule| !matches!(rule.test, Test::Silence { .. })) {
            self.pace(batch, devices, received);
        }
        let plans = self.plans(&batch.shape);
        for (at, plan) in plans.iter() {
            let rule = &mut self.rules[*at];
            for ((run, device), since) in batch.runs().iter().zip(devices).zip(&self.since) {
                if rule.concerns(&self.plant, batch.device(run), device.device_type) {
                    let (run, device, (since, high)) = (*run, *device, *since);
                    let events = Events {
                        batch,
                        run,
                        device,
                        rows,
                        types: &self.types,
                        plant: &self.plant,
                        since,
                        high,
                        received,
                    };
                    match plan {
                        Some(plan) => rule.judge(plan, &events, out),
                        None => rule.run_on(&events, out),
                    }
                } else if let Some(step) = rule.abandon(device.index) {
                    let at = batch.times.get(run.start as usize).copied().unwrap_or_default();
                    out.push(rule.signal(batch.device(run), step, at, 0.0));
                }
            }
        }
    }

    /// Shows the runs to which a rule applies that compares a metric of the batch with a number. `see` gets the name of the
    /// rule, the run and the metric's column. Without `with_numbers`, it gets only columns of text.
    pub fn each_compared(
        &mut self,
        batch: &Batch,
        devices: &[DeviceRef],
        with_numbers: bool,
        mut see: impl FnMut(&str, &Run, usize),
    ) {
        for (at, plan) in self.plans(&batch.shape).iter() {
            let rule = &self.rules[*at];
            let Some(Plan { column, .. }) = plan else { continue };
            let is_wanted = |metric: &Metric| with_numbers || metric.value_type == ValueType::Text;
            if !batch.shape.metrics().get(*column).is_some_and(is_wanted) {
                continue;
            }
            for (run, device) in batch.runs().iter().zip(devices) {
                if *device != DeviceRef::UNKNOWN && rule.concerns(&self.plant, batch.device(run), device.device_type) {
                    see(&rule.name, run, *column);
                }
            }
        }
    }

    /// Whether these events are expected to fire an alert when they are applied.
    pub fn will_fire(&mut self, batch: &Batch, devices: &[DeviceRef]) -> bool {
        let plans = self.plans(&batch.shape);
        let mut planned = plans.iter().filter_map(|(at, plan)| Some((&self.rules[*at], plan.as_ref()?)));
        planned.any(|(rule, plan)| {
            batch.runs().iter().zip(devices).any(|(run, device)| {
                let events = Events {
                    batch,
                    run: *run,
                    device: *device,
                    rows: None,
                    types: &self.types,
                    plant: &self.plant,
                    since: Timestamp::MIN,
                    high: Timestamp::MAX,
                    received: Timestamp::MAX,
                };
                rule.concerns(&self.plant, events.name(), device.device_type) && rule.will_fire(plan, &events)
            })
        })
    }

    /// Determines for each run the newest time that its device had reached before.
    fn pace(&mut self, batch: &Batch, devices: &[DeviceRef], received: Timestamp) {
        self.since.clear();
        for (run, device) in batch.runs().iter().zip(devices) {
            let high = batch.times[run.rows()].iter().copied().max().unwrap_or(Timestamp::MIN);
            self.since.push((of_device(&mut self.paces, device.index).take(high, received), high));
        }
    }

    /// Shifts the times of receipt after a jump of the node's clock, so that no device counts as silent because of it.
    /// Those from after the jump become `now`.
    pub fn clock_jumped(&mut self, by: Span, now: Timestamp) {
        self.heard.iter_mut().for_each(|heard| heard.received = heard.received.saturating_add(by).min(now));
        for deadline in self.rules.iter_mut().flat_map(|rule| rule.deadlines.values_mut()) {
            deadline.due = deadline.due.saturating_add(by);
        }
        self.started = self.started.map(|started| started.saturating_add(by));
        self.quiet_until = Timestamp::MIN;
    }

    /// Reports changed values of firing alerts, and evaluates silence. `now` is the node's wall clock. Call it about
    /// once a second.
    pub fn tick(&mut self, now: Timestamp, out: &mut Vec<Signal>) {
        self.tick_watching(now, Some(&|_| true), out);
    }

    /// The same, with silence only for the devices that are `watched`. With `None`, silence is evaluated later.
    pub fn tick_watching(&mut self, now: Timestamp, watched: Option<&dyn Fn(&str) -> bool>, out: &mut Vec<Signal>) {
        self.rules.iter_mut().for_each(|rule| rule.state_values(watched, out));
        if self.started.is_none() {
            for rule in &mut self.rules {
                rule.deadlines.values_mut().for_each(|deadline| deadline.resume(now, rule.hold));
            }
        }
        let started = *self.started.get_or_insert(now);
        if let Some(is_watched) = watched {
            self.rules.iter_mut().for_each(|rule| rule.fire_due(now, is_watched, out));
        }
        let Some(is_watched) = watched.filter(|_| now >= self.quiet_until) else { return };
        self.quiet_until = Timestamp::MAX;
        for rule in &mut self.rules {
            let Test::Silence { after } = rule.test else { continue };
            for (index, device) in self.heard.iter().enumerate() {
                if device.name.is_empty() || !rule.concerns(&self.plant, &device.name, device.device_type) {
                    continue;
                }
                let since = device.received.min(now).max(started).saturating_add(after);
                if now < since {
                    self.quiet_until = self.quiet_until.min(since);
                    continue;
                }
                if !is_watched(&device.name) {
                    continue;
                }
                let silence = now.since(device.received).as_secs_f64();
                let mut step = rule.advance(index as u32, since, true, silence);
                let due = since.saturating_add(rule.hold);
                if now >= due {
                    step = rule.advance(index as u32, due, true, silence).or(step);
                } else {
                    self.quiet_until = self.quiet_until.min(due);
                }
                out.extend(step.map(|step| rule.signal(&device.name, step, since.max(step.since), silence)));
            }
        }
    }

    /// Forgets a device whose index will be reused. Its alerts are cleared.
    pub fn forget(&mut self, index: u32, device: &str, at: Timestamp, out: &mut Vec<Signal>) {
        for rule in &mut self.rules {
            if let Some(step) = rule.abandon(index) {
                out.push(rule.signal(device, step, at, 0.0));
            }
            let at = index as usize;
            rule.standing.remove(&index);
            rule.stated.remove(&index);
            rule.unstated.remove(&index);
            rule.deadlines.remove(&index);
            rule.slots.get_mut(at).map(std::mem::take);
            rule.newest.get_mut(at).map(std::mem::take);
            rule.held.get_mut(at).map(std::mem::take);
            rule.previous.get_mut(at).map(std::mem::take);
            rule.estimates.get_mut(at).map(std::mem::take);
            rule.models.forget(index);
        }
        self.heard.get_mut(index as usize).map(std::mem::take);
        self.paces.get_mut(index as usize).map(std::mem::take);
    }

    /// Notes that the last values are from replayed events. Another node may have judged later ones.
    pub fn doubt_values(&mut self) {
        self.rules.iter_mut().for_each(|rule| rule.unstated.append(&mut rule.standing));
    }

    /// Adds the marks for the backlogs that rules have not judged since the last call.
    pub fn take_marks(&mut self, out: &mut Marks) {
        for rule in self.rules.iter_mut().filter(|rule| !rule.marks.is_empty()) {
            out.extend(std::mem::take(&mut rule.marks));
        }
    }

    /// For each rule, the events that it could not evaluate.
    pub fn counters(&self) -> impl Iterator<Item = (&str, &RuleCounters)> {
        self.rules.iter().map(|rule| (&*rule.name, &rule.counters))
    }

    /// The state as MessagePack, for the checkpoint that also holds the devices' indices.
    pub fn save(&self) -> Vec<u8> {
        let rule = |rule: &Rule| SavedRule {
            name: rule.name.to_string(),
            condition: rule.condition.clone(),
            slots: (0u32..).zip(&rule.slots).filter(|(_, slot)| slot.is_used()).map(|(at, slot)| (at, *slot)).collect(),
            newest: rule.newest.clone(),
            held: rule.held.clone(),
            previous: rule.previous.clone(),
            estimates: rule.estimates.clone(),
            models: matches!(rule.test, Test::Learned(_)).then(|| Blob(rule.models.save())),
            deadlines: (!rule.deadlines.is_empty()).then(|| (rule.hold, rule.deadlines.clone())),
            values: (0..rule.slots.len() as u32).filter_map(|at| Some((at, rule.last_value(at)?.clone()))).collect(),
        };
        let (heard, paces) = (self.heard.clone(), self.paces.clone());
        let saved = Saved { rules: self.rules.iter().map(rule).collect(), heard, paces };
        rmp_serde::to_vec_named(&saved).unwrap_or_default()
    }

    /// Restores the state from [`save`](Self::save), even if the rules have changed since. A rule keeps its stages as
    /// long as its name stays the same, and its statistics as long as its condition stays the same.
    ///
    /// # Errors
    /// When the bytes do not come from `save`.
    pub fn load(&mut self, saved: &[u8]) -> Result<(), LoadError> {
        let saved: Saved = rmp_serde::from_slice(saved).map(Erased::into_inner)?;
        for before in saved.rules {
            let Some(rule) = self.rules.iter_mut().find(|rule| *rule.name == *before.name) else { continue };
            rule.slots = Vec::new();
            before.slots.into_iter().for_each(|(index, slot)| *rule.slot(index) = slot);
            if rule.condition == before.condition {
                (rule.newest, rule.held) = (before.newest, before.held);
                (rule.previous, rule.estimates) = (before.previous, before.estimates);
                rule.models = before.models.map(|saved| Models::load(&saved.0)).unwrap_or_default();
                let (hold, deadlines) = before.deadlines.unwrap_or_default();
                rule.deadlines = deadlines;
                rule.unstated = before.values;
                for deadline in rule.deadlines.values_mut() {
                    deadline.change_hold(hold, rule.hold);
                }
            }
        }
        (self.heard, self.paces) = (saved.heard, saved.paces);
        (self.started, self.quiet_until) = (None, Timestamp::MIN);
        Ok(())
    }

    fn plans(&mut self, shape: &Shape) -> Plans {
        if let Some(plans) = self.plans.get(&shape.fingerprint()) {
            return plans.clone();
        }
        if self.plans.len() >= RULE_SHAPES_MAX {
            self.plans.clear();
        }
        let plans = self.rules.iter().map(|rule| rule.plan(shape)).enumerate();
        let plans: Plans = plans.filter(|(at, plan)| plan.is_some() || self.rules[*at].runs_on()).collect();
        self.plans.insert(shape.fingerprint(), plans.clone());
        plans
    }

    /// Records that events of the devices have arrived, and clears their silence.
    fn hear(
        &mut self,
        batch: &Batch,
        devices: &[DeviceRef],
        rows: Option<&[bool]>,
        received: Timestamp,
        out: &mut Vec<Signal>,
    ) {
        if received < std::mem::replace(&mut self.clock, received) {
            self.heard.iter_mut().for_each(|heard| heard.received = heard.received.min(received));
        }
        for (run, device) in batch.runs().iter().zip(devices) {
            if rows.is_some_and(|rows| !rows[run.rows()].contains(&true)) {
                continue;
            }
            let index = device.index as usize;
            if self.heard.len() <= index {
                self.heard.resize_with(index + 1, Heard::default);
            }
            let heard = &mut self.heard[index];
            let new = heard.name.is_empty();
            if new {
                heard.name = batch.device(run).into();
                self.quiet_until = Timestamp::MIN;
            }
            // A source marks the values of a device that it has lost with one bad event, which is no sign of life.
            let is_bad = run.rows().all(|row| batch.quality_of(row) == Quality::Bad);
            heard.bad_since = is_bad.then(|| heard.bad_since.unwrap_or(received));
            if !new && heard.bad_since == Some(received) {
                continue;
            }
            let live = self.started.is_some_and(|started| received >= started);
            // Only the alerts know what fired after the last checkpoint, so the first event clears it too.
            let first = live && !heard.since_start && !new;
            heard.since_start |= live;
            heard.is_of_event = true;
            heard.device_type = device.device_type;
            heard.received = heard.received.max(received);
            for rule in &mut self.rules {
                let Test::Silence { after } = rule.test else { continue };
                self.quiet_until = self.quiet_until.min(received.saturating_add(after));
                let step = rule.abandon(device.index);
                let precaution = Step { phase: Phase::Cleared, since: received, peak: 0.0 };
                if let Some(step) = step.or(first.then_some(precaution)) {
                    out.push(rule.signal(batch.device(run), step, received, 0.0));
                }
            }
        }
    }
}
