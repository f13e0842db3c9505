//! Reads MessagePack into a tape.

use super::{DEPTH_MAX, Part, Tape};
use crate::{PayloadError, msgpack::Reader, row::Field};

impl<'p> Tape<'p> {
    /// Reads the next value of `reader`.
    pub fn read_msgpack(&mut self, reader: &mut Reader<'p>) -> Result<(), PayloadError> {
        self.clear();
        self.value(reader, 0)
    }

    fn value(&mut self, reader: &mut Reader<'p>, depth: u8) -> Result<(), PayloadError> {
        let (count, is_map) = match reader.map()? {
            Some(count) => (count, true),
            None => match reader.array()? {
                Some(count) => (count, false),
                None => {
                    self.parts.push(Part::Value(reader.field()?));
                    return Ok(());
                }
            },
        };
        if depth == DEPTH_MAX {
            return Err(PayloadError::malformed("too many levels"));
        }
        let at = self.parts.len();
        self.parts.push(Part::List(0));
        for _ in 0..count {
            if is_map {
                self.key(reader)?;
            }
            self.value(reader, depth + 1)?;
        }
        let end = self.parts.len() as u32;
        self.parts[at] = if is_map { Part::Object(end) } else { Part::List(end) };
        Ok(())
    }

    /// To save bytes, some devices use numbers as keys.
    fn key(&mut self, reader: &mut Reader<'p>) -> Result<(), PayloadError> {
        match reader.field()? {
            text @ Field::Text(_) => self.parts.push(Part::Value(text)),
            field => match field.integer() {
                Some(number) => self.copy(&number.to_string()),
                None => return Err(PayloadError::malformed("a key is neither text nor an integer")),
            },
        }
        Ok(())
    }
}
