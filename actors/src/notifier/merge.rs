//! Joins a peer's notifications, marks, mutes, notes and states of receivers with those of this node.

use std::collections::BTreeSet;

use bytes::Bytes;
use millpond_core::{alert::Notification, ids::Origin, record, time::Timestamp};
use millpond_mesh::joined::{Key, Kind};
use millpond_store::{Put, ReadError, Reader};
use serde::de::DeserializeOwned;

use super::{
    marks::{self, MARKS, Mark},
    mutes::MUTES,
    outbox::OUTBOX,
    status::RECEIVERS,
};
use crate::site::{
    logbook::NOTES,
    names,
    positions::POSITIONS,
    rows::{CORRECTIONS, PLANT, news, put_plant, stored_key},
    wishes::WISHES,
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
        match shared.kind {
            Kind::Mute => {
                let Some(theirs) = self.decode(value) else { return Ok(()) };
                let mute = news(&MUTES, self.reader, key, theirs)?.filter(|mute| mute.until > self.wall);
                self.puts.extend(mute.map(|mute| MUTES.put(key, &mute)));
            }
            Kind::Note => {
                let Some(theirs) = self.decode(value) else { return Ok(()) };
                self.puts.extend(news(&NOTES, self.reader, key, theirs)?.map(|note| NOTES.put(key, &note)));
            }
            Kind::Correction => {
                let Some(theirs) = self.decode::<millpond_core::correction::Row>(value) else { return Ok(()) };
                if theirs.key() != key || theirs.entry.problem().is_some() {
                    self.malformed += 1;
                    return Ok(());
                }
                self.puts.extend(news(&CORRECTIONS, self.reader, key, theirs)?.map(|row| CORRECTIONS.put(key, &row)));
            }
            Kind::Plant => {
                let Some(theirs) = self.decode::<millpond_plant::ledger::Row>(value) else { return Ok(()) };
                if theirs.key() != key {
                    self.malformed += 1;
                    return Ok(());
                }
                self.puts.extend(news(&PLANT, self.reader, key, theirs)?.as_ref().map(put_plant));
            }
            Kind::Reservation => {
                let Some(theirs) = self.decode::<names::Row>(value) else { return Ok(()) };
                if theirs.0.key.to_bytes() != key {
                    self.malformed += 1;
                    return Ok(());
                }
                self.puts.extend(names::put_if_new(self.reader, theirs.0)?);
            }
            Kind::Description => {
                let Some(theirs) = self.decode::<millpond_core::description::rows::Row>(value) else { return Ok(()) };
                if theirs.key() != key || !theirs.is_valid() {
                    self.malformed += 1;
                    return Ok(());
                }
                self.puts.extend(crate::site::descriptions::put_if_new(self.reader, theirs)?);
            }
            Kind::Wish => {
                let Some(theirs) = self.decode::<millpond_link::uplink::wishes::Row>(value) else { return Ok(()) };
                if theirs.key() != key {
                    self.malformed += 1;
                    return Ok(());
                }
                self.puts.extend(news(&WISHES, self.reader, key, theirs)?.map(|row| WISHES.put(key, &row)));
            }
            Kind::SourcePosition => {
                let Some(theirs) = self.decode(value) else { return Ok(()) };
                self.puts.extend(news(&POSITIONS, self.reader, key, theirs)?.map(|row| POSITIONS.put(key, &row)));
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
            Kind::Alert | Kind::Command | Kind::Ended | Kind::Reported => {}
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
