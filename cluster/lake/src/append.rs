//! Writes records of sites to files, each exactly once.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use millpond_core::{
    batch::Batch,
    correction::revised,
    exclusions::ExcludedRows,
    ids::{Incarnation, Origin, RecordId},
    map::FixedMap,
    ranges::RangeSet,
};

use crate::{
    Commit, File, Options, Source, Tier, Tombstone,
    arrange::{Arranged, Items},
    edit::Edit,
    error::{LakeError, Result},
    lake::{ATTEMPTS, Lake, hash_of},
    names,
    rows::Head,
    shape::{Columns, KnownShapes, OptionalColumns, marks_code},
    upload,
    write::{FileWriter, Finished, is_finer},
};

/// The events of one record.
#[derive(Clone, Debug)]
pub struct Piece {
    pub tenant: Arc<str>,
    pub site: Arc<str>,
    pub record: RecordId,
    pub batch: Batch,
    /// Events that count at another node.
    pub left_out: ExcludedRows,
}

/// The records `first..=last` of a source: those among the pieces, and those that have no events or do not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Taken {
    pub site: Arc<str>,
    pub origin: Origin,
    pub incarnation: Incarnation,
    pub first: u64,
    pub last: u64,
}

impl Taken {
    pub(crate) fn source(&self) -> Source {
        Source { site: self.site.clone(), origin: self.origin, incarnation: self.incarnation }
    }
}

/// Files that are written, and wait for a commit.
pub struct Staged {
    edit: Edit,
    /// The devices that were left out.
    forgotten: Vec<Tombstone>,
}

/// Selects the rows of a device in a piece.
pub(crate) type Keep<'a> = &'a (dyn Fn(&Piece, &str) -> bool + Sync);

impl Lake {
    /// Writes the events of `pieces` to the lake and adds `taken` to the ledger, in one commit. Records that are
    /// already in the ledger are skipped, so a call can be repeated, also by a caller that does not know how far an
    /// earlier call got.
    ///
    /// # Errors
    /// See [`Lake::stage`] and [`Lake::add`].
    pub async fn append(&self, pieces: &[Piece], taken: &[Taken], now_ms: i64) -> Result<Arc<Commit>> {
        for _ in 0..ATTEMPTS {
            if self.add(&[self.stage(pieces, taken).await?], now_ms).await? {
                return Ok(self.newest());
            }
        }
        Err(LakeError::Contended { attempts: ATTEMPTS })
    }

    /// Writes the files for the records that the ledger lacks.
    ///
    /// # Errors
    /// When the store fails. Nothing is written when a piece is in no range of `taken`, or twice among the pieces.
    pub async fn stage(&self, pieces: &[Piece], taken: &[Taken]) -> Result<Staged> {
        let base = self.newest();
        self.check_owner_of(&base)?;
        let mut edit = Edit::default();
        for (source, ranges) in check(pieces, taken)? {
            let gaps = ranges.iter().flat_map(|(first, last)| base.ledger.gaps(&source, first, last));
            edit.take.extend(gaps.map(|(first, last)| (source.clone(), first, last)));
        }
        let is_new = |piece: &Piece, _: &str| !base.ledger.has(&piece.source(), piece.record.seq.0);
        edit.add = self.write_pieces(&base, pieces, &is_new, None).await?;
        Ok(Staged { edit, forgotten: base.forgotten.clone() })
    }

    /// Adds files of different records in one commit. Returns `false` if it has left some out, because another writer
    /// has added one of their records or forgotten a device in the meantime. They must be staged again.
    ///
    /// # Errors
    /// After an error of the store, the records may or may not be committed.
    pub async fn add(&self, staged: &[Staged], now_ms: i64) -> Result<bool> {
        for _ in 0..ATTEMPTS {
            let base = self.known();
            let mut edit = Edit::default();
            let mut is_complete = true;
            for one in staged.iter().filter(|one| !one.edit.is_empty()) {
                if one.forgotten == base.commit.forgotten && one.edit.fits(&base.commit) {
                    edit.add.extend_from_slice(&one.edit.add);
                    edit.take.extend_from_slice(&one.edit.take);
                } else {
                    is_complete = false;
                }
            }
            if edit.is_empty() || self.commit(&base, &edit, now_ms).await? {
                return Ok(is_complete);
            }
        }
        Err(LakeError::Contended { attempts: ATTEMPTS })
    }

    /// With `only`, the rows of other days are left out.
    pub(crate) async fn write_pieces(
        &self,
        base: &Commit,
        pieces: &[Piece],
        keep: Keep<'_>,
        only: Option<i32>,
    ) -> Result<Vec<Arc<File>>> {
        let sorted = Sorted::of(pieces, keep, &base.forgotten);
        let options = &self.inner().options;
        let mut files = Vec::new();
        let days = sorted.days.iter().filter(|((_, day, _), _)| only.is_none_or(|only| only == *day));
        for ((tenant, day, are_revised), rows) in days {
            for (columns, rows) in sorted.arrange(rows) {
                let path = |id: &str| names::data_path(names::EVENTS, tenant, *day, &columns.id, base.number + 1, id);
                let unwritable = |error| LakeError::Unwritable { path: path("…"), why: format!("{error}") };
                let (finished, bytes) = sorted.write(&columns, &rows, options).map_err(unwritable)?;
                let path = path(&hash_of(&bytes));
                let path = if *are_revised { names::of_revised(&path) } else { path };
                upload::put(&self.inner().store, &path, bytes).await?;
                files.push(finished.into_file(path, Tier::Warm, tenant.clone(), *day));
            }
        }
        Ok(files)
    }
}

impl Piece {
    pub(crate) fn source(&self) -> Source {
        Source::of(&self.site, &self.record)
    }

    fn is_covered(&self, stone: &Tombstone, source: &Source, device: &str, row: usize) -> bool {
        let batch = &self.batch;
        let time = batch.times[row].0;
        let record = self.record.seq.0;
        let head = Head { device, time, source, record, seq: batch.seq(row), marks: batch.marks_of(row) };
        let cells = batch.shape.metrics().iter().zip(&batch.columns);
        let cells = cells.filter_map(|(metric, column)| Some((&*metric.name, column.value(row)?)));
        stone.covers(&head, || crate::results::definition(cells))
    }
}

/// Returns the ranges of `taken` by source.
pub(crate) fn check(pieces: &[Piece], taken: &[Taken]) -> Result<BTreeMap<Source, RangeSet>> {
    let mut ranges: BTreeMap<Source, RangeSet> = BTreeMap::new();
    taken.iter().for_each(|taken| ranges.entry(taken.source()).or_default().insert(taken.first, taken.last));
    let mut seen = BTreeSet::new();
    for piece in pieces {
        let site = piece.site.to_string();
        let source = piece.source();
        if !ranges.get(&source).is_some_and(|ranges| ranges.contains(piece.record.seq.0)) {
            return Err(LakeError::NotTaken { site, record: piece.record });
        }
        if !seen.insert((&piece.site, piece.record)) {
            return Err(LakeError::Twice { site, record: piece.record });
        }
    }
    Ok(ranges)
}

/// The rows that will be written.
struct Sorted<'a> {
    pieces: &'a [Piece],
    /// By piece: its source, and its metrics with their indexes in its batch.
    sources: Vec<Source>,
    shapes: Vec<(Arc<Columns>, Arc<[usize]>)>,
    /// Sorted, so that indexes compare like names.
    devices: Vec<&'a str>,
    /// By tenant, day and whether they are revised readings, in the order of a file.
    days: BTreeMap<(Arc<str>, i32, bool), Vec<Row>>,
}

#[derive(Clone, Copy)]
struct Row {
    device: u32,
    piece: u32,
    row: u32,
    time: i64,
}

impl<'a> Sorted<'a> {
    fn of(pieces: &'a [Piece], keep: Keep<'_>, forgotten: &[Tombstone]) -> Sorted<'a> {
        let forgotten = BTreeMap::from_iter(
            forgotten.iter().map(|stone| ((&*stone.tenant, stone.site.as_deref(), &*stone.device), stone)),
        );
        let names: BTreeSet<&str> =
            pieces.iter().flat_map(|piece| piece.batch.runs().iter().map(|run| piece.batch.device(run))).collect();
        let ranks: FixedMap<&str, u32> = names.iter().zip(0..).map(|(name, rank)| (*name, rank)).collect();
        let mut days = BTreeMap::<_, Vec<Row>>::new();
        for (at, piece) in (0..).zip(pieces) {
            let source = piece.source();
            let mut rows = Vec::new();
            for run in piece.batch.runs().iter().filter(|run| keep(piece, piece.batch.device(run))) {
                let name = piece.batch.device(run);
                let stones = [None, Some(&*piece.site)].map(|site| forgotten.get(&(&*piece.tenant, site, name)));
                let is_forgotten =
                    |row| stones.iter().flatten().any(|stone| piece.is_covered(stone, &source, name, row));
                let device = ranks[name];
                let counts = |row: &usize| !piece.left_out.has(*row) && !is_forgotten(*row);
                let row = |row: usize| Row { device, piece: at, row: row as u32, time: piece.batch.times[row].0 };
                rows.extend(run.rows().filter(counts).map(row));
            }
            let are_revised = revised::is_revised(&piece.batch);
            for of_day in rows.chunk_by(|a, b| names::day_of(a.time) == names::day_of(b.time)) {
                days.entry((piece.tenant.clone(), names::day_of(of_day[0].time), are_revised))
                    .or_default()
                    .extend_from_slice(of_day);
            }
        }
        let sources = Vec::from_iter(pieces.iter().map(Piece::source));
        let key = |row: &Row| (&sources[row.piece as usize], pieces[row.piece as usize].record.seq, row.row);
        for rows in days.values_mut() {
            rows.sort_unstable_by(|a, b| (a.device, a.time).cmp(&(b.device, b.time)).then_with(|| key(a).cmp(&key(b))));
        }
        let mut known = KnownShapes::default();
        let shapes = pieces.iter().map(|piece| known.of(&piece.batch.shape)).collect();
        Sorted { pieces, sources, shapes, devices: names.into_iter().collect(), days }
    }

    /// Divides the rows of a day among files.
    fn arrange(&self, rows: &[Row]) -> Vec<(Arc<Columns>, Vec<Row>)> {
        let mut items = Items::default();
        let mut sets = FixedMap::default();
        let mut known = FixedMap::default();
        let mut of_rows = Vec::with_capacity(rows.len());
        for row in rows {
            let shape = &self.shapes[row.piece as usize].0;
            let set = *sets.entry(&*shape.id).or_insert_with(|| items.set(&shape.metrics));
            let new = || items.add(self.devices[row.device as usize], set);
            of_rows.push(*known.entry((row.device, set)).or_insert_with(new));
        }
        let Arranged { files, places } = items.arrange();
        let mut files = Vec::from_iter(files.into_iter().map(|columns| (columns, Vec::new())));
        rows.iter().zip(of_rows).for_each(|(row, item)| files[places[item]].1.push(*row));
        files
    }

    fn write(
        &self,
        columns: &Arc<Columns>,
        rows: &[Row],
        options: &Options,
    ) -> parquet::errors::Result<(Finished, Bytes)> {
        let optional = OptionalColumns {
            has_nanosecond: rows.iter().any(|row| is_finer(row.time)),
            has_marks: rows
                .iter()
                .any(|row| marks_code(self.pieces[row.piece as usize].batch.marks_of(row.row as usize)).is_some()),
        };
        let mut writer = FileWriter::new(columns.clone(), optional, options.zstd_warm, options.cut)?;
        // By shape: the index of each of its metrics in the file.
        let mut places = FixedMap::<&str, Vec<usize>>::default();
        for row in rows {
            let piece = &self.pieces[row.piece as usize];
            let at = row.row as usize;
            let (shape, order) = &self.shapes[row.piece as usize];
            let place_of = |metric| columns.place_of(metric).expect("the file was arranged for this shape");
            let places = places.entry(&shape.id).or_insert_with(|| shape.metrics.iter().map(place_of).collect());
            let head = Head {
                device: self.devices[row.device as usize],
                time: row.time,
                seq: piece.batch.seq(at),
                source: &self.sources[row.piece as usize],
                record: piece.record.seq.0,
                marks: piece.batch.marks_of(at),
            };
            let cell = |(place, own): (&usize, &usize)| Some((*place, piece.batch.columns[*own].value(at)?));
            writer.push(&head, places.iter().zip(order.iter()).filter_map(cell))?;
        }
        writer.finish()
    }
}
