use super::*;
use crate::{
    epoch::{EpochId, Epochs},
    ids::{Incarnation, Origin},
    record,
    time::Span,
};

const NOW: Timestamp = Timestamp(1_800_000_000_000_000_000);

fn after(seconds: i64) -> Timestamp {
    NOW.saturating_add(Span::from_secs(seconds))
}

fn journal() -> Timeline {
    let epochs = Epochs::default().begin(EpochId(7), Seq(0));
    Timeline { epochs, ..Timeline::new(Origin([1; 16]), Incarnation::first_of(0)) }
}

/// `reader` is forgotten when the journal has 500 records.
fn stone() -> Tombstone {
    Tombstone { positions: Vec::from_iter(Position::new(&journal(), Seq(500))), ..Tombstone::new("reader", NOW) }
}

fn covers(timeline: &Timeline, seq: u64, time: Timestamp) -> bool {
    Forgotten::from_iter([stone()]).in_record(Some(timeline), Seq(seq)).covers("reader", time)
}

fn pane(window: &str, start_s: i64) -> Pane {
    Pane {
        window: window.to_owned(),
        key: "reader".to_owned(),
        start: after(start_s),
        end: after(start_s + 60),
        revision: 0,
        open: false,
        metrics: Vec::new(),
        share: None,
        of: None,
        merged: false,
        version: Vec::new(),
        basis: Default::default(),
    }
}

#[test]
fn a_stored_event_is_covered_whatever_its_time() {
    assert!(covers(&journal(), 500, after(86_400)));
}

#[test]
fn a_later_event_is_covered_only_if_it_is_older() {
    assert!(covers(&journal(), 501, NOW));
    assert!(!covers(&journal(), 501, after(1)));
}

#[test]
fn a_position_does_not_cover_the_numbers_that_a_restored_node_uses_again() {
    let restored = Timeline { epochs: journal().epochs.begin(EpochId(8), Seq(300)), ..journal() };
    assert!(covers(&restored, 300, after(1)));
    assert!(!covers(&restored, 301, after(1)));
}

#[test]
fn a_position_holds_in_a_branch_and_after_a_repair_but_not_on_a_new_disk() {
    let branch = Timeline { incarnation: journal().trunk.branch(5), after: Seq(300), ..journal() };
    let with = |incarnation| Timeline { incarnation, trunk: incarnation, ..journal() };
    assert!(covers(&branch, 400, after(1)));
    assert!(covers(&with(Incarnation(2)), 400, after(1)));
    assert!(!covers(&with(Incarnation::first_of(1)), 400, after(1)));
}

#[test]
fn only_the_panes_that_may_have_erased_events_are_covered() {
    let mut stone = stone();
    stone.add_ahead([(after(600), after(600)), (after(630), after(630))]);
    let forgotten = Forgotten::from_iter([stone]);
    let is_covered = |start_s| forgotten.by_time().covers_pane(&pane("minutes", start_s));
    assert_eq!([0, 60, 540, 600, 660].map(is_covered), [true, false, false, true, false]);
}

#[test]
fn the_pane_of_a_group_with_the_same_name_is_not_covered() {
    let groups = Groups { windows: ["by-type".to_owned()].into(), ..Groups::default() };
    let forgotten = Forgotten::from_iter([Tombstone { groups, ..stone() }]);
    let timeline = journal();
    let coverage = forgotten.in_record(Some(&timeline), Seq(1));
    assert!(!coverage.covers_pane(&pane("by-type", 0)));
    assert!(coverage.covers_pane(&pane("by-device", 0)));
}

#[test]
fn tombstones_merge_in_any_order_and_keep_what_they_cover() {
    let again = Tombstone {
        positions: Vec::from_iter(Position::new(&journal(), Seq(900))),
        ..Tombstone::new("reader", after(-5))
    };
    let merged = Forgotten::from_iter([stone(), again.clone()]);
    assert_eq!(merged, Forgotten::from_iter([again, stone()]));
    let merged = merged.get("reader").unwrap();
    assert_eq!((merged.until, merged.last_record(&journal())), (NOW, Seq(900)));
}

#[test]
fn many_times_ahead_become_few_ranges_that_have_them_all() {
    let mut stone = stone();
    let times = Vec::from_iter((1..500).map(|step| after(step * step * 10)));
    stone.add_ahead(times.iter().map(|time| (*time, *time)));
    assert_eq!(stone.problem(), None);
    assert!(times.iter().all(|time| stone.ahead.iter().any(|(first, last)| first <= time && time <= last)));
}

#[test]
fn a_tombstone_with_only_a_time_has_the_bytes_of_version_0_5() {
    let bytes = b"\x82\xa6device\xa6reader\xa5until\x05";
    assert_eq!(record::encode(&Tombstone::new("reader", Timestamp(5))), bytes);
    assert_eq!(record::decode::<Tombstone>(bytes).unwrap(), Tombstone::new("reader", Timestamp(5)));
}
