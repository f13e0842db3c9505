//! The code flow of OpenID Connect Core 1.0 (section 3.1), with discovery and PKCE (RFC 7636). The node keeps nothing
//! between its two steps: the browser has a secret, from which state, nonce and verifier follow.

use std::net::IpAddr;

use base64ct::{Base64UrlUnpadded, Encoding};
use millpond_client::{
    configured_files,
    http::{Call, Client, Response, basic, escape},
};
use millpond_core::{problem::SpecProblem, time::Span};
use millpond_env::Boxed;
use ring::digest::{SHA256, digest};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{JwtSettings, Signed};
use crate::auth::{Auth, Credential, Login, Refusal, Way};

const WAIT: Span = Span::from_secs(10);
const BYTES_MAX: usize = 256 << 10;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct OidcSettings {
    /// File with the client's secret. Default: unset, which means a public client.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret_file: Option<String>,
    /// What the node asks the provider for. Default: `openid profile`.
    pub scope: String,
    /// PEM file with the authority of the provider's certificate. Default: the public authorities.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// How long such a login lasts. Default: 12h.
    pub lasts: Span,
}

impl Default for OidcSettings {
    fn default() -> OidcSettings {
        OidcSettings { secret_file: None, scope: "openid profile".into(), ca: None, lasts: Span::from_secs(12 * 3600) }
    }
}

impl JwtSettings {
    pub(super) fn problem_of_oidc(&self) -> Option<SpecProblem> {
        let has_issuer = self.issuer.as_ref().is_some_and(|issuer| issuer.starts_with("https://"));
        let is_complete = has_issuer && self.role_claim.is_some() && self.audience.as_ref().is_some_and(|of| of != "*");
        let needs = "needs an `issuer` with https://, the client's identifier as `audience`, and `role_claim`";
        (self.oidc.is_some() && !is_complete).then(|| SpecProblem::new("auth.jwt.oidc", needs))
    }
}

/// A login on its way.
pub struct Attempt {
    /// The verifier.
    pub secret: String,
    pub callback: String,
}

impl Attempt {
    /// Also the nonce.
    pub fn state(&self) -> String {
        hex::encode(blake3::derive_key("millpond 2026 login state", self.secret.as_bytes()))
    }
}

struct Provider {
    client: Client,
    client_id: String,
    settings: OidcSettings,
    description: Value,
}

fn form(pairs: &[(&str, &str)]) -> String {
    Vec::from_iter(pairs.iter().map(|(name, value)| format!("{name}={}", escape(value)))).join("&")
}

async fn ask(client: &Client, call: Call) -> Result<Value, String> {
    let body = client
        .fetch(&call, BYTES_MAX)
        .await
        .and_then(Response::ok)
        .map_err(|error| format!("{}: {error}", call.url))?;
    serde_json::from_slice(&body).map_err(|_| format!("{} does not respond with JSON", call.url))
}

impl Provider {
    fn endpoint(&self, name: &str) -> Result<&str, String> {
        let is_safe = |url: &&str| url.starts_with("https://") && url.bytes().all(|byte| byte.is_ascii_graphic());
        self.description[name]
            .as_str()
            .filter(is_safe)
            .ok_or_else(|| format!("the provider has no {name} with https://"))
    }
}

impl Auth {
    pub fn has_provider(&self) -> bool {
        self.directory().settings.jwt.as_ref().is_some_and(|jwt| jwt.oidc.is_some())
    }

    async fn provider(&self) -> Result<Provider, String> {
        let Some(JwtSettings { oidc: Some(settings), issuer: Some(issuer), audience: Some(client_id), .. }) =
            self.directory().settings.jwt.clone()
        else {
            return Err("`auth.jwt.oidc` is not set".into());
        };
        let trust = configured_files::trust(&self.env, settings.ca.as_deref()).await?;
        let client = Client { env: self.env.clone(), trust, timeout: WAIT };
        let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let description =
            ask(&client, Call { method: "GET", url, headers: Vec::new(), body: Default::default() }).await?;
        if description["issuer"] != *issuer {
            return Err(format!("`auth.jwt.issuer` differs from the provider's, {}", description["issuer"]));
        }
        Ok(Provider { client, client_id, settings, description })
    }

    /// The address of the provider's login page.
    ///
    /// # Errors
    /// When the provider cannot be asked for it.
    pub async fn provider_page(&self, attempt: &Attempt) -> Result<String, String> {
        let (provider, state) = (self.provider().await?, attempt.state());
        let query = form(&[
            ("response_type", "code"),
            ("client_id", &provider.client_id),
            ("redirect_uri", &attempt.callback),
            ("scope", &provider.settings.scope),
            ("state", &state),
            ("nonce", &state),
            ("code_challenge", &Base64UrlUnpadded::encode_string(digest(&SHA256, attempt.secret.as_bytes()).as_ref())),
            ("code_challenge_method", "S256"),
        ]);
        let page = provider.endpoint("authorization_endpoint")?;
        Ok(format!("{page}{}{query}", if page.contains('?') { '&' } else { '?' }))
    }

    /// The login of the person who has got a code.
    ///
    /// # Errors
    /// When the provider refuses the code, or its token gives no login.
    pub fn redeem<'a>(&'a self, attempt: &'a Attempt, code: &'a str, from: IpAddr) -> Boxed<'a, Result<Login, String>> {
        Box::pin(async move {
            let provider = self.provider().await?;
            let mut pairs = vec![
                ("grant_type", "authorization_code"),
                ("code", code),
                ("redirect_uri", &attempt.callback),
                ("code_verifier", &attempt.secret),
            ];
            let mut headers = vec![("content-type".into(), "application/x-www-form-urlencoded".into())];
            match &provider.settings.secret_file {
                Some(file) => {
                    let secret = configured_files::secret(&self.env, file).await?;
                    headers.push(("authorization".into(), basic(&escape(&provider.client_id), &escape(&secret))));
                }
                None => pairs.push(("client_id", &provider.client_id)),
            }
            let url = provider.endpoint("token_endpoint")?.to_owned();
            let answer =
                ask(&provider.client, Call { method: "POST", url, headers, body: form(&pairs).into() }).await?;
            let is_own =
                |token: &&str| Signed::read(token).is_some_and(|token| token.claims["nonce"] == attempt.state());
            let token =
                answer["id_token"].as_str().filter(is_own).ok_or("the provider has sent no ID token for this login")?;
            let login = async {
                let mut claims =
                    self.read_token(token).await.map_err(|error| Refusal::new(Way::Jwt, "", from, error.into()))?;
                // The token's own time is only that for which it proves the login.
                claims.expires_ms = Some(self.env.wall().saturating_add(provider.settings.lasts).as_millis());
                self.log_in(Credential::Jwt(claims.clone()))
                    .await
                    .map_err(|reason| Refusal::new(Way::Jwt, &claims.name, from, reason))
            };
            self.noted(login.await).map_err(|reason| reason.to_string())
        })
    }
}
