//! Corrections in real nodes: by command, route and import.

use std::{
    path::Path,
    process::{Command, Stdio},
    time::{SystemTime, UNIX_EPOCH},
};

use serde_json::{Value, json};

use crate::{
    cloud::{cloud, connect},
    console::user,
    support::{
        MILLPOND, Node, folder,
        site::{Place, has_members, three},
        write,
    },
};

pub const MINUTE: i64 = 60_000;
pub const HOUR: i64 = 60 * MINUTE;
pub const DAY: i64 = 24 * HOUR;

pub const PRESS: &str = "[[plant.shifts]]\nname = 'early'\nhours = '06:00-14:00'\n
[[plant.machines]]\nname = 'press'\nstate = 'state'\npieces = 'parts'\ncycle = '1m'\n";

/// The beginning of the day before yesterday.
pub fn midnight() -> i64 {
    (SystemTime::now().duration_since(UNIX_EPOCH).expect("a date").as_millis() as i64 / DAY - 2) * DAY
}

/// Exit code, stdout and stderr.
pub fn millpond(node: &Node, words: &str) -> (Option<i32>, String, String) {
    let mut command = Command::new(MILLPOND);
    command.args(words.split(' ')).args(["--url", &format!("http://{}", node.http)]).stdin(Stdio::null());
    let done = command.output().expect("the program starts");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (done.status.code(), text(&done.stdout), text(&done.stderr))
}

/// Returns the id.
#[track_caller]
pub fn correct(node: &Node, words: &str) -> String {
    let (code, made, said) = millpond(node, &format!("correct {words} --reason test --json"));
    assert_eq!(code, Some(0), "{said}");
    serde_json::from_str::<Value>(&made).expect("JSON")["id"].as_str().expect("an id").to_owned()
}

#[track_caller]
pub fn succeeds(node: &Node, words: &str) -> String {
    let (code, shown, said) = millpond(node, words);
    assert_eq!(code, Some(0), "{said}");
    shown
}

fn range(day: i64, from: i64, to: i64) -> String {
    format!("--start {} --end {}", day + from, day + to)
}

/// A day of a device with an event each minute: a load of 2 kg, and a piece.
pub fn send_day(node: &Node, device: &str, day: i64, parts: impl Fn(i64) -> i64) {
    let line = |at: i64| {
        let load = json!({ "value": 2, "unit": "kg" });
        json!({ "device": device, "ts": day + at * MINUTE, "load": load, "state": "running", "parts": parts(at) })
            .to_string()
    };
    for first in (0..1440).step_by(120) {
        let lines = Vec::from_iter((first..first + 120).map(line)).join("\n");
        assert_eq!(node.post("/v1/telemetry", "application/x-ndjson", &lines), Some(200));
    }
}

fn query(node: &Node, day: i64, what: &str) -> Value {
    node.get(&format!("/v1/query?start={day}&end={}&{what}", day + DAY))
}

/// One aggregate of the day; 0 without values.
fn total(node: &Node, day: i64, what: &str) -> f64 {
    let answer = query(node, day, &format!("{what}&step=1d"));
    let points = if answer["series"].is_array() { &answer["series"][0]["points"] } else { &answer["points"] };
    points[0][1].as_f64().unwrap_or_default()
}

fn load(node: &Node, day: i64, devices: &str) -> f64 {
    total(node, day, &format!("device_id={devices}&metric=load&aggregate=sum"))
}

/// Voids 10 loads, triples 120, and replaces 5 by one of 100 kg. Returns the ids.
fn correct_loads(node: &Node, device: &str, day: i64) -> [String; 3] {
    [
        format!("void {device} load {}", range(day, HOUR + 5 * MINUTE, HOUR + 15 * MINUTE)),
        format!("scale {device} load --factor 3 {}", range(day, 3 * HOUR + 30 * MINUTE, 5 * HOUR + 30 * MINUTE)),
        format!("replace {device} load 100 {}", range(day, 9 * HOUR, 9 * HOUR + 5 * MINUTE)),
    ]
    .map(|words| correct(node, &words))
}

const SENT: f64 = 2880.0;
const CORRECTED: f64 = SENT - 20.0 + 480.0 - 10.0 + 100.0;

/// Text that cannot be compressed.
pub fn noise(seed: i64) -> String {
    let mut dice = millpond_core::signal::generator::Dice(seed as u64 * 1000);
    (0..4).map(|_| format!("x{:x}", dice.below(u64::MAX))).collect()
}

pub fn lone_node(folder: &Path, config: &str) -> Node {
    Node::start(&folder.join("data"), Some(&write(folder, "edge.toml", config)), &[])
}

#[test]
fn every_way_to_read_has_the_corrections_until_they_are_undone() {
    let folder = folder();
    let day = midnight();
    let node = lone_node(folder.path(), "");
    send_day(&node, "press", day, |at| at);
    let ids = correct_loads(&node, "press", day);
    node.terminate();
    let node = lone_node(folder.path(), "");
    for _ in ["from records", "from segments"] {
        assert_eq!([load(&node, day, "press"), load(&node, day, "pr*")], [CORRECTED; 2]);
        let events = query(&node, day, "device_id=press&metric=*");
        let loads =
            events["points"].as_array().expect("points").iter().filter_map(|of| of[1]["metrics"]["load"].as_f64());
        assert_eq!(loads.sum::<f64>(), CORRECTED);
        let at = (day + DAY - 1) as f64 / 1e3;
        let promql = node.get(&format!("/prometheus/api/v1/query?query=sum_over_time(load[1d])&time={at}"));
        assert_eq!(promql["data"]["result"][0]["value"][1], CORRECTED.to_string());
        assert_eq!(promql["infos"].as_array().map(Vec::len), Some(3));
        assert_eq!(node.post("/v1/journal/seal", "application/json", "{}"), Some(200));
    }
    let values = query(&node, day, "device_id=press&metric=load");
    assert_eq!(values["quality"]["bad"], json!(Vec::from_iter(65..75)));
    assert_eq!(values["corrections"].as_array().map(Vec::len), Some(3));
    assert!(query(&node, day, "device_id=press&metric=parts")["corrections"].is_null());
    assert_eq!(total(&node, day, "device_id=press&metric=load&aggregate=sum&corrected=false"), SENT);

    succeeds(&node, &format!("correct undo {}", ids.join(" ")));
    assert_eq!(load(&node, day, "press"), SENT);
    assert_eq!(succeeds(&node, "correct list press").matches("undone by").count(), 3);
    let trail = succeeds(&node, "audit");
    assert!(ids.iter().all(|id| trail.matches(&format!("corrections/{id}")).count() == 2), "{trail}");
}

#[test]
fn an_amount_at_the_end_of_a_doubt_gives_the_report_its_true_figures() {
    let folder = folder();
    let day = midnight();
    let node = lone_node(folder.path(), PRESS);
    // The counter is replaced at ten, and one piece is not counted.
    send_day(&node, "press", day, |at| if at < 600 { 500_000 + at } else { 120_000 + at });
    let report = || node.get(&format!("/v1/plant/report?start={day}&end={}", day + DAY));
    let before = report();
    let doubt = &before["rows"][0]["doubts"][0];
    assert_eq!((&before["rows"][0]["pieces"], &doubt["reason"]), (&json!(479.0), &json!("replacement")));
    let add = format!("add press parts 1 --at {}", doubt["end"]);
    let preview = succeeds(&node, &format!("correct {add} --dry-run"));
    assert!(
        preview.lines().any(|line| line.starts_with("pieces") && line.contains("479") && line.ends_with("480")),
        "{preview}"
    );
    assert_eq!(report()["rows"], before["rows"]);

    let id = correct(&node, &add);
    let after = report();
    assert_eq!((&after["rows"][0]["pieces"], &after["rows"][0]["oee"]), (&json!(480.0), &json!(1.0)));
    assert!(after["warnings"].is_null() && after["corrections"][0]["id"] == id, "{after}");
    assert_eq!(total(&node, day, "device_id=press&metric=parts&aggregate=increase"), 1439.0);
}

#[test]
fn a_renamed_device_has_its_past_once_with_its_units() {
    let folder = folder();
    let day = midnight();
    let node = lone_node(folder.path(), "");
    send_day(&node, "prss", day, |at| at);
    correct_loads(&node, "prss", day);
    let stored = node.get("/v1/journal")["classes"]["raw"]["events"].clone();
    succeeds(&node, "device rename prss press");
    assert_eq!(["prss", "press", "pr*"].map(|devices| load(&node, day, devices)), [0.0, CORRECTED, CORRECTED]);
    assert_eq!(node.get("/v1/devices/press/values")["values"][0]["unit"], "kg");
    assert_eq!(node.get("/v1/journal")["classes"]["raw"]["events"], stored);
    succeeds(&node, "device rename press prss");
    assert_eq!(["prss", "press"].map(|devices| load(&node, day, devices)), [CORRECTED, 0.0]);
}

pub const LITTLE_SPACE: &str = "[retention.raw]\nmax_bytes = 1_100_000\nfloor_bytes = 65_536\n";

/// Sends later events to a node with [`LITTLE_SPACE`], until it has deleted the readings of the press on that day.
pub fn crowd_out(node: &Node, day: i64, metric: &str) {
    for part in 0..40 {
        assert_eq!(node.post("/v1/journal/seal", "application/json", "{}"), Some(200));
        let line =
            |at: i64| json!({ "device": "logger", "ts": day + 9 * DAY + at * MINUTE, "note": noise(at) }).to_string();
        let lines = Vec::from_iter((part * 1000..part * 1000 + 1000).map(line)).join("\n");
        assert_eq!(node.post("/v1/telemetry", "application/x-ndjson", &lines), Some(200));
    }
    let is_deleted = |node: &Node| query(node, day, &format!("device_id=press&metric={metric}"))["points"] == json!([]);
    node.wait_for("retention", |node| is_deleted(node).then_some(()));
}

#[test]
fn aggregates_of_deleted_events_are_corrected_or_doubted() {
    let folder = folder();
    let node = lone_node(folder.path(), LITTLE_SPACE);
    let day = midnight() - 200 * DAY;
    send_day(&node, "press", day, |at| at);
    crowd_out(&node, day, "load");
    correct(&node, &format!("scale press load --factor 3 {}", range(day, HOUR, 3 * HOUR)));
    let sum = "device_id=press&metric=load&aggregate=sum&step=1d";
    let whole = query(&node, day, sum);
    assert_eq!((&whole["points"][0][1], &whole["warnings"]), (&json!(SENT + 480.0), &Value::Null));
    correct(&node, &format!("void press load {}", range(day, 5 * HOUR + 2 * MINUTE, 5 * HOUR + 3 * MINUTE)));
    assert_eq!(query(&node, day, sum)["warnings"][0]["doubt"], "correction");
}

#[test]
fn an_import_with_other_values_stops_and_replaces_only_when_asked() {
    let folder = folder();
    let day = midnight();
    let node = lone_node(folder.path(), "");
    let import = |factor: i64, more: &str| {
        let row = |at: i64| format!("{},meter,{}\n", day + at * 15 * MINUTE, (40_000 + 5 * at) * factor);
        let file =
            write(folder.path(), "meter.csv", &format!("time,device,kwh\n{}", String::from_iter((0..33).map(row))));
        millpond(&node, &format!("import {}{more}", file.display()))
    };
    let used = || total(&node, day, "device_id=meter&metric=kwh&aggregate=increase");
    assert_eq!(import(10, "").0, Some(0));
    let (code, _, said) = import(1, "");
    assert!(code == Some(65) && said.contains("meter.csv:2: `kwh` of meter") && said.contains("--replace"), "{said}");
    assert_eq!(used(), 1600.0);

    let (code, shown, said) = import(1, " --replace");
    assert!(code == Some(0) && shown.contains("33 values replaced"), "{shown}{said}");
    assert_eq!(used(), 160.0);
    for factor in [1, 10] {
        assert!(import(factor, "").1.contains(" 0 stored, 33 repeated"));
    }
    let undo = shown.split('`').nth(1).and_then(|command| command.strip_prefix("millpond ")).expect("a command");
    succeeds(&node, undo);
    assert_eq!(used(), 1600.0);
}

#[test]
fn an_import_that_does_not_fit_says_so_and_never_costs_recent_events() {
    let folder = folder();
    let day = midnight();
    let node = lone_node(folder.path(), "[retention.raw]\nmax_bytes = 1_100_000\nfloor_bytes = 65_536\n");
    send_day(&node, "press", day, |at| at);
    let row = |at: i64| format!("{},logger,{}\n", day - 1500 * DAY + at * MINUTE, noise(at));
    let file =
        write(folder.path(), "old.csv", &format!("time,device,note\n{}", String::from_iter((0..60_000).map(row))));
    let (code, _, said) = millpond(&node, &format!("import {}", file.display()));
    assert!(code == Some(65) && said.contains("retention.raw.max_bytes"), "{said}");
    assert_eq!(node.get("/v1/journal")["classes"]["raw"]["events"], 1440);
    succeeds(&node, &format!("import {} --force", file.display()));
    // Retention is applied with a commit.
    node.wait_for("the import to be deleted", |node| {
        assert_eq!(node.post("/v1/telemetry", "application/json", r#"{"device":"oven","heat":1}"#), Some(200));
        (node.get("/v1/journal")["classes"]["raw"]["dropped_events"].as_u64() > Some(0)).then_some(())
    });
    assert_eq!(query(&node, day, "device_id=press&metric=load")["points"].as_array().map(Vec::len), Some(1440));
}

#[test]
fn only_operators_correct_and_only_in_their_places() {
    let folder = folder();
    let day = midnight();
    let (anna, of_anna) = user("anna", "admin");
    let (vera, of_vera) = user("vera", "viewer");
    let (olaf, of_olaf) = user("olaf", "operator");
    let plant = "[[plant.places]]\nname = 'line'\n[[plant.machines]]\nname = 'press'\nplace = 'line'\n[[plant.machines]]\nname = 'oven'";
    let config =
        write(folder.path(), "edge.toml", &format!("{of_anna}\n{of_vera}\n{of_olaf}\nplaces = ['line']\n{plant}"));
    let node = Node::start(&folder.path().join("data"), Some(&config), &["http.anonymous=false"]);
    let void = |device: &str| format!("void {device} load {}", range(day, 0, HOUR));
    let is_refused = |words: &str, token: &str| millpond(&node, &format!("{words} --token {token}")).2.contains("MP02");
    let of_oven = correct(&node, &format!("{} --token {anna}", void("oven")));
    let of_press = correct(&node, &format!("{} --token {olaf}", void("press")));
    assert!(is_refused(&format!("correct {} --reason x", void("press")), &vera));
    assert!(is_refused(&format!("correct {} --reason x", void("oven")), &olaf));
    assert!(is_refused(&format!("correct undo {of_oven}"), &olaf));
    assert!(is_refused(&format!("correct undo {of_press}"), &vera));
    let listed = succeeds(&node, &format!("correct list --token {olaf}"));
    assert!(listed.contains(&of_press) && listed.contains("olaf") && !listed.contains(&of_oven), "{listed}");
    succeeds(&node, &format!("correct undo {of_press} --token {olaf}"));
}

#[test]
fn each_node_has_a_correction_also_without_the_node_that_has_made_it() {
    let folder = folder();
    let day = midnight();
    let (_places, [north, south, west]) = three(&write(folder.path(), "edge.toml", ""), &["site.ack=site"]);
    has_members(&north, 3);
    send_day(&south, "prss", day, |at| at);
    correct_loads(&north, "prss", day);
    succeeds(&north, "device rename prss press");
    north.kill();
    for node in [&south, &west] {
        node.wait_for("the corrected sum", |node| (load(node, day, "press") == CORRECTED).then_some(()));
    }
}

#[test]
fn the_cloud_applies_a_correction_to_the_events_of_its_site_also_in_the_archive() {
    let folder = folder();
    let day = midnight();
    let config = write(folder.path(), "edge.toml", "");
    let cloud_data = folder.path().join("cloud");
    let above = cloud(&cloud_data, &config, &["site.listen=127.0.0.1:0", "cloud.archive_every=1s"]);
    let (mill, north) = Place::found("mill", "north", &config, &[]);
    let (forge, east) = Place::found("forge", "east", &config, &[]);
    for (place, node) in [(&mill, &north), (&forge, &east)] {
        connect(std::slice::from_ref(place), &above, &cloud_data);
        send_day(node, "press", day, |at| at);
    }
    let [voided, ..] = correct_loads(&north, "press", day);
    let has =
        |devices: &str, sum: f64| above.wait_for(devices, |above| (load(above, day, devices) == sum).then_some(()));
    has("press*", CORRECTED + SENT);
    above.wait_for("the archive", |above| (above.metric("millpond_lake_rows") == 2880.0).then_some(()));
    assert_eq!([load(&above, day, "press*"), load(&above, day, "press&site=mill")], [CORRECTED + SENT, CORRECTED]);
    let (status, refusal) =
        above.respond(&format!("/v1/query?device_id=press&metric=load&start={day}&end={}", day + HOUR));
    assert!(status == 400 && refusal.contains("several sites have `press`"), "{status} {refusal}");
    assert!(
        millpond(&above, &format!("correct void press load {} --reason x", range(day, 0, 1))).2.contains("at its site")
    );

    succeeds(&north, "device rename press stamper");
    has("stamper", CORRECTED);
    assert_eq!([load(&above, day, "press"), load(&above, day, "*")], [SENT, CORRECTED + SENT]);
    if cfg!(feature = "sql") {
        let sum = |table: &str, device: &str| {
            let sql = format!(
                "SELECT sum(value) AS s FROM {table} WHERE device = '{device}' AND metric = 'load' AND quality = 'good'"
            );
            let url = format!("http://{}", above.http);
            let row = crate::support::run(Command::new(MILLPOND).args(["sql", &sql, "--url", &url, "--json"]));
            serde_json::from_str::<Value>(&row).expect("JSON")["s"].as_f64()
        };
        assert_eq!([sum("readings", "stamper"), sum("readings", "press")], [Some(CORRECTED), Some(SENT)]);
        assert_eq!(sum("readings_as_sent", "press"), Some(2.0 * SENT));
    }
    succeeds(&north, &format!("correct undo {voided}"));
    has("stamper", CORRECTED + 20.0);

    assert_eq!(north.post("/v1/telemetry", "application/json", r#"{"device":"press","load":0}"#), Some(200));
    let has_successor =
        |above: &Node| above.get("/v1/query?device_id=press&metric=load&site=mill")["points"][0][1] == 0.0;
    above.wait_for("the next press", |above| has_successor(above).then_some(()));
    assert!(millpond(&above, "device forget stamper").2.contains("another device has events"));
    assert!(millpond(&above, "device forget press").2.contains("several sites have `press`"));
    succeeds(&above, "device forget press --site mill");
    assert_eq!(load(&above, day, "*"), SENT);
    assert_eq!(above.get("/v1/corrections")["corrections"], json!([]));
}
