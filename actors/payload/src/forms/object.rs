//! Objects of any depth: each value is a metric, named by the keys that lead to it, joined by dots.

use std::{borrow::Cow, fmt::Write};

use millpond_core::{batch::UNTIMED, dead_letter::Reason, limits::METRIC_NAME_BYTES_MAX, value::Quality};

use super::{Frame, name_in, rows, samples};
use crate::{
    PayloadError,
    name::{check_metric, shown},
    quality,
    row::Field,
    sheet::{Output, Sheet},
    tape::View,
    time::{self, Moment},
};

/// Keys that describe the event, besides those of times.
pub(super) const HEADS: [&str; 4] = ["device", "device_id", "seq", "quality"];
/// Keys that may name the device when there is no `device`.
const DEVICE_NAMES: [&str; 5] = ["deviceId", "deviceName", "devEUI", "machine", "machineId"];
/// Maximum number of keys in a record that are not metrics: one of each head, and two for a date and its time of day.
const TAKEN_MAX: usize = 6;
/// An event that has a time takes another one only from a key at least as certain as these (see `time::rank`).
const SURE_RANK: usize = 6;

pub(super) fn read<'t>(
    view: View<'t>,
    frame: Frame<'t>,
    sheet: &mut Sheet<'t>,
    out: &mut Output<'_>,
) -> Result<(), PayloadError> {
    let head = Head::of(view, &frame, sheet)?;
    head.begin(frame, sheet)?;
    head.look_for_time(view, &frame, sheet);
    let mut path = Path::of(sheet);
    let is_named = path.base > 0;
    match samples::of_record(view, is_named).filter(|sample| is_named || !sample.hides_declared(sheet)) {
        Some(sample) => sample.write(&mut path, sheet)?,
        None => {
            let unit = samples::unit_of_record(view).filter(|_| !sheet.declares(&path.name, "unit"));
            let is_unit = |value: View<'_>| unit.is_some_and(|unit| unit.position() == value.position());
            for (key, value) in view.entries().filter(|(_, value)| !is_unit(*value)) {
                let is_declared = || key != "ts" && !HEADS.contains(&key) && sheet.declares(&path.name, key);
                if head.has_taken(value) && !is_declared() {
                    continue;
                }
                sheet.unit = unit.filter(|_| samples::is_value_key(key)).and_then(View::text).unwrap_or_default();
                below(key, value, &mut path, sheet)?;
            }
        }
    }
    sheet.write(out)
}

/// One value of a record, which is named by the configuration.
pub(super) fn read_value<'t>(
    record: View<'t>,
    value: View<'t>,
    frame: Frame<'t>,
    sheet: &mut Sheet<'t>,
    out: &mut Output<'_>,
) -> Result<(), PayloadError> {
    let head = Head::of(record, &frame, sheet)?;
    head.begin(frame, sheet)?;
    head.look_for_time(record, &frame, sheet);
    let mut path = Path::of(sheet);
    if path.name.is_empty() && !value.is_object() {
        path.down("value")?;
    }
    samples::of_value(record, value).untimed().write(&mut path, sheet)?;
    sheet.write(out)
}

/// A list of named values without anything around it.
pub(super) fn read_list<'t>(
    list: View<'t>,
    frame: Frame<'t>,
    sheet: &mut Sheet<'t>,
    out: &mut Output<'_>,
) -> Result<(), PayloadError> {
    Head::default().begin(frame, sheet)?;
    let mut path = Path::of(sheet);
    samples::read_list(list, &mut path, sheet)?;
    sheet.write(out)
}

/// What a record states about itself.
#[derive(Default)]
struct Head<'t> {
    device: Option<Cow<'t, str>>,
    /// Another name that the record has for the device of its topic or URL.
    label: Option<Cow<'t, str>>,
    time: Option<Moment>,
    is_untimed: bool,
    seq: Option<u64>,
    quality: Quality,
    /// Positions of the values that are already used.
    taken: [usize; TAKEN_MAX],
    count: usize,
}

impl<'t> Head<'t> {
    fn of(view: View<'t>, frame: &Frame<'t>, sheet: &Sheet<'t>) -> Result<Head<'t>, PayloadError> {
        let mut head = Head::default();
        let mut best = (
            if frame.is_time_given {
                0
            } else if frame.time.is_some() {
                SURE_RANK
            } else {
                usize::MAX
            },
            None,
        );
        for (key, value) in view.entries() {
            match key {
                "ts" if frame.is_time_given => head.take(value, true),
                "ts" => head.ts(value, sheet.delivery().declared_time(key, value))?,
                "device" | "device_id" => head.device(value, sheet)?,
                "seq" => {
                    head.seq = match value.field() {
                        Some(Field::Unsigned(n)) => Some(n),
                        field => field.and_then(Field::integer).and_then(|n| n.try_into().ok()),
                    };
                    head.take(value, head.seq.is_some());
                }
                _ if key.eq_ignore_ascii_case("quality") => {
                    let quality = value.text().and_then(quality::of_word);
                    head.quality = quality.unwrap_or(head.quality);
                    head.take(value, quality.is_some());
                }
                _ => {
                    if let Some(rank) = time::rank(key).filter(|rank| *rank < best.0)
                        && let Some(moment) =
                            sheet.delivery().declared_time(key, value).or_else(|| time::of(key, value))
                    {
                        best = (rank, Some((moment, value)));
                    }
                }
            }
        }
        if head.time.is_none() && !head.is_untimed && !frame.is_time_given {
            match best.1 {
                Some((moment, value)) => {
                    head.time = Some(moment);
                    head.take(value, true);
                }
                None => head.date_and_time(view),
            }
        }
        if head.device.is_none() && frame.device.is_none() && sheet.delivery().device.is_none() {
            let named = |name: &str| view.entries().find(|(key, _)| key.eq_ignore_ascii_case(name));
            if let Some((_, value)) = DEVICE_NAMES.iter().find_map(|name| named(name)) {
                head.device(value, sheet)?;
            }
        }
        Ok(head)
    }

    fn begin(&self, frame: Frame<'t>, sheet: &mut Sheet<'t>) -> Result<(), PayloadError> {
        sheet.begin(self.device.clone().or(frame.device.and_then(name_in)))?;
        let moment = if self.is_untimed { None } else { self.time.or(frame.time) };
        sheet.time = moment.map_or(UNTIMED, |moment| sheet.at(moment));
        (sheet.seq, sheet.quality) = (self.seq, self.quality);
        sheet.scope = match (self.label.clone(), frame.scope.and_then(name_in)) {
            (Some(label), Some(scope)) => format!("{label}.{scope}").into(),
            (label, scope) => label.or(scope).unwrap_or_default(),
        };
        sheet.units = frame.units;
        Ok(())
    }

    fn look_for_time(&self, record: View<'t>, frame: &Frame<'t>, sheet: &mut Sheet<'t>) {
        if self.time.or(frame.time).is_some() || self.is_untimed {
            return;
        }
        match time::looks::find(record, sheet.device(), sheet.delivery()) {
            Ok(found) => {
                sheet.time = sheet.at(found.moment);
                sheet.time_position = (!found.is_metric).then(|| found.value.position());
            }
            Err(candidates) => sheet.unused_times = candidates,
        }
    }

    fn take(&mut self, value: View<'_>, is_used: bool) {
        if is_used && self.count < TAKEN_MAX {
            self.taken[self.count] = value.position();
            self.count += 1;
        }
    }

    fn has_taken(&self, value: View<'_>) -> bool {
        self.taken[..self.count].contains(&value.position())
    }

    /// `ts` is always the time.
    fn ts(&mut self, value: View<'t>, declared: Option<Moment>) -> Result<(), PayloadError> {
        self.is_untimed = value.field() == Some(Field::Null);
        self.take(value, true);
        self.time = match value.field() {
            Some(Field::Null) => return Ok(()),
            _ if declared.is_some() => declared,
            Some(field @ (Field::Unsigned(_) | Field::Signed(_) | Field::Float(_))) => {
                time::of_number(field).map(Moment::At)
            }
            _ => time::of("ts", value),
        };
        self.time = self.time.filter(|moment| *moment != Moment::At(UNTIMED));
        if self.time.is_some() {
            return Ok(());
        }
        if let Some((text, [day, month])) = value.text().and_then(|text| Some((text, time::readings(text)?))) {
            return Err(PayloadError::malformed(format!(
                "`ts` {:?} is ambiguous: {} with the day first, or {} with the month first; send the year first",
                shown(text),
                day.date(),
                month.date()
            )));
        }
        let found = value.text().map_or(String::new(), |text| format!(" {:?}", shown(text)));
        Err(PayloadError::malformed(format!(
            "`ts`{found} is not a time: expected RFC 3339, or a number of s, ms, µs or ns since 1970"
        )))
    }

    /// On the topic of a device, a different `device` in the payload is a readable name for it. Two such names mean two
    /// senders.
    fn device(&mut self, value: View<'t>, sheet: &Sheet<'t>) -> Result<(), PayloadError> {
        let name = match value.field().and_then(name_in) {
            Some(name) => name,
            None if sheet.delivery().device.is_some() => return Ok(()),
            None => return Err(PayloadError::new(Reason::BadDevice, "`device` is not text")),
        };
        self.take(value, true);
        let Some(device) = sheet.delivery().device else {
            self.device = Some(name);
            return Ok(());
        };
        self.label = Some(name).filter(|name| name != device);
        Ok(())
    }

    /// Some loggers write the date and the time of day with separate keys.
    fn date_and_time(&mut self, view: View<'t>) {
        let find = |name: &str| view.entries().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value);
        let (Some(date), Some(time)) = (find("date"), find("time")) else { return };
        let (Some(day), Some(hour)) = (date.text(), time.text()) else { return };
        self.time = time::parse(&format!("{day} {hour}"));
        self.take(date, self.time.is_some());
        self.take(time, self.time.is_some());
    }
}

/// The keys that lead to a value, joined by dots.
pub(super) struct Path {
    pub name: String,
    /// Length of the prefix that the topic or URL defines.
    base: usize,
}

impl Path {
    fn of(sheet: &Sheet<'_>) -> Path {
        let metric = sheet.delivery().metric.unwrap_or_default();
        Path { name: metric.to_owned(), base: metric.len() }
    }

    /// Descends one level; returns what [`up`](Path::up) needs to return.
    pub fn down(&mut self, key: &str) -> Result<usize, PayloadError> {
        let length = self.name.len();
        if length > 0 {
            self.name.push('.');
        }
        self.name.push_str(key);
        // Longer names would take memory for each value below.
        if self.name.len() > METRIC_NAME_BYTES_MAX { check_metric(&self.name).map(|()| length) } else { Ok(length) }
    }

    pub fn up(&mut self, length: usize) {
        self.name.truncate(length);
    }

    /// The path without names of mere containers at its end.
    pub fn without(&self, containers: &[&str]) -> &str {
        let mut path = self.name.as_str();
        while path.len() > self.base {
            let (before, last) = path.rsplit_once('.').unwrap_or(("", path));
            if !containers.iter().any(|name| last.eq_ignore_ascii_case(name)) {
                break;
            }
            path = before;
        }
        path
    }
}

/// Adds all values below `value`.
pub(super) fn leaves<'t>(value: View<'t>, path: &mut Path, sheet: &mut Sheet<'t>) -> Result<(), PayloadError> {
    if sheet.time_position == Some(value.position()) || sheet.used.contains(&value.position()) {
        return Ok(());
    }
    if let Some(field) = value.field() {
        sheet.push(&path.name, field);
        return Ok(());
    }
    // A declared metric keeps the name that its keys give it.
    let is_declared = |item: View<'_>| sheet.declares_any(&format!("{}.0", path.name), item);
    if samples::are_named(value) && !(sheet.has_declarations() && value.items().next().is_some_and(is_declared)) {
        return samples::read_list(value, path, sheet);
    }
    if path.name == "metrics" && samples::are_pairs(value) {
        samples::read_pairs(value, sheet);
        return Ok(());
    }
    if let Some(sample) = samples::of_object(value).filter(|_| !sheet.declares_any(&path.name, value)) {
        return sample.write(path, sheet);
    }
    // Beside the time of an event, other lists have forecasts or the gateways that heard it.
    if rows::are_timed(value) && (sheet.time == UNTIMED || path.without(&samples::CONTAINERS).len() < path.name.len()) {
        return rows::read(value, path, sheet);
    }
    let mut index = String::new();
    for (at, item) in value.items().enumerate() {
        index.clear();
        // Writing to a string cannot fail.
        let _ = write!(index, "{at}");
        let length = path.down(&index)?;
        leaves(item, path, sheet)?;
        path.up(length);
    }
    value.entries().try_for_each(|(key, value)| below(key, value, path, sheet))
}

pub(super) fn below<'t>(
    key: &str,
    value: View<'t>,
    path: &mut Path,
    sheet: &mut Sheet<'t>,
) -> Result<(), PayloadError> {
    let length = path.down(key)?;
    leaves(value, path, sheet)?;
    path.up(length);
    Ok(())
}
