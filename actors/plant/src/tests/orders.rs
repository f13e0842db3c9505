//! Orders and the reasons of scrap in the parts of shifts.

use millpond_core::{correction::Added, signal::Datum};
use serde::Deserialize;

use super::*;
use crate::worked;
use crate::{
    day::Day,
    ledger::{Packed, Row, Stamp},
    orders::Progress,
    schedule::Begun,
    stops::Scrapped,
    totals,
    totals::Totals,
    worked::{OTHERS, Part, Rank, Standing, Worked},
};

fn minute(number: i64) -> Timestamp {
    Timestamp::from_millis(number * 60_000)
}

/// A press makes a piece a minute all day. Its shifts are from minute 360 to 840, and from there to 1320.
fn day_with(orders: &[(i64, &str, Option<f64>)], scrap: &[(i64, f64, &str)]) -> Vec<Worked> {
    let text = r#"shifts = [{ name = "early", hours = "06:00-14:00" }, { name = "late", hours = "14:00-22:00" }]
        machines = [{ name = "press", state = "state", pieces = "parts", cycle = "1m" }]"#;
    let begun =
        |&(at, order, quantity): &(i64, &str, Option<f64>)| Begun { at: minute(at), order: order.into(), quantity };
    let scrapped = |&(at, amount, reason): &(i64, f64, &str)| Scrapped {
        added: Added { time: minute(at), amount },
        reason: reason.into(),
    };
    let readings = Readings {
        states: (-9..1450).map(|at| Sample::new(minute(at), Some(Datum::Text("running".into())))).collect(),
        pieces: (-9..1450).map(|at| Sample::of_number(minute(at), (at + 500) as f64)).collect(),
        entries: Entries {
            orders: orders.iter().map(begun).collect(),
            scrap: scrap.iter().map(scrapped).collect(),
            ..Entries::default()
        },
        ..Readings::default()
    };
    let found = survey(&history_of(&[(minute(0), text)]), "press", Date(0)..=Date(0), &readings);
    found.into_iter().map(|finished| finished.worked).collect()
}

fn progress(shifts: &[Worked], order: &str) -> Progress {
    let parts = Vec::from_iter(shifts.iter().flat_map(|worked| &worked.parts).filter(|of| of.order_name() == order));
    let mut progress = Progress::new(parts[0].order.as_ref().unwrap());
    parts.iter().for_each(|part| progress.add(part));
    progress
}

#[test]
fn an_interrupted_order_has_its_pieces_of_all_shifts_and_of_the_time_outside_them() {
    let orders = [(400, "A", Some(900.0)), (500, "B", None), (600, "A", None), (1400, "", None)];
    let shifts = day_with(&orders, &[(450, 7.0, "Burr"), (550, 5.0, "Burr")]);
    let first = progress(&shifts, "A");
    assert_eq!((first.good(), first.order.quantity), (Some(893.0), Some(900.0)));
    assert_eq!(first.order.start..first.order.end, minute(400)..minute(1400));
    assert_eq!(progress(&shifts, "B").good(), Some(95.0));
}

#[test]
fn the_later_quantity_of_an_order_counts() {
    let shifts = day_with(&[(400, "A", Some(900.0)), (500, "B", None), (900, "A", Some(700.0))], &[]);
    assert_eq!(progress(&shifts, "A").order.quantity, Some(700.0));
}

#[test]
fn orders_change_no_figure_of_a_shift() {
    let with = day_with(&[(400, "A", None), (500, "B", None)], &[]);
    assert!(with[1].totals().has_figures_of(&day_with(&[], &[])[1].totals()));
}

#[test]
fn scrap_is_added_up_by_its_reason() {
    let early = &day_with(&[], &[(400, 7.0, "Burr"), (500, 5.0, "Burr"), (600, 1.0, "")])[1].parts[0];
    assert_eq!((early.totals.scrap, &early.scrap_reasons), (Some(13.0), &[("Burr".to_owned(), 12.0)].into()));
}

#[test]
fn a_shift_with_too_many_orders_says_that_it_has_joined_some() {
    let names = Vec::from_iter((0..400).map(|number| number.to_string()));
    let orders = Vec::from_iter(names.iter().zip(400..).map(|(name, at)| (at, name.as_str(), None)));
    let early = &day_with(&orders, &[])[1];
    assert_eq!((early.parts[0].order_name(), early.totals().pieces), (OTHERS, Some(480.0)));
}

/// As version 0.4 has it.
#[derive(Deserialize)]
struct EarlierPart {
    product: String,
    #[serde(with = "totals::Stored")]
    totals: Totals,
    ranks: Vec<Rank>,
}

#[test]
fn the_earlier_release_reads_a_part_with_an_order() {
    let parts: &Vec<Part> = &day_with(&[(400, "A", Some(900.0))], &[(450, 7.0, "Burr")])[1].parts;
    let read: Vec<EarlierPart> = rmp_serde::from_slice(&rmp_serde::to_vec(parts).unwrap()).unwrap();
    assert_eq!(read.len(), 2);
    for (earlier, part) in read.iter().zip(parts) {
        assert_eq!((&earlier.product, &earlier.totals, &earlier.ranks), (&part.product, &part.totals, &part.ranks));
    }
}

#[test]
fn a_stored_day_and_its_stops_keep_their_orders() {
    let mut day = Day::default();
    for worked in day_with(&[(400, "A", Some(900.0))], &[(450, 7.0, "Burr")]) {
        day.push(worked, &Standing::default(), Vec::new());
    }
    let stops = [worked::Stop::default(), worked::Stop { order: "A".into(), ..worked::Stop::default() }];
    let rows = Packed::rows("press", &day, Some(&stops), Stamp::default(), minute(2000));
    let [Row::Stops(of_stops), Row::Day(of_day)] = &rows[..] else { panic!("stops and a day") };
    assert_eq!((of_day.day(), of_stops.stops()), (Some(day), Some(stops.to_vec())));
}
