//! Where the values of a message go: into a plain row, or into MessagePack. A [`Tape`](crate::tape::Tape) takes them too.

use millpond_core::time::Timestamp;

use super::walk::{Container, Outlet};
use crate::row::{Field, Leave, Rows};

/// Writes a message that consists of objects and single values into the batch.
pub struct PlainRow<'r, 'a> {
    rows: &'r mut Rows<'a>,
    /// The keys of the objects around the next value, each with a dot.
    path: &'r mut String,
    /// For each of these objects, the length of the path and the number of cells before it.
    around: [(usize, usize); LEVELS_MAX],
    /// With the row itself.
    depth: usize,
    /// Within `metrics` as a list of named values, which part of an item comes next. `path` then has the name.
    listed: Option<Listed>,
    outcome: Result<(), Leave>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Listed {
    Item,
    Name,
    Value,
    End,
}

/// As in JSON.
const LEVELS_MAX: usize = 8;

impl<'r, 'a> PlainRow<'r, 'a> {
    pub fn new(rows: &'r mut Rows<'a>, path: &'r mut String) -> PlainRow<'r, 'a> {
        path.clear();
        PlainRow { rows, path, around: [(0, 0); LEVELS_MAX], depth: 0, listed: None, outcome: Ok(()) }
    }

    pub fn outcome(&self) -> Result<(), Leave> {
        self.outcome
    }

    /// Other items than a name and a number need the general path.
    fn listed_value(&mut self, next: Listed, key: Option<&str>, value: Field<'_>) -> Result<(), Leave> {
        match (next, key, value) {
            (Listed::Name, Some("name" | "key"), Field::Text(name)) if !name.is_empty() => {
                self.path.push_str(name);
                self.listed = Some(Listed::Value);
            }
            (
                Listed::Value,
                Some("value"),
                Field::Float(_) | Field::Signed(_) | Field::Unsigned(_) | Field::Bool(_),
            ) => {
                self.rows.metric(self.path.as_bytes(), value)?;
                self.path.clear();
                self.listed = Some(Listed::End);
            }
            _ => return Err(Leave),
        }
        Ok(())
    }

    fn nested(&mut self, key: &str, value: Field<'_>) -> Result<(), Leave> {
        let length = self.path.len();
        self.path.push_str(key);
        let outcome = self.rows.metric(self.path.as_bytes(), value);
        self.path.truncate(length);
        outcome
    }
}

impl Outlet<'_> for PlainRow<'_, '_> {
    fn made_text(&mut self, key: Option<&str>, text: &str) {
        self.value(key, Field::Text(text));
    }

    fn made_key(&mut self, _: &str) {
        self.outcome = Err(Leave);
    }

    #[inline(always)]
    fn value(&mut self, key: Option<&str>, value: Field<'_>) {
        if self.outcome.is_err()
            || self.depth == 1 && key.is_some_and(|key| self.rows.number_as_before(key.as_bytes(), value))
        {
            return;
        }
        if let Some(next) = self.listed {
            self.outcome = self.listed_value(next, key, value);
            return;
        }
        self.outcome = match (key, value) {
            // Any other time is a text.
            (Some(key), Field::Time(_)) if self.depth > 1 || !matches!(key, "ts" | "timestamp") => Err(Leave),
            (Some(key), _) if self.depth == 1 => self.rows.field(key.as_bytes(), value),
            (Some(key), _) => self.nested(key, value),
            (None, _) => Err(Leave),
        };
    }

    #[inline]
    fn begin(&mut self, key: Option<&str>, container: Container) {
        match (self.outcome, self.listed, container) {
            (Ok(()), None, Container::Object) if self.depth <= LEVELS_MAX => {}
            (Ok(()), None, Container::List) if self.depth == 1 && key == Some("metrics") => {
                self.outcome = self.rows.begin_named_values();
                self.listed = Some(Listed::Item);
                self.depth += 1;
                return;
            }
            (Ok(()), Some(Listed::Item), Container::Object) => {
                self.listed = Some(Listed::Name);
                return;
            }
            _ => {
                self.outcome = Err(Leave);
                return;
            }
        }
        match key {
            None => self.rows.begin(),
            Some(key) => {
                self.around[self.depth - 1] = (self.path.len(), self.rows.cells());
                self.path.push_str(key);
                self.path.push('.');
            }
        }
        self.depth += 1;
    }

    #[inline]
    fn end(&mut self) {
        if self.outcome.is_err() {
            return;
        }
        if let Some(next) = self.listed {
            match next {
                Listed::End => self.listed = Some(Listed::Item),
                Listed::Item => (self.listed, self.depth) = (None, 1),
                Listed::Name | Listed::Value => self.outcome = Err(Leave),
            }
            return;
        }
        self.depth -= 1;
        if self.depth == 0 {
            self.outcome = self.rows.end();
            return;
        }
        let (length, cells) = self.around[self.depth - 1];
        self.path.truncate(length);
        // Only the key can tell what an object without values is.
        if self.rows.cells() == cells {
            self.outcome = Err(Leave);
        }
    }
}

/// Writes messages as MessagePack, one after another. Those that are rejected can so be kept without the others.
#[derive(Debug, Default)]
pub struct Translation {
    pub bytes: Vec<u8>,
    /// For each open container, the position of its length, and the number of items in the one around it.
    open: Vec<(usize, u32)>,
    items: u32,
}

impl Translation {
    /// For a message of this size.
    pub fn new(bytes: usize) -> Translation {
        Translation { bytes: Vec::with_capacity(4 * bytes + 128), open: Vec::with_capacity(4), items: 0 }
    }

    #[inline]
    fn item(&mut self, key: Option<&str>) {
        self.items += 1;
        if let Some(key) = key {
            self.text(key);
        }
    }

    #[inline]
    fn text(&mut self, text: &str) {
        match text.len() {
            length @ ..32 => self.bytes.push(0xa0 | length as u8),
            length => self.put(0xdb, (length as u32).to_be_bytes()),
        }
        self.bytes.extend_from_slice(text.as_bytes());
    }

    #[inline]
    fn put<const N: usize>(&mut self, head: u8, content: [u8; N]) {
        self.bytes.push(head);
        self.bytes.extend_from_slice(&content);
    }
}

impl Outlet<'_> for Translation {
    fn made_text(&mut self, key: Option<&str>, text: &str) {
        self.value(key, Field::Text(text));
    }

    fn made_key(&mut self, key: &str) {
        self.text(key);
    }

    #[inline]
    fn value(&mut self, key: Option<&str>, value: Field<'_>) {
        self.item(key);
        match value {
            Field::Null => self.bytes.push(0xc0),
            Field::Bool(is_true) => self.bytes.push(0xc2 + u8::from(is_true)),
            Field::Unsigned(number) => self.put(0xcf, number.to_be_bytes()),
            Field::Signed(number) => self.put(if number < 0 { 0xd3 } else { 0xcf }, number.to_be_bytes()),
            Field::Float(number) => self.put(0xcb, number.to_be_bytes()),
            Field::Text(text) => self.text(text),
            Field::Time(time) => self.text(&written(time)),
            Field::Bytes(bytes) => {
                self.put(0xc6, (bytes.len() as u32).to_be_bytes());
                self.bytes.extend_from_slice(bytes);
            }
        }
    }

    fn begin(&mut self, key: Option<&str>, container: Container) {
        self.item(key);
        self.put(if container == Container::Object { 0xdf } else { 0xdd }, [0; 4]);
        self.open.push((self.bytes.len() - 4, self.items));
        self.items = 0;
    }

    fn end(&mut self) {
        let Some((at, items_around)) = self.open.pop() else { return };
        self.bytes[at..at + 4].copy_from_slice(&self.items.to_be_bytes());
        self.items = items_around;
    }
}

/// As Protobuf writes a time in JSON: with 0, 3, 6 or 9 decimals.
pub fn written(time: Timestamp) -> String {
    let decimals = match time.0.rem_euclid(1_000_000_000) {
        0 => 0,
        nanos if nanos % 1_000_000 == 0 => 3,
        nanos if nanos % 1_000 == 0 => 6,
        _ => 9,
    };
    let time = jiff::Timestamp::from_nanosecond(time.0.into()).expect("64 bits of nanoseconds are within its range");
    jiff::fmt::temporal::DateTimePrinter::new().precision(Some(decimals)).timestamp_to_string(&time)
}
