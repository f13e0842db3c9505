//! Reads the points of one series page by page, so that an export needs the same memory whatever its size.
//!
//! Each page is a query of its own for the rest of the range. So it works in a site and in a cloud like any query, and
//! holds no snapshot of the journal while a slow client reads.

use std::{collections::VecDeque, sync::Arc};

use millpond_api::{Services, other_sites::Question};
use millpond_core::time::{Span, Timestamp};
use millpond_env::Env;
use millpond_query::{ApiError, Query, QueryAnswer, Summarized, budget::Meter, warnings::Warnings};
use serde_json::Value;

/// The memory for the pages of all series of a response, from each journal.
pub const PAGE_BYTES: usize = 4 << 20;
/// How often a later page asks for memory.
const TRIES: usize = 20;
const AGAIN_AFTER: Span = Span::from_millis(500);

/// Where pages come from.
#[derive(Clone)]
pub struct Source {
    pub env: Env,
    pub node: Arc<Services>,
    /// Another site.
    pub site: Option<String>,
}

#[derive(Default)]
pub struct Cursor {
    pub name: String,
    /// The rest of the present page, in order of time: (epoch ms, value).
    pub points: VecDeque<(f64, Value)>,
    /// These are about the pages so far.
    pub truncated: bool,
    pub warnings: Warnings,
    /// About the whole range.
    pub summarized: Vec<Summarized>,
    /// The query for the later pages.
    rest: Option<(Source, Query)>,
    /// Is charged for the present page.
    page: Meter,
}

impl Cursor {
    /// Points that are in memory.
    pub fn of(name: String, points: Vec<(f64, Value)>) -> Cursor {
        Cursor { name, points: points.into(), ..Cursor::default() }
    }

    /// The same from a response.
    pub fn of_answer(name: String, answer: QueryAnswer) -> Cursor {
        let QueryAnswer { points, truncated, summarized, warnings, .. } = answer;
        Cursor { truncated, summarized, warnings, ..Cursor::of(name, points) }
    }

    /// Reads the first page.
    pub async fn open(name: String, source: Source, query: Query) -> Result<Cursor, ApiError> {
        let mut cursor = Cursor::of(name, Vec::new());
        cursor.summarized = cursor.read(&source, &query).await?;
        cursor.fill().await?;
        Ok(cursor)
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
                (Err(ApiError::Busy(_)), Some((source, _))) => source.env.sleep(AGAIN_AFTER).await,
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
            (Some((_, rest)), _) if rest.step.is_some() => {}
            (Some((_, rest)), Some(ms)) => rest.end = rest.end.min(Timestamp::from_millis(ms.floor() as i64 + 1)),
            (rest, _) => *rest = None,
        }
        Ok(())
    }

    async fn read(&mut self, source: &Source, query: &Query) -> Result<Vec<Summarized>, ApiError> {
        let page = query.meter.part();
        let answer = source.query(Query { meter: page.clone(), ..query.clone() }).await?;
        let limit = query.limit.saturating_sub(answer.points.len());
        let next = answer.next.filter(|next| *next > query.start);
        if next != answer.next {
            return Err(ApiError::Failed("a node has returned a page that ends before it begins".into()));
        }
        self.rest = next.map(|start| (source.clone(), Query { start, limit, ..query.clone() }));
        (self.points, self.page) = (answer.points.into(), page);
        self.truncated |= answer.truncated;
        self.warnings.add(answer.warnings);
        Ok(answer.summarized)
    }
}

impl Source {
    async fn query(&self, query: Query) -> Result<QueryAnswer, ApiError> {
        let Some(site) = &self.site else { return self.node.queries.query(query).await };
        let (device_id, metric, meter) = (query.device_id.clone(), query.metric.clone(), query.meter.clone());
        let mut found = self.node.site.query_other_site(site, Question::Query { query }).await?;
        meter.add(millpond_query::budget::bytes_of(&found))?;
        let points = found.get_mut("points").and_then(Value::as_array_mut).into_iter().flatten();
        let points = points.filter_map(|point| Some((point[0].as_f64()?, point.get_mut(1)?.take()))).collect();
        Ok(QueryAnswer {
            device_id,
            metric,
            points,
            truncated: found["truncated"] == true,
            next: found["next_ns"].as_i64().map(Timestamp),
            summarized: Vec::new(),
            warnings: Warnings::default(),
        })
    }
}
