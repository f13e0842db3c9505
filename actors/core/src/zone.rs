//! Time zones as people write them.

use jiff::tz::{Offset, TimeZone, TimeZoneDatabase};

use crate::problem::{SpecProblem, did_you_mean};

/// The zone called `name`: `Europe/Berlin`, `UTC`, or a fixed offset such as `+01:00`.
pub fn named(name: &str) -> Option<TimeZone> {
    match offset_s(name) {
        Some(seconds) => Offset::from_seconds(seconds.try_into().ok()?).ok().map(Offset::to_time_zone),
        None => TimeZoneDatabase::bundled().get(name).ok(),
    }
}

/// The problem with `name`, which is at `place` in the configuration; `None` when it is a time zone.
pub fn problem(place: &str, name: &str) -> Option<SpecProblem> {
    if named(name).is_some() {
        return None;
    }
    let database = TimeZoneDatabase::bundled();
    let known: Vec<String> = database.available().map(|known| known.as_str().to_owned()).collect();
    let hint = did_you_mean(name, known.iter().map(String::as_str));
    let hint = hint.unwrap_or_else(|| "for example \"Europe/Berlin\", \"UTC\" or \"+01:00\"".to_owned());
    Some(SpecProblem::new(place, format!("unknown time zone `{name}`")).hint(hint))
}

/// Seconds east of Greenwich: `Z`, `UTC`, `+01:00`, `+0100` or `+01`.
pub fn offset_s(text: &str) -> Option<i64> {
    let text = text.split('[').next()?;
    if ["z", "utc", "gmt"].iter().any(|name| text.eq_ignore_ascii_case(name)) {
        return Some(0);
    }
    let (sign, digits) = match text.as_bytes() {
        [b'+', ..] => (1, &text[1..]),
        [b'-', ..] => (-1, &text[1..]),
        _ => return None,
    };
    let number = |digits: &str| digits.parse::<u8>().ok().filter(|_| digits.len() == 2);
    let (hours, minutes) = match digits.len() {
        5 => digits.split_once(':')?,
        4 if digits.is_ascii() => digits.split_at(2),
        2 => (digits, "00"),
        _ => return None,
    };
    let (hours, minutes) = (number(hours)?, number(minutes)?);
    (hours < 24 && minutes < 60).then(|| sign * (i64::from(hours) * 3600 + i64::from(minutes) * 60))
}
