//! The condition as a rule book evaluates it.

use proptest::prelude::*;

use super::*;
use crate::{
    alert::{AlertSettings, Alerts},
    batch::{BatchBuilder, DeviceRef},
    rule::{Condition, Phase, RuleBook, RuleSpec, Signal, problems},
    time::Span,
    value::{Quality, Value},
};

mod fleet;
mod history;

/// Tests count time in steps of five minutes.
const HOUR: i64 = 12;
const DAY: i64 = 24 * HOUR;
const GIVEN: &str = "given = ['load']";
const FLEET: &str = "against = 'fleet'";

fn at(step: i64) -> Timestamp {
    Timestamp::from_millis(step * 300_000)
}

/// Uniform in 0..1, and a function of its arguments.
fn uniform(stream: u32, step: i64) -> f64 {
    let mix = |bits: u64| (bits ^ bits >> 31).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (mix(mix(mix(step as u64 + 1) ^ u64::from(stream))) >> 11) as f64 / (1u64 << 53) as f64
}

/// About Gaussian, with a standard deviation of 0.1.
fn noise(stream: u32, step: i64) -> f64 {
    ((0..12).map(|part| uniform(stream + 1000, step * 12 + part)).sum::<f64>() - 6.0) / 10.0
}

fn rule(keys: &str) -> RuleSpec {
    toml::from_str(&format!("name = 'odd'\n[when]\ntype = 'learned'\nmetric = 'vibration'\n{keys}")).expect("a rule")
}

struct Plant {
    rule: RuleSpec,
    book: RuleBook,
    signals: Vec<Signal>,
    quality: Quality,
}

impl Plant {
    fn new(keys: &str) -> Plant {
        let rule = rule(keys);
        Plant { book: Plant::book(&rule), rule, signals: Vec::new(), quality: Quality::Good }
    }

    fn book(rule: &RuleSpec) -> RuleBook {
        RuleBook::new(vec![rule.clone()], &["press".into(), "oven".into()]).expect("a good rule")
    }

    /// Devices from 100 on have the second type.
    fn send(&mut self, index: u32, step: i64, cells: &[(&str, f64)]) {
        let mut builder = BatchBuilder::default();
        builder.begin(&format!("press-{index}"));
        builder.time(at(step));
        builder.quality(self.quality);
        for (name, value) in cells {
            builder.cell(name, Value::F64(*value));
        }
        builder.end();
        let device = DeviceRef { index, device_type: index / 100 };
        self.book.apply(&builder.finish()[0], &[device], None, at(step), &mut self.signals);
    }

    /// Device 0 reports this vibration, with noise.
    fn run(&mut self, steps: std::ops::Range<i64>, vibration: impl Fn(i64) -> f64) {
        steps.for_each(|step| self.send(0, step, &[("vibration", vibration(step) + noise(0, step))]));
    }

    /// Continues from a checkpoint, with the present `rule`.
    fn restart(&mut self) {
        let saved = self.book.save();
        self.book = Plant::book(&self.rule);
        self.book.load(&saved).expect("what was saved");
    }

    fn declare_normal(&mut self, index: u32, from: i64, to: i64) {
        let Condition::Learned(spec) = &mut self.rule.when else { unreachable!() };
        spec.add_normal(NormalPeriod { device: Some(format!("press-{index}")), from: at(from), to: at(to) });
        self.rule = toml::from_str(&toml::to_string(&self.rule).expect("TOML")).expect("a rule");
        self.restart();
    }

    fn steps(&self, phase: Phase) -> Vec<i64> {
        self.signals.iter().filter(|signal| signal.phase == phase).map(|signal| signal.at.0 / at(1).0).collect()
    }

    fn fired(&self) -> Vec<i64> {
        self.steps(Phase::Firing)
    }

    /// The message of the first alert.
    fn message(&self) -> String {
        let mut alerts = Alerts::new(std::slice::from_ref(&self.rule), &[], AlertSettings::default());
        alerts.handle(at(0), self.signals[0].clone(), &mut Vec::new());
        alerts.open().map(|alert| alert.message.clone()).collect()
    }
}

#[test]
fn problems_name_their_key() {
    for (keys, place) in [
        ("given = ['a', 'b', 'c', 'd', 'e']", "given"),
        ("given = ['a', 'vibration']", "given[1]"),
        ("given = ['']", "given[0]"),
        ("season = '1s'", "season"),
        ("learn = '0s'", "learn"),
        ("memory = '3d'", "memory"),
        ("tolerance = nan", "tolerance"),
        ("normal = [{ from = '2026-02-01T00:00:00Z', to = '2026-01-01T00:00:00Z' }]", "normal[0].to"),
    ] {
        let places: Vec<_> = problems(&[rule(keys)], &[], &[]).into_iter().map(|problem| problem.place).collect();
        assert_eq!(places, [format!("rules[0].when.{place}")]);
    }
    assert!(toml::from_str::<Condition>("type = 'learned'\nmetric = 'a'\nlimit = 3").is_err());
}

#[test]
fn only_a_learned_rule_has_a_reason() {
    let mut rule = RuleSpec { message: Some("{reason}".into()), ..rule("") };
    assert!(problems(std::slice::from_ref(&rule), &[], &[]).is_empty());
    rule.when = Condition::Silence { after: Span::from_secs(1) };
    assert_eq!(problems(&[rule], &[], &[]).len(), 1);
}

/// The check of the configuration and its reference page read the keys from there.
#[test]
fn the_schema_has_the_keys_next_to_the_type() {
    let schema = schemars::schema_for!(Condition).to_value();
    let variants = schema["oneOf"].as_array().expect("variants");
    let learned = variants.iter().find(|one| one["properties"]["type"]["const"] == "learned").expect("the variant");
    assert!(learned["properties"]["given"].is_object() && learned["additionalProperties"] == false, "{learned}");
}

#[test]
fn restarts_change_no_bit() {
    let normal = "normal = [{ device = 'press-1', from = '1970-01-03T02:00:00Z', to = '1970-01-03T03:00:00Z' }]";
    for keys in ["", GIVEN, FLEET, &format!("{GIVEN}\n{FLEET}")] {
        let run = |restarts: bool| {
            let mut plant = Plant::new(&format!("{keys}\n{normal}"));
            for event in 0..3 * DAY * 7 {
                let (index, step) = ((event % 7) as u32, event / 7);
                let (load, fault) = (uniform(index, step), if index < 2 && step > 2 * DAY { 20.0 } else { 0.0 });
                plant.send(index, step, &[("vibration", load + fault + noise(index, step)), ("load", load)]);
                if restarts && event % 101 == 0 {
                    plant.restart();
                }
            }
            assert!(!plant.fired().is_empty(), "{keys}");
            (plant.signals, plant.book.save())
        };
        assert!(run(true) == run(false), "{keys}");
    }
}

#[test]
fn a_checkpoint_without_models_opens() {
    let rule = serde_json::json!({ "name": "odd", "condition": "", "slots": {}, "previous": [], "estimates": [] });
    let saved = rmp_serde::to_vec_named(&serde_json::json!({ "rules": [rule], "heard": [] })).expect("MessagePack");
    Plant::new("").book.load(&saved).expect("an earlier format");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn any_input_gives_finite_signals_and_limited_state(
        events in prop::collection::vec((0..6u32, -3..20i64, prop::num::f64::ANY, -9.0..9.0f64, 0..8u8), 1500),
        against in prop::sample::select(vec!["", FLEET]),
        given in prop::sample::select(vec!["", GIVEN]),
    ) {
        let (mut plant, mut step) = (Plant::new(&format!("{against}\n{given}")), -1000);
        for (index, pause, wild, tame, which) in events {
            step += pause;
            let value = |metric| if which == metric { wild } else { tame };
            plant.send(index, step, &[("vibration", value(0)), ("load", value(1))]);
        }
        prop_assert!(plant.signals.iter().all(|signal| signal.value.is_finite() && signal.peak.is_finite()));
        prop_assert!(plant.book.save().len() < 6 * 4000);
    }
}

#[test]
fn what_was_learned_follows_a_device() {
    let vibration = |step| if step > 3 * DAY + HOUR { 9.0 } else { 2.0 };
    let (mut stays, mut before, mut after) = (Plant::new(""), Plant::new(""), Plant::new(""));
    stays.run(0..4 * DAY, vibration);
    before.run(0..3 * DAY, vibration);
    let state = before.book.hand_over(0, None).expect("it has learned");
    after.book.take_over(DeviceRef { index: 0, device_type: 0 }, "press-0", &state.0, &mut Vec::new());
    after.run(3 * DAY..4 * DAY, vibration);
    assert_eq!((after.fired().len(), &after.signals), (1, &stays.signals));
}
