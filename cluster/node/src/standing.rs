//! What a starting node finds on its disk about its site: who it is, and what the site has configured.

use millpond_actors::{OpenJournal, STORE_FILE, StartError};
use millpond_cluster::{
    identity::{self, IdentityError, Known, Newcomer, NodeIdentity, files},
    mesh::{MeshError, Stored},
};
use millpond_core::ids::Incarnation;
use millpond_env::{Disk, Env};
use millpond_proto::definitions::Texts;

use crate::{
    OpenError,
    carried::{self, Carried},
    config::Config,
    configuration::{Merged, live},
};

pub struct Standing {
    pub identity: NodeIdentity,
    /// Whether the identity is on disk.
    pub is_saved: bool,
    pub known: Known,
    pub merged: Merged,
    /// The definitions of the site.
    pub definitions: Texts,
    pub carried: Carried,
}

impl Standing {
    /// `enrolled` is `None` for a node that is alone.
    pub async fn find(
        env: &Env,
        config: &Config,
        journal: &OpenJournal,
        enrolled: Option<NodeIdentity>,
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
        let merged = Merged::for_node(config, live(&stored.entries));
        Ok(Standing {
            identity,
            is_saved,
            known,
            merged,
            definitions: stored.definitions,
            carried: Carried::load(env).await,
        })
    }
}

/// The identity of a node that is alone follows its journal and its name. Also returns whether it is on disk.
fn alone(env: &Env, newcomer: &Newcomer) -> Result<(NodeIdentity, bool), IdentityError> {
    match NodeIdentity::load(env.disk.as_ref()) {
        Ok(Some(identity)) if identity.origin == newcomer.origin && identity.node == newcomer.node => {
            Ok((identity, true))
        }
        _ => identity::found_alone(env, newcomer),
    }
}

/// The node's identity, and the first incarnation for a new store, in case this start creates one. It is higher than
/// that of any store that the node has lost, so that no sequence number is reused. `None` for a node that is alone.
pub fn enrolled(disk: &dyn Disk) -> Result<Option<(NodeIdentity, Incarnation)>, IdentityError> {
    if files::is_alone(disk)? && !files::expects_others(disk) {
        return Ok(None);
    }
    let Some(identity) = NodeIdentity::load(disk)? else { return Ok(None) };
    let has_store = disk.list("").is_ok_and(|names| names.iter().any(|name| name == STORE_FILE));
    let stores = if has_store { files::incarnation(disk)? } else { files::raise_incarnation(disk)? };
    Ok(Some((identity, Incarnation::first_of(u16::try_from(stores.0).unwrap_or(u16::MAX)))))
}
