//! The exchanges of version 0.4 and earlier, in which each kind of row has requests of its own, and another site fetches
//! records.

pub mod corrections;
pub mod pull;
pub mod shifts;
pub mod wishes;

use bytes::Bytes;
use millpond_core::{
    ids::{Incarnation, Origin},
    record::Track,
    window::WindowSpec,
};
use serde::{Deserialize, Serialize};

use crate::{RangeSet, replication::JournalId};

/// Maximum number of journals that are fetched from one site. Further ones are ignored.
pub const JOURNALS_MAX: usize = 64;
/// Maximum number of ranges in one [`Offer`]. If there are more, the lowest are omitted.
pub const RANGES_MAX: usize = 64;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Offers {
    pub offers: Vec<Offer>,
    /// The definitions of the windows whose panes are available. They are needed to merge the panes of several nodes.
    #[serde(default)]
    pub windows: Vec<WindowSpec>,
    /// As in [`Question::Offers`](super::Question::Offers), for the responding site.
    #[serde(default)]
    pub revoked: Bytes,
}

/// The available records of one track of a journal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    pub origin: Origin,
    pub incarnation: Incarnation,
    /// The display name of the origin's node.
    #[serde(default)]
    pub name: String,
    pub track: Track,
    /// First and last record of each range, both inclusive.
    pub ranges: Vec<(u64, u64)>,
}

impl Offer {
    /// `None` without ranges.
    pub fn of(journal_id: JournalId, name: &str, track: Track, ranges: &RangeSet) -> Option<Offer> {
        let JournalId { origin, incarnation } = journal_id;
        let ranges = Vec::from_iter(ranges.iter().skip(ranges.len().saturating_sub(RANGES_MAX)));
        (!ranges.is_empty()).then(|| Offer { origin, incarnation, name: name.to_owned(), track, ranges })
    }

    pub fn journal_id(&self) -> JournalId {
        JournalId { origin: self.origin, incarnation: self.incarnation }
    }

    /// The sequence numbers of the ranges. Malformed ranges are ignored.
    pub fn numbers(&self) -> RangeSet {
        let sound = |(first, last): &(u64, u64)| 1 <= *first && first <= last && *last < u64::MAX;
        self.ranges.iter().take(RANGES_MAX).copied().filter(sound).collect()
    }
}
