//! Authenticates requests and checks what they may do.

use std::sync::Arc;

use axum::{
    extract::{Request, State},
    middleware::Next,
    response::{IntoResponse, Response},
};
use base64ct::{Base64, Encoding};
use hyper::{HeaderMap, Method, header};

use super::{
    Server,
    problem::{Code, Problem},
    session,
};
use crate::{
    auth::{Login, Role, telemetry_of},
    listeners::Caller,
};

/// The role that a route requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// No login.
    Open,
    /// Any login; the handler checks further.
    Anyone,
    /// May read everything.
    Viewer,
    /// May also handle alerts and send commands.
    Operator,
    Admin,
}

impl Access {
    /// The role with the fewest permissions that has access; `None` when no login is needed.
    pub fn least(self) -> Option<Role> {
        match self {
            Access::Open => None,
            Access::Anyone => Some(Role::Device),
            Access::Viewer => Some(Role::Viewer),
            Access::Operator => Some(Role::Operator),
            Access::Admin => Some(Role::Admin),
        }
    }
}

/// The user who sent a request.
#[derive(Clone, Debug)]
pub(crate) struct Who {
    pub login: Login,
    /// The listener has `anonymous = true`, and the request has no login.
    pub anonymous: bool,
}

impl Who {
    pub fn may_send_for(&self, device: &str) -> bool {
        self.anonymous || self.login.may_send_for(device)
    }

    /// The response to a request for a device that the login may not act for. The log gets the missing entry.
    pub fn foreign(&self, server: &Server, device: &str) -> Problem {
        let (login, topic) = (&self.login, telemetry_of(device));
        server.auth.log_denied(login, &topic);
        let hint = format!("use the device's own login, or {}", login.missing_entry(&topic));
        let error = format!("`{}` may not act for the device {device:?}", login.name);
        Problem::new(Code::ForeignDevice).because(error).with("hint", hint)
    }

    /// The tenant of a request. For a login with a tenant it is that one, and requests for another are refused. `None`:
    /// all tenants, or the default one.
    pub fn tenant(&self, asked: Option<String>) -> Result<Option<String>, Problem> {
        let Some(own) = self.login.tenant.as_deref() else { return Ok(asked) };
        match asked {
            Some(other) if other != own => {
                let because = format!("`{}` is a user of the tenant `{own}`, not of `{other}`", self.login.name);
                Err(Problem::new(Code::NotAllowed).because(because))
            }
            _ => Ok(Some(own.to_owned())),
        }
    }

    /// The same for a request that may concern another site. Other sites have no tenants.
    pub fn tenant_here(&self, asked: Option<String>, site: Option<&str>) -> Result<Option<String>, Problem> {
        let tenant = self.tenant(asked)?;
        if site.is_some() && tenant.is_some() {
            let code = if self.login.tenant.is_some() { Code::NotAllowed } else { Code::BadParameter };
            return Err(
                Problem::new(code).because("`site` and `tenant` exclude each other: other sites have no tenants")
            );
        }
        Ok(tenant)
    }

    pub fn may(&self, access: Access) -> bool {
        self.anonymous || access.least().is_none_or(|least| self.login.role >= least)
    }
}

/// What the login check needs to know about a route.
#[derive(Clone)]
pub(super) struct Gate {
    pub server: Arc<Server>,
    pub path: &'static str,
    pub access: Access,
    /// The handler restricts the response to the tenant of the login.
    pub of_tenants: bool,
}

/// Passes a permitted request on to its handler, or refuses it. Counts and times every request.
pub(super) async fn admit(State(gate): State<Gate>, mut request: Request, next: Next) -> Response {
    let server = &gate.server;
    let began = server.env.now();
    let is_from_script = request.headers().contains_key("x-requested-with");
    let who = identify(server, gate.access, request.extensions().get(), request.method(), request.headers()).await;
    who.iter().flatten().for_each(|who| super::audited::identified(&request, who));
    let mut response = match who {
        Ok(Some(who))
            if !who.may(gate.access) || !who.login.may_call(request.method().as_str(), request.uri().path()) =>
        {
            let login = &who.login.name;
            Problem::new(Code::NotAllowed).because(format!("the role of `{login}` does not allow this")).into_response()
        }
        Ok(Some(Who { login, .. })) if !gate.of_tenants && login.tenant.is_some() => {
            let because = format!("`{}` is limited to one tenant, and this route is not", login.name);
            Problem::new(Code::NotAllowed).because(because).into_response()
        }
        Ok(who) => {
            if let Some(who) = who {
                request.extensions_mut().insert(who);
            }
            next.run(request).await
        }
        Err(problem) => problem.into_response(),
    };
    if is_from_script {
        // A browser would ask for a name and a password instead of passing the response to the page.
        response.headers_mut().remove(header::WWW_AUTHENTICATE);
    }
    server.metrics.seconds.with_label_values(&[gate.path]).observe(server.env.now().since(began).as_secs_f64());
    server.metrics.requests.with_label_values(&[gate.path, response.status().as_str()]).inc();
    response
}

async fn identify(
    server: &Server,
    access: Access,
    caller: Option<&Caller>,
    method: &Method,
    headers: &HeaderMap,
) -> Result<Option<Who>, Problem> {
    if access == Access::Open {
        return Ok(None);
    }
    let Some(caller) = caller else { return Err(Problem::new(Code::LoginNeeded)) };
    let Some(authorization) = headers.get(header::AUTHORIZATION) else {
        if let Some(cookie) = session::cookie(method, headers)
            && let Some(login) = server.auth.session(cookie).await
        {
            return Ok(Some(Who { login, anonymous: false }));
        }
        if let Some(login) = caller.certified.name().and_then(|name| server.auth.certified(name)) {
            return Ok(Some(Who { login, anonymous: false }));
        }
        if caller.anonymous {
            return Ok(Some(Who { login: Login::anonymous(), anonymous: true }));
        }
        return Err(Problem::new(Code::LoginNeeded));
    };
    let login = match authorization.to_str().ok().and_then(|value| value.split_once(' ')) {
        // Clients of InfluxDB send `Token`.
        Some((scheme, token)) if ["bearer", "token"].iter().any(|name| scheme.eq_ignore_ascii_case(name)) => {
            server.auth.token(token.trim()).await
        }
        Some((scheme, both)) if scheme.eq_ignore_ascii_case("basic") => match basic(both.trim()) {
            Some((user, password)) => server.auth.password(&user, &password, caller.peer.ip()).await,
            None => None,
        },
        _ => None,
    };
    match login {
        Some(login) => Ok(Some(Who { login, anonymous: false })),
        None => Err(Problem::new(Code::LoginNeeded).because("the token, user name or password is wrong")),
    }
}

fn basic(encoded: &str) -> Option<(String, Vec<u8>)> {
    let both = Base64::decode_vec(encoded).ok()?;
    let colon = both.iter().position(|byte| *byte == b':')?;
    let user = std::str::from_utf8(&both[..colon]).ok()?;
    Some((user.to_owned(), both[colon + 1..].to_vec()))
}
