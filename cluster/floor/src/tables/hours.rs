//! The table `hours`: what queries in steps of an hour give, after corrections. A part has the whole hours of one day of UTC.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use millpond_core::{
    correction::Adjustments,
    description::Description,
    ids::device_hash,
    limits::QUERY_POINTS_MAX,
    plant::clock::Date,
    record::Class,
    signal::Kind,
    time::{Span, Timestamp},
};
use millpond_env::Env;
use millpond_macros::boxed_async;
use millpond_plant::ledger::REACH;
use millpond_query::{
    ApiError, Query, QueryAggregate, QueryAnswer, WHOLE_EVENTS,
    budget::Meter,
    historian::{Grid, Statistic, Steps, time_of},
    read::{Devices, PAGE_BYTES, Pages, Plan, Source},
    scope::{DeviceId, Directory, Scope},
    series::{By, Selection, Series, SeriesQuery, TypePatterns},
    tables::{Cell, HOUR, Part, PartQuery, Purpose, Row, Table, mix},
    warnings::{Listed, Warnings},
};

use super::{
    Site, TableSource,
    devices::{described, query_of, sent_by},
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
/// One query is about so many devices.
const AT_ONCE: usize = 1000;
/// Without an archive, nothing says which days have got late events. So each is computed again after so many days.
const RENEWED_AFTER: i32 = 7;

/// What a device has of a metric.
struct Track {
    unit: Option<String>,
    counts: bool,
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
        let mut meanings = 0;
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
    let mut first = None;
    for device in site.node.source.device_names(&site.scope).await?.noting(warnings) {
        let earlier = range.start..first.map_or(range.end, Date::midnight);
        if earlier.is_empty() {
            break;
        }
        let query = Query { limit: 1, ..query_of(site, &device, WHOLE_EVENTS, earlier, &Meter::default()) };
        match site.node.source.query(query).await {
            Err(ApiError::NotFound(_)) => {}
            answer => first = answer?.points.first().map(|(ms, _)| Date::in_utc(time_of(*ms))).or(first),
        }
    }
    Ok(first)
}

pub(super) async fn rows(site: &Site<'_>, date: Date, meter: &Meter) -> Result<Listed<Row>, ApiError> {
    let now = site.node.plane.env.wall();
    let range = date.midnight()..date.plus(1).midnight().min(Timestamp(now.0 - now.0.rem_euclid(HOUR.0)));
    let Listed { items: devices, mut warnings } = described(site).await?;
    // By metric and device.
    let mut metrics = BTreeMap::<String, BTreeMap<&str, Track>>::new();
    for (device, description) in devices.iter().filter(|_| !range.is_empty()) {
        for (metric, sent) in sent_by(site, device, description, range.clone(), meter, &mut warnings).await? {
            let counts = description.meaning(&metric).kind.is_some_and(Kind::counts);
            if counts || !sent.is_text {
                metrics
                    .entry(metric)
                    .or_default()
                    .insert(device, Track { unit: sent.unit, counts, hours: BTreeMap::new() });
            }
        }
    }
    let mut rows = Vec::new();
    for (metric, mut tracks) in metrics {
        let mut lacks = Warnings::default();
        aggregate(site, query_of(site, "", &metric, range.clone(), meter), &mut tracks, &mut lacks).await?;
        for (device, mut track) in tracks {
            if track.counts {
                increase(site, query_of(site, device, &metric, range.clone(), meter), &mut track, &mut lacks).await?;
            }
            for (start, Hour { cells, doubts }) in track.hours {
                let lack = lacks.iter().find(|lack| lack.touches([start, start.saturating_add(HOUR)]));
                let doubts = Vec::from_iter(
                    lack.map(|lack| &*lack.message).into_iter().chain(Some(&*doubts).filter(|of| !of.is_empty())),
                );
                let head = [
                    ("site", site.name.into()),
                    ("device", device.into()),
                    ("metric", metric.as_str().into()),
                    ("start_time", start.into()),
                    ("date", date.into()),
                    ("month", date.month().into()),
                    ("unit", track.unit.clone().into()),
                    ("count", 0.into()),
                    ("doubts", text(&doubts.join("; "))),
                ];
                push(&mut rows, Table::Hours.definition().row(head.into_iter().chain(cells)), meter)?;
            }
        }
        warnings.add(lacks);
    }
    Ok(Listed { items: rows, warnings })
}

async fn aggregate(
    site: &Site<'_>,
    query: Query,
    tracks: &mut BTreeMap<&str, Track>,
    lacks: &mut Warnings,
) -> Result<(), ApiError> {
    let names = Vec::from_iter(tracks.keys().map(|name| (*name).to_owned()));
    for some in names.chunks(AT_ONCE) {
        for (column, aggregate) in AGGREGATES {
            let asked = SeriesQuery {
                selection: Selection { devices: some.to_vec(), by: By::Device, ..Selection::default() },
                query: Query { aggregate: Some(aggregate), step: Some(HOUR), limit: 24, ..query.clone() },
                series_max: usize::MAX,
                values_max: QUERY_POINTS_MAX,
            };
            let Listed { items, warnings } = site.node.source.series(asked).await?;
            lacks.add(warnings.into_iter().filter(|warning| warning.doubt.is_none() || warning.is_of_clock()));
            // A name with a star selects other devices too.
            for Series { name, points, .. } in
                items.into_iter().filter(|series| some.binary_search(&series.name).is_ok())
            {
                let Some(track) = tracks.get_mut(&*name) else { continue };
                for (start, value) in points {
                    let cell = if aggregate == QueryAggregate::Count { (value as i64).into() } else { value.into() };
                    track.hours.entry(Timestamp(start)).or_default().cells.push((column, cell));
                }
            }
        }
    }
    Ok(())
}

async fn increase(site: &Site<'_>, query: Query, track: &mut Track, lacks: &mut Warnings) -> Result<(), ApiError> {
    let steps = Steps {
        grid: Grid::of_epoch(HOUR),
        start: query.start,
        end: query.end,
        statistic: Statistic::Increase,
        interpolation: Default::default(),
        gap_max: None,
        now: site.node.plane.env.wall(),
    };
    let device = Devices::One(query.device_id.clone());
    let plan = Plan {
        source: Arc::new(Readings { source: site.node.source.clone(), env: site.node.plane.env.clone() }),
        query: Query { device_id: String::new(), limit: QUERY_POINTS_MAX, ..query },
        page_bytes: PAGE_BYTES,
        newest_first: false,
        with_previous: false,
        gap_max: None,
        steps: Some(steps),
        fill: None,
        chart: None,
        resumed: None,
    };
    let found = match plan.read(&device).await {
        // It has sent only text.
        Err(ApiError::Invalid(_)) => return Ok(()),
        found => found?,
    };
    let mut warnings = Warnings::default();
    for mut series in found.noting(&mut warnings) {
        while let Some((ms, value)) = series.next().await? {
            let Some(increase) = value.as_f64() else { continue };
            let hour = track.hours.entry(time_of(ms)).or_default();
            hour.cells.push(("increase", increase.into()));
            hour.doubts = series.certainty(ms).map(|certainty| certainty.doubts.names()).unwrap_or_default();
        }
        warnings.add(series.warnings);
    }
    lacks.add(warnings.into_iter().filter(|warning| warning.doubt.is_none()));
    Ok(())
}

/// The node as the source of a plan.
struct Readings {
    source: Arc<dyn TableSource>,
    env: Env,
}

#[boxed_async]
impl Pages for Readings {
    async fn query(&self, query: Query) -> Result<QueryAnswer, ApiError> {
        self.source.query(query).await
    }

    fn adjustments(&self, device: &str, query: &Query) -> Adjustments {
        self.source.adjustments(device, query)
    }
}

#[boxed_async]
impl Source for Readings {
    async fn series(&self, query: SeriesQuery) -> Result<Listed<Series>, ApiError> {
        self.source.series(query).await
    }

    async fn devices(&self, scope: &Scope) -> Result<Listed<String>, ApiError> {
        self.source.device_names(scope).await
    }

    async fn directory(&self, scope: &Scope, names: &[String]) -> Result<(Directory, Warnings), ApiError> {
        self.source.directory(scope, Some(names)).await
    }

    fn device_types(&self) -> Vec<TypePatterns> {
        self.source.device_types()
    }

    async fn descriptions(&self, scope: &Scope, devices: &[DeviceId]) -> Result<Vec<Arc<Description>>, ApiError> {
        self.source.descriptions(scope, devices).await
    }

    async fn sleep(&self, pause: Span) {
        self.env.sleep(pause).await;
    }
}
