//! Gives the versions of the past the names that their places have now.

use std::{borrow::Cow, collections::BTreeMap};

use millpond_core::plant::Plant;
use serde_json::Value;

use super::{List, Version};

/// The keys of versions that can name a place.
const KEYS: [&str; 4] = ["name", "place", "places", "lead"];

/// The versions of each entry stay in order. A renamed place has those of its former names, without their removals.
pub(super) fn with_present_names<'a>(all: impl Iterator<Item = &'a Version>, plant: &Plant) -> Vec<Cow<'a, Version>> {
    let mut present = BTreeMap::new();
    for place in &plant.spec.places {
        let unused = place.formerly.iter().filter(|former| plant.knows(former).is_err());
        present.extend(unused.map(|former| (former.as_str(), place.name.as_str())));
    }
    if present.is_empty() {
        return all.map(Cow::Borrowed).collect();
    }
    let mut renamed = Vec::new();
    for version in all {
        let mut version = version.clone();
        let is_place = version.list == List::Places;
        if let Some(name) = present.get(&*version.name).filter(|_| is_place) {
            if version.text.is_none() {
                continue;
            }
            version.name = (*name).to_owned();
        }
        let keys = &KEYS[usize::from(!is_place)..];
        version.text = version.text.map(|text| in_text(&text, keys, &present).unwrap_or(text));
        renamed.push(Cow::<Version>::Owned(version));
    }
    renamed.sort_by_key(|version| version.order);
    renamed
}

/// `None` when it names no former place.
fn in_text(text: &str, keys: &[&str], present: &BTreeMap<&str, &str>) -> Option<String> {
    let mut fields: serde_json::Map<String, Value> = serde_json::from_str(text).ok()?;
    let mut is_changed = false;
    for (_, field) in fields.iter_mut().filter(|(key, _)| keys.contains(&key.as_str())) {
        let names = match field {
            Value::Array(items) => &mut items[..],
            one => std::slice::from_mut(one),
        };
        for name in names {
            if let Some(new) = name.as_str().and_then(|former| present.get(former)) {
                *name = (*new).into();
                is_changed = true;
            }
        }
    }
    is_changed.then(|| Value::Object(fields).to_string())
}
