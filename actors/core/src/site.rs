//! What a node knows about the other nodes of its site, and which shared work is its own because of that.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::Origin;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteView {
    pub me: Origin,
    pub name: String,
    pub has_peers: bool,
    /// The number of other members, also those that are down.
    pub peers: usize,
    /// The former members.
    pub removed: BTreeSet<Origin>,
    /// So many peers must have a change before it is acknowledged: what `site.ack` asks for, as far as peers are up.
    pub copies: usize,
    /// The peers that are not down. `None` after a start or a stall, until the node has learned what they did meanwhile.
    pub live: Option<BTreeSet<Origin>>,
    /// The node reaches so few peers that it is more likely cut off than they are down.
    pub is_outnumbered: bool,
    /// The site may have windows and rules that the node does not apply yet.
    pub lacks_definitions: bool,
    /// The queues of the peers' receivers, each with a peer that has it.
    pub receivers: BTreeMap<String, Origin>,
}

impl SiteView {
    /// Whether the node knows what its peers have done.
    pub fn is_current(&self) -> bool {
        !self.has_peers || self.live.is_some()
    }

    /// Whether a node or a device that is not heard of may be taken for gone.
    pub fn trusts_absence(&self) -> bool {
        self.is_current() && !self.is_outnumbered
    }

    /// What earlier versions have stored names no node.
    pub fn is_own(&self, of: Option<Origin>) -> bool {
        of.is_none_or(|origin| origin == self.me)
    }

    /// Whether the work of another node is left to the rest of the site.
    pub fn is_orphaned(&self, of: Option<Origin>) -> bool {
        let is_live = |origin| self.live.as_ref().is_some_and(|live| live.contains(&origin));
        !self.is_own(of) && self.trusts_absence() && !of.is_some_and(is_live)
    }

    pub fn is_own_or_orphaned(&self, of: Option<Origin>) -> bool {
        self.is_own(of) || self.is_orphaned(of)
    }

    /// Whether this node does the work: its own, and if it is the first of the live nodes, that of those which are down.
    pub fn continues(&self, of: Option<Origin>) -> bool {
        self.is_own(of) && self.is_current() || self.is_orphaned(of) && self.is_first()
    }

    /// Whether this is the first of the live nodes.
    pub fn is_first(&self) -> bool {
        self.live.iter().flatten().all(|peer| *peer > self.me)
    }
}
