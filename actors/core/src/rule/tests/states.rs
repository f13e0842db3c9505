//! "In fault for ten minutes".

use super::*;
use crate::plant::{Plant, StateKind};

const FAULT: f64 = 3.0;
const RUNNING: f64 = 1.0;

/// The machines `a` and `b` have their state in `temp`. That of `b` holds for a minute.
fn in_fault_for(seconds: i64) -> RuleBook {
    let rule = spec("stuck", Condition::State { is: StateKind::Fault });
    let mut book = book(vec![RuleSpec { hold: Span::from_secs(seconds), ..rule }]);
    let states = serde_json::json!({"1": {"kind": "running"}, "3": {"kind": "fault"}, "4": {"kind": "fault"}});
    let plant = serde_json::json!({"machines": [
        {"name": "a", "state": "temp", "states": states},
        {"name": "b", "state": "temp", "states": states, "max_gap": "1m"},
    ]});
    book.plant = Arc::new(Plant::new(serde_json::from_value(plant).unwrap(), None));
    book
}

/// The fault has begun at 100 s, by a clock that is 900 s behind the node's.
fn stopped(device: &str) -> RuleBook {
    let mut book = in_fault_for(600);
    tick(&mut book, 0.0);
    apply(&mut book, &batch(&[(device, 100.0, FAULT)]), 1000.0);
    book
}

fn tick(book: &mut RuleBook, now: f64) -> Vec<String> {
    let mut out = Vec::new();
    book.tick(at(now), &mut out);
    told(&out)
}

const FIRES: [&str; 1] = ["stuck a Firing 700 100 1"];

#[test]
fn a_machine_that_falls_silent_raises_the_alert_of_one_that_repeats_its_state() {
    assert_eq!(told(&apply(&mut stopped("a"), &batch(&[("a", 400.0, 4.0), ("a", 700.0, FAULT)]), 1600.0)), FIRES);
    let mut book = stopped("a");
    assert!(tick(&mut book, 1599.0).is_empty());
    assert_eq!(tick(&mut book, 1602.0), FIRES);
    assert_eq!(told(&apply(&mut book, &batch(&[("a", 800.0, RUNNING)]), 1700.0)), ["stuck a Cleared 800 100 0"]);
}

#[test]
fn a_repeated_fault_says_that_the_rule_still_fires() {
    let mut book = stopped("a");
    assert_eq!(tick(&mut book, 1602.0), FIRES);
    apply(&mut book, &batch(&[("a", 800.0, FAULT)]), 1700.0);
    assert_eq!(tick(&mut book, 1701.0), ["stuck a Standing 800 100 1"]);
}

#[test]
fn a_fault_that_ends_in_time_raises_nothing() {
    let mut book = stopped("a");
    apply(&mut book, &batch(&[("a", 699.0, RUNNING)]), 1599.0);
    assert!(tick(&mut book, 9000.0).is_empty());
}

#[test]
fn a_state_that_is_missing_stale_or_of_no_machine_raises_nothing() {
    assert!(tick(&mut stopped("b"), 9000.0).is_empty());
    assert!(tick(&mut stopped("c"), 9000.0).is_empty());
    let mut builder = BatchBuilder::default();
    builder.begin("a");
    builder.time(at(101.0));
    builder.quality(Quality::Bad);
    builder.cell("temp", Value::F64(FAULT));
    builder.end();
    let mut book = stopped("a");
    apply(&mut book, &builder.finish()[0], 1001.0);
    assert!(tick(&mut book, 9000.0).is_empty());
}

#[test]
fn after_a_restart_or_a_move_the_machine_has_time_to_report() {
    let mut restarted = in_fault_for(600);
    restarted.load(&stopped("a").save()).unwrap();
    let mut moved = in_fault_for(600);
    tick(&mut moved, 0.0);
    moved.take_over(device("a"), "a", &stopped("a").hand_over(0, None).unwrap().0, &mut Vec::new());
    moved.expect(device("a"), "a", at(5000.0));
    for mut book in [restarted, moved] {
        assert!(tick(&mut book, 5000.0).is_empty());
        assert_eq!(tick(&mut book, 5030.0), FIRES);
    }
}

#[test]
fn a_replay_ends_an_alert_that_has_fired_by_the_clock() {
    let signals = apply(&mut stopped("a"), &batch(&[("a", 800.0, RUNNING)]), 1700.0);
    assert_eq!(told(&signals).last().unwrap(), "stuck a Cleared 800 100 0");
}

#[test]
fn a_jump_of_the_clock_or_a_longer_time_moves_the_deadline() {
    let mut jumped = stopped("a");
    jumped.clock_jumped(Span::from_secs(600), at(1700.0));
    let mut edited = in_fault_for(1200);
    edited.load(&stopped("a").save()).unwrap();
    for mut book in [jumped, edited] {
        assert!(tick(&mut book, 1700.0).is_empty());
        assert!(tick(&mut book, 2199.0).is_empty());
        assert_eq!(tick(&mut book, 2202.0).len(), 1);
    }
}

/// The machine `a` counts a piece every 10 s in `temp`, so it stands 70 s after its last one.
fn counting(is: StateKind, seconds: i64) -> RuleBook {
    let mut book = book(vec![RuleSpec { hold: Span::from_secs(seconds), ..spec("r", Condition::State { is }) }]);
    let plant = serde_json::json!({"machines": [{"name": "a", "pieces": "temp", "cycle": "10s"}]});
    book.plant = Arc::new(Plant::new(serde_json::from_value(plant).unwrap(), None));
    tick(&mut book, 0.0);
    book
}

#[test]
fn a_machine_with_only_a_counter_is_idle_from_its_last_piece_on() {
    for (seconds, fires_at) in [(0, 180.0), (300, 410.0)] {
        let fires = [format!("r a Firing {fires_at} 110 1")];
        let mut silent = counting(StateKind::Idle, seconds);
        assert!(apply(&mut silent, &batch(&[("a", 100.0, 5.0), ("a", 110.0, 6.0)]), 110.0).is_empty());
        assert!(tick(&mut silent, fires_at).is_empty());
        assert_eq!(tick(&mut silent, fires_at + 2.0), fires);
        assert_eq!(told(&apply(&mut silent, &batch(&[("a", 500.0, 7.0)]), 500.0)), ["r a Cleared 500 110 0"]);

        let backlog = batch(&[("a", 100.0, 5.0), ("a", 110.0, 6.0), ("a", 450.0, 6.0)]);
        assert_eq!(told(&apply(&mut counting(StateKind::Idle, seconds), &backlog, 900.0)), fires);
    }
}

#[test]
fn a_counter_that_is_read_rarely_has_run_while_its_pieces_fill_the_time() {
    let backlog = batch(&[("a", 100.0, 5.0), ("a", 400.0, 35.0), ("a", 700.0, 64.0)]);
    assert!(apply(&mut counting(StateKind::Idle, 0), &backlog, 900.0).is_empty());
}

#[test]
fn a_machine_with_only_a_counter_has_run_until_its_last_piece() {
    let mut book = counting(StateKind::Running, 20);
    let pieces = batch(&[("a", 100.0, 5.0), ("a", 110.0, 6.0), ("a", 140.0, 7.0)]);
    assert_eq!(told(&apply(&mut book, &pieces, 140.0)), ["r a Pending 110 110 1", "r a Firing 140 110 1"]);
    assert!(tick(&mut book, 210.0).is_empty());
    assert_eq!(tick(&mut book, 212.0), ["r a Cleared 140 110 0"]);
}
