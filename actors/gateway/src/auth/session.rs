//! Sessions of browsers. The browser sends a signed text as a cookie, and the node stores only the sessions that a logout
//! has ended. The text is valid until its time, and as long as what the user has logged in with.
//!
//! ```text
//! NAME~UNTIL~SIGNATURE~NUMBER          a configured user
//! NAME~UNTIL~SIGNATURE~NUMBER~CLAIMS   a JSON Web Token
//! NAME~UNTIL~SIGNATURE                 from versions before 0.3.0: the number is 0
//! ```
//!
//! The number is the time of the login in microseconds, and stays when the cookie is renewed. The key is in the data
//! directory, so that a restart logs no one out. The other nodes of the site get it, and accept the cookie too.

use std::sync::Arc;

use base64ct::{Base64UrlUnpadded, Encoding};
use millpond_core::time::{Span, Timestamp};
use millpond_env::{Boxed, Env};
use millpond_query::ApiError;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::{Auth, Credential, Login, Reason, password::Verifier};

/// Name of the file with the key, in the data directory.
const KEY_FILE: &str = "session.key";
/// How long a session lasts after its last renewal.
pub const SESSION_LASTS: Span = Span::from_secs(30 * 24 * 3600);
/// The kind of the notes with the keys of the nodes.
const COOKIE_KEYS: &str = "cookie-keys";
const KEY_CONTEXT: &str = "millpond 2026 session";

#[derive(Debug, Default)]
pub(super) struct Sessions {
    key: OnceCell<[u8; 32]>,
    last_number: Mutex<u64>,
}

impl Sessions {
    async fn key(&self, env: &Env) -> &[u8; 32] {
        self.key
            .get_or_init(|| async {
                let (disk, fresh) = (env.disk.clone(), env.entropy.seed("session.key"));
                let kept = env.unblock(move || match disk.read(KEY_FILE)? {
                    Some(kept) if kept.len() == fresh.len() => Ok(kept),
                    _ => disk.write(KEY_FILE, &fresh).map(|()| fresh.to_vec()),
                });
                let kept = kept.await.unwrap_or_else(|| Err(std::io::Error::other("the disk's worker failed")));
                let secret = kept.unwrap_or_else(|error: std::io::Error| {
                    tracing::warn!(%error, "cannot save the key of browser sessions: a restart will log users out");
                    fresh.to_vec()
                });
                blake3::derive_key(KEY_CONTEXT, &secret)
            })
            .await
    }
}

impl Auth {
    /// The cookie of a new session.
    ///
    /// # Errors
    /// When the login is neither a configured user nor a JSON Web Token.
    pub fn begin_session<'a>(&'a self, login: &'a Login) -> Boxed<'a, Result<String, Reason>> {
        Box::pin(async move {
            let least = self.unused_session_number(login.id()).await?.max((self.env.wall().0 / 1000).max(0) as u64);
            let number = {
                let mut last = self.sessions.last_number.lock();
                *last = least.max(*last + 1);
                *last
            };
            self.sign(login, &login.credential, number).await
        })
    }

    /// The cookie of the same session with a later end. `None` when the login has no session.
    pub async fn renew_session(&self, login: &Login) -> Option<String> {
        let Credential::Cookie { number, of, .. } = &*login.credential else { return None };
        self.sign(login, of, *number).await.ok()
    }

    /// Ends the session of a cookie, with all its copies and renewals, and returns its login.
    ///
    /// # Errors
    /// When that could not be saved.
    pub fn end_session<'a>(&'a self, cookie: &'a str) -> Boxed<'a, Result<Option<Login>, ApiError>> {
        Box::pin(async move {
            let login = match self.session(cookie).await {
                Ok(login) => login,
                Err(Reason::Unavailable) => return Err(ApiError::Unavailable),
                Err(_) => return Ok(None),
            };
            let Credential::Cookie { number, until_ms, .. } = *login.credential else { return Ok(None) };
            let until = self.env.wall().saturating_add(SESSION_LASTS).max(Timestamp::from_millis(until_ms));
            self.revoke_session(login.id(), number, until).await?;
            Ok(Some(login))
        })
    }

    async fn sign(&self, login: &Login, of: &Credential, number: u64) -> Result<String, Reason> {
        let (directory, name) = (self.directory(), &*login.name);
        let (verifier, rest) = match of {
            Credential::User { name, verifier } => {
                (Some(&directory.verified(name, *verifier).ok_or(Reason::Wrong)?.verifier), number.to_string())
            }
            Credential::Jwt(claims) => {
                let claims = serde_json::to_vec(claims).map_err(|_| Reason::Wrong)?;
                (None, format!("{number}~{}", Base64UrlUnpadded::encode_string(&claims)))
            }
            _ => return Err(Reason::Wrong),
        };
        let until_ms = self.env.wall().saturating_add(SESSION_LASTS).as_millis();
        let key = self.sessions.key(&self.env).await;
        if let Err(error) = self.note(COOKIE_KEYS, "", hex::encode(key)).await {
            tracing::warn!(%error, "cannot share the key of browser sessions: other nodes will ask for a login");
        }
        let mark = mark(key, name, until_ms, verifier, &rest);
        Ok(format!("{}~{until_ms}~{}~{rest}", Base64UrlUnpadded::encode_string(name.as_bytes()), mark.to_hex()))
    }

    /// The login of a cookie.
    ///
    /// # Errors
    /// The caller decides whether that is a failed login, because browsers send old cookies by themselves.
    pub fn session<'a>(&'a self, cookie: &'a str) -> Boxed<'a, Result<Login, Reason>> {
        Box::pin(async move {
            let credential = self.read_cookie(cookie).await.ok_or(Reason::Wrong)?;
            self.log_in(credential).await
        })
    }

    /// `None` when no node of the site has signed it.
    async fn read_cookie(&self, cookie: &str) -> Option<Credential> {
        let mut parts = cookie.splitn(4, '~');
        let (name, until_ms, given) = (parts.next()?, parts.next()?.parse().ok()?, parts.next()?);
        let name: Arc<str> = String::from_utf8(Base64UrlUnpadded::decode_vec(name).ok()?).ok()?.into();
        let (rest, directory) = (parts.next().unwrap_or_default(), self.directory());
        let (number, claims) = rest.split_once('~').map_or((rest, None), |(number, claims)| (number, Some(claims)));
        let verifier = if claims.is_some() { None } else { Some(&directory.user(&name)?.verifier) };
        let of_peers = self.notes(COOKIE_KEYS, "").into_iter().filter_map(|key| hex::FromHex::from_hex(key).ok());
        let (own, given) = (*self.sessions.key(&self.env).await, blake3::Hash::from_hex(given).ok()?);
        // `Hash` compares in constant time.
        if !of_peers.chain([own]).any(|key| mark(&key, &name, until_ms, verifier, rest) == given) {
            return None;
        }
        let of = match claims {
            Some(claims) => Credential::Jwt(serde_json::from_slice(&Base64UrlUnpadded::decode_vec(claims).ok()?).ok()?),
            None => Credential::User { name, verifier: verifier?.fingerprint() },
        };
        let number = if rest.is_empty() { 0 } else { number.parse().ok()? };
        Some(Credential::Cookie { number, until_ms, of: Box::new(of) })
    }
}

/// The signature. It covers what the user logs in with, so that a new password ends all sessions.
fn mark(key: &[u8; 32], name: &str, until_ms: i64, verifier: Option<&Verifier>, rest: &str) -> blake3::Hash {
    let mut hasher = blake3::Hasher::new_keyed(key);
    hasher.update(&(name.len() as u64).to_le_bytes()).update(name.as_bytes()).update(&until_ms.to_le_bytes());
    hasher.update(verifier.map_or(b"jwt", Verifier::as_bytes));
    if !rest.is_empty() {
        hasher.update(b"~").update(rest.as_bytes());
    }
    hasher.finalize()
}
