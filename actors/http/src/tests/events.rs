//! What the response to events says about those that were not accepted.

use millpond_env::{Listener, Stream};

use super::*;

#[tokio::test]
async fn every_rejected_event_is_counted() {
    let server = open_to_all().await;
    let lines = "{\"t\":1}\n".repeat(70_000);
    let answer = server.send("POST", "/v1/telemetry?device=press", "", lines.as_bytes()).await;
    assert_eq!(answer.json(), json!({"accepted": 65_536, "duplicates": 0, "rejected": 4_464}));
    let seen = server.node.seen();
    let kept: usize = seen.dead_letters.iter().map(|letter| letter.payload.split(|byte| *byte == b'\n').count()).sum();
    assert_eq!(kept, 4_464, "all of them are in dead letters");
}

#[tokio::test]
async fn a_refused_device_is_told_which_entry_is_missing() {
    let server = open(HttpSettings::default()).await;
    let hint = async |token: &str| {
        let headers = format!("authorization: Bearer {token}\r\n");
        let answer = server.post(&headers, br#"{"device":"mill","t":1}"#).await;
        assert_eq!(answer.status, 403);
        field(&answer.json(), "hint").to_owned()
    };
    let found = hint("press").await;
    assert!(found.contains("give the user `press` a `publish` list") && found.contains("\"devices/mill/telemetry\""));
    let found = hint("line").await;
    assert!(found.contains("the `publish` list of the user `line` in the configuration replaced the default topics"));
}

#[tokio::test]
async fn an_unknown_reason_is_refused_with_the_known_ones() {
    let server = open(HttpSettings::default()).await;
    let ada = "authorization: Bearer ada\r\n";
    let list = server.get("/v1/dead-letters?reason=nonsense", "ada").await;
    let replay = server.send("POST", "/v1/dead-letters/replay", ada, br#"{"reason":"nonsense"}"#).await;
    for answer in [list, replay] {
        assert_eq!(answer.status, 400);
        assert!(field(&answer.json(), "error").contains("`nonsense`; the reasons are malformed, bad_device, "));
    }
    assert_eq!(server.send("POST", "/v1/dead-letters/replay", ada, br#"{"reason":"MP0106"}"#).await.status, 200);
    assert_eq!(server.node.seen().calls, ["replay None Some(OutOfRange)"]);
}

/// A listener with one connection, which needs no sockets.
#[derive(Debug)]
struct One(Option<tokio::io::DuplexStream>);

#[millpond_macros::boxed_async]
impl Listener for One {
    async fn accept(&mut self) -> std::io::Result<(Box<dyn Stream>, SocketAddr)> {
        match self.0.take() {
            Some(stream) => Ok((Box::new(stream), self.local_addr())),
            None => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], 1))
    }
}

#[millpond_macros::virtual_clock_test]
async fn a_request_ends_when_its_events_are_not_confirmed() {
    let (mut client, server) = tokio::io::duplex(1 << 16);
    let settings = HttpSettings { anonymous: true, ..HttpSettings::default() };
    let server = open_on(blank_env(), Box::new(One(Some(server))), settings).await;
    server.node.seen().held = Some(Vec::new());
    let event = r#"{"device":"a","t":1.5}"#;
    let request = format!("POST /v1/telemetry HTTP/1.1\r\nhost: x\r\ncontent-length: {}\r\n\r\n{event}", event.len());
    client.write_all(request.as_bytes()).await.expect("sent");
    let mut answer = Vec::new();
    client.read_to_end(&mut answer).await.expect("the connection closes");
    let answer = parse(&answer);
    assert_eq!((answer.status, answer.json()["code"].as_str()), (503, Some("MP0222")));
    assert_eq!(server.node.seen().held.as_ref().map(Vec::len), Some(1));
}
