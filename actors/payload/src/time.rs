//! The time of an event: which key contains it, and how its value is read.
//!
//! `ts` is always the time. Other common names of times count only when their value can be a time: `time = 12.4` is a
//! measurement. Times before the year 2010 are not changed here; admission knows that such a device has no clock.

pub(super) mod looks;
pub(super) mod pace;
pub(super) mod parts;
mod written;

use millpond_core::time::Timestamp;
pub use millpond_core::zone::Zone;
pub(super) use written::{Moment, parse, readings};

use crate::{row::Field, tape::View};

/// Names of times, the most likely first, without `_`, `-` and capitals.
const NAMES: [&str; 18] = [
    "ts",
    "timestamp",
    "datetime",
    "sourcetimestamp",
    "unixtime",
    "unixtimestamp",
    "eventtime",
    "measuredat",
    "sampledat",
    "recordedat",
    "zeitstempel",
    "time",
    "utc",
    "t",
    "lastseen",
    "reportedat",
    "receivedat",
    "publishedat",
];
const NAME_BYTES_MAX: usize = 15;

/// The years 2000 and 2100 in seconds since 1970: a number between them may be a time even if its name is ambiguous.
const PLAUSIBLE_S: std::ops::Range<f64> = 946_684_800.0..4_102_444_800.0;

/// How likely the value of `key` is the time; 0 is the most likely. `None` when the key is not a name of a time.
pub(super) fn rank(key: &str) -> Option<usize> {
    let mut plain = [0; NAME_BYTES_MAX];
    let mut length = 0;
    for byte in key.bytes().filter(|byte| !matches!(byte, b'_' | b'-' | b'@' | b'$')) {
        *plain.get_mut(length)? = byte.to_ascii_lowercase();
        length += 1;
    }
    NAMES.iter().position(|name| name.as_bytes() == &plain[..length])
}

/// The value of `key` as a time; `None` when it is not a time, or is more likely a measurement.
pub(super) fn of(key: &str, value: View<'_>) -> Option<Moment> {
    if value.is_object() {
        return of_parts(value);
    }
    // `t`, `TS` and `time` are also names of temperatures and durations.
    let is_certain = key.len() > 4;
    match value.field()? {
        Field::Time(at) => Some(Moment::At(at)),
        Field::Text(text) => parse(text),
        field => {
            let at = of_number(field)?;
            (is_plausible(at) || is_certain && at.0 >= 0).then_some(Moment::At(at))
        }
    }
}

pub(super) fn is_plausible(at: Timestamp) -> bool {
    PLAUSIBLE_S.contains(&(at.0 as f64 / 1e9))
}

/// A time as `{"timeInSeconds":…,"offsetInNanos":…}` (AWS), or `{"seconds":…,"nanos":…}` (Protocol Buffers in JSON).
fn of_parts(value: View<'_>) -> Option<Moment> {
    let number = |names: [&str; 2]| {
        let found = names.into_iter().find_map(|name| value.get(name))?;
        match found.field()? {
            Field::Text(text) => text.parse().ok(),
            field => field.integer(),
        }
    };
    let seconds: i64 = number(["timeInSeconds", "seconds"])?;
    let nanos: i64 = number(["offsetInNanos", "nanos"]).unwrap_or(0);
    seconds.checked_mul(1_000_000_000)?.checked_add(nanos).map(|ns| Moment::At(Timestamp(ns)))
}

/// A number of s, ms, µs or ns since 1970; its size determines the unit.
pub(super) fn of_number(field: Field<'_>) -> Option<Timestamp> {
    match field {
        Field::Unsigned(n) => i64::try_from(n).ok().and_then(epoch),
        Field::Signed(n) => epoch(n),
        Field::Float(x) => epoch_fraction(x),
        _ => None,
    }
}

/// Nanoseconds per unit of a number of this size: below 10¹¹ the unit is seconds (until the year 5138), below 10¹⁴ ms,
/// below 10¹⁷ µs, and ns above.
fn unit_ns(size: u64) -> i64 {
    match size {
        0..100_000_000_000 => 1_000_000_000,
        100_000_000_000..100_000_000_000_000 => 1_000_000,
        100_000_000_000_000..100_000_000_000_000_000 => 1_000,
        _ => 1,
    }
}

/// Digits in quotes are read as an integer if possible, because a float has no nanosecond precision.
fn epoch_of_text(text: &str, number: f64) -> Option<Timestamp> {
    text.parse().map_or_else(|_| epoch_fraction(number), epoch)
}

fn epoch(n: i64) -> Option<Timestamp> {
    n.checked_mul(unit_ns(n.unsigned_abs())).map(Timestamp)
}

/// Fractions are rounded to microseconds: a 64-bit float of seconds since 1970 has no higher precision.
fn epoch_fraction(x: f64) -> Option<Timestamp> {
    if !x.is_finite() || x.abs() >= 9.2e18 {
        return None;
    }
    let unit_ns = unit_ns(x.abs() as u64);
    if unit_ns <= 1_000 || x.fract() == 0.0 {
        return epoch(x as i64);
    }
    ((x * (unit_ns / 1_000) as f64).round() as i64).checked_mul(1_000).map(Timestamp)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_times_are_known_however_they_are_written() {
        for name in
            ["ts", "TS", "Timestamp", "time_stamp", "@timestamp", "DateTime", "last_seen", "t", "SourceTimestamp"]
        {
            assert!(rank(name).is_some(), "{name}");
        }
        for name in ["temperature", "runtime", "uptime", "tst", "", "a_name_that_is_longer_than_any_of_them"] {
            assert_eq!(rank(name), None, "{name}");
        }
        assert!(rank("timestamp") < rank("time"));
    }
}
