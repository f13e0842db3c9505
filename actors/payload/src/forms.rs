//! The formats of events: how they are recognized, and what is read from them.
//!
//! An element of a payload is an object at its top level, or an item of the list there. [`element`] looks for keys that
//! identify a known format, unwraps the event, and reads the rest as an object of any depth.

mod connect;
mod envelope;
mod object;
mod opcua;
mod paths;
mod rows;
mod samples;
mod senml;
mod series;
mod telegraf;

use std::borrow::Cow;

pub(super) use connect::open as open_connect;
pub(super) use envelope::may_be_event;
pub use paths::{NamePart, Paths};
pub(super) use samples::{is_name_key, is_value_key};
pub(super) use telegraf::Series;

use crate::{
    Delivery, PayloadError,
    row::Field,
    sheet::{Output, Sheet},
    tape::View,
    time::{self, Moment},
};

/// Keys of the groups by which [`read`] recognizes formats, besides wrappers.
const FORMS: [&str; 3] = ["Messages", "fields", "measurements"];

/// What the parts around an event determine about it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Frame<'t> {
    device: Option<Field<'t>>,
    time: Option<Moment>,
    /// The configuration names the time, so no other counts.
    is_time_given: bool,
    /// Distinguishes series of the same name in one device.
    scope: Option<Field<'t>>,
    /// Units of the metrics, by name.
    units: Option<View<'t>>,
}

/// A text or an integer that names something.
fn name_in(field: Field<'_>) -> Option<Cow<'_, str>> {
    match field {
        Field::Text("") => None,
        Field::Text(name) => Some(Cow::Borrowed(name)),
        number => number.integer().map(|number| Cow::Owned(number.to_string())),
    }
}

/// Whether a key has the value of a pair.
pub(super) fn is_value(name: &str) -> bool {
    samples::is_value_key(name)
}

/// Whether one of the keys in a metric's name may have a special meaning: a time, the value of a pair, or a wrapper.
/// Rows with such a key are not plain rows.
pub(super) fn has_meaning(name: &str) -> bool {
    let is_known = |key: &str| {
        time::rank(key).is_some()
            || time::looks::is_named(key)
            || samples::is_value_key(key)
            || object::HEADS.iter().any(|head| key.eq_ignore_ascii_case(head))
    };
    match name.split_once('.') {
        Some((group, _)) => FORMS.contains(&group) || envelope::may_be_around(group) || name.split('.').any(is_known),
        None => is_known(name),
    }
}

/// Whether a list must be read as a whole, because its items build on each other, or are values of one event.
pub(super) fn is_one_record(list: View<'_>, has_device: bool) -> bool {
    senml::is_pack(list) || has_device && samples::are_named(list)
}

/// Reads an element and writes its events.
pub(super) fn element<'t>(view: View<'t>, sheet: &mut Sheet<'t>, out: &mut Output<'_>) -> Result<(), PayloadError> {
    let delivery = sheet.delivery();
    if let Some((payload, declared)) =
        connect::open(view).filter(|_| !delivery.paths.is_some_and(Paths::lead_into_payload))
    {
        let delivery = Delivery { declared: Some(&declared), ..*delivery };
        return match payload.field() {
            Some(value) if delivery.paths.is_none() && delivery.metric.is_some() => {
                crate::single::write(value, "", &mut Sheet::new(&delivery), out)
            }
            _ => element(payload, &mut Sheet::new(&delivery), out),
        };
    }
    if let Some(paths) = delivery.paths {
        return paths.read(view, sheet.delivery(), out);
    }
    if senml::is_pack(view) {
        return senml::read(view, sheet, out);
    }
    read(view, Frame::default(), sheet, out)
}

fn read<'t>(view: View<'t>, frame: Frame<'t>, sheet: &mut Sheet<'t>, out: &mut Output<'_>) -> Result<(), PayloadError> {
    if view.is_list() {
        return if samples::are_named(view) {
            object::read_list(view, frame, sheet, out)
        } else {
            view.items().try_for_each(|item| read(item, frame, sheet, out))
        };
    }
    if let Some(text) = view.text() {
        return envelope::read_text(text, frame, sheet.delivery(), out);
    }
    if !view.is_object() {
        return Err(PayloadError::malformed("this is neither an object nor a list of objects"));
    }
    let delivery = sheet.delivery();
    // A message is no vendor's if unwrapping it would rename or drop a metric that its device declares.
    let declared = || declared_in(view, &frame, delivery);
    for (key, value) in view.entries() {
        match key {
            "fields" if declared().any(|name| name.starts_with("fields.")) => {}
            "Messages" if opcua::is_message(view) => return opcua::read(view, value, frame, sheet, out),
            "fields" if telegraf::is_metric(view) => return telegraf::read(view, frame, sheet, out),
            "metrics" if value.items().next().is_some_and(telegraf::is_metric) => {
                return value.items().try_for_each(|metric| telegraf::read(metric, frame, sheet, out));
            }
            "measurements" if series::is_message(view) => return series::read(view, value, frame, sheet, out),
            _ => {}
        }
        let has_schema = delivery.declared.is_some();
        if let Some((event, frame)) = envelope::open(key, view, frame, has_schema)
            .filter(|(event, _)| declared().all(|name| event.path(name).is_some()))
        {
            return read(event, frame, sheet, out);
        }
    }
    if frame.device.is_none() && sheet.delivery().device.is_none() && envelope::is_by_device(view) {
        return view.entries().try_for_each(|(device, events)| {
            read(events, Frame { device: Some(Field::Text(device)), ..frame }, sheet, out)
        });
    }
    object::read(view, frame, sheet, out)
}

/// The metrics that the device of a message declares, and that the message has under just these names.
fn declared_in<'t>(message: View<'t>, frame: &Frame<'t>, delivery: &'t Delivery<'t>) -> impl Iterator<Item = &'t str> {
    let named = || frame.device.or_else(|| message.get("device").or_else(|| message.get("device_id"))?.field());
    let device = delivery.device.map(Cow::Borrowed).or_else(|| name_in(named()?));
    let metrics = device.map(|device| delivery.conventions.description(&device).metrics.keys());
    let names = metrics.into_iter().flatten().map(String::as_str);
    names.filter(move |name| message.path(name).is_some_and(|value| value.field().is_some()))
}
