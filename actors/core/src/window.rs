//! Windows over event time: shards compute partial aggregates, and one window actor per definition combines them into
//! panes.
//!
//! ```text
//!  committed batches ─ Slicer (shard 0) ─┐ deltas                ┌─ panes, revisions
//!  committed batches ─ Slicer (shard 1) ─┴──────── Panes ────────┼─ late events
//!                          ▲                                     └─ watermarks of groups ─┐
//!                          └──────────────────────── learn ───────────────────────────────┘
//! ```
//!
//! The semantics are those of Apache Flink. An event belongs to every window with `start ≤ t < end`, and windows are
//! aligned to the epoch. A window fires when the watermark reaches `end − 1`. It accepts late events and fires again
//! until the watermark reaches `end − 1 + lateness`. An event is late when all of its windows are past that. The unit
//! is the nanosecond. Both the watermark (`greatest − bound − 1`) and the ends (`end − 1`) subtract one unit, so times
//! in whole milliseconds give the same results as Flink with its milliseconds.
//!
//! That is the first answer. Unless the definition has a `lateness`, what it has missed is [marked](crate::revision), and a
//! [`Rerun`] computes those panes again.
//!
//! Windows consist of *slices* whose length divides both size and slide (Li et al., "No pane, no gain", 2005): each
//! value is added once, however many sliding windows contain it. Sessions consist of short sessions instead, which
//! merge when they touch.
//!
//! Sums are exact (see `exact.rs`), so results do not depend on the order of arrival, on batches or on the number of
//! shards.

mod check;
mod checkpoint;
#[cfg(test)]
mod clocks;
mod coarse;
mod complete;
mod counter;
mod definition;
mod delta;
mod digest;
mod exact;
mod grid;
mod packed;
mod pane;
mod panes;
mod plan;
#[cfg(test)]
mod reference;
mod rerun;
mod revise;
mod roster;
mod run;
mod site;
mod sketch;
mod slicer;
mod slots;
pub mod spec;
mod squares;
mod stats;
#[cfg(test)]
mod testing;
mod wide;
mod windowing;

pub use checkpoint::CheckpointError;
pub use complete::Complete;
pub use delta::{Change, Delta, Metrics, Part, PartMetric, Progress};
pub use exact::ExactSum;
pub(crate) use grid::slice_length;
pub use packed::{Packer, decode_panes, encode_panes, is_packed, window_of};
pub use pane::{Basis, LateEvent, Pane, PaneMetric, Role, Whose, WindowEffect};
pub use panes::Panes;
pub use rerun::Rerun;
pub use revise::{Published, Revised, revise};
pub use roster::{Assignment, Assignments, Roster};
pub use site::{merge_into_share, merge_shares, of_site};
pub use slicer::Slicer;
pub use spec::{Aggregate, Emit, GroupBy, WindowKind, WindowSpec};
pub use stats::Stats;
pub use windowing::Windowing;

/// The key of windows over the whole node, and that of windows over the whole site.
pub const NODE_KEY: &str = "node";
pub const SITE_KEY: &str = "site";
