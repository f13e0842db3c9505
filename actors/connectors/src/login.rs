//! Applies the table `login` of a connector.

use anyhow::{Error, Result};
use bytes::Bytes;
use millpond_actors::config::sources::Login;
use millpond_client::{
    configured_files,
    http::{self as webhook, Call},
    tls::Trust,
};
use millpond_core::time::Span;
use millpond_env::Env;

/// Maximum size of an HTTP response.
const RESPONSE_BYTES_MAX: usize = 16 << 20;

pub async fn password(env: &Env, login: &Login) -> Result<Option<String>> {
    match &login.password_file {
        Some(path) => configured_files::secret(env, path).await.map(Some).map_err(Error::msg),
        None => Ok(login.password.clone()),
    }
}

pub async fn trust(env: &Env, login: &Login) -> Result<Trust> {
    let (ca, key) = (read(env, &login.ca).await?, read(env, &login.key).await?.unwrap_or_default());
    let identity = read(env, &login.certificate).await?.map(|chain| [chain, key].join(&b'\n'));
    Ok(Trust::with_identity(env, ca.as_deref(), identity.as_deref())?)
}

async fn read(env: &Env, path: &Option<String>) -> Result<Option<Vec<u8>>> {
    let Some(path) = path else { return Ok(None) };
    configured_files::file(env, path).await.map(Some).map_err(Error::msg)
}

/// The HTTP header for the login. `scheme` precedes a token.
pub async fn authorization(env: &Env, login: &Login, scheme: &str) -> Result<Option<(String, String)>> {
    let value = match (&login.user, password(env, login).await?) {
        (Some(user), password) => webhook::basic(user, &password.unwrap_or_default()),
        (None, Some(token)) => format!("{scheme} {token}"),
        (None, None) => return Ok(None),
    };
    Ok(Some(("Authorization".to_owned(), value)))
}

pub struct Response {
    pub status: u16,
    pub body: Bytes,
}

impl Response {
    /// The body of a successful response.
    pub fn ok(self) -> Result<Bytes> {
        if (200..300).contains(&self.status) { Ok(self.body) } else { Err(Error::msg(self.problem())) }
    }

    pub fn problem(&self) -> String {
        let text = String::from_utf8_lossy(&self.body[..self.body.len().min(300)]).replace(char::is_control, " ");
        format!("the server responded with status {} {text}", self.status).trim().to_owned()
    }
}

/// Makes an HTTP request with the certificates of the login.
pub async fn fetch(env: &Env, login: &Login, call: &Call, timeout: Span) -> Result<Response> {
    let trust = if call.url.starts_with("https") { Some(trust(env, login).await?) } else { None };
    let fetched = webhook::fetch(env, trust.as_ref(), call, timeout, RESPONSE_BYTES_MAX).await;
    fetched.map(|(status, body)| Response { status, body }).map_err(|error| Error::msg(error.to_string()))
}
