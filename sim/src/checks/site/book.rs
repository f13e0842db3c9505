//! One journal or replica, in the form that the checkers of a site need.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::BuildHasher,
    ops::ControlFlow,
};

use foldhash::fast::FixedState;
use millpond_core::{
    block,
    ids::{Incarnation, Seq},
    record::{self, Class, DropRange, Home, LeftOut, RecordKind, Track},
    window::{LateEvent, decode_panes},
};
use millpond_store::{Reader, RecordRef};

use super::super::{letters, tally::Tally};
use crate::witness::Witness;

/// A reading: the witness's device number and the sequence number.
pub type Reading = (u32, u64);

#[derive(Debug, Default)]
pub struct JournalIndex {
    /// By sequence number.
    pub records: BTreeMap<u64, Row>,
    /// The record that contains each reading.
    pub readings: BTreeMap<Reading, u64>,
    /// Rejected readings. Empty for replicas.
    pub letters: BTreeSet<Reading>,
    /// Readings by record that the node excludes from its windows, because another node has them too.
    pub left_out: BTreeSet<(u64, Reading)>,
    /// Those of them that another node has excluded, because this journal had ended.
    pub left_out_by_peers: BTreeSet<Reading>,
    pub receipts: Vec<DropRange>,
    /// When the last of them was written, by the origin's clock.
    pub deleted_ms: i64,
    pub homes: Vec<Home>,
    pub late: Vec<LateEvent>,
    /// The number that the next record would get.
    pub next_seq: u64,
    /// Records that differ between replicas.
    pub differing: Tally,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Row {
    pub class: Class,
    /// The digest of everything that its origin wrote.
    pub digest: u64,
    /// When its origin wrote it, by the origin's clock.
    pub said_ms: i64,
    /// When it was written here.
    pub written_ms: i64,
    /// Whether it excludes events from windows.
    pub leaves_out: bool,
}

impl JournalIndex {
    /// The books in a node's own journal. Each repair starts a new one.
    pub fn read(reader: &Reader, witness: &Witness) -> Result<BTreeMap<Incarnation, JournalIndex>, String> {
        let mut books: BTreeMap<Incarnation, JournalIndex> = BTreeMap::new();
        each(reader, |row| books.entry(row.incarnation).or_default().take(row, witness))?;
        if let Some((_, newest)) = books.iter_mut().next_back() {
            newest.next_seq = reader.stats().map_err(|error| error.to_string())?.next_seq.0;
            letters::read(reader, |device, seq| {
                newest.letters.extend(witness.by_name.get(device).map(|number| (*number, seq)));
            })?;
        }
        Ok(books)
    }

    pub fn of_copy(reader: &Reader, witness: &Witness) -> Result<JournalIndex, String> {
        let mut book = JournalIndex::default();
        each(reader, |row| book.take(row, witness))?;
        let adopt = |left: LeftOut| {
            for (record, reading) in readings_of(&left, witness) {
                if book.left_out.insert((record, reading)) {
                    book.left_out_by_peers.insert(reading);
                }
            }
        };
        reader.left_out(Seq(0), adopt).map_err(|error| error.to_string())?;
        Ok(book)
    }

    /// Merges another replica of the same journal.
    pub fn absorb(&mut self, other: &JournalIndex) {
        for (seq, row) in &other.records {
            let known = *self.records.entry(*seq).or_insert(*row);
            if (known.class, known.digest) != (row.class, row.digest) {
                self.differing.add(|| format!("record {seq}"));
            }
        }
        self.readings.extend(&other.readings);
        for receipt in &other.receipts {
            if !self.receipts.contains(receipt) {
                self.receipts.push(receipt.clone());
            }
        }
        self.homes.extend(other.homes.iter().cloned());
        self.left_out.extend(&other.left_out);
        self.left_out_by_peers.extend(&other.left_out_by_peers);
        for late in &other.late {
            if !self.late.contains(late) {
                self.late.push(late.clone());
            }
        }
    }

    /// Whether a drop range covers this record of the class.
    pub fn gave_up(&self, class: Class, seq: u64) -> bool {
        self.receipts.iter().any(|receipt| receipt.class == class && (receipt.first..=receipt.last).contains(&seq))
    }

    fn take(&mut self, row: &RecordRef<'_>, witness: &Witness) {
        let class = row.kind.class();
        // Replicas encode panes differently.
        let panes = (row.kind == RecordKind::Panes).then(|| decode_panes(row.payload).ok()).flatten();
        let payload = panes.map_or_else(|| row.payload.to_vec(), |panes| record::encode(&panes));
        let said = (row.kind as u8, row.hlc.0, row.rows, row.min_time.0, row.max_time.0, payload);
        let digest = FixedState::with_seed(3).hash_one(said);
        let (said_ms, written_ms) = (row.hlc.wall_ms(), row.written_ms);
        let leaves_out = row.kind == RecordKind::LeftOut;
        let kept = Row { class, digest, said_ms, written_ms, leaves_out };
        self.records.insert(row.seq.0, kept);
        self.next_seq = self.next_seq.max(row.seq.0 + 1);
        match row.kind {
            RecordKind::Events => self.take_events(row, witness),
            RecordKind::DropRange => {
                self.receipts.extend(DropRange::decode(row.payload));
                self.deleted_ms = self.deleted_ms.max(said_ms);
            }
            RecordKind::Homes => self.homes.extend(record::decode::<Vec<Home>>(row.payload).unwrap_or_default()),
            RecordKind::Late => self.late.extend(record::decode::<Vec<LateEvent>>(row.payload).unwrap_or_default()),
            RecordKind::LeftOut => {
                for left in record::decode::<Vec<LeftOut>>(row.payload).unwrap_or_default() {
                    self.left_out.extend(readings_of(&left, witness));
                }
            }
            RecordKind::Panes | RecordKind::Alerts | RecordKind::Twin | RecordKind::Corrected => {}
        }
    }

    fn take_events(&mut self, row: &RecordRef<'_>, witness: &Witness) {
        // A block that cannot be decoded is reported elsewhere.
        let mut decoder = block::Decoder::new();
        let Ok(batch) = decoder.decode(row.payload) else { return };
        for run in batch.runs() {
            let Some(device) = witness.by_name.get(batch.device(run)) else { continue };
            let seqs = run.rows().filter_map(|at| witness.number(*device, batch.seq(at), batch.times[at]));
            self.readings.extend(seqs.map(|seq| ((*device, seq), row.seq.0)));
        }
    }
}

/// Each with its record.
fn readings_of(left: &LeftOut, witness: &Witness) -> Vec<(u64, Reading)> {
    let Some(device) = witness.by_name.get(&*left.device) else { return Vec::new() };
    let timed = left.times.iter().filter_map(|(time, _)| witness.number(*device, None, *time));
    left.seqs.iter().copied().chain(timed).map(|seq| (left.record, (*device, seq))).collect()
}

/// The numbers of the records of a track, ascending.
pub fn sequence_of(reader: &Reader, track: Track) -> Result<Vec<u64>, String> {
    let mut all = Vec::new();
    each(reader, |row| {
        if row.kind.class().track() == track {
            all.push(row.seq.0);
        }
    })?;
    all.sort_unstable();
    Ok(all)
}

pub fn each(reader: &Reader, mut f: impl FnMut(&RecordRef<'_>)) -> Result<(), String> {
    for class in Class::ALL {
        let scan = reader.scan(class, Seq(0), |row| {
            f(&row);
            ControlFlow::Continue(())
        });
        scan.map_err(|error| error.to_string())?;
    }
    Ok(())
}
