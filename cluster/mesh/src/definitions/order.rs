//! The definitions that the cloud gives to a site.
//!
//! An order contains all definitions of the cloud ([`Text`]) and their hash, the head. Definitions from an earlier
//! order that are missing in this one must be deleted, which uncovers the site's own ones of these names. The latest
//! order counts. An order that is already in effect changes nothing, so the cloud can send it again to every node that
//! connects.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// Maximum number of definitions in one order.
pub const TEXTS_MAX: usize = 1024;
/// Maximum number of bytes of all its definitions.
pub const TEXTS_BYTES_MAX: usize = 4 << 20;
/// The kinds of definitions that a cloud can give. Each can refer to earlier ones.
pub const KINDS: [&str; 4] = ["schemas", "device_types", "windows", "rules"];
/// The other kinds of a site's entries. Each needs a permit of its name.
pub const ENTRY_KINDS: &[&str] = &[
    "roles",
    "users",
    "blocked",
    "formats",
    "topics",
    "sources",
    "sinks",
    "models",
    "receivers",
    "trust",
    "quarantine",
    "settings",
    "places",
    "machines",
    "computed",
    "streams",
    "shifts",
    "holidays",
    "reasons",
    "dashboards",
    "reports",
];

/// All definitions that the cloud gives to a site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// The hash of the definitions, see [`head_of`]. Empty when the cloud gives none.
    pub head: String,
    /// The rollout that contains them; 0 when the cloud gives none.
    pub number: u64,
    pub texts: Vec<Text>,
    /// Whether this node must write the definitions. The other nodes of its site get them from there, and only report
    /// the result.
    #[serde(default)]
    pub write: bool,
    /// When the site's rollouts last changed, as far as this node of the cloud knows. A site ignores an order that is older
    /// than one that it has had.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub as_of: Option<i64>,
    /// When the latest of those rollouts began. Clouds of version 0.3 do not say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latest_begun: Option<i64>,
}

/// How much a node of the cloud knows of a site's rollouts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Knowledge {
    pub as_of: i64,
    pub latest_begun: Option<i64>,
}

impl Knowledge {
    /// The beginning decides first: a node that has missed a rollout still advances the one before it, at a later time.
    pub fn is_behind(self, other: Knowledge) -> bool {
        match (self.latest_begun, other.latest_begun) {
            (Some(own), Some(theirs)) if own != theirs => own < theirs,
            _ => self.as_of < other.as_of,
        }
    }
}

/// A definition, in the format of `rules apply`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Text {
    /// One of [`KINDS`] or [`ENTRY_KINDS`].
    pub kind: String,
    pub name: String,
    pub text: String,
}

impl Text {
    pub fn is_entry(&self) -> bool {
        ENTRY_KINDS.contains(&self.kind.as_str())
    }
}

impl Order {
    /// `None` for an order of a cloud of version 0.2.
    pub fn knowledge(&self) -> Option<Knowledge> {
        Some(Knowledge { as_of: self.as_of?, latest_begun: self.latest_begun })
    }

    pub fn entries(&self) -> impl Iterator<Item = &Text> {
        self.texts.iter().filter(|text| text.is_entry())
    }

    /// Whether a site can apply the order: known kinds, unique names, and within the limits.
    pub fn is_sound(&self) -> bool {
        let names: BTreeSet<(&str, &str)> =
            self.texts.iter().map(|text| (text.kind.as_str(), text.name.as_str())).collect();
        self.texts.len() <= TEXTS_MAX
            && names.len() == self.texts.len()
            && self
                .texts
                .iter()
                .all(|text| (KINDS.contains(&text.kind.as_str()) || text.is_entry()) && !text.name.is_empty())
            && self.texts.iter().map(|text| text.text.len()).sum::<usize>() <= TEXTS_BYTES_MAX
    }
}

/// The hash of definitions, independent of their order: 16 hexadecimal digits, or empty if there are none.
pub fn head_of(texts: &[Text]) -> String {
    if texts.is_empty() {
        return String::new();
    }
    let mut sorted: Vec<&Text> = texts.iter().collect();
    sorted.sort();
    let mut hasher = blake3::Hasher::new();
    for part in sorted.iter().flat_map(|text| [&text.kind, &text.name, &text.text]) {
        hasher.update(&(part.len() as u64).to_le_bytes()).update(part.as_bytes());
    }
    hasher.finalize().to_hex()[..16].to_owned()
}
