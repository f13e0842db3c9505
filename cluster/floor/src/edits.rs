//! Makes, changes and removes what operators enter. Any login that may make an entry may change that of another.

use std::collections::BTreeMap;

use millpond_actors::site::logbook::Note;
use millpond_api::plant::{
    PlantApi, ProductChoice, ScrapEntry, StopReason,
    production::{Entry, EntryChange, OrderEntry},
};
use millpond_core::{
    ids::device_hash,
    plant::{MachineSpec, states::Setting},
};
use millpond_plant::{day::GRACE, ledger::REACH, stops::REASON_LASTS};
use millpond_query::{ApiError, Query};

use super::{
    Floor,
    entries::{self, Content, Entered},
    notes::{self, ORDERS, PRODUCTS, REASONS, SCRAP, SPLITS, key, reverse_key},
    readings::Readings,
};

const TEXT_CHARS_MAX: usize = 200;
const PIECES_MAX: f64 = 1e9;

/// An entry that is valid, and not stored yet.
pub struct Draft {
    pub machine: MachineSpec,
    pub new: Entered,
    /// The entry that it replaces.
    pub old: Option<Entered>,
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
    let known = notes::read(floor, REASONS, device, &key(start - REASON_LASTS.as_millis()), |_| false).await?;
    let version = known.iter().fold(now, |version, known| version.max(known.note.version + 1));
    let note = Note { version, start, end, text, by: by.to_owned(), ..Note::default() };
    let mut all = vec![(format!("{REASONS}/{device}/{}-{start}", key(end)), note)];
    for at in [start, reason.end].into_iter().filter(|at| reason.part && *at < now) {
        let split = Note { start: at, end: at, by: by.to_owned(), ..Note::default() };
        all.push((format!("{SPLITS}/{device}/{}", key(at)), split));
    }
    notes::write(floor, device, &all, start, end + REASON_LASTS.as_millis()).await
}

pub async fn choose_product(
    floor: &Floor,
    device: &str,
    choice: ProductChoice,
    by: &str,
) -> Result<ProductChoice, ApiError> {
    let change = EntryChange { product: Some(choice.product), at: choice.at, ..EntryChange::default() };
    let entry = Draft::new(floor, device, None, change, by).await?.save(floor).await?;
    Ok(ProductChoice { product: entry.product.unwrap_or_default(), at: Some(entry.at) })
}

pub async fn enter_scrap(floor: &Floor, device: &str, entry: ScrapEntry, by: &str) -> Result<ScrapEntry, ApiError> {
    let ScrapEntry { pieces, reason, at } = entry;
    let change = EntryChange { pieces: Some(pieces), reason, at, ..EntryChange::default() };
    let entry = Draft::new(floor, device, None, change, by).await?.save(floor).await?;
    Ok(ScrapEntry { pieces, reason: entry.reason, at: Some(entry.at) })
}

pub async fn enter_order(floor: &Floor, device: &str, entry: OrderEntry, by: &str) -> Result<OrderEntry, ApiError> {
    let OrderEntry { order, product, quantity, at } = entry;
    let change = EntryChange { order: Some(order), product, quantity, at, ..EntryChange::default() };
    let Entry { order, product, quantity, at, .. } =
        Draft::new(floor, device, None, change, by).await?.save(floor).await?;
    Ok(OrderEntry { order: order.unwrap_or_default(), product, quantity, at: Some(at) })
}

pub async fn remove(floor: &Floor, device: &str, id: &str, by: &str) -> Result<Entry, ApiError> {
    machine(floor, device)?;
    let old = existing(floor, device, id).await?;
    replace(floor, device, Some(&old), None, by).await?;
    Ok(old.listed(device))
}

impl Draft {
    /// With an `id` it changes that entry. Otherwise its fields say of which kind it is.
    pub async fn new(
        floor: &Floor,
        device: &str,
        id: Option<&str>,
        change: EntryChange,
        by: &str,
    ) -> Result<Draft, ApiError> {
        let machine = machine(floor, device)?;
        let draft = match id {
            Some(id) => Draft::of_change(floor, machine, id, change, by).await?,
            None => Draft::of_new(floor, machine, change, by).await?,
        };
        draft.must_fit_machine(floor).await?;
        Ok(draft)
    }

    async fn of_new(floor: &Floor, machine: MachineSpec, change: EntryChange, by: &str) -> Result<Draft, ApiError> {
        let device = &machine.name;
        let at = time_of(floor, change.at)?;
        let defaults = match &change {
            EntryChange { pieces: Some(_), .. } => Content::Scrap { pieces: 0.0, reason: String::new() },
            EntryChange { order: Some(order), .. } => resumed(floor, &machine, tidy(order, "an order")?, at).await?,
            EntryChange { product: Some(_), .. } => Content::Product(String::new()),
            _ => return Err(ApiError::Invalid("an entry needs `pieces`, an `order` or a `product`".into())),
        };
        let content = changed(defaults, change)?;
        let key = match &content {
            Content::Scrap { reason, .. } if reason.is_empty() => format!("{}-{:x}", key(at), device_hash(by)),
            Content::Scrap { reason, .. } => format!("{}-{:x}", key(at), device_hash(&format!("{by}\n{reason}"))),
            _ => reverse_key(at),
        };
        let mut new = Entered { stored_as: device.clone(), key, at, by: by.to_owned(), version: 0, content };
        let old = entries::find(floor, device, &new.id()).await?;
        if let Some(old) = &old {
            new.stored_as.clone_from(&old.stored_as);
        }
        Ok(Draft { machine, new, old })
    }

    async fn of_change(
        floor: &Floor,
        machine: MachineSpec,
        id: &str,
        change: EntryChange,
        by: &str,
    ) -> Result<Draft, ApiError> {
        let device = &machine.name;
        let old = existing(floor, device, id).await?;
        let is_outdated = change.version.is_some_and(|version| version != old.version);
        let at = time_of(floor, change.at.or(Some(old.at)))?;
        let content = changed(old.content.clone(), change)?;
        // A retry finds its own change.
        if is_outdated && (at != old.at || content != old.content) {
            return Err(ApiError::Invalid(format!("{} has changed this entry in the meantime", old.by)));
        }
        let mut new = Entered { at, by: by.to_owned(), content, ..old.clone() };
        if at != old.at {
            new.stored_as.clone_from(device);
            new.key = match old.key.split_once('-') {
                Some((_, writer)) => format!("{}-{writer}", key(at)),
                None => reverse_key(at),
            };
            if entries::find(floor, device, &new.id()).await?.is_some() {
                return Err(ApiError::Invalid("another entry of this kind has exactly that time".into()));
            }
        }
        Ok(Draft { machine, new, old: Some(old) })
    }

    async fn must_fit_machine(&self, floor: &Floor) -> Result<(), ApiError> {
        let device = &self.machine.name;
        match &self.new.content {
            Content::Scrap { .. } if self.machine.pieces.is_none() => {
                Err(ApiError::Invalid(format!("the machine {device} has no counter of `pieces`")))
            }
            Content::Scrap { .. } => Ok(()),
            Content::Product(product) => self.must_last(floor, Setting::Product, product).await,
            Content::Order { .. } if !self.machine.has_figures() => {
                Err(ApiError::Invalid(format!("the machine {device} has neither a `state` nor a counter of `pieces`")))
            }
            Content::Order { order, product, .. } => {
                self.must_last(floor, Setting::Order, order).await?;
                if product.is_empty() { Ok(()) } else { self.must_last(floor, Setting::Product, product).await }
            }
        }
    }

    /// Refuses a new value that the machine's next reading would end.
    async fn must_last(&self, floor: &Floor, setting: Setting, value: &str) -> Result<(), ApiError> {
        let device = &self.machine.name;
        let is_known = self.old.as_ref().is_some_and(|old| match &old.content {
            Content::Order { order, .. } if setting == Setting::Order => order == value,
            Content::Order { product, .. } | Content::Product(product) => product == value,
            Content::Scrap { .. } => false,
        });
        let Some(metric) = setting.metric(&self.machine).filter(|_| !is_known) else { return Ok(()) };
        let now = floor.plane.env.time().latest;
        let query = Query::default().with_device(device).with_metric(metric);
        if let [last, earlier, ..] = &Readings::new(&*floor.queries, now).newest(&query).await?[..]
            && last.value == earlier.value
            && now.since(earlier.time) < GRACE
            && last.value.as_ref().is_some_and(|sent| setting.meaning(&sent.word()) != value)
        {
            let what = if setting == Setting::Order { "order" } else { "product" };
            return Err(ApiError::Invalid(format!(
                "{device} keeps sending its {what} as `{metric}`, which would end a choice at once: change it at the machine"
            )));
        }
        Ok(())
    }

    pub async fn save(self, floor: &Floor) -> Result<Entry, ApiError> {
        let device = &self.machine.name;
        let version = replace(floor, device, self.old.as_ref(), Some(&self.new), &self.new.by).await?;
        Ok(Entry { version, ..self.new.listed(device) })
    }
}

/// An order with the product and the quantity that it had before.
async fn resumed(floor: &Floor, machine: &MachineSpec, order: String, at: i64) -> Result<Content, ApiError> {
    let last = if order.is_empty() { None } else { entries::last_of_order(floor, &machine.name, &order, at).await? };
    Ok(match last.map(|last| last.content) {
        Some(Content::Order { product, quantity, .. }) if machine.product.is_none() => {
            Content::Order { order, product, quantity }
        }
        Some(Content::Order { quantity, .. }) => Content::Order { order, product: String::new(), quantity },
        _ => Content::Order { order, product: String::new(), quantity: None },
    })
}

fn changed(content: Content, change: EntryChange) -> Result<Content, ApiError> {
    let text = |new: Option<String>, old: String, what| tidy(&new.unwrap_or(old), what);
    let count = |number: f64, what: &str| {
        let is_valid = (0.0..=PIECES_MAX).contains(&number);
        is_valid.then_some(number).ok_or_else(|| ApiError::Invalid(format!("`{what}` must be from 0 to {PIECES_MAX}")))
    };
    match (content, change) {
        (Content::Scrap { pieces, reason }, new @ EntryChange { product: None, order: None, quantity: None, .. }) => {
            let pieces = count(new.pieces.unwrap_or(pieces), "pieces")?;
            Ok(Content::Scrap { pieces, reason: text(new.reason, reason, "a reason")? })
        }
        (Content::Product(product), new @ EntryChange { pieces: None, reason: None, order: None, quantity: None, .. }) => {
            Ok(Content::Product(text(new.product, product, "a product")?))
        }
        (Content::Order { order, product, quantity }, new @ EntryChange { pieces: None, reason: None, .. }) => {
            let order = text(new.order, order, "an order")?;
            let product = text(new.product, product, "a product")?;
            let quantity = count(new.quantity.or(quantity).unwrap_or(0.0), "quantity")?;
            if order.is_empty() && (quantity > 0.0 || !product.is_empty()) {
                return Err(ApiError::Invalid("an empty `order` ends the present one, and has no product or quantity".into()));
            }
            Ok(Content::Order { order, product, quantity: (quantity > 0.0).then_some(quantity) })
        }
        _ => Err(ApiError::Invalid(
            "only scrap has `pieces` and a `reason`, only an order has `order` and a `quantity`, and scrap has no `product`".into(),
        )),
    }
}

/// By subject.
fn notes_of(entered: &Entered) -> Vec<(&'static str, Note)> {
    let note =
        |text: String, detail: String| Note { start: entered.at, end: entered.at, text, detail, ..Note::default() };
    match entered.content.clone() {
        Content::Scrap { pieces, reason } => vec![(SCRAP, note(pieces.to_string(), reason))],
        Content::Product(product) => vec![(PRODUCTS, note(product, String::new()))],
        Content::Order { order, product, quantity } => {
            let mut all = vec![(ORDERS, note(order, quantity.map(|of| of.to_string()).unwrap_or_default()))];
            if !product.is_empty() {
                all.push((PRODUCTS, note(product, String::new())));
            }
            all
        }
    }
}

/// Removes one entry and stores another, in one commit. Returns the version.
async fn replace(
    floor: &Floor,
    device: &str,
    old: Option<&Entered>,
    new: Option<&Entered>,
    by: &str,
) -> Result<i64, ApiError> {
    let mut all = BTreeMap::new();
    if let Some(old) = old {
        for (subject, note) in notes_of(old) {
            let is_removed = subject != SCRAP;
            let text = if is_removed { String::new() } else { "0".to_owned() };
            all.insert((subject, &old.stored_as, &old.key), Note { text, detail: String::new(), is_removed, ..note });
        }
    }
    if let Some(new) = new {
        for (subject, note) in notes_of(new) {
            all.insert((subject, &new.stored_as, &new.key), note);
        }
    }
    let mut version = 0;
    let mut start_ms = i64::MAX;
    let mut end_ms = 0;
    for ((subject, name, key), note) in &all {
        version = notes::next_version(floor, subject, name, key).await?.max(version);
        start_ms = start_ms.min(note.start - i64::from(*subject == SCRAP));
        end_ms = if *subject == SCRAP { end_ms.max(note.end) } else { i64::MAX };
    }
    let signed =
        |((subject, name, key), note)| (format!("{subject}/{name}/{key}"), Note { version, by: by.to_owned(), ..note });
    let all = Vec::from_iter(all.into_iter().map(signed));
    notes::write(floor, device, &all, start_ms, end_ms).await?;
    Ok(version)
}

async fn existing(floor: &Floor, device: &str, id: &str) -> Result<Entered, ApiError> {
    let missing =
        || ApiError::NotFound(format!("{device} has no such entry: it may have been removed, or given another time"));
    entries::find(floor, device, id).await?.ok_or_else(missing)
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

#[cfg(test)]
mod tests {
    use super::*;

    fn order(order: &str, product: &str, quantity: Option<f64>) -> Content {
        Content::Order { order: order.into(), product: product.into(), quantity }
    }

    fn change(content: Content, fields: &str) -> Option<Content> {
        changed(content, serde_json::from_str(fields).unwrap()).ok()
    }

    #[test]
    fn a_change_keeps_the_fields_that_it_does_not_name() {
        let of = |fields| change(order("A", "cup", Some(50.0)), fields);
        assert_eq!(of(r#"{"quantity": 500}"#), Some(order("A", "cup", Some(500.0))));
        assert_eq!(of(r#"{"order": " B ", "product": "", "quantity": 0}"#), Some(order("B", "", None)));
    }

    #[test]
    fn fields_of_another_kind_and_impossible_numbers_are_refused() {
        let scrap = Content::Scrap { pieces: 5.0, reason: String::new() };
        assert_eq!(
            [r#"{"order": "A"}"#, r#"{"pieces": -1}"#].map(|fields| change(scrap.clone(), fields)),
            [None, None]
        );
        assert_eq!(change(order("A", "cup", None), r#"{"order": ""}"#), None);
    }
}
