//! Energy in the reports and tables of real nodes.

use serde_json::{Value, json};

use crate::{
    cloud::{cloud, connect},
    corrections::{DAY, HOUR, LITTLE_SPACE, MINUTE, PRESS, correct, crowd_out, lone_node, midnight},
    shifts::{apply, post, report, stored},
    support::{Node, folder, site::Place, write},
};

const LINE: &str = r#"
[plant]
shifts = [{ name = "early", hours = "06:00-14:00" }]
places = [{ name = "line", lead = "press" }]
machines = [
    { name = "press", place = "line", state = "state", pieces = "parts", cycle = "1m", energy = "wh", energy_unit = "Wh" },
    { name = "oven", place = "line", energy = "kwh", energy_unit = "kWh" },
    { name = "saw", place = "line", pieces = "parts" },
]
"#;
const FIGURES: [&str; 5] = ["energy_total_kwh", "energy_kwh", "energy_idle_kwh", "energy_outside_kwh", "kwh_per_piece"];
/// The press jams from 10:00 to 11:00. It takes 100 Wh a minute, and 10 Wh while it is jammed. The oven takes 1 kWh.
const OF_PRESS: [f64; 5] = [138.6, 42.6, 0.6, 96.0, 42.6 / 420.0];
const OF_LINE: [f64; 5] = [1578.6, 522.6, 0.6, 1056.0, 522.6 / 420.0];

/// Each day is the same.
fn send(node: &Node, day: i64, minutes: std::ops::Range<i64>) {
    let events = |at: i64| {
        let jammed = 60 * at.div_euclid(1440) + at.rem_euclid(1440).clamp(600, 660) - 600;
        let state = if (600..660).contains(&at.rem_euclid(1440)) { "jam" } else { "running" };
        let ts = day + at * MINUTE;
        let wh = 900_000 + 100 * at - 90 * jammed;
        [
            json!({ "device": "press", "ts": ts, "state": state, "parts": 5000 + at - jammed, "wh": wh }),
            json!({ "device": "oven", "ts": ts, "kwh": 70_000 + at }),
            json!({ "device": "saw", "ts": ts, "parts": 5000 + at }),
        ]
    };
    for some in Vec::from_iter(minutes).chunks(1000) {
        post(node, "/v1/telemetry", &some.iter().copied().flat_map(events).collect());
    }
}

fn row<'a>(period: &'a Value, name: &str) -> &'a Value {
    period["rows"].as_array().expect("rows").iter().find(|row| row["name"] == name).expect("the row")
}

#[track_caller]
fn assert_energy(row: &Value, expected: [f64; 5]) {
    for (name, expected) in FIGURES.into_iter().zip(expected) {
        assert!(row[name].as_f64().is_some_and(|found| (found - expected).abs() < 1e-6), "{name} of {row}");
    }
    assert_eq!(row["energy_approximate"], Value::Null);
}

#[test]
fn a_line_has_the_energy_of_all_its_meters_and_the_pieces_of_its_lead() {
    let folder = folder();
    let day = midnight();
    let cloud_data = folder.path().join("cloud");
    let above = cloud(&cloud_data, &write(folder.path(), "cloud.toml", ""), &["site.listen=127.0.0.1:0"]);
    let (mill, north) = Place::found("mill", "north", &write(folder.path(), "edge.toml", LINE), &[]);
    connect(std::slice::from_ref(&mill), &above, &cloud_data);
    send(&north, day, -10..2000);
    let computed = report(&north, day, "");
    let of_site = stored(&north, day);
    let of_cloud = above.wait_for("the shifts", |above| {
        let of_sites = report(above, day, "&site=*");
        let total = of_sites["rows"][1]["energy_total_kwh"].as_f64()?;
        let has_all = total > OF_LINE[0] - 1.0 && of_sites["rows"][1]["without_meter"] == 1;
        has_all.then(|| report(above, day, "&site=mill"))
    });
    let by_day = report(&north, day, "&by=day");
    for period in [&computed, &of_site, &of_cloud, &by_day["periods"][0]] {
        assert_energy(row(period, "press"), OF_PRESS);
        assert_energy(row(period, "line"), OF_LINE);
        assert_eq!(row(period, "line")["without_meter"], 1);
        assert_eq!(row(period, "line")["oee"], 0.875);
        assert_eq!(row(period, "saw")["energy_total_kwh"], Value::Null);
    }
    assert_energy(row(&report(&above, day, "&site=*"), "mill"), OF_LINE);
    assert_eq!(row(&of_site["periods"][0], "oven")["energy_total_kwh"], 480.0);

    correct(&north, &format!("add oven kwh 20 --at {}", day + 20 * HOUR));
    let revised = stored(&north, day);
    assert_eq!(row(&revised, "oven")["energy_outside_kwh"], 980.0);
    assert_eq!(revised["revision"], 1);
}

#[test]
fn a_main_meter_stands_for_its_line() {
    let folder = folder();
    let day = midnight();
    let cloud_data = folder.path().join("cloud");
    let above = cloud(&cloud_data, &write(folder.path(), "cloud.toml", ""), &["site.listen=127.0.0.1:0"]);
    let config = LINE.replace("lead =", "main_meter = 'oven', lead =");
    let (mill, north) = Place::found("mill", "north", &write(folder.path(), "edge.toml", &config), &[]);
    connect(std::slice::from_ref(&mill), &above, &cloud_data);
    send(&north, day, -10..2000);
    let of_site = stored(&north, day);
    let of_cloud = above.wait_for("the shifts", |above| {
        let has_all = report(above, day, "&site=*")["rows"][1]["kwh_per_piece"].is_number();
        has_all.then(|| report(above, day, "&site=mill"))
    });
    for found in [&of_site, &of_cloud] {
        for place in [row(found, ""), row(found, "line")] {
            assert_eq!(place["energy_total_kwh"], 1440.0);
            assert_eq!(place["kwh_per_piece"], 480.0 / 420.0);
            assert_eq!(place["without_meter"], Value::Null);
        }
        assert_energy(row(found, "press"), OF_PRESS);
    }
    assert_energy(row(&report(&north, day, "&place=press"), "press"), OF_PRESS);
}

#[test]
fn late_readings_of_a_meter_revise_its_shifts_at_each_node() {
    let folder = folder();
    let day = midnight();
    let config = write(folder.path(), "edge.toml", LINE);
    let (mill, north) = Place::found("mill", "north", &config, &[]);
    let second = Place::join(&mill, "south");
    let south = second.start(&config, &[]);
    send(&north, day, -10..500);
    send(&north, day, 900..2000);
    assert!(row(&stored(&north, day), "line")["energy_approximate"].is_string());
    send(&south, day, 500..900);
    for node in [&north, &south] {
        let revised = node.wait_for("the revision", |node| {
            let found = stored(node, day);
            let is_exact = |name: &str| row(&found, name)["energy_approximate"].is_null();
            (is_exact("press") && is_exact("oven") && row(&found, "press")["pieces"] == 420.0).then_some(found)
        });
        assert_energy(row(&revised, "line"), OF_LINE);
    }
    north.terminate();
    assert_energy(row(&stored(&south, day), "line"), OF_LINE);
}

#[test]
fn the_energy_of_a_day_outlives_its_readings() {
    let folder = folder();
    let day = midnight() - 200 * DAY;
    let node = lone_node(folder.path(), LITTLE_SPACE);
    apply(&node, folder.path(), LINE);
    send(&node, day, -10..2000);
    stored(&node, day);
    crowd_out(&node, day, "wh");
    for by in ["", "&by=day"] {
        assert_energy(row(&report(&node, day, by), "line"), OF_LINE);
    }
}

#[test]
fn weeks_and_months_have_the_energy_of_days_without_shifts() {
    let folder = folder();
    let first = midnight() - 14 * DAY;
    let node = lone_node(folder.path(), &LINE.replace("hours =", "days = ['mon'], hours ="));
    send(&node, first, -10..14 * 1440 + 600);
    for by in ["day", "week", "month"] {
        let path = format!("/v1/plant/report?start={first}&end={}&by={by}", first + 14 * DAY);
        let found = node.wait_for("the stored days", |node| Some(node.get(&path)).filter(|of| of["is_stored"] == true));
        let of_oven = |period: &Value| row(period, "oven")["energy_total_kwh"].as_f64().expect("a number");
        let of_periods: f64 = found["periods"].as_array().expect("periods").iter().map(of_oven).sum();
        assert_eq!(of_oven(&found), 14.0 * 1440.0, "by {by}");
        assert_eq!(of_periods, 14.0 * 1440.0, "by {by}");
    }
}

#[test]
fn shifts_from_before_a_meter_was_declared_are_said_to_be_missing() {
    let folder = folder();
    let day = midnight() - DAY;
    let node = lone_node(folder.path(), "");
    apply(&node, folder.path(), PRESS);
    send(&node, day, -10..3400);
    stored(&node, day);
    let from = millpond_core::time::Timestamp::from_millis(day + DAY);
    apply(&node, folder.path(), &format!("{PRESS}energy = 'wh'\nenergy_unit = 'Wh'\nfrom = '{from}'"));
    let found = node.get(&format!("/v1/plant/report?start={day}&end={}", day + 2 * DAY));
    assert_eq!(found["rows"][0]["energy_approximate"], "50 % of the time has no readings of a meter");
}
