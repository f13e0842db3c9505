//! Joins a peer's rows with those of this node: as the table of kinds declares, or as the notifier needs it for its own.

use std::collections::BTreeSet;

use bytes::Bytes;
use millpond_core::{alert::Notification, ids::Origin, record, time::Timestamp};
use millpond_mesh::joined::{Join, Key, Kind};
use millpond_store::{Put, ReadError, Reader, Rows};
use serde::{Serialize, de::DeserializeOwned};

use super::{
    marks::{self, MARKS, Mark},
    outbox::OUTBOX,
    status::RECEIVERS,
};
use crate::site::{
    kinds::{Joined, Malformed, declaration},
    rows::{joined_with_stored, stored_key},
};

/// The rows of one peer, in the order of their kinds.
pub struct Merge<'a> {
    reader: &'a Reader,
    from: Origin,
    wall: Timestamp,
    /// The age time.
    stamp: Timestamp,
    /// The keys of the marks among the rows.
    marked: BTreeSet<Vec<u8>>,
    /// What to write.
    pub puts: Vec<Put>,
    /// The number of rows that could not be decoded.
    pub malformed: u64,
}

impl<'a> Merge<'a> {
    pub fn new(reader: &'a Reader, from: Origin, wall: Timestamp, stamp: Timestamp) -> Merge<'a> {
        Merge { reader, from, wall, stamp, marked: BTreeSet::new(), puts: Vec::new(), malformed: 0 }
    }

    /// Ignores the kinds that have other owners.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn add(&mut self, shared: &Key, value: &Bytes) -> Result<(), ReadError> {
        let Some(key) = stored_key(shared) else {
            self.malformed += 1;
            return Ok(());
        };
        let declared = declaration(shared.kind);
        match shared.kind {
            _ if declared.has_expired(value, self.wall) => {}
            _ if matches!(declared.joined, Joined::InCommit(_)) => {
                let put = declared.stored_as.put(key, value.clone());
                match joined_with_stored(&put, self.reader)? {
                    Ok(news) => self.puts.extend(news.map(|value| declared.stored_as.put(key, value))),
                    Err(Malformed) => self.malformed += 1,
                }
            }
            Kind::Receiver => {
                let Some(theirs) = self.decode(value) else { return Ok(()) };
                self.puts.extend(news(&RECEIVERS, self.reader, key, theirs)?.map(|status| RECEIVERS.put(key, &status)));
            }
            Kind::Mark => {
                let Some(theirs) = self.decode(value) else { return Ok(()) };
                self.add_mark(key, theirs)?;
            }
            Kind::Notification => {
                let Some(theirs) = self.decode(value) else { return Ok(()) };
                self.add_notification(key, theirs)?;
            }
            _ => {}
        }
        Ok(())
    }

    pub fn decode<T: DeserializeOwned>(&mut self, value: &[u8]) -> Option<T> {
        let decoded = record::decode(value).ok();
        self.malformed += u64::from(decoded.is_none());
        decoded
    }

    fn add_mark(&mut self, key: &[u8], theirs: Mark) -> Result<(), ReadError> {
        self.marked.insert(key.to_vec());
        if !theirs.outbox_key.is_empty() && OUTBOX.kind.get(self.reader, &theirs.outbox_key)?.is_some() {
            self.puts.push(OUTBOX.delete(&theirs.outbox_key));
        }
        let mark = news(&MARKS, self.reader, key, theirs)?;
        let mark = mark.filter(|mark| !mark.is_outlived(self.reader, key, self.wall));
        self.puts.extend(mark.map(|mark| MARKS.put(key, &mark)));
        Ok(())
    }

    fn add_notification(&mut self, key: &[u8], theirs: Notification) -> Result<(), ReadError> {
        let queue = key.split(|byte| *byte == b'/').next().unwrap_or_default();
        let mark = marks::key(&String::from_utf8_lossy(queue), &theirs.id);
        let is_done = self.marked.contains(&mark) || MARKS.kind.get(self.reader, &mark)?.is_some();
        if !is_done && OUTBOX.get(self.reader, key)?.is_none() {
            let own = Notification { stamp: Some(self.stamp), sender: theirs.sender.or(Some(self.from)), ..theirs };
            self.puts.push(OUTBOX.put(key, &own));
        }
        Ok(())
    }
}

/// Joins a peer's version of a row with the stored one. `None` when that changes nothing.
fn news<T>(rows: &Rows<T>, reader: &Reader, key: &[u8], theirs: T) -> Result<Option<T>, ReadError>
where
    T: Join + PartialEq + Serialize + DeserializeOwned,
{
    Ok(match rows.get(reader, key)? {
        Some(own) => Some(own.join(&theirs)).filter(|joined| *joined != own),
        None => Some(theirs),
    })
}
