//! Days, weeks and months of a time zone.

use jiff::{
    Timestamp, ToSpan,
    civil::{Date, Time, Weekday},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{time::Span, zone::Zone};

const DAY: Span = Span::from_secs(86_400);
const WEEK: Span = Span::from_secs(7 * 86_400);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Period {
    Day,
    /// From Monday to Sunday.
    Week,
    Month,
}

/// Computes the start and end of periods.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Calendar {
    period: Period,
    zone: Zone,
}

impl Period {
    /// The period with this length, if there is one.
    pub fn of(length: Span) -> Option<Period> {
        match length {
            DAY => Some(Period::Day),
            WEEK => Some(Period::Week),
            _ => None,
        }
    }
}

impl Calendar {
    /// `zone` is a name or an offset, by default UTC. `None` when the time zone is unknown.
    pub fn new(period: Period, zone: Option<&str>) -> Option<Calendar> {
        Some(Calendar { period, zone: Zone::named_or_utc(zone)? })
    }

    /// Start and end of the period that contains a time, in ns since 1970.
    pub fn period(&self, at: i64) -> (i64, i64) {
        let date = self.zone.rules().to_datetime(Timestamp::from_nanosecond(at.into()).unwrap_or_default()).date();
        let (first, length) = match self.period {
            Period::Day => (date, 1.day()),
            Period::Week => (date.saturating_sub(i64::from(date.weekday().since(Weekday::Monday)).days()), 1.week()),
            Period::Month => (date.first_of_month(), 1.month()),
        };
        (self.begin(first), self.begin(first.saturating_add(length)))
    }

    /// The first moment of a day, which need not be midnight.
    fn begin(&self, date: Date) -> i64 {
        let begin = self.zone.rules().to_ambiguous_timestamp(date.to_datetime(Time::midnight())).compatible();
        begin.map_or(0, |begin| begin.as_nanosecond() as i64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_weeks_and_months_are_those_of_the_zone() {
        let check = |zone: &str, period: Period, at: &str, begin: &str, end: &str| {
            let at: crate::time::Timestamp = at.parse().unwrap();
            let (from, to) = Calendar::new(period, Some(zone)).unwrap().period(at.0);
            let shown = [from, to].map(|at| crate::time::Timestamp(at).to_string());
            assert_eq!(shown.map(|at| at[..16].to_owned()), [begin, end], "{at} in {zone}");
        };
        // Clocks go forward, back, and forward at midnight.
        check("Europe/Berlin", Period::Day, "2024-03-31T12:00:00Z", "2024-03-30T23:00", "2024-03-31T22:00");
        check("Europe/Berlin", Period::Day, "2024-10-27T22:59:59Z", "2024-10-26T22:00", "2024-10-27T23:00");
        check("Africa/Cairo", Period::Day, "2024-04-26T10:00:00Z", "2024-04-25T22:00", "2024-04-26T21:00");
        check("Europe/Berlin", Period::Week, "2024-03-31T12:00:00Z", "2024-03-24T23:00", "2024-03-31T22:00");
        check("Asia/Kolkata", Period::Month, "2024-02-29T18:29:59Z", "2024-01-31T18:30", "2024-02-29T18:30");
        check("+08:00", Period::Day, "2024-03-31T12:00:00Z", "2024-03-30T16:00", "2024-03-31T16:00");
        check("UTC", Period::Week, "1969-12-31T12:00:00Z", "1969-12-29T00:00", "1970-01-05T00:00");
    }
}
