//! Values with a name, a time or a quality of their own: `{"name":"Flow","value":118.4,"t":…,"q":192}`.
//!
//! OPC servers, SCADA systems and gateways send lists of them, with different keys.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use millpond_core::{batch::UNTIMED, value::Quality};

use super::{
    name_in,
    object::{HEADS, Path, leaves},
};
use crate::{
    PayloadError, number, quality,
    row::Field,
    series_keys::is_series_key,
    sheet::{Own, Sheet},
    tape::View,
    time::{self, Moment},
};

/// Keys for the name of a value, the most specific first. `id` counts only in lists: elsewhere it identifies a message.
const NAME_KEYS: [&str; 14] = [
    "propertyAlias",
    "tagName",
    "displayName",
    "name",
    "tag",
    "n",
    "key",
    "nodeId",
    "sensor",
    "signal",
    "variable",
    "parameter",
    "metric",
    "id",
];
/// Further keys for the name in a row that is a single value, with the key of that value.
const ROW_KEYS: [(&str, &[&str]); 5] = [
    ("metric_name", &VALUE_KEYS),
    ("metricName", &VALUE_KEYS),
    ("entity_id", &["value", "state"]),
    ("tagPath", &VALUE_KEYS),
    ("path", &VALUE_KEYS),
];
const PATH_KEYS: [&str; 2] = ["path", "tagPath"];
const VALUE_KEYS: [&str; 3] = ["value", "val", "v"];
/// Keys for several values of one name.
const SERIES_KEYS: [&str; 3] = ["propertyValues", "samples", "datapoints"];
const QUALITY_KEYS: [&str; 5] = ["quality", "qualityCode", "q", "qc", "statusCode"];
const UNIT_KEYS: [&str; 2] = ["unit", "units"];
/// Other keys that a single value may have.
const ATTRIBUTES: [&str; 13] = [
    "sequence",
    "dataItemId",
    "type",
    "dataType",
    "uaType",
    "metadata",
    "context",
    "properties",
    "description",
    "alias",
    "serverTimestamp",
    "sourcePicoseconds",
    "serverPicoseconds",
];
/// Names of lists that do not describe their content.
pub(super) const CONTAINERS: [&str; 19] = [
    "rows",
    "samples",
    "buffer",
    "metrics",
    "values",
    "vals",
    "tags",
    "data",
    "d",
    "points",
    "datapoints",
    "items",
    "entries",
    "params",
    "payload",
    "measurements",
    "readings",
    "signals",
    "records",
];

fn is_one_of(key: &str, keys: &[&str]) -> bool {
    keys.iter().any(|name| key.eq_ignore_ascii_case(name))
}

fn find<'t>(view: View<'t>, keys: &[&str]) -> Option<(&'t str, View<'t>)> {
    keys.iter().find_map(|name| view.entries().find(|(key, _)| key.eq_ignore_ascii_case(name)))
}

/// Whether a key says what its record is about.
pub(super) fn is_identity(key: &str) -> bool {
    let is_id = ["_id", "Id", "ID"].iter().any(|ending| key.ends_with(ending));
    is_id
        || key != "n" && is_one_of(key, &NAME_KEYS)
        || is_one_of(key, &["device", "machine", "channel", "type", "mac", "serial"])
}

pub(crate) fn is_name_key(key: &str) -> bool {
    is_one_of(key, &NAME_KEYS)
}

pub(crate) fn is_value_key(key: &str) -> bool {
    is_one_of(key, &VALUE_KEYS)
}

/// One value with its attributes.
pub(super) struct Sample<'t> {
    /// Appended to the path that leads to the value.
    name: Option<Cow<'t, str>>,
    value: View<'t>,
    /// The object with its attributes.
    around: View<'t>,
    time: Option<Moment>,
    quality: Quality,
    /// Empty when it is unknown.
    unit: &'t str,
    is_listed: bool,
    /// Its type is declared as text.
    is_text: bool,
    /// The record that contains the value: its other content is named after it.
    record: Option<View<'t>>,
    /// The position of its name in the record, if one of [`ROW_KEYS`] has it.
    name_at: Option<usize>,
}

impl<'t> Sample<'t> {
    pub fn untimed(self) -> Sample<'t> {
        Sample { time: None, ..self }
    }

    /// Whether the record has a key that the device declares as a metric, and that would get another name or none.
    pub fn hides_declared(&self, sheet: &Sheet<'_>) -> bool {
        let is_own_name = self.name.as_deref().is_some_and(|name| sheet.declares("", name));
        !is_own_name && self.record.is_some_and(|record| sheet.declares_any("", record))
    }

    pub fn write(self, path: &mut Path, sheet: &mut Sheet<'t>) -> Result<(), PayloadError> {
        let declared = || sheet.delivery().declared.filter(|_| self.is_listed)?.only_time(self.around);
        let time = self.time.or_else(declared).map_or(UNTIMED, |moment| sheet.at(moment));
        let before =
            std::mem::replace(&mut sheet.own, Own { time, marks: self.quality.into(), is_sample: self.is_listed });
        let unit_before = std::mem::replace(&mut sheet.unit, self.unit);
        let length = match &self.name {
            Some(name) => Some(path.down(name)?),
            None => None,
        };
        match self.value.text() {
            Some(text) if self.is_text => sheet.push_declared(&path.name, text),
            Some(text) if sheet.has_typed_text(&path.name) => sheet.push(&path.name, Field::Text(text)),
            // When all values are in quotes, booleans are too.
            Some(word) if self.is_listed && word.eq_ignore_ascii_case("true") => {
                sheet.push(&path.name, Field::Bool(true))
            }
            Some(word) if self.is_listed && word.eq_ignore_ascii_case("false") => {
                sheet.push(&path.name, Field::Bool(false));
            }
            _ => leaves(self.value, path, sheet)?,
        }
        sheet.unit = unit_before;
        let is_used =
            |value: &View<'_>| self.name_at.is_some_and(|at| [at, self.value.position()].contains(&value.position()));
        for (key, value) in
            self.record.into_iter().flat_map(View::entries).filter(|(key, value)| !is_part(key) && !is_used(value))
        {
            let length = path.down(key)?;
            leaves(value, path, sheet)?;
            path.up(length);
        }
        if let Some(length) = length {
            path.up(length);
        }
        sheet.own = before;
        Ok(())
    }
}

/// Whether a key is an attribute of a value, and not another metric.
fn is_part(key: &str) -> bool {
    is_value_key(key)
        || is_one_of(key, &UNIT_KEYS)
        || is_one_of(key, &QUALITY_KEYS)
        || is_one_of(key, &ATTRIBUTES)
        || is_one_of(key, &NAME_KEYS)
        || is_one_of(key, &HEADS)
        || time::rank(key).is_some()
        || time::looks::is_named(key)
}

/// An object that is one value with its attributes, such as `{"value":21.5,"unit":"Cel"}`.
pub(super) fn of_object(view: View<'_>) -> Option<Sample<'_>> {
    let (_, value) = find(view, &VALUE_KEYS)?;
    view.entries().all(|(key, _)| is_part(key)).then(|| of_value(view, value))
}

/// The unit of a record that is a number with a unit, but has no name for it: `{"value":21.5,"unit":"Cel"}`.
pub(super) fn unit_of_record(view: View<'_>) -> Option<View<'_>> {
    let is_number = |value: View<'_>| match value.field() {
        Some(Field::Text(text)) => matches!(number::quoted(text), number::Quoted::Number(_)),
        field => matches!(field, Some(Field::Unsigned(_) | Field::Signed(_) | Field::Float(_))),
    };
    find(view, &VALUE_KEYS).filter(|(_, value)| is_number(*value))?;
    let (_, unit) = find(view, &UNIT_KEYS).filter(|(_, unit)| unit.text().is_some_and(|text| !text.is_empty()))?;
    view.entries().all(|(key, _)| is_part(key)).then_some(unit)
}

/// A record that is a single value: of the metric that the topic or URL names, or else the record itself.
pub(super) fn of_record<'t>(view: View<'t>, is_named: bool) -> Option<Sample<'t>> {
    if is_named {
        return of_object(view);
    }
    let usual = || {
        let (_, value) = find(view, &VALUE_KEYS)?;
        Some((name_of(view, &NAME_KEYS[..NAME_KEYS.len() - 1])?, None, value))
    };
    let of_row = |(key, values): &(&str, &[&str])| {
        let (_, name) = find(view, &[key])?;
        Some((name_in(name.field()?)?, Some(name.position()), find(view, values)?.1))
    };
    let has_row_key = || view.entries().any(|(key, _)| is_series_key(key));
    let (name, name_at, value) = usual().or_else(|| has_row_key().then(|| ROW_KEYS.iter().find_map(of_row))?)?;
    // With other numbers next to it, it is a row with a readable name.
    let is_number =
        |value: View<'_>| matches!(value.field(), Some(Field::Unsigned(_) | Field::Signed(_) | Field::Float(_)));
    let is_single =
        view.entries().all(|(key, other)| is_part(key) || other.position() == value.position() || !is_number(other));
    is_single.then(|| Sample { name: Some(name), record: Some(view), name_at, ..of_value(view, value) })
}

/// Whether a list contains values with names. Some of them may currently have no value.
pub(super) fn are_named(list: View<'_>) -> bool {
    const LOOKED_AT: usize = 8;
    let is_named = |item: View<'_>| {
        name_of(item, &NAME_KEYS).is_some() && (find(item, &VALUE_KEYS).is_some() || find(item, &SERIES_KEYS).is_some())
    };
    list.items().take(LOOKED_AT).any(is_named)
}

/// Adds the values of a list for which [`are_named`] is true.
pub(super) fn read_list<'t>(list: View<'t>, path: &mut Path, sheet: &mut Sheet<'t>) -> Result<(), PayloadError> {
    let prefix = path.without(&CONTAINERS).len();
    let inner = path.name.split_off(prefix);
    let namesakes = namesakes(list);
    for item in list.items() {
        let Some(name) = name_of(item, &NAME_KEYS) else { continue };
        let name = namesakes.contains(&name).then(|| name_of(item, &PATH_KEYS)).flatten().unwrap_or(name);
        if let Some((_, value)) = find(item, &VALUE_KEYS) {
            let sample = Sample { name: Some(name), is_listed: true, ..of_value(item, value) };
            sample.write(path, sheet)?;
        } else if let Some((_, series)) = find(item, &SERIES_KEYS) {
            for of_series in series.items() {
                let Some((_, value)) = find(of_series, &VALUE_KEYS) else { continue };
                let sample = Sample { name: Some(name.clone()), is_listed: true, ..of_value(of_series, value) };
                sample.write(path, sheet)?;
            }
        }
    }
    path.name.push_str(&inner);
    Ok(())
}

/// Whether each item of a list is a name and a single value: `[["temp",21.5],["on",true]]`.
pub(super) fn are_pairs(list: View<'_>) -> bool {
    list.items().next().is_some() && list.items().all(|item| pair(item).is_some())
}

pub(super) fn read_pairs<'t>(list: View<'t>, sheet: &mut Sheet<'t>) {
    for (name, value) in list.items().filter_map(pair) {
        sheet.push(name, value);
    }
}

fn pair(item: View<'_>) -> Option<(&str, Field<'_>)> {
    let mut parts = item.items();
    let name = parts.next()?.text()?;
    let value = parts.next()?.field()?;
    parts.next().is_none().then_some((name, value))
}

/// The names that values with different paths have.
fn namesakes(list: View<'_>) -> BTreeSet<Cow<'_, str>> {
    let mut paths = BTreeMap::new();
    let items = list.items().map_while(|item| Some((name_of(item, &PATH_KEYS)?, name_of(item, &NAME_KEYS)?)));
    let differing = items.filter(|(path, name)| paths.entry(name.clone()).or_insert_with(|| path.clone()) != path);
    differing.map(|(_, name)| name).collect()
}

fn name_of<'t>(item: View<'t>, keys: &[&str]) -> Option<Cow<'t, str>> {
    find(item, keys).and_then(|(_, name)| name_in(name.field()?))
}

/// `value` with its time and quality, from `around` or from within the value.
pub(super) fn of_value<'t>(around: View<'t>, value: View<'t>) -> Sample<'t> {
    let (mut time, mut best, mut found) = (None, usize::MAX, Quality::Good);
    for (key, beside) in around.entries() {
        if is_one_of(key, &QUALITY_KEYS) {
            found = found.max(quality_of(key, beside));
        } else if key == "properties" {
            let inner = beside.path("Quality.value").map_or(Quality::Good, |code| quality_of("quality", code));
            found = found.max(inner);
        } else if let Some(rank) = time::rank(key).filter(|rank| *rank < best)
            && let Some(moment) = time::of(key, beside)
        {
            (time, best) = (Some(moment), rank);
        } else if time.is_none() {
            time = time::looks::named(key, beside);
        }
    }
    let unit = find(around, &UNIT_KEYS).and_then(|(_, unit)| unit.text()).unwrap_or_default();
    let declared = find(around, &["dataType", "type"]).and_then(|(_, name)| name.text());
    let is_text =
        declared.is_some_and(|name| name.eq_ignore_ascii_case("string")) || value.get("stringValue").is_some();
    let outer = Sample {
        name: None,
        is_text,
        value,
        around,
        time,
        quality: found,
        unit,
        is_listed: false,
        record: None,
        name_at: None,
    };
    let inner = match of_object(value) {
        Some(inner) => inner,
        None => return Sample { value: typed(value), ..outer },
    };
    let unit = if inner.unit.is_empty() { outer.unit } else { inner.unit };
    let (time, quality) = (inner.time.or(outer.time), inner.quality.max(outer.quality));
    Sample { value: inner.value, time, quality, unit, ..outer }
}

/// Values with an explicit type: `{"doubleValue":182.5}` (AWS), `{"Type":11,"Body":861.5}` (OPC UA before 1.05).
fn typed(value: View<'_>) -> View<'_> {
    let mut entries = value.entries();
    match (entries.next(), entries.next()) {
        (Some((key, inner)), None) if key.ends_with("Value") => inner,
        (Some(("Type", _)), Some(("Body", inner))) => inner,
        _ => value,
    }
}

fn quality_of(key: &str, value: View<'_>) -> Quality {
    match value.field() {
        Some(Field::Text(word)) => quality::of_text(word).unwrap_or(Quality::Uncertain),
        Some(Field::Bool(is_good)) => {
            if is_good {
                Quality::Good
            } else {
                Quality::Bad
            }
        }
        // Status codes of OPC UA start at 0 for good values.
        Some(field) if key.eq_ignore_ascii_case("statusCode") || key.eq_ignore_ascii_case("status") => {
            field.integer().filter(|code| *code != 0).map_or(Quality::Good, quality::of_code)
        }
        Some(field) => field.integer().map_or(Quality::Good, quality::of_code),
        // `{"Code":…,"Symbol":"BadNotConnected"}`
        None => value.get("Symbol").and_then(View::text).and_then(quality::of_word).unwrap_or_default(),
    }
}
