use super::*;
use crate::{
    limits::WINDOW_PARTS_MAX,
    time::Span,
    window::{
        Aggregate,
        testing::{Event, Rig, everything, line, ms, session, sliding, tumbling},
    },
};

fn late_by(ms: i64, spec: WindowSpec) -> WindowSpec {
    WindowSpec { lateness: Some(Span::from_millis(ms)), ..spec }
}

fn by(by: GroupBy, spec: WindowSpec) -> WindowSpec {
    WindowSpec { by, ..spec }
}

impl Panes {
    /// Number of ignored values: a group had more than [`WINDOW_PARTS_MAX`](crate::limits::WINDOW_PARTS_MAX) open
    /// slices, the oldest were closed, and these values arrived later.
    pub fn left_out(&self) -> u64 {
        self.left_out
    }
}

#[test]
fn late_event_fires_the_pane_again() {
    let mut rig = Rig::new(late_by(20, tumbling(10)), 1);
    rig.push(&[(0, 1, 1.0)]);
    rig.push(&[(0, 15, 2.0)]);
    rig.push(&[(0, 2, 4.0), (0, 3, 8.0)]);
    rig.push(&[(0, 29, 16.0)]);
    rig.push(&[(0, 30, 32.0), (0, 4, 64.0)]);
    rig.push(&[(0, 5, 128.0)]);
    assert_eq!(
        rig.lines(),
        [
            "d0 0..10 n=1 sum=1 r0",
            "d0 0..10 n=3 sum=13 r1",
            "d0 10..20 n=1 sum=2 r0",
            // Compared with the watermark before its batch, which is 28.
            "d0 0..10 n=4 sum=77 r2",
            "d0 20..30 n=1 sum=16 r0",
        ]
    );
    assert_eq!(rig.late.len(), 1);
    assert_eq!((rig.late[0].time, rig.late[0].metrics.clone()), (ms(5), vec![("x".to_owned(), 128.0)]));
}

#[test]
fn a_late_event_counts_for_the_windows_that_are_still_open() {
    let mut rig = Rig::new(sliding(20, 10), 1);
    rig.push(&[(0, 5, 1.0)]);
    rig.push(&[(0, 15, 2.0)]);
    rig.push(&[(0, 6, 4.0)]);
    rig.push(&[(0, 40, 0.0)]);
    assert_eq!(rig.lines(), ["d0 -10..10 n=1 sum=1 r0", "d0 0..20 n=3 sum=7 r0", "d0 10..30 n=1 sum=2 r0"]);
    assert!(rig.late.is_empty());
}

#[test]
fn sessions_that_are_joined_are_retracted() {
    let mut rig = Rig::new(late_by(100, session(10)), 1);
    rig.push(&[(0, 0, 1.0)]);
    rig.push(&[(0, 18, 2.0)]);
    rig.push(&[(0, 40, 4.0)]);
    rig.push(&[(0, 9, 8.0)]);
    rig.push(&[(0, 9, 16.0)]);
    assert_eq!(
        rig.lines(),
        [
            "d0 0..10 n=1 sum=1 r0",
            "d0 18..28 n=1 sum=2 r0",
            "d0 18..28 retracted r1",
            "d0 0..10 retracted r1",
            "d0 0..28 n=3 sum=11 r2",
            "d0 0..28 n=4 sum=27 r3",
        ]
    );
    assert_eq!(rig.view().into_values().map(|pane| line(&pane)).collect::<Vec<_>>(), ["d0 0..28 n=4 sum=27 r3"]);
}

#[test]
fn an_idle_device_has_its_open_pane_said_and_loses_nothing() {
    let mut rig = Rig::new(tumbling(10), 1);
    rig.push_at(ms(1000), &[(0, 1, 1.0)]);
    rig.tick(ms(30_999));
    assert!(rig.fired.is_empty());
    rig.tick(ms(31_000));
    rig.tick(ms(90_000));
    rig.push_at(ms(100_000), &[(0, 2, 2.0)]);
    rig.push_at(ms(100_001), &[(0, 12, 4.0)]);
    assert_eq!(rig.lines(), ["d0 0..10 n=1 sum=1 r0 open", "d0 0..10 n=2 sum=3 r1"]);
    assert!(rig.late.is_empty());
}

#[test]
fn the_last_pane_of_a_silent_device_is_published_closed_and_once() {
    let mut rig = Rig::new(tumbling(10), 1);
    rig.pass(ms(0));
    rig.push_at(ms(1), &[(0, 1, 1.0)]);
    rig.pass(ms(60_000));
    rig.tick(ms(60_000));
    rig.pass(ms(60_250));
    assert_eq!(rig.lines(), ["d0 0..10 n=1 sum=1 r0"]);
    // A node that recovers this one from its journal knows that the pane is over.
    let mut other = Rig::new(tumbling(10), 1);
    other.panes.emitted(&rig.fired[0]);
    other.push_at(ms(1), &[(0, 1, 1.0)]);
    other.flush();
    assert_eq!(other.panes.open(), []);
}

#[test]
fn a_recovery_retracts_a_published_session_that_has_grown_since() {
    let mut rig = Rig::new(session(50), 1);
    rig.push_at(ms(1), &[(0, 100, 1.0)]);
    rig.tick(ms(60_000));
    assert_eq!(rig.lines(), ["d0 100..150 n=1 sum=1 r0 open"]);

    let batches: [&[Event]; 3] = [&[(0, 100, 1.0)], &[(0, 120, 1.0)], &[(0, 1000, 1.0)]];
    let mut journaled = rig.fired;
    journaled.extend(recovered(&session(50), &journaled, &batches, &[]).fired);
    let shown = crate::window::testing::view(&journaled).into_values();
    assert_eq!(Vec::from_iter(shown.map(|pane| (pane.start, pane.end))), [(ms(100), ms(170))]);
    assert_eq!(recovered(&session(50), &journaled, &batches, &[]).fired, [], "nothing is published twice");
}

/// Recovers a window that has published `journaled` from these batches, of which the events at `excluded` do not count.
fn recovered(spec: &WindowSpec, journaled: &[Pane], batches: &[&[Event]], excluded: &[i64]) -> Rig {
    let mut rig = Rig::new(spec.clone(), 1);
    journaled.iter().for_each(|pane| rig.panes.emitted(pane));
    for batch in batches {
        let (left, rest): (Vec<_>, Vec<_>) = batch.iter().copied().partition(|event| excluded.contains(&event.1));
        left.iter().for_each(|(_, time, _)| rig.panes.doubt("d0", (ms(*time), ms(*time))));
        if !rest.is_empty() {
            rig.push(&rest);
        }
    }
    rig.flush();
    let mut effects = Vec::new();
    rig.panes.take_back(&mut effects);
    rig.take(effects);
    rig
}

#[test]
fn a_pane_that_was_closed_by_an_excluded_event_is_published_as_open() {
    let batches: [&[_]; 2] = [&[(0, 1, 1.0), (0, 2, 2.0)], &[(0, 12, 4.0)]];
    let before = recovered(&tumbling(10), &[], &batches, &[]);
    assert_eq!(before.lines(), ["d0 0..10 n=2 sum=3 r0"]);
    let mut after = recovered(&tumbling(10), &before.fired, &batches, &[2, 12]);
    after.push(&[(0, 12, 4.0)]);
    assert_eq!(after.lines(), ["d0 0..10 n=1 sum=1 r1 open", "d0 0..10 n=1 sum=1 r2"]);
}

#[test]
fn a_pane_returns_to_an_earlier_content_when_its_late_events_are_excluded() {
    let spec = late_by(20, tumbling(10));
    // With the last batch, the window is dropped before the recovery ends.
    let all: [&[_]; 4] = [&[(0, 1, 1.0)], &[(0, 15, 2.0)], &[(0, 2, 4.0)], &[(0, 100, 8.0)]];
    for batches in [&all[..3], &all] {
        let mut journaled = recovered(&spec, &[], batches, &[]).fired;
        let after = recovered(&spec, &journaled, batches, &[2]);
        assert_eq!(after.lines(), ["d0 0..10 n=1 sum=1 r2"]);
        journaled.extend(after.fired);
        assert_eq!(recovered(&spec, &journaled, batches, &[2]).fired, [], "a second recovery changes nothing");
    }
}

#[test]
fn a_dropped_pane_whose_events_are_all_excluded_is_retracted() {
    let batches: [&[_]; 3] = [&[(0, 1, 1.0)], &[(0, 15, 2.0)], &[(0, 100, 4.0)]];
    let before = recovered(&tumbling(10), &[], &batches, &[]);
    assert_eq!(recovered(&tumbling(10), &before.fired, &batches, &[1]).lines(), ["d0 0..10 retracted r1"]);
}

#[test]
fn sessions_part_again_when_the_event_that_joined_them_is_excluded() {
    let spec = late_by(100, session(10));
    let batches: [&[_]; 4] = [&[(0, 0, 1.0)], &[(0, 18, 2.0)], &[(0, 40, 4.0)], &[(0, 9, 8.0)]];
    let before = recovered(&spec, &[], &batches, &[]);
    let after = recovered(&spec, &before.fired, &batches, &[9]);
    assert_eq!(after.lines(), ["d0 0..10 n=1 sum=1 r2", "d0 0..28 retracted r3", "d0 18..28 n=1 sum=2 r2"]);
}

#[test]
fn updates_are_said_once_for_each_change() {
    let mut rig = Rig::new(WindowSpec { emit: Emit::Update, ..tumbling(10) }, 1);
    rig.push(&[(0, 1, 1.0)]);
    rig.tick(ms(1));
    rig.tick(ms(2));
    rig.push(&[(0, 2, 2.0)]);
    rig.push(&[(0, 3, 4.0)]);
    rig.tick(ms(3));
    rig.push(&[(0, 12, 8.0)]);
    rig.tick(ms(4));
    let expected = [
        "d0 0..10 n=1 sum=1 r0 open",
        "d0 0..10 n=3 sum=7 r1 open",
        "d0 0..10 n=3 sum=7 r2",
        "d0 10..20 n=1 sum=8 r0 open",
    ];
    assert_eq!(rig.lines(), expected);
}

#[test]
fn a_group_waits_for_the_slowest_device_of_any_shard() {
    let mut rig = Rig::new(by(GroupBy::Node, tumbling(10)), 2);
    rig.push(&[(0, 1, 1.0), (1, 2, 2.0)]);
    rig.push(&[(0, 35, 4.0)]);
    rig.tick(ms(0));
    assert!(rig.fired.is_empty(), "{:?}", rig.lines());
    rig.push(&[(1, 9, 8.0)]);
    rig.push(&[(1, 21, 16.0)]);
    rig.tick(ms(0));
    assert_eq!(rig.lines(), ["node 0..10 n=3 sum=11 r0"]);
    assert_eq!(rig.watermarks.last().unwrap().1, Timestamp(ms(21).0 - 1));
    rig.push(&[(1, 9, 32.0)]);
    assert_eq!(rig.late.len(), 1);
    assert_eq!((rig.late[0].key.as_str(), rig.late[0].device.as_str()), ("node", "d1"));
}

#[test]
fn an_idle_device_does_not_hold_its_group_back_and_a_silent_shard_does() {
    let mut rig = Rig::new(by(GroupBy::Node, tumbling(10)), 2);
    rig.push_at(ms(0), &[(0, 1, 1.0), (1, 1, 1.0)]);
    rig.push_at(ms(20_000), &[(0, 55, 1.0)]);
    let mut deltas = Vec::new();
    rig.slicers[0].tick(ms(29_999), &mut deltas);
    let mut effects = Vec::new();
    rig.panes.apply(0, deltas, &mut effects);
    assert!(effects.is_empty(), "the other shard has not been heard");
    rig.tick(ms(29_999));
    assert!(rig.fired.is_empty());
    rig.tick(ms(30_000));
    assert_eq!(rig.lines(), ["node 0..10 n=2 sum=2 r0"]);
}

#[test]
fn groups_are_device_types() {
    let mut rig = Rig::new(by(GroupBy::Type, tumbling(10)), 2);
    rig.push(&[(0, 1, 1.0), (1, 1, 2.0), (2, 1, 4.0), (3, 1, 8.0)]);
    rig.push(&[(0, 11, 0.0), (1, 11, 0.0), (2, 12, 0.0)]);
    rig.tick(ms(0));
    rig.tick(ms(0));
    assert_eq!(rig.lines(), ["press 0..10 n=2 sum=5 r0"], "oven d3 is at 1 ms yet");
}

#[test]
fn a_late_event_of_a_group_fires_again_at_the_next_tick() {
    let mut rig = Rig::new(by(GroupBy::Node, late_by(50, tumbling(10))), 2);
    rig.push(&[(0, 1, 1.0), (1, 2, 2.0)]);
    rig.push(&[(0, 30, 0.0), (1, 30, 0.0)]);
    rig.tick(ms(0));
    rig.tick(ms(0));
    rig.push(&[(0, 3, 4.0), (1, 4, 8.0)]);
    rig.tick(ms(0));
    assert_eq!(rig.lines(), ["node 0..10 n=2 sum=3 r0", "node 0..10 n=3 sum=7 r1", "node 0..10 n=4 sum=15 r2"]);
}

#[test]
fn rows_judged_before_a_shard_learned_the_watermark_are_not_lost() {
    let spec = by(GroupBy::Node, tumbling(10));
    let mut rig = Rig::new(spec, 2);
    rig.push(&[(0, 1, 1.0), (1, 2, 2.0)]);
    rig.push(&[(0, 30, 0.0), (1, 30, 0.0)]);
    // Shard 1 gets one more row before it has learned the new watermark.
    let mut effects = Vec::new();
    for shard in 0..2 {
        let mut deltas = Vec::new();
        rig.slicers[shard].tick(ms(0), &mut deltas);
        rig.panes.apply(shard, deltas, &mut effects);
    }
    rig.push(&[(1, 3, 4.0)]);
    rig.take(effects);
    rig.tick(ms(0));
    assert_eq!(rig.lines(), ["node 0..10 n=2 sum=3 r0", "node 0..10 n=3 sum=7 r1"]);
    assert!(rig.late.is_empty());
}

#[test]
fn a_device_far_behind_cannot_hold_more_than_the_bound() {
    let mut rig = Rig::new(by(GroupBy::Node, tumbling(1)), 1);
    rig.push(&[(0, 0, 1.0)]);
    let count = WINDOW_PARTS_MAX as i64 + 100;
    let ahead: Vec<_> = (1..=count).map(|time| (1, time, 1.0)).collect();
    rig.push(&ahead);
    rig.flush();
    assert!(rig.panes.keys["node"].bound_is_kept());
    assert!(rig.fired.len() >= 100);
    assert_eq!(rig.panes.left_out() + rig.panes.open().len() as u64 + rig.fired.len() as u64, count as u64 + 1);
}

#[test]
fn panes_are_forgotten() {
    for spec in [tumbling(10), sliding(20, 5), session(3)] {
        let mut rig = Rig::new(late_by(30, spec), 1);
        for n in 0..500 {
            rig.push(&[(0, n * 7, 1.0), (1, n * 7, 1.0)]);
        }
        let size = rig.panes.save().len() + rig.slicers[0].save().len();
        for n in 500..5000 {
            rig.push(&[(0, n * 7, 1.0), (1, n * 7, 1.0)]);
        }
        let grown = rig.panes.save().len() + rig.slicers[0].save().len();
        assert!(grown < size * 3 / 2, "{size} bytes became {grown}");
    }
}

#[test]
fn aggregates_are_those_of_a_textbook() {
    let spec = everything(tumbling(1000));
    let mut rig = Rig::new(spec, 1);
    rig.push(&[(0, 30, 4.0), (0, 10, 2.0), (0, 20, 4.0), (0, 40, 4.0), (0, 50, 5.0), (0, 60, 5.0)]);
    rig.push(&[(0, 70, 7.0), (0, 80, 9.0)]);
    rig.push(&[(0, 2000, 0.0)]);
    let pane = &rig.fired[0];
    let get = |name: &str| pane.aggregate("x", name).unwrap();
    assert_eq!(["count", "sum", "min", "max", "mean", "first", "last"].map(get), [8.0, 40.0, 2.0, 9.0, 5.0, 2.0, 9.0]);
    assert!((get("stddev") - (32.0f64 / 7.0).sqrt()).abs() < 1e-12);
    assert!((get("p50") - 4.0).abs() < 0.04);
    assert!((get("p99") - 9.0).abs() < 0.09);
    assert_eq!(["p98", "p", "median", "px"].map(|name| pane.aggregate("x", name)), [None; 4]);
    let bytes = rmp_serde::to_vec_named(pane).unwrap();
    assert_eq!(rmp_serde::from_slice::<Pane>(&bytes).unwrap(), *pane);
}

#[test]
fn counters_go_on_from_window_to_window() {
    let aggregates = vec![Aggregate::Count, Aggregate::Increase, Aggregate::Rate];
    let spec = WindowSpec { aggregates, ..tumbling(10_000) };
    // A reading every 4 s; the counter restarts between 20 and 24 s.
    let values = [100.0, 104.0, 110.0, 111.0, 113.0, 120.0, 6.0, 8.0, 9.0, 9.0, 12.0];
    let events: Vec<Event> = values.iter().zip(0..).map(|(value, n)| (0, n * 4_000, *value)).collect();
    let rises = |panes: &[Pane]| {
        let rise = |pane: &Pane| (pane.metrics[0].count, pane.metrics[0].increase, pane.metrics[0].rate);
        panes.iter().map(rise).collect::<Vec<_>>()
    };
    let expected = [(3, Some(10.0), Some(1.25)), (2, Some(3.0), Some(0.375)), (3, Some(15.0), Some(1.25))];
    for batch in [1, 3, 11] {
        let mut rig = Rig::new(spec.clone(), 1);
        for (at, events) in events.chunks(batch).enumerate() {
            if at == 1 {
                // The checkpoint contains the last reading of the counter.
                rig.flush();
                let saved = rig.save();
                rig.load(&saved);
            }
            rig.push(events);
        }
        assert_eq!(rises(&rig.fired)[..3], expected, "{batch} at a time");
    }
    let sliding = WindowSpec { aggregates: vec![Aggregate::Increase], ..sliding(20_000, 10_000) };
    let mut rig = Rig::new(sliding, 1);
    rig.push(&events);
    let rises: Vec<_> = rig.fired.iter().map(|pane| pane.metrics[0].increase).collect();
    assert_eq!(rises, [Some(10.0), Some(13.0), Some(18.0), Some(16.0)]);
}

#[test]
fn a_checkpoint_of_version_0_1_continues() {
    let sums = vec![Aggregate::Count, Aggregate::Sum, Aggregate::Min, Aggregate::Max];
    let more = vec![Aggregate::Stddev, Aggregate::First, Aggregate::Last, Aggregate::Increase];
    let recorded: [(_, _, [&[u8]; 2]); 2] = [
        (20, sums.clone(), [include_bytes!("recorded/sums-slicer.bin"), include_bytes!("recorded/sums-panes.bin")]),
        (
            0,
            [sums, more].concat(),
            [include_bytes!("recorded/all-slicer.bin"), include_bytes!("recorded/all-panes.bin")],
        ),
    ];
    for (lateness, aggregates, saved) in recorded {
        let spec = WindowSpec { aggregates, ..late_by(lateness, sliding(30, 10)) };
        let before = [(1, 1.5), (4, 1e300), (6, f64::NAN), (12, 2.25), (15, 0.1), (23, 4.0), (34, 8.0), (35, 9.0)];
        let after = [(14, 16.0), (44, 32.0), (51, 64.0), (90, 0.0)];
        let mut uninterrupted = Rig::new(spec.clone(), 1);
        before.iter().for_each(|(time, value)| uninterrupted.push(&[(0, *time, *value)]));
        let fired = uninterrupted.fired.len();
        let mut continued = Rig::new(spec, 1);
        continued.load(&saved.map(<[u8]>::to_vec));
        for rig in [&mut uninterrupted, &mut continued] {
            after.iter().for_each(|(time, value)| rig.push(&[(0, *time, *value)]));
        }
        assert!(continued.fired.len() >= 5);
        // The checkpoint has only the last reading before the first pane, which does not show that it was a glitch.
        let mut expected = uninterrupted.fired[fired..].to_vec();
        for (pane, (with_context, without)) in expected.iter_mut().zip([(23.5, 25.0), (31.9, 16.0)]) {
            if let Some(increase) = &mut pane.metrics[0].increase {
                assert_eq!(std::mem::replace(increase, without), with_context);
            }
        }
        assert_eq!(continued.fired, expected);
    }
}

#[test]
fn sliding_panes_that_are_over_stay_in_columns() {
    let mut rig = Rig::new(sliding(20, 10), 1);
    let mut panes = Panes::new(rig.spec.clone(), 1);
    let mut columns = 0;
    for n in 0..50 {
        let batch = crate::window::testing::batch(&[(0, n * 7, 1.0), (1, n * 7, 2.0)]);
        let devices = crate::window::testing::devices(&batch, |device| device);
        let (mut changes, mut effects) = (Vec::new(), Vec::new());
        rig.slicers[0].apply(&batch, &devices, None, ms(0), &mut changes);
        panes.apply(0, changes, &mut effects);
        for effect in effects {
            let WindowEffect::Complete { windows, .. } = effect else { panic!("{effect:?} is an object") };
            columns += windows.len();
        }
    }
    rig.push(&[]);
    assert_eq!(columns, 2 * 34);
}
