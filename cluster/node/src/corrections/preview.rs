//! Computes figures without a correction and with it.

use std::sync::Arc;

use millpond_api::{
    corrections::{ChangedFigure, CorrectionPreview, PreviewedFigure},
    plant::{By, PlantApi, ReportQuery, Start},
};
use millpond_core::{
    correction::{Action, Correction},
    signal::{Share, Step},
    time::{Span, Timestamp},
};
use millpond_query::{ApiError, Query, QueryAggregate, budget::Meter, corrected::View, warnings::Warnings};

use crate::plant::{Floor, readings::Readings};

const AGGREGATES: [(&str, QueryAggregate); 5] = [
    ("mean", QueryAggregate::Mean),
    ("min", QueryAggregate::Min),
    ("max", QueryAggregate::Max),
    ("sum", QueryAggregate::Sum),
    ("count", QueryAggregate::Count),
];
/// A metric without a declared kind is taken for a counter if it rises so many times as often as it is doubted.
const RISES_PER_DOUBT: usize = 4;

#[derive(Default)]
struct Figures {
    all: Vec<(&'static str, PreviewedFigure)>,
    is_counter: bool,
    warnings: Warnings,
}

pub async fn of(floor: &Floor, made: Arc<Correction>, meter: Meter) -> Result<CorrectionPreview, ApiError> {
    let plant = floor.model();
    let midnight = |time: Timestamp| {
        let local = plant.clock.local(time);
        let seconds = i64::from(local.hour()) * 3600 + i64::from(local.minute()) * 60 + i64::from(local.second());
        time.saturating_sub(Span::from_secs(seconds)).saturating_sub(Span(local.subsec_nanosecond().into()))
    };
    // An amount at midnight counts for the day before.
    let tick = Span(matches!(made.action, Action::Add { is_reading: false, .. }).into());
    let start = midnight(made.start.saturating_sub(tick));
    let last = made.end.saturating_sub(tick).saturating_sub(Span(1));
    let end = midnight(midnight(last).saturating_add(Span::from_secs(26 * 3600))).max(made.end.saturating_sub(tick));
    let query =
        Query { device_id: made.device.clone(), metric: made.metric.clone(), limit: 1, meter, ..Query::default() };
    let within = Query { start: made.start, end: made.end, ..query.clone() };
    let (readings, _) = aggregate(floor, &within, QueryAggregate::Count).await?;
    let readings = readings.unwrap_or_default() as u64;
    let query = Query { start, end, ..query };
    let before = figures(floor, &query).await?;
    let after = figures(floor, &Query { view: View::default().trying(made.clone()), ..query }).await?;
    let is_counter = before.is_counter || after.is_counter || matches!(made.action, Action::Add { .. });
    let changed = before
        .all
        .into_iter()
        .zip(after.all)
        .filter(|((name, before), (_, after))| before != after && (is_counter || *name != "increase"));
    let figures = changed.map(|((name, before), (_, after))| ChangedFigure { name: name.to_owned(), before, after });
    let warnings = after.warnings.into_iter().filter(|warning| warning.doubt.is_none()).collect();
    Ok(CorrectionPreview {
        start: start.as_millis(),
        end: end.as_millis(),
        readings,
        figures: figures.collect(),
        warnings,
    })
}

async fn figures(floor: &Floor, query: &Query) -> Result<Figures, ApiError> {
    let mut figures = Figures::default();
    figures.add_report(floor, query).await?;
    figures.add_increase(floor, query).await?;
    for (name, kind) in AGGREGATES {
        let (value, warnings) = aggregate(floor, query, kind).await?;
        let is_doubted = warnings.iter().any(|warning| warning.doubt.is_some());
        figures.all.push((name, PreviewedFigure { value, is_doubted }));
        figures.warnings.add(warnings);
    }
    Ok(figures)
}

async fn aggregate(floor: &Floor, query: &Query, kind: QueryAggregate) -> Result<(Option<f64>, Warnings), ApiError> {
    let answer =
        floor.queries.query(Query { aggregate: Some(kind), meter: query.meter.part(), ..query.clone() }).await?;
    Ok((answer.points.first().and_then(|(_, value)| value.as_f64()), answer.warnings))
}

impl Figures {
    async fn add_increase(&mut self, floor: &Floor, query: &Query) -> Result<(), ApiError> {
        let meaning = floor.model().meaning(&query.device_id, &query.metric);
        let mut readings = Readings::new(&*floor.queries, floor.plane.env.wall());
        let mut total = Share::default();
        let mut rises = 0;
        let mut doubted = 0;
        let mut see = |step: &Step| {
            total.add(&step.share(query.start, query.end));
            rises += usize::from(step.amount > 0.0);
            doubted += usize::from(!step.doubts.is_empty());
        };
        readings.steps(query, meaning, &mut see).await?;
        let added = readings.added(query).into_iter().filter(|of| (query.start..query.end).contains(&of.counts_at()));
        let value = Some(total.amount + added.map(|added| added.amount).sum::<f64>());
        self.all.push(("increase", PreviewedFigure { value, is_doubted: !total.doubts.is_empty() }));
        self.is_counter = rises > RISES_PER_DOUBT * doubted.max(1);
        Ok(())
    }

    /// For a metric that a machine's report reads.
    async fn add_report(&mut self, floor: &Floor, query: &Query) -> Result<(), ApiError> {
        let plant = floor.model();
        let machine = plant.machine(&query.device_id).filter(|machine| machine.inputs().any(|of| of == query.metric));
        let Some(machine) = machine else { return Ok(()) };
        let report = floor.report(ReportQuery {
            places: Some(vec![machine.name.clone()]),
            start: Start::At(query.start),
            end: query.end,
            by: By::Day,
            product: None,
            view: query.view.clone(),
            meter: query.meter.part(),
        });
        let Some(row) = report.await?.whole.rows.into_iter().next() else { return Ok(()) };
        let is_doubted = row.approximate.is_some();
        for (name, value) in [
            ("pieces", row.totals.pieces),
            ("scrap", row.totals.scrap),
            ("availability", row.ratios.availability),
            ("performance", row.ratios.performance),
            ("quality", row.ratios.quality),
            ("oee", row.ratios.oee),
        ] {
            self.all.push((name, PreviewedFigure { value, is_doubted: is_doubted && value.is_some() }));
        }
        Ok(())
    }
}
