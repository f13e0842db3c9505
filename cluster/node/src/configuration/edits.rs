//! Compares the versions of an entry: merges two edits by field, and says in words what an edit has changed.

use serde_json::{Map, Value};

/// Longer values are not quoted, and further changes are only counted.
const QUOTED_CHARS_MAX: usize = 60;
const CHANGES_MAX: usize = 30;

/// The fields of a table, or the items of a list by their names. `null` stands for one that is missing.
type Fields<'a> = Vec<(&'a str, &'a Value)>;

/// `own` and `other` are edits of `base`.
///
/// # Errors
/// The keys that both have changed in different ways.
pub fn merged(base: &Value, own: &Value, other: &Value) -> Result<Value, Vec<String>> {
    let mut conflicts = Vec::new();
    let merged = merge(base, own, other, "", &mut conflicts);
    if conflicts.is_empty() { Ok(merged) } else { Err(conflicts) }
}

fn merge(base: &Value, own: &Value, other: &Value, path: &str, conflicts: &mut Vec<String>) -> Value {
    if is_same(own, base) {
        return other.clone();
    } else if is_same(other, base) || is_same(other, own) {
        return own.clone();
    }
    let both = fields(own).zip(fields(other)).filter(|_| own.is_array() == other.is_array());
    let Some((owns, others)) = both else {
        conflicts.push(format!("`{path}`{}", quoted(other).map(|now| format!(" to {now}")).unwrap_or_default()));
        return Value::Null;
    };
    let bases = fields(base).unwrap_or_default();
    let mut merged = Vec::new();
    for name in names(&owns, &others) {
        let [base, own, other] = [&bases, &owns, &others].map(|fields| field(fields, name));
        let value = merge(base, own, other, &within(path, name), conflicts);
        if !value.is_null() {
            merged.push((name.to_owned(), value));
        }
    }
    match own {
        Value::Array(_) => merged.into_iter().map(|(_, item)| item).collect(),
        _ => Map::from_iter(merged).into(),
    }
}

/// Such as "changed cycle from 10s to 8s".
pub fn in_words(before: &Value, after: &Value) -> Vec<String> {
    let mut words = Vec::new();
    compare(before, after, "", &mut words);
    if words.len() > CHANGES_MAX {
        let more = words.split_off(CHANGES_MAX).len();
        words.push(format!("and {more} more"));
    }
    words
}

/// The same for two versions that differ, and do not show their secrets.
pub fn of_entry(before: &Value, after: &Value) -> Vec<String> {
    let words = in_words(before, after);
    if words.is_empty() { vec!["changed a secret".to_owned()] } else { words }
}

fn compare(before: &Value, after: &Value, path: &str, words: &mut Vec<String>) {
    if is_same(before, after) {
        return;
    }
    if let Some((befores, afters)) = fields(before).zip(fields(after)) {
        let known = words.len();
        for name in names(&afters, &befores) {
            compare(field(&befores, name), field(&afters, name), &within(path, name), words);
        }
        if words.len() == known {
            words.push(format!("changed the order of {path}"));
        }
        return;
    }
    words.push(match (before, after, quoted(before), quoted(after)) {
        (Value::Null, ..) if path.is_empty() => "added".to_owned(),
        (_, Value::Null, ..) if path.is_empty() => "removed".to_owned(),
        (Value::Null, .., Some(new)) => format!("set {path} to {new}"),
        (Value::Null, ..) => format!("added {path}"),
        (_, Value::Null, Some(old), _) => format!("removed {path}, which was {old}"),
        (_, Value::Null, ..) => format!("removed {path}"),
        (.., Some(old), Some(new)) => format!("changed {path} from {old} to {new}"),
        _ => format!("changed {path}"),
    });
}

/// A browser writes 1.0 as 1.
pub fn is_same(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Number(one), Value::Number(other)) => {
            one == other || (one.is_f64() || other.is_f64()) && one.as_f64() == other.as_f64()
        }
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(a, b)| is_same(a, b))
        }
        (Value::Object(ones), Value::Object(others)) => {
            ones.keys().chain(others.keys()).all(|key| is_same(&one[key], &other[key]))
        }
        _ => one == other,
    }
}

/// `None` for other values, and for a list whose items have no names of their own.
fn fields(value: &Value) -> Option<Fields<'_>> {
    match value {
        Value::Object(fields) => Some(fields.iter().map(|(name, field)| (&name[..], field)).collect()),
        Value::Array(items) => {
            let named = items.iter().map(|item| Some((item["name"].as_str().or(item["metric"].as_str())?, item)));
            let named: Fields<'_> = named.collect::<Option<_>>()?;
            let distinct = std::collections::BTreeSet::from_iter(named.iter().map(|(name, _)| name));
            (distinct.len() == items.len()).then_some(named)
        }
        _ => None,
    }
}

fn field<'a>(fields: &Fields<'a>, name: &str) -> &'a Value {
    fields.iter().find(|(of, _)| *of == name).map_or(&Value::Null, |(_, value)| value)
}

/// Those of `first` in their order, and then the others.
fn names<'a>(first: &Fields<'a>, second: &Fields<'a>) -> Vec<&'a str> {
    let others = second.iter().filter(|(name, _)| first.iter().all(|(known, _)| known != name));
    first.iter().chain(others).map(|(name, _)| *name).collect()
}

fn within(path: &str, name: &str) -> String {
    if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") }
}

fn quoted(value: &Value) -> Option<String> {
    let text = match value {
        Value::Null | Value::Object(_) => return None,
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(quoted).collect::<Option<Vec<_>>>()?.join(", "),
        other => other.to_string(),
    };
    (1..=QUOTED_CHARS_MAX).contains(&text.chars().count()).then_some(text)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn edits_of_different_fields_are_merged() {
        let base = json!({"cycle": "10s", "target": 85.0, "scrap": "bad", "metrics": {"oil": {"high": 70}}});
        let own =
            json!({"cycle": "10s", "target": 90, "label": "Big", "metrics": {"oil": {"high": 70, "unit": "Cel"}}});
        let other = json!({"cycle": "8s", "target": 85, "scrap": "bad", "metrics": {"oil": {"high": 75}}});
        let expected =
            json!({"cycle": "8s", "target": 90, "label": "Big", "metrics": {"oil": {"high": 75, "unit": "Cel"}}});
        assert_eq!(merged(&base, &own, &other), Ok(expected));
    }

    #[test]
    fn registers_are_merged_by_their_names() {
        let list =
            |names: &[&str]| json!({"registers": Vec::from_iter(names.iter().map(|name| json!({"name": name})))});
        assert_eq!(merged(&list(&["a", "b"]), &list(&["a", "b", "c"]), &list(&["b", "d"])), Ok(list(&["b", "c", "d"])));
    }

    #[test]
    fn two_edits_of_one_field_are_refused() {
        let base = json!({"cycle": "10s", "metrics": {"oil": {"high": 70}}});
        let own = json!({"cycle": "9s", "metrics": {"oil": {"high": 75}}});
        let other = json!({"cycle": "8s", "metrics": {}});
        assert_eq!(merged(&base, &own, &other), Err(vec!["`cycle` to 8s".to_owned(), "`metrics.oil`".to_owned()]));
    }

    #[test]
    fn each_change_has_words() {
        let before = json!({"cycle": "10s", "scrap": "bad", "registers": [{"name": "a", "address": 1}]});
        let after =
            json!({"cycle": "8s", "contacts": ["x", "y"], "registers": [{"name": "a", "address": 2}, {"name": "b"}]});
        let mut words = in_words(&before, &after);
        words.sort();
        let expected = [
            "added registers.b",
            "changed cycle from 10s to 8s",
            "changed registers.a.address from 1 to 2",
            "removed scrap, which was bad",
            "set contacts to x, y",
        ];
        assert_eq!(words, expected);
        assert_eq!([in_words(&Value::Null, &after), in_words(&after, &Value::Null)], [["added"], ["removed"]]);
    }
}
