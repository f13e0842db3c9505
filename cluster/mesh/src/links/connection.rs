//! The choice between two connections of the same pair of nodes.
//!
//! A pair of nodes keeps one connection. If both have dialed, they keep the one dialed by the node with the smaller
//! origin. Of two connections dialed by the same node they keep the later one. So each node makes the same choice, in
//! whatever order it learns of the connections. A connection to an earlier boot of a node is dead, although it may take
//! long until that is detected. Any other connection replaces it.

use millpond_core::ids::Origin;

/// Identifies a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// The node that dialed.
    pub dialler: Origin,
    /// A number that the dialing node draws when its transport opens. With right clocks, a later one is higher.
    pub boot: u64,
    /// The number of the dial since then.
    pub dial: u64,
    /// The boot of the dialed node.
    pub answered: u64,
}

impl Mark {
    /// Whether both nodes keep this connection instead of `other`, which this node already has to `peer`.
    pub fn replaces(&self, other: &Mark, peer: Origin) -> bool {
        if self.boot_of(peer) != other.boot_of(peer) {
            return true;
        }
        if self.dialler != other.dialler {
            return self.dialler < other.dialler;
        }
        self.boot != other.boot || self.dial > other.dial
    }

    pub fn boot_of(&self, peer: Origin) -> u64 {
        if self.dialler == peer { self.boot } else { self.answered }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_sides_keep_the_same_connection_in_whatever_order_they_learn_of_them() {
        let mark = |dialler: u8, dial| {
            let boots = if dialler == 1 { (7, 9) } else { (9, 7) };
            Mark { dialler: Origin([dialler; 16]), boot: boots.0, dial, answered: boots.1 }
        };
        let all = [mark(1, 1), mark(1, 2), mark(2, 5), mark(2, 6)];
        for a in &all {
            for b in all.iter().filter(|b| *b != a) {
                for peer in [Origin([1; 16]), Origin([2; 16])] {
                    assert_ne!(a.replaces(b, peer), b.replaces(a, peer), "{a:?} {b:?}");
                }
            }
        }
        let peer = Origin([2; 16]);
        assert!(all[0].replaces(&all[2], peer) && all[1].replaces(&all[0], peer));
    }

    #[test]
    fn a_connection_to_a_new_boot_replaces_any_other() {
        let (smaller, greater) = (Origin([1; 16]), Origin([2; 16]));
        let mark = |dialler, boot, answered| Mark { dialler, boot, dial: 1, answered };
        assert!(mark(smaller, 2, 9).replaces(&mark(smaller, 1, 9), smaller));
        // This includes a connection that the other node had dialed and would otherwise keep.
        assert!(mark(greater, 6, 1).replaces(&mark(smaller, 1, 5), greater));
        assert!(!mark(greater, 5, 1).replaces(&mark(smaller, 1, 5), greater));
    }
}
