//! Windows, computed values and alarms follow their inputs, however late these come.

use std::{collections::BTreeMap, fmt::Write};

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};
use serde_json::{Value, json};

use super::story::{Story, ms};

const WINDOWS: &str = "windows = [
    { name = 'each', size = '1m' },
    { name = 'total', size = '2m', by = 'site' },
    { name = 'sliding', kind = 'sliding', size = '2m', slide = '1m' },
    { name = 'sessions', kind = 'session', gap = '25s' },
]";

#[test]
fn for_any_order_and_lateness_with_corrections_the_panes_are_those_of_one_pass() {
    (0..2).for_each(shuffle_and_correct);
}

#[test]
#[ignore = "slow: 22 simulations"]
fn for_many_orders_the_panes_are_those_of_one_pass() {
    (2..24).for_each(shuffle_and_correct);
}

fn shuffle_and_correct(seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut story = Story::new(if seed.is_multiple_of(2) { 1 } else { 3 }, WINDOWS);
    let mut readings = BTreeMap::new();
    for _ in 0..80 {
        let device = ["scale", "press"][rng.random_range(0..2)];
        readings.insert((device, rng.random_range(-600..0)), f64::from(rng.random_range(1..9)));
    }
    let mut events = Vec::from_iter(readings.iter().map(|((device, second), v)| (*device, *second, json!({ "v": v }))));
    events.shuffle(&mut rng);
    for (at, some) in events.chunks(7).enumerate() {
        story.send(10 + 5 * at, rng.random_range(0..3), some.to_vec());
    }
    for (at, action) in ["scale", "void"].into_iter().enumerate() {
        let first = rng.random_range(-600..-100);
        let mut correction =
            json!({ "action": action, "metric": "v", "start": ms(first), "end": ms(first + 90), "reason": "test" });
        let is_corrected = |(device, second): &(&str, i64)| *device == "scale" && (first..first + 90).contains(second);
        if action == "scale" {
            correction["factor"] = 4.into();
            readings.iter_mut().filter(|(reading, _)| is_corrected(reading)).for_each(|(_, v)| *v *= 4.0);
        } else {
            readings.retain(|reading, _| !is_corrected(reading));
        }
        story.request(
            rng.random_range(40..60) + 25 * at,
            at,
            "POST /v1/devices/scale/corrections",
            &correction.to_string(),
        );
    }
    expect_one_pass(&mut story, &readings);
    if story.nodes > 1 {
        writeln!(story.text, "[[fault]]\nat = ['72s', '88s']\nkind = 'kill'\nnode = 'west'\ndown = '9s'").unwrap();
    }
    story.check(seed);
}

fn expect_one_pass(story: &mut Story, readings: &BTreeMap<(&str, i64), f64>) {
    for (window, keys, size, slide) in [
        ("each", ["scale", "press"], 60, 60),
        ("sliding", ["scale", "press"], 120, 60),
        ("total", ["site", ""], 120, 120),
    ] {
        for key in keys {
            for start in (-720..0).step_by(slide) {
                let is_in = |(device, second): &(&str, i64)| {
                    (key == "site" || key == *device) && (start..start + size).contains(second)
                };
                let values = Vec::from_iter(readings.iter().filter(|(reading, _)| is_in(reading)).map(|(_, v)| *v));
                if !values.is_empty() {
                    story.expect_pane(window, key, [start, start + size], &values);
                }
            }
        }
    }
    let all = Vec::from_iter(readings);
    for session in all.chunk_by(|(one, _), (next, _)| one.0 == next.0 && next.1 - one.1 <= 25) {
        let ((device, start), _) = session[0];
        let end = session[session.len() - 1].0.1 + 25;
        let values = Vec::from_iter(session.iter().map(|(_, v)| **v));
        // The retractions of its parts are within the same times, so it is found by its own start.
        let path = format!("/v1/windows/sessions?key={device}&start={}&end={}&limit=100", ms(*start), ms(end));
        story.expect(&path, "/panes/0/end", &format!("equals = {}", ms(end)));
        let preview = format!(
            "when = {{ type = 'window', window = 'sessions', metric = 'v', aggregate = 'count', op = '>=', value = {}.0 }}",
            values.len()
        );
        let path = format!("/v1/rules/preview?start={}&end={}", ms(end) - 1, ms(end));
        writeln!(
            story.text,
            "[[assert]]\npost = '{path}'\nbody = {}\npick = '/alerts/0/since'\nequals = {}",
            json!(preview),
            ms(end)
        )
        .unwrap();
    }
}

#[test]
fn an_explicit_lateness_keeps_late_events_out_of_a_corrected_pane() {
    let mut story = Story::new(1, "windows = [{ name = 'each', size = '1m', lateness = '0s' }]");
    let reading = |second| ("scale", second, json!({ "v": 1 }));
    story.send(10, 0, [reading(-290), reading(-280)]);
    story.send(12, 0, [reading(12)]);
    story.send(14, 0, [reading(-270)]);
    let correction =
        json!({ "action": "scale", "factor": 3, "metric": "v", "start": ms(-300), "end": ms(-240), "reason": "test" });
    story.request(30, 0, "POST /v1/devices/scale/corrections", &correction.to_string());
    story.expect_pane("each", "scale", [-300, -240], &[3.0, 3.0]);
    story.check(1);
}

#[test]
fn a_buffer_takes_its_increase_from_the_pane_after_it() {
    let mut story = Story::new(1, "windows = [{ name = 'made', size = '1m', aggregates = ['increase'] }]");
    let reading = |second: i64| ("press", second, json!({ "pieces": 1000 + second }));
    story.send(10, 0, (-600..-480).step_by(10).map(reading));
    story.send(12, 0, (-120..10).step_by(10).map(reading));
    story.send(20, 0, (-480..-120).step_by(10).map(reading));
    for start in (-540..0).step_by(60) {
        let path = format!("/v1/windows/made?start={}&end={}", ms(start), ms(start + 60));
        story.expect(&path, "/panes/0/metrics/pieces/increase", "equals = 60.0");
    }
    story.check(1);
}

const HOT: &str =
    "rules = [{ name = 'hot', for = '5s', when = { type = 'threshold', metric = 'heat', op = '>', value = 100.0 } }]";

#[test]
fn an_episode_in_a_buffer_is_an_ended_alarm_that_waits_to_be_seen() {
    for nodes in [1, 3] {
        let mut story = Story::new(nodes, HOT);
        let reading =
            |second: i64| ("oven", second, json!({ "heat": if (-240..-60).contains(&second) { 300 } else { 20 } }));
        story.send(10, 0, [reading(10)]);
        story.send(13, 1, (-300..-150).map(reading));
        story.send(14, 1, (-150..0).map(reading));
        story.expect("/v1/alerts?rule=hot", "/alerts", "count = 1");
        let alert =
            format!("equals = {{ status = 'ended_unacknowledged', since = {}, resolved = {} }}", ms(-240), ms(-60));
        story.expect("/v1/alerts?rule=hot", "/alerts/0", &alert);
        story.check(1);
    }
}

#[test]
fn a_value_that_is_sent_only_on_change_raises_its_alarm() {
    let mut story = Story::new(1, HOT);
    story.send(10, 0, [("oven", 10, json!({ "heat": 300 }))]);
    story.expect("/v1/alerts?rule=hot", "/alerts/0", &format!("equals = {{ state = 'firing', fired = {} }}", ms(15)));
    story.check(1);
}

#[test]
fn a_device_brings_the_inputs_of_its_computed_metrics_along() {
    let mut story =
        Story::new(3, "plant.computed = [{ name = 'load', devices = ['motor'], expr = 'current / rated' }]");
    story.send(10, 0, [("motor", 10, json!({ "current": 10, "rated": 100 }))]);
    story.send(15, 1, [("motor", 15, json!({ "current": 10, "rated": 20 }))]);
    story.send(20, 0, [("motor", 20, json!({ "current": 30 }))]);
    story.expect("/v1/query?device_id=motor&metric=load&start={start}&end={end}", "/points/2/1", "equals = 1.5");
    story.check(1);
}

#[test]
fn the_preview_of_a_rule_on_a_total_judges_the_total() {
    let mut story = Story::new(3, "windows = [{ name = 'total', size = '10s', by = 'site', idle_after = '3s' }]");
    for (node, device) in ["meter-1", "meter-2", "meter-3"].into_iter().enumerate() {
        story.send(11, node, [(device, 11, json!({ "kw": 40 }))]);
    }
    for (op, limit, alerts) in [(">", 100, 1), ("<", 50, 0)] {
        let rule = format!(
            "when = {{ type = 'window', window = 'total', metric = 'kw', aggregate = 'sum', op = '{op}', value = {limit}.0 }}"
        );
        writeln!(
            story.text,
            "[[assert]]\npost = '/v1/rules/preview'\nbody = {}\npick = '/alerts'\ncount = {alerts}",
            json!(rule)
        )
        .unwrap();
    }
    story.check(1);
}

#[test]
fn a_window_has_all_tags_of_a_wide_device() {
    let mut story = Story::new(1, "windows = [{ name = 'each', size = '1m' }]");
    let tags = |part: i64| Value::from_iter((0..250).map(|tag| (format!("tag{:04}", part * 250 + tag), 1)));
    story.send(10, 0, (0..6).map(|part| ("filler", part - 300, tags(part))));
    for tag in ["tag0000", "tag1499"] {
        story.expect("/v1/windows/each", &format!("/panes/0/metrics/{tag}/count"), "equals = 1");
    }
    story.check(1);
}
