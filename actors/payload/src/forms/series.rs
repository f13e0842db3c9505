//! Measurements in columns, as in PPMP of Eclipse Unide: a list of times, and a list of values for each metric.

use millpond_core::{batch::UNTIMED, time::Span};

use super::{Frame, envelope, name_in};
use crate::{
    PayloadError,
    row::Field,
    sheet::{Output, Sheet},
    tape::View,
};

/// Milliseconds since the measurement began.
const OFFSETS: &str = "$_time";

pub(super) fn is_message(view: View<'_>) -> bool {
    view.get("content-spec").and_then(View::text).is_some_and(|spec| spec.contains("unide/measurement-message"))
}

pub(super) fn read<'t>(
    view: View<'t>,
    measurements: View<'t>,
    frame: Frame<'t>,
    sheet: &mut Sheet<'t>,
    out: &mut Output<'_>,
) -> Result<(), PayloadError> {
    let device = ["device.deviceID", "device.id"].into_iter().find_map(|path| view.path(path)?.field());
    let device = device.or(frame.device);
    for measurement in measurements.items() {
        let Some(columns) = measurement.get("series") else { continue };
        let metrics = || columns.entries().filter(|(name, _)| *name != OFFSETS);
        let length = metrics().map(|(_, column)| column.items().count()).max().unwrap_or(0);
        let mut each: Vec<_> = metrics().map(|(name, column)| (name, column.items())).collect();
        let mut offsets = columns.get(OFFSETS).into_iter().flat_map(View::items);
        for _ in 0..length {
            sheet.begin(device.and_then(name_in))?;
            let began = envelope::best_time(measurement).or(frame.time).map_or(UNTIMED, |moment| sheet.at(moment));
            sheet.units = measurement.get("context");
            let offset = offsets.next().and_then(View::field).and_then(Field::integer).unwrap_or(0);
            if began != UNTIMED {
                sheet.time = began.saturating_add(Span(offset.saturating_mul(1_000_000)));
            }
            for (name, column) in &mut each {
                sheet.push(name, column.next().and_then(View::field).unwrap_or(Field::Null));
            }
            sheet.write(out)?;
        }
    }
    Ok(())
}
