//! The figures of machines and lines, by shift, day, week, month, product or order.

use std::{collections::BTreeMap, ops::Range};

use millpond_api::plant::{By, PlantApi, Report, ReportQuery, Start, StopList};
use millpond_core::{plant::clock::Date, time::Timestamp};
use millpond_plant::{
    calendar::{Calendar, Shift, period_name},
    history::{History, Machine},
    ledger::REACH,
    week::Week,
    worked::{STOPS_MAX, Stop},
};
use millpond_query::{
    ApiError, Query, corrected,
    warnings::{Missing, Warning},
};

use super::{
    Floor,
    days::{Days, Stops, of_week},
    stop_list::{Listing, OfMachine, warning_of_full_shift},
    sums::{Sums, Tally},
    survey::{BATCH, Survey},
};

/// The memory for one shift of a calendar.
const SHIFT_BYTES: usize = 160;

/// A report while it is made.
struct Reporter<'a> {
    asked: &'a ReportQuery,
    range: Range<Timestamp>,
    /// The names of the only periods that count.
    only: Option<&'a [String]>,
    history: &'a History,
    sums: Sums<'a>,
    stops: Listing,
}

/// Where the stops of some shifts are.
enum StopsOf {
    /// Those of a stored day within a range.
    Day(Date, Stops, Range<Timestamp>),
    Computed(Vec<Stop>),
}

pub async fn of(floor: &Floor, asked: ReportQuery) -> Result<Report, ApiError> {
    let history = floor.history();
    let latest =
        |at: Timestamp| history.latest(&history.calendars(asked.places.as_deref(), asked.end), asked.by.every(), at);
    match asked.start {
        Start::At(start) => of_range(floor, &asked, start..asked.end, None).await,
        Start::Last(span) => {
            let earliest = asked.end.saturating_sub(span);
            let period = latest(earliest);
            of_range(floor, &asked, if period.end > earliest { period.start } else { earliest }..asked.end, None).await
        }
        Start::Period => {
            let period = latest(asked.end);
            of_range(floor, &asked, period.start..period.end, Some(&period.names)).await
        }
    }
}

/// A range as far as it is over.
pub fn bounded(range: Range<Timestamp>, now: Timestamp) -> Result<Range<Timestamp>, ApiError> {
    let end = range.end.min(now).max(range.start);
    if end.since(range.start) > REACH {
        return Err(ApiError::Invalid("a report covers at most ten years".into()));
    }
    Ok(range.start..end)
}

/// The range replaces that of the query. `only` names periods, since those of different calendars overlap.
pub async fn of_range(
    floor: &Floor,
    asked: &ReportQuery,
    range: Range<Timestamp>,
    only: Option<&[String]>,
) -> Result<Report, ApiError> {
    let plant = floor.model();
    let history = &floor.history();
    let now = floor.plane.env.wall();
    let range = bounded(range, now)?;
    let top = asked.places.as_deref().filter(|places| places.len() == 1).map_or("", |places| &places[0]);
    let label = if top.is_empty() { "All" } else { plant.label(top) };
    let sums = Sums::new(asked, top, label, plant.machine(top).is_some());
    let mut reporter = Reporter { asked, range: range.clone(), only, history, sums, stops: Listing::new(asked.stops) };
    let mut calendars = BTreeMap::<Calendar, Vec<Shift>>::new();
    let mut machines = Vec::from_iter(history.machines());
    machines.retain(|machine| machine.eras().any(|era| reporter.sums.wants(machine.name, &era.standing)));
    for machine in &machines {
        if !calendars.contains_key(&machine.calendar) {
            let shifts = history.shifts(&machine.calendar, history.dates(range.start, range.end));
            asked.meter.add(shifts.len() * SHIFT_BYTES)?;
            calendars.insert(machine.calendar.clone(), shifts);
        }
    }
    let is_running = |shift: &&Shift| range.start <= shift.start && shift.start < now && now <= shift.end;
    let running = machines.iter().filter(|_| range.end == now && reporter.is_as_stored());
    let running = running.filter_map(|machine| Some((machine, calendars[&machine.calendar].iter().find(is_running)?)));
    floor.running.forget_unused(now);
    let resumed =
        floor.running.resume(&*floor.queries, history, &Vec::from_iter(running), now, asked.meter.clone()).await?;
    for machine in &machines {
        let view = asked.view.clone();
        let resumed = resumed.get(machine.name);
        let survey = Survey { floor, history, machine, now, view, meter: asked.meter.part(), resumed };
        let tally = Tally::new(machine.name, plant.label(machine.name), None);
        reporter.add(Days::new(survey), tally, &calendars[&machine.calendar]).await?;
        mark_corrections(floor, machine, asked, &range);
        let first = calendars[&machine.calendar].iter().find(|shift| shift.end > range.start);
        if let Some(metric) = first.and_then(|shift| machine.of_other_kind(shift.end)) {
            let message = format!(
                "earlier shifts of {} read `{metric}` by the kind that it had then, and queries by its present one: set the \
                 metric's `from`",
                machine.name
            );
            reporter.sums.warnings.add([Warning::new(String::new(), Missing::Events, message)]);
        }
    }
    let report = reporter.sums.finish(range, |reason| history.reason_label(reason).to_owned());
    Ok(Report { stops: reporter.stops.finish(), corrections: asked.view.marks(), ..report })
}

fn mark_corrections(floor: &Floor, machine: &Machine<'_>, asked: &ReportQuery, range: &Range<Timestamp>) {
    let books = floor.plane.site.rows.corrections();
    for metric in machine.inputs() {
        let query = Query { view: asked.view.clone(), ..Query::of(machine.name, metric, range.clone()) };
        corrected::select(books.own(), "", &query);
        corrected::adjustments(books.own(), "", machine.name, &query);
    }
}

impl Reporter<'_> {
    fn wants(&self, date: Date, label: Option<&str>, start: Timestamp, end: Timestamp) -> bool {
        let is_named = |names: &[String]| {
            names.contains(&period_name(self.asked.by.every(), date, label.unwrap_or("outside shifts")))
        };
        start.max(self.range.start) < end.min(self.range.end) && self.only.is_none_or(is_named)
    }

    /// Takes the shifts that lie in the range from the stored days, and computes the others.
    async fn add(&mut self, mut days: Days<'_>, mut tally: Tally<'_>, calendar: &[Shift]) -> Result<(), ApiError> {
        let machine = days.survey.machine;
        let wanted = |shift: &Shift| self.wants(shift.date, shift.label.as_deref(), shift.start, shift.end);
        let Some((first, last)) = calendar.iter().find(|of| wanted(of)).zip(calendar.iter().rfind(|of| wanted(of)))
        else {
            let present = machine.at(days.survey.now).filter(|era| self.sums.wants(machine.name, &era.standing));
            present.inspect(|era| _ = tally.stand(&era.standing));
            return self.sums.end(tally);
        };
        let calendar = &calendar[calendar.partition_point(|shift| shift.date < first.date)..];
        let calendar = &calendar[..calendar.partition_point(|shift| shift.date <= last.date)];
        let is_filtered = self.asked.product.is_some() || self.asked.order.is_some() || self.only.is_some();
        let is_by_week = self.asked.by == By::Week && !is_filtered;
        let mut weeks = if is_by_week && self.is_as_stored() { days.weeks(calendar).await? } else { BTreeMap::new() };
        weeks.retain(|_, week| self.range.start <= week.sum.start() && week.sum.end() <= self.range.end);
        let mut stops = Vec::new();
        let mut rest = calendar;
        for (monday, week) in weeks {
            let (before, later) = rest.split_at(rest.partition_point(|shift| shift.date < monday));
            self.add_days(&mut days, &mut tally, before, &mut stops).await?;
            self.add_week(machine.name, &mut tally, &week, &mut stops)?;
            rest = &later[of_week(later, monday).len()..];
        }
        self.add_days(&mut days, &mut tally, rest, &mut stops).await?;
        self.add_stops(&days, stops, calendar).await?;
        self.sums.end(tally)
    }

    fn is_as_stored(&self) -> bool {
        !self.asked.view.is_as_sent && self.asked.view.trial.is_none()
    }

    fn add_week(
        &mut self,
        machine: &str,
        tally: &mut Tally<'_>,
        week: &Week,
        stops: &mut Vec<StopsOf>,
    ) -> Result<(), ApiError> {
        let Week { sum, revised, days_with_stops, .. } = week;
        for worked in &sum.shifts {
            self.sums.add(tally, sum.date, worked, &sum.standings[worked.standing], true)?;
        }
        if self.sums.wants(machine, &sum.standings[0]) {
            revised.iter().for_each(|(date, worked)| self.sums.add_revisions(machine, *date, worked));
        }
        let stored = |date: &Date| StopsOf::Day(*date, Stops::Stored(machine.to_owned()), sum.start()..sum.end());
        stops.extend(days_with_stops.iter().map(stored));
        Ok(())
    }

    async fn add_days(
        &mut self,
        days: &mut Days<'_>,
        tally: &mut Tally<'_>,
        calendar: &[Shift],
        stops: &mut Vec<StopsOf>,
    ) -> Result<(), ApiError> {
        let mut stored = if self.is_as_stored() { days.current(calendar, false).await? } else { BTreeMap::new() };
        self.sums.warnings.add(std::mem::take(&mut days.warnings));
        let mut unstored = Vec::new();
        for shifts in calendar.chunk_by(|a, b| a.date == b.date) {
            let current = stored.remove(&shifts[0].date);
            let whole = current.iter().flat_map(|current| &current.day.shifts).filter(|worked| {
                let is_within = self.range.start <= worked.start && worked.end <= self.range.end;
                is_within && self.wants(shifts[0].date, worked.label.as_deref(), worked.start, worked.end)
            });
            let whole = Vec::from_iter(whole);
            let covered = whole.first().zip(whole.last()).map(|(first, last)| first.start..last.end);
            let (before, after) = covered.as_ref().map_or((Timestamp::MAX, Timestamp::MAX), |of| (of.start, of.end));
            let wanted = |shift: &&Shift| self.wants(shift.date, shift.label.as_deref(), shift.start, shift.end);
            let later = Vec::from_iter(shifts.iter().filter(wanted).filter(|shift| shift.start >= after).cloned());
            unstored.extend(shifts.iter().filter(wanted).filter(|shift| shift.end <= before).cloned());
            if let Some(day) = current.as_ref().map(|current| &current.day).filter(|_| covered.is_some()) {
                self.compute(&days.survey, tally, &std::mem::take(&mut unstored), stops).await?;
                self.sums.note(days.survey.machine.name, day);
                let is_stored = current.as_ref().is_some_and(|current| current.stored_as.is_some());
                for worked in whole {
                    self.sums.add(tally, day.date, worked, &day.standings[worked.standing], is_stored)?;
                }
            }
            if let Some((current, covered)) = current.zip(covered) {
                stops.push(StopsOf::Day(current.day.date, current.stops, covered));
            }
            unstored.extend(later);
        }
        self.compute(&days.survey, tally, &unstored, stops).await
    }

    async fn compute(
        &mut self,
        survey: &Survey<'_>,
        tally: &mut Tally<'_>,
        mut shifts: &[Shift],
        stops: &mut Vec<StopsOf>,
    ) -> Result<(), ApiError> {
        while let Some((first, last)) = shifts.first().zip(shifts.last()) {
            let mut until = first.start.saturating_add(BATCH);
            if last.end > until {
                // Time without readings takes no memory.
                until = survey.first(first.start..last.end).await?.0.unwrap_or(last.end).saturating_add(BATCH);
            }
            let (some, rest) = shifts.split_at(shifts.partition_point(|shift| shift.start < until).max(1));
            let mut surveyed = survey.shifts(some, self.range.clone()).await?;
            let mut computed = Vec::new();
            for found in surveyed.shifts.drain(..) {
                self.sums.add(tally, found.date, &found.finished.worked, found.standing, false)?;
                computed.extend(found.finished.stops);
            }
            self.sums.warnings.add(std::mem::take(&mut surveyed.warnings));
            if self.asked.stops == StopList::Newest {
                computed.drain(..computed.len().saturating_sub(4 * STOPS_MAX));
            }
            survey.meter.add(2 * size_of_val(&computed[..]))?;
            stops.push(StopsOf::Computed(computed));
            shifts = rest;
        }
        Ok(())
    }

    /// Reads the stops of a machine from the newest on, as long as the report may list them.
    async fn add_stops(&mut self, days: &Days<'_>, sources: Vec<StopsOf>, calendar: &[Shift]) -> Result<(), ApiError> {
        let machine = days.survey.machine;
        let mut own = OfMachine::default();
        for source in sources.into_iter().rev() {
            let mut stops = match source {
                StopsOf::Day(date, stops, range) if self.stops.needs_earlier(&own, Some(range.end.as_millis())) => {
                    let mut stops = days.stops(date, &stops).await?;
                    stops.retain(|stop| range.contains(&stop.start));
                    stops
                }
                StopsOf::Computed(stops) if self.stops.needs_earlier(&own, None) => stops,
                _ => break,
            };
            if self.asked.stops != StopList::Newest {
                let shift_of = |stop: &Stop| calendar.partition_point(|shift| shift.end <= stop.start);
                days.survey.meter.add(2 * size_of_val(&stops[..]))?;
                self.sums.warnings.add(warning_of_full_shift(machine.name, &stops, shift_of));
            }
            stops.retain(|stop| {
                self.sums.wants_work(&stop.product, &stop.order)
                    && machine.at(stop.end).is_some_and(|era| self.sums.wants(machine.name, &era.standing))
            });
            own.prepend(stops);
        }
        let label_of = |reason: &str| self.history.reason_label(reason).to_owned();
        self.stops.add(None, machine.name, own, label_of, &self.asked.meter)
    }
}
