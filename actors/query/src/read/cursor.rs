//! Reads the points of one series page by page, so that an export needs the same memory whatever its size.
//!
//! Each page is a query of its own for the rest of the range. So it works in a site and in a cloud like any query, and
//! holds no snapshot of the journal while a slow client reads.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use millpond_core::{
    limits::QUERY_POINTS_MAX,
    time::{Span, Timestamp},
};
use serde_json::Value;

use super::{Source, positions::Position};
use crate::{
    ApiError, Form, Query, Summarized,
    budget::Meter,
    historian::{Certainty, POINT_BYTES, Point, ms_of, time_of},
    warnings::Warnings,
};

/// The memory for the pages of all series of a response, from each journal.
pub const PAGE_BYTES: usize = 4 << 20;
/// The smallest page of a resumed series.
const PAGE_BYTES_MIN: usize = 32 << 10;
/// The time of a point differs by less than this from that of its reading.
pub const ROUNDING: Span = Span(999);
/// How often a later page asks for memory.
const TRIES: usize = 20;
const AGAIN_AFTER: Span = Span::from_millis(500);

#[derive(Default)]
pub struct Cursor {
    pub name: String,
    pub metric: String,
    pub newest_first: bool,
    /// Values that are not good are objects with their quality.
    pub is_marked: bool,
    /// For a chart that is drawn from aggregates.
    pub step: Option<Span>,
    /// Where the pages so far end.
    pub position: Option<Position>,
    /// The rest of the present page, in order of time: (epoch ms, value).
    pub points: VecDeque<(f64, Value)>,
    /// These are about the pages so far.
    pub truncated: bool,
    pub warnings: Warnings,
    /// About the whole range.
    pub summarized: Vec<Summarized>,
    /// Its points say how much of their step is known.
    pub has_known: bool,
    /// By the bits of their time, for the points that are not known whole or have doubts.
    certainties: BTreeMap<u64, Certainty>,
    /// The query for the later pages.
    rest: Option<(Arc<dyn Source>, Query)>,
    /// Is charged for the present page.
    page: Meter,
    extent: Extent,
}

/// Which points of its query a cursor has.
#[derive(Clone, Copy, Default)]
enum Extent {
    /// Up to the query's limit.
    #[default]
    Limited,
    All,
    /// `left` more points after a position. Its count is that of the points that are still to be skipped.
    After {
        skipped: Option<Position>,
        left: usize,
    },
}

impl Cursor {
    /// Points that are in memory.
    pub fn of(name: String, points: Vec<(f64, Value)>) -> Cursor {
        Cursor { name, points: points.into(), ..Cursor::default() }
    }

    /// Reads the first page.
    pub async fn open(source: &Arc<dyn Source>, query: Query) -> Result<Cursor, ApiError> {
        Cursor::default().begin(source, query).await
    }

    /// The same for any number of points.
    pub async fn all(source: &Arc<dyn Source>, query: Query) -> Result<Cursor, ApiError> {
        let query = Query { limit: QUERY_POINTS_MAX, page_bytes: Some(PAGE_BYTES / 2), ..query };
        Cursor { extent: Extent::All, ..Cursor::default() }.begin(source, query).await
    }

    /// The same for the single values after a position.
    pub async fn resume(source: &Arc<dyn Source>, mut query: Query, position: Position) -> Result<Cursor, ApiError> {
        let time = time_of(position.ms);
        match query.newest_first {
            true => query.end = time.saturating_add(ROUNDING).clamp(query.start, query.end),
            false => query.start = time.saturating_sub(ROUNDING).clamp(query.start, query.end),
        }
        // The number of points to skip is unknown, so the size of pages limits the search.
        let extent = Extent::After { skipped: Some(position), left: query.limit };
        let page_bytes = query.page_bytes.min(Some(PAGE_BYTES_MIN + query.limit * 2 * POINT_BYTES));
        let query = Query { limit: QUERY_POINTS_MAX, page_bytes, ..query };
        let cursor = Cursor { extent, position: Some(position), ..Cursor::default() }.begin(source, query).await?;
        if cursor.truncated && cursor.points.is_empty() { Err(not_in_pages()) } else { Ok(cursor) }
    }

    /// Replaces the points in memory.
    pub fn set_steps(&mut self, steps: Vec<Point>, truncated: bool) {
        self.points = Vec::from_iter(steps.into_iter().map(|(begin, value)| (ms_of(begin), value))).into();
        (self.truncated, self.position) = (truncated, None);
        self.advance();
    }

    /// Orders the ascending points in memory, and keeps `limit` of them after a position.
    pub fn arrange(&mut self, newest_first: bool, after: Option<Position>, limit: usize) {
        if newest_first {
            self.points.make_contiguous().reverse();
        }
        (self.newest_first, self.position) = (newest_first, after);
        self.extent = Extent::After { skipped: after, left: limit };
        self.advance();
    }

    /// Reads all pages of numbers into memory.
    pub async fn load(&mut self, meter: &Meter) -> Result<(), ApiError> {
        if self.rest.is_some() {
            let mut all = VecDeque::new();
            while !self.points.is_empty() {
                meter.add(self.points.len() * POINT_BYTES)?;
                all.append(&mut self.points);
                self.fill().await?;
            }
            self.points = all;
        }
        Ok(())
    }

    /// Adds what a result lacks from which the points are made.
    pub fn note(&mut self, warnings: Warnings, summarized: Vec<Summarized>) {
        self.warnings.add(warnings);
        Summarized::join(&mut self.summarized, summarized);
    }

    pub fn set_certainty(&mut self, step: Timestamp, certainty: Certainty) {
        self.certainties.insert(ms_of(step).to_bits(), certainty);
    }

    /// `None` for a point that is known whole and has no doubts.
    pub fn certainty(&self, ms: f64) -> Option<&Certainty> {
        self.certainties.get(&ms.to_bits())
    }

    pub async fn next(&mut self) -> Result<Option<(f64, Value)>, ApiError> {
        if self.is_dry() {
            self.fill().await?;
        }
        Ok(self.points.pop_front())
    }

    /// Reads the next page when the present one is used up. Afterwards there are no points only at the end.
    pub async fn fill(&mut self) -> Result<(), ApiError> {
        while self.points.is_empty() {
            (self.points, self.page) = Default::default();
            let Some((source, query)) = self.rest.clone() else { return Ok(()) };
            self.read(&source, &query).await?;
        }
        Ok(())
    }

    /// The same for a response that has begun. It cannot be refused any more, so it waits for memory.
    pub async fn refill(&mut self) -> Result<(), ApiError> {
        for _ in 1..TRIES {
            match (self.fill().await, &self.rest) {
                (Err(ApiError::Busy(_)), Some((source, _))) => source.sleep(AGAIN_AFTER).await,
                (filled, _) => return filled,
            }
        }
        self.fill().await
    }

    /// Whether [`fill`](Self::fill) has something to do.
    pub fn is_dry(&self) -> bool {
        self.points.is_empty() && self.rest.is_some()
    }

    /// Shows `see` all pages without using them up, and takes over what the later ones lack. Afterwards single values
    /// end with the last of these, also when the device sends more.
    pub async fn preview(
        &mut self,
        mut see: impl FnMut(&VecDeque<(f64, Value)>) -> Result<(), ApiError>,
    ) -> Result<(), ApiError> {
        see(&self.points)?;
        let (mut ahead, mut last) = (Cursor { rest: self.rest.clone(), ..Cursor::default() }, None);
        while ahead.is_dry() {
            ahead.fill().await?;
            see(&ahead.points)?;
            last = ahead.points.back().map(|(ms, _)| *ms).or(last);
            ahead.points.clear();
        }
        self.truncated |= ahead.truncated;
        self.warnings.add(ahead.warnings);
        match (&mut self.rest, last) {
            // An earlier end would cut the last step, or add a part of the next one.
            (Some((_, rest)), _) if rest.step().is_some() => {}
            (Some((_, rest)), Some(_)) if rest.newest_first => {}
            (Some((_, rest)), Some(ms)) => rest.end = rest.end.min(Timestamp::from_millis(ms.floor() as i64 + 1)),
            (rest, _) => *rest = None,
        }
        Ok(())
    }

    async fn begin(mut self, source: &Arc<dyn Source>, query: Query) -> Result<Cursor, ApiError> {
        (self.newest_first, self.is_marked) = (query.newest_first, query.form == Form::MarkedPoints);
        self.read(source, &query).await?;
        query.device().clone_into(&mut self.name);
        self.fill().await?;
        Ok(self)
    }

    async fn read(&mut self, source: &Arc<dyn Source>, query: &Query) -> Result<(), ApiError> {
        let page = query.meter.part();
        let answer = source.query(Query { meter: page.clone(), ..query.clone() }).await?;
        let limit = match self.extent {
            Extent::Limited => query.limit.saturating_sub(answer.points.len()),
            Extent::All if answer.truncated => return Err(not_in_pages()),
            Extent::All | Extent::After { .. } => query.limit,
        };
        let rest = match answer.next {
            None => None,
            Some(end) if query.newest_first && end < query.end => Some(Query { end, limit, ..query.clone() }),
            Some(start) if !query.newest_first && start > query.start => Some(Query { start, limit, ..query.clone() }),
            Some(_) => return Err(ApiError::Failed("a node has returned a page that ends before it begins".into())),
        };
        self.rest = rest.map(|rest| (source.clone(), rest));
        (self.points, self.page) = (answer.points.into(), page);
        self.truncated |= answer.truncated;
        self.note(answer.warnings, answer.summarized);
        self.advance();
        Ok(())
    }

    /// Cuts a new page to the extent, and moves the position to its end.
    fn advance(&mut self) {
        if let Extent::After { skipped, left } = &mut self.extent {
            while let (Some(skipped), Some(&(ms, _))) = (skipped.as_mut(), self.points.front()) {
                if ms == skipped.ms && skipped.count > 0 {
                    skipped.count -= 1;
                } else if ms == skipped.ms || (ms < skipped.ms) == self.newest_first {
                    break;
                }
                self.points.pop_front();
            }
            if self.points.len() > *left {
                self.points.truncate(*left);
                (self.truncated, self.rest) = (true, None);
            }
            *left -= self.points.len();
        }
        if let Some(&(ms, _)) = self.points.back() {
            let here = self.points.iter().rev().take_while(|(time, _)| *time == ms).count() as u64;
            let earlier = self.position.filter(|position| position.ms == ms).map_or(0, |position| position.count);
            self.position = Some(Position { ms, count: earlier.saturating_add(here) });
        }
    }
}

pub(super) fn not_in_pages() -> ApiError {
    ApiError::TooLarge(format!("more than {QUERY_POINTS_MAX} values have the same time"))
}
