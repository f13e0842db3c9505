use millpond_core::signal::Datum;
use millpond_query::Json;
use serde_json::json;

use super::*;

fn action(mut fields: Json) -> Result<(Action, std::ops::Range<Timestamp>), ApiError> {
    fields["metric"] = json!("kwh");
    fields["start"] = json!("1970-01-01T00:00:01Z");
    serde_json::from_value::<NewCorrection>(fields).expect("it has the form").action(false)
}

#[test]
fn values_are_sorted_and_keep_their_types() {
    let (found, range) =
        action(json!({"action": "replace", "end": 2000, "values": [[1500.001, "off"], [1000, 7]]})).unwrap();
    let values =
        vec![(Timestamp::from_millis(1000), Datum::Float(7.0)), (Timestamp(1_500_001_000), Datum::Text("off".into()))];
    assert_eq!(found, Action::Replace { values, unit: String::new() });
    assert_eq!(range, Timestamp::from_millis(1000)..Timestamp::from_millis(2000));
}

#[test]
fn a_request_that_says_too_little_or_too_much_is_refused() {
    for (fields, word) in [
        (json!({"action": "void"}), "`end`"),
        (json!({"action": "void", "end": "noon"}), "not a time"),
        (json!({"action": "void", "end": 1e300}), "not a time"),
        (json!({"action": "void", "end": 2000, "factor": 2}), "`factor`"),
        (json!({"action": "scale", "end": 2000}), "`factor`"),
        (json!({"action": "add"}), "`amount`"),
        (json!({"action": "add", "amount": 1, "end": 2000}), "no `end`"),
        (json!({"action": "replace", "end": 2000, "values": []}), "`values`"),
        (json!({"action": "replace", "end": 2000, "values": [[1000, null]]}), "a value"),
    ] {
        let error = action(fields.clone()).expect_err("it is invalid").to_string();
        assert!(error.contains(word), "{fields}: {error}");
    }
}
