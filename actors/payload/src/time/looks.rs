//! Finds the time of a record that has no common name for it, by what its values look like.
//!
//! A record also has other dates, such as that of the last service, and counters as large as times. A value therefore
//! needs a name that says so, or must [behave like a clock](super::pace). Without such a name it stays a metric.
//! Where a doubt is left, the candidates are reported, so that a person can choose.

use millpond_core::time::Span;

use super::{
    Moment, PLAUSIBLE_S, of_number, of_parts,
    pace::{Form, Sighting},
    parse, rank,
};
use crate::{Delivery, TimeField, forms::is_value_key, row::Field, tape::View};

/// Parts of the names of other moments.
const OTHER: [&str; 34] = [
    "start",
    "begin",
    "stop",
    "finish",
    "last",
    "first",
    "next",
    "prev",
    "since",
    "until",
    "before",
    "due",
    "expir",
    "valid",
    "boot",
    "reset",
    "build",
    "firmware",
    "install",
    "commission",
    "calib",
    "manufact",
    "mainten",
    "servic",
    "sched",
    "plan",
    "sun",
    "order",
    "batch",
    "shift",
    "config",
    "joined",
    "letzte",
    "wartung",
];
const ENDINGS: [&str; 14] =
    ["ms", "millis", "us", "micros", "ns", "nanos", "s", "sec", "seconds", "utc", "iso", "local", "str", "string"];
/// Local times are up to 14 hours ahead.
const AHEAD_MAX: Span = Span::from_secs(86_400);
/// Many counters are as large as seconds since 1970. So only those of this period are candidates.
const SECONDS_BEHIND_MAX: Span = Span::from_secs(30 * 86_400);
/// The groups of a record that describe its event, and no other thing.
const HEADERS: [&str; 3] = ["header", "meta", "metadata"];
const LEVELS_MAX: u8 = 2;
const CANDIDATES_MAX: usize = 4;

/// Why a value may be the time, the strongest reason first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Basis {
    Name,
    /// The type of its field in the payload's schema.
    Type,
    Looks,
}

pub(crate) struct Found<'t> {
    pub moment: Moment,
    pub value: View<'t>,
    /// The keys that lead to it, joined by dots.
    path: String,
    basis: Basis,
    /// It is stored too.
    pub is_metric: bool,
}

fn has(key: &str, part: &str) -> bool {
    key.as_bytes().windows(part.len()).any(|found| found.eq_ignore_ascii_case(part.as_bytes()))
}

fn without<'k>(key: &'k str, ending: &str) -> Option<&'k str> {
    let (rest, end) = key.split_at_checked(key.len().checked_sub(ending.len())?)?;
    end.eq_ignore_ascii_case(ending).then_some(rest)
}

pub(crate) fn is_other(key: &str) -> bool {
    OTHER.iter().any(|word| has(key, word)) || has(key, "end") && !has(key, "send")
}

/// `timestamp_ms`, `timeUtc`, `deviceTimestamp`.
pub(crate) fn is_named(key: &str) -> bool {
    let is_common = |rest: &str| rest.len() > 1 && rank(rest).is_some();
    ENDINGS.iter().any(|ending| without(key, ending).is_some_and(is_common))
        || ["timestamp", "time_stamp", "epoch", "unix"].iter().any(|word| has(key, word)) && !is_other(key)
}

/// A date with a time of day, or a number of ms, µs or ns in this century. Seconds count only `with_seconds`.
pub(crate) fn moment(field: Field<'_>, with_seconds: bool) -> Option<Moment> {
    let size = match field {
        Field::Time(at) => return Some(Moment::At(at)),
        Field::Text(text) if !(10..=40).contains(&text.len()) => return None,
        Field::Text(text) if text.contains(':') => return parse(text),
        Field::Text(digits) => return moment(Field::Signed(digits.parse().ok()?), with_seconds),
        Field::Float(x) => x,
        other => other.integer()? as f64,
    };
    let least = if with_seconds { PLAUSIBLE_S.start } else { PLAUSIBLE_S.end };
    let at = (size >= least).then(|| of_number(field))??;
    PLAUSIBLE_S.contains(&(at.0 as f64 / 1e9)).then_some(Moment::At(at))
}

/// The value of a key as a time, if both its name and its looks say so.
pub(crate) fn named(key: &str, value: View<'_>) -> Option<Moment> {
    let found = value.field().map_or_else(|| of_parts(value), |field| moment(field, true))?;
    // After eleven days, the ms since a start look like seconds since 1970.
    let is_finer = ENDINGS[..6].iter().any(|ending| without(key, ending).is_some());
    let fits = !is_finer || value.field().is_some_and(|field| moment(field, false).is_some());
    (fits && (rank(key).is_some() || is_named(key))).then_some(found)
}

/// A value as a time, if it can be that of an event which arrives now.
pub(crate) fn candidate(field: Field<'_>, delivery: &Delivery<'_>) -> Option<Moment> {
    let is_recent = |moment: &Moment| ahead(*moment, delivery).0 > -SECONDS_BEHIND_MAX.0;
    let found = moment(field, false).or_else(|| moment(field, true).filter(is_recent))?;
    (ahead(found, delivery) < AHEAD_MAX).then_some(found)
}

/// The only value of a record that can be its time.
///
/// # Errors
/// The values that may be it.
pub(crate) fn find<'t>(record: View<'t>, device: &str, delivery: &Delivery<'_>) -> Result<Found<'t>, Vec<TimeField>> {
    let mut all = Vec::new();
    collect(record, "", 0, delivery, &mut all);
    let likeliest = all.iter().map(|(level, found)| (found.basis, *level)).min();
    all.retain(|(level, found)| Some((found.basis, *level)) == likeliest);
    let mut all = Vec::from_iter(all.into_iter().map(|(_, found)| found));
    if let [found] = &mut all[..] {
        let declared = delivery.conventions.declares(device, &found.path);
        found.is_metric = declared.unwrap_or(found.is_metric);
        if found.basis != Basis::Looks || is_certain(found, device, delivery) {
            return Ok(all.remove(0));
        }
    }
    Err(all
        .iter()
        .take(CANDIDATES_MAX)
        .map(|found| TimeField { path: found.path.clone(), value: written(found) })
        .collect())
}

/// Whether a value is the time although its name does not say so.
fn is_certain(found: &Found<'_>, device: &str, delivery: &Delivery<'_>) -> bool {
    let Some(value) = found.moment.at(|| None) else { return false };
    // A record of a log arrived when it was written, unless its timestamp is wrong.
    let now = Sighting { value, received: delivery.received };
    let logged = delivery.logged.map(|received| Sighting { value, received });
    let seen = logged.filter(|logged| logged.is_present() || !now.is_present()).unwrap_or(now);
    let form = match found.value.field() {
        Some(Field::Text(text)) if text.contains(':') => Form::Date,
        // What the schema rejects as a metric is no counter either.
        Some(field) if found.is_metric && moment(field, false).is_none() => Form::Seconds,
        _ => Form::Fine,
    };
    let guesses = delivery.conventions.guesses();
    guesses.gives_time(device, &found.path, seen, form, delivery.received) || !found.is_metric && seen.is_present()
}

fn written(found: &Found<'_>) -> String {
    match (found.value.field(), found.moment) {
        (Some(Field::Text(text)), _) => text.to_owned(),
        (_, moment) => moment.at(|| None).map(|at| at.to_string()).unwrap_or_default(),
    }
}

fn ahead(moment: Moment, delivery: &Delivery<'_>) -> Span {
    moment.at(|| None).map_or(AHEAD_MAX, |at| Span(at.0.saturating_sub(delivery.received.0).max(-i64::MAX)))
}

fn collect<'t>(view: View<'t>, outer: &str, level: u8, delivery: &Delivery<'_>, all: &mut Vec<(u8, Found<'t>)>) {
    let is_about_event = level == 0 || HEADERS.iter().any(|name| outer.eq_ignore_ascii_case(name));
    for (key, value) in view.entries() {
        let path = || if outer.is_empty() { key.to_owned() } else { format!("{outer}.{key}") };
        if let Some(moment) = named(key, value).filter(|_| !is_other(key)) {
            all.push((level, Found { moment, value, path: path(), basis: Basis::Name, is_metric: false }));
        } else if let Some(moment) = delivery.declared_time(key, value).filter(|_| is_about_event && !is_other(key)) {
            all.push((level, Found { moment, value, path: path(), basis: Basis::Type, is_metric: true }));
        } else if value.is_object() {
            // The time beside a value belongs to that value.
            let before = all.len();
            if level < LEVELS_MAX {
                collect(value, &path(), level + 1, delivery, all);
            }
            if all.len() > before && (is_other(key) || value.entries().any(|(key, _)| is_value_key(key))) {
                all.truncate(before);
            }
        } else if let Some(moment) = value.field().and_then(|field| candidate(field, delivery))
            && !is_other(key)
            && !is_value_key(key)
        {
            all.push((level, Found { moment, value, path: path(), basis: Basis::Looks, is_metric: true }));
        }
    }
}
