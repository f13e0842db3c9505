//! The addresses at which a node looks for its site: those of the configured seeds, and those discovered on the local
//! network.

use core::net::SocketAddr;
use std::collections::BTreeSet;

use millpond_core::time::{Mono, Span};

/// Discovery has no limit of its own. At this number the list starts over, because active nodes announce themselves
/// again.
const DISCOVERED_MAX: usize = 256;
/// Names are resolved again this long after a failure, for example because the network came up after the node.
const AFTER_FAILURE: Span = Span::from_secs(10);
/// The same while there is no connection to any node: the names may have other addresses by now.
const WHILE_ALONE: Span = Span::from_secs(60);

#[derive(Debug, Default)]
pub struct Seeds {
    configured: BTreeSet<SocketAddr>,
    discovered: BTreeSet<SocketAddr>,
    /// The last attempt to resolve the names.
    tried_at: Mono,
    failed: bool,
}

impl Seeds {
    pub fn all(&self) -> impl Iterator<Item = SocketAddr> {
        self.configured.union(&self.discovered).copied()
    }

    pub fn try_at(&mut self, now: Mono) {
        self.tried_at = now;
    }

    /// The configured names have these addresses now. When some names `failed`, earlier addresses stay.
    pub fn resolved(&mut self, addrs: Vec<SocketAddr>, failed: bool) {
        if !failed {
            self.configured.clear();
        }
        self.configured.extend(addrs);
        self.failed = failed;
    }

    pub fn discovered(&mut self, addrs: Vec<SocketAddr>) {
        if self.discovered.len() + addrs.len() > DISCOVERED_MAX {
            self.discovered.clear();
        }
        self.discovered.extend(addrs.into_iter().take(DISCOVERED_MAX));
    }

    /// Whether the names are to be resolved again. `alone`: there is no connection to another node.
    pub fn are_due(&self, now: Mono, alone: bool) -> bool {
        let since = now.since(self.tried_at);
        (self.failed && since >= AFTER_FAILURE) || (alone && since >= WHILE_ALONE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addr(port: u16) -> SocketAddr {
        ([127, 0, 0, 1], port).into()
    }

    fn all(seeds: &Seeds) -> Vec<u16> {
        seeds.all().map(|addr| addr.port()).collect()
    }

    #[test]
    fn names_follow_their_addresses() {
        let mut seeds = Seeds::default();
        seeds.resolved(vec![addr(1), addr(2)], false);
        seeds.resolved(vec![addr(3)], true);
        assert_eq!(all(&seeds), [1, 2, 3], "a name that could not be resolved keeps its address");
        seeds.resolved(vec![addr(3)], false);
        assert_eq!(all(&seeds), [3]);
    }

    #[test]
    fn names_are_resolved_again_after_a_failure_and_while_alone() {
        let at = |seconds: i64| Mono(Span::from_secs(seconds).0 as u64);
        let mut seeds = Seeds::default();
        seeds.resolved(Vec::new(), true);
        assert!(!seeds.are_due(at(9), false) && seeds.are_due(at(10), false));
        seeds.resolved(vec![addr(1)], false);
        assert!(!seeds.are_due(at(59), true) && seeds.are_due(at(60), true) && !seeds.are_due(at(999), false));
    }

    #[test]
    fn discovery_never_stops() {
        let mut seeds = Seeds::default();
        (0..1000).for_each(|port| seeds.discovered(vec![addr(port)]));
        assert!(all(&seeds).contains(&999) && all(&seeds).len() <= DISCOVERED_MAX);
    }
}
