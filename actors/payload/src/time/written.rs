//! Times as text, in the formats that devices, controllers and programs write.

use jiff::civil::DateTime;
use millpond_core::{time::Timestamp, zone::offset_s};

use super::Zone;

/// A parsed time. A local one needs the time zone of its author.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Moment {
    At(Timestamp),
    Local(DateTime),
}

impl Moment {
    /// The point in time. `zone` is called only for a local time; without a zone it is UTC.
    pub fn at(self, zone: impl FnOnce() -> Option<Zone>) -> Option<Timestamp> {
        match self {
            Moment::At(at) => Some(at),
            Moment::Local(local) => match zone() {
                Some(zone) => zone.at(local),
                None => shifted(local, 0),
            },
        }
    }
}

/// Parses a date with a time of day, or digits that count from 1970. `None` for anything else, and for dates in which
/// day and month are ambiguous (`03/02/2026`).
pub(crate) fn parse(text: &str) -> Option<Moment> {
    read(text, None)
}

/// The local times that an ambiguous date can mean: with the day first, and with the month first.
pub(crate) fn readings(text: &str) -> Option<[DateTime; 2]> {
    let as_written = |order| match read(text, Some(order))? {
        Moment::Local(local) => Some(local),
        Moment::At(at) => {
            let at = jiff::Timestamp::from_nanosecond(at.0.into()).ok()?;
            Some(jiff::tz::Offset::UTC.to_datetime(at))
        }
    };
    let both = [as_written(Order::DayFirst)?, as_written(Order::MonthFirst)?];
    (read(text, None).is_none() && both[0] != both[1]).then_some(both)
}

/// What an ambiguous date is taken for.
#[derive(Clone, Copy)]
enum Order {
    DayFirst,
    MonthFirst,
}

fn read(text: &str, order: Option<Order>) -> Option<Moment> {
    let text = text.trim();
    // Fourteen digits are a date without its separators.
    if let Some(number) = text.parse::<f64>().ok().filter(|_| text.len() != 14 || text.contains('.')) {
        // Fewer digits are a count, a year, or a date without a time.
        let at = if number >= 1e8 { super::epoch_of_text(text, number) } else { None };
        return at.map(Moment::At);
    }
    // `DT#` is the prefix of IEC 61131, `/Date(…)/` the format of old .NET services.
    if let Some(number) = text.strip_prefix("/Date(").and_then(|rest| rest.strip_suffix(")/")) {
        return read(number, order);
    }
    let text = ["DTL#", "LDT#", "DT#"].into_iter().find_map(|prefix| text.strip_prefix(prefix)).unwrap_or(text);
    // `Mon Mar  2 08:15:00 2026`: the year moves to the rest of the date.
    let year_last =
        text.rsplit_once(' ').filter(|(before, year)| year.len() == 4 && before.contains(':') && is_digits(year));
    let in_order = year_last.map(|(before, year)| format!("{year} {before}"));
    let text = in_order.as_deref().unwrap_or(text);
    let mut scan = Scan(text.as_bytes());
    let date = match scan.date() {
        Some(date) => date,
        None => {
            scan = Scan(text.as_bytes());
            scan.named_date()?
        }
    };
    scan.skip(b"Tt _-,");
    let time = scan.time()?;
    let (year, month, day) = match (date, time.is_american) {
        (Date::Sure(year, month, day), _) => (year, month, day),
        (Date::Open(year, first, second), is_american) => match (first > 12, second > 12 || is_american) {
            (true, false) => (year, second, first),
            (false, true) => (year, first, second),
            (false, false) if first == second => (year, first, second),
            (false, false) => match order? {
                Order::DayFirst => (year, second, first),
                Order::MonthFirst => (year, first, second),
            },
            (true, true) => return None,
        },
    };
    let local = DateTime::new(year, month, day, time.hour, time.minute, time.second, time.nanos).ok()?;
    match scan.rest().trim_matches(|c: char| c.is_whitespace() || c.is_control()) {
        "" => Some(Moment::Local(local)),
        rest => shifted(local, offset_s(rest)?).map(Moment::At),
    }
}

fn shifted(local: DateTime, offset_s: i64) -> Option<Timestamp> {
    let at = jiff::tz::Offset::UTC.to_timestamp(local).ok()?;
    let ns = at.as_nanosecond() - i128::from(offset_s) * 1_000_000_000;
    ns.try_into().ok().map(Timestamp)
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

enum Date {
    Sure(i16, i8, i8),
    /// The year, and two numbers of which one is the day and one the month.
    Open(i16, i8, i8),
}

struct Time {
    hour: i8,
    minute: i8,
    second: i8,
    nanos: i32,
    /// AM or PM occurs: then the month comes first.
    is_american: bool,
}

struct Scan<'t>(&'t [u8]);

impl Scan<'_> {
    fn rest(&self) -> &str {
        std::str::from_utf8(self.0).unwrap_or("?")
    }

    fn skip(&mut self, any: &[u8]) {
        let count = self.0.iter().take_while(|byte| any.contains(byte)).count();
        self.0 = &self.0[count..];
    }

    fn take(&mut self, any: &[u8]) -> Option<u8> {
        let (first, rest) = self.0.split_first().filter(|(first, _)| any.contains(first))?;
        self.0 = rest;
        Some(*first)
    }

    /// Parses a number with the given count of digits.
    fn number(&mut self, digits: std::ops::RangeInclusive<usize>) -> Option<i16> {
        let count = self.0.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let taken = count.min(*digits.end());
        if !digits.contains(&taken) {
            return None;
        }
        let (number, rest) = self.0.split_at(taken);
        self.0 = rest;
        Some(number.iter().fold(0, |n, digit| n * 10 + i16::from(digit - b'0')))
    }

    fn date(&mut self) -> Option<Date> {
        let digits = self.0.iter().take_while(|byte| byte.is_ascii_digit()).count();
        if matches!(digits, 4 | 8 | 14) {
            let year = self.number(4..=4)?;
            let separator = self.take(b"-/.");
            let month = self.number(if separator.is_some() { 1..=2 } else { 2..=2 })? as i8;
            if separator.is_some_and(|separator| self.take(&[separator]).is_none()) {
                return None;
            }
            let day = self.number(if separator.is_some() { 1..=2 } else { 2..=2 })? as i8;
            return Some(Date::Sure(year, month, day));
        }
        let first = self.number(1..=2)? as i8;
        let separator = self.take(b"./-")?;
        let second = self.number(1..=2)? as i8;
        self.take(&[separator])?;
        let year = self.number(4..=4)?;
        // Dates with dots always have the day first.
        Some(if separator == b'.' { Date::Sure(year, second, first) } else { Date::Open(year, first, second) })
    }

    /// `Mon, 02 Mar 2026`, `02-Mar-2026`, `Mar 2, 2026`.
    fn named_date(&mut self) -> Option<Date> {
        const MONTHS: [&[u8; 3]; 12] =
            [b"jan", b"feb", b"mar", b"apr", b"may", b"jun", b"jul", b"aug", b"sep", b"oct", b"nov", b"dec"];
        let (mut year, mut month, mut day) = (None, None, None);
        while year.is_none() || month.is_none() || day.is_none() {
            self.skip(b" ,-/.");
            let word = self.0.iter().take_while(|byte| byte.is_ascii_alphabetic()).count();
            if word >= 3 {
                let begin = [self.0[0], self.0[1], self.0[2]].map(|byte| byte.to_ascii_lowercase());
                if let Some(found) = MONTHS.iter().position(|name| **name == begin) {
                    month = Some(found as i8 + 1);
                }
                self.0 = &self.0[word..];
            } else if self.0.iter().take_while(|byte| byte.is_ascii_digit()).count() == 4 {
                year = self.number(4..=4);
            } else {
                day = Some(self.number(1..=2)? as i8);
            }
        }
        Some(Date::Sure(year?, month?, day?))
    }

    fn time(&mut self) -> Option<Time> {
        let hour = self.number(2..=2).or_else(|| self.number(1..=1))? as i8;
        let is_short = self.take(b":.").is_none();
        let minute = self.number(2..=2)? as i8;
        let mut time = Time { hour, minute, second: 0, nanos: 0, is_american: false };
        if is_short || self.take(b":.").is_some() {
            // A leap second counts as the last second of its minute.
            time.second = (self.number(2..=2)? as i8).min(59);
            if self.take(b".,:").is_some() {
                time.nanos = self.fraction()?;
            }
        }
        let half = self.rest().trim_start().get(..2).map(str::to_ascii_lowercase);
        if let Some(half) = half.filter(|half| half == "am" || half == "pm") {
            self.skip(b" ");
            self.0 = &self.0[2..];
            time.is_american = true;
            time.hour = time.hour % 12 + if half == "pm" { 12 } else { 0 };
        }
        Some(time)
    }

    fn fraction(&mut self) -> Option<i32> {
        let digits = self.0.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let nanos = (0..9)
            .fold(0, |nanos, place| nanos * 10 + if place < digits { i32::from(self.0[place] - b'0') } else { 0 });
        self.0 = &self.0[digits..];
        (digits > 0).then_some(nanos)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn check(text: &str, expected: &str) {
        let at = parse(text).and_then(|moment| moment.at(|| Zone::named("Europe/Berlin")));
        assert_eq!(at.map(|at| at.to_string()).as_deref(), Some(expected), "{text}");
    }

    #[test]
    fn times_with_an_offset_are_the_same_everywhere() {
        let at = "2026-03-02T08:15:00.250Z";
        check("2026-03-02T08:15:00.25Z", at);
        check("2026-03-02T08:15:00.2500000Z", at);
        check("2026-03-02T09:15:00.25+0100", at);
        check("2026-03-02T09:15:00.25+01", at);
        check("2026-03-02 08:15:00.25 UTC", at);
        check("2026-03-02T09:15:00.25+01:00[Europe/Berlin]", at);
        check("20260302T081500,25Z", at);
        check("Mon, 02 Mar 2026 08:15:00 GMT", "2026-03-02T08:15:00.000Z");
        check("1772439300250", at);
        check("1772439300.25", at);
        check("/Date(1772439300250)/", at);
    }

    #[test]
    fn times_without_one_are_local() {
        let at = "2026-03-02T08:15:00.000Z";
        check("2026-03-02 09:15:00", at);
        check("2026-03-02T09:15", at);
        check("2026/03/02 09:15:00", at);
        check("02.03.2026 09:15:00", at);
        check("2.3.2026, 9:15:00", at);
        check("20260302091500", at);
        check("DT#2026-03-02-09:15:00", at);
        check("02-Mar-2026 09:15:00", at);
        check("Mon Mar  2 09:15:00 2026", at);
        check("3/2/2026 9:15:00 AM", at);
        check("25/02/2026 21:15:00", "2026-02-25T20:15:00.000Z");
        check("2/25/2026 9:15:00 PM", "2026-02-25T20:15:00.000Z");
        check("03/03/2026 09:15:00", "2026-03-03T08:15:00.000Z");
    }

    #[test]
    fn what_is_no_time_is_not_guessed_at() {
        for text in
            ["", "09:15", "2026-03-02", "--:--", "12.4", "2026", "03/02/2026 08:15:00", "2026-02-30T08:15:00Z", "noon"]
        {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn an_ambiguous_date_has_two_readings() {
        let check = |text: &str, expected: Option<[&str; 2]>| {
            let found = readings(text).map(|both| both.map(|local| local.to_string()));
            assert_eq!(found, expected.map(|both| both.map(str::to_owned)), "{text}");
        };
        check("03/02/2026 08:15:00", Some(["2026-02-03T08:15:00", "2026-03-02T08:15:00"]));
        check("03-02-2026 08:15Z", Some(["2026-02-03T08:15:00", "2026-03-02T08:15:00"]));
        for text in ["25/02/2026 08:15", "3/2/2026 8:15 AM", "03/03/2026 08:15", "2026-02-03 08:15", "noon", ""] {
            check(text, None);
        }
    }

    proptest! {
        #[test]
        fn no_text_panics(text in "\\PC{0,40}", like_a_time in "[0-9:./TZ +apmAPMMar-]{0,30}") {
            let _ = readings(&like_a_time);
            let _ = parse(&text);
            let _ = parse(&like_a_time);
            let _ = offset_s(&text);
        }
    }
}
