//! Reads the samples of many series by a scan. The scan reaches beyond the range, so that only a series with few
//! readings there needs queries of its own for its context.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use millpond_core::{
    signal::{Edge, Sample},
    time::Span,
};

use super::{CONTEXT_SIZES, Context, SampleReader, Shown};
use crate::{ApiError, Query, Summarized, read::Source, scan::Scan, series::Selection};

/// How far the scan reaches beyond each end of the range.
const MARGIN: Span = Span::from_secs(3600);
/// So many samples beside the range are kept of each series.
const NEAR_MAX: usize = CONTEXT_SIZES[0];

/// Gets the position of a series, and its next sample.
type See<'a> = dyn FnMut(usize, Sample) -> Result<(), ApiError> + Send + 'a;

/// How far one series has been read.
struct Progress {
    position: usize,
    query: Query,
    /// The last samples before the range, the nearest first. `None` once they are shown.
    before: Option<VecDeque<Sample>>,
    after: Vec<Sample>,
    shown: Shown,
}

impl SampleReader<'_> {
    /// Shows `see` what [`each`](Self::each) would show for each query. The queries have one range and one site.
    pub(in crate::read) async fn each_of_many(
        &mut self,
        source: &dyn Source,
        queries: &[Query],
        context: Context,
        see: &mut See<'_>,
    ) -> Result<(), ApiError> {
        let begin = |(position, query): (usize, &Query)| Progress {
            position,
            query: context.query(query),
            before: Some(VecDeque::new()),
            after: Vec::new(),
            shown: Shown::default(),
        };
        let mut waiting = Vec::from_iter(queries.iter().enumerate().map(begin));
        // Amounts and counters need different remains of deleted readings.
        while let Some(form) = waiting.first().map(|series| series.query.form.clone()) {
            let alike = Vec::from_iter(waiting.extract_if(.., |series| series.query.form == form));
            self.scan(source, alike, context, see).await?;
        }
        Ok(())
    }

    async fn scan(
        &mut self,
        source: &dyn Source,
        all: Vec<Progress>,
        context: Context,
        see: &mut See<'_>,
    ) -> Result<(), ApiError> {
        let Some(like) = all.first().map(|series| series.query.clone()) else { return Ok(()) };
        let meter = like.meter.part();
        meter.add(all.len() * 2 * NEAR_MAX * size_of::<Sample>())?;
        let devices = BTreeSet::from_iter(all.iter().map(|series| series.query.device().to_owned()));
        let metrics = BTreeSet::from_iter(all.iter().map(|series| series.query.metric().to_owned()));
        let name_of = |query: &Query| (query.device().to_owned(), query.metric().to_owned());
        let mut all = BTreeMap::from_iter(all.into_iter().map(|series| (name_of(&series.query), series)));
        let wide = Query {
            metrics: metrics.into_iter().collect(),
            start: like.start.saturating_sub(MARGIN),
            end: like.end.saturating_add(MARGIN),
            ..like.with_devices(Selection::each_of(devices.into_iter().collect()), Vec::new())
        };
        let mut scan = Scan::new(source, wide);
        while let Some((page, _charged)) = scan.next().await? {
            self.warnings.add(page.warnings);
            Summarized::join(&mut self.summarized, page.summarized);
            for readings in page.blocks.into_iter().map(|block| block.readings) {
                if let Some(series) = all.get_mut(&(readings.device_id, readings.metric)) {
                    self.take(series, readings.samples, context, see).await?;
                }
            }
        }
        for mut series in all.into_values() {
            self.show_before(&mut series, Some(Edge::default()), context, see).await?;
            for sample in self.after(&series.query, context, &series.shown, series.after).await? {
                see(series.position, sample)?;
            }
        }
        Ok(())
    }

    async fn take(
        &mut self,
        series: &mut Progress,
        mut samples: Vec<Sample>,
        context: Context,
        see: &mut See<'_>,
    ) -> Result<(), ApiError> {
        let later = samples.split_off(samples.partition_point(|sample| sample.time < series.query.end));
        let within = samples.split_off(samples.partition_point(|sample| sample.time < series.query.start));
        if let Some(before) = &mut series.before {
            samples.into_iter().for_each(|sample| before.push_front(sample));
            before.truncate(NEAR_MAX);
            before.shrink_to(NEAR_MAX);
        }
        if !within.is_empty() {
            let first = Some(Edge::first_of(&within)).filter(|first| first.is_full() || !later.is_empty());
            self.show_before(series, first, context, see).await?;
        }
        for sample in within {
            see(series.position, series.shown.note(sample, context))?;
        }
        series.after.extend(later.into_iter().take(NEAR_MAX - series.after.len()));
        Ok(())
    }

    async fn show_before(
        &mut self,
        series: &mut Progress,
        first: Option<Edge>,
        context: Context,
        see: &mut See<'_>,
    ) -> Result<(), ApiError> {
        let Some(near) = series.before.take() else { return Ok(()) };
        for sample in self.before(&series.query, context, first, near.into()).await? {
            see(series.position, series.shown.note(sample, context))?;
        }
        Ok(())
    }
}
