//! The readings of one metric, in a table with these columns:
//!
//! | column | content |
//! |---|---|
//! | times | ns |
//! | marks | empty when there are none; without the times that were sent |
//! | events | the row of each reading in the segment's table of events |
//! | values | floats, integers, 0 and 1, or positions among the texts |
//! | texts | the different texts or bytes of the page |

use std::{ops::Range, rc::Rc, sync::Arc};

use millpond_core::{
    batch::Arena,
    map::FixedMap,
    marks::Marks,
    readings::{Run, Values},
    value::{Value, ValueType},
};

use super::{
    columns::{Columns, Devices, Page},
    malformed,
    numbers::{decode_texts, encode_floats, encode_integers, encode_texts},
};
use crate::fault::Fault;

pub(super) const TIMES: usize = 0;
const MARKS: usize = 1;
pub(super) const EVENTS: usize = 2;
const VALUES: usize = 3;
const TEXTS: usize = 4;

/// Gives every value a code of 64 bits. Texts and bytes are numbered.
#[derive(Debug, Default)]
pub(super) struct Codes {
    numbers: FixedMap<Arc<[u8]>, u32>,
    texts: Vec<Arc<[u8]>>,
    /// The memory of the texts.
    pub bytes: usize,
}

impl Codes {
    #[inline]
    pub fn code(&mut self, value: Value<'_>) -> i64 {
        let bytes = match value {
            Value::F64(number) => return number.to_bits() as i64,
            Value::I64(number) => return number,
            Value::Bool(is_on) => return is_on.into(),
            Value::Text(text) => text.as_bytes(),
            Value::Bytes(bytes) => bytes,
        };
        if let Some(known) = self.numbers.get(bytes) {
            return (*known).into();
        }
        let (text, number) = (Arc::<[u8]>::from(bytes), self.texts.len() as u32);
        self.bytes += bytes.len() + 64;
        self.texts.push(text.clone());
        self.numbers.insert(text, number);
        number.into()
    }

    #[inline]
    pub fn value(&self, of: ValueType, code: i64) -> Value<'_> {
        value_of(of, code, || &self.texts[code as usize])
    }

    pub fn text(&self, code: usize) -> &str {
        str::from_utf8(&self.texts[code]).unwrap_or_default()
    }

    pub fn len(&self) -> usize {
        self.texts.len()
    }

    /// The mean length of these values, if they are texts.
    pub fn mean_bytes(&self, of: ValueType, codes: impl ExactSizeIterator<Item = i64>) -> usize {
        let count = codes.len().max(1);
        if is_number(of) { 0 } else { codes.map(|code| self.texts[code as usize].len()).sum::<usize>() / count }
    }

    /// The columns `values` and `texts`.
    pub fn encode(&self, of: ValueType, codes: impl Iterator<Item = i64>) -> [Vec<u8>; 2] {
        if of == ValueType::F64 {
            return [encode_floats(&codes.map(|code| f64::from_bits(code as u64)).collect::<Vec<_>>()), Vec::new()];
        }
        if is_number(of) {
            return [encode_integers(&codes.collect::<Vec<_>>()), Vec::new()];
        }
        let (mut positions, mut texts) = (FixedMap::default(), Vec::new());
        let position = |code: i64| {
            *positions.entry(code).or_insert_with(|| {
                texts.push(&*self.texts[code as usize]);
                texts.len() as i64 - 1
            })
        };
        [encode_integers(&codes.map(position).collect::<Vec<_>>()), encode_texts(texts.into_iter())]
    }
}

pub(super) fn is_number(of: ValueType) -> bool {
    !matches!(of, ValueType::Text | ValueType::Bytes)
}

#[inline]
fn value_of<'a>(of: ValueType, code: i64, text: impl FnOnce() -> &'a [u8]) -> Value<'a> {
    match of {
        ValueType::F64 => Value::F64(f64::from_bits(code as u64)),
        ValueType::I64 => Value::I64(code),
        ValueType::Bool => Value::Bool(code != 0),
        ValueType::Text => Value::Text(str::from_utf8(text()).unwrap_or_default()),
        ValueType::Bytes => Value::Bytes(text()),
    }
}

pub(super) fn encode_marks(marks: impl Iterator<Item = Marks>) -> Vec<u8> {
    let codes: Vec<i64> = marks.map(Marks::code).collect();
    if codes.iter().all(|code| *code == 0) { Vec::new() } else { encode_integers(&codes) }
}

pub(super) fn marks(columns: &Columns<'_>, page: &Page) -> Result<Vec<Marks>, Fault> {
    let codes = if columns.has(page, MARKS) { columns.integers(page, MARKS)? } else { Vec::new() };
    codes.into_iter().map(|code| Marks::from_code(code).ok_or_else(malformed)).collect()
}

/// The values of a page.
pub(super) enum Decoded {
    Floats(Vec<f64>),
    Coded(ValueType, Vec<i64>, Arena),
}

impl Decoded {
    pub fn read(columns: &Columns<'_>, page: &Page, of: ValueType) -> Result<Decoded, Fault> {
        if of == ValueType::F64 {
            return columns.floats(page, VALUES).map(Decoded::Floats);
        }
        let (codes, mut texts) = (columns.integers(page, VALUES)?, Arena::default());
        if !is_number(of) {
            let has_all = |texts: &Arena| codes.iter().all(|code| (*code as u64) < texts.ends.len() as u64);
            texts = decode_texts(&columns.chunk(page, TEXTS)?).filter(has_all).ok_or_else(malformed)?;
        }
        Ok(Decoded::Coded(of, codes, texts))
    }

    #[inline]
    pub fn value(&self, row: usize) -> Value<'_> {
        match self {
            Decoded::Floats(values) => Value::F64(values[row]),
            Decoded::Coded(of, codes, texts) => value_of(*of, codes[row], || texts.value(codes[row] as usize)),
        }
    }
}

/// A decoded page.
pub(super) struct Readings {
    pub devices: Devices,
    times: Rc<Vec<i64>>,
    marks: Vec<Marks>,
    values: Decoded,
}

impl Readings {
    pub fn read(columns: &Columns<'_>, page: &Page, of: ValueType) -> Result<Readings, Fault> {
        Ok(Readings {
            devices: columns.devices(page)?,
            times: columns.shared_integers(page, TIMES)?,
            marks: marks(columns, page)?,
            values: Decoded::read(columns, page, of)?,
        })
    }

    /// Shows `see` rows of one device, with the names and the order of `like`.
    #[inline]
    pub fn show(&self, rows: Range<usize>, like: Run<'_>, see: &mut dyn FnMut(&Run<'_>)) {
        let mut any = Vec::new();
        let values = match &self.values {
            Decoded::Floats(values) => Values::F64(&values[rows.clone()]),
            Decoded::Coded(ValueType::I64, values, _) => Values::I64(&values[rows.clone()]),
            other @ Decoded::Coded(_, codes, _) => {
                // States repeat, and a text is checked once for all its repetitions.
                any.reserve(rows.len());
                for same in codes[rows.clone()].chunk_by(|a, b| a == b) {
                    any.resize(any.len() + same.len(), other.value(rows.start + any.len()));
                }
                Values::Any(&any)
            }
        };
        let marks = self.marks.get(rows.clone()).unwrap_or_default();
        see(&Run { times: &self.times[rows], values, marks, ..like });
    }
}

/// A run without readings.
pub(super) fn labeled<'a>(device: &'a str, metric: &'a str, unit: &'a str, order: u64) -> Run<'a> {
    Run { device, metric, unit, times: &[], values: Values::Any(&[]), marks: &[], order }
}
