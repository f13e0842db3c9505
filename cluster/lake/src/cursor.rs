//! Reads all rows of a file in order, in batches.

use std::{collections::VecDeque, sync::Arc};

use millpond_core::value::Value;
use parquet::data_type::ByteArray;

use crate::{
    File, Unit,
    column::ChunkReader,
    error::{LakeError, Result},
    footer::Footer,
    group,
    lake::Lake,
    rows::{Head, Rows},
    shape::{self, METRICS},
};

/// The number of rows that are decoded together.
const ROWS: usize = 4 << 10;

pub(crate) struct Cursor {
    lake: Lake,
    pub file: File,
    footer: Arc<Footer>,
    /// The row groups that were not read yet.
    groups: VecDeque<usize>,
    /// The readers of all columns of the current row group, and how many rows they have left.
    chunks: Vec<ChunkReader>,
    left: usize,
    rows: Rows,
    at: usize,
}

impl Cursor {
    /// Opens a cursor at the first row.
    pub async fn open(lake: &Lake, file: &File) -> Result<Cursor> {
        Cursor::open_where(lake, file, |_, _| true).await
    }

    /// Skips row groups that are not wanted.
    pub async fn open_where(
        lake: &Lake,
        file: &File,
        wanted: impl Fn(&Footer, usize) -> bool + Send,
    ) -> Result<Cursor> {
        let footer = lake.footer(file).await?;
        let rows = Rows::of(&footer.columns);
        let groups = (0..footer.groups()).filter(|group| wanted(&footer, *group)).collect();
        let mut cursor =
            Cursor { lake: lake.clone(), file: file.clone(), footer, groups, chunks: Vec::new(), left: 0, rows, at: 0 };
        cursor.fill().await?;
        Ok(cursor)
    }

    pub fn columns(&self) -> &Arc<shape::Columns> {
        &self.footer.columns
    }

    /// Whether the file can have times that are not whole numbers of microseconds.
    pub fn may_be_finer(&self) -> bool {
        self.footer.unit == Unit::Ns || self.footer.nanosecond.is_some()
    }

    /// The next row. `None` at the end.
    pub fn head(&self) -> Option<Head<'_>> {
        (self.at < self.rows.len()).then(|| self.rows.head(self.at))
    }

    pub fn cell(&self, column: usize) -> Option<Value<'_>> {
        self.rows.metrics[column].value(self.at)
    }

    /// Whether more rows must be read before the next one is available.
    pub fn is_dry(&self) -> bool {
        self.at >= self.rows.len() && (self.left > 0 || !self.groups.is_empty())
    }

    /// Moves to the next row. If the cursor is dry afterwards, call [`Cursor::fill`].
    pub fn step(&mut self) {
        self.at += 1;
    }

    /// Calls `see` with each row that is left.
    pub async fn each(mut self, mut see: impl FnMut(&Head<'_>) + Send) -> Result<()> {
        while let Some(head) = self.head() {
            see(&head);
            self.step();
            if self.is_dry() {
                self.fill().await?;
            }
        }
        Ok(())
    }

    /// The approximate maximum memory of a cursor on a file.
    pub async fn weight(lake: &Lake, file: &File) -> Result<usize> {
        let footer = lake.footer(file).await?;
        let packed =
            footer.meta.row_groups().iter().map(|group| group.compressed_size().max(0) as usize).max().unwrap_or(0);
        // The uncompressed pages and dictionaries of all columns, and the rows.
        Ok(packed + footer.columns.metrics.len() * (256 << 10) + ROWS * (64 + 24 * footer.columns.metrics.len()))
    }

    pub async fn fill(&mut self) -> Result<()> {
        if self.at < self.rows.len() {
            return Ok(());
        }
        self.rows.clear();
        self.at = 0;
        while self.left == 0 {
            let Some(group) = self.groups.pop_front() else { return Ok(()) };
            let all = self.footer.rows(group);
            let mut columns: Vec<usize> = (0..METRICS + self.footer.columns.metrics.len()).collect();
            columns.extend(self.footer.nanosecond);
            self.chunks = Vec::new();
            self.chunks = self.lake.chunks(&self.file, &self.footer, group, &columns, &(0..all)).await?;
            self.left = all;
        }
        let rows = self.left.min(ROWS);
        self.decode(rows)?;
        self.left -= rows;
        Ok(())
    }

    fn decode(&mut self, rows: usize) -> Result<()> {
        let (footer, into) = (self.footer.clone(), &mut self.rows);
        let wrong = || LakeError::damaged(&footer.path, "a column has the wrong type");
        let (fixed, metrics) = self.chunks.split_at_mut(METRICS);
        let (metrics, nanosecond) = metrics.split_at_mut(footer.columns.metrics.len());
        let mut devices: Option<ByteArray> = None;
        for name in text_of(&mut fixed[shape::DEVICE], rows).ok_or_else(wrong)?? {
            let same = devices.as_ref() == Some(&name);
            let place = match into.device.last() {
                Some(place) if same => *place,
                _ => {
                    let text = std::str::from_utf8(name.data()).map_err(|_| wrong())?;
                    into.place_of_device(name.data(), || text.into())
                }
            };
            into.device.push(place);
            devices = Some(name);
        }
        into.time = group::read_times(&footer, &mut fixed[shape::TIME], nanosecond.first_mut(), rows)?;
        into.seq = group::read_seqs(&mut fixed[shape::SEQ], rows)?;
        let sources = fixed.get_disjoint_mut(shape::SOURCE).map_err(|_| wrong())?;
        into.source = group::read_sources(sources, rows, |source| Ok::<_, LakeError>(into.place_of_source(source)))?;
        into.record = group::read_records(&mut fixed[shape::RECORD], rows)?;
        into.quality = group::read_qualities(&mut fixed[shape::QUALITY], rows)?;
        for (column, chunk) in metrics.iter_mut().enumerate() {
            let value_type = footer.columns.metrics[column].value_type;
            let (cells, levels) = chunk.read(rows)?;
            let mut next = 0;
            for row in 0..rows {
                let there = levels.map_or(cells.len() > 0, |levels| levels[row] > 0);
                let value = if there { Some(cells.value(next, value_type).ok_or_else(wrong)?) } else { None };
                next += usize::from(there);
                into.cell(column, value);
            }
        }
        Ok(())
    }
}

fn text_of(chunk: &mut ChunkReader, rows: usize) -> Option<Result<Vec<ByteArray>>> {
    match chunk.read(rows) {
        Ok((cells, _)) => cells.as_bytes().map(|texts| Ok(texts.to_vec())),
        Err(error) => Some(Err(error)),
    }
}
