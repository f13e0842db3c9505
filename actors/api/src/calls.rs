//! Calls between nodes, of one site or of two. A [`Call`] has the name, the request and the response of one in a single constant,
//! which both the caller and the handler use.
//!
//! The bytes of a released call never change. `tests/golden/calls` has those of each.

use std::{pin::Pin, sync::Arc};

use bytes::Bytes;
use millpond_core::{erased::Erased, ids::Origin, record, time::Span};
use millpond_query::ApiError;
use serde::{Serialize, de::DeserializeOwned};

/// How long a node waits for the response to a call that takes no work.
pub const TIMEOUT: Span = Span::from_secs(3);
const OK: u16 = 200;

pub struct Call<Request, Response> {
    pub name: Name,
    request: Codec<Request>,
    response: Codec<Response>,
    pub timeout: Span,
    /// It waits behind all other traffic of its link.
    pub is_bulk: bool,
}

/// Several calls can share one `what`. Their requests are then the variants of an enum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Name {
    pub what: &'static str,
    variant: Option<Variant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Variant {
    name: &'static str,
    format: Format,
    has_content: bool,
}

pub struct Codec<T> {
    format: Format,
    encode: fn(&T) -> Bytes,
    decode: fn(Bytes) -> Result<T, String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Format {
    Json,
    Binary,
}

/// A response as it is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    pub status: u16,
    pub body: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    #[error("it does not respond")]
    NoResponse,
    /// The peer does not know the call, or has not started the part that handles it.
    #[error("it is starting, or runs an earlier version")]
    Unknown,
    #[error("its response is malformed: {0}")]
    Malformed(String),
    /// The error of the peer's handler.
    #[error(transparent)]
    Refused(ApiError),
}

impl From<CallError> for ApiError {
    fn from(error: CallError) -> ApiError {
        match error {
            CallError::NoResponse | CallError::Unknown => ApiError::Unavailable,
            CallError::Malformed(_) => ApiError::Failed(error.to_string()),
            CallError::Refused(error) => error,
        }
    }
}

impl<T: Serialize + DeserializeOwned> Codec<T> {
    pub const JSON: Codec<T> = Codec {
        format: Format::Json,
        // A value that JSON cannot express becomes an empty body, which the peer reports as malformed.
        encode: |value| serde_json::to_vec(value).unwrap_or_default().into(),
        decode: |bytes| serde_json::from_slice(&bytes).map(Erased::into_inner).map_err(|error| error.to_string()),
    };
    pub const MESSAGE_PACK: Codec<T> = Codec {
        format: Format::Binary,
        encode: |value| record::encode(value).into(),
        decode: |bytes| record::decode(&bytes).map_err(|error| error.to_string()),
    };
    /// The same bytes, for results with many values: see [`record::decode_hot`].
    pub const MESSAGE_PACK_HOT: Codec<T> = Codec {
        format: Format::Binary,
        encode: |value| record::encode(value).into(),
        decode: |bytes| record::decode_hot(&bytes).map_err(|error| error.to_string()),
    };
}

impl Codec<Bytes> {
    /// For a protocol that another part of the node encodes.
    pub const RAW: Codec<Bytes> = Codec { format: Format::Binary, encode: Bytes::clone, decode: Ok };
}

impl<Request: Serialize + DeserializeOwned, Response: Serialize + DeserializeOwned> Call<Request, Response> {
    pub const fn json(what: &'static str) -> Self {
        Call::new(what, Codec::JSON, Codec::JSON)
    }

    pub const fn message_pack(what: &'static str) -> Self {
        Call::new(what, Codec::MESSAGE_PACK, Codec::MESSAGE_PACK)
    }
}

impl<Request, Response> Call<Request, Response> {
    pub const fn new(what: &'static str, request: Codec<Request>, response: Codec<Response>) -> Self {
        Call { name: Name { what, variant: None }, request, response, timeout: TIMEOUT, is_bulk: false }
    }

    /// A request of the type `()` is a variant without content.
    pub const fn variant(self, name: &'static str) -> Self {
        assert!(name.len() < 32, "MessagePack has a longer header for such a name");
        let variant = Variant { name, format: self.request.format, has_content: size_of::<Request>() > 0 };
        Call { name: Name { what: self.name.what, variant: Some(variant) }, ..self }
    }

    pub const fn within(self, timeout: Span) -> Self {
        Call { timeout, ..self }
    }

    pub const fn bulk(self) -> Self {
        Call { is_bulk: true, ..self }
    }

    pub fn encode_request(&self, request: &Request) -> Bytes {
        let content = (self.request.encode)(request);
        match self.name.variant {
            None => content,
            Some(variant) if variant.has_content => [&variant.start()[..], &content, variant.end()].concat().into(),
            Some(variant) => variant.start().into(),
        }
    }

    /// `None` when the request is malformed, or of another variant.
    pub fn decode_request(&self, body: &Bytes) -> Option<Request> {
        let content = match self.name.variant {
            None => body.clone(),
            Some(variant) => variant.content(body)?,
        };
        (self.request.decode)(content).ok()
    }

    pub fn encode_response(&self, response: &Result<Response, ApiError>) -> Answer {
        match response {
            Ok(response) => Answer { status: OK, body: (self.response.encode)(response) },
            Err(error) => encode_error(error, self.response.format),
        }
    }

    /// # Errors
    /// The error of the peer, or that the response is malformed.
    pub fn decode_response(&self, answer: Answer) -> Result<Response, CallError> {
        if answer.status == OK {
            return (self.response.decode)(answer.body).map_err(CallError::Malformed);
        }
        Err(CallError::Refused(decode_error(&answer, self.response.format)))
    }
}

impl Answer {
    pub fn ok(body: Bytes) -> Answer {
        Answer { status: OK, body }
    }

    pub fn is_ok(&self) -> bool {
        self.status == OK
    }
}

impl Name {
    /// Whether a request is meant for this call.
    pub fn is_of(&self, what: &str, body: &Bytes) -> bool {
        self.what == what && self.variant.is_none_or(|variant| variant.content(body).is_some())
    }
}

/// Serde writes a variant as its name, or as a map from its name to its content.
impl Variant {
    fn start(self) -> Vec<u8> {
        const MAP_OF_ONE: u8 = 0x81;
        const SHORT_TEXT: u8 = 0xa0;
        let name = self.name;
        match (self.format, self.has_content) {
            (Format::Json, true) => format!("{{\"{name}\":").into_bytes(),
            (Format::Json, false) => format!("\"{name}\"").into_bytes(),
            (Format::Binary, true) => [&[MAP_OF_ONE, SHORT_TEXT | name.len() as u8], name.as_bytes()].concat(),
            (Format::Binary, false) => [&[SHORT_TEXT | name.len() as u8], name.as_bytes()].concat(),
        }
    }

    fn end(self) -> &'static [u8] {
        if self.format == Format::Json && self.has_content { b"}" } else { b"" }
    }

    fn content(self, body: &Bytes) -> Option<Bytes> {
        let content = body.strip_prefix(&self.start()[..])?.strip_suffix(self.end())?;
        Some(match (self.has_content, self.format) {
            (true, _) => body.slice_ref(content),
            (false, Format::Json) => Bytes::from_static(b"null"),
            (false, Format::Binary) => record::encode(&()).into(),
        })
    }
}

/// The one table of errors. Earlier releases take a status that they do not know for a failure of the peer.
fn encode_error(error: &ApiError, format: Format) -> Answer {
    let status = match error {
        ApiError::Invalid(_) => 400,
        ApiError::NotFound(_) => 404,
        ApiError::Unconfirmed(_) => 409,
        ApiError::Outdated(_) => 412,
        ApiError::TooLarge(_) => 422,
        ApiError::Busy(_) => 429,
        ApiError::Failed(_) | ApiError::Unavailable => 503,
    };
    let body = match format {
        Format::Json => serde_json::Value::from(error.to_string()).to_string(),
        Format::Binary => error.to_string(),
    };
    Answer { status, body: body.into() }
}

fn decode_error(answer: &Answer, format: Format) -> ApiError {
    let quoted = serde_json::from_slice(&answer.body).ok().filter(|_| format == Format::Json);
    let text: String = quoted.unwrap_or_else(|| String::from_utf8_lossy(&answer.body).into_owned());
    match answer.status {
        400 => ApiError::Invalid(text),
        404 => ApiError::NotFound(text),
        409 => ApiError::Unconfirmed(text),
        412 => ApiError::Outdated(text),
        422 => ApiError::TooLarge(text),
        429 => ApiError::Busy(text),
        _ if text == ApiError::Unavailable.to_string() => ApiError::Unavailable,
        _ => ApiError::Failed(text),
    }
}

impl<T> Clone for Codec<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Codec<T> {}

impl<Request, Response> Clone for Call<Request, Response> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<Request, Response> Copy for Call<Request, Response> {}

pub type Responding = Pin<Box<dyn Future<Output = Answer> + Send>>;
/// Gets the state of a part, the calling node and the request. Returns `None` for a malformed request.
type Handle<State, Caller> = Box<dyn Fn(State, Caller, &Bytes) -> Option<Responding> + Send + Sync>;

/// The calls that one part of a node handles.
pub struct Handlers<State, Caller = Origin>(Vec<(Name, Handle<State, Caller>)>);

/// The handler of one call, with the state of its part.
#[derive(Clone)]
pub struct Handler<Caller = Origin> {
    pub name: Name,
    handle: Arc<Handle<(), Caller>>,
}

impl<State, Caller> Default for Handlers<State, Caller> {
    fn default() -> Self {
        Handlers(Vec::new())
    }
}

impl<State: Clone + Send + Sync + 'static, Caller: 'static> Handlers<State, Caller> {
    #[must_use]
    pub fn on<Request: 'static, Response: 'static, Handled>(
        mut self,
        call: Call<Request, Response>,
        handle: impl Fn(State, Caller, Request) -> Handled + Send + Sync + 'static,
    ) -> Self
    where
        Handled: Future<Output = Result<Response, ApiError>> + Send + 'static,
    {
        let handle = move |state, from, body: &Bytes| -> Option<Responding> {
            let handled = handle(state, from, call.decode_request(body)?);
            Some(Box::pin(async move { call.encode_response(&handled.await) }))
        };
        self.0.push((call.name, Box::new(handle)));
        self
    }

    #[must_use]
    pub fn and(mut self, more: Handlers<State, Caller>) -> Self {
        self.0.extend(more.0);
        self
    }

    pub fn names(&self) -> Vec<Name> {
        self.0.iter().map(|(name, _)| *name).collect()
    }

    pub fn with(self, state: State) -> Vec<Handler<Caller>> {
        let handler = |(name, handle): (Name, Handle<State, Caller>)| {
            let state = state.clone();
            Handler { name, handle: Arc::new(Box::new(move |(), from, body| handle(state.clone(), from, body))) }
        };
        self.0.into_iter().map(handler).collect()
    }
}

impl<Caller> Handler<Caller> {
    /// `None` for a malformed request.
    pub fn respond(&self, from: Caller, body: &Bytes) -> Option<Responding> {
        (self.handle)((), from, body)
    }
}

pub mod golden;
