//! The figures of machines and lines, by shift, day or week.

use std::{cmp::Reverse, collections::BTreeMap, ops::Range};

use millpond_actors::site::logbook::Note;
use millpond_api::plant::{Figures, Period, PlantApi, RankedReason, Report, ReportQuery, Stop};
use millpond_core::{
    plant::{
        MachineSpec, PlaceKind, Plant, StateKind,
        figures::{Counted, Sheet, Totals},
        shifts::Shift,
    },
    time::Span,
};
use millpond_query::{ApiError, Query};

use super::{Floor, readings::Readings};

const RANGE_MAX: Span = Span::from_secs(3660 * 86_400);
const STOPS_MAX: usize = 500;
/// The memory for one machine in one shift.
const TOTALS_BYTES: usize = 1024;

pub async fn of(floor: &Floor, asked: ReportQuery) -> Result<Report, ApiError> {
    let ReportQuery { places, start, end, by, view, meter } = asked;
    let plant = floor.model();
    let now = floor.plane.env.wall();
    let end = end.min(now).max(start);
    if end.since(start) > RANGE_MAX {
        return Err(ApiError::Invalid("a report covers at most ten years".into()));
    }
    let mut shifts = plant.shifts.between(start, end);
    shifts.iter_mut().for_each(|shift| (shift.start, shift.end) = (shift.start.max(start), shift.end.min(end)));
    let readings = Readings::new(&*floor.queries, now);
    let (mut survey, mut totals) =
        (Survey { floor, readings, stops: Vec::new(), reasons: BTreeMap::new() }, BTreeMap::new());
    for machine in &plant.spec.machines {
        if (machine.state.is_some() || machine.pieces.is_some())
            && places.as_ref().is_none_or(|of| plant.is_in(&machine.name, of))
        {
            meter.add(shifts.len() * TOTALS_BYTES)?;
            let query = Query {
                device_id: machine.name.clone(),
                start,
                end,
                view: view.clone(),
                meter: meter.part(),
                ..Query::default()
            };
            totals.insert(&*machine.name, survey.machine(machine, &shifts, &query).await?);
        }
    }
    let top = places.as_deref().filter(|places| places.len() == 1).map_or("", |places| &places[0]);
    let outline = outline(&plant, top, &Vec::from_iter(totals.keys().copied()));
    let rows = |shifts: Range<usize>| {
        let row = |(name, machines): &(&str, Vec<&str>)| {
            let mut sum = Totals::default();
            machines.iter().flat_map(|machine| &totals[machine][shifts.clone()]).for_each(|more| sum.add(more));
            let label = if name.is_empty() { "All" } else { plant.label(name) }.to_owned();
            Figures {
                name: (*name).to_owned(),
                label,
                is_machine: plant.machine(name).is_some(),
                ratios: sum.ratios(),
                approximate: sum.approximation(),
                totals: sum,
            }
        };
        outline.iter().map(row).collect()
    };
    let (mut periods, mut at) = (Vec::new(), 0);
    for some in shifts.chunk_by(|a, b| a.period(by) == b.period(by)) {
        let (start, end) = (some[0].start.as_millis(), some[some.len() - 1].end.as_millis());
        periods.push(Period { label: some[0].period(by), start, end, rows: rows(at..at + some.len()) });
        at += some.len();
    }
    let label = if let [only] = &periods[..] { only.label.clone() } else { String::new() };
    let whole = Period { label, start: start.as_millis(), end: end.as_millis(), rows: rows(0..shifts.len()) };
    let ranked = |((is_given, reason), (stops, seconds))| RankedReason { reason, is_given, stops, seconds };
    let mut reasons = Vec::from_iter(survey.reasons.into_iter().map(ranked));
    reasons.sort_by(|a, b| b.seconds.total_cmp(&a.seconds));
    let warnings = std::mem::take(survey.readings.warnings());
    Ok(Report { whole, periods, stops: survey.stops, reasons, corrections: view.marks(), warnings })
}

/// The rows, each with the machines that it adds up. Of a place with a lead, only that one counts.
fn outline<'a>(plant: &'a Plant, top: &'a str, machines: &[&'a str]) -> Vec<(&'a str, Vec<&'a str>)> {
    let counts = |machine: &&str| {
        let lead = plant.around(machine).next().and_then(|place| place.lead.as_deref());
        lead.is_none_or(|lead| lead == *machine || !machines.contains(&lead))
    };
    let mut lines = BTreeMap::<Option<&str>, Vec<&str>>::new();
    for machine in machines.iter().filter(|machine| **machine != top) {
        let line = plant.around(machine).next().filter(|place| place.kind == PlaceKind::Line && place.name != top);
        lines.entry(line.map(|line| &*line.name)).or_default().push(machine);
    }
    let mut rows = vec![(top, machines.iter().copied().filter(counts).collect())];
    for (line, machines) in lines {
        rows.extend(line.map(|line| (line, machines.iter().copied().filter(counts).collect())));
        rows.extend(machines.into_iter().map(|machine| (machine, vec![machine])));
    }
    rows
}

struct Survey<'a> {
    floor: &'a Floor,
    readings: Readings<'a>,
    stops: Vec<Stop>,
    /// Stops and seconds.
    reasons: BTreeMap<(bool, String), (u64, f64)>,
}

impl Survey<'_> {
    /// Its totals in each shift.
    async fn machine(
        &mut self,
        machine: &MachineSpec,
        shifts: &[Shift],
        query: &Query,
    ) -> Result<Vec<Totals>, ApiError> {
        let (mut sheet, of) =
            (Sheet::new(machine, shifts), |metric: &String| Query { metric: metric.clone(), ..query.clone() });
        if let Some(state) = &machine.state {
            let course = self.readings.course(&of(state), machine.meaning_of(state)).await?;
            let stays = &course.stays;
            let (notes, mut given) =
                (self.floor.reasons(&machine.name, query.start.as_millis()).await?, vec![None; stays.len()]);
            for note in &notes {
                let first = stays.partition_point(|stay| stay.end.as_millis() <= note.start);
                let last = stays.partition_point(|stay| stay.start.as_millis() < note.end).max(first);
                given[first..last].iter_mut().for_each(|given: &mut Option<&Note>| *given = Some(note).max(*given));
            }
            for ((stay, note), seconds) in stays.iter().zip(given).zip(sheet.course(&course)) {
                let (state, kind) = machine.meaning(&stay.value);
                if seconds > 0.0 && kind != StateKind::Running {
                    let (reason, by) =
                        note.filter(|of| !of.text.is_empty()).map(|of| (of.text.clone(), of.by.clone())).unzip();
                    let rank = self
                        .reasons
                        .entry((reason.is_some(), reason.as_deref().unwrap_or(state).to_owned()))
                        .or_default();
                    *rank = (rank.0 + 1, rank.1 + seconds);
                    let (device_id, start, end) = (machine.name.clone(), stay.start.as_millis(), stay.end.as_millis());
                    self.stops.push(Stop { device_id, start, end, seconds, state: state.to_owned(), kind, reason, by });
                }
            }
            self.stops.sort_by_key(|stop| Reverse(stop.start));
            self.stops.truncate(STOPS_MAX);
        }
        for (counted, metric) in [(Counted::Pieces, &machine.pieces), (Counted::Scrap, &machine.scrap)] {
            let Some(metric) = metric else { continue };
            let last = self
                .readings
                .steps(&of(metric), machine.meaning_of(metric), &mut |step| sheet.step(counted, step))
                .await?;
            self.readings.added(&of(metric)).into_iter().for_each(|added| sheet.add(counted, added));
            sheet.end_counter(counted, last);
        }
        let finished = sheet.finish();
        for (metric, doubts) in &finished.doubts {
            self.readings.warnings().add_doubts(&machine.name, metric, doubts);
        }
        Ok(finished.totals)
    }
}
