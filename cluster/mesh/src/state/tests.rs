use proptest::{collection::vec, prelude::*};
use serde_json::json;

use super::*;

fn after(row: &Row, writer: u64, change: Change) -> Row {
    let author = Author { writer: Writer(writer), login: "anna", at: Timestamp(writer as i64) };
    row.changed(author, &change).unwrap()
}

fn value(row: &Row) -> Json {
    row.content().unwrap().value
}

fn rivals(row: &Row) -> Vec<Json> {
    row.content().unwrap().conflicts.into_iter().map(|rival| rival.value).collect()
}

fn members(insert: &[&str], remove: &[&str]) -> Change {
    let list = |names: &[&str]| names.iter().map(|name| json!(name)).collect();
    Change::Members { insert: list(insert), remove: list(remove) }
}

fn fields(fields: Json) -> Change {
    Change::Fields(fields.as_object().unwrap().clone())
}

#[test]
fn concurrent_additions_add_up() {
    let both = after(&Row::default(), 1, Change::Add(3)).join(&after(&Row::default(), 2, Change::Add(5)));
    assert_eq!(value(&both), 8);
    assert_eq!(value(&after(&both, 1, Change::Add(-10))), -2);
}

#[test]
fn a_deletion_leaves_the_additions_that_it_has_not_seen() {
    let start = after(&Row::default(), 1, Change::Add(3));
    let deleted = after(&start, 2, Change::Delete);
    assert_eq!(deleted.content(), None);
    assert_eq!(deleted.join(&start).content(), None);
    assert_eq!(value(&deleted.join(&after(&start, 1, Change::Add(4)))), 4);
}

#[test]
fn concurrent_values_stay_until_a_change_has_seen_them() {
    let start = after(&Row::default(), 1, Change::Put(json!(100)));
    let both = after(&start, 1, Change::Put(json!(200))).join(&after(&start, 2, Change::Put(json!(250))));
    assert_eq!((value(&both), rivals(&both)), (json!(250), vec![json!(250), json!(200)]));
    // The clock of this writer is behind those of both.
    let chosen = after(&both, 0, Change::Put(json!(200))).join(&both);
    assert_eq!((value(&chosen), rivals(&chosen)), (json!(200), Vec::new()));
}

#[test]
fn equal_concurrent_values_are_no_conflict() {
    let put = |writer| after(&Row::default(), writer, Change::Put(json!({ "a": 1 })));
    assert_eq!(rivals(&put(1).join(&put(2))), [Json::Null; 0]);
}

#[test]
fn an_insertion_wins_over_a_concurrent_removal() {
    let start = after(&Row::default(), 1, members(&["a", "b"], &[]));
    let removed = after(&start, 2, members(&[], &["a", "b"]));
    assert_eq!(value(&removed.join(&start)), json!([]));
    assert_eq!(value(&removed.join(&after(&start, 1, members(&["a"], &[])))), json!(["a"]));
}

#[test]
fn fields_change_independently() {
    let start = after(&Row::default(), 1, fields(json!({ "a": 1, "b": 1, "c": 1 })));
    let one = after(&start, 1, fields(json!({ "a": 2, "b": null })));
    let both = one.join(&after(&start, 2, fields(json!({ "a": 3, "c": 3 }))));
    assert_eq!((value(&both), rivals(&both)), (json!({ "a": 3, "c": 3 }), vec![json!(3), json!(2)]));
    assert_eq!(rivals(&after(&both, 1, fields(json!({ "c": 4 })))).len(), 2);
}

#[test]
fn a_path_keeps_its_type_and_shows_a_concurrent_other_one() {
    let counter = after(&Row::default(), 1, Change::Add(3));
    let author = Author { writer: Writer(1), login: "anna", at: Timestamp(0) };
    let refused = counter.changed(author, &Change::Put(json!(0)));
    assert_eq!(refused, Err(Refused::OtherType { present: Type::Counter, wanted: Type::Value }));
    let both = counter.join(&after(&Row::default(), 2, Change::Put(json!("high"))));
    assert_eq!((value(&both), rivals(&both)), (json!(3), vec![json!(3), json!("high")]));
    assert_eq!(value(&after(&both, 1, Change::Put(json!("low")))), "low");
}

#[test]
fn limits_are_kept() {
    let author = Author { writer: Writer(1), login: "anna", at: Timestamp(0) };
    let large = Change::Put("x".repeat(CONTENT_BYTES_MAX).into());
    assert_eq!(Row::default().changed(author, &large), Err(Refused::TooLarge));
    for amount in [i64::MIN, i64::MAX] {
        assert_eq!(Row::default().changed(author, &Change::Add(amount)), Err(Refused::OutOfRange));
    }
    for path in ["", "a//b", "/a", "a/", "a/../b", "a/#", "a\n", &"a".repeat(257)] {
        assert!(check_path(path).is_err(), "{path:?}");
    }
    assert_eq!(check_path("Halle 1/Öl"), Ok(()));
}

#[test]
fn a_row_does_not_grow_with_its_changes() {
    let churn = |row: Row, round: usize| {
        let name = format!("{:04}", round);
        after(&after(&row, 1, members(&[&name], &[])), 2, members(&[], &[&name]))
    };
    let early = (0..300).fold(Row::default(), churn);
    let late = (300..3000).fold(early.clone(), churn);
    assert_eq!(record::encode(&late).len(), record::encode(&early).len());
}

#[test]
fn an_addition_that_three_nodes_have_made_for_one_id_counts_once() {
    let key = Addition::key("scrap", "first");
    let made = [1, 2, 3].map(|writer| {
        let counter = after(&Row::default(), writer, Change::Add(5));
        (Addition::new("scrap", counter.last_addition(Writer(writer)), 5, Timestamp(0)), counter)
    });
    assert_eq!((made[0].0.amount_in(&made[0].1), made[0].0.amount_in(&made[1].1)), (Some(5), None));
    let repeats = made[0].0.join(&made[1].0).join(&made[2].0).repeats(&key).unwrap();
    let mut counter = repeats;
    // The first addition of the group may be the last to arrive.
    for (_, more) in made.iter().rev() {
        counter = counter.join(more);
        assert_eq!(value(&counter), 5);
    }
}

fn change() -> impl Strategy<Value = Change> {
    let name = || prop::sample::select(vec!["a", "b"]);
    prop_oneof![
        (0..3).prop_map(|number| Change::Put(json!(number))),
        (-3..4i64).prop_map(Change::Add),
        (name(), name()).prop_map(|(insert, remove)| members(&[insert], &[remove])),
        (name(), prop::option::of(0..2)).prop_map(|(name, value)| fields(json!({ name: value }))),
        Just(Change::Delete),
    ]
}

proptest! {
    #[test]
    fn replicas_that_exchange_rows_in_any_order_agree(steps in vec((0..3usize, 0..3usize, change()), 0..30)) {
        let mut rows = [Row::default(), Row::default(), Row::default()];
        for (node, from, change) in steps {
            let author = Author { writer: Writer(node as u64), login: "anna", at: Timestamp(0) };
            let known = rows[node].join(&rows[from]);
            rows[node] = known.changed(author, &change).unwrap_or(known);
        }
        let [a, b, c] = &rows;
        prop_assert_eq!(a.join(b).join(c), c.join(&b.join(a)));
        prop_assert_eq!(&a.join(a), a);
        prop_assert_eq!(&record::decode::<Row>(&record::encode(a)).unwrap(), a);
        prop_assert!(a.join(b).is_sound());
    }

    #[test]
    fn no_bytes_make_a_row_panic(change in change(), edits in vec((any::<prop::sample::Index>(), any::<u8>()), 0..4)) {
        let known = after(&Row::default(), 1, change.clone());
        let mut bytes = record::encode(&known);
        for (at, byte) in edits {
            *at.get_mut(&mut bytes) = byte;
        }
        if let Some(row) = record::decode::<Row>(&bytes).ok().filter(Row::is_sound) {
            let author = Author { writer: Writer(1), login: "anna", at: Timestamp(0) };
            let joined = row.join(&known);
            let next = joined.changed(author, &change).unwrap_or(joined);
            prop_assert!(next.content().is_none_or(|content| content.of_type != Type::Counter || content.value.is_i64()));
        }
    }
}
