//! Credentials that are invalid before their time: certificates, and sessions of browsers.
//!
//! What is revoked at this node is in [`FILE`], and is shared with the site from there.
//!
//! When the file is damaged, the node refuses certificates and cookies until the operator restores the file or deletes
//! the damaged one.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering},
};

use millpond_api::{certificates::ClientCertificate, devices::Revocation};
use millpond_core::time::Timestamp;
use millpond_env::{Boxed, Encoding, Env, StateFile};
use millpond_query::ApiError;
use serde::{Deserialize, Serialize};
use tokio::sync::{MappedMutexGuard, Mutex, MutexGuard};

use super::{Auth, Reason};

/// In the data directory.
pub const FILE: &str = "revoked.json";
/// Ended sessions that are listed for each login. Beyond that, all sessions end that began before the oldest of them.
const ENDED_MAX: usize = 256;
/// The kind of the notes about them.
const ENDED_SESSIONS: &str = "ended-sessions";

#[derive(Debug, Default)]
pub(super) struct Revocations {
    /// `None` until the file was read.
    saved: Mutex<Option<Saved>>,
    /// The last attempt to read the file failed.
    is_unreadable: AtomicBool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Saved {
    certificates: BTreeMap<String, Revocation>,
    /// By the identifier of the login.
    sessions: BTreeMap<String, Ended>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Ended {
    /// All sessions with a lower number have ended.
    below: u64,
    /// The others by number, with the epoch milliseconds at which their last cookie expires.
    listed: BTreeMap<u64, i64>,
}

impl Revocations {
    async fn open(&self, env: &Env) -> Result<MappedMutexGuard<'_, Saved>, Reason> {
        let mut saved = self.saved.lock().await;
        if saved.is_none() {
            *saved = file(env).load_intact().await.ok().map(Option::unwrap_or_default);
            self.is_unreadable.store(saved.is_none(), Ordering::Relaxed);
        }
        MutexGuard::try_map(saved, Option::as_mut).map_err(|_| Reason::Unavailable)
    }

    /// A change that cannot be saved holds until the node stops.
    async fn change(&self, env: &Env, change: impl FnOnce(&mut Saved)) -> Result<(), ApiError> {
        let mut saved = self.open(env).await.map_err(|why| ApiError::Failed(format!("cannot save {FILE}: {why}")))?;
        change(&mut saved);
        file(env).save(saved.clone()).await.map_err(|error| ApiError::Failed(error.to_string()))
    }
}

fn file(env: &Env) -> StateFile<Saved> {
    StateFile::new(env, FILE, Encoding::Json)
}

impl Auth {
    /// Why certificates and cookies are refused, if they are.
    pub fn damage(&self) -> Option<&str> {
        self.revocations.is_unreadable.load(Ordering::Relaxed).then_some(
            "certificates and cookies are refused, because the revocations cannot be read; without a backup of \
            revoked.json, revoke again after you delete the damaged file",
        )
    }

    /// Revokes the certificates of a name that were issued until now, except those whose fingerprints are in `keep`,
    /// and ends their connections.
    ///
    /// # Errors
    /// When that could not be saved.
    pub fn revoke_certificates<'a>(
        &'a self,
        name: &'a str,
        keep: Vec<String>,
    ) -> Boxed<'a, Result<Revocation, ApiError>> {
        Box::pin(async move {
            let earlier = self.revocation(name).await.map_err(|_| ApiError::Unavailable)?;
            // The node's clock may be behind that of an earlier revocation, or that of the issuer.
            let later = earlier.map(|earlier| earlier.issued_until).max(self.newest_certificate_in_use(name));
            let issued_until = self.env.time().latest.as_millis().max(later.unwrap_or(i64::MIN));
            let revocation = Revocation { issued_until, keep };
            let insert = |saved: &mut Saved| drop(saved.certificates.insert(name.to_owned(), revocation.clone()));
            let mut saved = self.revocations.change(&self.env, insert).await;
            if let Some(site) = &self.site {
                saved = site.revoke_certificates(name, revocation.clone()).await.and(saved);
            }
            self.changed();
            self.review().await;
            saved.map(|()| revocation)
        })
    }

    /// Tells the site of the revocations that it lacks, because this node made them before it belonged to it.
    ///
    /// # Errors
    /// When the site cannot store them.
    pub async fn share_revocations(&self) -> Result<(), ApiError> {
        let own = self.revocations.open(&self.env).await.map(|saved| saved.certificates.clone());
        let Some(site) = &self.site else { return Ok(()) };
        for (name, revocation) in own.unwrap_or_default() {
            if site.revoked_certificates(&name).await?.is_none_or(|known| known.issued_until < revocation.issued_until)
            {
                site.revoke_certificates(&name, revocation).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn check_certificate(&self, certificate: &ClientCertificate) -> Result<(), Reason> {
        match self.revocation(&certificate.name).await?.filter(|revocation| covers(revocation, certificate)) {
            Some(revocation) => Err(Reason::Revoked(Timestamp::from_millis(revocation.issued_until))),
            None => Ok(()),
        }
    }

    /// The later one of those in the file and in the site.
    async fn revocation(&self, name: &str) -> Result<Option<Revocation>, Reason> {
        let here = self.revocations.open(&self.env).await?.certificates.get(name).cloned();
        let of_site = self.ask_site(|site| site.revoked_certificates(name)).await?.flatten();
        Ok([here, of_site].into_iter().flatten().max_by_key(|revocation| revocation.issued_until))
    }

    /// Ends a session of a login. No cookie of it is valid after `until`.
    pub(super) async fn revoke_session(&self, login: &str, number: u64, until: Timestamp) -> Result<(), ApiError> {
        let now_ms = self.env.time().proven.as_millis();
        let mut note = String::new();
        let end = |saved: &mut Saved| {
            saved.sessions.retain(|_, ended| {
                ended.listed.retain(|_, until_ms| now_ms < *until_ms);
                ended.below > 0 || !ended.listed.is_empty()
            });
            let ended = saved.sessions.entry(login.to_owned()).or_default();
            ended.listed.insert(number, until.as_millis());
            if ended.listed.len() > ENDED_MAX {
                ended.below = ended.listed.pop_first().map_or(0, |(oldest, _)| oldest + 1).max(ended.below);
            }
            note = serde_json::json!(ended).to_string();
        };
        let saved = self.revocations.change(&self.env, end).await;
        self.changed();
        self.review().await;
        let shared = if note.is_empty() { Ok(()) } else { self.note(ENDED_SESSIONS, login, note).await };
        saved.and(shared)
    }

    pub(super) async fn check_session(&self, login: &str, number: u64) -> Result<(), Reason> {
        let has_ended = |ended: &Ended| number < ended.below || ended.listed.contains_key(&number);
        if self.ended_sessions(login).await?.iter().any(has_ended) { Err(Reason::LoggedOut) } else { Ok(()) }
    }

    /// The sessions of a login that have ended, at each node.
    async fn ended_sessions(&self, login: &str) -> Result<Vec<Ended>, Reason> {
        let here = self.revocations.open(&self.env).await?.sessions.get(login).cloned();
        let elsewhere = self.notes(ENDED_SESSIONS, login);
        Ok(elsewhere.iter().filter_map(|note| serde_json::from_str(note).ok()).chain(here).collect())
    }

    /// The lowest number that is above those of all ended sessions of a login.
    pub(super) async fn unused_session_number(&self, login: &str) -> Result<u64, Reason> {
        let above = |ended: &Ended| ended.listed.last_key_value().map_or(ended.below, |(number, _)| number + 1);
        Ok(self.ended_sessions(login).await?.iter().map(above).max().unwrap_or(0))
    }
}

fn covers(revocation: &Revocation, certificate: &ClientCertificate) -> bool {
    certificate.issued_ms <= revocation.issued_until && !revocation.keep.contains(&certificate.fingerprint)
}

#[cfg(test)]
mod tests {
    #[tokio::test]
    async fn the_file_keeps_its_bytes() {
        let env = millpond_env::testing::blank_env();
        millpond_env::testing::assert_keeps_bytes(
            &super::file(&env),
            include_bytes!("../../../../tests/golden/state/revoked.json"),
        );
    }
}
