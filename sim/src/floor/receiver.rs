//! An HTTP/1.1 server. It accepts notifications and the loads of webhook sinks, and is polled by sources.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use millpond_core::{
    time::{Span, Timestamp},
    value::Value,
};
use millpond_env::{Env, Stream};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{Floor, true_time};
use crate::witness::{Notified, Sent, Witness, digest};

/// Bytes of one request.
const REQUEST_BYTES_MAX: usize = 4 << 20;
/// Longer than the timeouts of connectors.
const SILENCE: Span = Span::from_secs(300);

/// At this path a receiver refuses larger requests, and those with a reading whose number is a multiple of this one.
const PICKY: (&str, usize, u64) = ("/picky", 4096, 17);

pub(super) async fn receive(env: Env, floor: Floor, name: String) {
    let address = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 80);
    let Ok(mut listener) = env.net.listen(address).await else { return };
    while let Ok((stream, _)) = listener.accept().await {
        env.spawn(serve(env.clone(), floor.clone(), name.clone(), stream));
    }
}

pub(super) struct Request {
    pub path: String,
    /// The `Idempotency-Key`.
    key: String,
    /// Whether a sink has sent it.
    is_load: bool,
    body: Vec<u8>,
}

/// What a failing receiver responds to connectors, in turn, before it closes the connection.
const MISBEHAVIOR: [&str; 5] = [
    "HTTP/1.1 503 Service Unavailable\r\ncontent-length: 0\r\n\r\n",
    "HTTP/1.1 400 Bad Request\r\ncontent-length: 0\r\n\r\n",
    "HTTP/1.1 20",
    "220 this is no HTTP server\r\n\r\n",
    "",
];

async fn serve(env: Env, floor: Floor, name: String, mut stream: Box<dyn Stream>) {
    let mut buffer = Vec::new();
    while let Some(Request { path, key, is_load, body }) = request(&mut stream, &mut buffer).await {
        let (url, at, is_failing) = (format!("http://{name}{path}"), true_time(&env), floor.is_failing(&name));
        let polled = floor.with_witness(|witness| witness.polled.get(&url).copied());
        if is_failing && (is_load || polled.is_some()) {
            let response = MISBEHAVIOR[at.0 as usize % MISBEHAVIOR.len()];
            // It crashes when it has stored a part of the load.
            if path == PICKY.0 && response == MISBEHAVIOR[2] {
                floor.with_witness(|witness| take_load(witness, url, &body[..body.len() / 2]));
            }
            // Status 400 says that the items are at fault.
            if is_load && response == MISBEHAVIOR[1] {
                floor.with_witness(|witness| {
                    let refused = items(witness, &body);
                    witness.unwanted.extend(refused);
                });
            }
            let _ = stream.write_all(response.as_bytes()).await;
            return env.sleep(if response.is_empty() { SILENCE } else { Span::ZERO }).await;
        }
        let mut content = String::new();
        let mut status = if is_failing { "500 Internal Server Error" } else { "200 OK" };
        floor.with_witness(|witness| match polled {
            _ if is_failing => {}
            Some(device) => content = measure(witness, device, &env),
            None if is_load => status = take_load(witness, url, &body),
            None => {
                let body = serde_json::from_slice(&body).unwrap_or_default();
                witness.notifications.push(Notified { at, receiver: name.clone(), key, body });
            }
        });

        let response = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{content}", content.len());
        if stream.write_all(response.as_bytes()).await.is_err() {
            return;
        }
    }
}

/// The next reading of a polled device, as JSON.
fn measure(witness: &mut Witness, device: u32, env: &Env) -> String {
    if let Some(polls) = witness.polls.get_mut(&device) {
        polls.push(true_time(env));
        return json!({ "count": polls.len() }).to_string();
    }
    let (seq, stamp) = (witness.devices[device as usize].readings.len() as u64 + 1, env.wall());
    let digest = digest(stamp, [("count", Value::F64(seq as f64))].into_iter());
    witness.measured(device, seq, Sent { stamp, measured: true_time(env), acked: Sent::NEVER, digest });
    json!({ "ts": stamp.as_millis(), "seq": seq, "count": seq }).to_string()
}

/// The readings in a load, each with its key.
fn items(witness: &Witness, body: &[u8]) -> Vec<((u32, u64), String)> {
    let mut items = Vec::new();
    for line in serde_json::Deserializer::from_slice(body).into_iter::<serde_json::Value>().flatten() {
        let device = line["item"]["device"].as_str().and_then(|name| witness.by_name.get(name));
        let time = line["item"]["ts"].as_f64().map_or(Timestamp::MIN, |ms| Timestamp::from_millis(ms as i64));
        let reading =
            device.and_then(|device| Some((*device, witness.number(*device, line["item"]["seq"].as_u64(), time)?)));
        items.extend(reading.zip(line["key"].as_str().map(str::to_owned)));
    }
    items
}

/// Returns the status.
fn take_load(witness: &mut Witness, url: String, body: &[u8]) -> &'static str {
    let is_picky = url.ends_with(PICKY.0);
    let items = items(witness, body);
    if is_picky && body.len() > PICKY.1 {
        return "413 Content Too Large";
    }
    if let Some((reading, key)) = items.iter().find(|((_, seq), _)| is_picky && seq % PICKY.2 == 0) {
        witness.unwanted.insert(*reading, key.clone());
        return "422 Unprocessable Content";
    }
    let keys = witness.forwarded.entry(url).or_default();
    items.into_iter().for_each(|(reading, key)| _ = keys.entry(reading).or_default().insert(key));
    "200 OK"
}

/// `None` when the connection has closed, or the request is malformed.
pub(super) async fn request(stream: &mut Box<dyn Stream>, buffer: &mut Vec<u8>) -> Option<Request> {
    loop {
        if let Some(end) = buffer.windows(4).position(|bytes| bytes == b"\r\n\r\n") {
            let head = String::from_utf8_lossy(&buffer[..end]).into_owned();
            let value = |wanted: &str| {
                let of = |line: &str| {
                    line.split_once(':').map(|(name, value)| (name.to_lowercase(), value.trim().to_owned()))
                };
                head.lines().filter_map(of).find(|(name, _)| name == wanted).map(|(_, value)| value)
            };
            let length: usize = value("content-length").map_or(Ok(0), |length| length.parse()).ok()?;
            let whole = end + 4 + length;
            if buffer.len() >= whole {
                let body = buffer[end + 4..whole].to_vec();
                buffer.drain(..whole);
                let (path, key) = (head.split(' ').nth(1)?.to_owned(), value("idempotency-key").unwrap_or_default());
                let is_load = value("content-type").is_some_and(|media| media == "application/x-ndjson");
                return Some(Request { path, key, is_load, body });
            }
        }
        if buffer.len() > REQUEST_BYTES_MAX || stream.read_buf(buffer).await.ok()? == 0 {
            return None;
        }
    }
}
