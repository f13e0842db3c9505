//! Answers a query in one pass over the files, for any number of devices.
//!
//! The manifest list selects manifests, these select files, their footers select rows (`fetch.rs`), and these go to the same [`Collector`] as the
//! events of a journal (`feed.rs`). Files are read in order of time, a few row groups at once, until a page is full.
//!
//! Values of equal time are in the order of their journals, and within a journal in that of their records. Where that
//! matters, each journal has a collector, as at a site. The columns with source and record are read only for rows whose
//! order does not follow from the footer and the spans.

mod feed;
mod fetch;

use std::{cmp::Reverse, collections::BTreeMap, ops::Range, sync::Arc, task::Poll};

use futures_util::future::try_join_all;
use millpond_core::ranges::RangeSet;
use millpond_query::{ApiError, Collector, Form, PartialResult, Query};

use self::fetch::Group;
use crate::{
    Commit, File, MetricOf, Names, Period, Source,
    file::{at_places, first_places},
    group::is_any_within,
    lake::Lake,
};

/// Number of footers or row groups that are fetched at once. A remote store responds slowly, but handles many requests
/// concurrently.
pub(crate) const AHEAD: usize = 8;
/// No further row group is fetched along with so many bytes.
const AHEAD_BYTES: usize = 2 << 20;
/// With more sources in a file, reading its records costs less than comparing them with those of the other files.
const COMPARED_SPANS_MAX: usize = 64;
/// Other tasks get a turn after so many rows.
const TURN_ROWS: usize = 128 << 10;

/// The results by [store](Source::store). `None` stands for all stores, if the order of values does not matter.
pub type Found = BTreeMap<Option<Source>, PartialResult>;

/// A query that is running.
struct Search<'a> {
    query: &'a Query,
    site: Option<&'a str>,
    /// The first is for all stores.
    collectors: Vec<Collector>,
    places: BTreeMap<Source, usize>,
    /// The times that are still needed.
    range: Range<i64>,
}

/// A file with wanted devices.
struct Selected<'f> {
    file: &'f File,
    /// The indexes of the metrics that they have in it.
    metrics: RangeSet,
}

impl Lake {
    /// Searches the events of a tenant, or of one of its sites.
    ///
    /// # Errors
    /// When the query is contradictory or exceeds its limits, the store cannot be read, or something in it is damaged.
    pub async fn search(
        &self,
        commit: &Commit,
        tenant: &str,
        site: Option<&str>,
        query: &Query,
    ) -> Result<Found, ApiError> {
        let all = Collector::new(query)?;
        let mut search = Search { query, site, range: all.range(), collectors: vec![all], places: BTreeMap::new() };
        for period in search.in_turn(commit.periods(Some(tenant))) {
            if search.needs_period(&period) {
                let files = self.files(&period).await?;
                self.read_files(&mut search, &files).await?;
            }
        }
        Ok(search.finish())
    }

    async fn read_files(&self, search: &mut Search<'_>, files: &[Arc<File>]) -> Result<(), ApiError> {
        let selected = search.select(files);
        let files = Vec::from_iter(selected.iter().map(|selected| selected.file));
        let days: BTreeMap<i32, &[&File]> =
            files.chunk_by(|a, b| a.day == b.day).map(|day| (day[0].day, day)).collect();
        let mut unread = selected.iter();
        loop {
            let next: Vec<&Selected<'_>> =
                unread.by_ref().filter(|selected| search.needs(selected)).take(AHEAD).collect();
            if next.is_empty() {
                return Ok(());
            }
            let footers = try_join_all(next.iter().map(|selected| self.footer(selected.file))).await?;
            let mut groups = Vec::new();
            for (Selected { file, metrics }, footer) in next.into_iter().zip(&footers) {
                let is_interleaved =
                    search.query.is_ordered() && days[&file.day].iter().any(|other| interleave(file, other));
                let of_file = search.in_turn(Vec::from_iter(0..footer.groups()));
                groups.extend(of_file.into_iter().map(|number| Group {
                    file,
                    footer,
                    metrics,
                    number,
                    is_interleaved,
                }));
            }
            self.read_groups(search, groups).await?;
        }
    }

    async fn read_groups(&self, search: &mut Search<'_>, groups: Vec<Group<'_>>) -> Result<(), ApiError> {
        let (mut groups, mut memory, mut rows) = (groups.into_iter(), search.query.meter.part().gauge(), 0);
        while groups.len() > 0 {
            let (mut fetches, mut bytes) = (Vec::new(), 0);
            while fetches.len() < AHEAD
                && bytes < AHEAD_BYTES
                && let Some(group) = groups.next()
            {
                if let Some(metrics) = group.needed_columns(search) {
                    bytes += group.bytes(&metrics);
                    fetches.push(group.fetch(self, search, metrics));
                }
            }
            let fetched = try_join_all(fetches).await?;
            memory.reach(fetched.iter().flat_map(|of| &of.pieces.pieces).map(|(_, bytes)| bytes.len()).sum())?;
            for fetched in fetched {
                rows += fetched.rows();
                fetched.feed(search)?;
                if rows >= TURN_ROWS {
                    rows = 0;
                    yield_now().await;
                }
            }
        }
        Ok(())
    }
}

impl Search<'_> {
    /// The files that can have a part of the result, in the order in which they are read.
    fn select<'f>(&self, files: &'f [Arc<File>]) -> Vec<Selected<'f>> {
        // The files of a manifest share their list of devices.
        let mut wanted = BTreeMap::<*const Arc<str>, Vec<u64>>::new();
        let mut has_a_device = |Names { all, places }: &Names| {
            let find = || (0..).zip(all.iter()).filter(|(_, name)| self.wants(name)).map(|(place, _)| place).collect();
            let wanted = wanted.entry(all.as_ptr()).or_insert_with(find);
            let next = |first: u64| wanted.get(wanted.partition_point(|place| *place < first));
            places.iter().any(|(first, last)| next(first).is_some_and(|place| *place <= last))
        };
        let is_wanted = |file: &&File| {
            self.reaches((file.min_time.0, file.max_time.0))
                && self.wants_any((file.min_device.as_bytes(), file.max_device.as_bytes()))
                && file.devices.as_ref().is_none_or(&mut has_a_device)
                && file.spans.as_ref().is_none_or(|spans| spans.iter().any(|span| self.is_of_site(&span.source)))
        };
        let mut files: Vec<&File> = files.iter().map(|file| &**file).filter(is_wanted).collect();
        match self.is_reversed() {
            true => files.sort_by_key(|file| Reverse(file.max_time)),
            false => files.sort_by_key(|file| file.min_time),
        }
        files.into_iter().map(|file| Selected { file, metrics: self.metrics_in(file) }).collect()
    }

    fn metrics_in(&self, file: &File) -> RangeSet {
        let Some(names) = file.devices.as_ref().filter(|_| !file.kinds.is_empty()) else {
            return first_places(file.metrics.len());
        };
        let names = Vec::from_iter(names.iter());
        let wanted = file.kinds.iter().filter(|kind| at_places(&names, &kind.devices).any(|name| self.wants(name)));
        wanted.flat_map(|kind| kind.metrics.iter()).collect()
    }

    fn needs_period(&self, period: &Period) -> bool {
        let times = period.times();
        self.reaches(times)
            && self.site.is_none_or(|site| period.may_have_site(site))
            && period.metrics().any(|metric| self.needs_metric(metric, times.1))
    }

    fn needs(&self, Selected { file, metrics }: &Selected<'_>) -> bool {
        let is_needed = |metric| self.needs_metric(metric, file.max_time.0);
        self.reaches((file.min_time.0, file.max_time.0))
            && (self.is_of_events() || at_places(&file.metrics, metrics).any(is_needed))
            && (self.query.form != Form::Newest || !self.query.is_scan() || self.has_newer(file))
    }

    fn is_of_events(&self) -> bool {
        self.query.form == Form::Events
    }

    /// Whether values of a metric up to the time `last` can change the result.
    fn needs_metric(&self, metric: &MetricOf, last: i64) -> bool {
        match (&self.query.form, self.devices()) {
            (Form::Newest, Some(devices)) => devices.iter().any(|device| self.may_be_newest(device, metric, last)),
            _ => self.query.is_of_all_metrics() || self.query.metrics.contains(&metric.name),
        }
    }

    fn may_be_newest(&self, device: &str, metric: &MetricOf, last: i64) -> bool {
        self.collectors.iter().all(|found| found.may_be_newest(device, &metric.name, last))
    }

    /// Whether a file can have a newer value of one of its own series.
    fn has_newer(&self, file: &File) -> bool {
        let Some(names) = file.devices.as_ref().filter(|_| !file.kinds.is_empty()) else { return true };
        let names = Vec::from_iter(names.iter());
        file.kinds.iter().any(|kind| {
            let has_newer = |device: &str| {
                at_places(&file.metrics, &kind.metrics)
                    .any(|metric| self.may_be_newest(device, metric, file.max_time.0))
            };
            at_places(&names, &kind.devices).any(|device| self.wants(device) && has_newer(device))
        })
    }

    fn reaches(&self, (first, last): (i64, i64)) -> bool {
        first < self.range.end && last >= self.range.start
    }

    fn wants(&self, device: &str) -> bool {
        self.collectors[0].wants(device)
    }

    /// The sorted names of the devices, if the query lists them.
    fn devices(&self) -> Option<&[String]> {
        self.collectors[0].devices()
    }

    fn wants_any(&self, bounds: (&[u8], &[u8])) -> bool {
        self.devices().is_none_or(|devices| is_any_within(devices, bounds))
    }

    fn is_of_site(&self, source: &Source) -> bool {
        self.site.is_none_or(|site| *site == *source.site)
    }

    fn is_reversed(&self) -> bool {
        self.query.aggregation().is_none() && (self.query.newest_first || self.query.form == Form::Newest)
    }

    /// Puts parts that are in order of time into the order in which they are read.
    fn in_turn<T>(&self, mut parts: Vec<T>) -> Vec<T> {
        if self.is_reversed() {
            parts.reverse();
        }
        parts
    }

    /// The index of the collector for the events of a source.
    fn place_of(&mut self, source: Option<&Source>) -> Result<usize, ApiError> {
        let has_its_own = |source: &&Source| {
            self.query.is_ordered() || self.query.is_by_site || self.query.overlay.has_site(&source.site)
        };
        let Some(source) = source.filter(has_its_own) else { return Ok(0) };
        let place = *self.places.entry(source.store()).or_insert(self.collectors.len());
        if place == self.collectors.len() {
            let overlay = self.query.overlay.of_site(&source.site);
            self.collectors.push(Collector::new(&Query { overlay, ..self.query.clone() })?);
        }
        Ok(place)
    }

    /// The result ends where the page of any store does.
    fn narrow(&mut self, place: usize) {
        let range = self.collectors[place].range();
        self.range.start = self.range.start.max(range.start);
        self.range.end = self.range.end.min(range.end);
    }

    fn finish(self) -> Found {
        let mut stores = vec![None; self.collectors.len()];
        self.places.into_iter().for_each(|(store, place)| stores[place] = Some(store));
        stores.into_iter().zip(self.collectors.into_iter().map(Collector::finish)).collect()
    }
}

/// Whether two files can have values of equal time from one store, without one of them having only earlier records.
fn interleave(a: &File, b: &File) -> bool {
    if std::ptr::eq(a, b) || a.max_time < b.min_time || b.max_time < a.min_time {
        return false;
    }
    let (Some(a), Some(b)) = (&a.spans, &b.spans) else { return true };
    if a.len().max(b.len()) > COMPARED_SPANS_MAX {
        return true;
    }
    let mut pairs = a.iter().flat_map(|a| b.iter().map(move |b| (a, b)));
    pairs.any(|(a, b)| a.source.origin == b.source.origin && a.first <= b.last && b.first <= a.last)
}

async fn yield_now() {
    let mut has_yielded = false;
    let poll = std::future::poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    });
    poll.await;
}
