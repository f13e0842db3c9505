//! Collects the earliest or the newest points of a journal, whose records are in order of arrival, with limited memory.

use std::{collections::BTreeMap, ops::Range};

use millpond_core::{
    readings::Run,
    signal::{Sample, unit_hash},
    value::{Quality, Value},
};
use serde_json::json;

use crate::{
    ApiError, Form, Json, Notes, PartialResult, Query, SamplePage,
    budget::{ALLOCATION_BYTES, Gauge, bytes_of},
    json_of,
};

/// The memory of a point on its way to the response, without what its value has allocated.
pub(crate) const POINT_BYTES: usize = 96;

pub(crate) fn bytes_of_point(value: &Json) -> usize {
    POINT_BYTES + bytes_of(value)
}

/// A form of single values.
pub(crate) trait Item: Sized {
    fn of_row(run: &Run<'_>, row: usize, unit: u32, marks_quality: bool) -> Self;

    /// The memory that it has allocated.
    fn extra_bytes(&self) -> usize;

    /// The result from points in order of time, which are complete up to `next`.
    fn result(points: Vec<Point<Self>>, next: Option<i64>, newest_first: bool) -> PartialResult;
}

impl Item for Json {
    #[inline]
    fn of_row(run: &Run<'_>, row: usize, _: u32, marks_quality: bool) -> Json {
        let value = json_of(run.value(row));
        match run.quality_of(row) {
            quality if marks_quality && quality != Quality::Good => json!({ "value": value, "quality": quality }),
            _ => value,
        }
    }

    fn extra_bytes(&self) -> usize {
        bytes_of(self)
    }

    fn result(points: Vec<Point<Json>>, next: Option<i64>, newest_first: bool) -> PartialResult {
        let mut notes = Notes::default();
        for point in points.iter().filter(|point| point.is_redated) {
            notes.redated.note(point.time, (point.time, point.time));
        }
        let points = vec![points.into_iter().map(|point| (point.time, point.value)).collect()];
        let found = match next {
            Some(next) if newest_first => PartialResult::LastPage(points, next),
            next => PartialResult::of_points(points, next),
        };
        found.with(notes)
    }
}

impl Item for Sample {
    #[inline]
    fn of_row(run: &Run<'_>, row: usize, unit: u32, _: bool) -> Sample {
        Sample::of_row(run, row, unit)
    }

    fn extra_bytes(&self) -> usize {
        match self.allocated_bytes() {
            0 => 0,
            bytes => ALLOCATION_BYTES + bytes,
        }
    }

    fn result(points: Vec<Point<Sample>>, next: Option<i64>, newest_first: bool) -> PartialResult {
        let journals = vec![points.into_iter().map(|point| point.value).collect()];
        PartialResult::Samples(SamplePage { journals, next, newest_first })
    }
}

pub(crate) struct Point<V> {
    time: i64,
    order: u64,
    is_redated: bool,
    /// The number of its series in a scan.
    series: u32,
    value: V,
}

impl<V> Point<V> {
    fn key(&self) -> (i64, u64) {
        (self.time, self.order)
    }
}

pub(crate) struct FirstPoints<V> {
    /// The times that are needed. It only shrinks.
    pub range: Range<i64>,
    /// The number of the series to which further points belong.
    pub series: u32,
    /// Those with equal keys are in the order in which they were added.
    points: Vec<Point<V>>,
    newest_first: bool,
    marks_quality: bool,
    /// One more than the response may have, which shows that there are others.
    count_max: usize,
    page_bytes: usize,
    bytes: usize,
    /// The size at which points are dropped the next time.
    trim_at: usize,
    /// Points beyond this time were dropped because the page is full.
    next: Option<i64>,
    gauge: Gauge,
}

impl<V: Item> FirstPoints<V> {
    pub fn new(query: &Query) -> FirstPoints<V> {
        let page_bytes = query.page_bytes.unwrap_or(usize::MAX);
        FirstPoints {
            range: query.start.0..query.end.0,
            series: 0,
            points: Vec::new(),
            newest_first: query.newest_first,
            marks_quality: query.form == Form::MarkedPoints,
            count_max: query.limit.saturating_add(1),
            page_bytes,
            bytes: 0,
            trim_at: page_bytes,
            next: None,
            gauge: query.meter.gauge(),
        }
    }

    pub fn add_run(&mut self, run: &Run<'_>) -> Result<(), ApiError> {
        let (run, marks_quality) = (run.within(&self.range), self.marks_quality);
        let count = run.times.len().min(self.count_max);
        let first = if self.newest_first { run.times.len() - count } else { 0 };
        let unit = unit_hash(run.unit);
        self.points.reserve(count);
        let series = self.series;
        let point = |row: usize| Point {
            series,
            time: run.times[row],
            order: run.order,
            is_redated: run.marks_of(row).is_redated(),
            value: V::of_row(&run, row, unit, marks_quality),
        };
        if run.marks.is_empty() && count == run.times.len() {
            let text = |row| match run.value(row) {
                Value::Text(text) => ALLOCATION_BYTES + text.len(),
                Value::Bytes(bytes) => ALLOCATION_BYTES + 2 * bytes.len(),
                _ => 0,
            };
            let bytes = self.bytes + count * POINT_BYTES + (0..count).map(text).sum::<usize>();
            // Most runs fit as a whole.
            if bytes <= self.trim_at && self.points.len() + count < self.count_max {
                self.gauge.reach(bytes)?;
                self.bytes = bytes;
                self.points.extend((0..count).map(point));
                return Ok(());
            }
        }
        for (row, time) in (first..).zip(&run.times[first..first + count]) {
            if self.range.contains(time) {
                self.push(point(row))?;
            }
        }
        if count == self.count_max {
            self.trim();
        }
        Ok(())
    }

    #[inline]
    pub fn add(&mut self, time: i64, order: u64, value: impl FnOnce() -> V) -> Result<(), ApiError> {
        if !self.range.contains(&time) {
            return Ok(());
        }
        self.push(Point { time, order, is_redated: false, series: self.series, value: value() })
    }

    #[inline]
    fn push(&mut self, point: Point<V>) -> Result<(), ApiError> {
        self.bytes += POINT_BYTES + point.value.extra_bytes();
        self.gauge.reach(self.bytes)?;
        self.points.push(point);
        if self.bytes > self.trim_at || self.points.len() > self.count_max.saturating_add(self.count_max / 8) {
            self.trim();
        }
        Ok(())
    }

    pub fn finish(mut self) -> PartialResult {
        self.trim();
        V::result(self.points, self.next, self.newest_first)
    }

    /// The results by the number of their series, and the time before which all are complete.
    pub fn finish_each(mut self) -> (BTreeMap<u32, PartialResult>, Option<i64>) {
        self.trim();
        let mut by_series = BTreeMap::<u32, Vec<Point<V>>>::new();
        self.points.into_iter().for_each(|point| by_series.entry(point.series).or_default().push(point));
        let results = by_series.into_iter().map(|(series, points)| (series, V::result(points, None, false)));
        (results.collect(), self.next)
    }

    fn trim(&mut self) {
        if !self.points.is_sorted_by_key(Point::key) {
            self.points.sort_by_key(Point::key);
        }
        if self.points.len() < self.count_max && self.bytes < self.page_bytes {
            return;
        }
        let (all, mut kept, mut bytes, mut last) = (self.points.len(), 0, 0, 0);
        while kept < all.min(self.count_max) {
            let Point { time, value, .. } = &self.points[if self.newest_first { all - 1 - kept } else { kept }];
            if kept > 0 && bytes >= self.page_bytes && last != *time {
                self.next = Some(*time + i64::from(self.newest_first));
                break;
            }
            (kept, bytes, last) = (kept + 1, bytes + POINT_BYTES + value.extra_bytes(), *time);
        }
        let border = (kept == self.count_max).then(|| last + i64::from(!self.newest_first)).or(self.next);
        if self.newest_first {
            self.points.drain(..all - kept);
            self.range.start = self.range.start.max(border.unwrap_or(i64::MIN));
        } else {
            self.points.truncate(kept);
            self.range.end = self.range.end.min(border.unwrap_or(i64::MAX));
        }
        let full = bytes.max(self.page_bytes);
        (self.bytes, self.trim_at) = (bytes, full.saturating_add(full / 8));
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::{
        marks::Marks,
        readings::Values,
        time::{Span, Timestamp},
    };

    use super::*;
    use crate::{Collector, QueryAggregate, answer, join};

    /// All points of two journals, read in pages, and whether the limit has cut them.
    fn read(
        journals: &[Vec<i64>],
        limit: usize,
        page_bytes: Option<usize>,
        newest_first: bool,
    ) -> (Vec<(f64, Json)>, bool) {
        let mut query = Query { end: Timestamp::MAX, limit, page_bytes, newest_first, ..Query::default() };
        let mut all = Vec::new();
        loop {
            let mut found = PartialResult::Points(Vec::new());
            for (journal, times) in journals.iter().enumerate() {
                let mut first = FirstPoints::<Json>::new(&query);
                for (at, time) in times.iter().enumerate() {
                    first.add(*time, 0, || json!(journal * 1000 + at)).expect("no limit");
                }
                join(&mut found, first.finish());
            }
            let page = answer(&query, found);
            query.limit -= page.points.len();
            all.extend(page.points);
            let Some(next) = page.next else { return (all, page.truncated) };
            assert!(query.start < next && next < query.end);
            *(if newest_first { &mut query.end } else { &mut query.start }) = next;
        }
    }

    #[test]
    fn a_warning_names_only_the_redated_points_that_an_answer_shows() {
        let redated = Marks::default().redated_from(Timestamp(0));
        let warned = |query: &Query, seconds: &[i64]| {
            let mut collector = Collector::new(query).unwrap();
            for second in seconds {
                let marks = &[if second % 10 == 0 { redated } else { Marks::default() }];
                let (times, values) = (&[second * 1_000_000_000], Values::F64(&[1.0]));
                collector.add(&Run { device: "a", metric: "m", unit: "", times, values, marks, order: 0 }).unwrap();
            }
            Vec::from_iter(
                answer(query, collector.finish()).warnings.iter().map(|warning| (warning.after, warning.before)),
            )
        };
        let points = Query { limit: 25, ..Query::of("a", "m", Timestamp(0)..Timestamp::MAX) };
        let steps = Query { form: Form::steps(QueryAggregate::Mean, Some(Span::from_secs(1))), ..points.clone() };
        let rising = Vec::from_iter(1..100);
        let falling = Vec::from_iter((1..100).rev());
        for seconds in [&rising, &falling] {
            for query in [&points, &steps] {
                assert_eq!(warned(query, seconds), [(Some(10_000), Some(20_000))]);
                assert_eq!(warned(&Query { limit: 9, ..query.clone() }, seconds), []);
                assert_eq!(warned(&Query { page_bytes: Some(200), ..query.clone() }, seconds), []);
            }
            assert_eq!(
                warned(&Query { newest_first: true, ..points.clone() }, seconds),
                [(Some(80_000), Some(90_000))]
            );
        }
    }

    #[test]
    fn pages_have_the_same_points_as_one_response() {
        let shuffled = |count: i64, times: i64| (0..count).map(|at| at * 37 % times * 1000).collect::<Vec<_>>();
        let journals = [shuffled(200, 50), shuffled(90, 101), (0..60).rev().collect(), vec![7000; 40]];
        for limit in [1, 17, 100, 389, 390, 1000] {
            let whole = read(&journals, limit, None, false);
            let newest: Vec<_> = read(&journals, 1000, None, false).0.into_iter().rev().take(limit).collect();
            assert_eq!((whole.0.len(), whole.1), (limit.min(390), limit < 390));
            for page_bytes in [0, 500, 5000] {
                assert_eq!(read(&journals, limit, Some(page_bytes), true), (newest.clone(), whole.1));
                assert_eq!(
                    read(&journals, limit, Some(page_bytes), false),
                    whole,
                    "{limit} points, {page_bytes} bytes"
                );
            }
        }
    }
}
