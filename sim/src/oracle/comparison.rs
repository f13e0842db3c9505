//! Compares two answers to one question.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde_json::{Value, json};

use super::questions::TABLE;

/// Sums in another order differ in their last digits.
const DIGITS: i32 = 9;
/// Of two lists that differ in more items, only these are examined. Each costs a pass over the other list.
const ITEMS_MAX: usize = 50;

/// By the keys that lead to a value, without the positions in lists: one value that differs, and the right one.
pub type Differences = BTreeMap<String, (Value, Value)>;

/// An answer may have more keys than the right one, such as the name of a site. The order of a list does not count, and
/// neither do the volatile keys and those in `ignored`. `shelf/since` names a key within another.
pub fn differences(given: &Value, right: &Value, ignored: &[String]) -> Differences {
    let ignored = Vec::from_iter(TABLE.volatile.iter().chain(ignored).map(|key| format!("/{key}")));
    Comparison { ignored }.at("", given, right)
}

/// Whether a difference is that of a list which has all the right items, and others too.
pub fn has_only_more(given: &Value, right: &Value) -> bool {
    given["items"].as_u64() > right["items"].as_u64() && right["such as"].is_null()
}

/// An answer without the items of lists that name one of these devices.
pub fn without(answer: &Value, devices: &BTreeSet<String>) -> Value {
    let names_one = |item: &Value| {
        let mut texts = item.as_object().into_iter().flat_map(|members| members.values()).filter_map(Value::as_str);
        texts.any(|text| devices.contains(text)) || item.as_str().is_some_and(|name| devices.contains(name))
    };
    match answer {
        Value::Array(items) => {
            items.iter().filter(|item| !names_one(item)).map(|item| without(item, devices)).collect()
        }
        Value::Object(members) => members.iter().map(|(key, value)| (key.clone(), without(value, devices))).collect(),
        other => other.clone(),
    }
}

struct Comparison {
    /// The ends of fields.
    ignored: Vec<String>,
}

impl Comparison {
    fn at(&self, field: &str, given: &Value, right: &Value) -> Differences {
        match (given, right) {
            _ if given == right || self.ignored.iter().any(|end| field.ends_with(end)) => Differences::new(),
            (Value::Object(given), Value::Object(right)) => {
                let of =
                    |(key, right)| self.at(&format!("{field}/{key}"), given.get(key).unwrap_or(&Value::Null), right);
                let rule = right.get("rule").and_then(Value::as_str).unwrap_or_default();
                let is_dated_by_node = rule.starts_with("raised-") || rule == "silent";
                // The value of a silence is its length at the moment when a node has noticed it.
                let is_volatile = |key: &String| {
                    is_dated_by_node && TABLE.volatile_if_dated_by_node.contains(key)
                        || rule == "silent" && (key == "value" || key == "peak")
                };
                right.iter().filter(|(key, _)| !is_volatile(key)).flat_map(of).collect()
            }
            // A point is a time and a value.
            (Value::Array(given), Value::Array(right)) if given.len() == right.len() && right[0].is_number() => {
                given.iter().zip(right).flat_map(|(given, right)| self.at(field, given, right)).collect()
            }
            (Value::Array(given), Value::Array(right)) => self.lists(field, given, right),
            _ if is_same(given, right) => Differences::new(),
            _ => [(field.to_owned(), (given.clone(), right.clone()))].into(),
        }
    }

    /// An item without an equal is compared with the most similar of those that are left.
    fn lists(&self, field: &str, given: &[Value], right: &[Value]) -> Differences {
        let [given, right] = [given, right].map(|all| Vec::from_iter(all.iter().filter(|item| counts(item))));
        let mut extra = VecDeque::from(given.clone());
        let mut lacking = Vec::new();
        for right in right.iter().copied() {
            match extra.iter().position(|given| self.at(field, given, right).is_empty()) {
                Some(found) => drop(extra.remove(found)),
                None if lacking.len() < ITEMS_MAX => lacking.push(right),
                None => break,
            }
        }
        if given.len() != right.len() {
            let list = |all: &[&Value], one: Option<&&Value>| json!({ "items": all.len(), "such as": one });
            return [(field.to_owned(), (list(&given, extra.front()), list(&right, lacking.first())))].into();
        }
        let nearest = |right| {
            let all = extra.iter().take(ITEMS_MAX).map(|given| self.at(field, given, right));
            all.min_by_key(Differences::len).unwrap_or_default()
        };
        lacking.into_iter().flat_map(nearest).collect()
    }
}

/// An open pane says itself that it is not complete, and one without metrics only takes an earlier one back. The alerts of
/// a node about itself are right where it has failed.
fn counts(item: &Value) -> bool {
    let is_empty_pane = item["window"].is_string() && item["metrics"] == json!({});
    let is_about_a_node = item["rule"].as_str().is_some_and(|rule| rule.starts_with("millpond-"));
    !(item["open"] == true || is_empty_pane || is_about_a_node)
}

/// Prometheus writes its numbers as text.
fn is_same(given: &Value, right: &Value) -> bool {
    let number = |value: &Value| value.as_f64().or_else(|| value.as_str()?.parse().ok());
    let is_close = |(given, right): (f64, f64)| {
        let is_whole = given.fract() == 0.0 && right.fract() == 0.0;
        given == right || !is_whole && (given - right).abs() <= right.abs().max(1.0) / 10_f64.powi(DIGITS)
    };
    given == right || given.is_string() == right.is_string() && number(given).zip(number(right)).is_some_and(is_close)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field(given: Value, right: Value) -> Option<String> {
        differences(&given, &right, &["own".to_owned()]).into_keys().next()
    }

    #[test]
    fn order_further_keys_and_last_digits_do_not_count() {
        let right = json!({ "rows": [{ "sum": 0.3, "own": 1 }, { "sum": 2, "node": "north" }] });
        let given = json!({ "site": "mill", "rows": [{ "sum": 2.0, "node": "south" }, { "sum": 0.1 + 0.2 }] });
        assert_eq!(field(given, right), None);
    }

    #[test]
    fn only_the_items_that_name_a_device_are_left_out() {
        let answer = json!({ "device": "gauge", "panes": [{ "key": "gauge" }, { "key": "press" }] });
        let rest = json!({ "device": "gauge", "panes": [{ "key": "press" }] });
        assert_eq!(without(&answer, &["gauge".to_owned()].into()), rest);
    }

    #[test]
    fn a_missing_key_a_missing_item_and_another_value_are_found() {
        let right = || json!({ "rows": [{ "sum": 1 }, { "sum": 2 }] });
        assert_eq!(field(json!({}), right()).as_deref(), Some("/rows"));
        assert_eq!(field(json!({ "rows": [{ "sum": 1 }] }), right()).as_deref(), Some("/rows"));
        assert_eq!(field(json!({ "rows": [{ "sum": 1 }, { "sum": 3 }] }), right()).as_deref(), Some("/rows/sum"));
        assert_eq!(field(json!([1_795_162_500_001_i64]), json!([1_795_162_500_000_i64])).as_deref(), Some(""));
        assert_eq!(field(json!("7"), json!(7)).as_deref(), Some(""));
    }
}
