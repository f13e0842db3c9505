//! Writes a record to the audit trail for each request that may change something, and responds when peers have the change.
//!
//! Every route with another method than GET is recorded, unless it declares that it
//! [changes nothing](Route::changes_nothing). By default the object comes from the path, and the value afterwards is the
//! response. A route can say more with [`Route::state`] and its neighbors.

use std::{
    pin::Pin,
    sync::{Arc, OnceLock},
};

use axum::{
    RequestExt,
    body::Body,
    extract::{RawPathParams, Request, State},
    middleware::Next,
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use hyper::{StatusCode, header::HeaderValue};
use millpond_api::audit::{AuditApi, AuditOutcome, AuditRecord, value_of};
use millpond_client::node::WARNING_HEADER;
use millpond_core::{ids::device_hash, secrets::has_secrets, time::Span};
use millpond_gateway::{
    auth::{Login, author},
    listeners::Caller,
};
use millpond_query::ApiError;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::{Mutex, oneshot};

use crate::{
    Call, Server, body,
    login::{Access, Who},
    params,
    problem::{Code, Problem},
    routes::Route,
    scope::Named,
};

/// How long a change waits for the value of its object.
const READ_TIMEOUT: Span = Span::from_secs(1);
const NOT_STORED: &str = "the audit trail could not store the record of this change";
const NOT_COPIED: &str = "this change is in effect, but too few other nodes have confirmed a copy of it yet";
/// Beginnings of paths that are not part of an object's name. Definitions have two paths.
const PREFIXES: [&str; 5] = ["/v1/site/definitions/", "/v1/site/texts/", "/v1/cloud/", "/v1/", "/"];

type Reading = Pin<Box<dyn Future<Output = Result<Value, ApiError>> + Send>>;

/// How the requests of a route become records.
#[derive(Clone, Default)]
pub(crate) struct Recording {
    /// Reads the object's value. It also gets the body of the request.
    read: Option<Arc<dyn Fn(Call, Value) -> Reading + Send + Sync>>,
    /// Takes the value afterwards from the response. Without it, `read` is called again.
    after: Option<fn(Value) -> Value>,
    object: Option<&'static str>,
    request: Option<&'static [&'static str]>,
}

impl Route {
    /// Requests only read. The audit trail omits them.
    pub fn changes_nothing(self) -> Route {
        Route { memory: None, ..self.unaudited() }
    }

    /// Requests write, but too often for the audit trail.
    pub fn unaudited(self) -> Route {
        Route { recording: None, ..self }
    }

    /// Reads the value of the object for the audit trail, before and after a change.
    pub fn state<F>(mut self, read: impl Fn(Call, Value) -> F + Send + Sync + 'static) -> Route
    where
        F: Future<Output = Result<Value, ApiError>> + Send + 'static,
    {
        self.recording.get_or_insert_default().read = Some(Arc::new(move |call, body| Box::pin(read(call, body))));
        self
    }

    /// Takes the value after a change from the response.
    pub fn after(mut self, of_response: fn(Value) -> Value) -> Route {
        self.recording.get_or_insert_default().after = Some(of_response);
        self
    }

    /// Records only these fields of the request, because others can have secrets of any form.
    pub fn request_fields(mut self, fields: &'static [&'static str]) -> Route {
        self.recording.get_or_insert_default().request = Some(fields);
        self
    }

    /// Names the object in the audit trail, as in `mutes/{id}`. The parts in braces are parts of the path, or fields of
    /// the response or of the request.
    pub fn object(mut self, template: &'static str) -> Route {
        self.recording.get_or_insert_default().object = Some(template);
        self
    }
}

/// The named fields of an object.
pub(crate) fn only(mut value: Value, fields: &[&str]) -> Value {
    if let Some(all) = value.as_object_mut() {
        all.retain(|name, _| fields.contains(&name.as_str()));
    }
    value
}

/// A route that is recorded.
pub(super) struct Audited {
    server: Arc<Server>,
    path: &'static str,
    operation: String,
    /// The handler checks a secret itself.
    is_open: bool,
    has_dry_run: bool,
    recording: Recording,
}

/// The login of a request, once it is known.
#[derive(Clone, Default)]
struct Identified(Arc<OnceLock<Login>>);

/// Marks a response whose request has a record.
#[derive(Clone)]
pub(super) struct IsRecorded;

/// Keeps changes of one object at this node apart, so that each record has its own values.
#[derive(Default)]
pub(super) struct Turns([Mutex<()>; 32]);

/// Tells the trail whose request this is, in case it is refused.
pub(super) fn identified(request: &Request, who: &Who) {
    if let Some(Identified(login)) = request.extensions().get() {
        let _ = login.set(who.login.clone());
    }
}

/// Records the requests that do not pass the login check.
pub(super) async fn refusals(State(route): State<Arc<Audited>>, mut request: Request, next: Next) -> Response {
    let (login, address) = (Identified::default(), address_of(&request));
    let path = request.extract_parts::<RawPathParams>().await.ok();
    request.extensions_mut().insert(login.clone());
    let response = next.run(request).await;
    if response.extensions().get::<IsRecorded>().is_some() {
        return response;
    }
    let (response, answer) = opened(response).await;
    let mut record = route.record(login.0.get(), address);
    record.object = route.object(path.as_ref(), &[]);
    conclude(&mut record, response.status(), &answer);
    drop(route.server.node.audit.record(record, None));
    response
}

/// Records the requests that reach their handler.
pub(super) async fn changes(State(route): State<Arc<Audited>>, request: Request, next: Next) -> Response {
    let (head, sent) = request.into_parts();
    let sent = match body::read(&route.server, sent).await {
        Ok(sent) => sent,
        Err(problem) => return problem.into_response(),
    };
    let (env, is_login) = (route.server.env.clone(), route.path == "/v1/session");
    let peers = route.server.node.peers.clone();
    let began = env.now();
    let request = Request::from_parts(head, Body::from(sent.clone()));
    let change = async move { route.change(&*route.server.node.audit, request, sent, next).await };
    let mut response = if is_login {
        change.await
    } else {
        // In a task of its own, because a client that disconnects must not prevent the record.
        let (respond, response) = oneshot::channel();
        env.spawn(async move { drop(respond.send(change.await)) });
        response.await.unwrap_or_else(|_| Problem::new(Code::Failed).into_response())
    };
    if !is_login && response.status().is_success() && !peers.copy_edits(began).await {
        response.headers_mut().append(WARNING_HEADER, HeaderValue::from_static(NOT_COPIED));
    }
    response.extensions_mut().insert(IsRecorded);
    response
}

impl Audited {
    pub fn of(server: &Arc<Server>, route: &Route) -> Option<Arc<Audited>> {
        Some(Arc::new(Audited {
            server: server.clone(),
            path: route.path,
            operation: format!("{} {}", route.method.to_uppercase(), route.path),
            has_dry_run: route.params.iter().any(|param| param.name == "dry_run"),
            is_open: route.access == Access::Open,
            recording: route.recording.clone()?,
        }))
    }

    fn record(&self, login: Option<&Login>, address: Option<std::net::IpAddr>) -> AuditRecord {
        let record = AuditRecord::new(author(login, address), &*self.operation, "");
        AuditRecord { is_unauthenticated: login.is_none(), ..record }
    }

    async fn change(&self, trail: &dyn AuditApi, mut request: Request, sent: Bytes, next: Next) -> Response {
        let path = request.extract_parts::<RawPathParams>().await.ok();
        let call = request.extract_parts_with_state::<Call, _>(&self.server).await.ok();
        let address = address_of(&request);
        let mut record = self.record(call.as_ref().map(|call| &call.who.login), address);
        if !self.is_open {
            record.request = self.recording.request.map_or_else(|| value_of(&sent), |fields| fields_of(&sent, fields));
        }
        // The parameter decides, whatever the body says.
        if self.has_dry_run {
            let dry_run = matches!(params::read(request.uri()), Ok(Trial { dry_run: true }));
            if !record.request.is_object() {
                record.request = Value::Null;
            }
            record.request["dry_run"] = dry_run.into();
        }
        let tenant = params::read_all(request.uri()).ok().and_then(|Named { tenant, .. }| tenant);
        let tenant = tenant.or_else(|| Some(record.request["tenant"].as_str()?.to_owned()));
        record.object = self.object(path.as_ref(), &[&record.request]);
        let turns = &self.server.turns.0;
        let turn = match self.recording.read {
            Some(_) => Some(turns[device_hash(&record.object) as usize % turns.len()].lock().await),
            None => None,
        };
        record.before = self.read(call.as_ref(), &record.request).await;
        let begun = call.is_some().then(|| trail.begin(record.clone()));
        let (mut response, answer) = opened(next.run(request).await).await;
        conclude(&mut record, response.status(), &answer);
        if record.outcome == AuditOutcome::Done {
            record.object = self.object(path.as_ref(), &[&answer, &record.request]);
            record.author.tenant = record.author.tenant.or(tenant);
            record.change_set = answer["change_set"].as_str().unwrap_or_default().to_owned();
            if self.is_open {
                // Its handler has checked a secret, and names the login or the device.
                record.author = author(response.extensions().get(), address);
                answer["device_id"].as_str().inspect(|device| record.author.login = (*device).to_owned());
            }
            self.add_values(&mut record, call.as_ref(), answer).await;
        }
        drop(turn);
        // Such a request is a failed login, which has its record.
        let is_failed_login = self.is_open && response.status() == StatusCode::UNAUTHORIZED;
        if !is_failed_login && !trail.record(record, begun).await {
            response.headers_mut().insert(WARNING_HEADER, HeaderValue::from_static(NOT_STORED));
        }
        response
    }

    async fn add_values(&self, record: &mut AuditRecord, call: Option<&Call>, mut answer: Value) {
        if let Some(before) = answer.as_object_mut().and_then(|fields| fields.remove("before")) {
            record.before = before;
        }
        record.after = match (self.recording.after, &self.recording.read) {
            (Some(of_response), _) => of_response(answer),
            (None, Some(_)) => self.read(call, &record.request).await,
            (None, None) => answer,
        };
    }

    async fn read(&self, call: Option<&Call>, body: &Value) -> Value {
        let Some((read, call)) = self.recording.read.as_ref().zip(call) else { return Value::Null };
        match self.server.env.timeout(READ_TIMEOUT, read(call.clone(), body.clone())).await {
            Ok(Ok(value)) => value,
            Ok(Err(ApiError::NotFound(_))) => Value::Null,
            _ => "(could not be read)".into(),
        }
    }

    /// The route's own name for the object. Otherwise the path up to its last variable part.
    fn object(&self, path: Option<&RawPathParams>, documents: &[&Value]) -> String {
        let part = |part: &str| {
            let Some(name) = part.strip_prefix('{').and_then(|part| part.strip_suffix('}')) else {
                return Some(part.to_owned());
            };
            let in_path = path.into_iter().flatten().find(|(known, _)| *known == name);
            in_path.map(|(_, value)| value.to_owned()).or_else(|| {
                documents.iter().find_map(|document| match &document[name] {
                    Value::String(text) => Some(text.clone()),
                    Value::Number(number) => Some(number.to_string()),
                    _ => None,
                })
            })
        };
        let fill = |template: &str| Some(template.split('/').map(part).collect::<Option<Vec<_>>>()?.join("/"));
        let of_path = PREFIXES.iter().find_map(|prefix| self.path.strip_prefix(prefix)).unwrap_or_default();
        let of_path = of_path.rfind('}').map_or(of_path, |end| &of_path[..=end]);
        self.recording.object.into_iter().chain([of_path]).find_map(fill).unwrap_or_else(|| of_path.to_owned())
    }
}

#[derive(Deserialize)]
struct Trial {
    dry_run: bool,
}

fn address_of(request: &Request) -> Option<std::net::IpAddr> {
    request.extensions().get::<Caller>().map(|caller| caller.peer.ip())
}

fn conclude(record: &mut AuditRecord, status: StatusCode, answer: &Value) {
    if status.is_success() {
        return;
    }
    record.outcome = if status.is_server_error() { AuditOutcome::Failed } else { AuditOutcome::Refused };
    let code = answer["code"].as_str().unwrap_or(status.as_str());
    // An error can quote the request.
    let error = answer["error"].as_str().filter(|_| !record.is_unauthenticated && !has_secrets(&record.request));
    record.reason = format!("{code}: {}", error.or(status.canonical_reason()).unwrap_or_default());
}

/// A response, and its body.
async fn opened(response: Response) -> (Response, Value) {
    let (head, body) = response.into_parts();
    match axum::body::to_bytes(body, usize::MAX).await {
        Ok(bytes) => (Response::from_parts(head, Body::from(bytes.clone())), value_of(&bytes)),
        Err(_) => (Problem::new(Code::Failed).into_response(), Value::Null),
    }
}

fn fields_of(body: &[u8], fields: &[&str]) -> Value {
    Some(value_of(body)).filter(Value::is_object).map(|body| only(body, fields)).unwrap_or_default()
}
