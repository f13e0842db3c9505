//! Payloads for which the configuration says where their parts are.

use millpond_core::dead_letter::Reason;
use serde::{Deserialize, Serialize};

use super::{Frame, name_in, object, rows, samples};
use crate::{
    Delivery, PayloadError,
    sheet::{Output, Sheet},
    tape::{Tape, View},
    time::{self, looks},
};

/// Keys joined by dots. All but `rows` are searched in the row first, and then in the whole message.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Paths {
    /// The parts of the device's name; empty when the payload has none of them.
    pub device: Vec<NamePart>,
    pub time: Option<String>,
    pub rows: Option<String>,
    pub name: Option<String>,
    pub value: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NamePart {
    Text(String),
    Path(String),
}

impl NamePart {
    fn path(&self) -> Option<&String> {
        if let NamePart::Path(path) = self { Some(path) } else { None }
    }
}

/// Like [`View::path`], with positions in lists and keys that contain dots.
fn follow<'t>(mut view: View<'t>, mut path: &str) -> Option<View<'t>> {
    let step = |view: View<'t>, key: &str| view.get(key).or_else(|| view.items().nth(key.parse().ok()?));
    loop {
        if let Some(found) = step(view, path) {
            return Some(found);
        }
        let (key, rest) = path.split_once('.')?;
        (view, path) = (step(view, key)?, rest);
    }
}

fn missing(path: &str) -> PayloadError {
    PayloadError::malformed(format!("the message has no `{path}`, which the entry for its topic names"))
}

impl Paths {
    /// Whether they begin outside the `payload` of a message of Kafka Connect.
    pub(super) fn lead_into_payload(&self) -> bool {
        let of_device = self.device.iter().filter_map(NamePart::path);
        let mut all = of_device.chain([&self.time, &self.rows, &self.name, &self.value].into_iter().flatten());
        all.any(|path| path.split('.').next() == Some("payload"))
    }

    /// Writes all rows that can be read, and returns the first problem.
    pub(super) fn read(
        &self,
        message: View<'_>,
        delivery: &Delivery<'_>,
        out: &mut Output<'_>,
    ) -> Result<(), PayloadError> {
        let rows = self.rows.as_ref().map_or(Ok(message), |path| follow(message, path).ok_or_else(|| missing(path)))?;
        let of_device = self.device.iter().filter_map(NamePart::path);
        let all = of_device.chain(&self.time).chain(&self.name).chain(&self.value);
        let around = Vec::from_iter(all.filter_map(|path| Some((path.as_str(), follow(message, path)?))));
        let frame = Frame {
            device: message.get("device").and_then(View::field),
            time: self.rows.as_ref().and_then(|_| super::envelope::best_time(message)),
            ..Frame::default()
        };
        let mut outcome = Ok(());
        for row in rows.items().chain((!rows.is_list()).then_some(rows)) {
            outcome = outcome.and(self.row(row, &around, frame, delivery, out));
        }
        outcome
    }

    fn row<'t>(
        &self,
        row: View<'t>,
        around: &[(&str, View<'t>)],
        mut frame: Frame<'t>,
        delivery: &Delivery<'_>,
        out: &mut Output<'_>,
    ) -> Result<(), PayloadError> {
        let find = |path: &str| {
            let outer = || around.iter().find(|(known, _)| *known == path).map(|(_, value)| *value);
            follow(row, path).or_else(outer).ok_or_else(|| missing(path))
        };
        let (mut device, mut used) = (String::new(), Vec::new());
        let mut name_at = |path: &str| {
            let value = find(path)?;
            used.push(value.position());
            value.field().and_then(name_in).ok_or_else(|| PayloadError::malformed(format!("`{path}` is not a name")))
        };
        for part in &self.device {
            device += &match part {
                NamePart::Text(text) => text.into(),
                NamePart::Path(path) => {
                    name_at(path).map_err(|error| PayloadError { reason: Reason::BadDevice, ..error })?
                }
            };
        }
        let name = self.name.as_deref().map(name_at).transpose()?;
        if let Some(path) = &self.time {
            let (value, error) =
                (find(path)?, || PayloadError::malformed(format!("`{path}` is not a time, or is ambiguous")));
            let declared = delivery.declared_time(path.rsplit('.').next().unwrap_or(path), value);
            (frame.time, frame.is_time_given) =
                (Some(declared.or_else(|| time::of("timestamp", value)).ok_or_else(error)?), true);
            used.push(value.position());
        }
        let device = if self.device.is_empty() { delivery.device } else { Some(device.as_str()) };
        let delivery = Delivery { device, metric: name.as_deref().or(delivery.metric), paths: None, ..*delivery };
        let mut sheet = Sheet::new(&delivery);
        sheet.used = used;
        match &self.value {
            Some(path) => object::read_value(row, find(path)?, frame, &mut sheet, out),
            None => super::read(row, frame, &mut sheet, out),
        }
    }

    /// The paths that a payload in JSON seems to need.
    pub fn proposed(payload: &[u8]) -> Paths {
        let (mut tape, mut paths) = (Tape::default(), Paths::default());
        if !str::from_utf8(payload).is_ok_and(|text| matches!(tape.read_json(text), Ok(true))) {
            return paths;
        }
        let message = tape.root().items().next().unwrap_or(tape.root());
        let mut keys = two_levels(message);
        let mut tables = keys.iter().filter_map(|(path, list)| Some((path.clone(), two_levels(first_row(*list)?))));
        if let Some((path, of_row)) =
            tables.find(|(_, row)| pair(row).is_some() || time_in(row).is_some() || identity(row).is_some())
        {
            (paths.rows, keys) = (Some(path), [of_row, keys].concat());
        }
        (paths.name, paths.value) = pair(&keys).unzip();
        paths.time = time_in(&keys).filter(|_| keys.iter().all(|(path, _)| time::rank(path).is_none()));
        paths.device.extend(identity(&keys).filter(|path| Some(path) != paths.name.as_ref()).map(NamePart::Path));
        paths
    }
}

type Keys<'t> = [(String, View<'t>)];

/// The first row of a list that is not understood without paths.
fn first_row(list: View<'_>) -> Option<View<'_>> {
    list.items().next().filter(|_| !samples::are_named(list) && !rows::are_timed(list))
}

fn two_levels(view: View<'_>) -> Vec<(String, View<'_>)> {
    let inner =
        view.entries().flat_map(|(outer, of)| of.entries().map(move |(key, of)| (format!("{outer}.{key}"), of)));
    view.entries().map(|(key, value)| (key.to_owned(), value)).chain(inner).collect()
}

fn ending_in(keys: &Keys<'_>, endings: &[&str], fits: fn(View<'_>) -> bool) -> Option<String> {
    let ends = |path: &str| endings.iter().any(|ending| path.to_lowercase().replace('_', "").ends_with(ending));
    keys.iter().find(|(path, value)| ends(path) && fits(*value)).map(|(path, _)| path.clone())
}

/// The paths of a name and of its value.
fn pair(keys: &Keys<'_>) -> Option<(String, String)> {
    let name = ending_in(keys, &["name", "tag", "point", "channel", "label"], |of| of.text().is_some());
    name.zip(ending_in(keys, &["value", "val", "reading", "wert"], |of| of.field().is_some()))
}

fn identity(keys: &Keys<'_>) -> Option<String> {
    let endings =
        ["serial", "serialnumber", "mac", "eui", "imei", "device", "deviceid", "sensorid", "machine", "asset"];
    ending_in(keys, &endings, |of| of.field().and_then(name_in).is_some())
}

fn time_in(keys: &Keys<'_>) -> Option<String> {
    let is_time = |value: View<'_>| value.field().and_then(|field| looks::moment(field, true)).is_some();
    keys.iter().find(|(path, value)| is_time(*value) && !looks::is_other(path)).map(|(path, _)| path.clone())
}
