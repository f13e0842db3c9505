//! When shifts and their breaks begin and end. A shift belongs to the day and the week in which it begins.

use std::ops::RangeInclusive;

use jiff::{
    ToSpan,
    civil::{Date, DateTime, Time},
    tz::TimeZone,
};

use super::{Every, HolidaySpec, PlantSpec, ShiftSpec, check::Check};
use crate::{
    time::{Span, Timestamp},
    zone::Zone,
};

const DAY: i64 = 86_400;
const WEEK: i64 = 7 * DAY;

#[derive(Debug, Default)]
pub struct Shifts {
    /// In the order of their starts.
    plans: Vec<Plan>,
    holidays: Vec<RangeInclusive<Date>>,
    zone: Option<Zone>,
}

/// Times are seconds on the clock since the midnight before the start.
#[derive(Debug)]
struct Plan {
    label: String,
    /// Monday is 0.
    days: Vec<i64>,
    hours: (i64, i64),
    breaks: Vec<(i64, i64)>,
}

/// One shift on one day.
#[derive(Clone, Debug, PartialEq)]
pub struct Shift {
    /// Empty for the day of a plant without shifts.
    pub label: String,
    pub date: Date,
    pub start: Timestamp,
    pub end: Timestamp,
    pub breaks: Vec<(Timestamp, Timestamp)>,
}

impl Shift {
    /// Equal for the shifts of one period, and its name.
    pub fn period(&self, every: Every) -> String {
        match every {
            Every::Shift => format!("{} {}", self.date, self.label).trim_end().to_owned(),
            Every::Day => self.date.to_string(),
            Every::Week => self.date.strftime("%G-W%V").to_string(),
        }
    }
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
    fn of(spec: &ShiftSpec) -> Result<Plan, (&'static str, &'static str)> {
        let (start, end) = hours(&spec.hours, 0).ok_or(("hours", "write start and end like 06:00-14:00"))?;
        let breaks: Option<Vec<_>> = spec.breaks.iter().map(|text| hours(text, start)).collect();
        let mut breaks = breaks.ok_or(("breaks", "write each like 09:00-09:15"))?;
        breaks.sort_unstable();
        if breaks.windows(2).any(|pair| pair[0].1 > pair[1].0) || breaks.iter().any(|(_, until)| *until > end) {
            return Err(("breaks", "they must be within the shift, and must not overlap"));
        }
        let days = (0..7).filter(|day| spec.days.is_empty() || spec.days.iter().any(|of| *of as i64 == *day)).collect();
        Ok(Plan { label: spec.label.as_ref().unwrap_or(&spec.name).clone(), days, hours: (start, end), breaks })
    }

    fn contains_start_of(&self, other: &Plan) -> bool {
        let distance = |own: &i64, theirs: &i64| ((theirs - own) * DAY + other.hours.0 - self.hours.0).rem_euclid(WEEK);
        self.days.iter().any(|own| other.days.iter().any(|theirs| distance(own, theirs) < self.hours.1 - self.hours.0))
    }
}

fn days_of(HolidaySpec { first, last, .. }: &HolidaySpec) -> Option<RangeInclusive<Date>> {
    Some(first.parse().ok()?..=last.as_ref().unwrap_or(first).parse().ok()?).filter(|days| !days.is_empty())
}

pub(super) fn check(spec: &PlantSpec, check: &mut Check) {
    let mut plans: Vec<Plan> = Vec::new();
    for (at, shift) in spec.shifts.iter().enumerate() {
        check.entry("shifts", at, &shift.name);
        let Ok(plan) = Plan::of(shift).map_err(|(key, problem)| check.that(false, key, problem)) else { continue };
        for other in &plans {
            let overlaps = other.contains_start_of(&plan) || plan.contains_start_of(other);
            check.that(!overlaps, "hours", &format!("they overlap with the shift {}", other.label));
        }
        plans.push(plan);
    }
    for (at, holiday) in spec.holidays.iter().enumerate() {
        check.entry("holidays", at, &holiday.name);
        check.that(days_of(holiday).is_some(), "first", "write days like 2027-12-24, and the first one first");
    }
}

impl Shifts {
    pub(super) fn new(spec: &PlantSpec, zone: Option<&str>) -> Shifts {
        let mut plans = Vec::from_iter(spec.shifts.iter().filter_map(|shift| Plan::of(shift).ok()));
        plans.sort_by_key(|plan| plan.hours);
        if plans.is_empty() {
            plans.push(Plan { label: String::new(), days: (0..7).collect(), hours: (0, DAY), breaks: Vec::new() });
        }
        Shifts { plans, holidays: spec.holidays.iter().filter_map(days_of).collect(), zone: zone.and_then(Zone::named) }
    }

    /// What clocks in the plant show.
    pub fn local(&self, at: Timestamp) -> DateTime {
        self.zone().to_datetime(jiff::Timestamp::from_nanosecond(at.0.into()).unwrap_or_default())
    }

    fn zone(&self) -> TimeZone {
        self.zone.as_ref().map_or(TimeZone::UTC, |zone| zone.rules().clone())
    }

    /// The whole shifts that overlap a range, in order.
    pub fn between(&self, start: Timestamp, end: Timestamp) -> Vec<Shift> {
        let (first, last, mut shifts) = (self.local(start), self.local(end).date(), Vec::<Shift>::new());
        let dates = first.date().saturating_sub(1.day()).series(1.day()).take_while(|date| *date <= last);
        for date in dates.filter(|date| !self.holidays.iter().any(|days| days.contains(date))) {
            let at = |seconds: i64| {
                let local = date.to_datetime(Time::midnight()).saturating_add(seconds.seconds());
                Timestamp::from_millis(self.zone().to_timestamp(local).unwrap_or_default().as_millisecond())
            };
            for plan in
                self.plans.iter().filter(|plan| plan.days.contains(&date.weekday().to_monday_zero_offset().into()))
            {
                // A time that summer time skips is an hour later, and so may be after the next one.
                let from = shifts.last().map_or(Timestamp::MIN, |before| before.end).max(at(plan.hours.0));
                let breaks = plan.breaks.iter().map(|(from, to)| (at(*from), at(*to))).collect();
                shifts.push(Shift {
                    label: plan.label.clone(),
                    date,
                    start: from,
                    end: at(plan.hours.1).max(from),
                    breaks,
                });
            }
        }
        shifts.retain(|shift| shift.start.max(start) < shift.end.min(end));
        shifts
    }

    /// The period that contains a time, or else the last one of the month before it, or else an empty one.
    pub fn latest(&self, every: Every, at: Timestamp) -> (Timestamp, Timestamp) {
        self.periods(every, at.saturating_sub(Span::from_secs(31 * DAY)), at.saturating_add(Span(1)))
            .pop()
            .unwrap_or((at, at))
    }

    /// Start and end of the periods that overlap a range: from the start of their first shift to the end of their last.
    pub fn periods(&self, every: Every, start: Timestamp, end: Timestamp) -> Vec<(Timestamp, Timestamp)> {
        let margin = Span::from_secs(WEEK + DAY);
        let shifts = self.between(start.saturating_sub(margin), end.saturating_add(margin));
        let periods =
            shifts.chunk_by(|a, b| a.period(every) == b.period(every)).map(|of| (of[0].start, of[of.len() - 1].end));
        periods.filter(|(from, to)| *to > start && *from < end).collect()
    }
}
