//! Tests with the requests of programs that write to InfluxDB.

use super::*;

const LINES: &[u8] =
    b"pump,host=gw flow=3.5 1777888800\npump,device=pump-8 flow=7 1777888800\nlevel value=2 1777888800";

#[tokio::test]
async fn lines_are_stored_and_answered_as_clients_expect() {
    let server = open(HttpSettings::default()).await;
    let token = "authorization: Token ada\r\ncontent-type: text/plain; charset=utf-8\r\n";
    for path in ["/write?db=plant&precision=s&rp=autogen", "/api/v2/write?org=o&bucket=plant&precision=s"] {
        let answer = server.send("POST", path, token, LINES).await;
        assert_eq!((answer.status, answer.body.as_str()), (204, ""), "{path}");
    }
    let expected = ["gw", "pump-8", "plant"].map(|device| (device.to_owned(), 1));
    assert_eq!(server.node.seen().runs[..3], expected);
    assert_eq!(server.send("POST", "/write?db=plant", "", LINES).await.status, 401);
    assert_eq!(server.send("GET", "/ping", "", b"").await.status, 204);
    let made = server.send("POST", "/query?q=CREATE%20DATABASE%20plant", token, b"").await;
    assert_eq!((made.status, made.json()), (200, json!({"results": [{"statement_id": 0}]})));
}

#[tokio::test]
async fn lines_that_cannot_be_read_are_told_and_kept() {
    let server = open_to_all().await;
    let answer = server.send("POST", "/write?db=plant", "", b"pump flow=3.5\npump flow=\n").await;
    let problem = answer.json();
    assert_eq!(answer.status, 400);
    assert!(field(&problem, "error").starts_with("partial write: event 2"), "{problem}");
    assert_eq!(problem["error"], problem["message"]);
    assert_eq!(server.send("POST", "/write?precision=d", "", b"pump flow=1").await.status, 400);
    let seen = server.node.seen();
    assert_eq!((seen.runs.len(), &*seen.dead_letters[0].payload), (1, &b"pump flow="[..]));
}
