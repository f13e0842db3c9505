//! The names of documents and of their keys.
//!
//! A document is a flat map. A key is a path of segments separated by `/`. In a segment, `~` and `/` are written as
//! `~0` and `~1`, as in a JSON pointer:
//!
//! ```text
//! registry         device                    the life of a device: its number, and whether it was deleted
//!                  device/LIFE/field/…       a value in the fields of the device in that life
//! desired          device/LIFE/key/…         a value in its desired state
//! all others       name                      a definition
//! ```

use std::fmt;

use millpond_core::{definitions::DefinitionKind, ids::device_hash};
use serde::{Deserialize, Serialize};

/// Number of documents over which devices are spread. It is part of their names, so changing it would create new
/// documents.
pub const DEVICE_SHARDS: u16 = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, strum::VariantArray)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    Registry,
    Desired,
    Rules,
    Windows,
    Schemas,
    DeviceTypes,
    Configuration,
}

impl Kind {
    pub const ALL: &[Kind] = <Kind as strum::VariantArray>::VARIANTS;

    pub fn name(self) -> &'static str {
        ["registry", "desired", "rules", "windows", "schemas", "device_types", "configuration"][self as usize]
    }

    /// `None` when the data plane applies no documents of this kind.
    pub fn definition(self) -> Option<DefinitionKind> {
        DefinitionKind::named(self.name())
    }

    pub fn is_text(self) -> bool {
        !matches!(self, Kind::Registry | Kind::Desired)
    }

    pub fn shards(self) -> u16 {
        if self.is_text() { 1 } else { DEVICE_SHARDS }
    }
}

impl From<DefinitionKind> for Kind {
    fn from(kind: DefinitionKind) -> Kind {
        match kind {
            DefinitionKind::Schemas => Kind::Schemas,
            DefinitionKind::DeviceTypes => Kind::DeviceTypes,
            DefinitionKind::Windows => Kind::Windows,
            DefinitionKind::Rules => Kind::Rules,
        }
    }
}

/// The place of a document. Its epochs are successive documents in the same place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Slot {
    pub kind: Kind,
    pub shard: u16,
}

impl Slot {
    /// The document that contains `name`.
    pub fn of(kind: Kind, name: &str) -> Slot {
        Slot { kind, shard: (device_hash(name) % u64::from(kind.shards())) as u16 }
    }

    pub fn is_sound(self) -> bool {
        self.shard < self.kind.shards()
    }
}

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}of{}", self.kind.name(), self.shard, self.kind.shards())
    }
}

/// The key of a part of a document in the state table, for example `registry/17of64@3#000002`.
pub fn part_key(slot: Slot, epoch: u32, part: u32) -> Vec<u8> {
    format!("{slot}@{epoch}#{part:06}").into_bytes()
}

pub fn read_part_key(key: &[u8]) -> Option<(Slot, u32, u32)> {
    let (slot, rest) = std::str::from_utf8(key).ok()?.split_once('@')?;
    let (kind, shard) = slot.split_once('/')?;
    let kind = Kind::ALL.iter().copied().find(|any| any.name() == kind)?;
    let (shard, shards) = shard.split_once("of")?;
    if shards.parse() != Ok(kind.shards()) {
        return None;
    }
    let (epoch, part) = rest.split_once('#')?;
    let slot = Slot { kind, shard: shard.parse().ok().filter(|shard| *shard < kind.shards())? };
    Some((slot, epoch.parse().ok()?, part.parse().ok()?))
}

/// Escapes a name as a segment of a key.
pub fn segment(name: &str) -> String {
    name.replace('~', "~0").replace('/', "~1")
}

pub fn unsegment(segment: &str) -> String {
    segment.replace("~1", "/").replace("~0", "~")
}

/// The device or definition to which a key belongs.
pub fn subject(key: &str) -> String {
    unsegment(key.split('/').next().unwrap_or_default())
}

/// The life of a device to which a key belongs.
pub fn life(key: &str) -> Option<u64> {
    key.split('/').nth(1)?.parse().ok()
}

/// The common prefix of all keys of a device's life, without the last `/`.
pub fn life_prefix(device: &str, life: u64) -> String {
    format!("{}/{life}", segment(device))
}
