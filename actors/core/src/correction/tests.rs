use std::{collections::BTreeMap, convert::Infallible};

use proptest::prelude::*;

use super::*;
use crate::{
    readings::{Aggregate, Run, Values},
    signal::{Remains, Sample, Total},
    value::Quality,
};

const ALL: Range<i64> = i64::MIN..i64::MAX;
const NAMES: [&str; 3] = ["a", "b", "c"];
const HOUR: i64 = 3_600_000_000_000;

/// Time, value, and whether it is bad.
type Reading = (i64, f64, bool);

/// Makes a correction as a node with this book would.
pub fn made(book: &Book, id: &str, device: &str, range: Range<i64>, action: Action) -> Entry {
    let metric = if matches!(action, Action::Rename { .. }) { "" } else { "m" }.to_owned();
    let start = Timestamp(range.start);
    let end = Timestamp(range.end);
    Entry::Made(Arc::new(Correction {
        id: id.to_owned(),
        device: device.to_owned(),
        metric,
        start,
        end,
        action,
        targets: book.targets(device, start..end),
        order: book.next_order(Timestamp(0)),
        made: Signature::default(),
    }))
}

pub fn undone(id: &str) -> Entry {
    Entry::Undone { id: id.to_owned(), undone: Signature::default() }
}

fn correct(book: &mut Book, id: &str, device: &str, range: Range<i64>, action: Action) {
    book.add(made(book, id, device, range, action));
}

fn rename(to: &str) -> Action {
    Action::Rename { to: to.to_owned() }
}

fn replace(values: &[(i64, f64)]) -> Action {
    let values = values.iter().map(|(time, value)| (Timestamp(*time), Datum::Float(*value))).collect();
    Action::Replace { values, unit: String::new() }
}

pub fn select(book: &Book, device: &str) -> Selected {
    let devices = [device.to_owned()];
    let wants = |name: &str| name == device;
    book.select(&Scope { devices: Some(&devices), wants: &wants, metric: Some("m"), range: ALL, trial: None })
}

/// What a query for a device finds of the readings of the stored devices.
pub fn read(book: &Book, stored: &[(&str, Vec<(i64, f64)>)], device: &str) -> Vec<Reading> {
    let selected = select(book, device);
    let mut found = Vec::new();
    let mut see = |run: &Run<'_>| {
        for (row, time) in run.times.iter().enumerate().filter(|_| run.device == device) {
            found.push((*time, run.value(row).as_f64().unwrap(), run.quality_of(row) == Quality::Bad));
        }
        Ok::<_, Infallible>(())
    };
    for (name, readings) in stored {
        let (times, values): (Vec<i64>, Vec<f64>) = readings.iter().copied().unzip();
        let values = Values::F64(&values);
        let run = Run { device: name, metric: "m", unit: "", times: &times, values, marks: &[], order: 0 };
        let Ok(()) = match selected.overlay.changes(name) {
            Some(changes) => changes.run(&run, &mut see),
            None => see(&run),
        };
    }
    let Ok(()) = selected.each_run(ALL, &mut |run| see(run).map(|()| ALL));
    found.sort_by(|a, b| a.partial_cmp(b).unwrap());
    found
}

fn good_values(book: &Book, device: &str) -> Vec<f64> {
    let stored = [("a", vec![(1, 1.0), (2, 2.0), (3, 3.0)])];
    read(book, &stored, device).into_iter().filter(|(_, _, is_bad)| !is_bad).map(|(_, value, _)| value).collect()
}

#[test]
fn a_correction_holds_under_a_name_that_a_cut_off_node_has_given() {
    let mut book = Book::default();
    let renamed = made(&book, "x", "a", i64::MIN..9, rename("b"));
    correct(&mut book, "y", "a", 2..3, Action::Void);
    book.add(renamed);
    assert_eq!([good_values(&book, "a"), good_values(&book, "b")], [vec![], vec![1.0, 3.0]]);
}

#[test]
fn a_correction_under_the_new_name_holds_when_the_rename_is_undone() {
    let mut book = Book::default();
    correct(&mut book, "x", "a", i64::MIN..9, rename("b"));
    correct(&mut book, "y", "b", 2..3, replace(&[(2, 7.0)]));
    assert_eq!(good_values(&book, "b"), [1.0, 7.0, 3.0]);
    book.add(undone("x"));
    assert_eq!([good_values(&book, "a"), good_values(&book, "b")], [vec![1.0, 7.0, 3.0], vec![]]);
}

#[test]
fn a_name_that_is_used_again_keeps_its_later_readings() {
    let mut book = Book::default();
    correct(&mut book, "x", "a", i64::MIN..3, rename("b"));
    assert_eq!([good_values(&book, "a"), good_values(&book, "b")], [vec![3.0], vec![1.0, 2.0]]);
}

#[test]
fn an_amount_counts_once_for_a_device_with_two_stored_names() {
    let mut book = Book::default();
    correct(&mut book, "x", "a", i64::MIN..9, rename("b"));
    correct(&mut book, "y", "b", 2..3, Action::Add { amount: 5.0, is_reading: false });
    assert_eq!(select(&book, "b").added.len(), 1);
}

#[test]
fn a_query_selects_nothing_of_other_series() {
    let mut book = Book::default();
    correct(&mut book, "x", "a", 1..9, Action::Void);
    assert!(select(&book, "b").overlay.is_empty());
    let of = |metric, range| book.select(&Scope { devices: None, wants: &|_| true, metric, range, trial: None });
    assert!(of(Some("other"), ALL).overlay.is_empty() && of(None, 9..20).overlay.is_empty());
    assert!(!of(None, 8..20).overlay.is_empty());
}

#[test]
fn an_aggregate_is_scaled_as_a_whole_or_left_out() {
    let mut book = Book::default();
    correct(&mut book, "x", "a", 10..20, Action::Scale { factor: -2.0, offset: 1.0 });
    let selected = select(&book, "a");
    let of = |first: i64, last: i64| {
        let mut all = Aggregate::of(first, 1.0);
        all.merge(&Aggregate::of(last, 3.0));
        selected.overlay.changes("a").unwrap().aggregate("a", "m", &all, true)
    };
    let Placed::Counts("a", scaled) = of(10, 19) else { panic!("it lies within the range") };
    assert_eq!((scaled.sum, scaled.min, scaled.max, scaled.last), (-6.0, -5.0, -1.0, (19, -5.0)));
    assert_eq!([of(9, 10), of(19, 20), of(0, 30)], [Placed::Cut("a"), Placed::Cut("a"), Placed::Cut("a")]);
}

#[test]
fn a_total_of_deleted_readings_that_a_correction_cuts_becomes_unknown() {
    let mut book = Book::default();
    correct(&mut book, "x", "a", 10..20, Action::Scale { factor: 2.0, offset: 0.0 });
    let selected = select(&book, "a");
    let total = |since, amount| Remains::Total(Total { since: Timestamp(since), amount, ..Total::default() });
    let remains = |since: i64| {
        let sample = Sample::of_number(Timestamp(15), 1.0).with(total(since, 4.0));
        *selected.overlay.changes("a").unwrap().sample("a", "m", sample).unwrap().1.remains.unwrap()
    };
    assert_eq!([remains(10), remains(9)], [total(10, 8.0), Remains::Unknown { since: Timestamp(9) }]);
}

#[test]
fn only_hours_in_which_a_correction_begins_or_ends_are_uneven() {
    let mut book = Book::default();
    correct(&mut book, "x", "a", HOUR..5 * HOUR + 7, Action::Void);
    assert_eq!(select(&book, "a").overlay.uneven(), Vec::from_iter(Some(5 * HOUR..6 * HOUR)));
    let mut book = Book::default();
    for hour in 0..500 {
        correct(&mut book, &hour.to_string(), "a", 3 * hour * HOUR + 1..3 * hour * HOUR + 2, Action::Void);
    }
    let uneven = select(&book, "a").overlay.uneven();
    assert!(uneven.len() <= 32 && (0..500).all(|hour| uneven.iter().any(|range| range.contains(&(3 * hour * HOUR)))));
}

/// A device, a range, and what is done to it.
fn step() -> impl Strategy<Value = (usize, Range<i64>, Action)> {
    (0..3usize, 0..12i64, 1..8i64, 0..5u8, 0..3usize).prop_map(|(device, start, length, kind, other)| {
        let number = other as f64 + 2.0;
        let range = start..start + length;
        match kind {
            0 => (device, range, Action::Void),
            1 => (device, range, Action::Scale { factor: number, offset: 1.0 }),
            2 => (device, range.clone(), replace(&[(range.start, number), (range.end - 1, 50.0)])),
            3 => (device, start..start + 1, Action::Add { amount: number, is_reading: true }),
            _ => (device, i64::MIN..range.end, rename(NAMES[other])),
        }
    })
}

/// Changes the readings by name, as a user would imagine it.
fn apply(all: &mut BTreeMap<&str, Vec<Reading>>, device: &'static str, range: &Range<i64>, action: &Action) {
    let own = all.entry(device).or_default();
    let mut hit: Vec<Reading> = own.extract_if(.., |(time, ..)| range.contains(time)).collect();
    let mut name = device;
    match action {
        Action::Void => hit.iter_mut().for_each(|(_, _, is_bad)| *is_bad = true),
        Action::Scale { factor, offset } => hit.iter_mut().for_each(|(_, value, _)| *value = *value * factor + offset),
        Action::Add { amount, .. } => hit.push((range.start, *amount, false)),
        Action::Replace { values, .. } => {
            hit = values.iter().map(|(time, value)| (time.0, value.number().unwrap(), false)).collect();
        }
        Action::Rename { to } => name = NAMES.into_iter().find(|name| name == to).unwrap(),
    }
    all.entry(name).or_default().extend(hit);
}

/// The value of a bad reading does not matter.
fn normal(readings: &[Reading]) -> Vec<Reading> {
    let mut all =
        Vec::from_iter(readings.iter().map(|&(time, value, is_bad)| (time, if is_bad { 0.0 } else { value }, is_bad)));
    all.sort_by(|a, b| a.partial_cmp(b).unwrap());
    all
}

proptest! {
    #[test]
    fn entries_in_any_order_read_like_changes_of_the_readings_and_undoing_restores_them(
        steps in prop::collection::vec(step(), 0..10),
        turn: usize,
    ) {
        let stored = ["a", "b"].map(|name| (name, Vec::from_iter((0..16).map(|time| (time, time as f64)))));
        let readings = |some: &Vec<(i64, f64)>| some.iter().map(|&(time, value)| (time, value, false)).collect();
        let mut expected = BTreeMap::from_iter(stored.iter().map(|(name, some)| (*name, readings(some))));
        let former = expected.clone();
        let mut book = Book::default();
        for (id, (device, range, action)) in steps.into_iter().enumerate() {
            let entry = made(&book, &id.to_string(), NAMES[device], range.clone(), action.clone());
            let Entry::Made(correction) = &entry else { unreachable!() };
            let has_place = |time: Timestamp| correction.targets.iter().any(|target| target.range().contains(&time.0));
            let mut times = correction.values().iter().map(|(time, _)| *time);
            if entry.problem().is_none() && !correction.targets.is_empty() && times.all(has_place) {
                apply(&mut expected, NAMES[device], &range, &action);
                book.add(entry);
            }
        }
        let mut entries = Vec::from_iter(book.entries());
        entries.reverse();
        let turn = turn % entries.len().max(1);
        entries.rotate_left(turn);
        let mut peer = Book::default();
        entries.iter().chain(&entries).for_each(|entry| peer.add(record::decode(&record::encode(entry)).unwrap()));
        entries.iter().for_each(|entry| book.add(undone(entry.id())));
        for name in NAMES {
            let of = |all: &BTreeMap<&str, Vec<Reading>>| normal(all.get(name).map_or(&[], Vec::as_slice));
            prop_assert_eq!(normal(&read(&peer, &stored, name)), of(&expected), "{}", name);
            prop_assert_eq!(normal(&read(&book, &stored, name)), of(&former), "{}", name);
        }
    }

    #[test]
    fn a_damaged_entry_is_refused_or_harmless((device, range, action) in step(), at: usize, byte: u8) {
        let mut bytes = record::encode(&made(&Book::default(), "x", NAMES[device], range, action));
        let at = at % bytes.len();
        bytes[at] = byte;
        if let Some(entry) = record::decode::<Entry>(&bytes).ok().filter(|entry| entry.problem().is_none()) {
            let mut book = Book::default();
            book.add(entry);
            let selected = book.select(&Scope { devices: None, wants: &|_| true, metric: None, range: ALL, trial: None });
            prop_assert!(selected.overlay.uneven().is_sorted_by_key(|range| range.start));
            prop_assert!(selected.each_run::<Infallible>(ALL, &mut |_| Ok(ALL)).is_ok());
        }
    }
}
