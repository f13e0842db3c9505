//! A row group: what its statistics and page indexes show, and the columns that every file has.

use std::ops::Range;

use millpond_core::{
    ids::{Incarnation, Origin},
    marks::Marks,
};
use parquet::{data_type::ByteArray, file::page_index::column_index::ColumnIndexMetaData};

use crate::{
    File, Source,
    column::{Cells, ChunkReader, rows_of_pages},
    error::{LakeError, Result},
    footer::Footer,
    lake::Lake,
    shape::{DEVICE, TIME, quality_of},
};

impl Lake {
    /// Fetches some rows of columns. Their readers are at the first row of the row group.
    pub(crate) async fn chunks(
        &self,
        file: &File,
        footer: &Footer,
        group: usize,
        columns: &[usize],
        rows: &Range<usize>,
    ) -> Result<Vec<ChunkReader>> {
        let parts: Vec<_> = columns.iter().flat_map(|column| footer.parts(group, *column, rows)).collect();
        let pieces = self.read(file, footer, &parts).await?;
        columns.iter().map(|column| ChunkReader::open(footer, group, *column, &pieces)).collect()
    }
}

/// Those of `rows` that are in pages which can have such `times`.
pub(crate) fn rows_in_time(footer: &Footer, group: usize, rows: &Range<usize>, times: &Range<i64>) -> Range<usize> {
    let Some(ColumnIndexMetaData::INT64(index)) = index_of(footer, group, TIME) else { return rows.clone() };
    let unit = footer.unit.nanos();
    rows_of_pages(footer.pages(group, TIME), rows, |page| {
        index.min_value(page).is_none_or(|min| min.saturating_mul(unit) < times.end)
            && index.max_value(page).is_none_or(|max| footer.latest(max.saturating_mul(unit)) >= times.start)
    })
}

/// The rows of the pages that can have some of these sorted devices.
pub(crate) fn rows_of_devices(footer: &Footer, group: usize, devices: &[String]) -> Range<usize> {
    let rows = 0..footer.rows(group);
    let Some(ColumnIndexMetaData::BYTE_ARRAY(index)) = index_of(footer, group, DEVICE) else { return rows };
    rows_of_pages(footer.pages(group, DEVICE), &rows, |page| {
        index.min_value(page).zip(index.max_value(page)).is_none_or(|bounds| is_any_within(devices, bounds))
    })
}

/// Whether one of the sorted names is between two others, both inclusive.
pub(crate) fn is_any_within(names: &[String], (min, max): (&[u8], &[u8])) -> bool {
    names.get(names.partition_point(|name| name.as_bytes() < min)).is_some_and(|name| name.as_bytes() <= max)
}

/// The least and the greatest value of a column. `None` if it has no values.
pub(crate) fn bounds_of(footer: &Footer, group: usize, column: usize) -> Option<(&[u8], &[u8])> {
    let statistics = footer.chunk(group, column).statistics()?;
    statistics.min_bytes_opt().zip(statistics.max_bytes_opt())
}

/// Whether a row group can have the device.
pub(crate) fn may_hold(footer: &Footer, group: usize, device: &str) -> bool {
    bounds_of(footer, group, DEVICE).is_none_or(|(min, max)| (min..=max).contains(&device.as_bytes()))
}

/// The range of times of a row group, in nanoseconds. It comes from the first and the last row, extended by the
/// remaining nanoseconds.
pub(crate) fn times_of(footer: &Footer, group: usize) -> Option<(i64, i64)> {
    match footer.chunk(group, TIME).statistics()? {
        parquet::file::statistics::Statistics::Int64(times) => {
            let unit = footer.unit.nanos();
            Some((times.min_opt()?.checked_mul(unit)?, footer.latest(times.max_opt()?.checked_mul(unit)?)))
        }
        _ => None,
    }
}

fn index_of(footer: &Footer, group: usize, column: usize) -> Option<&ColumnIndexMetaData> {
    footer.meta.page_index()?.column_index(group, column)
}

/// Reads times in nanoseconds. `nanosecond` reads the column of that name, if the file has one.
pub(crate) fn read_times(
    footer: &Footer,
    chunk: &mut ChunkReader,
    nanosecond: Option<&mut ChunkReader>,
    rows: usize,
) -> Result<Vec<i64>> {
    let unit = footer.unit.nanos();
    let damaged = || LakeError::damaged(&footer.path, "the column `time` is not numeric");
    let (cells, _) = chunk.read(rows)?;
    let mut times: Vec<i64> = cells.as_i64().ok_or_else(damaged)?.iter().map(|time| time.wrapping_mul(unit)).collect();
    if let Some(chunk) = nanosecond {
        let Cells::I32(rests) = chunk.read(rows)?.0 else { return Err(damaged()) };
        times.iter_mut().zip(rests).for_each(|(time, rest)| *time = time.wrapping_add(i64::from(*rest)));
    }
    Ok(times)
}

/// Reads an optional column of integers.
pub(crate) fn read_numbers(chunk: &mut ChunkReader, rows: usize) -> Result<Vec<Option<u64>>> {
    let wrong = chunk.wrong_type();
    let (cells, levels) = chunk.read(rows)?;
    let numbers = cells.as_i64().ok_or_else(wrong)?;
    let mut numbers = numbers.iter().map(|number| *number as u64);
    Ok(match levels {
        None => numbers.map(Some).collect(),
        Some(levels) => levels.iter().map(|level| (*level > 0).then(|| numbers.next()).flatten()).collect(),
    })
}

/// `others` reads the column of marks, if the file has one.
pub(crate) fn read_marks(
    quality: &mut ChunkReader,
    others: Option<&mut ChunkReader>,
    rows: usize,
) -> Result<Vec<Marks>> {
    let wrong = quality.wrong_type();
    let (cells, levels) = quality.read(rows)?;
    let mut texts = cells.as_bytes().ok_or_else(&wrong)?.iter();
    let of_row = |row: usize| match levels.is_none_or(|levels| levels[row] > 0) {
        true => texts.next().and_then(|text| quality_of(text.data())).map(Marks::from).ok_or_else(&wrong),
        false => Ok(Marks::NONE),
    };
    let mut all: Vec<Marks> = (0..rows).map(of_row).collect::<Result<_>>()?;
    let Some(others) = others else { return Ok(all) };
    for (marks, code) in all.iter_mut().zip(read_numbers(others, rows)?) {
        if let Some(code) = code {
            *marks = Marks::from_code(code as i64).ok_or_else(others.wrong_type())?;
        }
    }
    Ok(all)
}

pub(crate) fn read_records(chunk: &mut ChunkReader, rows: usize) -> Result<Vec<u64>> {
    let wrong = chunk.wrong_type();
    Ok(chunk.read(rows)?.0.as_i64().ok_or_else(wrong)?.iter().map(|record| *record as u64).collect())
}

/// Reads the columns `site`, `origin` and `incarnation`. Returns the number that `place_of` gives each row's source.
pub(crate) fn read_sources<T: Copy, E: From<LakeError>>(
    [site, origin, incarnation]: [&mut ChunkReader; 3],
    rows: usize,
    mut place_of: impl FnMut(&Source) -> Result<T, E>,
) -> Result<Vec<T>, E> {
    let wrong = site.wrong_type();
    let columns = (site.read(rows)?.0, origin.read(rows)?.0, incarnation.read(rows)?.0);
    let (Cells::Bytes(sites), Cells::Bytes(origins), Cells::I32(incarnations)) = columns else {
        return Err(wrong().into());
    };
    let key = |row: usize| (sites[row].data(), origins[row].data(), incarnations[row]);
    let mut places = Vec::with_capacity(rows);
    for row in 0..rows {
        if row > 0 && key(row) == key(row - 1) {
            places.push(places[row - 1]);
            continue;
        }
        let [site, origin] = [&sites[row], &origins[row]].map(|text| ByteArray::as_utf8(text).map_err(|_| wrong()));
        let (origin, incarnation) =
            (Origin::from_hex(origin?).ok_or_else(&wrong)?, Incarnation(incarnations[row] as u32));
        places.push(place_of(&Source { site: site?.into(), origin, incarnation })?);
    }
    Ok(places)
}
