//! The index of the events that are not sealed. Readers share it in memory, and add the rows of later commits.

use std::{borrow::Cow, ops::Range, sync::Arc};

use millpond_core::{ids::Seq, record::Class};
use redb::ReadableTable;

use super::{catalog::Catalog, columns::overlaps};
use crate::{Reader, fault::Fault, index::IndexRow, tables::INDEX};

/// Several times as many values as wait for the sealer, unless there is a flood. More are read from the file.
const ROWS_MAX: u64 = 4096;
const RAW: u8 = Class::Raw as u8;

/// The first record of a value, and its row.
type Rows<'a> = Box<dyn DoubleEndedIterator<Item = Result<(u64, Cow<'a, IndexRow>), Fault>> + 'a>;

#[derive(Clone, Debug)]
pub(super) struct Unsealed {
    /// While these stay the same, values are only added: the catalog's generation, the first record, and how many were
    /// deleted.
    basis: (u64, Seq, u64),
    rows: Vec<(u64, IndexRow)>,
}

/// What the readers of a file remember of it.
#[derive(Debug, Default)]
pub(crate) struct Remembered {
    index: Option<Arc<Unsealed>>,
    /// Commits before this one may have a damaged row.
    from_commit: u64,
}

impl Remembered {
    pub fn forget_before(&mut self, commit: u64) {
        *self = Remembered { index: None, from_commit: commit };
    }
}

impl Reader {
    /// `None` when it has to be read from the file, which also reports damage. The reader must be a snapshot.
    pub(super) fn unsealed(&self, catalog: &Catalog) -> Option<Arc<Unsealed>> {
        let usage = self.usage().ok()?;
        let raw = usage.class(Class::Raw);
        let count = raw.values.checked_sub(catalog.segments.len() as u64).filter(|count| *count <= ROWS_MAX)? as usize;
        let basis = (catalog.generation, raw.first_seq, raw.dropped.iter().map(|dropped| dropped.records).sum());
        let known = self.caches().unsealed.index.take();
        let empty = || Unsealed { basis, rows: Vec::new() };
        let known = known.filter(|known| known.basis == basis && known.rows.len() <= count);
        let mut index = known.unwrap_or_else(|| Arc::new(empty()));
        if index.rows.len() < count {
            self.extend(Arc::make_mut(&mut index), catalog).ok()?;
        }
        if index.rows.len() != count {
            // A replica also gets values between those that it has.
            let mut whole = empty();
            self.extend(&mut whole, catalog).ok()?;
            index = Arc::new(whole);
        }
        let mut caches = self.caches();
        if usage.commits >= caches.unsealed.from_commit {
            caches.unsealed.index = Some(index.clone());
        }
        Some(index)
    }

    /// The values that may have records from `first` to `last`, and events within `times`.
    pub(super) fn unsealed_rows<'a>(
        &self,
        index: Option<&'a Unsealed>,
        (first, last): (u64, u64),
        times: Range<i64>,
    ) -> Result<Rows<'a>, Fault> {
        if let Some(Unsealed { rows, .. }) = index {
            let some = &rows[..rows.partition_point(|(key, _)| *key <= last)];
            let some = &some[some.partition_point(|(_, row)| row.last.0 < first)..];
            let within = some.iter().filter(move |(_, row)| overlaps((row.min_time.0, row.max_time.0), &times));
            return Ok(Box::new(within.map(|(key, row)| Ok((*key, Cow::Borrowed(row))))));
        }
        let table = self.begin()?.open_table(INDEX)?;
        let before = table.range_owned((RAW, 0)..=(RAW, first))?.next_back().transpose()?;
        let start = before.map_or(first, |(key, _)| key.value().1);
        let read = table.range_owned((RAW, start)..=(RAW, last))?.map(move |entry| {
            let (key, row) = entry?;
            if IndexRow::times(row.value()).is_some_and(|own| !overlaps(own, &times)) {
                return Ok(None);
            }
            let row = IndexRow::decode(row.value())?;
            Ok((row.last.0 >= first).then(|| (key.value().1, Cow::Owned(row))))
        });
        Ok(Box::new(read.filter_map(Result::transpose)))
    }

    /// Adds the rows after the last one.
    fn extend(&self, index: &mut Unsealed, catalog: &Catalog) -> Result<(), Fault> {
        let table = self.begin()?.open_table(INDEX)?;
        let next = index.rows.last().map_or(0, |(key, _)| key + 1);
        for (first, last) in catalog.open.iter().filter(|(_, last)| *last >= next) {
            for entry in table.range((RAW, next.max(*first))..=(RAW, *last))? {
                let (key, row) = entry?;
                index.rows.push((key.value().1, IndexRow::decode(row.value())?));
            }
        }
        Ok(())
    }
}
