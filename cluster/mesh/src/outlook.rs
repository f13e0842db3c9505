//! Decides when a node may act on what it knows about its site.
//!
//! After a start or a stall, peers may have sent its notifications and delivered its commands, and its devices may have
//! moved. So it waits until they have sent it their rows. A node that reaches less than half of the site is probably the
//! one that is cut off. It waits longer before it takes the others, or its devices, for gone.
//!
//! Time is monotonic.

use std::collections::BTreeSet;

use millpond_core::{
    ids::Origin,
    time::{Mono, Span},
};

/// The longest wait for the rows of peers.
const CATCH_UP: Span = Span::from_secs(10);
/// After a stall or a partition, links and the homes of devices need this long.
const SETTLE: Span = Span::from_secs(3);
/// After this time, a node that is outnumbered acts as if its peers were down.
const OUTNUMBERED_MAX: Span = Span::from_secs(300);
/// A node that stalls again within this time is merely slow.
const STALLS_APART: Span = Span::from_secs(60);

/// The other members, as the node sees them now.
#[derive(Clone, Debug, Default)]
pub struct Peers {
    pub members: usize,
    /// Those that are not down.
    pub live: usize,
    /// Those with a link that share rows.
    pub sharing: Vec<Origin>,
    /// Each has a link, or has had the time for it.
    pub have_met: bool,
}

#[derive(Debug)]
pub struct Outlook {
    ticked: Mono,
    stalled: Option<Mono>,
    /// The node is current between these times, as soon as its peers have sent their rows.
    catching_up: Option<(Mono, Mono)>,
    caught_up: BTreeSet<Origin>,
    /// The first and the last time at which the node was outnumbered.
    outnumbered: Option<(Mono, Mono)>,
}

impl Outlook {
    pub fn new(now: Mono) -> Outlook {
        let catching_up = Some((now, now.after(CATCH_UP)));
        Outlook { ticked: now, stalled: None, catching_up, caught_up: BTreeSet::new(), outnumbered: None }
    }

    /// A peer has found that this node has all its rows.
    pub fn caught_up(&mut self, peer: Origin) {
        self.caught_up.insert(peer);
    }

    /// Returns whether the node is current, and whether it is outnumbered. A gap of `stall` between calls is a stall.
    pub fn review(&mut self, now: Mono, stall: Span, peers: &Peers) -> (bool, bool) {
        let has_stalled = now.since(std::mem::replace(&mut self.ticked, now)) > stall && peers.members > 0;
        if has_stalled && self.stalled.replace(now).is_none_or(|before| now.since(before) >= STALLS_APART) {
            self.catching_up = Some((now.after(SETTLE), now.after(CATCH_UP)));
            self.caught_up.clear();
        }
        let has_all = peers.have_met && peers.sharing.iter().all(|peer| self.caught_up.contains(peer));
        self.catching_up.take_if(|(earliest, latest)| now >= *latest || has_all && now >= *earliest);
        if 2 * (peers.live + 1) < peers.members + 1 {
            self.outnumbered = Some((self.outnumbered.map_or(now, |(first, _)| first), now));
        }
        self.outnumbered.take_if(|(_, last)| now.since(*last) >= SETTLE);
        let has_waited = |(first, last): (Mono, Mono)| last == now && now.since(first) >= OUTNUMBERED_MAX;
        (self.catching_up.is_none(), self.outnumbered.is_some_and(|times| !has_waited(times)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: Origin = Origin([1; 16]);

    /// Reviews each second, and returns the last result.
    fn run(outlook: &mut Outlook, seconds: std::ops::RangeInclusive<u64>, members: usize, live: usize) -> (bool, bool) {
        let peers = Peers { members, live, sharing: vec![PEER; live.min(1)], have_met: true };
        let results = seconds.map(|second| outlook.review(Mono(second * 1_000_000_000), Span::from_secs(2), &peers));
        results.fold((false, false), |_, result| result)
    }

    #[test]
    fn a_node_waits_for_the_rows_of_its_peers_after_a_start_and_after_a_stall() {
        let outlook = &mut Outlook::new(Mono(0));
        assert_eq!(run(outlook, 0..=2, 2, 2), (false, false));
        outlook.caught_up(PEER);
        assert_eq!(run(outlook, 3..=3, 2, 2), (true, false));
        assert_eq!(run(outlook, 30..=39, 2, 2), (false, false));
        assert_eq!(run(outlook, 40..=40, 2, 2), (true, false), "not for ever");
        assert_eq!(run(outlook, 45..=45, 2, 2), (true, false), "and not again and again");
    }

    #[test]
    fn less_than_half_of_a_site_waits_five_minutes() {
        assert_eq!(run(&mut Outlook::new(Mono(0)), 0..=1, 1, 0), (true, false), "one of two");
        let outlook = &mut Outlook::new(Mono(0));
        assert_eq!(run(outlook, 0..=299, 2, 0), (true, true));
        assert_eq!(run(outlook, 300..=300, 2, 0), (true, false));
        assert_eq!(run(outlook, 301..=302, 2, 1), (true, true), "it learns where its devices are");
        assert_eq!(run(outlook, 303..=303, 2, 1), (true, false));
    }
}
