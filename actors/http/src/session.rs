//! Logins of browsers: a page posts a name and a password once, and gets a cookie that it cannot read.

use std::sync::Arc;

use axum::{
    Extension, Json,
    body::Body,
    extract::State,
    response::{IntoResponse, Response},
    routing::{delete, get, post},
};
use hyper::{HeaderMap, StatusCode, header};
use millpond_core::time::Span;
use millpond_gateway::{
    auth::{Login, Reason, Role, SessionUse},
    listeners::Caller,
};
use schemars::{JsonSchema, SchemaGenerator};
use serde::{Deserialize, Serialize};

use crate::{
    Server, body,
    login::{Access, Who, refused},
    params::Params,
    problem::{Code, Problem},
    routes::{Answer, Route, param, routes},
};

const COOKIE: &str = "millpond_session";

/// What a page may offer, and the route that does it.
const ABILITIES: [(&str, &str, &str); 27] = [
    ("acknowledge", "post", "/v1/alerts/{alert}/acknowledge"),
    ("shelve", "post", "/v1/alerts/{alert}/shelve"),
    ("audit", "get", "/v1/audit"),
    ("command", "post", "/v1/devices/{device}/commands"),
    ("configure", "post", "/v1/site/config"),
    ("correct", "post", "/v1/devices/{device}/corrections"),
    ("overview", "get", "/v1/overview"),
    ("plant", "get", "/v1/plant"),
    ("stops", "post", "/v1/devices/{device}/stops"),
    ("define", "put", "/v1/site/definitions/{kind}/{name}"),
    ("desired", "patch", "/v1/devices/{device}/twin/desired"),
    ("diagnose", "post", "/v1/cloud/sites/{site}/diagnostics"),
    ("firmware", "post", "/v1/ota/rollout"),
    ("firmware_undo", "post", "/v1/ota/rollout/{id}/undo"),
    ("update", "post", "/v1/updates"),
    ("mute", "post", "/v1/mutes"),
    ("neighbors", "get", "/v1/site/neighbors"),
    ("quarantine", "post", "/v1/devices/{device}/quarantine"),
    ("refusals", "get", "/v1/clients/refused"),
    ("losses", "get", "/v1/losses"),
    ("replay", "post", "/v1/dead-letters/replay"),
    ("sources", "get", "/v1/sources"),
    ("sinks", "get", "/v1/sinks"),
    ("actors", "get", "/v1/actors"),
    ("sinks_change", "post", "/v1/sinks/{sink}/skip"),
    ("rollout", "put", "/v1/cloud/heads"),
    ("undo", "post", "/v1/cloud/rollouts/{number}/undo"),
];

/// The present login.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Session {
    user: Arc<str>,
    role: Role,
    tenant: Option<Arc<str>>,
    /// The dashboard that it is limited to.
    #[serde(skip_serializing_if = "Option::is_none")]
    screen: Option<String>,
    /// The listener accepts requests without a login, and this one has none.
    anonymous: bool,
    /// What the login may do besides reading, such as `acknowledge` and `command`.
    can: Vec<&'static str>,
    node: Node,
}

#[derive(Debug, Serialize, JsonSchema)]
struct Node {
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    site: Option<String>,
    version: &'static str,
    /// Always true; earlier versions had nodes without a site.
    is_site: bool,
    is_cloud: bool,
}

/// A name and a password, a token, or the pass of a session at another node.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Credentials {
    user: Option<String>,
    password: Option<String>,
    token: Option<String>,
    pass: Option<String>,
}

#[derive(Deserialize)]
struct Renewal {
    #[serde(default)]
    wall: bool,
}

pub(super) fn own_routes() -> Vec<Route> {
    let answer = || Answer::Type(SchemaGenerator::subschema_for::<Session>);
    vec![
        Route::new(
            "get",
            "/v1/session",
            Access::Anyone,
            get(show),
            "Returns the login of this request and what it may do.",
            answer(),
        )
        .params(const { &[param("wall", "`true` renews the cookie of a viewer for 30 days instead of `auth.idle_limit`.")] })
        .of_tenants()
        .of_places(),
        Route::new(
            "post",
            "/v1/session",
            Access::Open,
            post(log_in),
            "Logs a browser in, with a user name and password, a token or a pass, by a cookie.",
            answer(),
        )
        .json_body::<Credentials>(),
        Route::new(
            "delete",
            "/v1/session",
            Access::Open,
            delete(log_out),
            "Logs a browser out, and ends its session at the node.",
            Answer::Media("text/plain"),
        ),
    ]
}

/// The session in a request's cookies.
pub(super) fn cookie(headers: &HeaderMap) -> Option<&str> {
    named_cookie(headers, COOKIE)
}

pub(super) fn named_cookie<'a>(headers: &'a HeaderMap, wanted: &str) -> Option<&'a str> {
    let cookies = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut named = cookies.flat_map(|cookies| cookies.split(';')).filter_map(|cookie| cookie.trim().split_once('='));
    named.find(|(name, _)| *name == wanted).map(|(_, value)| value)
}

async fn show(
    State(server): State<Arc<Server>>,
    Extension(who): Extension<Who>,
    Extension(caller): Extension<Caller>,
    Params(Renewal { wall }): Params<Renewal>,
) -> Response {
    let used = if wall { SessionUse::Wall } else { SessionUse::Console };
    let lasts = server.auth.session_lasts(&who.login, used);
    let renewed = server.auth.renew_session(&who.login, used).await;
    let session = session(&server, &who).await;
    match renewed {
        Some(renewed) => ([(header::SET_COOKIE, set_cookie(&caller, &renewed, lasts))], Json(session)).into_response(),
        None => Json(session).into_response(),
    }
}

async fn log_in(
    State(server): State<Arc<Server>>,
    Extension(caller): Extension<Caller>,
    sent: Body,
) -> Result<Response, Problem> {
    let sent = body::read(&server, sent).await?;
    let credentials =
        serde_json::from_slice(&sent).map_err(|error| Problem::new(Code::BadRequestBody).because(error.to_string()))?;
    let (login, kept) = begin(&server, &caller, credentials).await.map_err(refused)?;
    let session = session(&server, &Who { login: login.clone(), anonymous: false }).await;
    let lasts = server.auth.session_lasts(&login, SessionUse::Console);
    // The audit trail takes the login from the response.
    Ok(([(header::SET_COOKIE, set_cookie(&caller, &kept, lasts))], Extension(login), Json(session)).into_response())
}

/// Returns the login and its cookie.
async fn begin(server: &Server, caller: &Caller, credentials: Credentials) -> Result<(Login, String), Reason> {
    let Credentials { user, password, token, pass } = credentials;
    if let Some(pass) = pass {
        let login = server.auth.session(&pass).await?;
        let cookie = server.auth.renew_session(&login, SessionUse::Console).await.ok_or(Reason::Wrong)?;
        return Ok((login, cookie));
    }
    // A token is also a password, so a page needs only one field for both.
    let secret = password.or(token).unwrap_or_default();
    let login = match user.unwrap_or_default().trim() {
        "" => server.auth.token(secret.trim(), caller.peer.ip()).await?,
        name => server.auth.password(name, secret.as_bytes(), caller.peer.ip()).await?,
    };
    let cookie = server.auth.begin_session(&login).await?;
    Ok((login, cookie))
}

async fn log_out(State(server): State<Arc<Server>>, headers: HeaderMap) -> Result<Response, Problem> {
    let login = match cookie(&headers) {
        Some(cookie) => server.auth.end_session(cookie).await?,
        None => None,
    };
    let ended = format!("{COOKIE}=; Path=/; HttpOnly; SameSite=Strict; Max-Age=0");
    Ok((StatusCode::NO_CONTENT, [(header::SET_COOKIE, ended)], login.map(Extension), ()).into_response())
}

pub(super) fn set_cookie(caller: &Caller, session: &str, lasts: Span) -> String {
    let secure = if caller.secure { "; Secure" } else { "" };
    let seconds = lasts.0 / 1_000_000_000;
    format!("{COOKIE}={session}; Path=/; HttpOnly; SameSite=Strict; Max-Age={seconds}{secure}")
}

async fn session(server: &Server, who: &Who) -> Session {
    let Login { name, role, tenant, .. } = &who.login;
    let routes = routes();
    let is_allowed = |method: &str, path: &str| {
        let route = routes.iter().find(|route| route.method == method && route.path == path);
        let permits = |login: &Login| {
            route.is_some_and(|route| {
                Who { login: login.clone(), ..*who }.may(route.access)
                    && login.may_call(method, path)
                    && (route.of_tenants || tenant.is_none())
                    && (route.of_places || login.places().is_none())
            })
        };
        permits(&who.login.acting(permits))
    };
    let can = ABILITIES.iter().filter(|(_, method, path)| is_allowed(method, path)).map(|(ability, ..)| *ability);
    Session {
        user: name.clone(),
        role: if who.anonymous { Role::Admin } else { *role },
        tenant: tenant.clone(),
        screen: who.login.screen().map(str::to_owned),
        anonymous: who.anonymous,
        can: can.collect(),
        node: Node {
            name: server.node.status.name(),
            site: server.node.status.site_name(),
            version: env!("CARGO_PKG_VERSION"),
            is_site: true,
            is_cloud: server.node.cloud().is_ok(),
        },
    }
}
