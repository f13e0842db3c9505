//! Sends one HTTP request, or one [`mail`], to an external server.
//!
//! Each call has its own connection: alerts are few, and their receivers are slow. Redirects are not followed: when a
//! webhook moves, the configuration must change.

use std::{io, pin::pin};

use base64ct::{Base64, Encoding};
use bytes::Bytes;
use futures_util::future::{Either, select};
use http_body_util::{BodyExt, Full, Limited};
use hyper::{Request, Uri, header};
use hyper_util::rt::TokioIo;
use millpond_core::time::{Span, Timestamp};
use millpond_env::{Env, Stream};

#[cfg(test)]
mod tests;

use crate::tls::Trust;

/// Maximum size of a document that [`get`] returns.
const DOCUMENT_BYTES_MAX: usize = 1 << 20;
/// How much of a response [`send`] reads, for people, and how long it waits for that after the status.
const REPLY_BYTES_MAX: usize = 4 << 10;
const REPLY_WAIT: Span = Span::from_secs(1);

/// Why a call got no response. The server may still have received the request, except where a variant says that nothing
/// was sent.
#[derive(Debug, thiserror::Error)]
pub enum WebhookError {
    /// Nothing was sent.
    #[error("`{url}` is not a valid URL for a webhook: {why}")]
    BadUrl { url: String, why: &'static str },
    /// Nothing was sent.
    #[error("the header `{0}` has a name or value that HTTP does not allow")]
    BadHeader(String),
    /// Nothing was sent.
    #[error("cannot connect to {host}:{port}: {cause}")]
    Connect { host: String, port: u16, cause: io::Error },
    /// Nothing was sent.
    #[error("cannot establish a TLS connection to {host}: {cause}")]
    Tls { host: String, cause: io::Error },
    /// Nothing was sent.
    #[error("cannot read the trusted certificates: {0}")]
    BadTrust(String),
    #[error("no response: {0}")]
    Http(#[from] hyper::Error),
    #[error("no response within {0}")]
    TimedOut(Span),
    #[error("the server responded with status {0}")]
    Status(u16),
    #[error("the response is incomplete or too long")]
    BadBody,
}

/// The response of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Answer {
    pub status: u16,
    /// How long the server wants the caller to wait before a retry.
    pub retry_after: Option<Span>,
}

impl Answer {
    pub fn is_success(self) -> bool {
        (200..300).contains(&self.status)
    }

    /// Whether the server rejects the content of this request, so that a retry would fail too.
    pub fn refuses_content(self) -> bool {
        (400..500).contains(&self.status) && !matches!(self.status, 401 | 407 | 408 | 425 | 429)
    }
}

/// A request with any method.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// In capital letters.
    pub method: &'static str,
    pub url: String,
    pub headers: Vec<(String, String)>,
    pub body: Bytes,
}

/// The response of a server, and the beginning of its text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    pub answer: Answer,
    /// Empty when the server sent no text.
    pub text: String,
}

/// Makes a request and returns the response. Without `trust`, `https` servers need a certificate that one of Mozilla's
/// root certificates confirms.
///
/// # Errors
/// Like [`post`].
pub async fn send(env: &Env, trust: Option<&Trust>, call: &Call, timeout: Span) -> Result<Reply, WebhookError> {
    let target = Target::parse(&call.url)?;
    let mut request = request(&target, &call.headers, call.body.clone())?;
    *request.method_mut() = call.method.parse().unwrap_or(hyper::Method::POST);
    let reply = async {
        let stream = target.connect(env, trust).await?;
        exchange(env, stream, request).await
    };
    env.timeout(timeout, reply).await.unwrap_or(Err(WebhookError::TimedOut(timeout)))
}

/// The value of `Authorization` for a name and a password.
pub fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", Base64::encode_string(format!("{user}:{password}").as_bytes()))
}

/// Posts `body` and returns the response. `https` servers must have a certificate that one of Mozilla's root
/// certificates confirms.
///
/// # Errors
/// When there was no response within `timeout`. A response with any status is not an error.
pub async fn post(
    env: &Env,
    url: &str,
    headers: &[(String, String)],
    body: Bytes,
    timeout: Span,
) -> Result<Answer, WebhookError> {
    call(env, None, url, headers, body, timeout).await
}

/// Like [`post`], with additional root certificates besides Mozilla's.
///
/// # Errors
/// Like [`post`].
pub async fn post_trusting(
    env: &Env,
    trust: &Trust,
    url: &str,
    headers: &[(String, String)],
    body: Bytes,
    timeout: Span,
) -> Result<Answer, WebhookError> {
    call(env, Some(trust), url, headers, body, timeout).await
}

/// Fetches a small document. The server's certificate is checked like that of [`post`].
///
/// # Errors
/// When there was no successful response within `timeout`, or its body is longer than 1 MiB.
pub async fn get(env: &Env, url: &str, timeout: Span) -> Result<Bytes, WebhookError> {
    let call = Call { method: "GET", url: url.to_owned(), headers: Vec::new(), body: Bytes::new() };
    match fetch(env, None, &call, timeout, DOCUMENT_BYTES_MAX).await? {
        (200..300, document) => Ok(document),
        (status, _) => Err(WebhookError::Status(status)),
    }
}

/// Like [`send`], but returns the status and the whole body.
///
/// # Errors
/// When there was no response within `timeout`, or its body is longer than `bytes_max`.
pub async fn fetch(
    env: &Env,
    trust: Option<&Trust>,
    call: &Call,
    timeout: Span,
    bytes_max: usize,
) -> Result<(u16, Bytes), WebhookError> {
    let target = Target::parse(&call.url)?;
    let mut request = request(&target, &call.headers, call.body.clone())?;
    *request.method_mut() = call.method.parse().unwrap_or(hyper::Method::POST);
    let document = async {
        let stream = target.connect(env, trust).await?;
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        let document = pin!(async {
            let response = sender.send_request(request).await?;
            let status = response.status().as_u16();
            let body = Limited::new(response.into_body(), bytes_max).collect().await;
            body.map(|body| (status, body.to_bytes())).map_err(|_| WebhookError::BadBody)
        });
        match select(document, pin!(connection)).await {
            Either::Left((document, _)) => document,
            Either::Right((_, document)) => document.await,
        }
    };
    env.timeout(timeout, document).await.unwrap_or(Err(WebhookError::TimedOut(timeout)))
}

async fn call(
    env: &Env,
    trust: Option<&Trust>,
    url: &str,
    headers: &[(String, String)],
    body: Bytes,
    timeout: Span,
) -> Result<Answer, WebhookError> {
    let call = Call { method: "POST", url: url.to_owned(), headers: headers.to_vec(), body };
    Ok(send(env, trust, &call, timeout).await?.answer)
}

#[derive(Debug, PartialEq)]
struct Target {
    secure: bool,
    /// Without the brackets of an IPv6 address.
    host: String,
    port: u16,
    /// The value of the `Host` header.
    authority: String,
    path: String,
}

impl Target {
    fn parse(url: &str) -> Result<Target, WebhookError> {
        let bad = |why| WebhookError::BadUrl { url: url.into(), why };
        let uri: Uri = url.parse().map_err(|_| bad("it is not a URL"))?;
        let secure = match uri.scheme_str() {
            Some("http") => false,
            Some("https") => true,
            _ => return Err(bad("it does not start with http:// or https://")),
        };
        let authority = uri.authority().ok_or_else(|| bad("it has no host"))?;
        if authority.as_str().contains('@') {
            return Err(bad("it must not contain a login: use a header"));
        }
        let host = authority.host().trim_start_matches('[').trim_end_matches(']');
        if host.is_empty() {
            return Err(bad("it has no host"));
        }
        if authority.as_str() != authority.host() && authority.port_u16().is_none() {
            return Err(bad("its port is not a number up to 65535"));
        }
        Ok(Target {
            secure,
            host: host.into(),
            port: authority.port_u16().unwrap_or(if secure { 443 } else { 80 }),
            authority: authority.as_str().into(),
            path: uri.path_and_query().map_or("/", |path| path.as_str()).into(),
        })
    }

    async fn connect(&self, env: &Env, trust: Option<&Trust>) -> Result<Box<dyn Stream>, WebhookError> {
        let connected = env.net.connect(&self.host, self.port).await;
        let stream =
            connected.map_err(|cause| WebhookError::Connect { host: self.host.clone(), port: self.port, cause })?;
        if !self.secure {
            return Ok(stream);
        }
        let secured = match trust {
            Some(trust) => trust.connect(&self.host, stream).await,
            None => Trust::new(env, None)?.connect(&self.host, stream).await,
        };
        secured.map_err(|cause| WebhookError::Tls { host: self.host.clone(), cause })
    }
}

fn request(target: &Target, headers: &[(String, String)], body: Bytes) -> Result<Request<Full<Bytes>>, WebhookError> {
    let mut request = Request::new(Full::new(body));
    *request.method_mut() = hyper::Method::POST;
    let bad_url = |why| WebhookError::BadUrl { url: target.authority.clone(), why };
    *request.uri_mut() = target.path.parse().map_err(|_| bad_url("its path is not allowed in HTTP"))?;
    let own = [
        (header::HOST, target.authority.as_str()),
        (header::USER_AGENT, concat!("millpond/", env!("CARGO_PKG_VERSION"))),
        (header::CONNECTION, "close"),
    ];
    for (name, value) in own {
        let value = value.parse().map_err(|_| bad_url("its host is not allowed in HTTP"))?;
        request.headers_mut().insert(name, value);
    }
    for (name, value) in headers {
        let bad = || WebhookError::BadHeader(name.clone());
        let parsed: header::HeaderName = name.parse().map_err(|_| bad())?;
        // The configuration must not set headers that define how the body is framed.
        if parsed == header::CONTENT_LENGTH || parsed == header::TRANSFER_ENCODING || parsed == header::CONNECTION {
            return Err(bad());
        }
        let value = header::HeaderValue::from_bytes(value.as_bytes()).map_err(|_| bad())?;
        request.headers_mut().insert(parsed, value);
    }
    Ok(request)
}

async fn exchange(env: &Env, stream: Box<dyn Stream>, request: Request<Full<Bytes>>) -> Result<Reply, WebhookError> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let reply = pin!(async {
        let response = sender.send_request(request).await?;
        let retry_after = response.headers().get(header::RETRY_AFTER).and_then(|value| value.to_str().ok());
        let retry_after = retry_after.and_then(|text| wait(text, env.wall()));
        let answer = Answer { status: response.status().as_u16(), retry_after };
        let mut text = Vec::new();
        // The status decides about the request, so a text that breaks off or does not end is no error.
        let _ = env.timeout(REPLY_WAIT, read_beginning(response.into_body(), &mut text)).await;
        text.truncate(REPLY_BYTES_MAX);
        Ok(Reply { answer, text: String::from_utf8_lossy(&text).trim().to_owned() })
    });
    // The connection is driven here and not by a task, so that nothing outlives the call.
    match select(reply, pin!(connection)).await {
        Either::Left((reply, _)) => reply,
        Either::Right((_, reply)) => reply.await,
    }
}

async fn read_beginning(mut body: hyper::body::Incoming, text: &mut Vec<u8>) {
    while text.len() < REPLY_BYTES_MAX
        && let Some(Ok(frame)) = body.frame().await
    {
        text.extend_from_slice(frame.data_ref().map_or(&[][..], |data| data));
    }
}

/// `Retry-After`: seconds, or a date.
fn wait(text: &str, now: Timestamp) -> Option<Span> {
    let seconds = text.trim().parse::<u32>().map(|seconds| Span::from_secs(seconds.into()));
    let until = || {
        let date = jiff::fmt::rfc2822::parse(text.trim()).ok()?;
        Some(Timestamp::from_millis(date.timestamp().as_millisecond()).since(now).max(Span::ZERO))
    };
    seconds.ok().or_else(until)
}
