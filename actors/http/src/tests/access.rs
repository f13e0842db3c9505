//! Who gets in: connections, and the roles of routes.

use super::*;

#[tokio::test]
async fn a_new_connection_replaces_an_idle_one() {
    let settings = HttpSettings { anonymous: true, connections_max: 2, ..HttpSettings::default() };
    let server = open(settings).await;
    let connect = async || server.env.net.connect("127.0.0.1", server.addr.port()).await.expect("a connection");
    let mut first = connect().await;
    let mut reader = connect().await;
    reader.write_all(b"GET /v1/tap HTTP/1.1\r\nhost: x\r\n\r\n").await.expect("sent");
    let mut head = [0; 12];
    reader.read_exact(&mut head).await.expect("an answer");
    assert_eq!(server.send("GET", "/v1/devices", "", b"").await.status, 200);
    assert_eq!(first.read(&mut head).await.unwrap_or(0), 0, "it was idle the longest");
    // When none is idle, a client can still ask for the node's health.
    let mut second = connect().await;
    second.write_all(b"GET /v1/tap HTTP/1.1\r\nhost: x\r\n\r\n").await.expect("sent");
    second.read_exact(&mut head).await.expect("an answer");
    assert_eq!(server.send("GET", "/healthz", "", b"").await.status, 200);
    let refused = server.send("GET", "/v1/devices", "", b"").await;
    assert_eq!((refused.status, refused.json()["code"].as_str()), (503, Some("MP0221")));
}

#[tokio::test]
async fn an_address_has_no_more_connections_than_it_may() {
    let settings = HttpSettings { anonymous: true, connections_per_address_max: Some(1), ..HttpSettings::default() };
    let server = open(settings).await;
    let connect = async || server.env.net.connect("127.0.0.1", server.addr.port()).await.expect("a connection");
    let mut first = connect().await;
    first.write_all(b"GET /healthz HTTP/1.1\r\nhost: x\r\n\r\n").await.expect("sent");
    let mut head = [0; 12];
    first.read_exact(&mut head).await.expect("an answer");
    assert_eq!(connect().await.read(&mut head).await.unwrap_or(0), 0, "closed");
    drop(first);
    while server.metrics.connections.get() > 0 {
        millpond_env::yield_now().await;
    }
    assert_eq!(server.send("GET", "/healthz", "", b"").await.status, 200);
}

/// The table in `docs/reference/http.md` says which role may use a route.
#[tokio::test]
async fn every_role_may_use_its_routes_and_no_others() {
    let server = open(HttpSettings::default()).await;
    let users = [("press", Role::Device), ("vera", Role::Viewer), ("otto", Role::Operator), ("ada", Role::Admin)];
    for route in routes::routes() {
        let path = route.path.replace("{device}", "press").replace("{number}", "1").replace(['{', '}'], "");
        // It would never end.
        if path == "/v1/tap" {
            continue;
        }
        for (name, role) in users {
            let header = format!("authorization: Bearer {name}\r\n");
            let body: &[u8] = if route.path == "/v1/state/{path}" { b"{}" } else { b"" };
            let answer = server.send(&route.method.to_uppercase(), &path, &header, body).await;
            let is_refused = answer.status == 403 && answer.body.contains("MP0202");
            // A login's topics decide about shared state, and a device has none for it.
            let lacks_topic = route.path == "/v1/state/{path}"
                && role < if route.method == "get" { Role::Viewer } else { Role::Admin };
            assert_eq!(
                is_refused,
                lacks_topic || route.access.least().is_some_and(|least| role < least),
                "{name} {} {path}: {}",
                route.method,
                answer.body
            );
        }
        let anonymous = server.send(&route.method.to_uppercase(), &path, "", b"").await.status;
        assert_eq!(anonymous == 401, route.access != Access::Open, "{} {path}", route.method);
    }
}
