//! Ends a session when the provider no longer vouches for its person (RFC 6749, section 6).
//!
//! The node at which the person has logged in keeps the refresh token in memory, and uses it every minute. No other node
//! has it, because a provider may accept each token only once. Only the provider's refusal ends the session, at all nodes.
//! A provider that is out of reach ends nothing.

use std::sync::{Arc, Weak};

use millpond_core::time::{Span, Timestamp};
use millpond_env::{Boxed, Env};
use serde_json::Value;

use super::{BYTES_MAX, Redeemed};
use crate::auth::{Auth, Reason};

const REFRESH_EVERY: Span = Span::from_secs(60);

/// A session that depends on the provider.
struct Followed {
    login_id: Arc<str>,
    number: u64,
    /// The end of the login, and so of all its cookies.
    until: Timestamp,
    refresh_token: String,
}

#[derive(Debug, PartialEq)]
enum Outcome {
    /// With the refresh token that replaces the used one, if the provider has sent any.
    Confirmed(Option<String>),
    Refused,
}

type Refresh = fn(Arc<Auth>, String) -> Boxed<'static, Result<Outcome, String>>;

impl Auth {
    /// The cookie of a new session, which ends when the provider locks the account.
    ///
    /// # Errors
    /// When the ended sessions cannot be read.
    pub fn begin_provider_session(self: &Arc<Auth>, redeemed: Redeemed) -> Boxed<'_, Result<String, Reason>> {
        Box::pin(self.begin_followed_session(redeemed, refresh_at_provider))
    }

    async fn begin_followed_session(self: &Arc<Auth>, redeemed: Redeemed, refresh: Refresh) -> Result<String, Reason> {
        let Redeemed { login, refresh_token } = redeemed;
        let (number, cookie) = self.begin_numbered_session(&login).await?;
        match refresh_token.zip(login.expires) {
            Some((refresh_token, until)) => {
                let followed = Followed { login_id: login.id().clone(), number, until, refresh_token };
                self.env.spawn(follow(self.env.clone(), Arc::downgrade(self), followed, refresh));
            }
            None => tracing::warn!(
                "the provider has sent no refresh token, so a locked account keeps its session; \
                 let the client use refresh tokens, or add `offline_access` to `auth.jwt.oidc.scope`"
            ),
        }
        Ok(cookie)
    }
}

async fn follow(env: Env, auth: Weak<Auth>, mut session: Followed, refresh: Refresh) {
    loop {
        env.sleep(REFRESH_EVERY).await;
        let Some(auth) = auth.upgrade() else { return };
        let is_logged_out = auth.check_session(&session.login_id, session.number).await == Err(Reason::LoggedOut);
        if is_logged_out || session.until <= env.time().latest {
            return;
        }
        let outcome = refresh(auth.clone(), session.refresh_token.clone()).await;
        match outcome {
            Ok(Outcome::Confirmed(Some(next))) => session.refresh_token = next,
            Ok(Outcome::Confirmed(None)) => {}
            Ok(Outcome::Refused) => {
                tracing::info!(login = %session.login_id, "the provider has ended a session");
                if let Err(error) = auth.revoke_session(&session.login_id, session.number, session.until).await {
                    tracing::warn!(%error, "cannot save or share the end of a session");
                }
            }
            Err(error) => tracing::warn!(login = %session.login_id, %error, "cannot confirm a session at the provider"),
        }
    }
}

fn refresh_at_provider(auth: Arc<Auth>, refresh_token: String) -> Boxed<'static, Result<Outcome, String>> {
    Box::pin(async move {
        let provider = auth.provider().await?;
        let grant = [("grant_type", "refresh_token"), ("refresh_token", refresh_token.as_str())];
        let call = provider.token_call(&grant).await?;
        let response = provider.client.fetch(&call, BYTES_MAX).await.map_err(|error| error.to_string())?;
        outcome_of(response.status.as_u16(), &response.body)
    })
}

/// An error lacks the body, which may repeat the token.
fn outcome_of(status: u16, body: &[u8]) -> Result<Outcome, String> {
    match (status, serde_json::from_slice::<Value>(body)) {
        (200, Ok(body)) => Ok(Outcome::Confirmed(body["refresh_token"].as_str().map(str::to_owned))),
        // The other errors of section 5.2 are about this client, not about the person.
        (400..=499, Ok(body)) if body["error"] == "invalid_grant" => Ok(Outcome::Refused),
        _ => Err(format!("the provider responded with status {status}")),
    }
}

#[cfg(test)]
mod tests {
    use millpond_env::testing;

    use super::*;
    use crate::auth::{AuthSettings, Role, UserSettings};

    /// Replaces the token `first`, refuses its successor, and is out of reach for all others.
    fn provider(_: Arc<Auth>, refresh_token: String) -> Boxed<'static, Result<Outcome, String>> {
        let outcome = match refresh_token.as_str() {
            "first" => outcome_of(200, br#"{"refresh_token": "second"}"#),
            "second" => outcome_of(400, br#"{"error": "invalid_grant"}"#),
            "of another client" => outcome_of(401, br#"{"error": "invalid_client"}"#),
            _ => outcome_of(503, b"<html>"),
        };
        Box::pin(std::future::ready(outcome))
    }

    #[millpond_macros::virtual_clock_test]
    async fn only_a_refusal_of_the_person_ends_the_session() {
        let users = vec![UserSettings::with_token("vera", "vera", Role::Viewer)];
        let settings = AuthSettings { users, ..AuthSettings::default() };
        let auth = Arc::new(Auth::new(&testing::blank_env(), &settings, Vec::new()).unwrap());
        for (refresh_token, end) in [("first", Some(Reason::LoggedOut)), ("of another client", None), ("away", None)] {
            let mut login = auth.user("vera").unwrap();
            login.expires = Some(Timestamp::MAX);
            let redeemed = Redeemed { login, refresh_token: Some(refresh_token.to_owned()) };
            let cookie = auth.begin_followed_session(redeemed, provider).await.unwrap();
            auth.env.sleep(Span::from_secs(90)).await;
            assert!(auth.session(&cookie).await.is_ok(), "{refresh_token}");
            auth.env.sleep(Span::from_secs(60)).await;
            assert_eq!(auth.session(&cookie).await.err(), end, "{refresh_token}");
        }
    }
}
