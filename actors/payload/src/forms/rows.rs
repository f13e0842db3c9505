//! A list of rows that each have a time, as a logger sends what it has buffered.

use super::{
    object::{Path, below},
    samples,
};
use crate::{
    PayloadError, quality,
    sheet::{Own, Sheet},
    tape::View,
    time::{Moment, looks},
};

fn time_of(row: View<'_>) -> Option<(usize, Moment)> {
    row.entries().find_map(|(key, value)| Some((value.position(), looks::named(key, value)?)))
}

/// Rows that name what they are about would mix several series.
pub(super) fn are_timed(list: View<'_>) -> bool {
    let is_timed = |row: View<'_>| time_of(row).is_some() && !row.entries().any(|(key, _)| samples::is_identity(key));
    list.items().next().is_some() && list.items().all(is_timed)
}

pub(super) fn read<'t>(list: View<'t>, path: &mut Path, sheet: &mut Sheet<'t>) -> Result<(), PayloadError> {
    let before = sheet.own;
    sheet.may_repeat = true;
    let inner = path.name.split_off(path.without(&samples::CONTAINERS).len());
    for (row, (position, moment)) in list.items().filter_map(|row| Some((row, time_of(row)?))) {
        let (time, quality) = (sheet.at(moment), row.get("quality").and_then(View::text).and_then(quality::of_word));
        sheet.own = Own { time, marks: quality.unwrap_or_default().into(), is_sample: false };
        for (key, value) in row.entries() {
            if value.position() != position && (key != "quality" || quality.is_none()) {
                below(key, value, path, sheet)?;
            }
        }
    }
    path.name.push_str(&inner);
    sheet.own = before;
    Ok(())
}
