//! The days and the clocks of a plant.

use std::fmt;

use jiff::{
    ToSpan,
    civil::{self, DateTime, Time},
    tz::TimeZone,
};
use serde::{Deserialize, Serialize};

use crate::{time::Timestamp, zone::Zone};

const EPOCH: civil::Date = civil::date(1970, 1, 1);
const DAY_NS: i64 = 86_400_000_000_000;

/// Days since 1970-01-01.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Date(pub i32);

#[derive(Clone, Debug)]
pub struct Clock(TimeZone);

impl Date {
    pub fn parse(text: &str) -> Option<Date> {
        text.parse().ok().map(Date::of)
    }

    pub fn in_utc(time: Timestamp) -> Date {
        Date(time.0.div_euclid(DAY_NS) as i32)
    }

    #[must_use]
    pub fn plus(self, days: i32) -> Date {
        Date(self.0.saturating_add(days))
    }

    /// Monday is 0.
    pub fn weekday(self) -> i32 {
        (self.0 + 3).rem_euclid(7)
    }

    #[must_use]
    pub fn monday(self) -> Date {
        self.plus(-self.weekday())
    }

    /// Such as `2027-W09`.
    pub fn week(self) -> String {
        self.civil().strftime("%G-W%V").to_string()
    }

    /// Such as `2027-03`.
    pub fn month(self) -> String {
        self.civil().strftime("%Y-%m").to_string()
    }

    #[must_use]
    pub fn first_of_month(self) -> Date {
        Date::of(self.civil().first_of_month())
    }

    #[must_use]
    pub fn last_of_month(self) -> Date {
        Date::of(self.civil().last_of_month())
    }

    /// Its first moment in UTC.
    pub fn midnight(self) -> Timestamp {
        Timestamp(i64::from(self.0).saturating_mul(DAY_NS))
    }

    fn of(date: civil::Date) -> Date {
        Date((date.duration_since(EPOCH).as_secs() / 86_400) as i32)
    }

    fn civil(self) -> civil::Date {
        EPOCH.saturating_add(self.0.clamp(-1_000_000, 1_000_000).days())
    }
}

impl fmt::Display for Date {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.civil().fmt(formatter)
    }
}

impl Default for Clock {
    fn default() -> Clock {
        Clock(TimeZone::UTC)
    }
}

impl Clock {
    pub fn new(zone: Option<&str>) -> Clock {
        zone.and_then(Zone::named).map(|zone| Clock(zone.rules().clone())).unwrap_or_default()
    }

    pub fn zone(&self) -> &TimeZone {
        &self.0
    }

    /// A name from which [`new`](Self::new) makes this clock. `None` for UTC.
    pub fn zone_name(&self) -> Option<String> {
        let offset = || {
            Some(format!(
                "{:+03}:{:02}",
                self.offset_s(Timestamp(0)) / 3600,
                self.offset_s(Timestamp(0)).abs() % 3600 / 60
            ))
        };
        (self.0 != TimeZone::UTC).then(|| self.0.iana_name().map(str::to_owned).or_else(offset)).flatten()
    }

    /// How many seconds clocks in the plant are ahead of UTC.
    pub fn offset_s(&self, at: Timestamp) -> i32 {
        self.0.to_offset(jiff::Timestamp::from_nanosecond(at.0.into()).unwrap_or_default()).seconds()
    }

    /// What clocks in the plant show.
    pub fn local(&self, at: Timestamp) -> DateTime {
        self.0.to_datetime(jiff::Timestamp::from_nanosecond(at.0.into()).unwrap_or_default())
    }

    pub fn date(&self, at: Timestamp) -> Date {
        Date::of(self.local(at).date())
    }

    /// When clocks show so many seconds after the midnight that begins a day.
    pub fn time(&self, date: Date, seconds: i64) -> Timestamp {
        self.instant(date.civil().to_datetime(Time::midnight()).saturating_add(seconds.seconds()))
    }

    /// A day, a local time, or a time with an offset.
    pub fn parse(&self, text: &str) -> Option<Timestamp> {
        match text.parse::<jiff::Timestamp>() {
            Ok(time) => Some(nearest(time)),
            Err(_) => text.parse().ok().map(|local| self.instant(local)),
        }
    }

    fn instant(&self, local: DateTime) -> Timestamp {
        nearest(self.0.to_timestamp(local).unwrap_or_default())
    }
}

fn nearest(time: jiff::Timestamp) -> Timestamp {
    Timestamp(time.as_nanosecond().clamp(i64::MIN.into(), i64::MAX.into()) as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_date_knows_its_week_and_month() {
        let date = Date::parse("2027-01-03").unwrap();
        assert_eq!((date.weekday(), date.week()), (6, "2026-W53".to_owned()));
        assert_eq!(date.monday().to_string(), "2026-12-28");
        assert_eq!(
            (date.month(), date.first_of_month(), date.last_of_month()),
            ("2027-01".into(), date.plus(-2), date.plus(28))
        );
    }

    #[test]
    fn a_day_and_a_time_without_an_offset_are_local() {
        let clock = Clock::new(Some("Europe/Berlin"));
        for text in ["2027-03-01", "2027-03-01 00:00", "2027-03-01T00:00", "2027-02-28T23:00:00Z"] {
            assert_eq!(clock.parse(text), "2027-02-28T23:00:00Z".parse().ok(), "{text}");
        }
        assert_eq!(clock.parse("1.3.2027"), None);
    }
}
