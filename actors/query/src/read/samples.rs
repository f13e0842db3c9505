//! Reads the samples of a range, with those around it on which its figures depend.

mod many;

use millpond_core::{
    limits::QUERY_POINTS_MAX,
    signal::{Edge, Purpose, SAMPLES, Sample, context_length},
    time::{Span, Timestamp},
};

use super::{PAGE_BYTES, Pages, cursor::not_in_pages};
use crate::{ApiError, Form, Query, Summarized, budget::Meter, warnings::Warnings};

/// The numbers of samples that are read beside a range, one after the other until they suffice.
const CONTEXT_SIZES: [usize; 3] = [48, 1024, 32_768];
/// A counter that rises evenly is judged without the levels beyond so many readings.
const RESTING_MAX: usize = 1024;

/// Which samples beside its range a reader needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Context {
    None,
    /// The last good one.
    Previous,
    /// Those that show how long a value holds. With `needs_next`, also the first one after the range.
    Stays {
        needs_next: bool,
    },
    /// The levels on both sides by which the steps of a counter are judged.
    Counter,
}

/// Returns whether later samples matter.
type See<'a> = dyn FnMut(Sample) -> Result<bool, ApiError> + Send + 'a;

/// Whether a counter rises evenly across the border of a range, given the samples beside it.
type IsEven<'a> = dyn Fn(&[Sample]) -> bool + Sync + 'a;

pub struct SampleReader<'a> {
    pages: &'a dyn Pages,
    /// Nothing is looked for after a range that ends here.
    now: Timestamp,
    /// These are about all that was read so far.
    pub warnings: Warnings,
    pub summarized: Vec<Summarized>,
}

/// What the samples so far say about those that are needed after them.
#[derive(Default)]
struct Shown {
    edge: Edge,
    /// The last sample remains of deleted readings. The next one tells what lies between them.
    is_deleted: bool,
}

/// Samples whose memory is charged.
struct Held {
    samples: Vec<Sample>,
    next: Option<Timestamp>,
    meter: Meter,
}

impl<'a> SampleReader<'a> {
    pub fn new(pages: &'a dyn Pages, now: Timestamp) -> SampleReader<'a> {
        SampleReader { pages, now, warnings: Warnings::default(), summarized: Vec::new() }
    }

    /// Shows `see` the samples of the query's device, metric and range in order of time.
    pub async fn each(&mut self, query: &Query, context: Context, see: &mut See<'_>) -> Result<(), ApiError> {
        let query = &context.query(query);
        let mut shown = Shown::default();
        let mut page = self.page_from(query, query.start).await?;
        let first = Some(Edge::first_of(&page.samples)).filter(|first| first.is_full() || page.next.is_none());
        for sample in self.before(query, context, first, Vec::new()).await? {
            see(shown.note(sample, context))?;
        }
        loop {
            for sample in page.samples {
                if !see(shown.note(sample, context))? {
                    return Ok(());
                }
            }
            let Some(next) = page.next else { break };
            drop(page.meter);
            page = self.page_from(query, next).await?;
        }
        drop(page.meter);
        for sample in self.after(query, context, &shown, Vec::new()).await? {
            if !see(sample)? {
                break;
            }
        }
        Ok(())
    }

    /// The samples before a range that its figures need, in order of time. `first` is the beginning of the range, and `near`
    /// has the samples next to it that are known already, the nearest first.
    async fn before(
        &mut self,
        query: &Query,
        context: Context,
        first: Option<Edge>,
        near: Vec<Sample>,
    ) -> Result<Vec<Sample>, ApiError> {
        if context == Context::None {
            return Ok(Vec::new());
        }
        let before = Query { start: Timestamp::MIN, end: query.start, newest_first: true, ..query.clone() };
        let is_even = |nearest: &[Sample]| {
            let mut last = Edge::default();
            nearest.iter().rev().for_each(|sample| last.add(sample));
            first.as_ref().is_some_and(|first| last.is_even_with(first))
        };
        let mut samples = self.beside(before, context, &is_even, near).await?;
        samples.reverse();
        Ok(samples)
    }

    /// The samples after a range that its figures need.
    async fn after(
        &mut self,
        query: &Query,
        context: Context,
        shown: &Shown,
        near: Vec<Sample>,
    ) -> Result<Vec<Sample>, ApiError> {
        let needs_later = match context {
            Context::Stays { needs_next: true } => true,
            Context::Counter => query.end < self.now,
            _ => shown.is_deleted,
        };
        if !needs_later {
            return Ok(Vec::new());
        }
        let later = Query { start: query.end, end: Timestamp::MAX, ..query.clone() };
        let context = if context == Context::Counter { context } else { Context::None };
        let is_even = |nearest: &[Sample]| shown.edge.is_even_with(&Edge::first_of(nearest));
        self.beside(later, context, &is_even, near).await
    }

    /// The next samples of the query's range.
    async fn page_from(&mut self, query: &Query, start: Timestamp) -> Result<Held, ApiError> {
        let meter = query.meter.part();
        if start >= query.end {
            return Ok(Held { samples: Vec::new(), next: None, meter });
        }
        let page_bytes = Some(PAGE_BYTES / 2);
        let page = self
            .pages
            .query(Query { start, meter: meter.clone(), page_bytes, limit: QUERY_POINTS_MAX, ..query.clone() })
            .await?;
        if page.truncated {
            return Err(not_in_pages());
        }
        if page.next.is_some_and(|next| next <= start) {
            return Err(ApiError::Failed("a node has returned a page that ends before it begins".into()));
        }
        self.warnings.add(page.warnings);
        Summarized::join(&mut self.summarized, page.summarized);
        Ok(Held { samples: page.samples, next: page.next, meter })
    }

    /// The first samples of a query that suffice for a context, the nearest first.
    async fn beside(
        &mut self,
        query: Query,
        context: Context,
        is_even: &IsEven<'_>,
        mut near: Vec<Sample>,
    ) -> Result<Vec<Sample>, ApiError> {
        if let Some(needed) = context.needed(&near, query.newest_first) {
            near.truncate(needed);
            return Ok(near);
        }
        let query = Query { view: query.view.unmarked(), ..query };
        let mut limit = CONTEXT_SIZES[0];
        loop {
            let mut page = self.pages.query(Query { limit, meter: query.meter.part(), ..query.clone() }).await?;
            let is_resting =
                || context == Context::Counter && page.samples.len() >= RESTING_MAX && is_even(&page.samples);
            let needed =
                context.needed(&page.samples, query.newest_first).or_else(|| is_resting().then_some(RESTING_MAX));
            match CONTEXT_SIZES.into_iter().find(|size| *size > limit) {
                Some(size) if needed.is_none() && page.truncated => limit = size,
                _ => {
                    page.samples.truncate(needed.unwrap_or(usize::MAX));
                    // What is missing before the context does not matter.
                    let earliest = page.samples.last().filter(|_| needed.is_some() && query.newest_first);
                    let since_ms = earliest.map(|sample| sample.time.saturating_sub(Span::from_secs(3600)).as_millis());
                    // A wrong clock may have dated the sample from which the figure starts, however long ago that seems.
                    let nearest = page.samples.first().map(|sample| [sample.time; 2]);
                    self.warnings.add(
                        page.warnings
                            .into_iter()
                            .filter(|of| !of.is_of_clock() || nearest.is_some_and(|time| of.touches(time)))
                            .filter(|of| of.before.is_none() || of.before >= since_ms),
                    );
                    return Ok(page.samples);
                }
            }
        }
    }
}

impl Shown {
    fn note(&mut self, sample: Sample, context: Context) -> Sample {
        self.is_deleted = sample.remains.is_some();
        if context == Context::Counter {
            self.edge.add(&sample);
        }
        sample
    }
}

impl Context {
    /// The query for the samples of a range in order of time.
    fn query(self, like: &Query) -> Query {
        let purpose = match (&like.form, self) {
            (Form::Samples(Purpose::Amounts), _) => Purpose::Amounts,
            (_, Context::Counter) => Purpose::Steps,
            _ => Purpose::Stays,
        };
        Query { form: Form::Samples(purpose), newest_first: false, page_bytes: None, ..like.clone() }
    }

    /// How many of the nearest samples it needs; `None` when they are too few.
    fn needed(self, nearest: &[Sample], are_earlier: bool) -> Option<usize> {
        let count = match self {
            Context::None => 1,
            Context::Previous => nearest.iter().position(|sample| sample.value.is_some())? + 1,
            Context::Stays { .. } => SAMPLES + 1,
            Context::Counter => context_length(nearest, are_earlier)?,
        };
        (count <= nearest.len()).then_some(count)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use millpond_core::readings::{Run, Values};

    use super::*;
    use crate::{Collector, QueryAnswer, answer};

    /// A reading in each ns.
    struct Journal(Vec<f64>);

    #[millpond_macros::boxed_async]
    impl Pages for Journal {
        async fn query(&self, query: Query) -> Result<QueryAnswer, ApiError> {
            let times = Vec::from_iter(0..self.0.len() as i64);
            let values = Values::F64(&self.0);
            let mut collector = Collector::new(&query)?;
            collector.add(&Run { device: "", metric: "", unit: "", times: &times, values, marks: &[], order: 0 })?;
            Ok(answer(&query, collector.finish()))
        }
    }

    /// The times of the first and the last sample for the range from 50,000 to 100,000.
    fn ends(value: fn(u32) -> f64, context: Context) -> [i64; 2] {
        let journal = Journal((0..150_000).map(value).collect());
        let query = Query { start: Timestamp(50_000), end: Timestamp(100_000), ..Query::default() };
        let mut times = Vec::new();
        let mut see = |sample: Sample| {
            times.push(sample.time.0);
            Ok(true)
        };
        let mut reader = SampleReader::new(&journal, Timestamp::MAX);
        reader.each(&query, context, &mut see).now_or_never().expect("it is in memory").expect("no limit");
        assert!(times.windows(2).all(|pair| pair[1] == pair[0] + 1));
        [times[0], times[times.len() - 1]]
    }

    #[test]
    fn each_context_gets_what_it_needs() {
        assert_eq!(ends(f64::from, Context::None), [50_000, 99_999]);
        assert_eq!(ends(f64::from, Context::Stays { needs_next: true }), [49_994, 100_000]);
        assert_eq!(ends(f64::from, Context::Counter), [49_987, 100_012]);
        assert_eq!(ends(|at| f64::from(at / 50), Context::Counter), [49_399, 100_600]);
        // A value that never changes may be a dropout that began long before.
        assert_eq!(ends(|_| 7.0, Context::Counter), [17_232, 101_023]);
        // The level before a long dropout shows that its end is no jump.
        let with_dropout = |at| if (45_000..51_000).contains(&at) { 0.0 } else { f64::from(at) };
        assert_eq!(ends(with_dropout, Context::Counter), [44_987, 100_012]);
        assert_eq!(ends(|at| if at < 45_000 { 1.0 } else { f64::NAN }, Context::Previous), [44_999, 99_999]);
    }
}
