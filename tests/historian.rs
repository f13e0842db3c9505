//! Reports from history, at real nodes: aggregates over time, steps of a calendar, quality, cursors and charts.

use std::process::Command;

use millpond_core::{
    signal::{
        Counter, Meaning, Share,
        generator::{Dice, Dirt, Machine, Reading},
    },
    time::Timestamp,
};
use serde_json::{Value, json};

use crate::{
    cloud::{cloud, connect},
    support::{MILLPOND, Node, folder, run, site::three, write},
};

/// 1 January 2025, 00:00 UTC.
const NEW_YEAR: i64 = 1_735_689_600_000;
const MINUTE: i64 = 60_000;
const HOUR: i64 = 60 * MINUTE;
const FOUR_HOURS: &str = "start=2025-01-01T00:00:00Z&end=2025-01-01T04:00:00Z";
const YEAR: &str = "start=2024-12-31T23:00:00Z&end=2025-12-31T23:00:00Z";

fn send(node: &Node, events: impl IntoIterator<Item = Value>) {
    for some in Vec::from_iter(events).chunks(5000) {
        assert_eq!(node.post("/v1/telemetry", "application/json", &json!(some).to_string()), Some(200));
    }
}

fn presses() -> Vec<Value> {
    let events = [
        ("press-1", -600, "running", 10, "good"),
        ("press-1", 30, "fault", 20, "uncertain"),
        ("press-1", 45, "?", -999, "bad"),
        ("press-1", 120, "running", 40, "good"),
        ("press-2", -60, "idle", 5, "good"),
    ];
    let events = events.into_iter().map(|(device, minute, state, n, quality)| {
        json!({ "device": device, "ts": NEW_YEAR + minute * MINUTE, "state": state, "n": n, "quality": quality })
    });
    events.collect()
}

fn query(node: &Node, parameters: &str) -> Value {
    node.get(&format!("/v1/query?{parameters}"))
}

fn all_series(response: &Value) -> &[Value] {
    response["series"].as_array().map_or(std::slice::from_ref(response), Vec::as_slice)
}

fn points(series: &Value) -> &[Value] {
    series["points"].as_array().expect("points")
}

/// The values of each series.
fn values(node: &Node, parameters: &str) -> Value {
    let response = query(node, parameters);
    assert!(response["warnings"].is_null() && response["truncated"] != true, "{parameters}: {response}");
    all_series(&response).iter().map(|of| Value::from_iter(points(of).iter().map(|point| point[1].clone()))).collect()
}

fn command(node: &Node, words: &str) -> Command {
    let mut command = Command::new(MILLPOND);
    command.arg("query").args(words.split(' ')).arg(format!("--url=http://{}", node.http));
    command.args(FOUR_HOURS.split('&').map(|time| format!("--{time}")));
    command
}

fn check_presses(node: &Node) {
    let check = |parameters: &str, expected: Value| {
        assert_eq!(values(node, &format!("{FOUR_HOURS}&device_id={parameters}")), expected, "{parameters}");
    };
    check("press-1&metric=n&previous=true&order=desc", json!([[40.0, -999.0, 20.0, 10.0]]));
    check("press-2&metric=n&previous=true&max_gap=30m", json!([[]]));
    check("press-1&metric=n&aggregate=time_mean&step=1h&fill=null", json!([[40.0 / 3.0, null, 40.0, 40.0]]));
    check("press-1&metric=n&aggregate=integral&step=4h&max_gap=1m", json!([[3600.0]]));
    check("press-1&metric=n&aggregate=increase&step=1h&fill=0", json!([[10.0, 20.0, 0.0, 0.0]]));
    check("press-1&metric=n&aggregate=median&step=1mo", json!([[30.0]]));
    check("press-1&metric=n&aggregate=max&step=1h&fill=linear", json!([[20.0, 30.0, 40.0, null]]));
    check("press-1&metrics=state,n&aggregate=last&step=2h", json!([["fault", "running"], [20.0, 40.0]]));
    check("press-*&metric=state&aggregate=count&step=1d&tz=Asia/Tokyo", json!([[2.0]]));
    check("press-*&metric=state&aggregate=changes&step=4h", json!([[2.0]]));
    check("press-*&by=device&metric=n&aggregate=last&step=2h&fill=previous", json!([[20.0, 40.0], [5.0, 5.0]]));
    let seconds = json!({ "fault": 900.0, "idle": 14_400.0, "running": 9000.0 });
    check("press-*&metric=state&aggregate=time_in_state&step=4h", json!([[seconds]]));
    let between = "device_id=press-1&metric=n&start=2024-12-31T19:15:00Z&end=2024-12-31T19:16:00Z";
    assert_eq!(values(node, &format!("{between}&aggregate=at_start&step=1h&interpolation=linear")), json!([[15.0]]));
    for more in ["", "&points=10"] {
        let response = query(node, &format!("device_id=press-1&metric=n&{FOUR_HOURS}{more}"));
        assert_eq!(response["quality"], json!({ "uncertain": [0], "bad": [1] }));
        assert_eq!(response["points"][1], json!([NEW_YEAR + 45 * MINUTE, -999.0]));
    }
}

#[test]
fn a_site_with_a_dead_node_and_its_cloud_give_the_same_reports() {
    let folder = folder();
    let config = write(folder.path(), "edge.toml", "[site]\nreplicas = 1\nack = 'site'");
    let (places, nodes) = three(&config, &[]);
    presses().into_iter().zip(nodes.iter().cycle()).for_each(|(event, node)| send(node, [event]));
    nodes.iter().for_each(check_presses);

    let data = folder.path().join("cloud");
    let above = cloud(&data, &write(folder.path(), "cloud.toml", ""), &["site.listen=127.0.0.1:0"]);
    connect(&places, &above, &data);
    let count = "metric=n&device_id=*&by=device&start=0";
    above.wait_for("all events", |above| (values(above, count) == values(&nodes[0], count)).then_some(()));
    check_presses(&above);

    let [north, south, west] = nodes;
    south.kill();
    [&north, &west].into_iter().for_each(check_presses);
    west.kill();
    for more in ["aggregate=time_mean&step=1h", "aggregate=last&step=1mo&fill=previous", "previous=true"] {
        for devices in ["press-2", "press-1,press-2"] {
            let response = query(&north, &format!("device_id={devices}&metric=n&{FOUR_HOURS}&{more}"));
            assert!(response["warnings"].to_string().contains("south"), "{more}: {response}");
        }
    }
}

/// The pure rules give these figures, and the tests beside them compare those with the truth.
fn check_plant(node: &Node, device: usize, machine: &Machine, readings: &[Reading]) {
    let mut counter = Counter::new(Meaning::default());
    let mut steps = Vec::new();
    readings.iter().for_each(|reading| counter.add(&reading.sample(), &mut steps));
    counter.finish(&mut steps);
    for period in machine.borders.windows(2) {
        let mut expected = Share::default();
        steps.iter().for_each(|step| expected.add(&step.share(period[0], period[1])));
        let expected = expected.finish();
        let range = format!("start={}&end={}", period[0].as_millis(), period[1].as_millis());
        let step = format!("step={}ms&origin=start&fill=0", period[1].since(period[0]).as_millis());
        let found = query(node, &format!("device_id=machine-{device}&metric=made&aggregate=increase&{range}&{step}"));
        let amount = found["points"][0][1].as_f64().expect("a number");
        assert!((amount - expected.amount).abs() < 1e-6, "{expected:?}, but {found}");
        assert_eq!(found["doubts"].is_null(), expected.doubts.is_empty(), "{expected:?}, but {found}");
    }
}

#[test]
#[ignore = "slow: its load needs optimized code"]
fn dirty_counters_give_the_same_figures_in_a_site_and_its_cloud() {
    let folder = folder();
    let config = write(folder.path(), "edge.toml", "[site]\nreplicas = 1\nack = 'site'");
    let (places, nodes) = three(&config, &[]);
    let plants = Vec::from_iter((0..40).map(|seed| {
        let mut dice = Dice(seed);
        let machine = Machine::draw(&mut dice, Timestamp::from_millis(NEW_YEAR - 366 * 24 * HOUR));
        let mut readings = machine.readings();
        let at = Dirt::place(&mut dice, &readings, &machine.borders);
        Dirt::draw(&mut dice).apply(&mut readings, at);
        // A node shortens numbers that have the digits of a 32-bit float.
        readings.iter_mut().for_each(|reading| reading.value = (reading.value * 100.0).round() / 100.0);
        (machine, readings)
    }));
    for (device, (_, readings)) in plants.iter().enumerate() {
        let event = |reading: &Reading| json!({ "device": format!("machine-{device}"), "ts": reading.time.as_millis(), "made": reading.value });
        for (some, node) in readings.chunks(readings.len().div_ceil(3)).zip(&nodes) {
            send(node, some.iter().map(event));
        }
    }
    let check = |node: &Node| {
        plants
            .iter()
            .enumerate()
            .for_each(|(device, (machine, readings))| check_plant(node, device, machine, readings));
    };
    check(&nodes[0]);

    let data = folder.path().join("cloud");
    let above = cloud(&data, &write(folder.path(), "cloud.toml", ""), &["site.listen=127.0.0.1:0"]);
    connect(&places, &above, &data);
    let count = "metric=made&device_id=*&by=device&start=0&aggregate=count&step=1y";
    above.wait_for("all events", |above| (values(above, count) == values(&nodes[0], count)).then_some(()));
    check(&above);

    let [north, south, _west] = nodes;
    south.kill();
    check(&north);
}

#[test]
fn lines_tables_and_newest_values_show_the_quality() {
    let folder = folder();
    let node = Node::start(folder.path(), None, &[]);
    send(&node, presses());
    check_presses(&node);
    let check = |words: &str, expected: &[&str]| {
        let text = run(&mut command(&node, words));
        let without_times = text.lines().map(|line| line.split_once([',', ' ']).expect("a time").1.trim());
        assert_eq!(Vec::from_iter(without_times), expected, "{words}");
    };
    check("press-1 n", &["20.0  (uncertain)", "-999.0  (bad)", "40.0"]);
    check("press-2 n state --previous", &["press-2  n  5.0", "press-2  state  idle"]);
    check("press-1 n --format=csv", &["n,quality", "20.0,uncertain", "-999.0,bad", "40.0,"]);
    check(
        "press-1 n state --format=csv --newest-first --limit=4",
        &["n,state,n quality,state quality", "40.0,running,,", "-999.0,?,bad,bad"],
    );
    check("press-1,press-2 n --format=csv --newest-first --previous --limit=2", &["press-1,press-2", "40.0,", ",5.0"]);
    check(
        "press-1 state --format=csv --aggregate=time_in_state --step=2h",
        &["fault,running", "900.0,1800.0", "0.0,7200.0"],
    );
    check(
        "* n --format=csv --by=type --aggregate=sum --step=1h --fill -1",
        &["(no type)", "20.0", "-1.0", "40.0", "-1.0"],
    );

    send(&node, [json!({ "device": "press-2", "n": 0, "quality": "bad" })]);
    let newest = &node.get("/v1/devices/press-2/values")["values"];
    assert_eq!(json!([newest[0]["quality"], newest[1]["value"], newest[1]["quality"]]), json!(["bad", "idle", null]));
}

#[test]
fn shifts_and_months_follow_the_local_clock() {
    let folder = folder();
    let node = Node::start(folder.path(), None, &[]);
    for (device, every) in [("a", 1), ("b", 24)] {
        let hours = (-1..8759).step_by(every);
        send(&node, hours.map(|hour| json!({ "device": device, "ts": NEW_YEAR + hour * HOUR, "n": 1 })));
    }
    let sums = |more: &str| values(&node, &format!("metric=n&aggregate=sum&tz=Europe/Berlin&{more}"));
    let spring = "device_id=a&step=8h&start=2025-03-29T13:00:00Z&end=2025-03-30T12:00:00Z";
    assert_eq!(sums(spring), json!([[8.0, 7.0, 8.0]]));
    assert_eq!(sums(&format!("{spring}&origin=00:00")), json!([[2.0, 8.0, 7.0, 6.0]]));
    let quarters = json!([[2159.0, 2184.0, 2208.0, 2209.0], [90.0, 91.0, 92.0, 92.0]]);
    assert_eq!(sums(&format!("device_id=a,b&step=3mo&{YEAR}")), quarters);
    assert_eq!(values(&node, &format!("metric=n&aggregate=mean&step=1y&{YEAR}")), json!([[1.0, 1.0]]));
}

#[test]
fn cursors_return_each_point_once() {
    let folder = folder();
    let node = Node::start(folder.path(), None, &[]);
    send(&node, presses());
    // Five readings have each time, and some times are closer than a response can show.
    let time = |n: i64| format!("2025-01-01T0{}:00:00.000000{}00Z", n / 15, n / 5 % 3);
    send(&node, (0..40).map(|n| json!({ "device": "press-2", "ts": time(n), "n": n })));
    let add = |all: &mut Vec<(String, Value)>, response: &Value| {
        for of in all_series(response) {
            all.extend(points(of).iter().map(|point| (format!("{}{}", of["name"], of["metric"]), point.clone())));
        }
        all.sort_by(|a, b| a.0.cmp(&b.0));
    };
    let forms = [
        "previous=true",
        "aggregate=last&step=1m",
        "aggregate=mean&step=1h&origin=00:10",
        "aggregate=time_mean&step=20m",
        "aggregate=increase&step=1h",
        "aggregate=last&step=20m&fill=previous",
    ];
    for series in ["press-1&metric=n", "press-2&metric=n", "press-1,press-2&metrics=n,state"] {
        for (form, (order, limit)) in
            forms.iter().flat_map(|form| [("asc", 1), ("asc", 7), ("desc", 1), ("desc", 7)].map(|how| (form, how)))
        {
            let asked = format!("device_id={series}&{FOUR_HOURS}&{form}&order={order}");
            let (mut whole, mut paged, mut cursor) = (Vec::new(), Vec::new(), Some(String::new()));
            add(&mut whole, &query(&node, &asked));
            while let Some(more) = cursor {
                let response = query(&node, &format!("{asked}&limit={limit}{more}"));
                cursor = response["cursor"].as_str().map(|cursor| format!("&cursor={cursor}"));
                let before = paged.len();
                add(&mut paged, &response);
                assert!((1..=limit.max(all_series(&response).len())).contains(&(paged.len() - before)), "{asked}");
                assert!(paged.len() <= whole.len() && cursor.is_some() == (response["truncated"] == true), "{asked}");
            }
            assert_eq!(paged, whole, "{asked}");
        }
    }
}

#[test]
fn charts_and_folds_cover_many_pages() {
    let folder = folder();
    let node = Node::start(folder.path(), None, &[]);
    let value = |minute: i64| if minute == 31_234 { 1_000_000 } else { minute };
    send(
        &node,
        (0..60_000).map(|minute| json!({ "device": "a", "ts": NEW_YEAR + minute * MINUTE, "n": value(minute) })),
    );
    for how in ["lttb", "min_max"] {
        let chart = query(&node, &format!("device_id=a&metric=n&start=0&points=200&downsample={how}"));
        let drawn = Vec::from_iter(points(&chart).iter().filter_map(|point| point[1].as_f64()));
        assert!(
            chart["step"].is_string() && chart["truncated"].is_null() && (100..=200).contains(&drawn.len()),
            "{chart}"
        );
        assert!([0.0, 1e6, 59_999.0].iter().all(|value| drawn.contains(value)), "{chart}");
    }
    let all = |more: &str| values(&node, &format!("device_id=a&metric=n&{YEAR}&{more}"));
    assert_eq!(all("aggregate=changes&step=1y"), json!([[59_999.0]]));
    let backwards = json!([Vec::from_iter((0..60_000).rev().map(|minute| value(minute) as f64))]);
    assert!(all("order=desc") == backwards && all("order=desc&aggregate=max&step=1m") == backwards);
}

#[test]
fn requests_beyond_a_limit_are_refused() {
    let folder = folder();
    let node = Node::start(folder.path(), None, &[]);
    send(&node, (0..1100).map(|n| json!({ "device": "a", "ts": NEW_YEAR + n, "n": n })));
    let check = |words: &str, error: &str| {
        let output = command(&node, words).output().expect("it runs");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && stderr.contains(error), "{words}: {stderr}");
    };
    check("a n --aggregate=mean --step=1us --fill=0", "more than 500000 steps");
    check("a n --aggregate=time_mean --step=1ms", "more than 500000 steps");
    check("a n --aggregate=time_in_state --step=1h", "more than 1000 different values");
    check("a n --aggregate=p101 --step=1h", "p100");
    check("a n --aggregate=sum --step=99999999999mo", "100y");
    check("a n --aggregate=sum --step=8h --origin=25:00", "06:00");
    check("a n --aggregate=mean --step=1h --max-gap=1m", "`max_gap` is for");
    check("* n --aggregate=at_start --step=1h", "by=device");
    let first = query(&node, &format!("device_id=a&metric=n&{FOUR_HOURS}&limit=1099"));
    let cursor = first["cursor"].as_str().expect("a cursor");
    assert!(run(&mut command(&node, &format!("a n --cursor {cursor}"))).ends_with("  1099.0\n"));
    check(&format!("b n --cursor {cursor}"), "`cursor` is not from");
    check("a n --cursor x", "`cursor` is not from");
}
