//! Walks a plain row of Protobuf in one pass.
//!
//! Encoders write each field once, in the order of the numbers. Any other message [leaves](Leave) this path, and so does one
//! that has a list or a problem. [`read`](super::read) then walks it again.

use std::ops::Range;

use millpond_core::time::Timestamp;

use super::{Form, Kind, Label, Message, Protobuf, wire::range_of};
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
            let bits = match (member.read_if_next(&mut rest, range.end).map_err(|_| Leave)?, member.label) {
                (_, Label::Repeated) | (None, Label::Required) => return Err(Leave),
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
}

fn time(message: &Message, mut rest: &[u8]) -> Option<Field<'static>> {
    let [of_seconds, of_nanos] = &message.members[..] else { return None };
    let end = rest.len();
    let seconds = of_seconds.read_if_next(&mut rest, end).ok()?.unwrap_or(0) as i64;
    let nanos = of_nanos.read_if_next(&mut rest, end).ok()?.unwrap_or(0) as i64;
    let time = seconds.checked_mul(1_000_000_000)?.checked_add(nanos)?;
    rest.is_empty().then_some(Field::Time(Timestamp(time)))
}
