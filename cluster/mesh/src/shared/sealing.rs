//! Encrypts entries, so that only nodes of the site can read them.
//!
//! Each node seals with a key that follows from its private key, and tells that key to its peers over their links. No
//! document, route or record has it.
//!
//! ```text
//! sealed:  base64url of:  the key's identifier (8 bytes) | nonce (12 bytes) | ChaCha20-Poly1305 of the text
//! ```
//!
//! The nonce is a keyed hash of place and text. So sealing needs no randomness, and an unchanged entry is no edit. The
//! place is authenticated, so that a sealed text cannot be moved to another entry.

use std::{collections::BTreeSet, fmt};

use base64ct::{Base64UrlUnpadded, Encoding};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use serde::{Deserialize, Serialize};

const PREFIX: &str = "sealed:";
const RECOVERY_PREFIX: &str = "mpk1-";

/// 32 bytes that are never logged.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Secret(pub [u8; 32]);

/// The key of this node, and those of all nodes that it has heard of.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Keyring {
    pub own: Secret,
    pub others: BTreeSet<Secret>,
}

pub fn is_sealed(text: &str) -> bool {
    text.starts_with(PREFIX)
}

impl Keyring {
    pub fn seal(&self, place: &str, text: &str) -> String {
        format!("{PREFIX}{}", Base64UrlUnpadded::encode_string(&self.own.seal(place, text.as_bytes())))
    }

    /// `None` when no key of the ring has sealed this text for this place.
    pub fn open(&self, place: &str, sealed: &str) -> Option<String> {
        let bytes = Base64UrlUnpadded::decode_vec(sealed.strip_prefix(PREFIX)?).ok()?;
        String::from_utf8(self.open_bytes(place, &bytes)?).ok()
    }

    /// The reverse of [`Secret::seal`].
    pub fn open_bytes(&self, place: &str, sealed: &[u8]) -> Option<Vec<u8>> {
        let (id, rest) = sealed.split_first_chunk::<8>()?;
        let (nonce, rest) = rest.split_first_chunk::<NONCE_LEN>()?;
        let key = self.all().find(|key| key.id() == *id)?;
        let mut rest = rest.to_vec();
        let plain = key.cipher().open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(place), &mut rest);
        Some(plain.ok()?.to_vec())
    }

    pub fn all(&self) -> impl Iterator<Item = &Secret> {
        std::iter::once(&self.own).chain(self.others.iter().filter(|other| **other != self.own))
    }
}

impl Secret {
    pub fn seal(&self, place: &str, plain: &[u8]) -> Vec<u8> {
        let mut hasher = blake3::Hasher::new_keyed(&self.derive("millpond 2026 nonce of an entry"));
        let hash = hasher.update(&(place.len() as u64).to_le_bytes()).update(place.as_bytes()).update(plain).finalize();
        let nonce: [u8; NONCE_LEN] = std::array::from_fn(|at| hash.as_bytes()[at]);
        let mut sealed = plain.to_vec();
        let done =
            self.cipher().seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(place), &mut sealed);
        debug_assert!(done.is_ok(), "only a text of many gigabytes is too long");
        [&self.id()[..], &nonce, &sealed].concat()
    }

    /// As people keep it. It ends with a checksum.
    pub fn as_recovery_key(&self) -> String {
        format!("{RECOVERY_PREFIX}{}{}", hex::encode(self.0), hex::encode(&self.id()[..2]))
    }

    /// `None` for a key that is mistyped.
    pub fn of_recovery_key(text: &str) -> Option<Secret> {
        let text = String::from_iter(text.split_whitespace()).to_lowercase();
        let secret = Secret(*hex::decode(text.strip_prefix(RECOVERY_PREFIX)?).ok()?.first_chunk()?);
        (secret.as_recovery_key() == text).then_some(secret)
    }

    /// The key with which the node that has this private key seals.
    pub fn of_node(private_key: &[u8]) -> Secret {
        Secret(blake3::derive_key("millpond 2026 key of a node for entries", private_key))
    }

    fn derive(&self, purpose: &str) -> [u8; 32] {
        blake3::derive_key(purpose, &self.0)
    }

    /// It names the key, and tells nothing about it.
    pub fn id(&self) -> [u8; 8] {
        let hash = blake3::hash(&self.0);
        std::array::from_fn(|at| hash.as_bytes()[at])
    }

    fn cipher(&self) -> LessSafeKey {
        let key = UnboundKey::new(&CHACHA20_POLY1305, &self.derive("millpond 2026 cipher of an entry"));
        LessSafeKey::new(key.expect("any 32 bytes are a key"))
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}
