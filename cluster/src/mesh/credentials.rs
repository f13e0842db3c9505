//! Keeps the node's credentials up to date: its own certificate, the list of revoked nodes, and the trusted sites.
//!
//! An operator revokes a node on a node with the [authority](super::authority). That node signs the list, and all nodes
//! pass it on. Only the signature matters, not the node that sends the list. Entries that an operator adds on another node
//! apply to that node only.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
};

use bytes::Bytes;
use millpond_core::{
    backoff::Backoff,
    ids::Origin,
    level::Level,
    record::Class,
    time::{Span, Timestamp},
};
use millpond_env::{Disk, Env, Mono};
use millpond_mesh::{mesh::Input, shared::mirror::Text, wire::Message};
use rustls::crypto::CryptoProvider;

use super::{
    MeshMsg,
    actor::{Context, Mesh},
    authority::{self, AuthorityState},
    entries::TrustState,
};
use crate::{
    identity::{
        self, EnrolError, EnrollmentServer, IdentityError, Mirrored, NodeIdentity, Refusal, Revocations, Trusted, files,
    },
    sites,
    transport::Link,
};

/// How often the operator's list is read.
const LOOK_EVERY: Span = Span::from_secs(2);
/// Each trusted site has files of its own, so thousands of them are read less often.
const LOOK_PER_SITE: Span = Span::from_millis(5);
/// No certificate is issued for this long after a clock jump, because the clock may jump back.
const STEADY: Span = Span::from_secs(60);

/// The node's identity, and the revoked nodes that it knows.
pub(super) struct Credentials {
    identity: Arc<NodeIdentity>,
    provider: Arc<CryptoProvider>,
    enrollment: Arc<EnrollmentServer>,
    /// `None` when the files must be read at once.
    looked_at: Option<Mono>,
    looking: bool,
    pub authority: AuthorityState,
    pub trust: TrustState,
    /// Nodes that this node does not communicate with.
    revoked: BTreeSet<Origin>,
    /// The longest list signed by the authority that this node has received.
    signed: Revocations,
    /// All nodes in the signed lists received since the start.
    heard: BTreeSet<Origin>,
    tried_at: Option<Mono>,
    tries: u64,
    renewing: bool,
    /// The last attempt to renew the certificate has failed.
    has_failed: bool,
    /// How long the certificates that this node issues are valid.
    validity: Span,
}

impl Credentials {
    pub fn new(
        env: &Env,
        identity: Arc<NodeIdentity>,
        provider: Arc<CryptoProvider>,
        validity: Span,
        authority: AuthorityState,
    ) -> Credentials {
        Credentials {
            authority,
            trust: TrustState::default(),
            revoked: identity.revoked.clone(),
            identity,
            provider,
            enrollment: Arc::new(EnrollmentServer::new(env.clone(), validity)),
            looked_at: None,
            looking: false,
            signed: Revocations::default(),
            heard: BTreeSet::new(),
            tried_at: None,
            tries: 0,
            renewing: false,
            has_failed: false,
            validity,
        }
    }

    pub fn identity(&self) -> &NodeIdentity {
        &self.identity
    }

    /// While the certificate must be renewed: when it expires, and whether an attempt has failed.
    pub fn renewal(&self, wall: Timestamp) -> Option<(Timestamp, bool)> {
        (wall >= self.identity.renew_at()).then_some((self.identity.expires, self.has_failed))
    }

    /// Issues certificates to nodes that have none.
    pub fn enrollment_server(&self) -> Arc<EnrollmentServer> {
        self.enrollment.clone()
    }

    /// The files are read with the next tick.
    pub fn look_soon(&mut self) {
        self.looked_at = None;
    }

    pub fn revoked(&self) -> &BTreeSet<Origin> {
        &self.revoked
    }

    /// Revokes a node in the name of the authority.
    pub fn sign_revocation(&mut self, node: Origin) {
        self.heard.insert(node);
        self.look_soon();
    }

    pub fn is_signed(&self, node: Origin) -> bool {
        self.signed.origins().any(|revoked| revoked == node)
    }

    /// Compares the files with what the node has learned, if the last time was long enough ago.
    fn look(&mut self, context: &Context, is_in_step: impl FnOnce() -> bool) -> bool {
        let now = context.env.now();
        let every = LOOK_EVERY.max(Span(LOOK_PER_SITE.0 * self.trust.entries.len() as i64));
        if self.looking || self.looked_at.is_some_and(|at| now.since(at) < every) {
            return false;
        }
        (self.looked_at, self.looking) = (Some(now), true);
        let (env, actor, server) = (context.env.clone(), context.actor.clone(), self.enrollment.clone());
        let (heard, authority, trust) = (self.heard.clone(), self.authority.clone(), self.trust.clone());
        let (is_in_step, is_idle) = (is_in_step(), context.node.progress.is_alone() && trust.entries.is_empty());
        let level = context.node.site.level();
        context.env.spawn(async move {
            let (disk, _busy) = (env.disk.clone(), server.busy.lock().await);
            let job = move || {
                let disk = disk.as_ref();
                (!is_idle || files::expects_others(disk))
                    .then(|| look(disk, &heard, &authority, &trust, is_in_step, level))
            };
            let looked = env.unblock(job).await.flatten().and_then(|looked| {
                looked
                    .inspect_err(|error| tracing::warn!(%error, "the files of the node's identity could not be read"))
                    .ok()
            });
            let _ = actor.cast(MeshMsg::Call(Box::new(move |mesh| mesh.looked(looked))));
        });
        true
    }

    /// Renews the certificate in the last third of its validity, or after it has expired. `addrs` are the nodes that may
    /// issue it.
    fn renew(&mut self, context: &Context, addrs: impl FnOnce() -> BTreeSet<SocketAddr>) {
        let now = context.env.now();
        let waits = self.tried_at.is_some_and(|tried| now.since(tried) < Backoff::PATIENT.max);
        let is_due = context.env.wall() >= self.identity.renew_at();
        if self.renewing || waits || !is_due || !context.node.ages.is_steady(STEADY) {
            return;
        }
        (self.renewing, self.tried_at) = (true, Some(now));
        self.tries += 1;
        let purpose = format!("renew/{}", self.tries);
        let (env, provider, identity) = (context.env.clone(), self.provider.clone(), self.identity.clone());
        let (actor, validity, addrs) = (context.actor.clone(), self.validity, addrs());
        context.env.spawn(async move {
            let renewed = match renewed(&env, &purpose, (&provider, validity), addrs, &identity).await {
                Ok(renewed) => renewed,
                Err(error) => {
                    let expires = identity.expires;
                    tracing::warn!(%error, %expires, "the node's certificate could not be renewed");
                    None
                }
            };
            let _ = actor.cast(MeshMsg::Call(Box::new(move |mesh| mesh.renewed(renewed))));
        });
    }
}

/// What is on disk.
struct Looked {
    revoked: BTreeSet<Origin>,
    signed: Revocations,
    others: Result<Vec<(Trusted, Revocations)>, String>,
    /// Changes of the trust files that the site must get.
    publish: BTreeMap<String, Text>,
    saved: authority::Saved,
    expects_others: bool,
}

impl Mesh {
    pub(super) fn maintain_credentials(&mut self) {
        self.review_removal();
        if self.credentials.look(&self.context, || self.core.is_in_step(self.context.time())) {
            self.credentials.renew(&self.context, || self.core.links().addresses());
        }
    }

    /// Events that a removed node accepted would never reach the site. A single peer can revoke a node for itself, so a link
    /// to another one shows that the node is still a member.
    pub(super) fn review_removal(&mut self) {
        let health = &self.context.node.health;
        let was_removed = health.is_removed();
        let is_refused = was_removed || self.context.transport.is_refused_as_revoked();
        let is_revoked = self.credentials.revoked.contains(&self.context.me.origin);
        let is_removed = is_revoked || is_refused && self.connections.all().next().is_none();
        if is_removed == was_removed {
            return;
        }
        health.set_removed(is_removed);
        let env = self.context.env.clone();
        self.context.env.spawn(async move {
            let disk = env.disk.clone();
            if let Some(Err(error)) = env.unblock(move || files::set_removed(disk.as_ref(), is_removed)).await {
                tracing::warn!(%error, "the node could not save whether it is removed");
            }
        });
    }

    fn looked(&mut self, looked: Option<Looked>) {
        self.credentials.looking = false;
        let Some(Looked { revoked, signed, others, publish, mut saved, expects_others }) = looked else { return };
        self.publish_trust(publish);
        self.forget_revocations_of_distrusted();
        if self.context.node.progress.is_alone() {
            if expects_others {
                self.open_port();
            }
            return;
        }
        if let Some(identity) = saved.identity.take() {
            tracing::info!("this node has the key of the site's authority now");
            self.use_identity(identity);
        }
        self.context.sites.looked(sites::Looked { trusted: others, revoked: signed.clone() });
        if signed.is_newer_than(&self.credentials.signed) {
            self.credentials.heard.extend(signed.origins());
            self.credentials.signed = signed;
            self.spread_revocations(None);
        }
        self.revoke(revoked);
        self.authority_saved(saved);
    }

    /// A peer passes on the authority's list of revoked nodes.
    pub(super) fn revocations_received(&mut self, from: Origin, bytes: &Bytes) {
        let authority = self.credentials.identity.authority_certificate();
        let Some(list) = authority.and_then(|authority| Revocations::read(bytes, authority)) else {
            self.context.metrics.malformed.inc();
            return tracing::warn!(peer = %from.short(), "ignoring a revocation list with an invalid signature");
        };
        let before = self.credentials.heard.len();
        self.credentials.heard.extend(list.origins());
        let is_newer = list.is_newer_than(&self.credentials.signed);
        if self.credentials.heard.len() == before && !is_newer {
            return;
        }
        if is_newer {
            self.credentials.signed = list.clone();
            self.spread_revocations(Some(from));
            // A node with the authority signs them again together with the operator's own list.
            if !self.credentials.identity.has_authority {
                let env = self.context.env.clone();
                self.context.env.spawn(async move {
                    let disk = env.disk.clone();
                    let saved = env.unblock(move || files::save_signed_revocations(disk.as_ref(), &list)).await;
                    if let Some(Err(error)) = saved {
                        tracing::warn!(%error, "the revocation list could not be saved");
                    }
                });
            }
        }
        self.revoke(self.credentials.revoked.clone());
        self.credentials.look_soon();
    }

    /// Sends the list to a newly linked peer.
    pub(super) fn send_revocations(&self, to: Origin) {
        if !self.credentials.signed.is_empty() {
            self.connections.send(to, Class::State, &Message::Revoked(self.credentials.signed.encode()));
        }
    }

    fn spread_revocations(&self, except: Option<Origin>) {
        let peers = self.connections.all().map(Link::peer).filter(|peer| Some(*peer) != except);
        peers.for_each(|peer| self.send_revocations(peer));
    }

    fn revoke(&mut self, mut revoked: BTreeSet<Origin>) {
        revoked.extend(&self.credentials.heard);
        if revoked == self.credentials.revoked {
            return;
        }
        for origin in revoked.difference(&self.credentials.revoked) {
            if *origin == self.context.me.origin {
                tracing::error!("this node was revoked; its peers reject it");
            } else {
                tracing::warn!(%origin, "node revoked");
            }
        }
        self.context.transport.set_revoked(revoked.clone());
        self.published.revoke(&revoked);
        self.credentials.revoked.clone_from(&revoked);
        self.admit_known();
        self.input(Input::Revoked(revoked));
    }

    fn renewed(&mut self, identity: Option<NodeIdentity>) {
        (self.credentials.renewing, self.credentials.has_failed) = (false, true);
        if let Some(identity) = identity {
            tracing::info!(expires = %identity.expires, "the node's certificate was renewed");
            self.credentials.has_failed = !self.use_identity(identity);
        }
    }

    fn use_identity(&mut self, identity: NodeIdentity) -> bool {
        let identity = Arc::new(identity);
        let replaced = self.context.transport.replace_identity(&identity);
        match &replaced {
            Ok(()) => self.credentials.identity = identity,
            Err(error) => tracing::error!(%error, "the node's new identity cannot be used"),
        }
        replaced.is_ok()
    }
}

fn look(
    disk: &dyn Disk,
    heard: &BTreeSet<Origin>,
    authority: &AuthorityState,
    trust: &TrustState,
    is_in_step: bool,
    level: Level,
) -> Result<Looked, IdentityError> {
    let saved = authority.save(disk)?;
    files::sign_revocations(disk, heard, level)?;
    let (others, publish) = match identity::mirror_trusted(disk, &trust.entries, &trust.published, is_in_step) {
        Ok(Mirrored { trusted, publish }) => {
            let with_revoked = |trusted: Trusted| {
                let entry = trust.revoked.get(&trusted.site);
                let revoked = identity::load_revoked_of(disk, &trusted, entry).map_err(|error| error.to_string())?;
                Ok::<_, String>((trusted, revoked))
            };
            (trusted.into_iter().map(with_revoked).collect(), publish)
        }
        Err(error) => (Err(error.to_string()), BTreeMap::new()),
    };
    let (revoked, signed) = (files::all_revoked(disk)?, files::signed_revocations(disk)?);
    Ok(Looked { revoked, signed, others, publish, saved, expects_others: files::expects_others(disk) })
}

/// Renews the certificate. `None` when no node that can issue certificates was reached.
async fn renewed(
    env: &Env,
    purpose: &str,
    (provider, journal_id): (&Arc<CryptoProvider>, Span),
    addrs: BTreeSet<SocketAddr>,
    identity: &NodeIdentity,
) -> Result<Option<NodeIdentity>, EnrolError> {
    if identity.has_authority {
        let inside = env.clone();
        let done = env.unblock(move || identity::renew_own(&inside, journal_id)).await;
        return Ok(done.transpose()?);
    }
    for (n, addr) in addrs.into_iter().enumerate() {
        match identity::renew(env, &format!("{purpose}/{n}"), provider, &[addr], identity).await {
            Ok(renewed) => return Ok(Some(renewed)),
            // The address belongs to another member, or to no node.
            Err(EnrolError::Refused(Refusal::Failed { .. }) | EnrolError::Reach(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}
