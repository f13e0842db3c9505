//! Work that one node does for its site.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::ids::device_hash;

/// Nodes that offer the same duty are its candidates.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Duty {
    /// `source`, `sink`, `firmware`, `fetch`, `receiver`, `report`, `shifts`, `revisions`, `window` or `address`.
    pub kind: String,
    pub name: String,
    /// A hash of its settings. Work with one name and different settings is not the same duty.
    pub variant: u64,
    /// Duties of one group prefer the same node, for example devices behind one gateway.
    pub group: u64,
    /// Only the box that offers it can do it, for example because of a serial port.
    pub is_of_box: bool,
}

impl Duty {
    pub const SOURCE: &str = "source";
    pub const SINK: &str = "sink";
    pub const FIRMWARE: &str = "firmware";
    pub const FETCH: &str = "fetch";
    pub const RECEIVER: &str = "receiver";
    pub const REPORT: &str = "report";
    pub const SHIFTS: &str = "shifts";
    pub const REVISIONS: &str = "revisions";
    pub const WINDOW: &str = "window";
    pub const ADDRESS: &str = "address";

    /// A duty in a group of its own.
    pub fn new(kind: &str, name: &str) -> Duty {
        let group = device_hash(&format!("{kind}/{name}"));
        Duty { kind: kind.to_owned(), name: name.to_owned(), variant: 0, group, is_of_box: false }
    }
}

/// The duties for which a node is a candidate.
#[derive(Clone, Debug, Default)]
pub struct Offers {
    pub offered: BTreeSet<Duty>,
    /// Those of them at which it has just failed.
    pub passed: Vec<Duty>,
    /// Those of them that it knows it cannot do now. It gets them only if no other node can do them.
    pub unable: BTreeSet<Duty>,
}

/// What a node knows about a duty that it holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Holding {
    /// Another node would take it if this one gave up.
    pub can_pass: bool,
}
