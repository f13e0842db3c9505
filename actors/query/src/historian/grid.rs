//! Where steps begin.
//!
//! Steps of more than an hour follow the clock of their time zone, so a night shift has 7 or 9 hours when the clock
//! changes. A step whose local time is skipped begins when the clock jumps. One whose local time occurs twice begins at
//! the first. Shorter steps always have the same length, so an hour that is repeated has its own steps.

use std::str::FromStr;

use jiff::{
    civil::{DateTime, Time, date},
    tz::{AmbiguousOffset, Offset, TimeZone},
};
use millpond_core::time::{Span, Timestamp};

const SECOND: i64 = 1_000_000_000;
const HOUR: i64 = 3600 * SECOND;
const DAY: i64 = 24 * HOUR;
const MONTHS_MAX: i64 = 1200;

/// The length of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Length {
    Span(Span),
    Months(i64),
}

/// A time at which a step begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The start of the range.
    Start,
    /// A local time of day. Weeks begin on Monday, months on their first day, and years in January.
    Clock(Time),
}

/// Divides all time into steps.
#[derive(Clone, Debug)]
pub struct Grid(Kind);

#[derive(Clone, Debug)]
enum Kind {
    /// In ns. Step 0 begins `shift` after the epoch.
    Even {
        length: i64,
        shift: i64,
    },
    Local {
        length: Length,
        origin: DateTime,
        zone: TimeZone,
    },
}

impl Grid {
    /// Steps that begin at multiples of a positive length, as those of journals do.
    pub fn of_epoch(length: Span) -> Grid {
        Grid(Kind::Even { length: length.0, shift: 0 })
    }

    /// Steps of a positive length in a time zone, for a range that begins at `start`.
    pub fn local(length: Length, zone: TimeZone, origin: Origin, start: Timestamp) -> Grid {
        let start = instant(start.0.into());
        let origin = match (origin, length) {
            (Origin::Start, _) => zone.to_datetime(start),
            (Origin::Clock(time), Length::Months(_)) => date(1970, 1, 1).to_datetime(time),
            (Origin::Clock(time), Length::Span(_)) => date(1970, 1, 5).to_datetime(time),
        };
        match length {
            Length::Span(Span(length)) if length <= HOUR => {
                let shift = ns_at(origin, zone.to_offset(start)).rem_euclid(length.into()) as i64;
                Grid(Kind::Even { length, shift })
            }
            _ => Grid(Kind::Local { length, origin, zone }),
        }
    }

    /// The length of the steps, if they begin at its multiples.
    pub fn epoch_step(&self) -> Option<Span> {
        match self.0 {
            Kind::Even { length, shift: 0 } => Some(Span(length)),
            _ => None,
        }
    }

    /// Start and end of the step that contains a time.
    pub fn around(&self, time: Timestamp) -> (Timestamp, Timestamp) {
        let begin = |number| Timestamp(self.begin(number).clamp(i64::MIN.into(), i64::MAX.into()) as i64);
        let number = self.number(time);
        (begin(number), begin(number + 1))
    }

    /// The number of steps that a range touches.
    pub fn count(&self, start: Timestamp, end: Timestamp) -> u64 {
        if start < end { (self.number(Timestamp(end.0 - 1)) - self.number(start) + 1) as u64 } else { 0 }
    }

    /// A length whose multiples include the starts of all steps in a range. Journals aggregate such parts.
    pub fn part(&self, start: Timestamp, end: Timestamp) -> Span {
        let (length, origin, zone) = match &self.0 {
            Kind::Even { length, shift } => return Span(common_divisor(*length, (*shift).into())),
            Kind::Local { length: Length::Span(length), origin, zone } => (length.0, *origin, zone),
            Kind::Local { length: Length::Months(_), origin, zone } => (DAY, *origin, zone),
        };
        let (start, end) = (instant(start.0.into()), instant(end.0.into()));
        let mut part = common_divisor(length, ns_at(origin, zone.to_offset(start)));
        for change in zone.following(start).take_while(|change| change.timestamp() < end) {
            part = common_divisor(part, ns_at(origin, change.offset()));
            let (begin, _) = self.around(Timestamp(change.timestamp().as_nanosecond() as i64));
            part = common_divisor(part, begin.0.into());
        }
        Span(part)
    }

    fn number(&self, time: Timestamp) -> i128 {
        let time = i128::from(time.0);
        let mut number = match &self.0 {
            Kind::Even { length, shift } => return (time - i128::from(*shift)).div_euclid((*length).into()),
            Kind::Local { length: Length::Span(length), origin, zone } => {
                (time - ns_at(*origin, zone.to_offset(instant(time)))).div_euclid(length.0.into())
            }
            Kind::Local { length: Length::Months(months), origin, zone } => {
                let month = |local: DateTime| i64::from(local.year()) * 12 + i64::from(local.month());
                (month(zone.to_datetime(instant(time))) - month(*origin)).div_euclid(*months).into()
            }
        };
        while self.begin(number) > time {
            number -= 1;
        }
        while self.begin(number + 1) <= time {
            number += 1;
        }
        number
    }

    /// In ns since the epoch. It never decreases with the number.
    fn begin(&self, number: i128) -> i128 {
        let (local, zone) = match &self.0 {
            Kind::Even { length, shift } => return number * i128::from(*length) + i128::from(*shift),
            Kind::Local { length: Length::Span(length), origin, zone } => {
                (Offset::UTC.to_datetime(instant(ns_at(*origin, Offset::UTC) + number * i128::from(length.0))), zone)
            }
            Kind::Local { length: Length::Months(months), origin, zone } => {
                (origin.saturating_add(jiff::Span::new().months(number as i64 * months)), zone)
            }
        };
        match zone.to_ambiguous_timestamp(local).offset() {
            AmbiguousOffset::Unambiguous { offset } | AmbiguousOffset::Fold { before: offset, .. } => {
                ns_at(local, offset)
            }
            AmbiguousOffset::Gap { before, after } => {
                let jump = zone.following(instant(ns_at(local, after))).next();
                jump.map_or(ns_at(local, before), |jump| jump.timestamp().as_nanosecond())
            }
        }
    }
}

impl FromStr for Length {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Length, &'static str> {
        let months = |unit: &str, months: i64| text.strip_suffix(unit)?.parse::<i64>().ok()?.checked_mul(months);
        match (text.parse(), months("mo", 1).or_else(|| months("y", 12))) {
            (Ok(span), _) if span > Span::ZERO => Ok(Length::Span(span)),
            (Ok(_), _) => Err("`step` must be longer than 0s"),
            (_, Some(months @ 1..=MONTHS_MAX)) => Ok(Length::Months(months)),
            _ => Err("expected a duration such as 250ms, 10s, 5m, 1h30m or 7d, or months or years from 1mo to 100y"),
        }
    }
}

impl FromStr for Origin {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Origin, &'static str> {
        if text == "start" {
            return Ok(Origin::Start);
        }
        Time::strptime("%H:%M", text).map(Origin::Clock).map_err(|_| "expected a time of day such as 06:00, or `start`")
    }
}

/// The shortest round step of which `count` cover a range. Journals have aggregates for those from 5 minutes on.
pub fn round_step(start: Timestamp, end: Timestamp, count: usize) -> Span {
    let least = end.0.abs_diff(start.0).div_ceil(count.max(1) as u64).clamp(1, i64::MAX as u64 / 2);
    let units = [HOUR, 300 * SECOND, 60 * SECOND, SECOND].map(i64::unsigned_abs);
    let unit = units.into_iter().find(|unit| least > unit / 2).unwrap_or(1_000_000);
    Span(least.next_multiple_of(unit) as i64)
}

/// The calendar reaches thousands of years further than a time plus a step.
fn instant(ns: i128) -> jiff::Timestamp {
    jiff::Timestamp::from_nanosecond(ns).expect("a time within the calendar")
}

/// When a clock with this offset shows a local time, in ns since the epoch.
fn ns_at(local: DateTime, offset: Offset) -> i128 {
    local.duration_since(date(1970, 1, 1).at(0, 0, 0, 0)).as_nanos() - i128::from(offset.seconds()) * i128::from(SECOND)
}

fn common_divisor(length: i64, other: i128) -> i64 {
    match other.rem_euclid(length.into()) as i64 {
        0 => length,
        rest => common_divisor(rest, length.into()),
    }
}
