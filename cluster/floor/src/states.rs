//! The state in which each machine is now, since when, and why.
//!
//! It is the end of the running shift, so a request continues the same sums as a report, and both agree.

use std::{collections::BTreeMap, sync::Arc};

use millpond_api::plant::{MachineState, MachineStates};
use millpond_core::{
    plant::{MachineSpec, StateKind},
    time::{Span, Timestamp},
};
use millpond_plant::{
    calendar::Shift,
    course::Stay,
    history::{History, Machine},
};
use millpond_query::{ApiError, budget::Meter, corrected::View, warnings::Warnings};
use parking_lot::Mutex;

use super::{Floor, survey::Survey};

/// The start of a stop is searched so long before the running shift. Few machines are in a fault for days, but many are idle.
const FAULT_REACH: Span = Span::from_secs(7 * 86_400);
const STOP_REACH: Span = Span::from_secs(86_400);
const FIRST_STEP: Span = Span::from_secs(3600);
/// Late readings can move a start, so it is searched again after this time.
const START_AGE_MAX: Span = Span::from_secs(600);

/// The starts of the stops that began before the running shift, by machine.
#[derive(Default)]
pub struct EarlierStarts(Mutex<BTreeMap<String, EarlierStart>>);

struct EarlierStart {
    /// It changes with the model and with corrections.
    history: Arc<History>,
    /// The start and the value of the stay that was followed back.
    from: Timestamp,
    value: String,
    searched_at: Timestamp,
    since: Since,
}

#[derive(Clone, Copy)]
struct Since {
    time: Timestamp,
    /// The state may have begun earlier.
    is_longer: bool,
}

/// In the order of the names.
pub async fn of(floor: &Floor, names: &[String], now: Timestamp, meter: Meter) -> Result<MachineStates, ApiError> {
    let history = floor.history();
    let mut calendars = BTreeMap::new();
    let mut machines = Vec::from_iter(history.machines());
    machines.retain(|machine| names.iter().any(|name| name == machine.name));
    for machine in &machines {
        calendars.entry(&machine.calendar).or_insert_with(|| running_shift(&history, machine, now));
    }
    let running = machines.iter().filter_map(|machine| Some((machine, calendars[&machine.calendar].as_ref()?)));
    let running = Vec::from_iter(running);
    floor.running.forget_unused(now);
    floor.starts.0.lock().retain(|_, start| start.is_fresh(&history, now));
    let resumed = floor.running.resume(&*floor.queries, &history, &running, now, meter.clone()).await?;

    let mut warnings = Warnings::default();
    let mut found = BTreeMap::new();
    for (machine, shift) in running {
        let resumed = resumed.get(machine.name);
        let view = View::default();
        let survey = Survey { floor, history: &history, machine, now, view, meter: meter.part(), resumed };
        found.insert(machine.name, state_of(&survey, &history, shift, &mut warnings).await?);
    }
    let states = names.iter().map(|name| found.remove(name.as_str()).unwrap_or_else(|| without_data(name, None)));
    Ok(MachineStates { machines: states.collect(), warnings })
}

/// The time between two shifts is one too.
fn running_shift(history: &History, machine: &Machine<'_>, now: Timestamp) -> Option<Shift> {
    let shifts = history.shifts(&machine.calendar, history.dates(now, now));
    shifts.into_iter().find(|shift| shift.start < now && now <= shift.end)
}

fn without_data(name: &str, since: Option<Timestamp>) -> MachineState {
    MachineState {
        device_id: name.to_owned(),
        kind: StateKind::NoData,
        state: None,
        since: since.map(Timestamp::as_millis),
        is_longer: false,
        reason: None,
    }
}

async fn state_of(
    survey: &Survey<'_>,
    history: &Arc<History>,
    shift: &Shift,
    warnings: &mut Warnings,
) -> Result<MachineState, ApiError> {
    let name = survey.machine.name;
    let mut surveyed = survey.shifts(std::slice::from_ref(shift), shift.start..survey.now).await?;
    warnings.add(std::mem::take(&mut surveyed.warnings));
    let (Some(era), Some(stay)) = (survey.machine.at(shift.end), &surveyed.last_stay) else {
        return Ok(without_data(name, None));
    };
    if stay.end < survey.now {
        return Ok(without_data(name, Some(stay.end)));
    }
    let (label, kind) = era.spec.meaning(&stay.value);
    let mut since = Since { time: stay.start, is_longer: stay.start <= shift.start };
    if since.is_longer && !matches!(kind, StateKind::Running | StateKind::NoData) {
        since = earlier_start(survey, history, era.spec, stay, warnings).await?;
    }
    let stop = surveyed.shifts.last().and_then(|found| found.finished.stops.last());
    let stop = stop.filter(|stop| stop.end == survey.now);
    let reason = stop.and_then(|stop| stop.reason.as_deref());
    Ok(MachineState {
        device_id: name.to_owned(),
        kind: stop.map_or(kind, |stop| stop.kind),
        state: Some(label.to_owned()),
        since: Some(since.time.as_millis()),
        is_longer: since.is_longer,
        reason: reason.map(|reason| history.reason_label(reason).to_owned()),
    })
}

async fn earlier_start(
    survey: &Survey<'_>,
    history: &Arc<History>,
    spec: &MachineSpec,
    stay: &Stay,
    warnings: &mut Warnings,
) -> Result<Since, ApiError> {
    let starts = &survey.floor.starts.0;
    let name = survey.machine.name;
    let known = starts.lock().get(name).filter(|start| start.is_of(stay)).map(|start| start.since);
    if let Some(since) = known {
        return Ok(since);
    }
    let mut missing = Warnings::default();
    let since = follow_back(survey, spec, stay, &mut missing).await?;
    if missing.is_empty() {
        let value = stay.value.clone();
        let start = EarlierStart { history: history.clone(), from: stay.start, value, searched_at: survey.now, since };
        starts.lock().insert(name.to_owned(), start);
    }
    warnings.add(missing);
    Ok(since)
}

/// Reads ever longer ranges before a stay, until one has its start.
async fn follow_back(
    survey: &Survey<'_>,
    spec: &MachineSpec,
    stay: &Stay,
    missing: &mut Warnings,
) -> Result<Since, ApiError> {
    let reach = if spec.meaning(&stay.value).1 == StateKind::Fault { FAULT_REACH } else { STOP_REACH };
    let earliest = stay.start.saturating_sub(reach);
    let mut time = stay.start;
    let mut step = FIRST_STEP;
    while let Some(metric) = spec.course_metric().filter(|_| time > earliest) {
        let from = time.saturating_sub(step).max(earliest);
        let mut readings = survey.readings();
        let course = readings.course_of(&survey.query(metric, from..time), spec, &[]).await?;
        missing.add(readings.warnings().iter().filter(|warning| warning.doubt.is_none()).cloned());
        if let Some(same) = course.stays.last().filter(|last| last.end == time && last.value == stay.value) {
            time = same.start;
        }
        if time > from {
            return Ok(Since { time, is_longer: false });
        }
        step = Span(step.0 * 4);
    }
    Ok(Since { time, is_longer: true })
}

impl EarlierStart {
    fn is_fresh(&self, history: &Arc<History>, now: Timestamp) -> bool {
        Arc::ptr_eq(&self.history, history) && now.since(self.searched_at) < START_AGE_MAX
    }

    fn is_of(&self, stay: &Stay) -> bool {
        self.from == stay.start && self.value == stay.value
    }
}
