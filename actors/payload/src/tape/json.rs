//! Reads JSON into a tape.

use std::fmt;

use serde::de::{self, DeserializeSeed, MapAccess, SeqAccess, Visitor};

use super::{DEPTH_MAX, Part, Tape};
use crate::row::Field;

/// The library's message about text that it cannot read, and the position of the problem.
#[derive(Debug)]
pub(crate) struct Unreadable {
    pub what: String,
    pub byte: usize,
}

impl<'p> Tape<'p> {
    /// Reads the first document of `text`. Returns whether it is the only one.
    pub fn read_json(&mut self, text: &'p str) -> Result<bool, Unreadable> {
        self.clear();
        let mut json = sonic_rs::Deserializer::from_str(text);
        match (Value { tape: self, depth: 0 }).deserialize(&mut json) {
            Ok(()) => Ok(json.end().is_ok()),
            Err(error) => {
                // The first line of the message names what was expected; the others show the text.
                let whole = error.to_string();
                let what = whole.split(" at line ").next().unwrap_or(&whole).to_owned();
                Err(Unreadable { what, byte: error.offset() })
            }
        }
    }
}

struct Value<'t, 'p> {
    tape: &'t mut Tape<'p>,
    depth: u8,
}

impl<'p> Value<'_, 'p> {
    fn push<E>(self, field: Field<'p>) -> Result<(), E> {
        self.tape.parts.push(Part::Value(field));
        Ok(())
    }

    fn below<E: de::Error>(&self) -> Result<u8, E> {
        if self.depth == DEPTH_MAX { Err(E::custom("too many levels")) } else { Ok(self.depth + 1) }
    }
}

impl<'p> DeserializeSeed<'p> for Value<'_, 'p> {
    type Value = ();
    fn deserialize<D: de::Deserializer<'p>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_any(self)
    }
}

impl<'p> Visitor<'p> for Value<'_, 'p> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_f64<E>(self, x: f64) -> Result<(), E> {
        self.push(Field::Float(x))
    }

    fn visit_u64<E>(self, n: u64) -> Result<(), E> {
        self.push(Field::Unsigned(n))
    }

    fn visit_i64<E>(self, n: i64) -> Result<(), E> {
        self.push(Field::Signed(n))
    }

    fn visit_bool<E>(self, b: bool) -> Result<(), E> {
        self.push(Field::Bool(b))
    }

    fn visit_borrowed_str<E>(self, text: &'p str) -> Result<(), E> {
        self.push(Field::Text(text))
    }

    fn visit_str<E>(self, text: &str) -> Result<(), E> {
        self.tape.copy(text);
        Ok(())
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        self.push(Field::Null)
    }

    fn visit_map<M: MapAccess<'p>>(self, mut map: M) -> Result<(), M::Error> {
        let depth = self.below()?;
        let at = self.tape.parts.len();
        self.tape.parts.push(Part::Object(0));
        // A key is read like any other string.
        while map.next_key_seed(Value { tape: &mut *self.tape, depth })?.is_some() {
            map.next_value_seed(Value { tape: &mut *self.tape, depth })?;
        }
        self.tape.parts[at] = Part::Object(self.tape.parts.len() as u32);
        Ok(())
    }

    fn visit_seq<S: SeqAccess<'p>>(self, mut seq: S) -> Result<(), S::Error> {
        let depth = self.below()?;
        let at = self.tape.parts.len();
        self.tape.parts.push(Part::List(0));
        while seq.next_element_seed(Value { tape: &mut *self.tape, depth })?.is_some() {}
        self.tape.parts[at] = Part::List(self.tape.parts.len() as u32);
        Ok(())
    }
}
