//! Writes records of sites to files, each exactly once.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use millpond_core::{
    batch::Batch,
    exclusions::ExcludedRows,
    ids::{Incarnation, Origin, RecordId},
    map::FixedMap,
    ranges::RangeSet,
};

use crate::{
    Commit, File, Source, Tier, Tombstone,
    edit::Edit,
    error::{LakeError, Result},
    lake::{ATTEMPTS, Lake, hash_of},
    names,
    rows::Head,
    shape::{Columns, KnownShapes},
    upload,
    write::{Cut, FileWriter, Finished, is_finer},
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

    /// With `only`, the rows of other days and shapes are left out.
    pub(crate) async fn write_pieces(
        &self,
        base: &Commit,
        pieces: &[Piece],
        keep: Keep<'_>,
        only: Option<(i32, &str)>,
    ) -> Result<Vec<Arc<File>>> {
        let mut files = Vec::new();
        for ((tenant, day, shape), part) in parts_of(pieces, keep, &base.forgotten) {
            if only.is_some_and(|only| only != (day, shape.as_str())) {
                continue;
            }
            let path = |id: &str| names::data_path(names::EVENTS, &tenant, day, &shape, base.number + 1, id);
            let cut = self.inner().options.cut;
            let unwritable = |error| LakeError::Unwritable { path: path("…"), why: format!("{error}") };
            let (finished, bytes) = part.write(pieces, self.inner().options.zstd_warm, cut).map_err(unwritable)?;
            let path = path(&hash_of(&bytes));
            upload::put(&self.inner().store, &path, bytes).await?;
            files.push(finished.into_file(path, Tier::Warm, tenant, day));
        }
        Ok(files)
    }
}

impl Piece {
    pub(crate) fn source(&self) -> Source {
        Source::of(&self.site, &self.record)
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

/// The rows of a file that will be written.
struct Part {
    columns: Arc<Columns>,
    /// Whether any time is not a whole number of microseconds.
    finer: bool,
    /// For each piece with rows here, the indexes of the file's metrics in its batch.
    orders: FixedMap<u32, Arc<[usize]>>,
    devices: Arc<Devices>,
    rows: Vec<Row>,
}

struct Row {
    device: u32,
    piece: u32,
    row: u32,
    time: i64,
}

/// Sorted names, so that indexes compare like names.
struct Devices(Vec<Arc<str>>);

fn parts_of(pieces: &[Piece], keep: Keep<'_>, forgotten: &[Tombstone]) -> BTreeMap<(Arc<str>, i32, String), Part> {
    let forgotten = BTreeMap::from_iter(
        forgotten.iter().map(|stone| ((&*stone.tenant, stone.site.as_deref(), &*stone.device), stone.until)),
    );
    let names: BTreeSet<&str> =
        pieces.iter().flat_map(|piece| piece.batch.runs().iter().map(|run| piece.batch.device(run))).collect();
    let ranks: FixedMap<&str, u32> = names.iter().zip(0..).map(|(name, rank)| (*name, rank)).collect();
    let devices = Arc::new(Devices(names.iter().map(|name| Arc::from(*name)).collect()));
    let mut shapes = KnownShapes::default();
    let mut parts: BTreeMap<(Arc<str>, i32, String), Part> = BTreeMap::new();
    for (at, piece) in pieces.iter().enumerate() {
        let (columns, order) = shapes.of(&piece.batch.shape);
        for run in piece.batch.runs() {
            let device = piece.batch.device(run);
            if !keep(piece, device) {
                continue;
            }
            let rank = ranks[device];
            let until = |site| forgotten.get(&(&*piece.tenant, site, device)).copied();
            let forgotten = until(None).max(until(Some(&*piece.site)));
            let mut open: Option<(i32, &mut Part)> = None;
            for row in run.rows() {
                let time = piece.batch.times[row];
                if piece.left_out.has(row) || forgotten.is_some_and(|until| time <= until) {
                    continue;
                }
                let day = names::day_of(time.0);
                let part = match open.take() {
                    Some((of, part)) if of == day => part,
                    _ => parts.entry((piece.tenant.clone(), day, columns.id.clone())).or_insert_with(|| Part {
                        columns: columns.clone(),
                        finer: false,
                        orders: FixedMap::default(),
                        devices: devices.clone(),
                        rows: Vec::new(),
                    }),
                };
                part.finer |= is_finer(time.0);
                part.orders.entry(at as u32).or_insert_with(|| order.clone());
                part.rows.push(Row { device: rank, piece: at as u32, row: row as u32, time: time.0 });
                open = Some((day, part));
            }
        }
    }
    parts
}

impl Part {
    fn write(mut self, pieces: &[Piece], zstd: i32, cut: Cut) -> parquet::errors::Result<(Finished, Bytes)> {
        let sources: Vec<Source> = pieces.iter().map(Piece::source).collect();
        let key = |row: &Row| {
            let piece = &pieces[row.piece as usize];
            (&sources[row.piece as usize], piece.record.seq, row.row)
        };
        self.rows
            .sort_unstable_by(|a, b| (a.device, a.time).cmp(&(b.device, b.time)).then_with(|| key(a).cmp(&key(b))));
        let mut writer = FileWriter::new(self.columns, self.finer, zstd, cut)?;
        let mut last: Option<(u32, &[usize])> = None;
        for row in &self.rows {
            let (piece, at) = (&pieces[row.piece as usize], row.row as usize);
            let order = match last {
                Some((piece, order)) if piece == row.piece => order,
                _ => &self.orders[&row.piece],
            };
            last = Some((row.piece, order));
            let head = Head {
                device: &self.devices.0[row.device as usize],
                time: row.time,
                seq: piece.batch.seq(at),
                source: &sources[row.piece as usize],
                record: piece.record.seq.0,
                quality: piece.batch.quality_of(at),
            };
            writer.push(&head, |column| piece.batch.columns[order[column]].value(at))?;
        }
        writer.finish()
    }
}
