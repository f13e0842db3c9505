//! Dates the edit with which a metric becomes an amount, or ceases to be one.

use millpond_core::{description::Since, plant::Plant, signal::Kind, time::Timestamp};
use serde::Deserialize;
use serde_json::{Value, json};

use super::read::{DEVICE_TYPES, MACHINES};
use crate::config::entries::Entry;

/// Gives each such metric of an edited entry its `from`. Returns those that have none, because `since` is unset.
pub fn date(entry: &mut Entry, stored: &Value, plant: &Plant, since: Option<Timestamp>) -> Vec<String> {
    let path = match &entry.kind[..] {
        MACHINES => "/metrics",
        DEVICE_TYPES => "/machine/metrics",
        _ => return Vec::new(),
    };
    let [before, after] = [stored, &entry.value].map(|value| value.pointer(path).cloned().unwrap_or_default());
    let of_type = plant.type_of(&entry.name).filter(|_| entry.kind == MACHINES).and_then(|spec| spec.machine.as_ref());
    let kind = |metrics: &Value, name: &str| {
        let own = Kind::deserialize(&metrics[name]["kind"]).ok();
        own.or_else(|| of_type?.metrics.get(name)?.kind)
    };
    let is_amount = |metrics: &Value, name: &str| kind(metrics, name).is_some_and(Kind::is_amount);
    let mut undated = Vec::new();
    for (name, metric) in after.as_object().into_iter().flatten() {
        let is_dated = !metric["from"].is_null() && metric["from"] != before[name]["from"];
        if is_dated || is_amount(&before, name) == is_amount(&after, name) {
            continue;
        }
        let Some(keys) = entry.value.pointer_mut(path).and_then(|metrics| metrics[name].as_object_mut()) else {
            continue;
        };
        // The date of an earlier change would be wrong for this one.
        keys.remove("from");
        let Some(since) = since else {
            undated.push(format!("`{name}` of {}", entry.name));
            continue;
        };
        let new = kind(&after, name).unwrap_or(Kind::Counter);
        if !new.counts() {
            continue;
        }
        keys.insert("kind".into(), json!(new));
        keys.insert("from".into(), json!(Since(since)));
    }
    undated
}

/// For those that [`date`] has returned.
pub fn warning(undated: &[String]) -> String {
    format!(
        "{} has another kind now. Queries read the past by it too, but finished shifts keep the kind that they had \
         (hint: set the metric's `from`, which is 1970-01-01 if it has always been so)",
        undated.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dated(before: Value, after: Value, since: Option<i64>) -> (Value, Vec<String>) {
        let mut entry =
            Entry { kind: MACHINES.into(), name: "press".into(), value: json!({"metrics": {"parts": after}}) };
        let undated = date(&mut entry, &json!({"metrics": {"parts": before}}), &Plant::default(), since.map(Timestamp));
        (entry.value["metrics"]["parts"].clone(), undated)
    }

    #[test]
    fn a_change_of_meaning_gets_a_date_or_is_named() {
        let amount = json!({"kind": "amount"});
        let always = json!({"kind": "amount", "from": "1970-01-01T00:00:00Z"});
        assert_eq!(dated(json!({}), amount.clone(), Some(0)), (always.clone(), Vec::new()));
        assert_eq!(dated(json!({}), amount.clone(), None), (amount.clone(), vec!["`parts` of press".to_owned()]));
        assert_eq!(dated(amount, json!({}), Some(0)).0, json!({"kind": "counter", "from": "1970-01-01T00:00:00Z"}));
        let back = json!({"kind": "counter", "from": "1970-01-01T00:00:00Z"});
        assert_eq!(dated(always, back, None).0, json!({"kind": "counter"}));
    }

    #[test]
    fn other_edits_are_left_alone() {
        for after in
            [json!({"kind": "counter"}), json!({"label": "Parts"}), json!({"kind": "amount", "from": "2027-03-01"})]
        {
            assert_eq!(dated(json!({}), after.clone(), Some(0)), (after, Vec::new()));
        }
    }
}
