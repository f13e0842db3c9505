//! Compares the events of two journals, and decides at which node an event counts that both have.

use std::collections::BTreeMap;

use millpond_core::{
    admission::{Known, is_slot},
    ids::{Origin, Seq},
    ranges::RangeSet,
    record::LeftOut,
    time::{Span, Timestamp},
};

use super::finality::{Finality, Standing, Title};
use crate::wire::{Claim, Claimed, Double};

/// Maximum difference between the times of one event at two nodes. Each node assigns its own time to an event without
/// one.
const APART: Span = Span::from_secs(3600);

/// When devices started to publish to this node: per device, the record and the device's number of moves.
pub type Arrivals = BTreeMap<String, Vec<(Seq, u64)>>;

/// How many times a device had moved when a record was written.
pub fn moves_at(arrivals: &[(Seq, u64)], record: Seq) -> u64 {
    let before = arrivals.partition_point(|(at, _)| *at < record);
    before.checked_sub(1).map_or(0, |index| arrivals[index].1)
}

/// An event in this node's journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnEvent {
    pub record: Seq,
    pub event: Claimed,
    /// How many times its device had moved when this node accepted it.
    pub moves: u64,
    /// Its time may be that of its receipt, so another node may have given it another one.
    pub may_have_time_of_receipt: bool,
}

/// Those of a peer's events that this node may also have, in the order of the request.
pub fn known_claims(known: &[Known], claims: &[Claim]) -> Vec<Claim> {
    let known: BTreeMap<&str, &Known> = known.iter().map(|known| (known.device.as_str(), known)).collect();
    let both = claims.iter().filter_map(|claim| {
        let known = known.get(claim.device.as_str())?;
        let before = known.previous.iter().flat_map(|(_, ranges)| ranges);
        let seen: RangeSet = known.seen.iter().chain(before).copied().collect();
        let claimed: RangeSet = claim.seqs.iter().copied().filter(|(first, last)| first <= last).collect();
        let seqs: Vec<_> = seen.intersection(&claimed).iter().collect();
        // The gate keeps no hashes of a device with `dedup = "never"`.
        let times = claim.times.filter(|_| !known.ring.is_empty());
        let times = times.map(|(first, last)| (first, last.min(Timestamp(known.last_time))));
        let times = times.filter(|(first, last)| first <= last);
        (!seqs.is_empty() || times.is_some()).then(|| Claim { device: claim.device.clone(), seqs, times })
    });
    both.collect()
}

/// The range of time, both ends inclusive, in which a journal can have the same events.
pub fn times_of(claimed: &[Claimed]) -> Option<(Timestamp, Timestamp)> {
    let times = claimed.iter().map(|event| event.time);
    Some((times.clone().min()?.saturating_sub(APART), times.max()?.saturating_add(APART)))
}

/// The claimed events of a device that are also among `own`, with what decides which node keeps them.
pub fn doubles(own: &[OwnEvent], claimed: &[Claimed], finality: Finality) -> Vec<Double> {
    let mut by_seq: BTreeMap<u64, Vec<&OwnEvent>> = BTreeMap::new();
    own.iter().for_each(|own| by_seq.entry(own.event.seq).or_default().push(own));
    let same = |claimed: &Claimed| {
        let own = by_seq.get(&claimed.seq)?.iter().find(|own| is_same(own, claimed))?;
        let standing = finality.of(own.record);
        let (settled, provisional) = (standing > Standing::Open, standing == Standing::Provisional);
        Some(Double { seq: claimed.seq, moves: own.moves, settled, provisional })
    };
    claimed.iter().filter_map(same).collect()
}

/// Compares content and time too, because a device that restarts its numbering reuses sequence numbers. The values may
/// differ when two nodes have polled a device in one time slot.
fn is_same(own: &OwnEvent, other: &Claimed) -> bool {
    let one = &own.event;
    let apart = one.time.since(other.time).0.unsigned_abs();
    let has_same_time = apart == 0 || own.may_have_time_of_receipt && apart <= APART.0.unsigned_abs();
    let has_same_values = one.values == other.values || apart == 0 && is_slot(one.time, one.seq);
    one.seq == other.seq && has_same_time && has_same_values
}

/// The events of a device to exclude, by record, according to the response of `other`.
pub fn excluded(
    (me, finality): (Origin, Finality),
    device: &str,
    own: &[OwnEvent],
    other: Origin,
    doubles: &[Double],
) -> Vec<LeftOut> {
    let title = |double: &Double| Title {
        standing: Standing::reported(double.settled, double.provisional),
        moves: double.moves,
        origin: other,
    };
    // Several replicas may have an event. The greatest title decides.
    let mut titles: Vec<(u64, Title)> = doubles.iter().map(|double| (double.seq, title(double))).collect();
    titles.sort_unstable();
    let titles: BTreeMap<u64, Title> = titles.into_iter().collect();
    let mut by_record: BTreeMap<Seq, Vec<u64>> = BTreeMap::new();
    for own in own {
        let here = Title { standing: finality.of(own.record), moves: own.moves, origin: me };
        if titles.get(&own.event.seq).is_some_and(|there| here.yields_to(*there)) {
            by_record.entry(own.record).or_default().push(own.event.seq);
        }
    }
    let left = |(record, seqs): (Seq, Vec<u64>)| LeftOut {
        record: record.0,
        device: device.to_owned(),
        seqs,
        ..LeftOut::default()
    };
    by_record.into_iter().map(left).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(seq: u64, values: u64) -> Claimed {
        Claimed { seq, time: Timestamp::from_millis(seq as i64), values }
    }

    fn own(record: u64, seq: u64, moves: u64) -> OwnEvent {
        OwnEvent { record: Seq(record), event: event(seq, 7), moves, may_have_time_of_receipt: true }
    }

    #[test]
    fn an_event_counts_at_the_node_to_which_its_device_moved_last() {
        let (a, b) = (Origin([1; 16]), Origin([2; 16]));
        let (at_a, at_b) = ([own(4, 10, 1), own(5, 11, 1)], [own(9, 11, 2), own(9, 12, 2)]);
        let claimed = |all: &[OwnEvent]| all.iter().map(|own| own.event).collect::<Vec<_>>();
        let of_b = doubles(&at_b, &claimed(&at_a), Finality::through(Seq(0)));
        let of_a = doubles(&at_a, &claimed(&at_b), Finality::through(Seq(0)));
        let left = [LeftOut { record: 5, device: "d".into(), seqs: vec![11], ..LeftOut::default() }];
        assert_eq!(excluded((a, Finality::default()), "d", &at_a, b, &of_b), left);
        assert_eq!(excluded((b, Finality::default()), "d", &at_b, a, &of_a), [], "one node keeps the event");
        // Events that are final at one node stay there.
        let of_a = doubles(&at_a, &claimed(&at_b), Finality::through(Seq(5)));
        assert_eq!(excluded((b, Finality::default()), "d", &at_b, a, &of_a).len(), 1);
    }

    #[test]
    fn of_two_nodes_that_made_an_event_final_without_each_other_one_excludes_it() {
        let (a, b, provisional) = (Origin([1; 16]), Origin([2; 16]), Finality { settled: Seq(9), compared: Seq(0) });
        let (at_a, at_b) = ([own(5, 11, 1)], [own(9, 11, 2)]);
        let (of_a, of_b) =
            (doubles(&at_a, &[at_b[0].event], provisional), doubles(&at_b, &[at_a[0].event], provisional));
        assert_eq!(excluded((a, provisional), "d", &at_a, b, &of_b).len(), 1);
        assert_eq!(excluded((b, provisional), "d", &at_b, a, &of_a), []);
    }

    #[test]
    fn a_number_that_is_used_again_is_another_event() {
        let at = |millis, event| Claimed { time: Timestamp::from_millis(millis), ..event };
        let claimed = [at(500, event(10, 8)), at(86_400_000, event(11, 7))];
        assert_eq!(doubles(&[own(4, 10, 1), own(4, 11, 1)], &claimed, Finality::through(Seq(0))), []);
    }

    #[test]
    fn a_number_and_its_values_are_one_event_only_with_the_same_time_of_the_device() {
        let later = Claimed { time: Timestamp::from_millis(500), ..event(10, 7) };
        let of_device = OwnEvent { may_have_time_of_receipt: false, ..own(4, 10, 1) };
        let count = |own: OwnEvent| doubles(&[own], &[later], Finality::through(Seq(0))).len();
        assert_eq!([count(own(4, 10, 1)), count(of_device)], [1, 0]);
    }

    #[test]
    fn two_readings_of_one_time_slot_are_one_event() {
        assert_eq!(doubles(&[own(4, 10, 1)], &[event(10, 8)], Finality::through(Seq(0))).len(), 1);
    }

    #[test]
    fn the_moves_of_an_event_are_those_of_the_last_arrival_before_it() {
        let arrivals = [(Seq(3), 1), (Seq(9), 3)];
        let moves = [1, 3, 4, 9, 10].map(|record| moves_at(&arrivals, Seq(record)));
        assert_eq!(moves, [0, 0, 1, 1, 3]);
    }

    #[test]
    fn numbers_from_before_a_device_restarted_its_numbering_are_known_too() {
        let claim =
            |device: &str, seqs: &[(u64, u64)]| Claim { device: device.to_owned(), seqs: seqs.to_vec(), times: None };
        let previous = Some((0, vec![(90, 99)]));
        let known = Known { device: "d".to_owned(), seen: vec![(1, 5)], previous, ..Known::default() };
        let claims = [claim("d", &[(4, 7), (99, 120), (9, 8)]), claim("d", &[(50, 60)]), claim("e", &[(1, 5)])];
        assert_eq!(known_claims(&[known], &claims), [claim("d", &[(4, 5), (99, 99)])]);
    }

    #[test]
    fn events_without_numbers_may_be_known_up_to_the_newest_time_of_their_device() {
        let claim =
            |from, to| Claim { device: "d".into(), seqs: vec![], times: Some((Timestamp(from), Timestamp(to))) };
        let known = Known { device: "d".into(), last_time: 50, ring: vec![7], ..Known::default() };
        let claims = [claim(40, 60), claim(51, 60)];
        assert_eq!(known_claims(std::slice::from_ref(&known), &claims), [claim(40, 50)]);
        assert_eq!(known_claims(&[Known { ring: Vec::new(), ..known }], &claims), []);
    }
}
