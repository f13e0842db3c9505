//! Plain rows as JSON and NDJSON, read in one pass without a tree.

mod layout;

use std::fmt;

use serde::de::{self, Deserialize, DeserializeSeed, MapAccess, SeqAccess, Visitor};

pub(super) use self::layout::Layouts;
use crate::row::{Field, Leave, Rows};

/// Reads an object or an array of objects, or one per line. `key` stores names that cannot be borrowed while their
/// values are read.
pub(super) fn decode(rows: &mut Rows<'_>, key: &mut String, text: &str) -> Result<(), Leave> {
    let mut json = sonic_rs::Deserializer::from_str(text);
    document(rows, key, &mut json)?;
    if json.end().is_ok() {
        return Ok(());
    }
    rows.rollback();
    text.split('\n').filter(|line| !is_blank(line)).try_for_each(|line| {
        let mut json = sonic_rs::Deserializer::from_str(line);
        document(rows, key, &mut json)?;
        json.end().map_err(|_| Leave)
    })
}

/// Whether the line contains only JSON white space.
pub(super) fn is_blank(line: &str) -> bool {
    line.bytes().all(|byte| matches!(byte, b' ' | b'\t' | b'\r' | b'\n'))
}

fn document<'de>(
    rows: &mut Rows<'_>,
    key: &mut String,
    json: &mut sonic_rs::Deserializer<sonic_rs::Read<'de>>,
) -> Result<(), Leave> {
    Document(&mut Reading { rows, key }).deserialize(json).map_err(|_| Leave)
}

/// State that the visitors share.
struct Reading<'r, 'a> {
    rows: &'r mut Rows<'a>,
    key: &'r mut String,
}

/// The library only accepts errors of its own type. The caller only needs to know that an error occurred.
fn left<E: de::Error>(_: Leave) -> E {
    E::custom("no plain row")
}

struct Document<'x, 'r, 'a>(&'x mut Reading<'r, 'a>);

impl<'de> DeserializeSeed<'de> for Document<'_, '_, '_> {
    type Value = ();
    fn deserialize<D: de::Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Document<'_, '_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or an array of objects")
    }

    fn visit_map<M: MapAccess<'de>>(self, map: M) -> Result<(), M::Error> {
        Row(self.0).visit_map(map)
    }

    fn visit_seq<S: SeqAccess<'de>>(self, mut seq: S) -> Result<(), S::Error> {
        while seq.next_element_seed(Row(self.0))?.is_some() {}
        Ok(())
    }
}

struct Row<'x, 'r, 'a>(&'x mut Reading<'r, 'a>);

impl<'de> DeserializeSeed<'de> for Row<'_, '_, '_> {
    type Value = ();
    fn deserialize<D: de::Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Row<'_, '_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<(), M::Error> {
        let reading = self.0;
        reading.rows.begin();
        while let Some(key) = map.next_key_seed(Key(&mut *reading.key))? {
            map.next_value_seed(Cell { rows: &mut *reading.rows, key, path: &mut *reading.key, levels: 0 })?;
        }
        reading.rows.end().map_err(left)
    }
}

/// Borrows a key from the payload, or copies it into the string when it has escapes.
pub(super) struct Key<'x>(pub &'x mut String);

impl<'de> DeserializeSeed<'de> for Key<'_> {
    type Value = Option<&'de str>;
    fn deserialize<D: de::Deserializer<'de>>(self, json: D) -> Result<Option<&'de str>, D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Key<'_> {
    type Value = Option<&'de str>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a key")
    }

    fn visit_borrowed_str<E>(self, key: &'de str) -> Result<Option<&'de str>, E> {
        Ok(Some(key))
    }

    fn visit_str<E>(self, key: &str) -> Result<Option<&'de str>, E> {
        self.0.clear();
        self.0.push_str(key);
        Ok(None)
    }
}

/// Maximum depth of objects in plain rows; deeper ones take the general path.
const LEVELS_MAX: u8 = 8;

/// An item of the usual envelope.
struct NamedValue<'de> {
    name: &'de str,
    value: serde_json::Number,
}

impl<'de> Deserialize<'de> for NamedValue<'de> {
    fn deserialize<D: de::Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        json.deserialize_map(NamedValueVisitor)
    }
}

struct NamedValueVisitor;

impl<'de> Visitor<'de> for NamedValueVisitor {
    type Value = NamedValue<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name and then a number")
    }

    fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<NamedValue<'de>, M::Error> {
        match (map.next_entry::<&str, &str>()?, map.next_entry::<&str, _>()?, map.next_key::<&str>()?) {
            (Some(("name", name)), Some(("value", value)), None) => Ok(NamedValue { name, value }),
            _ => Err(left(Leave)),
        }
    }
}

struct Cell<'x, 'a> {
    rows: &'x mut Rows<'a>,
    /// A key of the row itself, when it could be borrowed.
    key: Option<&'x str>,
    /// Otherwise the key, or all keys that lead to the value, joined by dots.
    path: &'x mut String,
    /// Number of objects around the value, without the row.
    levels: u8,
}

impl Cell<'_, '_> {
    #[inline]
    fn set<E: de::Error>(self, field: Field<'_>) -> Result<(), E> {
        let name = self.key.unwrap_or(self.path).as_bytes();
        let set = if self.levels == 0 { self.rows.field(name, field) } else { self.rows.metric(name, field) };
        set.map_err(left)
    }
}

/// Writes a key after the first `length` bytes of a path.
struct Append<'x> {
    path: &'x mut String,
    length: usize,
}

impl<'de> DeserializeSeed<'de> for Append<'_> {
    type Value = ();
    fn deserialize<D: de::Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_any(self)
    }
}

impl Visitor<'_> for Append<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a key")
    }

    fn visit_str<E>(self, key: &str) -> Result<(), E> {
        self.path.truncate(self.length);
        self.path.push_str(key);
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for Cell<'_, '_> {
    type Value = ();
    fn deserialize<D: de::Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Cell<'_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a number, a boolean, text, null or an object of these")
    }

    fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<(), M::Error> {
        let Cell { rows, key, path, levels } = self;
        if levels == LEVELS_MAX {
            return Err(left(Leave));
        }
        if let Some(key) = key {
            path.clear();
            path.push_str(key);
        }
        path.push('.');
        let (length, cells) = (path.len(), rows.cells());
        while map.next_key_seed(Append { path: &mut *path, length })?.is_some() {
            map.next_value_seed(Cell { rows: &mut *rows, key: None, path: &mut *path, levels: levels + 1 })?;
        }
        // Only the key can tell what an object without values is, so the general path must read it.
        if rows.cells() == cells { Err(left(Leave)) } else { Ok(()) }
    }

    /// The only list of a plain row is that of the usual envelope.
    fn visit_seq<S: SeqAccess<'de>>(self, mut items: S) -> Result<(), S::Error> {
        if self.levels > 0 || self.key != Some("metrics") {
            return Err(left(Leave));
        }
        self.rows.begin_named_values().map_err(left)?;
        let cells = self.rows.cells();
        while let Some(NamedValue { name, value }) = items.next_element()? {
            let number = value.as_u64().map(Field::Unsigned).or(value.as_i64().map(Field::Signed));
            let number = number.or(value.as_f64().map(Field::Float)).filter(|_| !name.is_empty());
            self.rows.metric(name.as_bytes(), number.ok_or(Leave).map_err(left)?).map_err(left)?;
        }
        if self.rows.cells() == cells { Err(left(Leave)) } else { Ok(()) }
    }

    fn visit_f64<E: de::Error>(self, x: f64) -> Result<(), E> {
        self.set(Field::Float(x))
    }

    fn visit_u64<E: de::Error>(self, n: u64) -> Result<(), E> {
        self.set(Field::Unsigned(n))
    }

    fn visit_i64<E: de::Error>(self, n: i64) -> Result<(), E> {
        self.set(Field::Signed(n))
    }

    fn visit_bool<E: de::Error>(self, b: bool) -> Result<(), E> {
        self.set(Field::Bool(b))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<(), E> {
        self.set(Field::Text(text))
    }

    fn visit_unit<E: de::Error>(self) -> Result<(), E> {
        self.set(Field::Null)
    }
}
