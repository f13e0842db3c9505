//! Publishes to NATS JetStream. The key of an item is its message identifier, by which a stream drops duplicates.
//!
//! The identifier of an array depends on all its keys, because after a restart the same items may be joined differently.

use std::{borrow::Cow, collections::BTreeMap, io::Write};

use anyhow::{Context, Result, ensure};
use millpond_core::time::Span;
use millpond_env::{Env, Mono, Stream};
use millpond_macros::boxed_async;
use millpond_query::Json;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use super::{SCHEME, Settings};
use crate::{
    address::{Address, CONNECT_TIMEOUT},
    login,
    sinks::{
        Answers, Part, Refusal, Setup, Sink,
        arrays::{self, Parcel},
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
const FORBIDDEN: &str = "-ERR 'Permissions Violation for Publish to ";

/// After this time without a response, a ping shows whether the server or only a stream is silent.
const STREAM_TIMEOUT: Span = Span::from_secs(15);

enum Reply {
    /// With the number of its message.
    To(usize, Vec<u8>),
    /// With the subject.
    Forbidden(String),
    Pong,
}

pub struct Nats {
    setup: Setup,
    settings: Settings,
    /// With the time of its last use.
    connection: Option<(Connection, Mono)>,
}

struct Connection {
    stream: BufReader<Box<dyn Stream>>,
    inbox: String,
    payload_max: usize,
    has_pinged: bool,
}

impl Nats {
    pub fn new(setup: Setup, settings: Settings) -> Nats {
        Nats { setup, settings, connection: None }
    }
}

#[boxed_async]
impl Sink for Nats {
    fn encoding(&self) -> Encode {
        self.settings.format.encoding()
    }

    fn topic(&self, message: &Message<'_>) -> String {
        subject(&self.settings, message)
    }

    async fn send(&mut self, part: Part<'_>, answers: &mut Answers) -> Result<()> {
        let env = &self.setup.env;
        let mut connection = match self.connection.take() {
            Some((connection, used)) if env.now().since(used) < PAUSE_MAX => connection,
            _ => Connection::open(&self.setup).await?,
        };
        if connection.publish(&self.setup, &self.settings, part, answers).await? {
            self.connection = Some((connection, env.now()));
        }
        Ok(())
    }

    async fn test(&mut self) -> Result<()> {
        Connection::open(&self.setup).await.map(drop)
    }
}

impl Connection {
    async fn open(setup: &Setup) -> Result<Connection> {
        let (env, login) = (&setup.env, &setup.spec.login);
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
            has_pinged: false,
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

    /// Returns whether the connection can be used again.
    async fn publish(
        &mut self,
        setup: &Setup,
        settings: &Settings,
        part: Part<'_>,
        answers: &mut Answers,
    ) -> Result<bool> {
        let more: String = setup.spec.headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
        let headers = format!("NATS/1.0\r\n{more}Nats-Msg-Id: ");
        let room = self.payload_max.saturating_sub(headers.len() + ID_BYTES_MAX);
        let parcels = arrays::join(part, |message| subject(settings, message), settings.items_per_message, room);
        // The subjects of the messages without a response.
        let (mut out, mut open) = (Vec::new(), BTreeMap::new());
        for (first, group) in (0..).step_by(GROUP).zip(parcels.chunks(GROUP)) {
            out.clear();
            for (at, parcel) in (first..).zip(group) {
                let message = parcel.message(part.load);
                let id = settings.items_per_message.map_or(Cow::from(message.key), |_| {
                    format!("{}+{}", message.key, &Part { items: &parcel.items, ..part }.digest().to_hex()[..16]).into()
                });
                let head = headers.len() + id.len() + 4;
                let total = head + message.body.len();
                if total > self.payload_max {
                    answers.refuse(&parcel.items, Refusal::MessageTooLarge, "it exceeds the server's `max_payload`");
                    continue;
                }
                let (subject, inbox) = (open.entry(at).or_insert(subject(settings, &message)), &self.inbox);
                write!(
                    &mut out as &mut dyn Write,
                    "HPUB {subject} {inbox}.{at} {head} {total}\r\n{headers}{id}\r\n\r\n"
                )?;
                out.extend_from_slice(&message.body);
                out.extend(b"\r\n");
            }
            self.write(&out).await?;
            while open.len() > if first + GROUP < parcels.len() { GROUP } else { 0 } {
                if !answer(self.reply(&setup.env).await?, &mut open, &parcels, answers)? {
                    return Ok(false);
                }
            }
        }
        Ok(!self.has_pinged)
    }

    async fn reply(&mut self, env: &Env) -> Result<Reply> {
        loop {
            if self.stream.buffer().is_empty() && env.timeout(STREAM_TIMEOUT, self.stream.fill_buf()).await.is_err() {
                self.has_pinged = true;
                self.write(b"PING\r\n").await?;
            }
            let line = line(&mut self.stream).await?;
            if let Some(rest) = line.strip_prefix(FORBIDDEN) {
                let subject = serde_json::from_str(rest.trim_end().trim_end_matches('\''));
                return subject
                    .map(Reply::Forbidden)
                    .with_context(|| format!("the server responded with {}", line.trim()));
            }
            let mut words = line.split_ascii_whitespace();
            match words.next() {
                Some("PING") => self.write(b"PONG\r\n").await?,
                Some("PONG") if self.has_pinged => return Ok(Reply::Pong),
                Some("MSG" | "HMSG") => {
                    let at = words.next().and_then(|subject| subject.rsplit('.').next()?.parse().ok());
                    let size = words.next_back().and_then(|size| size.parse().ok()).filter(|size| *size <= BYTES_MAX);
                    let (at, size): (usize, usize) = at.zip(size).context("the server sent a malformed message")?;
                    let mut reply = vec![0; size + 2];
                    self.stream.read_exact(&mut reply).await?;
                    return Ok(Reply::To(at, reply));
                }
                _ => {}
            }
        }
    }
}

fn subject(settings: &Settings, message: &Message<'_>) -> String {
    let template = settings.topic.as_deref().unwrap_or("millpond.{class}.{device}");
    message.topic(template, |c| !matches!(c, '.' | '*' | '>') && !c.is_whitespace())
}

/// Returns `false` when no more responses are expected.
fn answer(
    reply: Reply,
    open: &mut BTreeMap<usize, String>,
    parcels: &[Parcel<'_>],
    answers: &mut Answers,
) -> Result<bool> {
    match reply {
        Reply::To(at, reply) => {
            let subject = open.remove(&at).context("the server confirmed an unknown message")?;
            match refusal(&reply, &subject) {
                Some((refusal, why)) => answers.refuse(&parcels[at].items, refusal, why),
                None => answers.accept(&parcels[at].items),
            }
        }
        Reply::Forbidden(subject) => {
            let why = format!("the login has no permission to publish to `{subject}`");
            let at = *open.iter().find(|(_, of)| **of == subject).with_context(|| why.clone())?.0;
            open.remove(&at);
            answers.refuse(&parcels[at].items, Refusal::Topic, why);
        }
        // With a plain subscriber, the server does not say that a subject has no stream.
        Reply::Pong => {
            for (at, subject) in open {
                answers.refuse(
                    &parcels[*at].items,
                    Refusal::Topic,
                    format!("no JetStream stream responds for `{subject}`"),
                );
            }
            return Ok(false);
        }
    }
    Ok(true)
}

fn refusal(reply: &[u8], subject: &str) -> Option<(Refusal, String)> {
    if reply.starts_with(b"{\"stream\"") {
        return None;
    }
    let reply: Json = serde_json::from_slice(reply).unwrap_or_default();
    let why = || format!("for `{subject}`, JetStream responded with {}", reply["error"]["description"]);
    match &reply["error"] {
        Json::Null if reply["seq"].is_u64() => None,
        Json::Null => Some((Refusal::Topic, format!("no JetStream stream has the subject `{subject}`"))),
        error if error["err_code"] == TOO_LARGE => Some((Refusal::MessageTooLarge, why())),
        _ => Some((Refusal::Topic, why())),
    }
}

async fn line(stream: &mut BufReader<Box<dyn Stream>>) -> Result<String> {
    let mut line = String::new();
    stream.take(BYTES_MAX as u64).read_line(&mut line).await?;
    ensure!(line.ends_with('\n'), "the server closed the connection");
    ensure!(!line.starts_with("-ERR") || line.starts_with(FORBIDDEN), "the server responded with {}", line.trim());
    Ok(line)
}
