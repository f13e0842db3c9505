//! Devices that send only the values that have changed.

use Quality::{Bad, Good};

use super::*;

/// Returns the phases with their times. They must be the same if the device moves to another node after each event.
fn phases(rule: RuleSpec, events: &[(f64, &str, f64, Quality)]) -> Vec<(Phase, f64)> {
    let (mut restarted, mut moved, mut all) = (book(vec![rule.clone()]), book(vec![rule.clone()]), Vec::new());
    for (s, metric, value, quality) in events {
        let mut builder = BatchBuilder::default();
        builder.begin("a");
        builder.time(at(*s));
        builder.quality(*quality);
        builder.cell(metric, Value::F64(*value));
        builder.end();
        let event = builder.finish().remove(0);
        let signals = apply(&mut restarted, &event, 100.0);
        assert_eq!(apply(&mut moved, &event, 100.0), signals);
        all.extend(signals.iter().map(|signal| (signal.phase, signal.at.0 as f64 / 1e9)));
        let (saved, state) = (restarted.save(), moved.hand_over(0, None).unwrap());
        (restarted, moved) = (book(vec![rule.clone()]), book(vec![rule.clone()]));
        restarted.load(&saved).unwrap();
        moved.take_over(device("a"), "a", &state.0, &mut Vec::new());
    }
    all
}

#[test]
fn an_expression_sees_the_last_values_until_they_are_stale() {
    let rule = |expr: &str| spec("hot", Condition::Expression { expr: expr.into() });
    let (runs, hot) = ((1.0, "speed", 5.0, Good), (3.0, "temp", 90.0, Good));
    let events = [runs, hot, (2.0, "temp", 20.0, Good), (4.0, "speed", 6.0, Good), (5.0, "speed", 0.0, Good)];
    assert_eq!(phases(rule("temp > 80 && speed > 0"), &events), [(Phase::Firing, 3.0), (Phase::Cleared, 5.0)]);
    assert_eq!(phases(rule("temp > 80 && speed > 0"), &[runs, (2.0, "speed", 5.0, Bad), hot]), []);
    assert_eq!(phases(rule("temp > 80 && has(speed)"), &[runs, hot]), []);
}

#[test]
fn a_pending_condition_runs_on_with_other_events_until_its_value_is_stale() {
    for when in [above(80.0, None), Condition::Expression { expr: "temp > 80".into() }] {
        let rule = RuleSpec { hold: Span::from_secs(3), ..spec("hot", when) };
        let (hot, other) = ((1.0, "temp", 90.0, Good), |s| (s, "speed", 1.0, Good));
        let events = [hot, other(3.0), other(4.0), other(5.0)];
        assert_eq!(phases(rule.clone(), &events), [(Phase::Pending, 1.0), (Phase::Firing, 4.0)]);
        let events = [hot, other(3.0), (2.0, "temp", 90.0, Bad), other(9.0)];
        assert_eq!(phases(rule, &events), [(Phase::Pending, 1.0)]);
    }
}

#[test]
fn a_change_that_another_metric_has_overtaken_is_no_backlog() {
    let temp = |s, value| (s, "temp", value, Good);
    let events = [temp(1.0, 20.0), (5.0, "speed", 1.0, Good), temp(4.0, 90.0), temp(3.0, 20.0)];
    assert_eq!(phases(spec("hot", above(80.0, None)), &events), [(Phase::Firing, 4.0)]);
}

#[test]
fn marking_values_as_stale_does_not_end_a_silence() {
    let (mut judge, mut out) = (book(vec![spec("mute", Condition::Silence { after: Span::from_secs(5) })]), Vec::new());
    judge.tick(at(0.0), &mut out);
    apply(&mut judge, &marked(&[(1.0, 20.0, Good)]), 1.0);
    judge.tick(at(7.0), &mut out);
    assert_eq!(out[0].phase, Phase::Firing);
    assert_eq!(apply(&mut judge, &marked(&[(1.0, 20.0, Bad)]), 13.0), []);
    assert_eq!(apply(&mut judge, &marked(&[(20.0, 20.0, Bad)]), 20.0)[0].phase, Phase::Cleared);
}
