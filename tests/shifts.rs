//! Stored shifts in real nodes: edits, revisions, retention, entries of operators, and the cloud.

use std::{path::Path, process::Command};

use serde_json::{Value, json};

use crate::{
    cloud::{cloud, connect, trust},
    corrections::{
        DAY, HOUR, LITTLE_SPACE, MINUTE, PRESS, correct, crowd_out, lone_node, midnight, send_day, succeeds,
    },
    support::{
        MILLPOND, Node, arguments_as, folder,
        site::{Place, has_members, three},
        write,
    },
};

pub fn report(node: &Node, day: i64, more: &str) -> Value {
    node.get(&format!("/v1/plant/report?start={day}&end={}{more}", day + DAY))
}

pub fn stored(node: &Node, day: i64) -> Value {
    node.wait_for("the stored shift", |node| Some(report(node, day, "")).filter(|report| report["is_stored"] == true))
}

fn figures<const N: usize>(report: &Value, names: [&str; N]) -> [Option<f64>; N] {
    names.map(|name| report["rows"][0][name].as_f64())
}

pub fn apply(node: &Node, folder: &Path, text: &str) {
    succeeds(node, &format!("config apply {}", write(folder, "plant.toml", text).display()));
}

pub fn post(node: &Node, path: &str, body: &Value) {
    assert_eq!(node.post(path, "application/json", &body.to_string()), Some(200), "{path}");
}

/// The press makes a piece in each of these minutes, unless it is jammed.
fn send(node: &Node, day: i64, minutes: impl Iterator<Item = i64>, jammed: std::ops::Range<i64>) {
    let event = |at: i64| {
        let parts = 5000 + at - (at.min(jammed.end) - jammed.start).max(0);
        let state = if jammed.contains(&at) { "jam" } else { "running" };
        json!({ "device": "press", "ts": day + at * MINUTE, "state": state, "parts": parts })
    };
    post(node, "/v1/telemetry", &minutes.map(event).collect());
}

#[test]
fn an_edit_changes_a_finished_shift_only_when_it_is_backdated() {
    let folder = folder();
    let day = midnight();
    let node = lone_node(folder.path(), "");
    apply(&node, folder.path(), PRESS);
    send_day(&node, "press", day, |at| at);
    let first = stored(&node, day);
    apply(&node, folder.path(), &PRESS.replace("'1m'", "'30s'").replace("14:00", "15:00"));
    assert_eq!(report(&node, day, ""), first);

    let from = millpond_core::time::Timestamp::from_millis(day);
    apply(&node, folder.path(), &format!("{}from = '{from}'", PRESS.replace("'1m'", "'30s'")));
    let at_once = report(&node, day, "");
    assert_eq!(figures(&at_once, ["pieces", "oee"]), [Some(480.0), Some(0.5)]);
    let revised = stored(&node, day);
    assert_eq!((&revised["rows"], &revised["revision"]), (&at_once["rows"], &json!(1)));
    let revision = &revised["revisions"][0];
    assert_eq!(
        (&revision["oee_before"], &revision["reason"]),
        (&json!(1.0), &json!("the model was edited for the past"))
    );
    node.terminate();
    assert_eq!(report(&lone_node(folder.path(), ""), day, ""), revised);
}

#[test]
fn late_events_and_corrections_revise_a_shift_at_all_nodes() {
    let folder = folder();
    let day = midnight();
    let (_places, nodes) = three(&write(folder.path(), "edge.toml", PRESS), &[]);
    nodes.iter().for_each(|node| has_members(node, 3));
    send(&nodes[0], day, (0..2000).filter(|at| !(600..660).contains(at)), 600..660);
    assert_eq!(figures(&stored(&nodes[1], day), ["fault_s"]), [Some(0.0)]);

    send(&nodes[2], day, 600..660, 600..660);
    assert_eq!(figures(&report(&nodes[2], day, ""), ["fault_s", "oee"]), [Some(3600.0), Some(0.875)]);
    stored(&nodes[2], day);
    correct(&nodes[0], &format!("add press parts -60 --at {}", day + 12 * HOUR));
    let revised = stored(&nodes[0], day);
    let reasons = [0, 1].map(|at| revised["revisions"][at]["reason"].as_str());
    assert_eq!(reasons, [Some("readings were corrected"), Some("events arrived late")]);
    assert_eq!((&revised["rows"][0]["oee"], &revised["stops"][0]["seconds"]), (&json!(0.75), &json!(3600.0)));
    for node in &nodes {
        node.wait_for("the revision", |node| (report(node, day, "") == revised).then_some(()));
    }
}

#[test]
fn a_shift_outlives_its_events_and_follows_a_rename() {
    let folder = folder();
    let day = midnight() - 200 * DAY;
    let node = lone_node(folder.path(), LITTLE_SPACE);
    apply(&node, folder.path(), PRESS);
    send(&node, day, 0..2000, 610..615);
    let first = stored(&node, day);
    crowd_out(&node, day, "parts");
    assert_eq!(report(&node, day, ""), first);

    succeeds(&node, "device rename press stamper");
    let renamed = PRESS.replace("'press'", "'stamper'").replace("'1m'", "'30s'");
    succeeds(&node, &format!("config apply --prune {}", write(folder.path(), "plant.toml", &renamed).display()));
    let after = stored(&node, day);
    assert_eq!((&after["rows"][1]["name"], &after["rows"][2]), (&json!("stamper"), &Value::Null));
    assert_eq!(figures(&after, ["pieces", "fault_s", "oee"]), figures(&first, ["pieces", "fault_s", "oee"]));
}

#[test]
fn what_an_operator_enters_counts_in_a_stored_shift() {
    let folder = folder();
    let day = midnight();
    let more =
        "cycles = { cup = '1m', lid = '30s' }\n[[plant.reasons]]\nname = 'tool'\nlabel = 'Tool change'\nkind = 'setup'";
    let node = lone_node(folder.path(), &format!("{PRESS}{more}"));
    let at = |minute: i64| day + minute * MINUTE;
    send(&node, day, 0..2000, 600..660);
    stored(&node, day);
    post(
        &node,
        "/v1/devices/press/stops",
        &json!({ "start": at(630), "end": at(660), "reason": "Tool change", "part": true }),
    );
    post(&node, "/v1/devices/press/product", &json!({ "product": "cup", "at": at(0) }));
    post(&node, "/v1/devices/press/product", &json!({ "product": "lid", "at": at(660) }));
    for _ in ["sent", "retried"] {
        post(&node, "/v1/devices/press/scrap", &json!({ "pieces": 18, "at": at(700) }));
    }
    for found in [report(&node, day, ""), stored(&node, day)] {
        assert_eq!(figures(&found, ["fault_s", "setup_s", "scrap"]), [Some(1800.0), Some(1800.0), Some(18.0)]);
        assert_eq!(found["rows"][0]["losses"]["good_s"].as_f64().map(f64::round), Some(240.0 * 60.0 + 162.0 * 30.0));
        assert_eq!([0, 1].map(|at| found["stops"][at]["reason"].as_str()), [Some("Tool change"), None]);
    }
    let by_product = report(&node, day, "&by=product");
    let pieces =
        [0, 1].map(|at| (by_product["periods"][at]["label"].as_str(), figures(&by_product["periods"][at], ["pieces"])));
    assert_eq!(pieces, [(Some("cup"), [Some(240.0)]), (Some("lid"), [Some(180.0)])]);
    assert_eq!(figures(&report(&node, day, "&product=lid"), ["quality", "pieces_outside"]), [Some(0.9), Some(600.0)]);
}

#[test]
fn a_stop_over_several_days_is_one_stop_with_one_reason() {
    let folder = folder();
    let day = midnight() - 3 * DAY;
    let node = lone_node(folder.path(), PRESS);
    send(&node, day, 0..6000, 800..3300);
    post(
        &node,
        "/v1/devices/press/stops",
        &json!({ "start": day + 800 * MINUTE, "end": day + 801 * MINUTE, "reason": "Motor" }),
    );
    assert_eq!(stored(&node, day + 2 * DAY)["stops"][0]["reason"], "Motor");
    let all = node.get(&format!("/v1/plant/report?start={day}&end={}", day + 3 * DAY));
    assert_eq!(all["reasons"], json!([{ "reason": "Motor", "is_given": true, "stops": 1, "seconds": 580.0 * 60.0 }]));
    assert_eq!((&all["stops"][0]["end"], &all["stops"][1]), (&json!(day + 3300 * MINUTE), &Value::Null));
    // A range that cuts the shift reads its events.
    let cut = node.get(&format!("/v1/plant/report?start={}&end={}", day + 3250 * MINUTE, day + 3 * DAY));
    assert_eq!((&cut["stops"][0]["reason"], &cut["is_stored"]), (&json!("Motor"), &json!(false)));
}

#[test]
fn the_weeks_of_a_report_have_the_figures_of_their_days() {
    let folder = folder();
    let day = midnight() - 22 * DAY;
    let node = lone_node(folder.path(), PRESS);
    send(&node, day, (0..23 * 1440).step_by(4), 5000..20_000);
    stored(&node, day + 21 * DAY);
    let whole = |by: &str| {
        let mut found = node.get(&format!("/v1/plant/report?start={day}&end={}&by={by}", day + 22 * DAY));
        ["rows", "reasons", "stops", "revision"].map(|key| found[key].take())
    };
    assert_eq!(whole("week"), whole("day"));
    post(&node, "/v1/devices/press/scrap", &json!({ "pieces": 64, "at": day + 14 * DAY + 7 * HOUR }));
    assert_eq!(whole("week"), whole("day"));
    stored(&node, day + 14 * DAY);
    assert_eq!((whole("week"), &whole("week")[0][0]["scrap"]), (whole("day"), &json!(64.0)));
}

#[test]
fn a_report_with_thousands_of_states_keeps_to_the_limit_of_queries() {
    let folder = folder();
    let day = midnight() - 60 * DAY;
    let node = lone_node(folder.path(), &format!("memory.queries_bytes_max = 16_777_216\n{PRESS}"));
    for first in (0..60 * 1440).step_by(7200) {
        let event =
            |at: i64| json!({ "device": "press", "ts": day + at * MINUTE, "state": format!("code {at}"), "parts": at });
        post(&node, "/v1/telemetry", &(first..first + 7200).map(event).collect());
    }
    assert_eq!(stored(&node, day)["rows"][0]["states"].as_object().map(serde_json::Map::len), Some(480));
    for route in ["report", "report.csv"] {
        let url = format!("http://{}/v1/plant/{route}?start={day}", node.http);
        let refusal = crate::support::run(std::process::Command::new("curl").args(["--silent", &url]));
        assert!(refusal.contains("memory.queries_bytes_max"), "{}", &refusal[..200]);
    }
}

#[test]
fn a_cloud_compares_the_shifts_of_its_sites() {
    let folder = folder();
    let day = midnight();
    let cloud_data = folder.path().join("cloud");
    let above = cloud(&cloud_data, &write(folder.path(), "cloud.toml", ""), &["site.listen=127.0.0.1:0"]);
    let config = write(folder.path(), "edge.toml", PRESS);
    let (mill, north) = Place::found("mill", "north", &config, &[]);
    let (forge, east) = Place::found("forge", "east", &config, &[]);
    for (place, node, jammed) in [(&mill, &north, 0..0), (&forge, &east, 600..840)] {
        connect(std::slice::from_ref(place), &above, &cloud_data);
        send(node, day, 0..2000, jammed);
    }
    let has = |expected: &[(&str, f64)]| {
        above.wait_for("the shifts", |above| {
            let found = report(above, day, "&site=*");
            let rows =
                found["rows"].as_array()?.iter().filter_map(|row| Some((row["label"].as_str()?, row["oee"].as_f64()?)));
            rows.eq(expected.iter().copied()).then_some(())
        });
    };
    has(&[("All", 0.75), ("forge", 0.5), ("mill", 1.0)]);
    assert_eq!(report(&above, day, "&site=mill")["rows"], stored(&north, day)["rows"]);
    post(&north, "/v1/devices/press/scrap", &json!({ "pieces": 240, "at": day + 7 * HOUR }));
    has(&[("All", 0.5), ("forge", 0.5), ("mill", 0.5)]);
    succeeds(&above, "device forget press --site mill");
    has(&[("All", 0.5), ("forge", 0.5)]);
    succeeds(&above, "device forget press --site forge");
    has(&[]);
}

#[test]
fn the_shifts_of_a_site_reach_the_cloud_above_its_cell_and_are_forgotten_there() {
    let folder = folder();
    let day = midnight();
    let empty = write(folder.path(), "cloud.toml", "");
    let [cell_data, world_data] = ["eu", "world"].map(|name| folder.path().join(name));
    let [cell, world] = [("eu", &cell_data), ("world", &world_data)].map(|(name, data)| {
        let mut command = Command::new(MILLPOND);
        arguments_as(&mut command, "cloud", data, Some(&empty), &["site.listen=127.0.0.1:0"]);
        command.args(["--name", name]);
        Node::launch(command)
    });
    let certificate = |data: &Path| data.join("identity/site.crt").display().to_string();
    trust(&[&certificate(&cell_data)], &world_data);
    trust(&[&certificate(&world_data), "--uplink", &world.site.expect("it is in a site").to_string()], &cell_data);
    let (mill, north) = Place::found("mill", "north", &write(folder.path(), "edge.toml", PRESS), &[]);
    connect(std::slice::from_ref(&mill), &cell, &cell_data);
    send(&north, day, 0..2000, 600..840);

    let has = |expected: &[(&str, f64)]| {
        world.wait_for("the shifts", |world| {
            let found = report(world, day, "&site=*");
            let rows =
                found["rows"].as_array()?.iter().filter_map(|row| Some((row["label"].as_str()?, row["oee"].as_f64()?)));
            rows.eq(expected.iter().copied()).then_some(())
        });
    };
    has(&[("All", 0.5), ("eu/mill", 0.5)]);
    assert_eq!(report(&world, day, "&site=eu/mill")["rows"], stored(&north, day)["rows"]);
    assert_eq!(figures(&report(&world, day, "&site=eu"), ["oee"]), [Some(0.5)]);
    succeeds(&cell, "device forget press --site mill");
    has(&[]);
}

/// The status and the response.
fn call(node: &Node, method: &str, path: &str, body: &Value) -> (u16, Value) {
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--request", method, "--write-out", "\n%{http_code}"]);
    if !body.is_null() {
        curl.args(["--header", "content-type: application/json", "--data", &body.to_string()]);
    }
    let printed = crate::support::run(curl.arg(format!("http://{}{path}", node.http)));
    let (response, status) = printed.trim_end().rsplit_once('\n').expect("a status");
    (status.parse().expect("a number"), serde_json::from_str(response).expect("JSON"))
}

fn entries(node: &Node, day: i64) -> Vec<Value> {
    let list = node.get(&format!("/v1/plant/entries?start={day}&end={}", day + DAY));
    list["entries"].as_array().expect("a list").clone()
}

fn path_of(entry: &Value) -> String {
    format!(
        "/v1/devices/{}/entries/{}",
        entry["device_id"].as_str().expect("a name"),
        entry["id"].as_str().expect("an id")
    )
}

/// The good pieces and the quantity of an order that a range has.
fn progress(node: &Node, order: &str, range: &str) -> [Option<f64>; 2] {
    let found = node.get(&format!("/v1/plant/orders?order={order}&{range}"));
    ["good", "quantity"].map(|name| found["orders"][0][name].as_f64())
}

#[test]
fn an_entered_order_keeps_its_progress_when_it_is_resumed_days_later() {
    let folder = folder();
    let day = midnight() - 3 * DAY;
    let node = lone_node(folder.path(), PRESS);
    send(&node, day, 0..6000, 0..0);
    stored(&node, day + 3 * DAY);
    for entry in [
        json!({ "order": "A", "product": "cup", "quantity": 1000, "at": day + 400 * MINUTE }),
        json!({ "order": "B", "product": "lid", "at": day + 900 * MINUTE }),
        json!({ "order": "A", "at": day + 4700 * MINUTE }),
        json!({ "order": "", "at": day + 4800 * MINUTE }),
    ] {
        post(&node, "/v1/devices/press/order", &entry);
    }
    post(&node, "/v1/devices/press/scrap", &json!({ "pieces": 20, "reason": "Burr", "at": day + 500 * MINUTE }));
    let last_day = format!("start={}", day + 3 * DAY);
    assert_eq!(progress(&node, "A", &last_day), [Some(580.0), Some(1000.0)]);
    assert_eq!(stored(&node, day)["scrap_reasons"], json!([{ "reason": "Burr", "pieces": 20.0 }]));
    stored(&node, day + 3 * DAY);
    assert_eq!(progress(&node, "A", &last_day), [Some(580.0), Some(1000.0)]);

    let by_order = report(&node, day + 3 * DAY, "&by=order&product=cup");
    let labels = [0, 1].map(|at| by_order["periods"][at]["label"].as_str());
    assert_eq!((labels, figures(&by_order["periods"][1], ["pieces"])), ([Some(""), Some("A")], [Some(100.0)]));
    assert_eq!(figures(&report(&node, day, "&order=A"), ["pieces", "pieces_outside"]), [Some(440.0), Some(60.0)]);

    // Without the interruption it has all pieces between its start and its end.
    let interruption = &entries(&node, day)[0];
    assert_eq!(call(&node, "DELETE", &path_of(interruption), &Value::Null).1["order"], "B");
    assert_eq!(progress(&node, "A", &last_day), [Some(4380.0), Some(1000.0)]);
    assert_eq!(figures(&report(&node, day + DAY, "&product=cup"), ["pieces"]), [Some(480.0)]);
}

#[test]
fn the_order_that_a_machine_sends_has_the_same_progress_in_the_cloud() {
    let folder = folder();
    let day = midnight() - 40 * DAY;
    let cloud_data = folder.path().join("cloud");
    let above = cloud(&cloud_data, &write(folder.path(), "cloud.toml", ""), &["site.listen=127.0.0.1:0"]);
    let config = write(folder.path(), "edge.toml", &format!("{PRESS}order = 'job'\norder_quantity = 'wanted'"));
    let (mill, north) = Place::found("mill", "north", &config, &[]);
    connect(std::slice::from_ref(&mill), &above, &cloud_data);
    let resumed = 38 * 1440 + 400;
    let changes = [(400, 4711, 900), (600, 4712, 50_000), (resumed, 4711, 900), (resumed + 300, 0, 0)];
    let event = |(at, job, wanted): (i64, i64, i64)| json!({ "device": "press", "ts": day + at * MINUTE, "job": job, "wanted": wanted });
    post(&north, "/v1/telemetry", &changes.into_iter().map(event).collect());
    send(&north, day, (0..40 * 1440).step_by(4), 0..0);
    stored(&north, day + 38 * DAY);
    let range = format!("start={}", day + 38 * DAY);
    assert_eq!(progress(&north, "4711", &range), [Some(500.0), Some(900.0)]);
    assert_eq!(north.get("/v1/plant/orders")["orders"], json!([]));
    above.wait_for("the order", |above| {
        let has_site = report(above, day, "&site=*")["rows"][1]["name"] == "mill";
        (has_site && progress(above, "4711", &format!("{range}&site=mill")) == [Some(500.0), Some(900.0)]).then_some(())
    });
}

#[test]
fn mistyped_scrap_of_a_stored_shift_is_corrected_at_another_node() {
    let folder = folder();
    let day = midnight();
    let (_places, nodes) = three(&write(folder.path(), "edge.toml", PRESS), &[]);
    nodes.iter().for_each(|node| has_members(node, 3));
    send(&nodes[0], day, 0..2000, 0..0);
    stored(&nodes[0], day);
    let mistyped = json!({ "pieces": 50_000, "at": day + 7 * HOUR });
    let (_, checked) = call(&nodes[0], "POST", "/v1/devices/press/entries/check", &mistyped);
    let questions = checked["questions"].as_array().expect("a list");
    assert!(questions.iter().any(|of| of["kind"] == "more_than_shift" && of["number"] == 480.0), "{checked}");
    // A program is not asked.
    post(&nodes[0], "/v1/devices/press/scrap", &mistyped);
    assert_eq!(stored(&nodes[0], day)["rows"][0]["approximate"], "there is more scrap than pieces");

    let entry = nodes[1].wait_for("the entry", |node| entries(node, day).pop());
    let (status, changed) =
        call(&nodes[1], "PATCH", &path_of(&entry), &json!({ "pieces": 5, "version": entry["version"] }));
    assert_eq!((status, &changed["pieces"]), (200, &json!(5.0)));
    let outdated = json!({ "pieces": 50, "version": entry["version"] });
    assert_eq!(call(&nodes[1], "PATCH", &path_of(&entry), &outdated).0, 400);
    let (_, moved) = call(&nodes[1], "PATCH", &path_of(&entry), &json!({ "at": day + 8 * HOUR, "reason": "Burr" }));
    for node in &nodes {
        node.wait_for("the change", |node| (entries(node, day) == [moved.clone()]).then_some(()));
        node.wait_for("the revision", |node| (figures(&report(node, day, ""), ["scrap"]) == [Some(5.0)]).then_some(()));
    }
    assert_eq!(call(&nodes[2], "DELETE", &path_of(&moved), &Value::Null).0, 200);
    assert_eq!(figures(&stored(&nodes[2], day), ["oee"]), [Some(1.0)]);
}

#[test]
fn entries_follow_a_rename_and_are_forgotten_with_their_device() {
    let folder = folder();
    let day = midnight();
    let node = lone_node(folder.path(), "");
    apply(&node, folder.path(), PRESS);
    send(&node, day, 0..2000, 0..0);
    post(&node, "/v1/devices/press/order", &json!({ "order": "A", "quantity": 90, "at": day + 400 * MINUTE }));
    post(&node, "/v1/devices/press/scrap", &json!({ "pieces": 400, "at": day + 500 * MINUTE }));
    succeeds(&node, "device rename press stamper");
    let renamed = write(folder.path(), "plant.toml", &PRESS.replace("'press'", "'stamper'"));
    succeeds(&node, &format!("config apply --prune {}", renamed.display()));
    let [scrap, order] = &entries(&node, day)[..] else { panic!("two entries") };
    assert_eq!(call(&node, "PATCH", &path_of(scrap), &json!({ "pieces": 4 })).0, 200);
    assert_eq!(call(&node, "PATCH", &path_of(order), &json!({ "quantity": 9000 })).0, 200);
    assert_eq!(progress(&node, "A", ""), [Some(1595.0), Some(9000.0)]);
    succeeds(&node, "device forget stamper");
    assert_eq!(entries(&node, day), [] as [Value; 0]);
}

#[test]
fn a_report_lists_its_longest_stops_or_all_of_them() {
    let folder = folder();
    let day = midnight() - 3 * DAY;
    let cloud_data = folder.path().join("cloud");
    let above = cloud(&cloud_data, &write(folder.path(), "cloud.toml", ""), &["site.listen=127.0.0.1:0"]);
    let (mill, node) = Place::found("mill", "north", &write(folder.path(), "edge.toml", PRESS), &[]);
    connect(std::slice::from_ref(&mill), &above, &cloud_data);
    // A stop in every other minute, and one of eleven minutes at the beginning.
    let event = |at: i64| {
        let state = if at % 2 == 0 || (360..371).contains(&at) { "jam" } else { "running" };
        json!({ "device": "press", "ts": day + at * MINUTE, "state": state, "parts": 0 })
    };
    post(&node, "/v1/telemetry", &(0..3 * 1440).map(event).collect());
    let stops = |node: &Node, query: &str| {
        let found = node.get(&format!("/v1/plant/report?start={day}&end={}&{query}", day + 3 * DAY));
        found["stops"].as_array().expect("stops").clone()
    };
    let listed = |which: &str| {
        Vec::from_iter(stops(&node, &format!("stops={which}")).iter().map(|stop| stop["seconds"].clone()))
    };
    assert_eq!(listed("newest"), vec![json!(60.0); 500]);
    assert_eq!(listed("longest")[..2], [json!(660.0), json!(60.0)]);
    assert_eq!(listed("all").len(), 3 * 240 - 5);
    assert_eq!(listed("all").last(), Some(&json!(660.0)));

    above.wait_for("the stops", |above| (stops(above, "site=*&stops=all").len() == 3 * 240 - 5).then_some(()));
    for which in ["newest", "longest", "all", "none"] {
        let mut expected = stops(&node, &format!("stops={which}"));
        expected.iter_mut().for_each(|stop| stop["site"] = "mill".into());
        assert_eq!(stops(&above, &format!("site=mill&stops={which}")), expected, "{which}");
    }
    assert_eq!(stops(&above, "site=mill").len(), 0);
}
