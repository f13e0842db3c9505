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
//! directory, so that a restart logs no one out. The signature is Ed25519, followed by a dot and the public key's
//! fingerprint. The other nodes of the site get only the public key, so a node that is removed can sign nothing.
//!
//! Versions up to 0.3 sign with a keyed hash whose key all nodes have. Such cookies count for as long as a session lasts
//! after the upgrade, or until the upgraded site removes a node.

use std::sync::Arc;

use base64ct::{Base64UrlUnpadded, Encoding};
use millpond_core::time::{Span, Timestamp};
use millpond_env::{Boxed, Env};
use millpond_query::ApiError;
use parking_lot::Mutex;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use tokio::sync::OnceCell;

use super::{Auth, Credential, Login, Reason, Role, login::fingerprint, password::Verifier};

/// Name of the file with the key, in the data directory.
const KEY_FILE: &str = "session.key";
/// How long a session lasts at most after its last renewal.
pub(super) const SESSION_LASTS: Span = Span::from_secs(30 * 24 * 3600);
/// How long a page can take its session to another node.
const PASS_LASTS: Span = Span::from_secs(15 * 60);
/// The kinds of the notes with the public keys of the nodes, and with the keys of earlier versions.
const PUBLIC_KEYS: &str = "cookie-public-keys";
const SHARED_KEYS: &str = "cookie-keys";
/// The kind of the notes with the time in milliseconds at which the keys of earlier versions end. The earliest holds.
const SHARED_KEYS_END: &str = "cookie-keys-end";
/// The kind of the notes with the hash of a node's own administrator's token. Its peers accept that login only as a session.
const OWN_ADMINS: &str = "own-admins";
const KEY_CONTEXT: &str = "millpond 2026 session";
const SIGNING_CONTEXT: &str = "millpond 2026 signature of a session";

/// What a browser shows when it renews its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionUse {
    Console,
    Wall,
}

#[derive(Debug, Default)]
pub(super) struct Sessions {
    keys: OnceCell<Keys>,
    last_number: Mutex<u64>,
}

struct Keys {
    signing: Ed25519KeyPair,
    /// That of earlier versions.
    shared: [u8; 32],
}

/// How a cookie is signed.
enum Signature {
    Public { signer: u64, key: Vec<u8>, bytes: Vec<u8> },
    Shared { keys: Vec<[u8; 32]>, hash: blake3::Hash },
}

impl std::fmt::Debug for Keys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Keys")
    }
}

impl Sessions {
    async fn keys(&self, env: &Env) -> &Keys {
        self.keys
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
                let signing = Ed25519KeyPair::from_seed_unchecked(&blake3::derive_key(SIGNING_CONTEXT, &secret));
                Keys {
                    signing: signing.expect("any 32 bytes are a seed"),
                    shared: blake3::derive_key(KEY_CONTEXT, &secret),
                }
            })
            .await
    }
}

/// Whether a clock that was ahead has given a cookie this end, so that it would last too long.
pub(super) fn is_from_future(until: Timestamp, now: Timestamp) -> bool {
    until.since(now) > SESSION_LASTS + Span::from_secs(86_400)
}

impl Auth {
    /// The cookie of a new session.
    ///
    /// # Errors
    /// When the login is neither a configured user nor a JSON Web Token.
    pub fn begin_session<'a>(&'a self, login: &'a Login) -> Boxed<'a, Result<String, Reason>> {
        Box::pin(async move { self.begin_numbered_session(login).await.map(|(_, cookie)| cookie) })
    }

    pub(super) async fn begin_numbered_session(&self, login: &Login) -> Result<(u64, String), Reason> {
        let least = self.unused_session_number(login.id()).await?.max((self.env.wall().0 / 1000).max(0) as u64);
        let number = {
            let mut last = self.sessions.last_number.lock();
            *last = least.max(*last + 1);
            *last
        };
        let lasts = self.session_lasts(login, SessionUse::Console);
        let cookie = self.sign(login, &login.credential, number, lasts).await?;
        Ok((number, cookie))
    }

    /// How long a cookie is valid. A wall has no keyboard and may be off for weeks, so it lasts if its login only reads.
    pub fn session_lasts(&self, login: &Login, used: SessionUse) -> Span {
        let is_viewer_on_wall = used == SessionUse::Wall && login.role == Role::Viewer;
        if is_viewer_on_wall || login.screen().is_some() { SESSION_LASTS } else { self.directory().settings.idle_limit }
    }

    /// The cookie of the same session with a later end. `None` when the login has no session.
    pub async fn renew_session(&self, login: &Login, used: SessionUse) -> Option<String> {
        let Credential::Cookie { number, of, .. } = &*login.credential else { return None };
        self.sign(login, of, *number, self.session_lasts(login, used)).await.ok()
    }

    /// The same with an early end, because a script gets it. A browser sends its cookie only to the node that has set it.
    pub async fn pass_of_session(&self, login: &Login) -> Option<String> {
        let Credential::Cookie { number, of, .. } = &*login.credential else { return None };
        self.sign(login, of, *number, PASS_LASTS).await.ok()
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
            let until = self.env.time().latest.saturating_add(SESSION_LASTS).max(Timestamp::from_millis(until_ms));
            self.revoke_session(login.id(), number, until).await?;
            Ok(Some(login))
        })
    }

    async fn sign(&self, login: &Login, of: &Credential, number: u64, lasts: Span) -> Result<String, Reason> {
        let (directory, name) = (self.directory(), &*login.name);
        let (verifier, rest) = match of {
            Credential::User { name, verifier } => {
                (Some(directory.verified(name, *verifier).ok_or(Reason::Wrong)?.verifier.clone()), number.to_string())
            }
            Credential::AdminOfPeer { token_hash, .. } => {
                (Some(Verifier::of_token(token_hash).map_err(|_| Reason::Wrong)?), number.to_string())
            }
            Credential::Jwt(claims) => {
                let claims = serde_json::to_vec(claims).map_err(|_| Reason::Wrong)?;
                (None, format!("{number}~{}", Base64UrlUnpadded::encode_string(&claims)))
            }
            _ => return Err(Reason::Wrong),
        };
        let until_ms = self.env.time().latest.saturating_add(lasts).as_millis();
        let key = &self.sessions.keys(&self.env).await.signing;
        let shared = async {
            self.note(PUBLIC_KEYS, "", hex::encode(key.public_key())).await?;
            match self.own_admin() {
                Some(hash) if Verifier::of_token(hash).ok() == verifier => self.note(OWN_ADMINS, "", hash.into()).await,
                _ => Ok(()),
            }
        };
        if let Err(error) = shared.await {
            tracing::warn!(%error, "cannot share the key of browser sessions: other nodes will ask for a login");
        }
        let signature = key.sign(&signed(name, until_ms, verifier.as_ref(), &rest));
        let [name, signature] = [name.as_bytes(), signature.as_ref()].map(Base64UrlUnpadded::encode_string);
        Ok(format!("{name}~{until_ms}~{signature}.{:x}~{rest}", fingerprint(&[key.public_key().as_ref()])))
    }

    /// Ends the sessions of this node's own administrator at its peers, if the token has changed.
    ///
    /// # Errors
    /// When that could not be saved.
    pub async fn share_own_admin(&self) -> Result<(), ApiError> {
        match &self.notes {
            Some(notes) if notes.own_note(OWN_ADMINS, "").is_some() => {
                notes.note(OWN_ADMINS, "", self.own_admin().unwrap_or_default().to_owned()).await
            }
            _ => Ok(()),
        }
    }

    fn own_admin(&self) -> Option<&str> {
        self.extra.iter().find(|user| user.role == Role::Admin.name())?.token_hash.as_deref()
    }

    /// The hashes of the tokens of the peers' own administrators.
    pub(super) fn admins_of_peers(&self) -> Vec<String> {
        self.notes_of_members(OWN_ADMINS, "")
    }

    /// The public key with this fingerprint, if it is that of a member of the site.
    async fn public_key(&self, signer: u64) -> Option<Vec<u8>> {
        let own = self.sessions.keys(&self.env).await.signing.public_key().as_ref().to_vec();
        let of_peers = self.notes_of_members(PUBLIC_KEYS, "").into_iter().filter_map(|key| hex::decode(key).ok());
        std::iter::once(own).chain(of_peers).find(|key| fingerprint(&[key]) == signer)
    }

    /// Whether what has signed a cookie still counts. `None` stands for a key of an earlier version.
    pub(super) async fn trusts_signer(&self, signer: Option<u64>) -> bool {
        match signer {
            Some(signer) => self.public_key(signer).await.is_some(),
            None => self.end_of_shared_keys().is_none_or(|end| self.env.time().latest < end),
        }
    }

    /// Lets the keys of earlier versions end when the last cookie that they can have signed by now does.
    ///
    /// # Errors
    /// When that could not be saved.
    pub async fn limit_shared_keys(&self) -> Result<(), ApiError> {
        self.end_shared_keys_at(self.env.time().latest.saturating_add(SESSION_LASTS)).await
    }

    /// Ends the keys of earlier versions at once, because a node that has them was removed.
    ///
    /// # Errors
    /// When that could not be saved.
    pub async fn end_shared_keys(&self) -> Result<(), ApiError> {
        self.end_shared_keys_at(Timestamp::from_millis(0)).await
    }

    async fn end_shared_keys_at(&self, end: Timestamp) -> Result<(), ApiError> {
        let ends_earlier = self.end_of_shared_keys().is_some_and(|noted| noted <= end);
        if ends_earlier || self.notes_of_all(SHARED_KEYS).is_empty() {
            return Ok(());
        }
        self.note(SHARED_KEYS_END, "", end.as_millis().to_string()).await
    }

    fn end_of_shared_keys(&self) -> Option<Timestamp> {
        let ends = self.notes_of_all(SHARED_KEYS_END);
        ends.iter().filter_map(|end| end.parse().ok()).min().map(Timestamp::from_millis)
    }

    /// With the note of this node.
    fn notes_of_all(&self, kind: &str) -> Vec<String> {
        let mut all = self.notes(kind, "");
        all.extend(self.notes.as_ref().and_then(|notes| notes.own_note(kind, "")));
        all
    }

    async fn read_signature(&self, text: &str) -> Option<Signature> {
        let Some((bytes, signer)) = text.split_once('.') else {
            let noted = self.notes_of_members(SHARED_KEYS, "");
            let of_peers = noted.into_iter().filter_map(|key| hex::FromHex::from_hex(key).ok());
            let own = self.sessions.keys(&self.env).await.shared;
            return Some(Signature::Shared {
                keys: of_peers.chain([own]).collect(),
                hash: blake3::Hash::from_hex(text).ok()?,
            });
        };
        let signer = u64::from_str_radix(signer, 16).ok()?;
        Some(Signature::Public {
            signer,
            key: self.public_key(signer).await?,
            bytes: Base64UrlUnpadded::decode_vec(bytes).ok()?,
        })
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
        let signature = self.read_signature(given).await?;
        let is_signed = |verifier: Option<&Verifier>| signature.confirms(&signed(&name, until_ms, verifier, rest));
        let of = if let Some(claims) = claims {
            let claims = Base64UrlUnpadded::decode_vec(claims).ok().filter(|_| is_signed(None))?;
            Credential::Jwt(serde_json::from_slice(&claims).ok()?)
        } else if let Some(user) = directory.user(&name).filter(|user| is_signed(Some(&user.verifier))) {
            Credential::User { name: name.clone(), verifier: user.verifier.fingerprint() }
        } else {
            let has_signed = |hash: &String| Verifier::of_token(hash).is_ok_and(|verifier| is_signed(Some(&verifier)));
            let token_hash = self.admins_of_peers().into_iter().find(has_signed)?;
            Credential::AdminOfPeer { name: name.clone(), token_hash }
        };
        let number = if rest.is_empty() { 0 } else { number.parse().ok()? };
        let signer = if let Signature::Public { signer, .. } = signature { Some(signer) } else { None };
        Some(Credential::Cookie { number, until_ms, of: Box::new(of), signer })
    }
}

impl Signature {
    fn confirms(&self, message: &[u8]) -> bool {
        match self {
            Signature::Public { key, bytes, .. } => {
                UnparsedPublicKey::new(&ED25519, key).verify(message, bytes).is_ok()
            }
            // `Hash` compares in constant time.
            Signature::Shared { keys, hash } => keys.iter().any(|key| blake3::keyed_hash(key, message) == *hash),
        }
    }
}

/// What is signed. It has what the user logs in with, so that a new password ends all sessions.
fn signed(name: &str, until_ms: i64, verifier: Option<&Verifier>, rest: &str) -> Vec<u8> {
    let length = (name.len() as u64).to_le_bytes();
    let verifier = verifier.map_or(&b"jwt"[..], Verifier::as_bytes);
    let separator = if rest.is_empty() { "" } else { "~" };
    [&length, name.as_bytes(), &until_ms.to_le_bytes(), verifier, separator.as_bytes(), rest.as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use millpond_api::configuration::NoteApi;
    use millpond_env::testing;
    use millpond_macros::boxed_async;

    use super::*;
    use crate::auth::{AuthSettings, UserSettings};

    const KEY_OF_PEER: [u8; 32] = [7; 32];

    /// The notes of a node whose peer has shared its key, in a site that has removed a node before the upgrade.
    #[derive(Default)]
    struct Upgraded(Mutex<BTreeMap<String, String>>);

    #[boxed_async]
    impl NoteApi for Upgraded {
        fn notes(&self, kind: &str, _: &str) -> Vec<String> {
            Vec::from_iter((kind == SHARED_KEYS).then(|| hex::encode(KEY_OF_PEER)))
        }

        fn notes_of_members(&self, kind: &str, name: &str) -> Vec<String> {
            self.notes(kind, name)
        }

        fn own_note(&self, kind: &str, _: &str) -> Option<String> {
            self.0.lock().get(kind).cloned()
        }

        fn removed_nodes(&self) -> usize {
            1
        }

        async fn note(&self, kind: &str, _: &str, text: String) -> Result<(), ApiError> {
            self.0.lock().insert(kind.to_owned(), text);
            Ok(())
        }
    }

    #[millpond_macros::virtual_clock_test]
    async fn a_cookie_of_an_earlier_version_outlasts_the_upgrade_but_no_removal() {
        let users = vec![UserSettings::with_token("vera", "vera", Role::Viewer)];
        let settings = AuthSettings { users, ..AuthSettings::default() };
        let auth = Auth::new(&testing::blank_env(), &settings, Vec::new()).unwrap();
        let auth = Auth { notes: Some(Arc::new(Upgraded::default())), ..auth };
        let until_ms = auth.env.wall().saturating_add(SESSION_LASTS).as_millis();
        let message = signed("vera", until_ms, Some(&auth.directory().user("vera").unwrap().verifier), "1");
        let hash = blake3::keyed_hash(&KEY_OF_PEER, &message);
        let cookie = format!("{}~{until_ms}~{}~1", Base64UrlUnpadded::encode_string(b"vera"), hash.to_hex());

        auth.limit_shared_keys().await.unwrap();
        assert!(auth.session(&cookie).await.is_ok());
        let end = auth.end_of_shared_keys().unwrap();
        assert!(end <= auth.env.wall().saturating_add(SESSION_LASTS));

        auth.end_shared_keys().await.unwrap();
        assert_eq!(auth.session(&cookie).await.unwrap_err(), Reason::Wrong);
        // As after a restart.
        auth.limit_shared_keys().await.unwrap();
        assert_eq!(auth.session(&cookie).await.unwrap_err(), Reason::Wrong);
    }
}
