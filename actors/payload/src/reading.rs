//! Values from protocols that have names and types of their own, such as Modbus. They get the same treatment of names,
//! numbers and units as the values in payloads.

use std::borrow::Cow;

use millpond_core::{
    batch::UNTIMED, dead_letter::PayloadFormat, ids::device_hash, limits::METRIC_NAME_BYTES_MAX, marks::Marks,
    time::Timestamp, value::Quality,
};
use serde::Serialize;
use serde_json::json;

use crate::{
    Decoded, Delivery, PayloadDecoder, PayloadError, Rejected,
    row::Field,
    sheet::{Output, Own, Sheet},
};

#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub enum Datum {
    Float(f64),
    Signed(i64),
    Unsigned(u64),
    Bool(bool),
    Text(String),
    Bytes(Vec<u8>),
}

/// One value of a device. Those with the same time and quality become one event.
#[derive(Clone, Debug, PartialEq)]
pub struct Reading {
    pub name: String,
    pub value: Datum,
    /// Empty when it is unknown.
    pub unit: String,
    /// [`UNTIMED`] stands for the time of receipt.
    pub time: Timestamp,
    pub quality: Quality,
    /// The source repeats the last value, which its device has not sent again.
    pub is_repeat: bool,
    /// The time that the device sent, if the source has replaced it because it cannot be right.
    pub sent_time: Option<Timestamp>,
}

impl Reading {
    pub fn new(name: impl Into<String>, value: Datum) -> Reading {
        Reading {
            name: name.into(),
            value,
            unit: String::new(),
            time: UNTIMED,
            quality: Quality::Good,
            is_repeat: false,
            sent_time: None,
        }
    }

    fn marks(&self) -> Marks {
        let marks = Marks::from(self.quality);
        let marks = if self.is_repeat { marks.repeated() } else { marks };
        self.sent_time.map_or(marks, |sent| marks.redated_from(sent))
    }

    /// The metric for a name. One that is too long keeps its beginning, and a hash of the whole.
    pub fn metric(name: &str) -> Cow<'_, str> {
        if name.len() <= METRIC_NAME_BYTES_MAX {
            return name.into();
        }
        let hash = format!("~{:016x}", device_hash(name));
        let end = (0..=METRIC_NAME_BYTES_MAX - hash.len()).rfind(|end| name.is_char_boundary(*end));
        [&name[..end.unwrap_or(0)], &hash].concat().into()
    }

    /// `None` for NaN and infinity, which mean that the metric is absent.
    fn field(&self) -> Option<Field<'_>> {
        Some(match &self.value {
            Datum::Float(x) => x.is_finite().then_some(Field::Float(*x))?,
            Datum::Signed(n) => Field::Signed(*n),
            Datum::Unsigned(n) => Field::Unsigned(*n),
            Datum::Bool(b) => Field::Bool(*b),
            Datum::Text(text) => Field::Text(text),
            Datum::Bytes(bytes) => Field::Bytes(bytes),
        })
    }

    /// A payload that can be replayed.
    fn payload(&self) -> Vec<u8> {
        let Reading { name, value, unit, time, quality, .. } = self;
        let mut sample = json!({ "name": name, "value": value, "unit": unit, "quality": quality });
        if matches!(value, Datum::Text(_)) {
            sample["type"] = "string".into();
        }
        if *time != UNTIMED {
            sample["ts"] = time.0.into();
        }
        json!([sample]).to_string().into_bytes()
    }
}

impl PayloadDecoder {
    /// Adds readings of the device of `delivery`. An invalid one does not affect the others.
    pub fn readings(&mut self, delivery: &Delivery<'_>, readings: &[Reading]) -> Decoded {
        self.took_longer = true;
        let (mut out, mut rejected) = (Output::new(&mut self.builder), Vec::new());
        if write(delivery, readings, &mut out).is_err() {
            for one in readings.chunks(1) {
                if let Err(error) = write(delivery, one, &mut out) {
                    rejected.push(Rejected { format: PayloadFormat::Json, ..Rejected::new(error, one[0].payload()) });
                }
            }
        }
        Decoded { rows: out.rows, rejected, ..Decoded::default() }
    }
}

fn write(delivery: &Delivery<'_>, readings: &[Reading], out: &mut Output<'_>) -> Result<(), PayloadError> {
    let (mut sheet, mut any) = (Sheet::new(delivery), false);
    sheet.begin(None)?;
    for reading in readings {
        let Some(field) = reading.field() else { continue };
        sheet.own = Own { time: reading.time, marks: reading.marks(), is_sample: true };
        sheet.unit = &reading.unit;
        match field {
            Field::Text(text) => sheet.push_declared(&Reading::metric(&reading.name), text),
            _ => sheet.push(&Reading::metric(&reading.name), field),
        }
        any = true;
    }
    if any { sheet.write(out) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Conventions;

    #[test]
    fn only_the_invalid_reading_is_rejected_and_long_names_stay_different() {
        let (conventions, long) = (Conventions::default(), "ä".repeat(100));
        let delivery = Delivery { device: Some("press"), ..Delivery::new(&conventions, Timestamp(1)) };
        let names = [format!("{long}1"), "a\nb".to_owned(), format!("{long}2")];
        let mut decoder = PayloadDecoder::new();
        let decoded = decoder.readings(&delivery, &names.map(|name| Reading::new(name, Datum::Signed(1))));
        assert_eq!((decoded.rows, decoded.rejected.len(), decoder.finish().len()), (2, 1, 2));
    }
}
