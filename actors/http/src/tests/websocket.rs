//! MQTT over WebSockets: MQTT-6.0.0-1, 6.0.0-2, 6.0.0-4.

use bytes::Bytes;
use futures_util::{SinkExt, StreamExt};
use hyper::{Request, header::SEC_WEBSOCKET_PROTOCOL};
use millpond_env::Stream;
use tokio_tungstenite::{
    WebSocketStream, client_async,
    tungstenite::{Message, client::IntoClientRequest},
};

use super::*;

/// A WebSocket, and the connection that the MQTT listener gets.
async fn connected(server: &Opened, protocol: &str) -> Option<(WebSocketStream<Box<dyn Stream>>, Arrival)> {
    let stream = server.env.net.connect("127.0.0.1", server.addr.port()).await.expect("a connection");
    let mut request: Request<()> =
        format!("ws://127.0.0.1:{}/mqtt", server.addr.port()).into_client_request().expect("a request");
    request.headers_mut().insert(SEC_WEBSOCKET_PROTOCOL, protocol.parse().expect("a name"));
    let (socket, answer) = client_async(request, stream).await.ok()?;
    assert_eq!(answer.headers()[SEC_WEBSOCKET_PROTOCOL], "mqtt");
    let arrival = server.sockets.lock().await.accept().await.expect("a connection");
    Some((socket, arrival))
}

#[tokio::test]
async fn bytes_pass_in_binary_messages_of_any_size() {
    let server = open_to_all().await;
    let (mut socket, mut arrival) = connected(&server, "other, mqtt").await.expect("a WebSocket");
    assert!(arrival.caller.anonymous);
    for part in [&b"ab"[..], b"", b"cde"] {
        socket.send(Message::Binary(Bytes::copy_from_slice(part))).await.expect("sent");
    }
    let mut read = [0; 5];
    arrival.stream.read_exact(&mut read).await.expect("five bytes");
    assert_eq!(&read, b"abcde");
    let all = vec![7; 300_000];
    let sending = async {
        arrival.stream.write_all(&all).await.expect("written");
        arrival.stream.flush().await.expect("flushed");
    };
    let receiving = async {
        let mut received = Vec::new();
        while received.len() < all.len() {
            let Some(Ok(Message::Binary(bytes))) = socket.next().await else { panic!("no binary message") };
            received.extend_from_slice(&bytes);
        }
        received
    };
    assert_eq!(tokio::join!(sending, receiving).1, all);
    socket.send(Message::text("no MQTT")).await.expect("sent");
    assert!(arrival.stream.read(&mut read).await.is_err());
}

#[tokio::test]
async fn a_client_must_offer_mqtt() {
    let server = open_to_all().await;
    assert!(connected(&server, "chat").await.is_none());
    assert_eq!(server.send("GET", "/mqtt", "", b"").await.status, 400);
}
