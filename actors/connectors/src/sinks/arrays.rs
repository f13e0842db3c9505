//! Joins items to JSON arrays, for systems that take few messages per second.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::load::Message;

pub struct Array<'a> {
    pub items: Vec<Message<'a>>,
    bytes: usize,
}

impl Array<'_> {
    pub fn body(&self) -> Bytes {
        let mut body = Vec::with_capacity(self.bytes);
        for item in &self.items {
            body.push(if body.is_empty() { b'[' } else { b',' });
            body.extend_from_slice(&item.body);
        }
        body.push(b']');
        body.into()
    }
}

/// Joins the items of each group, in their order. Only an array of one item can exceed `bytes_max`.
pub fn join<'a>(
    messages: impl Iterator<Item = Message<'a>>,
    group_of: impl Fn(&Message<'_>) -> String,
    items_max: usize,
    bytes_max: usize,
) -> Vec<Array<'a>> {
    let (mut arrays, mut open) = (Vec::<Array<'_>>::new(), BTreeMap::<String, usize>::new());
    for message in messages {
        let (group, bytes) = (group_of(&message), message.body.len() + 1);
        match open.get(&group).map(|at| &mut arrays[*at]) {
            Some(array) if array.items.len() < items_max && array.bytes + bytes <= bytes_max => {
                array.items.push(message);
                array.bytes += bytes;
            }
            _ => {
                open.insert(group, arrays.len());
                arrays.push(Array { items: vec![message], bytes: bytes + 1 });
            }
        }
    }
    arrays
}
