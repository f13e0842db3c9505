//! When a metric had which value, in a size that a browser can draw.

use std::collections::BTreeMap;

use millpond_api::plant::{PlantApi, State, Timeline};
use millpond_core::plant::{
    StateKind,
    states::{Setting, kind_of_word},
};
use millpond_plant::schedule::Schedule;
use millpond_query::{ApiError, Query, historian::STATES_MAX};

use super::{Floor, entries, readings::Readings};

const STAYS_MAX: usize = 2000;

pub async fn of(floor: &Floor, mut query: Query) -> Result<Timeline, ApiError> {
    let now = floor.plane.env.wall();
    query.end = query.end.min(now).max(query.start);
    let plant = floor.model();
    let machine = plant.machine(query.device()).filter(|machine| machine.course_metric() == Some(query.metric()));
    let mut readings = Readings::new(&*floor.queries, now);
    let course = match machine {
        Some(machine) => {
            let mut products = Vec::new();
            if machine.runs_by_pieces() {
                let entries = entries::read(floor, &machine.name, query.start, query.end).await?;
                if let Some(metric) = machine.product.clone() {
                    products =
                        readings.setting(&query.clone().with_metric(&metric), Setting::Product, &entries).await?;
                }
                products = Schedule::new(&entries, [products, Vec::new(), Vec::new()]).products;
            }
            readings.course_of(&query, machine, &products).await?
        }
        None => readings.course(&query, plant.meaning(query.device(), query.metric()), None).await?,
    };
    let stays = &course.stays;
    let mut lengths = BTreeMap::<&str, i64>::new();
    stays.iter().for_each(|stay| *lengths.entry(&stay.value).or_default() += stay.end.since(stay.start).0);
    if lengths.len() > STATES_MAX {
        return Err(ApiError::Invalid(format!(
            "the metric has more than {STATES_MAX} different values: choose a shorter range"
        )));
    }
    let range = query.end.since(query.start);
    let no_data_s = (range.0 - lengths.values().sum::<i64>()) as f64 / 1e9;
    let state = |(value, ns): (&str, i64)| {
        let meaning = machine.map(|of| of.meaning(value));
        let (label, kind) = meaning.map_or((value, kind_of_word(value)), |(label, kind)| (label, Some(kind)));
        State { value: value.to_owned(), label: label.to_owned(), kind, seconds: ns as f64 / 1e9 }
    };
    let mut states = Vec::from_iter(lengths.into_iter().map(state));
    states.sort_by(|a, b| b.seconds.total_cmp(&a.seconds));
    let indexes = BTreeMap::from_iter(states.iter().map(|state| &state.value).zip(0..));
    let mut stays =
        Vec::from_iter(stays.iter().map(|of| (of.start.as_millis(), of.end.as_millis(), indexes[&of.value])));
    let thinned = stays.len() > STAYS_MAX;
    if thinned {
        stays = thin(&stays, &states, 1 + 2 * range.as_millis() / STAYS_MAX as i64);
    }
    let warnings = std::mem::take(readings.warnings());
    let assumed_s = course.assumed_s();
    let corrections = query.view.marks();
    Ok(Timeline { states, stays, no_data_s, assumed_s, doubts: course.doubts, thinned, corrections, warnings })
}

/// Joins the stays that lie within the same `part_ms`.
fn thin(stays: &[(i64, i64, usize)], states: &[State], part_ms: i64) -> Vec<(i64, i64, usize)> {
    let joined = |some: &[(i64, i64, usize)]| {
        let mut lengths = BTreeMap::<usize, i64>::new();
        some.iter().for_each(|(start, end, state)| *lengths.entry(*state).or_default() += end - start);
        let (state, _) =
            lengths.into_iter().max_by_key(|(state, ms)| (states[*state].kind == Some(StateKind::Fault), *ms))?;
        Some((some.first()?.0, some.last()?.1, state))
    };
    stays.chunk_by(|a, b| a.0 / part_ms == b.1 / part_ms).filter_map(joined).collect()
}
