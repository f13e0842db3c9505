//! Every kind of shared row has a lawful join. Values come from small ranges, so that ties are frequent.

use std::fmt::Debug;

use millpond_core::{
    alert::{Acknowledged, Alert, AlertState, Raiser},
    ids::Origin,
    ranges::RangeSet,
    record::Hlc,
    rule::Severity,
    time::Timestamp,
};
use millpond_mesh::{
    commands::{Command, CommandId, Entry, Status},
    joined::Birth,
    twins::{Reported, Stamp},
};
use proptest::{collection::vec, option, prelude::*, sample::select, test_runner::TestRunner};
use serde_json::json;

use super::*;
use crate::{
    notifier::{marks::Mark, mutes::Mute, status},
    site::{logbook::Note, positions::SourcePosition},
};

fn check<T: Join + PartialEq + Debug>(value: impl Strategy<Value = T>) {
    let laws = |[a, b, c]: [T; 3]| {
        prop_assert_eq!(a.join(&b), b.join(&a), "commutative");
        prop_assert_eq!(a.join(&b).join(&c), a.join(&b.join(&c)), "associative");
        prop_assert_eq!(&a.join(&a), &a, "idempotent");
        Ok(())
    };
    let config = ProptestConfig { cases: 2000, failure_persistence: None, ..ProptestConfig::default() };
    if let Err(failure) = TestRunner::new(config).run(&prop::array::uniform3(value), laws) {
        panic!("{}: {failure}", std::any::type_name::<T>());
    }
}

fn position() -> impl Strategy<Value = SourcePosition> {
    (0..3u64, 0..2u8, 0..3u64, 0..2u8).prop_map(|(term, reader, revision, content)| SourcePosition {
        term,
        revision,
        content: vec![content].into(),
        ..SourcePosition::after(None, millpond_core::ids::Origin([reader; 16]), "kafka")
    })
}

#[test]
fn every_join_is_commutative_associative_and_idempotent() {
    for kind in Kind::ALL {
        match kind {
            Kind::Mute => check(mute()),
            Kind::Mark => check(mark()),
            // It never changes.
            Kind::Notification => {}
            Kind::Receiver => check(receiver()),
            Kind::Alert => check(alert()),
            Kind::Command => check(command()),
            Kind::Note => check(note()),
            Kind::Ended => check(ranges()),
            Kind::Reported => check(reported()),
            Kind::Correction => check(correction()),
            Kind::Plant => check(day()),
            Kind::Description => check(guess()),
            Kind::SourcePosition => check(position()),
            Kind::Reservation => check(reservation()),
            Kind::Wish => {
                check(wishes());
                check(end());
            }
        }
    }
    check(births());
}

#[test]
fn a_change_is_the_same_after_the_store() {
    let births = Births::from(vec![Birth { series: 7, number: 1 }]);
    for key in Kind::ALL.iter().map(|kind| shared_key(*kind, b"key")) {
        assert_eq!(stored_key(&key), Some(&b"key"[..]));
        let value = Some(Bytes::from_static(b"value"));
        for change in
            [Change::Row(key.clone(), value), Change::Row(key.clone(), None), Change::Births(key, births.clone())]
        {
            let put = put_of(&change);
            assert!(is_shared(put.table, &put.key));
            assert_eq!(change_of(&put), Some(change));
        }
    }
}

fn time() -> impl Strategy<Value = Timestamp> {
    (0..3i64).prop_map(Timestamp)
}

fn word() -> impl Strategy<Value = String> {
    select(vec!["anna", "ben"]).prop_map(str::to_owned)
}

fn mute() -> impl Strategy<Value = Mute> {
    (time(), word(), any::<bool>()).prop_map(|(until, by, is_ended)| Mute {
        id: "m".into(),
        rule: Some("hot".into()),
        device: None,
        place: None,
        since: Timestamp(0),
        until,
        by,
        note: None,
        is_ended,
    })
}

fn mark() -> impl Strategy<Value = Mark> {
    (any::<bool>(), time(), word()).prop_map(|(is_told, at, key)| Mark { is_told, at, outbox_key: key.into() })
}

fn receiver() -> impl Strategy<Value = status::Status> {
    let fields = (option::of(time()), option::of(time()), option::of(word()));
    fields.prop_map(|(delivered, failed, error)| status::Status { delivered, failed, error })
}

fn note() -> impl Strategy<Value = Note> {
    (0..3i64, word(), word()).prop_map(|(version, text, by)| Note { version, text, by, ..Note::default() })
}

fn ranges() -> impl Strategy<Value = RangeSet> {
    vec((0..20u64, 0..3u64).prop_map(|(first, more)| (first, first + more)), 0..4).prop_map(RangeSet::from_iter)
}

fn births() -> impl Strategy<Value = Births> {
    vec((0..9u64, 1..12u64).prop_map(|(series, number)| Birth { series, number }), 0..70).prop_map(Births::from)
}

fn command() -> impl Strategy<Value = Entry> {
    let status = prop_oneof![
        select(vec![Status::Queued, Status::Sent, Status::Expired]),
        word().prop_map(Status::Failed),
        word().prop_map(|answer| Status::Delivered(json!(answer))),
    ];
    (0..2u64, word(), word(), time(), status).prop_map(|(created, name, body, deadline, status)| {
        let id = CommandId("c".into());
        let command = Command { id, device: "press".into(), name, body: json!(body), deadline, created: Hlc(created) };
        Entry { command, status }
    })
}

fn reported() -> impl Strategy<Value = Reported> {
    let value = select(vec![json!(1), json!(null), json!({ "anna": 2 }), json!({ "ben": null })]);
    vec((0..4u64, 0..2u8, word(), value), 0..4).prop_map(|reports| {
        let mut state = Reported::default();
        for (clock, node, name, value) in reports {
            let stamp = Stamp { hlc: Hlc(clock), origin: Origin([node; 16]), seq: 1 };
            state.report(stamp, &json!({ name: value })).expect("it is small");
        }
        state
    })
}

fn acknowledged() -> impl Strategy<Value = Acknowledged> {
    let count = prop_oneof![9 => Just(3usize), 1 => Just(70)];
    let notes = count.prop_flat_map(|count| vec((time(), word(), word()), 0..count));
    (word(), time(), notes).prop_map(|(by, at, notes)| {
        let mut acknowledged = Acknowledged::new(&by, at);
        for (at, by, text) in notes {
            acknowledged.add_note(at, &by, &text);
        }
        acknowledged
    })
}

prop_compose! {
    fn alert()(
        end in option::of((time(), option::of(word()), option::of(time()), option::of(time()))),
        told in option::of((time(), any::<bool>())),
        acknowledged in option::of(acknowledged()),
        (fired, changed) in (time(), time()),
        (value, repeats) in (0..2u8, 0..2u32),
        node in option::of(0..2u8),
        (message, fact) in (word(), word()),
    ) -> Alert {
        let mut alert = Alert {
            id: "a".into(),
            rule: "hot".into(),
            key: "press".into(),
            severity: Severity::Warning,
            state: AlertState::Firing,
            since: Timestamp(0),
            fired: Some(fired),
            resolved: None,
            resolved_by: None,
            cleared: None,
            acknowledged,
            metric: "temperature".into(),
            value: value.into(),
            peak: repeats.into(),
            message,
            facts: [("operator".to_owned(), fact)].into(),
            repeats,
            notified: told.map(|(at, _)| at),
            digested: told.is_some_and(|(_, is_digest)| is_digest),
            end_due: None,
is_of_device: false,
            changed,
            node: node.map(|node| Raiser { origin: Origin([node; 16]), name: node.to_string() }),
        };
        if let Some((resolved, resolved_by, cleared, end_due)) = end {
            let end_due = end_due.filter(|_| alert.is_told());
            alert = Alert { state: AlertState::Resolved, resolved: Some(resolved), resolved_by, cleared, end_due, ..alert };
        }
        alert
    }
}

fn correction() -> impl Strategy<Value = correction::Row> {
    (0..3u8, 0..3i64).prop_map(|(kind, at)| {
        let id = "a".to_owned();
        let undone = correction::Signature { at, ..Default::default() };
        let entry = if kind == 0 { correction::Entry::Erased { id } } else { correction::Entry::Undone { id, undone } };
        correction::Row { site: String::new(), entry }
    })
}

fn day() -> impl Strategy<Value = ledger::Row> {
    (0..3u64, 0..3u8).prop_map(|(stamp, byte)| {
        let erased = ledger::Packed::erased("", "press", Default::default());
        ledger::Row::Day(ledger::Packed { stamp: ledger::Stamp(stamp), bytes: vec![byte].into(), ..erased })
    })
}

fn guess() -> impl Strategy<Value = descriptions::Row> {
    let row =
        |quoted| serde_json::from_value(json!({ "guess": { "device": "a", "metric": "b", "type": quoted } })).unwrap();
    select(&["number", "text"][..]).prop_map(row)
}

fn reservation() -> impl Strategy<Value = crate::site::names::Row> {
    let row = |stage| serde_json::from_value(json!({ "key": { "name": 1, "sender": 2 }, "stage": stage })).unwrap();
    select(&["apart", "proposed", "withdrawn", "owner"][..]).prop_map(row)
}

fn wishes() -> impl Strategy<Value = wishes::Row> {
    let value =
        select(vec![json!(1), json!(null), json!({}), json!({ "anna": 2 }), json!({ "ben": { "anna": null } })]);
    vec((0..3i64, 0..2i64, word(), value, any::<bool>()), 0..4).prop_map(|all| {
        let mut joined = wishes::Wishes::default();
        for (stamp, revision, name, value, is_entry) in all {
            let wish = if is_entry { wishes::Wishes::of_entry } else { wishes::Wishes::of_patch };
            let fields = [(name, value)].into_iter().collect();
            joined = joined.join(&wish(&fields, wishes::Rank { stamp, revision }, "anna"));
        }
        wishes::Row::Wishes { site: "mill".into(), device: "press".into(), wishes: joined }
    })
}

fn end() -> impl Strategy<Value = wishes::Row> {
    let row = |(at, by)| wishes::Row::End { site: "mill".into(), alert: "a".into(), end: wishes::End { at, by } };
    (time(), word()).prop_map(row)
}
