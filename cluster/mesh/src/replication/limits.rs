//! Limits and delays of replication.

use millpond_core::{backoff::Backoff, time::Span};

use crate::wire;

/// Maximum number of running fetches: in total, for raw events, and from one peer.
pub const FETCHES_MAX: usize = 8;
pub const RAW_FETCHES_MAX: usize = 6;
pub const FETCHES_PER_PEER_MAX: usize = 2;
/// Maximum number of bytes requested in one fetch.
pub const FETCH_BYTES: u64 = wire::RUN_BYTES_MAX as u64;
/// Maximum number of sequence numbers requested in one fetch, however small their records are.
pub const FETCH_NUMBERS_MAX: u64 = 2048;
/// Maximum number of unacknowledged pushes per peer and track. At this limit pushing pauses, and then continues at the
/// head.
pub const PUSHES_MAX: usize = 64;
/// Maximum number of sequence numbers in a push that fills a gap. One such push runs per peer and track.
pub const CATCH_UP_NUMBERS_MAX: u64 = 64;
/// Number of peers above which those that are down are removed.
pub const PEERS_MAX: usize = 256;
/// Maximum number of journals that are replicated here, and that are stored per peer.
pub const JOURNALS_MAX: usize = 1024;
/// Maximum number of ranges stored per peer, journal and track.
pub const RANGES_MAX: usize = wire::HELD_RANGES_MAX;

/// Delays before an announcement: after a fetched run, after a pushed run, and between full announcements.
pub const ANNOUNCE_SOON: Span = Span::from_millis(100);
pub const ANNOUNCE_LATER: Span = Span::from_millis(2_000);
pub const ANNOUNCE_ALL: Span = Span::from_millis(10_000);
/// How long the node waits for an announced record to be pushed before it fetches it.
pub const LIVE_GRACE: Span = Span::from_millis(1_000);
/// A peer that leaves its oldest push unacknowledged for this long is stalled, if acknowledgements of devices wait for it.
pub const STALLED_AFTER: Span = Span::from_millis(1_000);
/// After this time it is stalled in any case, and its pushes count as lost.
pub const PUSH_LOST_AFTER: Span = Span::from_millis(10_000);
/// A node that continues alone waits this long for a peer that is missing or stalled.
pub const ALONE_AFTER: Span = Span::from_millis(3_000);
/// When a node has been down for this long, its events get one more holder. A restart takes less.
pub const COPY_AGAIN_AFTER: Span = Span::from_millis(10_000);
/// Pause of all fetches after a run could not be stored.
pub const DISK_PAUSE: Span = Span::from_millis(5_000);
/// Pause after a failed fetch from a peer.
pub const RETRY: Backoff = Backoff { first: Span::from_millis(500), max: Span::from_millis(30_000) };

const _: () = {
    assert!(RAW_FETCHES_MAX < FETCHES_MAX, "results must not wait behind raw events");
    assert!(FETCHES_PER_PEER_MAX < RAW_FETCHES_MAX, "one slow peer must not use all fetches");
    assert!(ANNOUNCE_SOON.0 < LIVE_GRACE.0 && LIVE_GRACE.0 < ANNOUNCE_ALL.0);
    assert!(FETCH_BYTES as usize <= wire::FRAME_BYTES_MAX);
};
