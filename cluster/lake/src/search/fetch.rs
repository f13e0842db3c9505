//! Chooses the rows and columns of a row group that a query needs, and fetches them.

use std::{borrow::Cow, ops::Range, sync::Arc};

use millpond_core::{ranges::RangeSet, readings::Aggregate, value::Quality};
use parquet::file::reader::ChunkReader as _;

use super::Search;
use crate::{
    File, MetricOf, Source,
    directory::DeviceRows,
    error::{LakeError, Result},
    footer::{Footer, Pieces},
    group::{bounds_of, may_hold, rows_in_time, rows_of_devices, times_of},
    hours::{self, HOUR_NS, Hour},
    lake::Lake,
    partial::Partial,
    shape::{DEVICE, METRICS, QUALITY, RECORD, SEQ, SOURCE, TIME, quality_of},
};

/// Number of device names that are decoded at once.
const NAMES: usize = 4096;

/// A row group of a file.
#[derive(Clone, Copy)]
pub(super) struct Group<'a> {
    pub file: &'a File,
    pub footer: &'a Footer,
    /// The indexes of the metrics that the wanted devices have in the file.
    pub metrics: &'a RangeSet,
    pub number: usize,
    /// Another file has records between those of this one, of the same times.
    pub is_interleaved: bool,
}

/// What a row group adds to the result.
pub(super) struct Fetched<'a> {
    pub group: Group<'a>,
    /// The columns of the needed metrics.
    pub metrics: Vec<usize>,
    /// In the order of their rows.
    pub parts: Vec<Part<'a>>,
    /// Stored aggregates, in place of the rows of these parts.
    pub sums: Vec<(Part<'a>, Aggregate)>,
    pub pieces: Arc<Pieces>,
}

/// Consecutive rows of one device.
#[derive(Clone)]
pub(super) struct Part<'a> {
    pub device: Arc<str>,
    pub rows: Range<usize>,
    /// The source of all rows, if that is known.
    pub source: Option<&'a Source>,
    /// Whether the query needs the source of each row, and its record.
    pub needs_sources: bool,
    pub needs_records: bool,
}

impl Fetched<'_> {
    pub fn rows(&self) -> usize {
        self.parts.iter().map(|part| part.rows.len()).sum()
    }
}

impl<'a> Group<'a> {
    /// The columns of metrics that can change the result. `None` if the row group cannot.
    pub fn needed_columns(self, search: &Search<'_>) -> Option<Vec<usize>> {
        let times = self.times();
        if !search.reaches(times) || self.bounds(DEVICE).is_some_and(|bounds| !search.wants_any(bounds)) {
            return None;
        }
        let all = self.metrics.iter().flat_map(|(first, last)| first..=last).map(|metric| METRICS + metric as usize);
        let is_needed = |column: &usize| {
            search.needs_metric(self.metric(*column), times.1) && self.footer.values(self.number, *column) > 0
        };
        Some(Vec::from_iter(all.filter(is_needed))).filter(|columns| !columns.is_empty() || search.is_of_events())
    }

    pub fn metric(self, column: usize) -> &'a MetricOf {
        &self.footer.columns.metrics[column - METRICS]
    }

    /// The size of these columns and their times in the file.
    pub fn bytes(self, metrics: &[usize]) -> usize {
        metrics
            .iter()
            .chain(&[TIME])
            .map(|column| self.footer.chunk(self.number, *column).byte_range().1 as usize)
            .sum()
    }

    /// The column of qualities and that of other marks, as far as they are needed.
    pub fn columns_of_marks(self) -> Vec<usize> {
        match self.other_marks() {
            Some(column) => vec![QUALITY, column],
            None if self.bounds(QUALITY).is_some() => vec![QUALITY],
            None => Vec::new(),
        }
    }

    /// The column of marks, if a row has more than a quality.
    fn other_marks(self) -> Option<usize> {
        self.footer.marks.filter(|column| self.bounds(*column).is_some())
    }

    pub async fn fetch(self, lake: &Lake, search: &Search<'_>, metrics: Vec<usize>) -> Result<Fetched<'a>> {
        let devices = self.devices(lake, search).await?;
        let mut parts: Vec<Part<'a>> = devices.iter().filter_map(|rows| self.part(search, rows)).collect();
        let mut sums = Vec::new();
        if let ([part], [column]) = (&parts[..], &metrics[..])
            && self.can_use_sums(search, part)
        {
            let (found, rest) = self.sums(lake, search, part.rows.clone(), column - METRICS).await?;
            sums = found.into_iter().map(|sum| (part.clone(), sum)).collect();
            parts = rest.into_iter().map(|rows| Part { rows, ..part.clone() }).collect();
        }
        let mut pieces = Arc::new(Pieces { bytes: self.footer.bytes, pieces: Vec::new() });
        if let (Some(first), Some(last)) = (parts.first(), parts.last()) {
            let mut columns = [&[TIME], &metrics[..], self.footer.nanosecond.as_slice()].concat();
            columns.extend(self.columns_of_marks());
            if search.is_of_events() {
                columns.push(SEQ);
            }
            columns.extend(parts.iter().any(|part| part.needs_records).then_some(RECORD));
            columns.extend(parts.iter().any(|part| part.needs_sources).then_some(SOURCE).into_iter().flatten());
            let rows = first.rows.start..last.rows.end;
            let places: Vec<_> = columns.iter().flat_map(|at| self.footer.parts(self.number, *at, &rows)).collect();
            pieces = lake.read(self.file, self.footer, &places).await?;
        }
        Ok(Fetched { group: self, metrics, parts, sums, pieces })
    }

    fn times(self) -> (i64, i64) {
        times_of(self.footer, self.number).unwrap_or((self.file.min_time.0, self.file.max_time.0))
    }

    fn bounds(self, column: usize) -> Option<(&'a [u8], &'a [u8])> {
        bounds_of(self.footer, self.number, column)
    }

    /// The rows of at least the wanted devices: from the footer, or else from the column `device`.
    async fn devices(self, lake: &Lake, search: &Search<'_>) -> Result<Cow<'a, [DeviceRows]>> {
        let Group { file, footer, number, .. } = self;
        if let Some(listed) = footer.directory.of(number) {
            return Ok(listed.into());
        }
        let not_text = || LakeError::damaged(&footer.path, "the column `device` is not text");
        let (all, times) = (0..footer.rows(number), self.times());
        if let Some((only, _)) = self.bounds(DEVICE).filter(|(min, max)| min == max) {
            return Ok(vec![DeviceRows::unlisted(str::from_utf8(only).map_err(|_| not_text())?, all, times)].into());
        }
        let rows = search.devices().map_or(all, |devices| rows_of_devices(footer, number, devices));
        let mut found: Vec<DeviceRows> = Vec::new();
        if rows.is_empty() {
            return Ok(found.into());
        }
        let mut chunk = lake.chunks(file, footer, number, &[DEVICE], &rows).await?.remove(0);
        chunk.skip(rows.start)?;
        let mut row = rows.start;
        while row < rows.end {
            let names = chunk.read(NAMES.min(rows.end - row))?.0.as_bytes().ok_or_else(not_text)?;
            for run in names.chunk_by(|a, b| a.data() == b.data()) {
                let (name, end) = (run[0].as_utf8().map_err(|_| not_text())?, row + run.len());
                match found.last_mut() {
                    Some(last) if *last.device == *name => last.rows.end = end,
                    _ if search.wants(name) => found.push(DeviceRows::unlisted(name, row..end, times)),
                    _ => {}
                }
                row = end;
            }
        }
        Ok(found.into())
    }

    fn part(self, search: &Search<'_>, of: &DeviceRows) -> Option<Part<'a>> {
        let source = match self.file.spans.as_deref() {
            Some([only]) => Some(&only.source),
            _ => self.footer.directory.source_of(of),
        };
        if !search.reaches(of.times) || !search.wants(&of.device) || source.is_some_and(|of| !search.is_of_site(of)) {
            return None;
        }
        let may_tie = || source.is_none() || of.has_ties || self.is_interleaved || self.ties_with_neighbor(of);
        let part = Part {
            device: of.device.clone(),
            rows: rows_in_time(self.footer, self.number, &of.rows, &search.range),
            source,
            needs_sources: source.is_none()
                && (search.query.is_ordered()
                    || search.query.is_by_site
                    || search.site.is_some()
                    || !search.query.overlay.is_empty()),
            needs_records: search.query.is_ordered() && may_tie(),
        };
        (!part.rows.is_empty()).then_some(part)
    }

    /// Whether the device can have rows of one of these times in the row group before or after this one.
    fn ties_with_neighbor(self, of: &DeviceRows) -> bool {
        let neighbors = self.number.checked_sub(1).into_iter().chain([self.number + 1]);
        neighbors.filter(|number| *number < self.footer.groups()).any(|number| {
            let (first, last) = Group { number, ..self }.times();
            may_hold(self.footer, number, &of.device) && first <= of.times.1 && of.times.0 <= last
        })
    }

    /// Stored sums include bad readings, repeats and all sources, and order values of equal time by size.
    fn can_use_sums(self, search: &Search<'_>, part: &Part<'_>) -> bool {
        // `bad` sorts before the other qualities.
        let has_bad = self.bounds(QUALITY).is_some_and(|(least, _)| quality_of(least) == Some(Quality::Bad));
        let is_plain = !has_bad && self.other_marks().is_none();
        search.query.aggregation().is_some() && is_plain && !part.needs_sources && !part.needs_records
    }

    /// The sums of the row group, or of its hours, that lie within one step each, and the rest of `rows`.
    async fn sums(
        self,
        lake: &Lake,
        search: &Search<'_>,
        rows: Range<usize>,
        metric: usize,
    ) -> Result<(Vec<Aggregate>, Vec<Range<usize>>)> {
        // The sums lack infinities, which count in a query.
        let fitting = |sums: &[Partial], (first, last): (i64, i64)| {
            let fits = search.collectors[0].is_one_step(first, last);
            sums.get(metric).filter(|sum| fits && sum.skipped == 0)?.aggregate()
        };
        if let Some(sum) = self.footer.sums.0.get(self.number).and_then(|sums| fitting(sums.as_ref()?, self.times())) {
            return Ok((vec![sum], Vec::new()));
        }
        let are_long = search.query.step().is_none_or(|step| step.0 >= HOUR_NS);
        let Some(place) = self.footer.hours(self.number).filter(|_| are_long) else {
            return Ok((Vec::new(), vec![rows]));
        };
        let (mut sums, mut rest) = (Vec::new(), Vec::<Range<usize>>::new());
        for hour in self.hours(lake, place).await?.iter().filter(|hour| search.reaches(hour.times)) {
            match (fitting(&hour.sums, hour.times), rest.last_mut()) {
                (Some(sum), _) => sums.push(sum),
                (None, Some(before)) if before.end == hour.rows.start => before.end = hour.rows.end,
                (None, _) => rest.push(hour.rows.clone()),
            }
        }
        Ok((sums, rest))
    }

    async fn hours(self, lake: &Lake, place: Range<u64>) -> Result<Vec<Hour>> {
        let Group { file, footer, number, .. } = self;
        let pieces = lake.read(file, footer, std::slice::from_ref(&place)).await?;
        let bytes = pieces.get_bytes(place.start, (place.end - place.start) as usize);
        hours::decode(
            &bytes.map_err(LakeError::parquet(&footer.path))?,
            footer.rows(number),
            footer.columns.metrics.len(),
        )
        .ok_or_else(|| LakeError::damaged(&footer.path, "the sums of its hours are malformed"))
    }
}
