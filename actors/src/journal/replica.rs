//! Replicas as queries read them.

use millpond_core::ids::{Incarnation, Origin, Seq};
use millpond_store::Reader;

/// A replica of another node's journal.
#[derive(Clone, Debug)]
pub struct Replica {
    pub origin: Origin,
    pub incarnation: Incarnation,
    pub reader: Reader,
    /// The journal's last record that excludes events from windows; 0 for none.
    pub left_out: Seq,
}
