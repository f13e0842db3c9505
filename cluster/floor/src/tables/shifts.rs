//! The tables `shifts` and `stops`, from the stored days. A part has the shifts that begin in one month of the site.

use std::collections::BTreeMap;

use millpond_core::{ids::device_hash, plant::clock::Date};
use millpond_plant::{
    day::Day,
    energy::Energy,
    worked,
    worked::{Cause, STOPS_MAX, Worked},
};
use millpond_query::{
    ApiError,
    budget::Meter,
    tables::{Cell, Part, PartQuery, Row, Table, mix},
    warnings::{Listed, Missing, Warning},
};

use super::{Site, push, text, word};
use crate::sites::{StoredDay, WHY_STOPS_ARE_MISSING, days_of, machines_of, warning_of_lag};

pub(super) fn parts(site: &Site<'_>, asked: &PartQuery) -> Listed<Part> {
    let plane = &site.node.plane;
    let books = plane.site.rows.corrections();
    let renames = books.of(site.stored_as).all().filter(|(made, undone)| made.new_name().is_some() && undone.is_none());
    let renames = renames.fold(0, |version, (made, _)| mix(version, device_hash(&made.id)));
    drop(books);
    // The days of a site follow its own clocks.
    let dates = Date::in_utc(asked.range.start).plus(-2)..=Date::in_utc(asked.range.end).plus(1);
    let mut months = BTreeMap::<Date, u64>::new();
    let ledger = plane.site.rows.ledger();
    let of_stops = ledger.stamps_of_stops(site.stored_as).iter().filter(|_| asked.table == Table::Stops);
    for (machine, days) in ledger.stamps(site.stored_as).iter().chain(of_stops) {
        let name = device_hash(machine) | 1;
        let mut month = Date(i32::MIN)..=Date(i32::MIN);
        for (date, stamp) in days.iter().filter(|(date, _)| dates.contains(date)) {
            if !month.contains(date) {
                month = date.first_of_month()..=date.last_of_month();
            }
            let version = months.entry(*month.start()).or_insert(renames);
            *version = version.rotate_left(7).wrapping_add(stamp.0.wrapping_mul(name));
        }
    }
    drop(ledger);
    let is_delivered = !site.stored_as.is_empty();
    let lag = warning_of_lag(plane, site.stored_as, asked.range.end.min(plane.env.wall())).filter(|_| is_delivered);
    let items = months.into_iter().map(|(date, version)| site.part(date.month(), date, version)).collect();
    Listed { items, warnings: lag.into_iter().collect() }
}

pub(super) async fn shifts(site: &Site<'_>, month: Date, meter: &Meter) -> Result<Listed<Row>, ApiError> {
    let plane = &site.node.plane;
    let mut rows = Vec::new();
    for machine in machines_of(plane, site.stored_as) {
        let days = days_of(plane, site.stored_as, &machine, month..=month.last_of_month(), &meter.part()).await?;
        for StoredDay { day, .. } in &days {
            for worked in &day.shifts {
                // A machine can return to a product or an order within a shift.
                let mut parts = BTreeMap::<(&str, &str), worked::Part>::new();
                let has_row =
                    |part: &&worked::Part| worked.label.is_some() || part.has_pieces() || part.energy.is_some();
                for part in worked.parts.iter().filter(has_row) {
                    parts.entry(part.key()).or_default().add(part.clone());
                }
                for ((product, order), part) in parts {
                    let own = [
                        ("start_time", worked.start.into()),
                        ("end_time", worked.end.into()),
                        ("product", product.into()),
                        ("order_number", order.into()),
                        ("order_quantity", part.order.as_ref().and_then(|order| order.quantity).into()),
                        ("label", day.label.clone().into()),
                        ("counts_for_site", counts_for_site(&machine, day, worked).into()),
                        ("revision", i64::from(worked.revision).into()),
                    ];
                    let cells =
                        head(site, &machine, day, worked).into_iter().chain(own).chain(figures(day, worked, &part));
                    let cells = cells.chain(part.energy.iter().flat_map(|used| energy(&machine, day, worked, used)));
                    push(&mut rows, Table::Shifts.definition().row(cells), meter)?;
                }
            }
        }
    }
    Ok(Listed::complete(rows))
}

pub(super) async fn stops(site: &Site<'_>, month: Date, meter: &Meter) -> Result<Listed<Row>, ApiError> {
    let plane = &site.node.plane;
    let mut listed = Listed::complete(Vec::new());
    let warning = |what: &str| {
        let message = format!("stops of {} in {} are missing: {what}", site.name, month.month());
        [Warning::new(String::new(), Missing::Events, message)]
    };
    for machine in machines_of(plane, site.stored_as) {
        let days = days_of(plane, site.stored_as, &machine, month..=month.last_of_month(), &meter.part()).await?;
        for stored in &days {
            let day = &stored.day;
            let Some(stops) = stored.stops(plane, site.stored_as).await? else {
                listed.warnings.add(warning(WHY_STOPS_ARE_MISSING));
                continue;
            };
            for worked in day.shifts.iter().filter(|worked| worked.label.is_some()) {
                let own = Vec::from_iter(stops.iter().filter(|stop| (worked.start..worked.end).contains(&stop.start)));
                if own.len() >= STOPS_MAX {
                    listed.warnings.add(warning(&format!("a shift keeps only its last {STOPS_MAX}")));
                }
                for stop in own.into_iter().filter(|stop| stop.seconds > 0.0) {
                    let cells = [
                        ("start_time", stop.start.into()),
                        ("end_time", stop.end.into()),
                        ("seconds", stop.seconds.into()),
                        ("state", text(&stop.state)),
                        ("kind", word(&stop.kind)),
                        ("reason", stop.reason.clone().into()),
                        ("product", stop.product.clone().into()),
                        ("order_number", stop.order.clone().into()),
                        ("is_short", stop.is_short.into()),
                        ("is_continued", stop.is_continued.into()),
                    ];
                    let cells = head(site, &machine, day, worked).into_iter().chain(cells);
                    push(&mut listed.items, Table::Stops.definition().row(cells), meter)?;
                }
            }
        }
    }
    Ok(listed)
}

type Cells = Vec<(&'static str, Cell)>;

/// What both tables say about a shift.
fn head(site: &Site<'_>, machine: &str, day: &Day, worked: &Worked) -> Cells {
    let places = &day.standings[worked.standing].0;
    let nearest = |is_line: bool| places.iter().find(|place| place.is_line == is_line).map(|place| &*place.name);
    vec![
        ("site", site.name.into()),
        ("device", machine.into()),
        ("date", day.date.into()),
        ("month", day.date.month().into()),
        ("shift", worked.label.clone().into()),
        ("line", nearest(true).into()),
        ("area", nearest(false).into()),
    ]
}

fn counts_for_site(machine: &str, day: &Day, worked: &Worked) -> bool {
    let standing = &day.standings[worked.standing];
    standing.counts(machine, standing.0.len())
}

fn energy(machine: &str, day: &Day, worked: &Worked, used: &Energy) -> Cells {
    let standing = &day.standings[worked.standing];
    let mut doubts = Vec::from_iter(used.approximation());
    let mut cells = vec![("energy_counts_for_site", standing.energy_counts(machine, standing.0.len()).into())];
    if worked.label.is_some() {
        doubts.extend(used.idle_approximation());
        cells.push(("energy_kwh", used.kwh.into()));
        cells.push(("energy_idle_kwh", used.idle_kwh.into()));
    } else {
        cells.push(("energy_outside_kwh", used.kwh.into()));
    }
    cells.push(("energy_doubts", text(&doubts.join("; "))));
    cells
}

/// Outside the shifts there is only a column of its own, so that sums of the others are those of a report.
fn figures(day: &Day, worked: &Worked, worked::Part { totals, ranks, scrap_reasons, .. }: &worked::Part) -> Cells {
    if worked.label.is_none() {
        return vec![("pieces_outside", totals.pieces.into())];
    }
    let ratios = totals.ratios();
    let mut doubts = Vec::from_iter(totals.approximation().into_iter().chain(day.lacks.iter().cloned()));
    if !day.unapplied.is_empty() {
        doubts.push(format!("not revised, because its events are deleted: {}", Cause::explain(&day.unapplied)));
    }
    let mut cells = vec![
        ("running_s", totals.running_s.into()),
        ("idle_s", totals.idle_s.into()),
        ("planned_stop_s", totals.planned_stop_s.into()),
        ("fault_s", totals.fault_s.into()),
        ("break_s", totals.break_s.into()),
        ("no_data_s", totals.no_data_s.into()),
        ("setup_s", totals.setup_s.into()),
        ("short_stop_s", totals.short_stop_s.into()),
        ("planned_s", totals.planned_s().into()),
        ("stops", ranks.iter().map(|rank| rank.stops as i64).sum::<i64>().into()),
        ("pieces", totals.pieces.into()),
        ("scrap", totals.scrap.into()),
        ("target_pieces", totals.target_pieces.into()),
        ("availability", ratios.availability.into()),
        ("performance", ratios.performance.into()),
        ("quality", ratios.quality.into()),
        ("oee", ratios.oee.into()),
        ("doubts", text(&doubts.join("; "))),
    ];
    if !scrap_reasons.is_empty() {
        cells.push(("scrap_reasons", text(&serde_json::json!(scrap_reasons).to_string())));
    }
    if let Some(pace) = totals.pace() {
        cells.extend([
            ("oee_planned_s", ratios.oee.map(|_| totals.planned_s()).into()),
            ("good_s", ratios.oee.map(|oee| oee * totals.planned_s()).into()),
            ("paced_s", pace.paced_s.into()),
            ("ideal_s", pace.ideal_s.into()),
            ("pieces_s", pace.pieces_s.into()),
            ("scrap_s", pace.scrap_s.into()),
        ]);
    }
    cells
}
