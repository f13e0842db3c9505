//! Gathers the figures by which an entry is [judged](millpond_plant::plausible).

use millpond_api::plant::{By, ReportQuery, Start};
use millpond_core::time::Timestamp;
use millpond_plant::{
    plausible,
    plausible::{Made, Question, QuestionKind, REPEAT_WITHIN},
    totals::Totals,
};
use millpond_query::{ApiError, budget::Meter, corrected::View};

use super::{
    Floor,
    edits::Draft,
    entries::{self, Content, Entered},
    orders, report,
};

/// Figures that cannot be read are a question too, so that they keep no one from making an entry.
pub async fn about(floor: &Floor, draft: &Draft, meter: Meter) -> Vec<Question> {
    let at = Timestamp::from_millis(draft.new.at);
    let expected = draft.old.as_ref().map_or(floor.plane.env.wall(), |old| Timestamp::from_millis(old.at));
    let mut questions = Vec::from_iter(plausible::of_time(at.since(expected)));
    let more = match &draft.new.content {
        Content::Scrap { pieces, .. } => of_scrap(floor, draft, *pieces, meter).await,
        Content::Product(product) => Ok(Vec::from_iter(plausible::of_product(&draft.machine, product))),
        Content::Order { order, .. } if order.is_empty() => Ok(Vec::new()),
        Content::Order { order, product, quantity } => of_order(floor, draft, order, product, *quantity, meter).await,
    };
    match more {
        Ok(more) => questions.extend(more),
        Err(error) => {
            questions.push(Question::new(QuestionKind::Unchecked, format!("it could not be checked: {error}")))
        }
    }
    questions
}

fn scrap_of(entered: &Entered) -> f64 {
    if let Content::Scrap { pieces, .. } = entered.content { pieces } else { 0.0 }
}

async fn of_scrap(floor: &Floor, draft: &Draft, pieces: f64, meter: Meter) -> Result<Vec<Question>, ApiError> {
    let device = &draft.machine.name;
    let counts_at = |entered: &Entered| Timestamp::from_millis(entered.at - 1);
    let time = counts_at(&draft.new).min(floor.plane.env.wall());
    let asked = ReportQuery {
        places: Some(vec![device.clone()]),
        start: Start::Period,
        end: time,
        by: By::Shift,
        product: None,
        order: None,
        stops: Default::default(),
        view: View::default(),
        meter,
    };
    let report = report::of(floor, asked).await?;
    // `None` if the entry is not between these times.
    let made = |totals: &Totals, start: Timestamp, end: Timestamp| {
        let replaced = draft.old.as_ref().filter(|old| (start..end).contains(&counts_at(old))).map_or(0.0, scrap_of);
        let made = Made { pieces: totals.pieces.unwrap_or(0.0), scrap: totals.scrap.unwrap_or(0.0) - replaced };
        (start..=end).contains(&time).then_some(made)
    };
    let start = Timestamp::from_millis(report.whole.start);
    let end = Timestamp::from_millis(report.whole.end + 1);
    let shift = report.whole.rows.first().and_then(|row| made(&row.totals, start, end));
    let orders = Vec::from_iter(report.orders.values().filter_map(|of| made(&of.totals, of.order.start, of.order.end)));
    // Of orders that take turns, the report does not say which one has this time.
    let order = if let [only] = orders[..] { Some(only) } else { None };

    let around = time.saturating_sub(REPEAT_WITHIN)..time.saturating_add(REPEAT_WITHIN);
    let mut nearby = entries::scrap(floor, device, around).await?;
    nearby.retain(|other| draft.old.as_ref().is_none_or(|old| old.key != other.key));
    let nearby = Vec::from_iter(nearby.iter().map(scrap_of));
    Ok([plausible::of_scrap(pieces, shift, order), plausible::of_repeat(pieces, &nearby)]
        .into_iter()
        .flatten()
        .collect())
}

async fn of_order(
    floor: &Floor,
    draft: &Draft,
    order: &str,
    product: &str,
    quantity: Option<f64>,
    meter: Meter,
) -> Result<Vec<Question>, ApiError> {
    let device = &draft.machine.name;
    let report = orders::whole(floor, device, &[order], Timestamp::from_millis(draft.new.at), meter).await?;
    let progress = report.orders.get(&(device.clone(), order.to_owned()));
    let earlier = progress.and_then(|progress| progress.product());
    let mut questions = Vec::from_iter(plausible::of_product(&draft.machine, product));
    if draft.old.is_none() {
        questions.extend(plausible::of_resumed(product, earlier));
    }
    let is_known = |quantity: &f64| {
        let old = draft.old.as_ref().map(|old| &old.content);
        matches!(old, Some(Content::Order { order: name, quantity: Some(old), .. }) if name == order && old == quantity)
    };
    if let Some(quantity) = quantity.filter(|quantity| !is_known(quantity)) {
        let good = progress.and_then(|progress| progress.good()).unwrap_or(0.0);
        let product = if product.is_empty() { earlier.unwrap_or_default() } else { product };
        questions.extend(plausible::of_quantity(&draft.machine, product, quantity, good));
    }
    Ok(questions)
}
