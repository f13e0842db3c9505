//! Walks a message in Avro's binary encoding. It has only values, in the order of the schema.

use super::{Avro, Member, Type};
use crate::{
    formats::walk::{Container, Limited, Misfit, Outlet, decimal, take, take_array, text, varint, zigzag},
    number,
    row::Field,
};

pub struct Walk<'a, 'l, 'o, O> {
    pub avro: &'a Avro,
    pub rest: &'a [u8],
    pub out: &'l mut Limited<'o, O>,
}

impl Avro {
    /// A message may end before fields that have a default, as those of an earlier version of the schema do.
    pub fn walk<'a>(&'a self, payload: &'a [u8], outlet: &mut impl Outlet<'a>) -> Result<(), Misfit> {
        let mut walk = Walk { avro: self, rest: payload, out: &mut Limited::new(outlet, payload.len()) };
        match &self.types[self.root] {
            Type::Record(members) => {
                let needed = members.iter().rposition(|member| !member.has_default).map_or(1, |last| last + 1);
                walk.record(None, members, needed)?;
            }
            _ => walk.value(None, self.root)?,
        }
        match walk.rest.len() {
            0 => Ok(()),
            bytes => Err(Misfit::new(format!("{bytes} bytes are left after the last field"))
                .hint("upload the sender's version of the schema")),
        }
    }
}

pub fn long(rest: &mut &[u8]) -> Result<i64, Misfit> {
    varint(rest).map(zigzag)
}

/// Bytes after their number.
pub fn bytes<'p>(rest: &mut &'p [u8]) -> Result<&'p [u8], Misfit> {
    let length = u64::try_from(long(rest)?).map_err(|_| Misfit::new("a length is negative"))?;
    take(rest, length)
}

/// The number of items in the next block of an array or a map, which ends with an empty one.
pub fn block(rest: &mut &[u8]) -> Result<u64, Misfit> {
    let count = long(rest)?;
    if count < 0 {
        // The size of the block follows.
        long(rest)?;
    }
    Ok(count.unsigned_abs())
}

impl<'a, O: Outlet<'a>> Walk<'a, '_, '_, O> {
    pub fn value(&mut self, key: Option<&'a str>, of: usize) -> Result<(), Misfit> {
        let avro = self.avro;
        let value = match &avro.types[of] {
            Type::Null | Type::Undeclared => Field::Null,
            Type::Boolean => match take_array(&mut self.rest)? {
                [byte @ (0 | 1)] => Field::Bool(byte == 1),
                [byte] => return Err(Misfit::new(format!("a boolean cannot be {byte}"))),
            },
            Type::Long => Field::Signed(long(&mut self.rest)?),
            Type::LocalTime(unit_ns) => {
                let time = local_time(long(&mut self.rest)?, *unit_ns)?;
                return self.out.made_text(key, &time);
            }
            Type::Float => Field::Float(number::of_f32(f32::from_le_bytes(take_array(&mut self.rest)?))),
            Type::Double => Field::Float(f64::from_le_bytes(take_array(&mut self.rest)?)),
            Type::String => Field::Text(text(bytes(&mut self.rest)?)?),
            Type::Bytes { size: Some(size), scale } => of_bytes(take(&mut self.rest, *size)?, *scale)?,
            Type::Bytes { size: None, scale } => of_bytes(bytes(&mut self.rest)?, *scale)?,
            Type::Enum(symbols) => Field::Text(self.chosen(symbols, "symbol")?),
            Type::Union(branches) => {
                let branch = *self.chosen(branches, "branch")?;
                return self.value(key, branch);
            }
            Type::Array(items) => return self.items(key, Container::List, *items),
            Type::Map(values) => return self.items(key, Container::Object, *values),
            Type::Record(members) => return self.record(key, members, members.len()),
        };
        self.out.value(key, value)
    }

    fn chosen<'c, T>(&mut self, choices: &'c [T], what: &str) -> Result<&'c T, Misfit> {
        let index = long(&mut self.rest)?;
        let found = usize::try_from(index).ok().and_then(|index| choices.get(index));
        found.ok_or_else(|| Misfit::new(format!("the schema has no {what} with the number {index}")))
    }

    /// The message may end after `needed` members.
    fn record(&mut self, key: Option<&'a str>, members: &'a [Member], needed: usize) -> Result<(), Misfit> {
        self.out.begin(key, Container::Object)?;
        for (at, member) in members.iter().enumerate() {
            if at >= needed && self.rest.is_empty() {
                break;
            }
            self.value(Some(&member.name), member.of).map_err(|misfit| misfit.within(&member.name))?;
        }
        self.out.end();
        Ok(())
    }

    fn items(&mut self, key: Option<&'a str>, container: Container, of: usize) -> Result<(), Misfit> {
        self.out.begin(key, container)?;
        let mut position = 0;
        while let count @ 1.. = block(&mut self.rest)? {
            for _ in 0..count {
                if container == Container::List {
                    self.value(None, of).map_err(|misfit| misfit.within(position))?;
                } else {
                    let name = text(bytes(&mut self.rest)?)?;
                    self.value(Some(name), of).map_err(|misfit| misfit.within(name))?;
                }
                position += 1;
            }
        }
        self.out.end();
        Ok(())
    }
}

/// As a text without an offset, so that the time zone of its device applies.
pub fn local_time(count: i64, unit_ns: i64) -> Result<String, Misfit> {
    let time = jiff::Timestamp::from_nanosecond(i128::from(count) * i128::from(unit_ns));
    let time = time.map_err(|_| Misfit::new(format!("{count} is not a time")))?;
    Ok(jiff::tz::Offset::UTC.to_datetime(time).to_string())
}

/// With a scale they are the digits of a decimal number.
pub fn of_bytes(bytes: &[u8], scale: Option<u64>) -> Result<Field<'_>, Misfit> {
    scale.map_or(Ok(Field::Bytes(bytes)), |scale| decimal(bytes, scale.try_into().unwrap_or(i64::MAX)))
}
