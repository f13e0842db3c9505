//! Computes shifts of a machine from its readings and the entries of its operators.

use std::ops::Range;

use millpond_core::{
    plant::{MachineSpec, StateKind, clock::Date, states::Setting},
    time::{Span, Timestamp},
};
use millpond_plant::{
    calendar::Shift,
    course::{Course, Stay},
    day::{Input, Watch, settled},
    figures::{Counted, Finished, Sheet},
    history::{Era, History, Machine},
    schedule::{Schedule, Values},
    stops::Entries,
    worked::Standing,
};
use millpond_query::{ApiError, Query, budget::Meter, corrected::View, warnings::Warnings};

use super::{
    Floor, entries,
    readings::Readings,
    running::{Resumed, Running},
};

/// The readings of so much time are in memory at once.
pub const BATCH: Span = Span::from_secs(31 * 86_400);
/// The memory for one shift.
const SHIFT_BYTES: usize = 2048;
/// After this time, and that of a short stop, the course of a machine rarely changes.
const SETTLING: Span = Span::from_secs(30);

#[derive(Clone)]
pub struct Survey<'a> {
    pub floor: &'a Floor,
    pub history: &'a History,
    pub machine: &'a Machine<'a>,
    pub now: Timestamp,
    pub view: View,
    pub meter: Meter,
    /// Lets it continue the sums of the running shift.
    pub resumed: Option<&'a Resumed>,
}

/// Its memory is charged as long as it exists.
pub struct Surveyed<'a> {
    pub shifts: Vec<Found<'a>>,
    /// About missing events, not about doubts.
    pub warnings: Warnings,
    /// The newest one of the machine's state.
    pub last_stay: Option<Stay>,
    meter: Meter,
}

pub struct Found<'a> {
    pub date: Date,
    pub finished: Finished,
    pub standing: &'a Standing,
    pub inputs: Vec<Input>,
}

impl<'a> Survey<'a> {
    pub fn readings(&self) -> Readings<'a> {
        Readings::new(&*self.floor.queries, self.now)
    }

    pub fn query(&self, metric: &str, range: Range<Timestamp>) -> Query {
        Query { view: self.view.unmarked(), meter: self.meter.clone(), ..Query::of(self.machine.name, metric, range) }
    }

    /// The time of the machine's first reading in a range, and what the search may have missed.
    pub async fn first(&self, range: Range<Timestamp>) -> Result<(Option<Timestamp>, Warnings), ApiError> {
        let mut readings = self.readings();
        let mut times = Vec::new();
        for metric in self.machine.inputs() {
            times.extend(readings.first(&self.query(metric, range.clone())).await?);
        }
        let missing = readings.warnings().iter().filter(|warning| warning.doubt.is_none()).cloned().collect();
        Ok((times.into_iter().min(), missing))
    }

    /// The shifts are in order, and each overlaps the range. Those in which the model did not have the machine are omitted.
    pub async fn shifts(&self, shifts: &[Shift], range: Range<Timestamp>) -> Result<Surveyed<'a>, ApiError> {
        let mut surveyed =
            Surveyed { shifts: Vec::new(), warnings: Warnings::default(), last_stay: None, meter: self.meter.part() };
        let era = |shift: &Shift| self.machine.at(shift.end);
        let belong_together =
            |a: &Shift, b: &Shift| a.end == b.start && era(a).map(|of| of.hash) == era(b).map(|of| of.hash);
        for some in shifts.chunk_by(belong_together) {
            let Some(era) = era(&some[0]) else { continue };
            let range = range.start.max(some[0].start)..range.end.min(some[some.len() - 1].end);
            surveyed.meter.add(some.len() * SHIFT_BYTES)?;
            Survey { meter: self.meter.part(), ..self.clone() }.add(era, some, range, &mut surveyed).await?;
        }
        Ok(surveyed)
    }

    async fn add(
        &self,
        era: &'a Era<'a>,
        shifts: &[Shift],
        range: Range<Timestamp>,
        surveyed: &mut Surveyed<'a>,
    ) -> Result<(), ApiError> {
        let spec = era.spec;
        let until = settled(spec, range.end).min(self.now).max(range.end);
        let entries = entries::read(self.floor, self.machine.name, range.start, until).await?;
        let mut readings = self.readings();
        let mut inputs = vec![Vec::new(); shifts.len()];
        let mut note_inputs = |readings: &mut Readings<'_>, metric: &str| {
            if let Some(watch) = readings.watch.replace(Watch::new(spec, shifts)) {
                for (inputs, shift) in inputs.iter_mut().zip(shifts) {
                    inputs.push(watch.input(spec, metric, shift));
                }
            }
        };
        readings.watch = Some(Watch::new(spec, shifts));

        let is_running = shifts.len() == 1 && range.end == self.now;
        let resumed = self.resumed.filter(|resumed| is_running && resumed.running.is_for(range.start));
        readings.resumed = resumed.map(|resumed| (&resumed.tails, Running::clone(&resumed.running)));

        let mut sent = <[Values; 3]>::default();
        for setting in Setting::ALL {
            let Some(metric) = setting.metric(spec) else { continue };
            sent[setting as usize] = readings.setting(&self.query(metric, range.clone()), setting, &entries).await?;
            note_inputs(&mut readings, metric);
        }
        let schedule = Schedule::new(&entries, sent);
        if let Some((_, running)) = &mut readings.resumed {
            running.make(&schedule.products);
        }
        let mut sheet = Sheet::new(spec, shifts, range.clone(), &schedule);
        if let Some(metric) = spec.course_metric() {
            let since = range.start.saturating_sub(spec.short_stop.unwrap_or_default().max(Span::from_secs(1)));
            let mut course = readings.course_of(&self.query(metric, since..until), spec, &schedule.products).await?;
            if spec.runs_by_pieces() {
                // The counter is read again.
                readings.watch = Some(Watch::new(spec, shifts));
            } else {
                note_inputs(&mut readings, metric);
            }
            self.follow_back(spec, metric, &entries, since, &mut course).await?;
            sheet.course(&course, &entries, self.history);
            surveyed.last_stay = course.stays.pop();
        }
        let mut settled = Timestamp::MAX;
        if let Some((_, running)) = &mut readings.resumed {
            let overdue = if spec.runs_by_pieces() {
                Span(spec.overdue_max().0.saturating_add(spec.longest_cycle().0))
            } else {
                Span::ZERO
            };
            let unsettled = [SETTLING, spec.short_stop.unwrap_or_default(), overdue];
            settled = running.settle(&sheet, unsettled.into_iter().fold(self.now, Timestamp::saturating_sub));
        }
        let counters =
            [(Counted::Pieces, &spec.pieces), (Counted::Scrap, &spec.scrap), (Counted::Energy, &spec.energy)];
        for (counted, metric) in counters {
            let Some(metric) = metric else { continue };
            let query = self.query(metric, range.start..until);
            readings.count(&query, spec.meaning_of(metric), &mut sheet, counted, settled).await?;
            note_inputs(&mut readings, metric);
        }
        if let Some((_, running)) = readings.resumed.take() {
            self.floor.running.keep(self.machine.name, running, self.now);
        }
        entries.scrap.iter().for_each(|scrapped| sheet.add_scrap(scrapped));

        for ((finished, inputs), shift) in sheet.finish().into_iter().zip(inputs).zip(shifts) {
            surveyed.meter.add(2 * finished.worked.bytes() + 2 * size_of_val(&finished.stops[..]))?;
            surveyed.shifts.push(Found { date: shift.date, finished, standing: &era.standing, inputs });
        }
        surveyed.warnings.add(
            readings.warnings().iter().filter(|warning| warning.doubt.is_none() || warning.is_of_clock()).cloned(),
        );
        Ok(())
    }

    /// Reads a stop with which the course begins back to its start, as far as a reason was given earlier.
    async fn follow_back(
        &self,
        spec: &MachineSpec,
        metric: &str,
        entries: &Entries,
        mut since: Timestamp,
        course: &mut Course,
    ) -> Result<(), ApiError> {
        let Some(earliest) = entries.reasons.first().map(|given| given.end.saturating_sub(Span(1))) else {
            return Ok(());
        };
        let mut length = Span::from_secs(3600);
        let is_stop = |value: &str| spec.meaning(value).1 != StateKind::Running;
        while since > earliest && course.stays.first().is_some_and(|stay| stay.start == since && is_stop(&stay.value)) {
            let earlier = since.saturating_sub(length).max(earliest);
            course.prepend(self.readings().course_of(&self.query(metric, earlier..since), spec, &[]).await?);
            since = earlier;
            length = Span(length.0 * 4);
        }
        Ok(())
    }
}
