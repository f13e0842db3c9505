//! A value that only those with a key can read, but that anyone can join.
//!
//! Each writer has at most one version. A new version supersedes exactly those that its writer could open, and so was
//! computed from. A box that was restored, or that lacks a key, therefore never replaces what it does not know.

use std::collections::BTreeMap;

use bytes::Bytes;
use millpond_core::record;
use millpond_mesh::{
    joined::Join,
    shared::sealing::{Keyring, Secret},
};
use miniz_oxide::{deflate::compress_to_vec, inflate::decompress_to_vec};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

const COMPRESSION_LEVEL: u8 = 6;

/// By writer, which is a random number for each start of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed(BTreeMap<u64, Version>);

/// The order of the fields decides which of two counts.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "(u64, bool, Bytes)", into = "(u64, bool, Bytes)")]
struct Version {
    number: u64,
    is_superseded: bool,
    bytes: Bytes,
}

impl From<(u64, bool, Bytes)> for Version {
    fn from((number, is_superseded, bytes): (u64, bool, Bytes)) -> Version {
        Version { number, is_superseded, bytes }
    }
}

impl From<Version> for (u64, bool, Bytes) {
    fn from(version: Version) -> (u64, bool, Bytes) {
        (version.number, version.is_superseded, version.bytes)
    }
}

impl Version {
    fn open<T: DeserializeOwned>(&self, keys: &Keyring, place: &str) -> Option<T> {
        record::decode(&decompress_to_vec(&keys.open_bytes(place, &self.bytes)?).ok()?).ok()
    }
}

impl Sealed {
    /// The versions that these keys open. `place` is the name of the row, so that no one can move it to another.
    pub fn open<T: DeserializeOwned>(&self, keys: &Keyring, place: &str) -> Vec<T> {
        self.0.values().filter_map(|version| version.open(keys, place)).collect()
    }

    /// Supersedes the versions that `keys` open by a value that is sealed with `key`.
    pub fn replace<T>(&mut self, keys: &Keyring, place: &str, (writer, key): (u64, &Secret), value: &T)
    where
        T: Serialize + DeserializeOwned,
    {
        for version in self.0.values_mut().filter(|version| version.open::<T>(keys, place).is_some()) {
            version.is_superseded = true;
            version.bytes = Bytes::new();
        }
        let number = self.0.get(&writer).map_or(0, |version| version.number).saturating_add(1);
        let bytes = key.seal(place, &compress_to_vec(&record::encode(value), COMPRESSION_LEVEL)).into();
        self.0.insert(writer, Version { number, is_superseded: false, bytes });
    }
}

impl Join for Sealed {
    fn join(&self, other: &Sealed) -> Sealed {
        let mut joined = self.clone();
        for (writer, theirs) in &other.0 {
            let own = joined.0.entry(*writer).or_default();
            *own = theirs.max(own).clone();
        }
        joined
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(byte: u8) -> Keyring {
        Keyring { own: Secret([byte; 32]), ..Keyring::default() }
    }

    fn written(mut row: Sealed, keys: &Keyring, writer: u64, text: &str) -> Sealed {
        row.replace(keys, "rules/1", (writer, &keys.own), &text.to_owned());
        row
    }

    #[test]
    fn a_version_supersedes_only_what_its_writer_has_read() {
        let monday = written(Sealed::default(), &keys(1), 10, "monday");
        let thursday = written(monday.clone(), &keys(1), 10, "thursday");
        let restored = written(monday.clone(), &keys(1), 11, "restored");
        assert_eq!(monday.join(&thursday).open::<String>(&keys(1), "rules/1"), ["thursday"]);
        assert_eq!(thursday.join(&restored).open::<String>(&keys(1), "rules/1"), ["thursday", "restored"]);

        let of_new_box = written(thursday, &keys(2), 12, "new box");
        assert_eq!(of_new_box.open::<String>(&keys(2), "rules/1"), ["new box"]);
        assert_eq!(of_new_box.open::<String>(&keys(1), "rules/1"), ["thursday"]);
    }

    #[test]
    fn it_shows_nothing_and_opens_only_in_its_place() {
        let row = written(Sealed::default(), &keys(1), 1, "hunter22");
        assert!(!record::encode(&row).windows(6).any(|bytes| bytes == b"hunter"));
        assert!(row.open::<String>(&keys(1), "rules/2").is_empty());
    }

    #[test]
    fn a_recovery_key_is_read_as_people_type_it() {
        let text = Secret([171; 32]).as_recovery_key();
        assert_eq!(Secret::of_recovery_key(&format!(" {}\n", text.to_uppercase())), Some(Secret([171; 32])));
        assert_eq!(Secret::of_recovery_key(&text.replacen("ab", "ac", 1)), None);
    }
}
