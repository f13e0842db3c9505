//! Shares the key of the site's authority with some nodes, and tells all of them who was admitted. See
//! [`Known`] for what is decided.

use std::collections::BTreeSet;

use millpond_api::{
    calls::{Call, Handlers},
    members::{Member as Shown, MemberState},
};
use millpond_core::{ids::Origin, record::Class, time::Span};
use millpond_env::Disk;
use millpond_mesh::{
    identity::{Authority, Key, Known, Member, Subject},
    shared::sealing::{Keyring, Secret},
    wire::Message,
};
use millpond_query::ApiError;
use serde::{Deserialize, Serialize};

use super::{Mesh, MeshApi, calls};
use crate::{
    identity::{IdentityError, NodeIdentity, files},
    transport::Link,
};

/// To a node that has the key.
pub(super) const REVOKE: Call<Revoke, ()> = Call::json("revoke");
/// How often, and how many times, a removal looks whether the revocation is signed.
const POLL: Span = Span::from_millis(50);
const POLLS: usize = 200;

#[derive(Serialize, Deserialize)]
pub(super) struct Revoke {
    /// Its origin, in hexadecimal digits.
    node: String,
}

pub(super) fn handlers() -> Handlers<MeshApi> {
    Handlers::<MeshApi>::default().on(REVOKE, async |api, _, revoke| {
        let node = Origin::from_hex(&revoke.node).ok_or_else(|| ApiError::Invalid("that is no origin".into()))?;
        api.change(move |mesh| mesh.sign_revocation(node)).await?.then_some(()).ok_or_else(no_authority)
    })
}

fn no_authority() -> ApiError {
    ApiError::Invalid("no node with the key of the site's authority responds".to_owned())
}

#[derive(Clone, Debug)]
pub(super) struct AuthorityState {
    pub known: Known,
    key: Option<Key>,
    /// `site.authorities`.
    named: Vec<String>,
}

/// What the files have after [`AuthorityState::save`].
pub(super) struct Saved {
    known: Known,
    key: Option<Key>,
    /// The identity with a key of the authority that was not on disk before.
    pub identity: Option<NodeIdentity>,
}

impl AuthorityState {
    pub fn new(mut known: Known, identity: &NodeIdentity, named: Vec<String>) -> AuthorityState {
        let own = identity.chain.first().and_then(|certificate| Subject::read(certificate).ok());
        known.merge(Known {
            members: own.map(listed).into_iter().collect(),
            authorities: identity.has_authority.then_some(identity.origin).into_iter().collect(),
            sealing_keys: [identity.sealing_key()].into(),
        });
        AuthorityState { known, key: None, named }
    }

    pub fn keyring(&self, identity: &NodeIdentity) -> Keyring {
        Keyring { own: identity.sealing_key(), others: self.known.sealing_keys.clone() }
    }

    /// Adds what the node has learned to its files. What a full disk refuses is written the next time. Blocks.
    pub fn save(&self, disk: &dyn Disk) -> Result<Saved, IdentityError> {
        let (before, key) = (files::load_known(disk)?, files::load_authority_key(disk)?);
        let mut saved = Saved { known: before.clone(), key, identity: None };
        saved.known.merge(self.known.clone());
        let mut written = files::save_known(disk, &saved.known, &before);
        if let (Ok(()), None, Some(key)) = (&written, &saved.key, &self.key) {
            written = files::save_authority_key(disk, key);
            saved.identity = if written.is_ok() { NodeIdentity::load(disk)? } else { None };
        }
        if let Err(error) = written {
            tracing::warn!(%error, "the credentials of the site could not be saved");
        }
        Ok(saved)
    }
}

fn listed(Subject { origin, node, public_key, .. }: Subject) -> (Origin, Member) {
    (origin, Member { public_key, node })
}

impl Mesh {
    pub(super) fn authority_saved(&mut self, Saved { known, key, .. }: Saved) {
        let state = &mut self.credentials.authority;
        state.key = state.key.take().or(key);
        self.learn(known);
        let (state, me) = (&self.credentials.authority, self.context.me.origin);
        if state.key.is_some() {
            let linked: Vec<Origin> =
                self.reachable().iter().map(Link::peer).filter(|peer| self.core.has_greeted(*peer)).collect();
            let heirs = state.known.heirs(me, &linked, self.credentials.revoked(), &state.named);
            heirs.iter().for_each(|heir| {
                tracing::info!(node = self.core.name_of(*heir), "sharing the key of the site's authority")
            });
            heirs.iter().for_each(|heir| self.send_key(*heir));
            self.learn(Known { authorities: heirs.into_iter().collect(), ..Known::default() });
        }
    }

    pub(crate) fn keys(&self) -> Keyring {
        self.core.keys().clone()
    }

    pub(crate) fn learn_keys(&mut self, sealing_keys: BTreeSet<Secret>) {
        self.learn(Known { sealing_keys, ..Known::default() });
    }

    pub(super) fn learn_of_peer(&mut self, link: &Link) {
        self.learn(Known { members: link.subject().map(listed).into_iter().collect(), ..Known::default() });
    }

    pub(super) fn known_received(&mut self, from: Origin, known: Known, has_authority: bool) {
        self.learn(known);
        // The message with the key was lost, or the peer was restored from a backup without it.
        if !has_authority && self.has_office(from) {
            self.send_key(from);
        }
    }

    pub(super) fn key_received(&mut self, secret: Secret) {
        let (key, site) = (Key::new(secret.0), self.credentials.identity().authority_certificate().cloned());
        if site.is_none_or(|site| Authority::load(site, &key).is_err()) {
            return self.context.metrics.malformed.inc();
        }
        self.credentials.authority.key = Some(key);
        self.credentials.look_soon();
    }

    pub(super) fn send_known(&self, to: Origin) {
        let (known, has_authority) = (self.credentials.authority.known.clone(), self.has_key());
        self.connections.send(to, Class::State, &Message::Known { known, has_authority });
    }

    fn send_key(&self, to: Origin) {
        if let Some(key) = &self.credentials.authority.key {
            self.connections.send(to, Class::State, &Message::Authority(key.secret()));
        }
    }

    fn learn(&mut self, known: Known) {
        if !self.credentials.authority.known.merge(known) {
            return;
        }
        self.admit_known();
        self.credentials.look_soon();
        let peers = self.connections.all().map(Link::peer).filter(|peer| self.core.has_greeted(*peer));
        peers.for_each(|peer| self.send_known(peer));
        let (keys, mut effects) = (self.credentials.authority.keyring(self.credentials.identity()), Vec::new());
        self.core.set_keys(self.context.time(), keys, &mut effects);
        self.carry_out(effects);
    }

    pub(super) fn admit_known(&self) {
        self.context.transport.set_admitted(self.credentials.authority.known.admitted(self.credentials.revoked()));
    }

    fn has_key(&self) -> bool {
        self.credentials.identity().has_authority || self.credentials.authority.key.is_some()
    }

    pub(super) fn has_office(&self, node: Origin) -> bool {
        self.credentials.authority.known.in_office(self.credentials.revoked()).any(|other| other == node)
    }

    /// The member with this name or origin that is down. A new box may have the name of the one that it replaces.
    pub(super) fn dead_member(&self, node: &str) -> Result<Shown, ApiError> {
        if self.context.node.health.is_removed() {
            let why = "this node was removed from the site, so its peers only seem to be down: use one of them";
            return Err(ApiError::Invalid(why.to_owned()));
        }
        let members = self.members().members;
        let named: Vec<&Shown> = members.iter().filter(|member| member.name == node || member.origin == node).collect();
        let is_removed = self.core.removed().any(|member| member.name == node || member.origin.to_string() == node);
        match Vec::from_iter(named.iter().filter(|member| member.state == MemberState::Down))[..] {
            [member] => Ok((*member).clone()),
            [] if named.is_empty() && is_removed => Err(ApiError::NotFound(format!("{node} is removed already"))),
            [] if named.is_empty() => {
                let names: Vec<&str> = members.iter().map(|member| member.name.as_str()).collect();
                Err(ApiError::NotFound(format!("the site has no node `{node}`; its nodes are {}", names.join(", "))))
            }
            [] => Err(ApiError::Invalid(format!(
                "{node} is not down: stop it first, or end its connections with `millpond node revoke {}`",
                named[0].origin
            ))),
            _ => Err(ApiError::Invalid(format!(
                "several nodes that are down are named {node}: give the origin, which `millpond node list` shows"
            ))),
        }
    }

    /// Returns whether this node has the key for that.
    fn sign_revocation(&mut self, node: Origin) -> bool {
        let has_authority = self.credentials.identity().has_authority;
        if has_authority {
            self.credentials.sign_revocation(node);
        }
        has_authority
    }
}

impl MeshApi {
    /// Signs the revocation, or lets a peer do that.
    async fn revoke(&self, node: Origin) -> Result<(), ApiError> {
        if self.change(move |mesh| mesh.sign_revocation(node)).await? {
            return Ok(());
        }
        let link = self.read(|mesh| mesh.reachable().into_iter().find(|link| mesh.has_office(link.peer()))).await?;
        let link = link.ok_or_else(no_authority)?;
        Ok(calls::ask(&self.env, &link, REVOKE, &Revoke { node: node.to_string() }).await?)
    }

    /// Returns when this node has the signed revocation.
    pub(super) async fn remove_for_good(&self, origin: Origin) -> Result<(), ApiError> {
        self.revoke(origin).await?;
        for _ in 0..POLLS {
            if self.read(move |mesh| mesh.credentials.is_signed(origin)).await? {
                return Ok(());
            }
            self.env.sleep(POLL).await;
        }
        let unsaved = "the removal is not saved yet, and takes effect when it is; the log of the node has the reason";
        Err(ApiError::Failed(unsaved.into()))
    }

    /// Sets the nodes that get the key of the authority.
    pub async fn set_authorities(&self, named: Vec<String>) -> Result<(), ApiError> {
        self.call(|mesh, reply| {
            mesh.credentials.authority.named = named;
            let _ = reply.send(Ok(()));
        })
        .await
    }
}
