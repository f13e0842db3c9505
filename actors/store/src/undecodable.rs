//! Decodes records, and remembers those that are intact but do not contain what their kind says. Such a record stays on
//! disk. Health and answers name it for as long as it matters.

use millpond_core::{
    content::Content,
    ids::Seq,
    record::{Class, RecordKind},
};

use crate::{ReadError, Reader, RecordRef};

/// Of each kind, only the newest ones are remembered.
const REMEMBERED_MAX: usize = 1000;

impl Reader {
    /// The items of a record that was read with this reader. One of another kind has none.
    ///
    /// # Errors
    /// When it cannot be decoded.
    pub fn decode<T>(&self, content: &Content<T>, record: &RecordRef<'_>) -> Result<Vec<T>, ReadError> {
        content.of(record.kind, record.payload).map_err(|_| {
            self.report_undecodable(record.kind, record.seq);
            ReadError::Undecodable { kind: record.kind, seq: record.seq }
        })
    }

    /// The same for work that must go on without the record.
    pub fn decode_or_report<T>(&self, content: &Content<T>, record: &RecordRef<'_>) -> Vec<T> {
        self.decode(content, record).into_iter().flatten().collect()
    }

    pub fn report_undecodable(&self, kind: RecordKind, seq: Seq) {
        let mut all = self.shared.undecodable.lock();
        let records = all.entry(kind).or_default();
        records.insert(seq);
        if records.len() > REMEMBERED_MAX {
            records.pop_first();
        }
    }

    /// The reported records that were not deleted since, by kind and number.
    pub fn undecodable_records(&self) -> Vec<(RecordKind, Seq)> {
        let known = self.shared.undecodable.lock().clone();
        let mut all = Vec::from_iter(known.iter().flat_map(|(kind, records)| records.iter().map(|seq| (*kind, *seq))));
        if !all.is_empty()
            && let Ok(usage) = self.stats()
        {
            all.retain(|(kind, seq)| {
                // An exclusion matters for as long as there are events before it.
                let held = usage.class(if *kind == RecordKind::LeftOut { Class::Raw } else { kind.class() });
                held.values > 0 && held.first_seq <= *seq
            });
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;

    use millpond_core::content::{ALERTS, PANES};

    use super::*;
    use crate::{
        Commit, Store,
        testing::{self, Disk, append},
    };

    fn store_with(kinds: &[RecordKind]) -> Store {
        let (mut store, _) = testing::open(&Disk::default());
        let records = kinds.iter().map(|kind| append(*kind, "nonsense")).collect();
        store.commit(&Commit { records, ..Commit::default() }).expect("it is stored");
        store
    }

    #[test]
    fn a_record_that_cannot_be_decoded_is_an_error_and_is_remembered() {
        let store = store_with(&[RecordKind::Alerts]);
        let reader = store.reader();
        let scanned = reader.scan(Class::Alert, Seq(0), |record| {
            assert!(reader.decode(&PANES, &record).is_ok_and(|panes| panes.is_empty()));
            assert!(reader.decode(&ALERTS, &record).is_err());
            ControlFlow::Continue(())
        });
        scanned.expect("a journal");
        assert_eq!(store.reader().undecodable_records(), [(RecordKind::Alerts, Seq(1))]);
    }

    #[test]
    fn an_undecodable_exclusion_matters_only_for_the_events_before_it() {
        let store = store_with(&[RecordKind::LeftOut, RecordKind::Events, RecordKind::LeftOut, RecordKind::Events]);
        let reader = store.reader();
        assert!(matches!(reader.certain_exclusions(Seq(1)), Err(ReadError::Undecodable { seq: Seq(3), .. })));
        assert!(reader.certain_exclusions(Seq(4)).is_ok());
        assert_eq!(reader.undecodable_records(), [(RecordKind::LeftOut, Seq(3))]);
    }
}
