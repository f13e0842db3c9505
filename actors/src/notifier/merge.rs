//! Joins a peer's notifications, marks, mutes, notes and states of receivers with those of this node.

use std::collections::BTreeSet;

use millpond_core::{alert::Notification, ids::Origin, record, time::Timestamp};
use millpond_store::{Put, ReadError, Reader, Table};
use serde::de::DeserializeOwned;

use super::{
    marks::{self, Mark},
    mutes::Mute,
    status::Status,
};
use crate::{
    site::logbook::Note,
    site::rows::{Kind, Row},
};

/// What to write. `now` is the wall clock, and `stamp` the age time. Rows that cannot be decoded are ignored.
///
/// # Errors
/// When the store cannot be read.
pub fn rows(
    reader: &Reader,
    from: Origin,
    (now, stamp): (Timestamp, Timestamp),
    rows: &[Row],
) -> Result<Vec<Put>, ReadError> {
    let (mut puts, mut marked) = (Vec::new(), BTreeSet::new());
    for row in rows {
        let put = |table, value: Vec<u8>| Put { table, key: row.key.to_vec(), value: Some(value.into()) };
        match row.kind() {
            Some(Kind::Mute) => {
                let Some((theirs, own)) = both::<Mute>(reader, row)? else { continue };
                let is_news = own.is_none_or(|own| theirs.is_ended && !own.is_ended);
                puts.extend((is_news && theirs.until > now).then(|| theirs.put()));
            }
            Some(Kind::Note) => {
                let Some((theirs, own)) = both::<Note>(reader, row)? else { continue };
                puts.extend((Some(theirs) > own).then(|| put(Table::Meta, row.value.to_vec())));
            }
            Some(Kind::Receiver) => {
                let Some((theirs, own)) = both::<Status>(reader, row)? else { continue };
                let joined = theirs.joined(own.clone().unwrap_or_default());
                puts.extend((own.as_ref() != Some(&joined)).then(|| put(Table::Meta, record::encode(&joined))));
            }
            Some(Kind::Mark) => {
                let Some((theirs, own)) = both::<Mark>(reader, row)? else { continue };
                marked.insert(row.key.to_vec());
                if !theirs.outbox_key.is_empty() && reader.get(Table::Outbox, &theirs.outbox_key)?.is_some() {
                    puts.push(Put { table: Table::Outbox, key: theirs.outbox_key.to_vec(), value: None });
                }
                if own.is_none_or(|own| theirs > own)
                    && !theirs.is_outlived(reader, &row.key[marks::MARKS.kind.whole_key(b"").len()..], now)
                {
                    puts.push(put(Table::Meta, record::encode(&theirs)));
                }
            }
            Some(Kind::Notification) => {
                let Ok(theirs) = record::decode::<Notification>(&row.value) else { continue };
                let queue = row.key.split(|byte| *byte == b'/').next().unwrap_or_default();
                let mark = marks::MARKS.kind.whole_key(&marks::key(&String::from_utf8_lossy(queue), &theirs.id));
                let is_done = marked.contains(&mark) || reader.get(Table::Meta, &mark)?.is_some();
                if !is_done && reader.get(Table::Outbox, &row.key)?.is_none() {
                    let own = Notification { stamp: Some(stamp), sender: theirs.sender.or(Some(from)), ..theirs };
                    puts.push(put(Table::Outbox, record::encode(&own)));
                }
            }
            Some(Kind::Alert | Kind::Command) | None => {}
        }
    }
    Ok(puts)
}

/// The peer's version of a row of [`Table::Meta`], and this node's.
fn both<T: DeserializeOwned>(reader: &Reader, row: &Row) -> Result<Option<(T, Option<T>)>, ReadError> {
    let own = reader.get(Table::Meta, &row.key)?.and_then(|own| record::decode(&own).ok());
    Ok(record::decode(&row.value).ok().map(|theirs| (theirs, own)))
}
