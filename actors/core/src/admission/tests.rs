use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::{
    batch::{BatchBuilder, Metric, Shape},
    level::Level,
    schema::MetricSpec,
    value::{Value, ValueType},
};

const NOW: Timestamp = Timestamp::from_millis(1_795_162_500_000);

fn gate(policy: Policy) -> Gate {
    Gate::new(policy, Vec::new(), Vec::new()).unwrap()
}

/// An event with one metric. Without `second` it has no time.
#[derive(Clone, Copy, Debug)]
struct Event {
    device: &'static str,
    second: Option<i64>,
    seq: Option<u64>,
    value: f64,
}

fn event(device: &'static str, second: impl Into<Option<i64>>, seq: impl Into<Option<u64>>, value: f64) -> Event {
    Event { device, second: second.into(), seq: seq.into(), value }
}

fn batch(events: &[Event]) -> Batch {
    let mut builder = BatchBuilder::default();
    for event in events {
        builder.begin(event.device);
        builder.time(event.second.map_or(UNTIMED, |second| Timestamp(NOW.0 + second * 1_000_000_000)));
        event.seq.into_iter().for_each(|seq| builder.seq(seq));
        builder.cell("temperature", Value::F64(event.value));
        builder.end();
    }
    builder.finish().swap_remove(0)
}

/// One letter for each event: accepted, duplicate, rejected.
fn letters(out: &Admitted, rows: usize) -> String {
    let letter = |row| match out.verdict(row) {
        RowVerdict::Accept => 'a',
        RowVerdict::Duplicate => 'd',
        RowVerdict::Reject(..) => 'r',
    };
    (0..rows).map(letter).collect()
}

fn admit(gate: &mut Gate, events: &[Event]) -> String {
    let mut batch = batch(events);
    let mut out = Admitted::default();
    gate.admit(NOW, &mut batch, &mut out);
    let letters = letters(&out, events.len());
    assert_eq!(out.accepted as usize, letters.matches('a').count());
    assert_eq!(out.duplicates as usize, letters.matches('d').count());
    assert_eq!(out.rejected as usize, letters.matches('r').count());
    letters
}

/// A gate with the events that it has accepted, among which it looks up resends as a shard does.
struct Shard {
    gate: Gate,
    stored: Vec<(Batch, Admitted)>,
}

impl Shard {
    fn new() -> Shard {
        Shard { gate: gate(Policy::default()), stored: Vec::new() }
    }

    fn admit(&mut self, events: &[Event]) -> String {
        letters(&admit_with(&mut self.gate, &Sender::default(), events, &mut self.stored), events.len())
    }
}

/// Like [`admit`], where a search finds every event that the gate asks for.
fn admit_finding(gate: &mut Gate, events: &[Event]) -> String {
    let mut all = batch(events);
    let mut admitted = Admitted::default();
    self::gate(Policy::default()).admit(NOW, &mut all, &mut admitted);
    letters(&admit_with(gate, &Sender::default(), events, &mut vec![(all, admitted)]), events.len())
}

fn reason(gate: &mut Gate, events: &[Event]) -> (Reason, String) {
    reason_with(gate, events, Marks::NONE)
}

fn reason_with(gate: &mut Gate, events: &[Event], marks: Marks) -> (Reason, String) {
    let mut batch = batch(events);
    batch.change_marks(|_, _| marks);
    let mut out = Admitted::default();
    gate.admit(NOW, &mut batch, &mut out);
    match out.verdict(0) {
        RowVerdict::Reject(reason, detail) => (*reason, detail.to_string()),
        other => panic!("{other:?}"),
    }
}

impl Gate {
    /// Up to `limit` devices in the order of their names, from `after` (exclusive) on.
    pub fn devices_by_name(&self, after: Option<&str>, limit: usize) -> Vec<Device<'_>> {
        let later = |name: &str| after.is_none_or(|after| name > after);
        let mut indices: Vec<u32> = (0..self.len()).filter(|&index| later(self.names.name(index))).collect();
        let name = |index: &u32| self.names.name(*index);
        if limit < indices.len() {
            indices.select_nth_unstable_by(limit, |a, b| name(a).cmp(name(b)));
            indices.truncate(limit);
        }
        indices.sort_unstable_by(|a, b| name(a).cmp(name(b)));
        indices.into_iter().map(|index| self.device(index)).collect()
    }
}

#[test]
fn devices_have_dense_indices_and_their_first_matching_type() {
    let device_type = |name: &str, pattern: &str| DeviceTypeSpec {
        importance: None,

        name: name.into(),
        devices: vec![pattern.into()],
        schema: None,
        dedup: None,
        time_zone: None,
        ..DeviceTypeSpec::default()
    };
    let types = vec![device_type("press", "press-*"), device_type("any", "*-1")];
    let mut gate = Gate::new(Policy::default(), types, Vec::new()).unwrap();
    let mut out = Admitted::default();
    let names = ["press-1", "pump-1", "oven-7", "press-1"];
    let events: Vec<Event> = names.iter().map(|name| event(name, 0, None, name.len() as f64)).collect();
    gate.admit(NOW, &mut batch(&events), &mut out);
    let refs: Vec<(u32, u32)> = out.devices.iter().map(|device| (device.index, device.device_type)).collect();
    assert_eq!(refs, [(0, 0), (1, 1), (2, DeviceRef::UNTYPED), (0, 0)]);
    assert_eq!(gate.find("oven-7"), Some(2));
    assert_eq!(gate.device(1).name, "pump-1");
    let by_name: Vec<&str> = gate.devices_by_name(Some("oven-7"), 1).iter().map(|device| device.name).collect();
    assert_eq!(by_name, ["press-1"]);
    assert_eq!(gate.devices().count(), 3);
}

#[test]
fn names_that_cannot_be_topics_are_rejected() {
    let mut gate = gate(Policy::default());
    for name in ["", "a/b", "a+b", "#", "a\nb"] {
        assert_eq!(reason(&mut gate, &[event(name, 0, None, 0.0)]).0, Reason::BadDevice, "{name:?}");
    }
    let long = Box::leak("x".repeat(129).into_boxed_str());
    assert_eq!(reason(&mut gate, &[event(long, 0, None, 0.0)]).0, Reason::BadDevice);
    assert!(gate.is_empty());
}

#[test]
fn unknown_and_too_many_devices_are_rejected_by_policy() {
    let types = vec![DeviceTypeSpec {
        importance: None,

        name: "press".into(),
        devices: vec!["press-*".into()],
        schema: None,
        time_zone: None,
        dedup: None,
        ..DeviceTypeSpec::default()
    }];
    let policy = Policy { unknown_devices: UnknownDevices::DeadLetter, devices_max: 1, ..Policy::default() };
    let mut gate = Gate::new(policy, types, Vec::new()).unwrap();
    assert_eq!(reason(&mut gate, &[event("oven-1", 0, None, 0.0)]).0, Reason::UnknownDevice);
    assert_eq!(admit(&mut gate, &[event("press-1", 0, None, 0.0), event("press-2", 0, None, 0.0)]), "ar");
}

#[test]
fn events_of_a_quarantined_device_are_rejected_until_it_is_taken_back() {
    let mut gate = gate(Policy::default());
    assert!(!gate.quarantine("press-1", true));
    assert_eq!(admit(&mut gate, &[event("press-1", 0, 1, 0.0)]), "a");
    assert!(gate.quarantine("press-1", true));
    assert_eq!(reason(&mut gate, &[event("press-1", 1, 2, 0.0)]).0, Reason::Quarantined);
    gate.quarantine("press-1", false);
    assert_eq!(admit(&mut gate, &[event("press-1", 1, 2, 0.0)]), "a");
}

#[test]
fn untimed_events_get_the_time_of_receipt() {
    let mut gate = gate(Policy::default());
    let mut rows = batch(&[event("press-1", None, None, 1.0), event("press-1", -5, None, 2.0)]);
    let mut out = Admitted::default();
    gate.admit(NOW, &mut rows, &mut out);
    assert_eq!(rows.times, [NOW, Timestamp(NOW.0 - 5_000_000_000)]);
    assert!(out.altered);
    gate.admit(NOW, &mut batch(&[event("press-1", -4, None, 2.0)]), &mut out);
    assert!(!out.altered && out.rows.is_none());
}

#[test]
fn a_stamp_in_the_future_moves_nothing() {
    let mut gate = gate(Policy { on_future: Some(OnFuture::DeadLetter), ..Policy::default() });
    assert_eq!(admit(&mut gate, &[event("press-1", 0, 1, 0.0)]), "a");
    let before = gate.save();
    let (reason, detail) = reason(&mut gate, &[event("press-1", 301, 2, 0.0)]);
    assert_eq!(reason, Reason::FutureTime);
    assert!(detail.contains("5m1s ahead"), "{detail}");
    assert_eq!(gate.device(0).last_time, Some(NOW));
    assert_eq!(gate.device(0).rejected, 1);
    gate.cold[0].rejected = 0;
    assert_eq!(gate.save(), before);
    assert_eq!(admit(&mut gate, &[event("press-1", 300, 2, 0.0)]), "a");
}

#[test]
fn a_device_without_a_clock_is_timed_by_the_node() {
    const MS: i64 = 1_000_000;
    let mut gate = gate(Policy::default());
    let mut admit = |received_ms: i64, said: Timestamp| {
        let received = Timestamp(NOW.0 + received_ms * MS);
        let (mut rows, mut out) = (batch(&[event("esp", 0, None, received_ms as f64)]), Admitted::default());
        rows.times[0] = said;
        gate.admit(received, &mut rows, &mut out);
        assert!(out.is_accepted(0));
        (rows.times[0] == received, gate.device(0).has_clock)
    };
    assert_eq!(admit(0, Timestamp(NOW.0 - MS)), (false, true));
    // Milliseconds since it was switched on, read as seconds: 1970, and after 15 days the year 2011.
    assert_eq!(admit(1_000, Timestamp(184_223 * 1000 * MS)), (true, false));
    let days_15 = 1_296_000_000;
    for n in 0..5 {
        assert_eq!(admit(days_15 + n * 1_000, Timestamp((days_15 + n * 1_000) * 1000 * MS)), (true, false));
    }
    assert_eq!(admit(days_15 + 61_000, Timestamp(NOW.0 + (days_15 + 60_900) * MS)), (false, true), "its clock was set");
}

#[test]
fn a_time_of_1970_does_not_redate_the_rows_after_it() {
    let year = 365 * 86_400;
    let mut rows = batch(&[-year, -56 * year, -year + 60].map(|second| event("meter", second, None, 1.0)));
    let sent = rows.times.clone();
    let mut out = Admitted::default();
    gate(Policy::default()).admit(NOW, &mut rows, &mut out);
    out.mark(&mut rows, || Level::TOP);
    assert_eq!(rows.times, [sent[0], NOW, sent[2]]);
    assert_eq!([0, 1, 2].map(|row| rows.marks_of(row).sent_time()), [None, Some(sent[1]), None]);
}

#[test]
fn a_record_of_the_past_is_rejected_rather_than_redated() {
    let mut gate = gate(Policy { on_future: Some(OnFuture::Clamp), ..Policy::default() });
    let mut reason =
        |second: i64| reason_with(&mut gate, &[event("p", second, None, 0.0)], Marks::NONE.with_fixed_time()).0;
    assert_eq!([reason(-1_700_000_000), reason(900)], [Reason::AncientTime, Reason::FutureTime]);
}

#[test]
fn below_the_level_of_marks_an_event_has_only_its_quality() {
    let mut rows = batch(&[event("p", 900, 1, 0.0), event("p", 0, None, 0.0)]);
    rows.change_marks(|_, marks| marks.repeated());
    let mut out = Admitted::default();
    gate(Policy::default()).admit(NOW, &mut rows, &mut out);
    assert!(out.mark(&mut rows, || Level::LOWEST));
    assert_eq!(rows.marks, []);
}

#[test]
fn a_local_time_that_is_taken_for_utc_is_told_what_to_do() {
    let mut gate = gate(Policy::default());
    let mut has_hint = |second: i64| {
        let (_, detail) = reason_with(&mut gate, &[event("press-1", second, None, 0.0)], Marks::NONE.zoneless());
        detail.contains("set `time_zone`")
    };
    assert_eq!([7200, 3590, 5000].map(&mut has_hint), [true, true, false]);
}

#[test]
fn the_resend_of_a_redated_event_is_known_after_a_start_and_when_its_time_has_come() {
    for seq in [None, Some(1)] {
        let events = [event("p", 420, seq, 1.0)];
        let mut committed = batch(&events);
        let mut out = Admitted::default();
        gate(Policy::default()).admit(NOW, &mut committed, &mut out);
        out.mark(&mut committed, || Level::TOP);
        for later in [10, 600] {
            let mut recovered = gate(Policy::default());
            recovered.observe(NOW, &committed, &mut Vec::new());
            recovered.admit(NOW.saturating_add(Span::from_secs(later)), &mut batch(&events), &mut out);
            assert_eq!(letters(&out, 1), "d", "{seq:?} after {later} s");
        }
    }
}

#[test]
fn a_node_whose_clock_is_behind_takes_stamps_as_they_are() {
    for on_future in [None, Some(OnFuture::DeadLetter), Some(OnFuture::Clamp)] {
        let mut gate = gate(Policy { on_future, max_age: Some(Span::from_secs(60)), ..Policy::default() });
        let events = [event("press-1", 86_400, 1, 0.0), event("press-1", -86_400, 2, 0.0)];
        let mut rows = batch(&events);
        let (times, mut out) = (rows.times.clone(), Admitted::default());
        gate.set_dates(Dates { from: times[1], to: Timestamp::MAX });
        gate.admit(NOW, &mut rows, &mut out);
        assert!((0..2).all(|row| out.is_accepted(row)));
        assert_eq!(rows.times, times);
        gate.set_dates(Dates { from: NOW, to: NOW });
        gate.admit(NOW, &mut batch(&[event("press-1", -86_400, 3, 0.0)]), &mut out);
        assert!(!out.is_accepted(0));
    }
}

#[test]
fn a_stamp_in_the_future_is_replaced() {
    let mut gate = gate(Policy::default());
    let mut out = Admitted::default();
    let future = [event("press-1", 900, 1, 0.0), event("press-2", 900, None, 0.0)];
    let mut rows = batch(&future);
    gate.admit(NOW, &mut rows, &mut out);
    assert_eq!(rows.times, [NOW, NOW]);
    assert!(out.altered && out.rows.is_none());
    assert_eq!(admit(&mut gate, &future), "dd", "sent again");
    assert_eq!(gate.device(0).skew, None, "a clamped stamp says nothing about the clock");
}

#[test]
fn events_older_than_the_policy_are_rejected() {
    let mut gate = gate(Policy { max_age: Some(Span::from_secs(60)), ..Policy::default() });
    assert_eq!(admit(&mut gate, &[event("press-1", -61, None, 0.0), event("press-1", -60, None, 0.0)]), "ra");
}

#[test]
fn numbered_events_are_accepted_once() {
    let mut shard = Shard::new();
    assert_eq!(shard.admit(&[event("p", -9, 1, 0.0), event("p", -8, 2, 0.0), event("p", -7, 3, 0.0)]), "aaa");
    assert_eq!(shard.admit(&[event("p", -8, 2, 0.0), event("p", -6, 4, 0.0), event("p", -6, 4, 0.0)]), "dad");
    assert_eq!(shard.admit(&[event("p", -3, 7, 0.0), event("p", -5, 5, 0.0), event("p", -3, 7, 0.0)]), "aad");
    let device = shard.gate.device(0);
    assert_eq!((device.accepted, device.duplicates), (6, 3));
    assert_eq!(device.last_time, Some(Timestamp(NOW.0 - 3_000_000_000)));
}

#[test]
fn a_device_may_count_anew() {
    let mut shard = Shard::new();
    for seq in 1..=5 {
        assert_eq!(shard.admit(&[event("p", seq as i64 - 100, seq, 0.0)]), "a");
    }
    assert_eq!(shard.admit(&[event("p", -50, 1, 0.0), event("p", -49, 2, 0.0)]), "aa", "after its restart");
    assert_eq!(shard.admit(&[event("p", -50, 1, 0.0)]), "d");
    assert_eq!(shard.admit(&[event("p", -95, 5, 0.0)]), "d", "from before its restart");
    assert_eq!(shard.admit(&[event("p", -94, 6, 0.0)]), "a");
}

#[test]
fn a_number_alone_makes_no_duplicate() {
    let mut shard = Shard::new();
    assert_eq!(shard.admit(&[event("p", 200, 0, 1.0), event("p", 201, 1, 1.0)]), "aa");
    let after_restart = [event("p", 0, 0, 1.0), event("p", 201, 1, 2.0)];
    assert_eq!(shard.admit(&after_restart), "aa", "another time, and another value");
    assert_eq!(shard.admit(&after_restart), "dd");
}

#[test]
fn two_polls_of_one_slot_are_one_event() {
    let slot = (NOW.0 / 1_000_000_000) as u64;
    let mut gate = gate(Policy::default());
    let mut polled = Stored::default();
    polled.are_polled = true;
    let verdicts = [1.0, 2.0].map(|value| {
        let mut out = Admitted::default();
        gate.admit_from((None, &polled), NOW, &mut batch(&[event("p", 0, slot, value)]), &mut out);
        letters(&out, 1)
    });
    assert_eq!(verdicts, ["a", "d"]);
}

#[test]
fn untimed_numbered_events_are_told_by_their_content() {
    let mut gate = gate(Policy::default());
    let first = event("p", None, 1, 20.0);
    assert_eq!(admit(&mut gate, &[first]), "a");
    assert_eq!(admit(&mut gate, &[first]), "d");
    assert_eq!(admit(&mut gate, &[event("p", None, 1, 21.0)]), "a", "the device counts anew");
    let others: Vec<Event> = (2..34).map(|seq| event("p", None, seq, 0.0)).collect();
    assert_eq!(admit(&mut gate, &others), "a".repeat(32));
    assert_eq!(admit(&mut gate, &[first]), "a", "too long ago to be known");
}

#[test]
fn timed_events_without_a_number_are_told_by_time_and_content() {
    let mut gate = gate(Policy::default());
    let rows: Vec<Event> = (0..64).map(|at| event("p", at - 100, None, at as f64)).collect();
    assert_eq!(admit(&mut gate, &rows), "a".repeat(64));
    assert_eq!(admit(&mut gate, &rows), "d".repeat(64));
    assert_eq!(admit(&mut gate, &[event("p", -100, None, 5.0)]), "a", "other content");
    assert_eq!(admit(&mut gate, &[rows[63], rows[0]]), "da", "the oldest gave way");
}

#[test]
fn events_with_neither_time_nor_number_are_never_duplicates() {
    let mut gate = gate(Policy::default());
    assert_eq!(admit(&mut gate, &[event("p", None, None, 1.0), event("p", None, None, 1.0)]), "aa");
}

/// Pieces that pass a light barrier within the same second of its clock.
#[test]
fn events_that_look_the_same_are_new_unless_their_sender_was_lost() {
    let check = |dedup: Dedup, expected: [&str; 4]| {
        let mut gate = gate(Policy { dedup, ..Policy::default() });
        let [lost, settled, last] = [(); 3].map(|()| Sender::default());
        let mut admit = |sender: &Sender| {
            let rows = [event("p", -1, None, 1.0), event("q", None, 1, 1.0)];
            let (mut batch, mut out) = (batch(&rows), Admitted::default());
            gate.admit_from((Some(sender), &Stored::default()), NOW, &mut batch, &mut out);
            letters(&out, rows.len())
        };
        let first = [admit(&settled), admit(&settled)];
        settled.settle();
        assert_eq!([&first[0], &first[1], &admit(&lost), &admit(&last)], expected);
    };
    check(Dedup::Resent, ["aa", "aa", "aa", "dd"]);
    check(Dedup::Always, ["aa", "dd", "dd", "dd"]);
    check(Dedup::Never, ["aa", "aa", "aa", "aa"]);
}

#[test]
fn an_event_with_an_integrity_hash_counts_once_on_one_connection() {
    let mut gate = gate(Policy::default());
    let sender = Sender::default();
    let mut admit = |hash: &str| {
        let mut builder = BatchBuilder::default();
        builder.begin("p");
        builder.time(NOW);
        builder.cell("parts", Value::F64(1.0));
        builder.cell(INTEGRITY_HASH, Value::Text(hash));
        builder.end();
        let mut out = Admitted::default();
        gate.admit_from((Some(&sender), &Stored::default()), NOW, &mut builder.finish().swap_remove(0), &mut out);
        letters(&out, 1)
    };
    assert_eq!([admit("a1"), admit("b2"), admit("a1")], ["a", "a", "d"]);
}

/// Admits events as a shard does: it looks up those in doubt among the batches that are `stored`.
fn admit_with(gate: &mut Gate, sender: &Sender, events: &[Event], stored: &mut Vec<(Batch, Admitted)>) -> Admitted {
    let mut batch = batch(events);
    let mut out = Admitted::default();
    gate.admit_from((Some(sender), &Stored::default()), NOW, &mut batch, &mut out);
    let doubted = out.doubted.clone();
    if !doubted.is_empty() {
        gate.take_back(&mut batch, &out);
        let mut doubts = Doubts::default();
        doubts.add(&batch, |_| true);
        let mut found = Stored::new(doubts);
        stored.iter().for_each(|(batch, admitted)| found.add_admitted(batch, admitted));
        gate.admit_from((Some(sender), &found), NOW, &mut batch, &mut out);
        assert_eq!(out.doubted, [0; 0]);
    }
    stored.push((batch, out.clone()));
    Admitted { doubted, ..out }
}

proptest! {
    #[test]
    fn a_resend_of_any_length_counts_once(
        (sent, from, more) in (1i64..400).prop_flat_map(|sent| (Just(sent), 0..sent, 0i64..100)),
        at_once in 1usize..300,
        step in proptest::option::of(1u64..3),
        is_restarted: bool,
    ) {
        let mut gate = gate(Policy::default());
        let mut stored = Vec::new();
        let events = |range: std::ops::Range<i64>| {
            Vec::from_iter(range.map(|at| event("p", at - 1000, step.map(|step| at as u64 * step), 1.0)))
        };
        let mut accepted = 0;
        for range in [0..sent, from..sent + more] {
            if is_restarted {
                gate.load(&gate.save()).unwrap();
            }
            let sender = Sender::default();
            for some in events(range).chunks(at_once) {
                accepted += admit_with(&mut gate, &sender, some, &mut stored).accepted;
            }
        }
        prop_assert_eq!(i64::from(accepted), sent + more);
    }
}

#[test]
fn a_steady_sender_causes_no_lookups() {
    let mut gate = gate(Policy::default());
    let mut stored = Vec::new();
    let sender = Sender::default();
    for second in [-5, -4, -9] {
        for tag in 0..200 {
            let out = admit_with(&mut gate, &sender, &[event("p", second, None, f64::from(tag))], &mut stored);
            assert!(out.accepted == 1 && out.doubted.is_empty(), "tag {tag} of second {second}");
        }
    }
}

#[test]
fn a_stored_event_has_the_identity_that_the_gate_gives_its_resend() {
    let cells =
        [("force", Value::F64(1.5)), ("n", Value::I64(-2)), ("on", Value::Bool(true)), ("job", Value::Text("A-7"))];
    let mut builder = BatchBuilder::default();
    builder.begin("p");
    builder.time(NOW);
    for (metric, value) in cells {
        assert!(builder.cell(metric, value));
    }
    builder.end();
    let batch = builder.finish().swap_remove(0);
    let mut doubts = Doubts::default();
    let mut hashes = Vec::new();
    doubts.add(&batch, |_| true);
    content::hashes(&batch, &mut hashes);

    let cells = [&cells[..], &[("computed", Value::F64(3.0))]].concat();
    let found =
        crate::readings::Event { device: "p", time: NOW, seq: None, marks: Marks::NONE, cells: &cells, order: 0 };
    let mut stored = Stored::new(doubts);
    stored.add([identity(&found, |metric| metric != "computed")]);
    assert_eq!(stored.has("p", NOW, None, hashes[0]), Some(true));
    assert_eq!(stored.has("p", NOW, None, hashes[0] + 1), Some(false));
}

#[test]
fn the_resend_of_an_event_that_the_site_has_lost_is_accepted() {
    for is_numbered in [true, false] {
        let events = [1, 2, 3].map(|number| event("p", number - 9, is_numbered.then_some(number as u64), 0.0));
        let mut gate = gate(Policy::default());
        assert_eq!(admit(&mut gate, &events), "aaa");

        let mut resent = batch(&events);
        let mut admitted = Admitted::default();
        let mut stored = Stored::default();
        stored.set_kept_since(Some(resent.times[2]));
        gate.admit_from((None, &stored), NOW, &mut resent, &mut admitted);
        assert_eq!(admitted.doubted, [0]);
        gate.take_back(&mut resent, &admitted);

        let mut doubts = Doubts::default();
        doubts.add(&resent, |_| true);
        stored = Stored::new(doubts);
        stored.set_kept_since(Some(resent.times[2]));
        let mut second = batch(&events[1..2]);
        self::gate(Policy::default()).admit(NOW, &mut second, &mut admitted);
        stored.add_admitted(&second, &admitted);
        // The gate needs no search for the last event, unless it has a number.
        if is_numbered {
            let mut third = batch(&events[2..]);
            self::gate(Policy::default()).admit(NOW, &mut third, &mut admitted);
            stored.add_admitted(&third, &admitted);
        }
        gate.admit_from((None, &stored), NOW, &mut resent, &mut admitted);
        assert_eq!(letters(&admitted, 3), "add");
    }
}

#[test]
fn a_gate_that_was_not_told_of_a_device_takes_what_a_search_finds_for_duplicates() {
    for is_numbered in [true, false] {
        let events = [1, 2, 3].map(|number| event("p", number - 9, is_numbered.then_some(number as u64), 0.0));
        let mut earlier = batch(&events[..2]);
        let mut admitted = Admitted::default();
        gate(Policy::default()).admit_from((None, &Stored::default()), NOW, &mut earlier, &mut admitted);

        let mut resent = batch(&events);
        let mut doubts = Doubts::default();
        doubts.add(&resent, |_| true);
        let mut stored = Stored::new(doubts).with_unverified(["p".to_owned()].into());
        stored.add_admitted(&earlier, &admitted);
        let mut gate = gate(Policy::default());
        gate.admit_from((None, &stored), NOW, &mut resent, &mut admitted);
        assert_eq!(letters(&admitted, 3), "dda");
        stored.add_admitted(&resent, &admitted);
        gate.admit_from((None, &stored), NOW, &mut resent, &mut admitted);
        assert_eq!(letters(&admitted, 3), "ddd");
    }
}

#[test]
fn without_dedup_everything_is_new() {
    let mut gate = gate(Policy { dedup: Dedup::Never, ..Policy::default() });
    let rows = [event("p", -1, 1, 0.0), event("p", -1, 1, 0.0), event("p", -1, None, 0.0), event("p", -1, None, 0.0)];
    assert_eq!(admit(&mut gate, &rows), "aaaa");
}

#[test]
fn skew_is_how_far_a_device_is_behind() {
    let mut gate = gate(Policy::default());
    (0..200).for_each(|n| drop(admit(&mut gate, &[event("p", -30, n, 0.0)])));
    assert_eq!(gate.device(0).skew.map(Span::as_millis), Some(30_000));
    // Somebody imports the device's history, and replays a dead letter.
    (0..200).for_each(|n| drop(admit(&mut gate, &[event("p", -90_000 + n as i64, 1_000 + n, 0.0)])));
    assert_eq!(gate.device(0).skew.map(Span::as_millis), Some(30_000), "history says nothing about the clock");
}

#[test]
fn a_loaded_gate_remembers() {
    let mut one = gate(Policy::default());
    let rows = [event("p", -9, 1, 0.0), event("q", -8, None, 0.0), event("r", None, 7, 0.0), event("p", -8, 5, 0.0)];
    assert_eq!(admit(&mut one, &rows), "aaaa");
    assert_eq!(admit(&mut one, &[event("p", -5, 1, 0.0)]), "a", "counts anew");
    one.quarantine("q", true);
    let saved = one.save();
    let mut two = gate(Policy::default());
    two.load(&saved).unwrap();
    assert_eq!(two.save(), saved);
    assert!(one.devices().eq(two.devices()));
    two.quarantine("q", false);
    assert_eq!(admit_finding(&mut two, &rows), "dddd");
    assert!(matches!(two.load(b"nonsense"), Err(LoadError::Malformed(_))));
}

#[test]
fn committed_events_that_are_observed_are_known() {
    let mut one = gate(Policy::default());
    let rows = [event("p", -9, 1, 0.0), event("q", -8, None, 0.0), event("r", None, 7, 0.0)];
    let (mut committed, mut out) = (batch(&rows), Admitted::default());
    one.admit(NOW, &mut committed, &mut out);
    let mut recovered = gate(Policy::default());
    let mut devices = Vec::new();
    recovered.observe(NOW, &committed, &mut devices);
    assert_eq!(devices, out.devices);
    assert_eq!(admit_finding(&mut recovered, &rows), "ddd");
}

fn schema(additional: bool) -> Vec<SchemaSpec> {
    let metric = |value_type, unit: Option<&str>, min, max, required| MetricSpec {
        importance: None,
        value_type,
        unit: unit.map(str::to_string),
        min,
        max,
        required,
    };
    let metrics = BTreeMap::from([
        ("temperature".to_string(), metric(ValueType::F64, Some("Cel"), Some(-40.0), Some(200.0), true)),
        ("cycles".to_string(), metric(ValueType::I64, None, Some(0.0), None, false)),
        ("state".to_string(), metric(ValueType::Text, None, None, None, false)),
    ]);
    vec![SchemaSpec { name: "press".into(), version: 3, metrics, additional }]
}

fn with_schema(additional: bool) -> Gate {
    let schema_name = Some("press".to_string());
    let types = vec![DeviceTypeSpec {
        importance: None,

        name: "press".into(),
        devices: vec!["p*".into()],
        schema: schema_name,
        time_zone: None,
        dedup: None,
        ..DeviceTypeSpec::default()
    }];
    Gate::new(Policy::default(), types, schema(additional)).unwrap()
}

#[test]
fn a_schema_says_types_ranges_units_and_what_is_required() {
    let check = |gate: &mut Gate, cells: &[(&str, &str, Value<'_>)], expected: Option<(Reason, &str)>| {
        let metric = |cell: &(&str, &str, Value<'_>)| Metric {
            name: cell.0.into(),
            value_type: cell.2.value_type(),
            unit: cell.1.into(),
        };
        let mut rows = Batch::empty(Arc::new(Shape::new(cells.iter().map(metric).collect())));
        rows.push_run("p", 1);
        rows.times.push(UNTIMED);
        rows.columns.iter_mut().zip(cells).for_each(|(column, cell)| column.values.push(Some(cell.2)));
        let mut out = Admitted::default();
        gate.admit(NOW, &mut rows, &mut out);
        let found = match out.verdict(0) {
            RowVerdict::Reject(reason, detail) => Some((*reason, &**detail)),
            _ => None,
        };
        assert_eq!(found, expected);
    };
    let t = ("temperature", "", Value::F64(20.0));
    let gate = &mut with_schema(true);
    check(gate, &[t], None);
    check(gate, &[("temperature", "Cel", Value::I64(20))], None);
    check(gate, &[t, ("cycles", "", Value::F64(3.0)), ("state", "", Value::Text("on"))], None);
    check(gate, &[t, ("other", "", Value::Bool(true))], None);
    let rejected = [
        (
            vec![("temperature", "", Value::F64(250.0))],
            Reason::OutOfRange,
            "temperature is 250, above 200 (schema press v3)",
        ),
        (
            vec![("temperature", "", Value::I64(-41))],
            Reason::OutOfRange,
            "temperature is -41, below -40 (schema press v3)",
        ),
        (
            vec![("temperature", "", Value::F64(f64::NAN))],
            Reason::OutOfRange,
            "temperature is NaN, outside its range (schema press v3)",
        ),
        (
            vec![("temperature", "K", Value::F64(20.0))],
            Reason::WrongUnit,
            "temperature is in K, but schema press v3 requires Cel",
        ),
        (
            vec![("temperature", "", Value::Text("hot"))],
            Reason::WrongType,
            "temperature is text, but schema press v3 requires f64",
        ),
        (
            vec![("cycles", "", Value::I64(1))],
            Reason::MissingMetric,
            "temperature is missing, but schema press v3 requires it",
        ),
        (
            vec![t, ("cycles", "", Value::F64(0.5))],
            Reason::WrongType,
            "cycles is 0.5, which is not an i64 (schema press v3)",
        ),
        (vec![t, ("", "", Value::F64(0.5))], Reason::Malformed, "\"\" is not a valid name of a metric"),
    ];
    for (cells, reason, detail) in &rejected {
        check(gate, cells, Some((*reason, detail)));
    }
    let detail = "other is not in schema press v3, which allows no other metrics";
    check(&mut with_schema(false), &[t, ("other", "", Value::F64(1.0))], Some((Reason::UnknownMetric, detail)));
}

#[test]
fn only_the_rows_that_a_schema_forbids_are_rejected() {
    let mut gate = with_schema(true);
    let rows =
        [event("p1", -3, 1, 20.0), event("p2", -3, 1, 999.0), event("other", -3, 1, 999.0), event("p1", -2, 2, -99.0)];
    assert_eq!(admit(&mut gate, &rows), "arar");
    assert_eq!(admit(&mut gate, &[event("p1", -2, 2, 20.0)]), "a", "what was rejected was not seen");
}

#[test]
fn problems_of_the_specs_are_told_all_at_once() {
    let mut schemas = schema(true);
    schemas[0].version = 0;
    schemas[0].metrics.get_mut("temperature").unwrap().min = Some(999.0);
    let types = vec![DeviceTypeSpec {
        importance: None,

        name: "a b".into(),
        devices: vec![String::new()],
        schema: Some("pres".into()),
        time_zone: None,
        dedup: None,
        ..DeviceTypeSpec::default()
    }];
    let policy = Policy { devices_max: 0, ..Policy::default() };
    let problems = Gate::new(policy, types, schemas).unwrap_err();
    let places: Vec<&str> = problems.iter().map(|problem| problem.place.as_str()).collect();
    let expected = [
        "ingest.devices_max",
        "device_types[0].name",
        "device_types[0].devices",
        "device_types[0].schema",
        "schemas[0].version",
        "schemas[0].metrics.temperature.min",
    ];
    assert_eq!(places, expected);
    assert_eq!(problems[3].hint.as_deref(), Some("did you mean `press`?"));
}

/// Events of three devices: with number, time, both or neither, some of them resent.
fn events() -> impl Strategy<Value = Vec<Vec<Event>>> {
    let one = (0usize..3, prop::option::weighted(0.8, -40i64..-1), prop::option::weighted(0.6, 0u64..12), 0u8..3)
        .prop_map(|(device, second, seq, value)| event(["a", "b", "c"][device], second, seq, f64::from(value)));
    prop::collection::vec(prop::collection::vec(one, 1..8), 1..30)
}

proptest! {
    #[test]
    fn undo_leaves_no_trace(history in events(), undone in events()) {
        let mut gate = gate(Policy::default());
        // Devices stay registered, so register all of them first.
        admit(&mut gate, &["a", "b", "c"].map(|device| event(device, -50, 50, 0.0)));
        history.iter().for_each(|events| drop(admit(&mut gate, events)));
        let before = gate.save();
        let mut admitted = Vec::new();
        for events in &undone {
            let (mut rows, mut out) = (batch(events), Admitted::default());
            gate.admit(NOW, &mut rows, &mut out);
            admitted.push((rows, out));
        }
        admitted.iter().rev().for_each(|(rows, out)| gate.undo(rows, out));
        prop_assert_eq!(gate.save(), before);
    }

    #[test]
    fn what_was_undone_out_of_order_is_accepted_again(first in 1u64..20, second in 1u64..20, seqs: bool) {
        let mut gate = gate(Policy::default());
        let rows = |from: u64, count: u64| -> Vec<Event> {
            (from..from + count).map(|n| event("p", n as i64 - 100, seqs.then_some(n), 0.0)).collect()
        };
        let (one, two) = (rows(1, first), rows(1 + first, second));
        let (mut rows, mut out) = (batch(&one), Admitted::default());
        gate.admit(NOW, &mut rows, &mut out);
        prop_assert_eq!(admit(&mut gate, &two), "a".repeat(two.len()));
        gate.undo(&rows, &out);
        prop_assert_eq!(admit_finding(&mut gate, &two), "d".repeat(two.len()));
        prop_assert_eq!(admit_finding(&mut gate, &one), "a".repeat(one.len()));
        prop_assert_eq!(admit_finding(&mut gate, &one), "d".repeat(one.len()));
    }

    /// Each device numbers its events. Acknowledgements are lost, so any of the last few events is resent at any time.
    #[test]
    fn however_often_events_are_sent_each_is_accepted_once(
        sends in prop::collection::vec((0usize..3, 0u64..8, 1u64..5), 1..200), fails in prop::collection::vec(prop::bool::weighted(0.1), 200),
    ) {
        let mut gate = gate(Policy::default());
        let mut stored = Vec::new();
        let devices = ["a", "b", "c"];
        let mut next = [0u64; 3];
        let mut accepted: BTreeMap<(usize, u64), u32> = BTreeMap::new();
        for ((device, back, count), fails) in sends.into_iter().zip(fails) {
            let from = next[device].saturating_sub(back);
            let rows: Vec<Event> = (from..from + count).map(|n| event(devices[device], n as i64 - 2000, n, n as f64)).collect();
            let out = admit_with(&mut gate, &Sender::default(), &rows, &mut stored);
            if fails {
                let (batch, _) = stored.pop().unwrap();
                gate.undo(&batch, &out);
                continue;
            }
            next[device] = next[device].max(from + count);
            for (row, n) in (from..from + count).enumerate().filter(|(row, _)| out.is_accepted(*row)) {
                let times = accepted.entry((device, n)).or_default();
                *times += 1;
                prop_assert_eq!(*times, 1, "row {} of device {}", row, device);
            }
        }
        for (device, &next) in next.iter().enumerate() {
            prop_assert!((0..next).all(|n| accepted.contains_key(&(device, n))));
        }
    }
}
