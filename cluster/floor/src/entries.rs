//! Reads what operators have entered: for the figures, and as a list.

use std::{cmp::Reverse, ops::Range};

use millpond_actors::site::logbook::Note;
use millpond_api::plant::{
    PlantApi,
    production::{Entry, EntryKind, EntryList},
};
use millpond_core::{correction::Added, time::Timestamp};
use millpond_plant::{
    schedule::Begun,
    stops::{Entries, Given, REASON_LASTS, Scrapped},
};
use millpond_query::{ApiError, budget::Meter};

use super::{
    Floor,
    notes::{self, Found, ORDERS, PRODUCTS, REASONS, SCRAP, SPLITS, key, reverse_key},
};

const LISTED_MAX: usize = 1000;
/// The memory for a listed entry.
const ENTRY_BYTES: usize = 1024;

/// Scrap, a product or an order, with the place of its notes.
#[derive(Clone, Debug)]
pub struct Entered {
    /// The name of the device under which it is stored.
    pub stored_as: String,
    pub key: String,
    pub at: i64,
    pub by: String,
    pub version: i64,
    pub content: Content,
}

/// Empty texts stand for none.
#[derive(Clone, Debug, PartialEq)]
pub enum Content {
    Scrap { pieces: f64, reason: String },
    Product(String),
    Order { order: String, product: String, quantity: Option<f64> },
}

impl Entered {
    fn new(found: Found, content: Content) -> Entered {
        let Note { start, by, version, .. } = found.note;
        Entered { stored_as: found.device, key: found.key, at: start, by, version, content }
    }

    pub fn id(&self) -> String {
        format!("{}-{}", self.content.subject(), self.key)
    }

    pub fn listed(&self, device: &str) -> Entry {
        let given = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
        let mut entry = Entry {
            device_id: device.to_owned(),
            id: self.id(),
            kind: EntryKind::Scrap,
            at: self.at,
            by: self.by.clone(),
            version: self.version,
            pieces: None,
            reason: None,
            product: None,
            order: None,
            quantity: None,
        };
        match &self.content {
            Content::Scrap { pieces, reason } => {
                entry.pieces = Some(*pieces);
                entry.reason = given(reason);
            }
            Content::Product(product) => {
                entry.kind = EntryKind::Product;
                entry.product = Some(product.clone());
            }
            Content::Order { order, product, quantity } => {
                entry.kind = EntryKind::Order;
                entry.order = Some(order.clone());
                entry.product = given(product);
                entry.quantity = *quantity;
            }
        }
        entry
    }
}

impl Content {
    pub fn subject(&self) -> &'static str {
        match self {
            Content::Scrap { .. } => SCRAP,
            Content::Product(_) => PRODUCTS,
            Content::Order { .. } => ORDERS,
        }
    }
}

fn time(note: &Note) -> Timestamp {
    Timestamp::from_millis(note.start)
}

fn number(text: &str, found: &Found) -> Result<f64, ApiError> {
    text.parse().map_err(|_| ApiError::Failed(format!("an entry of {} is malformed", found.device)))
}

fn quantity(found: &Found) -> Result<Option<f64>, ApiError> {
    if found.note.detail.is_empty() { Ok(None) } else { number(&found.note.detail, found).map(Some) }
}

/// Those that matter in a range.
pub async fn read(floor: &Floor, device: &str, start: Timestamp, end: Timestamp) -> Result<Entries, ApiError> {
    let earliest = key(start.saturating_sub(REASON_LASTS).as_millis());
    let end_ms = end.as_millis();
    let mut entries = Entries::default();
    for Found { note, .. } in notes::read(floor, REASONS, device, &earliest, |_| false).await? {
        let end = Timestamp::from_millis(note.end);
        entries.reasons.push(Given { version: note.version, start: time(&note), end, text: note.text, by: note.by });
    }
    let splits = notes::read(floor, SPLITS, device, &earliest, move |note| note.start > end_ms).await?;
    entries.splits.extend(splits.iter().map(|found| time(&found.note)));
    entries.splits.dedup();
    for Found { note, .. } in in_force(floor, PRODUCTS, device, start..end).await? {
        entries.products.push((time(&note), note.text));
    }
    for found in in_force(floor, ORDERS, device, start..end).await? {
        entries.orders.push(Begun { at: time(&found.note), quantity: quantity(&found)?, order: found.note.text });
    }
    for entered in scrap(floor, device, start..end).await? {
        if let Content::Scrap { pieces, reason } = entered.content {
            let added = Added { time: Timestamp::from_millis(entered.at), amount: pieces };
            entries.scrap.push(Scrapped { added, reason });
        }
    }
    Ok(entries)
}

/// The products or orders of a range, with the last one before it.
async fn in_force(floor: &Floor, subject: &str, device: &str, range: Range<Timestamp>) -> Result<Vec<Found>, ApiError> {
    let start_ms = range.start.as_millis();
    let from = reverse_key(range.end.as_millis());
    let mut all = notes::read(floor, subject, device, &from, move |note| note.start <= start_ms).await?;
    // Each name of the device has had a last one.
    let before = all.partition_point(|found| found.note.start <= start_ms);
    all.drain(..before.saturating_sub(1));
    Ok(all)
}

/// Like a reading, an entry belongs to the time before it.
pub async fn scrap(floor: &Floor, device: &str, range: Range<Timestamp>) -> Result<Vec<Entered>, ApiError> {
    let end_ms = range.end.as_millis();
    let from = key(range.start.as_millis());
    let mut all = Vec::new();
    for found in notes::read(floor, SCRAP, device, &from, move |note| note.start > end_ms).await? {
        if range.start < time(&found.note) && found.note.start <= end_ms {
            all.extend(entered(floor, SCRAP, device, found).await?);
        }
    }
    Ok(all)
}

/// `None` for scrap that is taken back, and for the product of an order.
async fn entered(floor: &Floor, subject: &str, device: &str, found: Found) -> Result<Option<Entered>, ApiError> {
    let text = found.note.text.clone();
    let content = match subject {
        SCRAP => {
            let pieces = number(&text, &found)?;
            (pieces != 0.0).then(|| Content::Scrap { pieces, reason: found.note.detail.clone() })
        }
        PRODUCTS => {
            notes::with_key(floor, ORDERS, device, &found.key).await?.is_empty().then_some(Content::Product(text))
        }
        _ => {
            let product = notes::with_key(floor, PRODUCTS, device, &found.key).await?.pop();
            let product = product.map(|product| product.note.text).unwrap_or_default();
            Some(Content::Order { order: text, product, quantity: quantity(&found)? })
        }
    };
    Ok(content.map(|content| Entered::new(found, content)))
}

pub async fn find(floor: &Floor, device: &str, id: &str) -> Result<Option<Entered>, ApiError> {
    let Some((subject, key)) = id.split_once('-').filter(|(subject, _)| [SCRAP, PRODUCTS, ORDERS].contains(subject))
    else {
        return Ok(None);
    };
    for found in notes::with_key(floor, subject, device, key).await? {
        if let Some(entered) = entered(floor, subject, device, found).await? {
            return Ok(Some(entered));
        }
    }
    Ok(None)
}

/// The last entry of an order before a time.
pub async fn last_of_order(
    floor: &Floor,
    device: &str,
    order: &str,
    before_ms: i64,
) -> Result<Option<Entered>, ApiError> {
    let name = order.to_owned();
    let all = notes::read(floor, ORDERS, device, &reverse_key(before_ms - 1), move |note| note.text == name).await?;
    match all.into_iter().rfind(|found| found.note.text == order) {
        Some(found) => entered(floor, ORDERS, device, found).await,
        None => Ok(None),
    }
}

/// When one of these orders was first entered.
pub async fn first_of_orders(floor: &Floor, device: &str, orders: &[&str]) -> Result<Option<Timestamp>, ApiError> {
    let all = notes::read(floor, ORDERS, device, "", |_| false).await?;
    Ok(all.iter().find(|found| orders.contains(&found.note.text.as_str())).map(|found| time(&found.note)))
}

pub async fn list(
    floor: &Floor,
    places: Option<&[String]>,
    range: Range<Timestamp>,
    meter: &Meter,
) -> Result<EntryList, ApiError> {
    let plant = floor.model();
    let mut list = EntryList::default();
    for machine in &plant.spec.machines {
        let device = &machine.name;
        if places.is_some_and(|places| !plant.is_in(device, places)) {
            continue;
        }
        let mut all = scrap(floor, device, range.clone()).await?;
        for subject in [PRODUCTS, ORDERS] {
            for found in in_force(floor, subject, device, range.clone()).await? {
                let has_ended = found.note.text.is_empty() && time(&found.note) < range.start;
                if !has_ended {
                    all.extend(entered(floor, subject, device, found).await?);
                }
            }
        }
        let of_machine = meter.part();
        of_machine.add(all.len() * ENTRY_BYTES)?;
        list.entries.extend(all.iter().map(|entered| entered.listed(device)));
        list.entries.sort_by_key(|entry| Reverse(entry.at));
        list.omitted += list.entries.len().saturating_sub(LISTED_MAX);
        list.entries.truncate(LISTED_MAX);
    }
    Ok(list)
}
