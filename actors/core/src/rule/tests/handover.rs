//! Rules follow their device to another node.

use super::*;
use crate::time::Mono;

fn silence() -> RuleSpec {
    spec("silent", Condition::Silence { after: Span::from_secs(10) })
}

#[test]
fn a_device_that_moves_at_any_event_gives_the_signals_of_one_node() {
    let specs = vec![RuleSpec { hold: Span::from_secs(2), ..spec("hot", above(80.0, Some(70.0))) }];
    let rows: Vec<_> = (0..)
        .zip([20.0, 85.0, 90.0, 86.0, 75.0, 60.0, 85.0, 20.0])
        .map(|(s, value)| ("a", f64::from(s), value))
        .collect();
    let expected = told(&apply(&mut book(specs.clone()), &batch(&rows), 9.0));
    for moved_at in 1..rows.len() {
        let (mut before, mut after) = (book(specs.clone()), book(specs.clone()));
        let mut signals = apply(&mut before, &batch(&rows[..moved_at]), 9.0);
        after.take_over(device("a"), "a", &before.hand_over(0, None).expect("a state").0, &mut Vec::new());
        signals.extend(apply(&mut after, &batch(&rows[moved_at..]), 9.0));
        assert_eq!(told(&signals), expected, "moved at {moved_at}");
    }
}

#[test]
fn an_alert_of_the_table_is_ended_by_a_node_without_its_state() {
    let (mut judge, mut out) = (book(vec![spec("hot", above(80.0, Some(70.0)))]), Vec::new());
    judge.resume(0, "a", &Unfinished { rule: "hot".into(), since: at(1.0), peak: 90.0 }, &mut out);
    out.extend(apply(&mut judge, &batch(&[("a", 5.0, 75.0), ("a", 6.0, 60.0)]), 6.0));
    assert_eq!(told(&out), ["hot a Cleared 6 1 60"]);
}

#[test]
fn a_silence_that_is_heard_of_after_its_device_has_ended() {
    let ended = vec!["silent a Cleared 5 3 0"];
    for (since, has_ticked, expected) in [(3.0, true, ended.clone()), (3.0, false, ended), (7.0, true, vec![])] {
        let (mut judge, mut out) = (book(vec![silence()]), Vec::new());
        if has_ticked {
            judge.tick(at(0.0), &mut out);
        }
        apply(&mut judge, &batch(&[("a", 5.0, 1.0)]), 5.0);
        judge.resume(0, "a", &Unfinished { rule: "silent".into(), since: at(since), peak: 10.0 }, &mut out);
        assert_eq!(told(&out), expected);
    }
}

#[test]
fn an_outdated_stage_does_not_keep_a_condition_in_its_hysteresis() {
    for (end, expected) in [(5.0, vec![]), (1.0, vec!["hot a Standing 9 1 75"])] {
        let (mut judge, mut out) = (book(vec![spec("hot", above(80.0, Some(70.0)))]), Vec::new());
        apply(&mut judge, &batch(&[("a", 1.0, 90.0)]), 1.0);
        judge.ended_elsewhere(0, "hot", at(1.0), at(end));
        apply(&mut judge, &batch(&[("a", 9.0, 75.0)]), 9.0);
        judge.tick(at(9.0), &mut out);
        assert_eq!(told(&out), expected);
    }
}

#[test]
fn a_device_is_silent_only_where_it_is_watched_and_each_time() {
    let (mut judge, mut out) = (book(vec![silence()]), Vec::new());
    judge.tick(at(0.0), &mut out);
    apply(&mut judge, &batch(&[("a", 0.0, 1.0)]), 0.0);
    judge.tick_watching(at(20.0), None, &mut out);
    judge.tick_watching(at(21.0), Some(&|_| false), &mut out);
    assert_eq!(out, []);
    for heard in [30.0, 50.0] {
        apply(&mut judge, &batch(&[("a", heard, 1.0)]), heard);
        judge.tick(at(heard + 10.0), &mut out);
    }
    assert_eq!(told(&out), ["silent a Firing 40 40 10", "silent a Firing 60 60 10"]);
}

#[test]
fn the_devices_of_a_failed_node_become_silent_once() {
    let mut home = book(vec![silence()]);
    apply(&mut home, &batch(&[("a", 95.0, 1.0)]), 95.0);
    let (state, mut orphans, mut out) = (home.hand_over(0, None), Orphans::default(), Vec::new());
    for second in 100..130 {
        let moved = (second < 105).then_some(("c", None, Remains::Unknown));
        let devices = [
            ("a", None, Remains::Rules(state.as_ref())),
            ("b", None, Remains::Unknown),
            ("d", None, Remains::Rules(None)),
        ];
        let time = (Mono(second * 1_000_000_000), at(second as f64));
        orphans.tick(time, (&[silence()], &Default::default()), devices.into_iter().chain(moved), &mut out);
    }
    assert_eq!(told(&out), ["silent a Firing 110 105 15", "silent b Firing 110 110 10"]);
}

#[test]
fn events_that_a_replica_gets_late_delay_the_silence_of_a_failed_nodes_device() {
    let mut home = book(vec![silence()]);
    let states = [85.0, 107.0].map(|heard| {
        apply(&mut home, &batch(&[("a", heard, 1.0)]), heard);
        home.hand_over(0, None)
    });
    let mut orphans = Orphans::default();
    let mut out = Vec::new();
    for second in 104..130 {
        let remains = Remains::Rules(states[usize::from(second > 107)].as_ref());
        let time = (Mono(second * 1_000_000_000), at(second as f64));
        orphans.tick(time, (&[silence()], &Default::default()), [("a", None, remains)].into_iter(), &mut out);
    }
    assert_eq!(told(&out), ["silent a Firing 117 117 10"]);
}
