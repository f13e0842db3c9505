use millpond_core::record;
use proptest::prelude::*;
use serde_json::json;

use super::*;

fn stamp(hlc: u64, origin: u8, seq: u64) -> Stamp {
    Stamp { hlc: Hlc(hlc), origin: Origin([origin; 16]), seq }
}

#[test]
fn the_later_report_holds_leaf_by_leaf() {
    let mut reported = Reported::default();
    assert_eq!(reported.report(stamp(2, 1, 1), &json!({"speed": 5, "net": {"rssi": -60, "ip": "10.0.0.2"}})), Ok(true));
    assert_eq!(reported.report(stamp(1, 9, 9), &json!({"speed": 4})), Ok(false));
    assert_eq!(reported.report(stamp(3, 1, 2), &json!({"net": {"ip": null, "rssi": -61}})), Ok(true));
    assert_eq!(reported.value(), json!({"speed": 5, "net": {"rssi": -61}}));
    assert_eq!(reported.latest(), Some(stamp(3, 1, 2)));
    assert_eq!(reported.report(stamp(4, 1, 3), &json!(5)), Err(Refused::NotAnObject));
    let many: Map<String, Json> = (0..LEAVES_MAX).map(|number| (format!("k{number}"), json!(1))).collect();
    assert_eq!(reported.report(stamp(4, 1, 3), &Json::Object(many)), Err(Refused::TooMuch));
}

#[test]
fn what_was_reported_is_read_back_from_its_bytes() {
    let mut reported = Reported::default();
    reported.report(stamp(2, 1, 1), &json!({"a/b": {"~": [1, null]}})).expect("fine");
    let bytes = record::encode(&reported);
    assert_eq!(record::decode(&bytes), Ok(reported));
}

#[test]
fn what_a_report_changed_is_enough_to_know_it() {
    let mut before = Reported::default();
    before.report(stamp(1, 1, 1), &json!({"net": {"rssi": -60, "ip": "10.0.0.2"}, "speed": 5})).expect("fine");
    let mut after = before.clone();
    after.report(stamp(2, 1, 2), &json!({"net": "down"})).expect("fine");
    let change = after.written(stamp(2, 1, 2));
    assert_eq!(merged(&before, &change), after);
    assert!(after.written(stamp(3, 1, 3)).is_empty());
}

fn leaf() -> impl Strategy<Value = Json> {
    prop_oneof![Just(Json::Null), (0..3i64).prop_map(Json::from), Just(json!([1]))]
}

fn object() -> impl Strategy<Value = Json> {
    let nested = leaf().prop_recursive(3, 12, 3, |inner| {
        proptest::collection::btree_map("[a-c]", inner, 0..3).prop_map(|map| Json::Object(map.into_iter().collect()))
    });
    proptest::collection::btree_map("[a-c]", nested, 0..3).prop_map(|map| Json::Object(map.into_iter().collect()))
}

/// A state after a few reports, whose stamps can be equal to those of another state.
fn state() -> impl Strategy<Value = Reported> {
    proptest::collection::vec((0..4u64, 0..2u8, 0..2u64, object()), 0..4).prop_map(|reports| {
        let mut reported = Reported::default();
        for (hlc, origin, seq, patch) in reports {
            reported.report(stamp(hlc, origin, seq), &patch).expect("fine");
        }
        reported
    })
}

/// RFC 7396.
fn patched(mut target: Json, patch: &Json) -> Json {
    let Json::Object(fields) = patch else { return patch.clone() };
    if !target.is_object() {
        target = json!({});
    }
    let object = target.as_object_mut().expect("made one");
    for (name, value) in fields {
        let old = object.remove(name).unwrap_or(Json::Null);
        if !value.is_null() {
            object.insert(name.clone(), patched(old, value));
        }
    }
    target
}

fn merged(a: &Reported, b: &Reported) -> Reported {
    let mut merged = a.clone();
    merged.merge(b);
    merged
}

proptest! {
    #[test]
    fn merging_does_not_depend_on_order_grouping_or_repetition(a in state(), b in state(), c in state()) {
        prop_assert_eq!(merged(&a, &b), merged(&b, &a));
        prop_assert_eq!(merged(&merged(&a, &b), &c), merged(&a, &merged(&b, &c)));
        prop_assert_eq!(merged(&a, &a), a.clone());
        let mut all = merged(&a, &b);
        prop_assert!(!all.merge(&b));
    }

    #[test]
    fn a_device_that_does_its_delta_has_none_left(desired in object(), reported in object()) {
        let todo = delta(&desired, &reported);
        let after = patched(reported.clone(), &todo);
        prop_assert_eq!(delta(&desired, &after), json!({}));
        prop_assert_eq!(delta(&desired, &patched(reported, &desired)), json!({}));
    }

    #[test]
    fn bytes_that_are_no_report_are_refused_quietly(bytes in proptest::collection::vec(any::<u8>(), 0..80)) {
        if let Ok(reported) = record::decode::<Reported>(&bytes) {
            reported.value();
        }
    }
}

/// A state from another node with invented content.
fn made_up(key: &str, hlc: u64, value: &str) -> Reported {
    let leaf = json!({ "stamp": { "hlc": hlc, "origin": vec![9u8; 16], "seq": 1 }, "value": value });
    serde_json::from_value(json!({ key: leaf })).expect("it is a report")
}

#[test]
fn a_report_from_beyond_all_clocks_does_not_count() {
    let mut reported = Reported::default();
    assert!(!reported.merge(&made_up("/a", u64::MAX, "1")));
    assert!(!reported.merge(&made_up("/a", 1, &"1".repeat(LEAF_BYTES_MAX + 1))));
    assert!(!reported.merge(&made_up(&"/a".repeat(LEAF_BYTES_MAX), 1, "1")));
    assert_eq!((reported.latest(), reported.merge(&made_up("/a", 1, "1"))), (None, true));
}

#[test]
fn a_report_is_no_deeper_than_json_can_be() {
    let mut reported = Reported::default();
    // Thousands of nested objects would overflow the stack when they are dropped.
    assert!(reported.merge(&made_up(&"/a".repeat(8_000), 1, "1")));
    assert_eq!(reported.value(), json!({}));
    assert!(reported.merge(&made_up(&"/a".repeat(100), 1, "1")));
    assert!(reported.value().pointer(&"/a".repeat(100)).is_some());
}

#[test]
fn a_delta_names_what_is_not_as_it_should_be() {
    let check = |desired: Json, reported: Json, expected: Json| assert_eq!(delta(&desired, &reported), expected);
    check(
        json!({"a": 1, "b": {"c": 2, "d": 3}}),
        json!({"a": 1, "b": {"c": 2, "d": 4}, "own": 1}),
        json!({"b": {"d": 3}}),
    );
    check(json!({"a": null, "b": null}), json!({"a": 1}), json!({"a": null}));
    check(json!({"a": {"b": null}}), json!({}), json!({}));
    check(json!({"a": {"b": 1}}), json!({"a": 5}), json!({"a": {"b": 1}}));
    check(json!({"a": [1, 2]}), json!({"a": [2, 1]}), json!({"a": [1, 2]}));
}
