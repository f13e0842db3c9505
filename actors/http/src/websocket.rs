//! MQTT over WebSockets, for browsers and for networks that only let HTTP through: `GET /mqtt` with the subprotocol
//! `mqtt`.
//!
//! After the upgrade the connection belongs to the MQTT listener, which checks its login and limits.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use axum::{
    Extension,
    extract::{Request, State},
    response::{IntoResponse, Response},
};
use bytes::{Buf, Bytes};
use futures_util::{Sink, Stream as _};
use hyper::{HeaderMap, StatusCode, header, upgrade::Upgraded};
use hyper_util::rt::TokioIo;
use millpond_core::limits::PAYLOAD_BYTES_MAX;
use millpond_gateway::listeners::{Arrival, Caller};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{
        self, Message,
        handshake::derive_accept_key,
        protocol::{Role, WebSocketConfig},
    },
};

use crate::{
    Server,
    origin::is_from_another_site,
    problem::{Code, Problem},
    stream::{Activity, Busy},
};

/// Names of the subprotocol: of the standard, and of clients from before it.
const PROTOCOLS: [&str; 2] = ["mqtt", "mqttv3.1"];
/// Maximum size of a WebSocket message. One may contain several MQTT packets.
const MESSAGE_BYTES_MAX: usize = 4 * PAYLOAD_BYTES_MAX;

/// Switches a connection to MQTT.
pub(super) async fn mqtt(
    State(server): State<Arc<Server>>,
    Extension(mut caller): Extension<Caller>,
    Extension(activity): Extension<Arc<Activity>>,
    mut request: Request,
) -> Result<Response, Problem> {
    let (key, protocol) = read_upgrade(request.headers())?;
    let Some(sockets) = server.sockets.clone() else { return Err(Problem::new(Code::NotFound)) };
    if is_from_another_site(request.method(), request.headers(), &server.settings.trusted_origins) {
        // The page gets only what the password that it sends itself is worth.
        if std::mem::take(&mut caller.anonymous) | std::mem::take(&mut caller.certified).get().is_some() {
            let origin = request.headers().get(header::ORIGIN);
            tracing::info!(
                ?origin,
                "a page of another site needs an MQTT password, or an entry in `http.trusted_origins`"
            );
        }
    }
    let upgrade = hyper::upgrade::on(&mut request);
    // The connection is in use from now on, although it has no open request.
    let busy = activity.begin();
    server.env.spawn(async move {
        let Ok(upgraded) = upgrade.await else { return };
        let config = WebSocketConfig::default()
            .max_message_size(Some(MESSAGE_BYTES_MAX))
            .max_frame_size(Some(MESSAGE_BYTES_MAX))
            .max_write_buffer_size(2 * MESSAGE_BYTES_MAX);
        let socket = WebSocketStream::from_raw_socket(TokioIo::new(upgraded), Role::Server, Some(config)).await;
        let stream = Box::new(Bytestream { socket, unread: Bytes::new(), is_flushed: true, _busy: busy });
        let peer = caller.peer;
        if !sockets.pass(Arrival { stream, caller }) {
            tracing::warn!(%peer, "too many WebSockets at once; closing one");
        }
    });
    let headers = [
        (header::CONNECTION, "upgrade".to_owned()),
        (header::UPGRADE, "websocket".to_owned()),
        (header::SEC_WEBSOCKET_ACCEPT, key),
        (header::SEC_WEBSOCKET_PROTOCOL, protocol.to_owned()),
    ];
    Ok((StatusCode::SWITCHING_PROTOCOLS, headers).into_response())
}

/// The key for the response, and the subprotocol.
fn read_upgrade(headers: &HeaderMap) -> Result<(String, &'static str), Problem> {
    let words = |name: header::HeaderName| {
        let values = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
        values.flat_map(|value| value.split(',')).map(str::trim).collect::<Vec<&str>>()
    };
    let has = |name, wanted: &str| words(name).iter().any(|word| word.eq_ignore_ascii_case(wanted));
    let bad = |because: &str| Problem::new(Code::BadParameter).because(because);
    let key = headers.get(header::SEC_WEBSOCKET_KEY);
    let (true, true, true, Some(key)) = (
        has(header::CONNECTION, "upgrade"),
        has(header::UPGRADE, "websocket"),
        has(header::SEC_WEBSOCKET_VERSION, "13"),
        key,
    ) else {
        return Err(
            bad("this route is for MQTT clients that use WebSockets").with("hint", "connect to ws://HOST:PORT/mqtt")
        );
    };
    let offered = words(header::SEC_WEBSOCKET_PROTOCOL);
    let protocol = PROTOCOLS.into_iter().find(|protocol| offered.contains(protocol));
    let protocol = protocol.ok_or_else(|| bad("the client does not offer the WebSocket subprotocol `mqtt`"))?;
    Ok((derive_accept_key(key.as_bytes()), protocol))
}

/// The bytes in the binary messages of a WebSocket.
#[derive(Debug)]
struct Bytestream {
    socket: WebSocketStream<TokioIo<Upgraded>>,
    /// The rest of the last message.
    unread: Bytes,
    is_flushed: bool,
    _busy: Busy,
}

fn failed(error: tungstenite::Error) -> io::Error {
    match error {
        tungstenite::Error::Io(error) => error,
        other => io::Error::new(io::ErrorKind::InvalidData, other),
    }
}

impl AsyncRead for Bytestream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        while self.unread.is_empty() {
            match ready!(Pin::new(&mut self.socket).poll_next(cx)) {
                Some(Ok(Message::Binary(bytes))) => self.unread = bytes,
                // The standard requires binary messages.
                Some(Ok(Message::Text(_))) => return Poll::Ready(Err(io::ErrorKind::InvalidData.into())),
                // Responses to pings are sent by the library.
                Some(Ok(_)) => {}
                None | Some(Err(tungstenite::Error::ConnectionClosed | tungstenite::Error::AlreadyClosed)) => {
                    return Poll::Ready(Ok(()));
                }
                Some(Err(error)) => return Poll::Ready(Err(failed(error))),
            }
        }
        let len = self.unread.len().min(buffer.remaining());
        buffer.put_slice(&self.unread[..len]);
        self.unread.advance(len);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Bytestream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if !self.is_flushed {
            // The previous message must be sent first, so that a slow client holds the sender back.
            ready!(self.as_mut().poll_flush(cx))?;
        }
        ready!(Pin::new(&mut self.socket).poll_ready(cx)).map_err(failed)?;
        let len = bytes.len().min(MESSAGE_BYTES_MAX);
        let message = Message::Binary(Bytes::copy_from_slice(&bytes[..len]));
        Pin::new(&mut self.socket).start_send(message).map_err(failed)?;
        self.is_flushed = false;
        Poll::Ready(Ok(len))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.socket).poll_flush(cx)).map_err(failed)?;
        self.is_flushed = true;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match ready!(Pin::new(&mut self.socket).poll_close(cx)) {
            Ok(()) | Err(tungstenite::Error::ConnectionClosed | tungstenite::Error::AlreadyClosed) => {
                Poll::Ready(Ok(()))
            }
            Err(error) => Poll::Ready(Err(failed(error))),
        }
    }
}
