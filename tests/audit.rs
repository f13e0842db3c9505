//! The audit trail of a node, a site and a cloud, and the log.

use std::{collections::BTreeSet, path::Path, process::Command};

use serde_json::{Value, json};

use crate::{
    cloud::{cloud, connect, trust},
    console::user,
    support::{
        MILLPOND, Node, arguments, folder,
        mqtt::Publisher,
        run,
        site::{Place, has_members, three},
        write,
    },
};

const RULE: &str = r#"when = { type = "threshold", metric = "t", op = ">", value = 80.0 }"#;
const HOT: &str = "/v1/site/definitions/rules/hot";

/// Routes that only read, or carry what devices and applications report.
const UNRECORDED: [&str; 17] = [
    "/v1/state/",
    "/v1/telemetry",
    "/write",
    "/api/v2/write",
    "/query",
    "/prometheus/",
    "/v1/sql",
    "/v1/scan",
    "/v1/rules/preview",
    "/v1/streams/preview",
    "/v1/setup/",
    "/v1/devices/{device}/computed/preview",
    "/v1/devices/{device}/corrections/preview",
    "/v1/devices/{device}/entries/check",
    "/v1/devices/{device}/twin/reported",
    "/v1/devices/{device}/firmware",
    "/v1/devices/{device}/commands/{command}/result",
];

/// Without a token the request is anonymous.
fn ask(node: &Node, token: &str, method: &str, path: &str, body: &str) -> (u16, Value) {
    let mut request = ureq::http::Request::builder().method(method).uri(format!("http://{}{path}", node.http));
    if !token.is_empty() {
        request = request.header("authorization", format!("Bearer {token}"));
    }
    let agent: ureq::Agent = ureq::Agent::config_builder().http_status_as_error(false).build().into();
    let mut response = agent.run(request.body(body).expect("a request")).expect("a response");
    let text = response.body_mut().read_to_string().expect("a body");
    (response.status().as_u16(), serde_json::from_str(&text).unwrap_or_default())
}

fn done(node: &Node, token: &str, method: &str, path: &str, body: &str) -> Value {
    let (status, answer) = ask(node, token, method, path, body);
    assert!(status < 300, "{method} {path}: {answer}");
    answer
}

fn records(node: &Node, query: &str) -> Vec<Value> {
    node.get(&format!("/v1/audit?limit=1000&{query}"))["records"].as_array().expect("a list").clone()
}

fn column(records: &[Value], field: &str) -> Value {
    records.iter().map(|record| record[field].clone()).collect()
}

#[test]
fn every_route_that_changes_something_has_a_record() {
    let folder = folder();
    let ((anna, first), (press, second)) = (user("anna", "admin"), user("press-9", "device"));
    let config = write(folder.path(), "cloud.toml", &format!("{first}\n{second}"));
    let node = cloud(&folder.path().join("data"), &config, &["site.listen=127.0.0.1:0"]);
    let (document, mut walked) = (node.get("/openapi.json"), 0);
    for (route, methods) in document["paths"].as_object().expect("paths") {
        for (method, operation) in methods.as_object().expect("methods").iter().filter(|(method, _)| *method != "get") {
            let parts = route.split('/').map(|part| if part.starts_with('{') { "1" } else { part });
            let (path, method) = (parts.collect::<Vec<_>>().join("/"), method.to_uppercase());
            let is_recorded =
                !UNRECORDED.iter().any(|start| route == start || start.ends_with('/') && route.starts_with(start));
            let is_open = operation["security"] == json!([]);
            // The role of a device allows none of them.
            for (login, token) in [("anna", &anna), ("press-9", &press)].into_iter().take(if is_open { 1 } else { 2 }) {
                let (status, _) = ask(&node, token, &method, &path, "{}");
                let found = records(&node, if is_open { "" } else { "address=127.0.0.1" });
                let is_it =
                    |of: &&Value| of["operation"] == format!("{method} {route}") && (is_open || of["login"] == login);
                let outcomes: Vec<&Value> = found.iter().filter(is_it).map(|record| &record["outcome"]).collect();
                let outcome = ["done", "done", "refused", "failed"][usize::from(status / 100 - 2)];
                // A wrong secret is recorded as a failed login.
                let expected = if is_recorded && status != 401 { vec![outcome] } else { Vec::new() };
                assert_eq!(outcomes, expected, "{method} {route} by {login}: {status}");
                walked += expected.len();
            }
        }
    }
    assert!(walked > 50, "{walked}");
    node.terminate();
}

#[test]
fn records_have_the_values_before_and_after_and_no_secrets() {
    let folder = folder();
    let (anna, users) = user("anna", "admin");
    let config = write(folder.path(), "edge.toml", &users);
    let (place, node) = Place::found("mill", "north", &config, &[]);
    let change = |method, path: &str, body: &str| {
        let answer = done(&node, &anna, method, path, body);
        let record = records(&node, "").remove(0);
        (answer, json!([record["object"], record["before"], record["after"]]))
    };
    let (hotter, device) = (RULE.replace("80", "90"), "devices/press-1");
    assert_eq!(change("PUT", HOT, RULE).1, json!(["rules/hot", null, RULE]));
    assert_eq!(change("PUT", "/v1/site/texts/rules/hot", &hotter).1, json!(["rules/hot", RULE, hotter]));
    assert_eq!(change("DELETE", HOT, "").1, json!(["rules/hot", hotter, null]));
    assert_eq!(change("PUT", "/v1/devices/press-1", r#"{"hall":1}"#).1, json!([device, null, {"hall": 1}]));
    let desired = "/v1/devices/press-1/twin/desired";
    change("PATCH", desired, r#"{"speed":1}"#);
    let patch = r#"{"speed":2,"wifi_password":"hunter22","hook":"https://chat.example/hunter22"}"#;
    let masked = json!({"speed": 2, "wifi_password": "(masked)", "hook": "https://chat.example/(masked)"});
    assert_eq!(change("PATCH", desired, patch).1, json!([device, {"speed": 1}, masked]));
    assert_eq!(node.post("/v1/telemetry", "application/json", r#"{"device":"press-1","t":1}"#), Some(200));
    let quarantined = json!([device, {"quarantined": false}, {"quarantined": true}]);
    assert_eq!(change("POST", "/v1/devices/press-1/quarantine", "").1, quarantined);
    let (alert, _) = change("POST", "/v1/alerts", r#"{"device_id":"press-1","rule":"door","message":"open"}"#);
    let (_, resolved) = change("POST", &format!("/v1/alerts/{}/resolve", alert["id"].as_str().expect("an id")), "");
    assert_eq!([&resolved[1]["state"], &resolved[2]["state"]], ["firing", "resolved"]);
    let code = change("POST", "/v1/devices/press-1/claim-code", "").0["code"].take();
    let (claimed, record) = change("POST", "/v1/claim", &json!({"code": code}).to_string());
    assert_eq!(record[0], device);
    change("POST", "/v1/session", &json!({"token": anna}).to_string());
    let backup = json!({"target": folder.path(), "files": {"edge.toml": "body = 'hunter22'"}});
    change("POST", "/v1/backup", &backup.to_string());
    assert_eq!(change("DELETE", "/v1/devices/press-1", "").1[1], json!({"hall": 1, "$login": "(masked)"}));

    let (_, more) = user("otto", "operator");
    write(folder.path(), "edge.toml", &format!("{users}\n{more}"));
    run(Command::new("kill").args(["-HUP", &node.pid().to_string()]));
    let reloads =
        node.wait_for("the reload", |node| Some(records(node, "operation=reload")).filter(|all| all.len() == 2));
    assert_eq!(column(&reloads, "object"), json!(["configuration", "users/otto"]));
    let otto = &reloads[1];
    assert_eq!(
        [&otto["via"], &otto["after"]["role"], &otto["after"]["token_hash"]],
        ["signal", "operator", "(masked)"]
    );

    let all = records(&node, "");
    for secret in ["hunter22", &anna, code.as_str().expect("a code"), claimed["token"].as_str().expect("a token")] {
        assert!(!json!(all).to_string().contains(secret), "{secret} is in {all:#?}");
    }
    node.kill();
    let node = place.start(&config, &[]);
    assert_eq!(records(&node, ""), all);
    let url = format!("http://{}", node.http);
    let command =
        |more: &[&str]| run(Command::new(MILLPOND).args(["audit", "--url", &url, "--token", &anna]).args(more));
    assert_eq!(command(&["--json", "--last=1h"]).lines().count(), all.len());
    let table = command(&["--object=rules/hot", "--operation=delete", "--login=anna"]);
    assert!(table.lines().count() == 2 && table.contains("mill/north  anna   127.0.0.1"), "{table}");
    node.terminate();
}

#[test]
fn failed_logins_and_commands_over_mqtt_have_records() {
    let folder = folder();
    let (anna, users) = user("anna", "admin");
    let node = Node::start(&folder.path().join("data"), Some(&write(folder.path(), "edge.toml", &users)), &[]);
    for _ in 0..300 {
        assert_eq!(ask(&node, "wrong", "GET", "/v1/devices", "").0, 401);
    }
    for name in ["anna", &anna] {
        ask(&node, "", "POST", "/v1/session", &json!({"user": name, "password": "a guess"}).to_string());
    }
    let failed = records(&node, "operation=login&outcome=refused&address=127.0.0.1");
    let mut failed: Vec<String> =
        failed.iter().map(|of| format!("{} {} {}", of["kind"], of["login"], of["count"])).collect();
    failed.sort();
    assert_eq!(
        failed,
        [r#""password" "(masked)" 1"#, r#""password" "anna" 1"#, r#""token" "" 1"#, r#""token" "" 299"#]
    );

    let session = format!("http://{}/v1/session", node.http);
    let logged_in = ureq::post(&session).send(json!({"token": anna}).to_string()).expect("a login");
    let cookie = logged_in.headers()["set-cookie"].to_str().expect("text").split(';').next().expect("a cookie");
    ureq::delete(&session).header("cookie", cookie).call().expect("a logout");
    assert_eq!(
        column(&records(&node, "login=anna&outcome=done"), "operation"),
        json!(["DELETE /v1/session", "POST /v1/session"])
    );

    let mut client = Publisher::connect(node.mqtt, "panel").expect("a connection");
    for topic in ["devices/press-1/commands/7", "devices/press-1/telemetry", "devices/press-1/commands/7/result"] {
        client.publish(topic, br#"{"name":"stop"}"#, 1).and_then(|()| client.acknowledged()).expect("acknowledged");
    }
    let published = records(&node, "object=devices/press-1");
    assert_eq!(column(&published, "operation"), json!(["publish devices/press-1/commands/7"]));
    assert_eq!([&published[0]["request"]["name"], &published[0]["address"]], ["stop", "127.0.0.1"]);
    node.terminate();
}

#[test]
fn a_site_with_a_dead_node_and_its_cloud_have_all_records() {
    let folder = folder();
    let config = write(folder.path(), "edge.toml", "");
    let (places, [north, south, west]) = three(&config, &[]);
    let ((acme, first), (other, second)) = (user("acme", "admin"), user("other", "admin"));
    let tenants = format!(
        "{first}\ntenant = 'acme'\n{second}\ntenant = 'other'\n[[cloud.sites]]\nsite = 'mill'\ntenant = 'acme'\n"
    );
    let data = folder.path().join("cloud");
    let above = cloud(&data, &write(folder.path(), "cloud.toml", &tenants), &["site.listen=127.0.0.1:0"]);

    // West is down during a change, and the node that made it dies right after the response.
    west.terminate();
    done(&north, "", "POST", "/v1/devices/press-1/commands", r#"{"name":"stop"}"#);
    north.kill();
    let west = places[2].start(&config, &[]);
    has_members(&west, 2);
    done(&west, "", "PUT", HOT, RULE);
    let all = records(&west, "");
    assert_eq!((column(&all, "node"), &all[1]["request"]), (json!(["west", "north"]), &json!({"name": "stop"})));
    assert_eq!(records(&south, ""), all);
    assert_eq!(column(west.get("/v1/audit")["warnings"].as_array().expect("warnings"), "node"), json!(["north"]));

    // A site that hides devices from the cloud keeps its records.
    let (forge, hidden) = Place::found("forge", "east", &config, &[]);
    done(&hidden, "", "PUT", HOT, RULE);
    let (certificate, uplink) = (|data: &Path| data.join("identity/site.crt").display().to_string(), above.site);
    trust(&[&certificate(&forge.data())], &data);
    trust(&[&certificate(&data), "--uplink", &uplink.expect("a site").to_string(), "--devices=a*"], &forge.data());
    hidden.wait_for("the uplink", |node| (node.metric("millpond_uplink_connected") == 1.0).then_some(()));

    connect(&places, &above, &data);
    let delivered = above.wait_for("the records", |above| {
        let (trust, others): (Vec<_>, Vec<_>) =
            records(above, "site=mill").into_iter().partition(|record| record["object"] == "trust/cloud");
        (!trust.is_empty() && others.len() == 2).then_some(others)
    });
    assert_eq!((column(&delivered, "id"), column(&delivered, "tenant")), (column(&all, "id"), json!(["acme", "acme"])));
    let rollout = json!({"texts": [{"kind": "rules", "name": "cold", "text": RULE}]});
    done(&above, &acme, "PUT", "/v1/cloud/heads", &rollout.to_string());
    let written = above.wait_for("the rollout", |above| records(above, "object=rules/cold").pop());
    assert_eq!([&written["site"], &written["via"]], ["mill", "cloud"]);
    assert!(written["before"].is_null() && written["after"].to_string().contains("value = 80"), "{written}");
    done(&above, "", "POST", "/v1/cloud/archive", "");
    let sites = |token: &str| {
        let page = done(&above, token, "GET", "/v1/audit", "");
        let of = |record: &Value| format!("{} {}", record["site"], record["login"]).replace('"', "");
        page["records"].as_array().expect("a list").iter().map(of).collect::<BTreeSet<_>>()
    };
    // A change of a trust file has no login.
    assert_eq!(Vec::from_iter(sites(&acme)), ["cloud acme", "mill ", "mill anonymous", "mill cloud"]);
    assert_eq!((sites(&other).len(), sites("").len()), (0, 6));
    assert_eq!(ask(&above, &other, "GET", "/v1/audit?tenant=acme", "").0, 403);
    [south, west, hidden, above].into_iter().for_each(Node::terminate);
}

#[test]
fn text_of_a_client_never_begins_a_line_of_the_log() {
    for format in ["log.format=text", "log.format=json"] {
        let folder = folder();
        let (log, mut command) = (folder.path().join("log"), Command::new(MILLPOND));
        arguments(&mut command, &folder.path().join("data"), None, &[format, "log.level=trace"]);
        command.stderr(std::fs::File::create(&log).expect("a file"));
        let node = Node::launch(command);
        let forged = "a\nFORGED\r\u{1b}[2J\u{85}\u{9b}\u{2028}b";
        drop([(); 2].map(|()| Publisher::connect(node.mqtt, forged)));
        ask(&node, "", "POST", "/v1/session", &json!({"user": forged, "password": "guess"}).to_string());
        ask(&node, "", "POST", "/v1/backup", &json!({"target": format!("/{forged}")}).to_string());
        node.terminate();
        let log = std::fs::read_to_string(log).expect("the log");
        assert!(log.contains("a\\nFORGED"), "{log}");
        assert!(!log.contains("\nFORGED") && !log.contains(['\r', '\u{1b}', '\u{85}', '\u{9b}', '\u{2028}']), "{log}");
        assert!(format.ends_with("text") || log.lines().all(|line| serde_json::from_str::<Value>(line).is_ok()));
    }
}
