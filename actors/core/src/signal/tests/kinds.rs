//! What declared kinds and corrections change about the steps of a counter.

use super::*;
use crate::correction::Scale;

fn quarter(number: i64) -> Timestamp {
    START.saturating_add(Span::from_secs(900 * number))
}

fn samples(values: &[f64]) -> Vec<Sample> {
    (0..).zip(values).map(|(at, value)| Sample::of_number(quarter(at), *value)).collect()
}

fn counted(kind: Kind, values: &[f64]) -> (f64, Vec<Reason>) {
    let found = whole(&steps_of(Meaning { kind: Some(kind), ..Meaning::default() }, &samples(values)));
    (found.amount, found.doubts.reasons())
}

#[test]
fn a_lifetime_counter_never_restarts() {
    assert_eq!(counted(Kind::LifetimeCounter, &[3.0, 4.0, 5.0, 0.0, 6.0, 7.0]), (4.0, vec![]));
    assert_eq!(counted(Kind::LifetimeCounter, &[3.0, 4.0, 5.0, 405.0, 406.0]), (403.0, vec![]));
    assert_eq!(counted(Kind::LifetimeCounter, &[48.0, 49.0, 50.0, 1.0, 2.0]), (3.0, vec![Reason::Replacement]));
}

#[test]
fn a_resetting_counter_counts_equal_batches() {
    let batches = [0.0, 100.0, 100.0, 0.0, 0.0, 100.0, 100.0, 0.0, 0.0, 100.0];
    assert_eq!(counted(Kind::ResettingCounter, &batches), (300.0, vec![]));
    assert_eq!(counted(Kind::ResettingCounter, &[100.0, 100.0, 0.0, 0.0, 100.0]), (100.0, vec![]));
}

#[test]
fn a_net_counter_subtracts_its_falls_and_skips_a_dropout() {
    assert_eq!(counted(Kind::NetCounter, &[900.0, 902.0, 899.0, 0.0, 895.0, 892.0, 893.0]), (-7.0, vec![]));
}

#[test]
fn a_counter_that_counts_down_is_refilled() {
    assert_eq!(counted(Kind::DownCounter, &[990.0, 980.0, 970.0, 970.0, 5000.0, 4990.0, 0.0, 4970.0]), (50.0, vec![]));
}

#[test]
fn totals_of_a_window_follow_the_kind() {
    let mut outline = Outline::default();
    samples(&Vec::from_iter((0..500).map(|at| 9000.0 - f64::from(at))))
        .into_iter()
        .for_each(|sample| outline.add(sample));
    for (kind, amount) in [(Kind::DownCounter, 499.0), (Kind::NetCounter, -499.0)] {
        let found = whole(&outline.steps(Meaning { kind: Some(kind), ..Meaning::default() }));
        assert_eq!((found.amount, found.doubts.reasons()), (amount, vec![]));
    }
}

#[test]
fn an_amount_counts_before_its_reading_or_after_it() {
    for (kind, expected) in [(Kind::Amount, [2.0, 4.0, 0.0]), (Kind::AmountAtStart, [1.0, 2.0, 4.0])] {
        let steps = steps_of(Meaning { kind: Some(kind), ..Meaning::default() }, &samples(&[1.0, 2.0, 4.0]));
        assert_eq!([0, 1, 2].map(|at| total(&steps, quarter(at), quarter(at + 1)).amount), expected);
    }
}

#[test]
fn restarts_that_lose_one_percent_are_doubted() {
    let orders = |size: u32| Vec::from_iter((0..3000).map(|at| f64::from(at * 7 % size)));
    assert_eq!(counted(Kind::Counter, &orders(40)).1, [Reason::Restart]);
    assert_eq!(counted(Kind::Counter, &orders(4000)).1, []);
}

#[test]
fn a_scale_changes_the_steps_of_its_range_and_no_others() {
    let figures = |sent: &dyn Fn(i64) -> f64, factor: f64| {
        let scaled = vec![(quarter(10)..quarter(20), Scale { factor, offset: 0.0 })];
        let mut counter = Counter::new(Meaning::default()).adjusted(&Adjustments { added: Vec::new(), scaled });
        let mut steps = Vec::new();
        for at in 0..=30 {
            let value = sent(at) * if (10..20).contains(&at) { factor } else { 1.0 };
            counter.add(&Sample::of_number(quarter(at), value), &mut steps);
        }
        counter.finish(&mut steps);
        assert_eq!(whole(&steps).doubts.reasons(), []);
        [0, 10, 20].map(|at| total(&steps, quarter(at), quarter(at + 10)).amount)
    };
    let right = |at: i64| (60_000 + 4 * at) as f64;
    assert_eq!(figures(&right, 2.0), [40.0, 80.0, 40.0]);
    // The meter has shown another unit, and the scale makes its readings meet.
    assert_eq!(figures(&|at| right(at) * if (10..20).contains(&at) { 8.0 } else { 1.0 }, 0.125), [40.0; 3]);
}
