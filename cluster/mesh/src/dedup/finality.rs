//! When events become final, and which peers a round waits for.
//!
//! Sinks and the archive get only final events. Normally events are final when they were compared with all peers. While
//! a peer is away they become final without it, *provisionally*, and are compared when it returns. If both nodes have
//! made an event final by then, one of them still excludes it: only sinks have it twice.
//!
//! Time is monotonic.

use std::collections::BTreeMap;

use millpond_core::{
    ids::{Origin, Seq},
    planted::{self, Bug},
    time::{Mono, Span},
};

use super::CHECKPOINT_HELD;

/// A node with a majority waits this long for a peer.
const SILENCE: Span = Span::from_secs(10);
/// A linked peer that keeps failing rounds is left out of them for this long.
const REST: Span = Span::from_secs(5);

/// How far the events of this node's journal have come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Finality {
    /// They are final up to this record.
    pub settled: Seq,
    /// They were compared up to this record: with all peers, or with the one in question.
    pub compared: Seq,
}

/// The claim of a node to an event that another one has too. The greater one keeps it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Title {
    pub standing: Standing,
    /// How many times the device had moved when the node accepted the event.
    pub moves: u64,
    pub origin: Origin,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    Open,
    Provisional,
    Compared,
}

impl Finality {
    /// All events up to a record were compared.
    pub fn through(record: Seq) -> Finality {
        Finality { settled: record, compared: record }
    }

    pub fn of(self, record: Seq) -> Standing {
        Standing::reported(record <= self.settled.max(self.compared), record > self.compared)
    }
}

impl Standing {
    /// From the fields of a [`Double`](crate::wire::Double).
    pub fn reported(settled: bool, provisional: bool) -> Standing {
        match (settled, provisional) {
            (false, _) => Standing::Open,
            (true, true) => Standing::Provisional,
            (true, false) => Standing::Compared,
        }
    }
}

impl Title {
    /// Whether this node excludes its event. One that it has compared stays, because the peer may rely on that.
    pub fn yields_to(self, other: Title) -> bool {
        self.standing != Standing::Compared && other > self
    }
}

/// Which peers take part in rounds.
#[derive(Debug)]
pub(super) struct Attendance {
    /// A node without a majority waits this long for its peers.
    alone_after: Span,
    peers: BTreeMap<Origin, Attendee>,
    majority_since: Option<Mono>,
    /// Since when no round could begin, or none was answered.
    waits_since: Option<Mono>,
    /// The same before the present round. That wait continues if the round fails.
    waited_since: Option<Mono>,
}

#[derive(Debug, Default)]
struct Attendee {
    compared: Seq,
    /// Since when it has had no link, or has failed rounds.
    away_since: Option<Mono>,
    rests_until: Mono,
}

/// Who takes part in a round.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Attending {
    pub present: Vec<Origin>,
    /// Every other peer is among `long_absent`.
    pub is_complete: bool,
    /// The comparison with these is [overdue](super::overdue), and keeps no checkpoint any more.
    pub long_absent: Vec<Origin>,
}

impl Attendance {
    pub fn new(alone_after: Span) -> Attendance {
        Attendance { alone_after, peers: BTreeMap::new(), majority_since: None, waits_since: None, waited_since: None }
    }

    /// `known` are all peers, and whether each is linked. `None` while a round must wait.
    pub fn call(&mut self, now: Mono, known: &[(Origin, bool)]) -> Option<Attending> {
        let (mut present, mut shortest) = (Vec::new(), None::<Span>);
        let mut long_absent = Vec::new();
        for (origin, is_linked) in known {
            let peer = self.peers.entry(*origin).or_default();
            if *is_linked && now >= peer.rests_until {
                present.push(*origin);
                continue;
            }
            let away = now.since(*peer.away_since.get_or_insert(now));
            if away < CHECKPOINT_HELD {
                shortest = Some(shortest.map_or(away, |other| other.min(away)));
            } else {
                long_absent.push(*origin);
            }
        }
        // A node that has just returned gives its other links time to come up.
        let is_majority = 2 * (present.len() + 1) > known.len() + 1;
        self.majority_since = is_majority.then(|| self.majority_since.unwrap_or(now));
        let has_majority = self.majority_since.is_some_and(|since| now.since(since) >= SILENCE);
        let patience = if has_majority { SILENCE.min(self.alone_after) } else { self.alone_after };
        // Peers that leave one after the other must not make it wait on and on.
        let has_waited = has_majority && self.waits_since.is_some_and(|since| now.since(since) >= patience);
        let waits = shortest.is_some_and(|away| away < patience && !has_waited || planted::is(Bug::WaitForAbsentNodes));
        self.waited_since = self.waits_since;
        self.waits_since = waits.then(|| self.waits_since.unwrap_or(now));
        (!waits).then_some(Attending { present, is_complete: shortest.is_none(), long_absent })
    }

    /// The events up to `through` need no further comparison with these peers.
    pub fn attended(&mut self, peers: &[Origin], through: Seq) {
        for origin in peers {
            let peer = self.peers.entry(*origin).or_default();
            (peer.compared, peer.away_since) = (peer.compared.max(through), None);
        }
    }

    /// A peer did not respond in the round that began at `begun`.
    pub fn failed(&mut self, now: Mono, origin: Origin, begun: Mono) {
        self.waits_since = self.waited_since.or(Some(begun));
        let is_long = |since: Option<Mono>| since.is_some_and(|since| now.since(since) >= SILENCE);
        let has_waited = is_long(self.waits_since) && is_long(self.majority_since);
        let peer = self.peers.entry(origin).or_default();
        if now.since(*peer.away_since.get_or_insert(begun)) >= SILENCE || has_waited {
            peer.rests_until = now.after(REST);
        }
    }

    /// The finality with regard to one peer, given that with regard to all.
    pub fn with(&self, peer: Origin, all: Finality) -> Finality {
        let compared = self.peers.get(&peer).map(|peer| peer.compared).unwrap_or_default();
        Finality { compared: compared.max(all.compared), ..all }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const B: Origin = Origin([2; 16]);
    const C: Origin = Origin([3; 16]);

    fn at(seconds: i64) -> Mono {
        Mono(0).after(Span::from_secs(seconds))
    }

    fn without(present: &[Origin]) -> Option<Attending> {
        Some(Attending { present: present.to_vec(), is_complete: false, long_absent: Vec::new() })
    }

    #[test]
    fn a_majority_waits_ten_seconds_and_keeps_a_checkpoint_for_a_day() {
        let mut attendance = Attendance::new(Span::from_secs(300));
        assert!(attendance.call(at(0), &[(B, true), (C, true)]).is_some_and(|all| all.is_complete));
        let calls = [50, 59, 60, 86_449, 86_450].map(|second| attendance.call(at(second), &[(B, true), (C, false)]));
        let overdue = Some(Attending { present: vec![B], is_complete: true, long_absent: vec![C] });
        assert_eq!(calls, [None, None, without(&[B]), without(&[B]), overdue]);
    }

    #[test]
    fn a_second_peer_that_leaves_does_not_prolong_the_wait() {
        const D: Origin = Origin([4; 16]);
        const E: Origin = Origin([5; 16]);
        let mut attendance = Attendance::new(Span::from_secs(300));
        let mut call =
            |second, has_d, has_e| attendance.call(at(second), &[(B, true), (C, true), (D, has_d), (E, has_e)]);
        assert!(call(0, true, true).is_some());
        let calls = [call(50, false, true), call(55, false, false), call(60, false, false)];
        assert_eq!(calls, [None, None, without(&[B, C])]);
    }

    #[test]
    fn a_second_peer_that_falls_silent_costs_one_round() {
        const D: Origin = Origin([4; 16]);
        const E: Origin = Origin([5; 16]);
        let known = |has_d| [(B, true), (C, true), (D, has_d), (E, true)];
        let mut attendance = Attendance::new(Span::from_secs(300));
        attendance.call(at(0), &known(true));
        assert_eq!([50, 60].map(|second| attendance.call(at(second), &known(false))), [None, without(&[B, C, E])]);
        attendance.failed(at(65), E, at(60));
        assert_eq!(attendance.call(at(65), &known(false)), without(&[B, C]));
    }

    #[test]
    fn a_minority_waits_longer_and_so_does_a_node_that_returns() {
        let mut attendance = Attendance::new(Span::from_secs(300));
        assert_eq!([0, 299, 300].map(|second| attendance.call(at(second), &[(B, false)])), [None, None, without(&[])]);
        let mut attendance = Attendance::new(Span::from_secs(300));
        attendance.call(at(0), &[(B, false), (C, false)]);
        let calls = [60, 69, 70].map(|second| attendance.call(at(second), &[(B, true), (C, false)]));
        assert_eq!(calls, [None, None, without(&[B])]);
    }

    #[test]
    fn a_linked_peer_that_fails_rounds_is_left_out_and_tried_again() {
        let (mut attendance, all) = (Attendance::new(Span::from_secs(300)), [(B, true), (C, true)]);
        let is_complete =
            |attendance: &mut Attendance, second| attendance.call(at(second), &all).map(|all| all.is_complete);
        assert_eq!(is_complete(&mut attendance, 0), Some(true));
        attendance.failed(at(5), C, at(0));
        assert_eq!(is_complete(&mut attendance, 5), Some(true));
        attendance.failed(at(10), C, at(5));
        assert_eq!(
            [10, 14, 15].map(|second| is_complete(&mut attendance, second)),
            [Some(false), Some(false), Some(true)]
        );
    }

    #[test]
    fn exactly_one_node_keeps_an_event_unless_both_have_compared_it() {
        let standings = [Standing::Open, Standing::Provisional, Standing::Compared];
        for (here, there) in standings.into_iter().flat_map(|here| standings.map(|there| (here, there))) {
            let (a, b) =
                (Title { standing: here, moves: 1, origin: B }, Title { standing: there, moves: 2, origin: C });
            let expected = (there >= here && here != Standing::Compared, here > there);
            assert_eq!((a.yields_to(b), b.yields_to(a)), expected, "{here:?} {there:?}");
        }
        let finality = Finality { settled: Seq(9), compared: Seq(5) };
        assert_eq!([10, 9, 5].map(|record| finality.of(Seq(record))), standings);
    }
}
