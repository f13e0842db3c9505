//! Reads the metrics of a message with what the birth of their device has declared.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{batch::UNTIMED, time::Timestamp, value::Quality};
use millpond_payload::{Datum, Reading};

use crate::{
    sources::changes::ELEMENTS_MAX,
    sparkplug::{DataSet, Metric, Payload, SESSION, Value, kind},
};

#[derive(Default)]
pub struct Birth {
    aliases: BTreeMap<u64, String>,
    /// Data type and unit, by name.
    metrics: BTreeMap<String, (u32, String)>,
    transient: BTreeSet<String>,
    pub bytes: usize,
}

/// What a message says about its device. A metric that is null has NaN.
#[derive(Debug, Default, PartialEq)]
pub struct Content {
    pub present: Vec<Reading>,
    /// The arrays and data sets among these, with their times. They have no other members any more.
    pub lists: Vec<(String, Timestamp)>,
    /// From the edge node's buffer.
    pub past: Vec<Reading>,
    /// The names of the metrics whose values cannot be read.
    pub skipped: Vec<String>,
    /// Some names or types are not in the birth.
    pub has_unknown: bool,
    pub sent: Option<Timestamp>,
}

fn time(ms: u64) -> Timestamp {
    Timestamp::from_millis(ms.min(9e12 as u64) as i64)
}

fn member(parent: &str, name: &str) -> String {
    let name = name.replace('/', ".");
    Reading::metric(&if parent.is_empty() { name } else { format!("{parent}.{name}") }).into_owned()
}

impl Birth {
    pub fn of(metrics: &[Metric], bytes: usize) -> Birth {
        let mut birth = Birth { bytes, ..Birth::default() };
        birth.declare("", metrics);
        birth
    }

    fn declare(&mut self, parent: &str, metrics: &[Metric]) {
        for metric in metrics {
            let name = member(parent, &metric.name);
            if let Some(Value::Template(template)) = &metric.value {
                self.declare(&name, &template.metrics);
            }
            if metric.is_transient {
                self.transient.insert(name.clone());
            }
            self.aliases.extend(metric.alias.map(|alias| (alias, name.clone())));
            self.metrics.insert(name, (metric.datatype, metric.unit().unwrap_or_default().to_owned()));
        }
    }

    pub fn content(&self, payload: &Payload) -> Content {
        let mut content = Content { sent: payload.timestamp.map(time), ..Content::default() };
        let around = Reading { time: content.sent.unwrap_or(UNTIMED), ..Reading::new("", Datum::Float(f64::NAN)) };
        payload.metrics.iter().for_each(|metric| self.read(metric, &around, metric.is_historical, &mut content));
        content
    }

    fn read(&self, metric: &Metric, around: &Reading, is_past: bool, out: &mut Content) {
        let name = match metric.name.as_str() {
            "" => metric.alias.and_then(|alias| self.aliases.get(&alias)).cloned().unwrap_or_default(),
            own => member(&around.name, own),
        };
        let (datatype, unit) =
            self.metrics.get(&name).map_or((metric.datatype, ""), |(datatype, unit)| (*datatype, unit));
        if name.is_empty() || datatype == 0 {
            return out.has_unknown = true;
        }
        if name == SESSION || name.starts_with("Node Control.") || name.starts_with("Device Control.") {
            return;
        }
        if metric.is_transient || self.transient.contains(&name) {
            return;
        }
        let (time, quality) = (metric.timestamp.map_or(around.time, time), metric.quality().max(around.quality));
        let null = Reading {
            is_repeat: false,
            sent_time: None,
            name,
            value: Datum::Float(f64::NAN),
            unit: metric.unit().unwrap_or(unit).to_owned(),
            time,
            quality,
        };
        let parts = match metric.value.as_ref().filter(|_| !metric.is_null) {
            // Only its properties have changed.
            None if !metric.is_null && quality == Quality::Good => return,
            Some(Value::Template(template)) => {
                let members = template.metrics.iter().filter(|_| !template.is_definition);
                return members.for_each(|of| self.read(of, &null, is_past || of.is_historical, out));
            }
            Some(Value::DataSet(table)) => cells(table),
            Some(Value::Bytes(bytes)) if datatype >= kind::INT8_ARRAY => {
                elements(datatype, bytes).map(|all| (0..).map(|at: usize| at.to_string()).zip(all).collect())
            }
            _ => {
                let reading = Reading { value: metric.datum(datatype).unwrap_or(null.value), ..null };
                return if is_past { &mut out.past } else { &mut out.present }.push(reading);
            }
        };
        let Some(parts) = parts.filter(|parts| parts.len() <= ELEMENTS_MAX) else { return out.skipped.push(null.name) };
        if !is_past {
            out.lists.push((null.name.clone(), time));
        }
        let readings =
            parts.into_iter().map(|(part, value)| Reading { name: member(&null.name, &part), value, ..null.clone() });
        if is_past { &mut out.past } else { &mut out.present }.extend(readings);
    }
}

/// As `ROW.COLUMN`.
fn cells(table: &DataSet) -> Option<Vec<(String, Datum)>> {
    let columns = Vec::from_iter(table.columns.iter().map(|name| Reading::metric(name)).zip(&table.types));
    let all = table.rows.iter().enumerate().flat_map(|(at, row)| {
        let cells = row.elements.iter().zip(&columns);
        cells.filter_map(move |(cell, (column, datatype))| {
            Some((format!("{at}.{column}"), cell.value()?.datum(**datatype)?))
        })
    });
    table.rows.iter().all(|row| row.elements.len() <= columns.len()).then(|| all.take(ELEMENTS_MAX + 1).collect())
}

/// Arrays have the order of the plain types. Numbers have their lowest byte first.
fn elements(datatype: u32, bytes: &[u8]) -> Option<Vec<Datum>> {
    let plain = datatype - kind::INT8_ARRAY + kind::INT8;
    match plain {
        kind::BOOLEAN => {
            let (count, bits) = bytes.split_first_chunk()?;
            let bit = |at: usize| Some(Datum::Bool(bits.get(at / 8)? << (at % 8) & 0x80 != 0));
            (0..u32::from_le_bytes(*count) as usize).take(ELEMENTS_MAX + 1).map(bit).collect()
        }
        kind::STRING => Some(
            String::from_utf8_lossy(bytes)
                .split_terminator('\0')
                .take(ELEMENTS_MAX + 1)
                .map(|text| Datum::Text(text.into()))
                .collect(),
        ),
        _ => {
            let width = *[1, 2, 4, 8, 1, 2, 4, 8, 4, 8, 0, 0, 8]
                .get(plain as usize - 1)
                .filter(|width| bytes.len().is_multiple_of(**width))?;
            let number = |bytes: &[u8]| {
                let bits = bytes.iter().rfold(0, |bits, byte| bits << 8 | u64::from(*byte));
                match plain {
                    kind::FLOAT => Value::Float(f32::from_bits(bits as u32)),
                    kind::DOUBLE => Value::Double(f64::from_bits(bits)),
                    _ => Value::Long(bits),
                }
                .datum(plain)
            };
            bytes.chunks(width).take(ELEMENTS_MAX + 1).map(number).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    #[test]
    fn arrays_have_their_own_encodings() {
        assert_eq!(json!(elements(23, b"\xfe\xff\x01\x01")), json!([-2, 257]));
        assert_eq!(json!(elements(32, b"\x03\0\0\0\x60")), json!([false, true, true]));
        assert_eq!(json!(elements(33, b"a\0\0b\0")), json!(["a", "", "b"]));
        assert_eq!(elements(30, b"\0\0\0"), None);
    }

    #[test]
    fn a_transient_metric_is_not_stored_even_if_only_its_birth_says_so() {
        let metric = |name| Metric::new(name, Datum::Float(1.0), 0);
        let birth = Birth::of(&[Metric { is_transient: true, ..metric("a") }, metric("b"), metric("c")], 0);
        let metrics = vec![metric("a"), Metric { is_transient: true, ..metric("b") }, metric("c")];
        let content = birth.content(&Payload { metrics, ..Payload::default() });
        assert_eq!(Vec::from_iter(content.present.iter().map(|reading| &*reading.name)), ["c"]);
    }

    proptest! {
        #[test]
        fn an_array_has_no_more_elements_than_bits(datatype in 22u32..40, bytes in prop::collection::vec(0u8..9, 0..17)) {
            prop_assert!(elements(datatype, &bytes).is_none_or(|all| all.len() <= 8 * bytes.len()));
        }
    }
}
