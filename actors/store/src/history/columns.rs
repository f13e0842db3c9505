//! Tables whose rows are sorted by device and time, in pages of compressed columns.
//!
//! ```text
//! chunks     one column of one page each (numbers.rs). Equal ones are stored once, so the metrics of a device share
//!            their times
//! lists      for each table, also stored once:
//!            its pages: first device, last device (empty if it is the same), devices, rows,
//!                       earliest time less that of the page before, latest time less the earliest
//!            for each column, of each page: start of the chunk less that of the page before, length
//! directory  for each table: kind, metric, type, unit, and its lists: start and length of each
//! trailer    start of the lists u32, start of the directory u32, version u8 (1)
//! ```
//! Numbers are varints, and names have their length before them. In a page with several devices, the first two columns
//! have their names and their numbers of rows.

use std::{borrow::Cow, cell::RefCell, collections::VecDeque, ops::Range, rc::Rc};

use millpond_core::{
    batch::{Arena, Metric},
    map::FixedMap,
    value::ValueType,
};

use super::{
    malformed,
    numbers::{self, Input, put, put_bytes, put_signed},
};
use crate::{fault::Fault, layout::u32_at};

const VERSION: u8 = 1;
const TRAILER: usize = 9;
/// Devices with few rows share a page, until it has this many.
const PAGE_ROWS_MIN: usize = 512;
const PAGE_ROWS_MAX: usize = 4096;
const DEVICE_COLUMNS: usize = 2;
const COLUMNS_MAX: usize = 16;
/// So many decoded chunks of times are kept for the next metric.
const SHARED_MAX: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// One page that describes the records of a segment.
    Records = 0,
    Events = 1,
    Readings = 2,
    Aggregates = 3,
    Digests = 4,
    Units = 5,
}

#[derive(Default)]
pub(super) struct Writer {
    /// Of the present table.
    page_count: usize,
    chunks: Area,
    lists: Area,
    directory: Vec<u8>,
    /// Of the open table: the list of pages with the last earliest time, and those of the columns with the last start.
    pages: (Vec<u8>, i64),
    places: Vec<(Vec<u8>, usize)>,
}

#[derive(Default)]
struct Area {
    bytes: Vec<u8>,
    by_checksum: FixedMap<u32, Range<usize>>,
}

impl Area {
    fn add(&mut self, bytes: &[u8]) -> Range<usize> {
        let known = self.by_checksum.entry(crc32fast::hash(bytes)).or_default();
        if self.bytes[known.clone()] != *bytes {
            *known = self.bytes.len()..self.bytes.len() + bytes.len();
            self.bytes.extend_from_slice(bytes);
        }
        known.clone()
    }
}

impl Writer {
    /// Adds rows to the open table. `devices` have their numbers of rows, and `columns` encodes some of the rows.
    /// `row_bytes` is the mean size of a text, because a page is decoded as a whole.
    pub fn rows(
        &mut self,
        devices: &[(&str, usize)],
        row_bytes: usize,
        times: impl Fn(usize) -> (i64, i64),
        mut columns: impl FnMut(Range<usize>) -> Vec<Vec<u8>>,
    ) {
        let rows_max = (PAGE_ROWS_MAX * 64 / row_bytes.max(64)).max(1);
        let (mut open, mut rows) = (Vec::new(), 0..0);
        let mut close = |open: &mut Vec<(&str, usize)>, rows: &mut Range<usize>| {
            if let Some(times) = rows.clone().map(&times).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1))) {
                self.page(open, times, columns(rows.clone()));
            }
            open.clear();
            rows.start = rows.end;
        };
        for &(device, count) in devices {
            let parts = count.div_ceil(rows_max);
            for part in 0..parts {
                let count = count / parts + usize::from(part < count % parts);
                if rows.len().max(count) >= PAGE_ROWS_MIN || rows.len() + count > rows_max || part > 0 {
                    close(&mut open, &mut rows);
                }
                open.push((device, count));
                rows.end += count;
            }
        }
        close(&mut open, &mut rows);
    }

    pub fn page(&mut self, devices: &[(&str, usize)], (earliest, latest): (i64, i64), columns: Vec<Vec<u8>>) {
        let counts: Vec<i64> = devices.iter().map(|(_, rows)| *rows as i64).collect();
        let (last, of_devices) = match devices {
            [_, .., (last, _)] => {
                let names = numbers::encode_texts(devices.iter().map(|(name, _)| name.as_bytes()));
                (*last, [names, numbers::encode_integers(&counts)])
            }
            _ => Default::default(),
        };
        let (list, before) = &mut self.pages;
        put_bytes(list, devices[0].0.as_bytes());
        put_bytes(list, last.as_bytes());
        put(list, devices.len() as u64);
        put(list, counts.iter().sum::<i64>() as u64);
        put_signed(list, earliest.wrapping_sub(std::mem::replace(before, earliest)));
        put_signed(list, latest.wrapping_sub(earliest));
        // A column that only some pages have is empty in the others: two zeros for each.
        let width = self.places.len().max(DEVICE_COLUMNS + columns.len());
        self.places.resize_with(width, || (vec![0; 2 * self.page_count], 0));
        self.page_count += 1;
        let empty = Vec::new();
        let chunks = of_devices.iter().chain(&columns).chain(std::iter::repeat(&empty));
        for (chunk, (list, before)) in chunks.zip(&mut self.places) {
            let place = self.chunks.add(chunk);
            put_signed(list, place.start as i64 - std::mem::replace(before, place.start) as i64);
            put(list, place.len() as u64);
        }
    }

    pub fn end_table(&mut self, kind: Kind, metric: &Metric) {
        self.page_count = 0;
        let (mut lists, pages) = (Vec::new(), std::mem::take(&mut self.pages).0);
        for list in [pages].into_iter().chain(self.places.drain(..).map(|(list, _)| list)) {
            let place = self.lists.add(&list);
            put(&mut lists, place.start as u64);
            put(&mut lists, place.len() as u64);
        }
        self.directory.push(kind as u8);
        put_bytes(&mut self.directory, metric.name.as_bytes());
        self.directory.push(metric.value_type as u8);
        put_bytes(&mut self.directory, metric.unit.as_bytes());
        put_bytes(&mut self.directory, &lists);
    }

    pub fn finish(self) -> Vec<u8> {
        let (mut out, mut trailer) = (self.chunks.bytes, Vec::new());
        for part in [self.lists.bytes, self.directory] {
            trailer.extend((out.len() as u32).to_le_bytes());
            out.extend(part);
        }
        out.extend(trailer);
        out.push(VERSION);
        out
    }
}

/// The label of a table that has no type and no unit.
pub(super) fn named(name: &str) -> Metric {
    Metric { name: name.into(), value_type: ValueType::F64, unit: "".into() }
}

/// Bytes that can be read in parts.
pub(crate) trait Source {
    fn size(&self) -> usize;
    /// `range` is within the size.
    fn read(&self, range: Range<usize>) -> Result<Cow<'_, [u8]>, Fault>;
}

impl Source for &[u8] {
    fn size(&self) -> usize {
        self.len()
    }

    fn read(&self, range: Range<usize>) -> Result<Cow<'_, [u8]>, Fault> {
        Ok(Cow::Borrowed(&self[range]))
    }
}

/// Reads what a [`Writer`] has written.
pub(crate) struct Columns<'a> {
    source: Box<dyn Source + 'a>,
    lists: usize,
    directory: Vec<u8>,
    shared: RefCell<VecDeque<SharedChunk>>,
}

struct SharedChunk {
    place: (u32, u32),
    numbers: Rc<Vec<i64>>,
}

pub(super) struct Table {
    pub metric: Metric,
    lists: Vec<Range<usize>>,
}

/// What the list says of a page.
pub(super) struct Extent<'a> {
    pub first: &'a [u8],
    pub last: &'a [u8],
    pub earliest: i64,
    pub latest: i64,
}

impl Extent<'_> {
    pub fn overlaps(&self, range: &Range<i64>) -> bool {
        overlaps((self.earliest, self.latest), range)
    }

    /// `devices` are sorted; `None` stands for all.
    pub fn may_have(&self, devices: Option<&[String]>) -> bool {
        devices.is_none_or(|devices| {
            let at = devices.partition_point(|device| device.as_bytes() < self.first);
            devices.get(at).is_some_and(|device| device.as_bytes() <= self.last)
        })
    }
}

pub(super) fn overlaps((earliest, latest): (i64, i64), range: &Range<i64>) -> bool {
    earliest.max(range.start) <= latest && earliest.max(range.start) < range.end
}

pub(super) struct Page {
    pub first: String,
    pub devices: usize,
    pub rows: usize,
    pub times: (i64, i64),
    /// The number of rows in the pages before it.
    pub start: usize,
    number: usize,
    /// The start and the length of each.
    chunks: [(u32, u32); COLUMNS_MAX],
}

/// The devices of a page.
pub(super) struct Devices {
    names: String,
    /// Of each: the end of its name, and of its rows.
    ends: Vec<(usize, usize)>,
}

impl Devices {
    pub fn iter(&self) -> impl Iterator<Item = (&str, Range<usize>)> {
        let mut start = (0, 0);
        self.ends.iter().map(move |end| {
            let start = std::mem::replace(&mut start, *end);
            (&self.names[start.0..end.0], start.1..end.1)
        })
    }
}

impl<'a> Columns<'a> {
    pub(crate) fn open(source: impl Source + 'a) -> Result<Columns<'a>, Fault> {
        let end = source.size().checked_sub(TRAILER).ok_or_else(malformed)?;
        let trailer = source.read(end..end + TRAILER)?.into_owned();
        if trailer[8] != VERSION {
            return Err(Fault::corrupt(format!("its columns have the unknown version {}", trailer[8])));
        }
        let lists = u32_at(&trailer, 0) as usize;
        let mut columns = Columns { source: Box::new(source), lists, directory: vec![], shared: RefCell::default() };
        columns.directory = columns.read(u32_at(&trailer, 4) as usize..end)?.into_owned();
        Ok(columns)
    }

    /// The tables of a kind, of one metric or of all. A metric has one for each type and unit.
    pub(super) fn tables(&self, kind: Kind, metric: Option<&str>) -> Result<Vec<Table>, Fault> {
        let (mut input, mut tables) = (Input(&self.directory), Vec::new());
        let mut read = || {
            while !input.0.is_empty() {
                let (of, name, value_type) = (input.number()?, input.bytes()?, input.number()?);
                let (unit, mut places) = (input.bytes()?, Input(input.bytes()?));
                if of != kind as u64 || metric.is_some_and(|metric| metric.as_bytes() != name) {
                    continue;
                }
                let mut lists = Vec::with_capacity(COLUMNS_MAX);
                while !places.0.is_empty() {
                    let start = self.lists.checked_add(places.size()?)?;
                    lists.push(start..start.checked_add(places.size()?)?);
                }
                let (name, unit) = (str::from_utf8(name).ok()?.into(), str::from_utf8(unit).ok()?.into());
                let metric = Metric { name, value_type: ValueType::from_u8(value_type as u8)?, unit };
                tables.push((1..=COLUMNS_MAX + 1).contains(&lists.len()).then_some(Table { metric, lists })?);
            }
            Some(())
        };
        read().map(|()| tables).ok_or_else(malformed)
    }

    pub(super) fn pages(&self, table: &Table, is_wanted: impl Fn(&Extent<'_>) -> bool) -> Result<Vec<Page>, Fault> {
        let mut pages = listed(&self.read(table.lists[0].clone())?, is_wanted).ok_or_else(malformed)?;
        let are_single = pages.iter().all(|page| page.devices == 1);
        for (column, list) in table.lists[1..].iter().enumerate() {
            if !(pages.is_empty() || are_single && column < DEVICE_COLUMNS) {
                locate(&mut pages, column, &self.read(list.clone())?).ok_or_else(malformed)?;
            }
        }
        Ok(pages)
    }

    pub(super) fn devices(&self, page: &Page) -> Result<Devices, Fault> {
        if page.devices == 1 {
            return Ok(Devices { names: page.first.clone(), ends: vec![(page.first.len(), page.rows)] });
        }
        let (names, counts) = (self.place(page, 0)?, self.place(page, 1)?);
        let read = || {
            let Arena { bytes, ends } = numbers::decode_texts(&names)?;
            let (names, counts) = (String::from_utf8(bytes).ok()?, numbers::decode_integers(&counts, ends.len())?);
            let mut rows = 0usize;
            let end = |(end, count): (u32, i64)| {
                rows = rows.checked_add(usize::try_from(count).ok()?)?;
                names.is_char_boundary(end as usize).then_some((end as usize, rows))
            };
            let ends = ends.into_iter().zip(counts).map(end).collect::<Option<_>>()?;
            (rows == page.rows).then_some(Devices { names, ends })
        };
        read().ok_or_else(malformed)
    }

    pub(super) fn has(&self, page: &Page, column: usize) -> bool {
        page.chunks[DEVICE_COLUMNS + column].1 > 0
    }

    pub(super) fn chunk(&self, page: &Page, column: usize) -> Result<Cow<'_, [u8]>, Fault> {
        self.place(page, DEVICE_COLUMNS + column)
    }

    pub(super) fn integers(&self, page: &Page, column: usize) -> Result<Vec<i64>, Fault> {
        numbers::decode_integers(&self.chunk(page, column)?, page.rows).ok_or_else(malformed)
    }

    /// The same for a chunk that other tables probably have too.
    pub(super) fn shared_integers(&self, page: &Page, column: usize) -> Result<Rc<Vec<i64>>, Fault> {
        let place = page.chunks[DEVICE_COLUMNS + column];
        let mut shared = self.shared.borrow_mut();
        if let Some(known) = shared.iter().find(|known| known.place == place && known.numbers.len() == page.rows) {
            return Ok(known.numbers.clone());
        }
        let numbers = Rc::new(self.integers(page, column)?);
        shared.truncate(SHARED_MAX - 1);
        shared.push_front(SharedChunk { place, numbers: numbers.clone() });
        Ok(numbers)
    }

    pub(super) fn floats(&self, page: &Page, column: usize) -> Result<Vec<f64>, Fault> {
        numbers::decode_floats(&self.chunk(page, column)?, page.rows).ok_or_else(malformed)
    }

    fn place(&self, page: &Page, at: usize) -> Result<Cow<'_, [u8]>, Fault> {
        let (start, len) = page.chunks[at];
        self.read(start as usize..start.saturating_add(len) as usize)
    }

    fn read(&self, range: Range<usize>) -> Result<Cow<'_, [u8]>, Fault> {
        if range.start <= range.end && range.end <= self.source.size() {
            self.source.read(range)
        } else {
            Err(malformed())
        }
    }
}

fn listed(list: &[u8], is_wanted: impl Fn(&Extent<'_>) -> bool) -> Option<Vec<Page>> {
    let (mut input, mut pages, mut earliest, mut number) = (Input(list), Vec::new(), 0i64, 0);
    let mut start = 0usize;
    while !input.0.is_empty() {
        let (first, last, devices) = (input.bytes()?, input.bytes()?, input.size()?);
        let rows = input.size().filter(|rows| *rows <= super::segment::WEIGHT_MAX)?;
        earliest = earliest.wrapping_add(input.signed()?);
        let latest = earliest.wrapping_add(input.signed()?);
        if is_wanted(&Extent { first, last: if devices == 1 { first } else { last }, earliest, latest }) {
            let (first, times) = (str::from_utf8(first).ok()?.to_owned(), (earliest, latest));
            pages.push(Page { first, devices, rows, times, start, number, chunks: Default::default() });
        }
        (number, start) = (number + 1, start.checked_add(rows)?);
    }
    Some(pages)
}

/// Looks up the chunks of a column.
fn locate(pages: &mut [Page], column: usize, list: &[u8]) -> Option<()> {
    let (mut input, mut start, mut next) = (Input(list), 0i64, 0);
    for page in pages {
        while next <= page.number {
            start = start.wrapping_add(input.signed()?);
            page.chunks[column] = (start as u32, input.number()? as u32);
            next += 1;
        }
    }
    Some(())
}
