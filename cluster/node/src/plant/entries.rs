//! What operators enter: reasons and splits of stops, products, and scrap. Each is a note in the site's logbook, and is
//! written with the marks of the days that it may revise.

use millpond_actors::site::logbook::Note;
use millpond_api::plant::{PlantApi, ProductChoice, ScrapEntry, StopReason};
use millpond_core::{
    correction::Added,
    ids::device_hash,
    plant::{
        MachineSpec,
        clock::Date,
        day::GRACE,
        ledger::{Change, REACH, Row},
        stops::{Entries, Given, REASON_LASTS},
    },
    time::Timestamp,
};
use millpond_query::{ApiError, Query};

use super::{Floor, readings::Readings};

const TEXT_CHARS_MAX: usize = 200;
const SCRAP_MAX: f64 = 1e9;

/// By their ends.
const REASONS: &str = "stops";
const SPLITS: &str = "splits";
/// The newest first, so that the one in force is found at once.
const PRODUCTS: &str = "products";
const SCRAP: &str = "scrap";

fn key(ms: i64) -> String {
    format!("{:019}", ms.max(0))
}

fn reverse_key(ms: i64) -> String {
    key(i64::MAX - ms.max(0))
}

/// Those that matter in a range.
pub async fn read(floor: &Floor, device: &str, start: Timestamp, end: Timestamp) -> Result<Entries, ApiError> {
    let earliest = key(start.saturating_sub(REASON_LASTS).as_millis());
    let start_ms = start.as_millis();
    let end_ms = end.as_millis();
    let time = |note: &Note| Timestamp::from_millis(note.start);
    let mut entries = Entries::default();
    for note in notes(floor, REASONS, device, &earliest, |_| false).await? {
        let end = Timestamp::from_millis(note.end);
        entries.reasons.push(Given { version: note.version, start: time(&note), end, text: note.text, by: note.by });
    }
    let is_later = move |note: &Note| note.start > end_ms;
    entries.splits.extend(notes(floor, SPLITS, device, &earliest, is_later).await?.iter().map(time));
    entries.splits.dedup();
    for note in notes(floor, PRODUCTS, device, &reverse_key(end_ms), move |note| note.start <= start_ms).await? {
        entries.products.push((time(&note), note.text));
    }
    for note in notes(floor, SCRAP, device, &key(start_ms), is_later).await? {
        let amount = note.text.parse().map_err(|_| ApiError::Failed(format!("scrap of {device} is malformed")))?;
        if amount != 0.0 {
            entries.scrap.push(Added { time: time(&note), amount });
        }
    }
    Ok(entries)
}

/// In the order of their ends. They were written under the name that the device had at that time.
async fn notes(
    floor: &Floor,
    subject: &str,
    device: &str,
    from: &str,
    is_last: impl Fn(&Note) -> bool + Copy + Send + Sync + 'static,
) -> Result<Vec<Note>, ApiError> {
    let names = floor.plane.site.rows.corrections().own().targets(device, Timestamp::MIN..Timestamp::MAX);
    let mut all = floor.plane.notes_until(&format!("{subject}/{device}"), from, is_last).await?;
    for former in names.iter().filter(|target| target.device != device) {
        let notes = floor.plane.notes_until(&format!("{subject}/{}", former.device), from, is_last).await?;
        all.extend(notes.into_iter().filter(|note| note.start < former.end.as_millis()));
    }
    all.sort_by_key(|note| note.end);
    Ok(all)
}

pub async fn give_reason(floor: &Floor, device: &str, reason: &StopReason, by: &str) -> Result<(), ApiError> {
    machine(floor, device)?;
    let now = floor.plane.env.time().latest.as_millis();
    let start = reason.start;
    let end = reason.end.min(now);
    let mut text = tidy(&reason.reason, "a reason")?;
    if !(0..end).contains(&start) {
        return Err(ApiError::Invalid("a reason needs a `start` in the past and before its `end`".into()));
    }
    let plant = floor.model();
    let listed = || plant.spec.reasons.iter();
    let named = listed().find(|of| of.name == text).or_else(|| listed().find(|of| of.label.as_ref() == Some(&text)));
    if let Some(listed) = named {
        text.clone_from(&listed.name);
    }
    // The newest reason counts, also when this node's clock is behind.
    let known = notes(floor, REASONS, device, &key(start - REASON_LASTS.as_millis()), |_| false).await?;
    let version = known.iter().fold(now, |version, known| version.max(known.version + 1));
    let note = Note { version, start, end, text, by: by.to_owned() };
    let mut all = vec![(format!("{REASONS}/{device}/{}-{start}", key(end)), note)];
    for at in [start, reason.end].into_iter().filter(|at| reason.part && *at < now) {
        let split = Note { start: at, end: at, by: by.to_owned(), ..Note::default() };
        all.push((format!("{SPLITS}/{device}/{}", key(at)), split));
    }
    write(floor, device, &all, start, end + REASON_LASTS.as_millis()).await
}

pub async fn choose_product(
    floor: &Floor,
    device: &str,
    choice: ProductChoice,
    by: &str,
) -> Result<ProductChoice, ApiError> {
    let product = tidy(&choice.product, "a product")?;
    let at = time_of(floor, choice.at)?;
    if let Some(metric) = machine(floor, device)?.product {
        let now = floor.plane.env.time().latest;
        let query = Query { device_id: device.to_owned(), metric: metric.clone(), ..Query::default() };
        if let [last, earlier, ..] = &Readings::new(&*floor.queries, now).newest(&query).await?[..]
            && last.value == earlier.value
            && now.since(earlier.time) < GRACE
        {
            return Err(ApiError::Invalid(format!(
                "{device} keeps sending its product as `{metric}`, which would end a choice at once: change it at the machine"
            )));
        }
    }
    let note = rewritten(floor, &format!("{PRODUCTS}/{device}"), &reverse_key(at), at, &product, by).await?;
    write(floor, device, &[note], at, i64::MAX).await?;
    Ok(ProductChoice { product, at: Some(at) })
}

pub async fn enter_scrap(floor: &Floor, device: &str, entry: ScrapEntry, by: &str) -> Result<ScrapEntry, ApiError> {
    if machine(floor, device)?.pieces.is_none() {
        return Err(ApiError::Invalid(format!("the machine {device} has no counter of `pieces`")));
    }
    if !(0.0..=SCRAP_MAX).contains(&entry.pieces) {
        return Err(ApiError::Invalid(format!("`pieces` must be from 0 to {SCRAP_MAX}")));
    }
    let at = time_of(floor, entry.at)?;
    let own_key = format!("{}-{:x}", key(at), device_hash(by));
    let note = rewritten(floor, &format!("{SCRAP}/{device}"), &own_key, at, &entry.pieces.to_string(), by).await?;
    write(floor, device, &[note], at - 1, at).await?;
    Ok(ScrapEntry { at: Some(at), ..entry })
}

fn machine(floor: &Floor, device: &str) -> Result<MachineSpec, ApiError> {
    let machine = floor.model().machine(device).cloned();
    machine.ok_or_else(|| ApiError::NotFound(format!("the plant has no machine `{device}`")))
}

fn tidy(text: &str, what: &str) -> Result<String, ApiError> {
    let text = Vec::from_iter(text.split_whitespace()).join(" ");
    if text.chars().count() > TEXT_CHARS_MAX {
        return Err(ApiError::Invalid(format!("{what} has at most {TEXT_CHARS_MAX} characters")));
    }
    Ok(text)
}

/// The clock of a tablet may be a little ahead.
fn time_of(floor: &Floor, at: Option<i64>) -> Result<i64, ApiError> {
    let now = floor.plane.env.time().latest;
    let allowed = now.saturating_sub(REACH).as_millis()..=now.saturating_add(GRACE).as_millis();
    let at = Some(at.unwrap_or(now.as_millis())).filter(|at| allowed.contains(at));
    at.ok_or_else(|| ApiError::Invalid("`at` must lie in the last ten years, in epoch milliseconds".into()))
}

/// A note that replaces the one with its key.
async fn rewritten(
    floor: &Floor,
    subject: &str,
    key: &str,
    at: i64,
    text: &str,
    by: &str,
) -> Result<(String, Note), ApiError> {
    let known = floor.plane.notes_until(subject, key, |_| true).await?;
    let version =
        known.iter().fold(floor.plane.env.time().latest.as_millis(), |version, of| version.max(of.version + 1));
    Ok((format!("{subject}/{key}"), Note { version, start: at, end: at, text: text.to_owned(), by: by.to_owned() }))
}

async fn write(
    floor: &Floor,
    device: &str,
    notes: &[(String, Note)],
    start_ms: i64,
    end_ms: i64,
) -> Result<(), ApiError> {
    let now = floor.plane.env.time().latest;
    let first = Date::in_utc(Timestamp::from_millis(start_ms).max(now.saturating_sub(REACH)));
    let last = Date::in_utc(Timestamp::from_millis(end_ms.min(now.as_millis()))).max(first);
    let node = device_hash(&floor.plane.settings.now().name);
    let mark = |date| floor.plane.site.rows.ledger().mark(device, Change::Entry, date, node, now.0.unsigned_abs());
    let marks = Vec::from_iter((first.0..=last.0).map(|day| Row::Mark(mark(Date(day)))));
    floor.plane.write_notes(notes, &marks).await
}
