//! The table `hours`: what queries in steps of an hour give, after corrections. Hours begin when the plant's clocks show a
//! whole one. A part has those that begin in one day of UTC.

use std::{collections::BTreeMap, ops::Range};

use millpond_core::{
    ids::device_hash,
    plant::clock::{Clock, Date},
    record::Class,
    signal::{Kind, Meaning},
    time::{Span, Timestamp},
};
use millpond_plant::ledger::REACH;
use millpond_query::{
    ApiError, Form, Query, QueryAggregate,
    budget::Meter,
    historian::{Grid, Length, Origin, Statistic, Steps, time_of},
    read::{Devices, Plan, SeriesOfScan, fold_each},
    series::Selection,
    tables::{Cell, HOUR, Part, PartQuery, Purpose, Row, Table, mix},
    warnings::{Listed, Warnings},
};

use super::{
    Site,
    devices::{AT_ONCE, described, sent_by},
    push, text,
};

/// The columns that journals and the archive compute.
const AGGREGATES: [(&str, QueryAggregate); 7] = [
    ("count", QueryAggregate::Count),
    ("sum", QueryAggregate::Sum),
    ("mean", QueryAggregate::Mean),
    ("min", QueryAggregate::Min),
    ("max", QueryAggregate::Max),
    ("first", QueryAggregate::First),
    ("last", QueryAggregate::Last),
];
/// One scan folds so many series.
const FOLDED_AT_ONCE: usize = 2000;
/// Without an archive, nothing says which days have got late events. So each is computed again after so many days.
const RENEWED_AFTER: i32 = 7;

/// What a device has of a metric.
struct Track {
    unit: Option<String>,
    meaning: Meaning,
    hours: BTreeMap<Timestamp, Hour>,
}

#[derive(Default)]
struct Hour {
    cells: Vec<(&'static str, Cell)>,
    doubts: String,
}

pub(super) async fn parts(site: &Site<'_>, asked: &PartQuery) -> Result<Listed<Part>, ApiError> {
    let now = site.node.plane.env.wall();
    let today = Date::in_utc(now);
    let range = asked.range.start.max(now.saturating_sub(REACH))..asked.range.end.min(now);
    let mut warnings = Warnings::default();
    let mut oldest = None;
    let days = match site.cloud().filter(|_| asked.purpose != Purpose::Read) {
        Some(cloud) => cloud.archived_days(Class::Raw, site.name, &range).await?,
        None => {
            oldest = first_date(site, Date::in_utc(range.start).midnight()..range.end, &mut warnings).await?;
            let dates = oldest.into_iter().flat_map(|first| first.0..=Date::in_utc(range.end).0).map(Date);
            let age = |date: Date| today.0 - date.0;
            let renewals = |date: Date| {
                if age(date) <= RENEWED_AFTER { age(date) } else { age(date) / RENEWED_AFTER + RENEWED_AFTER }
            };
            dates.map(|date| (date, renewals(date) as u64)).collect()
        }
    };
    let corrections = Corrections::of(site);
    let part = |(date, content): (Date, u64)| {
        // A counter's next reading, and most late events, come within this time.
        let is_changing = date >= Date::in_utc(now.saturating_sub(Span(2 * HOUR.0)));
        let content = if is_changing && asked.purpose == Purpose::Follow { 0 } else { content };
        let hour = if is_changing { now.0.div_euclid(HOUR.0) as u64 } else { 0 };
        let version = mix(mix(content, hour), corrections.version_of(date));
        Part { is_whole: oldest != Some(date), ..site.part(date.to_string(), date, version) }
    };
    Ok(Listed { items: days.into_iter().map(part).collect(), warnings })
}

/// What can change the hours of a site without new events.
struct Corrections {
    /// The times of each correction in force, and its hash.
    ranges: Vec<(Range<Timestamp>, u64)>,
    meanings: u64,
}

impl Corrections {
    fn of(site: &Site<'_>) -> Corrections {
        let rows = &site.node.plane.site.rows;
        // The zone decides the borders of the hours, and their days.
        let mut meanings = device_hash(&site.clock().zone_name().unwrap_or_default());
        for row in rows.catalog().of(site.stored_as).iter().flat_map(|known| known.rows().values()) {
            let metrics = row.content.description.as_ref().map(|of| &of.metrics).filter(|metrics| !metrics.is_empty());
            meanings ^= metrics.map_or(0, |metrics| device_hash(&format!("{:?} {metrics:?}", row.subject)));
        }
        let books = rows.corrections();
        let in_force = books.of(site.stored_as).all().filter(|(_, undone)| undone.is_none());
        let erased = books.of(site.stored_as).forgotten().iter().map(|stone| {
            let end = stone.ahead.last().map_or(stone.until, |(_, last)| stone.until.max(*last));
            (Timestamp::MIN..end, mix(device_hash(&stone.device), stone.version()))
        });
        Corrections {
            ranges: in_force.map(|(made, _)| (made.start..made.end, device_hash(&made.id))).chain(erased).collect(),
            meanings,
        }
    }

    /// A counter's step can reach into the days around a correction.
    fn version_of(&self, date: Date) -> u64 {
        let around = date.plus(-1).midnight()..date.plus(2).midnight();
        let touching = self.ranges.iter().filter(|(range, _)| range.start < around.end && around.start < range.end);
        touching.fold(self.meanings, |version, (_, hash)| version.wrapping_add(*hash))
    }
}

async fn first_date(
    site: &Site<'_>,
    range: Range<Timestamp>,
    warnings: &mut Warnings,
) -> Result<Option<Date>, ApiError> {
    let names = site.node.source.device_names(&site.scope).await?.noting(warnings);
    if names.is_empty() || range.is_empty() {
        return Ok(None);
    }
    // The smallest page has only the earliest events.
    let query = Query {
        form: Form::Events,
        limit: usize::MAX,
        page_bytes: Some(1),
        ..site.query(names, range, &Meter::default())
    };
    let page = site.node.source.scan(query).await?;
    let firsts = page.blocks.iter().filter_map(|block| block.readings.points.first());
    Ok(firsts.map(|(ms, _)| Date::in_utc(time_of(*ms))).min())
}

/// By metric and device.
type Tracks = BTreeMap<String, BTreeMap<String, Track>>;

pub(super) async fn rows(site: &Site<'_>, date: Date, meter: &Meter) -> Result<Listed<Row>, ApiError> {
    let clock = site.clock();
    let steps = hours_of(date, &clock, site.node.plane.env.wall());
    let Listed { items: devices, mut warnings } = described(site).await?;
    if steps.start >= steps.end {
        return Ok(Listed { items: Vec::new(), warnings });
    }
    let mut sent = sent_by(site, &devices, steps.start..steps.end, meter, &mut warnings).await?;
    let mut tracks = Tracks::new();
    for (device, description) in &devices {
        for (metric, sent) in sent.remove(device).unwrap_or_default() {
            let track = Track { unit: sent.unit, meaning: description.meaning(&metric), hours: BTreeMap::new() };
            if track.counts() || !sent.is_text {
                tracks.entry(metric).or_default().insert(device.clone(), track);
            }
        }
    }
    let mut lacks = BTreeMap::<String, Warnings>::new();
    for (metric, of_metric) in &mut tracks {
        lacks.insert(metric.clone(), aggregate(site, metric, &steps, of_metric, meter).await?);
    }
    warnings.add(fold(site, Steps { statistic: Statistic::Increase, ..steps.clone() }, &mut tracks, meter).await?);
    warnings.add(fold(site, steps, &mut tracks, meter).await?);
    let mut rows = Vec::new();
    for (metric, of_metric) in tracks {
        let lacks = lacks.remove(&metric).unwrap_or_default();
        for (device, track) in of_metric {
            for (start, Hour { cells, doubts }) in track.hours {
                let lack = lacks.iter().find(|lack| lack.touches([start, start.saturating_add(HOUR)]));
                let doubts = Vec::from_iter(
                    lack.map(|lack| &*lack.message).into_iter().chain(Some(&*doubts).filter(|of| !of.is_empty())),
                );
                let head = [
                    ("site", site.name.into()),
                    ("device", device.as_str().into()),
                    ("metric", metric.as_str().into()),
                    ("start_time", start.into()),
                    ("date", date.into()),
                    ("month", date.month().into()),
                    ("unit", track.unit.clone().into()),
                    ("count", 0.into()),
                    ("doubts", text(&doubts.join("; "))),
                    ("plant_date", clock.date(start).into()),
                    ("plant_month", clock.date(start).month().into()),
                ];
                push(&mut rows, Table::Hours.definition().row(head.into_iter().chain(cells)), meter)?;
            }
        }
        warnings.add(lacks);
    }
    Ok(Listed { items: rows, warnings })
}

/// The finished hours of the plant that begin in a day of UTC.
fn hours_of(date: Date, clock: &Clock, now: Timestamp) -> Steps {
    let delay = Span::from_secs(i64::from(-clock.offset_s(date.midnight())).rem_euclid(3600));
    let start = date.midnight().saturating_add(delay);
    let finished = Timestamp(now.0 - now.since(start).0.rem_euclid(HOUR.0));
    let grid = match delay {
        Span::ZERO => Grid::of_epoch(HOUR),
        _ => Grid::local(Length::Span(HOUR), clock.zone().clone(), Origin::Start, start),
    };
    let end = date.plus(1).midnight().saturating_add(delay).min(finished);
    Steps { grid, start, end, statistic: Statistic::TimeMean, interpolation: Default::default(), gap_max: None, now }
}

/// Adds the columns that journals and the archive compute, and returns what they lack.
async fn aggregate(
    site: &Site<'_>,
    metric: &str,
    hours: &Steps,
    tracks: &mut BTreeMap<String, Track>,
    meter: &Meter,
) -> Result<Warnings, ApiError> {
    let mut lacks = Warnings::default();
    for some in Vec::from_iter(tracks.keys().cloned()).chunks(5 * AT_ONCE) {
        for (column, aggregate) in AGGREGATES {
            let query = site.query(Vec::new(), hours.start..hours.end, meter).with_metric(metric);
            let steps = Steps { statistic: Statistic::Plain(aggregate), ..hours.clone() };
            let plan = Plan::of_steps(site.node.source.clone(), query, steps);
            let Listed { items, warnings } =
                plan.read_numbers(&Devices::Many(Selection::each_of(some.to_vec()))).await?;
            lacks.add(warnings.into_iter().filter(|warning| warning.doubt.is_none() || warning.is_of_clock()));
            // A name with a star selects other devices too.
            for series in items.into_iter().filter(|series| some.binary_search(&series.name).is_ok()) {
                let Some(track) = tracks.get_mut(&series.name) else { continue };
                for (ms, value) in series.points.iter().filter_map(|(ms, value)| Some((*ms, value.as_f64()?))) {
                    let cell = if aggregate == QueryAggregate::Count { (value as i64).into() } else { value.into() };
                    track.hours.entry(time_of(ms)).or_default().cells.push((column, cell));
                }
            }
        }
    }
    Ok(lacks)
}

/// Adds the increase of each counter, or the mean over time of each other series. Returns what they lack.
async fn fold(site: &Site<'_>, steps: Steps, tracks: &mut Tracks, meter: &Meter) -> Result<Warnings, ApiError> {
    let is_increase = steps.statistic == Statistic::Increase;
    let mut wanted = Vec::new();
    for (metric, of_metric) in tracks {
        let alike = of_metric.iter_mut().filter(|(_, track)| track.counts() == is_increase);
        wanted.extend(alike.map(|(device, track)| (metric, device, track)));
    }
    // A scan reads each of its metrics for each of its devices.
    wanted.sort_by_key(|(metric, device, _)| (*device, *metric));
    let mut lacks = Warnings::default();
    for some in wanted.chunks_mut(FOLDED_AT_ONCE) {
        let series = some.iter().map(|(metric, device, track)| SeriesOfScan { device, metric, meaning: track.meaning });
        let query = site.query(Vec::new(), steps.start..steps.end, meter);
        let Listed { items, warnings } = fold_each(&*site.node.source, &query, &steps, &Vec::from_iter(series)).await?;
        lacks.add(warnings.into_iter().filter(|warning| warning.doubt.is_none()));
        for ((.., track), folded) in some.iter_mut().zip(items) {
            for (start, value) in folded.points.iter().filter_map(|(start, value)| Some((*start, value.as_f64()?))) {
                if is_increase {
                    let hour = track.hours.entry(start).or_default();
                    hour.cells.push(("increase", value.into()));
                    hour.doubts = folded.certainties.get(&start).map(|of| of.doubts.names()).unwrap_or_default();
                } else if let Some(hour) = track.hours.get_mut(&start) {
                    hour.cells.push(("time_mean", value.into()));
                }
            }
        }
    }
    Ok(lacks)
}

impl Track {
    fn counts(&self) -> bool {
        self.meaning.kind.is_some_and(Kind::counts)
    }
}
