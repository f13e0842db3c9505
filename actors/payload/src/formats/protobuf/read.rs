//! Walks a message of Protobuf.
//!
//! Its fields can come in any order, and more than once. So they are first listed, and then given out in the order of the
//! schema, with the zeros that proto3 omits.

use std::{borrow::Cow, ops::Range};

use millpond_core::time::Timestamp;

use super::{
    Form, Kind, Label, Member, Message, Protobuf,
    wire::{Wire, range_of, wire_of},
};
use crate::{
    formats::walk::{Container, Limited, Misfit, Outlet, decimal, varint},
    row::Field,
};

/// The memory is returned after a message with more fields.
const KEPT_MAX: usize = 1024;
/// Messages within messages, also those that are no level of the result.
const DEPTH_MAX: u8 = 64;

/// The fields of the messages that are being walked. A decoder keeps it, so that a walk allocates nothing.
#[derive(Debug, Default)]
pub struct Scratch(Vec<Found>);

#[derive(Clone, Copy, Debug)]
struct Found {
    /// Its position among the members of its message.
    member: u32,
    wire: Wire,
    /// As [`Wire::read`] gives them.
    bits: u64,
}

struct Walk<'a, 'w, O> {
    schema: &'a Protobuf,
    payload: &'a [u8],
    ignores_unknown_fields: bool,
    found: &'w mut Vec<Found>,
    out: Limited<'w, O>,
    depth: u8,
}

impl Protobuf {
    pub fn walk<'a>(
        &'a self,
        position: usize,
        payload: &'a [u8],
        ignores_unknown_fields: bool,
        Scratch(found): &mut Scratch,
        outlet: &mut impl Outlet<'a>,
    ) -> Result<(), Misfit> {
        found.clear();
        found.push(Found { member: 0, wire: Wire::Length, bits: (payload.len() as u64) << 32 });
        let out = Limited::new(outlet, payload.len());
        let mut walk = Walk { schema: self, payload, ignores_unknown_fields, found, out, depth: 0 };
        let walked = walk.message(None, &self.messages[position], 0..1);
        if found.capacity() > KEPT_MAX {
            *found = Vec::new();
        }
        walked
    }
}

impl Found {
    fn range(self) -> Range<usize> {
        range_of(self.bits)
    }
}

impl<'a, O: Outlet<'a>> Walk<'a, '_, O> {
    /// `parts` are positions in `found`. A message that occurs several times is all of them together.
    fn message(&mut self, key: Option<&'a str>, message: &'a Message, parts: Range<usize>) -> Result<(), Misfit> {
        if self.depth == DEPTH_MAX {
            return Err(Misfit::new("the message has too many levels"));
        }
        self.depth += 1;
        let fields = self.list(message, parts)?;
        match message.form {
            Form::Object | Form::Entry => self.object(key, message, fields.clone())?,
            Form::Bare => self.bare(key, message, fields.clone())?,
            Form::Decimal => self.decimal(key, message, fields.clone())?,
            Form::Time | Form::Duration => self.time(key, message.form, fields.clone())?,
        }
        self.found.truncate(fields.start);
        self.depth -= 1;
        Ok(())
    }

    /// Adds the fields of a message to `found`, in the order of its members. Returns their positions.
    #[inline]
    fn list(&mut self, message: &Message, parts: Range<usize>) -> Result<Range<usize>, Misfit> {
        let start = self.found.len();
        let mut next = 0;
        let mut is_sorted = true;
        for part in parts {
            let range = self.found[part].range();
            let mut rest = &self.payload[range.clone()];
            while !rest.is_empty() {
                let tag = varint(&mut rest)?;
                let number = tag >> 3;
                let position = match message.members.get(next) {
                    Some(member) if u64::from(member.number) == number => Some(next),
                    _ => message.members.binary_search_by_key(&number, |member| member.number.into()).ok(),
                };
                let place = |misfit: Misfit| match position {
                    Some(at) => misfit.within(&message.members[at].name),
                    None => misfit,
                };
                let wire = wire_of(tag).map_err(place)?;
                let bits = wire.read(&mut rest, range.end).map_err(place)?;
                let Some(position) = position else {
                    self.unknown(message, number)?;
                    continue;
                };
                is_sorted &= position + 1 >= next;
                next = position + 1;
                self.found.push(Found { member: position as u32, wire, bits });
            }
        }
        if !is_sorted {
            self.found[start..].sort_by_key(|found| found.member);
        }
        Ok(start..self.found.len())
    }

    #[cold]
    fn unknown(&mut self, message: &Message, number: u64) -> Result<(), Misfit> {
        let Some(number) = u32::try_from(number).ok().filter(|number| *number > 0) else {
            return Err(Misfit::new(format!("no field can have the number {number}")));
        };
        if self.ignores_unknown_fields || message.reserves(number) {
            return Ok(());
        }
        let misfit = Misfit::new(format!("`{}` has no field with the number {number}", message.name));
        Err(misfit.hint("upload the sender's version of the schema, or set `ignore_unknown_fields`"))
    }

    #[inline]
    fn object(&mut self, key: Option<&'a str>, message: &'a Message, fields: Range<usize>) -> Result<(), Misfit> {
        self.out.begin(key, Container::Object)?;
        let mut at = fields.start;
        let mut chosen = 0;
        for (position, member) in message.members.iter().enumerate() {
            let first = at;
            while at < fields.end && self.found[at].member == position as u32 {
                at += 1;
            }
            if member.choice != 0 && at > first {
                if chosen & member.choice != 0 {
                    return Err(Misfit::new("another field of its `oneof` is set, too").within(&member.name));
                }
                chosen |= member.choice;
            }
            self.member(Some(member.key()), member, first..at).map_err(|misfit| misfit.within(&member.name))?;
        }
        self.out.end();
        Ok(())
    }

    fn bare(&mut self, key: Option<&'a str>, message: &'a Message, fields: Range<usize>) -> Result<(), Misfit> {
        let position = self.found[fields.clone()].last().map_or(0, |last| last.member);
        let skipped = self.found[fields.clone()].partition_point(|found| found.member < position);
        match message.members.get(position as usize) {
            Some(member) if !fields.is_empty() || member.label != Label::Optional => {
                self.member(key, member, fields.start + skipped..fields.end)
            }
            _ => self.out.value(key, Field::Null),
        }
    }

    fn time(&mut self, key: Option<&'a str>, form: Form, fields: Range<usize>) -> Result<(), Misfit> {
        let fields = &self.found[fields];
        if fields.iter().any(|found| found.wire != Wire::Varint) {
            return Err(Misfit::new("it does not consist of seconds and nanoseconds"));
        }
        let part = |member| fields.iter().rfind(|found| found.member == member).map_or(0, |found| found.bits as i64);
        let nanos = i128::from(part(0)) * 1_000_000_000 + i128::from(part(1));
        let value = match (form, i64::try_from(nanos)) {
            (Form::Duration, _) => Field::Float(nanos as f64 / 1e9),
            (_, Ok(nanos)) => Field::Time(Timestamp(nanos)),
            // The first moment of the year 1, which programs send for a time that is not set.
            _ if part(0) == -62_135_596_800 => Field::Null,
            _ => return Err(Misfit::new("the time is not between the years 1678 and 2262")),
        };
        self.out.value(key, value)
    }

    fn decimal(&mut self, key: Option<&'a str>, message: &Message, fields: Range<usize>) -> Result<(), Misfit> {
        let part = |name: &str| {
            let Some(position) = message.members.iter().position(|member| member.name == name) else {
                return Ok(Field::Null);
            };
            let member = &message.members[position];
            match self.found[fields.clone()].iter().rfind(|found| found.member as usize == position) {
                Some(found) if found.wire != member.wire => Err(wrong_type(member, found.wire)),
                found => self.scalar(member, found.map_or(0, |found| found.bits)),
            }
        };
        let value = match part("value")? {
            Field::Bytes(digits) => decimal(digits, part("scale")?.integer().unwrap_or(0))?,
            Field::Text("") => Field::Signed(0),
            Field::Text(digits) => Field::Float(digits.parse().map_err(|_| Misfit::new("this is no decimal"))?),
            _ => return Err(Misfit::new("its type is no decimal")),
        };
        self.out.value(key, value)
    }

    /// `fields` are all its occurrences.
    #[inline(always)]
    fn member(&mut self, key: Option<&'a str>, member: &'a Member, fields: Range<usize>) -> Result<(), Misfit> {
        match member.label {
            Label::Repeated => self.repeated(key, member, fields),
            Label::Optional if fields.is_empty() => self.out.skip(),
            Label::Required if fields.is_empty() => Err(Misfit::new("it is required, but missing")),
            _ => self.single(key, member, fields),
        }
    }

    /// Without fields, its value is zero. Of several numbers or texts, the last one counts.
    #[inline(always)]
    fn single(&mut self, key: Option<&'a str>, member: &'a Member, fields: Range<usize>) -> Result<(), Misfit> {
        let wire = member.wire;
        let mut bits = 0;
        for found in &self.found[fields.clone()] {
            if found.wire != wire {
                return Err(wrong_type(member, found.wire));
            }
            bits = found.bits;
        }
        match member.kind {
            Kind::Message(position) => self.message(key, &self.schema.messages[position], fields),
            _ => {
                let value = self.scalar(member, bits)?;
                self.out.value(key, value)
            }
        }
    }

    #[inline(always)]
    fn scalar(&self, member: &Member, bits: u64) -> Result<Field<'a>, Misfit> {
        match (member.kind, self.schema.scalar(member, bits, self.payload)) {
            (Kind::Enum(_), Err(_)) if self.ignores_unknown_fields => Ok(Field::Signed(i64::from(bits as i32))),
            (_, outcome) => outcome,
        }
    }

    #[inline(never)]
    fn repeated(&mut self, key: Option<&'a str>, member: &'a Member, fields: Range<usize>) -> Result<(), Misfit> {
        if let Kind::Message(position) = member.kind
            && self.schema.messages[position].form == Form::Entry
        {
            return self.map(key, member, &self.schema.messages[position], fields);
        }
        let wire = member.wire;
        self.out.begin(key, Container::List)?;
        for at in fields.clone() {
            let found = self.found[at];
            let is_packed = found.wire == Wire::Length && wire != Wire::Length;
            if !is_packed {
                self.single(None, member, at..at + 1).map_err(|misfit| misfit.within(at - fields.start))?;
                continue;
            }
            let mut rest = &self.payload[found.range()];
            while !rest.is_empty() {
                let value = self.scalar(member, wire.read(&mut rest, 0)?)?;
                self.out.value(None, value)?;
            }
        }
        self.out.end();
        Ok(())
    }

    /// Senders write the entries in any order. They are sorted, so that events with the same keys have the same shape.
    fn map(
        &mut self,
        key: Option<&'a str>,
        member: &Member,
        entry: &'a Message,
        fields: Range<usize>,
    ) -> Result<(), Misfit> {
        let [of_key, of_value] = &entry.members[..] else { return Err(Misfit::new("its type is no map")) };
        let start = self.found.len();
        let mut entries = Vec::with_capacity(fields.len());
        for at in fields {
            if self.found[at].wire != Wire::Length {
                return Err(wrong_type(member, self.found[at].wire));
            }
            let both = match self.usual_entry(self.found[at], of_key, of_value) {
                Some(both) => both,
                None => self.list(entry, at..at + 1)?,
            };
            let middle = both.start + self.found[both.clone()].partition_point(|found| found.member == 0);
            entries.push((self.key_of(of_key, both.start..middle)?, middle..both.end));
        }
        entries.sort_by(|a, b| a.0.cmp(&b.0));
        self.out.begin(key, Container::Object)?;
        for (at, (name, value)) in entries.iter().enumerate() {
            let is_replaced = entries.get(at + 1).is_some_and(|(next, _)| next == name);
            if is_replaced {
                continue;
            }
            let key = match name {
                Cow::Borrowed(name) => Some(*name),
                Cow::Owned(digits) => {
                    self.out.made_key(digits);
                    None
                }
            };
            self.single(key, of_value, value.clone()).map_err(|misfit| misfit.within(name))?;
        }
        self.out.end();
        self.found.truncate(start);
        Ok(())
    }

    /// Does what [`list`](Self::list) does, for an entry that has just its key and then its value.
    #[inline]
    fn usual_entry(&mut self, entry: Found, of_key: &Member, of_value: &Member) -> Option<Range<usize>> {
        let end = entry.range().end;
        let mut rest = &self.payload[entry.range()];
        let key = Found { member: 0, wire: of_key.wire, bits: of_key.read_if_next(&mut rest, end).ok()?? };
        let value = Found { member: 1, wire: of_value.wire, bits: of_value.read_if_next(&mut rest, end).ok()?? };
        if !rest.is_empty() {
            return None;
        }
        self.found.extend([key, value]);
        Some(self.found.len() - 2..self.found.len())
    }

    fn key_of(&self, member: &Member, fields: Range<usize>) -> Result<Cow<'a, str>, Misfit> {
        let last = self.found[fields].last();
        if let Some(found) = last.filter(|found| found.wire != member.wire) {
            return Err(wrong_type(member, found.wire));
        }
        Ok(match self.scalar(member, last.map_or(0, |found| found.bits))? {
            Field::Text(name) => Cow::Borrowed(name),
            Field::Unsigned(number) => number.to_string().into(),
            Field::Signed(number) => number.to_string().into(),
            Field::Bool(is_true) => is_true.to_string().into(),
            _ => return Err(Misfit::new("its keys are neither texts nor integers")),
        })
    }
}

#[cold]
fn wrong_type(member: &Member, wire: Wire) -> Misfit {
    Misfit::new(format!("its type is `{}`, but the message has {}", member.type_name, wire.in_words()))
}
