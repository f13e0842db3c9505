use millpond_api::commands::CommandStatus;

use super::*;

async fn call(server: &Opened, method: &str, path: &str, token: &str, body: &str) -> (u16, String) {
    let answer = server.send(method, path, &format!("authorization: Bearer {token}\r\n"), body.as_bytes()).await;
    let call = server.node.seen().calls.pop().unwrap_or_default();
    (answer.status, call)
}

#[tokio::test]
async fn the_site_is_asked_what_was_asked_for() {
    let server = open(HttpSettings::default()).await;
    let check = async |method: &str, path: &str, body: &str, expected: &str| {
        assert_eq!(call(&server, method, path, "ada", body).await, (200, expected.to_owned()), "{method} {path}");
    };
    check("GET", "/v1/site/members", "", "members").await;
    for kind in ["definitions", "texts"] {
        let path = |name: &str| format!("/v1/site/{kind}/rules/{name}");
        check("GET", &path("hot%20one"), "", "definition rules hot one").await;
        check("PUT", &path("hot"), "a = 1", r#"put "a = 1" as rules hot"#).await;
        check("DELETE", &path("hot"), "", "remove rules hot").await;
    }
    check("DELETE", "/v1/devices/press", "", "delete press").await;
    check("PATCH", "/v1/devices/press/twin/desired", r#"{"a":null}"#, r#"desired press {"a":null}"#).await;
    let command = "command press None stop null Some(5.0)";
    check("POST", "/v1/devices/press/commands", r#"{"name":"stop","deadline_s":5}"#, command).await;
    let resolve = r#"resolve rules hot "" 1 None"#;
    check("POST", "/v1/site/conflicts/resolve", r#"{"kind":"rules","name":"hot","version":1}"#, resolve).await;
}

#[test]
fn the_status_of_a_command_is_one_object() {
    let all = [
        json!({"id": "1", "status": "queued"}),
        json!({"id": "1", "status": "delivered", "answer": null}),
        json!({"id": "1", "status": "delivered", "answer": {"speed": 3}}),
        json!({"id": "1", "status": "failed", "error": "no power"}),
    ];
    for json in all {
        let status: CommandStatus = serde_json::from_value(json.clone()).expect("a status");
        assert_eq!(serde_json::to_value(status).expect("JSON"), json);
    }
}

#[tokio::test]
async fn a_device_may_touch_its_own_twin_only() {
    let server = open(HttpSettings::default()).await;
    let report = "/v1/devices/press/twin/reported";
    assert_eq!(call(&server, "PATCH", report, "press", "{}").await.0, 200);
    assert_eq!(call(&server, "PATCH", "/v1/devices/oven/twin/reported", "press", "{}").await, (403, String::new()));
    assert_eq!(call(&server, "PATCH", report, "otto", "{}").await, (403, String::new()), "an operator is no device");
    assert_eq!(call(&server, "GET", "/v1/devices/press/twin", "press", "").await.0, 200);
    assert_eq!(call(&server, "GET", "/v1/devices/oven/twin", "press", "").await.0, 403);
    assert_eq!(call(&server, "GET", "/v1/devices/oven/twin", "otto", "").await.0, 200);
    for (method, path) in [("PATCH", "/v1/devices/press/twin/desired"), ("POST", "/v1/devices/press/commands")] {
        assert_eq!(call(&server, method, path, "press", "{\"name\":\"x\"}").await.0, 403, "{path}");
    }
    assert_eq!(call(&server, "DELETE", "/v1/devices/press", "otto", "").await.0, 403);
}

#[tokio::test]
async fn a_patch_must_be_an_object() {
    let server = open(HttpSettings::default()).await;
    let answer = call(&server, "PATCH", "/v1/devices/press/twin/desired", "otto", "[1]").await;
    assert_eq!(answer, (400, "twin press".to_owned()), "a patch is an object; only the audit trail reads the twin");
}

#[tokio::test]
async fn what_the_node_refuses_has_no_hint_about_times() {
    let server = open(HttpSettings::default()).await;
    let answer = server.send("POST", "/v1/cloud/rollouts/7/undo", "authorization: Bearer ada\r\n", b"").await;
    assert_eq!((answer.status, field(&answer.json(), "code")), (400, "MP0206"));
    assert!(
        field(&answer.json(), "error").contains("rollout 7") && !field(&answer.json(), "hint").contains("RFC 3339")
    );
}

#[tokio::test]
async fn a_refused_definition_is_returned_with_all_its_problems() {
    let server = open(HttpSettings::default()).await;
    let ada = "authorization: Bearer ada\r\n";
    let answer = server.send("PUT", "/v1/site/definitions/rules/hot", ada, b"bad").await;
    assert_eq!(answer.status, 400);
    assert_eq!(field(&answer.json(), "error"), "the first problem of rules hot; the second one of \"bad\"");
}
