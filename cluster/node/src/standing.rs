//! What a starting node finds on its disk about its site: who it is, and what the site has configured.

use std::sync::Arc;

use millpond_actors::{
    LOG_FILE, OpenJournal, STORE_FILE, StartError, device,
    migrate::{self, EARLIER_LOG_FILE},
    settings::Ack,
};
use millpond_cluster::{
    identity::{self, IdentityError, Known, Newcomer, NodeIdentity, files},
    mesh::{self, MeshError, Stored},
    settings::SiteSettings,
};
use millpond_core::{ids::Incarnation, level, level::Start};
use millpond_env::{Disk, Env};
use millpond_mesh::{definitions::Texts, replication::JournalId};
use millpond_store::is_blank;

use crate::{
    OpenError,
    carried::{self, Carried},
    config::Config,
    configuration::{Merged, Parsed},
    upgrade,
};

pub struct Standing {
    pub identity: NodeIdentity,
    /// Whether the identity is on disk.
    pub is_saved: bool,
    /// See [`Found::is_restored`].
    pub is_restored: bool,
    pub known: Known,
    pub merged: Merged,
    /// What `merged` was read from.
    pub parsed: Parsed,
    /// The definitions of the site.
    pub definitions: Texts,
    pub carried: Carried,
    pub has_peers: bool,
    pub level: level::Saved,
}

impl Standing {
    /// `enrolled` is `None` for a node that is alone.
    pub async fn find(
        env: &Env,
        config: &Config,
        journal: &OpenJournal,
        enrolled: Option<NodeIdentity>,
        is_restored: bool,
        is_upgraded: bool,
    ) -> Result<Standing, OpenError> {
        let (inside, reader, opened) = (env.clone(), journal.reader.clone(), journal.opened);
        let incarnation = Incarnation(opened.incarnation.founding().into());
        let newcomer = Newcomer { origin: opened.origin, incarnation, node: config.node.name.clone() };
        let found = env.unblock(move || {
            let (identity, is_saved) =
                enrolled.map_or_else(|| alone(&inside, &newcomer), |identity| Ok((identity, true)))?;
            let known = files::load_known(inside.disk.as_ref())?;
            let mut stored = Stored::read(&reader, &identity, &known).map_err(MeshError::Journal)?;
            let (entries, definitions) = std::mem::take(&mut stored.brought);
            let definitions =
                definitions.into_iter().map(|((kind, name), text)| ((kind.name().to_owned(), name), text));
            let mut brought =
                entries.into_iter().filter_map(|(key, text)| Some((key, text?))).chain(definitions).peekable();
            if brought.peek().is_some() {
                carried::add_texts(&inside, brought).map_err(|error| OpenError::Other(error.to_string()))?;
            }
            Ok::<_, OpenError>((identity, is_saved, known, stored))
        });
        let (identity, is_saved, known, mut stored) =
            found.await.ok_or_else(|| StartError::Tree("the start was interrupted".into()))??;
        if !stored.settle(journal).await {
            return Err(OpenError::Other(
                "the documents of the node's earlier site could not be deleted: is its disk full?".into(),
            ));
        }
        journal.site().tenants.set_file(&config.cloud.sites);
        journal.site().tenants.set_entries(&stored.entries);
        let mut parsed = Parsed::default();
        let merged = Merged::for_node(config, &parsed.of_stored(&stored), None);
        let me = JournalId { origin: opened.origin, incarnation: opened.incarnation };
        let has_peers = mesh::has_peers(&merged.config.site, &identity, &known, me);
        // An earlier program has started once.
        let boots = if is_upgraded { opened.boots + 1 } else { opened.boots };
        let level = upgrade::find(journal, Start { site: identity.authority(), boots, has_peers })
            .await
            .map_err(MeshError::Journal)?;
        journal.site().set_level(level.level);
        migrate::rename_log(env).await;
        let mut carried = Carried::load(env).await;
        if !identity.first_seeds.is_empty() {
            carried.drop_time_zone();
        }
        Ok(Standing {
            identity,
            is_saved,
            is_restored,
            known,
            merged,
            parsed,
            definitions: stored.definitions,
            carried,
            has_peers,
            level,
        })
    }
}

/// The identity of a node that is alone follows its journal and its name. Also returns whether it is on disk.
fn alone(env: &Env, newcomer: &Newcomer) -> Result<(NodeIdentity, bool), IdentityError> {
    match NodeIdentity::load(env.disk.as_ref()) {
        Ok(Some(identity)) if identity.origin == newcomer.origin && identity.node == newcomer.node => {
            Ok((identity, true))
        }
        // The identity may be intact, and a new one would replace the site's authority.
        Err(error @ IdentityError::Disk { .. }) => Err(error),
        _ => identity::found_alone(env, newcomer),
    }
}

/// What a node finds before it opens its journal.
pub struct Found {
    /// The node's identity, and the first incarnation for a new store, in case this start creates one. It is higher than
    /// that of any store that the node has lost, so that no sequence number is reused. `None` for a node that is alone.
    pub enrolled: Option<(NodeIdentity, Incarnation)>,
    /// `None` when the format level decides.
    pub ack: Option<Ack>,
    /// The configuration names peers, but the disk knows nothing of them.
    pub has_lost_its_site: bool,
    /// Its site has removed it.
    pub is_removed: bool,
    /// The last run has found that the disk is in an earlier state.
    pub is_restored: bool,
}

impl Found {
    /// Blocks.
    pub fn on(disk: &Arc<dyn Disk>, site: &SiteSettings, is_restored: bool) -> Result<Found, OpenError> {
        let has = |name: &str| match disk.list("") {
            Ok(names) => Ok(names.iter().any(|found| found == name)),
            Err(error) => Err(StartError::Store(millpond_store::OpenError::Device(error))),
        };
        let is_alone = files::is_alone(disk.as_ref())? && !files::expects_others(disk.as_ref());
        let identity = if is_alone { None } else { NodeIdentity::load(disk.as_ref())? };
        // The log is created after the journal, so this one was complete once.
        if has(STORE_FILE)?
            && (has(LOG_FILE)? || has(EARLIER_LOG_FILE)?)
            && is_blank(&device(disk, STORE_FILE)).map_err(StartError::Store)?
        {
            set_aside(disk, identity.is_some() && site.replicas > 0)?;
        }

        let has_replicas = disk.list(mesh::FOLDER).is_ok_and(|names| !names.is_empty());
        let is_empty = !files::is_enrolled(disk.as_ref())? && (!has(STORE_FILE)? || has_replicas);
        let was_lost = files::is_lost(disk.as_ref())?;
        let has_lost_its_site = identity.is_none() && !site.seeds.is_empty() && (is_empty || was_lost);
        if has_lost_its_site != was_lost {
            files::set_lost(disk.as_ref(), has_lost_its_site)?;
        }

        let default = files::prefers_auto(disk.as_ref())?.then_some(Ack::Auto);
        let is_removed = identity.is_some() && files::is_removed(disk.as_ref())?;
        let mut found = Found { enrolled: None, ack: site.ack.or(default), has_lost_its_site, is_removed, is_restored };
        if let Some(identity) = identity {
            let disk = disk.as_ref();
            let stores = if has(STORE_FILE)? { files::incarnation(disk)? } else { files::raise_incarnation(disk)? };
            found.enrolled = Some((identity, Incarnation::first_of(u16::try_from(stores.0).unwrap_or(u16::MAX))));
        }
        Ok(found)
    }
}

/// A node whose peers have its records continues as with a new disk. Another one does not start without its history.
fn set_aside(disk: &Arc<dyn Disk>, may_have_replicas: bool) -> Result<(), OpenError> {
    if !may_have_replicas || files::load_known(disk.as_ref())?.members.len() < 2 {
        let detail = "it has only zeros; restore a backup, or delete the file to start without its records".to_owned();
        return Err(StartError::Store(millpond_store::OpenError::Corrupt { detail }).into());
    }
    tracing::error!("the journal has only zeros (MP0402); fetching its records from the peers");
    let failed = |error| StartError::Store(millpond_store::OpenError::Device(error));
    // In this order, so that the next start does not take the journal for one that was never created.
    disk.remove(STORE_FILE).and_then(|()| mesh::replicas::remove_log(disk)).map_err(failed)?;
    Ok(())
}
