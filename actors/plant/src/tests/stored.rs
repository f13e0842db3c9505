//! When a stored day is out of date, and what a revision does.

use millpond_core::signal::Datum;
use proptest::prelude::*;

use super::*;
use crate::{
    day::{Changes, Day},
    ledger::{Change, Ledger, Packed, Row, Stamp},
    worked::{Cause, Standing},
};

const PRESS: &str = "shifts = [{ name = 'early', hours = '06:00-14:00' }]
    machines = [{ name = 'press', state = 'state', pieces = 'parts', cycle = '1m' }]";
const DATE: Date = Date(1);

fn minute(number: i64) -> Timestamp {
    Timestamp::from_millis(number * 60_000)
}

/// A piece in each of these minutes. The day has those from 1440 to 2880.
fn made(minutes: std::ops::Range<i64>) -> Readings {
    let states = minutes.clone().map(|at| Sample::new(minute(at), Some(Datum::Bool(true)))).collect();
    Readings {
        states,
        pieces: minutes.map(|at| Sample::of_number(minute(at), at as f64)).collect(),
        ..Readings::default()
    }
}

fn changes(history: &History, ledger: &Ledger) -> Changes {
    Changes::new(&history.machine("press").unwrap(), ledger.marks("press"), &Book::default())
}

fn computed(history: &History, readings: &Readings) -> Day {
    let machine = history.machine("press").unwrap();
    let shifts = history.shifts(&machine.calendar, DATE..=DATE);
    let mut day = Day { date: DATE, source: "press".to_owned(), ..Day::default() };
    for (finished, input) in survey_shifts(history, &machine, &shifts, readings) {
        day.push(finished.worked, &Standing::default(), vec![input]);
    }
    day.seal(history, &machine, &shifts, &changes(history, &Ledger::default()));
    day
}

fn causes(day: &Day, history: &History, ledger: &Ledger) -> Vec<Cause> {
    let machine = history.machine("press").unwrap();
    day.causes(&changes(history, ledger).basis(history, &machine, &history.shifts(&machine.calendar, DATE..=DATE), day))
}

fn first_history() -> History {
    history_of(&[(minute(0), PRESS)])
}

#[test]
fn only_a_backdated_edit_puts_a_day_out_of_date() {
    let day = computed(&first_history(), &made(0..5000));
    for (cycle, expected) in [("'30s'", &[][..]), ("'30s', from = '1970-01-02'", &[Cause::Model])] {
        let history = history_of(&[(minute(0), PRESS), (minute(9000), &PRESS.replace("'1m'", cycle))]);
        assert_eq!(causes(&day, &history, &Ledger::default()), expected);
    }
}

#[test]
fn late_events_matter_as_far_as_the_nearest_readings() {
    let history = first_history();
    let mut with_gap = made(0..2000);
    with_gap.pieces.extend(made(8000..8010).pieces);
    for (readings, date, is_outdated) in [(made(0..5000), 1, true), (made(0..5000), 4, false), (with_gap, 4, true)] {
        let mut ledger = Ledger::default();
        ledger.add(Row::Mark(ledger.mark("press", Change::LateEvents, Date(date), 7, 1)));
        assert_eq!(causes(&computed(&history, &readings), &history, &ledger) == [Cause::LateEvents], is_outdated);
    }
}

#[test]
fn a_day_waits_for_the_reading_after_it() {
    let waits = |readings: Readings| computed(&first_history(), &readings).inputs[0].waits_after;
    assert_eq!([waits(made(0..2000)), waits(made(0..5000))], [Some(minute(1999)), None]);
}

#[test]
fn only_a_shift_whose_figures_differ_gets_a_revision() {
    let history = first_history();
    let stored = computed(&history, &made(0..2001));
    let mut fresh = computed(&history, &made(0..2101));
    fresh.continue_from(&stored, &[], minute(9000));
    assert_eq!(Vec::from_iter(fresh.shifts.iter().map(|worked| worked.revision)), [0, 1, 0]);
    let revision = &fresh.shifts[1].revisions[0];
    assert_eq!((revision.before.pieces, revision.after.pieces), (Some(200.0), Some(300.0)));

    let mut again = computed(&history, &made(0..2101));
    again.continue_from(&fresh, &[Cause::Entry], minute(9001));
    assert_eq!(again, fresh);
}

#[test]
fn deleted_events_are_noticed() {
    let history = first_history();
    let changes = changes(&history, &Ledger::default());
    let has_lost =
        |stored, fresh| computed(&history, &made(stored)).has_more_than(&computed(&history, &made(fresh)), &changes);
    assert!(has_lost(0..5000, 2000..5000) && has_lost(1500..5000, 2000..5000) && has_lost(0..5000, 0..0));
    assert!(!has_lost(0..5000, 1000..5000) && !has_lost(2000..5000, 0..5000));
}

fn packed() -> Packed {
    let day = computed(&first_history(), &made(0..2000));
    let Some(Row::Day(packed)) = Packed::rows("press", &day, None, Stamp::default(), minute(9000)).pop() else {
        panic!()
    };
    assert_eq!(packed.day(), Some(day));
    packed
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_damaged_day_is_refused_or_can_be_used(damage in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 1..4)) {
        let mut bytes = packed().bytes.to_vec();
        damage.iter().for_each(|(at, byte)| *at.get_mut(&mut bytes) = *byte);
        let damaged = Packed { bytes: bytes.into(), ..packed() };
        prop_assert!(damaged.stops().is_none_or(|stops| stops.is_empty()));
        for day in damaged.day().iter() {
            prop_assert!(day.shifts.iter().all(|worked| day.standings.get(worked.standing).is_some()));
        }
    }
}

#[test]
fn the_next_version_of_a_site_follows_what_its_cloud_has_completed() {
    let packed = |day: &Day, known, now| match Packed::rows("press", day, None, known, now).pop() {
        Some(crate::ledger::Row::Day(packed)) => packed,
        other => panic!("{other:?}"),
    };
    let whole = computed(&first_history(), &made(0..5000));
    let now = whole.end();
    let first = packed(&whole, Default::default(), now);
    let ahead = now.saturating_add(millpond_core::time::Span::from_secs(3600));
    let from_less = packed(&computed(&first_history(), &made(2200..5000)), Default::default(), ahead);
    let completed = from_less.clone().replacing(&first, now);
    assert_eq!(completed.day().unwrap().shifts, whole.shifts);
    // The site's next version has later seconds than the one that it replaces, and any checksum.
    assert!(from_less.stamp < completed.stamp && completed.stamp.time() == from_less.stamp.time());
    assert!(packed(&whole, from_less.stamp, now).stamp > completed.stamp);
}

#[test]
fn a_shift_from_less_does_not_replace_one_from_more() {
    let whole = computed(&first_history(), &made(0..5000));
    let of_new_box = computed(&first_history(), &made(2200..5000));
    assert_ne!(of_new_box.shifts, whole.shifts);
    assert_eq!(of_new_box.completed_by(&whole).unwrap().shifts, whole.shifts);
    assert!(whole.completed_by(&of_new_box).is_none());
}
