//! The kinds of rows, and a row as it is sent.

use bytes::Bytes;
use millpond_core::{limits::STATE_KEY_BYTES_MAX, ranges::RangeSet, record};
use serde::{Deserialize, Serialize};

use super::{BUCKETS, Births};

/// In the order in which they are sent. The numbers are those on the wire and on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum::VariantArray)]
#[repr(u8)]
pub enum Kind {
    Mute = 1,
    Mark = 2,
    Notification = 3,
    Receiver = 4,
    Alert = 5,
    Command = 6,
    Note = 7,
    /// The ended births of one series.
    Ended = 8,
    Reported = 9,
    Correction = 10,
    Plant = 11,
    Reservation = 12,
    Wish = 13,
    Description = 14,
    SourcePosition = 15,
    /// The id of an addition. It comes before its counter, so that no node has the addition without the id.
    Addition = 16,
    /// What applications share at a path.
    State = 17,
    /// The copy of a dead letter.
    Letter = 18,
    /// A row of another site.
    Mirror = 19,
    /// An entry of the catalog of firmware.
    Firmware = 20,
    /// The definitions of a cloud's rollout. They come before the rollout.
    DefinitionSet = 21,
    Rollout = 22,
    /// What the nodes of a site have reported to a cloud about its definitions.
    RolloutSite = 23,
    /// What a site has reported to a cloud about itself.
    SiteReport = 24,
    /// How far a sink of a cloud is in one journal.
    SinkProgress = 25,
    /// The copy of a node's open losses.
    Losses = 26,
    /// A part of the encrypted copy of the site's configuration.
    Recovery = 27,
    /// What the site has set for a device, as its receivers get it.
    Device = 28,
    /// The marks and claims of results that are computed again.
    Revision = 29,
    /// What has become of a request with an `Idempotency-Key`.
    Request = 30,
}

impl Kind {
    pub const ALL: &[Kind] = <Kind as strum::VariantArray>::VARIANTS;

    pub fn numbered(number: u8) -> Option<Kind> {
        Kind::ALL.iter().copied().find(|kind| *kind as u8 == number)
    }

    /// Whether its keys begin with the prefix that they have in the store.
    pub fn has_prefix(self) -> bool {
        self <= Kind::Note
    }

    /// Whether its rows have births. An old row of the other kinds is harmless: it says itself when it is over.
    pub fn can_end(self) -> bool {
        matches!(
            self,
            Kind::Notification
                | Kind::Alert
                | Kind::Command
                | Kind::Reported
                | Kind::Addition
                | Kind::Letter
                | Kind::Losses
                | Kind::Revision
        )
    }

    /// A device can come back, and a node may hear of its deletion only after its new reports. So only the node at which
    /// it is deleted ends its state.
    pub(super) fn ends_when_deleted(self) -> bool {
        self != Kind::Reported
    }

    /// Whether peers get a change at once. Reports reach them as records; their rows only fill in what is missing.
    pub(super) fn is_prompt(self) -> bool {
        self != Kind::Reported
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub kind: Kind,
    pub bytes: Bytes,
}

impl Key {
    pub(super) fn of_series(series: u64) -> Key {
        Key { kind: Kind::Ended, bytes: Bytes::copy_from_slice(&series.to_be_bytes()) }
    }

    pub(super) fn bucket(&self) -> usize {
        (self.hash_with(b"") % BUCKETS as u64) as usize
    }

    /// All versions must compute the same. A notification never changes, but each node stamps its copy.
    pub(super) fn hash_with(&self, value: &[u8]) -> u64 {
        let value = if self.kind == Kind::Notification { b"" } else { value };
        hash([self.kind as u8].iter().chain(&self.bytes).chain(value).copied())
    }
}

/// 64-bit FNV-1a with a final mix.
pub(super) fn hash(bytes: impl Iterator<Item = u8>) -> u64 {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    let hash = bytes.fold(0xcbf2_9ce4_8422_2325, step);
    (hash ^ hash >> 32).wrapping_mul(0xff51_afd7_ed55_8ccd).rotate_left(32)
}

/// The series and the numbers, if this is a row of the kind [`Kind::Ended`].
pub(super) fn ended_in(key: &Key, value: &[u8]) -> Option<(u64, RangeSet)> {
    if key.kind != Kind::Ended {
        return None;
    }
    let series = u64::from_be_bytes(key.bytes[..].try_into().ok()?);
    Some((series, record::decode(value).ok()?))
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row {
    kind: u8,
    key: Bytes,
    pub value: Bytes,
    #[serde(default, skip_serializing_if = "Births::is_empty")]
    pub(super) births: Births,
}

impl Row {
    pub fn new(key: Key, value: Bytes, births: Births) -> Row {
        Row { kind: key.kind as u8, key: key.bytes, value, births }
    }

    /// `None` for a kind of a later version, and for a key that cannot be stored with its births.
    pub fn key(&self) -> Option<Key> {
        /// The prefix of a row of births is shorter.
        const PREFIX_BYTES_MAX: usize = 16;
        let kind = Kind::numbered(self.kind)?;
        let fits = (1..=STATE_KEY_BYTES_MAX - PREFIX_BYTES_MAX).contains(&self.key.len());
        fits.then(|| Key { kind, bytes: self.key.clone() })
    }
}
