//! Walks a plain row of Protobuf in one pass.
//!
//! Encoders write each field once, in the order of the numbers. Any other message [leaves](Leave) this path, and so does one
//! that has a problem, or a list other than the `metrics` of the usual envelope. [`read`](super::read) then walks it again.

use std::ops::Range;

use millpond_core::time::Timestamp;
use smallvec::SmallVec;

use super::{Form, Kind, Label, Member, Message, Protobuf, wire::range_of};
use crate::{
    formats::{
        PlainRow,
        walk::{Container, Outlet, finite},
    },
    row::{Field, Leave},
};

impl Protobuf {
    #[inline]
    pub fn walk_in_order(&self, position: usize, payload: &[u8], row: &mut PlainRow<'_, '_>) -> Result<(), Leave> {
        self.object(None, &self.messages[position], payload, 0..payload.len(), row)
    }

    fn object(
        &self,
        key: Option<&str>,
        message: &Message,
        payload: &[u8],
        range: Range<usize>,
        row: &mut PlainRow<'_, '_>,
    ) -> Result<(), Leave> {
        if message.form != Form::Object {
            return Err(Leave);
        }
        row.begin(key, Container::Object);
        // This also limits the depth.
        row.outcome()?;
        let mut rest = &payload[range.clone()];
        let mut chosen = 0;
        for member in &message.members {
            if member.label == Label::Repeated {
                self.repeated(member, payload, &mut rest, range.end, row)?;
                continue;
            }
            let bits = match (member.read_if_next(&mut rest, range.end).map_err(|_| Leave)?, member.label) {
                (None, Label::Required) => return Err(Leave),
                (None, Label::Optional) => continue,
                (bits, _) => bits.unwrap_or(0),
            };
            if chosen & member.choice != 0 {
                return Err(Leave);
            }
            chosen |= member.choice;
            let key = Some(member.key());
            match member.kind {
                Kind::Message(at) if self.messages[at].form == Form::Time => {
                    row.value(key, time(&self.messages[at], &payload[range_of(bits)]).ok_or(Leave)?);
                }
                Kind::Message(at) => self.object(key, &self.messages[at], payload, range_of(bits), row)?,
                _ => row.value(key, finite(self.scalar(member, bits, payload).map_err(|_| Leave)?)),
            }
        }
        row.end();
        if rest.is_empty() { Ok(()) } else { Err(Leave) }
    }

    /// A list of messages, or a map of single values by texts. `rest` ends at the position `end`.
    fn repeated(
        &self,
        member: &Member,
        payload: &[u8],
        rest: &mut &[u8],
        end: usize,
        row: &mut PlainRow<'_, '_>,
    ) -> Result<(), Leave> {
        let Kind::Message(at) = member.kind else { return Err(Leave) };
        let item = &self.messages[at];
        let mut next = || member.read_if_next(rest, end).map(|bits| bits.map(range_of)).map_err(|_| Leave);
        if item.form != Form::Entry {
            row.begin(Some(member.key()), Container::List);
            while let Some(range) = next()? {
                self.object(None, item, payload, range, row)?;
            }
            row.end();
            return Ok(());
        }
        let mut entries = SmallVec::<_, 16>::new();
        while let Some(range) = next()? {
            entries.push(self.entry(item, payload, range).ok_or(Leave)?);
        }
        // A key that occurs twice makes the row leave.
        entries.sort_unstable_by_key(|(key, _)| *key);
        row.begin(Some(member.key()), Container::Object);
        entries.into_iter().for_each(|(key, value)| row.value(Some(key), value));
        row.end();
        Ok(())
    }

    #[inline]
    fn entry<'a>(&'a self, entry: &Message, payload: &'a [u8], range: Range<usize>) -> Option<(&'a str, Field<'a>)> {
        let [of_key, of_value] = &entry.members[..] else { return None };
        let mut rest = &payload[range.clone()];
        let key = of_key.read_if_next(&mut rest, range.end).ok()??;
        let value = of_value.read_if_next(&mut rest, range.end).ok()?.unwrap_or(0);
        let is_single = rest.is_empty() && matches!(of_value.kind, Kind::Scalar(_));
        match self.scalar(of_key, key, payload).ok().filter(|_| is_single)? {
            Field::Text(key) => Some((key, finite(self.scalar(of_value, value, payload).ok()?))),
            _ => None,
        }
    }
}

fn time(message: &Message, mut rest: &[u8]) -> Option<Field<'static>> {
    let [of_seconds, of_nanos] = &message.members[..] else { return None };
    let end = rest.len();
    let seconds = of_seconds.read_if_next(&mut rest, end).ok()?.unwrap_or(0) as i64;
    let nanos = of_nanos.read_if_next(&mut rest, end).ok()?.unwrap_or(0) as i64;
    let time = seconds.checked_mul(1_000_000_000)?.checked_add(nanos)?;
    rest.is_empty().then_some(Field::Time(Timestamp(time)))
}
