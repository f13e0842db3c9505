//! A payload with a single value: of the metric that its topic names, or else of `value`.

use crate::{
    PayloadError,
    name::shown,
    number::{self, Quoted},
    row::Field,
    sheet::{Output, Sheet},
};

const NAME: &str = "value";

/// Reads a text that is neither JSON nor line protocol.
pub(super) fn read<'t>(text: &'t str, sheet: &mut Sheet<'t>, out: &mut Output<'_>) -> Result<(), PayloadError> {
    let metric = sheet.delivery().metric;
    let (value, unit) = match of_text(text.trim()) {
        Some(found) => found,
        // A word is a value only when the topic names the metric.
        None if metric.is_some() => (Field::Text(text.trim_end_matches(['\r', '\n'])), ""),
        None => {
            return Err(PayloadError::malformed(format!("this is {}, which is not a known format", found(text))));
        }
    };
    write(value, unit, sheet, out)
}

/// Writes a single value.
pub(super) fn write<'t>(
    value: Field<'t>,
    unit: &'t str,
    sheet: &mut Sheet<'t>,
    out: &mut Output<'_>,
) -> Result<(), PayloadError> {
    sheet.begin(None)?;
    sheet.unit = unit;
    sheet.push(sheet.delivery().metric.unwrap_or(NAME), value);
    sheet.write(out)
}

/// The value and its unit.
fn of_text(text: &str) -> Option<(Field<'_>, &str)> {
    if text.eq_ignore_ascii_case("true") || text.eq_ignore_ascii_case("false") {
        return Some((Field::Bool(text.eq_ignore_ascii_case("true")), ""));
    }
    match number::quoted(text) {
        Quoted::Number(number) => Some((number, "")),
        Quoted::Code => Some((Field::Text(text), "")),
        Quoted::Text => with_unit(text),
    }
}

/// `21.5 °C`, `18.42 kg`
fn with_unit(text: &str) -> Option<(Field<'_>, &str)> {
    const UNIT_CHARS_MAX: usize = 6;
    let (number, unit) = text.split_once(' ')?;
    let is_unit = unit.chars().count() <= UNIT_CHARS_MAX && !unit.contains(|c: char| c.is_ascii_digit() || c == ' ');
    match number::quoted(number) {
        Quoted::Number(number) if is_unit => Some((number, unit)),
        _ => None,
    }
}

/// Describes the format of a text, for a message.
fn found(text: &str) -> String {
    let text = text.trim();
    let kind = match text.as_bytes() {
        [b'{' | b'[', ..] => "malformed JSON",
        [b'<', ..] => "XML or HTML",
        _ => "text",
    };
    format!("{kind} that begins with {:?}", shown(text))
}
