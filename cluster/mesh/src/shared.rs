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
pub mod withdrawn;

use std::collections::BTreeMap;

use self::sealing::Keyring;
use crate::documents::{Documents, Kind};

const PREFIX: &str = "entry/";

/// The kinds of entries that the mesh itself must tell apart.
pub const USERS: &str = "users";
pub const ROLES: &str = "roles";
pub const BLOCKED: &str = "blocked";
pub const TRUST: &str = "trust";
pub const TRUSTED_SERVERS: &str = "trusted_servers";
pub const QUARANTINE: &str = "quarantine";
/// By trusted site, the list of revoked and admitted nodes that its authority has signed, in hexadecimal digits.
pub const REVOKED_BY: &str = "revoked_by";
/// The tenants of a cloud's sites.
pub const CLOUD_SITES: &str = "cloud_sites";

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
    pub fingerprints: Fingerprints,
}

/// The hash of the sealed text of each entry that has one version, by its name in the document.
pub type Fingerprints = BTreeMap<String, blake3::Hash>;

/// The name of an entry in the document.
pub fn name_of(kind: &str, name: &str) -> String {
    format!("{PREFIX}{kind}/{name}")
}

pub fn is_entry(name: &str) -> bool {
    name.starts_with(PREFIX)
}

pub fn read(documents: &Documents, keys: &Keyring) -> Read {
    read_again(documents, keys, &Entries::new(), &Fingerprints::new())
}

/// Opens only the entries that have changed since `entries` and `fingerprints` were read with the same keys.
pub fn read_again(documents: &Documents, keys: &Keyring, entries: &Entries, fingerprints: &Fingerprints) -> Read {
    let mut read = Read::default();
    let mut concurrent = Vec::new();
    for (place, sealed) in documents.versions(Kind::Configuration) {
        let Some((kind, name)) = place.strip_prefix(PREFIX).and_then(|rest| rest.split_once('/')) else { continue };
        let key = (kind.to_owned(), name.to_owned());
        if let [Some(only)] = &sealed[..] {
            let fingerprint = blake3::hash(only.as_bytes());
            read.fingerprints.insert(place.clone(), fingerprint);
            if let Some(text) = entries.get(&key).filter(|_| fingerprints.get(&place) == Some(&fingerprint)) {
                read.entries.insert(key, text.clone());
                continue;
            }
        }
        let open =
            |sealed: &Option<String>| sealed.as_ref().map_or(Some(None), |text| keys.open(&place, text).map(Some));
        let Some(versions) = sealed.iter().map(open).collect::<Option<Vec<Option<String>>>>() else {
            read.unreadable += 1;
            continue;
        };
        match &versions[..] {
            [only] => _ = read.entries.insert(key, only.clone()),
            _ => concurrent.push((key, versions)),
        }
    }
    // Users come last, because their merge depends on what is withdrawn.
    concurrent.sort_by_key(|((kind, _), _)| kind == USERS);
    for (key, mut versions) in concurrent {
        let (kind, name) = &key;
        let latest = versions.first().cloned().flatten();
        if kind == USERS {
            withdrawn::sort(&read.entries, name, &mut versions);
        }
        let text = versions.into_iter().reduce(|a, b| stricter::of(kind, name, a, b)).flatten();
        if text != latest {
            read.to_write.insert(key.clone(), text.clone());
        }
        read.entries.insert(key, text);
    }
    read
}
