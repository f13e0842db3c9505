//! Typed rows of state. [`RowKind`] is the one list of where each kind is stored.
//!
//! A row that cannot be decoded stays on disk and counts as missing. The store remembers it for
//! [`Reader::unreadable_rows`], so no caller can lose it without a word.

use std::{collections::BTreeMap, marker::PhantomData, ops::ControlFlow};

use bytes::Bytes;
use millpond_core::record;
use serde::{Serialize, de::DeserializeOwned};

use crate::{Put, ReadError, Reader, Table};

/// Further unreadable rows are not remembered.
const UNREADABLE_MAX: usize = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum::IntoStaticStr, strum::VariantArray)]
#[strum(serialize_all = "snake_case")]
pub enum RowKind {
    /// The id of an addition to a shared counter.
    Addition,
    Alert,
    /// The heads of the streams of the audit trail.
    AuditHead,
    /// The births of a shared row.
    Births,
    /// A batch of the broker's facts.
    Broker,
    /// The account of a site's journal, in its replica at a cloud.
    CloudAccount,
    /// A definition set of a cloud, encrypted.
    CloudDefinitions,
    /// What a site has reported to a cloud about itself.
    CloudReport,
    /// A rollout of definitions.
    CloudRollout,
    /// How far a sink of a cloud is in one journal.
    CloudSink,
    /// What the nodes of a site have reported about the definitions of a cloud.
    CloudSite,
    /// What a cloud has saved of the results of that journal.
    CloudState,
    Checkpoint,
    Clock,
    Command,
    Correction,
    DeadLetter,
    /// The version of the definitions.
    Definitions,
    /// How much of the journal the cloud has.
    Delivered,
    /// What is declared or guessed about a device.
    Description,
    Device,
    /// The site to which the documents belong.
    DocumentsOf,
    /// The births of shared rows that have ended.
    Ended,
    Firmware,
    /// In a replica: what is known of its journal.
    JournalInfo,
    /// What peers have reported about the events of a device.
    Learnt,
    /// The copy of a dead letter of any node of the site.
    LetterCopy,
    /// The format level.
    Level,
    /// An entry of the record of losses.
    Loss,
    /// The copy of the open losses of any node of the site.
    LossCopy,
    /// What has become of a request with an `Idempotency-Key`.
    Request,
    /// The periods in which a wrong clock has dated readings.
    Misdated,
    /// That a notification has left the outbox.
    Mark,
    MemberAddress,
    MemberName,
    /// A shared row of another site.
    Mirror,
    Mute,
    Note,
    Notification,
    /// How far the comparisons of events have come that the node makes up for.
    Overdue,
    /// A version of the plant's model, a mark or a stored day.
    Plant,
    /// A record that makes the data plane fail.
    Poison,
    Promise,
    Receiver,
    /// A part of the encrypted copy of the site's configuration.
    Recovery,
    /// Which numbers records had before a restore was detected.
    Renumbered,
    Reported,
    /// Whether a sender has a name that others could have too.
    Reservation,
    /// A retained MQTT message.
    Retained,
    Schema,
    /// A mark or a claim of the results that are computed again.
    Revision,
    /// A part of an MQTT session.
    Session,
    /// The last record that became final while a peer was away.
    Settled,
    /// What the site has set for a device, as its receivers get it.
    SharedDevice,
    /// How far the sinks of peers have come.
    SinkCursors,
    /// How far the site has read a source.
    SourcePosition,
    /// What applications share at a path.
    State,
    /// The epochs of the file's records.
    Timeline,
    /// What earlier versions wrote instead of a mark.
    Untold,
    /// What a cloud wants for a device of a site.
    Wish,
}

impl RowKind {
    pub const ALL: &[RowKind] = <RowKind as strum::VariantArray>::VARIANTS;

    /// The table, and how the keys begin. A kind with one row has no more key than that. None of these may change.
    const fn place(self) -> (Table, &'static [u8]) {
        match self {
            RowKind::Addition => (Table::Meta, b"addition/"),
            RowKind::Alert => (Table::Alerts, b""),
            RowKind::AuditHead => (Table::Audit, &[1]),
            RowKind::Births => (Table::Meta, b"births/"),
            RowKind::Broker => (Table::Broker, b""),
            RowKind::CloudAccount => (Table::Meta, b"cloud/account"),
            RowKind::CloudDefinitions => (Table::Meta, b"cloud definitions/"),
            RowKind::CloudReport => (Table::Meta, b"cloud report/"),
            RowKind::CloudRollout => (Table::Meta, b"cloud rollout/"),
            RowKind::CloudSink => (Table::Meta, b"cloud sink/"),
            RowKind::CloudSite => (Table::Meta, b"cloud site/"),
            RowKind::CloudState => (Table::Meta, b"cloud/state/"),
            RowKind::Checkpoint => (Table::Checkpoints, b""),
            RowKind::Clock => (Table::Meta, b"clock"),
            RowKind::Command => (Table::Commands, b""),
            RowKind::Correction => (Table::Meta, b"correction/"),
            RowKind::DeadLetter => (Table::DeadLetters, b""),
            RowKind::Definitions => (Table::Meta, b"definitions"),
            RowKind::Delivered => (Table::Meta, b"delivered"),
            RowKind::Description => (Table::Meta, b"description/"),
            RowKind::Device => (Table::Devices, b""),
            RowKind::DocumentsOf => (Table::Meta, b"documents of"),
            RowKind::Ended => (Table::Meta, b"ended/"),
            RowKind::Firmware => (Table::Firmware, b""),
            RowKind::JournalInfo => (Table::Meta, b"journal info"),
            RowKind::Learnt => (Table::Meta, b"learnt/"),
            RowKind::LetterCopy => (Table::Meta, b"letter/"),
            RowKind::Level => (Table::Meta, b"level"),
            RowKind::Loss => (Table::Meta, b"loss/"),
            RowKind::Mark => (Table::Meta, b"told/"),
            RowKind::MemberAddress => (Table::Meta, b"peer/"),
            RowKind::MemberName => (Table::Meta, b"name/"),
            RowKind::Mirror => (Table::Meta, b"mirror/"),
            RowKind::LossCopy => (Table::Meta, b"losses of/"),
            RowKind::Misdated => (Table::Meta, b"misdated"),
            RowKind::Mute => (Table::Meta, b"mute/"),
            RowKind::Note => (Table::Meta, b"logbook/"),
            RowKind::Notification => (Table::Outbox, b""),
            RowKind::Overdue => (Table::Meta, b"overdue"),
            RowKind::Request => (Table::Meta, b"keyed request/"),
            RowKind::Plant => (Table::Meta, b"plant/"),
            RowKind::Poison => (Table::Meta, b"poison/"),
            RowKind::Promise => (Table::Meta, b"promise/"),
            RowKind::Receiver => (Table::Meta, b"receiver/"),
            RowKind::Recovery => (Table::Meta, b"recovery/"),
            RowKind::Renumbered => (Table::Meta, b"renumbered/"),
            RowKind::Reported => (Table::Twins, b""),
            RowKind::Reservation => (Table::Meta, b"reservation/"),
            RowKind::Retained => (Table::Retained, b""),
            RowKind::Schema => (Table::Meta, b"schema/"),
            RowKind::Revision => (Table::Meta, b"revision/"),
            RowKind::Session => (Table::Sessions, b""),
            RowKind::Settled => (Table::Meta, b"settled"),
            RowKind::SharedDevice => (Table::Meta, b"shared device/"),
            RowKind::SinkCursors => (Table::Meta, b"forwarded"),
            RowKind::SourcePosition => (Table::Meta, b"position/"),
            RowKind::State => (Table::Meta, b"state/"),
            RowKind::Timeline => (Table::Cursors, b"timeline"),
            RowKind::Untold => (Table::Meta, b"untold/"),
            RowKind::Wish => (Table::Meta, b"wish/"),
        }
    }

    pub fn name(self) -> &'static str {
        self.into()
    }

    pub const fn table(self) -> Table {
        self.place().0
    }

    /// The key of a row in its table.
    pub fn whole_key(self, key: &[u8]) -> Vec<u8> {
        [self.place().1, key].concat()
    }

    /// The key without its prefix. `None` for a row of another kind.
    pub fn key_in(self, table: Table, whole_key: &[u8]) -> Option<&[u8]> {
        whole_key.strip_prefix(self.place().1).filter(|_| table == self.table())
    }

    /// Counts a row that its owner could not decode.
    pub fn report_unreadable(self, reader: &Reader, key: &[u8], value: &[u8]) {
        reader.shared.unreadable.lock().add(self, key, value);
    }

    /// A row that is not decoded.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn get(self, reader: &Reader, key: &[u8]) -> Result<Option<Bytes>, ReadError> {
        reader.get(self.table(), &self.whole_key(key))
    }

    /// The rows from the key `from` on, not decoded, until `each` breaks.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn range(
        self,
        reader: &Reader,
        from: &[u8],
        mut each: impl FnMut(&[u8], Bytes) -> ControlFlow<()>,
    ) -> Result<(), ReadError> {
        reader.range(self.table(), &self.whole_key(from), |whole_key, value| {
            match self.key_in(self.table(), whole_key) {
                Some(key) => each(key, value),
                None => ControlFlow::Break(()),
            }
        })
    }

    pub fn put(self, key: &[u8], value: Bytes) -> Put {
        Put { table: self.table(), key: self.whole_key(key), value: Some(value) }
    }

    pub fn delete(self, key: &[u8]) -> Put {
        Put { table: self.table(), key: self.whole_key(key), value: None }
    }
}

/// The rows of one kind, whose values are `T` as MessagePack. Keys are given without the prefix of the kind.
#[derive(Debug)]
pub struct Rows<T> {
    pub kind: RowKind,
    value: PhantomData<fn() -> T>,
}

impl<T: Serialize + DeserializeOwned> Rows<T> {
    pub const fn new(kind: RowKind) -> Rows<T> {
        Rows { kind, value: PhantomData }
    }

    /// # Errors
    /// When the store cannot be read.
    pub fn get(&self, reader: &Reader, key: &[u8]) -> Result<Option<T>, ReadError> {
        Ok(self.kind.get(reader, key)?.and_then(|value| self.decode(reader, key, &value)))
    }

    /// The rows from the key `from` on, until `each` breaks.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn range(
        &self,
        reader: &Reader,
        from: &[u8],
        mut each: impl FnMut(&[u8], T) -> ControlFlow<()>,
    ) -> Result<(), ReadError> {
        self.kind.range(reader, from, |key, value| match self.decode(reader, key, &value) {
            Some(row) => each(key, row),
            None => ControlFlow::Continue(()),
        })
    }

    /// All rows with their keys.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn list(&self, reader: &Reader) -> Result<Vec<(Vec<u8>, T)>, ReadError> {
        let mut all = Vec::new();
        self.range(reader, b"", |key, row| {
            all.push((key.to_vec(), row));
            ControlFlow::Continue(())
        })?;
        Ok(all)
    }

    /// # Errors
    /// When the store cannot be read.
    pub fn values(&self, reader: &Reader) -> Result<Vec<T>, ReadError> {
        Ok(self.list(reader)?.into_iter().map(|(_, row)| row).collect())
    }

    /// Decodes a row that was read with this reader.
    pub fn decode(&self, reader: &Reader, key: &[u8], value: &[u8]) -> Option<T> {
        let decoded = record::decode(value);
        if decoded.is_err() {
            self.kind.report_unreadable(reader, key, value);
        }
        decoded.ok()
    }

    pub fn put(&self, key: &[u8], row: &T) -> Put {
        self.kind.put(key, record::encode(row).into())
    }

    pub fn delete(&self, key: &[u8]) -> Put {
        self.kind.delete(key)
    }
}

/// The rows that could not be decoded, with the checksums of their values.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unreadable(BTreeMap<(RowKind, Vec<u8>), u32>);

impl Unreadable {
    fn add(&mut self, kind: RowKind, key: &[u8], value: &[u8]) {
        if self.0.len() < UNREADABLE_MAX {
            self.0.insert((kind, key.to_vec()), crc32fast::hash(value));
        }
    }
}

impl Reader {
    /// How many rows of each kind could not be decoded, and were not replaced or deleted since.
    pub fn unreadable_rows(&self) -> BTreeMap<RowKind, usize> {
        let known = self.shared.unreadable.lock().clone();
        let mut counts = BTreeMap::new();
        for ((kind, key), checksum) in known.0 {
            match kind.get(self, &key) {
                Ok(value) if value.as_deref().map(crc32fast::hash) != Some(checksum) => {
                    self.shared.unreadable.lock().0.remove(&(kind, key));
                }
                Ok(_) | Err(_) => *counts.entry(kind).or_default() += 1,
            }
        }
        counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Commit, Store,
        testing::{self, Disk},
    };

    const MUTES: Rows<String> = Rows::new(RowKind::Mute);

    fn store_with(puts: Vec<Put>) -> Store {
        let (mut store, _) = testing::open(&Disk::default());
        store.commit(&Commit { puts, ..Commit::default() }).expect("it is stored");
        store
    }

    #[test]
    fn no_row_is_of_two_kinds() {
        for one in RowKind::ALL {
            let of_key = |other: &&RowKind| other.key_in(one.table(), &one.whole_key(b"")).is_some();
            assert_eq!(Vec::from_iter(RowKind::ALL.iter().filter(of_key)), [one]);
        }
    }

    #[test]
    fn a_list_has_only_the_rows_of_its_kind() {
        let note = Rows::<String>::new(RowKind::MemberName).put(b"a", &"north".to_owned());
        let store = store_with(vec![MUTES.put(b"a", &"night".to_owned()), note]);
        assert_eq!(MUTES.list(&store.reader()).expect("rows"), [(b"a".to_vec(), "night".to_owned())]);
    }

    #[test]
    fn an_unreadable_row_is_counted_until_it_is_replaced() {
        let number = Rows::<u8>::new(RowKind::Mute).put(b"a", &7);
        let mut store = store_with(vec![number, MUTES.put(b"b", &"night".to_owned())]);
        let reader = store.reader();
        assert_eq!(MUTES.values(&reader).expect("rows"), ["night"]);
        assert_eq!(MUTES.get(&reader, b"a").expect("it is read"), None);
        assert_eq!(reader.unreadable_rows(), [(RowKind::Mute, 1)].into());

        let puts = vec![MUTES.put(b"a", &"day".to_owned())];
        store.commit(&Commit { puts, ..Commit::default() }).expect("it is stored");
        assert_eq!(reader.unreadable_rows(), BTreeMap::new());
    }
}
