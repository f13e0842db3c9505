//! The list of revoked nodes, signed by the site's authority so that any node can pass it on.
//!
//! The list only grows, because a revoked node can rejoin only with a new origin. So lists can arrive in any order,
//! more than once and from any node, and their union counts. A node that was away gets the list from the first node
//! that it connects to.
//!
//! A revoked node that has the authority's key can still issue certificates. So the list then also has the keys of all
//! admitted nodes, and a cloud or another site accepts no other one. That also keeps the revoked node from bringing a list.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use millpond_core::{ids::Origin, record};
use ring::signature::{ED25519, UnparsedPublicKey};
use rustls_pki_types::CertificateDer;
use serde::{Deserialize, Serialize};

use super::{certificate::public_key_of, key::Key};

/// Maximum number of origins in a list, which is more than the nodes that a site ever has.
pub const REVOKED_MAX: usize = 4096;
const REVOKED: &[u8] = b"millpond revoked\0";
const ADMITTED: &[u8] = b"millpond admitted\0";

/// The public key of each node.
pub type NodeKeys = BTreeMap<Origin, [u8; 32]>;

/// The revoked origins in ascending order, with the authority's signature.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revocations {
    origins: Vec<Origin>,
    signature: Bytes,
    /// Version 0.5 ignores it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    admitted: Option<Admitted>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Admitted {
    keys: Vec<(Origin, [u8; 32])>,
    signature: Bytes,
}

impl Revocations {
    /// Signs a list. Origins beyond [`REVOKED_MAX`] are omitted.
    pub fn sign(origins: &BTreeSet<Origin>, authority: &Key) -> Revocations {
        let origins: Vec<Origin> = origins.iter().copied().take(REVOKED_MAX).collect();
        let signature = Bytes::copy_from_slice(&authority.sign(&said(&origins)));
        Revocations { origins, signature, admitted: None }
    }

    /// Adds the only keys that count.
    pub fn admitting(self, keys: NodeKeys, authority: &Key) -> Revocations {
        let keys = Vec::from_iter(keys);
        let signature = Bytes::copy_from_slice(&authority.sign(&said_of_admitted(&keys)));
        Revocations { admitted: Some(Admitted { keys, signature }), ..self }
    }

    /// `None` while each certificate of the authority counts.
    pub fn admitted(&self) -> Option<NodeKeys> {
        self.admitted.as_ref().map(|admitted| admitted.keys.iter().copied().collect())
    }

    pub fn is_newer_than(&self, other: &Revocations) -> bool {
        let lengths = |list: &Revocations| (list.len(), list.admitted.as_ref().map(|admitted| admitted.keys.len()));
        lengths(self) > lengths(other)
    }

    /// Reads a list from another node. `None` when this authority has not signed it.
    pub fn read(bytes: &[u8], authority: &CertificateDer<'_>) -> Option<Revocations> {
        let list: Revocations = record::decode(bytes).ok()?;
        let ascending = list.origins.windows(2).all(|pair| pair[0] < pair[1]);
        if list.origins.len() > REVOKED_MAX || !ascending {
            return None;
        }
        let key = UnparsedPublicKey::new(&ED25519, public_key_of(authority).ok()?);
        key.verify(&said(&list.origins), &list.signature).ok()?;
        if let Some(Admitted { keys, signature }) = &list.admitted {
            key.verify(&said_of_admitted(keys), signature).ok()?;
        }
        Some(list)
    }

    pub fn encode(&self) -> Bytes {
        record::encode(self).into()
    }

    pub fn origins(&self) -> impl Iterator<Item = Origin> {
        self.origins.iter().copied()
    }

    /// The origins of this list and the `new` ones. `None` when there are no new ones. At [`REVOKED_MAX`], new ones are
    /// omitted.
    pub fn and(&self, new: impl Iterator<Item = Origin>) -> Option<BTreeSet<Origin>> {
        let mut all: BTreeSet<Origin> = self.origins().collect();
        new.for_each(|origin| {
            if all.len() < REVOKED_MAX {
                all.insert(origin);
            }
        });
        (all.len() > self.len()).then_some(all)
    }

    pub fn len(&self) -> usize {
        self.origins.len()
    }

    pub fn is_empty(&self) -> bool {
        self.origins.is_empty()
    }
}

fn said(origins: &[Origin]) -> Vec<u8> {
    let mut said = REVOKED.to_vec();
    origins.iter().for_each(|origin| said.extend_from_slice(&origin.0));
    said
}

fn said_of_admitted(keys: &[(Origin, [u8; 32])]) -> Vec<u8> {
    let mut said = ADMITTED.to_vec();
    for (origin, key) in keys {
        said.extend_from_slice(&origin.0);
        said.extend_from_slice(key);
    }
    said
}
