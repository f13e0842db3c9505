//! One round of deduplication: which events of this node's journal to compare with which peers, in which order.
//!
//! ```text
//! devices that are shared ─▶ their numbers and times here ─▶ Known: which of them may each peer have?
//!                                                                              │
//! events to exclude ◀─ Doubles, Equal: which of them are in its journal? ◀─ the events here
//! ```
//!
//! The caller reads the journal and sends the requests. If a peer does not respond, it drops the round: a later one
//! begins with the same records.
//!
//! A journal whose node does not take part is compared through its replicas, as the peer [`REPLICAS`]. They do not show
//! what is final, so this node excludes an event only if its device moved there later. The other node never excludes
//! such an event in favor of one that is not final.

use std::collections::{BTreeMap, VecDeque};

use millpond_core::{ids::Origin, ranges::RangeSet, record::LeftOut, time::Timestamp};

use super::{
    Shared,
    events::{OwnEvent, excluded},
    finality::Finality,
    timed::{self, Groups},
};
use crate::wire::{Claim, Reply, Request};

/// Maximum number of claims, and of events, in a request.
const CLAIMS_MAX: usize = 5_000;
const EVENTS_MAX: usize = 10_000;

/// Stands for the replicas of all absent journals. As the lowest origin, it loses every tie.
pub const REPLICAS: Origin = Origin([0; 16]);

/// Joins the responses for several replicas. A node of an earlier version has none to add.
pub fn joined(one: Reply, other: Reply) -> Reply {
    match (one, other) {
        (Reply::Known(one), Reply::Known(other)) => Reply::Known([one, other].concat()),
        (Reply::Doubles(one), Reply::Doubles(other)) => Reply::Doubles([one, other].concat()),
        (Reply::Equal(one), Reply::Equal(other)) => Reply::Equal([one, other].concat()),
        (one, _) => one,
    }
}

/// A set of events of a device.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Extent {
    pub seqs: RangeSet,
    /// The first and the last time of those without a sequence number.
    pub times: Option<(Timestamp, Timestamp)>,
}

impl Extent {
    pub fn add_time(&mut self, time: Timestamp) {
        self.times = Some(self.times.map_or((time, time), |(first, last)| (first.min(time), last.max(time))));
    }

    fn merge(&mut self, other: &Extent) {
        self.seqs.merge(&other.seqs);
        other.times.into_iter().flat_map(<[_; 2]>::from).for_each(|time| self.add_time(time));
    }

    pub fn has_time(&self, time: Timestamp) -> bool {
        self.times.is_some_and(|(first, last)| (first..=last).contains(&time))
    }
}

/// Events of a device in this node's journal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Own {
    /// Without those that are excluded.
    pub numbered: Vec<OwnEvent>,
    pub timed: Groups,
}

/// What to do next.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Read the extent of the events of these devices. Then call [`Round::numbers`].
    ReadNumbers(Shared),
    /// Send a request. Then call [`Round::answered`].
    Ask { peer: Origin, request: Request },
    /// Read these events, by device. Then call [`Round::events`].
    ReadEvents(BTreeMap<String, Extent>),
    /// The events of the round's records that count at other nodes.
    Done(Vec<LeftOut>),
}

/// A request that was not answered yet.
#[derive(Debug)]
enum Query {
    Known(Vec<Claim>),
    Doubles { device: String, own: Vec<OwnEvent> },
    Equal { device: String, own: Groups },
}

#[derive(Debug)]
pub struct Round {
    me: Origin,
    peers: BTreeMap<Origin, Finality>,
    shared: Shared,
    next: Option<Step>,
    /// The first one waits for its response.
    queries: VecDeque<(Origin, Query)>,
    /// The events that each peer may also have, by device.
    known: BTreeMap<Origin, BTreeMap<String, Extent>>,
    excluded: Vec<LeftOut>,
}

impl Round {
    /// `shared` are the devices that have published here and to other nodes. Only `peers` take part in the round,
    /// each with how far this node's events have come with regard to it.
    pub fn new(me: Origin, peers: BTreeMap<Origin, Finality>, mut shared: Shared) -> Round {
        shared.retain(|_, at| {
            at.retain(|peer| peers.contains_key(peer));
            !at.is_empty()
        });
        let next = if shared.is_empty() { Step::Done(Vec::new()) } else { Step::ReadNumbers(shared.clone()) };
        Round {
            me,
            peers,
            shared,
            next: Some(next),
            queries: VecDeque::new(),
            known: BTreeMap::new(),
            excluded: Vec::new(),
        }
    }

    pub fn step(&mut self) -> Step {
        if let Some(step) = self.next.take() {
            return step;
        }
        let Some((peer, query)) = self.queries.front() else {
            return Step::Done(std::mem::take(&mut self.excluded));
        };
        let request = match query {
            Query::Known(claims) => Request::Known { claims: claims.clone() },
            Query::Doubles { device, own } => {
                Request::Doubles { device: device.clone(), events: own.iter().map(|own| own.event).collect() }
            }
            Query::Equal { device, own } => {
                Request::Equal { device: device.clone(), events: own.keys().copied().collect() }
            }
        };
        Step::Ask { peer: *peer, request }
    }

    /// The extent of the devices' events here.
    pub fn numbers(&mut self, numbers: &BTreeMap<String, Extent>) {
        let mut claims: BTreeMap<Origin, Vec<Claim>> = BTreeMap::new();
        for (device, Extent { seqs, times }) in numbers {
            for peer in self.shared.get(device).into_iter().flatten() {
                let claim = Claim { device: device.clone(), seqs: seqs.iter().collect(), times: *times };
                claims.entry(*peer).or_default().push(claim);
            }
        }
        for (peer, claims) in claims {
            let queries = claims.chunks(CLAIMS_MAX).map(|claims| (peer, Query::Known(claims.to_vec())));
            self.queries.extend(queries);
        }
    }

    /// The response to the last request. Returns `None` when it is not one.
    pub fn answered(&mut self, reply: Reply) -> Option<()> {
        let (peer, query) = self.queries.pop_front()?;
        let me = (self.me, *self.peers.get(&peer)?);
        match (query, reply) {
            (Query::Known(_), Reply::Known(both)) => {
                let known = self.known.entry(peer).or_default();
                for Claim { device, seqs, times } in both {
                    known.entry(device).or_default().merge(&Extent { seqs: seqs.into_iter().collect(), times });
                }
                if self.queries.is_empty() {
                    self.next = self.read_events();
                }
            }
            (Query::Doubles { device, own }, Reply::Doubles(doubles)) => {
                self.excluded.extend(excluded(me, &device, &own, peer, &doubles));
            }
            (Query::Equal { device, own }, Reply::Equal(equal)) => {
                self.excluded.extend(timed::excluded(me, &device, &own, peer, &equal));
            }
            _ => return None,
        }
        Some(())
    }

    fn read_events(&self) -> Option<Step> {
        let mut wanted: BTreeMap<String, Extent> = BTreeMap::new();
        for (device, known) in self.known.values().flatten() {
            wanted.entry(device.clone()).or_default().merge(known);
        }
        (!wanted.is_empty()).then_some(Step::ReadEvents(wanted))
    }

    /// The events that peers may have too.
    pub fn events(&mut self, events: &BTreeMap<String, Own>) {
        for (peer, known) in &self.known {
            for (device, own) in events {
                let Some(known) = known.get(device) else { continue };
                let numbered = own.numbered.iter().copied().filter(|own| known.seqs.contains(own.event.seq));
                for own in numbered.collect::<Vec<_>>().chunks(EVENTS_MAX) {
                    self.queries.push_back((*peer, Query::Doubles { device: device.clone(), own: own.to_vec() }));
                }
                let timed = own.timed.iter().filter(|(event, _)| known.has_time(event.time));
                for own in timed.collect::<Vec<_>>().chunks(EVENTS_MAX) {
                    let own = own.iter().map(|(event, group)| (**event, (*group).clone())).collect();
                    self.queries.push_back((*peer, Query::Equal { device: device.clone(), own }));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::ids::Seq;

    use super::*;
    use crate::{
        dedup::timed::OwnTimed,
        wire::{Claimed, Double, Equal, Timed},
    };

    const ME: Origin = Origin([1; 16]);
    const PEER: Origin = Origin([2; 16]);

    fn peers() -> BTreeMap<Origin, Finality> {
        [(PEER, Finality::default())].into()
    }

    fn shared() -> Shared {
        [("press".to_owned(), [PEER].into())].into()
    }

    fn own(record: u64, seq: u64) -> OwnEvent {
        let event = Claimed { seq, time: Timestamp(0), values: 7 };
        OwnEvent { record: Seq(record), event, moves: 1, may_have_time_of_receipt: true }
    }

    fn claim(first: u64, last: u64) -> Claim {
        Claim { device: "press".to_owned(), seqs: vec![(first, last)], times: None }
    }

    fn numbers(first: u64, last: u64) -> BTreeMap<String, Extent> {
        [("press".to_owned(), Extent { seqs: [(first, last)].into_iter().collect(), times: None })].into()
    }

    #[test]
    fn events_without_numbers_are_compared_only_with_a_peer_that_reports_times() {
        let (times, event) = (Some((Timestamp(5), Timestamp(5))), Timed { time: Timestamp(5), content: 7 });
        let extent: BTreeMap<_, _> = [("press".to_owned(), Extent { times, ..Extent::default() })].into();
        let after = |known: Vec<Claim>| {
            let mut round = Round::new(ME, peers(), shared());
            round.step();
            round.numbers(&extent);
            round.answered(Reply::Known(known));
            round
        };
        assert_eq!(after(Vec::new()).step(), Step::Done(Vec::new()));
        let mut round = after(vec![Claim { device: "press".to_owned(), seqs: Vec::new(), times }]);
        assert_eq!(round.step(), Step::ReadEvents(extent.clone()));
        let own = OwnTimed { record: Seq(4), event, position: Some(1), moves: 1, is_excluded: false };
        round.events(&[("press".to_owned(), Own { timed: [(event, vec![own])].into(), ..Own::default() })].into());
        let request = Request::Equal { device: "press".to_owned(), events: vec![event] };
        assert_eq!(round.step(), Step::Ask { peer: PEER, request });
        round.answered(Reply::Equal(vec![Equal {
            event,
            stored: 1,
            excluded: 0,
            moves: 2,
            settled: false,
            provisional: false,
        }]));
        let times = vec![(event.time, Some(1))];
        let excluded = LeftOut { record: 4, device: "press".to_owned(), seqs: Vec::new(), times, in_ended: None };
        assert_eq!(round.step(), Step::Done(vec![excluded]));
    }

    #[test]
    fn only_events_that_a_peer_may_have_are_read_and_compared() {
        let mut round = Round::new(ME, peers(), shared());
        assert_eq!(round.step(), Step::ReadNumbers(shared()));
        round.numbers(&numbers(1, 9));
        assert_eq!(round.step(), Step::Ask { peer: PEER, request: Request::Known { claims: vec![claim(1, 9)] } });
        assert_eq!(round.answered(Reply::Known(vec![claim(8, 9)])), Some(()));
        assert_eq!(round.step(), Step::ReadEvents(numbers(8, 9)));
        round.events(&[("press".to_owned(), Own { numbered: vec![own(4, 8), own(5, 9)], ..Own::default() })].into());
        let events = vec![own(4, 8).event, own(5, 9).event];
        let request = Request::Doubles { device: "press".to_owned(), events };
        assert_eq!(round.step(), Step::Ask { peer: PEER, request });
        let double = Double { seq: 9, moves: 2, settled: false, provisional: false };
        assert_eq!(round.answered(Reply::Doubles(vec![double])), Some(()));
        let excluded = LeftOut { record: 5, device: "press".to_owned(), seqs: vec![9], ..LeftOut::default() };
        assert_eq!(round.step(), Step::Done(vec![excluded]));
    }

    #[test]
    fn a_round_ends_early_when_nothing_is_shared_or_known() {
        assert_eq!(Round::new(ME, BTreeMap::new(), shared()).step(), Step::Done(Vec::new()), "no peer takes part");
        let mut round = Round::new(ME, peers(), shared());
        round.step();
        round.numbers(&BTreeMap::new());
        assert_eq!(round.step(), Step::Done(Vec::new()), "no events since the last round");
        let mut round = Round::new(ME, peers(), shared());
        round.step();
        round.numbers(&numbers(1, 9));
        round.step();
        assert_eq!(round.answered(Reply::Known(Vec::new())), Some(()));
        assert_eq!(round.step(), Step::Done(Vec::new()));
    }

    #[test]
    fn a_response_to_another_request_ends_the_round() {
        let mut round = Round::new(ME, peers(), shared());
        assert_eq!(round.answered(Reply::Known(Vec::new())), None);
        round.step();
        round.numbers(&numbers(1, 9));
        assert_eq!(round.answered(Reply::Unknown), None);
    }
}
