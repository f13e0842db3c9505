//! The records of the journal, identified by origin, incarnation and sequence number.

use std::fmt;

use schemars::JsonSchema;
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{self, SeqAccess, Visitor},
};

use crate::{
    erased::Erased,
    ids::{Incarnation, Origin},
    time::Timestamp,
};

/// The content of a record's payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, strum::VariantArray)]
#[serde(rename_all = "snake_case")]
#[repr(u8)]
pub enum RecordKind {
    /// A block of events (`crate::block`).
    Events = 1,
    /// Panes that fired ([`crate::window::encode_panes`]).
    Panes = 2,
    /// Changes of alerts: MessagePack of `Vec<crate::alert::Alert>`.
    Alerts = 3,
    /// Late events of one window: MessagePack of `Vec<crate::window::LateEvent>`.
    Late = 4,
    /// Deleted records, with the reason: MessagePack of [`DropRange`].
    DropRange = 5,
    /// Devices whose home node this becomes: MessagePack of `Vec<Home>`.
    Homes = 6,
    /// Reported states of devices: MessagePack of `Vec<(device, millpond_mesh::twins::Reported)>`.
    Twin = 7,
    /// Events of this journal that count in another one: MessagePack of `Vec<LeftOut>`.
    LeftOut = 8,
    /// The ids of corrections that were made or undone, for sinks. It does not leave the site.
    Corrected = 9,
}

impl RecordKind {
    pub const ALL: &[RecordKind] = <RecordKind as strum::VariantArray>::VARIANTS;

    pub fn from_u8(code: u8) -> Option<RecordKind> {
        Self::ALL.iter().copied().find(|kind| *kind as u8 == code)
    }

    /// What such a record contains, for people.
    pub fn items(self) -> &'static str {
        match self {
            RecordKind::Events => "events",
            RecordKind::Panes => "panes",
            RecordKind::Alerts => "alerts",
            RecordKind::Late => "late events",
            RecordKind::DropRange => "drop ranges",
            RecordKind::Homes => "moves of devices",
            RecordKind::Twin => "reported states",
            RecordKind::LeftOut => "exclusions",
            RecordKind::Corrected => "corrections",
        }
    }

    pub fn class(self) -> Class {
        match self {
            RecordKind::Events => Class::Raw,
            RecordKind::Panes | RecordKind::Late => Class::Pane,
            RecordKind::Alerts => Class::Alert,
            RecordKind::DropRange
            | RecordKind::Homes
            | RecordKind::Twin
            | RecordKind::LeftOut
            | RecordKind::Corrected => Class::State,
        }
    }
}

/// Priority of records: the first class is sent first over a slow connection, and deleted last when the disk is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[repr(u8)]
pub enum Class {
    /// Alerts and commands.
    Alert = 0,
    /// Twins, registry, configuration, and the drop ranges of deleted records.
    State = 1,
    /// Results of windows.
    Pane = 2,
    /// Events as the devices sent them.
    Raw = 3,
}

impl Class {
    pub const ALL: [Class; 4] = [Class::Alert, Class::State, Class::Pane, Class::Raw];
    /// Those of [`Track::Results`].
    pub const RESULTS: [Class; 3] = [Class::Alert, Class::State, Class::Pane];

    pub fn name(self) -> &'static str {
        ["alert", "state", "pane", "raw"][self as usize]
    }

    pub fn track(self) -> Track {
        if self == Class::Raw { Track::Raw } else { Track::Results }
    }
}

/// Classes that are replicated to the same nodes, and sent together in the order of their sequence numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[repr(u8)]
pub enum Track {
    /// Alerts, state and panes: small, and replicated to all nodes of a site.
    Results = 0,
    /// Events: large, and replicated to the configured number of nodes.
    Raw = 1,
}

impl Track {
    pub const ALL: [Track; 2] = [Track::Results, Track::Raw];

    pub fn name(self) -> &'static str {
        ["results", "raw"][self as usize]
    }
}

/// Why records were deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DropReason {
    /// They exceeded the maximum age of their class.
    Age,
    /// The class exceeded its quota.
    Quota,
    /// The disk was full, and this class is deleted first.
    DiskFull,
    /// The bytes on disk were damaged and unreadable.
    Damaged,
}

/// Documents deleted records. Nothing is deleted from the journal without one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DropRange {
    pub class: Class,
    /// First and last sequence number of the range. Records of other classes in it may still exist.
    pub first: u64,
    pub last: u64,
    pub records: u64,
    /// Number of events in these records.
    pub events: u64,
    pub reason: DropReason,
}

impl DropRange {
    /// MessagePack with named fields: the payload of a record of kind [`RecordKind::DropRange`].
    pub fn encode(&self) -> Vec<u8> {
        rmp_serde::to_vec_named(self).expect("numbers and names always encode")
    }

    pub fn decode(payload: &[u8]) -> Result<DropRange, BadDropRange> {
        rmp_serde::from_slice(payload).map(Erased::into_inner).map_err(|error| BadDropRange(error.to_string()))
    }
}

/// The payload is not a drop range.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a drop range: {0}")]
pub struct BadDropRange(String);

/// States that the writer is the home node of a device, unless another node has written a later move. Between two with
/// the same number, the one of the greater origin applies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Home {
    pub device: String,
    /// Number of moves of the device, as far as the writer knows. It replaces a time, so that no clock must be trusted.
    pub moves: u64,
}

/// A [`Home`] with what the rules of the former home node knew, so that a recovery continues from that too. Code that reads
/// it as a `Home` ignores the rest. Only a site that gets all events unmasked receives it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Homecoming {
    pub device: String,
    pub moves: u64,
    /// The time of the newest event that the rules had seen, and their state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rules: Option<(Timestamp, Blob)>,
}

/// A correction was made or undone at this node, or has reached this cloud node. Its content is in the site's rows, where it can be erased.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Corrected {
    pub id: String,
    /// At a cloud, the site that has delivered it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub site: String,
}

/// Events of a device in a record of this journal that another node's journal also has, and that count there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeftOut {
    /// The record's sequence number.
    pub record: u64,
    pub device: String,
    /// The events' own sequence numbers.
    pub seqs: Vec<u64>,
    /// Events without a sequence number, by time. If the record has several of the device with that time, the position
    /// among them follows, from 0.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub times: Vec<(Timestamp, Option<u32>)>,
    /// The events are those of a journal that has ended, and so cannot exclude them itself. The fields above then name no
    /// event, so version 0.5 excludes nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_ended: Option<Box<EndedEvents>>,
}

/// See [`LeftOut::in_ended`]. The device is named only there, where sharing policies and masks find it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedEvents {
    origin: Origin,
    incarnation: Incarnation,
    record: u64,
    seqs: Vec<u64>,
    times: Vec<(Timestamp, Option<u32>)>,
}

/// An exclusion as the journal that has ended would have written it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndedExclusion {
    pub origin: Origin,
    pub incarnation: Incarnation,
    pub left: LeftOut,
}

impl LeftOut {
    /// The number of events.
    pub fn events(&self) -> usize {
        match &self.in_ended {
            Some(ended) => ended.seqs.len() + ended.times.len(),
            None => self.seqs.len() + self.times.len(),
        }
    }

    /// `None` if the events are those of the journal that has this exclusion.
    pub fn into_ended(self) -> Option<EndedExclusion> {
        let EndedEvents { origin, incarnation, record, seqs, times } = *self.in_ended?;
        let left = LeftOut { record, device: self.device, seqs, times, in_ended: None };
        Some(EndedExclusion { origin, incarnation, left })
    }
}

impl From<EndedExclusion> for LeftOut {
    fn from(EndedExclusion { origin, incarnation, left }: EndedExclusion) -> LeftOut {
        let events = EndedEvents { origin, incarnation, record: left.record, seqs: left.seqs, times: left.times };
        LeftOut { device: left.device, in_ended: Some(Box::new(events)), ..LeftOut::default() }
    }
}

/// A hybrid logical clock: 48 bits of wall-clock milliseconds, and 16 bits that order the events of one millisecond
/// (Kulkarni et al., "Logical Physical Clocks", 2014).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Hlc(pub u64);

impl Hlc {
    /// Higher readings are errors or forged. This is the year 6429.
    pub const MAX: Hlc = Hlc(1 << 63);

    /// The next reading. It is later than every earlier one, even when the wall clock stops or is set back.
    pub fn tick(self, wall_ms: i64) -> Hlc {
        Hlc(self.0.saturating_add(1).max((wall_ms.max(0) as u64) << 16))
    }

    pub fn wall_ms(self) -> i64 {
        (self.0 >> 16) as i64
    }

    /// Whole seconds that a wall clock is behind this one, rounded up. Less than one second is an ordinary correction.
    pub fn ahead_of(self, wall_ms: i64) -> u32 {
        match self.wall_ms() - wall_ms {
            ms @ 1000.. => u32::try_from((ms + 999) / 1000).unwrap_or(u32::MAX),
            _ => 0,
        }
    }

    /// The wall clock when this was `behind_s` ahead of it.
    pub fn committed_at(self, behind_s: u32) -> Timestamp {
        Timestamp::from_millis(self.wall_ms() - i64::from(behind_s) * 1000)
    }
}

/// Maximum depth of lists and maps in decoded data. JSON has at most 128 levels, inside of a few others. Deeper data
/// could overflow the stack of the reader.
const DEPTH_MAX: usize = 192;

/// MessagePack with named fields: the encoding of everything but blocks, on disk and between nodes.
///
/// # Panics
/// When the type cannot be written as MessagePack, which is an error in the type.
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    rmp_serde::to_vec_named(value).unwrap_or_else(|error| panic!("not expressible as MessagePack: {error}"))
}

/// Like [`encode`], for values whose shape comes from outside.
pub fn try_encode<T: Serialize>(value: &T) -> Option<Vec<u8>> {
    rmp_serde::to_vec_named(value).ok()
}

/// Decodes the output of [`encode`].
///
/// # Errors
/// When the bytes are not MessagePack or do not contain a `T`.
pub fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, Undecodable> {
    decode_hot(bytes).map(Erased::into_inner)
}

/// Like [`decode`], for types of which a node reads very many. It is faster, but compiles the parser again for each type in `T`.
///
/// # Errors
/// As [`decode`].
pub fn decode_hot<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, Undecodable> {
    let mut reader = rmp_serde::Deserializer::from_read_ref(bytes);
    reader.set_max_depth(DEPTH_MAX);
    T::deserialize(&mut reader).map_err(|error| Undecodable(error.to_string()))
}

/// Bytes in a document. Earlier versions wrote them as a list of numbers, which can still be read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Blob(pub Vec<u8>);

impl Blob {
    /// Encodes the pair of `self` and `second` without a copy of `self`, which may be large.
    pub fn encode_with(self, second: &Blob) -> Vec<u8> {
        const PAIR: u8 = 0x92;
        const BIN_32: u8 = 0xc6;
        let Blob(mut bytes) = self;
        let length = u32::try_from(bytes.len()).expect("MessagePack holds at most 4 GiB");
        bytes.splice(..0, [PAIR, BIN_32].into_iter().chain(length.to_be_bytes()));
        bytes.extend(encode(second));
        bytes
    }
}

impl Serialize for Blob {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Blob, D::Error> {
        deserializer.deserialize_byte_buf(BlobVisitor)
    }
}

struct BlobVisitor;

impl<'de> Visitor<'de> for BlobVisitor {
    type Value = Blob;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("bytes")
    }

    fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<Blob, E> {
        Ok(Blob(bytes.to_vec()))
    }

    fn visit_byte_buf<E: de::Error>(self, bytes: Vec<u8>) -> Result<Blob, E> {
        Ok(Blob(bytes))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut numbers: A) -> Result<Blob, A::Error> {
        let mut bytes = Vec::new();
        while let Some(byte) = numbers.next_element()? {
            bytes.push(byte);
        }
        Ok(Blob(bytes))
    }
}

/// The bytes do not have the expected content.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot decode: {0}")]
pub struct Undecodable(String);

impl Undecodable {
    pub fn new(why: impl Into<String>) -> Undecodable {
        Undecodable(why.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Deserialize)]
    struct Nested(#[expect(dead_code, reason = "it is only read")] Vec<Nested>);

    #[test]
    fn what_is_too_deep_for_the_stack_is_not_read() {
        let nested = |depth: usize| [vec![0x91; depth], vec![0x90]].concat();
        assert!(decode::<Nested>(&nested(100)).is_ok());
        assert!(decode::<Nested>(&nested(1_000)).is_err());
        // Unknown fields must be skipped, whatever their depth.
        let unknown = [b"\x81\xa7weather".to_vec(), nested(1_000)].concat();
        assert!(decode::<Home>(&unknown).is_err());
    }

    #[test]
    fn blobs_are_read_as_bytes_and_as_numbers() {
        let blob = (Blob(vec![0, 127, 128, 255]), Blob::default());
        assert_eq!(decode(&encode(&blob)).as_ref(), Ok(&blob));
        assert_eq!(decode(&blob.0.clone().encode_with(&blob.1)).as_ref(), Ok(&blob));
        assert_eq!(decode(&encode(&(&blob.0.0, &blob.1.0))), Ok(blob));
    }

    #[test]
    fn the_wall_clock_is_known_after_it_was_set_back() {
        let ahead = Hlc::default().tick(7_200_000);
        let wall = 3_600_400;
        let later = ahead.tick(wall);
        let behind = later.ahead_of(wall);
        assert_eq!((later > ahead, behind), (true, 3600));
        assert_eq!(later.committed_at(behind), Timestamp::from_millis(3_600_000));
        assert_eq!((later.ahead_of(7_199_001), later.ahead_of(9_000_000)), (0, 0));
    }

    #[test]
    fn a_clock_that_somebody_has_set_to_its_end_stands_still() {
        assert_eq!(Hlc(u64::MAX).tick(1), Hlc(u64::MAX));
        assert!(Hlc::MAX.tick(1) > Hlc::MAX);
    }

    proptest::proptest! {
        #[test]
        fn lists_and_maps_count_together(is_map in proptest::collection::vec(proptest::bool::ANY, 0..2 * DEPTH_MAX)) {
            let mut bytes = Vec::new();
            for is_map in &is_map {
                bytes.extend_from_slice(if *is_map { b"\x81\xa1a" } else { b"\x91" });
            }
            bytes.push(1);
            proptest::prop_assert_eq!(decode::<serde_json::Value>(&bytes).is_ok(), is_map.len() < DEPTH_MAX);
        }
    }
}
