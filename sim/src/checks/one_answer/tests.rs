use serde_json::json;

use super::*;
use crate::{
    company::{Tags, tag},
    excuse::Excuse,
    witness::plant::{Published, Times},
    world::core::Instant,
};

/// A node that lists 5 Wh at each of these seconds.
fn look(vantage: Vantage, seconds: &[i64], sum: i64, warnings: &Value) -> Look {
    let list =
        json!({ "points": Vec::from_iter(seconds.iter().map(|second| [1000 * second, 5])), "warnings": warnings });
    let sum = json!({ "points": [[0, sum]], "warnings": warnings });
    Look {
        node: "north".into(),
        vantage,
        site: "mill".into(),
        tenant: "default".into(),
        machine: "press".into(),
        times: Times::default(),
        asked: 0,
        responses: [(Question::List(tag::ENERGY), Ok(list)), (Question::Sum, Ok(sum))].into(),
    }
}

/// The machine has published at the seconds 1 and 2.
fn violations(looks: &[&Look], has_lost_disk: bool) -> Vec<String> {
    let tags = Tags::from_iter([(tag::ENERGY.to_owned(), 5.into())]);
    let published =
        [1, 2].map(|second| Published { second, tags: tags.clone(), acked: Some(("north".into(), Instant(0))) });
    let mut found = Found::default();
    let lost = |_: &str, _| has_lost_disk.then(|| Excuse::NotCopiedYet.by("wipe"));
    lists::check(looks, Some(&published), &lost, &mut found);
    looks.iter().for_each(|look| ways::check(look, Some(&published), looks, &mut found));
    found.tallies.into_iter().filter(|(_, tally)| tally.count > 0).map(|(what, _)| what).collect()
}

#[test]
fn a_warning_accounts_for_too_little_and_not_for_too_much() {
    let warning = json!([{ "message": "events of south may be missing" }]);
    let of_sum = |sum, warnings| violations(&[&look(Vantage::Own, &[1, 2], sum, warnings)], false);
    assert_eq!(of_sum(10, &Value::Null), [""; 0]);
    assert_eq!(of_sum(5, &Value::Null), ["sums are below their list at their site"]);
    assert_eq!(of_sum(5, &warning), [""; 0]);
    assert_eq!(of_sum(20, &warning), ["sums are above their list at their site"]);
}

#[test]
fn a_reading_that_no_place_has_needs_a_lost_disk() {
    let site = look(Vantage::Own, &[1], 5, &Value::Null);
    assert_eq!(violations(&[&site], false), ["acknowledged readings are in no list"]);
    assert_eq!(violations(&[&site], true), [""; 0]);
}

#[test]
fn a_list_has_only_what_was_sent_and_that_once() {
    assert_eq!(
        violations(&[&look(Vantage::Cloud, &[1, 2, 2, 3], 20, &Value::Null)], false),
        ["readings are listed twice in the cloud", "readings that were never sent are listed in the cloud"]
    );
}
