//! Reads all rows of a file in order, in batches.

use std::{collections::VecDeque, sync::Arc};

use millpond_core::value::Value;
use parquet::data_type::ByteArray;

use crate::{
    File, Unit,
    column::ChunkReader,
    error::{LakeError, Result},
    footer::{Footer, Pieces},
    group,
    lake::Lake,
    rows::{Head, Rows},
    shape::{self, METRICS},
};

/// The number of rows that are decoded together, unless a whole row group is.
const ROWS: usize = 4 << 10;
/// Estimates of the memory for a decoded row, for a value, and for the reader of a column with its page and dictionary.
const ROW_BYTES: usize = 64;
const VALUE_BYTES: usize = 24;
const READER_BYTES: usize = 256 << 10;

pub(crate) struct Cursor {
    lake: Lake,
    pub file: File,
    footer: Arc<Footer>,
    /// The row groups that were not read yet.
    groups: VecDeque<usize>,
    open: Option<OpenGroup>,
    rows: Rows,
    /// The values of all rows, row after row: the index of the metric, and that among its values.
    cells: Vec<(u32, u32)>,
    /// By row: where its cells begin. The last is where they end.
    starts: Vec<u32>,
    at: usize,
}

/// A row group of which rows are left.
struct OpenGroup {
    number: usize,
    pieces: Arc<Pieces>,
    fixed: Vec<ChunkReader>,
    nanosecond: Option<ChunkReader>,
    marks: Option<ChunkReader>,
    /// By column. A reader exists only between two batches.
    metrics: Vec<(usize, Option<ChunkReader>)>,
    left: usize,
    batch: usize,
}

/// How many rows of a row group are decoded together, and the memory for that. Where there are many columns with few
/// values, all rows take less than the readers would.
fn batch_of(footer: &Footer, group: usize) -> (usize, usize) {
    let rows = footer.rows(group).max(1);
    let values: usize = footer.filled(group).map(|column| footer.values(group, column)).sum();
    let whole = rows * ROW_BYTES + values * VALUE_BYTES;
    let in_batches = footer.filled(group).count() * READER_BYTES + whole / rows * ROWS;
    if whole <= in_batches { (rows, whole) } else { (ROWS, in_batches) }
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
        let mut cursor = Cursor {
            lake: lake.clone(),
            file: file.clone(),
            footer,
            groups,
            open: None,
            rows,
            cells: Vec::new(),
            starts: Vec::new(),
            at: 0,
        };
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

    pub fn may_have_marks(&self) -> bool {
        self.footer.marks.is_some()
    }

    /// The next row. `None` at the end.
    pub fn head(&self) -> Option<Head<'_>> {
        (self.at < self.rows.len()).then(|| self.rows.head(self.at))
    }

    /// The values of the next row, each with the index of its metric.
    pub fn cells(&self) -> impl Iterator<Item = (usize, Value<'_>)> {
        let own = &self.cells[self.starts[self.at] as usize..self.starts[self.at + 1] as usize];
        own.iter().filter_map(|(metric, at)| {
            Some((*metric as usize, self.rows.metrics[*metric as usize].column.value(*at as usize)?))
        })
    }

    /// The window or the rule of the next row, if that is a result.
    pub fn definition(&self) -> Option<&str> {
        crate::results::definition(self.cells().map(|(at, value)| (&*self.columns().metrics[at].name, value)))
    }

    /// Whether more rows must be read before the next one is available.
    pub fn is_dry(&self) -> bool {
        self.at >= self.rows.len() && (self.open.is_some() || !self.groups.is_empty())
    }

    /// Moves to the next row. If the cursor is dry afterwards, call [`Cursor::fill`].
    pub fn step(&mut self) {
        self.at += 1;
    }

    /// Calls `see` with each row that is left.
    pub async fn each(self, mut see: impl FnMut(&Head<'_>) + Send) -> Result<()> {
        self.each_row(|head, _| see(head)).await
    }

    /// The same with the cursor at the row, for its values.
    pub async fn each_row(mut self, mut see: impl FnMut(&Head<'_>, &Cursor) + Send) -> Result<()> {
        while let Some(head) = self.head() {
            see(&head, &self);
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
        let of_group =
            |group: usize| footer.meta.row_group(group).compressed_size().max(0) as usize + batch_of(&footer, group).1;
        Ok(footer.weight() + (0..footer.groups()).map(of_group).max().unwrap_or(0))
    }

    pub async fn fill(&mut self) -> Result<()> {
        if self.at < self.rows.len() {
            return Ok(());
        }
        self.rows.clear();
        self.at = 0;
        let mut open = match self.open.take() {
            Some(open) => open,
            None => match self.groups.pop_front() {
                Some(group) => self.fetch(group).await?,
                None => return Ok(()),
            },
        };
        let rows = open.left.min(open.batch);
        open.left -= rows;
        self.decode_heads(&mut open, rows)?;
        self.decode_metrics(&mut open, rows)?;
        self.sort_cells();
        self.open = Some(open).filter(|open| open.left > 0);
        Ok(())
    }

    async fn fetch(&mut self, number: usize) -> Result<OpenGroup> {
        let footer = &*self.footer;
        let left = footer.rows(number);
        let columns = (0..METRICS).chain(footer.filled(number)).chain(footer.nanosecond).chain(footer.marks);
        let parts = Vec::from_iter(columns.flat_map(|column| footer.parts(number, column, &(0..left))));
        let pieces = self.lake.read(&self.file, footer, &parts).await?;
        let open = |column| ChunkReader::open(footer, number, column, &pieces);
        Ok(OpenGroup {
            number,
            fixed: (0..METRICS).map(open).collect::<Result<_>>()?,
            nanosecond: footer.nanosecond.map(open).transpose()?,
            marks: footer.marks.map(open).transpose()?,
            metrics: footer.filled(number).map(|column| (column, None)).collect(),
            pieces,
            left,
            batch: batch_of(footer, number).0,
        })
    }

    fn decode_heads(&mut self, OpenGroup { fixed, nanosecond, marks, .. }: &mut OpenGroup, rows: usize) -> Result<()> {
        let footer = &self.footer;
        let into = &mut self.rows;
        let wrong = || LakeError::damaged(&footer.path, "a column has the wrong type");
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
        into.time = group::read_times(footer, &mut fixed[shape::TIME], nanosecond.as_mut(), rows)?;
        into.seq = group::read_numbers(&mut fixed[shape::SEQ], rows)?;
        let sources = fixed.get_disjoint_mut(shape::SOURCE).map_err(|_| wrong())?;
        into.source = group::read_sources(sources, rows, |source| Ok::<_, LakeError>(into.place_of_source(source)))?;
        into.record = group::read_records(&mut fixed[shape::RECORD], rows)?;
        into.marks = group::read_marks(&mut fixed[shape::QUALITY], marks.as_mut(), rows)?;
        Ok(())
    }

    fn decode_metrics(&mut self, open: &mut OpenGroup, rows: usize) -> Result<()> {
        for (column, kept) in &mut open.metrics {
            let mut reader = match kept.take() {
                Some(reader) => reader,
                None => ChunkReader::open(&self.footer, open.number, *column, &open.pieces)?,
            };
            let metric = *column - METRICS;
            let value_type = self.footer.columns.metrics[metric].value_type;
            let wrong = reader.wrong_type();
            let (cells, levels) = reader.read(rows)?;
            let filled = (0..rows).filter(|row| levels.is_none_or(|levels| levels[*row] > 0));
            for (at, row) in filled.enumerate() {
                self.rows.cell(row, metric, cells.value(at, value_type).ok_or_else(&wrong)?);
            }
            *kept = (open.left > 0).then_some(reader);
        }
        Ok(())
    }

    fn sort_cells(&mut self) {
        self.starts.clear();
        self.starts.resize(self.rows.len() + 1, 0);
        self.rows.metrics.iter().flat_map(|metric| &metric.rows).for_each(|row| self.starts[*row as usize + 1] += 1);
        (1..self.starts.len()).for_each(|row| self.starts[row] += self.starts[row - 1]);
        let mut next = self.starts.clone();
        self.cells.resize(self.rows.values, (0, 0));
        for (metric, values) in (0..).zip(&self.rows.metrics) {
            for (at, row) in (0..).zip(&values.rows) {
                self.cells[next[*row as usize] as usize] = (metric, at);
                next[*row as usize] += 1;
            }
        }
    }
}

fn text_of(chunk: &mut ChunkReader, rows: usize) -> Option<Result<Vec<ByteArray>>> {
    match chunk.read(rows) {
        Ok((cells, _)) => cells.as_bytes().map(|texts| Ok(texts.to_vec())),
        Err(error) => Some(Err(error)),
    }
}
