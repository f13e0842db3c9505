//! Mirrors: shelves whose rows cross as they are, and are joined at the receiver as at a peer.
//!
//! A mirror needs no order of versions. Rows whose hashes differ are sent, and a site that has lost rows fetches all that
//! differ, because joining an old version changes nothing. A policy permits a row whole or not at all.

use std::{collections::BTreeMap, ops::ControlFlow};

use millpond_core::{record::Class, schema::Pattern};
use millpond_mesh::sharing::policy::SharingPolicy;
use millpond_plant::{ledger::Change, subjects};

use super::{ERASED, Key, Kind, Mark, Shelf};

/// The marks of the rows of one mirror and one site, by their names.
#[derive(Debug, Default)]
pub struct Marks {
    rows: BTreeMap<String, (Mark, usize)>,
    version: u64,
    bytes: usize,
}

/// Those of the marks that a policy permits.
pub struct Mirror<'a> {
    pub marks: Option<&'a Marks>,
    /// `None` at the receiver.
    pub permit: Option<&'a Permit>,
}

/// Which rows of a mirror may leave a site.
pub struct Permit {
    kind: Kind,
    /// For the device of a row, or else for its name.
    patterns: Vec<Pattern>,
}

impl Kind {
    /// In the order in which they are taken back. The mark of an entry must not arrive before the entry.
    pub const MIRRORS: [Kind; 6] =
        [Kind::Recovery, Kind::Entries, Kind::EntryMarks, Kind::Mutes, Kind::State, Kind::Devices];

    pub fn is_mirror(self) -> bool {
        Kind::MIRRORS.contains(&self)
    }

    /// The name in a mirror of the row with this key. `None` if it does not belong there.
    pub fn name_of(self, key: &[u8]) -> Option<String> {
        if self == Kind::EntryMarks {
            let mark = key.strip_prefix(b"m")?;
            let (machine, rest) = mark.split_at(mark.iter().position(|byte| *byte == 0)?);
            let is_of_entry = rest.get(1) == Some(&(Change::Entry as u8));
            return is_of_entry.then(|| Some(format!("{}/{}", str::from_utf8(machine).ok()?, hex::encode(rest))))?;
        }
        let name = str::from_utf8(key).ok()?;
        let is_entry = || name.split_once('/').is_some_and(|(subject, _)| subjects::ALL.contains(&subject));
        (self != Kind::Entries || is_entry()).then(|| name.to_owned())
    }

    /// The reverse of [`name_of`](Self::name_of).
    pub fn key_of(self, name: &str) -> Option<Vec<u8>> {
        let key = if self == Kind::EntryMarks {
            let (machine, rest) = name.rsplit_once('/')?;
            [&b"m"[..], machine.as_bytes(), &hex::decode(rest).ok()?[..]].concat()
        } else {
            name.as_bytes().to_vec()
        };
        (self.name_of(&key)? == name).then_some(key)
    }

    /// The device that the name of a row tells.
    pub fn device_in(self, name: &str) -> Option<&str> {
        let (before_last, _) = name.rsplit_once('/')?;
        match self {
            Kind::Entries => Some(before_last.split_once('/')?.1),
            Kind::EntryMarks => Some(before_last),
            _ => None,
        }
    }
}

impl Marks {
    /// `None` stands for a deletion.
    pub fn set(&mut self, name: String, value: Option<&[u8]>) {
        self.version += 1;
        let before = match value {
            None => self.rows.remove(&name),
            Some(value) => {
                let hash =
                    u64::from_le_bytes(*blake3::hash(value).as_bytes().first_chunk().expect("a hash has 32 bytes"));
                let bytes = name.len() + value.len();
                self.bytes += bytes;
                self.rows.insert(name, (hash.min(ERASED - 1), bytes))
            }
        };
        self.bytes -= before.map_or(0, |(_, bytes)| bytes);
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, Mark)> {
        self.rows.iter().map(|(name, (mark, _))| (name.as_str(), *mark))
    }

    /// It rises with each change.
    pub fn version(&self) -> u64 {
        self.version
    }

    pub fn rows(&self) -> usize {
        self.rows.len()
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Permit {
    pub fn new(kind: Kind, policy: &SharingPolicy) -> Permit {
        let patterns = match kind {
            Kind::Entries | Kind::EntryMarks if policy.has(Class::Raw) && policy.masks.is_empty() => {
                policy.devices.clone()
            }
            // A mute has patterns and a note, which can name any device.
            Kind::Mutes if policy.has_mutes() => vec!["*".to_owned()],
            Kind::State => policy.shared_paths(),
            Kind::Recovery => vec!["*".to_owned()],
            Kind::Devices if policy.has_settings() => policy.devices.clone(),
            _ => Vec::new(),
        };
        Permit { kind, patterns: patterns.iter().map(|pattern| Pattern::new(pattern)).collect() }
    }

    pub fn has(&self, name: &str) -> bool {
        let subject = self.kind.device_in(name).unwrap_or(name);
        self.patterns.iter().any(|pattern| pattern.matches(subject))
    }

    pub fn has_any(&self) -> bool {
        !self.patterns.is_empty()
    }
}

impl Shelf for Mirror<'_> {
    fn each(&self, (first, number): &Key, see: &mut dyn FnMut(&str, i32, Mark) -> ControlFlow<()>) {
        let rows = self.marks.into_iter().flat_map(|marks| marks.rows.range::<String, _>(first..));
        let from_first = rows.filter(|(name, _)| *name != first || *number <= 0);
        let mut permitted = from_first.filter(|(name, _)| self.permit.is_none_or(|permit| permit.has(name)));
        let _ = permitted.try_for_each(|(name, (mark, _))| see(name, 0, *mark));
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::plant::clock::Date;
    use millpond_plant::ledger;

    use super::*;

    #[test]
    fn names_tell_their_keys_and_devices() {
        let mark = |change| ledger::Mark { machine: "a/ö".into(), change, date: Date(20_000), node: 7, count: 1 };
        let key = ledger::Row::Mark(mark(Change::Entry)).key();
        let name = Kind::EntryMarks.name_of(&key).unwrap();
        assert_eq!((Kind::EntryMarks.key_of(&name), Kind::EntryMarks.device_in(&name)), (Some(key), Some("a/ö")));
        assert_eq!(Kind::EntryMarks.name_of(&ledger::Row::Mark(mark(Change::LateEvents)).key()), None);
        assert_eq!(Kind::Entries.device_in("scrap/a/ö/0017"), Some("a/ö"));
        assert_eq!(Kind::Entries.key_of("reports/daily/someone"), None);
    }
}
