//! The shared entries and definitions of the site, for the part of the node that applies them.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    sync::Arc,
};

use millpond_actors::{OpenJournal, site::tenants::Assignment};
use millpond_api::configuration::NoteApi;
use millpond_core::{definitions::DefinitionSet, ids::Origin, record::Class, time::Span};
use millpond_macros::boxed_async;
use millpond_mesh::{
    definitions::{self, Texts},
    documents::{Documents, Kind},
    identity::Known,
    mesh::DefinitionEdits,
    shared::{self, Entries, REVOKED_BY, TRUST, mirror::Text, sealing::Keyring},
};
use millpond_query::ApiError;
use millpond_store::{Put, ReadError, Reader, RowKind, Rows, Table};
use parking_lot::RwLock;
use tokio::sync::Notify;

use super::{Mesh, MeshApi, roster};
use crate::identity::{NodeIdentity, Revocations, Trusted, revoked_in};

/// The authority of the site to which the documents belong.
const SITE: Rows<[u8; 32]> = Rows::new(RowKind::DocumentsOf);

/// How long an entry that is on disk may take to be in effect.
const IN_EFFECT_WITHIN: Span = Span::from_secs(10);

/// The entries, for readers outside the actor.
#[derive(Default)]
pub(super) struct Published {
    entries: RwLock<Arc<Entries>>,
    /// Their notes stay, but vouch for nothing.
    revoked: RwLock<BTreeSet<Origin>>,
    changed: Notify,
}

impl Published {
    /// Device types make entries, so their changes count too.
    pub(super) fn definitions_applied(&self) {
        self.changed.notify_one();
    }

    pub(super) fn revoke(&self, revoked: &BTreeSet<Origin>) {
        self.revoked.write().clone_from(revoked);
        self.changed.notify_one();
    }
}

/// The entries about trusted sites, and what this node has last written to them.
#[derive(Clone, Default)]
pub(super) struct TrustState {
    pub entries: BTreeMap<String, Text>,
    pub published: BTreeMap<String, Text>,
    /// The entries with the nodes that each of these sites has revoked.
    pub revoked: BTreeMap<String, Text>,
}

/// What the journal has of the site's configuration, before the mesh runs.
#[derive(Default)]
pub struct Stored {
    pub entries: Entries,
    pub definitions: Texts,
    /// What the node brings from a site of its own to the one that it has joined. These documents must not be merged with
    /// those of the site, whose values they could replace.
    pub brought: (Entries, Texts),
    puts: Vec<Put>,
}

impl Stored {
    /// Blocks.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub fn read(reader: &Reader, identity: &NodeIdentity, known: &Known) -> Result<Stored, ReadError> {
        let mut rows: Vec<(Kind, Vec<u8>, Vec<u8>)> = Vec::new();
        for kind in Kind::ALL.iter().copied().filter(|kind| kind.is_text()) {
            let prefix = format!("{}/", kind.name()).into_bytes();
            reader.range(Table::Documents, &prefix, |key, value| {
                if !key.starts_with(&prefix) {
                    return ControlFlow::Break(());
                }
                rows.push((kind, key.to_vec(), value.to_vec()));
                ControlFlow::Continue(())
            })?;
        }
        let documents =
            Documents::new(identity.origin, 0, rows.iter().map(|(_, key, value)| (key.clone(), value.clone())));
        let keys = Keyring { own: identity.sealing_key(), others: known.sealing_keys.clone() };
        let mut stored = Stored {
            entries: shared::read(&documents, &keys).entries,
            definitions: definitions::texts(&documents),
            ..Stored::default()
        };
        let before = SITE.get(reader, b"")?;
        if before == Some(identity.authority()) {
            return Ok(stored);
        }
        stored.puts.push(SITE.put(b"", &identity.authority()));
        let Some(before) = before else { return Ok(stored) };
        let (has_joined, has_left) = (!identity.first_seeds.is_empty(), !roster::saved(reader, before)?.is_empty());
        if has_left {
            // The users and the equipment of a site stay with it.
            stored.entries.clear();
        }
        if has_joined {
            stored.brought = (std::mem::take(&mut stored.entries), std::mem::take(&mut stored.definitions));
        }
        let dropped = rows.into_iter().filter(|(kind, ..)| has_joined || has_left && *kind == Kind::Configuration);
        stored.puts.extend(dropped.map(|(_, key, _)| Put { table: Table::Documents, key, value: None }));
        Ok(stored)
    }

    /// Deletes the documents of another site. The caller must have saved what the node has brought. Returns whether the
    /// mesh can start.
    pub async fn settle(&mut self, journal: &OpenJournal) -> bool {
        let puts = std::mem::take(&mut self.puts);
        let deletes = puts.iter().any(|put| put.value.is_none());
        puts.is_empty() || journal.writer.write(Class::State, Vec::new(), puts).await || !deletes
    }
}

impl Mesh {
    pub(super) fn entries_changed(&mut self, unreadable: usize) {
        if unreadable > 0 {
            tracing::warn!(
                entries = unreadable,
                "entries of the site's configuration wait for the key of the node that wrote them"
            );
        }
        let entries = self.core.entries().clone();
        let trust = of_kind(&entries, TRUST, "").map(|(name, text)| (name.clone(), text.clone())).collect();
        if self.credentials.trust.entries != trust {
            self.credentials.trust.entries = trust;
            self.credentials.look_soon();
        }
        let revoked = of_kind(&entries, REVOKED_BY, "").map(|(name, text)| (name.clone(), text.clone())).collect();
        if self.credentials.trust.revoked != revoked {
            self.credentials.trust.revoked = revoked;
            self.credentials.look_soon();
        }
        self.context.node.site.tenants.set_entries(&entries);
        *self.published.entries.write() = entries;
        self.published.changed.notify_one();
    }

    pub(crate) fn entries(&self) -> Arc<Entries> {
        self.core.entries().clone()
    }

    pub(crate) fn share(
        &mut self,
        entries: Entries,
        definitions: DefinitionEdits,
        reply: tokio::sync::oneshot::Sender<Result<(), ApiError>>,
    ) {
        let kinds = definitions.keys().map(|(kind, _)| Kind::from(*kind)).chain([Kind::Configuration]);
        let of = kinds.collect::<BTreeSet<_>>().into_iter().map(|kind| (kind, String::new())).collect();
        match self.edit(|core, time, effects| core.share(time, entries, definitions, effects)) {
            Ok(()) => self.answer_when_all_saved(of, (), reply),
            Err(error) => drop(reply.send(Err(error))),
        }
    }

    /// Gives the peers another site's list, because that site may never connect to them.
    pub(crate) fn share_revocations_of(&mut self, trusted: &Trusted, list: &Revocations) {
        let known = revoked_in(self.credentials.trust.revoked.get(&trusted.site), trusted);
        if known.is_none_or(|known| list.is_newer_than(&known)) {
            self.write_revocations_of(&trusted.site, Some(hex::encode(list.encode())));
        }
    }

    /// A site that is trusted again begins without a list. So an operator can admit nodes that no listed one has reported.
    pub(super) fn forget_revocations_of_distrusted(&mut self) {
        let TrustState { entries, revoked, .. } = &self.credentials.trust;
        let distrusted = revoked.iter().filter(|(site, list)| list.is_some() && entries.get(*site) == Some(&None));
        for site in Vec::from_iter(distrusted.map(|(site, _)| site.clone())) {
            self.write_revocations_of(&site, None);
        }
    }

    fn write_revocations_of(&mut self, site: &str, text: Text) {
        let entry = [((REVOKED_BY.to_owned(), site.to_owned()), text)].into();
        if let Err(error) = self.edit(|core, time, effects| core.share(time, entry, DefinitionEdits::new(), effects)) {
            tracing::warn!(site, %error, "the revocation list of another site could not be saved");
        }
    }

    /// Shares changes of this node's trust files with the site.
    pub(super) fn publish_trust(&mut self, changes: BTreeMap<String, Text>) {
        for (site, text) in changes {
            let entry = [((TRUST.to_owned(), site.clone()), text.clone())].into();
            if let Err(error) =
                self.edit(|core, time, effects| core.share(time, entry, DefinitionEdits::new(), effects))
            {
                tracing::error!(site, %error, "the trust file could not be shared with the site");
            } else if self.credentials.trust.published.insert(site.clone(), text.clone()) != Some(text.clone()) {
                self.context
                    .sites
                    .record_trust(&site, [self.credentials.trust.entries.get(&site).cloned().flatten(), text]);
            }
        }
    }
}

/// The entries of a kind whose names begin with `prefix`.
fn of_kind<'a>(entries: &'a Entries, kind: &'a str, prefix: &'a str) -> impl Iterator<Item = (&'a String, &'a Text)> {
    let from = entries.range((kind.to_owned(), prefix.to_owned())..);
    from.take_while(move |((of, name), _)| of == kind && name.starts_with(prefix)).map(|((_, name), text)| (name, text))
}

impl MeshApi {
    pub fn entries(&self) -> Arc<Entries> {
        self.published.entries.read().clone()
    }

    fn notes_except(&self, kind: &str, name: &str, nodes: &[Origin]) -> Vec<String> {
        let entries = self.entries();
        let prefix = format!("{name}/");
        let nodes = Vec::from_iter(nodes.iter().map(Origin::to_string));
        let others =
            of_kind(&entries, kind, &prefix).filter(|(name, _)| !nodes.iter().any(|node| name.ends_with(node)));
        others.filter_map(|(_, text)| text.clone()).collect()
    }

    /// Resolves when the entries may have changed since the last call resolved. For one waiter.
    pub async fn entries_changed(&self) {
        self.published.changed.notified().await;
    }

    pub async fn definition_texts(&self) -> Result<Texts, ApiError> {
        self.read(|mesh| mesh.core.definition_texts()).await
    }

    /// Whether this node has what its site had configured at its start.
    pub async fn is_in_step(&self) -> Result<bool, ApiError> {
        self.read(|mesh| mesh.core.is_in_step(mesh.context.time())).await
    }

    /// The keys with which the nodes of the site seal entries.
    ///
    /// # Errors
    /// When the node is stopping.
    pub async fn keys(&self) -> Result<Keyring, ApiError> {
        self.read(Mesh::keys).await
    }

    /// Fails if the edits would make the site's configuration too large.
    pub async fn check_size(&self, entries: Entries, definitions: DefinitionEdits) -> Result<(), ApiError> {
        self.read(move |mesh| mesh.core.check_size(&entries, &definitions)).await?.map_err(super::documents::refused)
    }

    /// Writes entries and definitions that the caller has checked. Returns when they are on disk, and when the
    /// definitions are in effect.
    pub async fn share(&self, entries: Entries, definitions: DefinitionEdits) -> Result<(), ApiError> {
        if !self.has_saved_identity {
            return Err(ApiError::Failed(
                "the node could not save its identity at its start: free its disk, and restart it".into(),
            ));
        }
        self.call(|mesh, reply| mesh.share(entries, definitions, reply)).await
    }

    /// Writes the entry of a cloud's site. Returns when it is in effect at this node.
    pub async fn assign(&self, site: &str, assignment: Assignment) -> Result<(), ApiError> {
        let is_in_effect = || self.node.site.tenants.assignment(site) == assignment;
        if is_in_effect() {
            return Ok(());
        }
        self.share(assignment.entry(site), DefinitionEdits::new()).await?;
        let in_effect = async {
            while !is_in_effect() {
                self.env.sleep(Span::from_millis(10)).await;
            }
        };
        self.env.timeout(IN_EFFECT_WITHIN, in_effect).await.map_err(|_| ApiError::Unavailable)
    }

    /// Ends the trust in another site. Each node applies that within seconds.
    pub async fn distrust(&self, site: &str) -> Result<(), ApiError> {
        self.share([((TRUST.to_owned(), site.to_owned()), None)].into(), DefinitionEdits::new()).await
    }

    /// Continues with other definitions in the node's configuration. Returns when they are in effect.
    pub async fn reconfigure(&self, configured: DefinitionSet) -> Result<(), ApiError> {
        self.call(|mesh, reply| {
            let edited = mesh.edit(|core, _, effects| core.reconfigure(configured, effects));
            mesh.answer_when_saved((Kind::Rules, ""), edited, reply);
        })
        .await
    }
}

/// A note is an entry whose name ends with the origin of its node.
#[boxed_async]
impl NoteApi for MeshApi {
    fn notes(&self, kind: &str, name: &str) -> Vec<String> {
        self.notes_except(kind, name, &[self.me.origin])
    }

    fn notes_of_members(&self, kind: &str, name: &str) -> Vec<String> {
        let mut nodes = Vec::from_iter(self.published.revoked.read().iter().copied());
        nodes.push(self.me.origin);
        self.notes_except(kind, name, &nodes)
    }

    fn own_note(&self, kind: &str, name: &str) -> Option<String> {
        self.entries().get(&(kind.to_owned(), format!("{name}/{}", self.me.origin)))?.clone()
    }

    fn removed_nodes(&self) -> usize {
        self.published.revoked.read().len()
    }

    async fn note(&self, kind: &str, name: &str, text: String) -> Result<(), ApiError> {
        let (key, text) = ((kind.to_owned(), format!("{name}/{}", self.me.origin)), Some(text));
        if self.entries().get(&key) == Some(&text) {
            return Ok(());
        }
        self.share([(key, text)].into(), DefinitionEdits::new()).await
    }
}
