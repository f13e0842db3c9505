//! Converts JSON objects to values under keys, and back.
//!
//! Every leaf has its own key, so that concurrent changes to different fields of a device do not conflict. An array is
//! one leaf. If a leaf and something below it were written concurrently, the values below win.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value as Json};

use super::name::{segment, unsegment};

/// Maximum nesting of objects. Parsed JSON cannot be deeper, and deeper objects would overflow the stack when they are
/// dropped.
const DEPTH_MAX: usize = 128;

/// The writes that apply `patch` (RFC 7396) to the leaves at and below `prefix`, as (key, JSON, or `None` to remove
/// it). An object that the patch empties stays, as an empty one.
pub fn merge(
    leaves: &BTreeMap<String, &str>,
    prefix: &str,
    patch: &Map<String, Json>,
) -> Vec<(String, Option<String>)> {
    let mut writes = Vec::new();
    for (name, value) in patch {
        let key = format!("{prefix}/{}", segment(name));
        let below = format!("{key}/");
        let under = leaves.range(below.clone()..).take_while(|(key, _)| key.starts_with(&below));
        let old: BTreeMap<String, &str> =
            leaves.get_key_value(&key).into_iter().chain(under).map(|(key, json)| (key.clone(), *json)).collect();
        let mut fields = Map::new();
        if !old.is_empty() {
            let parts =
                old.iter().filter_map(|(key, json)| Some((key.strip_prefix(prefix)?.strip_prefix('/')?, *json)));
            fields = object(parts).as_object().cloned().unwrap_or_default();
        }
        merge_field(&mut fields, name, value);
        writes.extend(replace(&old, prefix, &fields));
    }
    writes
}

/// Applies one field of a patch (RFC 7396).
pub fn merge_field(object: &mut Map<String, Json>, name: &str, patch: &Json) {
    match patch {
        Json::Null => _ = object.remove(name),
        Json::Object(fields) => {
            let target = object.entry(name).or_insert(Json::Null);
            if !target.is_object() {
                *target = Json::Object(Map::new());
            }
            let target = target.as_object_mut().expect("made one");
            fields.iter().for_each(|(name, value)| merge_field(target, name, value));
        }
        value => _ = object.insert(name.to_owned(), value.clone()),
    }
}

/// The writes after which the leaves are exactly those of `whole`.
pub fn replace(
    leaves: &BTreeMap<String, &str>,
    prefix: &str,
    whole: &Map<String, Json>,
) -> Vec<(String, Option<String>)> {
    let mut wanted = Vec::new();
    for (name, value) in whole {
        flatten(&format!("{prefix}/{}", segment(name)), value, &mut wanted);
    }
    let kept: BTreeSet<&String> = wanted.iter().map(|(key, _)| key).collect();
    let gone = leaves.keys().filter(|key| key.starts_with(&format!("{prefix}/")) && !kept.contains(key));
    let gone: Vec<_> = gone.map(|key| (key.clone(), None)).collect();
    let new = wanted.into_iter().filter(|(key, json)| leaves.get(key) != Some(&json.as_str()));
    gone.into_iter().chain(new.map(|(key, json)| (key, Some(json)))).collect()
}

/// Builds an object from leaves, whose keys must not include the prefix and its `/`. Parts deeper than [`DEPTH_MAX`]
/// are omitted.
pub fn object<'a>(leaves: impl Iterator<Item = (&'a str, &'a str)>) -> Json {
    let mut root = Json::Object(Map::new());
    let is_deep = |key: &str| key.split('/').nth(DEPTH_MAX).is_some();
    for (key, json) in leaves.filter(|(key, _)| !is_deep(key)) {
        let value: Json = serde_json::from_str(json).unwrap_or(Json::Null);
        let mut at = &mut root;
        for part in key.split('/') {
            if !at.is_object() {
                *at = Json::Object(Map::new());
            }
            at = at.as_object_mut().expect("made one").entry(unsegment(part)).or_insert(Json::Null);
        }
        // There is nothing below it yet, because a key sorts before all keys that start with it.
        *at = value;
    }
    root
}

fn flatten(key: &str, value: &Json, out: &mut Vec<(String, String)>) {
    match value {
        Json::Object(fields) if !fields.is_empty() => {
            for (name, value) in fields {
                flatten(&format!("{key}/{}", segment(name)), value, out);
            }
        }
        leaf => out.push((key.to_string(), leaf.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn applied(leaves: &BTreeMap<String, String>, writes: Vec<(String, Option<String>)>) -> BTreeMap<String, String> {
        let mut leaves = leaves.clone();
        for (key, json) in writes {
            match json {
                Some(json) => leaves.insert(key, json),
                None => leaves.remove(&key),
            };
        }
        leaves
    }

    fn borrowed(leaves: &BTreeMap<String, String>) -> BTreeMap<String, &str> {
        leaves.iter().map(|(key, json)| (key.clone(), json.as_str())).collect()
    }

    fn read(leaves: &BTreeMap<String, String>) -> Json {
        object(leaves.iter().filter_map(|(key, json)| Some((key.strip_prefix("d/1/")?, json.as_str()))))
    }

    /// RFC 7396, section 2.
    fn merge_patch(target: &mut Json, patch: &Json) {
        let Json::Object(fields) = patch else {
            *target = patch.clone();
            return;
        };
        if !target.is_object() {
            *target = json!({});
        }
        let object = target.as_object_mut().expect("made one");
        for (name, value) in fields {
            if value.is_null() {
                object.remove(name);
            } else {
                merge_patch(object.entry(name).or_insert(Json::Null), value);
            }
        }
    }

    fn tree() -> impl Strategy<Value = Json> {
        let leaf = prop_oneof![
            Just(Json::Null),
            any::<bool>().prop_map(Json::from),
            (0..5i64).prop_map(Json::from),
            Just(json!([1]))
        ];
        let nested = leaf.prop_recursive(3, 12, 4, |inner| {
            proptest::collection::btree_map("[ab/~!]{1,2}", inner, 0..4)
                .prop_map(|map| Json::Object(map.into_iter().collect()))
        });
        proptest::collection::btree_map("[abc/~]{1,2}", nested, 0..4)
            .prop_map(|map| Json::Object(map.into_iter().collect()))
    }

    #[test]
    fn an_object_without_fields_stays() {
        let leaves = BTreeMap::from([("d/1/a/b".to_owned(), "1".to_owned())]);
        let patch = json!({ "a": { "b": null } });
        let writes = merge(&borrowed(&leaves), "d/1", patch.as_object().expect("one"));
        assert_eq!(read(&applied(&leaves, writes)), json!({ "a": {} }));
    }

    proptest! {
        #[test]
        fn leaves_follow_merge_patches(patches in proptest::collection::vec(tree(), 1..5)) {
            let (mut leaves, mut model) = (BTreeMap::new(), json!({}));
            for patch in patches {
                leaves = applied(&leaves, merge(&borrowed(&leaves), "d/1", patch.as_object().expect("one")));
                merge_patch(&mut model, &patch);
                prop_assert_eq!(&read(&leaves), &model);
            }
        }

        #[test]
        fn what_replaces_is_what_is_read(before in tree(), after in tree()) {
            let leaves = applied(&BTreeMap::new(), replace(&BTreeMap::new(), "d/1", before.as_object().expect("one")));
            prop_assert_eq!(read(&leaves), before);
            let leaves = applied(&leaves, replace(&borrowed(&leaves), "d/1", after.as_object().expect("one")));
            prop_assert_eq!(read(&leaves), after.clone());
            prop_assert!(replace(&borrowed(&leaves), "d/1", after.as_object().expect("one")).is_empty());
        }
    }
}
