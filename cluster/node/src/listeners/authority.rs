//! The authority of [the listeners' certificates](super::site_certificate). It belongs to the site, so that a client which
//! trusts one node trusts all.
//!
//! A node starts with the authority in its file, or creates one. It takes that of its site as soon as it has the site's
//! entries, and offers its own if they have none. Each node offers in an entry of its own, and all choose the same
//! offer. So a new node cannot overwrite the authority that clients trust.

use std::{cmp::Reverse, sync::Arc};

use millpond_api::audit::{APPLY, AuditApi, AuditRecord, Author};
use millpond_cluster::{
    identity::{
        IdentityError, files,
        tls::{self, Certified},
    },
    mesh::MeshApi,
};
use millpond_core::{ids::Origin, time::Span};
use millpond_env::{Disk, Env};
use millpond_mesh::{mesh::DefinitionEdits, shared::Entries};
use millpond_query::ApiError;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio_util::sync::CancellationToken;

use super::site_certificate::{Names, NodeCertificate};
use crate::OpenError;

/// The kind of the entries. It is not one of the configuration, so no route shows them.
const KIND: &str = "listeners-authority";
const COMPARE_EVERY: Span = Span::from_secs(2);

const RANK_OF_NEWCOMER: u64 = 0;
const RANK_OF_FOUNDER: u64 = 1;

/// The text of an entry.
#[derive(Serialize, Deserialize)]
struct Offer {
    /// The highest rank counts, and of those the earliest offer. An operator's replacement outranks all before it.
    rank: u64,
    offered_ms: i64,
    /// [`Certified::text`].
    authority: String,
}

/// What [`start`] needs of the node.
pub struct Parts {
    pub env: Env,
    pub mesh: Arc<MeshApi>,
    pub audit: Arc<dyn AuditApi>,
    pub origin: Origin,
    /// The node has not founded its site.
    pub has_joined: bool,
}

struct Follower {
    parts: Parts,
    certificate: Arc<NodeCertificate>,
    authority: Certified,
    is_saved: bool,
}

/// Returns the certificate for the listeners, which follows the site's authority until `stop`.
pub async fn start(parts: Parts, names: Names, stop: &CancellationToken) -> Result<Arc<NodeCertificate>, OpenError> {
    let env = parts.env.clone();
    let disk = env.disk.clone();
    let read =
        env.unblock(move || [files::LISTENERS_AUTHORITY, files::LISTENERS].map(|path| saved(disk.as_ref(), path)));
    let [of_file, certificate] = read.await.ok_or_else(|| OpenError::Other("the start was interrupted".into()))?;
    let of_file = of_file?;
    let of_site = chosen(&parts.mesh.entries()).map(|(_, authority)| authority);
    let authority = match of_site.or_else(|| of_file.clone()) {
        Some(authority) => authority,
        None => tls::found_for_site().map_err(|error| OpenError::Other(error.to_string()))?,
    };
    let certificate = Arc::new(NodeCertificate::new(&env, names, authority.clone(), certificate?));
    let is_saved = of_file.as_ref() == Some(&authority);
    let mut follower = Follower { parts, certificate: certificate.clone(), authority, is_saved };
    // Commands read the file as soon as the node is ready.
    if let Err(error) = follower.save().await {
        tracing::warn!(%error, "the authority of the listeners was not saved; retrying");
    }
    let following = stop.clone().run_until_cancelled_owned(follower.follow());
    env.spawn(async { _ = following.await });
    Ok(certificate)
}

/// A damaged file counts as missing, because the site has the authority too. Blocks.
fn saved(disk: &dyn Disk, path: &'static str) -> Result<Option<Certified>, IdentityError> {
    match files::load_certified(disk, path) {
        Err(error @ IdentityError::Damaged { .. }) => {
            tracing::warn!(%error, "replacing a file of the listeners");
            Ok(None)
        }
        other => other,
    }
}

/// The site's authority, and its rank.
fn chosen(entries: &Entries) -> Option<(u64, Certified)> {
    let of_kind = entries.range((KIND.to_owned(), String::new())..).take_while(|((kind, _), _)| kind == KIND);
    let offers = of_kind.filter_map(|(_, text)| serde_json::from_str::<Offer>(text.as_ref()?).ok());
    let best = offers.max_by_key(|offer| (offer.rank, Reverse(offer.offered_ms)))?;
    Some((best.rank, Certified::of_text(best.authority.as_bytes())?))
}

impl Follower {
    async fn follow(mut self) {
        let mut has_failed = false;
        loop {
            let failure = self.compare().await.err().filter(|error| !matches!(error, ApiError::Unavailable));
            if let Some(error) = failure.as_ref().filter(|_| !has_failed) {
                tracing::warn!(%error, "the authority of the listeners differs from that of the site; retrying");
            }
            has_failed = failure.is_some();
            self.parts.env.sleep(COMPARE_EVERY).await;
        }
    }

    async fn compare(&mut self) -> Result<(), ApiError> {
        // Before the entries are read, which may lag behind it otherwise.
        let is_in_step = self.parts.mesh.is_in_step().await?;
        let of_site = chosen(&self.parts.mesh.entries());
        match &of_site {
            Some((_, authority)) => self.adopt(authority),
            None if is_in_step => {
                let rank = if self.parts.has_joined { RANK_OF_NEWCOMER } else { RANK_OF_FOUNDER };
                self.offer(rank, &self.authority).await?;
            }
            None => {}
        }
        self.save().await?;
        match of_site {
            Some((rank, _)) if is_in_step => self.replace(rank).await,
            _ => Ok(()),
        }
    }

    fn adopt(&mut self, authority: &Certified) {
        if *authority != self.authority {
            tracing::info!(fingerprint = authority.fingerprint(), "the listeners use the authority of the site");
            self.certificate.set_authority(authority.clone());
            self.authority = authority.clone();
            self.is_saved = false;
        }
    }

    async fn save(&mut self) -> Result<(), ApiError> {
        if !self.is_saved {
            let authority = self.authority.clone();
            self.on_disk(move |disk| files::save_certified(disk, files::LISTENERS_AUTHORITY, &authority)).await?;
            self.is_saved = true;
        }
        Ok(())
    }

    /// Offers the authority that the operator wants in place of the one with this rank, if there is one.
    async fn replace(&self, rank: u64) -> Result<(), ApiError> {
        let next = self.on_disk(|disk| files::load_certified(disk, files::NEXT_LISTENERS_AUTHORITY)).await?;
        let Some(next) = next else { return Ok(()) };
        if next != self.authority {
            self.offer(rank.max(RANK_OF_FOUNDER).saturating_add(1), &next).await?;
            let by = Author { via: "file".to_owned(), ..Author::default() };
            let mut record = AuditRecord::new(by, APPLY, KIND);
            record.after = json!({ "fingerprint": next.fingerprint() });
            drop(self.parts.audit.record(record, None));
        }
        let path = files::NEXT_LISTENERS_AUTHORITY;
        self.on_disk(move |disk| disk.remove(path).map_err(|error| IdentityError::Disk { path, error })).await
    }

    async fn offer(&self, rank: u64, authority: &Certified) -> Result<(), ApiError> {
        let offer = Offer { rank, offered_ms: self.parts.env.wall().as_millis(), authority: authority.text() };
        let entry = ((KIND.to_owned(), self.parts.origin.to_string()), Some(json!(offer).to_string()));
        self.parts.mesh.share([entry].into(), DefinitionEdits::new()).await
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        job: impl FnOnce(&dyn Disk) -> Result<T, IdentityError> + Send + 'static,
    ) -> Result<T, ApiError> {
        let disk = self.parts.env.disk.clone();
        let done = self.parts.env.unblock(move || job(disk.as_ref())).await;
        done.ok_or(ApiError::Unavailable)?.map_err(|error| ApiError::Failed(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Which of the offers, each a rank and a time, the site uses.
    fn winner(offers: &[(u64, i64)]) -> Option<usize> {
        let authorities = Vec::from_iter(offers.iter().map(|_| tls::found_for_site().unwrap()));
        let mut entries = Entries::new();
        for (at, &(rank, offered_ms)) in offers.iter().enumerate() {
            let offer = Offer { rank, offered_ms, authority: authorities[at].text() };
            entries.insert((KIND.to_owned(), at.to_string()), Some(json!(offer).to_string()));
        }
        let (_, chosen) = chosen(&entries)?;
        authorities.iter().position(|authority| *authority == chosen)
    }

    #[test]
    fn a_new_node_does_not_replace_the_authority_that_clients_trust() {
        assert_eq!(winner(&[(RANK_OF_FOUNDER, 1000), (RANK_OF_NEWCOMER, 0)]), Some(0), "whatever its clock says");
        assert_eq!(winner(&[(RANK_OF_NEWCOMER, 1000), (RANK_OF_NEWCOMER, 2000)]), Some(0));
    }

    #[test]
    fn an_operator_replaces_the_authority() {
        assert_eq!(winner(&[(RANK_OF_FOUNDER + 1, 2000), (RANK_OF_FOUNDER, 1000)]), Some(0));
    }
}
