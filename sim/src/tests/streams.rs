//! Streams give what one pass over the readings gives, and rules send each command once.

use std::collections::BTreeMap;

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};
use serde_json::json;

use super::story::{Story, ms};

const SHARE: &str = "streams = [
    { name = 'share', from.devices = ['press'], join.meter = 'meter', set.v = 'power / meter.power', into = 'share.{device}' },
    { name = 'percent', from.streams = ['share'], set.v = 'v * 100.0', into = 'percent.{device}' },
]
windows = [{ name = 'each', size = '1m', streams = ['share'] }]";

fn power(device: &'static str, second: i64, power: f64) -> (&'static str, i64, serde_json::Value) {
    (device, second, json!({ "power": power }))
}

#[test]
fn a_join_finds_a_device_of_another_node_and_raises_its_alarm() {
    let rule = "rules = [
        { name = 'greedy', streams = ['percent'], when = { type = 'expression', expr = 'v > 60.0' } },
        { name = 'of-devices', when = { type = 'expression', expr = 'v > 60.0' } },
    ]";
    let mut story = Story::new(3, &format!("{SHARE}\n{rule}"));
    story.send(20, 0, [power("press", 20, 1.0)]);
    story.send(21, 1, [power("meter", 20, 4.0)]);
    story.send(30, 0, [power("press", 30, 3.0)]);
    story.expect_points("share.press", "v", &[(20, 0.25), (30, 0.75)]);
    story.expect_points("percent.share.press", "v", &[(20, 25.0), (30, 75.0)]);
    story.expect("/v1/alerts?rule=of-devices", "/alerts", "count = 0");
    story.expect("/v1/alerts?rule=greedy", "/alerts/0", "equals = { key = 'percent.share.press', state = 'firing' }");
    story.check(1);
}

#[test]
fn results_that_a_killed_node_has_not_computed_are_there_once() {
    for down in ["5s", "60s"] {
        let mut story = Story::new(3, SHARE);
        story.send(20, 1, [power("meter", 20, 4.0)]);
        story.send(22, 0, [power("press", 22, 1.0)]);
        story.kill(23, 0, down);
        story.expect_points("percent.share.press", "v", &[(22, 25.0)]);
        story.expect_pane("each", "share.press", [0, 60], &[0.25]);
        story.check(1);
    }
}

#[test]
fn for_any_order_and_lateness_with_corrections_the_results_are_those_of_one_pass() {
    (0..2).for_each(shuffle_and_correct);
}

#[test]
#[ignore = "slow: 14 simulations"]
fn for_many_orders_the_results_are_those_of_one_pass() {
    (2..16).for_each(shuffle_and_correct);
}

fn shuffle_and_correct(seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut story = Story::new(if seed.is_multiple_of(2) { 1 } else { 3 }, SHARE);
    let mut readings = BTreeMap::new();
    for _ in 0..60 {
        let device = ["meter", "press"][rng.random_range(0..2)];
        readings.insert((device, rng.random_range(-300..0)), f64::from(1 << rng.random_range(0..4)));
    }
    let mut events = Vec::from_iter(readings.iter().map(|((device, second), value)| power(device, *second, *value)));
    events.shuffle(&mut rng);
    for (at, some) in events.chunks(6).enumerate() {
        story.send(10 + 5 * at, rng.random_range(0..3), some.to_vec());
    }
    for (at, device) in ["meter", "press"].into_iter().enumerate() {
        let first = rng.random_range(-300..-100);
        let correction = json!({
            "action": "scale", "factor": 2, "metric": "power", "start": ms(first), "end": ms(first + 60), "reason": "test"
        });
        story.request(65 + 5 * at, at, &format!("POST /v1/devices/{device}/corrections"), &correction.to_string());
        readings.range_mut((device, first)..(device, first + 60)).for_each(|(_, value)| *value *= 2.0);
    }
    let share = |((_, second), power): (&(&str, i64), &f64)| {
        Some((*second, power / readings.range(..=("meter", *second)).next_back()?.1))
    };
    let shares = Vec::from_iter(readings.range(("press", i64::MIN)..).filter_map(share));
    story.expect_points("share.press", "v", &shares);
    story.expect_points("percent.share.press", "v", &Vec::from_iter(shares.iter().map(|(at, v)| (*at, v * 100.0))));
    for pane in shares.chunk_by(|one, next| one.0.div_euclid(60) == next.0.div_euclid(60)) {
        let start = pane[0].0.div_euclid(60) * 60;
        story.expect_pane("each", "share.press", [start, start + 60], &Vec::from_iter(pane.iter().map(|(_, v)| *v)));
    }
    if story.nodes > 1 {
        story.kill(rng.random_range(72..88), rng.random_range(0..3), "9s");
    }
    story.check(seed);
}

#[test]
fn a_computed_metric_follows_a_late_input_and_a_correction() {
    let mut story =
        Story::new(1, "plant.computed = [{ name = 'load', devices = ['motor'], expr = 'current / rated' }]");
    story.send(10, 0, [("motor", 10, json!({ "current": 10, "rated": 100 }))]);
    story.send(20, 0, [("motor", 20, json!({ "current": 30 }))]);
    story.send(40, 0, [("motor", 15, json!({ "rated": 20 }))]);
    let correction = json!({ "action": "scale", "factor": 2, "metric": "current", "start": ms(20), "end": ms(21), "reason": "test" });
    story.request(60, 0, "POST /v1/devices/motor/corrections", &correction.to_string());
    story.expect_points("motor", "load", &[(10, 0.1), (15, 0.5), (20, 3.0)]);
    story.expect_points("motor", "current", &[(10, 10.0), (20, 60.0)]);
    story.check(1);
}

#[test]
fn a_window_over_a_window_counts_a_revised_pane_once() {
    let config = "windows = [
        { name = 'short', size = '10s', idle_after = '2s' },
        { name = 'long', size = '1m', idle_after = '15s', streams = ['sums'] },
    ]
    streams = [{ name = 'sums', from.window = 'short', set.v = 'power.sum', into = 'sums.{key}' }]";
    for nodes in [1, 3] {
        let mut story = Story::new(nodes, config);
        for second in [11, 12, 25, 55] {
            story.send(second, 0, [power("press", second as i64, 1.0)]);
        }
        story.send(85, 1, [power("press", 13, 5.0)]);
        story.expect_pane("long", "sums.press", [0, 60], &[7.0, 1.0, 1.0]);
        story.check(1);
    }
}

#[test]
fn since_gives_a_stream_and_a_window_a_past() {
    for nodes in [1, 3] {
        let mut story = Story::new(nodes, "");
        story.send(10, 0, [-900, -290, -280].map(|second| power("press", second, 2.0)));
        let since = "2026-11-20T07:50:00Z";
        for (name, set, into) in [("twice", "v", Some("twice.{device}")), ("beside", "twice", None)] {
            let stream = json!({ "name": name, "set": { set: "2.0 * power" }, "into": into, "since": since });
            story.request(40, 1, &format!("PUT /v1/site/config/streams/{name}"), &stream.to_string());
        }
        let window = json!({ "name": "each", "size": "1m", "streams": ["twice"], "since": since });
        story.request(60, 1, "PUT /v1/site/definitions/windows/each", &window.to_string());
        story.expect_points("twice.press", "v", &[(-290, 4.0), (-280, 4.0)]);
        story.expect_points("press", "twice", &[(-290, 4.0), (-280, 4.0)]);
        story.expect_pane("each", "twice.press", [-300, -240], &[4.0, 4.0]);
        story.check(1);
    }
}

#[test]
fn results_are_forgotten_with_a_device_that_they_join() {
    let mut story = Story::new(1, SHARE);
    story.send(20, 0, [power("press", 20, 1.0), power("meter", 20, 4.0)]);
    story.request(50, 0, "DELETE /v1/devices/meter/events", "");
    story.expect_points("percent.share.press", "v", &[]);
    story.expect_points("press", "power", &[(20, 1.0)]);
    story.check(1);
}

const CLAMP: &str = "[[node.config.rules]]
name = 'clamp'
when = { type = 'sequence', first = 'closed', then_no = 'clamped', within = '5s' }
command = { name = 'stop', device = 'robot-of-{device}', deadline = '1h' }";

#[test]
fn each_episode_sends_one_command_and_a_backlog_sends_none() {
    let mut story = Story::new(3, CLAMP);
    let cycle = |second: i64, clamps_after: i64| {
        [
            ("door", second, json!({ "closed": true, "clamped": false })),
            ("door", second + clamps_after, json!({ "closed": false, "clamped": true })),
        ]
    };
    story.send(10, 0, cycle(-7200, 20));
    for event in [cycle(20, 10), cycle(35, 2), cycle(45, 30)].concat() {
        story.send(event.1 as usize, 0, [event]);
    }
    story.kill(51, 0, "20s");
    story.expect("/v1/devices/robot-of-door/commands", "/commands", "count = 2");
    story.check(1);
}
