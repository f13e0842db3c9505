//! Sites that deliver to a cloud: real processes, set up with the commands that an operator uses.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    path::Path,
    process::{Command, Output},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use serde_json::Value;

use crate::support::{
    MILLPOND, Node, arguments_as, folder, post,
    relay::Relay,
    run,
    site::{Place, has_members},
    write,
};

const EDGE: &str = r#"
[[windows]]
name = "ten"
size = "10s"
idle_after = "1s"
"#;

/// Starts a cloud node.
pub fn cloud(data: &Path, config: &Path, set: &[&str]) -> Node {
    let mut command = Command::new(MILLPOND);
    arguments_as(&mut command, "cloud", data, Some(config), set);
    Node::launch(command)
}

pub fn trust(args: &[&str], data: &Path) -> Output {
    let mut command = Command::new(MILLPOND);
    let said = command.args(["site", "trust"]).args(args).arg("--data").arg(data).output().expect("it runs");
    assert!(said.status.success(), "{}", String::from_utf8_lossy(&said.stderr));
    said
}

/// Makes the nodes of one site deliver to a cloud.
pub fn connect(places: &[Place], cloud: &Node, cloud_data: &Path) {
    let certificate = |data: &Path| data.join("identity/site.crt").display().to_string();
    let uplink = cloud.site.expect("it is in a site").to_string();
    trust(&[&certificate(&places[0].data())], cloud_data);
    for place in places {
        trust(&[&certificate(cloud_data), "--uplink", &uplink], &place.data());
    }
}

fn events(device: &str, from: i64, many: i64) -> String {
    let line = |n: i64| {
        format!(r#"{{"device":"{device}","ts":{},"seq":{n},"temperature":{n}}}"#, 1_760_000_000_000 + n * 1000)
    };
    (from..from + many).map(line).collect::<Vec<_>>().join("\n")
}

/// The rows of a site's ledger, if there are any.
fn ledger(cloud: &Node, site: &str) -> Vec<Value> {
    let sites = cloud.get("/v1/cloud/sites");
    if !sites["sites"]
        .as_array()
        .is_some_and(|sites| sites.iter().any(|known| known["site"] == site && known["nodes"].as_u64() > Some(0)))
    {
        return Vec::new();
    }
    cloud.get(&format!("/v1/cloud/sites/{site}/ledger"))["rows"].as_array().cloned().unwrap_or_default()
}

fn is_closed(rows: &[Value], nodes: usize) -> bool {
    rows.len() == nodes && rows.iter().all(|row| row["closed"] == true && row["records"].as_u64() > Some(0))
}

#[test]
fn what_a_site_acknowledged_arrives_in_the_cloud() {
    let folder = folder();
    let config = write(folder.path(), "edge.toml", EDGE);
    let cloud_data = folder.path().join("cloud");
    let set = ["site.listen=127.0.0.1:0"];
    let above = cloud(&cloud_data, &config, &set);
    let door = above.site.expect("it is in a site").to_string();
    let (mill, north) = Place::found("mill", "north", &config, &[]);
    assert_eq!(north.post("/v1/telemetry", "application/x-ndjson", &events("press-1", 1, 500)), Some(200));
    connect(std::slice::from_ref(&mill), &above, &cloud_data);
    above.wait_for("the mill's records", |above| is_closed(&ledger(above, "mill"), 1).then_some(()));
    // New events arrive at once.
    assert_eq!(north.post("/v1/telemetry", "application/x-ndjson", &events("press-1", 501, 100)), Some(200));
    above.wait_for("the newest value", |above| {
        let path = "/v1/query?device_id=press-1&metric=temperature&start=1760000000000&end=1760001000000&site=mill";
        (above.get(path)["points"].as_array().map_or(0, Vec::len) == 600).then_some(())
    });
    above.wait_for("the mill's panes", |above| {
        let panes = above.get("/v1/windows/ten?site=mill")["panes"].as_array().map_or(0, Vec::len);
        (panes >= 50).then_some(())
    });
    // After a kill and a restart, it resumes from its disk.
    above.kill();
    assert_eq!(north.post("/v1/telemetry", "application/x-ndjson", &events("press-1", 601, 100)), Some(200));
    let listen = format!("site.listen={door}");
    let above = cloud(&cloud_data, &config, &[&listen]);
    above.wait_for("everything", |above| {
        let rows = ledger(above, "mill");
        (is_closed(&rows, 1) && rows[0]["missing"] == 0).then_some(())
    });
    let device = serde_json::json!({ "device_id": "press-1", "type": null, "last_time": 1_760_000_600_000_i64, "tenant": "default", "sites": ["mill"] });
    assert_eq!(above.get("/v1/devices")["devices"], serde_json::json!([device]));
    assert_eq!(above.get("/v1/devices/press-1"), device);
    let as_prometheus = |path: &str| above.get(&format!("/prometheus/api/v1/{path}"))["data"].clone();
    assert_eq!(as_prometheus("label/device/values"), serde_json::json!(["press-1"]));
    assert_eq!(as_prometheus("label/__name__/values"), serde_json::json!(["temperature"]));
    above.wait_for("the newest value in a chart", |_| {
        let newest = as_prometheus("query?query=temperature%7Bdevice%3D~%22press-.*%22%7D&time=1760000701");
        (newest["result"][0]["value"][1] == "700").then_some(())
    });
    // Events sent to the cloud node itself belong only to the default tenant.
    assert_eq!(above.post("/v1/telemetry", "application/x-ndjson", &events("own-1", 1, 5)), Some(200));
    let values_of = |tenant: &str| {
        let range = "start=1760000000000&end=1760001000000";
        let path = format!("/v1/query?device_id=own-1&metric=temperature&{range}&tenant={tenant}");
        above.get(&path)["points"].as_array().map_or(0, Vec::len)
    };
    assert_eq!((values_of("default"), values_of("acme")), (5, 0));
    assert_eq!(above.get("/v1/devices?tenant=acme")["devices"], serde_json::json!([]));
    let left = north.wait_for("an empty uplink", |north| {
        let uplinks = north.get("/v1/uplinks");
        (uplinks["uplinks"][0]["left"] == serde_json::json!({ "results": 0, "raw": 0 })).then_some(uplinks)
    });
    assert_eq!(left["uplinks"][0]["cloud"], "cloud");
    // The restarted node has reset the connection that it does not know, so the site did not wait for a timeout.
    let why = left["uplinks"][0]["why"].as_str().expect("the reason why it was disconnected");
    assert!(!why.is_empty() && !why.contains("in time"), "{why}");
    [north, above].into_iter().for_each(Node::terminate);
}

#[test]
fn both_nodes_of_a_cloud_list_the_panes_of_a_site_alike() {
    let folder = folder();
    let plain = write(folder.path(), "cloud.toml", "");
    let first_data = folder.path().join("cloud");
    let first = cloud(&first_data, &plain, &["site.listen=127.0.0.1:0", "node.name=first"]);
    let token = run(Command::new(MILLPOND).args(["node", "invite", "--data"]).arg(&first_data));
    let place = Place::join_with(token.trim(), "second");
    let start_second = || cloud(&place.data(), &plain, &["site.listen=127.0.0.1:0", "node.name=second"]);
    let second = start_second();
    has_members(&first, 2);

    let (mill, north) = Place::found("mill", "north", &write(folder.path(), "edge.toml", EDGE), &[]);
    assert_eq!(north.post("/v1/telemetry", "application/x-ndjson", &events("press-1", 0, 50)), Some(200));
    connect(std::slice::from_ref(&mill), &first, &first_data);
    let panes = |node: &Node| {
        let listed = node.try_get("/v1/windows/ten?site=mill")?;
        listed["panes"].as_array().filter(|panes| panes.len() == 5).cloned()
    };
    let expected = north.wait_for("the panes", |node| {
        node.get("/v1/windows/ten")["panes"].as_array().filter(|panes| panes.len() == 5).cloned()
    });
    let at_first = first.wait_for("the mill's panes", panes);
    assert_eq!(at_first[0]["metrics"], expected[0]["metrics"]);
    assert_eq!(second.wait_for("the mill's panes", panes), at_first);

    // The second node has them by itself, also after a restart.
    let windows = place.data().join("sites/mill/windows");
    second.wait_for("the definitions of the windows", |_| windows.exists().then_some(()));
    let query = "/v1/query?device_id=press-1&metric=temperature&start=1760000000000&end=1760001000000&site=mill";
    second.wait_for("the copies", |node| (node.try_get(query)?["points"].as_array()?.len() == 50).then_some(()));
    north.terminate();
    first.terminate();
    assert_eq!(second.wait_for("the mill's panes", panes), at_first);
    let sites = second.get("/v1/cloud/sites");
    assert_eq!(sites["warnings"][0]["node"], "first", "{sites}");
    second.terminate();
    assert_eq!(start_second().wait_for("the mill's panes", panes), at_first);
}

/// A site of two nodes, which reach the cloud over one line.
struct Plant {
    name: &'static str,
    places: [Place; 2],
    nodes: Vec<Option<Node>>,
    line: Relay,
}

impl Plant {
    fn found(name: &'static str, config: &Path, cloud: (&Path, SocketAddr)) -> Plant {
        let (first, north) = Place::found(name, "north", config, &[]);
        let second = Place::join(&first, "south");
        let south = second.start(config, &[]);
        has_members(&north, 2);
        let certificate = |data: &Path| data.join("identity/site.crt").display().to_string();
        trust(&[&certificate(&first.data())], cloud.0);
        let line = Relay::to(cloud.1);
        // The trust holds for both nodes.
        trust(&[&certificate(cloud.0), "--uplink", &line.addr.to_string()], &first.data());
        south.wait_for("the uplink", |node| (node.metric("millpond_uplink_connected") == 1.0).then_some(()));
        Plant { name, places: [first, second], nodes: vec![Some(north), Some(south)], line }
    }

    fn doors(&self) -> Vec<SocketAddr> {
        self.nodes.iter().flatten().map(|node| node.http).collect()
    }
}

/// Publishes readings of one device one after the other, each until a node has acknowledged it.
struct Publisher {
    device: String,
    next: i64,
}

impl Publisher {
    /// One batch; `true` when it was acknowledged.
    fn publish(&mut self, doors: &[SocketAddr], turn: usize) -> bool {
        let Some(door) = doors.get(turn % doors.len().max(1)) else { return false };
        let body = events(&self.device, self.next, BATCH);
        let done = post(*door, "/v1/telemetry", "application/x-ndjson", &body) == Some(200);
        if done {
            self.next += BATCH;
        }
        done
    }

    fn acknowledged(&self) -> i64 {
        self.next - 1
    }
}

const BATCH: i64 = 20;

/// Count and sum of a device's temperature.
fn totals(cloud: &Node, device: &str) -> (f64, f64) {
    let ask = |aggregate: &str| {
        let path = format!(
            "/v1/query?device_id={device}&metric=temperature&start=1760000000000&end=1770000000000&aggregate={aggregate}&step=20000d"
        );
        cloud.get(&path)["points"][0][1].as_f64().unwrap_or(0.0)
    };
    (ask("count"), ask("sum"))
}

/// Count and sum by device, as DuckDB reads them from the table. The folder can also have files that a killed node had
/// written, but not committed.
fn totals_in_the_lake(table: &Path) -> BTreeMap<String, (f64, f64)> {
    let script = r#"
import duckdb, json, sys, sysconfig
extensions = sysconfig.get_path("purelib") + "/duckdb_ext/extensions"
database = duckdb.connect(config={"extension_directory": extensions, "autoinstall_known_extensions": False})
totals = f"SELECT device, count(temperature)::DOUBLE, sum(temperature) FROM iceberg_scan('{sys.argv[1]}') GROUP BY device"
print(json.dumps(database.execute(f"SET enable_progress_bar = false; LOAD avro; LOAD iceberg; {totals}").fetchall()))
"#;
    let said = run(Command::new("python3").args(["-c", script]).arg(table));
    let rows: Vec<(String, f64, f64)> = serde_json::from_str(&said).expect("rows");
    rows.into_iter().map(|(device, count, sum)| (device, (count, sum))).collect()
}

#[test]
#[ignore = "needs Python with tests/requirements.txt"]
fn three_sites_lose_nothing_whatever_is_cut_or_killed() {
    let seconds = std::env::var("MILLPOND_CLOUD_SECONDS").ok().and_then(|s| s.parse().ok()).unwrap_or(30);
    let folder = folder();
    let config = write(folder.path(), "edge.toml", EDGE);
    let cloud_data = folder.path().join("cloud");
    let start = |listen: &str| cloud(&cloud_data, &config, &[listen, "cloud.archive_every=2s"]);
    let mut above = start("site.listen=127.0.0.1:0");
    let door = above.site.expect("it is in a site");
    let listen = format!("site.listen={door}");
    let names = ["mill", "bakery", "dairy"];
    let mut plants: Vec<Plant> = names.iter().map(|name| Plant::found(name, &config, (&cloud_data, door))).collect();
    let device = |plant: &str, n: usize| Publisher { device: format!("{plant}-{n}"), next: 1 };
    let mut publishers: Vec<(usize, Publisher)> = (0..plants.len())
        .flat_map(|at| (0..2).map(move |n| (at, n)))
        .map(|(at, n)| (at, device(names[at], n)))
        .collect();
    let begun = Instant::now();
    let (mut turn, mut step) = (0, 0);
    while begun.elapsed() < Duration::from_secs(seconds) {
        for (at, publisher) in &mut publishers {
            publisher.publish(&plants[*at].doors(), turn / 7);
        }
        turn += 1;
        // In a loop: an uplink is cut, a node is killed, the cloud is killed, and all recover.
        let now = begun.elapsed().as_secs_f64() / 2.0;
        if now < step as f64 {
            continue;
        }
        let plant = &mut plants[(step / 6) % 3];
        match step % 6 {
            0 | 1 | 4 => plant.line.cut(true),
            2 => {
                plant.line.cut(false);
                above.kill();
                above = start(&listen);
            }
            3 => plant.nodes[1].take().into_iter().for_each(Node::kill),
            _ => {
                plant.nodes[1] = Some(plant.places[1].start(&config, &[]));
                plant.line.cut(false);
            }
        }
        step += 1;
    }
    for plant in &mut plants {
        plant.line.cut(false);
        for (place, node) in plant.places.iter().zip(&mut plant.nodes) {
            node.get_or_insert_with(|| place.start(&config, &[]));
        }
    }
    for plant in &plants {
        above.wait_for("a closed ledger", |above| is_closed(&ledger(above, plant.name), 2).then_some(()));
        assert!(ledger(&above, plant.name).iter().all(|row| row["missing"] == 0), "{:?}", ledger(&above, plant.name));
    }
    for (_, publisher) in &publishers {
        let acknowledged = publisher.acknowledged() as f64;
        assert!(acknowledged > 0.0, "{} published nothing", publisher.device);
        let wanted = (acknowledged, acknowledged * (acknowledged + 1.0) / 2.0);
        above.wait_for("the device's totals", |above| {
            let totals = totals(above, &publisher.device);
            assert!(totals.0 <= wanted.0 + BATCH as f64, "{}: {totals:?} of {wanted:?}", publisher.device);
            // A batch may be stored although its acknowledgement was lost.
            (totals.0 >= wanted.0).then_some(())
        });
    }
    let all: BTreeMap<String, (f64, f64)> =
        publishers.iter().map(|(_, publisher)| (publisher.device.clone(), totals(&above, &publisher.device))).collect();
    above.wait_for("the same in the lake", |_| {
        let table = cloud_data.join("lake/iceberg/default");
        (table.join("metadata/version-hint.text").exists() && totals_in_the_lake(&table) == all).then_some(())
    });
    for plant in plants {
        plant.nodes.into_iter().flatten().for_each(Node::terminate);
    }
    above.terminate();
}

/// DuckDB's results for the same input: (device, day since 1970, count, sum, minimum, maximum).
type Days = Vec<(String, i64, f64, f64, f64, f64)>;

const DAY: i64 = 86_400_000;
const EVERY: i64 = 900_000;

fn days_of_input(csv: &Path) -> Days {
    let script = format!(
        "import duckdb, json; duckdb.sql('SET enable_progress_bar = false'); print(json.dumps(duckdb.sql(\"SELECT device, ts // {DAY} AS d, count(*)::DOUBLE, sum(v), min(v), max(v) FROM read_csv('{}') GROUP BY device, d ORDER BY device, d\").fetchall()))",
        csv.display()
    );
    serde_json::from_str(&run(Command::new("python3").args(["-c", &script]))).expect("rows")
}

/// The same from the cloud's queries, over all tiers.
fn days_of_cloud(cloud: &Node, devices: &[String]) -> Days {
    let mut days = Days::new();
    for device in devices {
        let ask = |aggregate: &str| -> Vec<(i64, f64)> {
            let path = format!(
                "/v1/query?device_id={device}&metric=v&start=0&end=4000000000000&aggregate={aggregate}&step=1d"
            );
            let points = cloud.get(&path)["points"].as_array().cloned().unwrap_or_default();
            points.iter().map(|p| (p[0].as_i64().expect("a time") / DAY, p[1].as_f64().expect("a number"))).collect()
        };
        let (count, sum, min, max) = (ask("count"), ask("sum"), ask("min"), ask("max"));
        for (at, (day, many)) in count.iter().enumerate() {
            days.push((device.clone(), *day, *many, sum[at].1, min[at].1, max[at].1));
        }
    }
    days
}

fn sql(cloud: &Node, question: &str) -> Output {
    let url = format!("http://{}", cloud.http);
    Command::new(MILLPOND).args(["sql", question, "--url", &url, "--json"]).output().expect("it runs")
}

/// The same from one SQL query, if the program supports SQL.
fn days_in_sql(cloud: &Node) -> Days {
    let question = "SELECT device, to_unixtime(time) / 86400 AS day, count(value) AS many, sum(value) AS sum, \
        min(value) AS least, max(value) AS most FROM readings WHERE metric = 'v' GROUP BY device, day ORDER BY device, day";
    let said = sql(cloud, question);
    assert!(said.status.success(), "{}", String::from_utf8_lossy(&said.stderr));
    let row = |line: &str| {
        let row: Value = serde_json::from_str(line).expect("JSON");
        let number = |name: &str| row[name].as_f64().expect("a number");
        let device = row["device"].as_str().expect("a text").to_owned();
        (device, number("day") as i64, number("many"), number("sum"), number("least"), number("most"))
    };
    String::from_utf8_lossy(&said.stdout).lines().map(row).collect()
}

/// SQL queries can only read, and invalid ones get an explanation.
fn sql_only_reads(cloud: &Node) {
    let questions = [
        ("SELEKT 1", "SELEKT"),
        ("SELECT nothing FROM readings", "nothing"),
        ("SELECT * FROM '/etc/passwd'", "/etc/passwd"),
        ("DROP TABLE readings", "DDL"),
        ("INSERT INTO readings SELECT * FROM readings", "DML"),
        ("COPY readings TO '/tmp/stolen.csv'", "DML"),
        ("SET datafusion.execution.batch_size = 1", "Statement"),
    ];
    for (question, about) in questions {
        let said = sql(cloud, question);
        let error = String::from_utf8_lossy(&said.stderr).into_owned();
        assert!(!said.status.success() && error.contains(about), "{question}: {error}");
    }
}

#[test]
#[ignore = "needs Python with tests/requirements.txt"]
fn ninety_days_are_queried_aged_and_forgotten() {
    let folder = folder();
    let config = write(folder.path(), "edge.toml", "");
    let cloud_data = folder.path().join("cloud");
    let set = ["site.listen=127.0.0.1:0", "cloud.archive_every=1s", "cloud.warm=30d", "cloud.cold=80d", "cloud.hot=1d"];
    let above = cloud(&cloud_data, &config, &set);
    let door = above.site.expect("it is in a site").to_string();
    let (mill, north) = Place::found("mill", "north", &config, &[]);
    let certificate = |data: &Path| data.join("identity/site.crt").display().to_string();
    trust(&[&certificate(&mill.data())], &cloud_data);
    trust(&[&certificate(&cloud_data), "--uplink", &door], &mill.data());
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a date").as_millis() as i64;
    let start = (now / DAY - 90) * DAY;
    let devices: Vec<String> = (0..3).map(|n| format!("press-{n}")).collect();
    let mut csv = String::from("device,ts,v\n");
    for (n, device) in (0..).zip(&devices) {
        let mut lines = String::new();
        for (seq, ts) in (1..).zip((start..now - DAY).step_by(EVERY as usize)) {
            let v = ((seq * 37 + n * 11) % 1000) as f64 / 8.0;
            lines += &format!("{{\"device\":\"{device}\",\"ts\":{ts},\"seq\":{seq},\"v\":{v}}}\n");
            csv += &format!("{device},{ts},{v}\n");
        }
        assert_eq!(north.post("/v1/telemetry", "application/x-ndjson", &lines), Some(200));
    }
    let csv = write(folder.path(), "input.csv", &csv);
    let input = days_of_input(&csv);
    above.wait_for("a closed ledger", |above| is_closed(&ledger(above, "mill"), 1).then_some(()));
    // However much is archived at the moment, nothing counts twice and nothing is missing.
    assert_eq!(days_of_cloud(&above, &devices), input);
    if cfg!(feature = "sql") {
        assert_eq!(days_in_sql(&above), input);
    } else {
        let said = sql(&above, "SELECT 1");
        assert!(String::from_utf8_lossy(&said.stderr).contains("--features sql"), "{said:?}");
    }
    above.wait_for("all of it in the lake", |above| {
        (above.metric("millpond_lake_rows") as usize == input.iter().map(|day| day.2 as usize).sum::<usize>())
            .then_some(())
    });
    assert_eq!(days_of_cloud(&above, &devices), input);
    // The lifecycle: data older than 80 days is deleted, and data older than 30 days is in the cold tier.
    assert_eq!(above.post("/v1/cloud/archive", "application/json", "{}"), Some(200));
    let kept: Days = input.iter().filter(|day| day.1 * DAY >= start + 11 * DAY).cloned().collect();
    let aged = days_of_cloud(&above, &devices);
    assert!(aged.len() < input.len(), "nothing was given up");
    if cfg!(feature = "sql") {
        assert_eq!(days_in_sql(&above), aged);
        sql_only_reads(&above);
    }
    assert!(kept.iter().all(|day| aged.contains(day)), "more was given up than what was too old");
    let cold = cloud_data.join("lake/cold");
    assert!(
        cold.exists(),
        "nothing is in the cold tier: {:?}",
        std::fs::read_dir(cloud_data.join("lake")).map(|d| d.flatten().map(|e| e.path()).collect::<Vec<_>>())
    );
    // One device is deleted from all tiers.
    let url = format!("http://{}", above.http);
    let said = run(Command::new(MILLPOND).args(["device", "forget", "press-1", "--url", &url, "--json"]));
    assert!(said.contains("press-1"), "{said}");
    assert!(days_of_cloud(&above, &devices[1..2]).is_empty());
    let known = above.get("/v1/devices")["devices"].as_array().cloned().unwrap_or_default();
    let known: Vec<_> = known.iter().filter_map(|device| device["device_id"].as_str()).collect();
    assert_eq!(known, ["press-0", "press-2"]);
    let others = [devices[0].clone(), devices[2].clone()];
    let left: Days = aged.iter().filter(|day| day.0 != "press-1").cloned().collect();
    assert_eq!(days_of_cloud(&above, &others), left);
    if cfg!(feature = "sql") {
        assert_eq!(days_in_sql(&above), left);
    }
    [north, above].into_iter().for_each(Node::terminate);
}

const WHOLE: &str = r#"
[[windows]]
name = "ten"
size = "10s"
by = "site"
idle_after = "1s"
"#;
const CLOUD: &str = r#"
[[rules]]
name = "busy"
when = { type = "window", window = "ten", metric = "temperature", aggregate = "count", op = ">", value = 15.0 }

[[cloud.sinks]]
name = "panes"
kind = "file"
target = "panes.ndjson"
classes = ["pane", "raw"]
sites = ["mill"]
"#;

#[test]
fn windows_and_alerts_span_sites_and_sinks_hand_on_what_came() {
    let folder = folder();
    let config = write(folder.path(), "edge.toml", WHOLE);
    let above_config = write(folder.path(), "cloud.toml", &format!("{WHOLE}{CLOUD}"));
    let cloud_data = folder.path().join("cloud");
    let above = cloud(&cloud_data, &above_config, &["site.listen=127.0.0.1:0"]);
    let door = above.site.expect("it is in a site").to_string();
    let certificate = |data: &Path| data.join("identity/site.crt").display().to_string();
    let sites: Vec<(Place, Node)> =
        [("mill", "north"), ("bakery", "oven")].map(|(site, node)| Place::found(site, node, &config, &[])).into();
    for (place, _) in &sites {
        trust(&[&certificate(&place.data())], &cloud_data);
        trust(&[&certificate(&cloud_data), "--uplink", &door], &place.data());
    }
    for (n, (_, node)) in sites.iter().enumerate() {
        assert_eq!(
            node.post("/v1/telemetry", "application/x-ndjson", &events(&format!("press-{n}"), 1, 109)),
            Some(200)
        );
    }
    // Ten readings of each site are in each window, the last one too: neither site has seen twenty.
    above.wait_for("a window of both sites", |above| {
        let panes = above.get("/v1/windows/ten?limit=1000")["panes"].as_array().cloned().unwrap_or_default();
        let whole = panes.iter().filter(|pane| pane["metrics"]["temperature"]["count"] == 20);
        (whole.count() >= 8).then_some(())
    });
    above.wait_for("an alert over both", |above| {
        let alerts = above.get("/v1/alerts")["alerts"].as_array().cloned().unwrap_or_default();
        alerts.iter().any(|alert| alert["rule"] == "busy" && alert["fired"].is_number()).then_some(())
    });
    for (_, node) in &sites {
        assert_eq!(node.get("/v1/alerts")["alerts"], Value::Array(Vec::new()), "a site sees no other");
    }
    let lines = above.wait_for("all that the mill said", |_| {
        let text = std::fs::read_to_string(cloud_data.join("panes.ndjson")).unwrap_or_default();
        let lines: Vec<Value> = text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
        let of = |class: &str| lines.iter().filter(|line| line["class"] == class).count();
        (of("raw") == 109 && of("pane") >= 8).then_some(lines.clone())
    });
    assert!(lines.iter().all(|line| line["site"] == "mill"));
    let keys: std::collections::BTreeSet<&str> = lines.iter().filter_map(|line| line["key"].as_str()).collect();
    assert_eq!(keys.len(), lines.len(), "nothing came twice while nothing failed");
    // After a restart it resumes where it stopped. Only the load that was under way may come again: the sink saves its
    // cursor after each load, and before it reads the next one.
    let delivered = |seq: i64| {
        let text = std::fs::read_to_string(cloud_data.join("panes.ndjson")).unwrap_or_default();
        let lines = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        lines.filter(|line| line["class"] == "raw" && line["item"]["seq"] == seq).count()
    };
    let send = |above: &Node, seq| {
        assert_eq!(sites[0].1.post("/v1/telemetry", "application/x-ndjson", &events("press-0", seq, 1)), Some(200));
        above.wait_for("the next event", |_| (delivered(seq) > 0).then_some(()));
    };
    send(&above, 110);
    above.terminate();
    let listen = format!("site.listen={door}");
    let above = cloud(&cloud_data, &above_config, &[&listen]);
    send(&above, 111);
    assert_eq!(Vec::from_iter((1..=109).map(delivered)), [1; 109]);
    sites.into_iter().for_each(|(_, node)| node.terminate());
    above.terminate();
}
