//! Gives a request with an `Idempotency-Key` its effect once. A repetition gets the first response.
//!
//! Every route that [writes](Route::memory) takes the header. A request that was refused has had no effect, and frees its key.

use std::sync::Arc;

use axum::{
    body::Body,
    extract::{Request, State},
    middleware::Next,
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use hyper::{
    StatusCode,
    header::{HeaderName, HeaderValue},
    http::request::Parts,
};
use millpond_api::requests::{Claim, KeyedRequest};
use millpond_core::{record, time::Span};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::{
    Server,
    audited::IsRecorded,
    body,
    login::{Access, Who},
    problem::{Code, Problem},
    routes::Route,
};

pub(crate) const KEY: &str = "Idempotency-Key";
const KEY_BYTES_MAX: usize = 255;

/// Marks the response to a repetition.
const REPLAYED: HeaderName = HeaderName::from_static("idempotent-replayed");

/// A repetition waits so often, and so long each time, for the first request to end.
const WAITS: (u32, Span) = (100, Span::from_millis(100));

/// Who remembers the requests of a route.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Memory {
    Site,
    /// For what devices send often, and for requests without a login.
    Node,
}

pub(super) struct Repeatable {
    pub server: Arc<Server>,
    pub memory: Memory,
    pub is_open: bool,
}

#[derive(Serialize, Deserialize)]
struct Remembered {
    status: u16,
    headers: Vec<(String, Bytes)>,
    body: Bytes,
}

impl Memory {
    /// That of a route by default. Logging in and out changes nothing that another request could repeat.
    pub fn of(method: &str, path: &str, access: Access) -> Option<Memory> {
        let writes = method != "get" && path != "/v1/session";
        writes.then_some(if access == Access::Open { Memory::Node } else { Memory::Site })
    }
}

impl Route {
    /// Requests carry what devices report of themselves. The audit trail omits them.
    pub fn of_reports(self) -> Route {
        Route { memory: Some(Memory::Node), ..self.unaudited() }
    }
}

pub(super) async fn once(State(route): State<Arc<Repeatable>>, request: Request, next: Next) -> Response {
    if !request.headers().contains_key(KEY) {
        return next.run(request).await;
    }
    // In a task of its own, because a client that disconnects must not keep the response from being remembered.
    let (respond, response) = oneshot::channel();
    route.server.env.clone().spawn(async move { drop(respond.send(route.run(request, next).await)) });
    response.await.unwrap_or_else(|_| Err(Problem::new(Code::Failed))).into_response()
}

impl Repeatable {
    async fn run(&self, request: Request, next: Next) -> Result<Response, Problem> {
        let (head, sent) = request.into_parts();
        let sent = body::read(&self.server, sent).await?;
        let keyed = self.keyed(&head, &sent)?;
        let requests = &self.server.node.requests;
        for _ in 0..WAITS.0 {
            match requests.begin(&keyed).await {
                Claim::Won => {
                    let (head, body) = next.run(Request::from_parts(head, Body::from(sent))).await.into_parts();
                    let body = axum::body::to_bytes(body, usize::MAX).await.map_err(|_| Problem::new(Code::Failed))?;
                    let headers = head.headers.iter();
                    let headers = headers.map(|(name, value)| (name.to_string(), value.as_bytes().to_vec().into()));
                    let remembered = Remembered { status: head.status.as_u16(), headers: headers.collect(), body };
                    requests.end(&keyed, self.may_have_effect(&remembered).then(|| record::encode(&remembered))).await;
                    return Ok(Response::from_parts(head, Body::from(remembered.body)));
                }
                Claim::Done(response) => return replayed(&response).ok_or_else(|| Problem::new(Code::Failed)),
                Claim::OfAnotherRequest => {
                    let why = "this was sent before with other values, and those are in effect";
                    return Err(Problem::new(Code::KeyTaken).because(why));
                }
                Claim::Begun => self.server.env.sleep(WAITS.1).await,
            }
        }
        Err(Problem::new(Code::KeyTaken).because("this was sent before, and may be in effect: it has not ended yet"))
    }

    fn keyed(&self, head: &Parts, body: &[u8]) -> Result<KeyedRequest, Problem> {
        let key = head.headers.get(KEY).map_or(&[][..], HeaderValue::as_bytes);
        if !(1..=KEY_BYTES_MAX).contains(&key.len()) {
            return Err(Problem::new(Code::BadParameter).because(format!("{KEY} has 1 to {KEY_BYTES_MAX} bytes")));
        }
        let who = head.extensions.get::<Who>().map(|who| &who.login);
        let (tenant, name) = who.map_or(("", ""), |login| (login.tenant.as_deref().unwrap_or_default(), &login.name));
        let id = hash("millpond 2027 id of a request", &[tenant.as_bytes(), name.as_bytes(), key]);
        let target = format!("{} {}", head.method, head.uri.path_and_query().map_or("", |path| path.as_str()));
        let secret = hash("millpond 2027 secret of a request", &[&id, target.as_bytes(), body]);
        // Clients without a login do not take each other's keys.
        let id = if self.is_open { hash("millpond 2027 id of a request", &[&secret]) } else { id };
        Ok(KeyedRequest { id, secret, is_shared: self.memory == Memory::Site })
    }

    /// Devices must resend what was not confirmed, and the node recognizes such events.
    fn may_have_effect(&self, response: &Remembered) -> bool {
        let is_unknown = || {
            let problem: serde_json::Value = serde_json::from_slice(&response.body).unwrap_or_default();
            [Code::Failed, Code::NotConfirmed].iter().any(|code| problem["code"] == code.entry().code)
        };
        response.status < 400 || self.memory == Memory::Site && is_unknown()
    }
}

fn hash(purpose: &str, parts: &[&[u8]]) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new_derive_key(purpose);
    for part in parts {
        hasher.update(&(part.len() as u64).to_le_bytes()).update(part);
    }
    hasher.finalize().into()
}

fn replayed(remembered: &[u8]) -> Option<Response> {
    let Remembered { status, headers, body } = record::decode(remembered).ok()?;
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = StatusCode::from_u16(status).ok()?;
    for (name, value) in headers {
        response.headers_mut().append(HeaderName::try_from(name).ok()?, HeaderValue::from_bytes(&value).ok()?);
    }
    response.headers_mut().insert(REPLAYED, HeaderValue::from_static("true"));
    // The audit trail has the first request.
    response.extensions_mut().insert(IsRecorded);
    Some(response)
}
