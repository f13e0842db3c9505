//! The tokens that devices have claimed. The registry has only their hashes.

use millpond_api::{SiteApi, devices::LOGIN};
use millpond_core::time::Span;
use millpond_query::ApiError;
use serde::{Deserialize, Serialize};

use crate::auth::{Credential, hash_token};

#[derive(Clone, Serialize, Deserialize)]
pub struct Stored {
    /// Of the token, or of the code until it is claimed.
    pub hash: String,
    pub is_claimed: bool,
    /// Epoch milliseconds.
    pub expires: i64,
    pub token_lasts: Span,
}

/// The device that a token names and its credential, if it has the form of a claimed token.
pub(crate) fn credential(token: &str) -> Option<(&str, Credential)> {
    let (device, _) = token.rsplit_once('.').filter(|(_, secret)| is_secret(secret))?;
    Some((device, Credential::Claimed { device: device.into(), token_hash: hash_token(token) }))
}

/// When the token of a device expires, in epoch milliseconds. `None` when the device does not have this token.
pub(crate) async fn expiry(site: &dyn SiteApi, device: &str, token_hash: &str) -> Result<Option<i64>, ApiError> {
    let stored = stored(site, device).await?.filter(|stored| stored.is_claimed && stored.hash == token_hash);
    Ok(stored.map(|stored| stored.expires))
}

pub fn is_secret(text: &str) -> bool {
    (32..=128).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_alphanumeric())
}

pub async fn stored(site: &dyn SiteApi, device: &str) -> Result<Option<Stored>, ApiError> {
    let login = site.registry_entry(device).await?.remove(LOGIN);
    Ok(login.and_then(|login| serde_json::from_str::<Stored>(login.as_str()?).ok()))
}
