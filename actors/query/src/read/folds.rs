//! Steps that are computed from single values.

use millpond_core::signal::{Meaning, Purpose};

use super::{
    Context, Plan, SampleReader, Source,
    cursor::Cursor,
    devices::{Devices, SERIES_MAX, too_many_series, unless_unknown},
};
use crate::{
    ApiError, Form, Query,
    budget::bytes_of,
    historian::{Certainty, Fold, Folded, Interpolation, POINT_BYTES, Statistic, Steps},
    warnings::Listed,
};

/// Maximum number of steps × devices of an aggregate over time, each of which takes work also without a reading.
const DEVICE_STEPS_MAX: u64 = 20_000_000;
/// Maximum number of devices that are searched for text, only because they have no numbers.
const TEXT_DEVICES_MAX: usize = 1000;

/// The first `limit` steps of each series.
pub async fn read(plan: &Plan, steps: &Steps, devices: &Devices, limit: usize) -> Result<Listed<Cursor>, ApiError> {
    let Listed { items: names, mut warnings } = devices.members(plan).await?;
    if matches!(steps.statistic, Statistic::Plain(_)) && names.len() > TEXT_DEVICES_MAX {
        return Ok(Listed::complete(Vec::new()));
    }
    if steps.statistic.is_over_time() && steps.count().saturating_mul(names.len() as u64) > DEVICE_STEPS_MAX {
        return Err(ApiError::Invalid(format!(
            "{} devices have more than {DEVICE_STEPS_MAX} steps together: use a longer `step`, or select fewer",
            names.len()
        )));
    }
    let mut items = Vec::new();
    let is_one = matches!(devices, Devices::One(_));
    let descriptions = plan.source.descriptions(&plan.query.scope, &names).await?;
    let meanings = descriptions.iter().map(|description| description.meaning(plan.query.metric()));
    let meanings = std::collections::BTreeMap::from_iter(names.iter().cloned().zip(meanings));
    for (name, members) in devices.groups(plan, names) {
        let mut fold = Fold::new(steps, members.len(), limit, &plan.query.meter.part());
        let mut reader = SampleReader::new(&*plan.source, steps.now);
        for member in &members {
            let mut query = Query { start: steps.start, end: steps.end, ..member.query(&plan.query) };
            let mut device = fold.begin_device(meanings[member]);
            if steps.statistic == Statistic::Increase {
                query = query.counting(&meanings[member]);
                device = fold.adjust(device, &plan.source.adjustments(&member.name, &query))?;
            }
            let fed = reader.each(&query, context_of(steps), &mut |sample| fold.add(&mut device, sample)).await;
            if is_one { fed } else { unless_unknown(fed) }?;
            fold.end_device(device)?;
        }
        let folded = fold.finish()?;
        let of_points: usize = folded.points.iter().map(|(_, value)| POINT_BYTES + bytes_of(value)).sum();
        plan.query.meter.add(of_points + folded.certainties.len() * 2 * size_of::<(u64, Certainty)>())?;
        reader.warnings.add_doubts(&name, plan.query.metric(), &folded.doubts);
        let mut series = Cursor::of(name, Vec::new());
        series.note(reader.warnings, reader.summarized);
        series.set_steps(folded.points, folded.truncated);
        series.has_known = steps.statistic.covers_time();
        folded.certainties.into_iter().for_each(|(step, certainty)| series.set_certainty(step, certainty));
        warnings.add(series.warnings.clone());
        if is_one || !series.points.is_empty() {
            items.push(series);
        }
        if items.len() > SERIES_MAX {
            return Err(ApiError::Invalid(too_many_series()));
        }
    }
    Ok(Listed { items, warnings })
}

/// A series whose steps are computed by a scan.
pub struct SeriesOfScan<'a> {
    pub device: &'a str,
    pub metric: &'a str,
    pub meaning: Meaning,
}

/// All steps of each of many series, in their order. `query` has the scope of one site, the view and the meter.
///
/// # Errors
/// When a search fails or exceeds its budget.
pub async fn fold_each(
    source: &dyn Source,
    query: &Query,
    steps: &Steps,
    series: &[SeriesOfScan<'_>],
) -> Result<Listed<Folded>, ApiError> {
    let mut folds = Vec::new();
    let mut queries = Vec::new();
    for SeriesOfScan { device, metric, meaning } in series {
        let form = Form::Samples(Purpose::Stays);
        let mut own = Query { start: steps.start, end: steps.end, form, ..query.clone() };
        own = own.with_device(device).with_metric(metric);
        let mut fold = Fold::new(steps, 1, usize::MAX, &query.meter);
        let mut state = fold.begin_device(*meaning);
        if steps.statistic == Statistic::Increase {
            own = own.counting(meaning);
            state = fold.adjust(state, &source.adjustments(device, &own))?;
        }
        folds.push((fold, state, true));
        queries.push(own);
    }
    let mut reader = SampleReader::new(source, steps.now);
    let mut see = |at: usize, sample| {
        let (fold, state, is_open) = &mut folds[at];
        *is_open = *is_open && fold.add(state, sample)?;
        Ok(())
    };
    reader.each_of_many(source, &queries, context_of(steps), &mut see).await?;
    let mut items = Vec::new();
    for (mut fold, state, _) in folds {
        fold.end_device(state)?;
        items.push(fold.finish()?);
    }
    Ok(Listed { items, warnings: reader.warnings })
}

fn context_of(steps: &Steps) -> Context {
    match steps.statistic {
        Statistic::Increase => Context::Counter,
        Statistic::Changes => Context::Previous,
        statistic if statistic.is_over_time() => {
            Context::Stays { needs_next: steps.interpolation == Interpolation::Linear }
        }
        _ => Context::None,
    }
}
