//! The web console in a real browser.

use std::{
    collections::BTreeSet,
    ffi::OsString,
    io::{BufRead, BufReader},
    path::Path,
    process::{Command, Stdio},
    time::{SystemTime, UNIX_EPOCH},
};

use crate::{
    cloud::{cloud, connect, trust},
    corrections,
    support::{MILLPOND, Node, folder, run, site::Place, write},
};

/// A user with this role, and its token.
pub fn user(name: &str, role: &str) -> (String, String) {
    let output = Command::new(MILLPOND).args(["token", "new", name, "--role", role]).output().expect("it runs");
    let text = |bytes| String::from_utf8(bytes).expect("text");
    let (token, config) = (text(output.stdout), text(output.stderr));
    let begin = config.find("[[auth.users]]").expect("the user's configuration");
    // An explanation follows the table.
    let table = config[begin..].split("\n\n").next().unwrap_or_default();
    (token.trim().to_owned(), table.to_owned())
}

pub fn script(path: &str) -> String {
    concat!(env!("CARGO_MANIFEST_DIR"), "/tests/").to_owned() + path
}

/// A hundred thousand devices with one value each, and 90 days of one device.
fn plant() -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a time after 1970").as_secs();
    let mut rows = format!("device,time,temperature\n<img src=x onerror=alert(1)>,{now},1\n");
    for number in 0..100_000 {
        rows += &format!("oven-{number},{now},{}\n", number % 300);
    }
    for minute in (0..90 * 24 * 60).rev().step_by(5) {
        rows += &format!("press-1,{},{}\n", now - minute * 60, 20 + minute % 7);
    }
    rows
}

#[test]
#[ignore = "needs Chromium, Node.js with tests/package.json, and Python with tests/requirements.txt"]
fn a_person_uses_the_console() {
    let folder = folder();
    let ((anna, first), (vera, second)) = (user("anna", "admin"), user("vera", "viewer"));
    let config = write(folder.path(), "edge.toml", &format!("{first}\n{second}"));
    let (_place, node) = Place::found("mill", "north", &config, &["http.anonymous=false"]);
    let address = format!("http://{}", node.http);
    let table = write(folder.path(), "plant.csv", &plant());
    run(Command::new(MILLPOND).args(["import", "--no-check", "--url", &address, "--token", &anna]).arg(table));
    let (key, image) = (folder.path().join("key"), write(folder.path(), "image", "firmware"));
    run(Command::new(MILLPOND).args(["firmware", "key"]).arg(&key));
    let add = ["firmware", "add", "--version=2", "--for=press", "--url", &address, "--token", &anna, "--key"];
    run(Command::new(MILLPOND).args(add).arg(key).arg(image));
    let mut machine = Command::new("python3")
        .arg(script("clients/machine.py"))
        .args([&node.mqtt.to_string(), "press-1"])
        .stderr(Stdio::null())
        .spawn()
        .expect("the machine starts");
    let walk = Command::new("node")
        .arg(script("console/walk.mjs"))
        .args([&address, &format!("anna:{anna}"), &format!("vera:{vera}")])
        .arg(folder.path())
        .output();
    let _ = machine.kill();
    let _ = machine.wait();
    let walk = walk.expect("node runs");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    assert!(walk.status.success(), "{}{}", text(&walk.stdout), text(&walk.stderr));
    node.terminate();
}

#[test]
#[ignore = "needs Chromium, and Node.js with tests/package.json"]
fn the_console_shows_the_audit_trail_and_what_a_role_does_not_allow() {
    let folder = folder();
    let ((anna, first), (lena, second)) = (user("anna", "admin"), user("lena", "operator"));
    let second = second.replace("operator", "lead");
    let role = "[[auth.roles]]\nname = 'lead'\nlike = 'operator'\nroutes = ['GET /v1/query', '* /v1/alerts/#']";
    let config = write(folder.path(), "edge.toml", &format!("{first}\n{second}\n{role}"));
    let (_place, node) = Place::found("mill", "north", &config, &LOGINS);
    let logins = [format!("anna:{anna}"), format!("lena:{lena}")];
    run(Command::new("node")
        .args([script("console/roles.mjs"), format!("http://{}", node.http)])
        .args(logins)
        .arg(folder.path()));
    node.terminate();
}

#[test]
#[ignore = "needs Chromium, and Node.js with tests/package.json"]
fn a_doubted_figure_is_corrected_in_the_console() {
    let folder = folder();
    let (olaf, of_olaf) = user("olaf", "operator");
    let config = write(folder.path(), "edge.toml", &format!("{of_olaf}\n{}", corrections::PRESS));
    let data = folder.path().join("data");
    let node = Node::start(&data, Some(&config), &[]);
    let day = corrections::midnight();
    // The counter jumps at ten.
    corrections::send_day(&node, "press", day, |at| if at < 600 { at } else { 90_000 + at });
    node.terminate();
    let node = Node::start(&data, Some(&config), &LOGINS);
    let arguments = [format!("http://{}", node.http), format!("olaf:{olaf}"), day.to_string()];
    run(Command::new("node").arg(script("console/corrections.mjs")).args(arguments).arg(folder.path()));
    node.terminate();
}

/// Runs a script that uses `line.mjs` in an empty site.
fn at_the_line(name: &str) {
    let folder = folder();
    let config = write(folder.path(), "edge.toml", "");
    let (place, node) = Place::found("mill", "north", &config, &LOGINS);
    let arguments = [script(name), format!("http://{}", node.http), admin(&place.data())];
    run(Command::new("node").args(arguments).arg(folder.path()));
    node.terminate();
}

#[test]
#[ignore = "needs Chromium, and Node.js with tests/package.json"]
fn an_operator_names_a_stop_with_one_touch() {
    at_the_line("console/operate.mjs");
}

#[test]
#[ignore = "needs Chromium, and Node.js with tests/package.json"]
fn home_is_the_plant_and_production_comes_first() {
    at_the_line("console/home.mjs");
}

#[test]
#[ignore = "needs Chromium, and Node.js with tests/package.json"]
fn one_click_lets_a_refused_device_in_and_another_uses_its_time() {
    let folder = folder();
    let config = write(folder.path(), "edge.toml", "");
    let (place, node) = Place::found("mill", "north", &config, &LOGINS);
    let arguments = [format!("http://{}", node.http), admin(&place.data()), node.mqtt.to_string()];
    run(Command::new("node").arg(script("console/devices.mjs")).args(arguments).arg(folder.path()));
    node.terminate();
}

#[test]
#[ignore = "needs Chromium, and Node.js with tests/package.json"]
fn tiles_show_targets_limits_and_alerts() {
    at_the_line("console/tiles.mjs");
}

#[test]
#[ignore = "needs Chromium, and Node.js with tests/package.json"]
fn screens_show_what_is_stopped_among_many_machines() {
    at_the_line("console/screens.mjs");
}

#[test]
#[ignore = "needs Chromium, and Node.js with tests/package.json"]
fn an_error_on_a_page_fails_its_script() {
    let output = Command::new("node").arg(script("console/unexpected.mjs")).output().expect("node runs");
    let text = String::from_utf8_lossy(&output.stderr);
    let errors =
        BTreeSet::from_iter(text.lines().map(|line| line.trim_start_matches("unexpected error on the page: ")));
    let expected =
        ["404 GET /missing", "failed GET /cut net::ERR_FAILED", "logged: A line", "shown: A box", "thrown: A bug"];
    assert_eq!(errors, BTreeSet::from(expected));
    assert!(!output.status.success());
}

#[test]
#[ignore = "needs Chromium, and Node.js with tests/package.json"]
fn reports_show_losses_products_revisions_and_sites() {
    let folder = folder();
    let config = write(folder.path(), "empty.toml", "");
    let cloud_data = folder.path().join("cloud");
    let above = cloud(&cloud_data, &config, &["site.listen=127.0.0.1:0", LOGINS[0]]);
    let (mill, node) = Place::found("mill", "north", &config, &LOGINS);
    connect(std::slice::from_ref(&mill), &above, &cloud_data);
    run(Command::new("node")
        .args([script("console/reports.mjs"), format!("http://{}", node.http), admin(&mill.data())])
        .args([format!("http://{}", above.http), admin(&cloud_data)])
        .arg(folder.path()));
    node.terminate();
}

#[test]
#[ignore = "needs Chromium, and Node.js with tests/package.json"]
fn the_cloud_shows_the_nodes_of_a_site_and_their_diagnostics() {
    let folder = folder();
    let config = write(folder.path(), "empty.toml", "");
    let cloud_data = folder.path().join("cloud");
    let above = cloud(&cloud_data, &config, &["site.listen=127.0.0.1:0", LOGINS[0]]);
    let (mill, node) = Place::found("mill", "north", &config, &LOGINS);
    let certificate = |data: &Path| data.join("identity/site.crt").display().to_string();
    let uplink = above.site.expect("it is in a site").to_string();
    trust(&[&certificate(&mill.data())], &cloud_data);
    trust(&[&certificate(&cloud_data), "--uplink", &uplink, "--permit", "diagnostics"], &mill.data());
    let arguments = [script("console/sites.mjs"), format!("http://{}", above.http), admin(&cloud_data)];
    run(Command::new("node").args(arguments).arg(folder.path()));
    node.terminate();
}

#[test]
#[ignore = "needs Chromium, and Node.js with tests/package.json"]
fn the_cloud_tells_its_sites_apart() {
    let folder = folder();
    let empty = write(folder.path(), "empty.toml", "");
    let rule = "[[rules]]\nname = 'hot'\nwhen = { type = 'threshold', metric = 'oil', op = '>', value = 70.0 }";
    let config = write(folder.path(), "edge.toml", rule);
    let cloud_data = folder.path().join("cloud");
    let above = cloud(&cloud_data, &empty, &["site.listen=127.0.0.1:0", LOGINS[0]]);
    let (mill, north) = Place::found("mill", "north", &config, &LOGINS);
    let (forge, south) = Place::found("forge", "south", &config, &LOGINS);
    connect(std::slice::from_ref(&mill), &above, &cloud_data);
    connect(std::slice::from_ref(&forge), &above, &cloud_data);
    let of_cloud = [format!("http://{}", above.http), admin(&cloud_data)];
    run(Command::new("node")
        .arg(script("console/namesakes.mjs"))
        .args(&of_cloud)
        .args([format!("http://{}", north.http), admin(&mill.data())])
        .args([format!("http://{}", south.http), admin(&forge.data())])
        .arg(folder.path()));
    south.terminate();
    run(Command::new("node").arg(script("console/disconnected.mjs")).args(&of_cloud).arg(folder.path()));
    north.terminate();
}

/// A node with the configuration of `plant.mjs`, and the login of its administrator.
fn node_of_the_plant() -> (Place, Node, String) {
    let (place, node) = Place::found("plant-7", "line-1", Path::new(&script("console/plant.toml")), &LOGINS);
    let login = admin(&place.data());
    (place, node, login)
}

const LOGINS: [&str; 2] = ["http.anonymous=false", "mqtt.anonymous=false"];

fn admin(data: &Path) -> String {
    format!("admin:{}", std::fs::read_to_string(data.join("admin.token")).expect("the administrator's token").trim())
}

fn names_of_files(folder: &Path) -> BTreeSet<OsString> {
    let names = std::fs::read_dir(folder).expect("a folder").map(|file| file.expect("an entry").file_name());
    // Drawings are no pictures of the console.
    names.filter(|name| !name.to_string_lossy().ends_with(".svg")).collect()
}

#[test]
#[ignore = "needs Chromium, and Node.js with tests/package.json"]
fn the_pictures_of_the_guides_can_be_made_again() {
    let folder = folder();
    let (_place, node, login) = node_of_the_plant();
    let cloud_data = folder.path().join("cloud");
    let config = write(folder.path(), "cloud.toml", "");
    let above = cloud(&cloud_data, &config, &["site.listen=127.0.0.1:0", LOGINS[0]]);
    let (mill, _north) = Place::found("mill", "north", &config, &[]);
    connect(std::slice::from_ref(&mill), &above, &cloud_data);
    let mut plant = Command::new("node");
    plant.arg(script("console/plant.mjs")).args([&node.mqtt.to_string(), &node.http.to_string(), &login]);
    let mut plant = plant.stdout(Stdio::piped()).spawn().expect("node runs");
    let mut lines = BufReader::new(plant.stdout.take().expect("piped")).lines().map_while(Result::ok);
    assert!(lines.any(|line| line.starts_with("running")), "the plant has ended");
    let pictures = std::env::var_os("MILLPOND_PICTURES").map_or(folder.path().join("pictures"), Into::into);
    let made = Command::new("node")
        .args([&script("console/pictures.mjs"), &format!("http://{}", node.http), &login])
        .arg(&pictures)
        .args([format!("http://{}", above.http), admin(&cloud_data)])
        .output();
    let _ = plant.kill();
    let _ = plant.wait();
    let made = made.expect("node runs");
    assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
    assert_eq!(names_of_files(&pictures), names_of_files(Path::new(&script("../docs/pictures"))));
}

#[test]
#[ignore = "needs Chromium, and Node.js with tests/package.json"]
fn the_speed_of_the_console_can_be_measured() {
    let (_place, node, login) = node_of_the_plant();
    let address = format!("http://{}", node.http);
    let event = r#"{"device":"probe","level":20}"#;
    let authorization = format!("Bearer {}", login.trim_start_matches("admin:"));
    ureq::post(format!("{address}/v1/telemetry")).header("authorization", authorization).send(event).expect("stored");
    let measure = [&script("console/performance.mjs"), &address, &login, "probe", "level", "--brief"];
    let figures = run(Command::new("node").args(measure));
    for figure in ["first view", "frames per second", "memory after"] {
        assert!(figures.contains(figure) && !figures.contains("NaN"), "{figures}");
    }
}

#[test]
#[ignore = "needs Node.js and Prometheus"]
fn every_panel_of_the_dashboards_has_the_data_that_prometheus_has() {
    let folder = folder();
    let (data, config) = (folder.path().join("data"), script("console/plant.toml"));
    let node = Node::start(&data, Some(Path::new(&config)), &["http.anonymous=false"]);
    let token = std::fs::read_to_string(data.join("admin.token")).expect("the administrator's token");
    let address = format!("http://{}", node.http);
    run(Command::new("node")
        .arg(script("console/dashboards.mjs"))
        .args([address.as_str(), token.trim()])
        .arg(folder.path()));
    node.terminate();
}

#[test]
#[ignore = "needs Chromium, and Node.js with tests/package.json"]
fn a_month_is_exported_whatever_its_size() {
    at_the_line("console/export.mjs");
}

#[test]
#[ignore = "needs Chromium, and Node.js with tests/package.json"]
fn trends_exports_and_paper_lose_no_meaning() {
    at_the_line("console/outputs.mjs");
}

#[test]
#[ignore = "needs Chromium, and Node.js with tests/package.json"]
fn a_newcomer_finds_help_and_removes_a_dead_box() {
    let folder = folder();
    let config = write(folder.path(), "edge.toml", "");
    let (place, north) = Place::found("mill", "north", &config, &LOGINS);
    let other = Place::join(&place, "west");
    let west = other.start(&config, &[]);
    crate::support::site::has_members(&west, 2);
    west.kill();
    let arguments = [script("console/newcomer.mjs"), format!("http://{}", north.http), admin(&place.data())];
    run(Command::new("node").args(arguments).arg(folder.path()));
    north.terminate();
}

#[test]
#[ignore = "needs Node.js with src/console/package.json"]
fn the_types_of_the_console_are_those_of_the_api() {
    let folder = folder();
    let document = write(folder.path(), "openapi.json", &run(Command::new(MILLPOND).args(["reference", "openapi"])));
    let document = std::fs::File::open(document).expect("a file");
    let types = run(Command::new("node").arg(script("../src/console/schemas.mjs")).stdin(document));
    let committed = std::fs::read_to_string(script("../src/console/schemas.ts")).expect("a file");
    assert!(types.trim() == committed.trim(), "run `just generate`");
}
