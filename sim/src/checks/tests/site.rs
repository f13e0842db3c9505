//! Two nodes of a site: `d1` sends its first 99 readings to `edge` and the others to `west`, which has those of `d2` too.

use std::ops::ControlFlow;

use bytes::Bytes;
use millpond_actors::settings::Ack;
use millpond_core::{
    disk::BlockDevice,
    ids::{Origin, Seq},
    record::{self, Class, Hlc, Home, LeftOut, RecordKind, Track},
    time::{Span, Timestamp},
    window::Whose,
};
use millpond_store::{Append, Options, ReplicaCommit, ReplicaRun, ReplicaStore};
use serde_json::json;

use super::stage::{Memory, Stage, batch, pane, second};
use crate::{
    checks,
    evidence::{JournalId, ReplicaEvidence},
    excuse::Excuse,
    promise::Promise,
    scenario::{Fault, Injection, Range, Scenario},
    witness::{Sent, ShiftLook, TriedToken},
};

const SCENARIO: &str = r#"
name = "by_hand"
about = "Written down, not played."
duration = "200s"
settle = "100s"

[[node]]
name = "edge"
site = "mill"

[[node]]
name = "west"
site = "mill"

[[fleet]]
node = "edge"
others = ["west"]
devices = 2
"#;

const EDGE: usize = 0;
const WEST: usize = 1;

/// Changes a record on its way into a replica. `None` omits it.
pub type Edit = fn(u64, Append) -> Option<Append>;

pub struct Pair {
    pub edge: Stage,
    pub west: Stage,
}

impl Pair {
    pub fn honest() -> Pair {
        let mut edge = Stage::empty_of(Origin([1; 16]));
        let mut west = Stage::empty_of(Origin([2; 16]));
        home(&mut edge, "d1", 1, 1);
        edge.events(&batch("d1", 1..=99), 99);
        let first =
            std::iter::once(pane("d1", 0, 1..=9)).chain((1..9).map(|n| pane("d1", n * 10, n * 10..=n * 10 + 9)));
        let mut panes: Vec<_> = first.collect();
        // The pane stays open here, because the device moved to another node.
        panes.push(millpond_core::window::Pane { open: true, ..pane("d1", 90, 90..=99) });
        edge.panes(&panes);
        home(&mut west, "d2", 1, 1);
        west.events(&batch("d2", 1..=200), 200);
        home(&mut west, "d1", 2, 100);
        west.events(&batch("d1", 100..=200), 200);
        west.panes(&Stage::all_panes("d2"));
        west.panes(&Stage::all_panes("d1")[10..]);
        Pair { edge, west }
    }

    /// With correct replicas.
    pub fn stage(self) -> Stage {
        self.with_copies(|_, append| Some(append), |_, append| Some(append))
    }

    /// `of_edge` changes the replica that `west` has of the journal of `edge`.
    fn with_copies(mut self, of_edge: Edit, of_west: Edit) -> Stage {
        let (at_west, at_edge) = (copy(&mut self.edge, of_edge), copy(&mut self.west, of_west));
        self.edge.node().copies.push(at_edge);
        self.west.node().copies.push(at_west);
        let mut stage = self.edge;
        stage.evidence.scenario = Scenario::parse(SCENARIO).unwrap();
        let mut node = self.west.evidence.nodes.remove(0);
        node.name = "west".to_owned();
        stage.evidence.nodes.push(node);
        for node in &mut stage.evidence.nodes {
            node.config.site.ack = Some(Ack::Site);
        }
        stage
    }
}

fn home(stage: &mut Stage, device: &str, moves: u64, at: i64) {
    stage.append(RecordKind::Homes, 0, record::encode(&vec![Home { device: device.to_owned(), moves }]), at);
}

fn copy(stage: &mut Stage, edit: Edit) -> ReplicaEvidence {
    let (journal_id, records, last) = records(stage, edit);
    ReplicaEvidence { journal_id, replica: Ok(replica(journal_id, records, last)) }
}

/// The records of a journal, and its last sequence number.
pub fn records(stage: &mut Stage, edit: Edit) -> (JournalId, Vec<(Seq, Append)>, Seq) {
    let (journal_id, mut records) = (stage.node().journal_id, Vec::new());
    let reader = stage.node().reader().unwrap();
    for class in Class::ALL {
        let scan = reader.scan(class, Seq(0), |row| {
            let append = Append {
                kind: row.kind,
                hlc: row.hlc,
                rows: row.rows,
                min_time: row.min_time,
                max_time: row.max_time,
                devices: Vec::new(),
                payload: Bytes::copy_from_slice(row.payload),
            };
            records.extend(edit(row.seq.0, append).map(|append| (row.seq, append)));
            ControlFlow::Continue(())
        });
        scan.unwrap();
    }
    records.sort_by_key(|(seq, _)| *seq);
    let last = Seq(reader.stats().unwrap().next_seq.0 - 1);
    (journal_id, records, last)
}

/// A replica that covers everything up to `last`.
pub fn replica(journal_id: JournalId, records: Vec<(Seq, Append)>, last: Seq) -> ReplicaStore {
    replica_at(journal_id, records, last, 1)
}

/// The same, written at `now_ms`.
pub fn replica_at(journal_id: JournalId, records: Vec<(Seq, Append)>, last: Seq, now_ms: i64) -> ReplicaStore {
    let open = Box::new(|| Ok(Box::new(Memory::default()) as Box<dyn BlockDevice>));
    let (mut replica, _) = ReplicaStore::open(open, Options::default(), journal_id.0, journal_id.1).unwrap();
    let runs = Track::ALL.map(|track| ReplicaRun {
        track,
        first: Seq(1),
        last,
        age_ms: 0,
        records: records.iter().filter(|(_, record)| record.kind.class().track() == track).cloned().collect(),
    });
    replica.commit(&ReplicaCommit { runs: runs.to_vec(), now_ms, ..ReplicaCommit::default() }).unwrap();
    replica
}

/// The findings for a promise of the site. Other promises must have none.
#[track_caller]
pub fn said(stage: &mut Stage, promise: Promise) -> Vec<String> {
    stage.evidence.scenario.promises = vec![promise];
    let broken = checks::check(&stage.evidence).0.broken;
    let of_site = broken.into_iter().map(|broken| {
        assert_eq!((broken.promise, &*broken.node), (Some(promise), "mill"), "{}", broken.detail);
        broken.detail
    });
    of_site.collect()
}

#[track_caller]
pub fn check(said: &[String], expected: &str) {
    assert!(said.len() == 1 && said[0].contains(expected), "{said:?} does not say {expected:?}");
}

#[test]
fn an_honest_site_keeps_its_promises() {
    for &promise in Promise::ALL {
        assert_eq!(said(&mut Pair::honest().stage(), promise), [""; 0], "{promise:?}");
    }
    let (_, found) = checks::check(&Pair::honest().stage().evidence);
    assert_eq!((found.stored_again, found.stored), (0, 400));
}

#[test]
fn a_reading_may_be_in_any_journal_but_in_one_it_must_be() {
    let mut pair = Pair::honest();
    pair.west = Stage::empty_of(Origin([2; 16]));
    pair.west.events(&batch("d2", 1..=200), 200);
    pair.west.events(&batch("d1", 101..=200), 200);
    check(
        &said(&mut pair.stage(), Promise::NothingLost),
        "1 of 400 readings that the site acknowledged are nowhere in it",
    );
}

#[test]
fn what_was_acknowledged_for_the_site_is_in_its_copies() {
    let lacking: Edit = |_, append| (append.kind != RecordKind::Events).then_some(append);
    let mut stage = Pair::honest().with_copies(lacking, |_, append| Some(append));
    check(
        &said(&mut stage, Promise::NothingLost),
        "99 readings that were acknowledged for the site are not in as many",
    );
    stage.evidence.nodes[EDGE].config.site.ack = Some(Ack::Local);
    assert_eq!(said(&mut stage, Promise::NothingLost), [""; 0], "it promised less");
}

#[test]
fn a_journal_that_is_gone_stands_in_its_copies() {
    let wipe = Injection { at_ns: second(150).0, fault: wiped("edge"), operations: None };
    let mut stage = Pair::honest().stage();
    let another = Stage::empty_of(Origin([1; 16])).evidence.nodes.remove(0);
    stage.evidence.nodes[EDGE].journal = another.journal;
    stage.evidence.nodes[EDGE].journal_id.1.0 += 1 << 16;
    stage.evidence.injections.push(wipe);
    assert_eq!(said(&mut stage, Promise::NothingLost), [""; 0]);
    stage.evidence.nodes[WEST].copies.clear();
    check(&said(&mut stage, Promise::NothingLost), "99 of 400 readings");
    stage.evidence.nodes[EDGE].config.site.ack = Some(Ack::Local);
    check(&said(&mut stage, Promise::NothingLost), "99 of 400 readings");
    // The last 14 readings were acknowledged too late for a copy.
    stage.evidence.injections[0].at_ns = second(102).0;
    check(&said(&mut stage, Promise::NothingLost), "85 of 400 readings");
    let trials = checks::check(&stage.evidence).0.trials;
    assert_eq!(trials[&Promise::NothingLost].excused[&Excuse::NotCopiedYet]["wipe"], 14);
}

fn wiped(node: &str) -> Fault {
    Fault::Wipe {
        node: node.to_owned(),
        down: Range(Span::from_secs(1), Span::from_secs(1)),
        before: None,
        cuts_to: None,
    }
}

fn stored_again() -> Stage {
    stored_again_and([true, false])
}

/// Reading 99 is in both journals. The flags select which nodes exclude it.
fn stored_again_and([edge, west]: [bool; 2]) -> Stage {
    let mut pair = Pair::honest();
    pair.west.events(&batch("d1", 99..=99), 120);
    for (stage, leaves) in [(&mut pair.edge, edge), (&mut pair.west, west)] {
        let left = |record| LeftOut { record, device: "d1".to_owned(), seqs: vec![99], ..LeftOut::default() };
        let all: Vec<LeftOut> = (1..10).map(left).collect();
        if leaves {
            stage.append(RecordKind::LeftOut, 0, record::encode(&all), 121);
        }
    }
    pair.stage()
}

#[test]
fn a_reading_stands_in_one_journal() {
    check(&said(&mut stored_again(), Promise::NothingTwice), "1 readings are stored by two nodes");
}

#[test]
fn a_reading_that_stands_in_two_journals_counts_at_one_of_them() {
    let told = |leaves| said(&mut stored_again_and(leaves), Promise::NothingTwice).join("; ");
    assert!(told([false, false]).contains("1 readings are stored by two nodes and count at both"));
    assert!(told([true, true]).contains("1 readings are stored by two nodes and count at none"));
    for leaves in [[true, false], [false, true]] {
        assert!(!told(leaves).contains("count at"), "{leaves:?}");
    }
}

#[test]
fn a_reading_that_nobody_could_ask_for_may_be_there_twice() {
    let cut = |at: i64| Injection {
        at_ns: second(at).0,
        fault: Fault::Partition {
            node: "edge".to_owned(),
            whom: None,
            only: None,
            lasts: Range(Span::from_secs(10), Span::from_secs(10)),
        },
        operations: None,
    };
    let excused = |at: i64, acked: bool| {
        let mut stage = stored_again();
        stage.sent(0, 99).acked = if acked { second(101) } else { Sent::NEVER };
        // The replica at west is older than all that. Without it, no reachable node knew of the reading.
        stage.evidence.nodes[WEST].copies.clear();
        stage.evidence.injections.push(cut(at));
        let said = said(&mut stage, Promise::NothingTwice);
        let (_, found) = checks::check(&stage.evidence);
        (said.is_empty(), found.stored_again)
    };
    assert_eq!(excused(110, false), (true, 1));
    assert_eq!(excused(110, true), (true, 1), "a device may repeat what was acknowledged");
    assert_eq!(excused(20, false), (false, 0), "the node could be asked");
    assert_eq!(excused(20, true), (false, 0), "the node could be asked");
    let mut known = stored_again();
    known.sent(0, 99).acked = Sent::NEVER;
    known.evidence.injections.push(cut(110));
    check(&said(&mut known, Promise::NothingTwice), "the second one could have known");
}

#[test]
fn the_panes_of_the_site_are_those_of_all_its_readings() {
    let mut pair = Pair::honest();
    let mut wrong = pane("d1", 20, 20..=28);
    wrong.revision = 1;
    pair.edge.panes(&[wrong]);
    let mut stage = pair.stage();
    stage.evidence.scenario.promises = vec![Promise::PanesAgree];
    let broken = checks::check(&stage.evidence).0.broken;
    let of_site: Vec<_> = broken.iter().filter(|broken| broken.node == "mill").collect();
    assert!(of_site.len() == 1 && of_site[0].detail.contains("it counts 9 (+0), not 10 (+0)"), "{broken:?}");
}

#[test]
fn a_share_that_was_said_in_the_place_of_a_node_gives_way_to_its_own() {
    let mut pair = Pair::honest();
    let (origin, incarnation) = pair.edge.node().journal_id;
    let of = Some(Whose { origin, incarnation, through: Seq(1), epoch: None, has_branches: false });
    let adopted = millpond_core::window::Pane { revision: 7, open: true, of, ..pane("d1", 20, 20..=25) };
    pair.west.panes(&[adopted]);
    assert_eq!(said(&mut pair.stage(), Promise::PanesAgree), [""; 0]);
    let mut pair = Pair::honest();
    let further = millpond_core::window::Pane { open: true, of, ..pane("d1", 20, 20..=30) };
    pair.west.panes(std::slice::from_ref(&further));
    check(&said(&mut pair.stage(), Promise::PanesAgree), "it counts 11 (+0), not 10 (+0)");
    // The node that published it did not know of later exclusions.
    let mut pair = Pair::honest();
    pair.west.panes(&[further]);
    pair.edge.append(RecordKind::LeftOut, 0, record::encode(&Vec::<LeftOut>::new()), 131);
    assert!(!said(&mut pair.stage(), Promise::PanesAgree).join("; ").contains("it counts 11"));
}

#[test]
fn results_reach_every_node_and_events_those_that_were_asked() {
    let without: Edit = |seq, append| (seq != 1).then_some(append);
    let mut stage = Pair::honest().with_copies(without, |_, append| Some(append));
    let told = said(&mut stage, Promise::Converges);
    assert!(told[0].contains("1 results of other nodes did not arrive: at west, record 1 (state)"), "{told:?}");
    let without: Edit = |_, append| (append.kind != RecordKind::Events).then_some(append);
    let mut stage = Pair::honest().with_copies(without, |_, append| Some(append));
    check(
        &said(&mut stage, Promise::Converges),
        "1 records of events are on fewer other nodes than were asked for: record 2 of edge",
    );
}

#[test]
fn nodes_agree_on_homes_and_panes() {
    let without: Edit = |_, append| (append.kind != RecordKind::Homes).then_some(append);
    let mut stage = Pair::honest().with_copies(|_, append| Some(append), without);
    let told = said(&mut stage, Promise::Converges);
    assert!(told.iter().any(|what| what.contains("devices are at home at different nodes")), "{told:?}");
    let without: Edit = |_, append| (append.kind != RecordKind::Panes).then_some(append);
    let mut stage = Pair::honest().with_copies(without, |_, append| Some(append));
    let told = said(&mut stage, Promise::Converges);
    assert!(told.iter().any(|what| what.contains("panes are told differently by two nodes")), "{told:?}");
}

#[test]
fn a_node_that_is_down_has_not_converged() {
    let mut stage = Pair::honest().stage();
    stage.evidence.nodes[WEST].up = vec![(second(0), second(250))];
    check(&said(&mut stage, Promise::Converges), "only 1 were up for the last minute");
}

#[test]
fn a_copy_covers_what_it_has_and_what_there_is() {
    let mut stage = Pair::honest().with_copies(|seq, append| (seq != 2).then_some(append), |_, append| Some(append));
    check(
        &said(&mut stage, Promise::LedgerCloses),
        "1 records are not in copies that cover their numbers: at west, record 2",
    );
    let mut stage = Pair::honest().stage();
    let journal_id = stage.evidence.nodes[EDGE].journal_id;
    stage.evidence.nodes[WEST].copies[0].replica = Ok(replica(journal_id, Vec::new(), Seq(9)));
    let told = said(&mut stage, Promise::LedgerCloses);
    assert!(told[0].contains("copies cover numbers that their origins have not given"), "{told:?}");
    stage.evidence.nodes[WEST].copies[0].replica = Err("it is damaged".to_owned());
    check(&said(&mut stage, Promise::LedgerCloses), "1 copies cannot be read: at west");
}

#[test]
fn nobody_speaks_for_another() {
    let altered: Edit = |seq, append| Some(if seq == 2 { Append { hlc: Hlc(7), ..append } } else { append });
    let mut stage = Pair::honest().with_copies(altered, |_, append| Some(append));
    check(
        &said(&mut stage, Promise::NobodyImpersonates),
        "1 records in copies are not what their origins wrote: at west, record 2",
    );

    let mut stage = Pair::honest().stage();
    let journal_id = stage.evidence.nodes[EDGE].journal_id;
    let made_up = Append {
        kind: RecordKind::Homes,
        hlc: Hlc(7),
        rows: 0,
        min_time: Timestamp::MAX,
        max_time: Timestamp::MIN,
        devices: Vec::new(),
        payload: record::encode(&Vec::<Home>::new()).into(),
    };
    stage.evidence.nodes[WEST].copies[0].replica = Ok(replica(journal_id, vec![(Seq(9), made_up)], Seq(9)));
    check(&said(&mut stage, Promise::NobodyImpersonates), "1 records in copies were never written by their origins");

    let mut stage = Pair::honest().stage();
    let mut stranger = Stage::empty_of(Origin([3; 16]));
    stranger.events(&batch("d1", 1..=1), 1);
    stage.evidence.nodes[WEST].copies.push(copy(&mut stranger, |_, append| Some(append)));
    check(&said(&mut stage, Promise::NobodyImpersonates), "1 copies are of journals of nobody in the site");
}

#[test]
fn a_response_has_all_acknowledged_readings_or_says_so() {
    let said_of = |readings: &[(u64, u64)], warnings: &[&str]| {
        let mut stage = Pair::honest().stage();
        // Long after the start, when the site has no excuse.
        let (node, at) = (stage.evidence.nodes[0].name.clone(), crate::world::core::Instant(1 << 50));
        let (readings, warnings) = (readings.iter().copied().collect(), warnings.iter().map(|&text| text.into()));
        stage.evidence.witness.queries.push(crate::witness::Queried {
            counts: None,
            repeated: 0,
            node,
            device: 0,
            asked: at,
            answered: at,
            readings: Some(readings),
            warnings: warnings.collect(),
        });
        let found = said(&mut stage, Promise::NoSilentGaps);
        assert_eq!(said(&mut stage, Promise::LikeOneNode), found);
        found
    };
    assert_eq!(said_of(&[(1, 1000)], &[]), [""; 0]);
    check(&said_of(&[(1, 2), (4, 1000)], &[]), "1 responses lacked acknowledged readings");
    check(&said_of(&[(1, 1000)], &["events of south may be missing"]), "while the site had no fault");
}

#[test]
fn a_shift_is_stored_and_the_same_at_all_nodes() {
    let look = |node: &str, pieces: u32, is_stored: bool| {
        let period = json!({ "label": "early", "is_stored": is_stored, "revision": 0, "rows": [{ "pieces": pieces }] });
        let computed = vec![Some(json!({ "rows": [{ "pieces": 7 }] }))];
        ShiftLook {
            operator: "foreman".into(),
            node: node.into(),
            report: Ok(json!({ "periods": [period] })),
            computed,
        }
    };
    let found = |of_west: ShiftLook| {
        let mut stage = Pair::honest().stage();
        stage
            .evidence
            .scenario
            .operators
            .push(toml::from_str("name = 'foreman'\nnodes = ['edge']").expect("an operator"));
        stage.evidence.witness.shift_looks = vec![look("edge", 7, true), of_west];
        said(&mut stage, Promise::ShiftsAgree).join("\n")
    };
    assert_eq!(found(look("west", 7, true)), "");
    assert!(found(look("west", 7, false)).contains("not stored once"));
    let wrong = found(look("west", 8, true));
    assert!(wrong.contains("the figures of their events") && wrong.contains("differ between nodes"), "{wrong}");
}

#[test]
fn a_withdrawn_token_works_only_at_a_node_that_has_not_heard_of_that() {
    let found = |node: &str, accepted: &[bool]| {
        let mut stage = Pair::honest().stage();
        let witness = &mut stage.evidence.witness;
        witness.withdrawn.insert("old".into(), ("edge".into(), second(10)));
        for (at, is_accepted) in (11..).zip(accepted.iter().copied()) {
            let began = second(at);
            witness.tries.push(TriedToken {
                token: "old".into(),
                node: node.into(),
                began,
                is_accepted,
                is_last: false,
            });
        }
        said(&mut stage, Promise::WithdrawalWins).len()
    };
    assert_eq!(
        [found("west", &[false, true, true, false]), found("west", &[true, false, true]), found("edge", &[true])],
        [0, 1, 1]
    );
}
