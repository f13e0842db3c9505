//! The entries of shifts and holidays, parsed and checked.

use std::ops::RangeInclusive;

use jiff::civil::Time;

use super::{HolidaySpec, Plant, ShiftSpec, check::Check, clock::Date};

pub const DAY: i64 = 86_400;
const WEEK: i64 = 7 * DAY;

/// Times are seconds on the clock since the midnight before the start.
#[derive(Debug)]
pub struct Plan {
    pub label: String,
    pub hours: (i64, i64),
    pub breaks: Vec<(i64, i64)>,
    pub places: Vec<String>,
    /// Monday is 0.
    days: Vec<i64>,
    dates: Vec<Date>,
}

#[derive(Debug)]
pub struct Holiday {
    pub days: RangeInclusive<Date>,
    pub places: Vec<String>,
}

/// `22:00-06:00`, which begins at `earliest` or later.
fn hours(text: &str, earliest: i64) -> Option<(i64, i64)> {
    let seconds = |text: &str| match format!("{:0>5}", text.trim()).as_str() {
        "24:00" => Some(0),
        time => Some(time.parse::<Time>().ok()?.duration_since(Time::midnight()).as_secs()),
    };
    let (start, end) = text.split_once(['-', '–'])?;
    let start = earliest + (seconds(start)? - earliest).rem_euclid(DAY);
    Some((start, start + 1 + (seconds(end)? - start - 1).rem_euclid(DAY)))
}

impl Plan {
    /// The error is a key and its problem.
    pub fn of(spec: &ShiftSpec) -> Result<Plan, (&'static str, &'static str)> {
        let (start, end) = hours(&spec.hours, 0).ok_or(("hours", "write start and end like 06:00-14:00"))?;
        let breaks: Option<Vec<_>> = spec.breaks.iter().map(|text| hours(text, start)).collect();
        let mut breaks = breaks.ok_or(("breaks", "write each like 09:00-09:15"))?;
        breaks.sort_unstable();
        if breaks.windows(2).any(|pair| pair[0].1 > pair[1].0) || breaks.iter().any(|(_, until)| *until > end) {
            return Err(("breaks", "they must be within the shift, and must not overlap"));
        }
        let dates: Option<Vec<Date>> = spec.dates.iter().map(|text| Date::parse(text)).collect();
        let dates = dates.ok_or(("dates", "write each like 2027-03-06"))?;
        if !dates.is_empty() && !spec.days.is_empty() {
            return Err(("dates", "a shift has either `days` or `dates`"));
        }
        let days = (0..7).filter(|day| spec.days.is_empty() || spec.days.iter().any(|of| *of as i64 == *day)).collect();
        let label = spec.label.as_ref().unwrap_or(&spec.name).clone();
        Ok(Plan { label, hours: (start, end), breaks, places: spec.places.clone(), days, dates })
    }

    /// The one shift of a plant without any.
    pub fn whole_day() -> Plan {
        let days = (0..7).collect();
        Plan { label: String::new(), hours: (0, DAY), breaks: Vec::new(), places: Vec::new(), days, dates: Vec::new() }
    }

    pub fn is_extra(&self) -> bool {
        !self.dates.is_empty()
    }

    pub fn begins_on(&self, date: Date) -> bool {
        if self.is_extra() { self.dates.contains(&date) } else { self.days.contains(&date.weekday().into()) }
    }

    /// Whether it is a regular shift of a place, or with `None` of the site.
    pub fn belongs_to(&self, place: Option<&String>) -> bool {
        !self.is_extra() && place.map_or(self.places.is_empty(), |place| self.places.contains(place))
    }

    fn shares_calendar_with(&self, other: &Plan) -> bool {
        let mut places = self.places.iter().map(Some).chain([None]);
        places.any(|place| self.belongs_to(place) && other.belongs_to(place))
    }

    fn contains_start_of(&self, other: &Plan) -> bool {
        let distance = |own: &i64, theirs: &i64| ((theirs - own) * DAY + other.hours.0 - self.hours.0).rem_euclid(WEEK);
        self.days.iter().any(|own| other.days.iter().any(|theirs| distance(own, theirs) < self.hours.1 - self.hours.0))
    }
}

impl Holiday {
    pub fn of(HolidaySpec { first, last, places, .. }: &HolidaySpec) -> Option<Holiday> {
        let days = Date::parse(first)?..=Date::parse(last.as_ref().unwrap_or(first))?;
        (!days.is_empty()).then(|| Holiday { days, places: places.clone() })
    }
}

pub(super) fn check(plant: &Plant, check: &mut Check) {
    let mut plans: Vec<Plan> = Vec::new();
    for (at, shift) in plant.spec.shifts.iter().enumerate() {
        check.entry("shifts", at, &shift.name);
        check.dated(shift.from.as_deref());
        check.places(plant, &shift.places);
        let Ok(plan) = Plan::of(shift).map_err(|(key, problem)| check.that(false, key, problem)) else { continue };
        for other in plans.iter().filter(|other| other.shares_calendar_with(&plan)) {
            let overlaps = other.contains_start_of(&plan) || plan.contains_start_of(other);
            check.that(!overlaps, "hours", &format!("they overlap with the shift {}", other.label));
        }
        plans.push(plan);
    }
    for (at, holiday) in plant.spec.holidays.iter().enumerate() {
        check.entry("holidays", at, &holiday.name);
        check.dated(holiday.from.as_deref());
        check.places(plant, &holiday.places);
        check.that(Holiday::of(holiday).is_some(), "first", "write days like 2027-12-24, and the first one first");
    }
}
