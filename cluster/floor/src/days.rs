//! Brings the stored days of a machine up to date. A report uses the result, and the duty stores it.

use std::{collections::BTreeMap, ops::Range};

use millpond_core::{
    plant::clock::Date,
    time::{Span, Timestamp},
};
use millpond_plant::{
    calendar::Shift,
    day::{Changes, Day, GRACE, settled},
    ledger::{Packed, Row},
    week::Week,
    worked::{Cause, Stop},
};
use millpond_query::{
    ApiError,
    warnings::{Warning, Warnings},
};

use super::survey::{Found, Survey};

/// A shift is stored so long after it has settled. Most devices have sent a later reading by then, which closes it.
const LINGER: Span = Span::from_secs(30);
/// A shift that lacks the events of an absent node waits for so long, and is then stored with its warnings.
const PATIENCE: Span = Span::from_secs(7 * 86_400);
/// The days of a machine that has been silent for longer are not stored.
const SILENCE_MAX: Span = Span::from_secs(31 * 86_400);
/// So many days are computed at once.
const AT_ONCE: usize = 8;

pub struct Days<'a> {
    pub survey: Survey<'a>,
    pub changes: Changes,
    /// About what was computed.
    pub warnings: Warnings,
    /// The last range that waits for an absent node.
    pub blocked: Option<Range<Timestamp>>,
    /// By metric, the time of the newest good reading.
    newest: BTreeMap<String, Option<Timestamp>>,
}

pub struct Current {
    pub day: Day,
    /// The machine in whose rows it is stored. `None` when it differs from these.
    pub stored_as: Option<String>,
    pub stops: Stops,
}

pub enum Stops {
    /// In the rows of this machine.
    Stored(String),
    Computed(Vec<Stop>),
}

/// A day to compute.
struct Job<'s> {
    /// All of its date, and those that are finished.
    shifts: &'s [Shift],
    finished: &'s [Shift],
    causes: Vec<Cause>,
}

/// Whether waiting can bring what a warning names. Otherwise a day is stored and revised with that warning.
fn may_end(warning: &Warning) -> bool {
    warning.known_until.is_none()
}

pub fn of_week(shifts: &[Shift], monday: Date) -> &[Shift] {
    let later = &shifts[shifts.partition_point(|shift| shift.date < monday)..];
    &later[..later.partition_point(|shift| shift.date < monday.plus(7))]
}

impl<'a> Days<'a> {
    pub fn new(survey: Survey<'a>) -> Days<'a> {
        let rows = &survey.floor.plane.site.rows;
        // Before any reading, so that a later change is not taken for included.
        let marks = rows.ledger().marks(survey.machine.name);
        let changes = Changes::new(survey.machine, marks, rows.corrections().own());
        Days { survey, changes, warnings: Warnings::default(), blocked: None, newest: BTreeMap::new() }
    }

    /// When a shift can be stored.
    pub fn due(&self, shift: &Shift) -> Timestamp {
        let era = self.survey.machine.at(shift.end);
        era.map_or(shift.end, |era| settled(era.spec, shift.end)).saturating_add(LINGER)
    }

    /// Whether a metric has a reading after a time.
    pub async fn has_news(&mut self, metric: &str, after: Timestamp) -> Result<bool, ApiError> {
        if !self.newest.contains_key(metric) {
            let newest = self.survey.readings().newest(&self.survey.query(metric, after..after)).await?;
            self.newest.insert(metric.to_owned(), newest.first().map(|sample| sample.time));
        }
        Ok(self.newest[metric] > Some(after))
    }

    /// Whether no node is absent that may have events of a range.
    pub async fn is_complete(&self, range: Range<Timestamp>) -> Result<bool, ApiError> {
        Ok(!self.survey.first(range).await?.1.iter().any(may_end))
    }

    /// The days of these shifts, which cover whole dates. With `fills`, also those that are due and not stored yet.
    pub async fn current(&mut self, shifts: &[Shift], fills: bool) -> Result<BTreeMap<Date, Current>, ApiError> {
        let Some((first, last)) = shifts.first().zip(shifts.last()) else { return Ok(BTreeMap::new()) };
        let mut days = self.load(first.date, last.date).await?;
        // The first reading for which the days are worth storing.
        let mut first_reading = None;
        let mut jobs = Vec::new();
        for of_date in shifts.chunk_by(|a, b| a.date == b.date) {
            let finished = &of_date[..of_date.iter().take_while(|shift| self.due(shift) <= self.survey.now).count()];
            let with_machine = finished.iter().rfind(|shift| self.survey.machine.at(shift.end).is_some());
            let end = with_machine.map(|shift| shift.end);
            let causes = match (days.get(&of_date[0].date), end) {
                (Some(Current { day, .. }), _) => self.why_again(day, of_date, end.filter(|_| fills)).await?,
                (None, Some(end)) if fills && self.changes.source_at(of_date[0].start).is_some() => {
                    if first_reading.is_none() {
                        let range = of_date[0].start.saturating_sub(SILENCE_MAX)..last.end;
                        first_reading = Some(self.survey.first(range).await?.0);
                    }
                    first_reading.flatten().filter(|time| *time <= end).map(|_| Vec::new())
                }
                (None, _) => None,
            };
            match causes {
                Some(causes) if end.is_some() => jobs.push(Job { shifts: of_date, finished, causes }),
                // An edit has taken its shifts away.
                Some(_) => _ = days.remove(&of_date[0].date),
                None => {}
            }
        }
        for some in jobs.chunks(AT_ONCE) {
            let finished = Vec::from_iter(some.iter().flat_map(|job| job.finished).cloned());
            let mut surveyed = self.survey.shifts(&finished, Timestamp::MIN..Timestamp::MAX).await?;
            for job in some {
                let date = job.shifts[0].date;
                let found = Vec::from_iter(surveyed.shifts.extract_if(.., |found| found.date == date));
                let current = self.renew(job, days.remove(&date), found, &surveyed.warnings)?;
                days.extend(current.map(|current| (date, current)));
            }
            self.warnings.add(std::mem::take(&mut surveyed.warnings));
        }
        Ok(days)
    }

    pub async fn stops(&self, date: Date, stops: &Stops) -> Result<Vec<Stop>, ApiError> {
        match stops {
            Stops::Computed(stops) => Ok(stops.clone()),
            Stops::Stored(machine) => {
                let stops = self.survey.floor.plane.stops("", machine, date).await?;
                // A node that catches up gets a day before its stops.
                let lacking = || ApiError::Busy(format!("this node lacks the stops of {machine} on {date}"));
                stops.and_then(|stops| stops.stops()).ok_or_else(lacking)
            }
        }
    }

    /// By Monday, the stored weeks among these shifts that are up to date.
    pub async fn weeks(&mut self, shifts: &[Shift]) -> Result<BTreeMap<Date, Week>, ApiError> {
        let Survey { floor, machine, now, .. } = self.survey;
        let mut weeks = BTreeMap::new();
        let Some((first, last)) = shifts.first().zip(shifts.last()) else { return Ok(weeks) };
        let stored =
            floor.plane.weeks(machine.name, first.date..=last.date.plus(-6), self.survey.meter.clone()).await?;
        for week in stored.iter().filter_map(Packed::week) {
            let monday = week.sum.date;
            let has_days = week.stamps == floor.plane.site.rows.ledger().week_stamps(machine.name, monday);
            let is_own = has_days && self.changes.owns(&week.sum) && week.sum.end() <= now;
            if is_own && self.why_again(&week.sum, of_week(shifts, monday), None).await?.is_none() {
                weeks.insert(monday, week);
            }
        }
        Ok(weeks)
    }

    /// The rows of the weeks that differ from the sums of these days, which are stored. The shifts cover whole weeks.
    pub async fn week_rows(&self, shifts: &[Shift], days: &BTreeMap<Date, Current>) -> Result<Vec<Row>, ApiError> {
        let Survey { floor, history, machine, now, .. } = self.survey;
        let mut rows = Vec::new();
        for monday in days.keys().copied().filter(|date| date.weekday() == 0) {
            let shifts = of_week(shifts, monday);
            let of_days = Vec::from_iter(days.range(monday..monday.plus(7)).map(|(_, current)| &current.day));
            let is_current = |day: &&Day| {
                let own = &shifts[shifts.partition_point(|shift| shift.date < day.date)..];
                day.causes(&self.changes.basis(history, machine, own, day)).is_empty()
            };
            let stamps = floor.plane.site.rows.ledger().week_stamps(machine.name, monday);
            let week = Week::of(&of_days, stamps).filter(|_| of_days.iter().all(is_current));
            let Some(mut week) = week.filter(|week| shifts.last().is_some_and(|last| last.end == week.sum.end()))
            else {
                continue;
            };
            week.sum.seal(history, machine, shifts, &self.changes);
            let known = floor.plane.weeks(machine.name, monday..=monday, self.survey.meter.clone()).await?.pop();
            let packed =
                Packed::of_week(machine.name, &week, known.as_ref().map(|of| of.stamp).unwrap_or_default(), now);
            if known.is_none_or(|known| known.bytes != packed.bytes) {
                rows.push(Row::Week(packed));
            }
        }
        Ok(rows)
    }

    async fn load(&self, first: Date, last: Date) -> Result<BTreeMap<Date, Current>, ApiError> {
        let Survey { floor, machine, meter, now, .. } = &self.survey;
        let mut days = BTreeMap::new();
        let former = self.changes.sources().filter(|name| *name != machine.name);
        for name in Vec::from_iter(former.chain([machine.name])) {
            for packed in floor.plane.days("", name, first..=last, meter.clone()).await? {
                if packed.stamp == millpond_plant::ledger::Stamp::ERASED {
                    continue;
                }
                let unreadable = || ApiError::Failed(format!("the shifts of {name} on {} are unreadable", packed.date));
                let day = packed.day().ok_or_else(unreadable)?;
                // A day that ends in the future was stored with a wrong clock.
                if self.changes.owns(&day) && day.end() <= *now {
                    let stops =
                        if day.has_stops { Stops::Stored(name.to_owned()) } else { Stops::Computed(Vec::new()) };
                    days.insert(day.date, Current { day, stored_as: Some(name.to_owned()), stops });
                }
            }
        }
        Ok(days)
    }

    /// The causes, if a day must be computed again. `due_until` is given when the result is stored.
    async fn why_again(
        &mut self,
        day: &Day,
        shifts: &[Shift],
        due_until: Option<Timestamp>,
    ) -> Result<Option<Vec<Cause>>, ApiError> {
        let causes = day.causes(&self.changes.basis(self.survey.history, self.survey.machine, shifts, day));
        let mut is_needed = !causes.is_empty() || due_until > Some(day.end());
        for input in &day.inputs {
            if let Some(last) = input.waits_after.filter(|_| !is_needed) {
                is_needed = self.has_news(&input.metric, last).await?;
            }
        }
        if !is_needed && day.is_provisional && due_until.is_some() {
            is_needed = self.is_complete(day.start()..day.end()).await?;
            if !is_needed {
                self.blocked = Some(day.start()..day.end());
            }
        }
        Ok(is_needed.then_some(causes))
    }

    /// Decides between a stored day and the one that was computed.
    fn renew(
        &mut self,
        job: &Job<'_>,
        stored: Option<Current>,
        found: Vec<Found<'_>>,
        warnings: &Warnings,
    ) -> Result<Option<Current>, ApiError> {
        let Survey { history, machine, now, .. } = self.survey;
        let (mut fresh, stops) = self.day_of(job, found, warnings);
        self.survey
            .meter
            .add(fresh.shifts.iter().map(|worked| 2 * worked.bytes()).sum::<usize>() + 2 * size_of_val(&stops[..]))?;
        let is_incomplete = warnings.iter().any(|warning| may_end(warning) && fresh.lacks.contains(&warning.message));
        if fresh.is_provisional {
            self.blocked = Some(fresh.start()..fresh.end());
        }
        let Some(mut stored) = stored else {
            let is_worth = fresh.has_readings_since(fresh.start().saturating_sub(SILENCE_MAX));
            let can_wait = is_incomplete && now.since(fresh.end()) < PATIENCE;
            let current = Current { day: fresh, stored_as: None, stops: Stops::Computed(stops) };
            return Ok((is_worth && !can_wait).then_some(current));
        };
        if is_incomplete && stored.day.lacks.is_empty() {
            return Ok(Some(stored));
        }
        let before = stored.day.clone();
        if stored.day.has_more_than(&fresh, &self.changes) {
            stored.day.outlive(fresh, &job.causes);
            stored.day.seal(history, machine, job.shifts, &self.changes);
        } else {
            fresh.continue_from(&stored.day, &job.causes, now);
            stored.day = fresh;
            stored.stops = Stops::Computed(stops);
        }
        stored.stored_as.take_if(|_| stored.day != before);
        Ok(Some(stored))
    }

    fn day_of(&self, job: &Job<'_>, found: Vec<Found<'_>>, warnings: &Warnings) -> (Day, Vec<Stop>) {
        let Survey { floor, history, machine, .. } = self.survey;
        let label = floor.plane.settings.now().plant.now().machine(machine.name).and_then(|spec| spec.label.clone());
        let is_provisional = warnings.iter().any(may_end);
        let mut day = Day { date: job.shifts[0].date, label, is_provisional, ..Day::default() };
        let mut stops = Vec::new();
        for Found { finished, standing, inputs, .. } in found {
            day.push(finished.worked, standing, inputs);
            stops.extend(finished.stops);
        }
        day.has_stops = !stops.is_empty();
        day.source = self.changes.source_at(day.start()).unwrap_or(machine.name).to_owned();
        // What a node has accepted later is late, and has a mark.
        let touches = |warning: &&Warning| {
            let after = warning.after.or(warning.known_until.map(Timestamp::as_millis));
            after.is_none_or(|after| after <= day.end().saturating_add(GRACE).as_millis())
                && warning.before.is_none_or(|before| before >= day.start().saturating_sub(GRACE).as_millis())
        };
        day.lacks = warnings.iter().filter(touches).map(|warning| warning.message.clone()).collect();
        day.seal(history, machine, job.shifts, &self.changes);
        (day, stops)
    }
}
