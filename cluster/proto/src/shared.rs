//! Entries that the nodes of a site share besides definitions: users, sources, sinks, trust, and what else people
//! configure.
//!
//! Each is a text in JSON with a kind and a name. They are in the document `configuration`, under `entry/KIND/NAME`, which
//! nodes of earlier versions replicate too. Those show its texts to every viewer, so all entries are [sealed](sealing).
//!
//! Invariants
//! 1. Entries take effect only when they are on disk.
//! 2. Of concurrent edits of permissions or masks, the [`stricter`] one applies. The node that finds such edits writes the
//!    result as an edit of its own, so that it outlasts the document's epoch.

pub mod mirror;
pub mod sealing;
pub mod stricter;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use self::sealing::Keyring;
use crate::documents::{Documents, Kind};

const PREFIX: &str = "entry/";

/// The kinds of entries that the mesh itself must tell apart.
pub const USERS: &str = "users";
pub const ROLES: &str = "roles";
pub const TRUST: &str = "trust";
pub const TRUSTED_SERVERS: &str = "trusted_servers";
pub const QUARANTINE: &str = "quarantine";

/// Texts by kind and name. `None` stands for an entry that was removed.
pub type Entries = BTreeMap<(String, String), Option<String>>;

/// The entries of a document.
#[derive(Debug, Default)]
pub struct Read {
    pub entries: Entries,
    /// Those that differ from their latest edit, because of a stricter one.
    pub to_write: Entries,
    /// The number of entries that are sealed with a key which this node does not have.
    pub unreadable: usize,
}

/// The name of an entry in the document.
pub fn name_of(kind: &str, name: &str) -> String {
    format!("{PREFIX}{kind}/{name}")
}

pub fn is_entry(name: &str) -> bool {
    name.starts_with(PREFIX)
}

pub fn read(documents: &Documents, keys: &Keyring) -> Read {
    let mut read = Read::default();
    for (place, sealed) in documents.versions(Kind::Configuration) {
        let Some((kind, name)) = place.strip_prefix(PREFIX).and_then(|rest| rest.split_once('/')) else { continue };
        let open =
            |sealed: &Option<String>| sealed.as_ref().map_or(Some(None), |text| keys.open(&place, text).map(Some));
        let Some(versions) = sealed.iter().map(open).collect::<Option<Vec<Option<String>>>>() else {
            read.unreadable += 1;
            continue;
        };
        let latest = versions.first().cloned().flatten();
        let text = versions.into_iter().reduce(|a, b| stricter::of(kind, name, a, b)).flatten();
        let key = (kind.to_owned(), name.to_owned());
        if text != latest {
            read.to_write.insert(key.clone(), text.clone());
        }
        read.entries.insert(key, text);
    }
    read
}
