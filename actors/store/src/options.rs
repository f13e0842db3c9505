//! Settings for opening a store.

use millpond_core::{epoch::EpochId, ids::Incarnation};

/// Settings of a [`Store`](crate::Store). The defaults suit an edge node with a few gigabytes of flash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Memory for pages of the file, in bytes. At most half of it holds unwritten pages.
    pub cache_bytes: usize,
    /// When the file is longer than this, in bytes, each commit also writes the list of free pages, which costs a
    /// second sync. In return, opening after a crash does not read the whole file.
    pub quick_repair_above: u64,
    /// Space that is reserved inside the file, in bytes, so that records can be deleted when the disk is full.
    pub ballast_bytes: usize,
    /// Free bytes of the file system that a growing file leaves, but at most a twentieth of its size. In small steps
    /// the file can still use them if necessary.
    pub min_free_bytes: u64,
    pub dead_letters: DeadLetterLimits,
    /// Incarnation of a new store. A node that lost its store but not its identity must not reuse an incarnation of
    /// which other nodes have replicas.
    pub fresh_incarnation: Incarnation,
    /// The epoch that begins with the next record.
    pub epoch: Option<EpochId>,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            cache_bytes: 8 << 20,
            quick_repair_above: 128 << 20,
            ballast_bytes: 512 << 10,
            min_free_bytes: 32 << 20,
            dead_letters: DeadLetterLimits::default(),
            fresh_incarnation: Incarnation(1),
            epoch: None,
        }
    }
}

/// Limits on the stored dead letters. Beyond either limit the oldest are deleted and counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeadLetterLimits {
    pub count_max: u64,
    pub bytes_max: u64,
}

impl DeadLetterLimits {
    /// A sixteenth of the quota of events. The count is limited too, because peers have an index of their copies in memory.
    pub fn beside_events(quota: u64) -> DeadLetterLimits {
        let least = DeadLetterLimits::default();
        let bytes_max = least.bytes_max.max(quota / 16);
        DeadLetterLimits { count_max: (least.count_max * (bytes_max / least.bytes_max)).min(1_000_000), bytes_max }
    }
}

impl Default for DeadLetterLimits {
    fn default() -> DeadLetterLimits {
        DeadLetterLimits { count_max: 100_000, bytes_max: 64 << 20 }
    }
}
