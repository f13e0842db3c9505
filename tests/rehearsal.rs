//! A user's own traffic and assertions in the simulation.

use std::{
    path::Path,
    process::{Command, Output},
};

use crate::support::{MILLPOND, Node, folder, run, write};

/// 2026-11-17T06:00:00Z, in seconds.
const TUESDAY: i64 = 1_794_895_200;
const GUIDE: &str = include_str!("../docs/guides/bad-day.md");

/// Two motors send every five seconds. The first is overloaded once.
fn readings(seconds: i64) -> Vec<(i64, &'static str, f64)> {
    let at = |second: i64| {
        let load = if (20..30).contains(&second) { 95.5 } else { 40.5 };
        [(TUESDAY + second, "motor-1", load), (TUESDAY + second, "motor-2", 30.25)]
    };
    (0..seconds).step_by(5).flat_map(at).collect()
}

fn lines(readings: &[(i64, &str, f64)]) -> String {
    let line =
        |(second, device, load): &(i64, &str, f64)| format!(r#"{{"device":"{device}","ts":{second},"load":{load}}}"#);
    readings.iter().map(line).collect::<Vec<_>>().join("\n")
}

/// The blocks of the guide in one language.
fn blocks(language: &str) -> Vec<String> {
    let begins = format!("```{language}\n");
    GUIDE.split(&begins).skip(1).map(|rest| rest.split("```").next().expect("a block").to_owned()).collect()
}

fn sim(folder: &Path, args: &[&str]) -> Output {
    Command::new(MILLPOND).arg("sim").args(args).current_dir(folder).output().expect("millpond runs")
}

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&[&*output.stdout, &*output.stderr].concat()).into_owned()
}

fn scenario(fleet: &str, alarms: u32) -> String {
    let rule = r#"{ name = "overload", when = { type = "threshold", metric = "load", op = ">", value = 90.0 } }"#;
    format!(
        r#"name = "unit"
about = "The rule fires once."
settle = "10s"
node = [{{ name = "edge", config = {{ rules = [{rule}] }} }}]

[[fleet]]
{fleet}

[[assert]]
alerts = {{ rule = "overload", device = "motor-1", count = {alarms} }}

[[assert]]
get = "/v1/query?device_id=motor-1&metric=load&start={{start}}&end={{end}}"
pick = "/points/4"
equals = [{}, 95.5]
"#,
        1000 * (TUESDAY + 20)
    )
}

#[test]
fn json_lines_a_table_and_an_export_are_the_same_recording() {
    let (folder, readings) = (folder(), readings(40));
    let node = Node::start(&folder.path().join("data"), None, &[]);
    assert_eq!(node.post("/v1/telemetry", "application/x-ndjson", &lines(&readings)), Some(200));
    let url = format!("http://{}", node.http);
    let export =
        Command::new(MILLPOND).args(["export", "load", "--start", "2026-11-17T00:00:00Z", "--url", &url]).output();
    std::fs::write(folder.path().join("day.parquet"), export.expect("it runs").stdout).expect("a file");
    write(folder.path(), "day.jsonl", &lines(&readings));
    let row = |(second, device, load): &(i64, &str, f64)| {
        format!("17.11.2026 07:00:{:02};{device};{}\n", second - TUESDAY, load.to_string().replace('.', ","))
    };
    write(folder.path(), "day.csv", &format!("Time;Device;load\n{}", readings.iter().map(row).collect::<String>()));
    let fleets = [
        r#"recording = "day.jsonl""#,
        r#"recording = "day.parquet""#,
        "recording = \"day.csv\"\nread_as = [\"--time-zone\", \"Europe/Berlin\"]",
    ];
    let last_lines = fleets.map(|fleet| {
        write(folder.path(), "unit.toml", &scenario(fleet, 1));
        let output = sim(folder.path(), &["run", "unit.toml", "--seed", "1"]);
        assert!(output.status.success() && said(&output).contains("✓ assertions_hold"), "{}", said(&output));
        String::from_utf8_lossy(&output.stdout).lines().last().map(str::to_owned)
    });
    assert!(last_lines.iter().all(|line| *line == last_lines[0]), "{last_lines:?}");
}

#[test]
fn a_failed_assertion_shows_its_question_and_both_answers_and_is_replayed() {
    let folder = folder();
    write(folder.path(), "day.jsonl", &lines(&readings(40)));
    write(folder.path(), "unit.toml", &scenario(r#"recording = "day.jsonl""#, 2));
    let output = sim(folder.path(), &["run", "unit.toml", "--seed", "1"]);
    assert_eq!(output.status.code(), Some(1));
    for words in ["asked     GET /v1/alerts/journal?rule=overload&device=motor-1", "answered  1\n", "expected  2\n"] {
        assert!(said(&output).contains(words), "{}", said(&output));
    }
    assert!(said(&sim(folder.path(), &["replay", "millpond-sim-unit-1.toml"])).contains("the same run as in"));
}

#[test]
fn a_capture_has_the_restarts_of_its_node_and_none_of_its_secrets() {
    let folder = folder();
    let secrets = "[[webhooks]]\nname = \"people\"\nurl = \"http://127.0.0.1:9/hush\"\ntoken = \"hush\"\n";
    let (data, config) = (folder.path().join("data"), write(folder.path(), "edge.toml", secrets));
    let send = |node: &Node| node.post("/v1/telemetry", "application/json", r#"{"device":"motor-1","load":1}"#);
    let node = Node::start(&data, Some(&config), &[]);
    assert_eq!(send(&node), Some(200));
    node.kill();
    let node = Node::start(&data, Some(&config), &[]);
    assert_eq!(send(&node), Some(200));
    let stopped = node.get("/v1/journal/restarts")["restarts"][0]["after"].as_i64().expect("a restart");
    let start = millpond_core::time::Timestamp::from_millis(stopped - 5000).to_string();
    let output = sim(folder.path(), &["capture", "day", "--start", &start, "--url", &format!("http://{}", node.http)]);
    assert!(said(&output).contains("2 events, 1 outage"), "{}", said(&output));
    let read = |name: &str| std::fs::read_to_string(folder.path().join("day").join(name)).expect("a file");
    assert!(read("scenario.toml").contains("kind = \"power_loss\""));
    assert!(read("node.toml").contains("people") && !read("node.toml").contains("hush"));
    let output = sim(folder.path(), &["run", "day/scenario.toml", "--seed", "1", "--set", "settle=20s"]);
    assert!(output.status.success(), "{}", said(&output));
}

#[test]
fn a_node_shows_its_actors() {
    let folder = folder();
    let node = Node::start(&folder.path().join("data"), None, &[]);
    let tree = run(Command::new(MILLPOND).args(["actors", "--url", &format!("http://{}", node.http)]));
    for name in ["mesh", "root", "· journal", "· · shard 0", "· notifier"] {
        assert!(tree.lines().any(|line| line.starts_with(name)), "{tree}");
    }
}

#[test]
#[ignore = "needs optimized code"]
fn the_guide_leads_from_a_real_day_to_a_failing_seed_its_cause_and_a_green_search() {
    let folder = folder();
    let config = write(folder.path(), "edge.toml", &blocks("toml")[0]);
    let node = Node::start(&folder.path().join("data"), Some(&config), &[]);
    assert_eq!(node.post("/v1/telemetry", "application/x-ndjson", &lines(&readings(600))), Some(200));
    let programs = Path::new(MILLPOND).parent().expect("a folder").display();
    let follow = |step: &String| {
        let step = step.replace("sim capture tuesday", &format!("sim capture tuesday --url http://{}", node.http));
        let script = format!("PATH='{programs}':$PATH\n{step}");
        let output = Command::new("sh").args(["-ec", &script]).current_dir(folder.path()).output().expect("sh runs");
        assert!(output.status.success(), "{step}\n{}", said(&output));
        said(&output)
    };
    let outputs = Vec::from_iter(blocks("sh").iter().map(follow));
    let expected =
        ["240 events", "✓ assertions_hold", "count, as without faults", "faults: silence 1\n", "", "runs=3 broken=0"];
    assert_eq!(outputs.len(), expected.len());
    for (output, words) in outputs.iter().zip(expected) {
        assert!(output.contains(words), "no `{words}` in {output}");
    }
}
