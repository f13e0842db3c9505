//! Replicas with and without room, and journals of failed nodes.

use millpond_core::time::Timestamp;

use super::*;
use crate::replication::history::{Limit, Writer};

const DAY_MS: i64 = 86_400_000;
const TODAY_MS: i64 = 20_000 * DAY_MS;

/// A journal of 1,000 bytes whose retention of 30 days has deleted the events up to a record.
fn kept(deleted: u64) -> Kept {
    let limits = Some([Limit { max_bytes: 1000, max_age_ms: 30 * DAY_MS }; 4]);
    Kept { deleted: [0, 0, 0, deleted], limits, bytes: 1000, ..Kept::default() }
}

impl Bench {
    fn linked() -> Bench {
        let mut bench = Bench::new(1);
        (1..4).for_each(|peer| drop(bench.tell(Input::PeerUp(node(peer)))));
        bench
    }

    fn describes(&mut self, by: usize, of: usize, deleted: u64, has_room: bool) {
        let info = JournalInfo { kept: kept(deleted), ..JournalInfo::default() };
        self.tell(Input::Described {
            by: journal_id(by),
            all: vec![Described { journal_id: journal_id(of), info, has_room }],
        });
    }

    fn measure(&mut self, deleted: u64, rooms: &[(usize, u64)], today_ms: i64) {
        let room = |&(of, bytes_max): &(usize, u64)| (journal_id(of), Room { bytes_max, is_sealing: false });
        let rooms = rooms.iter().map(room).collect();
        let today = Timestamp::from_millis(today_ms);
        self.tell(Input::Measured { kept: kept(deleted), rooms, today });
    }
}

fn number_of(origin: Origin) -> usize {
    (0..4).find(|number| node(*number) == origin).expect("a node")
}

#[test]
fn events_that_a_holder_has_deleted_before_their_origin_lack_a_copy() {
    let mut bench = Bench::linked();
    let holder = bench.machine.holders(node(0))[0];
    bench.commit(100);
    bench.heard(number_of(holder), Held { floor: 60, ..held(journal_id(0), Track::Raw, &[(1, 100)]) });
    bench.measure(20, &[], TODAY_MS);
    assert_eq!(bench.machine.shortages(4), [Shortage { journal_id: journal_id(0), last: Seq(60), at: vec![holder] }]);
    bench.measure(60, &[], TODAY_MS);
    assert_eq!(bench.machine.shortages(4), []);
}

#[test]
fn a_holder_without_room_is_joined_by_the_next_node_that_has_some() {
    let mut bench = Bench::linked();
    let ranked = crate::placement::holders(node(0), &[1, 2, 3].map(node), 3);
    for (peer, has_room) in ranked.iter().zip([false, false, true]) {
        bench.describes(number_of(*peer), 0, 0, has_room);
    }
    assert_eq!(bench.machine.holders(node(0)), [ranked[0], ranked[2]]);
    bench.describes(number_of(ranked[0]), 0, 0, true);
    assert_eq!(bench.machine.holders(node(0)), [ranked[0]]);
}

#[test]
fn a_replica_that_gets_room_fetches_what_it_had_deleted() {
    let mut bench = Bench::new(3);
    let of = 1;
    bench.tell(Input::PeerUp(node(of)));
    bench.tell(Input::Persisted(run(journal_id(of), Track::Raw, 1, 100)));
    bench.tell(Input::Dropped { journal_id: journal_id(of), track: Track::Raw, floor: Seq(60) });
    bench.describes(of, of, 20, true);
    assert_eq!(bench.heard(of, held(journal_id(of), Track::Raw, &[(1, 100)])), []);
    bench.measure(0, &[(of, 500)], TODAY_MS);
    assert_eq!(bench.machine.reclaimable(journal_id(of)), None);
    bench.measure(0, &[(of, 2000)], TODAY_MS);
    assert_eq!(bench.machine.reclaimable(journal_id(of)), Some(Seq(20)));
    bench.tell(Input::Reclaimed { journal_id: journal_id(of), floor: Seq(20) });
    assert_eq!(fetches(&bench.later(100)), [run(journal_id(of), Track::Raw, 21, 60)]);
}

#[test]
fn the_loss_of_a_journal_is_remembered_for_as_long_as_it_kept_events() {
    let mut bench = Bench::linked();
    bench.describes(3, 3, 20, true);
    bench.machine.review_writers(Timestamp::from_millis(TODAY_MS), &[1, 2].map(node), |_| Writer::Ended);
    bench.heard(1, held(journal_id(3), Track::Raw, &[(1, 70)]));
    bench.measure(0, &[], TODAY_MS + 30 * DAY_MS);
    let info = bench.machine.info(journal_id(3)).expect("it is known");
    assert_eq!((info.acknowledged, info.unheard.clone()), (70, Some([node(2)].into())));
    bench.measure(0, &[], TODAY_MS + 31 * DAY_MS);
    let info = bench.machine.info(journal_id(3)).expect("it is known");
    assert!(info.kept.deleted_events() >= 70 && info.unheard.iter().flatten().count() == 0);
}
