//! Computes figures without a correction and with it.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use millpond_api::{
    corrections::{ChangedDay, ChangedFigure, CorrectionPreview, PreviewedFigure},
    plant::{self, By, PlantApi, ReportQuery, Start},
};
use millpond_core::{
    correction::{Action, Correction},
    plant::clock::{Clock, Date},
    signal::{Kind, Share, Step},
    time::{Span, Timestamp},
};
use millpond_floor::{Floor, readings::Readings};
use millpond_query::{
    Aggregation, ApiError, Form, Query, QueryAggregate, budget::Meter, corrected::View, historian::time_of,
    warnings::Warnings,
};

const AGGREGATES: [(&str, QueryAggregate); 7] = [
    ("mean", QueryAggregate::Mean),
    ("min", QueryAggregate::Min),
    ("max", QueryAggregate::Max),
    ("sum", QueryAggregate::Sum),
    ("count", QueryAggregate::Count),
    ("first", QueryAggregate::First),
    ("last", QueryAggregate::Last),
];
const INCREASE: &str = "increase";
const INTEGRAL: &str = "integral";
/// A metric without a declared kind is taken for a counter if it rises so many times as often as it is doubted.
const RISES_PER_DOUBT: usize = 4;

type Named = Vec<(&'static str, PreviewedFigure)>;

#[derive(Default)]
struct Figures {
    /// Of the days that the correction touches.
    all: Named,
    /// Also of those beside them.
    days: BTreeMap<Date, Named>,
    is_counter: bool,
    warnings: Warnings,
}

pub async fn of(floor: &Floor, made: Arc<Correction>, meter: Meter) -> Result<CorrectionPreview, ApiError> {
    let plant = floor.model();
    // An amount at midnight counts for the day before.
    let tick = Span(matches!(made.action, Action::Add { is_reading: false, .. }).into());
    let Range { start, end } = whole_days(&plant.clock, made.start.saturating_sub(tick)..made.end.saturating_sub(tick));
    let within = Query { limit: 1, meter, ..Query::of(&made.device, &made.metric, made.start..made.end) };
    let count = Aggregation { counts_repeats: true, ..Aggregation::of(QueryAggregate::Count, None) };
    let (readings, _) = aggregate(floor, &within, count).await?;
    let readings = readings.unwrap_or_default() as u64;
    let reach = whole_days(&plant.clock, reach(floor, &within).await?);
    let query = Query { start, end, ..within };
    let before = figures(floor, &query, &reach).await?;
    let after = figures(floor, &Query { view: View::default().trying(made.clone()), ..query }, &reach).await?;
    let kind = plant.meaning(&made.device, &made.metric).kind;
    let seems_counter = before.is_counter || after.is_counter || matches!(made.action, Action::Add { .. });
    let unwanted = if seems_counter || kind.is_some_and(Kind::counts) { INTEGRAL } else { INCREASE };
    let figures = changed(&before.all, &after.all, unwanted);
    let mut dates = Vec::from_iter(before.days.keys().chain(after.days.keys()).copied());
    dates.sort_unstable();
    dates.dedup();
    let is_only_day = |date: &Date| plant.clock.time(*date, 0) == start && plant.clock.time(date.plus(1), 0) == end;
    let day = |date: Date| {
        let [before, after] = [&before, &after].map(|of| of.days.get(&date).map_or(&[][..], Vec::as_slice));
        ChangedDay { date: date.to_string(), figures: changed(before, after, unwanted) }
    };
    let days = dates.into_iter().filter(|date| !is_only_day(date)).map(day).filter(|day| !day.figures.is_empty());
    Ok(CorrectionPreview {
        start: start.as_millis(),
        end: end.as_millis(),
        readings,
        figures,
        days: days.collect(),
        warnings: after.warnings.into_iter().filter(|warning| warning.doubt.is_none()).collect(),
    })
}

fn whole_days(clock: &Clock, range: Range<Timestamp>) -> Range<Timestamp> {
    let last = clock.date(range.end.saturating_sub(Span(1)));
    clock.time(clock.date(range.start), 0)..clock.time(last.plus(1), 0).max(range.end)
}

/// From the last reading before a range to the first one after it. A step or a stay can change in all of that.
async fn reach(floor: &Floor, within: &Query) -> Result<Range<Timestamp>, ApiError> {
    let nearest = async |query: Query| match floor.queries.query(Query { meter: query.meter.part(), ..query }).await {
        Ok(answer) => Ok(answer.points.first().map(|(ms, _)| time_of(*ms))),
        Err(ApiError::NotFound(_)) => Ok(None),
        Err(error) => Err(error),
    };
    let before =
        nearest(Query { start: Timestamp::MIN, end: within.start, newest_first: true, ..within.clone() }).await?;
    let after = nearest(Query { start: within.end, end: Timestamp::MAX, ..within.clone() }).await?;
    let start = before.unwrap_or(within.start.saturating_sub(Span(1)));
    Ok(start..after.unwrap_or_else(|| floor.plane.env.wall()).max(within.end))
}

fn changed(
    before: &[(&'static str, PreviewedFigure)],
    after: &[(&'static str, PreviewedFigure)],
    unwanted: &str,
) -> Vec<ChangedFigure> {
    let mut all: Vec<ChangedFigure> = Vec::new();
    for (name, _) in before.iter().chain(after).filter(|(name, _)| *name != unwanted) {
        let [before, after] = [before, after]
            .map(|side| side.iter().find(|(of, _)| of == name).map(|(_, figure)| *figure).unwrap_or_default());
        let is_near = |(a, b): (f64, f64)| (a - b).abs() <= 1e-9 * a.abs();
        let has_value = before.value.zip(after.value).map_or(before.value == after.value, is_near);
        let is_same = has_value && before.is_doubted == after.is_doubted;
        if !is_same && all.iter().all(|known| known.name != *name) {
            all.push(ChangedFigure { name: (*name).to_owned(), before, after });
        }
    }
    all
}

async fn figures(floor: &Floor, query: &Query, reach: &Range<Timestamp>) -> Result<Figures, ApiError> {
    let mut figures = Figures::default();
    figures.add_report(floor, query, reach).await?;
    figures.add_increase(floor, query, reach).await?;
    for (name, kind) in AGGREGATES {
        let (value, warnings) = aggregate(floor, query, Aggregation::of(kind, None)).await?;
        let is_doubted = warnings.iter().any(|warning| warning.doubt.is_some());
        figures.all.push((name, PreviewedFigure { value, is_doubted }));
        figures.warnings.add(warnings);
    }
    let meaning = floor.model().meaning(query.device(), query.metric());
    let value = Readings::new(&*floor.queries, floor.plane.env.wall()).integral(query, meaning).await?;
    figures.all.push((INTEGRAL, PreviewedFigure { value, is_doubted: false }));
    Ok(figures)
}

async fn aggregate(floor: &Floor, query: &Query, how: Aggregation) -> Result<(Option<f64>, Warnings), ApiError> {
    let answer =
        floor.queries.query(Query { form: Form::Steps(how), meter: query.meter.part(), ..query.clone() }).await?;
    Ok((answer.points.first().and_then(|(_, value)| value.as_f64()), answer.warnings))
}

impl Figures {
    async fn add_increase(&mut self, floor: &Floor, query: &Query, reach: &Range<Timestamp>) -> Result<(), ApiError> {
        let plant = floor.model();
        let clock = &plant.clock;
        let mut readings = Readings::new(&*floor.queries, floor.plane.env.wall());
        let mut days = BTreeMap::<Date, Share>::new();
        let mut rises = 0;
        let mut doubted = 0;
        let mut see = |step: &Step| {
            if step.amount == 0.0 && step.doubts.is_empty() {
                return;
            }
            let last = clock.date(step.end.min(reach.end).saturating_sub(Span(1)));
            for date in (clock.date(step.start.max(reach.start)).0..=last.0).map(Date) {
                days.entry(date).or_default().add(&step.share(clock.time(date, 0), clock.time(date.plus(1), 0)));
            }
            rises += usize::from(step.amount > 0.0);
            doubted += usize::from(!step.doubts.is_empty());
        };
        let around = Query { start: reach.start, end: reach.end, ..query.clone() };
        readings.steps(&around, plant.meaning(query.device(), query.metric()), &mut see).await?;
        for added in readings.adjustments(&around).added.iter().filter(|added| reach.contains(&added.counts_at())) {
            days.entry(clock.date(added.counts_at())).or_default().amount += added.amount;
        }
        let figure = |share: Share| {
            let Share { amount, doubts, .. } = share.finish();
            (INCREASE, PreviewedFigure { value: Some(amount), is_doubted: !doubts.is_empty() })
        };
        let mut total = Share::default();
        for (date, share) in days {
            if (query.start..query.end).contains(&clock.time(date, 0)) {
                total.add(&share);
            }
            self.days.entry(date).or_default().push(figure(share));
        }
        self.all.push(figure(total));
        self.is_counter = rises > RISES_PER_DOUBT * doubted.max(1);
        Ok(())
    }

    /// For a metric that a machine's report reads.
    async fn add_report(&mut self, floor: &Floor, query: &Query, reach: &Range<Timestamp>) -> Result<(), ApiError> {
        let plant = floor.model();
        let machine = plant.machine(query.device()).filter(|machine| machine.inputs().any(|of| of == query.metric()));
        let Some(machine) = machine else { return Ok(()) };
        let report = |range: Range<Timestamp>| {
            floor.report(ReportQuery {
                places: Some(vec![machine.name.clone()]),
                start: Start::At(range.start),
                end: range.end,
                by: By::Day,
                product: None,
                order: None,
                stops: Default::default(),
                view: query.view.clone(),
                meter: query.meter.part(),
            })
        };
        self.all.extend(report(query.start..query.end).await?.whole.rows.first().into_iter().flat_map(of_report));
        for period in report(reach.clone()).await?.periods {
            let date = plant.clock.date(Timestamp::from_millis(period.start));
            self.days.entry(date).or_default().extend(period.rows.first().into_iter().flat_map(of_report));
        }
        Ok(())
    }
}

fn of_report(row: &plant::Figures) -> Named {
    let all = [
        ("pieces", row.totals.pieces),
        ("scrap", row.totals.scrap),
        ("availability", row.ratios.availability),
        ("performance", row.ratios.performance),
        ("quality", row.ratios.quality),
        ("oee", row.ratios.oee),
    ];
    let is_doubted = row.approximate.is_some();
    all.map(|(name, value)| (name, PreviewedFigure { value, is_doubted: is_doubted && value.is_some() })).to_vec()
}
