//! Reads many series at once, as pages of blocks in order of time.
//!
//! A scan is a [`Query`] for many devices and any number of metrics, in any form but steps. Each page is one search of each
//! journal, and has all readings before the time at which the next one begins. So a scan needs the memory of one page,
//! holds no snapshot in between, and does no work once its reader stops asking.

use std::collections::BTreeMap;

use millpond_core::{map::FixedMap, readings::Run, time::Timestamp};
use serde::{Deserialize, Serialize};

use crate::{
    ApiError, Coarse, Form, Notes, PartialResult, Query, QueryAnswer, Summarized, answer_for, combine,
    points::{FirstPoints, Item},
    read::{PAGE_BYTES, Source},
    warnings::Warnings,
};

/// The memory of a series in a page, without its points.
const SERIES_BYTES: usize = 400;

/// The pages of a scan.
pub struct Scan<'a> {
    source: &'a dyn Source,
    /// The query for the next page.
    rest: Option<Query>,
}

#[derive(Debug, Default)]
pub struct Page {
    /// By site, device and metric.
    pub blocks: Vec<Block>,
    /// The page has all readings before this time. `None` for the last page.
    pub next: Option<Timestamp>,
    pub summarized: Vec<Summarized>,
    pub warnings: Warnings,
}

/// The readings of one series in a page. Points with different units are in different blocks.
#[derive(Debug)]
pub struct Block {
    pub site: String,
    /// Empty when the readings have none, and for samples and whole events.
    pub unit: String,
    pub readings: QueryAnswer,
}

/// The result of a scan from some journals.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Blocks {
    pub(crate) series: Vec<(SeriesKey, PartialResult)>,
    /// They are complete only before this time.
    next: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct SeriesKey {
    pub device: String,
    pub metric: String,
    pub unit: String,
}

/// Numbers the series that a search meets.
#[derive(Default)]
pub(crate) struct SeriesNumbers {
    keys: Vec<SeriesKey>,
    by_device: FixedMap<String, Vec<u32>>,
}

impl<'a> Scan<'a> {
    pub fn new(source: &'a dyn Source, query: Query) -> Scan<'a> {
        Scan { source, rest: Some(query) }
    }

    /// The next page, with the meter that is charged for it.
    ///
    /// # Errors
    /// When a search fails or exceeds its budget.
    pub async fn next(&mut self) -> Result<Option<(Page, crate::budget::Meter)>, ApiError> {
        let Some(query) = self.rest.take() else { return Ok(None) };
        let meter = query.meter.part();
        let page_bytes = query.page_bytes.or(Some(PAGE_BYTES));
        let of_page = Query { page_bytes, limit: usize::MAX, meter: meter.clone(), ..query.clone() };
        let page = self.source.scan(of_page).await?;
        if page.next.is_some_and(|next| next <= query.start) {
            return Err(ApiError::Failed("a node has returned a page that ends before it begins".into()));
        }
        self.rest = page.next.map(|start| Query { start, ..query });
        Ok(Some((page, meter)))
    }
}

impl Page {
    /// Merges the results of sites. The page ends where that of any site does.
    pub fn of_sites(query: &Query, found: Vec<(String, PartialResult)>) -> Page {
        let mut coarse = Notes::from(Coarse::new());
        let mut by_site = BTreeMap::new();
        for (site, found) in found {
            let (found, notes) = found.split();
            coarse.add(notes);
            if let PartialResult::Blocks(blocks) = found {
                by_site.insert(site, blocks);
            }
        }
        let next = by_site.values().filter_map(|blocks| blocks.next).min();
        let mut page = Page { next: next.map(Timestamp), summarized: Summarized::of(coarse.coarse), ..Page::default() };
        for (site, blocks) in by_site {
            let mut series = blocks.series;
            series.sort_by(|(a, _), (b, _)| a.cmp(b));
            for (key, found) in series {
                let mut readings = answer_for(query, &key.device, &key.metric, ending_at(found, next));
                page.warnings.add(std::mem::take(&mut readings.warnings));
                if !readings.points.is_empty() || !readings.samples.is_empty() {
                    page.blocks.push(Block { site: site.clone(), unit: key.unit, readings });
                }
            }
        }
        if query.form == Form::Newest {
            page.drop_older_units();
        }
        page
    }

    /// Journals can have the newest value of a series in different units.
    fn drop_older_units(&mut self) {
        self.blocks.dedup_by(|other, kept| {
            let is_same = (&other.site, &other.readings.device_id, &other.readings.metric)
                == (&kept.site, &kept.readings.device_id, &kept.readings.metric);
            if is_same && other.last_ms() > kept.last_ms() {
                std::mem::swap(other, kept);
            }
            is_same
        });
    }
}

impl Block {
    /// The time of the last point, in epoch milliseconds.
    pub fn last_ms(&self) -> Option<f64> {
        self.readings.points.last().map(|(ms, _)| *ms)
    }
}

impl Blocks {
    pub(crate) fn of<V: Item>(points: FirstPoints<V>, numbers: SeriesNumbers) -> Blocks {
        let (mut results, next) = points.finish_each();
        let series = (0..).zip(numbers.keys).filter_map(|(number, key)| Some((key, results.remove(&number)?)));
        Blocks { series: series.collect(), next }
    }

    pub(crate) fn join(self, more: Blocks, is_one_journal: bool) -> Blocks {
        let mut series = BTreeMap::from_iter(self.series);
        for (key, more) in more.series {
            match series.get_mut(&key) {
                Some(found) => combine(found, more, is_one_journal),
                None => drop(series.insert(key, more)),
            }
        }
        Blocks { series: series.into_iter().collect(), next: self.next.into_iter().chain(more.next).min() }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.series.iter().map(|(_, found)| SERIES_BYTES + found.bytes()).sum()
    }
}

impl SeriesNumbers {
    pub(crate) fn of_run(&mut self, run: &Run<'_>) -> u32 {
        self.of(run.device, run.metric, run.unit)
    }

    pub(crate) fn of(&mut self, device: &str, metric: &str, unit: &str) -> u32 {
        // A search reads one metric after the other, so the last series of a device is the likeliest.
        let mut known = self.by_device.get(device).into_iter().flatten().rev();
        let is_it = |key: &SeriesKey| key.metric == metric && key.unit == unit;
        if let Some(number) = known.find(|number| is_it(&self.keys[**number as usize])) {
            return *number;
        }
        let number = self.keys.len() as u32;
        self.keys.push(SeriesKey { device: device.to_owned(), metric: metric.to_owned(), unit: unit.to_owned() });
        self.by_device.entry(device.to_owned()).or_default().push(number);
        number
    }
}

/// Marks the result of a series as complete only before `next`.
fn ending_at(found: PartialResult, next: Option<i64>) -> PartialResult {
    let (found, notes) = found.split();
    let found = match found {
        PartialResult::Points(points) => PartialResult::of_points(points, next),
        PartialResult::Samples(page) => PartialResult::Samples(crate::SamplePage { next, ..page }),
        other => other,
    };
    found.with(notes)
}

#[cfg(test)]
mod tests {
    use millpond_core::readings::Values;
    use proptest::prelude::*;

    use super::*;
    use crate::{Collector, join, series::Selection};

    /// Journal, device, metric and time in ms.
    type Reading = (usize, usize, usize, i64);

    const NAMES: [&str; 3] = ["a", "b", "c"];

    fn page(readings: &[Reading], query: &Query) -> Page {
        let mut all = Collector::new(query).unwrap().finish();
        for journal in 0..2 {
            let mut collector = Collector::new(query).unwrap();
            for (_, device, metric, ms) in readings.iter().filter(|reading| reading.0 == journal) {
                let times = &[Timestamp::from_millis(*ms).0];
                let values = Values::I64(&[journal as i64]);
                let run = Run {
                    device: NAMES[*device],
                    metric: NAMES[*metric],
                    unit: "",
                    times,
                    values,
                    marks: &[],
                    order: 0,
                };
                collector.add(&run).unwrap();
            }
            join(&mut all, collector.finish());
        }
        Page::of_sites(query, vec![("mill".to_owned(), all)])
    }

    proptest! {
        #[test]
        fn the_pages_have_each_wanted_reading_once_in_order_of_time(
            readings in prop::collection::vec((0..2usize, 0..3usize, 0..3usize, 0..40i64), 0..120),
            page_bytes in 1..3000usize,
        ) {
            let devices = Selection { devices: vec!["a".into(), "c".into()], ..Selection::default() };
            let mut query = Query {
                metrics: vec!["a".into(), "b".into()],
                end: Timestamp::MAX,
                limit: usize::MAX,
                page_bytes: Some(page_bytes),
                ..Query::default().with_devices(devices, Vec::new())
            };
            let mut found = Vec::new();
            loop {
                let Page { blocks, next, .. } = page(&readings, &query);
                for QueryAnswer { device_id, metric, points, .. } in blocks.into_iter().map(|block| block.readings) {
                    for (ms, _) in points {
                        let time = Timestamp::from_millis(ms as i64);
                        prop_assert!((query.start..next.unwrap_or(Timestamp::MAX)).contains(&time));
                        found.push((device_id.clone(), metric.clone(), ms as i64));
                    }
                }
                let Some(next) = next else { break };
                query.start = next;
            }
            let wanted = readings.iter().filter(|(_, device, metric, _)| *device != 1 && *metric != 2);
            let mut expected =
                Vec::from_iter(wanted.map(|(_, device, metric, ms)| (NAMES[*device].into(), NAMES[*metric].into(), *ms)));
            expected.sort();
            found.sort();
            prop_assert_eq!(found, expected);
        }
    }
}
