//! The HTTP/1.1 client, with or without TLS.
//!
//! Each request has its own connection, which ends when its response is dropped. Redirects are not followed: when a
//! server moves, the configuration must change.

#[cfg(test)]
mod tests;

use std::{
    io,
    pin::{Pin, pin},
};

use base64ct::{Base64, Encoding};
use bytes::Bytes;
use futures_util::future::{Either, select};
use http_body_util::{BodyExt, Full};
use hyper::{HeaderMap, Request, StatusCode, Uri, body::Incoming, client::conn::http1, header};
use hyper_util::rt::TokioIo;
use millpond_core::{
    secrets,
    time::{Span, Timestamp},
};
use millpond_env::{Env, Stream};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use crate::{proxy::Proxy, tls::Trust};

/// How much of a body [`Client::send`] reads, for people, and how long it waits for that after the status.
const BEGINNING_BYTES_MAX: usize = 4 << 10;
const BEGINNING_WAIT: Span = Span::from_secs(1);

/// Why a request failed. After the first five nothing was sent; otherwise the server may have received the request.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    /// `url` has neither login nor path.
    #[error("`{url}` is not a valid URL: {why}")]
    BadUrl { url: String, why: &'static str },
    #[error("the header `{0}` has a name or value that HTTP does not allow")]
    BadHeader(String),
    #[error("cannot read the trusted certificates: {0}")]
    BadTrust(String),
    #[error("cannot connect to {host}:{port}: {cause}")]
    Connect { host: String, port: u16, cause: io::Error },
    #[error("cannot establish a TLS connection to {host}: {cause}")]
    Tls { host: String, cause: io::Error },
    #[error("no complete response: {0}")]
    Broken(hyper::Error),
    #[error("no response within {0}")]
    TimedOut(Span),
    #[error("the response is longer than {0} bytes")]
    TooLong(usize),
    #[error("the response is not JSON")]
    NotJson(#[from] serde_json::Error),
    /// With the text of [`Response::problem`].
    #[error("{0}")]
    Status(String),
    /// A node returned an error: `{"code": …, "error": …, "hint": …}` unless the error comes from a proxy.
    #[error("{}", crate::node::refusal_text(.status, .problem))]
    Refused { status: StatusCode, problem: Value },
}

impl HttpError {
    /// What the node advises.
    pub fn hint(&self) -> Option<&str> {
        let HttpError::Refused { problem, .. } = self else { return None };
        problem.get("hint")?.as_str()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// In capital letters.
    pub method: &'static str,
    pub url: String,
    pub headers: Vec<(String, String)>,
    pub body: Bytes,
}

impl Call {
    /// A body for people, without the parts of this request that can be secret.
    fn masked_in(&self, body: &[u8]) -> Bytes {
        let is_public = |name: &str| ["content-", "accept"].iter().any(|start| name.to_lowercase().starts_with(start));
        let values = self.headers.iter().filter(|(name, _)| !is_public(name)).map(|(_, value)| value.as_str());
        // A token can follow a word such as `Bearer`.
        let tokens = values.flat_map(|value| [value, value.rsplit(' ').next().unwrap_or_default()]);
        secrets::without_request(&String::from_utf8_lossy(body), &self.url, tokens).into()
    }
}

#[derive(Debug)]
pub struct Response<B = Bytes> {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: B,
}

impl Response {
    /// The body of a successful response.
    pub fn ok(self) -> Result<Bytes, HttpError> {
        if self.status.is_success() { Ok(self.body) } else { Err(HttpError::Status(self.problem())) }
    }

    /// The status and the beginning of the body, in one line.
    pub fn problem(&self) -> String {
        let text = String::from_utf8_lossy(&self.body[..self.body.len().min(300)]).replace(char::is_control, " ");
        format!("the server responded with status {} {text}", self.status.as_u16()).trim().to_owned()
    }

    /// How long the server wants the caller to wait before a retry.
    pub fn retry_after(&self, now: Timestamp) -> Option<Span> {
        let text = self.headers.get(header::RETRY_AFTER)?.to_str().ok()?.trim();
        if let Ok(seconds) = text.parse::<u32>() {
            return Some(Span::from_secs(seconds.into()));
        }
        let date = jiff::fmt::rfc2822::parse(text).ok()?;
        Some(Timestamp::from_millis(date.timestamp().as_millisecond()).since(now).max(Span::ZERO))
    }
}

/// In all its methods, a response with any status is not an error.
#[derive(Clone, Debug)]
pub struct Client {
    pub env: Env,
    /// Without it, `https` servers need a certificate that one of Mozilla's root certificates confirms.
    pub trust: Option<Trust>,
    pub timeout: Span,
}

impl Client {
    /// Returns the whole response. Unless it is successful, its body lacks the secrets of the request.
    pub async fn fetch(&self, call: &Call, body_bytes_max: usize) -> Result<Response, HttpError> {
        self.in_time(async {
            let Response { status, headers, body } = self.exchange(call).await?;
            let body = body.collect(body_bytes_max).await?;
            Ok(Response { status, headers, body: if status.is_success() { body } else { call.masked_in(&body) } })
        })
        .await
    }

    /// Returns the beginning of the body, without the secrets of the request. The status decides, so a body that
    /// breaks off or does not end is no error.
    pub async fn send(&self, call: &Call) -> Result<Response, HttpError> {
        let Response { status, headers, mut body } = self.open(call).await?;
        let mut beginning = Vec::new();
        let read = async {
            while beginning.len() < BEGINNING_BYTES_MAX && matches!(body.read(&mut beginning).await, Ok(true)) {}
        };
        let _ = self.env.timeout(BEGINNING_WAIT, read).await;
        beginning.truncate(BEGINNING_BYTES_MAX);
        Ok(Response { status, headers, body: call.masked_in(&beginning) })
    }

    /// Returns when status and headers have arrived. The body has no time limit.
    pub async fn open(&self, call: &Call) -> Result<Response<Body>, HttpError> {
        self.in_time(self.exchange(call)).await
    }

    pub(crate) async fn in_time<T>(&self, work: impl Future<Output = Result<T, HttpError>>) -> Result<T, HttpError> {
        self.env.timeout(self.timeout, work).await.unwrap_or(Err(HttpError::TimedOut(self.timeout)))
    }

    async fn exchange(&self, call: &Call) -> Result<Response<Body>, HttpError> {
        let target = Target::parse(&call.url)?;
        let proxy = Proxy::of(&self.env.proxies, target.secure, &target.host, target.port)
            .map_err(|cause| target.unreachable(cause))?;
        let request = target.request(call, proxy.as_ref().filter(|_| !target.secure))?;
        let (mut sender, connection) =
            http1::handshake(TokioIo::new(self.connect(&target, proxy).await?)).await.map_err(HttpError::Broken)?;
        let mut connection = Driver(Some(Box::pin(connection)));
        let (head, incoming) =
            connection.during(sender.send_request(request)).await.map_err(HttpError::Broken)?.into_parts();
        Ok(Response { status: head.status, headers: head.headers, body: Body { incoming, connection } })
    }

    async fn connect(&self, target: &Target, proxy: Option<Proxy>) -> Result<Box<dyn Stream>, HttpError> {
        let (Target { secure, host, port, .. }, net) = (target, &*self.env.net);
        let connected = match proxy {
            Some(proxy) if *secure => proxy.tunnel(net, host, *port).await,
            Some(proxy) => proxy.connect(net).await,
            None => net.connect(host, *port).await,
        };
        let stream = connected.map_err(|cause| target.unreachable(cause))?;
        if !secure {
            return Ok(stream);
        }
        let trust = self.trust.clone().map_or_else(|| Trust::new(&self.env, None), Ok)?;
        trust.connect(host, stream).await.map_err(|cause| HttpError::Tls { host: host.clone(), cause })
    }
}

/// The body of a response, while it arrives.
#[derive(Debug)]
pub struct Body {
    incoming: Incoming,
    connection: Driver,
}

impl Body {
    /// Appends the next part; `false` at the end. Loses nothing when it is cancelled.
    pub async fn read(&mut self, into: &mut Vec<u8>) -> Result<bool, HttpError> {
        let Some(frame) = self.connection.during(self.incoming.frame()).await else { return Ok(false) };
        into.extend_from_slice(&frame.map_err(HttpError::Broken)?.into_data().unwrap_or_default());
        Ok(true)
    }

    pub async fn collect(mut self, bytes_max: usize) -> Result<Bytes, HttpError> {
        let mut all = Vec::new();
        while self.read(&mut all).await? {
            if all.len() > bytes_max {
                return Err(HttpError::TooLong(bytes_max));
            }
        }
        Ok(all.into())
    }
}

/// A connection until it ends. Its user drives it, and not a task, so that nothing outlives the response.
#[derive(Debug)]
struct Driver(Option<Pin<Box<http1::Connection<TokioIo<Box<dyn Stream>>, Full<Bytes>>>>>);

impl Driver {
    async fn during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        // An error of the connection also appears as the error of its request or body.
        if let Some(connection) = &mut self.0
            && let Either::Left((done, _)) = select(work.as_mut(), connection).await
        {
            return done;
        }
        self.0 = None;
        work.await
    }
}

#[derive(Debug, PartialEq)]
pub(crate) struct Target {
    pub secure: bool,
    /// Without the brackets of an IPv6 address.
    pub host: String,
    pub port: u16,
    /// The value of the `Host` header.
    authority: String,
    path: String,
}

impl Target {
    pub fn parse(url: &str) -> Result<Target, HttpError> {
        let bad = |why| HttpError::BadUrl { url: secrets::address(url), why };
        let uri: Uri = url.parse().map_err(|_| bad("it is not a URL"))?;
        let secure = match uri.scheme_str() {
            Some("http") => false,
            Some("https") => true,
            _ => return Err(bad("it does not start with http:// or https://")),
        };
        let authority = uri.authority().ok_or_else(|| bad("it has no host"))?;
        if authority.as_str().contains('@') {
            return Err(bad("it must not contain a login: use the keys for user and password, or a header"));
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

    fn unreachable(&self, cause: io::Error) -> HttpError {
        HttpError::Connect { host: self.host.clone(), port: self.port, cause }
    }

    /// A proxy that reads the request needs the whole URL in it.
    fn request(&self, call: &Call, proxy: Option<&Proxy>) -> Result<Request<Full<Bytes>>, HttpError> {
        let mut request = Request::builder()
            .method(call.method)
            .uri(if proxy.is_some() { &call.url } else { &self.path })
            .header(header::HOST, &self.authority)
            .header(header::USER_AGENT, concat!("millpond/", env!("CARGO_PKG_VERSION")))
            .header(header::CONNECTION, "close")
            .body(Full::new(call.body.clone()))
            .map_err(|_| HttpError::BadUrl {
                url: self.authority.clone(),
                why: "HTTP does not allow its host or path",
            })?;
        let login = proxy.and_then(|proxy| Some(("Proxy-Authorization".to_owned(), proxy.authorization.clone()?)));
        for (name, value) in call.headers.iter().chain(&login) {
            let bad = || HttpError::BadHeader(name.clone());
            let parsed: header::HeaderName = name.parse().map_err(|_| bad())?;
            // The configuration must not set headers that define how the body is framed.
            if [header::CONTENT_LENGTH, header::TRANSFER_ENCODING, header::CONNECTION].contains(&parsed) {
                return Err(bad());
            }
            request.headers_mut().insert(parsed, value.as_bytes().try_into().map_err(|_| bad())?);
        }
        Ok(request)
    }
}

/// The value of `Authorization` for a name and a password.
pub fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", Base64::encode_string(format!("{user}:{password}").as_bytes()))
}

/// Escapes a part of a path or a query (RFC 3986).
pub fn escape(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}

/// A query string of the values that are set: `?a=1&b=2`, or an empty string.
pub fn query_string(pairs: &[(&str, Option<String>)]) -> String {
    let pairs: Vec<String> =
        pairs.iter().filter_map(|(key, value)| Some(format!("{key}={}", escape(value.as_deref()?)))).collect();
    if pairs.is_empty() { String::new() } else { format!("?{}", pairs.join("&")) }
}
