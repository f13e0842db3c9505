//! Predicts a message from the ones before it.
//!
//! A device fills the same template each time. The *layout* of a plain row is its text between the values. A payload with
//! the same text is valid JSON with the same keys, so only its values have to be read. All other payloads go to the parser.

use std::sync::Arc;

use millpond_core::{batch::Shape, value::ValueType};

use crate::row::{Field, Leave, Role, Rows};

/// A gateway sends for several types of devices.
const LAYOUTS_MAX: usize = 8;
/// Longer payloads are not remembered, because each connection has its own layouts.
const BYTES_MAX: usize = 2048;
/// After so many wrong predictions in a row, none is tried until the counter wraps around.
const MISSES_MAX: u8 = 2 * LAYOUTS_MAX as u8;
/// An integer with at most as many digits as there are powers here is exact as a double, and so are the powers.
const POWERS: [f64; 15] = [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14];

/// The layouts of one sender, the last used one first.
#[derive(Debug, Default)]
pub(crate) struct Layouts {
    known: Vec<Layout>,
    values: Vec<Scalar>,
    misses: u8,
}

#[derive(Debug)]
struct Layout {
    /// The payload without its values. `null` is not a value.
    text: Box<[u8]>,
    /// For each value, the length of the text before it.
    slots: Box<[(u16, Role)]>,
    shape: Arc<Shape>,
    has_text: bool,
    /// It is the usual envelope with named values. Their names are part of the text.
    has_list: bool,
}

#[derive(Clone, Copy, Debug)]
enum Scalar {
    Field(Field<'static>),
    /// Its start and end in the payload.
    Text(usize, usize),
}

impl Layouts {
    /// Writes the row of a payload. `None` when it has no known layout.
    pub fn decode(&mut self, rows: &mut Rows<'_>, payload: &[u8]) -> Option<Result<(), Leave>> {
        self.misses = self.misses.wrapping_add(1);
        if self.misses > MISSES_MAX {
            return None;
        }
        let at = self.known.iter().position(|layout| layout.read(payload, &mut self.values).is_some())?;
        if at > 0 {
            self.known[..=at].rotate_right(1);
        }
        self.misses = 0;
        Some(self.known[0].write(rows, payload, &self.values))
    }

    /// Remembers the layout of a payload that the parser has read as one row of this shape.
    pub fn learn(&mut self, payload: &[u8], shape: &Arc<Shape>) {
        let is_wanted = self.misses <= MISSES_MAX && payload.len() <= BYTES_MAX && !payload.contains(&b'\\');
        if is_wanted && let Some(layout) = Layout::of(payload, shape) {
            self.known.truncate(LAYOUTS_MAX - 1);
            self.known.insert(0, layout);
        }
    }
}

impl Layout {
    /// `payload` is valid JSON without escapes.
    fn of(payload: &[u8], shape: &Arc<Shape>) -> Option<Layout> {
        let (mut text, mut slots) = (Vec::with_capacity(payload.len()), Vec::new());
        let (mut at, mut copied, mut depth, mut key) = (0, 0, 0, &payload[..0]);
        let mut is_in_list = false;
        let mut has_list = false;
        while let Some(byte) = payload.get(at) {
            at += 1;
            match byte {
                b'{' => depth += 1,
                b'}' => depth -= 1,
                b'[' | b']' if depth > 0 => {
                    is_in_list = *byte == b'[';
                    has_list = true;
                }
                b'"' => {
                    key = payload[at..].split(|byte| *byte == b'"').next()?;
                    at += key.len() + 1;
                }
                b':' => {
                    at = payload.len() - payload[at..].trim_ascii_start().len();
                    let is_name = is_in_list && key == b"name";
                    if !is_name && !matches!(payload.get(at)?, b'{' | b'[' | b'n') {
                        text.extend_from_slice(&payload[copied..at]);
                        slots.push(((at - copied) as u16, if depth == 1 { Role::of(key) } else { Role::Metric }));
                        scalar(payload, &mut at)?;
                        copied = at;
                    }
                }
                _ => {}
            }
        }
        text.extend_from_slice(&payload[copied..]);
        let has_text = shape.metrics().iter().any(|metric| metric.value_type == ValueType::Text);
        Some(Layout { text: text.into(), slots: slots.into(), shape: shape.clone(), has_text, has_list })
    }

    /// `None` when the payload has another layout.
    #[inline]
    fn read(&self, payload: &[u8], values: &mut Vec<Scalar>) -> Option<()> {
        values.clear();
        let (mut at, mut text) = (0, &*self.text);
        for (len, _) in &self.slots {
            let before = text.split_off(..usize::from(*len))?;
            if !is_same(payload.get(at..at + before.len())?, before) {
                return None;
            }
            at += before.len();
            values.push(scalar(payload, &mut at)?);
        }
        payload[at..].iter().eq(text).then_some(())
    }

    #[inline]
    fn write(&self, rows: &mut Rows<'_>, payload: &[u8], values: &[Scalar]) -> Result<(), Leave> {
        rows.begin();
        if self.has_list {
            rows.begin_named_values()?;
        }
        // A change of the shape is when `Rows` notes which metrics are text, so it must see that change.
        let is_expected = !self.has_text || rows.shape().is_some_and(|last| Arc::ptr_eq(last, &self.shape));
        if is_expected {
            rows.expect(&self.shape);
        }
        let mut metrics = self.shape.metrics().iter();
        for ((_, role), value) in self.slots.iter().zip(values) {
            let field = match *value {
                Scalar::Field(field) => field,
                Scalar::Text(start, end) => Field::Text(std::str::from_utf8(&payload[start..end]).map_err(|_| Leave)?),
            };
            if *role != Role::Metric {
                rows.set(*role, b"", field)?;
                continue;
            }
            let metric = metrics.next().ok_or(Leave)?;
            // A named value in quotes has other rules than a key.
            if self.has_list && metric.value_type != ValueType::Text && matches!(field, Field::Text(_)) {
                return Err(Leave);
            }
            if !(is_expected && metric.value_type == ValueType::F64 && rows.expected_number(field)) {
                rows.metric(metric.name.as_bytes(), field)?;
            }
        }
        rows.end()
    }
}

/// Compares slices of equal length. For most keys, two words are cheaper than a call.
#[inline(always)]
fn is_same(a: &[u8], b: &[u8]) -> bool {
    match a.len() {
        4..8 => a.first_chunk::<4>() == b.first_chunk() && a.last_chunk::<4>() == b.last_chunk(),
        8..=16 => a.first_chunk::<8>() == b.first_chunk() && a.last_chunk::<8>() == b.last_chunk(),
        _ => a == b,
    }
}

/// Reads the value at `at`, unless it needs the parser.
#[inline(always)]
fn scalar(payload: &[u8], at: &mut usize) -> Option<Scalar> {
    let (value, len) = match payload.get(*at..)? {
        [b'"', rest @ ..] => {
            let len =
                rest.iter().position(|byte| matches!(byte, b'"' | b'\\' | ..0x20)).filter(|len| rest[*len] == b'"')?;
            (Scalar::Text(*at + 1, *at + 1 + len), len + 2)
        }
        [b't', b'r', b'u', b'e', ..] => (Scalar::Field(Field::Bool(true)), 4),
        [b'f', b'a', b'l', b's', b'e', ..] => (Scalar::Field(Field::Bool(false)), 5),
        text => number(text).map(|(field, len)| (Scalar::Field(field), len))?,
    };
    *at += len;
    Some(value)
}

/// The number at the start of `text`, and its length.
#[inline(always)]
fn number(text: &[u8]) -> Option<(Field<'static>, usize)> {
    let is_negative = text.first() == Some(&b'-');
    let (start, mut integer) = (usize::from(is_negative), 0u64);
    let mut digits = |mut at: usize| {
        while let Some(digit @ b'0'..=b'9') = text.get(at) {
            integer = integer.wrapping_mul(10).wrapping_add(u64::from(digit - b'0'));
            at += 1;
        }
        at
    };
    let point = digits(start);
    let end = if text.get(point) == Some(&b'.') { digits(point + 1) } else { point };
    if point == start || end == point + 1 || text[start] == b'0' && point > start + 1 {
        return None;
    }
    let is_long = end > point && end - start - 1 > POWERS.len();
    if is_long || matches!(text.get(end), Some(b'e' | b'E')) || is_negative && integer == 0 && end > point {
        return rare_float(text);
    }
    let field = match (end > point, is_negative) {
        (true, _) => {
            Field::Float(integer as i64 as f64 / POWERS[end - point - 1] * if is_negative { -1.0 } else { 1.0 })
        }
        _ if end > 19 || is_negative && integer == 0 => return None,
        (_, false) => Field::Unsigned(integer),
        (_, true) => Field::Signed(-(integer as i64)),
    };
    Some((field, end))
}

#[inline(never)]
fn rare_float(text: &[u8]) -> Option<(Field<'static>, usize)> {
    let len = text.iter().position(|byte| !matches!(byte, b'0'..=b'9' | b'.' | b'-' | b'+' | b'e' | b'E'))?;
    Some((Field::Float(sonic_rs::from_slice(&text[..len]).ok()?), len))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use millpond_core::time::Timestamp;
    use proptest::prelude::*;

    use super::*;
    use crate::{Conventions, Delivery, PayloadDecoder};

    const TEMPLATES: [&str; 7] = [
        r#"{"timestamp":1795162500,"region":"eu","metrics":[{"name":"a","value":@},{"name":"b","value":@}],"n":@}"#,
        r#"{"ts":@,"seq":@,"temperature":@}"#,
        r#"{"a":@,"b":@}"#,
        r#"{"b":@,"ts":null,"a":@,"off":null}"#,
        "[ { \"oil\" : {\"ts2\": @, \"a:{\" : @ },\r\n\"Öl\":@ } ]\n",
        r#"{"device":"press","quality":"bad","a_name_of_some_length":@}"#,
        r#"{"a":@}"#,
    ];

    fn payload() -> impl Strategy<Value = Vec<u8>> {
        let value = prop_oneof![
            6 => "[1-9][0-9]{0,12}",
            6 => r"-?[0-9]{1,2}\.[0-9]{1,16}",
            2 => r"-?[0-9]{1,21}(\.[0-9]{0,3})?([eE][-+]?[0-9]{0,3})?",
            2 => r#"true|false|null|-0|-0\.0|0\.00|"(on|12|nan|é|\\n|\\"|\t|)"|\{\}|\[1\]|18446744073709551616"#,
        ];
        let damage = proptest::option::weighted(0.1, any::<(prop::sample::Index, u8)>());
        (0..TEMPLATES.len(), proptest::collection::vec(value, 3), damage).prop_map(|(template, values, damage)| {
            let filled = values.iter().fold(TEMPLATES[template].to_owned(), |text, value| text.replacen('@', value, 1));
            let mut bytes = filled.into_bytes();
            damage.into_iter().for_each(|(at, byte)| *at.get_mut(&mut bytes) = byte);
            bytes
        })
    }

    fn decoded(payloads: &[Vec<u8>], predicts: bool) -> impl PartialEq + std::fmt::Debug {
        let (mut decoder, conventions) = (PayloadDecoder::new(), Conventions::default());
        let delivery = Delivery { device: Some("press"), ..Delivery::new(&conventions, Timestamp(0)) };
        let (mut rejected, mut batches) = (Vec::new(), Vec::new());
        for read in payloads.chunks(16) {
            for payload in read {
                decoder.longer_ways = 0;
                if !predicts {
                    decoder.layouts = Layouts::default();
                }
                rejected.push(decoder.decode(&delivery, &Bytes::copy_from_slice(payload)).rejected);
            }
            batches.extend(decoder.finish().into_iter().map(|inbound| inbound.batch));
        }
        (rejected, batches)
    }

    proptest! {
        #[test]
        fn predictions_change_no_result(payloads in proptest::collection::vec(payload(), 1..100)) {
            prop_assert_eq!(decoded(&payloads, true), decoded(&payloads, false));
        }
    }

    #[test]
    fn alternating_layouts_are_predicted() {
        let (mut decoder, conventions) = (PayloadDecoder::new(), Conventions::default());
        let delivery = Delivery { device: Some("press"), ..Delivery::new(&conventions, Timestamp(0)) };
        for (value, is_predicted) in [("7", false), ("1795162500.0", true), ("1e3", true)] {
            for template in TEMPLATES {
                assert_eq!(decoder.decode(&delivery, &template.replace('@', value).into()).rows, 1);
                assert_eq!(decoder.layouts.misses == 0, is_predicted, "{template} with {value}");
            }
        }
    }
}
