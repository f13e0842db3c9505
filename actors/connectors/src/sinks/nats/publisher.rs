//! Publishes to NATS JetStream. The key of an item is its message identifier, by which a stream drops duplicates.
//!
//! The identifier of an array depends on all its keys, because after a restart the same items may be joined differently.

use std::{borrow::Cow, io::Write};

use anyhow::{Context, Result, bail, ensure};
use async_trait::async_trait;
use millpond_core::time::Span;
use millpond_env::{Mono, Stream};
use millpond_query::Json;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use super::{SCHEME, Settings};
use crate::{
    address::{Address, CONNECT_TIMEOUT},
    login,
    sinks::{
        Load, Rejected, Setup, Sink,
        arrays::{self, Array},
        format::Encode,
        load::Message,
    },
    within,
};

/// Messages are written in groups of this size, and two groups can be unconfirmed.
const GROUP: usize = 1024;
/// Maximum size of a line or a message from the server.
const BYTES_MAX: usize = 64 << 10;
/// More than a message identifier and the end of the headers take.
const ID_BYTES_MAX: usize = 256;
/// Pings are not answered between deliveries, so a connection is not used after a longer pause.
const PAUSE_MAX: Span = Span::from_secs(60);
/// JetStream's code for a message that exceeds the stream's limit.
const TOO_LARGE: u64 = 10054;

pub struct Nats {
    setup: Setup,
    settings: Settings,
    /// With the time of its last use.
    connection: Option<(Connection, Mono)>,
    /// A stream does not announce its limit, so this shrinks when it refuses an array.
    array_bytes_max: usize,
}

struct Connection {
    stream: BufReader<Box<dyn Stream>>,
    inbox: String,
    payload_max: usize,
}

impl Nats {
    pub fn new(setup: Setup, settings: Settings) -> Nats {
        Nats { setup, settings, connection: None, array_bytes_max: usize::MAX }
    }
}

#[async_trait]
impl Sink for Nats {
    fn encoding(&self) -> Encode {
        self.settings.format.encoding()
    }

    async fn deliver(&mut self, load: &Load) -> Result<Rejected> {
        let env = &self.setup.node.env;
        let mut connection = match self.connection.take() {
            Some((connection, used)) if env.now().since(used) < PAUSE_MAX => connection,
            _ => Connection::open(&self.setup).await?,
        };
        let publish = connection.publish(&self.setup, &self.settings, load, &mut self.array_bytes_max);
        let rejected = within(env, load.timeout(), publish).await?;
        self.connection = Some((connection, env.now()));
        Ok(rejected)
    }
}

impl Connection {
    async fn open(setup: &Setup) -> Result<Connection> {
        let (env, login) = (&setup.node.env, &setup.spec.login);
        let address = Address::parse(&setup.spec.target, SCHEME)?;
        let (host, stream) = address.connect_plain(env).await?;
        let mut stream = BufReader::new(stream);
        let info = within(env, CONNECT_TIMEOUT, line(&mut stream)).await?;
        let info: Json =
            info.strip_prefix("INFO ").and_then(|info| info.parse().ok()).context("the server is not NATS")?;
        ensure!(address.has_tls || info["tls_required"] != true, "the server requires TLS: use nats+tls://");
        let mut connection = Connection {
            stream: BufReader::with_capacity(BYTES_MAX, address.secure(env, login, host, stream.into_inner()).await?),
            inbox: format!("_INBOX.{}", &blake3::hash(&env.entropy.seed("nats")).to_hex()[..16]),
            payload_max: info["max_payload"].as_u64().unwrap_or(1 << 20) as usize,
        };
        let secret = if login.user.is_some() { "pass" } else { "auth_token" };
        let options = json!({
            "name": setup.client_id(), "verbose": false, "headers": true, "no_responders": true,
            "user": login.user, secret: login::password(env, login).await?,
        });
        connection.write(format!("CONNECT {options}\r\nSUB {}.* 1\r\nPING\r\n", connection.inbox).as_bytes()).await?;
        within(env, CONNECT_TIMEOUT, line(&mut connection.stream)).await?;
        Ok(connection)
    }

    async fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.stream.write_all(bytes).await?;
        Ok(self.stream.flush().await?)
    }

    async fn publish(
        &mut self,
        setup: &Setup,
        settings: &Settings,
        load: &Load,
        array_bytes_max: &mut usize,
    ) -> Result<Rejected> {
        let template = settings.topic.as_deref().unwrap_or("millpond.{class}.{device}");
        let more: String = setup.spec.headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
        let headers = format!("NATS/1.0\r\n{more}Nats-Msg-Id: ");
        let subject_of =
            |message: &Message<'_>| message.topic(template, |c| !matches!(c, '.' | '*' | '>') && !c.is_whitespace());
        let arrays = settings.items_per_message.map(|items_max| {
            let room = self.payload_max.saturating_sub(headers.len() + ID_BYTES_MAX);
            arrays::join(load.messages(), subject_of, items_max.into(), room.min(*array_bytes_max))
        });
        let count = arrays.as_ref().map_or(load.len(), Vec::len);
        let message = |at: usize| match &arrays {
            Some(arrays) => (Cow::from(id_of(&arrays[at])), Message { body: arrays[at].body(), ..arrays[at].items[0] }),
            None => {
                let message = load.message(at);
                (Cow::from(message.key), message)
            }
        };
        let (mut out, mut unconfirmed, mut rejected) = (Vec::new(), 0, Rejected::default());
        for first in (0..count).step_by(GROUP) {
            let end = count.min(first + GROUP);
            out.clear();
            for at in first..end {
                let (id, message) = message(at);
                let head = headers.len() + id.len() + 4;
                let total = head + message.body.len();
                if total > self.payload_max {
                    rejected.add(message.key, "it exceeds the server's `max_payload`");
                    continue;
                }
                let (subject, inbox) = (subject_of(&message), &self.inbox);
                write!(
                    &mut out as &mut dyn Write,
                    "HPUB {subject} {inbox}.{at} {head} {total}\r\n{headers}{id}\r\n\r\n"
                )?;
                out.extend_from_slice(&message.body);
                out.extend(b"\r\n");
                unconfirmed += 1;
            }
            self.write(&out).await?;
            while unconfirmed > if end < count { GROUP } else { 0 } {
                let (at, reply) = self.reply().await?;
                ensure!(at < count, "the server confirmed an unknown message");
                ensure!(!reply.starts_with(b"NATS/1.0 503"), "no JetStream stream has the subjects `{template}`");
                if !reply.starts_with(b"{\"stream\"") {
                    let reply: Json = serde_json::from_slice(&reply).context("the response is not from JetStream")?;
                    match &reply["error"] {
                        Json::Null if reply["seq"].is_u64() => {}
                        error if error["err_code"] == TOO_LARGE => {
                            let (_, refused) = message(at);
                            if arrays.as_ref().is_some_and(|arrays| arrays[at].items.len() > 1) {
                                *array_bytes_max = refused.body.len() / 2;
                                bail!("an array exceeds the stream's `max_msg_size`; sending smaller ones");
                            }
                            rejected.add(refused.key, &error["description"])
                        }
                        _ => bail!("JetStream responded with {reply}"),
                    }
                }
                unconfirmed -= 1;
            }
        }
        Ok(rejected)
    }

    /// The next response, and the number of its message.
    async fn reply(&mut self) -> Result<(usize, Vec<u8>)> {
        loop {
            let line = line(&mut self.stream).await?;
            let mut words = line.split_ascii_whitespace();
            match words.next() {
                Some("PING") => self.write(b"PONG\r\n").await?,
                Some("MSG" | "HMSG") => {
                    let at = words.next().and_then(|subject| subject.rsplit('.').next()?.parse().ok());
                    let size = words.next_back().and_then(|size| size.parse().ok()).filter(|size| *size <= BYTES_MAX);
                    let (at, size): (usize, usize) = at.zip(size).context("the server sent a malformed message")?;
                    let mut reply = vec![0; size + 2];
                    self.stream.read_exact(&mut reply).await?;
                    return Ok((at, reply));
                }
                _ => {}
            }
        }
    }
}

fn id_of(array: &Array<'_>) -> String {
    let keys: Vec<&str> = array.items.iter().map(|item| item.key).collect();
    format!("{}+{}", keys[0], &blake3::hash(keys.join(" ").as_bytes()).to_hex()[..16])
}

async fn line(stream: &mut BufReader<Box<dyn Stream>>) -> Result<String> {
    let mut line = String::new();
    stream.take(BYTES_MAX as u64).read_line(&mut line).await?;
    ensure!(line.ends_with('\n'), "the server closed the connection");
    ensure!(!line.starts_with("-ERR"), "the server responded with {}", line.trim());
    Ok(line)
}
