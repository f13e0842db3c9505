//! When the shifts of a machine begin and end. A shift belongs to the day, the week and the month in which it begins.
//!
//! Invariants
//! 1. Shifts and the times outside them cover all time, without overlap. So each piece is in one of them.
//! 2. An edit does not change a shift that had ended, unless it is backdated.

use std::{collections::BTreeMap, ops::RangeInclusive};

use millpond_core::{
    plant::{
        Every,
        clock::Date,
        shifts::{DAY, Plan},
    },
    time::{Span, Timestamp},
};

use super::history::{Dated, History};

/// One shift on one day, or a time between two shifts.
#[derive(Clone, Debug, PartialEq)]
pub struct Shift {
    /// `None` outside all shifts. Empty for the day of a plant without shifts.
    pub label: Option<String>,
    pub date: Date,
    pub start: Timestamp,
    pub end: Timestamp,
    pub breaks: Vec<(Timestamp, Timestamp)>,
}

/// What decides the calendar of a machine or a place: from each time on, the places around it that can have one, the
/// nearest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Calendar(pub(super) Vec<(Timestamp, Vec<String>)>);

/// The shifts, days or weeks of some calendars that end at one time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Period {
    pub start: Timestamp,
    pub end: Timestamp,
    pub names: Vec<String>,
}

/// Equal for the shifts of one period.
pub fn period_name(every: Every, date: Date, label: &str) -> String {
    match every {
        Every::Shift => format!("{date} {label}").trim_end().to_owned(),
        Every::Day => date.to_string(),
        Every::Week => date.week(),
        Every::Month => date.month(),
    }
}

impl Shift {
    /// Its part within a range.
    #[must_use]
    pub fn cut(&self, start: Timestamp, end: Timestamp) -> Shift {
        Shift { start: self.start.max(start), end: self.end.min(end), ..self.clone() }
    }
}

impl History {
    /// The shifts that begin on some days, with the times between them, in order.
    pub fn shifts(&self, calendar: &Calendar, dates: RangeInclusive<Date>) -> Vec<Shift> {
        let mut all = Vec::new();
        // Two days settle how far the first shift is cut by earlier ones.
        let first = dates.start().plus(-2);
        let mut midnight = self.clock.time(first, 0);
        let mut covered = midnight;
        for date in (first.0..=dates.end().0).map(Date) {
            let places = calendar.0.iter().rfind(|(since, _)| *since <= midnight).or(calendar.0.first());
            let outside = |start, end| Shift { label: None, date, start, end, breaks: Vec::new() };
            let mut of_day = self.shifts_on(date, midnight, places.map_or(&[], |(_, places)| places));
            of_day.sort_by_key(|shift| (shift.start, shift.end));
            for mut shift in of_day {
                // An extra shift can overlap another, and so can one whose time summer time skips.
                shift.start = shift.start.max(covered);
                if shift.start >= shift.end {
                    continue;
                }
                if covered < shift.start {
                    all.push(outside(covered, shift.start));
                }
                covered = shift.end;
                all.push(shift);
            }
            midnight = self.clock.time(date, DAY);
            if covered < midnight {
                all.push(outside(covered, midnight));
                covered = midnight;
            }
        }
        all.retain(|shift| dates.contains(&shift.date));
        all
    }

    /// The days whose shifts can overlap a range.
    pub fn dates(&self, start: Timestamp, end: Timestamp) -> RangeInclusive<Date> {
        self.clock.date(start).plus(-1)..=self.clock.date(end)
    }

    /// The periods that overlap a range, in the order of their ends. Each lasts from the start of its first shift to the
    /// end of its last. A month also has the times before and after these, in which meters count.
    pub fn periods(&self, calendars: &[Calendar], every: Every, start: Timestamp, end: Timestamp) -> Vec<Period> {
        let dates = self.dates(start, end);
        let reach = if every == Every::Month { 31 } else { 7 };
        let dates = dates.start().plus(-reach)..=dates.end().plus(reach);
        let mut by_name = BTreeMap::<String, (Timestamp, Timestamp)>::new();
        for shift in calendars.iter().flat_map(|calendar| self.shifts(calendar, dates.clone())) {
            let Some(label) = shift.label.as_deref().or((every == Every::Month).then_some("")) else { continue };
            let known = by_name.entry(period_name(every, shift.date, label)).or_insert((shift.start, shift.end));
            *known = (known.0.min(shift.start), known.1.max(shift.end));
        }
        let mut by_end = BTreeMap::<Timestamp, Period>::new();
        for (name, (from, to)) in by_name.into_iter().filter(|(_, (from, to))| *to > start && *from < end) {
            let period = by_end.entry(to).or_insert(Period { start: from, end: to, names: Vec::new() });
            period.start = period.start.min(from);
            period.names.push(name);
        }
        by_end.into_values().collect()
    }

    /// The periods that contain a time, as one. Otherwise the last one of the month before it, or an empty one.
    pub fn latest(&self, calendars: &[Calendar], every: Every, at: Timestamp) -> Period {
        let month_before = at.saturating_sub(Span::from_secs(31 * DAY));
        let mut periods = self.periods(calendars, every, month_before, at.saturating_add(Span(1)));
        let mut latest = periods.pop().unwrap_or(Period { start: at, end: at, names: Vec::new() });
        for other in periods.into_iter().filter(|other| other.end > at) {
            latest.start = latest.start.min(other.start);
            latest.names.extend(other.names);
        }
        latest
    }

    fn shifts_on(&self, date: Date, midnight: Timestamp, places: &[String]) -> Vec<Shift> {
        let is_for = |of: &[String]| of.is_empty() || of.iter().any(|place| places.contains(place));
        let has_shifts = |place: &Option<&String>| {
            let in_force = self.plans.iter().filter_map(|plan| plan.at(midnight.saturating_add(Span(1))));
            in_force.into_iter().any(|plan| plan.belongs_to(*place))
        };
        let owner = places.iter().map(Some).chain([None]).find(has_shifts);
        let shift_of = |plan: &Plan| {
            let at = |seconds: i64| self.clock.time(date, seconds);
            let end = at(plan.hours.1);
            let mut holidays = self.holidays.iter().filter_map(|holiday| holiday.at(end));
            if !plan.is_extra() && holidays.any(|holiday| holiday.days.contains(&date) && is_for(&holiday.places)) {
                return None;
            }
            let breaks = plan.breaks.iter().map(|(from, to)| (at(*from), at(*to))).collect();
            Some(Shift { label: Some(plan.label.clone()), date, start: at(plan.hours.0), end, breaks })
        };
        let own = |plan: &Plan| {
            let is_own = plan.is_extra() && is_for(&plan.places) || owner.is_some_and(|place| plan.belongs_to(place));
            if is_own && plan.begins_on(date) { shift_of(plan) } else { None }
        };
        let mut shifts = Vec::from_iter(self.plans.iter().filter_map(|plan| as_worked(plan, &own)));
        if owner.is_none() {
            shifts.extend(shift_of(&Plan::whole_day()));
        }
        shifts
    }
}

/// The shift of one day after all edits that came before its end (invariant 2).
fn as_worked(plan: &Dated<Plan>, shift_of: &dyn Fn(&Plan) -> Option<Shift>) -> Option<Shift> {
    let mut shift: Option<Shift> = None;
    for edition in plan.editions() {
        if shift.as_ref().is_some_and(|shift| shift.end <= edition.since) {
            break;
        }
        let has_begun = shift.is_some();
        shift = edition.value.as_ref().and_then(shift_of).filter(|edited| has_begun || edited.end > edition.since);
    }
    shift
}
