//! Telegraf's metrics in JSON, and the names of their series, which InfluxDB's line protocol shares.

use std::borrow::Cow;

use millpond_core::{ids::device_hash, limits::METRIC_NAME_BYTES_MAX};

use super::{Frame, envelope, name_in};
use crate::{
    PayloadError,
    row::Field,
    sheet::{Output, Sheet},
    tape::View,
};

pub(super) fn is_metric(view: View<'_>) -> bool {
    view.get("fields").is_some_and(View::is_object) && view.get("name").and_then(View::text).is_some()
}

pub(super) fn read<'t>(
    view: View<'t>,
    frame: Frame<'t>,
    sheet: &mut Sheet<'t>,
    out: &mut Output<'_>,
) -> Result<(), PayloadError> {
    let measurement = view.get("name").and_then(View::text).unwrap_or_default();
    let tags = view.get("tags").into_iter().flat_map(View::entries);
    let tags = tags.filter_map(|(key, value)| Some((Cow::Borrowed(key), name_in(value.field()?)?)));
    let series = Series::new(measurement, tags, sheet.delivery().device);
    series.begin(frame.device.and_then(name_in), sheet)?;
    if let Some(moment) = envelope::best_time(view).or(frame.time) {
        sheet.time = sheet.at(moment);
    }
    for (field, value) in view.get("fields").into_iter().flat_map(View::entries) {
        sheet.push(&series.metric(field), value.field().unwrap_or(Field::Null));
    }
    sheet.write(out)
}

/// The series that a line or a metric of Telegraf belongs to.
pub(crate) struct Series<'t> {
    measurement: Cow<'t, str>,
    device: Option<Cow<'t, str>>,
    /// `{cpu=cpu0}`: the tags that distinguish series of the measurement.
    tags: String,
    /// Tags that describe how the value was read. They are in the name only where two series would have the same name
    /// without them.
    way: String,
}

/// Tags that name a device, the most likely first.
const DEVICE_TAGS: [&str; 4] = ["device", "device_id", "machine", "host"];
/// Tags that describe how a value was read.
const WAY_TAGS: [&str; 3] = ["host", "slave", "slave_id"];

impl<'t> Series<'t> {
    /// `device` is the one that the topic or URL names.
    pub fn new(
        measurement: impl Into<Cow<'t, str>>,
        tags: impl Iterator<Item = (Cow<'t, str>, Cow<'t, str>)>,
        device: Option<&str>,
    ) -> Series<'t> {
        let tags: Vec<_> = tags.collect();
        // Telegraf also calls the disks of a machine devices.
        let is_disk = tags.iter().any(|(key, _)| key == "fstype");
        let candidates = if is_disk { &DEVICE_TAGS[3..] } else { &DEVICE_TAGS[..] };
        let named = candidates.iter().find_map(|name| tags.iter().find(|(key, _)| key == name));
        let mut series = Series {
            measurement: measurement.into(),
            device: named.map(|(_, value)| value.clone()),
            tags: String::new(),
            way: String::new(),
        };
        for tag @ (key, value) in &tags {
            let is_device = device.map_or(named == Some(tag), |device| device == value);
            if is_device {
                continue;
            }
            let to = if WAY_TAGS.iter().any(|name| key == name) { &mut series.way } else { &mut series.tags };
            let separator = if to.is_empty() { "" } else { "," };
            to.extend([separator, key, "=", value]);
        }
        series
    }

    /// Begins the record of the series, for the device of the topic or URL, or that of a tag, or `device`.
    pub fn begin(&self, device: Option<Cow<'t, str>>, sheet: &mut Sheet<'t>) -> Result<(), PayloadError> {
        sheet.begin(self.device.clone().or(device))?;
        sheet.scope = Cow::Owned(self.way.clone());
        Ok(())
    }

    /// The name of a field: `pump.flow`, `cpu.usage_idle{cpu=cpu0}`; `temperature` when the field is only called
    /// `value`.
    pub fn metric(&self, field: &str) -> String {
        let Series { measurement, tags, .. } = self;
        let name = match (&**measurement, field) {
            ("", field) => field.to_owned(),
            (measurement, "value") => measurement.to_owned(),
            (measurement, field) => format!("{measurement}.{field}"),
        };
        match tags.as_str() {
            "" => name,
            tags if name.len() + tags.len() + 2 <= METRIC_NAME_BYTES_MAX => format!("{name}{{{tags}}}"),
            // Too long to be written out: a hash distinguishes the series.
            tags => format!("{name}{{#{:08x}}}", device_hash(tags) as u32),
        }
    }
}
