//! "Clamped must follow closed within 30 s".

use super::*;

/// The time in seconds, and the value of a metric.
type Change = (f64, &'static str, bool);

fn rule(key: &str) -> RuleSpec {
    let when = format!("type = 'sequence'\nfirst = 'closed'\n{key} = 'clamped'\nwithin = '30s'");
    spec("clamp", crate::toml_text::parse(&when).unwrap())
}

fn event((second, metric, value): Change, quality: Quality) -> Batch {
    let mut builder = BatchBuilder::default();
    builder.begin("a");
    builder.time(at(second));
    builder.marks(quality.into());
    builder.cell(metric, Value::Bool(value));
    builder.end();
    builder.finish().remove(0)
}

/// The phases with their times. The device moves to another node after each event.
fn phases(key: &str, changes: &[Change]) -> Vec<(Phase, i64)> {
    let mut signals = Vec::new();
    let mut judge = book(vec![rule(key)]);
    for change in changes {
        signals.extend(apply(&mut judge, &event(*change, Quality::Good), change.0));
        let state = judge.hand_over(0, None).unwrap();
        judge = book(vec![rule(key)]);
        judge.take_over(device("a"), "a", &state.0, &mut Vec::new());
    }
    signals.iter().map(|signal| (signal.phase, signal.at.as_millis() / 1000)).collect()
}

#[test]
fn what_follows_in_time_raises_no_alert() {
    let changes = [(0.0, "closed", true), (30.0, "clamped", true)];
    assert_eq!(phases("then_no", &changes), [(Phase::Pending, 0), (Phase::Withdrawn, 30)]);
}

#[test]
fn what_follows_too_late_ends_the_alert() {
    let changes = [(0.0, "closed", true), (5.0, "closed", false), (31.0, "clamped", true)];
    assert_eq!(phases("then_no", &changes), [(Phase::Pending, 0), (Phase::Firing, 30), (Phase::Cleared, 31)]);
}

#[test]
fn a_repeated_value_begins_no_sequence() {
    let changes = [(0.0, "clamped", true), (1.0, "closed", true), (2.0, "clamped", false), (3.0, "closed", true)];
    assert_eq!(phases("then_no", &changes), []);
}

#[test]
fn the_alert_fires_when_the_device_is_lost() {
    let mut judge = book(vec![rule("then_no")]);
    let mut out = Vec::new();
    judge.tick(at(0.0), &mut out);
    apply(&mut judge, &event((1.0, "closed", true), Quality::Good), 1.0);
    apply(&mut judge, &event((9.0, "closed", true), Quality::Bad), 9.0);
    judge.tick(at(32.0), &mut out);
    assert_eq!(out, []);
    judge.tick(at(33.0), &mut out);
    assert_eq!(told(&out), ["clamp a Firing 31 1 1"]);
}

#[test]
fn then_fires_once_for_each_beginning_that_is_near_enough() {
    let pulse = |second| [(second, "clamped", true), (second + 1.0, "clamped", false)];
    let close = |second| [(second, "closed", false), (second + 1.0, "closed", true)];
    let changes = [close(0.0), pulse(10.0), pulse(20.0), close(30.0), pulse(62.0)].concat();
    assert_eq!(phases("then", &changes), [(Phase::Firing, 10), (Phase::Cleared, 11)]);
}

#[test]
fn a_sequence_has_one_second_expression_and_no_delay() {
    let both = "type = 'sequence'\nfirst = 'a'\nthen = 'b'\nthen_no = 'c'\nwithin = '1s'";
    let rule = RuleSpec { hold: Span::from_secs(1), ..spec("both", crate::toml_text::parse(both).unwrap()) };
    let places = Vec::from_iter(problems(&[rule], &[], &[]).into_iter().map(|problem| problem.place));
    assert_eq!(places, ["rules[0].when.then", "rules[0].for"]);
}
