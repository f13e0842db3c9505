//! Tests of windows with wrong clocks and silent devices.

use super::{
    GroupBy, WindowSpec,
    testing::{Rig, ms, session, tumbling},
};
use crate::time::Span;

/// Pushes an event of device 0 that arrives when the node's clock shows `now`.
fn push(rig: &mut Rig, now: i64, time: i64, value: f64) {
    rig.set_clock(ms(now));
    rig.push_at(ms(now), &[(0, time, value)]);
    rig.tick(ms(now));
}

#[test]
fn one_stamp_from_the_future_makes_no_later_event_late() {
    let mut rig = Rig::new(tumbling(10), 1);
    push(&mut rig, 100, 240_000, 1.0);
    push(&mut rig, 101, 101, 2.0);
    push(&mut rig, 112, 112, 4.0);
    assert_eq!(rig.lines(), ["d0 100..110 n=1 sum=2 r0"]);
    push(&mut rig, 240_010, 240_010, 8.0);
    assert_eq!(rig.lines()[1..], ["d0 110..120 n=1 sum=4 r0", "d0 240000..240010 n=1 sum=1 r0"]);
    assert!(rig.late.is_empty());
}

#[test]
fn a_clock_that_was_ahead_and_is_set_right_makes_no_event_late() {
    // The windows of a group are forgotten a little later, so the first event still counts there.
    for (by, key, both) in [(GroupBy::Device, "d0", "n=1 sum=16"), (GroupBy::Node, "node", "n=2 sum=17")] {
        let mut rig = Rig::new(WindowSpec { by, ..tumbling(10) }, 1);
        for (now, value) in
            [(3_600_100, 1.0), (3_600_112, 2.0), (115, 4.0), (121, 8.0), (3_600_105, 16.0), (3_600_130, 32.0)]
        {
            push(&mut rig, now, now, value);
        }
        assert!(rig.late.is_empty(), "{:?}", rig.late);
        let expected = [
            "3600100..3600110 n=1 sum=1 r0".to_owned(),
            // From here on, windows may have been published while the clock was ahead, so new panes replace them.
            "110..120 n=1 sum=4 r1".to_owned(),
            "120..130 n=1 sum=8 r1".to_owned(),
            format!("3600100..3600110 {both} r1"),
            "3600110..3600120 n=1 sum=2 r0".to_owned(),
        ];
        assert_eq!(rig.lines(), expected.map(|line| format!("{key} {line}")));
    }
}

#[test]
fn the_last_window_of_a_silent_device_is_said_when_its_time_has_passed() {
    let mut rig = Rig::new(WindowSpec { idle_after: Span::from_millis(10), ..tumbling(1000) }, 1);
    push(&mut rig, 100, 100, 1.0);
    rig.tick(ms(200));
    rig.pass(ms(999));
    assert_eq!(rig.lines(), ["d0 0..1000 n=1 sum=1 r0 open"]);
    let saved = rig.save();
    rig.load(&saved);
    rig.pass(ms(1000));
    assert_eq!(rig.fired.len(), 1, "after a start the device is given time to be heard");
    rig.pass(ms(1010));
    assert_eq!(rig.lines()[1..], ["d0 0..1000 n=1 sum=1 r1"]);
    // The device was offline, and the events that it stored count.
    push(&mut rig, 5000, 300, 2.0);
    push(&mut rig, 5001, 5001, 4.0);
    assert_eq!(rig.lines()[2..], ["d0 0..1000 n=2 sum=3 r2"]);
    assert!(rig.late.is_empty());
}

#[test]
fn the_last_session_of_a_silent_device_ends() {
    let mut rig = Rig::new(WindowSpec { idle_after: Span::from_millis(10), ..session(50) }, 1);
    for at in [100, 120, 130] {
        push(&mut rig, at, at, 1.0);
    }
    rig.tick(ms(300));
    rig.pass(ms(300));
    assert_eq!(rig.lines().last().unwrap(), "d0 100..180 n=3 sum=3 r1");
}

#[test]
fn a_clock_that_jumps_ahead_makes_nobody_idle() {
    let mut rig = Rig::new(WindowSpec { by: GroupBy::Node, ..tumbling(10) }, 1);
    push(&mut rig, 100, 100, 1.0);
    rig.slicers[0].clock_jumped(Span::from_secs(3600), crate::time::Timestamp::from_millis(3_600_100));
    rig.tick(ms(3_600_101));
    assert!(rig.fired.is_empty());
    rig.tick(ms(3_700_000));
    assert_eq!(rig.lines(), ["node 100..110 n=1 sum=1 r0 open"]);
}
