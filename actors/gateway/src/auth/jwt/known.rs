//! Which keys of the issuer count at this node.
//!
//! Each node notes the public keys that it has fetched for the site. One that cannot reach the issuer uses the newest note.
//! So logins outlast an outage at every node and across restarts, and a key that the issuer has withdrawn stays withdrawn.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{
    JwtSettings,
    keys::{Key, is_address},
};
use crate::auth::{Auth, login::fingerprint};

/// The kind of the notes. Their name is the fingerprint of the address.
const ISSUER_KEYS: &str = "issuer-keys";

#[derive(Serialize, Deserialize)]
struct Noted {
    /// Greater than that of each note that its node knew.
    order: i64,
    keys: Vec<Value>,
}

fn note_name(settings: &JwtSettings) -> String {
    format!("{:x}", fingerprint(&[settings.keys.as_bytes()]))
}

impl Auth {
    /// Reads the keys of the issuer if they are due.
    pub(in crate::auth) async fn read_keys(&self) {
        let directory = self.directory();
        let Some(settings) = &directory.settings.jwt else { return };
        let ca = settings.oidc.as_ref().and_then(|of| of.ca.as_deref());
        if self.keys.read(&self.env, &settings.keys, ca).await {
            self.changed();
        }
        match self.keys.fetched() {
            Some(keys) => self.note_keys(settings, keys).await,
            None => self.take_noted_keys(settings),
        }
    }

    /// For a token whose key is unknown.
    pub(super) async fn look_for_new_keys(&self) {
        self.keys.hurry(self.env.now());
        self.read_keys().await;
    }

    pub(super) async fn keys_of(&self, settings: &JwtSettings) -> Arc<[Key]> {
        if self.keys.of(&settings.keys).is_none() {
            // A request does not wait for an issuer that may be out of reach.
            self.take_noted_keys(settings);
        }
        if self.keys.of(&settings.keys).is_none() {
            self.read_keys().await;
        }
        self.keys.of(&settings.keys).unwrap_or_default()
    }

    /// Whether the issuer still has the key of a token that a node of the site has read.
    pub(super) async fn has_key(&self, settings: &JwtSettings, key: u64) -> bool {
        let has = |keys: Arc<[Key]>| keys.iter().any(|of| of.fingerprint == key);
        if has(self.keys_of(settings).await) {
            return true;
        }
        let noted = self.noted_keys(settings).map(|noted| super::keys::read_keys(&noted.keys).into());
        if !noted.is_some_and(has) {
            return false;
        }
        self.look_for_new_keys().await;
        has(self.keys_of(settings).await)
    }

    fn noted_keys(&self, settings: &JwtSettings) -> Option<Noted> {
        let notes = self.notes.as_ref().filter(|_| is_address(&settings.keys))?;
        let name = note_name(settings);
        let all = notes.notes(ISSUER_KEYS, &name).into_iter().chain(notes.own_note(ISSUER_KEYS, &name));
        all.filter_map(|text| serde_json::from_str(&text).ok()).max_by_key(|noted: &Noted| noted.order)
    }

    fn take_noted_keys(&self, settings: &JwtSettings) {
        if self.noted_keys(settings).is_some_and(|noted| self.keys.take(&settings.keys, &noted.keys)) {
            self.changed();
        }
    }

    /// Only a read that has just ended is noted. An earlier one may be older than a peer's note.
    async fn note_keys(&self, settings: &JwtSettings, keys: Vec<Value>) {
        let newest = self.noted_keys(settings);
        if !is_address(&settings.keys)
            || !self.keys.take_news()
            || newest.as_ref().is_some_and(|noted| noted.keys == keys)
        {
            return;
        }
        let order = newest.map_or(0, |noted| noted.order.saturating_add(1)).max(self.env.wall().as_millis());
        let text = serde_json::json!(Noted { order, keys }).to_string();
        if let Err(error) = self.note(ISSUER_KEYS, &note_name(settings), text).await {
            tracing::warn!(%error, "cannot share the keys for JSON Web Tokens: other nodes need the issuer");
        }
    }
}
