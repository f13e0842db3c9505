//! Collects the earliest points of a journal, whose records are in order of arrival, with limited memory.

use std::cell::Cell;

use millpond_core::time::Timestamp;

use crate::{
    ApiError, Json, PartialResult, Query,
    budget::{Gauge, bytes_of},
};

/// The memory of a point on its way to the response, without what its value has allocated.
const POINT_BYTES: usize = 96;

pub(super) fn bytes_of_point(value: &Json) -> usize {
    POINT_BYTES + bytes_of(value)
}

pub(super) struct Earliest<'a> {
    points: Vec<(i64, Json)>,
    /// One more than the response may have, which shows that there are others.
    count_max: usize,
    page_bytes: usize,
    bytes: usize,
    /// The size at which later points are dropped the next time.
    trim_at: usize,
    /// Points from this time on are not needed. It only decreases.
    end: &'a Cell<Timestamp>,
    /// Points from this time on were dropped because the page is full.
    next: Option<i64>,
    gauge: Gauge,
}

impl<'a> Earliest<'a> {
    pub fn new(query: &Query, end: &'a Cell<Timestamp>) -> Earliest<'a> {
        let (count_max, page_bytes) = (query.limit.saturating_add(1), query.page_bytes.unwrap_or(usize::MAX));
        let gauge = query.meter.gauge();
        Earliest { points: Vec::new(), count_max, page_bytes, bytes: 0, trim_at: page_bytes, end, next: None, gauge }
    }

    /// # Errors
    /// When the query exceeds its budget.
    pub fn add(&mut self, time: Timestamp, value: impl FnOnce() -> Json) -> Result<(), ApiError> {
        if time >= self.end.get() {
            return Ok(());
        }
        let value = value();
        self.bytes += bytes_of_point(&value);
        self.gauge.reach(self.bytes)?;
        self.points.push((time.0, value));
        if self.bytes > self.trim_at || self.points.len() > self.count_max.saturating_add(self.count_max / 8) {
            self.trim();
        }
        Ok(())
    }

    pub fn found(mut self) -> PartialResult {
        self.trim();
        PartialResult::of_points(vec![self.points], self.next)
    }

    fn trim(&mut self) {
        self.points.sort_by_key(|(time, _)| *time);
        let (mut kept, mut bytes) = (0, 0);
        for (time, value) in &self.points {
            if kept == self.count_max {
                self.end.set(Timestamp(self.points[kept - 1].0));
                break;
            }
            if kept > 0 && bytes >= self.page_bytes && self.points[kept - 1].0 != *time {
                self.end.set(Timestamp(*time));
                self.next = Some(*time);
                break;
            }
            (kept, bytes) = (kept + 1, bytes + bytes_of_point(value));
        }
        self.points.truncate(kept);
        let full = bytes.max(self.page_bytes);
        (self.bytes, self.trim_at) = (bytes, full.saturating_add(full / 8));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{answer, budget::Meter, join};

    /// All points of two journals, read in pages, and whether the limit has cut them.
    fn read(journals: &[Vec<i64>], limit: usize, page_bytes: Option<usize>) -> (Vec<(f64, Json)>, bool) {
        let mut query = Query {
            includes_end: false,
            device_id: "press".into(),
            metric: "force".into(),
            tenant: None,
            many: None,
            start: Timestamp(0),
            end: Timestamp::MAX,
            aggregate: None,
            step: None,
            limit,
            page_bytes,
            meter: Meter::default(),
        };
        let mut all = Vec::new();
        loop {
            let mut found = PartialResult::Points(Vec::new());
            for (journal, times) in journals.iter().enumerate() {
                let end = Cell::new(query.end);
                let mut earliest = Earliest::new(&query, &end);
                for (at, time) in times.iter().enumerate().filter(|(_, time)| **time >= query.start.0) {
                    earliest.add(Timestamp(*time), || json!(journal * 1000 + at)).expect("no limit");
                }
                join(&mut found, earliest.found());
            }
            let page = answer(&query, found);
            query.limit -= page.points.len();
            all.extend(page.points);
            let Some(next) = page.next else { return (all, page.truncated) };
            assert!(next > query.start);
            query.start = next;
        }
    }

    #[test]
    fn pages_have_the_same_points_as_one_response() {
        let shuffled = |count: i64, times: i64| (0..count).map(|at| at * 37 % times * 1000).collect::<Vec<_>>();
        let journals = [shuffled(200, 50), shuffled(90, 101), (0..60).rev().collect(), vec![7000; 40]];
        for limit in [1, 17, 100, 389, 390, 1000] {
            let whole = read(&journals, limit, None);
            assert_eq!((whole.0.len(), whole.1), (limit.min(390), limit < 390));
            for page_bytes in [0, 500, 5000] {
                assert_eq!(read(&journals, limit, Some(page_bytes)), whole, "{limit} points, {page_bytes} bytes");
            }
        }
    }
}
