//! The keys of the issuer.
//!
//! The node reads them when it needs them for the first time, at each reload, and then regularly: a file every two
//! seconds, an address every minute, and at once for a token with an unknown key. When that fails, the
//! [known](super::known) keys stay, so that a site works without its uplink.

use std::sync::Arc;

use base64ct::{Base64UrlUnpadded, Encoding};
use millpond_client::http::{Call, Client, Response};
use millpond_core::time::Span;
use millpond_env::{Env, Mono};
use parking_lot::Mutex;
use serde_json::Value;

use crate::auth::login::fingerprint;

const READ_FILE_EVERY: Span = Span::from_secs(2);
const FETCH_EVERY: Span = Span::from_secs(60);
/// Anyone can send a token with an unknown key.
const HURRY_EVERY: Span = Span::from_secs(5);
/// The members of a public key that its check needs.
const PUBLIC: [&str; 8] = ["kid", "kty", "use", "crv", "n", "e", "x", "y"];
const FETCH_WAIT: Span = Span::from_secs(10);
const SET_BYTES_MAX: usize = 1 << 20;

#[derive(Debug, Default)]
pub(in crate::auth) struct KeySet {
    state: Mutex<State>,
    /// Held while the keys are read.
    reading: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    /// The file or address that the rest is about.
    source: String,
    keys: Arc<[Key]>,
    /// When the last attempt to read them began.
    read_at: Option<Mono>,
    /// The last error that was logged.
    error: Option<String>,
    /// The public keys of the last attempt, unless it has failed.
    fetched: Option<Vec<Value>>,
    /// That attempt has not been noted yet.
    is_news: bool,
    hurried_at: Option<Mono>,
}

#[derive(Debug, PartialEq)]
pub(in crate::auth) struct Key {
    pub(super) id: Option<String>,
    pub(super) verifier: Verifier,
    pub(super) fingerprint: u64,
}

#[derive(Debug, PartialEq)]
pub(super) enum Verifier {
    Secret(Vec<u8>),
    Rsa { n: Vec<u8>, e: Vec<u8> },
    P256(Vec<u8>),
    P384(Vec<u8>),
    Ed25519(Vec<u8>),
}

impl KeySet {
    /// The keys that were last read from `source`; `None` before the first attempt has ended.
    pub fn of(&self, source: &str) -> Option<Arc<[Key]>> {
        let state = self.state.lock();
        (state.source == source).then(|| state.keys.clone())
    }

    pub fn is_due(&self, source: &str, now: Mono) -> bool {
        let every = if is_address(source) { FETCH_EVERY } else { READ_FILE_EVERY };
        self.state.lock().read_at.is_none_or(|last| last.after(every) <= now)
    }

    /// Makes them due.
    pub fn expire(&self) {
        self.state.lock().read_at = None;
    }

    /// Makes them due, unless that was done a moment ago.
    pub fn hurry(&self, now: Mono) {
        let mut state = self.state.lock();
        if is_address(&state.source) && state.hurried_at.is_none_or(|last| last.after(HURRY_EVERY) <= now) {
            state.hurried_at = Some(now);
            state.read_at = None;
        }
    }

    pub fn fetched(&self) -> Option<Vec<Value>> {
        self.state.lock().fetched.clone()
    }

    pub fn take_news(&self) -> bool {
        std::mem::take(&mut self.state.lock().is_news)
    }

    /// Takes keys that another read has found. Returns whether they differ.
    pub fn take(&self, source: &str, keys: &[Value]) -> bool {
        let keys: Arc<[Key]> = read_keys(keys).into();
        let mut state = self.state.lock();
        source.clone_into(&mut state.source);
        std::mem::replace(&mut state.keys, keys.clone()) != keys
    }

    /// Reads the keys if they are due, after a read that is running. Returns whether they have changed.
    pub async fn read(&self, env: &Env, source: &str, ca: Option<&str>) -> bool {
        let _reading = self.reading.lock().await;
        if self.of(source).is_some() && !self.is_due(source, env.now()) {
            return false;
        }
        self.state.lock().read_at = Some(env.now());
        let read = fetch(env, source, ca).await.and_then(|json| list_of(&json));
        let mut state = self.state.lock();
        let before = state.keys.clone();
        if state.source != source {
            (state.source, state.keys) = (source.to_owned(), Arc::default());
        }
        state.fetched = read.as_deref().ok().map(public_parts);
        state.is_news = read.is_ok();
        let error = match read {
            Ok(keys) => {
                state.keys = read_keys(&keys).into();
                state.keys.is_empty().then(|| "it has no key for signatures".to_owned())
            }
            Err(error) => Some(error),
        };
        if let Some(error) = error.as_deref().filter(|_| error != state.error) {
            tracing::warn!(keys = source, error, "cannot read the keys for JSON Web Tokens");
        }
        state.error = error;
        state.keys != before
    }
}

pub(super) fn is_address(source: &str) -> bool {
    source.starts_with("https://")
}

async fn fetch(env: &Env, source: &str, ca: Option<&str>) -> Result<Vec<u8>, String> {
    if is_address(source) {
        let call = Call { method: "GET", url: source.to_owned(), headers: Vec::new(), body: Default::default() };
        let trust = millpond_client::configured_files::trust(env, ca).await?;
        let response = Client { env: env.clone(), trust, timeout: FETCH_WAIT }.fetch(&call, SET_BYTES_MAX).await;
        return response.and_then(Response::ok).map(Vec::from).map_err(|error| error.to_string());
    }
    let (disk, path) = (env.disk.clone(), source.to_owned());
    match env.unblock(move || disk.read_configured(&path)).await {
        Some(Ok(Some(json))) => Ok(json),
        Some(Ok(None)) => Err("the file does not exist".to_owned()),
        Some(Err(error)) => Err(error.to_string()),
        None => Err("reading it failed".to_owned()),
    }
}

/// The keys of a JWK set (RFC 7517).
pub(super) fn list_of(json: &[u8]) -> Result<Vec<Value>, String> {
    let set: Value = serde_json::from_slice(json).map_err(|error| format!("not JSON: {error}"))?;
    set["keys"].as_array().cloned().ok_or_else(|| "it has no list `keys`".to_owned())
}

/// Keys of unknown types are ignored.
pub(super) fn read_keys(keys: &[Value]) -> Vec<Key> {
    keys.iter().filter_map(read_key).collect()
}

/// In an order that does not depend on that of the response.
fn public_parts(keys: &[Value]) -> Vec<Value> {
    let public =
        |key: &Value| Value::from_iter(PUBLIC.into_iter().filter_map(|name| Some((name, key.get(name)?.clone()))));
    let mut all = Vec::from_iter(keys.iter().map(public).filter(|key| read_key(key).is_some()));
    all.sort_by_cached_key(Value::to_string);
    all
}

fn read_key(key: &Value) -> Option<Key> {
    let part = |name: &str| {
        Base64UrlUnpadded::decode_vec(key[name].as_str()?.trim_end_matches('=')).ok().filter(|part| !part.is_empty())
    };
    let point = || Some([&[4], part("x")?.as_slice(), part("y")?.as_slice()].concat());
    if key["use"].as_str().is_some_and(|used| used != "sig") {
        return None;
    }
    let verifier = match (key["kty"].as_str()?, key["crv"].as_str()) {
        ("oct", _) => Verifier::Secret(part("k")?),
        ("RSA", _) => Verifier::Rsa { n: part("n")?, e: part("e")? },
        ("EC", Some("P-256")) => Verifier::P256(point()?),
        ("EC", Some("P-384")) => Verifier::P384(point()?),
        ("OKP", Some("Ed25519")) => Verifier::Ed25519(part("x")?),
        _ => return None,
    };
    let fingerprint = match &verifier {
        Verifier::Rsa { n, e } => fingerprint(&[n, e]),
        Verifier::Secret(key) | Verifier::P256(key) | Verifier::P384(key) | Verifier::Ed25519(key) => {
            fingerprint(&[key])
        }
    };
    Some(Key { id: key["kid"].as_str().map(str::to_owned), verifier, fingerprint })
}
