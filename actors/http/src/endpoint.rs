//! Routes whose bodies and responses are Rust types. The OpenAPI document takes its schemas from them.

use std::{
    net::IpAddr,
    sync::{Arc, OnceLock},
};

use axum::{
    extract::{FromRequestParts, RawPathParams},
    response::{IntoResponse, Response},
    routing::{MethodRouter, delete, get, patch, post, put},
};
use bytes::Bytes;
use futures_util::{
    FutureExt,
    future::{self, BoxFuture},
};
use hyper::{Uri, header, http::request::Parts};
use millpond_api::{Services, SiteApi, audit::Author, cloud::CloudApi, precondition};
use millpond_core::{erased::Erased, time::Timestamp};
use millpond_gateway::{broker::Broker, listeners::Caller};
use millpond_query::{
    budget::{Budget, Charge},
    scope::Scope,
};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use crate::{
    Server, body,
    login::{Access, Who},
    params,
    problem::{Code, Problem},
    routes::{Answer, Route},
};

/// A request to an endpoint.
#[derive(Clone)]
pub(crate) struct Call {
    server: Arc<Server>,
    pub who: Who,
    pub scope: Scope,
    pub address: Option<IpAddr>,
    /// The versions to which a change is limited, from `If-Match` or `If-None-Match: *`.
    pub if_match: Option<String>,
    /// The `ETag` of the response.
    version: Arc<OnceLock<String>>,
    path: Arc<RawPathParams>,
    uri: Uri,
}

impl FromRequestParts<Arc<Server>> for Call {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, server: &Arc<Server>) -> Result<Call, Problem> {
        let path = RawPathParams::from_request_parts(parts, server).await;
        let path = Arc::new(path.map_err(|error| Problem::new(Code::BadParameter).because(error.body_text()))?);
        let who = parts.extensions.get::<Who>().ok_or_else(|| Problem::new(Code::LoginNeeded))?.clone();
        let address = parts.extensions.get::<Caller>().map(|caller| caller.peer.ip());
        let scope = parts.extensions.get::<Scope>().ok_or_else(|| Problem::new(Code::LoginNeeded))?.clone();
        let is_new = parts.headers.get(header::IF_NONE_MATCH).is_some_and(|tags| tags == "*");
        let if_match =
            parts.headers.get(header::IF_MATCH).map(|tags| String::from_utf8_lossy(tags.as_bytes()).into_owned());
        let if_match = if_match.or_else(|| is_new.then(|| precondition::ABSENT.to_owned()));
        let uri = parts.uri.clone();
        Ok(Call { server: server.clone(), who, scope, address, if_match, version: Arc::default(), path, uri })
    }
}

impl Call {
    /// For an operation that writes further records to the audit trail.
    pub fn author(&self) -> Author {
        millpond_gateway::auth::author(Some(&self.who.login), self.address)
    }

    /// Gives the response an `ETag`.
    pub fn set_version(&self, version: &str) {
        self.version.get_or_init(|| format!("\"{version}\""));
    }

    pub fn node(&self) -> &Services {
        &self.server.node
    }

    pub fn env(&self) -> &millpond_env::Env {
        &self.server.env
    }

    pub fn auth(&self) -> &millpond_gateway::auth::Auth {
        &self.server.auth
    }

    /// `None` when too many requests are waiting already.
    pub fn may_wait(&self) -> Option<tokio::sync::SemaphorePermit<'_>> {
        self.server.polls.try_acquire().ok()
    }

    pub fn wall(&self) -> Timestamp {
        self.server.env.wall()
    }

    /// Begins a query, which is charged to the login.
    pub fn meter(&self) -> Result<millpond_query::budget::Meter, Problem> {
        Ok(self.server.meter(&self.who)?)
    }

    pub fn broker(&self) -> &Broker {
        &self.server.broker
    }

    /// The response when the login may not act for a device.
    pub fn foreign(&self, device: &str) -> Problem {
        self.who.foreign(&self.server, device)
    }

    /// The site of this node.
    pub fn site(&self) -> &dyn SiteApi {
        &*self.node().site
    }

    pub fn server(&self) -> &Server {
        &self.server
    }

    pub fn tenant(&self) -> Option<&str> {
        self.scope.tenant.as_deref()
    }

    /// For a body that can name a tenant too.
    pub fn tenant_with(&self, of_body: Option<String>) -> Result<Option<String>, Problem> {
        match (self.who.tenant(of_body)?, self.scope.tenant.clone()) {
            (Some(one), Some(other)) if one != other => {
                Err(Problem::new(Code::BadParameter).because("the body names another `tenant`"))
            }
            (one, other) => Ok(one.or(other)),
        }
    }

    /// The operations of a cloud node.
    pub fn cloud(&self) -> Result<&dyn CloudApi, Problem> {
        Ok(self.node().cloud()?)
    }

    /// The part of the path named `{name}`.
    pub fn path(&self, name: &str) -> &str {
        self.path.iter().find(|(known, _)| *known == name).map_or("", |(_, value)| value)
    }

    /// The same, as a number.
    pub fn number(&self, name: &str) -> Result<u64, Problem> {
        let text = self.path(name);
        text.parse().map_err(|_| Problem::new(Code::BadParameter).because(format!("{text:?} is not a number")))
    }

    /// The parameters of the query string.
    pub fn params<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        params::read(&self.uri)
    }
}

/// A type that a request body can be read as.
pub(crate) trait ReadBody: Sized + 'static {
    const IS_REQUIRED: bool = true;

    fn read(bytes: &[u8]) -> Result<Self, String>;
    /// Schemas by media type.
    fn content(schemas: &mut SchemaGenerator) -> Value;
}

/// A body in JSON.
pub(crate) struct JsonBody<T>(pub T);

impl<T: DeserializeOwned + JsonSchema + 'static> ReadBody for JsonBody<T> {
    fn read(bytes: &[u8]) -> Result<JsonBody<T>, String> {
        serde_json::from_slice(bytes).map(Erased::into_inner).map(JsonBody).map_err(|error| error.to_string())
    }

    fn content(schemas: &mut SchemaGenerator) -> Value {
        json!({"application/json": {"schema": schemas.subschema_for::<T>()}})
    }
}

/// The same, but the body may be empty.
pub(crate) struct OptionalBody<T>(pub T);

impl<T: DeserializeOwned + JsonSchema + Default + 'static> ReadBody for OptionalBody<T> {
    const IS_REQUIRED: bool = false;

    fn read(bytes: &[u8]) -> Result<OptionalBody<T>, String> {
        match bytes.trim_ascii() {
            [] => Ok(OptionalBody(T::default())),
            json => JsonBody::read(json).map(|JsonBody(body)| OptionalBody(body)),
        }
    }

    fn content(schemas: &mut SchemaGenerator) -> Value {
        JsonBody::<T>::content(schemas)
    }
}

impl ReadBody for Bytes {
    fn read(bytes: &[u8]) -> Result<Self, String> {
        Ok(Self::copy_from_slice(bytes))
    }

    fn content(_: &mut SchemaGenerator) -> Value {
        json!({"application/octet-stream": {"schema": {"type": "string", "format": "binary"}}})
    }
}

/// A definition: TOML, or an object in JSON.
pub(crate) struct DefinitionBody(pub String);

impl ReadBody for DefinitionBody {
    fn read(bytes: &[u8]) -> Result<DefinitionBody, String> {
        let text = std::str::from_utf8(bytes).map_err(|error| format!("the definition is not UTF-8: {error}"))?;
        Ok(DefinitionBody(text.to_owned()))
    }

    fn content(_: &mut SchemaGenerator) -> Value {
        json!({
            "text/plain": {"schema": {"type": "string", "description": "TOML, as in the configuration's section of that kind."}},
            "application/json": {"schema": {"type": "object"}},
        })
    }
}

/// An endpoint without a request body. `run` handles its requests.
pub(crate) fn endpoint<A, F>(
    method: &'static str,
    path: &'static str,
    access: Access,
    summary: &'static str,
    run: impl Fn(Call) -> F + Send + Sync + 'static,
) -> Route
where
    A: Serialize + JsonSchema + 'static,
    F: Future<Output = Result<A, Problem>> + Send + 'static,
{
    let run = move |call, _| Box::pin(run(call).map(|answer| answer.map(|answer| serde_json::to_vec(&answer)))) as _;
    Route::new(
        method,
        path,
        access,
        routed(method, false, Arc::new(run)),
        summary,
        Answer::Type(SchemaGenerator::subschema_for::<A>),
    )
}

/// An endpoint with a request body.
pub(crate) fn endpoint_with_body<B, A, F>(
    method: &'static str,
    path: &'static str,
    access: Access,
    summary: &'static str,
    run: impl Fn(Call, B) -> F + Send + Sync + 'static,
) -> Route
where
    B: ReadBody + Send,
    A: Serialize + JsonSchema + 'static,
    F: Future<Output = Result<A, Problem>> + Send + 'static,
{
    let run = move |call, bytes: Bytes| match B::read(&bytes) {
        Ok(body) => Box::pin(run(call, body).map(|answer| answer.map(|answer| serde_json::to_vec(&answer)))) as _,
        Err(error) => Box::pin(future::ready(Err(Problem::new(Code::BadRequestBody).because(error)))) as _,
    };
    let answer = Answer::Type(SchemaGenerator::subschema_for::<A>);
    Route::new(method, path, access, routed(method, true, Arc::new(run)), summary, answer)
        .body(BodyOf { content: B::content, is_required: B::IS_REQUIRED })
}

/// A large response counts as a query of its login until it is sent.
fn charged(json: serde_json::Result<Vec<u8>>, payer: Option<(Budget, Arc<str>)>) -> Result<Response, Problem> {
    const FREE_BYTES: usize = 128 << 10;
    struct Charged {
        json: Vec<u8>,
        _charge: Option<Charge>,
    }
    impl AsRef<[u8]> for Charged {
        fn as_ref(&self) -> &[u8] {
            &self.json
        }
    }
    let json = json.map_err(|error| Problem::new(Code::Failed).because(error.to_string()))?;
    let charge = payer.filter(|_| json.len() > FREE_BYTES).map(|(budget, login)| budget.take(&login, json.len()));
    let body = Bytes::from_owner(Charged { _charge: charge.transpose()?, json });
    Ok(([(header::CONTENT_TYPE, "application/json")], body).into_response())
}

/// What an endpoint does with a request and its body. All endpoints have this type, so axum's handler is compiled once.
type Run = Arc<dyn Fn(Call, Bytes) -> BoxFuture<'static, Result<serde_json::Result<Vec<u8>>, Problem>> + Send + Sync>;

fn routed(method: &'static str, has_body: bool, run: Run) -> MethodRouter<Arc<Server>> {
    let handler = async move |call: Call, body: axum::body::Body| {
        // The response to a change is never refused.
        let payer = (method == "get").then(|| (call.broker().budgets.queries.clone(), call.who.login.id().clone()));
        let body = if has_body { body::read(&call.server, body).await? } else { Bytes::new() };
        let version = call.version.clone();
        let mut response = charged(run(call, body).await?, payer)?;
        response.headers_mut().extend(version.get().and_then(|tag| Some((header::ETAG, tag.parse().ok()?))));
        Ok::<_, Problem>(response)
    };
    match method {
        "post" => post(handler),
        "put" => put(handler),
        "patch" => patch(handler),
        "delete" => delete(handler),
        _ => get(handler),
    }
}

/// Creates the schema of a type, or a reference to it.
pub(crate) type SchemaOf = fn(&mut SchemaGenerator) -> Schema;
/// The body of a request.
#[derive(Clone, Copy)]
pub(crate) struct BodyOf {
    /// Creates its schemas, by media type.
    pub content: fn(&mut SchemaGenerator) -> Value,
    pub is_required: bool,
}
