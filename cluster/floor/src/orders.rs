//! The progress of orders. It is a report from the day on which a machine first had the order, so it follows each revision.

use std::{cmp::Reverse, collections::BTreeMap};

use millpond_api::plant::{
    By, PlantApi, Report, ReportQuery, Start,
    production::{OrderProgress, Orders},
};
use millpond_core::{
    ids::device_hash,
    plant::clock::Date,
    signal::Reason,
    time::{Span, Timestamp},
};
use millpond_plant::{day::Changes, ledger::REACH, orders::Progress, worked::OTHERS};
use millpond_query::{
    ApiError, Query,
    budget::Meter,
    corrected::View,
    tables::mix,
    warnings::{Missing, Warning},
};
use parking_lot::Mutex;

use super::{
    Floor, entries,
    readings::Readings,
    report,
    sites::{self, StoredDay},
};

/// Without a range, the orders of this last time are listed.
const PRESENT: Span = Span::from_secs(1);
/// A day can wait for an absent node for so many days, while later ones are stored.
const UNSTORED_DAYS_MAX: i32 = 8;

/// When machines first had each order in their stored days, by site and machine. A time that is too early does no harm, so
/// none is ever taken back.
#[derive(Default)]
pub struct FirstDays(Mutex<BTreeMap<(String, String), Seen>>);

#[derive(Default)]
struct Seen {
    /// The digests of the stamps of the days that have been read.
    months: BTreeMap<Date, u64>,
    /// The start of the day, by the hash of the order.
    starts: BTreeMap<u64, Timestamp>,
}

pub async fn of(
    floor: &Floor,
    site: Option<&str>,
    tenant: Option<&str>,
    mut asked: ReportQuery,
) -> Result<Orders, ApiError> {
    let meter = asked.meter.clone();
    if matches!(asked.start, Start::Period) && site.is_none() {
        asked.start = Start::At(asked.end.min(floor.plane.env.wall()).saturating_sub(PRESENT));
    }
    let found = match site {
        Some(site) => sites::report(floor, site, tenant, asked).await?,
        None => report::of(floor, asked).await?,
    };
    if site.is_some_and(|site| floor.plane.site.rows.ledger().stamps(site).is_empty()) {
        return Err(ApiError::Invalid("orders are listed for one site: name it in `site`".into()));
    }
    let mut answer = Orders::default();
    answer.warnings.add(of_missing(&found));
    let keys = Vec::from_iter(found.orders.keys().filter(|(_, order)| order != OTHERS));
    for of_machine in keys.chunk_by(|a, b| a.0 == b.0) {
        let device = &of_machine[0].0;
        let names = Vec::from_iter(of_machine.iter().map(|(_, order)| order.as_str()));
        let seen = of_machine.iter().fold(Timestamp::MAX, |first, key| first.min(found.orders[*key].order.start));
        let report = match site {
            Some(site) => whole_of_site(floor, site, tenant, device, &names, seen, meter.part()).await?,
            None => whole(floor, device, &names, seen, meter.part()).await?,
        };
        answer.warnings.add(of_missing(&report));
        for progress in of_machine.iter().filter_map(|key| report.orders.get(*key)) {
            let is_present = site.is_none() && progress.order.end.as_millis() >= report.whole.end;
            answer.orders.push(listed(device, progress, is_present));
        }
    }
    answer.orders.sort_by_key(|order| Reverse((order.is_present, order.end)));
    Ok(answer)
}

fn listed(device: &str, progress: &Progress, is_present: bool) -> OrderProgress {
    OrderProgress {
        device_id: device.to_owned(),
        order: progress.order.name.clone(),
        product: progress.product().map(str::to_owned),
        quantity: progress.order.quantity,
        pieces: progress.totals.pieces,
        scrap: progress.totals.scrap,
        good: progress.good(),
        start: progress.order.start.as_millis(),
        end: progress.order.end.as_millis(),
        is_present,
        approximate: progress.approximation(),
    }
}

/// The doubts of a report may be about other orders. Each order has its own.
fn of_missing(report: &Report) -> Vec<Warning> {
    let is_missing = |warning: &&Warning| warning.doubt.is_none_or(|doubt| doubt == Reason::Deleted);
    let mut all = Vec::from_iter(report.warnings.iter().filter(is_missing).cloned());
    for (device, _) in report.orders.keys().filter(|(_, order)| order == OTHERS) {
        let message = format!("a shift of {device} had too many orders, so the pieces of its shortest count for none");
        all.push(Warning::new(String::new(), Missing::Events, message));
    }
    all
}

fn since(start: Timestamp, device: &str, meter: Meter) -> ReportQuery {
    ReportQuery {
        places: Some(vec![device.to_owned()]),
        start: Start::At(start),
        end: Timestamp::MAX,
        by: By::Week,
        product: None,
        order: None,
        stops: Default::default(),
        view: View::default(),
        meter,
    }
}

/// A report with all that a machine has made for some orders. It has had one of them at the time `seen`.
pub async fn whole(
    floor: &Floor,
    device: &str,
    orders: &[&str],
    seen: Timestamp,
    meter: Meter,
) -> Result<Report, ApiError> {
    let history = floor.history();
    let entered = entries::first_of_orders(floor, device, orders).await?;
    let unstored = first_unstored(floor, device, &meter).await?;
    let first = [entered, unstored].into_iter().flatten().fold(seen, Timestamp::min);
    // A range that cuts a stored shift would need its events.
    let date = history.clock.date(first).plus(-1);
    let shifts = history.machine(device).map(|machine| history.shifts(&machine.calendar, date..=date));
    let first = shifts.iter().flatten().next().map_or(first, |shift| shift.start);
    let stored = floor.first_days.of(floor, "", device, orders, &meter).await?;
    let earliest = floor.plane.env.wall().saturating_sub(REACH).saturating_add(Span::from_secs(3600));
    report::of(floor, since(first.min(stored).max(earliest), device, meter)).await
}

async fn whole_of_site(
    floor: &Floor,
    site: &str,
    tenant: Option<&str>,
    device: &str,
    orders: &[&str],
    seen: Timestamp,
    meter: Meter,
) -> Result<Report, ApiError> {
    let stored = floor.first_days.of(floor, site, device, orders, &meter).await?;
    let asked = ReportQuery { end: floor.plane.env.wall(), ..since(stored.min(seen), device, meter) };
    sites::report(floor, site, tenant, asked).await
}

/// From when a machine may have sent orders that no stored day has.
async fn first_unstored(floor: &Floor, device: &str, meter: &Meter) -> Result<Option<Timestamp>, ApiError> {
    let plant = floor.model();
    let Some(metric) = plant.machine(device).and_then(|machine| machine.order.clone()) else { return Ok(None) };
    let now = floor.plane.env.wall();
    let today = plant.clock.date(now);
    let unstored = floor.plane.site.rows.ledger().stamps("").get(device).and_then(|days| {
        let first = days.keys().next()?;
        let last = days.keys().next_back()?;
        let mut recent = (today.plus(-UNSTORED_DAYS_MAX).max(*first).0..last.0).map(Date);
        Some(recent.find(|date| !days.contains_key(date)).unwrap_or(*last))
    });
    if let Some(date) = unstored {
        return Ok(Some(plant.clock.time(date, 0)));
    }
    let start = now.saturating_sub(REACH);
    let query = Query { meter: meter.part(), ..Query::of(device, &metric, start..now) };
    Readings::new(&*floor.queries, now).first(&query).await
}

impl FirstDays {
    /// The start of the first stored day with one of these orders, or [`Timestamp::MAX`]. It reads the months that have changed.
    async fn of(
        &self,
        floor: &Floor,
        site: &str,
        device: &str,
        orders: &[&str],
        meter: &Meter,
    ) -> Result<Timestamp, ApiError> {
        let key = (site.to_owned(), device.to_owned());
        let mut months = digests(floor, site, device);
        if let Some(seen) = self.0.lock().get(&key) {
            months.retain(|month, digest| seen.months.get(month) != Some(digest));
        }
        for (month, digest) in months {
            let days = sites::days_of(&floor.plane, site, device, month..=month.last_of_month(), &meter.part()).await?;
            self.0.lock().entry(key.clone()).or_default().add(month, digest, &days);
        }
        let all = self.0.lock();
        let starts = orders.iter().filter_map(|order| all.get(&key)?.starts.get(&device_hash(order)));
        Ok(starts.copied().min().unwrap_or(Timestamp::MAX))
    }
}

impl Seen {
    fn add(&mut self, month: Date, digest: u64, days: &[StoredDay]) {
        self.months.insert(month, digest);
        for StoredDay { day, .. } in days {
            for order in day.shifts.iter().flat_map(|worked| &worked.parts).filter_map(|part| part.order.as_ref()) {
                let start = self.starts.entry(device_hash(&order.name)).or_insert(Timestamp::MAX);
                *start = day.start().min(*start);
            }
        }
    }
}

/// By month, of the stored days under all names of a machine.
fn digests(floor: &Floor, site: &str, device: &str) -> BTreeMap<Date, u64> {
    let rows = &floor.plane.site.rows;
    let names = Changes::of_names(device, rows.corrections().of(site));
    let ledger = rows.ledger();
    let mut months = BTreeMap::new();
    for name in names.sources().filter(|name| *name != device).chain([device]) {
        for (date, stamp) in ledger.stamps(site).get(name).into_iter().flatten() {
            let digest = months.entry(date.first_of_month()).or_insert(0);
            *digest = mix(*digest, stamp.0);
        }
    }
    months
}
